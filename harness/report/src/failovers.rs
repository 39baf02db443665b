//! The table of failover times by kind of fault, for the terminal, Markdown and HTML.
use crate::Run;
use crate::text::{format_count, format_duration};
use crate::timeline::Timeline;
use splitbrain_analysis::clients::ClientLog;
use splitbrain_analysis::fault_log::FaultLog;
use splitbrain_analysis::timeline::FailoverGroup;
use splitbrain_core::Nanos;
use splitbrain_core::plan::Subject;

/// One row for each kind of fault. A row starts with the kind and the number of failovers.
pub(crate) struct FailoverTable {
    /// Names of the other columns.
    pub times: &'static [&'static str],
    pub rows: Vec<Vec<String>>,
}

impl FailoverTable {
    /// The last two columns exist only if a failover had to wait for a majority.
    pub fn new(run: &Run, timeline: &Timeline) -> FailoverTable {
        const TIMES: [&str; 4] = ["median", "max", "max without majority", "max with majority"];
        let mut groups = FaultLog::from_events(run.events).failover_groups(&timeline.outages, &run.header.hosts);
        // Members that all accept writes do not replace each other.
        if run.header.plan.subject() == Subject::Database
            && !ClientLog::from_events(run.events).equal_members().is_empty()
        {
            groups.clear();
        }
        let has_waited = groups.iter().any(|group| group.without_majority > Nanos::ZERO);
        let times = &TIMES[..if has_waited { 4 } else { 2 }];
        let row = |group: &FailoverGroup| {
            let durations = [
                group.times.median,
                group.times.max,
                group.without_majority,
                group.with_majority,
            ];
            let first = [group.fault.to_string(), format_count(group.times.count as u64)];
            first
                .into_iter()
                .chain(durations.map(format_duration).into_iter().take(times.len()))
                .collect()
        };
        FailoverTable {
            times,
            rows: groups.iter().map(row).collect(),
        }
    }
}
