//! Decides whether a fault *explains* an anomaly, and thereby excuses it.
//!
//! A promise such as "unless pause" names the kinds of fault that can excuse an anomaly. One fault of such a kind does
//! so only if it touched a host that matters, can cause this anomaly, and happened at the right time.
//!
//! **Two leaders.** There are two ways to get two leaders from a correct program:
//!
//! - The old leader is late. A fault on its host or its links explains the overlap until the leader could notice its
//!   loss: the end of the fault, plus the *notice time*. A pause delays a leader by at most its own duration.
//! - The successor is early, because a server has lost the lease or a clock is ahead. The old leader runs, so this
//!   explains only the first notice time of the overlap.
//!
//! What remains of the overlap is a violation if the history proves it again.
//!
//! **Other anomalies** are explained by a fault within their [`Reach`].
//!
//! Caveat: an excuse shows that a fault can be the cause, and not that it is.
use crate::facts::Fact;
use crate::state::State;
use crate::table::Reach;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_core::event::RunPhase;
use splitbrain_core::impairment::Impairment;
use splitbrain_core::{Action, FaultKind, Guarantee, Holds, HostRole, Link, Name, Nanos, Skew};

/// Longest time that is added to an excuse, because timers fire late and events arrive late.
const TOLERANCE: Nanos = Nanos::millis(500);
/// Time for a program to act on an expired timer.
const REACTION: Nanos = Nanos::secs(1);
/// Notice time of a system that declares no time at all.
const DEFAULT_NOTICE: Nanos = Nanos::secs(15);
/// Longest time between two retransmissions of TCP on Linux.
const MAX_RETRANSMISSION: Nanos = Nanos::secs(120);
/// Maximum numbers of faults in a sentence, and of characters in the description of one.
const MAX_NAMED: usize = 3;
const MAX_CHARACTERS: usize = 60;

/// Returns the time from which the harm of `fact` can have been done.
pub(crate) fn start(fact: &Fact, reach: Reach, state: &State) -> Nanos {
    match reach {
        Reach::Earlier | Reach::OwnHost => Nanos::ZERO,
        Reach::Vacancy => {
            let ends = state.beliefs.reigns().iter().map(|reign| reign.definitely_led_until());
            let last_led = ends.map(|at| at.time).filter(|time| *time <= fact.to).max();
            last_led.unwrap_or_default().min(fact.from)
        }
        _ => fact.from,
    }
}

/// Returns the earliest and the latest time of the first proof of an overlap at or after a time.
pub(crate) type NextProof<'a> = Box<dyn Fn(Nanos) -> Option<(Nanos, Nanos)> + 'a>;

/// A part of a fact that needs an excuse.
pub(crate) enum Part<'a> {
    /// Harm that `hosts` suffered or did at some time from `from` to `to`.
    Period {
        hosts: Vec<Name>,
        from: Nanos,
        to: Nanos,
    },
    /// A lost write, with the time of its acknowledgement.
    Write(&'a [Name], Nanos),
    Overlap(Rivals, NextProof<'a>),
}

/// Hosts that led or worked at the same time.
pub(crate) struct Rivals {
    /// The hosts of the overlap, and any host that was elected between them.
    pub hosts: Vec<Name>,
    /// Those of the hosts that may be the old leader.
    pub stale: Vec<Name>,
    /// Start of the overlap.
    pub began: Nanos,
    /// Time at which the old leader showed that it knew of its loss.
    pub noticed: Option<Nanos>,
}

/// The faults that explain an anomaly, or a part of it.
#[derive(Default)]
pub(crate) struct Excuse<'a> {
    faults: Vec<&'a LoggedFault>,
    /// Time from which `faults` do not explain the anomaly. `None` if they explain all of it, or if there are none.
    unexplained: Option<Nanos>,
}

impl<'a> Excuse<'a> {
    fn add(&mut self, fault: &'a LoggedFault) {
        if !self.faults.iter().any(|known| std::ptr::eq(*known, fault)) {
            self.faults.push(fault);
        }
    }

    pub fn is_complete(&self) -> bool {
        self.unexplained.is_none() && !self.faults.is_empty()
    }

