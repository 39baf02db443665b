//! Linearizability model for jobs that must run exactly once.
//!
//! Operations:
//! - `run` (also called `execute`) tries to run the given job. `ok` means that the job ran during this call and had not
//!   run before. `fail` with the reason `already-ran` means that the job had run before. `fail` with any other reason
//!   means that this call did not run the job.
//! - `ran` (also called `done`) returns whether the given job has run.
//! - `read` (also called `jobs`) returns a list of all jobs that have run. If a job ran twice, the list contains this
//!   job twice.
//!
//! A job is any value except nil. At most one `run` of each job can return `ok`. After a `run` with an unknown outcome,
//! the job may run once at any later time.
//!
//! **Time bounds.** Each call narrows down when a job ran:
//! - If a `run` returned `ok`, the job ran during this call. Otherwise, only a call with an unknown outcome can have
//!   run the job. The job then ran after the earliest such call began.
//! - If a call saw the job as done, the job ran before that call completed.
//! - If a call saw the job as not done, the job cannot have run before that call began.
//!
//! The history is valid if and only if no job has contradictory time bounds. This fast check requires that no `read` is
//! concurrent with another completed call. Other histories are checked with the slower general search.
use super::encoder::{Completion, Encoder, FastResult, Place};
use super::interner::Interner;
use crate::formats::Value;
use crate::{Call, Model};
use std::cell::RefCell;

/// Operation on jobs, with its result. Each job and each list is represented by a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum JobOp {
    /// The call ran this job, which had not run before.
    Run(u32),
    /// The call observed that this job had run.
    HasRun(u32),
    /// The call observed that this job had not run.
    HasNotRun(u32),
    /// The call observed that exactly the jobs in this list had run.
    ReadAll(u32),
    /// The call observed that this job had run twice, which is always a violation.
    RanTwice(u32),
}

use JobOp::{HasNotRun, HasRun, RanTwice, ReadAll, Run};

/// Model of a job runner. Each state is a sorted list of the jobs that have run.
pub(super) struct Jobs {
    lists: Vec<Vec<u32>>,
    states: RefCell<Interner<Vec<u32>>>,
}

impl Model for Jobs {
    type Op = JobOp;

    fn initial_state(&self) -> u32 {
        0
    }

    fn step(&self, state: u32, op: &JobOp) -> Option<u32> {
        let mut states = self.states.borrow_mut();
        let jobs = &states.values()[state as usize];
        let find = |job: &u32| jobs.binary_search(job);
        match op {
            Run(job) => {
                let at = find(job).err()?;
                let mut jobs = jobs.clone();
                jobs.insert(at, *job);
                Some(states.intern(&jobs))
            }
            HasRun(job) => find(job).is_ok().then_some(state),
            HasNotRun(job) => find(job).is_err().then_some(state),
            ReadAll(list) => (self.lists[*list as usize] == *jobs).then_some(state),
            RanTwice(_) => None,
        }
    }

    fn is_read_only(&self, op: &JobOp) -> bool {
        !matches!(op, Run(_))
    }
}

pub(super) struct JobEncoder {
    /// Assigns a number to each job. The number 0 belongs to nil, which is not a job.
    jobs: Interner<Value>,
    lists: Vec<Vec<u32>>,
}

impl JobEncoder {
    pub fn new() -> JobEncoder {
        JobEncoder {
            jobs: Interner::with_first_value(Value::Nil),
            lists: Vec::new(),
        }
    }

    fn job(&mut self, f: &str, job: &Value) -> Result<u32, String> {
        match job {
            Value::Nil => Err(format!("{f} needs a job, found nil")),
            job => Ok(self.jobs.intern(job)),
        }
    }

    fn list(&mut self, f: &str, result: &Value) -> Result<JobOp, String> {
        let Some(list) = result.elements() else {
            return Err(format!("{f} must return a list of jobs, found {result}"));
        };
        let list: Result<Vec<u32>, String> = list.iter().map(|job| self.job(f, job)).collect();
        let mut list = list?;
        list.sort_unstable();
        if let Some(twice) = list.windows(2).find(|pair| pair[0] == pair[1]) {
            return Ok(RanTwice(twice[0]));
        }
        self.lists.push(list);
        Ok(ReadAll(self.lists.len() as u32 - 1))
    }
}

