//! Determines what leaders did while their reigns overlapped: for how long they ran, and whether an old leader wrote.
//!
//! A paused leader still believes that it leads, so almost every long pause of a leader causes an overlap. Such an
//! overlap matters much less than two leaders at work.
//!
//! Caveat: only the pause of a whole host or of an observed program counts. A host on which another process is stopped
//! counts as running.

use crate::findings::count;
use crate::state::State;
use splitbrain_core::sources::Source;
use splitbrain_core::verdict::OverlapActivity;
use splitbrain_core::{Body, Event, Kind, Nanos};
use std::collections::BTreeMap;

/// Counts the writes that a host made while another host led. Reigns are indexes into `Beliefs::reigns`.
#[derive(Default)]
pub(crate) struct RivalWrites {
    /// Accepted and rejected writes, by the newest reign of the writer and the reign of the other host.
    counts: BTreeMap<(usize, usize), (u64, u64)>,
}

impl RivalWrites {
    pub fn apply_event(&mut self, event: &Event, state: &State) {
        let newest = &state.newest_reigns;
        let (writer, is_accepted) = match event.body {
            Body::Stored { by, .. } => (by, true),
            Body::Insert { host, .. } if event.kind == Kind::Ok => (host, true),
            Body::Rejected { by, .. } => (by, false),
            _ => return,
        };
        for rival in state.beliefs.leaders().iter().filter(|leader| **leader != writer) {
            if let Some((own, other)) = newest.get(&writer).zip(newest.get(rival)) {
                let (accepted, rejected) = self.counts.entry((*own, *other)).or_default();
                *if is_accepted { accepted } else { rejected } += 1;
            }
        }
    }

    /// Returns the activity of `reigns`, in which old leaders come before their successors. `running` has the times in
    /// which too many of them ran, and these can overlap.
    pub fn activity(&self, reigns: &[usize], mut running: Vec<(Nanos, Nanos)>) -> OverlapActivity {
        let mut activity = OverlapActivity::default();
        for (age, &reign) in reigns.iter().enumerate() {
            let writes = self.counts.range((reign, 0)..(reign + 1, 0));
            let stale = writes.filter(|((_, other), _)| reigns[age..].contains(other));
            // With several successors, each write is counted once for each of them.
            let (accepted, rejected) = stale.map(|(_, counts)| *counts).max().unwrap_or_default();
            activity.accepted += accepted;
            activity.rejected += rejected;
        }
        running.sort_unstable();
        let mut counted_until = Nanos::ZERO;
        for (from, to) in running {
            activity.running += to - from.max(counted_until);
            counted_until = counted_until.max(to);
        }
        activity
    }
}

/// Describes for how long the leaders ran at once, as a part of a title. `overlap` includes their pauses.
pub(crate) fn describe_time(activity: OverlapActivity, overlap: Nanos) -> String {
    match activity.running {
        running if running >= overlap => format!(" for at least {overlap}"),
        Nanos::ZERO => format!(" during a pause of {overlap}, but never ran at once"),
        running => format!(" for at least {running}, not counting {} of pause", overlap - running),
    }
}

/// Describes the writes of the old leaders, as the end of a title. `old` names these leaders.
pub(crate) fn describe_writes(activity: OverlapActivity, old: &str, state: &State) -> String {
    let writes = |n| count(n, "write", "writes");
    match (activity.accepted, activity.rejected) {
        // The history does not contain the writes of an observed program.
        (0, 0) if state.sources.claim != Some(Source::Protocol) || state.sources.holders > 1 => String::new(),
        (0, 0) => format!("; no write of {old} was seen"),
        (0, n) => format!("; {old} sent {}, all rejected", writes(n)),
        (n, _) => format!("; {} of {old} took effect", writes(n)),
    }
}
