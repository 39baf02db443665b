//! Checks that another replica takes over from a leader that a fault has removed. The plan needs `await-takeover`.
//!
//! A leader is *removed* while a fault on it lasts, and it is dead, stopped or cut off, or has stepped down. A witness
//! can also show that it is cut off. Its own return is no takeover.
//!
//! The phase extender uses the same rules to delay the healing until the answer is known.
//!
//! A missing takeover breaks `recovery` if the system [must fail over](must_fail_over), and is otherwise a hazard. It
//! is a [gap](crate::gap), whose chance lasts while the leader is removed and a standby reaches a majority. Without
//! such a standby, no system has to fail over.
use crate::checker::{Checker, CheckerInfo};
use crate::facts::{Fact, fact};
use crate::figures::figure;
use crate::findings::count;
use crate::gap::{Gap, Sign};
use crate::progress::{NO_FAILOVER, must_fail_over};
use crate::state::State;
use crate::{table, witness};
use splitbrain_analysis::election_locks::lock_servers;
use splitbrain_analysis::keys::Holders;
use splitbrain_analysis::timeline::{Chance, Conditions, Electorate, Majority};
use splitbrain_core::action::ProcessSignal;
use splitbrain_core::event::{FaultStep, Position};
use splitbrain_core::machines::{ALL_UNITS, EACH_UNIT};
use splitbrain_core::plan::Subject;
use splitbrain_core::sources::Cadence;
use splitbrain_core::{Action, Body, Event, FaultKind, Guarantee, HostRole, Kind, Link, Name, Nanos, Proof, Verdict};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Recovery.name(),
    about: "another replica takes over from a leader that a fault has removed",
    applies: |header| header.plan.awaits_takeover(),
    new: || Box::<Takeovers>::default(),
};

/// Name of the figure that counts the removals in which no system has to fail over.
pub const WITHOUT_MAJORITY: &str = "removals without a majority";
/// Name of the figure that counts the anomalies of this checker.
pub const WITHOUT_TAKEOVER: &str = "removals without a takeover";
/// Bound of a system that declares none.
const DEFAULT_BOUND: Nanos = Nanos::secs(15);

#[derive(Default)]
pub(crate) struct Takeovers {
    holders: Option<Holders>,
    open: Vec<Removal>,
    /// A late successor needs time beside the old leader, or their overlap would not show.
    held_until: BTreeMap<Name, Nanos>,
    missed: Vec<(BTreeSet<String>, Fact)>,
    without_majority: u64,
    /// A victim that the time limit has brought back before the bound.
    undecided: Option<Name>,
}

struct Removal {
    victim: Name,
    began: Position,
    description: String,
    /// The faults on the victim whose healing has not begun.
    faults: BTreeMap<u32, Action>,
    /// The keys that have no successor yet. A run without keys has the key `""`.
    keys: BTreeSet<String>,
    /// Hosts that hold other permits of a semaphore.
    fellows: Vec<Name>,
    /// Databases that the victim did not reach before. They lack writes, and may refuse to lead.
    stale: Vec<Name>,
    /// Whether a verification has found the units of the victim stopped.
    has_exited: bool,
    electorate: Electorate,
    /// The voters that have the lock, if the others are known to have none.
    lock_servers: Option<Vec<Name>>,
    is_removed: bool,
    /// Event since which a standby could have taken over.
    chance: Option<Position>,
    /// A standby that has answered after the bound.
    proof: Option<(Name, Position)>,
}

fn bound(state: &State) -> Nanos {
    state
        .max_recovery_time()
        .max(state.failover_bound())
        .unwrap_or(DEFAULT_BOUND)
}

fn is_semaphore(state: &State) -> bool {
    state.sources.holders > 1 && !state.sources.has_keys
}

fn is_candidate(name: Name, state: &State) -> bool {
    state
        .header
        .hosts
        .iter()
        .any(|host| host.name == name && host.role == HostRole::Candidate)
}

impl Removal {
    /// A shorter fault can end before the lease does.
    fn is_long(&self, now: Nanos, state: &State) -> bool {
        (now - self.began.time) * 2 >= state.header.failure_timeout() * 3
    }

