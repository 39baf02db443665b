//! Checks that each job runs exactly once.
//!
//! Each run of a job is one write to the storage, so the history shows how often the job ran. The checker reports these
//! violations:
//! - A job ran twice, for example because a scheduler retried it.
//! - A host acknowledged the run of a job, but the run is not in the storage.
//!
//! Protocol violation: a host answered every request for a job with `fail`, but ran the job. The checker reports this
//! wrong answer even if the system promises no guarantee.
//!
//! If a request for a job got no answer, the job may have run or not. It is therefore not a violation if an
//! unacknowledged job never ran. The checker only counts these jobs. An acknowledged job counts as lost if its write is
//! missing although the storage has reported later writes. The verdict is unknown if storage events are missing from
//! the history.
use crate::checker::{Checker, CheckerInfo};
use crate::facts::{Fact, fact};
use crate::figures::figure;
use crate::findings::{Findings, count};
use crate::state::State;
use crate::table;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::plan::Workload;
use splitbrain_core::{Body, Event, Guarantee, Kind, Name, SmallMap, Verdict, name};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::ExactlyOnce.name(),
    about: "no job runs twice, and each acknowledged run took place; jobs that never ran are counted",
    applies: |header| header.plan.workload == Workload::Jobs,
    new: || Box::<ExactlyOnce>::default(),
};

#[derive(Clone, Copy)]
struct Run {
    seq: u64,
    by: Name,
    at: Position,
}

/// Summary of the requests that asked one host to run one job.
#[derive(Clone, Copy, Default)]
struct Requests {
    failed: Option<Position>,
    /// Number of requests that did not fail.
    others: u64,
}

#[derive(Default)]
struct Job {
    runs: Vec<Run>,
    /// First acknowledged run of the job. The flag is `true` if the acknowledgement was recorded before the final
    /// phase.
    acknowledged: Option<(Run, bool)>,
    requests: SmallMap<Name, Requests>,
}

#[derive(Default)]
struct ExactlyOnce {
    jobs: BTreeMap<u64, Job>,
    last_seq: u64,
    gaps: u64,
}

impl ExactlyOnce {
    fn request(&mut self, host: Name, job: u64, seq: Option<u64>, event: &Event, settled: bool) {
        let at = event.position();
        let job = self.jobs.entry(job).or_default();
        let requests = job.requests.or_default(host);
        match event.kind {
            Kind::Invoke => requests.others += 1,
            Kind::Fail => {
                requests.others -= 1;
                requests.failed = Some(at);
            }
            Kind::Ok | Kind::Info => {}
        }
        if let (Kind::Ok, Some(seq)) = (event.kind, seq) {
            job.acknowledged.get_or_insert((Run { seq, by: host, at }, !settled));
        }
    }

    /// Finds the acknowledged jobs that have no write in the storage. Returns the jobs that are certainly lost, and a
    /// count of the jobs that the storage may not have reported yet.
    fn unstored(&self) -> (Vec<(u64, Run)>, u64) {
        let mut lost = Vec::new();
        let mut unreported = 0;
        for (number, job) in self.jobs.iter().filter(|(_, job)| job.runs.is_empty()) {
            match job.acknowledged {
                Some((run, _)) if run.seq <= self.last_seq && self.gaps == 0 => lost.push((*number, run)),
                Some((_, early)) => unreported += u64::from(early),
                None => {}
            }
        }
        (lost, unreported)
    }

    fn doubt(&self, unreported: u64, settled: bool) -> Option<String> {
        if self.gaps > 0 {
            let events = count(self.gaps, "storage event", "storage events");
            return Some(format!("the history is incomplete: {events} missing"));
        }
        let runs = count(unreported, "acknowledged run", "acknowledged runs");
        (unreported > 0 && settled).then(|| format!("{runs} not confirmed: the reports of the storage ended too early"))
    }
}

fn ran_again(job: u64, runs: &[Run]) -> Fact {
    let describe = |run: &Run| {
        format!(
            "{host} ran job {job} as write {seq} (#{event}).",
            host = run.by,
            seq = run.seq,
            event = run.at.index
        )
    };
    let evidence: Vec<Position> = runs.iter().map(|run| run.at).collect();
    let hosts: BTreeSet<Name> = runs.iter().map(|run| run.by).collect();
    let by = name::format_list(hosts.iter().copied());
    let title = match runs.len() {
        2 => format!("job {job} ran twice, on {by}"),
        n => format!("job {job} ran {n} times, on {by}"),
    };
    let hosts: Vec<Name> = hosts.into_iter().collect();
    fact(
        Guarantee::ExactlyOnce,
        title,
        runs.iter().map(describe).collect(),
        &evidence,
        &hosts,
    )
}

