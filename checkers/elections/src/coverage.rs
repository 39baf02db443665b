//! Checks whether the history contains enough events for a verdict.
//!
//! The verdict is unknown in these cases:
//!
//! - No leader was elected, the run was aborted, or the end of the history is missing.
//! - The plan requests a kind of fault that never took effect, although the faults came in rounds.
//! - All faults were aimed at the leader, but hit another host.
//! - A fault disabled the leader for longer than the promised failover time, but no election followed. With
//!   `await-takeover`, [`crate::takeovers`] judges this.
//! - A scenario has moved the clocks of the lock servers ahead, and the witnesses show that this has ended no lock.
//! - The lock may be on a server that the replicas reach with TLS, and that its witness has never reached.
//! - A fault failed or has no recorded outcome.
//! - A helper process exited, or a host violated the candidate protocol.
//!
//! The checker `coverage` never reports a violation.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::figures::figure;
use crate::findings::count;
use crate::rate::RateMeter;
use crate::state::State;
use crate::witness::idle_clock_jump;
use splitbrain_core::action::Reconfiguration;
use splitbrain_core::event::{FaultStep, RunPhase, TargetMatch};
use splitbrain_core::fault::Target;
use splitbrain_core::sources::Source;
use splitbrain_core::verdict::SCHEDULING_DELAY;
use splitbrain_core::writes::UnreadTraffic;
use splitbrain_core::{Body, Event, FaultKind, Kind, Nanos, Verdict};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: "coverage",
    about: "the history is complete and contains elections and faults that took effect",
    applies: |_| true,
    new: || Box::<Coverage>::default(),
};

/// Name of the figure of a run whose only flaw is that its fault has tested nothing.
pub const IDLE_CLOCK_JUMPS: &str = "clock jumps that ended no lock";

#[derive(Default)]
struct Coverage {
    /// Faults without a recorded outcome.
    pending: BTreeMap<u32, String>,
    rate: RateMeter,
    /// Total time for which the control process, which runs the test, was stalled.
    stalled: Nanos,
    scheduling_delay: Option<Nanos>,
    upgrades: usize,
    /// The result of each fault that was planned for a leader.
    aims: Vec<(u32, TargetMatch)>,

    /// Maps each kind of problem to `(description of its first occurrence, number of occurrences)`.
    problems: BTreeMap<&'static str, (String, u64)>,
}

impl Coverage {
    fn problem(&mut self, kind: &'static str, description: String) {
        self.problems.entry(kind).or_insert((description, 0)).1 += 1;
    }

    fn summary(&self, state: &State) -> String {
        let effective = state.fault_effects.effective_kinds();
        let names: Vec<&str> = effective.iter().map(|kind| kind.name()).collect();
        let elections = match &state.activity.jobs {
            Some(jobs) if state.sources.turn.is_some() => count(jobs.starts.len() as u64, "turn", "turns"),
            Some(jobs) if state.sources.leader.is_none() => {
                count(jobs.runs.len().max(jobs.rows.len()) as u64, "job", "jobs")
            }
            _ => count(elections(state) as u64, "election", "elections"),
        };
        let mut summary = format!(
            "{elections}, {faults}",
            faults = count(state.fault_effects.effective_faults().count() as u64, "fault", "faults")
        );
        if !names.is_empty() {
            summary += &format!(" ({})", names.join(", "));
        }
        summary
    }

    /// Says why the planned faults have tested too little.
    fn lack_of_faults(&self, state: &State) -> Option<String> {
        let plan = &state.header.plan;
        let planned = plan.fault_kinds();
        let effective = state.fault_effects.effective_kinds();
        let absent: Vec<_> = planned.difference(&effective).map(|kind| kind.name()).collect();
        let off_target = self.aims.iter().filter(|(_, hit)| *hit != TargetMatch::Hit);
        let off_target: BTreeSet<_> = off_target.map(|(fault, _)| *fault).collect();
        let mut faults = state.fault_effects.effective_faults();
        if planned.is_empty() {
            None
        } else if effective.is_empty() {
            Some("no planned fault took effect".into())
        } else if !absent.is_empty() && state.header.has_fault_rounds() {
            let mut why = format!("no {} fault took effect", absent.join(" or "));
            if state.abort_reason.is_none() && state.phases.contains_key(&RunPhase::End) && !plan.has_episodes() {
                why += ": increase the plan's time-limit, or decrease `every` in [faults]";
            }
            Some(why)
        } else if faults.all(|(fault, _)| off_target.contains(&fault)) {
            let faults = count(off_target.len() as u64, "fault", "faults");
            Some(format!(
                "{faults} targeted the leader but hit other hosts, and no other fault took effect"
            ))
        } else {
            None
        }
    }

