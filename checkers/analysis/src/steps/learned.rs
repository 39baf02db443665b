//! Learns the steps of a program from its runs.
use super::winner;
use crate::grants::GrantLog;
use crate::unread::UnreadConnections;
use crate::writers::with_reigns;
use splitbrain_core::belief::Beliefs;
use splitbrain_core::event::RunPhase;
use splitbrain_core::sources::{Cadence, Sources};
use splitbrain_core::steps::{StepEvent, WATCH, without_values};
use splitbrain_core::writes::{WriteOutcome, WriteProtocol};
use splitbrain_core::{Action, Body, Event, Header, Kind, Name, Nanos};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// When a replica sends a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Situation {
    /// A standby replaces the only leader.
    Takeover,
    /// The only leader goes on.
    Holding,
    /// The only leader has got SIGTERM.
    Shutdown,
    /// Any replica works, in a run with jobs, keys, several holders, or leaders that take turns.
    Job,
    /// A replica has just started.
    Start,
    /// A replica that works only at its start has started with fresh data.
    FirstStart,
}

impl Situation {
    /// All situations.
    pub const ALL: [Situation; 6] = {
        use Situation::*;
        [Takeover, Holding, Shutdown, Job, Start, FirstStart]
    };

    /// Returns the name of the situation, for example `first-start`.
    pub fn name(self) -> &'static str {
        match self {
            Situation::Takeover => "takeover",
            Situation::Holding => "holding",
            Situation::Shutdown => "shutdown",
            Situation::Job => "job",
            Situation::Start => "start",
            Situation::FirstStart => "first-start",
        }
    }
}

/// What the requests of one step have shown.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// Number of the requests.
    pub count: u64,
    /// Hosts that have sent one.
    pub hosts: BTreeSet<Name>,
    /// Whether one may have changed something.
    pub changes: bool,
    /// Whether one was work.
    pub is_work: bool,
    /// Whether one was part of a transaction.
    pub in_transaction: bool,
    /// Number of those that came directly after another step of their host.
    pub follows: u64,
    /// The same after a step that may have changed something, or at any time after such a step with the same object.
    pub follows_change: u64,
    /// Number of those that the server accepted, directly before another change of the same object.
    pub precedes_change: u64,
    /// Number of those that came directly before or after an election, a step-down or a job of their host.
    pub surrounds: u64,
    /// Number of those that were the last request of their host before its work.
    pub leads_to_work: u64,
    /// Whether it reads an object that the work changes.
    pub reads_work: bool,
    /// Whether it names a lock that a witness has seen, or calls a function for locks.
    pub touches_lock: bool,
}

/// The steps of some runs.
#[derive(Clone, Debug, Default)]
pub struct Learned {
    /// What each step has shown in each situation.
    pub steps: BTreeMap<(Situation, String), Seen>,
    /// The steps that were sent after the setup. No trial can reach the others, unless it starts with fresh data.
    pub recurring: BTreeSet<String>,
    /// The servers whose connections were not read, with the reasons.
    pub unread: BTreeSet<String>,
    /// Describes the first of these connections that may have the requests of the lock, or else the first with TLS.
    pub hidden: Option<String>,
    /// The protocols of the requests. [`Learned::merge`] leaves them out.
    pub protocols: Vec<WriteProtocol>,
    /// Whether a replica has watched objects of Kubernetes. [`Learned::merge`] leaves this out too.
    pub has_watches: bool,
}

/// The moments of a run that decide the situation of a request.
#[derive(Default)]
struct Moments {
    sources: Sources,
    beliefs: Beliefs,
    grants: GrantLog,
    unread: UnreadConnections,
    faults_began: Option<Nanos>,
    /// The time at which each host was first ready. Earlier requests can be those of the command `setup`.
    ready: BTreeMap<Name, Nanos>,
    /// The hosts that a fault has hit.
    targets: BTreeSet<Name>,
    /// Whether a leader has stepped down that no fault had hit, as one that holds its lock for a moment does.
    has_turns: bool,
    /// The elections and the jobs of each host.
    wins: BTreeMap<Name, Vec<Nanos>>,
    /// Each SIGTERM, until the next start of its host.
    shutdowns: Vec<(Name, Range<Nanos>)>,
    steps: BTreeMap<Name, Vec<StepEvent>>,
}

