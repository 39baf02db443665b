//! Checks that a leader emerges after all faults are healed, and measures how long the system had no leader.
//!
//! Violation: no leader emerged within the promised time after all faults were healed. As proof, the checker needs a
//! "not leader" answer from every host that accepts status requests. These requests must have been sent after the
//! recovery deadline. The same bound holds between faults ([`crate::quiet_periods`]).
//!
//! The checker measures:
//! - The recovery time: the time from the start of the recovery phase until the final leader reports that it leads. The
//!   recovery time is zero if the final leader led during the whole recovery phase.
//! - The failover times: the time from each fault that disabled a leader until a new leader is available.
//! - The downtime: the percentage of the fault injection phase in which no leader was available
//!   ([`splitbrain_core::failover`]).
//!
//! The verdict is unknown if a host did not answer, a fault was not healed, or the run was aborted. A slow restart can
//! also explain a missing leader. If restarting a host took more than half of the time allowed for recovery, a missing
//! leader gives the verdict `unknown`. There is no violation if any host, even an old leader, claimed to lead within
//! the promised time. The reported times and percentages are estimates and do not affect the verdict.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::fact;
use crate::figures::{figure, percentiles};
use crate::final_agreement::in_epoch;
use crate::findings::{Findings, count};
use crate::quiet_periods::QuietPeriods;
use crate::state::State;
use splitbrain_core::agreement::Agreement;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::verdict::Measurement;
use splitbrain_core::{Epoch, Event, Guarantee, Name, Nanos, Role, SmallMap, Verdict, name};
use std::collections::BTreeMap;

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Recovery.name(),
    about: "a leader emerges within the promised time whenever all faults are healed",
    applies: |header| header.hosts.iter().any(|host| host.accepts_operations),
    new: || Box::<Recovery>::default(),
};

#[derive(Default)]
struct Recovery {
    /// For each host and epoch, the first event of the recovery phase in which the host claimed to lead.
    claims: BTreeMap<(Name, Epoch), Position>,
    first_claim: Option<Position>,
    /// Each host's first "not leader" answer to a request that was sent after the recovery deadline.
    idle: SmallMap<Name, Position>,
    quiet_periods: QuietPeriods,
}

impl Recovery {
    /// If all hosts answered "not leader" and no leader emerged in time, returns these answers as proof.
    fn leaderless(&self, state: &State) -> Option<Vec<Position>> {
        let answers = state.observed_hosts().map(|host| self.idle.get(&host).copied());
        let idle: Vec<Position> = answers.collect::<Option<_>>()?;
        let in_time = self
            .first_claim
            .is_some_and(|claim| idle.iter().any(|answer| claim < *answer));
        (!idle.is_empty() && !in_time).then_some(idle)
    }

    fn violation(&self, state: &State, began: Position, mut evidence: Vec<Position>) -> Verdict {
        let deadline = match state.max_recovery_time() {
            Some(bound) => format!("within {bound} after all faults were healed"),
            None => "after all faults were healed".to_string(),
        };
        let hosts: Vec<Name> = state.observed_hosts().collect();
        let mut story = vec![
            format!(
                "All faults were healed, and the recovery phase began (#{event}).",
                event = began.index
            ),
            format!(
                "Later, {hosts} answered that they do not lead.",
                hosts = name::format_list(hosts.iter().copied())
            ),
        ];
        if let Some(claim) = self.first_claim {
            let late = claim.time - began.time;
            let index = claim.index;
            story.push(format!(
                "The first leader was elected {late} after the recovery phase began (#{index})."
            ));
            evidence.push(claim);
        }
        evidence.push(began);
        let title = format!("no leader was elected {deadline}");
        let mut findings = Findings::default();
        findings.add(fact(Guarantee::Recovery, title, story, &evidence, &hosts));
        findings.verdict(CHECKER.name, state, format!("no leader was elected {deadline}"))
    }

