//! Keeps a run going until the checkers can judge it.
//!
//! **Setup.** A fault that comes before the second job hides whether the jobs have stopped. The faults therefore wait
//! until the program has shown its rhythm: some jobs, some work, and a leader for each listed key. They also wait for
//! a replica that starts more slowly than the others, because it could not take over.
//!
//! **Faults.** A removed leader returns only after a takeover ([`crate::takeovers`]). The other rules are for observed
//! programs, whose faults can also end early ([`crate::clean_takeover`]).
//!
//! **Recovery.** All hosts can agree on a leader while an old one still works. A run that ends now shows only the part
//! that a pause excuses. The recovery phase therefore goes on in these cases:
//!
//! - A host works although it should not. The run waits for the end of all excuses, and then for a proof.
//! - A gap in the work, the jobs or the turns is open ([`recovery::has_open_gap`]).
//! - A key has had no work since the last fault, or the run has too few lines of work for a verdict.
//! - A fault of the network has interrupted the writes of a host, and TCP may still deliver one.
//! - Two members lead. They get the time in which they must merge ([`crate::convergence`]).
//! - A job runs for the second time, and a run of it has not finished.
//! - The plan has effects but no work lines, so nothing shows a late writer, and an excuse still applies.
//!
//! The limit is the recovery bound, and at least three notice times. Open double work also gets the time of a proof,
//! and a gap gets the recovery bound from its start.
//!
//! **Episodes.** An episode in `await-verdict` waits as the end of a run would. It never begins if the run has a
//! finding, or if harm may be under way after half of the recovery bound. The recovery phase then looks for the proof.
use crate::checker::Checker;
use crate::clean_takeover::CleanTakeover;
use crate::convergence;
use crate::excuses::{self, notice_time};
use crate::recovery;
use crate::state::State;
use crate::takeovers::Takeovers;
use splitbrain_analysis::activity::Rhythm;
use splitbrain_analysis::keys::Holders;
use splitbrain_core::event::RunPhase;
use splitbrain_core::generator::{Admission, PhaseExtender};
use splitbrain_core::plan::Subject;
use splitbrain_core::sources::Cadence;
use splitbrain_core::{Body, Event, Guarantee, Header, Name, Nanos, Severity};
use std::collections::BTreeMap;

/// Number of lines of a host that should not work, with which a proof of double work has some to spare.
const PROOF_LINES: u32 = 5;
/// Rounds of work that contain four lines in a certain order. A buffer could have held each line for one round.
const PROOF_ROUNDS: u64 = 8;
/// Most keys for whose lines a run waits. With more, the first lines of each come soon enough.
const MAX_KEYS: usize = 8;
/// Time from a line to an answer that shows that the next line is later, without the delay of the lines.
const ANSWER_TIME: Nanos = Nanos::millis(200);
/// Shortest silence after which a host has stopped its work.
const MIN_SILENCE: Nanos = Nanos::millis(700);
/// Time between two searches of all jobs.
const JOB_INTERVAL: Nanos = Nanos::millis(200);

/// Returns the phase extender for a run, or `None` if no rule applies to it.
pub fn phase_extender(header: &Header) -> Option<Box<dyn PhaseExtender>> {
    let signal = header.plan.deploy.judged_signal();
    let awaits_takeover = header.plan.awaits_takeover();
    // In a discovery run, `init` chooses the times of the faults. Its hosts include servers, which send no request.
    let awaits_verdict = !header.plan.await_verdict.is_empty();
    if signal.map_or(!awaits_takeover && !awaits_verdict, |signal| signal.survey) {
        return None;
    }
    Some(Box::new(OpenAnomalies {
        holders: Holders::new(&header.plan),
        state: State::new(header.clone()),
        takeovers: awaits_takeover.then(Takeovers::default),
        line_delay: signal.map(|signal| signal.line_delay()).unwrap_or_default(),
        clean_takeover: CleanTakeover::default(),
        first_asked: None,
        lines: 0,
        lines_since_change: 0,
        worked_keys: BTreeMap::new(),
        last_stray: None,
        unexcused: None,
        next_job_check: Nanos::ZERO,
        events: awaits_verdict.then(Vec::new),
    }))
}