    /// Names the faults, for example `fault 2 (pause c1)`.
    pub fn names(&self) -> String {
        let named = Vec::from_iter(self.faults.iter().take(MAX_NAMED).copied().map(name_of)).join(" and ");
        match self.faults.len().saturating_sub(MAX_NAMED) {
            0 => named,
            more => format!("{named} and {more} more"),
        }
    }

    /// Says where an excuse that is not complete ends.
    pub fn describe_limit(&self, state: &State, guarantee: Guarantee) -> Option<String> {
        Some(match self.unexplained.filter(|_| !self.faults.is_empty()) {
            Some(time) => format!(
                "The promise excuses {}, but not what happened from {time:#} on.",
                self.names()
            ),
            None => format!(
                "The promise excuses what a {} explains, and no fault of this run explains this.",
                candidates(state, guarantee).next()?.kind.display_name()
            ),
        })
    }
}

/// Names a fault, for example `fault 2 (pause c1)`.
pub(crate) fn name_of(fault: &LoggedFault) -> String {
    match fault.id {
        Some(id) => format!("fault {id} ({:.MAX_CHARACTERS$})", fault.description),
        None => fault.description.clone(),
    }
}

/// Explains the parts in order, up to the first one that has no excuse.
pub(crate) fn of_parts<'a, 'p>(
    state: &'a State,
    guarantee: Guarantee,
    reach: Reach,
    parts: impl IntoIterator<Item = Part<'p>>,
) -> Excuse<'a> {
    let mut all = Excuse::default();
    for part in parts {
        let in_period = |hosts: &[Name], from, to, harm| {
            let fault = of_period(state, guarantee, reach, hosts, from, to);
            Excuse {
                faults: Vec::from_iter(fault),
                unexplained: fault.is_none().then_some(harm),
            }
        };
        let excuse = match part {
            Part::Period { hosts, from, to } => in_period(&hosts, from, to, to),
            // A fault can also lose a write that was acknowledged shortly before, and not yet copied.
            Part::Write(hosts, time) => in_period(hosts, time, time + notice_time(state), time),
            Part::Overlap(rivals, next) => of_overlap(state, guarantee, &rivals, next),
        };
        excuse.faults.into_iter().for_each(|fault| all.add(fault));
        all.unexplained = excuse.unexplained;
        if all.unexplained.is_some() {
            break;
        }
    }
    all
}

/// Explains `wrong` of `all` rows. A fault around an election explains as many rows as leaders write in its time. More
/// rows are unexplained if the signal shows an overlap that is too long for the fault, and otherwise an error.
pub(crate) fn of_rows<'a>(state: &'a State, fact: &Fact, wrong: u64, all: u64) -> Result<Excuse<'a>, String> {
    let (reigns, notice) = (state.beliefs.reigns(), notice_time(state));
    let mut excuse = Excuse::default();
    for time in reigns.iter().skip(1).map(|reign| reign.first_evidence.time) {
        let fault = of_period(state, fact.guarantee.nearest(), Reach::Rows, &fact.hosts, time, time);
        fault.into_iter().for_each(|fault| excuse.add(fault));
    }
    let duration = fact.to - state.phases.get(&RunPhase::Faults).map_or(Nanos::ZERO, |at| at.time);
    let explained = (excuse.faults.iter()).fold(Nanos::ZERO, |sum, it| sum + longest_overlap(state, it).min(duration));
    let rate = all as f64 / duration.as_secs_f64();
    if excuse.is_complete() && wrong as f64 > 1.0 + rate * explained.as_secs_f64() {
        let own = Vec::from_iter(reigns.iter().filter(|reign| fact.hosts.contains(&reign.host)));
        let mut pairs = (own.iter().enumerate()).flat_map(|(n, new)| own[..n].iter().map(move |old| (old, new)));
        let too_long = pairs.find(|(old, new)| {
            let end = old.definitely_led_until().min(new.definitely_led_until()).time;
            state.time_at_once(&[old.host, new.host], new.first_evidence.time, end) > explained.max(notice)
        });
        let Some((_, new)) = too_long else {
            return Err(format!(
                "{}, which is more than {} is likely to explain, but rows have no times: add the key work to the \
                 table observe",
                fact.title,
                excuse.names()
            ));
        };
        excuse.unexplained = Some(new.first_evidence.time + explained);
    }
    Ok(excuse)
}

