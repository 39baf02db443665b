//! Checks that each job runs exactly once. Each run of a job is one write to the storage.
//!
//! A job must not run twice, and an acknowledged run must be in the storage. A host that has answered each request for
//! a job with `fail` must not run it, whatever the system promises. A job without an answer may have run or not, so
//! the jobs that never ran are only counted.

use super::log::{Log, Write};
use crate::checker::{Checker, CheckerInfo};
use crate::facts::Fact;
use crate::figures::counts;
use crate::findings::count;
use crate::order::{Act, Order, Owner, Rule, Terms};
use crate::state::State;
use crate::story::{sentence, tell};
use crate::table;
use splitbrain_core::event::Position;
use splitbrain_core::plan::Workload;
use splitbrain_core::{Body, Event, Guarantee, Kind, Name, SmallMap, Token, Verdict};
use std::collections::BTreeMap;

const GUARANTEE: Guarantee = Guarantee::ExactlyOnce;

pub(crate) const EXACTLY_ONCE: CheckerInfo = CheckerInfo {
    name: GUARANTEE.name(),
    about: "no job runs twice, and each acknowledged run took place; jobs that never ran are counted",
    applies: |header| header.plan.workload == Workload::Jobs,
    new: || {
        Box::new(ExactlyOnce {
            log: Log::default(),
            runs: Order::new(Rule::Unique),
            jobs: BTreeMap::new(),
        })
    },
};

const RUNS: Terms = Terms {
    guarantee: GUARANTEE,
    noun: "job",
    deed: |act| format!("ran job {}", act.number),
};

/// The requests that asked one host to run one job.
#[derive(Default)]
struct Requests {
    last_failure: Option<Position>,
    not_failed: u64,
}

#[derive(Default)]
struct Job {
    runs: Vec<Write>,
    /// The first acknowledged run.
    acknowledged: Option<Write>,
    requests: SmallMap<Name, Requests>,
}

impl Job {
    fn ran_after_failure(&self) -> Option<Fact> {
        self.runs.iter().find_map(|run| {
            let Write { by, value, .. } = *run;
            let requests = self.requests.get(&by).filter(|requests| requests.not_failed == 0)?;
            let at = requests.last_failure?;
            let answer = sentence(
                at,
                by,
                format!("{by} answered `fail` to every request to run job {value}"),
            );
            let title = format!("{by} ran job {value}, but had answered that the job failed");
            Some(tell(GUARANTEE, title, [answer, run.accepted()]).of_kind(table::Kind::Contradiction))
        })
    }
}

fn never_ran(&Write { seq, value, by, at, .. }: &Write) -> Fact {
    let text = format!("{by} answered that job {value} ran as write {seq}, but no write in the storage is this job");
    tell(
        GUARANTEE,
        format!("{by} acknowledged job {value}, which never ran"),
        [sentence(at, by, text)],
    )
}

struct ExactlyOnce {
    log: Log,
    runs: Order,
    jobs: BTreeMap<u64, Job>,
}

impl Checker for ExactlyOnce {
    fn process_event(&mut self, event: &Event, state: &State) {
        let at = event.position();
        if let Some(run) = self.log.read(event, state) {
            self.runs.add(Act::new(run.by, run.value, at).owned_by(Owner::Act));
            self.jobs.entry(run.value).or_default().runs.push(run);
        } else if let Body::Run {
            host: by,
            job: value,
            seq,
            ..
        } = event.body
        {
            let job = self.jobs.entry(value).or_default();
            let requests = job.requests.or_default(by);
            match (event.kind, seq) {
                (Kind::Invoke, _) => requests.not_failed += 1,
                (Kind::Fail, _) => {
                    requests.not_failed = requests.not_failed.saturating_sub(1);
                    requests.last_failure = Some(at);
                }
                (Kind::Ok, Some(seq)) => {
                    let token = Token::NONE;
                    job.acknowledged.get_or_insert(Write {
                        seq,
                        token,
                        value,
                        by,
                        at,
                    });
                }
                _ => {}
            }
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if let Some(why) = state.unreliable_storage_reason() {
            return Verdict::unknown(EXACTLY_ONCE.name, why);
        }
        let jobs = |is_counted: fn(&Job) -> bool| self.jobs.values().filter(|job| is_counted(job)).count() as u64;
        let once = jobs(|job| job.runs.len() == 1);
        let again = jobs(|job| job.runs.len() > 1);
        let never = jobs(|job| job.runs.is_empty() && job.acknowledged.is_none());
        let unstored = self.jobs.values().filter(|job| job.runs.is_empty());
        let (lost, unconfirmed): (Vec<_>, Vec<_>) = unstored
            .filter_map(|job| job.acknowledged)
            .partition(|run| self.log.is_complete_until(run.seq));

        let mut anomalies = self.runs.judge(state, |conflict| RUNS.fact(conflict));
        let denied = self.jobs.values().filter_map(Job::ran_after_failure);
        anomalies.extend(denied.chain(lost.iter().map(never_ran)).map(|found| found.judge(state)));
        let all = count(self.jobs.len() as u64, "job", "jobs");
        let mut summary = format!("of {all}, {once} ran once, {again} ran more than once, and {never} never ran");
        if !lost.is_empty() {
            summary += &format!("; {} were acknowledged but never ran", lost.len());
        }
        let doubt = self.log.doubt(unconfirmed.iter().map(|run| run.at), state);
        let verdict = Verdict::new(EXACTLY_ONCE.name, summary, anomalies);
        Verdict {
            measurements: counts(&[
                ("jobs run once", once),
                ("jobs run again", again),
                ("jobs acknowledged and lost", lost.len() as u64),
                ("jobs never run", never),
            ]),
            ..self.log.conclude(GUARANTEE, verdict, doubt, state)
        }
    }
}
