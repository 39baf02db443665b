//! Turns a [`Fact`], the promises and the faults into a violation or a hazard.
//!
//! No other module of the checkers sets a severity. A fact passes four steps:
//!
//! 1. Its [`Kind`] selects a row of the [`TABLE`], with a [`Weight`] and a [`Reach`].
//! 2. The plan can decide an added guarantee, with `always` or `never`.
//! 3. One of the [`DOUBTS`] can make the fact a hazard.
//! 4. Faults within the reach can excuse it ([`crate::excuses`]).
use crate::excuses::{self, Excuse, Part, Rule};
use crate::facts::Fact;
use crate::state::State;
use crate::table::{Kind, Reach, TABLE, Weight};
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_core::event::Position;
use splitbrain_core::sources::Source;
use splitbrain_core::{Action, Anomaly, FaultKind, Guarantee, Holds, Nanos, Severity, promise};

type Doubt = fn(&Fact, &State) -> bool;

/// The circumstances in which a fact proves too little for a violation.
const DOUBTS: [(&str, Doubt); 7] = [
    (
        "A wrong pattern can explain the fact: no replica has shown a step-down, or a line has contradicted a guessed \
         pattern. This doubt ends if work or effects prove two leaders.",
        |fact, state| {
            let is_proven = |host: &&_| state.strong_evidence.active_rivals.contains(*host);
            state.step_downs.is_in_doubt(fact.guarantee)
                && fact.kind != Kind::Contradiction
                && fact.hosts.iter().filter(is_proven).count() < 2
        },
    ),
    (
        "Only writes show the leaders or the jobs that are missing, and the tap may have missed writes.",
        |fact, state| {
            matches!(fact.kind, Kind::Vacancy | Kind::QuietVacancy)
                && (state.sources.reign == Some(Source::Write) || state.sources.job == Some(Source::Write))
                && state.writes.problem(&state.header, &state.fault_log).is_some()
        },
    ),
    (
        "Only writes show the leaders, and they stop during a fault. The leader may exist, and have no work.",
        |fact, state| fact.guarantee == Guarantee::Progress && state.sources.leader == Some(Source::Write),
    ),
    (
        "Jobs are missing after a clock was ahead, but its replicas have since run more than the earlier rhythm asks \
         for. They may have run early.",
        |fact, state| matches!(fact.kind, Kind::Vacancy | Kind::QuietVacancy) && have_run_early(fact.to, state),
    ),
    (
        "The fault of a step has held a request inside the work for most of a lease, and the fact has ended at most N \
         after the hold.",
        crate::step_faults::follows_held_work,
    ),
    (
        "A read returns a value that nobody wrote, after a fault has corrupted a file.",
        |fact, state| {
            let mut faults = state.fault_log.faults().iter();
            fact.kind == Kind::Invention && faults.any(|fault| fault.kind == FaultKind::Corrupt && fault.from < fact.to)
        },
    ),
    (
        "A leader is missing between two faults in a run of release 0.2.0 or earlier, whose promise covered only the \
         end of a run.",
        |fact, state| fact.kind == Kind::QuietVacancy && state.header.harness.is_none(),
    ),
];

/// Returns `true` if a wrong clock has let the jobs run that were due until `end`.
fn have_run_early(end: Nanos, state: &State) -> bool {
    let starts = state.activity.jobs.as_ref().map_or(&[][..], |jobs| &jobs.starts);
    state.fault_log.faults().iter().any(|fault| {
        let is_ahead = matches!(&fault.action, Action::Clock { skew, .. } if skew.offset.0 > 0);
        let (before, since) = starts.split_at(starts.partition_point(|start| start.time < fault.from));
        // A clock lets no job run that is due later than any time that it has shown.
        let reaches_end = is_ahead && fault.from < end && end <= fault.acts_until();
        let Some(first) = before.first() else { return false };
        let is_misled = |start: &&Position| {
            let acts = &state.jobs().rhythm.acts;
            let worker = acts[acts.partition_point(|act| act.to < **start)].host;
            state.impacts().path(fault, &[worker]).is_some()
        };
        let known = (fault.from - first.time).max(state.header.failure_timeout());
        let due = before.len() as f64 * (end - fault.from).as_secs_f64() / known.as_secs_f64();
        reaches_end && since.iter().filter(is_misled).count() as f64 > due
    })
}

impl Fact {
    /// Judges the fact as a whole, by its hosts and its times.
    pub fn judge(self, state: &State) -> Anomaly {
        let hosts = self.hosts.clone();
        let from = excuses::start(&self, self.rule(state).1, state);
        let to = self.to;
        self.judge_parts([Part::Period { hosts, from, to }], state)
    }