/// Returns the time that a running leader may need to notice the loss of its leadership.
pub(crate) fn notice_time(state: &State) -> Nanos {
    let timeout = state.header.promises.iter().find_map(|promise| promise.failure_timeout);
    let step_down = state.header.guarantee_time_bound(Guarantee::StepDown);
    (step_down.max(timeout.map(|timeout| timeout + REACTION)))
        .or(state.max_recovery_time())
        .unwrap_or(DEFAULT_NOTICE)
}

/// Returns the faults of the kinds that can excuse an anomaly of `guarantee`.
fn candidates(state: &State, guarantee: Guarantee) -> impl Iterator<Item = &LoggedFault> {
    let holds = state.promise_for(guarantee).map(|promise| promise.binding_conditions());
    let faults = state.fault_log.faults().iter();
    // For a leader, a revocation is the same as a server whose clock jumps ahead.
    let is_excluded = |holds: &Holds, fault: &LoggedFault| {
        holds.excludes(fault.kind) || (fault.action.is_revocation() && holds.excludes(FaultKind::Clock))
    };
    faults.filter(move |fault| holds.is_some_and(|holds| is_excluded(holds, fault)))
}

/// Explains an overlap piece by piece.
fn of_overlap<'a>(state: &'a State, guarantee: Guarantee, rivals: &Rivals, next: NextProof) -> Excuse<'a> {
    let mut unused = Vec::from_iter(candidates(state, guarantee));
    let (mut excuse, mut explained) = (Excuse::default(), Nanos::ZERO);
    while let Some((earliest, latest)) = next(explained) {
        let begun = unused.iter().enumerate().filter(|(_, fault)| fault.from <= latest);
        let ends = begun.filter_map(|(n, fault)| Some((explained_until(state, fault, rivals, latest)?, n)));
        let Some((until, n)) = ends.max().filter(|(until, _)| *until >= earliest) else {
            excuse.unexplained = Some(explained.max(rivals.began));
            break;
        };
        excuse.faults.push(unused.remove(n));
        // A fault that explains little gets little tolerance.
        explained = until.max(latest) + TOLERANCE.min(until - latest) + state.scheduling_delay;
    }
    excuse
}

/// Returns the time until which `fault` explains an overlap that is unexplained from `now` on.
fn explained_until(state: &State, fault: &LoggedFault, rivals: &Rivals, now: Nanos) -> Option<Nanos> {
    let notice = notice_time(state);
    if !touches(state, fault, &rivals.hosts) {
        return None;
    } else if fault.action.is_revocation() {
        return Some(fault.from + notice);
    } else if fault.kind == FaultKind::Corrupt {
        return Some(Nanos::MAX);
    } else if fault.kind == FaultKind::Command || is_of_network(&fault.action) {
        return Some(fault.to + aftermath(fault) + notice);
    }
    // A restart ends what a fault has left in the processes of a host.
    let lingers_until = |host: &Name| {
        let restart = state.fault_log.next_restart(*host, fault.from).unwrap_or(Nanos::MAX);
        (fault.to + aftermath(fault)).min(restart.max(fault.to))
    };
    let hosts = fault.action.hosts().iter();
    let stale = hosts.clone().filter(|host| rivals.stale.contains(host));
    if let Some(end) = stale.map(lingers_until).max() {
        let delayed = pause_duration(fault).map_or(Nanos::MAX, |delay| now.max(fault.to) + delay);
        // A wrong clock only delays the moment at which a leader notices its loss.
        let noticed = rivals.noticed.filter(|_| fault.kind == FaultKind::Clock);
        return Some(delayed.min(end.min(noticed.unwrap_or(end)) + notice));
    }
    let servers = hosts.filter(|host| is_server(state, **host));
    // One of several servers can be out of date, and confirm a lease that the others have ended.
    let has_replicas = state
        .header
        .hosts
        .iter()
        .filter(|host| host.role == HostRole::Server)
        .filter(|host| {
            fault
                .action
                .hosts()
                .iter()
                .any(|hit| state.are_of_one_kind(*hit, host.name))
        })
        .count()
        > 1;
    let misled_until = match servers.map(lingers_until).max() {
        Some(end) if has_replicas && !rivals.stale.iter().any(|host| is_server(state, *host)) => end,
        None if fault.kind != FaultKind::Clock => return None,
        Some(_) if !has_replicas && were_elected_after_pause(state, rivals, fault) => return None,
        _ => fault.to.min(rivals.began),
    };
    let shift = pause_duration(fault).or(clock_error(fault)).unwrap_or(Nanos::MAX);
    Some((misled_until.min(lost_contact(state, rivals)) + notice).min(now + shift))
}

