//! Fits a scenario to a cluster.
use super::times::Times;
use super::{Scenario, ScenarioError, Shape};
use crate::timers::scale;
use rand::RngExt;
use splitbrain_core::fault::Target;
use splitbrain_core::plan::{Placement, Subject};
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::seed::Rng;
use splitbrain_core::sources::{Cadence, Sources};
use splitbrain_core::turns::DONE_LINE;
use splitbrain_core::witness::LockServer;
use splitbrain_core::writes::WriteFault;
use splitbrain_core::{FaultKind, Guarantee, Header, HostRole, HostSpec, Name, Nanos, Promise};
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use toml::{Table, Value};

const CANDIDATES: &str = "candidates";
const SERVERS: &str = "servers";
const MAIN_SERVER: &str = "server";
const SPARE_SERVER: &str = "spare-server";
const SPARE_SERVERS: &str = "spare-servers";
const OTHER_SERVERS: &str = "other-servers";
const EACH_PROCESS: &str = "process:*@leader";
/// Value of the key `when` for the start of a job.
const JOB: &str = "job";
/// Value of the key `when` for the moment at which all replicas have got through their starts.
const STARTED: &str = "started";
/// Start of a value of the key `step` for one of the [`FIRST_MESSAGES`] of a link.
const ANY_MESSAGE: &str = "message *";
const FIRST_MESSAGES: u32 = 8;
/// Value of the key `clocks` for the clocks with which the servers measure leases.
const LEASE_CLOCKS: &str = "of-leases";
/// Servers that keep times of the wall clock. Others may use the monotonic clock, which only a restart can set back.
const WALL_CLOCK_SERVERS: [&str; 6] = ["redis", "valkey", "postgres", "mysql", "mariadb", "mongodb"];
const SERVERS_WITHOUT_HTTP: [&str; 5] = ["redis", "postgres", "zookeeper", "mariadb", "mongodb"];
/// A system without a bound for the step-down would otherwise wait for its whole recovery time.
const MAX_NOTICE: Nanos = Nanos::secs(60);

/// Servers that run the same program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerRole {
    /// Name for the rows of the scorecard, for example that of a compose service.
    pub name: String,
    /// Hosts of the role.
    pub hosts: Vec<Name>,
}

/// What a scenario needs to know about a cluster.
#[derive(Clone, Debug)]
pub struct Stage {
    /// The failure timeout T.
    pub timeout: Nanos,
    /// The time N within which a leader should notice its loss.
    pub notice: Nanos,
    /// Hosts that can lead.
    pub candidates: Vec<Name>,
    /// The other hosts, except the storage.
    pub roles: Vec<ServerRole>,
    /// Whether the run learns which of its servers leads them.
    pub knows_main_server: bool,
    /// Processes or units of a candidate that a fault can target.
    pub processes: Vec<String>,
    /// Whether the runs skip the time in which they wait.
    pub skips_waits: bool,
    /// The time P between two turns.
    period: Option<Nanos>,
    hosts: Vec<HostSpec>,
    shapes: Vec<Shape>,
    /// Pattern of the line at the start of a job.
    job_line: Option<String>,
    /// The key `started`.
    started_line: Option<String>,
    /// Name or command of the servers, if the plan starts them.
    server_program: String,
    /// Whether the roles are kinds of built-in servers, which send nothing to each other.
    has_separate_roles: bool,
    /// Whether the plan names a lock server whose clients learn of a revocation.
    can_revoke: bool,
    /// What the plan lacks for each fault of a write.
    write_obstacles: Vec<(WriteFault, &'static str)>,
    /// The same for the faults of steps.
    step_obstacle: Option<&'static str>,
    /// Whether the replicas are programs of the user.
    is_observed: bool,
    /// Grace period of a termination that names none. Simulated hosts exit at once.
    grace: Option<Nanos>,
    /// A server that only receives the work of the replicas.
    receiver: Option<Name>,
}

impl Stage {
    /// Returns the durations that the times of a scenario can name.
    fn units(&self) -> BTreeMap<&'static str, Nanos> {
        let period = self.period.map(|period| ("P", period));
        [("T", self.timeout), ("N", self.notice)]
            .into_iter()
            .chain(period)
            .collect()
    }