    fn reasons(&self, state: &State) -> Vec<String> {
        let mut why = Vec::new();
        if let Some(aborted) = &state.abort_reason {
            why.push(format!("the run was aborted: {aborted}"));
        }
        if !state.phases.contains_key(&RunPhase::End) {
            why.push("the history is incomplete: it ends before the end of the run".to_string());
        }
        // Acknowledged writes need not show an election. The checker `clients` asks for the writes themselves.
        let shows_elections = state.sources.leader.is_some_and(|leader| leader != Source::Clients);
        if shows_elections && elections(state) == 0 {
            why.push("no leader was elected".to_string());
        }
        why.extend(self.lack_of_faults(state));
        let script = state.header.plan.script_with_upgrades(&state.header.hosts);
        let upgrades = script.iter().filter(|fault| fault.upgrade).count();
        if self.upgrades < upgrades {
            let done = self.upgrades;
            why.push(format!(
                "only {done} of {upgrades} upgrades took place before the time limit"
            ));
        }
        if shows_elections {
            why.extend(missing_election(state));
            why.extend(hidden_lock(state));
        }
        if let Some((fault, what)) = self.pending.first_key_value() {
            why.push(format!("the history contains no outcome of fault {fault} ({what})"));
        }
        why.extend(self.problems.iter().map(|(problem, (example, n))| match n {
            1 => format!("{problem}: {example}"),
            _ => format!("{problem} ({n} times), for example: {example}"),
        }));
        why
    }
}

fn elections(state: &State) -> usize {
    let reigns = state.sources.leader.map_or(0, |_| state.beliefs.reigns().len());
    state.key_elections.map_or(reigns, |elections| elections as usize)
}

/// Describes an encrypted connection to a lock server whose witness has never had contact.
fn hidden_lock(state: &State) -> Option<String> {
    let connections = &state.writes.connections;
    let mut of_lock = connections
        .of_lock(&state.header, &state.grants, state.beliefs.reigns())
        .into_iter();
    let hidden = of_lock.find(|connection| {
        let witness = state.grants.witnesses().get(&connection.to);
        connection.traffic.why == UnreadTraffic::ENCRYPTED && witness.is_some_and(|witness| witness.contacts.is_empty())
    })?;
    Some(format!(
        "{}, and the witness on {} had no contact, so the lock was not checked: see [deploy.witness]",
        hidden.describe(),
        hidden.to
    ))
}

/// Describes a fault that should have caused an election, but did not. An election is expected if a fault disabled the
/// last leader of the run for longer than the promised failover time.
fn missing_election(state: &State) -> Option<String> {
    if !state.sources.has_one_leader() || state.header.plan.awaits_takeover() {
        return None;
    }
    let bound = state.failover_bound()?;
    state.faults.leader_faults.iter().find_map(|(id, fault)| {
        let (from, to) = state.faults.periods.of(*id).untouched()?;
        let duration = to? - from;
        // After a split brain, another leader can continue without an election.
        let has_other_leader = || {
            state.beliefs.reigns()[..fault.reign]
                .iter()
                .any(|other| other.definitely_led_until() > fault.injected)
        };
        let is_missing = duration > bound && fault.reign + 1 == state.beliefs.reigns().len() && !has_other_leader();
        is_missing.then(|| {
            format!(
                "no election followed '{}', which lasted {duration} (failover bound: {bound})",
                fault.description
            )
        })
    })
}

