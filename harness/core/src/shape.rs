//! The shape of leadership that a plan describes.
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

/// What leads, and how many hosts may lead it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderShape {
    /// The whole cluster has a leader, or several holders.
    Cluster(Leaders, Option<Jobs>),
    /// Each key has its own leader, or several holders.
    Keys(Leaders, Option<Jobs>),
    /// A pool of workers, of which the plan observes only the jobs.
    Pool(Jobs),
    /// Any replica may work, but one at a time. Each turn counts like the start of a job.
    Turns(TurnSource, Option<Jobs>),
    /// Each replica works at its start.
    Once(Option<Jobs>),
}

/// What shows that a replica has had a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TurnSource {
    /// The line `work` or `job`.
    Line,
    /// An accepted write of the pattern at this position.
    Write(usize),
    /// A success of the command `load`.
    Load,
    /// Only the invariants judge the run.
    Nothing,
}

/// The leaders of the cluster, or of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leaders {
    /// Number of hosts that may lead at the same time.
    pub holders: usize,
    /// Whether they make no claims, and are known only by their writes.
    pub only_write: bool,
}

impl Leaders {
    /// One leader, which shows that it leads.
    pub const ONE: Leaders = Leaders {
        holders: 1,
        only_write: false,
    };
}

/// What a run sees of its jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Jobs {
    has_lines: bool,
    /// Position of the first pattern of `writes` that has the group `job`.
    write: Option<usize>,
    has_ends: bool,
    has_rows: bool,
    has_schedule: bool,
}

impl Default for LeaderShape {
    fn default() -> LeaderShape {
        LeaderShape::of(&Deploy::default())
    }
}

impl LeaderShape {
    /// Returns the shape of the election that a run judges.
    pub fn of(deploy: &Deploy) -> LeaderShape {
        let signal = deploy.judged_signal();
        let has_keys = |signal: &Observe| match (&signal.lease, signal.is_sampled()) {
            (Some(lease), _) => lease.contains([',', '*']),
            (None, true) => signal.key.is_some(),
            (None, false) => match signal.elected.as_ref().or(signal.work.as_ref()) {
                Some(line) => has_key_group(line),
                None => signal.work_patterns().any(|pattern| has_group(pattern, "key")),
            },
        };
        let shows_leaders = |signal: &Observe| signal.is_sampled() || signal.elected.is_some() || signal.work.is_some();
        let has_signal = signal.is_none_or(shows_leaders);
        let jobs = Jobs {
            has_lines: signal.is_some_and(|signal| signal.job.is_some()),
            write: deploy
                .write_patterns()
                .iter()
                .position(|pattern| has_group(pattern, "job")),
            has_ends: signal.is_some_and(|signal| signal.finished.is_some()),
            has_rows: deploy.has_column(Column::Job),
            has_schedule: deploy.schedule.is_some(),
        };
        let turns = match () {
            () if jobs.has_lines || signal.is_some_and(|signal| signal.work.is_some()) => TurnSource::Line,
            () if !deploy.write_patterns().is_empty() => TurnSource::Write(jobs.write.unwrap_or(0)),
            () if deploy.load.is_some() => TurnSource::Load,
            () => TurnSource::Nothing,
        };
        let jobs = (jobs.has_lines || jobs.write.is_some() || jobs.has_rows).then_some(jobs);
        let leaders = Leaders {
            holders: deploy.holders.map_or(1, |holders| holders.get() as usize),
            only_write: !has_signal && deploy.has_work(),
        };
        match jobs {
            _ if deploy.shape == Some(WorkShape::Turns) => LeaderShape::Turns(turns, jobs),
            _ if deploy.shape == Some(WorkShape::Once) => LeaderShape::Once(jobs),
            Some(jobs) if !has_signal && !deploy.has_work() => LeaderShape::Pool(jobs),
            _ if signal.map_or(deploy.keys.is_some(), has_keys) => LeaderShape::Keys(leaders, jobs),
            _ => LeaderShape::Cluster(leaders, jobs),
        }
    }

    fn leaders(self) -> Option<Leaders> {
        match self {
            LeaderShape::Cluster(leaders, _) | LeaderShape::Keys(leaders, _) => Some(leaders),
            LeaderShape::Pool(_) | LeaderShape::Turns(..) | LeaderShape::Once(_) => None,
        }
    }

    fn jobs(self) -> Option<Jobs> {
        match self {
            LeaderShape::Cluster(_, jobs) | LeaderShape::Keys(_, jobs) => jobs,
            LeaderShape::Turns(_, jobs) | LeaderShape::Once(jobs) => jobs,
            LeaderShape::Pool(jobs) => Some(jobs),
        }
    }

    /// Returns `true` if the replicas take turns.
    pub fn is_turns(self) -> bool {
        matches!(self, LeaderShape::Turns(..))
    }

    /// Returns `true` if the replicas work only at their starts.
    pub fn is_once(self) -> bool {
        matches!(self, LeaderShape::Once(_))
    }