impl Encoder for JobEncoder {
    type Model = Jobs;

    const OPERATIONS: &'static [&'static str] = &["run", "execute", "ran", "done", "read", "jobs"];

    fn encode(
        &mut self,
        _process: i64,
        f: &str,
        argument: &Value,
        completion: Completion,
    ) -> Result<Option<JobOp>, String> {
        Ok(Some(match (f, completion) {
            ("run" | "execute", Completion::Ok(_) | Completion::Unknown) => Run(self.job(f, argument)?),
            ("run" | "execute", Completion::Fail(Some("already-ran"))) => HasRun(self.job(f, argument)?),
            ("ran" | "done", Completion::Ok(Value::Bool(has_run))) => {
                let job = self.job(f, argument)?;
                if *has_run { HasRun(job) } else { HasNotRun(job) }
            }
            ("ran" | "done", Completion::Ok(other)) => {
                return Err(format!("{f} must return true or false, found {other}"));
            }
            ("read" | "jobs", Completion::Ok(list)) => self.list(f, list)?,
            _ => return Ok(None),
        }))
    }

    fn model(&self) -> Jobs {
        Jobs {
            lists: self.lists.clone(),
            states: RefCell::new(Interner::with_first_value(Vec::new())),
        }
    }

    fn check_in_linear_time(&self, calls: &[Call<JobOp>]) -> Option<FastResult> {
        if !are_lists_isolated(calls) {
            return None;
        }
        let mut bounds = TimeBounds {
            jobs: vec![JobBounds::default(); self.jobs.values().len()],
        };
        Some(FastResult {
            algorithm: "time bounds",
            conflicting_calls: bounds.check(calls, &self.lists).err().unwrap_or_default(),
        })
    }

    fn describe_conflict(&self, calls: &[Call<JobOp>], suspect: usize, place: Place) -> Option<String> {
        let call = &calls[suspect];
        let here = place(suspect);
        let name = |job: u32| self.jobs.describe(job);
        match call.op {
            Run(job) => {
                let is_same = |n: &usize| *n != suspect && calls[*n].op == call.op && calls[*n].is_completed_call();
                let other = (0..calls.len()).find(is_same)?;
                let [first, second] = [other.min(suspect), other.max(suspect)].map(place);
                Some(format!("job {} ran twice: in {first} and in {second}", name(job)))
            }
            RanTwice(job) => Some(format!("the read in {here} contains job {} twice", name(job))),
            ReadAll(list) => calls.iter().enumerate().find_map(|(n, earlier)| match earlier.op {
                Run(job) if earlier.end < call.begin && self.lists[list as usize].binary_search(&job).is_err() => Some(
                    format!("the read in {here} lacks job {}, which ran in {}", name(job), place(n)),
                ),
                _ => None,
            }),
            HasRun(_) | HasNotRun(_) => None,
        }
    }

    fn describe_op(&self, op: &JobOp) -> String {
        let name = |job: u32| self.jobs.describe(job);
        match *op {
            Run(job) => format!("run {}", name(job)),
            HasRun(job) => format!("{} has run", name(job)),
            HasNotRun(job) => format!("{} has not run", name(job)),
            RanTwice(job) => format!("{} has run twice", name(job)),
            ReadAll(list) => {
                let list: Vec<String> = self.lists[list as usize].iter().map(|job| name(*job)).collect();
                format!("read [{}]", list.join(" "))
            }
        }
    }
}

/// Returns `true` if no [`ReadAll`] is concurrent with another completed call.
fn are_lists_isolated(calls: &[Call<JobOp>]) -> bool {
    let mut last_end = 0;
    let mut last_list_end = 0;
    calls.iter().filter(|call| call.is_completed_call()).all(|call| {
        let is_list = matches!(call.op, ReadAll(_));
        let is_isolated = last_list_end <= call.begin && (!is_list || last_end <= call.begin);
        last_end = last_end.max(call.end);
        if is_list {
            last_list_end = last_list_end.max(call.end);
        }
        is_isolated
    })
}

