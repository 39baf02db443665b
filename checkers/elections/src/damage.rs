//! Checks whether two concurrent leaders caused lost or overwritten data in the storage.
//!
//! Violations:
//! - *Stale write*: the storage accepts a write with a lower token after a write with a higher token.
//! - *Lost update*: a leader overwrites a value of another leader without having read this value.
//!
//! A *fenced* storage checks fencing tokens. With a fenced storage, a correct system never causes stale writes or lost
//! updates. Before a new leader writes to the storage, it reads the storage with its own token. After a read with a
//! token, the storage rejects all writes with lower tokens. A *guarded* storage is a database, such as etcd, that
//! accepts a write only while the leader's election key exists. With a guarded storage, a new leader reads the storage
//! only after the old leader's key was deleted. The checker orders writes by the sequence numbers of the storage, so
//! message delays do not matter.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::{Fact, fact};
use crate::figures::figure;
use crate::findings::{Findings, count};
use crate::state::State;
use crate::storage_order::is_stale;
use splitbrain_core::belief::ReignEndReason;
use splitbrain_core::event::Position;
use splitbrain_core::plan::Storage;
use splitbrain_core::{Body, Event, Guarantee, Kind, Name, Token, Verdict};
use std::collections::BTreeMap;

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::NoDamage.name(),
    about: "no old leader writes after a newer leader, and no leader overwrites a write that it has not read",
    applies: crate::writes_to_storage,
    new: || Box::<Damage>::default(),
};

#[derive(Clone, Copy)]
struct Write {
    seq: u64,
    token: Token,
    by: Name,
    value: u64,
    at: Position,
}

impl Write {
    fn writer(&self) -> Writer {
        (self.by, self.token)
    }
}

type Writer = (Name, Token);

/// Events that explain why an old leader still wrote, for example a pause of its host.
#[derive(Clone, Copy, Default)]
struct Cause {
    paused: Option<(Position, Option<Position>)>,
    deposed: Option<Position>,
    invoked: Option<Position>,
}

/// A series of writes by which one leader damaged another leader's data.
struct Series {
    /// The other leader's write, whose data was damaged.
    victim: Write,
    first: Write,
    last: Write,
    writes: u64,
    acknowledged: Option<Position>,
    cause: Cause,
}

/// Maps a pair of leaders `(a, b)` to the writes with which `a` damaged the data of `b`.
type Damages = BTreeMap<(Writer, Writer), Series>;

#[derive(Default)]
struct Damage {
    accepted: u64,
    rejected: u64,
    highest: Option<Write>,
    newest: Option<Write>,
    /// Most recent write that came from a different leader than `newest` did.
    foreign: Option<Write>,
    stale: Damages,
    lost: Damages,
    /// Key in `stale` of each series of stale writes, indexed by the first value that the series wrote. When a write is
    /// acknowledged, the checker looks up its value here.
    first_stale: BTreeMap<u64, (Writer, Writer)>,
    /// Maps the value of each pending write to the position of its invocation.
    invoked: BTreeMap<u64, Position>,
    early: Findings,
}

impl Damage {
    fn stored(&mut self, write: Write, base: u64, state: &State) {
        self.accepted += 1;
        if let Some(newest) = self.newest.filter(|newest| newest.writer() != write.writer()) {
            self.foreign = Some(newest);
        }
        self.newest = Some(write);
        match self.highest {
            Some(high) if write.token < high.token => {
                let series = add(&mut self.stale, high, write);
                if series.writes == 1 {
                    series.cause = cause(&write, self.invoked.get(&write.value).copied(), state);
                    self.early.add(stale_writes(series));
                    self.first_stale.insert(write.value, (write.writer(), high.writer()));
                }
                return;
            }
            Some(high) if write.token == high.token => {}
            _ => self.highest = Some(write),
        }
        if let Some(foreign) = self.foreign.filter(|foreign| foreign.seq > base) {
            let series = add(&mut self.lost, foreign, write);
            if series.writes == 1 {
                self.early.add(lost_updates(series));
            }
        }
    }
}