    /// Describes the cluster of a run. `role_of` names the role of a server.
    pub fn new(header: &Header, role_of: impl Fn(Name) -> String) -> Stage {
        let has_clients = header.hosts.iter().any(|host| host.role == HostRole::Candidate);
        let mut candidates = Vec::new();
        let mut roles = Vec::<ServerRole>::new();
        for host in header.hosts.iter().filter(|host| host.role != HostRole::Storage) {
            let name = role_of(host.name);
            let hosts = vec![host.name];
            if host.role == HostRole::Candidate || (!has_clients && host.accepts_operations) {
                candidates.push(host.name);
            } else if let Some(role) = roles.iter_mut().find(|role| role.name == name) {
                role.hosts.push(host.name);
            } else {
                roles.push(ServerRole { name, hosts });
            }
        }
        let timeout = header.failure_timeout();
        let step_down = header.guarantee_time_bound(Guarantee::StepDown);
        let plan = &header.plan;
        let deploy = &plan.deploy;
        let sources = Sources::of(plan);
        // The recipes of ZooKeeper do not watch their own nodes.
        let server = deploy.witness.as_ref().and_then(|keys| keys.server);
        let can_revoke =
            server.is_some_and(|server| server != LockServer::ZooKeeper) && plan.obstacle_to_revoking().is_none();
        // Built-in servers are voters if they promise to store their terms.
        let stores_terms = |promise: &Promise| promise.guarantee == Guarantee::DurableEpochs;
        let has_voters = match plan.has_members() {
            true => deploy.quorum != Some(false),
            false => !has_clients && header.promises.iter().any(stores_terms),
        };
        let shapes = [
            (Shape::Jobs, sources.job.and(sources.start()).is_some()),
            (Shape::Starts, sources.cadence == Cadence::Once),
            (Shape::Periods, deploy.period.is_some()),
            (Shape::Schedules, sources.cadence == Cadence::Ticks),
            (Shape::Keys, sources.has_keys || sources.holders > 1),
            (Shape::Controllers, deploy.first_server("kubernetes").is_some()),
            (Shape::Members, plan.has_members()),
            (Shape::Voters, has_voters && candidates.len() >= 3),
            (Shape::Clients, deploy.has_clients()),
            (Shape::Writes, !deploy.write_patterns().is_empty()),
        ];
        let has_separate_roles = !deploy.server_kinds().is_empty();
        let built_in = if has_separate_roles {
            None
        } else {
            deploy.server_system.clone()
        };
        let command = deploy.server.as_ref().map(|server| server.command.clone());
        Stage {
            shapes: shapes
                .into_iter()
                .filter_map(|(shape, has)| has.then_some(shape))
                .collect(),
            job_line: deploy.judged_signal().and_then(|signal| signal.job.clone()),
            started_line: deploy.judged_signal().and_then(|signal| signal.started.clone()),
            server_program: built_in.or(command).unwrap_or_default(),
            has_separate_roles,
            can_revoke,
            write_obstacles: WriteFault::ALL
                .into_iter()
                .filter_map(|fault| Some((fault, plan.obstacle_to(fault)?)))
                .collect(),
            step_obstacle: plan.obstacle_to_steps(),
            is_observed: plan.subject() == Subject::ObservedProgram,
            grace: (plan.placement() != Placement::Simulator).then(|| deploy.grace_period()),
            receiver: plan.receiver(&header.hosts),
            timeout,
            notice: (timeout + Nanos::secs(1)).max(step_down.unwrap_or_default().min(MAX_NOTICE)),
            candidates,
            roles,
            knows_main_server: false,
            processes: Vec::new(),
            skips_waits: plan.skips_waits(),
            period: deploy.period,
            hosts: header.hosts.clone(),
        }
    }

