//! Schedule of all faults: the scripted faults of the plan, and random faults.
//!
//! Random faults come in rounds. Each round contains each requested kind of fault once, in random order. The first
//! fault targets the leader. If a fault had no effect, the same kind of fault is tried again before the next round.
//! Faults may be injected more often than usual until every kind of fault has had an effect. As long as several kinds
//! of fault have yet to take effect, the schedule prefers to target a single host or a minority.
use crate::applicability::FaultScope;
use crate::catalog::Catalog;
use crate::faults::{self, Fault, Streams};
use crate::sides::Sides;
use crate::topology::Topology;
use rand::RngExt;
use rand::seq::SliceRandom;
use splitbrain_core::fault::{PartitionShape, Target};
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::seed::Rng;
use splitbrain_core::{FaultKind, HostRole, Name, Nanos, Plan};
use std::collections::{BTreeSet, VecDeque};

/// Maximum number of additional rounds for kinds of fault that had no effect.
const MAX_RETRIES: u32 = 8;
/// Shortest fault duration that is valid in a plan file.
const MIN_LASTING: Nanos = Nanos::millis(1);

/// A fault of the schedule, with checked parameters.
pub(crate) struct PlannedFault {
    /// The fault in the form in which a plan file would list it. The entry contains all parameters, including the
    /// random ones.
    pub(crate) entry: ScheduledFault,
    pub(crate) scope: FaultScope,
    pub(crate) target: Target,
    pub(crate) fault: Box<dyn Fault>,
    /// Host of the event that has triggered the fault.
    pub(crate) event_host: Option<Name>,
    /// Position of the entry in the plan's script, or `usize::MAX` for a random fault.
    pub(crate) position: usize,
    /// For a turn of a rolling termination that has no fixed time: the previous host, and the time after its restart.
    pub(crate) follows: Option<(Name, Nanos)>,
}

impl PlannedFault {
    /// The position of a fault that another one has caused.
    pub(crate) const DERIVED: usize = usize::MAX - 1;

    fn new(mut entry: ScheduledFault, scope: FaultScope, target: Target, fault: Box<dyn Fault>) -> PlannedFault {
        if entry.cut.is_none() {
            entry.shape = scope.shape;
            entry.target = Some(target.clone());
        }
        entry.injected = None;
        fault.write_keys(&mut entry);
        PlannedFault {
            entry,
            scope,
            target,
            fault,
            event_host: None,
            position: usize::MAX,
            follows: None,
        }
    }

    /// Validates a script entry, and selects random values for its missing parameters.
    pub(crate) fn from_entry(
        entry: &ScheduledFault,
        topology: &Topology,
        streams: &mut Streams,
    ) -> Result<PlannedFault, String> {
        if Sides::are_in(entry, topology) {
            // The sides are not dealt yet, and any choice of them gives the same result here.
            let sides = Sides::deal(topology, None, &mut splitbrain_core::seed::rng_for_label(0, "sides"))?;
            let mut planned = PlannedFault::from_entry(&sides.bind(entry, topology), topology, streams)?;
            planned.entry.hosts.clone_from(&entry.hosts);
            planned.entry.cut.clone_from(&entry.cut);
            return Ok(planned);
        }
        check_keys(entry)?;
        check_trigger(entry, topology)?;
        let fault = faults::of_entry(entry, streams, topology.units.is_some())?;
        let mut scope = fault.possible_targets(&[entry.partition_shape().unwrap_or(PartitionShape::IsolateOne)])[0];
        // Servers beside candidates have no tap.
        if entry.write_fault().is_some() && !topology.with_role(HostRole::Candidate).is_empty() {
            scope.roles = &[HostRole::Candidate];
        }
        let target = match entry.cut {
            Some(_) => Target::All,
            None => entry.target.clone().unwrap_or_else(|| scope.default_target.clone()),
        };
        scope.check_target(topology, &target)?;
        if entry.cut().is_none() {
            check_hosts(entry, &scope, &target, topology)?;
        }
        faults::check_named_hosts(entry, topology)?;
        if let Some(peer) = entry.connection.as_ref().and_then(|table| table.peer) {
            let known = || crate::partition_shapes::list(&topology.all());
            let unknown = || format!("unknown host '{peer}' in connection.peer: expected one of {}", known());
            topology.role(peer).ok_or_else(unknown)?;
        }
        let mut planned = PlannedFault::new(entry.clone(), scope, target, fault);
        match faults::StandIns::of(entry, topology) {
            uses if uses.leader => planned.target = Target::Leader,
            uses if uses.standby => planned.target = Target::Standby,
            _ => {}
        }
        Ok(planned)
    }

