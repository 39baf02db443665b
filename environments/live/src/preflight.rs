//! Checks the programs and ports of all hosts before a run starts.
//!
//! **Problem.** If a program is missing or a port is blocked, the first election times out with no hint of the cause.
//!
//! **Mechanism.** Each host runs `splitbrain preflight` ([`serve_preflight_requests`]). This process has the same
//! permissions and sees the same files as the tested system. In the first step, the process looks for the required
//! programs and listens on the required ports. In the second step, it connects to the other hosts. Requests and replies
//! are JSON lines.
//!
//! Caveat: if a program's version query times out, the program passes the check with an unknown version.
use crate::Lines;
use crate::endpoints::Endpoint;
use serde::{Deserialize, Serialize};
use splitbrain_core::Name;
use splitbrain_core::system::{ProgramRequirement, Requirements, Stdio};
use splitbrain_host::backend::{HostBackend, LaunchRequest, PREFLIGHT_INCARNATION};
use splitbrain_host::linux::threads::{map_concurrently, spawn_named};
use splitbrain_host::program_versions::find_program_with_version;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

/// Hidden subcommand of the splitbrain program that calls [`serve_preflight_requests`].
pub const SUBCOMMAND: &str = "preflight";
/// Timeout of a connection attempt. TCP sends at least three SYN packets in this time.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// Result of the checks.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct PreflightReport {
    /// Unmet requirements, each with advice on how to fix the problem.
    pub problems: Vec<String>,
    /// Maps each program name to the versions that are installed on the hosts.
    pub versions: BTreeMap<String, BTreeSet<String>>,
}

#[derive(Serialize, Deserialize)]
enum Request {
    /// Find these programs, and listen on these addresses.
    Prepare(Vec<ProgramRequirement>, BTreeSet<SocketAddr>),
    Connect(Vec<(Name, SocketAddr)>),
    /// Resolve these names, and connect to their ports.
    Reach(BTreeSet<Endpoint>),
    /// Release all ports.
    Close,
}

/// Checks `requirements` on the hosts. Fails if a host cannot run the checks.
pub fn check(backend: &dyn HostBackend, requirements: &Requirements) -> Result<PreflightReport, String> {
    let Requirements { programs, connections } = requirements;
    let address = |host: Name, port: u16| SocketAddr::new(backend.cluster_layout().host_locations[&host].ip, port);
    let mut hosts: BTreeSet<Name> = programs.iter().map(|(host, _)| *host).collect();
    hosts.extend(connections.iter().flat_map(|(link, _)| [link.src, link.dst]));
    let mut processes = hosts
        .into_iter()
        .map(|host| Process::start(backend, host))
        .collect::<Result<Vec<_>, _>>()?;

    let mut findings = request_all(backend, &mut processes, |host| {
        let programs = programs
            .iter()
            .filter(|(at, _)| *at == host)
            .map(|(_, program)| program.clone());
        let incoming = connections.iter().filter(|(link, _)| link.dst == host);
        Request::Prepare(
            programs.collect(),
            incoming.map(|(_, port)| address(host, *port)).collect(),
        )
    })?;
    let connected = request_all(backend, &mut processes, |host| {
        let outgoing = connections.iter().filter(|(link, _)| link.src == host);
        Request::Connect(
            outgoing
                .map(|(link, port)| (link.dst, address(link.dst, *port)))
                .collect(),
        )
    })?;
    findings.problems.extend(connected.problems);
    request_all(backend, &mut processes, |_| Request::Close)?;
    Ok(findings)
}

/// Tries the endpoints of each host from that host. Returns the problems, or none if a host cannot run the check.
pub(crate) fn unreachable(backend: &dyn HostBackend, endpoints: &BTreeMap<Name, BTreeSet<Endpoint>>) -> Vec<String> {
    let processes = endpoints.keys().filter_map(|host| Process::start(backend, *host).ok());
    let request = |host| Request::Reach(endpoints[&host].clone());
    request_all(backend, &mut processes.collect::<Vec<_>>(), request).map_or(Vec::new(), |report| report.problems)
}