    pub(crate) fn example() -> Stage {
        let hosts = |prefix| {
            (1..=3)
                .map(|n| Name::from_prefix_and_number(prefix, n))
                .collect::<Vec<_>>()
        };
        let role = |name: &'static str| ServerRole {
            name: name.into(),
            hosts: hosts(name),
        };
        let spec = |name| HostSpec {
            name,
            role: HostRole::Candidate,
            accepts_operations: true,
        };
        Stage {
            timeout: Nanos::secs(2),
            notice: Nanos::secs(3),
            candidates: hosts("c"),
            roles: vec![role("db"), role("proxy")],
            knows_main_server: false,
            processes: vec!["agent".into(), "db".into()],
            skips_waits: false,
            period: Some(Nanos::secs(20)),
            hosts: hosts("c").into_iter().map(spec).collect(),
            shapes: vec![
                Shape::Jobs,
                Shape::Keys,
                Shape::Clients,
                Shape::Writes,
                Shape::Schedules,
                Shape::Starts,
                Shape::Periods,
                Shape::Controllers,
                Shape::Members,
                Shape::Voters,
            ],
            job_line: Some("job".into()),
            started_line: None,
            server_program: String::new(),
            has_separate_roles: false,
            can_revoke: false,
            write_obstacles: Vec::new(),
            step_obstacle: None,
            is_observed: true,
            grace: None,
            receiver: None,
        }
    }

    /// Returns `true` if the targets `raft-leader` and `follower` tell the servers apart.
    fn follows_main_server(&self) -> bool {
        self.knows_main_server && self.roles.len() == 1
    }

    /// Makes a script entry affect exactly these hosts.
    fn aim(&self, entry: &mut Table, hosts: &[Name]) {
        let has_hosts = |role: &HostRole| {
            let of_role = self.hosts.iter().filter(|host| host.role == *role);
            of_role.map(|host| &host.name).eq(hosts)
        };
        let target = match (HostRole::ALL.into_iter().find(has_hosts), hosts) {
            (Some(role), _) => Target::Role(role),
            (None, &[host]) => Target::Host(host),
            (None, _) => {
                entry.insert(
                    "hosts".into(),
                    hosts.iter().map(Name::as_str).collect::<Vec<_>>().into(),
                );
                Target::One
            }
        };
        entry.insert("target".into(), target.to_string().into());
    }
}

/// A scenario for one role of servers, one pair of roles, or one process. The scorecard has one row for each case.
#[derive(Clone, Debug)]
pub struct Case {
    /// Name of the scenario, followed by `/` and the choice if there are several.
    pub name: String,
    /// The scenario.
    pub scenario: Scenario,
    /// Whether the case would not get its tick or its fresh data in a run with other cases.
    pub needs_own_run: bool,
    servers: Option<String>,
    other_servers: Option<String>,
    process: Option<String>,
}

/// Splits `a<>b` into `a`, `<>` and `b`.
fn split_link(link: &str) -> Option<[&str; 3]> {
    let start = link.find(['<', '>'])?;
    let end = link.rfind(['<', '>'])? + 1;
    Some([link[..start].trim(), &link[start..end], link[end..].trim()])
}

fn links(entry: &Table) -> impl Iterator<Item = &str> {
    let list = entry.get("cut").and_then(Value::as_array);
    list.into_iter().flatten().filter_map(Value::as_str)
}

impl Scenario {
    fn uses(&self, word: &str) -> bool {
        self.script.iter().any(|entry| {
            let mut ends = links(entry).filter_map(split_link).flatten();
            entry.get("target").and_then(Value::as_str) == Some(word) || ends.any(|end| end == word)
        })
    }

    fn has_steps(&self) -> bool {
        self.trials.is_some() || self.script.iter().any(|entry| entry.contains_key("step"))
    }

    fn is_about_servers(&self) -> bool {
        let words = [SERVERS, MAIN_SERVER, SPARE_SERVER, SPARE_SERVERS];
        self.needs_servers || self.of_lock_server || words.iter().any(|word| self.uses(word))
    }