    /// Gives the fault the hosts of the places that it names.
    pub(crate) fn on_sides(self, sides: &Sides, topology: &Topology) -> Result<PlannedFault, String> {
        Ok(PlannedFault {
            event_host: self.event_host,
            position: self.position,
            ..PlannedFault::from_entry(&sides.bind(&self.entry, topology), topology, &mut Streams::new(0))?
        })
    }
}

/// Scheduled faults in order of time.
pub(crate) struct Schedule {
    script: VecDeque<PlannedFault>,
    /// The turns that wait for the restart of another host.
    turns: Vec<PlannedFault>,
    random: Option<Random>,
    /// Time after which no random fault starts. A fault that started later would often outlast the fault injection
    /// phase.
    last: Nanos,
}

struct Random {
    streams: Streams,
    catalog: Catalog,
    every: Nanos,
    lasting: Nanos,
    last: Nanos,
    next_at: Nanos,
    kinds: Vec<FaultKind>,
    /// Kinds of fault that have yet to be injected in the current round. The last element is the next kind.
    round: Vec<FaultKind>,
    is_first: bool,
    retries: u32,
    has_units: bool,
}

impl Schedule {
    /// Creates a schedule with the random faults of `plan`. The scripted faults are returned in order of time, for
    /// [`Schedule::add`]. Returns an error if a fault in `plan` is not possible on the hosts.
    pub(crate) fn new(plan: &Plan, seed: u64, topology: &Topology) -> Result<(Schedule, Vec<PlannedFault>), String> {
        plan.faults
            .kinds
            .iter()
            .try_for_each(|kind| kind.at_random().map(drop))?;
        let mut streams = Streams::new(seed);
        let mut script = Vec::with_capacity(plan.script.len());
        for (position, entry) in plan.script_with_upgrades(topology.hosts()).iter().enumerate() {
            let of_write = entry.write_fault().and_then(|fault| plan.obstacle_to(fault));
            if let Some(obstacle) = of_write.or(entry.step_fault().and(plan.obstacle_to_steps())) {
                return Err(format!("the fault {} needs {obstacle}", entry.fault.name()));
            }
            let is_of_request = entry.step_fault().is_some_and(|fault| fault.message().is_none());
            let planned = match entry.at < plan.time_limit {
                _ if is_of_request && !plan.deploy.has_candidates() => Err(
                    "members have only steps such as \"message 3 of link 1\", for request-is-late and \
                     step-is-unanswered"
                        .to_string(),
                ),
                _ if entry.upgrade && plan.upgrade_to.is_none() => {
                    Err("the key `upgrade` needs a program: set --upgrade-to".to_string())
                }
                true => PlannedFault::from_entry(entry, topology, &mut streams),
                false => Err(format!(
                    "at = {} is not before the time limit {}",
                    entry.at, plan.time_limit
                )),
            };
            let planned = planned.map_err(|why| format!("script fault {}: {why}", position + 1))?;
            if entry.rolling.is_some() {
                let turns = roll(&planned, plan, topology, &mut streams);
                let turns = turns.map_err(|why| format!("script fault {}: {why}", position + 1))?;
                script.extend(turns.into_iter().map(|turn| PlannedFault { position, ..turn }));
                continue;
            }
            script.push(PlannedFault { position, ..planned });
        }
        script.sort_by_key(|planned| planned.entry.at);
        let last = Nanos(plan.time_limit.0 / 10 * 9);
        let catalog = Catalog::new(&plan.faults, topology)?;
        if !catalog.is_empty() && plan.faults.every == Nanos::ZERO {
            return Err("faults.every must be positive: it is the mean time between injections".to_string());
        }
        let random = (!catalog.is_empty()).then(|| {
            let mut random = Random {
                has_units: topology.units.is_some(),
                streams,
                catalog,
                every: plan.faults.every,
                lasting: plan.faults.lasting,
                last,
                next_at: Nanos::ZERO,
                kinds: plan.faults.kinds.clone(),
                round: Vec::new(),
                is_first: true,
                retries: 0,
            };
            random.advance_time(plan.faults.kinds.len());
            // A run that is shorter than the time between its faults would otherwise test nothing. The simulator says
            // so at once, and its seeds keep their histories.
            if random.next_at > last && script.is_empty() && plan.environment != splitbrain_core::Environment::Sim {
                random.next_at = Nanos(last.0 / 4);
            }
            random
        });
        let schedule = Schedule {
            script: VecDeque::new(),
            turns: Vec::new(),
            random,
            last,
        };
        Ok((schedule, script))
    }

