//! What a run shows about lost writes, whoever has sent them.
use crate::excuses::Part;
use crate::facts::Fact;
use crate::state::State;
use splitbrain_core::verdict::Measurement;
use splitbrain_core::{Anomaly, Name, Nanos};

pub(super) struct Evidence {
    /// Time of each acknowledgement.
    pub acknowledged: Vec<Nanos>,
    /// A write can be in several groups.
    pub lost_count: usize,
    pub groups: Vec<Lost>,
    pub summary: String,
    pub figures: Vec<Measurement>,
}

/// Lost writes that make one anomaly.
pub(super) struct Lost {
    pub fact: Fact,
    /// Server that has acknowledged the writes, if it is known.
    pub server: Option<Name>,
    /// Hosts whose faults can explain the loss.
    pub suspects: Vec<Name>,
    pub acknowledged: Vec<Nanos>,
}

impl Lost {
    /// Each write needs an excuse.
    pub fn judge(self, state: &State) -> Anomaly {
        let writes = self.acknowledged.iter().map(|time| Part::Write(&self.suspects, *time));
        self.fact.judge_parts(writes, state)
    }
}
