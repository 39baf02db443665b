//! Checks that an old leader steps down within the promised time.
//!
//! In a system with leases, this time is the lease. With check-quorum, it is the election timeout (Ongaro's thesis,
//! section 6.2). It counts from the election of a leader with a higher epoch. Without epochs, it counts while too many
//! hosts lead, and [`crate::blame`] selects the old leader. For some systems, it also counts while no server can reach
//! the leader.
//!
//! A leader can step down only while its process runs and its clock is correct. The count therefore starts again after
//! a fault on its host, and after a fault that can deliver a reply late. A slow answer does not show that the process
//! ran all the time, so only a part of its time counts. If this decides the result, the verdict is unknown.
//! State of the machine, such as a virtual address, must also end in time while its program is dead or paused.

use crate::blame::{self, Blame};
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::excuses::{Part, notice_time};
use crate::facts::{Fact, fact};
use crate::figures::figure;
use crate::findings::{Findings, count};
use crate::overlap::{Crowd, Rivals, Span, crowds};
use crate::state::State;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_analysis::timeline::{Effect, Place};
use splitbrain_core::event::Position;
use splitbrain_core::impairment::{ConnectionMode, Impairment};
use splitbrain_core::{Anomaly, Body, Event, FaultKind, Guarantee, Name, Nanos, Verdict, name};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::StepDown.name(),
    about: "an old leader steps down within the promised time",
    applies: |header| {
        header.guarantee_time_bound(Guarantee::StepDown).is_some() || crate::is_promised(header, Guarantee::StepDown)
    },
    new: || Box::<StepDown>::default(),
};

/// Longest gap between two answers that counts in full, and longest fault that does not restart the count. The
/// tolerance is also added to the promised time, because timers can fire late.
const TOLERANCE: Nanos = Nanos::millis(500);

#[derive(Default)]
struct StepDown {
    /// The answers in each reign. Here and below, a reign is an index in `Beliefs::reigns`.
    answers: BTreeMap<usize, Vec<Answer>>,
    /// Times at which the control process was stopped.
    stalls: Vec<Nanos>,
    next_report: Nanos,
    reported: BTreeSet<usize>,
    early: Findings,
}

#[derive(Clone, Copy)]
struct Answer {
    invoked: Nanos,
    at: Position,
}

/// A time in which a leader had to step down.
struct Duty {
    reign: usize,
    from: Nanos,
    to: Nanos,
    /// The other leaders. Without any, the leader had lost contact with the servers.
    rivals: Vec<usize>,
    /// `None` if any of the leaders may be the old one.
    blame: Option<Blame>,
}

/// Answers in a duty, between which nothing has disturbed the leader.
struct Stretch<'a> {
    duty: &'a Duty,
    first: Position,
    last: Position,
    duration: Nanos,
    /// The duration without the time of slow answers.
    counted: Nanos,
}

/// A promise without a time allows two leaders for as long as the system may have none.
fn limit(state: &State) -> Nanos {
    let bound = state.header.guarantee_time_bound(Guarantee::StepDown);
    bound.unwrap_or_else(|| notice_time(state)) + TOLERANCE
}

/// Returns the duty of the old leader of `crowd`, or of the first one if none is blamed.
fn duty_in(crowd: &Crowd<usize>, state: &State) -> Option<Duty> {
    let reigns = state.beliefs.reigns();
    let mut rivals = crowd.acts();
    let led_until = rivals.iter().map(|reign| reigns[*reign].definitely_led_until().time);
    let mut to = led_until.min()?;
    let mut blame = None;
    if let [a, b] = rivals[..] {
        let a = &reigns[a];
        let b = &reigns[b];
        blame = blame::old_leader(state, a, b);
        match a.claim.epoch.to_option().zip(b.claim.epoch.to_option()) {
            Some((a, b)) if a == b => return None,
            // A higher epoch stays the reason when its leader is gone.
            Some(_) => to = Nanos::MAX,
            None => {}
        }
    }
    let is_old = |span: &Span<usize>| blame.is_none_or(|blame| blame.host == span.host);
    Some(Duty {
        reign: rivals.remove(crowd.spans.iter().position(is_old)?),
        from: crowd.from,
        to,
        rivals,
        blame,
    })
}