fn add(damages: &mut Damages, victim: Write, write: Write) -> &mut Series {
    let series = damages.entry((write.writer(), victim.writer())).or_insert(Series {
        victim,
        first: write,
        last: write,
        writes: 0,
        acknowledged: None,
        cause: Cause::default(),
    });
    series.writes += 1;
    series.last = write;
    series
}

fn cause(write: &Write, invoked: Option<Position>, state: &State) -> Cause {
    let mut reigns = state.beliefs.reigns().iter().rev();
    let Some(reign) = reigns.find(|reign| (reign.host, reign.claim.token) == (write.by, Some(write.token))) else {
        return Cause::default();
    };
    let deposed = match &reign.end {
        Some((at, ReignEndReason::Deposed(_))) => Some(*at),
        _ => None,
    };
    Cause {
        paused: state
            .pauses
            .last_pause(write.by)
            .filter(|(from, _)| *from > reign.first_evidence),
        deposed,
        invoked,
    }
}

impl Cause {
    fn describe(&self, host: Name) -> Vec<(Position, String)> {
        let mut story = Vec::new();
        if let Some((from, to)) = self.paused {
            story.push((from, format!("{host} was paused (#{event}).", event = from.index)));
            story.extend(to.map(|to| (to, format!("{host} was resumed (#{event}).", event = to.index))));
        }
        if let Some(at) = self.deposed {
            let invoked = self.invoked.filter(|invoked| *invoked < at);
            let pending = match invoked {
                Some(_) => " while the write was pending",
                None => "",
            };
            story.extend(invoked.map(|at| {
                (
                    at,
                    format!("A write was invoked on {host} (#{event}).", event = at.index),
                )
            }));
            story.push((
                at,
                format!("{host} stepped down{pending} (#{event}).", event = at.index),
            ));
        }
        story
    }
}

fn stale_writes(series: &Series) -> Fact {
    let old = series.first;
    let new = series.victim;
    let mut events = series.cause.describe(old.by);
    let stored = |w: &Write| {
        format!(
            "The storage accepted write {seq} of {host} with token {token}",
            seq = w.seq,
            host = w.by,
            token = w.token
        )
    };
    events.push((new.at, format!("{} (#{}).", stored(&new), new.at.index)));
    events.push((
        old.at,
        format!(
            "{accepted}, which is lower than {newer_token} (#{event}).",
            accepted = stored(&old),
            newer_token = new.token,
            event = old.at.index
        ),
    ));
    if let Some(at) = series.acknowledged {
        events.push((
            at,
            format!(
                "{host} acknowledged its write (#{event}).",
                host = old.by,
                event = at.index
            ),
        ));
    }
    events.sort();
    let mut evidence: Vec<Position> = events.iter().map(|(at, _)| *at).collect();
    evidence.push(series.last.at);
    let mut story: Vec<String> = events.into_iter().map(|(_, sentence)| sentence).collect();
    if series.writes > 1 {
        let n = series.writes;
        let last = series.last.at.index;
        story.push(format!(
            "In total, the storage accepted {n} stale writes of this leader (last write: #{last})."
        ));
    }
    let title = format!(
        "{writes} of old leader {old} (token {old_token}) after a write of new leader {new} (token {new_token})",
        writes = count(series.writes, "write", "writes"),
        old = old.by,
        old_token = old.token,
        new = new.by,
        new_token = new.token
    );
    fact(Guarantee::NoDamage, title, story, &evidence, &[old.by, new.by])
}