    fn is_stopped(&self, state: &State) -> bool {
        let sole = state.header.plan.deploy.sole_process();
        let stops_program = |action: &Action| match action {
            Action::Signal { process, signal, .. } if Some(*process) == sole || process.as_str() == ALL_UNITS => {
                let stays_dead = *signal == ProcessSignal::Kill && !state.header.plan.deploy.systemd_restarts;
                stays_dead || *signal == ProcessSignal::Stop
            }
            _ => false,
        };
        self.has_exited || state.faults.now().is_stopped(self.victim) || self.faults.values().any(stops_program)
    }

    /// Servers that the user describes may have no part in the election, unless they show locks.
    fn is_cut_off(&self, state: &State) -> bool {
        let plan = &state.header.plan;
        if state.may_lock_in_folder() {
            return false;
        }
        let is_lost = |host: Name| host == self.victim || state.faults.now().are_separated(self.victim, host);
        let needs_servers = plan.subject() == Subject::Candidates
            || plan.deploy.server_system.is_some()
            || !state.grants.grants().is_empty();
        let servers = self.lock_servers.as_ref().unwrap_or(&self.electorate.voters);
        let is_silent = |action| witness::has_lost_its_server(self.victim, action, self.began.time, state);
        (servers.iter().copied().all(is_lost) && (needs_servers || state.observed_hosts().all(is_lost)))
            || (state.sources.leader.is_some() && self.faults.values().any(is_silent))
    }

    /// A program that shuts down may keep its lock until it exits.
    fn has_stepped_down(&self, holders: &Holders, state: &State) -> bool {
        let is_terminated = self
            .faults
            .values()
            .any(|action| matches!(action, Action::Terminate { .. }));
        let leads = match state.sources.has_keys {
            true => self
                .keys
                .iter()
                .flat_map(|key| holders.of(key))
                .any(|(host, _)| host == self.victim),
            false => state.beliefs.believes_it_leads(self.victim),
        };
        state.sources.leader.is_some() && !is_terminated && !leads
    }

    fn has_majority(&self, standby: Name, now: &Conditions) -> bool {
        let is_reached = |voter| voter != self.victim && !now.is_stopped(voter) && now.are_connected(standby, voter);
        self.electorate.has_majority(is_reached)
    }

    /// Two members have no majority without each other. Such a pair exists only to replace a member that has stopped.
    fn can_take_over(&self, standby: Name, state: &State) -> bool {
        let now = state.faults.now();
        let voters = &self.electorate.voters;
        let is_pair =
            voters.len() == 2 && voters.contains(&self.victim) && state.header.plan.subject() != Subject::Candidates;
        standby != self.victim
            && !self.fellows.contains(&standby)
            && !self.stale.contains(&standby)
            && !now.is_stopped(standby)
            && (self.has_majority(standby, now) || (is_pair && self.is_stopped(state)))
    }

    fn note_successor(&mut self, event: &Event, state: &State) {
        self.fellows.retain(|host| state.beliefs.believes_it_leads(*host));
        let claim = state
            .belief_from_event
            .filter(|belief| belief.leadership_claim().is_some());
        let (host, key) = match (&event.body, claim) {
            (Body::KeyElected { host, key, .. }, _) => (*host, key.as_str()),
            (body, _) if state.sources.leader.is_none() && state.sources.started_job(body).is_some() => {
                (body.host().expect("a host reports each job"), "")
            }
            (_, Some(claim)) if state.sources.leader.is_some() && !state.sources.has_keys => (claim.host, ""),
            _ => return,
        };
        if host != self.victim && !self.fellows.contains(&host) {
            self.keys.remove(key);
        }
    }

    fn update(&mut self, event: &Event, holders: &Holders, state: &State) {
        if let Body::Verify(
            step @ FaultStep {
                action: Action::Signal { process, .. },
                ..
            },
        ) = &event.body
        {
            let exit = Proof::new(self.victim, Proof::EXITED_AFTER_SIGTERM);
            self.has_exited |= process.as_str() == EACH_UNIT && step.proofs.contains(&exit);
        }
        self.is_removed = self.is_stopped(state) || self.is_cut_off(state) || self.has_stepped_down(holders, state);
        let is_possible = self.is_removed && state.observed_hosts().any(|host| self.can_take_over(host, state));
        // The standby whose step is held can keep the others waiting.
        let is_held = state
            .caught_steps
            .0
            .values()
            .any(|catch| catch.caught.is_some() && catch.released.is_none());
        if !is_possible || is_held || matches!(event.body, Body::Stalled { .. }) {
            self.chance = is_possible.then_some(event.position());
            return;
        }
        let since = *self.chance.get_or_insert(event.position());
        if self.proof.is_none()
            && let Some(answer) = state.belief_from_event
            && self.can_take_over(answer.host, state)
        {
            self.proof = self.prove(answer.host, since, state).map(|at| (answer.host, at));
        }
    }

