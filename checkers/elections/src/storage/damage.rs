//! Checks whether two concurrent leaders have damaged the data in the storage.
//!
//! - *Stale write*: the storage accepts a write with a lower token after a write with a higher token.
//! - *Lost update*: a leader overwrites a value of another leader without having read this value.
//!
//! With a *fenced* storage, a correct system causes neither. A new leader first reads the storage with its own token,
//! and the storage then rejects all lower tokens. A *guarded* storage is a database, such as etcd, that accepts a write
//! only while the leader's election key exists. There, a new leader reads only after the old leader's key was deleted.

use super::log::{self, Log, Write};
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::Fact;
use crate::figures::counts;
use crate::findings::{Findings, count};
use crate::order::{Conflict, Order};
use crate::state::State;
use crate::story::{Sentence, sentence, tell};
use splitbrain_core::belief::ReignEndReason;
use splitbrain_core::event::Position;
use splitbrain_core::{Body, Event, Guarantee, Kind, Name, Token, Verdict};
use std::collections::{BTreeMap, BTreeSet};

const GUARANTEE: Guarantee = Guarantee::NoDamage;

pub(crate) const DAMAGE: CheckerInfo = CheckerInfo {
    name: GUARANTEE.name(),
    about: "no old leader writes after a newer leader, and no leader overwrites a write that it has not read",
    applies: crate::writes_to_storage,
    new: || Box::<Damage>::default(),
};

type Leader = (Name, Token);

fn leader(write: &Write) -> Leader {
    (write.by, write.token)
}

#[derive(Default)]
struct Damage {
    log: Log,
    tokens: Order,
    newest: Option<Write>,
    /// The newest write of another leader than that of `newest`.
    foreign: Option<Write>,
    /// The invocation of each pending write, by its value.
    invoked: BTreeMap<u64, Position>,
    /// How the first stale write of each leader came about, by its sequence number.
    stories: BTreeMap<u64, Vec<Sentence>>,
    lost_count: u64,
    /// The first lost update of each pair of leaders.
    lost: Vec<Fact>,
    pairs: BTreeSet<[Leader; 2]>,
    early: Findings,
}

impl Damage {
    /// `base` is the sequence number of the last write that the writer has read.
    fn stored(&mut self, write: Write, base: u64, state: &State) {
        let invoked = self.invoked.remove(&write.value);
        if let Some(conflict) = self.tokens.add(write.act()) {
            self.stories.insert(write.seq, story_of_reign(&write, invoked, state));
            self.early.add(self.stale_write(&conflict));
        }
        let previous = self.newest.replace(write);
        self.foreign = previous
            .filter(|previous| leader(previous) != leader(&write))
            .or(self.foreign);
        if let Some(victim) = self.foreign
            && victim.seq > base
            && self.log.highest == Some(write.token)
        {
            self.lost_count += 1;
            if self.pairs.insert([leader(&write), leader(&victim)]) {
                self.lost.push(lost_update(&write, &victim));
                self.early.add(lost_update(&write, &victim));
            }
        }
    }

    /// The harm lasts from the higher token to the lower one, however early the story begins.
    fn stale_write(&self, conflict: &Conflict) -> Fact {
        let terms = log::tokens(GUARANTEE);
        let mut story = self.stories.get(&conflict.later.end).cloned().unwrap_or_default();
        story.extend(terms.sentences(conflict));
        tell(GUARANTEE, terms.title(conflict), story).lasting(conflict.earlier.at.time, conflict.later.at.time)
    }
}

/// Returns the events that explain why an old leader still wrote: its last pause, and its step-down.
fn story_of_reign(write: &Write, invoked: Option<Position>, state: &State) -> Vec<Sentence> {
    let host = write.by;
    let mut reigns = state.beliefs.reigns().iter();
    let Some(reign) = reigns.rfind(|reign| (reign.host, reign.claim.token) == (host, Some(write.token))) else {
        return Vec::new();
    };
    let told = |at, text: &str| sentence(at, host, format!("{host} {text}"));
    let mut story = Vec::new();
    if let Some((from, to)) = state.pauses.last_pause(host)
        && from > reign.first_evidence
    {
        story.push(told(from, "was paused"));
        story.extend(to.map(|to| told(to, "was resumed")));
    }
    if let Some((end, ReignEndReason::Deposed(_))) = reign.end {
        match invoked.filter(|invoked| *invoked < end) {
            Some(invoked) => story.extend([
                told(invoked, "was asked to write"),
                told(end, "stepped down while the write was pending"),
            ]),
            None => story.push(told(end, "stepped down")),
        }
    }
    story
}

fn lost_update(write: &Write, victim: &Write) -> Fact {
    let name = |write: &Write| match write.token {
        Token::NONE => write.by.to_string(),
        token => format!("{} (token {token})", write.by),
    };
    let title = format!(
        "{} overwrote write {} of {} without reading it first",
        name(write),
        victim.seq,
        name(victim)
    );
    let mut found = tell(GUARANTEE, title, [victim.accepted(), write.accepted()]);
    if write.token == Token::NONE {
        let note = "The leaders have no fencing tokens, so a fenced storage cannot prevent this.";
        found.explanation.push(note.into());
    }
    found
}

impl Checker for Damage {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Write]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        if state.unreliable_storage_reason().is_some() {
            return;
        }
        let at = event.position();
        match (self.log.read(event, state), &event.body) {
            (Some(write), &Body::Stored { base, .. }) => self.stored(write, base, state),
            (
                _,
                &(Body::Write { host, value, seq, .. }
                | Body::Run {
                    host, job: value, seq, ..
                }),
            ) => match event.kind {
                Kind::Invoke => drop(self.invoked.insert(value, at)),
                Kind::Fail => drop(self.invoked.remove(&value)),
                _ => {
                    if let Some(story) = seq.and_then(|seq| self.stories.get_mut(&seq)) {
                        story.push(sentence(at, host, format!("{host} acknowledged its write")));
                    }
                }
            },
            _ => {}
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.early)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let log = &self.log;
        let mut anomalies = self.tokens.judge(state, |conflict| self.stale_write(conflict));
        anomalies.extend(self.lost.drain(..).map(|found| found.judge(state)));
        let writes = count(log.accepted, "write", "writes");
        let summary = match (log.stale, self.lost_count) {
            (0, 0) => format!("no stale writes and no lost updates among {writes}"),
            (stale, lost) => {
                format!("among {writes}, {stale} were stale, and {lost} overwrote a write that the writer had not read")
            }
        };
        let verdict = Verdict::new(DAMAGE.name, summary, anomalies);
        let mut verdict = log.conclude(GUARANTEE, verdict, state.unreliable_storage_reason(), state);
        if log.accepted > 0 {
            verdict.measurements = counts(&[
                ("writes accepted", log.accepted),
                ("stale writes accepted", log.stale),
                ("stale writes refused", log.refused),
                ("lost updates", self.lost_count),
            ]);
        }
        verdict
    }
}