    fn judge(&self, state: &State) -> Verdict {
        let unknown = |why: &str| state.no_evidence_verdict(CHECKER.name, Guarantee::Recovery, why);
        let Some(began) = state.phases.get(&RunPhase::Recovery) else {
            return unknown("the run ended before the recovery phase");
        };
        if let Some(evidence) = self.leaderless(state) {
            return match state.recovery_obstacle() {
                Some(reason) => unknown(&format!("no leader was elected, but {reason}")),
                None => self.violation(state, *began, evidence),
            };
        }
        if !state.phases.contains_key(&RunPhase::Final) {
            return unknown("the run ended during the recovery phase");
        }
        match self.recovered(state) {
            Some((leader, Nanos::ZERO)) => Verdict::new(
                CHECKER.name,
                format!("{leader} led before and after the faults were healed"),
                Vec::new(),
            ),
            Some((leader, time)) => Verdict::new(
                CHECKER.name,
                format!("{leader} became the leader {time} after all faults were healed"),
                Vec::new(),
            ),
            None if self.first_claim.is_some() && state.is_released_often() => {
                let time = self.first_claim.map_or(Nanos::ZERO, |claim| claim.time - began.time);
                let summary = format!("the lock was taken {time} after all faults were healed");
                Verdict::new(CHECKER.name, summary, Vec::new())
            }
            None if self.first_claim.is_some() => {
                unknown("a leader was elected, but the hosts did not agree on one leader in the final phase")
            }
            None => {
                let silent = "not every host answered that it does not lead".to_string();
                unknown(&format!(
                    "no leader is known, but {}",
                    state.recovery_obstacle().unwrap_or(silent)
                ))
            }
        }
    }

    fn recovered(&self, state: &State) -> Option<(String, Nanos)> {
        let began = state.phases.get(&RunPhase::Recovery)?;
        let Agreement::Agreed(leader, claim) = state.final_agreement() else {
            return None;
        };
        let host = leader.host;
        let epoch = claim.epoch;
        let led_before = state.beliefs.reigns().iter().rev().any(|reign| {
            let confirmed = reign
                .last_answered_operation
                .is_some_and(|(invoked, _)| invoked > *began);
            (reign.host, reign.claim.epoch) == (host, epoch) && reign.first_evidence <= *began && confirmed
        });
        let time = match led_before {
            true => Nanos::ZERO,
            false => self.claims.get(&(host, epoch))?.time - began.time,
        };
        Some((format!("{host}{}", in_epoch(epoch)), time))
    }
}

impl Checker for Recovery {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Follower, Topic::Leader]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        self.quiet_periods.apply_event(event, state);
        let (Some(belief), Some(began)) = (&state.belief_from_event, state.phases.get(&RunPhase::Recovery)) else {
            return;
        };
        if let Some(claim) = belief.leadership_claim() {
            self.first_claim.get_or_insert(belief.recorded_at);
            self.claims
                .entry((belief.host, claim.epoch))
                .or_insert(belief.recorded_at);
        } else if let Some(invoked) = belief.invoked_at
            && belief.status.role != Role::Leader
        {
            let late = match state.max_recovery_time() {
                Some(bound) => invoked.time >= began.time + bound,
                None => state.phases.contains_key(&RunPhase::Final),
            };
            if late {
                self.idle.get_or_insert(belief.host, || belief.recorded_at);
            }
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let mut verdict = self.judge(state);
        let mut found = self.quiet_periods.anomalies(state);
        if !found.is_empty() {
            let periods = count(found.len() as u64, "period", "periods");
            let summary = format!(
                "no leader in time in {periods} without a fault; at the end, {}",
                verdict.summary
            );
            found.append(&mut verdict.anomalies);
            let merged = Verdict::new(CHECKER.name, summary, found);
            verdict = Verdict {
                validity: verdict.validity.max(merged.validity),
                ..merged
            };
        }
        if let Some((_, time)) = self.recovered(state) {
            verdict.measurements.push(figure("recovery", time.as_secs_f64(), "s"));
        }
        verdict.measurements.extend(availability(state));
        verdict
    }
}

pub(crate) fn availability(state: &State) -> Vec<Measurement> {
    let outages = state.outages();
    let mut figures = Vec::new();
    // With several holders, the next election need not replace the previous leader.
    if state.sources.leading_hosts() > 1 {
        return figures;
    }
    if outages.faults_phase > Nanos::ZERO && !state.beliefs.reigns().is_empty() {
        figures.push(figure("leaderless", outages.leaderless_percent(), "%"));
    }
    let unmeasured = outages.unmeasured as f64;
    figures.push(figure("failovers", outages.failovers.len() as f64 + unmeasured, ""));
    figures.push(figure("failovers unmeasured", unmeasured, ""));
    figures.extend(percentiles("failover", outages.times(|_| true)));
    for group in state.fault_log.failover_groups(&outages, &state.header.hosts) {
        let seconds =
            |name: &str, time: Nanos| figure(&format!("failover ({}) {name}", group.fault), time.as_secs_f64(), "s");
        figures.extend([
            figure(&format!("failovers ({})", group.fault), group.times.count as f64, ""),
            seconds("p50", group.times.median),
            seconds("max", group.times.max),
        ]);
        if group.without_majority > Nanos::ZERO {
            figures.push(seconds("max without a majority", group.without_majority));
            figures.push(seconds("max with a majority", group.with_majority));
        }
    }
    figures
}
