//! The detector *gap*: nobody acted for longer than a bound, although the system had a chance.
//!
//! Each [`Sign`] gives the times at which some host acted, and the timeline gives the chances. A [`GapRow`] selects
//! both, and a bound. The time counts from the last act, the start of the chance, or the end of a restart,
//! whichever is last. As proof, each host that could act must answer a request that was sent after the deadline.
//!
//! Work can also run out. Work that stops before the first fault is therefore only a doubt. A scorecard charges no gap
//! to a fault if its run without faults has this doubt.
use crate::client_attempts;
use crate::facts::{Fact, fact};
use crate::state::State;
use crate::stuck_lock;
use splitbrain_analysis::activity::{Act, Rhythm};
use splitbrain_analysis::timeline::{Chance, Conditions, Majority};
use splitbrain_core::belief::{ReignEndReason, ReignInterval};
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::plan::{FencingDevice, Subject, Workload};
use splitbrain_core::sources::Cadence;
use splitbrain_core::{Anomaly, Guarantee, Name, Nanos, Severity};
use std::borrow::Cow;

/// A source that shows that the system is alive.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sign {
    /// A host leads.
    Claims,
    /// A line of work, or an accepted write.
    Work,
    /// The start of a job, or a turn.
    Jobs,
    /// A write of a client is acknowledged.
    Clients,
}

/// Returns the time from the first to the last sign of a reign.
pub(crate) fn claim_of(reign: &ReignInterval) -> Act {
    let end = reign.end.as_ref().filter(|(_, why)| *why != ReignEndReason::Died);
    let answered = reign.last_answered_operation.map(|(_, at)| at);
    Act {
        host: reign.host,
        from: reign.first_evidence,
        to: end.map(|(at, _)| *at).or(answered).unwrap_or(reign.first_evidence),
    }
}

impl Sign {
    /// Returns the rhythm of the work or the jobs.
    pub fn rhythm(self, state: &State) -> Option<&Rhythm> {
        match self {
            Sign::Work => Some(&state.activity.work.rhythm),
            Sign::Jobs => state.activity.jobs.as_ref().map(|jobs| &jobs.rhythm),
            Sign::Claims | Sign::Clients => None,
        }
    }

    /// Returns `true` if a lack of acts means something in this run.
    pub fn is_watched(self, state: &State) -> bool {
        match self {
            Sign::Claims => state.sources.leader.is_some(),
            // A leader may also work only now and then.
            Sign::Work => {
                let rhythm = &state.activity.work.rhythm;
                let is_frequent = |bound| !rhythm.is_too_rare_for(bound);
                state.sources.leader.is_some()
                    && rhythm.is_steady(&state.fault_log)
                    && state.max_recovery_time().is_some_and(is_frequent)
            }
            Sign::Jobs => state.sources.cadence == Cadence::Steady && state.jobs().rhythm.usual_gap().is_some(),
            // The default bound of a plan that names no time is only a limit of patience.
            Sign::Clients => {
                let plan = &state.header.plan;
                state.clients.stopped_at.is_some()
                    && (plan.deploy.failure_timeout.is_some() || plan.options.contains_key(Guarantee::Recovery.name()))
            }
        }
    }

    /// Returns the acts in the order of their starts.
    pub fn acts(self, state: &State) -> Cow<'_, [Act]> {
        match self.rhythm(state) {
            Some(rhythm) => Cow::Borrowed(&rhythm.acts),
            None if self == Sign::Clients => client_attempts::acknowledgements(state).into(),
            None => state.beliefs.reigns().iter().map(claim_of).collect(),
        }
    }

    /// Says that nobody acted.
    pub fn lack(self, state: &State) -> String {
        match self {
            Sign::Claims => "no leader was elected".into(),
            Sign::Work => "no replica worked".into(),
            Sign::Jobs => format!("no {} ran", state.sources.unit()),
            Sign::Clients => "no write was acknowledged".into(),
        }
    }

    /// Returns `true` if the program cannot have run out of work: its keys are times of a clock, or its lock is stuck.
    pub fn is_always_due(self, state: &State) -> bool {
        self == Sign::Jobs && (state.jobs().follows_clock() || stuck_lock::find(state.jobs(), state).is_some())
    }

    /// Returns a doubt if the work stopped at `last`, before any fault.
    pub fn run_out(self, last: Nanos, state: &State) -> Option<String> {
        let follows_work = self == Sign::Claims && state.sources.claim.is_none();
        let rhythm = if follows_work { Sign::Work } else { self }.rhythm(state)?;
        let noun = match self {
            Sign::Jobs => format!("{}s", state.sources.unit()),
            _ => "work".into(),
        };
        (rhythm.is_before_faults(last, &state.fault_log) && !self.is_always_due(state)).then(|| {
            format!("the {noun} stopped at {last:#} without a fault: give the program {noun} for the whole run")
        })
    }
}

