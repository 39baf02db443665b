//! Prepares the injection of one fault. The module asks the candidates whether they lead, selects the targets, and
//! creates the action that injects the fault.
use crate::applicability::FaultScope;
use crate::faults::{FaultArguments, StandIns};
use crate::leader_targeting::{Claim, LeaderTargeting};
use crate::ledger::Ledger;
use crate::partition_shapes;
use crate::schedule::PlannedFault;
use crate::topology::Topology;
use crate::triggers::RecentRoles;
use rand::RngExt;
use rand::seq::IndexedRandom;
use splitbrain_core::event::{Event, Kind, Process, TargetMatch};
use splitbrain_core::fault::Target;
use splitbrain_core::seed::Rng;
use splitbrain_core::{Body, Command, Name, Nanos};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Maximum time that a fault waits for a leader. This is long enough for most elections.
pub(crate) const LEADER_TIMEOUT: Nanos = Nanos::secs(10);

/// Returns the generator for the random choices of one fault.
pub(crate) fn fault_rng(run_seed: u64, fault_seed: u32) -> Rng {
    splitbrain_core::seed::rng_for_label(run_seed, &format!("fault-{fault_seed}"))
}

/// A fault that is due but has not been injected yet.
pub(crate) struct PendingFault {
    /// The scheduled fault. If the plan targets a single process, this field keeps only the host part of the target.
    /// The name of the process is stored separately in `process`.
    planned: PlannedFault,
    /// Name of the process, if the fault affects only one process of its host.
    process: Option<Name>,
    /// Key of the target `leader:KEY`.
    key: Option<String>,
    /// The target `standby` or `standbys`, which narrows the target `non-leader` in `planned`.
    standby: Option<Target>,
    /// Index of the fault in the recorded schedule.
    pub(crate) record: usize,
    rng: Rng,
    queries: Queries,
    /// If no leader is elected by this time, the fault is not injected.
    leader_deadline: Nanos,
    /// Time at which the fault started to wait for a leader.
    waits_since: Option<Nanos>,
    /// Whether the fault may stop a host that has a clock fault.
    pub(crate) joins_clock: bool,
}

/// Queries that the nemesis sends to all candidates to determine the leader.
#[derive(Default)]
struct Queries {
    unsent: VecDeque<Name>,
    unanswered: BTreeSet<Name>,
    /// Maps each client that sent a query to the host that it queried. Timeouts of other client processes are ignored.
    processes: BTreeMap<Process, Name>,
    deadline: Nanos,
}

enum Choice {
    /// Selected hosts. The second field is set only for the targets `leader` and `non-leader`. It holds the selected
    /// host and, if that host says that it leads, the details of its leadership.
    Targets(Vec<Name>, Option<(Name, Option<Claim>)>),
    /// No host has the selected role, for example because there is no leader.
    NoMatchingHost,
    /// All possible targets already have another fault.
    AllHaveFaults,
}

impl PendingFault {
    /// Creates a pending fault. `record` is its index in the recorded schedule. A fault that targets the leader waits
    /// for a leader until `leader_deadline`.
    pub(crate) fn new(planned: PlannedFault, record: usize, rng: Rng, leader_deadline: Nanos) -> PendingFault {
        let (target, process) = planned.target.split_process_name();
        PendingFault {
            key: planned.target.key().map(String::from),
            standby: Some(planned.target.clone()).filter(|target| target.is_standby()),
            planned: PlannedFault { target, ..planned },
            process,
            record,
            rng,
            queries: Queries::default(),
            leader_deadline,
            waits_since: None,
            joins_clock: false,
        }
    }

    pub(crate) fn scope(&self) -> &FaultScope {
        &self.planned.scope
    }

    pub(crate) fn is_triggered(&self) -> bool {
        self.planned.entry.when.is_some()
    }

    /// Returns `true` if this fault is an upgrade that must wait for the end of another fault.
    pub(crate) fn is_blocked_upgrade(&self, ledger: &Ledger) -> bool {
        let is_occupied = matches!(self.planned.target, Target::Host(host) if ledger.is_occupied(host));
        self.planned.entry.upgrade && (is_occupied || ledger.is_reconfiguring())
    }

    /// Returns `true` if the candidates must be queried to determine the target. Event-triggered faults skip the
    /// queries to save time, and rely on what the candidates last reported.
    pub(crate) fn needs_queries(&self) -> bool {
        self.needs_claims() && !self.is_triggered()
    }

    /// Returns `true` if the target depends on which hosts lead.
    pub(crate) fn needs_claims(&self) -> bool {
        matches!(self.planned.target, Target::Leader | Target::NonLeader)
    }