    /// Adds the faults that have a fixed time. Returns the others, which are triggered by an event.
    pub(crate) fn add(&mut self, mut script: Vec<PlannedFault>) -> Vec<PlannedFault> {
        let triggered = script.extract_if(.., |next| next.entry.when.is_some()).collect();
        self.turns = script.extract_if(.., |next| next.follows.is_some()).collect();
        self.script.extend(script);
        triggered
    }

    /// Schedules the turn that follows the termination of `hosts`, which has ended at the time `now` of the episode.
    pub(crate) fn note_restart(&mut self, hosts: &[Name], now: Nanos) {
        let gap = |turn: &PlannedFault| turn.follows.filter(|(host, _)| hosts == [*host]).map(|(_, gap)| gap);
        if let Some((n, gap)) = self
            .turns
            .iter()
            .enumerate()
            .find_map(|(n, turn)| Some((n, gap(turn)?)))
        {
            let mut turn = self.turns.remove(n);
            turn.entry.at = now + gap;
            let place = self.script.partition_point(|other| other.entry.at <= turn.entry.at);
            self.script.insert(place, turn);
        }
    }

    /// Adds a fault that is not in the plan, and that is due at once.
    pub(crate) fn insert(&mut self, entry: &ScheduledFault, topology: &Topology) -> Result<(), String> {
        let planned = PlannedFault::from_entry(entry, topology, &mut Streams::new(0))?;
        self.script.push_front(planned);
        Ok(())
    }

    /// Adds a fault that follows from the catch of a step. A replay gets it from the fault of the step.
    pub(crate) fn insert_derived(&mut self, entry: ScheduledFault, topology: &Topology) {
        let planned = PlannedFault::from_entry(&entry, topology, &mut Streams::new(0));
        let position = PlannedFault::DERIVED;
        let planned = planned.expect("the fault of the step had the same needs");
        self.script.push_front(PlannedFault { position, ..planned });
    }

    /// Returns the time from the start of the faults phase to the next fault.
    pub(crate) fn next_due(&self) -> Option<Nanos> {
        let scripted = self.script.front().map(|planned| planned.entry.at);
        scripted.into_iter().chain(self.random_due()).min()
    }

    /// Removes the next fault from the schedule and returns it. `covered` returns the kinds of fault that are active or
    /// had an effect.
    pub(crate) fn pop(&mut self, covered: impl Fn() -> BTreeSet<FaultKind>) -> Option<PlannedFault> {
        let random = self.random_due().unwrap_or(Nanos::MAX);
        if self.script.front().is_some_and(|planned| planned.entry.at <= random) {
            return self.script.pop_front();
        }
        self.random_due()?;
        Some(self.random.as_mut()?.draw(&covered()))
    }

