//! Checks that two members which reach each other do not both stay leaders. Both kinds of election promise this.
//!
//! Two members are *rivals* while both certainly lead. If the plan has work, both must work instead. The count runs
//! only in *calm* time, in which no fault is active and TCP has had its time to send again. Its limit is the bound of
//! the recovery.
//!
//! A missing line of a step-down can make an old leader look like a rival. A reign in which a fault has cut the leader
//! off or paused it therefore counts only with work, or with a pattern of the user that has matched.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::excuses::notice_time;
use crate::facts::{Fact, fact, name_of};
use crate::findings::count;
use crate::overlap::{Crowd, Span, crowds};
use crate::state::{State, StrongEvidence};
use splitbrain_core::event::Position;
use splitbrain_core::{Event, Guarantee, Name, Nanos, Verdict, name};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Convergence.name(),
    about: "two members that reach each other do not both stay leaders",
    applies: |header| crate::is_declared(header, Guarantee::Convergence),
    new: || Box::<Convergence>::default(),
};

/// Longest effect of a healed fault for whose end a run waits.
const MAX_AFTERMATH: Nanos = Nanos::secs(120);

#[derive(Default)]
struct Convergence {
    rivals: Vec<Name>,
}

/// A time in which a member certainly led, or worked without a break, with its first and last event.
type Stint = Span<[Position; 2]>;

fn bound(state: &State) -> Nanos {
    let own = state.header.guarantee_time_bound(Guarantee::Convergence);
    own.unwrap_or(Nanos::MAX)
}

/// Returns the time until which a run with two leaders must go on, so that this checker can judge them.
pub(crate) fn deadline(state: &State, recovery: Nanos) -> Nanos {
    let faults = state.fault_log.faults().iter().filter(|fault| fault.to != Nanos::MAX);
    let ends = faults.map(|fault| fault.to + fault.aftermath().min(MAX_AFTERMATH));
    let elections = state.beliefs.reigns().iter().map(|reign| reign.first_evidence.time);
    let last_election = elections.max().unwrap_or_default().min(recovery + bound(state));
    ends.fold(last_election, Nanos::max) + bound(state) + notice_time(state)
}

fn stints(state: &State) -> Vec<Stint> {
    let stint = |host, first: Position, last: Position| Span {
        host,
        from: first.time,
        to: last.time,
        act: [first, last],
    };
    if state.sources.work.is_none() {
        let reigns = state.beliefs.reigns().iter();
        return reigns
            .map(|reign| stint(reign.host, reign.first_evidence, reign.definitely_led_until()))
            .collect();
    }
    let silence = notice_time(state);
    let mut stints = Vec::new();
    for shift in state.shifts() {
        let runs = shift.lines.chunk_by(|a, b| b.at.time - a.at.time <= silence);
        stints.extend(runs.map(|lines| stint(shift.host, lines[0].at, lines[lines.len() - 1].at)));
    }
    stints
}

/// Returns the longest calm part of the time from `from` to `to`.
fn longest_calm(state: &State, from: Nanos, to: Nanos) -> (Nanos, Nanos) {
    let mut calm = Vec::new();
    let mut start = from;
    let faults = state.fault_log.faults().iter();
    for fault in faults.filter(|fault| fault.from < to && fault.is_noticeable(&state.header)) {
        calm.push((start, fault.from.max(start)));
        start = start.max(fault.acts_until()).min(to);
    }
    let longest = calm
        .into_iter()
        .chain([(start, to)])
        .max_by_key(|(from, to)| *to - *from);
    longest.expect("the last part always exists")
}

/// Returns `true` if the leader of `span` may have stepped down with a line that the plan does not match.
fn may_have_ended(span: &Stint, state: &State) -> bool {
    let signal = state.header.plan.deploy.judged_signal();
    let is_guessed = signal.is_some_and(|signal| signal.guessed);
    let mut faults = state.fault_log.faults().iter();
    let had_reason =
        faults.any(|fault| fault.is_active_in(span.from, span.to) && fault.disables(span.host, &state.header.hosts));
    let is_unseen = (state.step_downs.is_missing || is_guessed) && had_reason;
    state.sources.work.is_none() && (is_unseen || state.step_downs.contradiction.is_some())
}

/// States that the members of `crowd` were rivals for too long, if they were.
fn rivalry(crowd: &Crowd<[Position; 2]>, state: &State) -> Option<Fact> {
    let [first, second] = crowd.spans.first_chunk()?;
    let began = crowd.from;
    let ended = crowd.to;
    let (from, to) = longest_calm(state, began, ended);
    if to - from <= bound(state) || may_have_ended(first, state) || may_have_ended(second, state) {
        return None;
    }
    let hosts = [first.host, second.host];
    let [a, b] = hosts;
    let verb = if state.sources.work.is_some() { "worked" } else { "led" };
    let is_endless = state.is_at_end(ended, notice_time(state));
    let until = if is_endless { ", until the end of the run" } else { "" };
    let mut faults = state.fault_log.faults().iter();
    let split = faults
        .rfind(|fault| fault.is_active_in(began, from) && fault.action.cut_links().is_some() && fault.to != Nanos::MAX);
    let (title, calm) = match split {
        Some(fault) => (
            format!(
                "the sides {} after the healing: {a} and {b} both {verb} for {} more{until}",
                if is_endless { "never merge" } else { "merge late" },
                ended - fault.to
            ),
            format!("The healing of {} ended at {:#}", name_of(fault), fault.to),
        ),
        None => (
            format!("{a} and {b} reach each other, but both {verb} for {}{until}", to - from),
            format!("No fault was active from {from:#} to {to:#}"),
        ),
    };
    let tell = |Span {
                    host, act: [from, to], ..
                }: &Stint| format!("{host} {verb} from #{} to #{}.", from.index, to.index);
    let limit = format!("{calm}. One of them must then step down within {}.", bound(state));
    let story = vec![tell(first), tell(second), limit];
    let evidence = crowd.acts().concat();
    Some(fact(Guarantee::Convergence, title, story, &evidence, &hosts).lasting(began, ended))
}

impl Checker for Convergence {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, _: &Event, _: &State) {}

    fn finish(&mut self, state: &State) -> Verdict {
        let unknown = |why: &str| state.no_evidence_verdict(CHECKER.name, Guarantee::Convergence, why);
        let stints = stints(state);
        if stints.is_empty() {
            return unknown("no member led or worked");
        }
        let crowds = crowds(stints, 1);
        let facts = crowds.iter().filter_map(|crowd| rivalry(crowd, state));
        let anomalies: Vec<_> = facts.map(|found| found.judge(state)).collect();
        self.rivals = anomalies.iter().flat_map(|found| found.hosts.clone()).collect();
        let open = crowds.iter().find(|crowd| state.is_at_end(crowd.to, Nanos::ZERO));
        let summary = match (anomalies.len() as u64, open) {
            (0, Some(open)) => {
                let hosts = name::format_list(open.hosts());
                return unknown(&format!("{hosts} seemed to lead at the end, but this is not proven"));
            }
            (0, None) => "no two members stayed leaders while they reached each other".into(),
            (n, _) => format!("{} stayed leaders", count(n, "pair of members", "pairs of members")),
        };
        Verdict::new(CHECKER.name, summary, anomalies)
    }

    fn share_evidence(&mut self, evidence: &mut StrongEvidence) {
        evidence.active_rivals.extend(&self.rivals);
    }
}
