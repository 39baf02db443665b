//! What a seed decides: the program with its mistake, what the plan observes, and the scenario.
use crate::dice::Dice;
use splitbrain_core::Nanos;
use std::collections::BTreeSet;

pub const MAX_KEYS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    OneLeader,
    Keys,
    /// A semaphore with two permits.
    Holders,
    /// Each replica has a scheduler, and claims each tick with a lock.
    Jobs,
    Turns,
    /// Each replica applies the missing jobs at its start.
    Once,
}

/// Declares the mistakes. The first cause is the planted one. The others describe the same program: one that has no
/// deadline at all does not get a wrong cause if a run shows only this.
macro_rules! mistakes {
    ($($(#[$doc:meta])* $name:ident $shapes:ident [$($cause:literal),*],)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mistake { $($(#[$doc])* $name,)+ }

        const MISTAKES: &[(Mistake, &[Shape], &[&str])] = &[$((Mistake::$name, $shapes, &[$($cause),*]),)+];
    };
}

const ONE: &[Shape] = &[Shape::OneLeader];
const LEADERS: &[Shape] = &[Shape::OneLeader, Shape::Keys, Shape::Holders];
const JOBS: &[Shape] = &[Shape::Jobs];
const TURNS: &[Shape] = &[Shape::Turns];
const ONCE: &[Shape] = &[Shape::Once];
const ALL: &[Shape] = &[Shape::OneLeader, Shape::Keys, Shape::Holders, Shape::Jobs];

mistakes! {
    NoRenewal LEADERS ["no-renewal", "never-notices", "no-deadline"],
    LeadsWithoutServer LEADERS ["leads-without-server", "no-deadline"],
    ResumesRole LEADERS ["resumes-role", "works-without-lock"],
    WorksWithoutLock LEADERS ["works-without-lock", "works-after-loss"],
    WorksAfterLoss LEADERS ["works-after-loss", "work-outlasts-lock"],
    ForeignRenewal LEADERS ["foreign-renewal", "never-notices"],
    RenewalEnds LEADERS ["renewal-ends", "never-notices", "no-deadline", "work-outlasts-lock"],
    NeverNotices LEADERS ["never-notices", "no-deadline", "work-outlasts-lock"],
    WallClock LEADERS ["wall-clock"],
    ComparesClocks LEADERS ["compares-clocks"],
    NoticesLate LEADERS ["notices-late"],
    NoTimeout LEADERS ["no-timeout", "no-deadline"],
    NoDeadline LEADERS ["no-deadline"],
    EarlyRelease LEADERS ["early-release"],
    ForeignRelease LEADERS ["foreign-release"],
    GrowingExpiry LEADERS ["growing-expiry"],
    NoExpiry LEADERS ["no-expiry"],
    ExpirySetLater LEADERS ["expiry-set-later", "no-expiry"],
    /// The lock lasts as long as the process, and the leader waits for each answer.
    SessionLock ONE ["lock-outlives-contact", "no-timeout", "no-deadline"],
    NeverCampaignsAgain LEADERS ["never-campaigns-again"],
    NoReconnect LEADERS ["no-reconnect", "never-campaigns-again"],
    /// Only the first leader of the run works.
    WorkNeverStarts ONE ["work-never-starts"],
    /// The first error ends the work for good.
    WorkerDies ALL ["worker-dies", "work-never-starts"],
    /// After its first error, a replica never asks for a turn again.
    StopsAsking TURNS ["worker-dies", "never-campaigns-again", "no-reconnect"],
    /// One request finds the lock free, and a second one takes it.
    CheckThenTake LEADERS ["claim-not-atomic"],
    /// A renewal also takes a free lock.
    SilentGrant LEADERS [],
    TokenReused ONE ["token-reused"],
    TokenNotChecked ONE ["token-not-checked"],
    JobNotLocked JOBS ["job-not-locked"],
    JobLockTooShort JOBS ["job-lock-too-short"],
    /// Each replica locks its own name.
    TurnNotLocked TURNS ["turn-not-locked"],
    /// The first replica does not release the lock of its session after one turn, and can still take it.
    LockLeaks TURNS ["leaked-lock"],
    ReadsBeforeLock ONCE ["runs-at-each-start"],
}

/// How a replica shows that it believes to lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    Lines,
    Status,
}

/// How the work or the jobs show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    Lines,
    Writes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Server {
    Witnessed,
    /// A built-in server whose witness is switched off.
    Unwitnessed,
    /// A program of the user, of which the plan knows only the command.
    Unknown,
}

/// The sources of evidence. They do not change what the program does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Evidence {
    pub signal: Option<Signal>,
    pub work: Option<Work>,
    pub server: Server,
}

