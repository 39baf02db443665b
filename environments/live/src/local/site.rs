//! Creates and controls the hosts of a local cluster.
use super::channel::{SandboxCommand, Setup};
use super::control::Sandbox;
use super::name_server::RESOLVER_SETTINGS;
use super::net;
use super::plain_path::HostsFolder;
use super::switch::pcap::CAPTURE_FILE_NAMES;
use anyhow::{Context, Result, ensure};
use splitbrain_core::FaultBypass;
use splitbrain_core::environment::WriteBack;
use splitbrain_core::environment::{ClockFaultScope, Isolation};
use splitbrain_core::system::{HostLocation, Stdio};
use splitbrain_core::{Action, ClusterLayout, FaultKind, HostSpec, Name, Proof};
use splitbrain_host::backend::{HostBackend, HostFile, LaunchRequest, LaunchResult, Pipes, ProcessExit};
use splitbrain_host::clock::pace::{PaceOrder, PaceReport};
use splitbrain_host::disk;
use splitbrain_host::executor::{HostCommand, Service};
use splitbrain_host::isolation::{Mount, ProcessIsolation, is_real_root_user};
use splitbrain_host::logs::{self, LogConfig, Logs};
use splitbrain_host::network::stand_in;
use splitbrain_host::network::tap;
use splitbrain_host::network::tap::FindingSink;
use splitbrain_host::processes::SpawnSpec;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::mpsc::Receiver;

const SHARED_CLOCK: &str = "local hosts share this machine's clock, which must not be changed: \
    use clock = \"process\" or \"auto\", or an environment of virtual machines";

/// Files in the hosts' folder that replace `/etc/hosts` and `/etc/resolv.conf`.
const NAMES_FILE: &str = ".names";
const RESOLVER_FILE: &str = ".resolver";

/// Settings of a local cluster.
#[derive(Clone, Debug)]
pub struct LocalConfig {
    /// Command line that starts a sandbox. The command must call [`super::sandbox::main`].
    pub program: Vec<String>,
    /// The run's directory. The directory is created if missing. The directory contains the files of each host
    /// (`hosts/NAME/`) and the logs (`logs/NAME-PROCESS.log` and `logs/sandbox.log`). If `pcap` is true, the directory
    /// also contains the [`CAPTURE_FILE_NAMES`].
    pub dir: PathBuf,
    /// Settings for the logs.
    pub logs: LogConfig,
    /// Hosts, in the order of their addresses.
    pub hosts: Vec<HostSpec>,
    /// Seed of the run. The random decisions of the switch depend on this seed.
    pub seed: u64,
    /// Whether to write the sent packets and the delivered packets to capture files.
    pub pcap: bool,
    /// Clock that a clock fault changes. [`ClockFaultScope::Host`] is an error, because all local hosts share the clock
    /// of this machine.
    pub clock: ClockFaultScope,
    /// Whether processes keep their data on a FUSE file system that can inject disk faults ([`splitbrain_host::disk`]).
    pub use_fault_disks: bool,
    /// For testing the harness itself: a kind of fault whose injection is silently skipped. Tests set this field to
    /// check that the verification detects a missing fault.
    pub fault_bypass: Option<FaultBypass>,
    /// Time after which an unsynced write counts as written to disk, and so survives a power cut.
    pub write_back: WriteBack,
    /// Whether the processes are isolated from this machine.
    pub isolation: Isolation,
    /// Files and folders that isolated processes can use, in addition to the system folders and `program`.
    pub mounts: Vec<Mount>,
}

/// The hosts of a running local cluster. Hosts start without processes. Dropping this value shuts down the cluster.
pub struct LocalCluster {
    site: ClusterLayout,
    /// Path of the hosts' folders for this process. `site` has their paths inside the sandbox.
    hosts_folder: PathBuf,
    /// Further names of hosts.
    aliases: Vec<(String, Name)>,
    clock: ClockFaultScope,
    isolation: Isolation,
    layered_disks: bool,
    sandbox: Sandbox,
    /// Must be dropped after `sandbox`, so that output written during the sandbox's shutdown is still logged.
    logs: Logs,
}