impl Moments {
    fn apply_event(&mut self, event: &Event) {
        self.beliefs.apply_event(event);
        self.grants.apply_event(event);
        self.unread.apply_event(event);
        if let Some(host) = winner(event, self.sources) {
            self.wins.entry(host).or_default().push(event.time);
        }
        match &event.body {
            Body::Fault(step) => self.targets.extend(&step.targets),
            Body::Ready { host } => _ = self.ready.entry(*host).or_insert(event.time),
            Body::Deposed { host, .. } => self.has_turns |= !self.targets.contains(host),
            _ => {}
        }
        match &event.body {
            Body::Step(host, step) => self.steps.entry(*host).or_default().push(step.as_ref().clone()),
            Body::Phase { phase } if *phase == RunPhase::Faults => self.faults_began = Some(event.time),
            Body::Fault(step) if event.kind == Kind::Invoke && matches!(step.action, Action::Terminate { .. }) => {
                self.shutdowns
                    .extend(step.targets.iter().map(|host| (*host, event.time..Nanos::MAX)));
            }
            Body::Started { host, .. } => {
                let own = self.shutdowns.iter_mut().filter(|shutdown| shutdown.0 == *host);
                own.for_each(|(_, period)| period.end = event.time.min(period.end));
            }
            _ => {}
        }
    }

    fn has_win(&self, host: Name, from: Nanos, to: Nanos) -> bool {
        let wins = self.wins.get(&host).map_or(&[][..], Vec::as_slice);
        wins.get(wins.partition_point(|at| *at < from))
            .is_some_and(|at| *at <= to)
    }

    /// Returns `None` for the requests of a standby that only waits.
    fn situation(&self, host: Name, time: Nanos, header: &Header) -> Option<Situation> {
        let timeout = header.failure_timeout();
        let is_single = self.sources.has_one_leader() && !self.has_turns;
        let leads = |at: Nanos| {
            let mut own = self.beliefs.reigns().iter().filter(|reign| reign.host == host);
            own.any(|reign| reign.first_evidence.time <= at && reign.end.as_ref().is_none_or(|(end, _)| at <= end.time))
        };
        let is_ready = self.ready.get(&host).is_none_or(|ready| *ready <= time);
        let mut shutdowns = self.shutdowns.iter();
        match shutdowns.find(|(own, period)| *own == host && period.contains(&time)) {
            _ if self.sources.cadence == Cadence::Once => is_ready.then_some(Situation::FirstStart),
            Some((_, period)) => (is_single && leads(period.start)).then_some(Situation::Shutdown),
            None if is_ready && !is_single && self.wins.values().flatten().any(|win| *win <= time + timeout) => {
                Some(Situation::Job)
            }
            None if self.faults_began.is_none_or(|began| time < began) => Some(Situation::Start),
            None if self.has_win(host, time - near(timeout), time + near(timeout) * 2) => Some(Situation::Takeover),
            None => leads(time).then_some(Situation::Holding),
        }
    }
}

/// Returns the longest time between two events of which one directly follows the other.
fn near(timeout: Nanos) -> Nanos {
    Nanos(timeout.0 / 20).max(Nanos::millis(100))
}

/// Returns the second of `steps`, if the first two are one change in two requests.
pub fn second_change(steps: &[StepEvent], near: Nanos) -> Option<&StepEvent> {
    let [first, second, ..] = steps else { return None };
    let is_change =
        |step: &StepEvent| !step.reads && !step.is_work && !step.in_transaction && step.outcome == WriteOutcome::Ok;
    let is_close = second.sent <= first.ended + near && first.object() == second.object();
    (is_change(first) && is_change(second) && is_close).then_some(second)
}

