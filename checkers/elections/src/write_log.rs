//! Records what the tap has seen and missed, and says whether the writes of a run can be judged.
use crate::figures::count;
use splitbrain_analysis::fault_log::{FaultLog, LoggedFault};
use splitbrain_analysis::unread::UnreadConnections;
use splitbrain_core::deploy::has_group;
use splitbrain_core::sources::{Source, Sources};
use splitbrain_core::steps::Disturbance;
use splitbrain_core::writes::{UnreadTraffic, WriteChange, WriteEvent, WriteOutcome};
use splitbrain_core::{Body, Event, FaultKind, Guarantee, Header, Name, Nanos, Plan};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

const QUOTED_KINDS: usize = 3;
/// Time beyond the failure timeout for which a fault can still move the leadership.
const REACTION: Nanos = Nanos::secs(1);
/// Time from the request for a kill to the end of the process.
const KILL_TIME: Nanos = Nanos::millis(50);
const REMEDY: &str = "judge the data with an invariant or [deploy.effects], or see `splitbrain man writes`";

#[derive(Clone, Default)]
pub(crate) struct WriteLog {
    /// What each pattern has matched.
    matches: BTreeMap<usize, Matches>,
    kinds: BTreeSet<String>,
    /// The first traffic that the tap has lost, and the first one that it cannot read.
    lost: Option<(Name, UnreadTraffic)>,
    unreadable: Option<(Name, UnreadTraffic)>,
    pub connections: UnreadConnections,
    receivers: BTreeSet<Name>,
    /// The writes of each job, pattern and database that were not refused.
    attempts: BTreeMap<Subject, Vec<Attempt>>,
    /// Whether a receiver has refused the write of a job that it had got before, as with a unique index.
    refuses_repetitions: bool,
    /// Number of writes that were neither accepted nor refused.
    unjudged: u64,
    /// Time of the last event of a write of each host, whatever its outcome.
    pub last: BTreeMap<Name, Nanos>,
    /// Only if writes show the leaders: when each host sent its last accepted write for each key.
    last_work: BTreeMap<(Name, String), Nanos>,
    /// The times between two such writes that are longer than `idle`.
    silences: Vec<(Name, (Nanos, Nanos))>,
    /// The result of [`Plan::write_idle`], which is too slow for each write.
    idle: Option<Nanos>,
}

#[derive(Clone, Default)]
struct Matches {
    is_accepted: bool,
    is_undecided: bool,
    /// The groups that have captured a value.
    groups: BTreeSet<&'static str>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Subject {
    job: String,
    pattern: usize,
    database: Option<String>,
}

/// A write of a job that has taken effect, or that may have.
#[derive(Clone)]
struct Attempt {
    host: Name,
    to: Option<Name>,
    change: Option<WriteChange>,
    sent: Nanos,
    ended: Nanos,
    adds: bool,
    is_undecided: bool,
    searches_schemas: bool,
    /// The kind of the write, unless it was accepted.
    unjudged_kind: Option<String>,
}

impl Attempt {
    /// Returns `true` if the fault `crash-at-step` has kept the write, or its commit, from the receiver.
    fn was_stopped(&self, faults: &FaultLog) -> bool {
        faults.faults().iter().any(|fault| {
            let step = fault.action.step_fault();
            step.is_some_and(|step| step.disturbance == Disturbance::Crash) && fault.is_active_in(self.sent, self.ended)
        })
    }

    /// Returns `true` if the write was sent after the end of its receiver, and on a connection from before it.
    fn went_to_dead_server(&self, faults: &FaultLog) -> bool {
        faults.faults().iter().any(|fault| {
            fault.kind.counts_as(FaultKind::Kill)
                && self.to.is_some_and(|to| fault.action.hosts().contains(&to))
                && (fault.from + KILL_TIME..fault.to + (fault.to - fault.from) + REACTION).contains(&self.sent)
        })
    }
}

fn describe((host, traffic): &(Name, UnreadTraffic)) -> String {
    traffic.describe(*host)
}

impl WriteLog {
    pub fn apply_event(&mut self, event: &Event, plan: &Plan, sources: Sources) {
        self.connections.apply_event(event);
        match &event.body {
            Body::Wrote(host, write) => self.add(*host, write, event.time, plan, sources),
            Body::Requested { kind, .. } => _ = self.kinds.insert(kind.clone()),
            // A tap that only reads the steps misses no write.
            Body::Unread(host, traffic) if !plan.deploy.write_patterns().is_empty() => {
                let first = if traffic.lost {
                    &mut self.lost
                } else {
                    &mut self.unreadable
                };
                first.get_or_insert_with(|| (*host, traffic.as_ref().clone()));
            }
            _ => {}
        }
        if let Body::Started { host, incarnation: 2.. } = event.body
            && plan.placement().has_attached_containers()
            && self.last.contains_key(&host)
        {
            let traffic = UnreadTraffic {
                peer: String::new(),
                why: "it started again before its tap did".into(),
                lost: true,
            };
            self.lost.get_or_insert((host, traffic));
        }
    }

