//! Holds what all reports of a run show about its leaders, so that they derive it only once.
use crate::Run;
use crate::keys::Keys;
use crate::timeline::Timeline;
use splitbrain_core::sources::Sources;

/// The timeline of a run, and the reigns of its keys. The first report of a run computes them: see `Run::facts`.
pub struct Facts {
    pub(crate) sources: Sources,
    /// With keys, it shows whether a host leads any key, and has the failovers of all keys.
    pub(crate) timeline: Timeline,
    pub(crate) keys: Keys,
}

impl Facts {
    pub(crate) fn of(run: &Run) -> Facts {
        let sources = Sources::of(&run.header.plan);
        let mut timeline = Timeline::of(run.header, run.events);
        let mut keys = Keys::default();
        if sources.has_keys {
            (keys, timeline.outages) = Keys::of(run);
        }
        // With several holders, the next election need not replace the previous leader.
        if sources.leader.is_none() || sources.holders > 1 {
            timeline.outages.failovers.clear();
            timeline.outages.unmeasured = 0;
        }
        if sources.leader.is_none() {
            timeline.host_timelines.iter_mut().for_each(|lane| lane.reigns.clear());
        }
        Facts {
            sources,
            timeline,
            keys,
        }
    }
}
