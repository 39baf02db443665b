//! Measures a virtual address as clients see it: who answers, and for how long nobody does.
//!
//! Each observer is a client. It does not count while its host is the target of a fault, because it then shows the
//! fault and not the failover. Its silence counts only after another host has answered it once, because a firewall may
//! drop its requests. The checker never reports an anomaly.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::figures::figure;
use crate::state::State;
use splitbrain_core::event::RunPhase;
use splitbrain_core::{Body, Event, Kind, Name, Nanos, SmallMap, Verdict};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: "address",
    about: "measures who answers at a virtual address, and for how long nobody does",
    applies: |header| {
        header
            .plan
            .deploy
            .judged_signal()
            .is_some_and(|signal| signal.address.is_some())
    },
    new: || Box::<Address>::default(),
};

/// The summary names at most this many hosts that have answered one after the other.
const MAX_NAMED: usize = 8;

#[derive(Default)]
struct Address {
    /// Targets of each active fault.
    targets: BTreeMap<u32, Vec<Name>>,
    /// Clients that another host has answered.
    connected: BTreeSet<Name>,
    /// Clients that get no answer now.
    unanswered: BTreeSet<Name>,
    /// Time since which each of these clients counts.
    silent: SmallMap<Name, Nanos>,
    /// Host that has last answered each client.
    reached: SmallMap<Name, Name>,
    answerers: Vec<Name>,
    longest: Nanos,
}

impl Address {
    fn end_silence(&mut self, client: Name, time: Nanos) {
        self.longest = self
            .longest
            .max(self.silent.remove(&client).map_or(Nanos::ZERO, |since| time - since));
    }

    fn note(&mut self, client: Name, by: Option<Name>, time: Nanos, state: &State) {
        self.connected.extend(by.filter(|by| *by != client).map(|_| client));
        let is_hit = self.targets.values().flatten().any(|target| *target == client);
        let has_begun = state.phases.contains_key(&RunPhase::Faults);
        self.unanswered.remove(&client);
        self.unanswered.extend(by.is_none().then_some(client));
        match by {
            Some(by) => {
                self.end_silence(client, time);
                if !has_begun {
                    self.answerers.clear();
                }
                let is_new = self.reached.insert(client, by) != Some(by) || self.answerers.is_empty();
                self.answerers
                    .extend((is_new && !is_hit && self.answerers.last() != Some(&by)).then_some(by));
            }
            None if has_begun && !is_hit && self.connected.contains(&client) => {
                self.silent
                    .get_or_insert(client, || time - splitbrain_core::event::SILENCE);
            }
            None => {}
        }
    }
}

impl Checker for Address {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Fault]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        match &event.body {
            Body::Reached { host: client, by } => self.note(*client, *by, event.time, state),
            Body::Fault(step) if event.kind == Kind::Invoke => {
                step.targets
                    .iter()
                    .for_each(|target| self.end_silence(*target, event.time));
                self.targets.insert(step.fault, step.targets.clone());
            }
            Body::Heal(step) if event.kind == Kind::Ok && step.ends_fault() => {
                for client in self.targets.remove(&step.fault).unwrap_or_default() {
                    if self.unanswered.contains(&client) {
                        self.note(client, None, event.time + splitbrain_core::event::SILENCE, state);
                    }
                }
            }
            Body::Exited { host, .. } | Body::Started { host, .. } => {
                self.end_silence(*host, event.time);
                self.unanswered.remove(host);
            }
            _ => {}
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if self.connected.is_empty() {
            let why = "no host got an answer from another one at the address: open UDP port 7101 between the hosts";
            return Verdict::not_applicable(CHECKER.name, why);
        }
        let end = state.last_position.map_or(Nanos::ZERO, |last| last.time);
        let longest = self
            .silent
            .values()
            .fold(self.longest, |longest, since| longest.max(end - *since));
        let mut named: Vec<_> = self.answerers.iter().take(MAX_NAMED).map(Name::as_str).collect();
        named.extend((self.answerers.len() > MAX_NAMED).then_some("others"));
        let silence = match longest {
            Nanos::ZERO => format!("no client waited for {}", splitbrain_core::event::SILENCE),
            longest => format!("nobody answered for up to {longest}"),
        };
        let summary = format!("clients reached {}; {silence}", named.join(", then "));
        let mut verdict = Verdict::new(CHECKER.name, summary, Vec::new());
        verdict.measurements = vec![figure("longest time without an answer", longest.as_secs_f64(), "s")];
        verdict
    }
}