    fn add(&mut self, host: Name, write: &WriteEvent, time: Nanos, plan: &Plan, sources: Sources) {
        self.last.insert(host, time);
        self.receivers.extend(write.to);
        let is_unjudged = write.outcome == WriteOutcome::Info;
        self.unjudged += if is_unjudged { write.count() } else { 0 };
        let key = write.job.clone().map(|job| Subject {
            job,
            pattern: write.pattern,
            database: write.database.clone(),
        });
        if write.outcome == WriteOutcome::Fail {
            self.refuses_repetitions |= key.is_some_and(|key| self.attempts.contains_key(&key));
        } else if let Some(key) = key {
            self.attempts.entry(key).or_default().push(Attempt {
                host,
                to: write.to,
                change: write.change,
                sent: write.sent,
                ended: write.ended,
                adds: write.adds(),
                is_undecided: write.undecided,
                searches_schemas: write.searches_schemas,
                unjudged_kind: is_unjudged.then(|| write.kind.clone()),
            });
        }
        let matches = self.matches.entry(write.pattern).or_default();
        matches.is_accepted |= write.is_accepted();
        matches.is_undecided |= write.undecided;
        matches.groups.extend(write.key.as_ref().map(|_| "key"));
        matches.groups.extend(write.job.as_ref().map(|_| "job"));
        matches.groups.extend(write.token.map(|_| "token"));
        if sources.leader == Some(Source::Write)
            && write.is_work()
            && let Some(key) = sources.key_of(write)
            && let Some(last) = self.last_work.insert((host, key.to_string()), write.sent)
            && write.sent > last + *self.idle.get_or_insert_with(|| plan.write_idle())
        {
            self.silences.push((host, (last, write.sent)));
        }
    }

    /// Names the writes without an outcome, and a connection that may have had further writes. Each clause begins
    /// with a semicolon.
    pub fn caveats(&self) -> String {
        let unjudged =
            (self.unjudged > 0).then(|| count(self.unjudged, "write has", "writes have") + " no known outcome");
        let unread = self.lost.as_ref().or(self.unreadable.as_ref()).map(describe);
        unjudged
            .iter()
            .chain(&unread)
            .map(|caveat| format!("; {caveat}"))
            .collect()
    }

    /// The same, after the number of jobs that ran twice if these writes took effect.
    pub fn caveats_of_jobs(&self) -> String {
        match self.doubtful_jobs().map(|(job, _)| job).collect::<BTreeSet<_>>().len() as u64 {
            0 => self.caveats(),
            jobs => format!(
                "; {} have run twice{}",
                count(jobs, "job may", "jobs may"),
                self.caveats()
            ),
        }
    }

    fn doubtful_jobs(&self) -> impl Iterator<Item = (&str, &[Attempt])> {
        let accepted = |all: &[Attempt]| all.iter().filter(|attempt| attempt.unjudged_kind.is_none()).count();
        let all = self
            .attempts
            .iter()
            .map(|(subject, all)| (subject.job.as_str(), &all[..]));
        all.filter(move |(_, all)| all.len() > 1 && accepted(all) < 2)
    }

    /// Returns the reason why a job may have run twice. A fault explains that a write is repeated which adds nothing,
    /// or which its receiver is asked to ignore. Each correct program has these, so they are only caveats.
    pub fn doubt_about_jobs(&self, plan: &Plan, faults: &FaultLog) -> Option<String> {
        let has_fault_before = |time| faults.faults().iter().any(|fault| fault.from <= time);
        let is_strict = plan.deploy.promises.contains_key(&Guarantee::ExactlyOnce);
        let unanswered = self.doubtful_jobs().find_map(|(job, all)| {
            let counts = |attempt: &&Attempt| {
                let may_have_added = attempt.change == Some(WriteChange::Addition)
                    && !self.refuses_repetitions
                    && plan.deploy.invariants.is_empty()
                    && !attempt.was_stopped(faults)
                    && !attempt.went_to_dead_server(faults);
                attempt.unjudged_kind.is_none()
                    || attempt.is_undecided
                    || may_have_added
                    || !has_fault_before(attempt.ended)
            };
            all.iter()
                .filter(counts)
                .collect::<Vec<_>>()
                .windows(2)
                .find_map(|pair| {
                    let from = pair[0].sent - REACTION;
                    let to = pair[1].ended;
                    let is_retry = !pair[1].adds && faults.faults().iter().any(|fault| fault.is_active_in(from, to));
                    let (host, kind) = pair
                        .iter()
                        .find_map(|attempt| Some((attempt.host, attempt.unjudged_kind.as_ref()?)))?;
                    (is_strict || !is_retry).then(|| {
                        format!(
                            "job {job} may have run twice, because no answer shows whether the {kind} of {host} took \
                         effect for it: {REMEDY}"
                        )
                    })
                })
        });
        unanswered.or_else(|| self.doubt_about_schemas())
    }