    /// Delays the remaining random faults by the given duration. Scripted faults keep their times.
    pub(crate) fn postpone(&mut self, by: Nanos) {
        if let Some(random) = &mut self.random {
            random.next_at += by;
        }
    }

    /// Returns the time after which no random fault starts. The time is relative to the start of the fault injection
    /// phase.
    pub(crate) fn last(&self) -> Nanos {
        self.last
    }

    fn random_due(&self) -> Option<Nanos> {
        Some(self.random.as_ref()?.next_at).filter(|at| *at <= self.last)
    }
}

impl Random {
    fn draw(&mut self, covered: &BTreeSet<FaultKind>) -> PlannedFault {
        let mut missing: Vec<FaultKind> = self
            .kinds
            .iter()
            .copied()
            .filter(|kind| !covered.contains(kind) && self.retries <= MAX_RETRIES)
            .collect();
        let rng = self.streams.get(Streams::SCHEDULE);
        let is_first = std::mem::take(&mut self.is_first);
        if !missing.is_empty() {
            self.round.retain(|kind| missing.contains(kind));
        }
        if self.round.is_empty() {
            self.retries += u32::from(!missing.is_empty());
            self.round
                .clone_from(if missing.is_empty() { &self.kinds } else { &missing });
            self.round.shuffle(rng);
            self.round
                .sort_by_key(|kind| is_first && self.catalog.allows(*kind, &Target::Leader));
        }
        let kind = self.round.pop().expect("the plan requests a kind");
        let preferred: &[Target] = match (is_first, missing.len()) {
            (true, _) => &[Target::Leader],
            (_, 2..) => &[Target::Leader, Target::NonLeader, Target::One, Target::Minority],
            _ => &[],
        };
        let (scope, target) = self.catalog.draw(kind, preferred, rng);
        let mut entry = ScheduledFault::new(kind, self.next_at, spread(self.lasting, 20, 180, rng).max(MIN_LASTING));
        entry.or_any_host = target.split_process_name().0 == Target::Leader
            && !is_first
            && !missing.is_empty()
            && self.catalog.allows(kind, &Target::One);
        let mut fault = faults::draw(kind, &mut self.streams, self.has_units);
        if self.retries > 1 && missing.contains(&kind) {
            fault.ensure_effect();
        }
        missing.retain(|other| *other != kind);
        self.advance_time(missing.len());
        PlannedFault::new(entry, scope, target, fault)
    }

    /// Sets the time of the next fault. `missing` is the number of fault kinds that have had no effect yet. The method
    /// tries to leave enough time to inject each of these kinds once, plus two retries.
    fn advance_time(&mut self, missing: usize) {
        let gap = spread(self.every, 50, 150, self.streams.get(Streams::SCHEDULE));
        let share = (self.last.since(self.next_at).0 / (missing as u64 + 2)).max(self.every.0.div_ceil(2));
        self.next_at += if missing > 0 { gap.min(Nanos(share)) } else { gap };
    }
}

/// Replaces a rolling termination by one termination for each host.
fn roll(
    all: &PlannedFault,
    plan: &Plan,
    topology: &Topology,
    streams: &mut Streams,
) -> Result<Vec<PlannedFault>, String> {
    let entry = &all.entry;
    let hosts = match &all.target {
        _ if entry.when.is_some() => return Err("rolling needs a fixed time: remove the key `when`".to_string()),
        Target::All => all.scope.candidates(topology),
        Target::Role(role) => topology.with_role(*role),
        other => return Err(format!("rolling needs the target all or role:ROLE, not {other}")),
    };
    let time_limit = plan.time_limit;
    let gap = entry.rolling.unwrap_or_default();
    let step = gap
        + if plan.follows_exits() {
            entry.lasting
        } else {
            faults::downtime(entry)
        };
    let turn = |(n, &host): (usize, &Name)| {
        let at = entry.at + step * n as u64;
        if at >= time_limit {
            return Err(format!(
                "the turn of {host} at {at} is not before the time limit {time_limit}"
            ));
        }
        let single = ScheduledFault {
            at,
            rolling: None,
            ..entry.clone().with_target(Target::Host(host))
        };
        let previous = if plan.follows_exits() { hosts[..n].last() } else { None };
        Ok(PlannedFault {
            follows: previous.map(|host| (*host, gap)),
            ..PlannedFault::from_entry(&single, topology, streams)?
        })
    };
    hosts.iter().enumerate().map(turn).collect()
}

