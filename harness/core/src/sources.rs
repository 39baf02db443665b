//! Resolves a plan into its *sources*: what shows a claim, work, a job and a turn.
//!
//! A plan can say the same thing with many keys. Only [`Sources::of`] knows them. Each stage of a run resolves its plan
//! when it starts, and then reads the source that it needs. A history stores the plan, and not its sources.
//!
//! | plan | `claim` | `work` | `leader` | `job` | `turn` | `reign` |
//! |---|---|---|---|---|---|---|
//! | a built-in system | `Protocol` | | `Protocol` | | | `Protocol` |
//! | `elected` and `writes` | `Elected` | `Write` | `Elected` | | | `Elected` |
//! | `work` | | `Line` | `Line` | | | `Line` |
//! | `job` | | | | `Line` | | `Line` |
//! | `shape = "turns"` and `writes` | | | | | `Write` | `Write` |
use crate::Nanos;
use crate::deploy::{Column, Deploy, Observe, has_group};
use crate::event::Body;
use crate::turns::WorkShape;
use crate::writes::WriteEvent;

/// Maximum number of keys with leaders in one run. Jobs do not count.
pub const MAX_KEYS: usize = 100_000;

/// Returns the message for a run that exceeds [`MAX_KEYS`].
pub fn too_many_keys() -> String {
    format!("a run can have at most {MAX_KEYS} keys: select fewer keys, or use job for work that runs once")
}

/// Returns `true` if a regular expression has the group `key` or `keys`.
pub fn has_key_group(pattern: &str) -> bool {
    pattern.contains("<key>") || pattern.contains("<keys>")
}

/// Where a run sees something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The events and the answers of the candidate protocol.
    Protocol,
    /// A page, a command, a Lease or an address that an observer samples.
    Status,
    /// The log line `elected`.
    Elected,
    /// The log line `work` or `job`.
    Line,
    /// An accepted request that matches `writes`.
    Write,
    /// A success of the command `load`.
    Load,
    /// The writes that a server acknowledges to the clients.
    Clients,
    /// The effects or the invariants. They show the result, and not when a replica acted.
    Data,
    /// Nothing yet, as in a discovery run.
    Unknown,
}

/// When the jobs or the turns of a run are due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cadence {
    /// All the time, so that their lack shows that the system does not work.
    Steady,
    /// At the ticks of a schedule.
    Ticks,
    /// At the start of each replica.
    Once,
    /// The run has none, or does not see when they start.
    Unseen,
}

/// What a run can see of the tested system. `None` says that it has no such evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sources {
    /// What shows that a replica believes that it leads.
    pub claim: Option<Source>,
    /// What shows the work that only a leader may do.
    pub work: Option<Source>,
    /// What shows who leads: the claim, or else the work or the clients. Replicas that share jobs or turns have none.
    pub leader: Option<Source>,
    /// What first shows a job, which has a name and must run once.
    pub job: Option<Source>,
    /// What shows a turn of replicas that may all work, but one at a time.
    pub turn: Option<Source>,
    /// What begins a reign in the history. Without a leader, a reign is only a time with turns or jobs.
    pub reign: Option<Source>,
    /// Whether the log shows the end of each job.
    pub has_job_ends: bool,
    /// Whether the effects have one row for each job.
    pub has_job_rows: bool,
    /// Whether a pattern of `writes` has the group `job`.
    pub has_job_writes: bool,
    /// Whether clients on the hosts choose and record their own operations.
    pub has_clients: bool,
    /// Whether each key has leaders of its own.
    pub has_keys: bool,
    /// Number of hosts that may lead one key, or run one job, at the same time.
    pub holders: usize,
    /// When the jobs or the turns are due.
    pub cadence: Cadence,
    /// Longest time between an event in the program and its log line.
    pub line_delay: Nanos,
    /// Time between two samples of a status that the plan states, or zero.
    pub interval: Nanos,
    /// Time without work after which a replica no longer leads, if the plan states it.
    pub idle: Option<Nanos>,
    /// Position of the pattern of `writes` that shows a job or a turn.
    start_pattern: usize,
}

/// The sources of a built-in system.
impl Default for Sources {
    fn default() -> Sources {
        Sources::of_deploy(&Deploy::default())
    }
}