/// Earliest or latest instant at which a job could have run. The pair contains a position in the history, and the index
/// of the call that implies the bound.
type Bound = Option<(u32, u32)>;

/// Lower and upper bounds on the time at which one job ran.
#[derive(Clone, Copy, Default)]
struct JobBounds {
    /// Call that ran the job and returned `ok`.
    acknowledged: Option<u32>,
    /// Start of the earliest `run` call whose outcome is unknown.
    pending: Bound,
    /// Upper bound: the earliest end of a call that saw the job as done.
    has_run: Bound,
    /// Lower bound: the latest start of a call that saw the job as not done.
    has_not_run: Bound,
}

struct TimeBounds {
    jobs: Vec<JobBounds>,
}

impl TimeBounds {
    /// Checks all calls. If the history is not linearizable, the error contains the calls that contradict each other.
    fn check(&mut self, calls: &[Call<JobOp>], lists: &[Vec<u32>]) -> Result<(), Vec<u32>> {
        for (n, call) in (0u32..).zip(calls) {
            match call.op {
                Run(job) => self.add_run(n, call, job)?,
                HasRun(job) => self.add_has_run(n, call, job),
                HasNotRun(job) => self.add_has_not_run(n, call, job),
                RanTwice(_) => return Err(vec![n]),
                ReadAll(list) => {
                    let mut list = lists[list as usize].iter().peekable();
                    for job in 1..self.jobs.len() as u32 {
                        match list.next_if(|next| **next == job) {
                            Some(_) => self.add_has_run(n, call, job),
                            None => self.add_has_not_run(n, call, job),
                        }
                    }
                }
            }
        }
        self.jobs.iter().try_for_each(|job| job.check(calls))
    }

    fn add_run(&mut self, n: u32, call: &Call<JobOp>, job: u32) -> Result<(), Vec<u32>> {
        let job = &mut self.jobs[job as usize];
        if !call.is_completed_call() {
            job.pending.get_or_insert((call.begin, n));
        } else if let Some(first) = job.acknowledged.replace(n) {
            return Err(vec![first, n]);
        }
        Ok(())
    }

    fn add_has_run(&mut self, n: u32, call: &Call<JobOp>, job: u32) {
        let job = &mut self.jobs[job as usize];
        let bound = (call.end, n);
        job.has_run = Some(job.has_run.map_or(bound, |before| before.min(bound)));
    }

    fn add_has_not_run(&mut self, n: u32, call: &Call<JobOp>, job: u32) {
        let job = &mut self.jobs[job as usize];
        job.has_not_run = job.has_not_run.max(Some((call.begin, n)));
    }
}

impl JobBounds {
    /// Checks that the job's lower and upper time bounds are consistent. On failure, returns the calls that contradict
    /// each other.
    fn check(&self, calls: &[Call<JobOp>]) -> Result<(), Vec<u32>> {
        let acknowledged = self.acknowledged.map(|n| (calls[n as usize], n));
        let (after, before) = match (acknowledged, self.has_run) {
            (Some((call, n)), _) => (Some((call.begin, n)), Some((call.end, n))),
            (None, None) => return Ok(()),
            (None, Some((_, n))) if self.pending.is_none() => return Err(vec![n]),
            (None, Some(_)) => (self.pending, None),
        };
        let after = after.max(self.has_not_run);
        let before = match (before, self.has_run) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (a, b) => a.or(b),
        };
        match (after, before) {
            (Some((from, a)), Some((to, b))) if from > to => {
                let is_pending = acknowledged.is_none() && self.pending == after;
                let mut conflict = if is_pending { vec![b] } else { vec![a, b] };
                conflict.sort_unstable();
                Err(conflict)
            }
            _ => Ok(()),
        }
    }
}
