//! Decides which of two hosts that led at the same time was the old leader.
//!
//! With epochs, the lower epoch is the old one. Without epochs, the later claim is not always the successor: a
//! restarted master can claim its old role, and a standby that is cut off can promote itself. Four facts point to a
//! host:
//!
//! - A fault had stopped it or cut it off when the overlap began.
//! - It claimed the leadership directly after its restart, while the other host already led.
//! - The writes that it acknowledged during the overlap were lost.
//! - It stepped down without a new fault, and the other host went on.
//!
//! A fact that holds for both hosts does not count. If no fact remains, or the facts disagree, no host is blamed.
use crate::excuses::notice_time;
use crate::overlap::Rivals;
use crate::state::State;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_core::FaultKind;
use splitbrain_core::belief::{ReignEndReason, ReignInterval};
use splitbrain_core::{Name, Nanos};

/// Time after the end of a fault in which a new claim can be a late effect of this fault.
const LATE_CLAIM: Nanos = Nanos::millis(500);

/// The old leader of two, and the reason for this choice.
#[derive(Clone, Copy)]
pub(crate) struct Blame {
    pub host: Name,
    /// End of a sentence that starts with the host. `None` if the epochs decide.
    pub why: Option<&'static str>,
}

impl Blame {
    pub fn sentence(&self) -> Option<String> {
        Some(format!(
            "{0} counts as the old leader, because {0} {1}.",
            self.host, self.why?
        ))
    }
}

type Fact = fn(&State, &ReignInterval, &ReignInterval) -> bool;

const FACTS: [(Fact, &str); 4] = [
    (was_disabled, "was stopped or cut off when the overlap began"),
    (returned_as_leader, "claimed the leadership directly after its restart"),
    (lost_writes, "acknowledged writes that were lost"),
    (gave_way, "stepped down in the end, and its rival did not"),
];

/// Returns the old leader of two overlapping reigns, or `None` if the history does not show it.
pub(crate) fn old_leader(state: &State, a: &ReignInterval, b: &ReignInterval) -> Option<Blame> {
    if let Some((own, other)) = a.claim.epoch.to_option().zip(b.claim.epoch.to_option())
        && own != other
    {
        let host = if own < other { a.host } else { b.host };
        return Some(Blame { host, why: None });
    }
    let mut pointers = FACTS.iter().filter_map(|(fact, why)| {
        let host = match (fact(state, a, b), fact(state, b, a)) {
            (true, false) => a.host,
            (false, true) => b.host,
            _ => return None,
        };
        Some(Blame { host, why: Some(why) })
    });
    let first = pointers.next()?;
    pointers.all(|other| other.host == first.host).then_some(first)
}

/// Returns the hosts of overlapping reigns. A reign may be stale unless it began after all others and is acquitted, so
/// that a wrong blame cannot take an excuse away from the earlier leader.
pub(crate) fn rivals(state: &State, reigns: &[&ReignInterval], began: Nanos) -> Rivals {
    let is_successor = |new: &ReignInterval| {
        reigns.iter().filter(|old| old.host != new.host).all(|old| {
            old.first_evidence < new.first_evidence
                && old_leader(state, old, new).is_some_and(|blame| blame.host == old.host)
        })
    };
    let stale = reigns.iter().filter(|reign| !is_successor(reign));
    // A third host can have taken the lease from the old leader, and passed it on.
    let all = state.beliefs.reigns();
    let first = reigns.iter().map(|reign| reign.first_evidence).min();
    let later = all[all.partition_point(|reign| Some(reign.first_evidence) < first)..].iter();
    let between = later.take_while(|reign| reign.first_evidence.time <= began);
    Rivals {
        hosts: reigns.iter().copied().chain(between).map(|reign| reign.host).collect(),
        stale: stale.map(|reign| reign.host).collect(),
        began,
        noticed: Nanos::MAX,
        is_endless: reigns
            .iter()
            .all(|reign| state.is_at_end(reign.definitely_led_until().time, Nanos::ZERO)),
    }
}

fn overlap_start(own: &ReignInterval, other: &ReignInterval) -> Nanos {
    own.first_evidence.time.max(other.first_evidence.time)
}

fn is_hit(state: &State, host: Name, from: Nanos, to: Nanos) -> bool {
    let hits = |fault: &LoggedFault| {
        let family = fault.action.impairment().map(|impairment| impairment.kind().family());
        let is_impaired = matches!(family, Some(FaultKind::Connection | FaultKind::Dns | FaultKind::Cpu));
        fault.disables(host, &state.header.hosts) || (is_impaired && fault.action.hosts().contains(&host))
    };
    // A host that was killed has no old belief.
    let is_relevant = |fault: &&LoggedFault| fault.is_active_in(from, to) && fault.action.killed_hosts().is_empty();
    let mut faults = state.fault_log.faults().iter().filter(is_relevant);
    faults.any(|fault| hits(fault) && (fault.kind != FaultKind::Terminate || fault.to > to))
}

fn was_disabled(state: &State, own: &ReignInterval, other: &ReignInterval) -> bool {
    let began = overlap_start(own, other);
    let since = match own.first_evidence < other.first_evidence {
        true => own.first_evidence.time.max(began - notice_time(state)),
        false => began - LATE_CLAIM,
    };
    is_hit(state, own.host, since, began)
}

fn returned_as_leader(state: &State, own: &ReignInterval, other: &ReignInterval) -> bool {
    let claimed = own.first_evidence.time;
    let since = (claimed - state.header.failure_timeout()).max(other.first_evidence.time);
    state
        .fault_log
        .next_restart(own.host, since)
        .is_some_and(|restart| restart <= claimed)
}

fn lost_writes(state: &State, own: &ReignInterval, other: &ReignInterval) -> bool {
    let ended = own.definitely_led_until().min(other.definitely_led_until()).time;
    let overlap = overlap_start(own, other)..=ended;
    let mut lost = state.strong_evidence.lost_writes.iter();
    lost.any(|(host, time)| *host == own.host && overlap.contains(time))
}

fn gave_way(state: &State, own: &ReignInterval, other: &ReignInterval) -> bool {
    let Some((end, _)) = own.end.as_ref().filter(|(_, reason)| *reason != ReignEndReason::Died) else {
        return false;
    };
    other.definitely_led_until() > *end && !is_hit(state, own.host, overlap_start(own, other), end.time)
}