fn lost_updates(series: &Series) -> Fact {
    let over = series.first;
    let lost = series.victim;
    let token = |write: &Write| Some(write.token).filter(|token| *token != Token::NONE);
    let with_token = |write: &Write| token(write).map_or(String::new(), |token| format!(" with token {token}"));
    let writer =
        |write: &Write| token(write).map_or(write.by.to_string(), |token| format!("{} (token {token})", write.by));
    let mut story = vec![
        format!(
            "The storage accepted write {seq} of {host}{token} (#{event}).",
            seq = lost.seq,
            host = lost.by,
            token = with_token(&lost),
            event = lost.at.index
        ),
        format!(
            "{host} had not read this write before its own write {seq}{token} (#{event}).",
            host = over.by,
            seq = over.seq,
            token = with_token(&over),
            event = over.at.index
        ),
    ];
    if series.writes > 1 {
        story.push(format!(
            "In total, this leader overwrote {n} writes that it had not read.",
            n = series.writes
        ));
    }
    if over.token == Token::NONE {
        story.push("The leaders have no fencing tokens, so a fenced storage cannot prevent this.".to_string());
    }
    let title = format!(
        "{} overwrote write {} of {} without reading it first",
        writer(&over),
        lost.seq,
        writer(&lost)
    );
    let evidence = [lost.at, over.at, series.last.at];
    fact(Guarantee::NoDamage, title, story, &evidence, &[over.by, lost.by])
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
        match event.body {
            Body::Stored {
                seq,
                token,
                value,
                base,
                by,
            } => {
                let write = Write {
                    seq,
                    token,
                    by,
                    value,
                    at,
                };
                self.stored(write, base, state);
                self.invoked.remove(&value);
            }
            Body::Rejected { value, .. } => {
                self.rejected += 1;
                self.invoked.remove(&value);
            }
            Body::Write { value, .. } | Body::Run { job: value, .. } if event.kind == Kind::Invoke => {
                self.invoked.insert(value, at);
            }
            Body::Write { .. } | Body::Run { .. } | Body::Next { .. } if event.kind == Kind::Fail => {
                let guarded = state.header.plan.storage == Storage::Guarded;
                self.rejected += u64::from(guarded && is_stale(event));
                if let Body::Write { value, .. } | Body::Run { job: value, .. } = event.body {
                    self.invoked.remove(&value);
                }
            }
            Body::Write { value, .. } | Body::Run { job: value, .. } | Body::Next { id: Some(value), .. }
                if event.kind == Kind::Ok =>
            {
                if let Some(writers) = self.first_stale.remove(&value)
                    && let Some(series) = self.stale.get_mut(&writers)
                {
                    series.acknowledged = Some(at);
                }
            }
            _ => {}
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.early)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if let Some(doubt) = state.unreliable_storage_reason().filter(|_| self.early.is_empty()) {
            return Verdict::unknown(CHECKER.name, doubt);
        }
        if self.accepted == 0 {
            return state.no_evidence_verdict(CHECKER.name, Guarantee::NoDamage, "the storage accepted no write");
        }
        let mut found: Vec<Fact> = self.stale.values().map(stale_writes).collect();
        found.extend(self.lost.values().map(lost_updates));
        found.sort_by_key(|fact| fact.from);
        let mut findings = Findings::default();
        found.into_iter().for_each(|fact| findings.add(fact));
        let sum = |damages: &Damages| damages.values().map(|series| series.writes).sum::<u64>();
        let stale = sum(&self.stale);
        let lost = sum(&self.lost);
        let writes = count(self.accepted, "write", "writes");
        let mut summary = match (stale, lost) {
            (0, 0) => format!("no stale writes and no lost updates among {writes}"),
            _ => {
                format!("among {writes}, {stale} were stale, and {lost} overwrote a write that the writer had not read")
            }
        };
        if self.rejected > 0 {
            summary += &format!(
                "; the storage rejected {stale_writes}",
                stale_writes = count(self.rejected, "stale write", "stale writes")
            );
        }
        let mut verdict = findings.verdict(CHECKER.name, state, summary);
        verdict.measurements = vec![
            figure("writes accepted", self.accepted as f64, ""),
            figure("stale writes accepted", stale as f64, ""),
            figure("stale writes refused", self.rejected as f64, ""),
            figure("lost updates", lost as f64, ""),
        ];
        verdict
    }
}