    /// Judges a fact of which each part needs its own excuse.
    pub fn judge_parts<'a>(self, parts: impl IntoIterator<Item = Part<'a>>, state: &State) -> Anomaly {
        let reach = self.open_reach(state);
        let excuse = reach.map(|reach| Rule::new(state, &self, reach).explain(parts));
        self.conclude(excuse, state)
    }

    /// Judges a fact whose evidence shows which fault has caused it, if any. The rule must [admit](excuses::admits) it.
    pub fn judge_caused_by(self, fault: Option<&LoggedFault>, state: &State) -> Anomaly {
        self.conclude(fault.map(Excuse::by), state)
    }

    /// Judges a fact about `wrong` of `all` rows, which have no times. The error is a doubt: the rows are too many for
    /// their excuse, but no time proves this.
    pub fn judge_rows(self, wrong: u64, all: u64, state: &State) -> Result<Anomaly, String> {
        let excuse = self
            .open_reach(state)
            .map(|reach| Rule::new(state, &self, reach).explain_rows(&self, wrong, all));
        Ok(self.conclude(excuse.transpose()?, state))
    }

    /// Returns the fact as a violation during the run, unless a fault that can still occur could excuse it.
    pub fn judge_early(&self, state: &State) -> Option<Anomaly> {
        let is_certain = match self.rule(state).0 {
            Weight::Violation => true,
            Weight::Promised => state.is_promised_throughout_run(self.guarantee.family()),
            Weight::Hazard => false,
        };
        is_certain.then(|| self.clone().into_anomaly(Severity::Violation))
    }

    fn rule(&self, state: &State) -> (Weight, Reach) {
        debug_assert!(self.kind.can_break(self.guarantee), "{:?}", self.kind);
        let (_, weight, reach, _) = TABLE[self.kind as usize];
        match (self.guarantee, state.header.plan.deploy.promises.get(&self.guarantee)) {
            (_, None) => (weight, reach),
            (own, _) if own.family() == own => (weight, reach),
            (_, Some(holds)) if holds.0 == Holds::Never => (Weight::Hazard, Reach::None),
            (_, Some(_)) => (Weight::Violation, Reach::None),
        }
    }

    /// Returns `true` if the fact breaks a promise beyond doubt, unless a fault excuses it.
    fn is_binding(&self, state: &State) -> bool {
        let is_promised = self.rule(state).0 == Weight::Violation
            || promise::severity(&state.header.promises, self.guarantee.family(), |_| false) == Severity::Violation;
        is_promised && !DOUBTS.iter().any(|(_, holds)| holds(self, state))
    }

    /// Returns the reach of the excuses, or `None` if the fact needs none or can have none.
    fn open_reach(&self, state: &State) -> Option<Reach> {
        Some(self.rule(state).1).filter(|reach| *reach != Reach::None && self.is_binding(state))
    }

    /// Returns `true` for two leaders in a partition of members whose plan does not say whether they have a quorum.
    fn may_be_wanted(&self, state: &State) -> bool {
        let plan = &state.header.plan;
        let mut faults = state.fault_log.faults().iter();
        let is_of_rivals = self.kind == Kind::Overlap || self.guarantee == Guarantee::LeaderPerEpoch;
        is_of_rivals
            && plan.has_members()
            && plan.deploy.quorum.is_none()
            && faults.any(|fault| fault.action.cut_links().is_some() && fault.is_active_in(self.from, self.to))
    }

    fn conclude(mut self, excuse: Option<Excuse>, state: &State) -> Anomaly {
        let severity = match excuse {
            Some(excuse) if excuse.is_complete() => {
                self.title += &format!("; excused by {}", excuse.names());
                Severity::Hazard
            }
            _ if self.rule(state).0 == Weight::Hazard || !self.is_binding(state) => Severity::Hazard,
            _ => {
                let limit = excuse.and_then(|excuse| excuse.describe_limit(state, self.guarantee.family()));
                self.explanation.extend(limit);
                if self.may_be_wanted(state) {
                    let line = "If each side of a partition may have a leader, set quorum = false in [deploy].";
                    self.explanation.push(line.into());
                }
                Severity::Violation
            }
        };
        self.into_anomaly(severity)
    }

    fn into_anomaly(self, severity: Severity) -> Anomaly {
        Anomaly {
            severity,
            guarantee: self.guarantee,
            title: self.title,
            explanation: self.explanation,
            evidence: self.evidence,
            hosts: self.hosts,
            from: self.from,
            to: self.to,
            overlap: self.overlap,
        }
    }
}

/// Returns the rules as Markdown, for `splitbrain man rules`.
pub fn rules() -> String {
    let mut text = String::from("| fact | guarantee | severity | excuse |\n|---|---|---|---|\n");
    for (kind, weight, reach, fact) in TABLE {
        let broken = Guarantee::ALL
            .into_iter()
            .filter(|guarantee| kind.can_break(*guarantee));
        let broken = broken
            .map(|guarantee| format!("`{}`", guarantee.name()))
            .collect::<Vec<_>>()
            .join(", ");
        let severity = match weight {
            Weight::Violation => "violation",
            Weight::Promised => "as promised",
            Weight::Hazard => "hazard",
        };
        // An excuse changes nothing about a hazard, and is only named.
        let excuse = Reach::TEXTS
            .iter()
            .find(|excuse| excuse.0 == *reach && *weight != Weight::Hazard);
        let excuse = excuse.map_or("", |(_, name, _)| name);
        text += &format!("|{fact} | {broken} | {severity} | {excuse} |\n");
    }
    text += "\n| excuse | the fault must be |\n|---|---|\n";
    text.extend(Reach::TEXTS.map(|(_, name, rule)| format!("| {name} | {rule} |\n")));
    text += "\nEach of these doubts makes a violation a hazard:\n\n";
    text.extend(DOUBTS.map(|(doubt, _)| format!("- {doubt}\n")));
    text
}
