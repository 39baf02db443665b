//! Judges the writes that the faults `late-write` and `lost-answer` have caught.
//!
//! A held write overlaps the writes of the successor, so their times give no order. The fault does: it has kept the
//! deciding packet until its healing.
//!
//! A fault that has not put its question to the resource is *not tested*. The verdict is then unknown, unless another
//! fault of its kind was tested.
//!
//! Caveat: an idempotent write is accepted twice without harm, so an accepted retry is only a hazard.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::Fact;
use crate::state::State;
use crate::story::{sentence, tell};
use crate::table::Kind;
use splitbrain_analysis::caught_writes::{Catch, CaughtWrites, SeenWrite};
use splitbrain_core::event::Position;
use splitbrain_core::writes::{WriteFault, WriteOutcome, WriteProtocol};
use splitbrain_core::{Anomaly, Body, Event, Guarantee, Header, Name, Verdict};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const LATE_WRITE: CheckerInfo = CheckerInfo {
    name: WriteFault::Late.name(),
    about: "the resource refuses a write that a fault has held until a successor wrote",
    applies: |header| is_planned(header, WriteFault::Late),
    new: || Box::new(WriteFaults::new(WriteFault::Late)),
};

pub(crate) const LOST_ANSWER: CheckerInfo = CheckerInfo {
    name: WriteFault::LostAnswer.name(),
    about: "a job is not written again after a fault has dropped the answer to its write",
    applies: |header| is_planned(header, WriteFault::LostAnswer),
    new: || Box::new(WriteFaults::new(WriteFault::LostAnswer)),
};

/// Number of accepted writes after which a refusal is no longer usual for a host.
const STEADY_WRITES: u64 = 5;

fn is_planned(header: &Header, kind: WriteFault) -> bool {
    header.plan.script.iter().any(|entry| entry.write_fault() == Some(kind))
}

enum Outcome {
    Harm(Box<Anomaly>),
    Safe(String),
    NotTested(String),
}

struct WriteFaults {
    kind: WriteFault,
    log: CaughtWrites,
    /// For each host and pattern with a refused write, the number of accepted ones since.
    since_refusal: BTreeMap<(Name, usize), u64>,
    /// Faults whose target also had writes refused while it led.
    usually_refused: BTreeSet<u32>,
    has_lost_traffic: bool,
}

impl WriteFaults {
    fn new(kind: WriteFault) -> WriteFaults {
        WriteFaults {
            kind,
            log: CaughtWrites::default(),
            since_refusal: BTreeMap::new(),
            usually_refused: BTreeSet::new(),
            has_lost_traffic: false,
        }
    }

    fn judge_held(&self, fault: u32, catch: &Catch, state: &State) -> Outcome {
        let host = catch.host;
        let Some((held, released)) = catch.caught.zip(catch.released) else {
            return Outcome::NotTested(format!("{host} sent no write that the fault could hold"));
        };
        if !catch.has_rival() {
            let time = released.time - held.time;
            return Outcome::NotTested(format!(
                "a write of {host} was held for {time}, and no successor took over its work"
            ));
        }
        let late: Vec<_> = with_rivals(catch)
            .filter(|(own, _)| own.write.ended >= released.time)
            .collect();
        let accepted = late.iter().filter(|(own, _)| own.write.is_accepted());
        let harm = accepted.map(|(own, rival)| accepted_late(own, rival, [held, released], state));
        if let Some(worst) = harm.min_by_key(Anomaly::rank) {
            return Outcome::Harm(Box::new(worst));
        }
        let are_refused = late.iter().all(|(own, _)| own.write.outcome == WriteOutcome::Fail);
        if late.is_empty() || !are_refused {
            Outcome::NotTested(format!("no answer shows what became of the late write of {host}"))
        } else if self.usually_refused.contains(&fault) {
            Outcome::NotTested(format!(
                "the late write changed nothing, but neither did some writes of {host} before the fault"
            ))
        } else {
            Outcome::Safe(format!(
                "the resource refused the late {} of {host}",
                late[0].0.write.kind
            ))
        }
    }

    fn judge_retry(&self, catch: &Catch, state: &State) -> Outcome {
        let Some(SeenWrite { host, write, .. }) = catch.writes.first() else {
            return Outcome::NotTested(format!("{} sent no write of a job that was accepted", catch.host));
        };
        let retry = |outcome| with_rivals(catch).find(|(_, retry)| retry.write.outcome == outcome);
        // Such a retry has the idempotency key of the first write. A script of Redis may have refused it.
        let is_undecided = |(_, retry): &(_, &SeenWrite)| {
            retry.write.undecided && !retry.write.adds() && retry.write.protocol != WriteProtocol::Redis
        };
        if let Some((lost, retry)) = retry(WriteOutcome::Ok).or(with_rivals(catch).find(is_undecided)) {
            Outcome::Harm(Box::new(accepted_again(lost, retry).judge(state)))
        } else if retry(WriteOutcome::Info).is_some() {
            Outcome::NotTested("no answer shows what became of the retry".into())
        } else if self.has_lost_traffic {
            Outcome::NotTested("the tap has lost traffic, which may contain a retry".into())
        } else if catch.has_rival() {
            Outcome::Safe(format!("the resource refused the retry of {}", write.kind))
        } else {
            Outcome::Safe(format!(
                "{host} got no answer to {}, and nobody repeated the job in this run",
                write.kind
            ))
        }
    }
}