/// Returns for each request of one host whether it comes after the end of a turn, or is this end.
///
/// Of the changes that recur on one object, the first one begins a turn, and the one that precedes it again ends it.
fn outside_turns(steps: &[StepEvent]) -> Vec<bool> {
    let is_change = |step: &&StepEvent| !step.reads && !step.is_work && step.outcome == WriteOutcome::Ok;
    let mut changes = BTreeMap::<&str, Vec<&str>>::new();
    for step in steps.iter().filter(is_change).filter(|step| !step.is_commit()) {
        changes.entry(step.object()).or_default().push(&step.step);
    }
    let bounds = changes.values().filter_map(|own| {
        let again = (0..own.len()).find_map(|n| Some(n + 1 + own[n + 1..].iter().position(|step| *step == own[n])?))?;
        Some((own[again], own[again - 1])).filter(|(begin, end)| begin != end)
    });
    let (begins, ends): (BTreeSet<_>, BTreeSet<_>) = bounds.unzip();
    let mut is_outside = false;
    let follow = |step: &StepEvent| {
        if step.is_lock_call() {
            let function = step.object().to_lowercase();
            is_outside = function.contains("unlock") || function.contains("release");
        } else if ends.contains(step.step.as_str()) || begins.contains(step.step.as_str()) {
            is_outside = ends.contains(step.step.as_str());
        }
        is_outside
    };
    steps.iter().map(follow).collect()
}

impl Learned {
    /// Learns the steps of one history.
    pub fn of(header: &Header, events: &[Event]) -> Learned {
        let mut moments = Moments {
            sources: Sources::of(&header.plan),
            ..Moments::default()
        };
        let mut learned = Learned::default();
        with_reigns(&header.plan, events, |event| {
            moments.apply_event(event);
            if let Body::Unread(_, traffic) = &event.body {
                learned
                    .unread
                    .insert(format!("{} ({})", traffic.peer, traffic.why).trim().into());
            }
        });
        let hidden = moments
            .unread
            .of_lock(header, &moments.grants, moments.beliefs.reigns());
        learned.hidden = hidden
            .into_iter()
            .chain(moments.unread.encrypted())
            .next()
            .map(|connection| connection.describe());
        learned.has_watches = moments.steps.values().flatten().any(|step| step.command() == WATCH);
        let is_used =
            |protocol: &WriteProtocol| moments.steps.values().flatten().any(|step| step.protocol == *protocol);
        learned.protocols = WriteProtocol::ALL.into_iter().filter(is_used).collect();
        let near = near(header.failure_timeout());
        let work = moments.steps.values().flatten().filter(|step| step.is_work);
        let mut counts = BTreeMap::<String, usize>::new();
        for step in moments
            .steps
            .values()
            .flatten()
            .filter(|step| step.outcome != WriteOutcome::Fail)
        {
            *counts.entry(step.step.clone()).or_default() += 1;
        }
        // A poll goes on inside the lock, but also far from it.
        let most = work.clone().count() * 4;
        let is_routine = |step: &StepEvent| counts.get(&step.step).is_some_and(|count| *count > most);
        let work: BTreeSet<_> = work.map(|step| step.object().to_lowercase()).collect();
        let grants = moments.grants.grants().iter();
        let locks: BTreeSet<_> = grants.map(|grant| without_values(grant.key())).collect();
        for (host, mut steps) in std::mem::take(&mut moments.steps) {
            steps.sort_by_key(|step| step.sent);
            let mut last_changes = BTreeMap::new();
            let outside = outside_turns(&steps);
            for (index, step) in steps.iter().enumerate() {
                if moments.faults_began.is_some_and(|began| began <= step.sent) {
                    learned.recurring.insert(step.step.clone());
                }
                let last_change = match step.may_change() && !step.in_transaction {
                    true => last_changes.insert(step.object(), &step.step),
                    false => None,
                };
                let Some(situation) = moments.situation(host, step.sent, header) else {
                    continue;
                };
                let recent = steps[..index]
                    .iter()
                    .rev()
                    .take_while(|earlier| step.sent <= earlier.sent + near);
                let mut earlier = recent
                    .take_while(|earlier| earlier.step != step.step)
                    .filter(|earlier| !earlier.is_work);
                let ends_turn = situation == Situation::Job && last_change.is_some_and(|change| *change != step.step);
                let seen = learned.steps.entry((situation, step.step.clone())).or_default();
                seen.count += 1;
                seen.hosts.insert(host);
                seen.changes |= step.may_change();
                seen.is_work |= step.is_work;
                seen.in_transaction |= step.in_transaction;
                seen.follows += u64::from(earlier.clone().next().is_some());
                seen.follows_change +=
                    u64::from(ends_turn || earlier.any(|other| other.may_change() && !other.in_transaction));
                seen.precedes_change += u64::from(second_change(&steps[index..], near).is_some());
                let mut later = (index + 1..steps.len())
                    .filter(|later| !outside[*later] || steps[*later].is_work)
                    .map(|later| &steps[later])
                    .take_while(|later| later.sent <= step.sent + header.failure_timeout());
                let leads_to_work = match later.clone().next() {
                    // The commit of the work counts as work too.
                    _ if !work.is_empty() => {
                        let is_work = |step: &StepEvent| step.is_work && !step.is_commit();
                        !is_routine(step) && later.find(|next| !is_routine(next)).is_some_and(is_work)
                    }
                    Some(next) => moments.has_win(host, step.sent, next.sent),
                    None => moments.has_win(host, step.sent, step.sent + header.failure_timeout()),
                };
                seen.leads_to_work +=
                    u64::from(leads_to_work && !outside[index] && !step.is_work && moments.sources.leader.is_none());
                seen.reads_work |= step.reads && work.contains(&step.object().to_lowercase());
                seen.touches_lock |= step.is_lock_call() || locks.contains(step.object());
                let is_near_win = moments.has_win(host, step.sent - near * 2, step.sent + near * 2)
                    || moments
                        .beliefs
                        .reigns()
                        .iter()
                        .filter(|reign| reign.host == host)
                        .filter_map(|reign| reign.end.as_ref())
                        .any(|(end, _)| end.time.0.abs_diff(step.sent.0) <= near.0);
                seen.surrounds += u64::from(is_near_win || situation == Situation::Shutdown);
            }
        }
        learned
    }

