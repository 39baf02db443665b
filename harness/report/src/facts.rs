//! Holds what all reports of a run show about its leaders, so that they derive it only once.
use crate::Run;
use crate::keys::Keys;
use crate::timeline::Timeline;

/// The timeline of a run, and the reigns of its keys. The first report of a run computes them: see `Run::facts`.
pub struct Facts {
    /// With keys, it shows whether a host leads any key, and has the failovers of all keys.
    pub(crate) timeline: Timeline,
    pub(crate) keys: Keys,
}

impl Facts {
    pub(crate) fn of(run: &Run) -> Facts {
        let shape = run.header.plan.shape();
        let mut timeline = Timeline::of(run.header, run.events);
        let mut keys = Keys::default();
        if shape.is_keyed() {
            (keys, timeline.outages) = Keys::of(run);
        }
        // With several holders, the next election need not replace the previous leader.
        if !shape.has_leaders() || shape.holders() > 1 {
            timeline.outages.failovers.clear();
            timeline.outages.unmeasured = 0;
        }
        if !shape.has_leaders() {
            timeline.host_timelines.iter_mut().for_each(|lane| lane.reigns.clear());
        }
        Facts { timeline, keys }
    }
}