struct OpenAnomalies {
    state: State,
    holders: Holders,
    takeovers: Option<Takeovers>,
    clean_takeover: CleanTakeover,
    line_delay: Nanos,
    /// Time at which the setup phase could have ended.
    first_asked: Option<Nanos>,
    lines: u64,
    /// Number of work lines since the last injection or healing.
    lines_since_change: u64,
    /// The first keys that had work, each with whether it had some since then.
    worked_keys: BTreeMap<String, bool>,
    /// Time of the last *stray* line: work of a host that does not lead, or that has a rival.
    last_stray: Option<Nanos>,
    /// Time of the first stray line that no fault can excuse, and the number of these lines.
    unexcused: Option<(Nanos, u32)>,
    next_job_check: Nanos,
    /// The history so far, if an episode needs its verdict.
    events: Option<Vec<Event>>,
}

impl OpenAnomalies {
    fn rhythm(&self) -> &Rhythm {
        &self.state.activity.work.rhythm
    }

    /// Returns the number of workers that run side by side. A proof needs lines of one of them, and the rhythm is that
    /// of all.
    fn strands(&self) -> u64 {
        (self.holders.declared_keys().take(MAX_KEYS).count().max(1) * self.state.sources.holders) as u64
    }

    /// Returns the longest normal time between two lines of one worker.
    fn round(&self) -> Nanos {
        self.rhythm().longest_gap() * self.strands()
    }

    fn lacks_lines(&self) -> bool {
        self.state.sources.work.is_some() && self.lines_since_change < Rhythm::BEATS * self.strands()
    }

    /// The work of other keys would hide that of one which has stopped.
    fn has_silent_key(&self) -> bool {
        let is_silent = |(key, has_worked): (&String, &bool)| !has_worked && self.holders.of(key).next().is_some();
        (2..=MAX_KEYS).contains(&self.worked_keys.len())
            && self.rhythm().is_shown()
            && self.worked_keys.iter().any(is_silent)
    }

    fn note_work(&mut self, event: &Event) {
        let (Some(host), time) = (event.worker(), event.time) else {
            return;
        };
        let key = match event.write() {
            Some((_, write)) => self.state.sources.key_of(write),
            None => event.without_key().map(|(key, _)| key),
        };
        let key = key.unwrap_or_default();
        if self.worked_keys.len() <= MAX_KEYS {
            self.worked_keys.insert(key.into(), true);
        }
        self.lines += 1;
        self.lines_since_change += 1;
        let leads = self.holders.of(key).any(|(holder, _)| holder == host);
        if leads && self.holders.of(key).count() <= self.state.sources.holders {
            return;
        }
        if self
            .last_stray
            .replace(time)
            .is_some_and(|last| time > last + self.silence())
        {
            self.unexcused = None;
        }
        if time > excuses::last_end(&self.state, Guarantee::ExclusiveWork) {
            self.unexcused.get_or_insert((time, 0)).1 += 1;
        }
    }

    /// Returns the time without a line after which work has stopped.
    fn silence(&self) -> Nanos {
        MIN_SILENCE.max(self.round() * 2) + self.line_delay
    }