fn lost(job: u64, run: &Run, last_seq: u64) -> Fact {
    let story = vec![
        format!(
            "{host} answered that job {job} ran as write {seq} (#{event}).",
            host = run.by,
            seq = run.seq,
            event = run.at.index
        ),
        format!("The storage reported {last_seq} writes, and none of them is a run of job {job}."),
    ];
    let title = format!("{host} acknowledged job {job}, which never ran", host = run.by);
    fact(Guarantee::ExactlyOnce, title, story, &[run.at], &[run.by])
}

fn ran_after_fail(number: u64, job: &Job) -> Option<Fact> {
    let (run, failed) = job.runs.iter().find_map(|run| {
        let requests = job.requests.get(&run.by).filter(|requests| requests.others == 0)?;
        Some((run, requests.failed?))
    })?;
    let host = run.by;
    let story = vec![
        format!(
            "{host} answered `fail` to every request to run job {number} (last answer: #{event}).",
            event = failed.index
        ),
        format!(
            "The storage accepted the run of this job as write {seq} (#{event}).",
            seq = run.seq,
            event = run.at.index
        ),
    ];
    let title = format!("{host} ran job {number}, but had answered that the job failed");
    Some(fact(Guarantee::ExactlyOnce, title, story, &[failed, run.at], &[host]))
}

impl Checker for ExactlyOnce {
    fn process_event(&mut self, event: &Event, state: &State) {
        match event.body {
            Body::Run { host, job, seq, .. } => {
                self.request(host, job, seq, event, state.phases.contains_key(&RunPhase::Final));
            }
            Body::Stored { seq, value, by, .. } => {
                self.gaps += seq.saturating_sub(self.last_seq).saturating_sub(1);
                self.last_seq = self.last_seq.max(seq);
                let at = event.position();
                self.jobs.entry(value).or_default().runs.push(Run { seq, by, at });
            }
            _ => {}
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if let Some(doubt) = state.unreliable_storage_reason() {
            return Verdict::unknown(CHECKER.name, doubt);
        }
        let of = |pick: &dyn Fn(&Job) -> bool| self.jobs.values().filter(|job| pick(job)).count() as u64;
        let ran = of(&|job| !job.runs.is_empty());
        let acknowledged = of(&|job| job.acknowledged.is_some());
        let never = of(&|job| job.runs.is_empty() && job.acknowledged.is_none());
        let again = of(&|job| job.runs.len() > 1);
        let (unstored, unreported) = self.unstored();
        let mut findings = Findings::default();
        for (number, job) in &self.jobs {
            if job.runs.len() > 1 {
                findings.add(ran_again(*number, &job.runs));
            }
            ran_after_fail(*number, job)
                .into_iter()
                .for_each(|breach| findings.add(breach.of_kind(table::Kind::Contradiction)));
        }
        for (job, run) in &unstored {
            findings.add(lost(*job, run, self.last_seq));
        }
        let settled = state.phases.contains_key(&RunPhase::Final);
        let mut verdict = if let Some(doubt) = self.doubt(unreported, settled).filter(|_| findings.is_empty()) {
            Verdict::unknown(CHECKER.name, doubt)
        } else if ran + acknowledged == 0 {
            state.no_evidence_verdict(CHECKER.name, Guarantee::ExactlyOnce, "no job ran")
        } else {
            let jobs = count(self.jobs.len() as u64, "job", "jobs");
            let mut summary = format!(
                "of {jobs}, {once} ran once, {again} ran more than once, and {never} never ran",
                once = ran - again
            );
            if !unstored.is_empty() {
                summary += &format!("; {lost} were acknowledged but never ran", lost = unstored.len());
            }
            findings.verdict(CHECKER.name, state, summary)
        };
        verdict.measurements = vec![
            figure("jobs run once", (ran - again) as f64, ""),
            figure("jobs run again", again as f64, ""),
            figure("jobs acknowledged and lost", unstored.len() as f64, ""),
            figure("jobs never run", never as f64, ""),
        ];
        verdict
    }
}