/// Returns a doubt if there was nothing to recover from. A signal that is no election then looks like a leader that is
/// lost. Candidates and clients need no signal, so their system must keep a leader in a run that plans no fault.
pub(crate) fn lack_of_faults(state: &State) -> Option<String> {
    let plan = &state.header.plan;
    let needs_no_signal = plan.subject() == Subject::Candidates || plan.deploy.has_clients();
    let is_provoked = state.fault_effects.effective_faults().next().is_some()
        || state.fault_log.faults().iter().any(|fault| fault.id.is_none())
        || (needs_no_signal && plan.fault_kinds().is_empty());
    let why = "no fault took effect, but the leader or the jobs were missing: check that the plan observes a lasting \
               election";
    (!is_provoked).then(|| why.into())
}

/// Returns the periods without a fault. A faulty fencing device is a fault of the whole faults phase. In this phase of
/// the workload `lock`, no host leads while the lock is free.
pub(crate) fn fault_free_periods(state: &State) -> Vec<Chance<'_>> {
    let plan = &state.header.plan;
    let has_breaks = plan.workload != Workload::Lock && matches!(plan.stonith, None | Some(FencingDevice::Reliable));
    state.faults.log.chances(|phase, now: &Conditions| {
        (phase >= RunPhase::Recovery || (has_breaks && now.is_empty())).then(|| Majority {
            candidates: state.observed_hosts().collect(),
            ..Majority::default()
        })
    })
}

/// A part of a chance in which nobody acted.
#[derive(Clone, Copy)]
pub(crate) struct Gap<'a> {
    pub sign: Sign,
    pub chance: &'a Chance<'a>,
    /// The acts around the gap. They can lie outside of the chance.
    pub last: Option<Act>,
    pub next: Option<Act>,
}

/// Returns the gaps between `acts`, however short.
pub(crate) fn gaps<'a>(sign: Sign, mut acts: &[Act], chances: &'a [Chance], state: &State) -> Vec<Gap<'a>> {
    let mut gaps = Vec::new();
    let mut passed = None;
    for chance in chances {
        while let Some(act) = acts.first().filter(|act| act.to.time < chance.from.time) {
            passed = Some(*act);
            acts = &acts[1..];
        }
        let (within, later) = acts.split_at(acts.partition_point(|act| act.from.time < chance.to));
        // The reign of a host that the majority does not reach counts only before and after the chance.
        let (counted, unheard): (Vec<Act>, Vec<Act>) = within.iter().partition(|act| {
            sign != Sign::Claims || !chance.majority.absent.contains(&act.host) || state.may_lock_in_folder()
        });
        let gone = unheard.iter().rfind(|act| act.from <= chance.from);
        let back = unheard.iter().find(|act| act.to.time >= chance.to).map(|act| Act {
            from: Position {
                time: chance.to,
                ..act.to
            },
            ..*act
        });
        let mut last = gone
            .map(|act| Act {
                to: chance.from,
                ..*act
            })
            .or(passed);
        for next in counted.into_iter().map(Some).chain([back.or(later.first().copied())]) {
            let gap = Gap {
                sign,
                chance,
                last,
                next,
            };
            gaps.extend((gap.from().time < gap.to()).then_some(gap));
            last = last.into_iter().chain(next).max_by_key(|act| act.to.time);
        }
    }
    gaps
}

