//! A fault that is too small, too early or elsewhere changes no verdict and no cause.
//!
//! The programs do exactly what they did without it. It lies in the phase of the faults, and beside no other fault of
//! its host. Like each real fault, it waits until the work has shown its rhythm.
//!
//! Tolerances:
//!
//! - The checker `coverage` is not compared, because each fault counts as a test.
//! - A fault is too small only for a harm that lasts ten times as long as its size, or that has no duration.
use super::Law;
use super::edit::{self, REACTION};
use super::judged::{Harm, Judged};
use super::tally::{Pair, Tally};
use splitbrain_analysis::activity::Rhythm;
use splitbrain_core::event::{FaultStep, RunPhase};
use splitbrain_core::script::{Cut, ScheduledFault};
use splitbrain_core::{
    Action, Body, ClockOffset, FaultKind, History, Kind, Link, LinkSet, Name, Nanos, Process, Proof, Skew,
    SkewedClocks, TrafficShape,
};
use std::collections::BTreeMap;

const LASTING: Nanos = Nanos::millis(300);
/// Time from the request for an action to its proof.
const ACTING: Nanos = Nanos::millis(5);
const SMALL_ERROR: Nanos = Nanos::millis(20);
const SMALL_DELAY: Nanos = Nanos::millis(2);

/// A fault without its time.
struct Addition {
    host: Name,
    entry: ScheduledFault,
    injection: Action,
    healing: Action,
}

pub fn check(original: &Judged, tally: &mut Tally) {
    let history = &original.history;
    let header = &history.header;
    let Some(end) = edit::start_of(RunPhase::Heal, history) else {
        return;
    };
    let replicas = edit::replicas(header);
    let harm = original.gravest();
    // A real run would wait again after a fault that follows the last one, unless it has its finding.
    let healed = edit::faults(history)
        .iter()
        .map(|fault| fault.to)
        .max()
        .unwrap_or(end)
        .min(end);
    let begin = harm.map_or(healed, |harm| harm.from);
    let involved: Vec<_> = original
        .findings()
        .flat_map(|anomaly| anomaly.hosts.iter().copied())
        .collect();
    let own = involved
        .iter()
        .copied()
        .find(|host| replicas.contains(host))
        .unwrap_or(replicas[0]);
    let other = replicas
        .iter()
        .copied()
        .find(|host| !involved.contains(host) && *host != own);
    let mut add = |change: &str, addition: Addition, latest_end: Nanos| {
        if let Some(at) = free_time(history, addition.host, latest_end) {
            let after = &Judged::new(with_fault(history, addition, at));
            let law = Law::HarmlessFaultChangesNothing;
            let before = original;
            tally.compare(
                Pair {
                    law,
                    change,
                    before,
                    after,
                },
                before.difference(after),
            );
        }
    };

    let is_brief = |from: Nanos, to: Nanos| from < to && to - from < SMALL_ERROR * 10;
    if !original.findings().any(|anomaly| is_brief(anomaly.from, anomaly.to)) {
        add(
            "a clock error of 20 ms that has ended",
            clock_behind(own, SMALL_ERROR),
            begin,
        );
        let delayed = other.unwrap_or(own);
        add("a delay of 2 ms", delay(delayed, history), begin + LASTING);
    }

    let first = original.findings().map(|anomaly| anomaly.from).min().unwrap_or(healed);
    let long_before = first - (header.failure_timeout() + REACTION) * 3;
    add(
        "a clock error of 1 s long before",
        clock_behind(own, REACTION),
        long_before,
    );

    let is_overlap = |harm| matches!(harm, Harm::DoubleWork | Harm::TwoLeaders);
    if let Some(bystander) = other.filter(|host| never_acts(*host, history))
        && harm.is_some_and(|harm| is_overlap(Harm::of(harm)))
        && original.findings_of(Harm::Gap).next().is_none()
    {
        let large = header.failure_timeout() * 10;
        add(
            "a wrong clock on a bystander",
            clock_behind(bystander, large),
            begin + LASTING,
        );
    }

    // Only a known lock server shows that the replicas do not elect among themselves.
    if let Some(dst) = replicas.iter().copied().find(|host| *host != own)
        && header.plan.deploy.server_system.is_some()
    {
        add(
            "a cut between two replicas",
            cut(Link { src: own, dst }),
            begin + LASTING,
        );
    }
}

fn never_acts(host: Name, history: &History) -> bool {
    history.events.iter().all(|event| match &event.body {
        Body::Elected { host: own, .. } | Body::Job { host: own, .. } | Body::Wrote(own, _) => *own != host,
        Body::Lock(_, lock) => lock.holder != Some(host) && lock.sender != Some(host),
        _ => event.worker() != Some(host),
    })
}

fn entry(kind: FaultKind, host: Name) -> ScheduledFault {
    ScheduledFault {
        hosts: vec![host],
        ..ScheduledFault::new(kind, Nanos::ZERO, LASTING)
    }
}

fn clock_behind(host: Name, error: Nanos) -> Addition {
    let skew = Skew {
        clocks: SkewedClocks::Realtime,
        offset: ClockOffset(-(error.0 as i64)),
        ..Skew::default()
    };
    let action = |skew| Action::Clock {
        hosts: vec![host],
        skew,
    };
    Addition {
        host,
        entry: ScheduledFault {
            clock: Some(skew),
            ..entry(FaultKind::Clock, host)
        },
        injection: action(skew),
        healing: action(Skew::default()),
    }
}