/// Returns `true` if the reigns of all rivals began after the start of a pause of their only server. It granted
/// nothing in the pause, so the pause cannot have ended one of their leases.
fn were_elected_after_pause(state: &State, rivals: &Rivals, fault: &LoggedFault) -> bool {
    let is_later = |host: &Name| {
        let mut reigns = state.beliefs.reigns().iter();
        let reign = reigns.rfind(|it| it.host == *host && it.first_evidence.time <= rivals.began);
        reign.is_some_and(|it| it.first_evidence.time > fault.from + TOLERANCE + state.scheduling_delay)
    };
    fault.kind == FaultKind::Pause
        && rivals
            .hosts
            .iter()
            .all(|host| !is_server(state, *host) && is_later(host))
}

/// Returns a time after which no fault so far excuses an overlap.
pub(crate) fn last_end(state: &State, guarantee: Guarantee) -> Nanos {
    let end = |fault: &LoggedFault| fault.to + aftermath(fault) + notice_time(state) + TOLERANCE;
    candidates(state, guarantee).map(end).max().unwrap_or_default()
}

/// Returns the time at which the excuses have ended and a writer has had time to go on. Lasting excuses do not count.
pub(crate) fn last_end_of_bounded(state: &State, guarantee: Guarantee) -> Nanos {
    let bounded = candidates(state, guarantee).filter(|fault| aftermath(fault) <= notice_time(state));
    let end = |fault: &LoggedFault| fault.to + notice_time(state) + TOLERANCE + REACTION;
    bounded.map(end).max().unwrap_or_default()
}

/// Returns the longest time for which `fault` can make two correct leaders run at once.
fn longest_overlap(state: &State, fault: &LoggedFault) -> Nanos {
    let notice = notice_time(state);
    let others = || fault.to - fault.from + aftermath(fault) + notice;
    pause_duration(fault).map_or_else(others, |delay| delay.min(notice)) + TOLERANCE
}

/// Returns the time from which no server could reach any stale rival, or [`Nanos::MAX`].
fn lost_contact(state: &State, rivals: &Rivals) -> Nanos {
    let since = |dst: &Name| {
        let servers = state.header.hosts.iter().filter(|host| host.is_replica());
        let links = Vec::from_iter(servers.map(|server| Link {
            src: server.name,
            dst: *dst,
        }));
        let cuts_all = |fault: &&LoggedFault| {
            let is_cut = |link| fault.action.cut_links().is_some_and(|cut| cut.contains(link));
            !links.is_empty() && links.iter().all(|link| link.src == link.dst || is_cut(link))
        };
        let active = state.fault_log.faults().iter();
        let mut active = active.filter(|fault| fault.is_active_in(rivals.began, rivals.began));
        active.find(cuts_all).map_or(Nanos::MAX, |fault| fault.from)
    };
    rivals.stale.iter().map(since).max().unwrap_or(Nanos::MAX)
}