    fn only_parts_servers(&self) -> bool {
        let is_between_servers =
            |link: &str| split_link(link).is_some_and(|ends| ends.contains(&SERVERS) && ends.contains(&OTHER_SERVERS));
        self.script
            .iter()
            .all(|entry| entry.contains_key("cut") && links(entry).all(is_between_servers))
    }

    /// Returns `true` if the script has this fault.
    pub fn injects(&self, fault: WriteFault) -> bool {
        self.script
            .iter()
            .any(|entry| entry.get("fault").and_then(Value::as_str) == Some(fault.name()))
    }

    /// Returns `true` if the scenario is only for another kind of system.
    pub fn is_foreign(&self, stage: &Stage) -> bool {
        let acts_in_start = self.only_for == Some(Shape::Starts) || self.is_fault_free() || self.has_steps();
        self.only_for.is_some_and(|shape| !stage.shapes.contains(&shape))
            || (self.has_steps() && !stage.is_observed)
            || (self.trials.is_some() && stage.shapes.contains(&Shape::Members))
            || (stage.shapes.contains(&Shape::Members) && stage.roles.is_empty() && self.is_about_servers())
            || (stage.shapes.contains(&Shape::Starts) && !acts_in_start)
    }

    /// Returns `true` if the scenario injects a fault.
    pub fn has_faults(&self) -> bool {
        !self.script.is_empty()
    }

    /// Returns `true` if nothing unusual happens in the scenario.
    pub fn is_fault_free(&self) -> bool {
        !self.has_faults() && self.time_change.is_none() && self.trials.is_none()
    }

    /// Returns the cases of this scenario in a cluster.
    ///
    /// # Errors
    /// Returns [`ScenarioError::Needs`] if there is none.
    pub fn cases(&self, stage: &Stage) -> Result<Vec<Case>, ScenarioError> {
        if stage.can_revoke && !self.with_witness.is_empty() {
            return self.for_witness().cases(stage);
        } else if let Some(shape) = self.only_for.filter(|shape| !stage.shapes.contains(shape)) {
            return Err(ScenarioError::Needs(match shape {
                Shape::Jobs => "the key job in the table observe",
                Shape::Schedules => "the key schedule in [deploy]",
                Shape::Starts => "shape = \"once\" in [deploy]",
                Shape::Periods => "the key period in [deploy]",
                Shape::Controllers => "the servers kubernetes",
                Shape::Members => "members that elect among themselves",
                Shape::Voters => "members that elect with a majority",
                Shape::Keys => "keys or several holders",
                Shape::Clients => "the table [deploy.client]",
                Shape::Writes => "the key writes in the table observe",
            }));
        } else if let Some((_, lack)) = stage.write_obstacles.iter().find(|(fault, _)| self.injects(*fault)) {
            return Err(ScenarioError::Needs(lack));
        } else if let Some(lack) = stage.step_obstacle
            && self.has_steps()
        {
            return Err(ScenarioError::Needs(lack));
        } else if self.has_steps() && stage.skips_waits {
            return Err(ScenarioError::Needs(
                "leaders or steady jobs, because a hold cannot be skipped",
            ));
        } else if self.trials.is_some() && stage.shapes.contains(&Shape::Members) {
            return Err(ScenarioError::Needs("a lock server; members have message-goes-astray"));
        } else if self.trials.is_some() {
            return Ok(Vec::new());
        }
        if stage.skips_waits && self.script.iter().any(|entry| entry.contains_key("packets")) {
            return Err(ScenarioError::Needs(
                "leaders or steady jobs, because the delay of a packet cannot be skipped",
            ));
        }
        let has_pairs = self.uses(OTHER_SERVERS);
        let stays_in_role = stage.has_separate_roles && self.only_parts_servers();
        let has_main = [MAIN_SERVER, SPARE_SERVER, SPARE_SERVERS]
            .iter()
            .any(|word| self.uses(word));
        let mut roles = vec![(None, None)];
        if has_pairs || has_main || self.uses(SERVERS) {
            roles.clear();
            for (index, role) in stage.roles.iter().enumerate() {
                let is_replicated = role.hosts.len() > 1;
                let others = stage.roles[index + usize::from(!is_replicated)..].iter();
                let others = others.filter(|other| !stays_in_role || *other == role);
                match has_pairs {
                    true => roles.extend(others.map(|other| (Some(role), Some(other)))),
                    false => roles.extend((is_replicated || !has_main).then_some((Some(role), None))),
                }
            }
        }
        let processes = match self.uses(EACH_PROCESS) {
            true if stage.processes.len() < 2 => return Err(ScenarioError::Needs("a leader with several processes")),
            true => stage.processes.iter().map(Some).collect::<Vec<_>>(),
            false => vec![None],
        };
        if stage.roles.is_empty() && (self.needs_servers || roles.is_empty()) {
            return Err(ScenarioError::Needs("servers besides the hosts that can lead"));
        } else if roles.is_empty() {
            return Err(ScenarioError::Needs(if has_pairs && !stays_in_role {
                "two servers"
            } else {
                "replicated servers"
            }));
        }
        let places_tick = self.tick.is_some() || self.time_change.is_some();
        let needs_own_run = stage.shapes.contains(&Shape::Starts)
            || (stage.shapes.contains(&Shape::Schedules) && (places_tick || !stage.skips_waits));
        let mut cases = Vec::new();
        for (first, second) in &roles {
            let [servers, other_servers] = [first, second].map(|role| role.map(|role| role.name.clone()));
            for process in &processes {
                let mut parts = vec![&self.name];
                if stage.roles.len() > 1 {
                    parts.extend(servers.iter().chain(&other_servers));
                }
                parts.extend(*process);
                cases.push(Case {
                    name: parts
                        .iter()
                        .map(|part| part.to_lowercase())
                        .collect::<Vec<_>>()
                        .join("/"),
                    scenario: self.clone(),
                    needs_own_run,
                    servers: servers.clone(),
                    other_servers: other_servers.clone(),
                    process: process.cloned(),
                });
            }
        }
        Ok(cases)
    }
}