    /// Returns what messages call one unit of the work.
    pub fn unit(self) -> &'static str {
        if self.is_turns() { "turn" } else { "job" }
    }

    /// Returns `false` for a pool of workers, for turns, and for work at the start.
    pub fn has_leaders(self) -> bool {
        self.leaders().is_some()
    }

    /// Returns `true` if the whole cluster has leaders, without keys.
    pub fn is_cluster(self) -> bool {
        matches!(self, LeaderShape::Cluster(..))
    }

    /// Returns `true` if reigns have keys.
    pub fn is_keyed(self) -> bool {
        matches!(self, LeaderShape::Keys(..))
    }

    /// Returns the number of hosts that may lead one key, or run one job, at the same time.
    pub fn holders(self) -> usize {
        self.leaders().map_or(1, |leaders| leaders.holders)
    }

    /// Returns `true` if the whole cluster has one leader.
    pub fn is_single(self) -> bool {
        self.leading_hosts() == 1
    }

    /// Returns `true` if the run judges jobs.
    pub fn has_jobs(self) -> bool {
        self.jobs().is_some()
    }

    /// Returns `true` if the run shows when each job or turn took place.
    pub fn has_job_lines(self) -> bool {
        match self {
            LeaderShape::Turns(source, _) => source != TurnSource::Nothing,
            _ => self.jobs().is_some_and(|jobs| jobs.has_lines || jobs.write.is_some()),
        }
    }

    /// Returns `true` if the log shows the end of each job.
    pub fn has_job_ends(self) -> bool {
        self.jobs().is_some_and(|jobs| jobs.has_ends)
    }

    /// Returns `true` if the effects have one row for each job.
    pub fn has_job_rows(self) -> bool {
        self.jobs().is_some_and(|jobs| jobs.has_rows)
    }

    /// Returns `true` if a pattern of `writes` has the group `job`.
    pub fn has_job_writes(self) -> bool {
        self.jobs().is_some_and(|jobs| jobs.write.is_some())
    }

    /// Returns the first such pattern, if its writes stand for the starts of jobs because no line shows them.
    pub fn starting_write(self) -> Option<usize> {
        self.jobs().filter(|jobs| !jobs.has_lines)?.write
    }

    /// Returns `true` if the jobs run only at the ticks of a schedule.
    pub fn has_schedule(self) -> bool {
        self.has_job_lines() && self.jobs().is_some_and(|jobs| jobs.has_schedule)
    }

    /// Returns `true` if the reigns follow from the accepted writes, because the plan has no other signal.
    pub fn follows_writes(self) -> bool {
        match self {
            LeaderShape::Cluster(leaders, _) | LeaderShape::Keys(leaders, _) => leaders.only_write,
            LeaderShape::Pool(_) => self.starting_write().is_some(),
            LeaderShape::Turns(source, _) => matches!(source, TurnSource::Write(_)),
            LeaderShape::Once(_) => false,
        }
    }

    /// Returns `true` if a lack of jobs shows that the system does not work.
    pub fn has_steady_jobs(self) -> bool {
        self.has_job_lines() && !self.has_schedule() && !self.is_once()
    }

    /// Returns `true` if nothing is judged between two ticks, so that the run skips its waits in long steps.
    pub fn skips_waits(self) -> bool {
        self.has_schedule() && !self.has_leaders()
    }

    /// Returns `true` if the leaders make no claims, and are known only by their writes.
    pub fn has_only_writers(self) -> bool {
        self.leaders().is_some_and(|leaders| leaders.only_write)
    }

    /// Returns the job whose start `event` shows. A turn has its job, its key, or the name `""`.
    pub fn started_job(self, event: &Body) -> Option<&str> {
        match (self, event) {
            (_, Body::Job { key, .. }) => Some(key.as_str()),
            (LeaderShape::Turns(TurnSource::Load, _), Body::Load { error: None, .. }) => Some(""),
            (LeaderShape::Turns(source, _), Body::Wrote(_, write)) => {
                let name = write.job.as_deref().or(write.key.as_deref()).unwrap_or_default();
                (source == TurnSource::Write(write.pattern) && write.is_accepted()).then_some(name)
            }
            (_, Body::Wrote(_, write)) if self.starting_write() == Some(write.pattern) => write.accepted_job(),
            _ => None,
        }
    }

    /// Returns the key whose leader may send `write`. A run without keys has the key `""`.
    pub fn key_of(self, write: &WriteEvent) -> Option<&str> {
        if self.is_keyed() {
            write.key.as_deref()
        } else {
            Some("")
        }
    }

    /// Returns the shape of the history of one key.
    pub fn of_one_key(self) -> LeaderShape {
        LeaderShape::Cluster(self.leaders().unwrap_or(Leaders::ONE), None)
    }

    /// Returns how many hosts may answer at the same time that they lead.
    pub fn leading_hosts(self) -> usize {
        match self {
            LeaderShape::Cluster(leaders, _) => leaders.holders,
            _ => usize::MAX,
        }
    }
}