    pub(crate) fn query(&mut self, hosts: Vec<Name>, deadline: Nanos) {
        self.queries = Queries {
            unsent: hosts.into(),
            deadline,
            ..Queries::default()
        };
    }

    /// Returns the next host to query, and marks it as queried.
    pub(crate) fn next_query(&mut self) -> Option<Name> {
        let host = self.queries.unsent.pop_front()?;
        self.queries.unanswered.insert(host);
        Some(host)
    }

    /// Returns `true` if all queries are answered or have timed out.
    pub(crate) fn is_answered(&self, now: Nanos) -> bool {
        self.queries.unsent.is_empty() && (self.queries.unanswered.is_empty() || now >= self.queries.deadline)
    }

    /// Returns the time at which the nemesis stops waiting for answers to its queries.
    pub(crate) fn next_due(&self, now: Nanos) -> Nanos {
        if self.is_answered(now) {
            // The fault waits until another partition is injected or healed. No timeout is necessary, because the
            // runner calls the nemesis after each event.
            Nanos::MAX
        } else {
            self.queries.deadline
        }
    }

    pub(crate) fn notify(&mut self, event: &Event) {
        let Body::Observe { host, .. } = event.body else {
            return;
        };
        let queries = &mut self.queries;
        if !queries.unanswered.contains(&host) {
            return;
        }
        match event.kind {
            Kind::Invoke => {
                // The first `observe` event of this host belongs to the nemesis, because the runner records queries
                // immediately.
                if !queries.processes.values().any(|&queried| queried == host) {
                    queries.processes.insert(event.process, host);
                }
            }
            // Any answer of this host shows whether the host leads, even if another client has sent the request.
            Kind::Ok => drop(queries.unanswered.remove(&host)),
            Kind::Fail | Kind::Info => {
                if queries.processes.get(&event.process) == Some(&host) {
                    queries.unanswered.remove(&host);
                }
            }
        }
    }

    /// Returns the time until which the fault waits for a leader, or `None` if the fault does not wait.
    pub(crate) fn wait_for_leader(
        &mut self,
        now: Nanos,
        topology: &Topology,
        ledger: &Ledger,
        leaders: &LeaderTargeting,
    ) -> Option<Nanos> {
        let lacks_leader = self.planned.target == Target::Leader
            && leaders
                .leader(&self.available(topology, ledger), self.key.as_deref())
                .is_none();
        if lacks_leader && self.planned.entry.or_any_host {
            if !self.planned.scope.targets.contains(&Target::One) {
                return None;
            }
            self.planned.target = Target::One;
            self.key = None;
            return None;
        }
        let waits = lacks_leader && now < self.leader_deadline;
        waits.then(|| {
            self.waits_since.get_or_insert(now);
            self.leader_deadline
        })
    }

    pub(crate) fn waited(&self, now: Nanos) -> Nanos {
        self.waits_since.map_or(Nanos::ZERO, |since| now - since)
    }

    /// Selects the targets, and returns the command that injects the fault. If no host matches the target, the returned
    /// command only records that the fault was `missed`. Returns `None` if every matching host is already affected by
    /// another fault. The targets `one`, `minority` and `majority` pick hosts at random. These hosts are stored in
    /// `selected`, so that a replay can pick the same ones.
    pub(crate) fn decide(
        mut self,
        topology: &Topology,
        ledger: &mut Ledger,
        leaders: &mut LeaderTargeting,
        roles: RecentRoles,
        selected: &mut Vec<Name>,
    ) -> Option<Command> {
        let target = self.planned.target.clone();
        if self.planned.entry.fault.needed_operation().is_some() && ledger.is_reconfiguring() {
            return Some(Command::RecordInfo(Body::Aim {
                fault: ledger.next_number(),
                target,
                hit: TargetMatch::Missed,
                why: "another membership change, resignation or upgrade is in progress".to_string(),
            }));
        }
        let aim = self.key.clone().map_or(target.clone(), Target::LeaderOf);
        let (targets, chosen) = match self.choose(topology, ledger, leaders, roles) {
            Choice::Targets(targets, chosen) => (targets, chosen),
            Choice::NoMatchingHost => return Some(Command::RecordInfo(leaders.missed(ledger.next_number(), aim))),
            Choice::AllHaveFaults => return None,
        };
        let is_random = matches!(
            self.planned.entry.target,
            Some(Target::One | Target::Minority | Target::Majority)
        );
        if is_random && selected.is_empty() {
            selected.clone_from(&targets);
        }
        let uses = StandIns::of(&self.planned.entry, topology);
        let mut stand_ins = StandIns {
            leader: uses.leader.then_some(targets[0]),
            standby: None,
        };
        if uses.standby {
            let mut others = leaders.standbys(&topology.observable(&topology.peers()));
            others.retain(|&host| Some(host) != stand_ins.leader);
            let second = || others.choose(&mut self.rng).copied();
            stand_ins.standby = Some((!uses.leader).then_some(targets[0]).or_else(second)?);
        }
        let effect = self.planned.fault.create_effect(FaultArguments {
            scope: self.planned.scope,
            targets,
            process: self.process,
            leader: target == Target::Leader,
            stand_ins,
            topology,
            ledger,
            rng: &mut self.rng,
        })?;
        let number = ledger.next_number();
        if let Some((host, claim)) = chosen {
            leaders.watch(number, aim, host, claim);
        }
        Some(Command::Inject(ledger.inject(number, effect, &self.planned.entry)))
    }

