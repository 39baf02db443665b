//! Checks the writes in a program's own resource: the writes of two reigns must not interleave, their tokens must
//! not decrease, and two writers must not use one token.
//!
//! At the end of a run, a command lists the writer of each row in the resource's order. A *turn* is a sequence of
//! consecutive rows of one writer. The rows have no times, so the proof counts: if reigns do not interleave, a host has
//! at most as many turns as it had reigns. The history can miss a reign, so a host gets one more turn for each of these
//! cases:
//!
//! - Its processes ended, perhaps before the observer had read the line of an election.
//! - Its status page was unreadable for some time.
//! - It still believed that it led when its successor ended or a new fault began. It may then have regained the
//!   leadership without noticing the loss.
//! - It wrote the last turn, and is not the final leader. The run may have ended before the election was seen.
//!
//! The verdict is unknown if the command failed, printed too few rows, or named a writer that is no host. It is also
//! unknown if a sampled status showed reigns so short that others may have been missed.
//!
//! One row without a token between two turns of a successor is a late write, as in [`crate::write_order`].
//!
//! Caveat: a single stale write can hide behind a reign without writes, or behind one of the additional turns.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::{Fact, fact};
use crate::figures::{IN_EFFECTS, counts};
use crate::findings::count;
use crate::keys::MIN_ROWS;
use crate::order::{Act, Conflict, Order, Owner, Rule, Terms};
use crate::state::{State, StrongEvidence};
use crate::table;
use splitbrain_core::agreement::Agreement;
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::deploy::WriterRun;
use splitbrain_core::event::Position;
use splitbrain_core::sources::Source;
use splitbrain_core::{Anomaly, Body, Event, Guarantee, Kind, Name, Nanos, Severity, SmallMap, Verdict};
use std::collections::BTreeSet;

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::OrderedEffects.name(),
    about: "in the program's own resource, reigns do not interleave, and tokens rise from writer to writer",
    applies: |header| header.plan.deploy.effects.is_some(),
    new: || Box::<Effects>::default(),
};

const TOKENS: Terms = Terms {
    guarantee: Guarantee::OrderedEffects,
    noun: "token",
    deed: |act| format!("wrote with the token {}", act.number),
};

/// Number of turns that an anomaly quotes.
const QUOTED_TURNS: usize = 6;
/// If a sampled reign is shorter than this time plus two intervals, the observer may have missed other reigns.
const SHORT_REIGN: Nanos = Nanos::millis(300);

#[derive(Default)]
struct Effects {
    runs: Vec<WriterRun>,
    /// First event with rows.
    listed: Option<Position>,
    is_complete: bool,
    error: Option<String>,
    faults: Vec<Position>,
    /// For each host, how often its processes ended or its status became unreadable.
    blind_periods: SmallMap<Name, u64>,
    /// Hosts whose last answer contained a status.
    readable: BTreeSet<Name>,
    /// Hosts whose writes certainly interleave.
    interleaved: Vec<Name>,
}

/// A fact, and the lowest number of rows that are out of order in it.
type Disorder = (Fact, u64);

/// Consecutive rows of one writer.
#[derive(Clone, Copy)]
struct Turn {
    host: Name,
    first: u64,
    rows: u64,
}

impl Turn {
    fn describe(&self) -> String {
        match self.rows {
            1 => format!("row {} by {}", self.first, self.host),
            n => format!("rows {} to {} by {}", self.first, self.first + n - 1, self.host),
        }
    }
}

impl Effects {
    /// Returns the turns, or an error if a writer is no host.
    fn turns(&self, state: &State) -> Result<Vec<Turn>, String> {
        let mut turns: Vec<Turn> = Vec::new();
        for &WriterRun {
            ref writer,
            first,
            rows,
            ..
        } in &self.runs
        {
            let Some(host) = replica(writer, state) else {
                return Err(format!(
                    "the writer '{writer}' of row {first} is no replica: print the host name or the address"
                ));
            };
            match turns.last_mut().filter(|turn| turn.host == host) {
                Some(turn) => turn.rows += rows,
                None => turns.push(Turn { host, first, rows }),
            }
        }
        Ok(turns)
    }

    /// Returns how often `reign` may have lost and regained the leadership without a signal.
    fn silent_returns(&self, reign: &ReignInterval, later: &[ReignInterval]) -> u64 {
        let is_during = |at: Position| reign.end.as_ref().is_none_or(|(end, _)| at < *end);
        let successors = later.iter().take_while(|other| is_during(other.first_evidence));
        let may_have_lost = |other: &&ReignInterval| {
            let next_fault = self.faults.iter().find(|fault| **fault > other.first_evidence);
            let mut chances = other.end.iter().map(|(end, _)| end).chain(next_fault);
            other.host != reign.host && chances.any(|at| is_during(*at))
        };
        successors.filter(may_have_lost).count() as u64
    }

