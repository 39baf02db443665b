//! The periods in which the faults of a run meet a condition, such as the lack of a majority.
use crate::fault_log::{FaultLog, LoggedFault};
use splitbrain_core::failover::{separates, stops};
use splitbrain_core::{Action, Name, Nanos};
use std::collections::BTreeSet;
use std::ops::Range;

/// Returns `true` if `host` runs despite `actions`, and reaches a majority of `voters`. A voter reaches itself.
pub fn reaches_majority(host: Name, voters: &[Name], actions: &[&Action]) -> bool {
    let is_reached = |voter: &&Name| !actions.iter().any(|action| separates(action, host, **voter));
    !actions.iter().any(|action| stops(action, host)) && voters.iter().filter(is_reached).count() * 2 > voters.len()
}

impl FaultLog {
    /// Returns the unbroken periods in which `holds` is true for the faults that act. `acts` says when a fault does.
    pub fn periods(
        &self,
        acts: impl Fn(&LoggedFault) -> Option<Range<Nanos>>,
        holds: impl Fn(&[&LoggedFault]) -> bool,
    ) -> Vec<(Nanos, Nanos)> {
        let faults = self.faults().iter().filter_map(|fault| Some((acts(fault)?, fault)));
        let faults: Vec<_> = faults.collect();
        let changes: BTreeSet<_> = faults
            .iter()
            .flat_map(|(period, _)| [period.start, period.end])
            .collect();
        let mut periods = Vec::<(Nanos, Nanos)>::new();
        for (&from, &to) in changes.iter().zip(changes.iter().skip(1)) {
            let active = faults.iter().filter(|(period, _)| period.contains(&from));
            if holds(&active.map(|(_, fault)| *fault).collect::<Vec<_>>()) {
                let continued = periods.pop_if(|(_, end)| *end == from);
                periods.push((continued.map_or(from, |(start, _)| start), to));
            }
        }
        periods
    }

    /// Returns the time before `end` in which `fault` certainly acted. A restart or the healing of another fault also
    /// ends the stop of a host.
    pub fn certain_period(&self, fault: &LoggedFault, end: Nanos) -> Option<Range<Nanos>> {
        let (from, to) = fault.certain?;
        let hosts = fault.action.hosts();
        let restarts = hosts.iter().filter_map(|host| self.next_restart(*host, from));
        let shares_host = |other: &&LoggedFault| other.action.hosts().iter().any(|host| hosts.contains(host));
        let others = self.faults().iter().filter(shares_host);
        let healings = others
            .filter_map(|other| Some(other.certain?.1))
            .filter(|to| *to > from);
        Some(from..restarts.chain(healings).fold(to.min(end), Nanos::min))
    }
}