/// Answers the requests on standard input until the input ends.
pub fn serve_preflight_requests() -> io::Result<()> {
    let mut listeners = Vec::new();
    for line in io::stdin().lines() {
        let mut findings = PreflightReport::default();
        match serde_json::from_str(&line?)? {
            Request::Prepare(programs, addresses) => {
                programs
                    .iter()
                    .for_each(|program| check_program(program, &mut findings));
                for address in addresses {
                    match TcpListener::bind(address) {
                        Ok(listener) => listeners.push(listener),
                        Err(e) => findings.problems.push(format!(
                            "cannot listen on {address} ({e}): stop the program that uses this port"
                        )),
                    }
                }
            }
            Request::Connect(targets) => {
                let errors = map_concurrently(&targets, |(host, address)| {
                    let error = TcpStream::connect_timeout(address, CONNECT_TIMEOUT).err()?;
                    let port = address.port();
                    Some(format!(
                        "cannot reach {host}:{port} ({address}, {error}): check the firewalls and --network"
                    ))
                });
                findings.problems.extend(errors.into_iter().flatten());
            }
            Request::Reach(endpoints) => {
                let problems = map_concurrently(&endpoints.into_iter().collect::<Vec<_>>(), Endpoint::problem);
                findings.problems.extend(problems.into_iter().flatten());
            }
            Request::Close => listeners.clear(),
        }
        writeln!(io::stdout(), "{}", serde_json::to_string(&findings)?)?;
    }
    Ok(())
}

fn check_program(program: &ProgramRequirement, findings: &mut PreflightReport) {
    let ProgramRequirement {
        name,
        path,
        remedy,
        min_version: (major, minor),
        ..
    } = program;
    let Some(installed) = find_program_with_version(path, &program.version_args) else {
        return findings.problems.push(format!("has no {path}: {remedy}"));
    };
    let version = match (installed.version, installed.first_line) {
        (Some(version), _) => version,
        (None, Some(line)) => {
            return findings.problems.push(format!(
                "has no working {name}: {path} prints '{line:.200}' instead of a version: {remedy}"
            ));
        }
        (None, None) => return,
    };
    let mut numbers = version.split('.').map_while(|number| number.parse().ok());
    if numbers
        .next()
        .zip(numbers.next())
        .is_some_and(|found| found < program.min_version)
    {
        findings.problems.push(format!(
            "has {name} {version}, but needs {major}.{minor} or later: {remedy}"
        ));
    }
    findings.versions.entry(name.clone()).or_default().insert(version);
}

/// The process `splitbrain preflight` on one host. The process exits when this value is dropped.
struct Process {
    host: Name,
    stdin: Box<dyn Write + Send>,
    replies: Receiver<PreflightReport>,
}

impl Process {
    fn start(backend: &dyn HostBackend, host: Name) -> Result<Process, String> {
        let layout = backend.cluster_layout();
        let launched = backend.launch(&LaunchRequest {
            host,
            process: SUBCOMMAND.to_string(),
            incarnation: PREFLIGHT_INCARNATION,
            argv: vec![layout.program.display().to_string(), SUBCOMMAND.to_string()],
            env: Vec::new(),
            dir: layout.host_locations[&host].dir.clone(),
            stdio: Stdio::Protocol,
        })?;
        let (stdin, stdout) = launched
            .pipes
            .expect("the process was started with pipes")
            .into_streams();
        let (sender, replies) = sync_channel(1);
        let read = move || {
            let mut lines = Lines::new(stdout);
            while let Some(Ok(line)) = lines.next_line() {
                if !serde_json::from_slice(line).is_ok_and(|reply| sender.send(reply).is_ok()) {
                    break;
                }
            }
        };
        spawn_named(SUBCOMMAND, read).map_err(|e| e.to_string())?;
        Ok(Process { host, stdin, replies })
    }
}

/// Sends one request to each process, and merges the replies.
fn request_all(
    backend: &dyn HostBackend,
    processes: &mut [Process],
    request: impl Fn(Name) -> Request,
) -> Result<PreflightReport, String> {
    for process in processes.iter_mut() {
        let line = serde_json::to_string(&request(process.host)).expect("plain data can be serialized");
        // After a write error, the reply is missing, which is reported below.
        let _ = writeln!(process.stdin, "{line}");
    }
    let mut all = PreflightReport::default();
    for Process { host, replies, .. } in processes {
        let reply = replies.recv_timeout(REPLY_TIMEOUT).map_err(|_| {
            let tail = backend
                .logs()
                .log_for_process(*host, SUBCOMMAND)
                .ok()
                .and_then(|log| log.tail(0));
            format!(
                "failed to check {host}: {}",
                tail.map_or("no valid reply".into(), |tail| tail.to_string())
            )
        })?;
        all.problems
            .extend(reply.problems.iter().map(|problem| format!("{host} {problem}")));
        for (name, versions) in reply.versions {
            all.versions.entry(name).or_default().extend(versions);
        }
    }
    Ok(all)
}