    fn lacks_rhythm(&self, since: Nanos, now: Nanos) -> bool {
        let State { header, sources, .. } = &self.state;
        let is_early = now < since + header.failure_timeout();
        let lacks_leader = |key| self.holders.of(key).next().is_none();
        let jobs = self.state.activity.jobs.as_ref();
        let lacks_jobs = sources.cadence == Cadence::Steady
            && jobs.is_some_and(|jobs| {
                // The checker cannot judge jobs that are rarer than this.
                let patience = Nanos(self.state.max_recovery_time().unwrap_or_default().0 / 2);
                let last = jobs.starts.last().map_or(since, |start| start.time);
                (jobs.starts.len() as u64) < Rhythm::BEATS && now < last + patience
            });
        let lacks_work = self.lacks_lines();
        let expects_work = is_early || Some((now - since) * 3) < self.state.max_recovery_time();
        lacks_jobs || (expects_work && lacks_work) || (is_early && self.holders.declared_keys().any(lacks_leader))
    }

    /// A standby can also be silent because it waits for a file, so it gets only twice the first start, and a timeout.
    fn awaits_start(&self, now: Nanos) -> bool {
        let requests = self
            .state
            .observed_hosts()
            .map(|host| self.state.first_requests.get(&host));
        let (known, silent): (Vec<_>, Vec<_>) = requests.partition(Option::is_some);
        let is_early = |first: &Nanos| now < *first * 2 + self.state.header.failure_timeout();
        !silent.is_empty()
            && self.state.sources.cadence != Cadence::Once
            && known.into_iter().flatten().min().is_some_and(is_early)
    }

    fn has_stray_work(&self, now: Nanos) -> bool {
        let reports = self.state.header.plan.witness_heartbeat().unwrap_or_default() * 3;
        self.last_stray
            .is_some_and(|last| now < last + self.silence().max(reports))
    }

    fn has_open_double_work(&self, now: Nanos) -> bool {
        let answer_time = ANSWER_TIME * u64::from(self.state.header.plan.polling_factor());
        let time_of_proof = (self.line_delay + answer_time) * u64::from(PROOF_LINES);
        // A single line is a proof only after two reports of a witness.
        let reports = self.state.header.plan.witness_heartbeat().unwrap_or_default() * 3;
        let time_of_proof = time_of_proof.max(reports);
        let time_of_proof = time_of_proof.max(self.round() * PROOF_ROUNDS);
        let is_proven = |(first, lines)| lines >= PROOF_LINES && now >= first + time_of_proof;
        self.has_stray_work(now) && !self.unexcused.is_some_and(is_proven)
    }

    /// A paused host needs one round of its work to show whether it goes on.
    fn awaits_work(&self, since: Nanos, now: Nanos) -> bool {
        let patience = match self.has_silent_key() {
            true => self.state.max_recovery_time().unwrap_or_default(),
            false => self.round() * Rhythm::BEATS,
        };
        (self.lacks_lines() || self.has_silent_key()) && now < since + patience + self.line_delay
    }

    fn awaits_rare_work(&self, now: Nanos) -> bool {
        let goes_on = self.rhythm().last().is_some_and(|last| now < last + self.silence());
        goes_on && self.lines < PROOF_ROUNDS * self.strands()
    }

    /// An old leader that waits for a retransmission shows only afterwards whether it goes on.
    fn awaits_retransmission(&self, now: Nanos) -> bool {
        let faults = self.state.fault_log.faults().iter();
        faults.filter(|fault| fault.effect().is_of_network()).any(|fault| {
            let is_interrupted = |(host, last): (&Name, &Nanos)| {
                let has_just_ended = now < *last + self.silence() && !self.state.beliefs.believes_it_leads(*host);
                (has_just_ended || (fault.from - self.silence()..=fault.to).contains(last))
                    && self.state.impacts().path(fault, &[*host]).is_some()
            };
            self.state.sources.work.is_some()
                && now < fault.to + (fault.to - fault.from) + self.silence()
                && self.state.writes.last.iter().any(is_interrupted)
        })
    }

    fn has_open_job(&mut self, now: Nanos) -> bool {
        let (Some(jobs), true) = (&self.state.activity.jobs, self.state.sources.has_job_ends) else {
            return false;
        };
        if now >= self.next_job_check && jobs.has_unfinished_repetition() {
            self.next_job_check = now + JOB_INTERVAL;
        }
        now < self.next_job_check
    }