/// Returns the times in which no packet of any other server could reach the leader of `reign`. A minority is contact
/// enough, because the history does not show which servers a leader needs.
fn duties_without_contact(reign: usize, state: &State) -> Vec<Duty> {
    let host = state.beliefs.reigns()[reign].host;
    let others: Vec<_> = state.servers.iter().filter(|server| **server != host).collect();
    // After a membership change, one of two servers can be a majority.
    let may_be_majority = others.is_empty() || (state.servers.len() == 2 && others.len() == 1);
    if may_be_majority || !state.header.promises.iter().any(|promise| promise.from_lost_contact) {
        return Vec::new();
    }
    let periods = state.certain_periods(|faults| {
        let is_silent = |server: Name| faults.iter().any(|fault| fault.silences(server, host));
        others.iter().all(|server| is_silent(**server))
    });
    let duty = |(from, to)| Duty {
        reign,
        from,
        to,
        rivals: Vec::new(),
        blame: Some(Blame { host, why: None }),
    };
    periods.into_iter().map(duty).collect()
}

/// Returns the duties that `reigns` had.
fn duties(reigns: Vec<usize>, state: &State) -> Vec<Duty> {
    let span = |index: usize| {
        let reign = &state.beliefs.reigns()[index];
        let last_seen = reign.last_answered_operation.map_or(reign.first_evidence, |(_, at)| at);
        Span {
            host: reign.host,
            from: reign.first_evidence.time,
            to: last_seen.time,
            act: index,
        }
    };
    let crowds = crowds(reigns.iter().copied().map(span).collect(), state.sources.holders);
    let of_crowds = crowds.iter().filter_map(|crowd| duty_in(crowd, state));
    let without_contact = reigns
        .into_iter()
        .flat_map(|reign| duties_without_contact(reign, state));
    of_crowds.chain(without_contact).collect()
}

/// Returns `true` if `fault` can keep a correct leader on `host` from stepping down.
fn delays(fault: &LoggedFault, host: Name, state: &State) -> bool {
    let Some(place) = state.impacts().path(fault, &[host]) else {
        return false;
    };
    let is_held =
        matches!(fault.action.impairment(), Some(Impairment::Connection(held)) if held.mode == ConnectionMode::Hold);
    match fault.effect() {
        // The machine still acts as the leader, so something else than the program must end this.
        Effect::LostProcess if state.header.plan.deploy.signal_outlives_program() => false,
        Effect::BadLinks => true,
        // A connection that is lost at the leader itself is the same as a partition.
        _ if fault.kind == FaultKind::Connection => is_held || place != Place::Host,
        _ => place == Place::Host,
    }
}

impl Duty {
    fn hosts(&self, state: &State) -> Vec<Name> {
        let reigns = [&self.reign].into_iter().chain(&self.rivals);
        reigns.map(|reign| state.beliefs.reigns()[*reign].host).collect()
    }

    /// Returns `true` if `fault` restarts the count for the leader on `host`.
    fn is_disturbed_by(&self, fault: &LoggedFault, host: Name, state: &State) -> bool {
        let hosts = self.hosts(state);
        // While a rival is paused, the leader can win the election again without a sign.
        let pauses_rival = self.to != Nanos::MAX
            && fault.kind == FaultKind::Pause
            && hosts.iter().any(|rival| fault.action.hosts().contains(rival))
            && !state.header.plan.deploy.signal_outlives_program();
        let delays_any = state.sources.holders > 1 && hosts.iter().any(|rival| delays(fault, *rival, state));
        fault.is_noticeable(&state.header) && (pauses_rival || delays_any || delays(fault, host, state))
    }
}