impl Case {
    /// Returns the receiver of the work, if this case takes it for a lock server.
    pub fn mistaken_receiver(&self, stage: &Stage) -> Option<Name> {
        let servers = self.hosts(SERVERS, stage).ok()??;
        stage
            .receiver
            .filter(|host| self.scenario.of_lock_server && servers == [*host])
    }

    /// Returns `true` if this case forges the HTTP answers of a lock server that has another protocol.
    pub fn lacks_http(&self, stage: &Stage) -> bool {
        let status = |entry: &Table| entry.get("connection")?.get("answer")?.as_str()?.parse::<u16>().ok();
        self.scenario.of_lock_server
            && self.scenario.script.iter().any(|entry| status(entry).is_some())
            && self
                .servers
                .iter()
                .chain([&stage.server_program])
                .any(|program| SERVERS_WITHOUT_HTTP.contains(&program.as_str()))
    }

    /// The failure timeout only bounds the timers of an election, so rounds try times of very different lengths.
    fn times(&self, stage: &Stage, rng: Option<&mut Rng>) -> Result<Times<'_>, ScenarioError> {
        Times::new(stage.units(), &self.scenario.times, rng, self.scenario.rounds.is_some())
    }

    /// Returns the scripts that the row of this case runs one after the other.
    ///
    /// # Errors
    /// Returns the errors of [`Case::usual_script`].
    pub fn rounds(&self, stage: &Stage, rng: &mut Rng) -> Result<Vec<Vec<ScheduledFault>>, ScenarioError> {
        match self.scenario.rounds {
            None => Ok(vec![self.usual_script(stage, rng)?]),
            Some(rounds) => (0..rounds.get()).map(|_| self.varied_script(stage, rng)).collect(),
        }
    }

    /// Returns the faults with their usual times, in episodes. `rng` draws only the wait before the first fault.
    ///
    /// # Errors
    /// Returns an error if the file is invalid, or if `stage` lacks a role of this case.
    pub fn usual_script(&self, stage: &Stage, rng: &mut Rng) -> Result<Vec<ScheduledFault>, ScenarioError> {
        let times = self.times(stage, None)?;
        self.script(stage, &times, rng)
    }

    /// Returns the duration of a scenario without a script.
    pub fn time_without_faults(&self, stage: &Stage) -> Result<Option<Nanos>, ScenarioError> {
        let times = self.times(stage, None)?;
        self.scenario
            .lasting
            .as_ref()
            .map(|time| times.evaluate(time))
            .transpose()
    }

    /// Returns the time from the first fault to the tick, if the scenario states it.
    pub fn time_to_tick(&self, stage: &Stage) -> Result<Option<Nanos>, ScenarioError> {
        let times = self.times(stage, None)?;
        self.scenario.tick.as_ref().map(|time| times.evaluate(time)).transpose()
    }

    /// Like [`Case::usual_script`], with times that are drawn from their ranges.
    ///
    /// # Errors
    /// Returns the errors of [`Case::usual_script`].
    pub fn varied_script(&self, stage: &Stage, rng: &mut Rng) -> Result<Vec<ScheduledFault>, ScenarioError> {
        let times = self.times(stage, Some(rng))?;
        self.script(stage, &times, rng)
    }

    fn script(&self, stage: &Stage, times: &Times, rng: &mut Rng) -> Result<Vec<ScheduledFault>, ScenarioError> {
        // The leader needs time to work. The random part lets a fault meet each phase of its renewals.
        let wait = scale(stage.timeout, 0.3).min(Nanos::secs(2)) + scale(stage.timeout, rng.random_range(0.0..0.34));
        let wait = wait * u64::from(!stage.shapes.contains(&Shape::Starts));
        let fault = |(index, entry): (usize, &Table)| {
            let mut entry = entry.clone();
            times.apply(&mut entry)?;
            self.name_hosts(&mut entry, stage)?;
            self.name_events_and_clocks(&mut entry, stage)?;
            let invalid = |error| ScenarioError::Invalid(format!("script entry {}: {error}", index + 1));
            let mut fault = serde_json::to_value(entry)
                .and_then(ScheduledFault::from_json)
                .map_err(invalid)?;
            fault.at += wait;
            if let Some(rest) = fault.step.as_ref().and_then(|step| step.strip_prefix(ANY_MESSAGE)) {
                fault.step = Some(format!("message {}{rest}", rng.random_range(1..=FIRST_MESSAGES)));
            }
            if fault.fault == FaultKind::Terminate {
                fault.grace = fault.grace.or(stage.grace);
            }
            fault.episode.get_or_insert(NonZeroU32::MIN);
            Ok(fault)
        };
        // The target `follower` selects one server that has no such fault yet.
        let copies = |entry: &Table| match entry.get("target").and_then(Value::as_str) {
            Some(SPARE_SERVERS) if stage.follows_main_server() => stage.roles[0].hosts.len() - 1,
            _ => 1,
        };
        let entries = self.scenario.script.iter().enumerate();
        entries
            .flat_map(|entry| std::iter::repeat_n(entry, copies(entry.1)))
            .map(fault)
            .collect()
    }

    /// Returns the hosts for a word of a scenario, or `None` if it is a word of ordinary scripts.
    fn hosts<'a>(&self, word: &str, stage: &'a Stage) -> Result<Option<&'a [Name]>, ScenarioError> {
        let role = |name: &Option<String>| {
            let role = stage.roles.iter().find(|role| Some(&role.name) == name.as_ref());
            role.map(|role| &role.hosts[..])
                .ok_or(ScenarioError::Needs("its servers"))
        };
        let is_within_role = self.servers == self.other_servers;
        Ok(Some(match word {
            CANDIDATES => &stage.candidates,
            MAIN_SERVER => &role(&self.servers)?[..1],
            SERVERS if is_within_role => &role(&self.servers)?[..1],
            SERVERS => role(&self.servers)?,
            OTHER_SERVERS if is_within_role => role(&self.servers)?
                .get(1..2)
                .ok_or(ScenarioError::Needs("two servers"))?,
            SPARE_SERVER | SPARE_SERVERS => match &role(&self.servers)?[1..] {
                [] => return Err(ScenarioError::Needs("replicated servers")),
                spares if word == SPARE_SERVER => &spares[..1],
                spares => spares,
            },
            OTHER_SERVERS => role(&self.other_servers)?,
            _ => return Ok(None),
        }))
    }

    fn name_events_and_clocks(&self, entry: &mut Table, stage: &Stage) -> Result<(), ScenarioError> {
        if let Some(when) = entry.get_mut("when").filter(|when| when.as_str() == Some(JOB)) {
            let line = stage.job_line.as_ref();
            *when = format!(
                "log:{}",
                line.ok_or(ScenarioError::Needs("the key job in the table observe"))?
            )
            .into();
        }
        if entry.get("when").and_then(Value::as_str) == Some(STARTED) {
            let own = stage.started_line.iter().map(|line| format!("|{line}"));
            entry.insert(
                "when".into(),
                format!("log:{DONE_LINE}{}", own.collect::<String>()).into(),
            );
            entry.insert("nth".into(), (stage.candidates.len() as i64).into());
        }
        let clocks = entry.get_mut("clock").and_then(|clock| clock.get_mut("clocks"));
        if let Some(clocks) = clocks.filter(|clocks| clocks.as_str() == Some(LEASE_CLOCKS)) {
            let names = format!(
                "{} {}",
                stage.server_program,
                self.servers.as_deref().unwrap_or_default()
            );
            let has_wall_clock = WALL_CLOCK_SERVERS
                .iter()
                .any(|name| names.to_lowercase().contains(name));
            *clocks = if has_wall_clock { "realtime" } else { "both" }.into();
        }
        Ok(())
    }

    fn name_hosts(&self, entry: &mut Table, stage: &Stage) -> Result<(), ScenarioError> {
        let word = entry.get("target").and_then(Value::as_str).unwrap_or_default();
        if word == EACH_PROCESS
            && let Some(process) = self.process.as_ref()
        {
            entry.insert("target".into(), format!("process:{process}@leader").into());
        } else if word == MAIN_SERVER && stage.follows_main_server() {
            entry.insert("target".into(), Target::RaftLeader.to_string().into());
        } else if matches!(word, SPARE_SERVER | SPARE_SERVERS) && stage.follows_main_server() {
            entry.insert("target".into(), Target::Follower.to_string().into());
        } else if let Some(hosts) = self.hosts(word, stage)? {
            stage.aim(entry, hosts);
        }
        if let Some(Value::Table(connection)) = entry.get_mut("connection")
            && let Some(receiver) = stage.receiver
            && self.scenario.of_lock_server
            && let servers = stage.roles.iter().flat_map(|role| &role.hosts)
            && let [server] = servers.filter(|host| **host != receiver).collect::<Vec<_>>()[..]
        {
            connection.entry("peer").or_insert(server.as_str().into());
        }
        let mut cut = Vec::new();
        for link in links(entry) {
            let [left, arrow, right] = split_link(link).unwrap_or([link, "", ""]);
            let names = |word| {
                let hosts = self.hosts(word, stage)?;
                Ok(hosts.map_or(vec![word], |hosts| hosts.iter().map(Name::as_str).collect()))
            };
            let left = names(left)?;
            let right = names(right)?;
            cut.extend(
                left.iter()
                    .flat_map(|a| right.iter().map(move |b| format!("{a}{arrow}{b}"))),
            );
        }
        if !cut.is_empty() {
            entry.insert("cut".into(), cut.into());
        }
        Ok(())
    }
}