#[derive(Clone, Copy, Debug)]
pub struct Case {
    pub seed: u64,
    pub shape: Shape,
    pub mistake: Option<Mistake>,
    pub scenario: &'static str,
    pub evidence: Evidence,
    pub replicas: usize,
    /// The time to live of a lock, and the failure timeout of the plan.
    pub lease: Nanos,
    /// Time between two units of work, or two ticks.
    pub pace: Nanos,
    /// Time between two renewals.
    pub renewal: Nanos,
    /// Mean time between two attempts of a standby.
    pub retry: Nanos,
    /// Timeout of a request.
    pub max_wait: Nanos,
    /// Time for which a log line waits in a buffer.
    pub line_lag: Nanos,
    /// Whether a leader releases its lock at a shutdown.
    pub releases: bool,
    /// Whether a leader that has lost its lock asks for it again at once.
    pub is_eager: bool,
    /// Whether the writes have fencing tokens.
    pub has_tokens: bool,
    /// Whether the server measures leases with a clock that does not jump.
    pub has_steady_server: bool,
    /// Whether the plan names its lock server, so that `lock-server-forgets` revokes the lock.
    pub revokes: bool,
    /// Duration of the faults, in percent of that in the scenario.
    pub stretch: u64,
    /// Whether a fault also cuts a link that the program does not use.
    pub has_unrelated_fault: bool,
}

const OF_ALL: &[&str] = &[
    "no-fault",
    "leader-is-isolated",
    "leader-crashes",
    "leader-freezes",
    "leader-is-redeployed",
    "leaders-fail-in-turn",
    "leader-fails-after-long-reign",
    "leader-restarts-quickly",
    "leader-has-slow-network",
    "leader-flaps",
    "rolling-deployment",
    "connection-resets",
    "connection-goes-silent",
    "lock-server-restarts",
    "lock-server-is-down",
    "lock-server-freezes",
    "lock-server-forgets",
    "lock-server-is-read-only",
    "leader-clock-steps-back",
    "clocks-differ-slightly",
    "clocks-differ-greatly",
    "leader-loses-servers",
    "standby-loses-servers",
    "leader-loses-standby",
    "standby-is-cut-off",
    "standby-crashes",
    "standby-is-redeployed",
    "all-start-at-once",
    "standbys-expire-together",
    "everything-restarts-in-any-order",
];
const OF_KEYS: &[&str] = &["two-leaders-crash", "rebalance-without-leader"];
const OF_JOBS: &[&str] = &[
    "scheduler-wakes-late",
    "scheduler-clock-is-late",
    "scheduler-clock-is-very-late",
];
const OF_STARTS: &[&str] = &["no-fault", "one-starts-late", "all-start-again"];
const OF_JOB_LINES: &[&str] = &[
    "worker-crashes-in-job",
    "worker-freezes-in-job",
    "worker-is-isolated-in-job",
    "worker-is-redeployed-in-job",
];

impl Case {
    pub fn of(seed: u64) -> Case {
        use Shape::*;
        let dice = &mut Dice(seed);
        let shape = dice.pick(&[OneLeader, OneLeader, OneLeader, Keys, Holders, Jobs]);
        let mistakes: Vec<_> = MISTAKES
            .iter()
            .filter(|mistake| mistake.1.contains(&shape))
            .map(|mistake| mistake.0)
            .collect();
        let mistake = dice.pick(&mistakes);
        let mistake = if dice.one_in(3) { None } else { Some(mistake) };
        let lease = Nanos::secs(dice.pick(&[2, 3, 3, 5, 8]));
        let is_rare = dice.one_in(4);
        let mut case = Case {
            seed,
            shape,
            mistake,
            scenario: "",
            evidence: Evidence {
                signal: None,
                work: Some(Work::Writes),
                server: Server::Witnessed,
            },
            replicas: dice.pick(&[2, 3, 3]) + usize::from(shape == Holders),
            lease,
            pace: match (shape, is_rare) {
                (Jobs, false) => Nanos::millis(dice.pick(&[500, 1000])),
                (Jobs, true) => Nanos::secs(dice.pick(&[2, 3])),
                (_, false) => dice.millis(110, 250),
                (_, true) => dice.millis(1000, 2500),
            },
            max_wait: Nanos(lease.0 / 4 * dice.pick(&[1, 1, 12])),
            renewal: Nanos(lease.0 / dice.pick(&[2, 3, 3])),
            retry: Nanos(lease.0 / dice.pick(&[2, 10, 10])),
            line_lag: dice.millis(0, 80),
            releases: dice.one_in(2),
            is_eager: dice.one_in(2),
            has_tokens: match mistake {
                None => shape == OneLeader && dice.one_in(5),
                Some(mistake) => matches!(mistake, Mistake::TokenReused | Mistake::TokenNotChecked),
            },
            has_steady_server: dice.one_in(4),
            revokes: shape != Jobs && shape != Holders && dice.one_in(2),
            stretch: if dice.one_in(4) { 20 + dice.below(130) } else { 100 },
            has_unrelated_fault: dice.one_in(8),
        };
        case.evidence = case.draw_evidence(dice);
        let own = match (shape, case.evidence.work) {
            (OneLeader | Turns | Once, _) => Vec::new(),
            (Keys | Holders, _) => OF_KEYS.to_vec(),
            (Jobs, Some(Work::Lines)) => [OF_JOBS, OF_JOB_LINES].concat(),
            (Jobs, _) => OF_JOBS.to_vec(),
        };
        case.scenario = dice.pick(&[OF_ALL, &own].concat());
        let case = if dice.one_in(2) { case.with_occasion() } else { case };
        if dice.one_in(8) {
            case.without_leader(dice)
        } else {
            case
        }
    }