    /// Adds the steps of other runs.
    pub fn merge(&mut self, other: &Learned) {
        self.unread.extend(other.unread.iter().cloned());
        self.recurring.extend(other.recurring.iter().cloned());
        self.hidden = self.hidden.take().or_else(|| other.hidden.clone());
        for (key, more) in &other.steps {
            let seen = self.steps.entry(key.clone()).or_default();
            seen.count += more.count;
            seen.hosts.extend(&more.hosts);
            seen.changes |= more.changes;
            seen.is_work |= more.is_work;
            seen.in_transaction |= more.in_transaction;
            seen.follows += more.follows;
            seen.follows_change += more.follows_change;
            seen.precedes_change += more.precedes_change;
            seen.surrounds += more.surrounds;
            seen.leads_to_work += more.leads_to_work;
            seen.reads_work |= more.reads_work;
            seen.touches_lock |= more.touches_lock;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Marks the requests that are outside of a turn.
    fn marks(names: &str) -> String {
        let step = |name: &str| {
            let reads = name.starts_with("GET") || name.starts_with("SELECT");
            let step = serde_json::json!({
                "step": name, "protocol": "redis", "outcome": "ok", "reads": reads, "sent": 0, "ended": 0,
            });
            serde_json::from_value(step).unwrap()
        };
        let steps: Vec<_> = names.split(", ").map(step).collect();
        let outside = outside_turns(&steps).into_iter();
        outside.map(|is_outside| if is_outside { 'x' } else { '.' }).collect()
    }

    #[test]
    fn a_turn_ends_with_the_change_before_the_next_begin() {
        let turn = "SET lock, PEXPIRE lock, GET a, DEL lock, INCR turns";
        assert_eq!(marks(&format!("SETNX lock, {turn}, {turn}")), "....xx...xx");
        assert_eq!(marks("SET job, GET a, SET job"), "...");
        assert_eq!(
            marks("SELECT GET_LOCK, SELECT FROM locks, SELECT RELEASE_LOCK, SELECT GET_LOCK"),
            "..x."
        );
    }
}