    /// Returns the possible targets that have no conflicting fault.
    fn available(&self, topology: &Topology, ledger: &Ledger) -> Vec<Name> {
        self.without_occupied(self.planned.scope.candidates(topology), ledger)
    }

    fn without_occupied(&self, mut hosts: Vec<Name>, ledger: &Ledger) -> Vec<Name> {
        let is_occupied = |host| ledger.is_occupied_for(host, self.planned.entry.fault.family(), self.joins_clock);
        hosts.retain(|&host| !(self.planned.scope.exclusive && is_occupied(host)));
        hosts
    }

    fn choose(
        &mut self,
        topology: &Topology,
        ledger: &Ledger,
        leaders: &LeaderTargeting,
        roles: RecentRoles,
    ) -> Choice {
        let available = self.available(topology, ledger);
        if available.is_empty() && !matches!(self.planned.target, Target::Role(_) | Target::Host(_)) {
            return Choice::AllHaveFaults;
        }
        let n = self.planned.scope.candidates(topology).len();
        let rng = &mut self.rng;
        let targets = match &self.planned.target {
            Target::One => pick(&available, 1, rng),
            Target::Minority => pick(&available, partition_shapes::minority(n, rng), rng),
            Target::Majority => {
                let least = n / 2 + 1;
                let size = rng.random_range(least..=least.max(n - 1));
                pick(&available, size, rng)
            }
            Target::All => available,
            Target::Leader => {
                let Some((leader, claim)) = leaders.leader(&available, self.key.as_deref()) else {
                    return Choice::NoMatchingHost;
                };
                return Choice::Targets(vec![leader], Some((leader, Some(claim))));
            }
            Target::NonLeader => {
                let others = match self.standby {
                    Some(_) => leaders.standbys(&topology.observable(&available)),
                    None => available.into_iter().filter(|&host| !leaders.leads(host)).collect(),
                };
                if self.standby == Some(Target::Standbys) && !others.is_empty() {
                    return Choice::Targets(others, None);
                }
                let Some(&one) = others.choose(rng) else {
                    return Choice::NoMatchingHost;
                };
                return Choice::Targets(vec![one], (!leaders.leads(one)).then_some((one, None)));
            }
            target @ (Target::OldLeader
            | Target::Voter
            | Target::EventHost
            | Target::RaftLeader
            | Target::ServerOfLeader) => {
                let host = match target {
                    Target::OldLeader => roles.old_leader,
                    Target::Voter => roles.voter,
                    Target::RaftLeader => roles.raft_leader,
                    Target::ServerOfLeader => roles.server_of_leader,
                    _ => self.planned.event_host,
                };
                match host.filter(|host| self.planned.scope.candidates(topology).contains(host)) {
                    Some(host) => self.without_occupied(vec![host], ledger),
                    None => return Choice::NoMatchingHost,
                }
            }
            Target::Follower => {
                let mut followers = topology.replicas();
                followers.retain(|host| available.contains(host) && roles.raft_leader != Some(*host));
                pick(&followers, 1, rng)
            }
            Target::Role(role) => self.without_occupied(topology.with_role(*role), ledger),
            Target::Host(host) => self.without_occupied(vec![*host], ledger),
            Target::Process(..) | Target::Standby | Target::Standbys | Target::LeaderOf(_) => {
                unreachable!("the constructor has replaced this target")
            }
        };
        // The random selection is made in both cases, so that the later random choices of a replay are the same.
        let named = self.planned.entry.named_hosts();
        let targets = match named.is_empty() {
            true => targets,
            false => self.without_occupied(named, ledger),
        };
        if targets.is_empty() {
            Choice::AllHaveFaults
        } else {
            Choice::Targets(targets, None)
        }
    }
}

fn pick(from: &[Name], size: usize, rng: &mut Rng) -> Vec<Name> {
    let mut picked = partition_shapes::order(from, &[], rng);
    picked.truncate(size);
    picked.sort_unstable();
    picked
}