impl Gap<'_> {
    pub fn from(&self) -> Position {
        let later = self.last.filter(|last| last.to.time >= self.chance.from.time);
        later.map_or(self.chance.from, |last| last.to)
    }

    /// Returns the end, or [`Nanos::MAX`].
    pub fn to(&self) -> Nanos {
        self.silence().end.min(self.chance.to)
    }

    /// Returns the whole time between the two acts.
    pub fn silence(&self) -> std::ops::Range<Nanos> {
        self.last.map_or(Nanos::ZERO, |last| last.to.time)..self.next.map_or(Nanos::MAX, |next| next.from.time)
    }

    /// Returns `true` if nobody acted for as long as the chance lasted.
    pub fn outlasts_chance(&self) -> bool {
        self.to() == self.chance.to
    }

    /// Returns the time from which the bound counts. A host cannot vote or work while it starts. The runner does not
    /// wait for a restart in the recovery phase, so a slow one is left to [`State::recovery_obstacle`].
    pub fn since(&self, state: &State) -> Nanos {
        let startup = state.answers.last_startup(&self.chance.majority.candidates, self.to());
        let ready = startup.map_or(Nanos::ZERO, |(at, _)| at.time);
        self.from().time.max(ready.min(state.start_of(RunPhase::Recovery)))
    }

    /// Returns the last events which prove that the gap exceeded `bound`.
    pub fn proof(&self, bound: Nanos, state: &State) -> Option<Vec<Position>> {
        if self.to() - self.from().time < bound {
            return None;
        }
        let deadline = self.since(state) + bound;
        if self.sign == Sign::Clients {
            return client_attempts::failed_attempts(self.from().time, self.to(), deadline, state);
        }
        let hosts = self.chance.majority.candidates.iter();
        let answers = hosts.map(|host| state.answers.between(*host, deadline, self.to()));
        answers.collect::<Option<Vec<_>>>().filter(|all| !all.is_empty())
    }

    /// Returns `true` if the work has paused and gone on by itself, far from any fault.
    fn is_own_pause(&self, state: &State) -> bool {
        let is_unprovoked = |rhythm: &Rhythm| !rhythm.meets_fault(self.silence().start, &state.fault_log);
        !self.outlasts_chance() && self.from() != self.chance.from && self.sign.rhythm(state).is_some_and(is_unprovoked)
    }

    /// Returns the host that claimed to lead at `time`, while nobody worked.
    pub fn idle_leader(&self, time: Nanos, state: &State) -> Option<Name> {
        let leads = |reign: &&ReignInterval| {
            let end = reign.end.as_ref().map_or(Nanos::MAX, |(at, _)| at.time);
            self.sign != Sign::Claims && (reign.first_evidence.time..end).contains(&time)
        };
        state.beliefs.reigns().iter().rfind(leads).map(|reign| reign.host)
    }

    /// States the gap. `chance` says what the system had, and `proof` is the result of [`Gap::proof`].
    pub fn describe(
        &self,
        guarantee: Guarantee,
        title: String,
        chance: &str,
        proof: &[Position],
        state: &State,
    ) -> Fact {
        let from = self.from();
        let end = *proof.iter().max_by_key(|at| at.time).expect("a proof has an event");
        let mut hosts = self.chance.majority.candidates.clone();
        let mut evidence = [proof, &[from]].concat();
        let mut story = Vec::new();
        let worker = if self.sign == Sign::Claims { None } else { self.last };
        if let Some(Act { host, to, .. }) = worker {
            story.push(format!("{host} was the last to act, at {:#} (#{}).", to.time, to.index));
            evidence.push(to);
        }
        let lack = self.sign.lack(state);
        story.extend([
            format!("From {:#} on, {chance} (#{}).", from.time, from.index),
            format!("In the next {}, {lack} (#{}).", end.time - from.time, end.index),
        ]);
        if let Some(leader) = self.idle_leader(end.time, state) {
            story.push(format!("{leader} claimed to lead."));
            hosts = worker.iter().map(|act| act.host).chain([leader]).collect();
        }
        match self.next {
            Some(Act { host, from, .. }) => story.push(format!("The next to act was {host}, at {:#}.", from.time)),
            None if self.sign.rhythm(state).is_some() && !self.sign.is_always_due(state) => {
                story.push("A program that has run out of work also stops in a run without faults.".into());
            }
            None => {}
        }
        let began = worker.map_or(from, |act| act.to);
        Fact {
            is_endless: self.next.is_none(),
            ..fact(guarantee, title, story, &evidence, &hosts).lasting(began.time, end.time)
        }
    }
}

/// A checker of gaps.
pub(crate) struct GapRow {
    pub chances: fn(Sign, &State) -> Vec<Chance<'_>>,
    /// Returns `None` for a gap that the checker does not judge.
    pub bound: fn(&Gap, &State) -> Option<Nanos>,
    /// Gets a gap with its bound and its proof. The error is a doubt.
    pub describe: fn(&Gap, Nanos, &[Position], &State) -> Result<Fact, String>,
}

/// The result of some rows.
#[derive(Default)]
pub(crate) struct Found {
    /// Each anomaly with its [`Gap::silence`].
    anomalies: Vec<(std::ops::Range<Nanos>, Anomaly)>,
    /// Why a gap that has exceeded its bound is no anomaly.
    pub doubt: Option<String>,
}

impl Found {
    /// Adds what `row` finds in `signs`.
    pub fn with(mut self, row: &GapRow, signs: &[Sign], state: &State) -> Found {
        for &sign in signs.iter().filter(|sign| sign.is_watched(state)) {
            let chances = (row.chances)(sign, state);
            for gap in gaps(sign, &sign.acts(state), &chances, state) {
                self.judge(row, &gap, state);
            }
        }
        self
    }

    fn judge(&mut self, row: &GapRow, gap: &Gap, state: &State) {
        if let Some(bound) = (row.bound)(gap, state)
            && let Some(proof) = gap.proof(bound, state)
            && !gap.is_own_pause(state)
        {
            let run_out = gap.sign.run_out(gap.silence().start, state);
            self.add(
                gap,
                run_out.map_or_else(|| (row.describe)(gap, bound, &proof, state), Err),
                state,
            );
        }
    }

    /// Adds a fact or a doubt. One silence is one anomaly, however many chances and sources show it. The first of the
    /// gravest ones stays.
    pub fn add(&mut self, gap: &Gap, found: Result<Fact, String>, state: &State) {
        let new = match found {
            Ok(fact) => fact.judge(state),
            Err(why) => {
                self.doubt = Some(why);
                return;
            }
        };
        let from = gap.from().time;
        let to = gap.to();
        let mut known = self.anomalies.iter_mut();
        match known.rfind(|(silence, _)| silence.start < to && from < silence.end) {
            Some((_, old)) if old.severity == Severity::Hazard && new.severity == Severity::Violation => *old = new,
            Some(_) => {}
            None => self.anomalies.push((gap.silence(), new)),
        }
    }

    pub fn anomalies(self) -> Vec<Anomaly> {
        self.anomalies.into_iter().map(|(_, anomaly)| anomaly).collect()
    }
}