/// Returns the first source that is present.
fn first<const N: usize>(sources: [(Source, bool); N]) -> Option<Source> {
    let mut present = sources.into_iter().filter(|(_, is_present)| *is_present);
    present.next().map(|(source, _)| source)
}

/// Returns `true` if the source that shows the leaders names a key.
fn names_keys(observe: &Observe) -> bool {
    match (&observe.lease, observe.elected.as_ref().or(observe.work.as_ref())) {
        (Some(lease), _) => lease.contains([',', '*']),
        _ if observe.is_sampled() => observe.key.is_some(),
        (None, Some(line)) => has_key_group(line),
        (None, None) => observe.work_patterns().any(|pattern| has_group(pattern, "key")),
    }
}

impl Sources {
    /// Like [`Sources::of`]. Only the table `[deploy]` of a plan decides its sources.
    pub fn of_deploy(deploy: &Deploy) -> Sources {
        use Source::*;
        let signal = deploy.judged_signal();
        let no_table = Observe::default();
        let observe = signal.unwrap_or(&no_table);
        let writes = observe.write_patterns();
        let job_pattern = writes.iter().position(|pattern| has_group(pattern, "job"));
        let has_job_rows = deploy.has_column(Column::Job);

        let claim = first([
            (Protocol, signal.is_none()),
            (Status, observe.is_sampled()),
            (Elected, observe.elected.is_some()),
        ]);
        let job = first([
            (Line, observe.job.is_some()),
            (Write, job_pattern.is_some()),
            (Data, has_job_rows),
        ]);
        let work = match deploy.shape {
            None => first([
                (Line, observe.work.is_some()),
                (Write, observe.work_patterns().next().is_some()),
            ]),
            Some(_) => None,
        };
        let turn = match deploy.shape {
            Some(WorkShape::Turns) => first([
                (Line, observe.job.is_some() || observe.work.is_some()),
                (Write, !writes.is_empty()),
                (Load, deploy.load.is_some()),
                (Data, true),
            ]),
            _ => None,
        };
        let leader = match (deploy.shape, claim.or(work), job) {
            (Some(_), ..) | (None, None, Some(_)) => None,
            (None, None, None) if deploy.leads_by_writes() => Some(Clients),
            (None, shown, _) => shown.or(Some(Unknown)),
        };
        let cadence = match turn.or(job) {
            _ if deploy.shape == Some(WorkShape::Once) => Cadence::Once,
            None | Some(Data) => Cadence::Unseen,
            Some(_) if job.is_some() && deploy.schedule.is_some() => Cadence::Ticks,
            Some(_) => Cadence::Steady,
        };
        Sources {
            claim,
            work,
            leader,
            job,
            turn,
            reign: match cadence {
                Cadence::Once => None,
                _ => leader.or(turn).or(job),
            },
            has_job_ends: job.is_some() && observe.finished.is_some(),
            has_job_rows,
            has_job_writes: job_pattern.is_some(),
            has_clients: deploy.has_clients(),
            has_keys: leader.is_some() && signal.map_or(deploy.keys.is_some(), names_keys),
            holders: leader.and(deploy.holders).map_or(1, |holders| holders.get() as usize),
            cadence,
            line_delay: signal.map(Observe::line_delay).unwrap_or_default(),
            interval: observe.interval.unwrap_or_default(),
            idle: observe.idle,
            start_pattern: job_pattern.unwrap_or(0),
        }
    }

    /// Returns the sources of the history of one key. Jobs belong to no key.
    pub fn of_one_key(self) -> Sources {
        Sources {
            has_keys: false,
            job: None,
            has_job_ends: false,
            has_job_rows: false,
            has_job_writes: false,
            cadence: Cadence::Unseen,
            ..self
        }
    }

    /// Returns how many hosts may answer at the same time that they lead. With keys, jobs or turns, all of them may.
    pub fn leading_hosts(&self) -> usize {
        match self.leader {
            Some(_) if !self.has_keys => self.holders,
            _ => usize::MAX,
        }
    }

    /// Returns `true` if the whole cluster has one leader.
    pub fn has_one_leader(&self) -> bool {
        self.leading_hosts() == 1
    }

    /// Returns what shows when a turn or a job starts.
    pub fn start(&self) -> Option<Source> {
        self.turn.or(self.job).filter(|source| *source != Source::Data)
    }

