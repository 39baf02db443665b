//! The jobs of a run, and the table of the gaps between them, for the terminal, Markdown and HTML.
use crate::Run;
use crate::text::{format_duration, truncate_text};
use splitbrain_analysis::activity::Activity;
use splitbrain_analysis::fault_log::FaultLog;
use splitbrain_core::sources::{Cadence, Sources};
use splitbrain_core::{Event, Guarantee, Name, Nanos};
use std::cmp::Reverse;

/// Maximum number of faults in the table. Those with the longest gaps are shown.
const MAX_FAULTS: usize = 10;

/// The names of the columns of [`gaps`].
pub(crate) const GAP_COLUMNS: [&str; 2] = ["fault", "longest time without a job"];

pub(crate) struct JobStart<'a> {
    pub time: Nanos,
    pub host: Name,
    pub key: &'a str,
}

/// Returns the start of each job.
pub(crate) fn starts(events: &[Event], sources: Sources) -> impl Iterator<Item = JobStart<'_>> {
    events.iter().filter_map(move |event| {
        let job = sources.started_job(&event.body)?;
        Some(JobStart {
            time: event.time,
            host: event.body.host()?,
            key: job,
        })
    })
}

/// Returns the numbers of jobs, repetitions and missed ticks as a sentence, or `None` for a run without jobs.
pub(crate) fn summary<'a>(run: &Run<'a>) -> Option<&'a str> {
    let mut verdicts = run.sources().job.is_some().then_some(run.verdicts)?.iter();
    let once = verdicts.find(|verdict| verdict.checker == Guarantee::ExactlyOnce.name())?;
    (!once.measurements.is_empty()).then_some(&once.summary)
}

/// Returns one row for each fault.
pub(crate) fn gaps(run: &Run) -> Vec<[String; 2]> {
    if run.sources().cadence != Cadence::Steady {
        return Vec::new();
    }
    let log = FaultLog::from_events(run.events);
    let end = run.events.last().map_or(Nanos::ZERO, |event| event.time);
    let jobs = Activity::of(run.header, run.events, &log)
        .jobs
        .filter(|jobs| !jobs.starts.is_empty());
    let mut gaps = jobs.map(|jobs| jobs.gaps_by_fault(&log, end)).unwrap_or_default();
    gaps.sort_by_key(|(_, gap)| Reverse(gap.duration));
    gaps.truncate(MAX_FAULTS);
    gaps.sort_by_key(|(fault, _)| fault.id);
    gaps.iter()
        .map(|(fault, gap)| {
            let label = format!("{}: {}", fault.id.unwrap_or_default(), fault.description);
            let time = match gap.ended {
                true => format_duration(gap.duration),
                false => "until the end of the run".into(),
            };
            [truncate_text(&label, 50), time]
        })
        .collect()
}