    /// Returns the answer which proves that `standby` has let its chance from `since` on pass.
    fn prove(&self, standby: Name, since: Position, state: &State) -> Option<Position> {
        let others: Vec<_> = state.observed_hosts().filter(|host| *host != self.victim).collect();
        let started = state.answers.last_startup(&others, Nanos::MAX).map(|(at, _)| at.time);
        // The observer of a program answers long before the program has got through its start.
        let ready = started.max(state.first_requests.get(&standby).copied());
        let chance = Chance {
            from: Position {
                time: since.time.max(ready.unwrap_or_default()),
                ..since
            },
            to: Nanos::MAX,
            conditions: state.faults.now(),
            majority: Majority {
                candidates: vec![standby],
                ..Majority::default()
            },
        };
        let gap = Gap {
            sign: Sign::Claims,
            chance: &chance,
            last: None,
            next: None,
        };
        gap.proof(bound(state), state)?.pop()
    }

    fn describe(&self, (standby, answer): (Name, Position), state: &State) -> Fact {
        let Removal { victim, began, .. } = *self;
        // A standby can have the role, and get no work.
        let sees_only_work = state.sources.leader.is_some() && state.sources.claim.is_none();
        let what = if sees_only_work { " the work" } else { "" };
        let title = format!("nobody took over{what} from {victim} within {}", bound(state));
        let mut story = vec![
            format!("A fault removed {victim}: {} (#{}).", self.description, began.index),
            format!(
                "{} later, {standby} ran, but had not taken over{what} (#{}).",
                answer.time - began.time,
                answer.index
            ),
        ];
        if state.sources.has_keys {
            story.extend(self.keys.first().map(|key| format!("The key {key} had no successor.")));
        }
        story.push(NO_FAILOVER.into());
        let now = state.faults.now();
        let is_due = must_fail_over(now.is_dead(victim), state) && self.has_majority(standby, now);
        let kind = if is_due {
            table::Kind::Vacancy
        } else {
            table::Kind::NoTakeover
        };
        fact(Guarantee::Recovery, title, story, &[began, answer], &[victim]).of_kind(kind)
    }
}

/// Returns the keys that need a successor if `victim` is removed.
fn keys_of(victim: Name, holders: &Holders, state: &State) -> BTreeSet<String> {
    if state.sources.has_keys {
        let has_room = state.sources.holders.min(state.observed_hosts().count() - 1);
        let is_own = |key: &&str| {
            let is_lasting = !holders.is_released_often(key) && holders.of(key).count() <= has_room;
            is_lasting && holders.of(key).any(|(host, _)| host == victim)
        };
        return holders.required_keys().filter(is_own).map(String::from).collect();
    }
    let leads = match state.sources.leader.is_some() {
        true => state.beliefs.believes_it_leads(victim),
        false => {
            state.sources.cadence == Cadence::Steady && holders.last_worker(state.observed_hosts()) == Some(victim)
        }
    };
    leads.then(String::new).into_iter().collect()
}

impl Takeovers {
    /// Returns the victims whose faults must go on.
    pub fn held_hosts(&self, now: Nanos, state: &State) -> Vec<Name> {
        let is_open =
            |removal: &&Removal| removal.chance.is_some() && removal.proof.is_none() && removal.is_long(now, state);
        let replaced = self
            .held_until
            .iter()
            .filter_map(|(host, until)| (now < *until).then_some(*host));
        self.open
            .iter()
            .filter(is_open)
            .map(|removal| removal.victim)
            .chain(replaced)
            .collect()
    }