    fn without_leader(mut self, dice: &mut Dice) -> Case {
        (self.shape, self.mistake, self.scenario) = match dice.one_in(5) {
            true => (
                Shape::Once,
                dice.pick(&[None, Some(Mistake::ReadsBeforeLock)]),
                dice.pick(OF_STARTS),
            ),
            false => {
                use Mistake::*;
                let mistake = dice.pick(&[TurnNotLocked, NoExpiry, StopsAsking, LockLeaks]);
                match if dice.one_in(3) { None } else { Some(mistake) } {
                    Some(LockLeaks) => (Shape::Turns, Some(LockLeaks), "no-fault"),
                    mistake => (Shape::Turns, mistake, dice.pick(OF_ALL)),
                }
            }
        };
        self.evidence.signal = None;
        self.evidence.work = Some(Work::Writes);
        self.replicas = self.replicas.min(3);
        self.pace = Nanos::millis(600);
        self.has_tokens = false;
        self.revokes = false;
        self.has_unrelated_fault &= self.shape == Shape::Turns;
        self
    }

    pub fn is_leaderless(&self) -> bool {
        matches!(self.shape, Shape::Turns | Shape::Once)
    }

    /// Some mistakes show in few scenarios, which chance would rarely pick.
    fn with_occasion(mut self) -> Case {
        match self.mistake {
            Some(Mistake::CheckThenTake) => {
                self.scenario = "lock-server-freezes";
                self.max_wait = self.lease * 3;
            }
            Some(Mistake::SilentGrant) => {
                self.scenario = "lock-server-forgets";
                self.retry = self.lease;
            }
            Some(Mistake::SessionLock) => self.scenario = "connection-goes-silent",
            Some(Mistake::TokenNotChecked) => self.scenario = "lock-server-forgets",
            Some(Mistake::WorkerDies) => self.scenario = "lock-server-is-down",
            Some(Mistake::WallClock) => self.scenario = "leader-clock-steps-back",
            _ => {}
        }
        self
    }

    /// Returns the same program in the same scenario, with other sources of evidence.
    pub fn with_other_evidence(self) -> Option<Case> {
        let evidence = self.draw_evidence(&mut Dice(!self.seed));
        (evidence != self.evidence && !self.is_leaderless() && !OF_JOB_LINES.contains(&self.scenario))
            .then_some(Case { evidence, ..self })
    }

    /// Returns the same program in a few other scenarios.
    pub fn in_other_scenarios(self) -> Vec<Case> {
        let dice = &mut Dice(!self.seed);
        let all = if self.shape == Shape::Once { OF_STARTS } else { OF_ALL };
        let mut scenarios: BTreeSet<_> = (0..3).map(|_| dice.pick(all)).collect();
        scenarios.remove(self.scenario);
        scenarios
            .into_iter()
            .map(|scenario| Case { scenario, ..self })
            .collect()
    }

