//! Checks that no replica works while the server has given the election lock to another one.
//!
//! **Proof.** One work line of A is enough if all of this holds:
//!
//! - The grant to B was recorded before the earliest time of the work ([`Line::earliest`]), and B led in this grant.
//! - After the line, the witness confirmed the grant twice, at least [`CONFIRMATION`] apart. A single report could be
//!   older than the line. One report is enough if the witness sees each request, and showed the release by B and
//!   then no grant to A for this time.
//! - This holds on a majority of the servers, unless they replicate their locks.
//! - No server showed an election lock in this time whose holder was A, or was unknown.
//!
//! A leader knows when its lease expires, but not when a server loses or revokes it. In this case, its work counts
//! only after the notice time. A process that never had the lock has no loss to notice, and none of its writes is late.
use super::{ElectionLock, Hold, began, election_locks, margin, quorum, without_lock};
use crate::checker::{AtEnd, CheckerInfo};
use crate::excuses::{self, Part};
use crate::figures::figure;
use crate::findings::count;
use crate::lock_promises::MARGIN;
use crate::overlap::{Rivals, Span, crowds};
use crate::state::State;
use crate::story::{Sentence, sentence, tell};
use crate::table::Kind;
use splitbrain_analysis::activity::Line;
use splitbrain_analysis::grants::Grant;
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::event::Position;
use splitbrain_core::sources::Source;
use splitbrain_core::witness::{LockChange, LockEvent};
use splitbrain_core::{Anomaly, Guarantee, Name, Nanos, Verdict};
use std::collections::{BTreeMap, BTreeSet};

const GUARANTEE: Guarantee = Guarantee::LockedWork;
const CONFIRMATION: Nanos = Nanos::millis(500);

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: GUARANTEE.name(),
    about: "no replica works while the lock server names another holder",
    applies: |header| header.plan.has_witnesses(),
    new: || Box::new(AtEnd(judge)),
};

/// The work of one host during one grant to another host.
struct Trespass<'a> {
    host: Name,
    lock: &'a ElectionLock<'a>,
    rival: Name,
    /// The grants to the rival, one for each server.
    grants: Vec<&'a Grant>,
    lines: Vec<&'a Line>,
    /// Report that confirmed the first grant after the first line.
    confirmed: Position,
}

/// Returns the report which proves that `grant` lasted beyond `line`, and the time until which an event of the witness
/// can be older than the line.
fn confirmation(grant: &Grant, line: &Line, state: &State) -> Option<(Position, Nanos)> {
    let witness = state.grants.witnesses().get(&grant.server)?;
    let reports = witness
        .contacts
        .iter()
        .find(|reports| reports.last() > Some(&line.at))?;
    let first = reports[reports.partition_point(|at| *at < line.at)];
    let patience = CONFIRMATION + state.scheduling_delay;
    let second = reports.get(reports.partition_point(|at| at.time < first.time + patience));
    if let Some(second) = second.filter(|at| **at <= grant.confirmed) {
        return Some((*second, second.time));
    }
    let (released, _) = grant.end().filter(|(_, end)| end.sender.is_some())?;
    let until = released.time + patience;
    let mut ends = witness.losses.iter().chain(&state.last_position);
    let is_watched = !ends.any(|end| line.at < *end && end.time < until);
    is_watched.then_some((grant.confirmed, until))
}

fn has_led_in(hold: &Hold, state: &State) -> bool {
    let is_during = |reign: &ReignInterval| {
        let end = reign.end.as_ref().map_or(Nanos::MAX, |(at, _)| at.time);
        reign.first_evidence.time <= hold.grant.until() && hold.grant.from().time <= end
    };
    state
        .beliefs
        .reigns()
        .iter()
        .any(|reign| Some(reign.host) == hold.holder && is_during(reign))
}

/// A line of work, and the grants of one lock to other hosts that have lasted throughout it.
struct Intrusion<'a> {
    host: Name,
    line: &'a Line,
    lock: &'a ElectionLock<'a>,
    holds: Vec<&'a Hold<'a>>,
}

#[derive(Clone, Copy)]
enum Act<'a> {
    Hold(&'a Hold<'a>),
    Work(&'a Line),
}

