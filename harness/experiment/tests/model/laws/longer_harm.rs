//! A harm that lasts longer is never milder.
//!
//! The transformation repeats a steady part of the gravest finding, in which the replicas only answer, work and renew
//! their locks. [`super::other_sources`] also lets the work stop for good.
//!
//! Tolerance: a longer fault may excuse more, so the part does not lie in a fault that a promise allows, or
//! that holds a request.
use super::Law;
use super::edit::{self, REACTION};
use super::judged::{Harm, Judged};
use super::tally::{Pair, Tally};
use crate::truth::Span;
use splitbrain_core::witness::LockChange;
use splitbrain_core::{Anomaly, Body, Event, Guarantee, History, Kind, Nanos};
use std::collections::BTreeMap;

const REPETITIONS: u64 = 3;

pub fn check(original: &Judged, tally: &mut Tally) {
    // The rows of effects have no times, so nothing says which ones to repeat. A repetition has no duration.
    if original.history.header.plan.deploy.effects.is_none()
        && let Some(harm) = original.gravest()
        && Harm::of(harm) != Harm::Repetition
        // A time to live that grows has no steady part.
        && harm.guarantee != Guarantee::BoundedExpiry
        && let Some(part) = steady_part(&original.history, harm)
    {
        let longer = Judged::new(repeated(&original.history, part));
        compare("a part is repeated", Harm::of(harm), original, &longer, tally);
    }
}

/// In `after`, the harm lasts longer.
pub fn compare(change: &str, harm: Harm, before: &Judged, after: &Judged, tally: &mut Tally) {
    let [old, new] = [before, after].map(|judged| judged.severity_of(harm));
    let difference = (new < old).then(|| format!("{harm:?} goes from {old:?} to {new:?}"));
    let law = Law::LongerHarmIsNeverMilder;
    tally.compare(
        Pair {
            law,
            change,
            before,
            after,
        },
        difference,
    );
}

/// Returns `true` if a run can have the same event again and again.
fn is_steady(event: &Event) -> bool {
    match &event.body {
        // A process ends with an operation whose outcome is unknown.
        Body::Observe { .. } => event.kind != Kind::Info,
        Body::Wrote(_, write) => write.job.is_none() && write.order.is_none() && write.fault.is_none(),
        Body::Lock(_, lock) => lock.change == LockChange::Renewed,
        Body::Step(_, step) => step.fault.is_none(),
        Body::Worked { .. } | Body::KeyWorked { .. } | Body::Witness(..) | Body::Verify(_) => true,
        _ => false,
    }
}

/// Returns the longest steady part of a harm. It must be long enough to have the renewals of each lock.
fn steady_part(history: &History, harm: &Anomaly) -> Option<Span> {
    let header = &history.header;
    let changes = history
        .events
        .iter()
        .filter(|event| !is_steady(event))
        .map(|event| event.time);
    let inner = changes.filter(|time| (harm.from..harm.to).contains(time));
    let times: Vec<_> = [harm.from].into_iter().chain(inner).chain([harm.to]).collect();
    let mut allowed = edit::faults(history);
    let is_allowed = |kind| header.promises.iter().any(|promise| promise.holds.excludes(kind));
    allowed.retain(|fault| is_allowed(fault.step.kind) || fault.step.action.step_fault().is_some());
    let has_locks = history.events.iter().any(|event| matches!(event.body, Body::Lock(..)));
    let shortest = if has_locks { header.failure_timeout() } else { REACTION };
    let parts = times.windows(2).map(|pair| Span {
        from: pair[0] + Nanos(1),
        to: pair[1],
    });
    parts
        .filter(|part| part.length() >= shortest)
        .filter(|part| {
            allowed
                .iter()
                .all(|fault| fault.to <= part.from || part.to <= fault.from)
        })
        .max_by_key(|part| part.length())
}

fn repeated(history: &History, part: Span) -> History {
    let first = history.events.partition_point(|event| event.time < part.from);
    let end = history.events.partition_point(|event| event.time < part.to);
    let inside = &history.events[first..end];
    // A question that is open at an end of the part has its other half only beside the first or the last copy.
    let mut unanswered = BTreeMap::new();
    let mut unasked = Vec::new();
    for event in inside.iter().filter(|event| event.body.is_operation()) {
        if event.kind == Kind::Invoke {
            unanswered.insert(event.process, event.index);
        } else if unanswered.remove(&event.process).is_none() {
            unasked.push(event.index);
        }
    }
    let later = |event: &Event, copies: u64| {
        let mut event = event.clone();
        edit::move_times(&mut event, |time| time + part.length() * copies);
        event
    };
    let mut events = history.events[..first].to_vec();
    for copy in 0..=REPETITIONS {
        let fits = |event: &&Event| {
            let is_open = unanswered.get(&event.process) == Some(&event.index);
            (copy == 0 || !unasked.contains(&event.index)) && (copy == REPETITIONS || !is_open)
        };
        events.extend(inside.iter().filter(fits).map(|event| later(event, copy)));
    }
    events.extend(history.events[end..].iter().map(|event| later(event, REPETITIONS)));
    edit::history_of(history.header.clone(), events)
}