impl LocalCluster {
    /// Creates the hosts. If user namespaces are forbidden, the error explains how to allow them.
    pub fn create(config: LocalConfig) -> Result<LocalCluster> {
        let names: Vec<Name> = config.hosts.iter().map(|host| host.name).collect();
        ensure!(
            names.len() <= net::MAX_HOSTS,
            "failed to create {} hosts: at most {} are supported",
            names.len(),
            net::MAX_HOSTS
        );
        let distinct: BTreeSet<&Name> = names.iter().collect();
        ensure!(
            distinct.len() == names.len(),
            "failed to create the hosts: duplicate name"
        );
        let logs = Logs::create(&config.dir, config.logs.clone())?;
        let dir = logs.run_dir();
        let hosts_folder = HostsFolder::new(dir.join("hosts"), config.isolation);
        let mut places = BTreeMap::new();
        for (n, name) in names.iter().enumerate() {
            let dir = hosts_folder.real.join(name.as_str());
            logs::make_dir(&dir)?;
            logs::make_dir(&disk::backing_dir(&dir, config.use_fault_disks))?;
            places.insert(
                *name,
                HostLocation {
                    ip: net::address(n).into(),
                    dir: hosts_folder.inside.join(name.as_str()),
                },
            );
        }
        let sandbox = Sandbox::start(&config.program, logs.get_or_create("sandbox")?.writer()?, logs.pump())?;
        let captures: &[&str] = if config.pcap { &CAPTURE_FILE_NAMES } else { &[] };
        let pcap = captures
            .iter()
            .map(|name| create(&dir.join(name)))
            .collect::<Result<Vec<_>>>()?;
        let program = config.program.first().map(PathBuf::from).unwrap_or_default();
        let program = std::path::absolute(&program).unwrap_or(program);
        let setup = Setup {
            hosts: names,
            seed: config.seed,
            fault_bypass: config.fault_bypass,
            write_back: config.write_back,
            hosts_folder: hosts_folder.clone(),
            isolation: process_isolation(&config, &program, dir, &host_names(dir, &places)?),
            started_by_root: is_real_root_user(),
        };
        let fds: Vec<_> = pcap.iter().map(AsRawFd::as_raw_fd).collect();
        sandbox
            .run_command(&SandboxCommand::Setup(setup), &fds)
            .map_err(|why| anyhow::anyhow!("failed to create the hosts: {why}"))?;
        Ok(LocalCluster {
            site: ClusterLayout {
                host_locations: places,
                program,
            },
            hosts_folder: hosts_folder.real,
            aliases: Vec::new(),
            logs,
            clock: config.clock,
            layered_disks: config.use_fault_disks,
            isolation: config.isolation,
            sandbox,
        })
    }

    /// Gives hosts further names. Must precede all other calls.
    pub fn add_aliases(&mut self, aliases: Vec<(String, Name)>) -> Result<()> {
        let file = self.hosts_folder.join(NAMES_FILE);
        // A machine without `/etc/hosts` has no copy of it.
        if let Ok(mut text) = std::fs::read_to_string(&file) {
            for (alias, host) in &aliases {
                text = text.replacen(&format!(" {host}\n"), &format!(" {host} {alias}\n"), 1);
            }
            std::fs::write(&file, text).with_context(|| format!("failed to write {}", file.display()))?;
        }
        self.aliases.extend(aliases);
        Ok(())
    }

    fn prepare(&self, kind: FaultKind) -> Result<(), String> {
        let hosts = self.site.host_locations.keys().copied().collect();
        self.sandbox
            .run_command(&SandboxCommand::Host(hosts, HostCommand::Prepare(kind)), &[])
            .map(drop)
    }

    /// Moves the names of the hosts from `/etc/hosts` to a name server. The sandbox has mounted the changed files.
    fn resolve_names_by_dns(&self) -> Result<(), String> {
        if self.isolation == Isolation::Off {
            return Err(
                "without isolation, local hosts have no name server of their own: use --isolation on".to_string(),
            );
        }
        self.sandbox
            .run_command(&SandboxCommand::StartNameServer(self.aliases.clone()), &[])?;
        let original = std::fs::read_to_string("/etc/hosts").unwrap_or_default();
        let write = |name, text: &str| std::fs::write(self.hosts_folder.join(name), text);
        let written = write(NAMES_FILE, &original).and_then(|()| write(RESOLVER_FILE, RESOLVER_SETTINGS));
        written.map_err(|e| format!("failed to write to {}: {e}", self.hosts_folder.display()))
    }