    /// Returns the number of reigns of `host` in the history, and the number of further reigns that it may have had.
    fn reigns(&self, host: Name, last: Turn, state: &State) -> (u64, u64) {
        let reigns = state.beliefs.reigns();
        let own: Vec<_> = reigns
            .iter()
            .enumerate()
            .filter(|(_, reign)| reign.host == host)
            .collect();
        let silent: u64 = own
            .iter()
            .map(|(n, reign)| self.silent_returns(reign, &reigns[n + 1..]))
            .sum();
        let is_final_leader = matches!(state.final_agreement(), Agreement::Agreed(leader, _) if leader.host == host);
        let unseen_at_end = u64::from(last.host == host && !is_final_leader);
        let blind = self.blind_periods.get(&host).copied().unwrap_or(0);
        (own.len() as u64, silent + blind + unseen_at_end)
    }

    fn interleaving(&self, turns: &[Turn], listed: Position, state: &State) -> Option<Disorder> {
        let last = *turns.last()?;
        let mut story = Vec::new();
        let mut hosts = Vec::new();
        let mut excess = 0;
        for host in turns.iter().map(|turn| turn.host).collect::<BTreeSet<_>>() {
            let (seen, unseen) = self.reigns(host, last, state);
            let own = turns.iter().filter(|turn| turn.host == host).count() as u64;
            if own > seen + unseen {
                excess += own - seen - unseen;
                let own = count(own, "turn", "separate turns");
                let seen = count(seen, "time", "times");
                story.push(format!("{host} wrote in {own}, but was elected {seen}."));
                hosts.push(host);
            }
        }
        // The shortest turns show best where two writers alternated.
        let has_culprit = |window: &&[Turn]| window.iter().any(|turn| hosts.contains(&turn.host));
        let windows = turns.windows(QUOTED_TURNS.min(turns.len())).filter(has_culprit);
        let quoted = windows.min_by_key(|window| window.iter().map(|turn| turn.rows).sum::<u64>())?;
        let list = quoted.iter().map(Turn::describe).collect::<Vec<_>>().join(", ");
        story.push(format!("At the end, the resource had {list} (#{}).", listed.index));
        hosts.extend(quoted.iter().map(|turn| turn.host));
        let title = format!(
            "the writes of different leaders interleave: the writer changed {} in {}",
            count(turns.len() as u64 - 1, "time", "times"),
            count(state.beliefs.reigns().len() as u64, "reign", "reigns"),
        );
        Some((fact(Guarantee::OrderedEffects, title, story, &[listed], &hosts), excess))
    }

    /// The scale is the number of the row. The tokens within one run of rows do not decrease.
    fn token_order(&self, listed: Position, state: &State) -> Order {
        let mut order = Order::new(Rule::Fence);
        let stranger = "unknown".parse().expect("the name is valid");
        for run in &self.runs {
            let Some((first, last)) = run.tokens else { continue };
            let (host, owner) = match replica(&run.writer, state) {
                Some(host) => (host, Owner::Host),
                None => (run.writer.parse().unwrap_or(stranger), Owner::Unknown),
            };
            for (token, row) in [(first, run.first), (last, run.first + run.rows - 1)] {
                order.add(Act::new(host, token.0, listed).owned_by(owner).between(row, row));
            }
        }
        order
    }
}

/// Describes the first of `conflicts`, which stands for all of them.
fn wrong_tokens(conflicts: &[Conflict]) -> Option<Disorder> {
    let first = conflicts.first()?;
    let mut found = TOKENS.fact(first);
    found.explanation.push(format!(
        "These are the rows {} and {}.",
        first.earlier.end, first.later.end
    ));
    if conflicts.len() > 1 {
        found.title += &format!(" (the first of {} such rows)", conflicts.len());
    }
    Some((found.of_kind(table::Kind::Disorder), conflicts.len() as u64))
}

fn replica(writer: &str, state: &State) -> Option<Name> {
    let mut hosts = state.header.hosts.iter().filter(|host| host.accepts_operations);
    hosts.find(|host| host.name.as_str() == writer).map(|host| host.name)
}

/// Returns the reason why the history may lack any number of reigns.
fn uncountable_reigns(state: &State) -> Option<&'static str> {
    let shortest = SHORT_REIGN + state.sources.interval * 2;
    let reigns = state.beliefs.reigns();
    let is_short = |reign: &&ReignInterval| {
        reign
            .end
            .as_ref()
            .is_some_and(|(end, _)| end.time < reign.first_evidence.time + shortest)
    };
    let are_most_short = reigns.iter().filter(is_short).count() * 2 >= reigns.len();
    match reigns {
        [] => Some("no election was seen"),
        _ if state.sources.claim == Some(Source::Status) && are_most_short => {
            Some("the reigns are too short for a sampled status: observe log lines instead")
        }
        _ => None,
    }
}