fn intrusions<'a>(lock: &'a ElectionLock<'a>, lines: &BTreeMap<Name, Vec<&'a Line>>) -> Vec<Intrusion<'a>> {
    let mut spans = Vec::new();
    for hold in &lock.holds {
        spans.extend(hold.holder.map(|host| Span {
            host,
            from: hold.grant.from().time,
            to: hold.grant.confirmed.time,
            act: Act::Hold(hold),
        }));
    }
    for (&host, lines) in lines {
        spans.extend(lines.iter().map(|line| Span {
            host,
            from: line.at.time,
            to: line.earliest,
            act: Act::Work(line),
        }));
    }
    let mut found = BTreeMap::new();
    for crowd in crowds(spans, 1) {
        if let [Act::Hold(hold), Act::Work(line)] = crowd.acts()[..] {
            let host = crowd.spans[1].host;
            let holds = Vec::new();
            found
                .entry(line.at)
                .or_insert(Intrusion {
                    host,
                    line,
                    lock,
                    holds,
                })
                .holds
                .push(hold);
        }
    }
    found.into_values().collect()
}

/// Returns the trespass of one line, if the witnesses prove it.
fn trespass<'a>(intrusion: &Intrusion<'a>, locks: &[ElectionLock], state: &State) -> Option<Trespass<'a>> {
    let Intrusion { host, line, lock, .. } = *intrusion;
    let holds = intrusion.holds.iter();
    let mut proven: Vec<_> = holds
        .filter_map(|hold| Some((*hold, confirmation(hold.grant, line, state)?)))
        .collect();
    proven.sort_by_key(|(hold, _)| hold.grant.from());
    let (first, (confirmed, until)) = *proven.iter().find(|(hold, _)| has_led_in(hold, state))?;
    proven.retain(|(hold, _)| hold.holder == first.holder);
    let may_be_own = |hold: &Hold| {
        let is_during = began(hold.grant) <= until && line.earliest <= hold.grant.until();
        is_during && hold.holder.is_none_or(|holder| holder == host)
    };
    let is_proven = proven.len() >= quorum(lock, first.grant.server, state)
        && !locks.iter().flat_map(|lock| &lock.holds).any(may_be_own);
    is_proven.then_some(Trespass {
        host,
        lock,
        rival: first.holder?,
        grants: proven.iter().map(|(hold, _)| hold.grant).collect(),
        lines: vec![line],
        confirmed,
    })
}