    fn draw_evidence(&self, dice: &mut Dice) -> Evidence {
        let server = dice.pick(&[[Server::Witnessed; 2], [Server::Unwitnessed, Server::Unknown]]);
        let signal = dice.pick(&[Some(Signal::Lines), Some(Signal::Lines), Some(Signal::Status), None]);
        let work = dice.pick(&[Some(Work::Lines), Some(Work::Lines), Some(Work::Writes), None]);
        let evidence = Evidence {
            signal: if self.shape == Shape::Jobs { None } else { signal },
            work: if self.has_tokens { Some(Work::Writes) } else { work },
            server: dice.pick(&server),
        };
        // The manual demands a signal for a leader that works less than once a second.
        let is_enough = evidence.work.is_some() && (self.shape == Shape::Jobs || self.pace < Nanos::secs(1));
        match evidence.signal.is_some() || is_enough {
            true => evidence,
            false => self.draw_evidence(dice),
        }
    }

    pub fn has(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    pub fn has_session_lock(&self) -> bool {
        self.has(Mistake::SessionLock) || self.has(Mistake::LockLeaks)
    }

    /// Returns the names of the mistakes that the program has.
    pub fn causes(&self) -> &'static [&'static str] {
        MISTAKES
            .iter()
            .find(|mistake| self.has(mistake.0))
            .map_or(&[], |mistake| mistake.2)
    }

    pub fn keys(&self) -> usize {
        if self.shape == Shape::Keys { MAX_KEYS } else { 1 }
    }

    pub fn holders(&self) -> u32 {
        if self.shape == Shape::Holders { 2 } else { 1 }
    }

    /// Returns a share of the lease.
    pub fn share(&self, percent: u64) -> Nanos {
        Nanos(self.lease.0 / 100 * percent)
    }

    pub fn lock_name(&self, lock: u64) -> String {
        match self.shape {
            Shape::OneLeader => "leader".into(),
            Shape::Keys => format!("lock:shard:{lock}"),
            Shape::Holders => format!("lock:permit:{lock}"),
            Shape::Jobs => format!("lock:job:{lock}"),
            Shape::Turns | Shape::Once => format!("lock:account:{lock}"),
        }
    }

    /// Returns the plan that a user would write for the program.
    pub fn plan(&self) -> String {
        let Evidence { signal, work, server } = self.evidence;
        let is_keyed = self.shape == Shape::Keys;
        let mut plan = format!(
            "environment = 'local'\nnodes = 1\ncandidates = {}\n[deploy]\nfailure-timeout = '{}'\n",
            self.replicas, self.lease
        );
        let mut add = |is_needed: bool, line: &str| plan.extend(is_needed.then(|| format!("{line}\n")));
        let kind = if self.has_session_lock() { "postgres" } else { "redis" };
        add(server != Server::Unknown, &format!("servers = '{kind}'"));
        add(server == Server::Unknown, "server.command = 'locks'");
        add(server != Server::Witnessed, "witness.enabled = false");
        add(
            server == Server::Witnessed && self.revokes,
            &format!("witness.server = '{kind}'"),
        );
        add(is_keyed, &format!("keys = {MAX_KEYS}"));
        add(self.holders() > 1, &format!("holders = {}", self.holders()));
        add(work == Some(Work::Writes), "outside = ['api.test']");
        add(self.shape == Shape::Turns, "shape = 'turns'");
        add(self.shape == Shape::Once, "shape = 'once'");
        add(true, "candidate.command = 'replica'\n[deploy.candidate.observe]");
        add(self.shape == Shape::Turns, "begins = 'GET api.test/invoices'");
        add(self.shape == Shape::Once, "started = 'serving'");
        let key = if is_keyed { r" (?P<key>\d+)" } else { "" };
        let lines = format!("elected = 'acquired{key}'\ndeposed = 'lost{key}'");
        add(signal == Some(Signal::Lines), &lines);
        add(signal == Some(Signal::Status), "url = 'http://{ip}:8000/status'");
        let page = match is_keyed {
            true => "key = { each = '/shards' }",
            false => "leader = { pointer = '/leader' }",
        };
        add(signal == Some(Signal::Status), page);
        let token = if self.has_tokens { r" (?P<token>\d+)" } else { "" };
        let pattern = match (self.shape, work) {
            (Shape::Jobs, Some(Work::Lines)) => {
                "job = 'began (?P<key>\\d+)'\nfinished = 'finished (?P<key>\\d+)'".into()
            }
            (Shape::Jobs | Shape::Once, _) => r"writes = 'POST api.test/invoices (?P<job>\d+)'".into(),
            (_, Some(Work::Lines)) => format!("work = 'billed{key}'"),
            _ => format!("writes = 'POST api.test/invoices{key}{token}'"),
        };
        add(work.is_some(), &pattern);
        plan
    }
}