    fn has_excused_effects(&self, now: Nanos) -> bool {
        let State { header, sources, .. } = &self.state;
        let is_blind =
            header.plan.deploy.effects.is_some() && !sources.has_job_rows && self.state.sources.work.is_none();
        is_blind && now < excuses::last_end_of_bounded(&self.state, Guarantee::OrderedEffects)
    }

    /// Returns `true` if faults that were healed at `healed` have not had the time to show all their effects.
    fn awaits_effects(&mut self, healed: Nanos, now: Nanos) -> bool {
        self.awaits_work(healed, now)
            || self.awaits_rare_work(now)
            || self.awaits_retransmission(now)
            || self.has_excused_effects(now)
            || self.has_open_job(now)
    }

    fn has_finding(&self) -> bool {
        let verdicts = crate::judge(&self.state.header, self.events.iter().flatten());
        let mut anomalies = verdicts.iter().flat_map(|verdict| &verdict.anomalies);
        anomalies.any(|anomaly| anomaly.severity == Severity::Violation || !anomaly.is_brief_overlap())
    }
}

impl PhaseExtender for OpenAnomalies {
    fn notify(&mut self, event: &Event) {
        self.events.iter_mut().for_each(|events| events.push(event.clone()));
        self.state.apply_event(event);
        self.holders.apply_event(event);
        self.clean_takeover.apply_event(event, &self.state);
        if let Some(takeovers) = &mut self.takeovers {
            takeovers.process_event(event, &self.state);
        }
        match &event.body {
            Body::Fault(_) | Body::Heal(_) => {
                self.lines_since_change = 0;
                self.unexcused = None;
                self.worked_keys.values_mut().for_each(|has_worked| *has_worked = false);
            }
            _ => self.note_work(event),
        }
    }

    fn held_hosts(&self, now: Nanos) -> Vec<Name> {
        self.takeovers
            .iter()
            .flat_map(|takeover| takeover.held_hosts(now, &self.state))
            .collect()
    }

    fn ends_faults(&mut self, now: Nanos) -> bool {
        self.clean_takeover.ends_faults(now, &self.state)
    }

    fn prolongs_phase(&mut self, now: Nanos) -> bool {
        if self.state.header.plan.subject() == Subject::Candidates {
            return false;
        }
        let Some(began) = self.state.phases.get(&RunPhase::Recovery).map(|began| began.time) else {
            let since = *self.first_asked.get_or_insert(now);
            return self.lacks_rhythm(since, now) || self.awaits_start(now);
        };
        let limit = (notice_time(&self.state) * 3).max(self.state.max_recovery_time().unwrap_or_default());
        let awaits_proof = now < began + limit + self.round() * PROOF_ROUNDS && self.has_open_double_work(now);
        let has_open_gap = recovery::has_open_gap(now, &self.state);
        let awaits_merger = self.state.promise_for(Guarantee::Convergence).is_some()
            && (self.state.beliefs.leaders().iter().count() > 1 || self.has_stray_work(now))
            && now < convergence::deadline(&self.state, began);
        awaits_proof || has_open_gap || awaits_merger || (now < began + limit && self.awaits_effects(began, now))
    }

    fn admit_episode(&mut self, recovered: Nanos, now: Nanos) -> Admission {
        // Some effects of a fault show only when a timer of the system expires.
        if now < recovered + self.state.header.failure_timeout() {
            return Admission::Later;
        }
        let is_open =
            self.has_stray_work(now) || recovery::has_open_gap(now, &self.state) || self.awaits_effects(recovered, now);
        let patience = Nanos(self.state.max_recovery_time().unwrap_or_default().0 / 2);
        if is_open && now < recovered + patience {
            Admission::Later
        } else if is_open || self.has_finding() {
            Admission::Never
        } else {
            Admission::Now
        }
    }
}
