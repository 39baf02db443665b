//! Checks that a connected majority of healthy servers elects a leader while faults are active.
//!
//! It is a violation if such a majority has no leader for longer than the system's maximum failover time. As proof,
//! every healthy host connected to the majority must still answer "not leader" after that time. If one of these hosts
//! restarts, the time is counted from its first status report. The reason is that a server cannot vote while it is
//! starting.
//!
//! A partially connected or slow host can disturb the elections of a correct system (Jensen, Howard and Mortier,
//! "Examining Raft's behaviour during partial network failures", 2021). If such a host exists, the checker reports a
//! missing leader as a warning (a *hazard*) instead of a violation.
//!
//! Unless a server has started again, an estimated bound is limited by the lease ([`crate::estimates::lease_bound`]).
//! In a pool of workers, a host leads while it has a job. A leader that does no work for as long is a hazard
//! ([`Hangs`]).
//!
//! The checker also reports the time from each fault that disables the leader to the next election
//! ([`splitbrain_core::failover`]).
//!
//! Caveats: the time without a leader is counted from zero again whenever a host joins or leaves the majority. The
//! checker looks for a connected majority with a greedy algorithm, which may overlook one. The checker does not apply
//! to the workload `lock`, in which no host leads while the lock is free.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::{Fact, fact};
use crate::figures::{figure, percentiles};
use crate::findings::count;
use crate::idle_lock;
use crate::job_gaps;
use crate::state::State;
use crate::table;
use crate::work_gaps::Hangs;
use splitbrain_core::event::Position;
use splitbrain_core::host::LARGE_CLUSTER_THRESHOLD;
use splitbrain_core::plan::Workload;
use splitbrain_core::{Body, Event, Guarantee, HostRole, HostSpec, Kind, Name, Nanos, SmallMap, Verdict, name};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Progress.name(),
    about: "a connected majority elects a leader within the promised time",
    applies: |header| {
        header.guarantee_time_bound(Guarantee::Progress).is_some() && header.plan.workload != Workload::Lock
    },
    new: || Box::<Progress>::default(),
};

#[derive(Default)]
struct Progress {
    majority: Option<Majority>,
    /// Event from which the time without a leader is counted. It is reset when the majority changes or a leader is
    /// seen.
    since: Option<Position>,
    /// The most recent event that shows a host in `Majority::candidates` finishing a restart.
    last_startup: Option<Position>,
    /// Hosts that answered "not leader" to a request sent after the failover deadline, with each answer's position.
    late_answers: SmallMap<Name, Position>,
    /// Whether the current period without a leader is already reported.
    is_reported: bool,
    /// Whether a server has started again since the last sign of a leader.
    has_new_server: bool,
    /// Whether `majority` must be recomputed, for example because a fault has started or ended.
    is_outdated: bool,
    /// Longest time for which a connected majority had no leader.
    longest: Nanos,
    /// Event at which `majority` was found.
    majority_since: Option<Position>,
    hangs: Hangs,
    anomalies: Vec<Fact>,
}

#[derive(PartialEq)]
struct Majority {
    servers: Vec<Name>,
    /// Healthy hosts that can lead and are connected to all `servers`.
    candidates: Vec<Name>,
    /// Running hosts that have an open link to one of the `servers`.
    reachable: Vec<Name>,
}

