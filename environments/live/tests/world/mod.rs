//! Starts test candidates on any [`HostBackend`], and waits for their events.
pub mod toy;

use splitbrain_core::system::Stdio;
use splitbrain_core::{
    Action, Answer, HostRole, HostSpec, Link, Name, Nanos, Op, Outcome, ProcessSpec, Proof, UnsolicitedEvent, World,
    WorldEvent,
};
use splitbrain_host::backend::HostBackend;
use splitbrain_live::LiveWorld;

/// Maximum wait for an expected event.
const LONG: Nanos = Nanos::secs(30);

pub struct Rig {
    pub world: LiveWorld,
    /// Directory of the run. The directory is removed after the world has ended.
    _dir: tempfile::TempDir,
    /// Polled events that the test case has not read yet.
    pub seen: Vec<WorldEvent>,
    next: u64,
}

pub fn host(n: usize) -> Name {
    Name::from_prefix_and_number("n", n)
}

pub fn link(src: usize, dst: usize) -> Link {
    Link {
        src: host(src),
        dst: host(dst),
    }
}

pub fn own_program() -> String {
    std::env::current_exe()
        .expect("the path of this program")
        .to_str()
        .expect("a path in UTF-8")
        .to_string()
}

pub fn specs(hosts: usize) -> Vec<HostSpec> {
    let spec = |n| HostSpec {
        name: host(n),
        role: HostRole::Member,
        accepts_operations: true,
    };
    (1..=hosts).map(spec).collect()
}

/// Returns the specification of one test candidate per host.
pub fn toys(backend: &dyn HostBackend) -> Vec<ProcessSpec> {
    let site = backend.cluster_layout();
    let all: Vec<String> = site.host_locations.values().map(|place| place.ip.to_string()).collect();
    let toy = |(name, place): (&Name, &splitbrain_core::system::HostLocation)| {
        let mut argv = vec![
            site.program.display().to_string(),
            "toy".to_string(),
            place.ip.to_string(),
        ];
        argv.extend(all.clone());
        ProcessSpec {
            host: *name,
            name: "toy".into(),
            argv,
            env: Vec::new(),
            stdio: Stdio::Protocol,
            is_under_test: true,
        }
    };
    site.host_locations.iter().map(toy).collect()
}

impl Rig {
    /// Creates a test rig for a world with one test candidate per host. Waits until all candidates are ready.
    pub fn of(world: LiveWorld, dir: tempfile::TempDir) -> Rig {
        let hosts = world.cluster_layout().host_locations.len();
        let mut rig = Rig::bare(world, dir);
        for n in 1..=hosts {
            rig.ready(n);
        }
        rig
    }

    /// Creates a test rig for any world, without waiting for candidates.
    pub fn bare(world: LiveWorld, dir: tempfile::TempDir) -> Rig {
        Rig {
            world,
            _dir: dir,
            seen: Vec::new(),
            next: 0,
        }
    }

    /// Polls events until `wanted` returns a value for an event. All other events are stored in `seen`.
    pub fn until<T>(&mut self, what: &str, mut wanted: impl FnMut(&WorldEvent) -> Option<T>) -> T {
        if let Some(at) = self.seen.iter().position(|happening| wanted(happening).is_some()) {
            return wanted(&self.seen.remove(at)).expect("`wanted` has just accepted this event");
        }
        let deadline = self.world.now() + LONG;
        let mut last = Nanos::ZERO;
        while let Some((time, happening)) = self.world.poll(deadline) {
            assert!(time >= last, "the time decreased from {last} to {time}");
            last = time;
            if let Some(found) = wanted(&happening) {
                return found;
            }
            self.seen.push(happening);
        }
        panic!("timed out waiting for {what}; other events: {:?}", self.seen);
    }

    pub fn ready(&mut self, n: usize) {
        self.until(&format!("ready of {}", host(n)), |happening| match happening {
            WorldEvent::EventReported {
                host: at,
                what: UnsolicitedEvent::Ready,
            } => (*at == host(n)).then_some(()),
            _ => None,
        });
    }

    pub fn started(&mut self, n: usize, expected: u32) {
        self.until(
            &format!("incarnation {expected} of {}", host(n)),
            |happening| match happening {
                WorldEvent::Started { host: at, incarnation } => {
                    (*at == host(n) && *incarnation == expected).then_some(())
                }
                _ => None,
            },
        );
    }

    pub fn exited(&mut self, n: usize) -> String {
        self.until(&format!("an exit on {}", host(n)), |happening| match happening {
            WorldEvent::Exited { host: at, how, .. } => (*at == host(n)).then(|| how.clone()),
            _ => None,
        })
    }

    pub fn submit(&mut self, n: usize, op: Op) -> u64 {
        self.next += 1;
        self.world.submit_operation(self.next, host(n), op);
        self.next
    }

    pub fn ask(&mut self, n: usize, op: Op) -> Answer {
        let wanted = self.submit(n, op);
        let outcome = self.until(&format!("answer {wanted}"), |happening| match happening {
            WorldEvent::Completed { id, outcome } => (*id == wanted).then(|| outcome.clone()),
            _ => None,
        });
        match outcome {
            Outcome::Ok(answer) => answer,
            other => panic!("expected the outcome ok, not {other:?}"),
        }
    }

    pub fn act(&mut self, action: Action) -> Result<Vec<Proof>, String> {
        self.next += 1;
        let wanted = self.next;
        self.world.start_action(wanted, &action);
        self.until(&format!("end of {action:?}"), |happening| match happening {
            WorldEvent::ActionCompleted { id, result } => (*id == wanted).then(|| result.clone()),
            _ => None,
        })
    }

    /// Carries out an action that must succeed. Returns the observations that prove the effect of the action.
    pub fn done(&mut self, action: Action) -> Vec<Proof> {
        let words = format!("{action:?}");
        self.act(action).unwrap_or_else(|why| panic!("{words}: {why}"))
    }

    /// Returns the number of messages from host `from` that host `at` has received.
    pub fn received(&mut self, at: usize, from: usize) -> u64 {
        match self.ask(at, Op::Write { value: from as u64 - 1 }) {
            Answer::Written { seq, .. } => seq,
            other => panic!("not a count: {other:?}"),
        }
    }

    /// Waits until host `at` receives messages from host `from`.
    pub fn hears(&mut self, at: usize, from: usize) {
        let before = self.received(at, from);
        let deadline = self.world.now() + LONG;
        while self.received(at, from) == before {
            assert!(
                self.world.now() < deadline,
                "{} receives no messages from {}",
                host(at),
                host(from)
            );
        }
    }

    /// Checks that three candidates have started, answer, and receive messages from each other.
    pub fn all_answer_and_hear_each_other(&mut self) {
        for n in 1..=3 {
            self.started(n, 1);
            assert!(matches!(self.ask(n, Op::Observe), Answer::Status(_)));
        }
        self.hears(1, 2);
        self.hears(2, 3);
        self.hears(3, 1);
    }

    /// Asserts that host `at` receives messages from host `other` but no messages from host `from`. Messages that
    /// were already in the socket of `at` are ignored.
    pub fn deaf(&mut self, at: usize, from: usize, other: usize) {
        for _ in 0..3 {
            self.hears(at, other);
        }
        let before = self.received(at, from);
        for _ in 0..5 {
            self.hears(at, other);
        }
        assert_eq!(
            self.received(at, from),
            before,
            "{} receives messages from {}",
            host(at),
            host(from)
        );
    }
}