    fn streams(&self, launch: &LaunchRequest) -> Result<Streams, String> {
        let at = |error: io::Error| {
            format!(
                "failed to start {process} on {host}: {error}",
                process = launch.process,
                host = launch.host
            )
        };
        let log = self
            .logs
            .log_for_process(launch.host, &launch.process)
            .and_then(|log| log.writer())
            .map_err(|e| format!("{e:#}"))?;
        match launch.stdio {
            Stdio::Log => {
                let stdin = File::open("/dev/null").map_err(at)?;
                let stdout = log.try_clone().map_err(at)?;
                Ok(Streams {
                    theirs: [stdin.into(), stdout.into(), log.into()],
                    ours: None,
                })
            }
            Stdio::Protocol => {
                let (their_in, our_in) = io::pipe().map_err(at)?;
                let (our_out, their_out) = io::pipe().map_err(at)?;
                Ok(Streams {
                    theirs: [their_in.into(), their_out.into(), log.into()],
                    ours: Some(Pipes::Direct(our_in, our_out)),
                })
            }
        }
    }
}

struct Streams {
    /// File descriptors that become the child's stdin, stdout and stderr.
    theirs: [OwnedFd; 3],
    /// The harness's ends of the child's stdin and stdout pipes. `None` if the child does not exchange messages with
    /// the harness.
    ours: Option<Pipes>,
}

impl HostBackend for LocalCluster {
    fn cluster_layout(&self) -> &ClusterLayout {
        &self.site
    }

    fn logs(&self) -> &Logs {
        &self.logs
    }

    fn check_fault_support(&self, kind: FaultKind) -> Vec<String> {
        (match kind {
            FaultKind::Clock if self.clock == ClockFaultScope::Host => Some(SHARED_CLOCK.to_string()),
            FaultKind::Clock => self.sandbox.run_command(&SandboxCommand::CheckClockSupport, &[]).err(),
            FaultKind::Disk if self.layered_disks => disk::unavailable_reason(),
            FaultKind::Dns => self.prepare(kind).and_then(|()| self.resolve_names_by_dns()).err(),
            FaultKind::Connection | FaultKind::Cpu | FaultKind::Point => self.prepare(kind).err(),
            _ => None,
        })
        .into_iter()
        .collect()
    }

    fn write_file(&self, host: Name, file: &HostFile) -> Result<(), String> {
        let dir = disk::backing_dir(&self.hosts_folder.join(host.as_str()), self.layered_disks);
        file.write(&dir, false).map_err(|e| {
            format!(
                "failed to write {file} for {host} into {dir}: {e}",
                file = file.name,
                dir = dir.display()
            )
        })
    }

    fn launch(&self, launch: &LaunchRequest) -> Result<LaunchResult, String> {
        let Streams { theirs, ours } = self.streams(launch)?;
        let order = SandboxCommand::Spawn(SpawnSpec {
            host: launch.host,
            process: launch.process.clone(),
            incarnation: launch.incarnation,
            argv: launch.argv.clone(),
            env: environment(launch),
            dir: launch.dir.clone(),
            use_fault_disk: self.layered_disks,
        });
        let fds = theirs.each_ref().map(AsRawFd::as_raw_fd);
        let proof = self.sandbox.run_command(&order, &fds)?;
        Ok(LaunchResult { proof, pipes: ours })
    }

    fn execute_action(&self, action: &Action) -> Result<Vec<Proof>, String> {
        let fault = match action {
            Action::Verify { injection } => injection,
            Action::Clock { .. } if self.clock == ClockFaultScope::Host => return Err(SHARED_CLOCK.into()),
            other => other,
        };
        let command = match fault {
            Action::Block { .. } | Action::Unblock { .. } | Action::Shape { .. } => {
                SandboxCommand::Links(action.clone())
            }
            _ => SandboxCommand::Host(fault.hosts().to_vec(), HostCommand::of(action, &self.site)),
        };
        self.sandbox.run_command(&command, &[])
    }