    fn begin(&mut self, step: &FaultStep, began: Position, state: &State) {
        let only_disturbs = matches!(step.kind, FaultKind::Packet | FaultKind::Clock | FaultKind::Cpu)
            || step.action.step_fault().is_some();
        let stops_all =
            step.action.cut_links().is_none() && state.observed_hosts().all(|host| step.targets.contains(&host));
        // Replicas that elect through built-in servers do not need the links between them.
        let is_between_replicas = |link: &Link| [link.src, link.dst].iter().all(|host| is_candidate(*host, state));
        let is_unused = state.header.plan.deploy.server_system.is_some()
            && step
                .action
                .cut_links()
                .is_some_and(|links| links.to_vec().iter().all(is_between_replicas));
        if only_disturbs || stops_all || is_unused {
            return;
        }
        let holders = self.holders.as_ref().expect("the first event sets them");
        for &victim in &step.targets {
            if let Some(known) = self.open.iter_mut().find(|removal| removal.victim == victim) {
                known.faults.insert(step.fault, step.action.clone());
                continue;
            }
            let keys = keys_of(victim, holders, state);
            let has_data = state.header.plan.deploy.has_clients() && step.action.cut_links().is_none();
            let is_stale = |host: &Name| has_data && state.faults.now().are_separated(victim, *host);
            let fellows = match is_semaphore(state) {
                true => state.beliefs.leaders().iter().copied().collect(),
                false => Vec::new(),
            };
            self.open.extend((!keys.is_empty()).then(|| Removal {
                victim,
                began,
                description: step.description.clone(),
                faults: [(step.fault, step.action.clone())].into(),
                keys,
                fellows,
                stale: state.observed_hosts().filter(is_stale).collect(),
                has_exited: false,
                electorate: state.electorate(),
                lock_servers: lock_servers(&state.header.plan, &state.grants, state.beliefs.reigns()),
                is_removed: false,
                chance: None,
                proof: None,
            }));
        }
    }

    fn close(&mut self, removal: Removal, now: Nanos, state: &State) {
        if !removal.is_removed || !removal.is_long(now, state) {
            return;
        }
        match removal.proof {
            _ if removal.keys.is_empty() => {
                _ = self
                    .held_until
                    .insert(removal.victim, now + state.header.failure_timeout())
            }
            Some(proof) => {
                let found = removal.describe(proof, state);
                self.missed.push((removal.keys, found));
            }
            None if removal.chance.is_none() => self.without_majority += 1,
            None if !state.is_faults_phase() => self.undecided = Some(removal.victim),
            None => {}
        }
    }
}

impl Checker for Takeovers {
    fn process_event(&mut self, event: &Event, state: &State) {
        let holders = self.holders.get_or_insert_with(|| Holders::new(&state.header.plan));
        holders.apply_event(event);
        if let (Body::Fault(step), Kind::Invoke) = (&event.body, event.kind) {
            self.begin(step, event.position(), state);
        }
        let holders = self.holders.as_ref().expect("the first event sets them");
        let mut successor = None;
        for removal in &mut self.open {
            // One host takes only one permit of a semaphore.
            removal.fellows.extend(successor);
            removal.note_successor(event, state);
            if removal.keys.is_empty() && is_semaphore(state) {
                successor = successor.or(event.body.host());
            }
            match (&event.body, event.kind) {
                (Body::Heal(step), Kind::Invoke) if step.ends_fault() => _ = removal.faults.remove(&step.fault),
                _ => removal.update(event, holders, state),
            }
        }
        for removal in self
            .open
            .extract_if(.., |removal| removal.keys.is_empty() || removal.faults.is_empty())
            .collect::<Vec<_>>()
        {
            self.close(removal, event.time, state);
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        // Only the whole run shows whether its keys are the locks of single jobs.
        let required: BTreeSet<_> = self.holders.iter().flat_map(Holders::required_keys).collect();
        let counts = |key: &String| !state.sources.has_keys || required.contains(key.as_str());
        let missed = self.missed.drain(..).filter(|(keys, _)| keys.iter().any(counts));
        let found: Vec<_> = missed.map(|(_, found)| found.judge(state)).collect();
        let counts = [
            (WITHOUT_TAKEOVER, found.len() as u64),
            (WITHOUT_MAJORITY, self.without_majority),
        ];
        let summary = match counts.map(|(_, n)| n) {
            [0, 0] => String::new(),
            [0, _] => "nobody took over while no standby had a majority".into(),
            [n, _] => format!("nobody took over from {}", count(n, "leader", "leaders")),
        };
        let mut verdict = match self.undecided {
            Some(host) if found.is_empty() => Verdict::unknown(
                CHECKER.name,
                format!("nobody took over from {host} before the time limit"),
            ),
            _ => Verdict::new(CHECKER.name, summary, found),
        };
        let figures = counts.into_iter().filter(|(_, n)| *n > 0);
        verdict.measurements = figures.map(|(name, n)| figure(name, n as f64, "")).collect();
        verdict
    }
}