/// Returns the latest fault that explains harm which `hosts` suffered or did at some time from `from` to `to`.
fn of_period<'a>(
    state: &'a State,
    guarantee: Guarantee,
    reach: Reach,
    hosts: &[Name],
    from: Nanos,
    to: Nanos,
) -> Option<&'a LoggedFault> {
    let is_liveness = matches!(reach, Reach::AnyHost | Reach::Vacancy);
    let notice = notice_time(state);
    let explains = |fault: &&LoggedFault| {
        let is_involved = match reach {
            // Each host can hold the lock, or a copy of the data.
            Reach::AnyHost | Reach::Vacancy | Reach::Data => true,
            Reach::OwnHost if fault.kind != FaultKind::Corrupt => {
                let is_own = fault.action.hosts().iter().any(|host| hosts.contains(host));
                is_own && (fault.kind != FaultKind::Disk || damages_files(fault))
            }
            _ => touches(state, fault, hosts),
        };
        // A restarted server may have lost its data, or may never join the others again.
        let kills_server =
            fault.kind.counts_as(FaultKind::Kill) && (fault.action.hosts().iter()).any(|host| is_server(state, *host));
        let lingers = match pause_duration(fault) {
            Some(delay) => delay.min(notice),
            None if is_liveness && kills_server => Nanos::MAX,
            None if is_liveness && fault.kind == FaultKind::Clock => {
                aftermath(fault) + notice.max(state.max_recovery_time().unwrap_or_default())
            }
            None => aftermath(fault) + notice,
        };
        let destroys_rows = reach == Reach::Data && (damages_files(fault) || fault.kind.counts_as(FaultKind::Kill));
        is_involved && (fault.from <= to || destroys_rows) && from <= fault.to + lingers + TOLERANCE
    };
    candidates(state, guarantee).filter(explains).last()
}

fn is_server(state: &State, name: Name) -> bool {
    let mut hosts = state.header.hosts.iter();
    hosts.any(|host| host.name == name && host.role != HostRole::Candidate)
}

pub(crate) fn is_of_network(action: &Action) -> bool {
    matches!(action, Action::Block { .. } | Action::Shape { .. })
        || action.impairment().is_some_and(Impairment::is_of_network)
}

/// Returns `true` if `fault` acted on one of `hosts` or on a server, or on a link between two of these. A command of
/// the user can act on any host.
pub(crate) fn touches(state: &State, fault: &LoggedFault, hosts: &[Name]) -> bool {
    let matters = |host: Name| hosts.contains(&host) || is_server(state, host);
    match (&fault.action, fault.action.cut_links()) {
        (Action::Shape { links, .. }, _) | (_, Some(links)) => {
            (links.to_vec().iter()).any(|link| matters(link.src) && matters(link.dst))
        }
        (action, None) => fault.kind == FaultKind::Command || action.hosts().iter().any(|host| matters(*host)),
    }
}

/// Returns the longest time by which `fault` has delayed its processes, if this is its only effect.
fn pause_duration(fault: &LoggedFault) -> Option<Nanos> {
    matches!(fault.kind, FaultKind::Pause | FaultKind::Cpu).then(|| fault.to - fault.from)
}

/// Returns the largest error of the clock during a clock fault. Each jump of a strobe can delay a timer again.
fn clock_error(fault: &LoggedFault) -> Option<Nanos> {
    let Action::Clock { skew, .. } = fault.action else {
        return None;
    };
    let duration = fault.to - fault.from;
    let drift = Nanos(duration.0 / 1_000_000) * u64::from(skew.rate_ppm.abs_diff(Skew::NORMAL_RATE_PPM));
    let strobed = if skew.strobe > Nanos::ZERO {
        duration
    } else {
        Nanos::ZERO
    };
    Some(Nanos(skew.offset.0.unsigned_abs()) + drift + strobed)
}

fn damages_files(fault: &LoggedFault) -> bool {
    match fault.action {
        Action::Disk { disk, .. } => disk.may_crash_processes(),
        _ => matches!(fault.kind, FaultKind::Disk | FaultKind::Corrupt | FaultKind::Point),
    }
}

/// Returns how long `fault` can have effects after its healing.
fn aftermath(fault: &LoggedFault) -> Nanos {
    match &fault.action {
        _ if damages_files(fault) => Nanos::MAX,
        Action::Disk { disk, .. } => disk.sync_delay,
        action if action.is_revocation() => Nanos::ZERO,
        // TCP doubles the time between its retransmissions.
        action if is_of_network(action) => (fault.to - fault.from).min(MAX_RETRANSMISSION),
        // A timer or an expiry time that was set with the wrong clock stays wrong.
        _ => clock_error(fault).unwrap_or_default(),
    }
}