    fn pace(&self, order: PaceOrder) -> Result<Vec<PaceReport>, String> {
        let hosts = self.site.host_locations.keys().copied().collect();
        let reply = self
            .sandbox
            .ask(&SandboxCommand::Serve(hosts, Service::Pace(order)), &[])?;
        Ok(reply.pace.into_iter().collect())
    }

    fn delays_in_run_time(&self) -> bool {
        true
    }

    fn start_tap(&self, host: Name, settings: &tap::Settings, sink: FindingSink) -> Result<(), String> {
        self.sandbox.set_sink(host, sink);
        let command = SandboxCommand::Serve(vec![host], Service::Tap(settings.clone()));
        self.sandbox.run_command(&command, &[]).map(drop)
    }

    fn start_stand_in(&self, host: Name, settings: &stand_in::Settings) -> Result<(), String> {
        // The hosts have no route to the resolver of the machine, so no rule would see their queries.
        let file = self.hosts_folder.join(RESOLVER_FILE);
        std::fs::write(&file, RESOLVER_SETTINGS).map_err(|e| format!("failed to write {}: {e}", file.display()))?;
        let command = SandboxCommand::Serve(vec![host], Service::StandIn(settings.clone()));
        self.sandbox.run_command(&command, &[]).map(drop)
    }

    fn process_exits(&self) -> Receiver<ProcessExit> {
        self.sandbox.take_exit_receiver()
    }

    fn shut_down(&self) {
        self.sandbox.shut_down();
    }

    fn failure_reason(&self) -> String {
        let why = self
            .logs
            .get_or_create("sandbox")
            .ok()
            .and_then(|log| log.tail(0))
            .map_or("the sandbox printed no error".into(), |tail| tail.to_string());
        format!("the sandbox ended unexpectedly: {why}")
    }
}

/// Writes copies of `/etc/hosts` and `/etc/resolv.conf`, and adds the hosts of the run to the first one. Returns the
/// mounts that replace the original files. A file that the machine lacks has no mount.
fn host_names(run_dir: &Path, places: &BTreeMap<Name, HostLocation>) -> Result<Vec<Mount>> {
    let own: String = places
        .iter()
        .map(|(name, place)| format!("{} {name}\n", place.ip))
        .collect();
    let mut mounts = Vec::new();
    for (path, copy, own) in [
        ("/etc/hosts", NAMES_FILE, own),
        ("/etc/resolv.conf", RESOLVER_FILE, String::new()),
    ] {
        let Ok(target) = Path::new(path).canonicalize() else {
            continue;
        };
        let source = run_dir.join("hosts").join(copy);
        let original = std::fs::read_to_string(&target);
        let written = std::fs::write(&source, own + &original.unwrap_or_default());
        written.with_context(|| format!("failed to write {}", source.display()))?;
        mounts.push(Mount {
            source,
            target,
            is_writable: false,
        });
    }
    Ok(mounts)
}

fn process_isolation(config: &LocalConfig, program: &Path, run_dir: &Path, names: &[Mount]) -> ProcessIsolation {
    match config.isolation {
        Isolation::Off => ProcessIsolation::None,
        Isolation::On => ProcessIsolation::Namespaces {
            mounts: [&[Mount::read_only(program)], names, &config.mounts[..]].concat(),
            run_dir: run_dir.to_path_buf(),
        },
    }
}

fn environment(launch: &LaunchRequest) -> Vec<(String, String)> {
    let path =
        std::env::var("PATH").unwrap_or_else(|_| "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin".into());
    let fixed = [
        ("PATH", path),
        ("HOME", launch.dir.to_string_lossy().into_owned()),
        ("LANG", "C.UTF-8".into()),
        ("TZ", "UTC".into()),
    ];
    let fixed = fixed.map(|(key, value)| (key.to_string(), value));
    fixed.into_iter().chain(launch.env.iter().cloned()).collect()
}

fn create(path: &Path) -> Result<File> {
    File::create(path).with_context(|| format!("failed to create {file}", file = path.display()))
}