fn with_rivals(catch: &Catch) -> impl Iterator<Item = (&SeenWrite, &SeenWrite)> {
    catch
        .writes
        .iter()
        .filter_map(|own| Some((own, catch.rival_of(&own.write)?)))
}

fn accepted_late(own: &SeenWrite, rival: &SeenWrite, [held, released]: [Position; 2], state: &State) -> Anomaly {
    let host = own.host;
    let successor = rival.host;
    let kind = &own.write.kind;
    // A server cannot compare a token with one that only another server has got.
    let tokens = own
        .write
        .token
        .zip(rival.write.token)
        .filter(|(old, new)| old < new && own.write.to == rival.write.to);
    let order = match tokens {
        Some((old, new)) => format!("with the token {} after the token {} of {successor}", old.0, new.0),
        None => format!("after a write of {successor}"),
    };
    let duration = released.time - held.time;
    let story = [
        sentence(held, host, format!("{host} sent {kind}, and the network held it")),
        sentence(
            rival.at,
            successor,
            format!("The resource accepted a write of {successor}"),
        ),
        sentence(
            released,
            host,
            format!("After {duration}, the network delivered the write of {host}"),
        ),
        sentence(own.at, host, "The resource accepted it".into()),
    ];
    let title = format!("the resource accepted a late {kind} of {host} {order}");
    let kind = tokens.map_or(Kind::HeldWrite, |_| Kind::HeldToken);
    tell(Guarantee::OrderedEffects, title, story).of_kind(kind).judge(state)
}

fn accepted_again(lost: &SeenWrite, retry: &SeenWrite) -> Fact {
    let job = lost.write.job.as_deref().unwrap_or_default();
    let kind = &lost.write.kind;
    let first = format!("The resource accepted {kind} of {}, and the answer was lost", lost.host);
    let second = format!("{} wrote the job again, and the resource accepted this too", retry.host);
    let story = [
        sentence(lost.at, lost.host, first),
        sentence(retry.at, retry.host, second),
    ];
    let title = format!("after a lost answer, the resource accepted {kind} twice for the job '{job}'");
    let mut found = tell(Guarantee::ExactlyOnce, title, story);
    if !retry.write.has_added() {
        found.kind = Kind::UnansweredRetry;
        found
            .explanation
            .push("The job was done twice, unless this write is idempotent.".into());
    }
    found
}

impl Checker for WriteFaults {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Fault]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        self.log.apply_event(event, state.sources);
        match &event.body {
            Body::Wrote(host, write) if write.outcome == WriteOutcome::Fail => {
                self.since_refusal.insert((*host, write.pattern), 0);
            }
            Body::Wrote(host, write) if write.is_accepted() => {
                self.since_refusal
                    .entry((*host, write.pattern))
                    .and_modify(|n| *n = n.saturating_add(write.count()));
            }
            Body::WriteHeld(host, held) => {
                let accepted = self.since_refusal.get(&(*host, held.pattern));
                self.usually_refused
                    .extend(accepted.filter(|n| **n < STEADY_WRITES).and(held.fault));
            }
            Body::Unread(_, traffic) => self.has_lost_traffic |= traffic.lost,
            _ => {}
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let mut anomalies = Vec::new();
        let mut safe = None;
        let mut why = "the fault found no target".to_string();
        for (fault, catch) in self.log.0.iter().filter(|(_, catch)| catch.kind == self.kind) {
            let outcome = match self.kind {
                WriteFault::Late => self.judge_held(*fault, catch, state),
                WriteFault::LostAnswer => self.judge_retry(catch, state),
            };
            match outcome {
                Outcome::Harm(found) => anomalies.push(*found),
                Outcome::Safe(summary) => safe = Some(summary),
                Outcome::NotTested(reason) => why = reason,
            }
        }
        anomalies.sort_by_key(Anomaly::rank);
        match anomalies.first().map(|worst| worst.title.clone()).or(safe) {
            Some(summary) => Verdict::new(self.kind.name(), summary, anomalies),
            None => Verdict::unknown(self.kind.name(), format!("not tested: {why}")),
        }
    }
}