fn find_majority(state: &State) -> Option<Majority> {
    let faults = &state.faults;
    let select = |filter: &dyn Fn(&HostSpec) -> bool| -> Vec<Name> {
        let mut names = Vec::with_capacity(state.header.hosts.len());
        names.extend(
            state
                .header
                .hosts
                .iter()
                .filter(|host| filter(host))
                .map(|host| host.name),
        );
        names
    };
    let mut voters = select(&|host| host.is_replica() && Some(host.name) != state.receiver);
    if voters.is_empty() {
        voters = select(&|host| host.accepts_operations);
    }
    let half = voters.len() / 2;
    // Each attempt compares all pairs of hosts, so a large cluster gets only a few attempts.
    let step = if voters.len() > LARGE_CLUSTER_THRESHOLD {
        voters.len() / 3
    } else {
        1
    };
    let is_healthy: Vec<_> = voters.iter().map(|voter| faults.is_healthy(*voter)).collect();
    let is_connected = |host, group: &[Name]| group.iter().all(|other| faults.are_connected(host, *other));
    let group_from = |first: usize| {
        let mut group = Vec::with_capacity(voters.len());
        for n in (first..voters.len()).chain(0..first) {
            if is_healthy[n] && is_connected(voters[n], &group) {
                group.push(voters[n]);
            }
        }
        group
    };
    if is_healthy.iter().filter(|is_healthy| **is_healthy).count() <= half {
        return None;
    }
    let servers = (0..voters.len())
        .step_by(step)
        .map(group_from)
        .find(|group| group.len() > half && state.has_majority_of_each_kind(|host| group.contains(host)))?;
    let can_lead = |host| servers.contains(&host) || (faults.is_healthy(host) && is_connected(host, &servers));
    let is_reachable =
        |host| !faults.is_stopped(host) && !servers.iter().all(|server| faults.are_separated(host, *server));
    Some(Majority {
        candidates: select(&|host| host.accepts_operations && can_lead(host.name)),
        reachable: select(&|host| {
            host.role != HostRole::Storage && (servers.contains(&host.name) || is_reachable(host.name))
        }),
        servers,
    })
}

impl Majority {
    fn describe(&self, since: Position, answers: &SmallMap<Name, Position>, bound: Nanos) -> Fact {
        let list = |hosts: &[Name]| name::format_list(hosts.iter().copied());
        let last = answers.values().max().unwrap_or(&since);
        let story = vec![
            format!(
                "{} were healthy and connected since {:#} (#{}).",
                list(&self.servers),
                since.time,
                since.index
            ),
            format!(
                "{} later, {} did not lead (#{}).",
                last.time - since.time,
                list(&self.candidates),
                last.index
            ),
        ];
        let evidence: Vec<Position> = answers.values().copied().chain([since]).collect();
        let title = format!("a connected majority had no leader for more than {bound}");
        let mut found = fact(Guarantee::Progress, title, story, &evidence, &self.candidates);
        if let Some(host) = self
            .reachable
            .iter()
            .find(|host| !self.servers.contains(host) && !self.candidates.contains(host))
        {
            found.kind = table::Kind::DisturbedVacancy;
            found
                .explanation
                .push(format!("{host} had a fault, and may have disturbed the elections."));
        }
        found
    }
}

