//! Derives the plan of the discovery run, and the plan of its result, from the draft of the user.
use super::{Discovery, outside};
use splitbrain_core::deploy::{Client, Deploy, DeployedProgram, Observe};
use splitbrain_core::turns::WorkShape;
use splitbrain_core::{Nanos, Plan};
use splitbrain_systems::definitions::observer::staying_after;
use std::num::NonZeroU32;

/// The setup phase ends after 30 s, unless the recovery time is longer than that.
const SLOW_START: Nanos = Nanos::secs(15);
const SLOW_RECOVERY: Nanos = Nanos::secs(31);

/// Returns `true` if the draft describes candidates beside its servers.
fn has_candidates(draft: &Plan) -> bool {
    let candidate = &draft.deploy.candidate;
    !candidate.command.is_empty() || !candidate.units.is_empty() || draft.compose.candidates.is_some()
}

/// Returns the program of the role that elects. `are_all_alike` is set for containers without a list of candidates.
fn elector(deploy: &mut Deploy, is_server: bool, are_all_alike: bool) -> &mut DeployedProgram {
    // The commands of the draft then belong to whichever containers elect.
    if are_all_alike && is_server {
        let candidate = &mut deploy.candidate;
        let server = deploy.server.get_or_insert_default();
        server.setup = server.setup.take().or(candidate.setup.take());
        server.ready = server.ready.take().or(candidate.ready.take());
        server.env.append(&mut candidate.env);
        candidate.observe = None;
    }
    match is_server {
        true => deploy.server.get_or_insert_default(),
        false => &mut deploy.candidate,
    }
}

/// Returns the table `[deploy]` of the draft without what an earlier discovery has added.
fn without_signal(draft: &Plan) -> Deploy {
    let mut deploy = draft.deploy.clone();
    for observe in deploy.programs_mut().flat_map(|program| &mut program.observe) {
        *observe = Observe {
            job: None,
            finished: None,
            key: None,
            guessed: false,
            probes: None,
            address: None,
            port: None,
            outlives: None,
            writes: None,
            begins: None,
            started: None,
            ..observe.clone()
        };
    }
    deploy.holders = None;
    deploy.client = None;
    deploy.host_ports.clear();
    deploy
}

/// Returns what the draft says about the signal.
pub(super) fn drafted(draft: &Plan) -> Observe {
    let own = draft.deploy.judged_signal().cloned().unwrap_or_default();
    Observe {
        survey: false,
        probes: None,
        ..own
    }
}

/// Returns the shape of the draft. A program that works on request takes turns.
pub(super) fn drafted_shape(draft: &Plan) -> Option<WorkShape> {
    let deploy = &draft.deploy;
    deploy.shape.or(deploy.load.as_ref().map(|_| WorkShape::Turns))
}

/// Returns the keys of the draft, and those of `found` about which the draft says nothing.
fn completed(drafted: Observe, mut found: Observe) -> Observe {
    if drafted.is_sampled() {
        found.elected = None;
        found.deposed = None;
        found.delay = None;
        found.idle = None;
    }
    if drafted.is_sampled() || drafted.elected.is_some() {
        found.url = None;
        found.post = None;
        found.command = None;
        found.address = None;
        found.leader = None;
        found.epoch = None;
        found.interval = None;
        found.key = None;
        found.guessed &= drafted.elected.is_some() && drafted.deposed.is_none();
    }
    if drafted.work.is_some() || drafted.job.is_some() || drafted.writes.is_some() {
        found.work = None;
        found.job = None;
        found.writes = None;
        found.finished.take_if(|_| drafted.job.is_none());
    }
    // This key says that the work is the only source.
    if drafted.idle.is_some() {
        found = Observe {
            work: found.work,
            writes: found.writes,
            ..Observe::default()
        };
    }
    let tables =
        [found, drafted].map(|observe| toml::Table::try_from(observe).expect("serialization to TOML cannot fail"));
    let keys: toml::Table = tables.into_iter().flatten().collect();
    keys.try_into().expect("both tables have this type")
}

