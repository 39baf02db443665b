//! Checks that two members which reach each other do not both stay leaders. Both kinds of election promise this.
//!
//! Two members are *rivals* while both certainly lead. If the plan has work, both must work instead. The count runs
//! only in *calm* time, in which no fault is active and TCP has had its time to send again. Its limit is the bound of
//! the recovery.
//!
//! A missing line of a step-down can make an old leader look like a rival. A reign in which a fault has cut the leader
//! off or paused it therefore counts only with work, or with a pattern of the user that has matched.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::{Fact, fact, name_of};
use crate::fault_sizes::{aftermath, notice_time};
use crate::findings::count;
use crate::state::{State, StrongEvidence};
use splitbrain_analysis::activity::Line;
use splitbrain_core::event::Position;
use splitbrain_core::{Event, Guarantee, Name, Nanos, Verdict};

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

/// A time in which a member certainly led, or worked without a break.
#[derive(Clone, Copy)]
struct Span {
    host: Name,
    from: Position,
    to: Position,
}

fn bound(state: &State) -> Nanos {
    let own = state.header.guarantee_time_bound(Guarantee::Convergence);
    own.unwrap_or(Nanos::MAX)
}

/// Returns the time until which a run with two leaders must go on, so that this checker can judge them.
pub(crate) fn deadline(state: &State, recovery: Nanos) -> Nanos {
    let faults = state.fault_log.faults().iter().filter(|fault| fault.to != Nanos::MAX);
    let ends = faults.map(|fault| fault.to + aftermath(fault).min(MAX_AFTERMATH));
    let elections = state.beliefs.reigns().iter().map(|reign| reign.first_evidence.time);
    let last_election = elections.max().unwrap_or_default().min(recovery + bound(state));
    ends.fold(last_election, Nanos::max) + bound(state) + notice_time(state)
}

/// Returns the spans in the order of their starts.
fn spans(state: &State) -> Vec<Span> {
    let mut all = Vec::new();
    if state.has_work {
        let silence = notice_time(state);
        for shift in state.shifts() {
            let runs = shift.lines.chunk_by(|a, b| b.at.time - a.at.time <= silence);
            all.extend(runs.map(|lines: &[Line]| Span {
                host: shift.host,
                from: lines[0].at,
                to: lines[lines.len() - 1].at,
            }));
        }
    } else {
        all.extend(state.beliefs.reigns().iter().map(|reign| Span {
            host: reign.host,
            from: reign.first_evidence,
            to: reign.definitely_led_until(),
        }));
    }
    all.sort_by_key(|span| span.from);
    all
}

/// Returns the longest calm part of the time from `from` to `to`.
fn longest_calm(state: &State, from: Nanos, to: Nanos) -> (Nanos, Nanos) {
    let mut calm = Vec::new();
    let mut start = from;
    for fault in state.fault_log.faults().iter().filter(|fault| fault.from < to) {
        calm.push((start, fault.from.max(start)));
        start = start.max(fault.to + aftermath(fault)).min(to);
    }
    let longest = calm
        .into_iter()
        .chain([(start, to)])
        .max_by_key(|(from, to)| *to - *from);
    longest.expect("the last part always exists")
}

/// Returns `true` if the leader of `span` may have stepped down with a line that the plan does not match.
fn may_have_ended(span: &Span, state: &State) -> bool {
    let signal = state.header.plan.deploy.judged_signal();
    let is_guessed = signal.is_some_and(|signal| signal.guessed);
    let mut faults = state.fault_log.faults().iter();
    let had_reason = faults.any(|fault| {
        fault.is_active_in(span.from.time, span.to.time) && fault.disables(span.host, &state.header.hosts)
    });
    let is_unseen = (state.step_downs.is_missing || is_guessed) && had_reason;
    !state.has_work && (is_unseen || state.step_downs.contradiction.is_some())
}

/// States that `first` and `second` were rivals for too long, if they were.
fn rivalry(first: &Span, second: &Span, state: &State) -> Option<Fact> {
    let began = second.from.time;
    let ended = first.to.min(second.to).time;
    let (from, to) = longest_calm(state, began, ended);
    if to - from <= bound(state) || may_have_ended(first, state) || may_have_ended(second, state) {
        return None;
    }
    let hosts = [first.host, second.host];
    let [a, b] = hosts;
    let verb = if state.has_work { "worked" } else { "led" };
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
    let tell = |span: &Span| format!("{} {verb} from #{} to #{}.", span.host, span.from.index, span.to.index);
    let limit = format!("{calm}. One of them must then step down within {}.", bound(state));
    let story = vec![tell(first), tell(second), limit];
    let evidence = [first.from, second.from, first.to, second.to];
    Some(fact(Guarantee::Convergence, title, story, &evidence, &hosts).lasting(began, ended))
}

impl Checker for Convergence {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, _: &Event, _: &State) {}

    fn finish(&mut self, state: &State) -> Verdict {
        let spans = spans(state);
        let pairs = spans.iter().enumerate().flat_map(|(n, first)| {
            let during = spans[n + 1..].iter().take_while(|second| second.from < first.to);
            during
                .filter(|second| second.host != first.host)
                .map(move |second| (first, second))
        });
        let facts = pairs
            .clone()
            .filter_map(|(first, second)| rivalry(first, second, state));
        let anomalies: Vec<_> = facts.map(|found| found.judge(state)).collect();
        self.rivals = anomalies.iter().flat_map(|found| found.hosts.clone()).collect();
        let is_open = |(first, second): &(&Span, &Span)| state.is_at_end(first.to.min(second.to).time, Nanos::ZERO);
        let unknown = |why: &str| state.no_evidence_verdict(CHECKER.name, Guarantee::Convergence, why);
        let summary = match (anomalies.len() as u64, pairs.clone().find(is_open)) {
            _ if spans.is_empty() => return unknown("no member led or worked"),
            (0, Some((first, second))) => {
                let hosts = format!("{} and {}", first.host, second.host);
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