/// Returns `mean` scaled by a random percentage in `least..=most`. The result is at least 1 ns, so that the schedule
/// always advances in time.
fn spread(mean: Nanos, least: u64, most: u64, rng: &mut Rng) -> Nanos {
    let percent = |p: u64| u64::try_from(u128::from(mean.0) * u128::from(p) / 100).unwrap_or(u64::MAX);
    Nanos(rng.random_range(percent(least)..=percent(most)).max(1))
}

fn check_trigger(entry: &ScheduledFault, topology: &Topology) -> Result<(), String> {
    let dependent = [
        ("the key `of`", entry.of.is_some()),
        ("the key `nth`", entry.nth.is_some()),
        ("the key `delay`", entry.delay > Nanos::ZERO),
        ("target event-host", entry.target == Some(Target::EventHost)),
    ];
    if let Some((key, _)) = dependent.iter().find(|(_, is_used)| *is_used && entry.when.is_none()) {
        return Err(format!("{key} needs the key `when`"));
    }
    match &entry.of {
        None | Some(Target::Leader | Target::NonLeader | Target::OldLeader) => Ok(()),
        Some(of) if of.key().is_some() => Ok(()),
        Some(Target::Host(host)) if topology.role(*host).is_some() => Ok(()),
        Some(Target::Role(role)) if !topology.with_role(*role).is_empty() => Ok(()),
        Some(of @ (Target::Host(_) | Target::Role(_))) => Err(format!("of = {of} selects no host of the run")),
        Some(of) => Err(format!(
            "invalid of = {of}: expected leader, leader:KEY, non-leader, old-leader, role:ROLE or host:NAME"
        )),
    }
}

fn check_hosts(entry: &ScheduledFault, scope: &FaultScope, target: &Target, topology: &Topology) -> Result<(), String> {
    if entry.or_any_host && target.split_process_name().0 != Target::Leader {
        return Err(format!("or-any-host needs the target leader, not {target}"));
    }
    if !entry.hosts.is_empty() && !matches!(target, Target::One | Target::Minority | Target::Majority) {
        return Err(format!(
            "the key `hosts` needs the target one, minority or majority, not {target}"
        ));
    }
    for (n, host) in entry.hosts.iter().enumerate() {
        scope.check_host(topology, *host)?;
        if entry.hosts[..n].contains(host) {
            return Err(format!("hosts contains {host} twice"));
        }
    }
    if scope.has_one_target && entry.hosts.len() > 1 {
        return Err(format!(
            "{} of these hosts: the target must be a single host",
            scope.name()
        ));
    }
    match scope.needs_others && topology.peers().iter().all(|peer| entry.hosts.contains(peer)) {
        true => Err(format!(
            "{} of these hosts leaves no host on the other side",
            scope.name()
        )),
        false => Ok(()),
    }
}

/// Returns an error if `script` sets a parameter that belongs to a different kind of fault.
fn check_keys(script: &ScheduledFault) -> Result<(), String> {
    script.check_keys()?;
    for kind in FaultKind::families().filter(|kind| *kind != script.fault) {
        if let Some(key) = faults::of_kind(kind).used_key(script) {
            let own = script.fault.display_name();
            let other = kind.display_name();
            return Err(format!("{key} is not a key of a {own}, only of a {other}"));
        }
    }
    Ok(())
}