impl Checker for Progress {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Follower, Topic::Leader, Topic::Fault, Topic::Work]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        let at = event.position();
        self.hangs.update(state);
        self.is_outdated |= match (&event.body, event.kind) {
            // A fault is active from the start of its injection until its healing is confirmed.
            (Body::Fault(_), Kind::Ok) | (Body::Heal(_), Kind::Invoke) => !event.killed_or_exited_hosts().is_empty(),
            (Body::Phase { .. }, _) => true,
            _ => state.faults.last_change == Some(at),
        };
        if let Body::Started { host, incarnation: 2.. } = event.body {
            self.has_new_server |= state
                .header
                .hosts
                .iter()
                .any(|other| other.name == host && other.is_replica());
        }
        // Hundreds of hosts can start together. One search after the last start is enough.
        if state.header.hosts.len() > LARGE_CLUSTER_THRESHOLD
            && matches!(event.body, Body::Started { .. } | Body::Ready { .. })
        {
            return;
        }
        if std::mem::take(&mut self.is_outdated) {
            let majority = find_majority(state).filter(|_| state.is_faults_phase());
            if majority != self.majority || matches!(event.body, Body::Stalled { .. }) {
                self.majority = majority;
                self.since = Some(at);
                self.late_answers = SmallMap::default();
                self.majority_since = Some(at);
            }
        }
        let (Some(majority), Some(since), Some(host)) = (&self.majority, self.since, event.body.host()) else {
            return;
        };
        let belief = state.belief_from_event.as_ref();
        if state.last_finished_restart([host].into_iter()) == Some((at, host)) && majority.candidates.contains(&host) {
            self.last_startup = Some(at);
            self.late_answers = SmallMap::default();
        }
        let has_led = belief.is_some_and(|belief| belief.leadership_claim().is_some())
            || matches!(event.body, Body::Deposed { .. });
        if matches!(event.body, Body::Elected { .. }) || (belief.is_some() && !self.late_answers.is_empty()) {
            self.longest = self.longest.max(at.time - since.time);
        }
        if let Some(available) = self.majority_since.max(self.last_startup)
            && belief.is_some_and(|belief| belief.leadership_claim().is_some())
            && majority.candidates.contains(&host)
        {
            self.hangs.note_claim(host, at, available, state);
        }
        if has_led && (majority.reachable.contains(&host) || state.may_lock_in_folder()) {
            self.since = Some(at);
            self.late_answers = SmallMap::default();
            self.is_reported = false;
            self.has_new_server = false;
        } else if let Some(invoked) = belief.and_then(|belief| belief.invoked_at)
            && let Some(bound) = state
                .lease_bound
                .filter(|_| !self.has_new_server)
                .or(state.failover_bound())
            && let since = since.max(self.last_startup.unwrap_or(since))
            && invoked.time > since.time + bound
            && majority.candidates.contains(&host)
            && self.late_answers.insert(host, at).is_none()
            && self.late_answers.values().len() == majority.candidates.len()
        {
            let found = majority.describe(since, &self.late_answers, bound);
            // One period without a leader is one anomaly, even if the faults change during this period.
            match self.anomalies.last_mut().filter(|_| self.is_reported) {
                Some(known) if known.kind != found.kind && found.kind == table::Kind::Vacancy => *known = found,
                Some(_) => {}
                None => self.anomalies.push(found),
            }
            self.is_reported = true;
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        if let Some(jobs) = state.activity.jobs.as_ref().filter(|_| state.sources.leader.is_none()) {
            return job_gaps::judge_progress(std::mem::take(&mut self.anomalies), jobs, state);
        }
        self.anomalies
            .retain(|found| !idle_lock::is_between_runs(state, found.to));
        let bound = state
            .header
            .guarantee_time_bound(Guarantee::Progress)
            .unwrap_or(Nanos::MAX);
        let lasted = self.anomalies.iter().map(|found| found.to - found.from).min();
        let bound = state
            .lease_bound
            .filter(|_| lasted.is_some_and(|time| time <= bound))
            .unwrap_or(bound);
        let summary = match self.anomalies.len() as u64 {
            0 if !self.hangs.found.is_empty() => "the work stopped under a leader".to_string(),
            0 => format!("no connected majority was leaderless for {bound}"),
            n => format!(
                "a connected majority was leaderless for {bound} in {}",
                count(n, "period", "periods")
            ),
        };
        let found = self.anomalies.drain(..).chain(self.hangs.found.drain(..));
        let mut verdict = Verdict::new(CHECKER.name, summary, found.map(|fact| fact.judge(state)).collect());
        let outages = state.outages();
        let times = outages.times(|fault| fault.is_some());
        verdict.measurements = percentiles("fault to election", times);
        verdict.measurements.extend([
            figure(
                "longest time without a leader",
                outages.longest_leaderless.as_secs_f64(),
                "s",
            ),
            figure("longest wait of a connected majority", self.longest.as_secs_f64(), "s"),
        ]);
        let timeout = state.header.promises.iter().find_map(|promise| promise.failure_timeout);
        if let (Some(longest), Some(timeout)) = (outages.times(|_| true).map(|times| times.max), timeout) {
            let ratio = longest.as_secs_f64() / timeout.as_secs_f64();
            verdict.summary +=
                &format!("; the longest failover took {longest}, {ratio:.1} times the timeout of {timeout}");
            verdict
                .measurements
                .push(figure("TTL or election timeout", timeout.as_secs_f64(), "s"));
        }
        verdict
    }
}