impl Stretch<'_> {
    fn describe(&self, state: &State) -> Fact {
        let Stretch { duty, first, last, .. } = *self;
        let hosts = duty.hosts(state);
        let host = hosts[0];
        let others = name::format_list(hosts[1..].iter().copied());
        let bound = limit(state) - TOLERANCE;
        let holders = state.sources.holders;
        let title = match duty.blame {
            _ if duty.rivals.is_empty() => {
                format!("{host} did not step down within {bound} after it lost contact with the servers")
            }
            Some(_) => format!("{host} did not step down within {bound}"),
            None if holders == 1 => format!("neither {host} nor {others} stepped down within {bound}"),
            None => format!("more than {holders} hosts led, and none of them stepped down within {bound}"),
        };
        let reigns = duty.rivals.iter().chain([&duty.reign]);
        let elections = reigns.map(|reign| state.beliefs.reigns()[*reign].first_evidence);
        let began = elections.max().unwrap_or(first);
        let mut story = vec![
            match duty.rivals.is_empty() {
                true => format!("No server could reach {host} from {:#} on.", duty.from),
                false => format!("{others} led beside {host} (#{}).", began.index),
            },
            format!(
                "{host} still answered as the leader for {} (#{} to #{}).",
                self.duration, first.index, last.index
            ),
        ];
        story.extend(match duty.blame {
            Some(blame) => blame.sentence(),
            None => Some("The history does not show which of the hosts is the old leader.".into()),
        });
        fact(Guarantee::StepDown, title, story, &[began, first, last], &hosts).lasting(duty.from, last.time)
    }

    fn judge(&self, state: &State) -> Anomaly {
        let hosts = self.duty.hosts(state);
        let began = self.first.time;
        let end = began + self.duration;
        let rivals = Rivals {
            stale: self.duty.blame.map_or(hosts.clone(), |blame| vec![blame.host]),
            hosts,
            began,
            noticed: Nanos::MAX,
            is_endless: state.is_at_end(end, Nanos::ZERO),
        };
        let next = |time: Nanos| {
            let late = time.max(began + limit(state));
            (late <= end).then_some((late, late))
        };
        let overlap = Part::Overlap(rivals, Box::new(next));
        self.describe(state).judge_parts([overlap], state)
    }
}

impl StepDown {
    /// Returns the stretches of `reign`, which is one of the leaders of `duty`.
    fn stretches<'a>(&self, duty: &'a Duty, reign: usize, state: &State) -> Vec<Stretch<'a>> {
        let all = self.answers.get(&reign).map_or(&[][..], Vec::as_slice);
        let answers = &all[all.partition_point(|answer| answer.at.time < duty.from)..];
        let in_duty = answers.partition_point(|answer| answer.invoked < duty.to);
        // Each later answer proves that the leader lasted to the end of the duty.
        let answers = &answers[..answers.len().min(in_duty + usize::from(!duty.rivals.is_empty()))];
        if answers.len() < 2 {
            return Vec::new();
        }
        let host = state.beliefs.reigns()[reign].host;
        let faults = state.fault_log.faults().iter();
        let faults: Vec<_> = faults
            .filter(|fault| duty.is_disturbed_by(fault, host, state))
            .collect();
        let is_undisturbed = |a: &Answer, b: &Answer| {
            let from = a.at.time;
            let to = b.at.time;
            let disturbs =
                |fault: &&LoggedFault| fault.is_active_in(from, to) && fault.to.min(to) - fault.from > TOLERANCE;
            !faults.iter().any(disturbs) && !self.stalls.iter().any(|stall| (from..=to).contains(stall))
        };
        let plan = &state.header.plan;
        let usual_gap = TOLERANCE + plan.longest_gap() + state.sources.interval;
        let stretch = |answers: &[Answer]| {
            let first = answers[0];
            let last = answers[answers.len() - 1];
            let duration = last.invoked.min(duty.to) - first.at.time;
            let slow = answers
                .windows(2)
                .map(|pair| pair[1].at.time - pair[0].at.time - usual_gap);
            Stretch {
                duty,
                first: first.at,
                last: last.at,
                duration,
                counted: slow.fold(duration, |rest, slow| rest - slow),
            }
        };
        answers.chunk_by(is_undisturbed).map(stretch).collect()
    }

    /// Returns `true` if the stretch is too long. If no host is blamed, each must have led for too long.
    fn is_late(&self, stretch: &Stretch, state: &State) -> bool {
        let duty = stretch.duty;
        let is_too_long = |stretch: &Stretch| stretch.counted > limit(state);
        let is_late_too = |rival: &usize| self.stretches(duty, *rival, state).iter().any(is_too_long);
        is_too_long(stretch) && (duty.blame.is_some() || duty.rivals.iter().all(is_late_too))
    }

    fn report_early(&mut self, state: &State) {
        for duty in duties(state.newest_reigns.values().copied().collect(), state) {
            let stretches = self.stretches(&duty, duty.reign, state);
            if let Some(late) = stretches.iter().find(|stretch| self.is_late(stretch, state))
                && self.reported.insert(duty.reign)
            {
                self.early.add(late.describe(state));
            }
        }
    }
}