impl Trespass<'_> {
    /// Returns the end of the host's own grant on the server of `next`, if the witness saw all of this grant and all
    /// that followed.
    fn loss(&self, next: &Grant) -> Option<&(Position, LockEvent)> {
        let of_server = self
            .lock
            .holds
            .iter()
            .rev()
            .filter(|hold| hold.grant.server == next.server);
        let seen = of_server
            .filter(|hold| hold.grant.from() <= next.from())
            .take_while(|hold| !hold.grant.is_found());
        let own = seen
            .into_iter()
            .find(|hold| hold.holder.is_none_or(|holder| holder == self.host))?;
        own.holder.and(own.grant.end())
    }

    /// Returns `true` if the host could know of its loss without a message.
    fn was_foreseeable(&self) -> bool {
        let is_own_doing = |event: &LockEvent| event.change == LockChange::Expired || event.sender == Some(self.host);
        self.grants
            .iter()
            .all(|grant| self.loss(grant).is_some_and(|(_, event)| is_own_doing(event)))
    }

    /// Returns `true` if the rival has been the only holder since the start of the host's process.
    fn has_never_held(&self, state: &State) -> bool {
        let is_only_holder = |grant: &&Grant| {
            let mut earlier = self.lock.holds.iter().filter(|hold| hold.grant.from() < grant.from());
            let is_first = !grant.is_found() && earlier.all(|hold| hold.holder == Some(self.rival));
            let restart = state.fault_log.next_restart(self.host, grant.from().time);
            is_first || restart.is_some_and(|at| at < self.lines[0].earliest)
        };
        let mut reigns = state.beliefs.reigns().iter();
        // A witness that polls can miss a short grant.
        let has_claimed =
            state.sources.reign != Some(Source::Write) && reigns.any(|reign| self.is_of_process(reign, state));
        !has_claimed && self.grants.iter().all(is_only_holder)
    }

    /// Returns `true` if the process that has worked had begun `reign` before.
    fn is_of_process(&self, reign: &ReignInterval, state: &State) -> bool {
        let from = reign.first_evidence.time;
        let work = self.lines[0].at.time;
        let restart = state.fault_log.next_restart(self.host, from);
        reign.host == self.host && from <= work && restart.is_none_or(|at| work < at)
    }

    fn story(&self) -> Vec<Sentence> {
        let Trespass { host, rival, .. } = *self;
        let grant = self.grants[0];
        let mut story = vec![
            sentence(
                grant.from(),
                rival,
                format!("{} showed {rival} as the holder", grant.server),
            ),
            sentence(self.lines[0].at, host, self.lines[0].describe(host)),
            sentence(self.confirmed, rival, format!("{rival} still held the lock afterwards")),
        ];
        story.extend(self.loss(grant).map(|(at, event)| {
            let loss = match (event.change, event.sender) {
                (LockChange::Expired, _) => format!("The lock of {host} expired"),
                (_, Some(sender)) => format!("{sender} released the lock of {host}"),
                (_, None) => format!("The lock of {host} ended"),
            };
            sentence(*at, host, loss)
        }));
        story
    }

    fn describe(&self, state: &State) -> Anomaly {
        let Trespass { host, rival, lines, .. } = self;
        let granted = self
            .grants
            .iter()
            .map(|grant| grant.from().time)
            .max()
            .unwrap_or_default();
        let last = lines[lines.len() - 1].at.time;
        let key = self.lock.key;
        let title = format!(
            "{host} worked until {} after {rival} got the lock '{key}'",
            last - granted
        );
        let mut found = tell(GUARANTEE, title, self.story()).lasting(lines[0].at.time, last);
        let notice = excuses::notice_time(state);
        let has_never_held = self.has_never_held(state);
        let noticed = if has_never_held || self.was_foreseeable() {
            Nanos::ZERO
        } else {
            granted + notice + CONFIRMATION
        };
        let next = |time: Nanos| {
            let line = lines.iter().find(|line| line.earliest >= time.max(noticed))?;
            Some((line.earliest, line.at.time))
        };
        if has_never_held {
            found.title += ", which it never had";
        } else if lines
            .iter()
            .all(|line| line.is_write && line.earliest <= lines[0].at.time)
        {
            found.kind = Kind::BriefTrespass;
            found.title += ", with one late write";
        } else if next(Nanos::ZERO).is_none() {
            found.kind = Kind::BriefTrespass;
            found.title += ", before it had to notice the loss";
        }
        let rivals = Rivals {
            hosts: vec![*host, *rival],
            stale: vec![*host],
            began: granted,
            noticed: Nanos::MAX,
            is_endless: state.is_at_end(last, state.activity.work.rhythm.overdue())
                && !state.has_stopped_work(*host, last),
        };
        found.judge_parts([Part::Overlap(rivals, Box::new(next))], state)
    }
}

fn judge(state: &State) -> Verdict {
    let locks = election_locks(state);
    if locks.is_empty() {
        return without_lock(state, GUARANTEE);
    }
    let mut lines = BTreeMap::<Name, Vec<&Line>>::new();
    for shift in state.shifts() {
        lines.entry(shift.host).or_default().extend(shift.lines);
    }
    lines.values_mut().for_each(|lines| lines.sort_by_key(|line| line.at));
    let intrusions = locks.iter().flat_map(|lock| intrusions(lock, &lines));
    let mut of_lines: Vec<_> = intrusions
        .filter_map(|intrusion| trespass(&intrusion, &locks, state))
        .collect();
    of_lines.sort_by_key(|new| (new.host, new.lines[0].at));
    of_lines.dedup_by_key(|new| new.lines[0].at);
    let mut found = Vec::<Trespass>::new();
    for new in of_lines {
        let is_same = |old: &&mut Trespass| {
            old.host == new.host && old.grants.iter().any(|grant| grant.from() == new.grants[0].from())
        };
        match found.last_mut().filter(is_same) {
            Some(old) => old.lines.extend(new.lines),
            None => found.push(new),
        }
    }
    let keys: BTreeSet<_> = locks.iter().take(3).map(|lock| format!("'{}'", lock.key)).collect();
    let keys = keys.into_iter().collect::<Vec<_>>().join(" or ");
    let mut summary = match found.len() as u64 {
        0 => format!("no replica worked while another one held {keys}"),
        n => format!(
            "{} of work while another replica held {keys}",
            count(n, "period", "periods")
        ),
    };
    let margin = margin::smallest(&locks, &lines, state);
    summary.extend(margin.map(|margin| format!("; {}", margin::describe(margin))));
    let mut verdict = Verdict::new(
        CHECKER.name,
        summary,
        found.iter().map(|trespass| trespass.describe(state)).collect(),
    );
    verdict
        .measurements
        .extend(margin.map(|margin| figure(MARGIN, margin, "s")));
    verdict
}