fn delay(host: Name, history: &History) -> Addition {
    let peers = history
        .header
        .hosts
        .iter()
        .map(|peer| peer.name)
        .filter(|peer| *peer != host);
    let both_ways = |peer| [Link { src: host, dst: peer }, Link { src: peer, dst: host }];
    let links: LinkSet = peers.flat_map(both_ways).collect();
    let shape = TrafficShape {
        delay: SMALL_DELAY,
        ..TrafficShape::default()
    };
    let action = |shape| Action::Shape {
        links: links.clone(),
        shape,
    };
    Addition {
        host,
        entry: ScheduledFault {
            packets: Some(shape),
            ..entry(FaultKind::Packet, host)
        },
        injection: action(shape),
        healing: action(TrafficShape::default()),
    }
}

fn cut(link: Link) -> Addition {
    let links: LinkSet = vec![link].into();
    let cut: Cut = serde_json::from_value(serde_json::json!([link])).unwrap();
    Addition {
        host: link.src,
        entry: ScheduledFault {
            cut: Some(cut),
            ..ScheduledFault::new(FaultKind::Partition, Nanos::ZERO, LASTING)
        },
        injection: Action::Block { links: links.clone() },
        healing: Action::Unblock { links },
    }
}

/// Returns the last time at which a fault of `host` can begin. Any fault of links can have links of this host.
fn free_time(history: &History, host: Name, latest_end: Nanos) -> Option<Nanos> {
    let length = LASTING + ACTING * 4;
    let mut end = latest_end.min(edit::start_of(RunPhase::Heal, history)?);
    let mut others = edit::faults(history);
    others.retain(|fault| fault.step.targets.contains(&host) || fault.step.action.hosts().is_empty());
    while let Some(fault) = others.iter().find(|fault| fault.from < end && end - length < fault.to) {
        end = fault.from;
    }
    (edit::start_of(RunPhase::Faults, history)?.max(rhythm_shown(history)) + length < end)
        .then(|| end - length + ACTING)
}

/// Returns the time at which the work of each key has shown its rhythm.
fn rhythm_shown(history: &History) -> Nanos {
    let mut beats = BTreeMap::<_, Vec<_>>::new();
    for event in history.events.iter().filter(|event| event.worker().is_some()) {
        let key = match event.write() {
            Some((_, write)) => write.key.as_deref(),
            None => event.without_key().map(|(key, _)| key),
        };
        beats.entry(key).or_default().push(event.time);
    }
    let shown = beats.values().filter_map(|times| times.get(Rhythm::BEATS as usize - 1));
    shown.max().copied().unwrap_or_default()
}

fn with_fault(history: &History, addition: Addition, at: Nanos) -> History {
    let Addition {
        host,
        mut entry,
        injection,
        healing,
    } = addition;
    let id = edit::faults(history)
        .iter()
        .filter(|fault| fault.from <= at)
        .map(|fault| fault.step.fault)
        .max()
        .unwrap_or(0)
        + 1;
    let mut events = history.events.clone();
    for later in events.iter_mut().flat_map(|event| fault_ids(&mut event.body)) {
        *later += u32::from(*later >= id);
    }
    let step = |action: &Action, kind| FaultStep {
        fault: id,
        kind: entry.fault,
        description: format!("added {} of {host}", entry.fault.name()),
        targets: vec![host],
        action: action.clone(),
        proofs: (kind == Kind::Ok)
            .then(|| Proof::new(host, "done"))
            .into_iter()
            .collect(),
    };
    let mut add = |time, kind, body| events.push(edit::event(time, Process::Nemesis, kind, body));
    add(at, Kind::Invoke, Body::Fault(step(&injection, Kind::Invoke)));
    add(at + ACTING, Kind::Ok, Body::Fault(step(&injection, Kind::Ok)));
    add(at + LASTING, Kind::Ok, Body::Verify(step(&injection, Kind::Ok)));
    add(at + LASTING, Kind::Invoke, Body::Heal(step(&healing, Kind::Invoke)));
    add(at + LASTING + ACTING, Kind::Ok, Body::Heal(step(&healing, Kind::Ok)));

    let mut header = history.header.clone();
    entry.at = at - edit::start_of(RunPhase::Faults, history).unwrap_or_default();
    entry.episode = header.plan.script.last().and_then(|last| last.episode);
    header.plan.script.push(entry);
    edit::history_of(header, events)
}

/// The nemesis numbers its faults in their order, so the later ones need new ids.
fn fault_ids(body: &mut Body) -> Vec<&mut u32> {
    match body {
        Body::Fault(step) | Body::Verify(step) | Body::Heal(step) => match &mut step.action {
            Action::Impair { fault, .. } | Action::Repair { fault, .. } => vec![&mut step.fault, fault],
            _ => vec![&mut step.fault],
        },
        Body::Aim { fault, .. } => vec![fault],
        Body::Wrote(_, write) | Body::WriteHeld(_, write) => write.fault.iter_mut().collect(),
        Body::Step(_, step) | Body::StepCaught(_, step) => step.fault.iter_mut().collect(),
        _ => Vec::new(),
    }
}