impl Checker for StepDown {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Leader]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        if matches!(event.body, Body::Stalled { .. }) {
            self.stalls.push(event.time);
        }
        let Some(belief) = &state.belief_from_event else { return };
        let newest = state.newest_reigns.get(&belief.host);
        if let (Some(claim), Some(invoked), Some(&reign)) = (belief.leadership_claim(), belief.invoked_at, newest)
            && state.beliefs.reigns()[reign].claim.reign == claim.reign
        {
            self.answers.entry(reign).or_default().push(Answer {
                invoked: invoked.time,
                at: belief.recorded_at,
            });
            if event.time >= self.next_report {
                self.next_report = event.time + limit(state);
                if state.is_promised_throughout_run(Guarantee::StepDown) {
                    self.report_early(state);
                }
            }
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.early)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let reigns = state.beliefs.reigns();
        let duties = duties((0..reigns.len()).collect(), state);
        let stretches = duties.iter().flat_map(|duty| self.stretches(duty, duty.reign, state));
        let stretches: Vec<_> = stretches.collect();
        let longest = stretches.iter().map(|stretch| stretch.duration).max();
        let longest = longest.unwrap_or_default();
        let late = stretches.iter().filter(|stretch| self.is_late(stretch, state));
        let mut found: Vec<_> = late.map(|late| (late.duty.reign, late.judge(state))).collect();
        // Each reign is reported once.
        found.sort_by_key(|(reign, found)| (*reign, found.rank()));
        found.dedup_by_key(|(reign, _)| *reign);
        let summary = match (found.len() as u64, longest) {
            (0, Nanos::ZERO) => "no healthy old leader continued to lead".to_string(),
            (0, longest) => format!("old leaders continued for up to {longest}"),
            (n, longest) => format!(
                "{} continued for too long, up to {longest}",
                count(n, "old leader", "old leaders")
            ),
        };
        let is_undecided = |stretch: &&Stretch| (stretch.counted..stretch.duration).contains(&limit(state));
        let mut verdict = match stretches.iter().find(is_undecided) {
            Some(slow) if found.is_empty() => {
                let why = format!(
                    "{} continued to lead for {}, but answered so slowly that it may have had no time to step down: \
                     reduce the load of the machine",
                    reigns[slow.duty.reign].host, slow.duration
                );
                state.no_evidence_verdict(CHECKER.name, Guarantee::StepDown, &why)
            }
            None if reigns.len() == 1 && stretches.is_empty() => {
                Verdict::not_applicable(CHECKER.name, "no leader was replaced")
            }
            _ => Verdict::new(
                CHECKER.name,
                summary,
                found.into_iter().map(|(_, found)| found).collect(),
            ),
        };
        let longest = figure("longest step-down", longest.as_secs_f64(), "s");
        verdict.measurements.push(longest);
        verdict
    }
}