impl Checker for Coverage {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Write, Topic::Register, Topic::Fault]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        self.rate.apply_event(event, &state.header.plan);
        self.upgrades += usize::from(matches!(
            event.completed_reconfiguration(),
            Some((_, Reconfiguration::Upgrade))
        ));
        let error = event.error.as_deref().unwrap_or("no reason given");
        let describe = |step: &FaultStep| format!("fault {} ({}): {error}", step.fault, step.description);
        let has_failed = matches!(event.kind, Kind::Fail | Kind::Info);
        match &event.body {
            Body::Fault(step) if event.kind == Kind::Invoke => {
                _ = self.pending.insert(step.fault, step.description.clone())
            }
            Body::Fault(step) => {
                self.pending.remove(&step.fault);
                if has_failed {
                    self.problem("a fault did not take effect", describe(step));
                }
            }
            Body::Heal(step) if has_failed => self.problem("a fault was not healed", describe(step)),
            Body::Stalled { duration } => self.stalled += *duration,
            Body::SchedulingDelay { duration } => self.scheduling_delay = Some(*duration),
            Body::Aim {
                fault,
                hit,
                target: Target::Leader,
                ..
            } => self.aims.push((*fault, *hit)),
            // A restart policy is how this host waits for other hosts.
            Body::Exited { host, .. }
                if !state.phases.contains_key(&RunPhase::Faults)
                    && state.header.plan.compose.restarting.contains(host) => {}
            Body::Exited {
                host,
                how,
                crash: false,
                ..
            } if !state.expected_exits.contains(*host) => {
                self.problem("a process ended unexpectedly", format!("{host}: {how}"));
            }
            Body::Garbage { host, what } => {
                self.problem("a host violated the candidate protocol", format!("{host}: {what}"))
            }
            _ => {}
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let reasons = self.reasons(state);
        let mut verdict = match idle_clock_jump(state) {
            _ if !reasons.is_empty() => Verdict::unknown(CHECKER.name, reasons.join("; ")),
            Some(jump) => {
                let why = format!(
                    "no effect: '{}' ended no lock; with the key server in [deploy.witness], the scenario \
                     lock-server-forgets revokes the lock",
                    jump.description
                );
                Verdict {
                    measurements: vec![figure(IDLE_CLOCK_JUMPS, 1.0, "")],
                    ..Verdict::unknown(CHECKER.name, why)
                }
            }
            None => Verdict::new(CHECKER.name, self.summary(state), Vec::new()),
        };
        if self.stalled > Nanos::ZERO {
            verdict.summary += &format!("; the control process was stopped for {} in total", self.stalled);
            verdict
                .measurements
                .push(figure("control stopped", self.stalled.as_secs_f64(), "s"));
        }
        if let Some(delay) = self.scheduling_delay {
            let limit = state.header.max_scheduling_delay();
            if delay > limit {
                verdict.summary +=
                    &format!("; the machine was overloaded: the scheduling delay reached {delay} (limit: {limit})");
            }
            verdict
                .measurements
                .push(figure(SCHEDULING_DELAY, delay.as_secs_f64(), "s"));
        }
        if let Some(rate) = self.rate.rate_if_below_plan(&state.header.plan) {
            verdict.summary += &format!(
                "; the rate was only {rate:.0} of {} operations/s, because each client waits for its answer",
                state.header.plan.rate
            );
        }
        let mut add = |name: &str, n: usize| verdict.measurements.push(figure(name, n as f64, ""));
        add("elections", elections(state));
        for kind in FaultKind::families() {
            let n = state
                .fault_effects
                .effective_faults()
                .filter(|(_, k)| *k == kind)
                .count();
            if n > 0 {
                add(&format!("{} faults", kind.name()), n);
            }
        }
        for (name, wanted) in [
            ("leader hits", TargetMatch::Hit),
            ("leader missed", TargetMatch::Missed),
            ("leader moved", TargetMatch::Moved),
        ] {
            add(name, self.aims.iter().filter(|(_, hit)| *hit == wanted).count());
        }
        verdict
    }
}