    /// Returns what messages call one unit of the work.
    pub fn unit(&self) -> &'static str {
        self.turn.map_or("job", |_| "turn")
    }

    /// Returns the job whose start `event` shows. A turn has its job, its key, or the name `""`.
    pub fn started_job<'a>(&self, event: &'a Body) -> Option<&'a str> {
        match event {
            Body::Job { key, .. } => Some(key),
            Body::Load { error: None, .. } if self.start() == Some(Source::Load) => Some(""),
            Body::Wrote(_, write) if self.start() == Some(Source::Write) && write.pattern == self.start_pattern => {
                let turn = self.turn.map(|_| write.key.as_deref().unwrap_or_default());
                write.is_accepted().then(|| write.job.as_deref().or(turn))?
            }
            _ => None,
        }
    }

    /// Returns the key whose leader may send `write`. A run without keys has the key `""`.
    pub fn key_of<'a>(&self, write: &'a WriteEvent) -> Option<&'a str> {
        if self.has_keys { write.key.as_deref() } else { Some("") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn resolve(mut deploy: Value, observe: Value) -> Sources {
        deploy["candidate"] = json!({"observe": observe});
        Sources::of_deploy(&serde_json::from_value(deploy).unwrap())
    }

    /// Names the sources that are present, and the cadence.
    fn describe(sources: Sources) -> String {
        let all = [
            ("claim", sources.claim),
            ("work", sources.work),
            ("leader", sources.leader),
            ("job", sources.job),
            ("turn", sources.turn),
            ("reign", sources.reign),
        ];
        let present = all
            .iter()
            .filter_map(|(name, source)| Some(format!("{name}={:?} ", (*source)?)));
        format!("{}{:?}", present.collect::<String>(), sources.cadence)
    }

    #[test]
    fn each_way_to_describe_a_program_has_its_sources() {
        let job_write = "INSERT (?P<job>.)";
        let rows = json!({"effects": {"command": "cat", "columns": ["job"]}});
        let check = |deploy, observe, expected| assert_eq!(describe(resolve(deploy, observe)), expected);
        let plain = |observe, expected| check(json!({}), observe, expected);
        plain(Value::Null, "claim=Protocol leader=Protocol reign=Protocol Unseen");
        plain(
            json!({"url": "u", "work": "w"}),
            "claim=Status work=Line leader=Status reign=Status Unseen",
        );
        plain(
            json!({"elected": "e", "job": "j"}),
            "claim=Elected leader=Elected job=Line reign=Elected Steady",
        );
        plain(
            json!({"work": "w", "writes": "SET"}),
            "work=Line leader=Line reign=Line Unseen",
        );
        plain(
            json!({"writes": ["SET", job_write]}),
            "work=Write leader=Write job=Write reign=Write Steady",
        );
        plain(json!({"writes": job_write}), "job=Write reign=Write Steady");
        plain(json!({"survey": true}), "leader=Unknown reign=Unknown Unseen");
        check(rows, json!({}), "job=Data reign=Data Unseen");
        check(
            json!({"client": {"url": "redis://a"}}),
            json!({}),
            "leader=Clients reign=Clients Unseen",
        );
        check(
            json!({"schedule": "* * * * *"}),
            json!({"job": "j"}),
            "job=Line reign=Line Ticks",
        );
        check(
            json!({"shape": "turns"}),
            json!({"writes": "SET"}),
            "turn=Write reign=Write Steady",
        );
        check(
            json!({"shape": "turns", "load": "l"}),
            json!({}),
            "turn=Load reign=Load Steady",
        );
        check(json!({"shape": "turns"}), json!({}), "turn=Data reign=Data Unseen");
        check(json!({"shape": "once"}), json!({"writes": job_write}), "job=Write Once");
    }

    #[test]
    fn only_leaders_have_keys_and_holders() {
        let holders = json!({"holders": 2});
        let semaphore = resolve(holders.clone(), json!({"elected": "e"}));
        let shards = resolve(holders.clone(), json!({"elected": "(?P<key>.)"}));
        let pool = resolve(holders, json!({"job": "(?P<key>.)"}));
        let all = [semaphore, shards, shards.of_one_key(), pool];
        assert_eq!(all.map(|sources| sources.has_keys), [false, true, false, false]);
        assert_eq!(all.map(|sources| sources.holders), [2, 2, 2, 1]);
        assert_eq!(
            all.map(|sources| sources.leading_hosts()),
            [2, usize::MAX, 2, usize::MAX]
        );
    }
}