impl Checker for Effects {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Query, Topic::Follower, Topic::Leader, Topic::Fault]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        for host in event.killed_or_exited_hosts() {
            self.readable.remove(host);
            *self.blind_periods.or_default(*host) += 1;
        }
        let reader = || state.header.plan.deploy.effects.as_ref()?.host(&state.header.hosts);
        match (&event.body, event.kind) {
            (Body::Observe { host, .. }, Kind::Ok) => drop(self.readable.insert(*host)),
            (Body::Observe { host, .. }, Kind::Fail) if self.readable.remove(host) => {
                *self.blind_periods.or_default(*host) += 1;
            }
            (Body::Fault(_), Kind::Invoke) => self.faults.push(event.position()),
            (Body::Effects { runs, .. }, _) => {
                // A repeated scan lists all rows again.
                let is_start = |run: &WriterRun| self.runs.last().is_none_or(|last| run.first <= last.first);
                if runs.first().is_some_and(is_start) {
                    self.runs = Vec::new();
                    self.listed = Some(event.position());
                }
                self.runs.extend(runs.iter().cloned());
            }
            (Body::Scan { host }, kind) if Some(*host) == reader() => match kind {
                Kind::Ok => self.is_complete = true,
                Kind::Fail => self.error.clone_from(&event.error),
                Kind::Info => self.error = self.error.take().or_else(|| event.error.clone()),
                Kind::Invoke => {}
            },
            _ => {}
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let unknown = |why: &str| state.no_evidence_verdict(CHECKER.name, Guarantee::OrderedEffects, why);
        let listed = match (self.is_complete, self.listed, &self.error) {
            (true, Some(listed), _) => listed,
            (true, None, _) => return unknown("the command in [deploy.effects] printed no row"),
            (false, _, Some(error)) => return unknown(&format!("failed to read the effects: {error}")),
            (false, _, None) => return unknown("the run ended before the effects were read"),
        };
        let (falls, shared): (Vec<_>, Vec<_>) = self
            .token_order(listed, state)
            .conflicts
            .into_iter()
            .partition(Conflict::is_fall);
        let mut disorders: Vec<_> = wrong_tokens(&falls).into_iter().chain(wrong_tokens(&shared)).collect();
        let mut found = Vec::new();
        let (turns, mut doubt) = match self.turns(state) {
            Ok(turns) => (turns, None),
            Err(why) => (Vec::new(), Some(why)),
        };
        match (self.interleaving(&turns, listed, state), uncountable_reigns(state)) {
            (Some(_), Some(why)) => doubt = Some(format!("the writers alternate, but {why}")),
            (Some((fact, rows)), None) => {
                // One wrong turn does not show that a host still acted as the leader.
                if rows > 1 {
                    self.interleaved.extend(&fact.hosts);
                }
                disorders.push((fact.of_kind(table::Kind::Disorder), rows));
            }
            (None, _) => {}
        }
        let rows = self.runs.iter().map(|run| run.rows).sum();
        let changes = turns.len().saturating_sub(1) as u64;
        for (fact, wrong) in disorders {
            match fact.judge_rows(wrong, rows, state) {
                Ok(anomaly) => found.push(anomaly),
                Err(why) => doubt = Some(why),
            }
        }
        if rows < MIN_ROWS && found.is_empty() {
            let rows = count(rows, "row", "rows");
            doubt.get_or_insert(format!("the resource has only {rows}, which cannot show a wrong order"));
        }
        let is_promised = state.promise_for(Guarantee::OrderedEffects).is_some();
        let decides = |found: &Anomaly| found.severity == Severity::Violation || !is_promised;
        if !found.iter().any(decides)
            && let Some(why) = doubt
        {
            return unknown(&why);
        }
        let summary = format!(
            "the writer changed {} in {}{}",
            count(changes, "time", "times"),
            count(rows, "row", "rows"),
            if found.is_empty() {
                ", and elections explain each change"
            } else {
                ""
            }
        );
        let mut verdict = Verdict::new(CHECKER.name, summary, found);
        verdict.measurements = counts(&[("effects", rows), ("writer changes", changes)]);
        if self.runs.iter().any(|run| run.tokens.is_some()) {
            verdict.measurements.extend(counts(&[(IN_EFFECTS, falls.len() as u64)]));
        }
        verdict
    }

    fn share_evidence(&mut self, evidence: &mut StrongEvidence) {
        evidence.active_rivals.extend(&self.interleaved);
    }
}