    /// Two different search paths can lead to one table.
    fn doubt_about_schemas(&self) -> Option<String> {
        let searches = |all: &[Attempt]| all.iter().any(|attempt| attempt.searches_schemas);
        let mut neighbours = self.attempts.iter().zip(self.attempts.iter().skip(1));
        let ((Subject { job, .. }, _), _) = neighbours.find(|((first, of_first), (second, of_second))| {
            (&first.job, first.pattern) == (&second.job, second.pattern) && (searches(of_first) || searches(of_second))
        })?;
        Some(format!(
            "job {job} may have run twice, because its writes have different values of search_path, which can lead to \
             one table: {REMEDY}"
        ))
    }

    /// Returns unread traffic to a receiver of writes. A second pool of the same program can have other settings.
    fn unread_writer(&self) -> Option<(Name, UnreadTraffic)> {
        let connection = self
            .connections
            .all()
            .find(|unread| self.receivers.contains(&unread.to))?;
        Some((connection.from, connection.traffic.clone()))
    }

    /// Returns the kinds that have the most sequences of three letters in common with `pattern`.
    fn nearest(&self, pattern: &str) -> Vec<&String> {
        let wanted = pattern.to_lowercase();
        let mut kinds: Vec<_> = self.kinds.iter().collect();
        let wanted: BTreeSet<_> = wanted.as_bytes().windows(3).collect();
        kinds.sort_by_cached_key(|kind| {
            let kind = kind.to_lowercase();
            let shared = kind.as_bytes().windows(3).filter(|part| wanted.contains(part));
            Reverse(shared.count())
        });
        kinds.truncate(QUOTED_KINDS);
        kinds
    }

    fn problem_of(&self, position: usize, pattern: &str) -> Option<String> {
        let Some(matches) = self.matches.get(&position) else {
            let hidden: Vec<_> = self
                .connections
                .encrypted()
                .map(|connection| connection.describe())
                .collect();
            if !hidden.is_empty() {
                return Some(format!(
                    "{}, so no request matched writes = '{pattern}'",
                    hidden.join("; ")
                ));
            }
            let unread = self.lost.as_ref().or(self.unreadable.as_ref());
            let unread = unread.map_or(String::new(), |unread| format!("; {}", describe(unread)));
            let nearest = self.nearest(pattern);
            let quoted: Vec<_> = nearest.iter().map(|kind| format!("'{kind}'")).collect();
            let (seen, remedy) = match nearest.first().and_then(|kind| kind.split(" (").next()) {
                Some(kind) => {
                    let groups = WriteEvent::GROUPS.into_iter().filter(|group| has_group(pattern, group));
                    let groups: String = groups.map(|group| format!(", with the group {group}")).collect();
                    (
                        format!("the nearest requests, without their values, are {}", quoted.join(", ")),
                        format!("if the first one is the work, change the line to writes = '^{kind}'{groups}"),
                    )
                }
                None => ("no request was read".into(), "see `splitbrain man writes`".into()),
            };
            return Some(format!(
                "no request matched writes = '{pattern}'; {seen}{unread}: {remedy}"
            ));
        };
        let is_empty = |group: &&str| has_group(pattern, group) && !matches.groups.contains(*group);
        match WriteEvent::GROUPS.into_iter().find(is_empty) {
            Some(group) => {
                let value = if group == "token" { "whole number" } else { "text" };
                Some(format!(
                    "the group {group} of writes = '{pattern}' captured no {value}: correct the pattern"
                ))
            }
            None if !matches.is_accepted && matches.is_undecided => Some(format!(
                "no answer to a request that matched writes = '{pattern}' shows whether it took effect: {REMEDY}"
            )),
            None => (!matches.is_accepted).then(|| {
                format!("no request that matched writes = '{pattern}' was accepted: select one that changes something")
            }),
        }
    }

    /// Two replicas whose reigns end after each write would never be seen to work at once.
    fn rare_writes(&self, header: &Header, faults: &FaultLog) -> Option<String> {
        let is_fault_free = |&&(host, (from, to)): &&(Name, (Nanos, Nanos))| {
            let from = from - header.failure_timeout() - REACTION;
            let explains = |fault: &LoggedFault| {
                let disables = |host| fault.disables(host, &header.hosts);
                let is_of_other = !disables(host) && self.last.keys().copied().any(disables);
                fault.is_active_in(from, to) && !(is_of_other && fault.from < from && to < fault.to)
            };
            !faults.faults().iter().any(explains)
        };
        let &(host, (from, to)) = self.silences.iter().find(is_fault_free)?;
        Some(format!(
            "without a fault, {} passed between two writes of {host}, but a writer leads only for {}: increase idle \
             in the table observe, or add elected and deposed",
            to - from,
            header.plan.write_idle()
        ))
    }

    /// Returns the reason why a run without an anomaly proves nothing, with a remedy.
    pub fn problem(&self, header: &Header, faults: &FaultLog) -> Option<String> {
        let mut patterns = header.plan.deploy.write_patterns().iter().enumerate();
        let loss = |unread: &(Name, UnreadTraffic)| {
            format!(
                "{}, so writes may be missing: see `splitbrain man writes`",
                describe(unread)
            )
        };
        patterns
            .find_map(|(position, pattern)| self.problem_of(position, pattern))
            .or_else(|| self.lost.as_ref().map(loss))
            .or_else(|| self.unread_writer().as_ref().map(loss))
            .or_else(|| self.rare_writes(header, faults))
    }
}