/// Returns the plan of a run that records all that the program shows.
pub(super) fn for_discovery(draft: &Plan) -> Plan {
    let mut deploy = without_signal(draft);
    let are_all_alike = draft.placement().has_containers_of_user() && draft.compose.candidates.is_none();
    elector(&mut deploy, !has_candidates(draft), are_all_alike).observe = Some(Observe {
        survey: true,
        log: drafted(draft).log,
        probes: draft
            .deploy
            .programs()
            .find_map(|program| program.observe.as_ref()?.probes.clone()),
        ..Observe::default()
    });
    deploy.effects = None;
    deploy.workload = None;
    deploy.keys = None;
    deploy.quorum = None;
    if deploy.shape.take() == Some(WorkShape::Once) {
        deploy.candidate.command = staying_after(&deploy.candidate.command);
    }
    deploy.period = None;
    deploy.invariants.clear();
    deploy.promises.clear();
    deploy.outside = outside::for_discovery(draft);
    draft.with(|plan| plan.set_deploy(deploy))
}

impl Discovery {
    /// Returns `draft` with the signal, and with what follows from the failovers.
    pub(super) fn plan(&self, draft: &Plan) -> Plan {
        let mut plan = draft.clone();
        let mut deploy = without_signal(draft);
        deploy.outside = outside::of_plan(draft, &self.outside);
        plan.compose.candidates = plan.compose.candidates.take().or(self.candidates.clone());
        deploy.failure_timeout = deploy.failure_timeout.or(self.failure_timeout());
        let timeout = deploy.failure_timeout;
        let are_all_alike = draft.placement().has_containers_of_user() && plan.compose.candidates.is_none();
        let program = elector(&mut deploy, self.is_server, are_all_alike);
        program.observe = None;
        if let Some(signal) = self.signal() {
            let mut observe = signal.observe.clone();
            let is_contradicted = self.finding.repeats_election || signal.works_after_step_down;
            observe.guessed = observe.elected.is_some() && !signal.has_keys() && !is_contradicted;
            // For writes, the default is at least the failure timeout.
            if observe.writes.is_some() && signal.way.is_none() && observe.idle <= timeout {
                observe.idle = None;
            }
            program.observe = signal.client.is_none().then_some(observe);
            deploy.holders =
                NonZeroU32::new(signal.holders as u32).filter(|holders| holders.get() > 1 && signal.client.is_none());
            deploy.host_ports.clone_from(&signal.ports);
            deploy.shape = deploy.shape.or(signal.way.as_ref().map(|way| way.shape));
            deploy.period = deploy.period.or(signal.way.as_ref().and_then(|way| way.period));
            deploy.client = self.client_url().map(|url| {
                let mut client = Client::default();
                client.await_servers = url.contains("{name}").then_some(true);
                client.url = url;
                client
            });
        }
        if drafted(draft) != Observe::default() {
            let observe = &mut elector(&mut deploy, self.is_server, are_all_alike).observe;
            *observe = Some(completed(drafted(draft), observe.take().unwrap_or_default()));
        }
        deploy.holders = draft.deploy.holders.or(deploy.holders);
        deploy.client = draft.deploy.client.clone().or(deploy.client);
        deploy.host_ports.extend(draft.deploy.host_ports.clone());
        if let Some(server) = self.finding.revoking {
            deploy.witness.get_or_insert_default().server.get_or_insert(server);
        }

        if self.finding.start > SLOW_START {
            let failover = deploy.failure_timeout.unwrap_or_default() * 2 + Nanos::secs(5);
            let failover = failover + deploy.period.unwrap_or_default() * 3;
            let time = (self.finding.start * 2).max(SLOW_RECOVERY).max(failover);
            let seconds = time.0.div_ceil(Nanos::secs(1).0);
            _ = plan.options.entry("recovery".into()).or_insert(format!("{seconds}s"));
        }
        plan.set_deploy(deploy);
        // Only the user may allow a leader on each side. To `init`, that looks like a split brain.
        if self.has_quorum == Some(true) && plan.has_members() {
            plan.deploy.quorum.get_or_insert(true);
        }
        plan
    }

    /// Returns the address of a database for its clients. Applications use a proxy if there is one.
    pub(super) fn client_url(&self) -> Option<String> {
        let url = self.signal()?.client.clone()?;
        let Some(((before, after), proxy)) = url.split_once("{name}:").zip(self.finding.proxy.as_ref()) else {
            return Some(url);
        };
        Some(format!(
            "{before}{proxy}{}",
            after.find('/').map_or("", |path| &after[path..])
        ))
    }
}
