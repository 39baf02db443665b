//! Decides whether a fault *explains* an anomaly, and thereby excuses it.
//!
//! A promise such as "unless pause" names the kinds of fault that can excuse an anomaly. One fault of such a kind
//! explains only harm of its own place, time and size:
//!
//! - **Place.** It has hit a host of the anomaly, or servers whose fault reaches this host ([`crate::lock_servers`]).
//! - **Time.** It was active at the harm, or shortly before. Only lost state shows later, and only on its own servers.
//! - **Size.** The harm has ended soon after the fault. Harm that outlasts the run has no excuse, unless state is lost.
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
use crate::facts::{Fact, name_of};
use crate::fault_sizes::{REACTION, aftermath, clock_error, damages_files, pause_duration};
pub(crate) use crate::fault_sizes::{is_of_network, notice_time};
use crate::lock_servers::{self, is_server};
use crate::state::State;
use crate::stuck_lock;
use crate::table::Reach;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_core::event::RunPhase;
use splitbrain_core::{Action, FaultKind, Guarantee, Holds, Link, Name, Nanos};

/// Longest time that is added to an excuse, because timers fire late and events arrive late.
const TOLERANCE: Nanos = Nanos::millis(500);
/// Most faults that a sentence names.
const MAX_NAMED: usize = 3;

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
    /// Whether the overlap lasted until the end of the run.
    pub is_endless: bool,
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
        let named = self
            .faults
            .iter()
            .take(MAX_NAMED)
            .copied()
            .map(name_of)
            .collect::<Vec<_>>()
            .join(" and ");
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
                faults: fault.into_iter().collect(),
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
    let reigns = state.beliefs.reigns();
    let notice = notice_time(state);
    let mut excuse = Excuse::default();
    for time in reigns.iter().skip(1).map(|reign| reign.first_evidence.time) {
        let fault = of_period(state, fact.guarantee.family(), Reach::Rows, &fact.hosts, time, time);
        fault.into_iter().for_each(|fault| excuse.add(fault));
    }
    let duration = fact.to - state.phases.get(&RunPhase::Faults).map_or(Nanos::ZERO, |at| at.time);
    let explained = excuse.faults.iter().fold(Nanos::ZERO, |sum, fault| {
        sum + longest_overlap(state, fault).min(duration)
    });
    let rate = all as f64 / duration.as_secs_f64();
    if excuse.is_complete() && wrong as f64 > 1.0 + rate * explained.as_secs_f64() {
        let own: Vec<_> = reigns.iter().filter(|reign| fact.hosts.contains(&reign.host)).collect();
        let mut pairs = own
            .iter()
            .enumerate()
            .flat_map(|(n, new)| own[..n].iter().map(move |old| (old, new)));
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

/// Returns `true` if the promise of `guarantee` names `kind`, or a kind as which it counts.
fn is_named(state: &State, guarantee: Guarantee, kind: FaultKind) -> bool {
    let holds = state.promise_for(guarantee).map(|promise| promise.binding_conditions());
    matches!(holds, Some(Holds::Unless(named)) if named.iter().any(|named| kind.counts_as(*named)))
}

/// To a program that talks to one server, the loss of this server is a partition.
fn may_need_each_server(state: &State, guarantee: Guarantee) -> bool {
    is_named(state, guarantee, FaultKind::Partition)
}

/// An overlap, and the guarantee for which it needs an excuse.
#[derive(Clone, Copy)]
struct Breach<'a> {
    state: &'a State,
    guarantee: Guarantee,
    rivals: &'a Rivals,
}

/// Explains an overlap piece by piece.
fn of_overlap<'a>(state: &'a State, guarantee: Guarantee, rivals: &Rivals, next: NextProof) -> Excuse<'a> {
    let breach = Breach {
        state,
        guarantee,
        rivals,
    };
    let mut unused: Vec<_> = candidates(state, guarantee).collect();
    let mut excuse = Excuse::default();
    let mut explained = Nanos::ZERO;
    while let Some((earliest, latest)) = next(explained) {
        let begun = unused.iter().enumerate().filter(|(_, fault)| fault.from <= latest);
        let ends = begun.filter_map(|(n, fault)| Some((explained_until(breach, fault, latest)?, n)));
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
fn explained_until(breach: Breach, fault: &LoggedFault, now: Nanos) -> Option<Nanos> {
    let Breach { state, rivals, .. } = breach;
    let notice = notice_time(state);
    let is_on_network = is_of_network(&fault.action);
    if !touches(state, fault, &rivals.hosts) {
        return None;
    } else if fault.action.is_revocation() {
        return Some(fault.from + notice);
    } else if fault.kind == FaultKind::Command || (is_on_network && !is_between_servers(state, fault, rivals)) {
        return Some(fault.to + aftermath(fault) + notice);
    }
    let stale = fault.action.hosts().iter().filter(|host| rivals.stale.contains(host));
    // A restart ends what a fault has left in the processes of a host.
    let restarts = stale.map(|host| state.fault_log.next_restart(*host, fault.from).unwrap_or(Nanos::MAX));
    if let Some(restart) = restarts.max() {
        let lingers = aftermath(fault).min(if rivals.is_endless { notice } else { Nanos::MAX });
        let end = (fault.to + lingers).min(restart.max(fault.to));
        let delayed = pause_duration(fault).map_or(Nanos::MAX, |delay| now.max(fault.to) + delay);
        // A wrong clock only delays the moment at which a leader notices its loss.
        let noticed = rivals.noticed.filter(|_| fault.kind == FaultKind::Clock);
        return Some(delayed.min(end.min(noticed.unwrap_or(end)) + notice));
    }
    let has_expired = |host: &Name| lock_servers::has_expired_in_redis(state, *host, rivals.began);
    let misled_until = match fault.action.hosts().iter().any(|host| is_server(state, *host)) {
        _ if is_on_network => fault.to + aftermath(fault),
        true => misled_by_servers(breach, fault, now)?,
        false if fault.kind == FaultKind::Clock && !rivals.stale.iter().all(has_expired) => fault.to.min(rivals.began),
        false => return None,
    };
    let known = lost_contact(state, rivals).min(rivals.noticed.unwrap_or(Nanos::MAX));
    let shift = pause_duration(fault).or(clock_error(fault)).unwrap_or(Nanos::MAX);
    Some((misled_until.min(known) + notice).min(now + shift))
}

/// Returns the time until which a fault on the hosts of servers can have kept the old leader from knowing its loss.
fn misled_by_servers(breach: Breach, fault: &LoggedFault, now: Nanos) -> Option<Nanos> {
    let Breach { state, rivals, .. } = breach;
    let has_replicas = lock_servers::peers(state, fault).len() > 1;
    let is_cut_off = may_need_each_server(state, breach.guarantee);
    let has_given_back = |host: &Name| lock_servers::has_given_back(state, fault, *host, rivals.began);
    if (!is_cut_off && lock_servers::keep_locks(state, fault, &rivals.stale, now))
        || (!has_replicas && were_elected_after_pause(state, rivals, fault))
        || rivals.stale.iter().all(has_given_back)
    {
        return None;
    }
    // One of several servers can be out of date, and confirm a lease that the others have ended. It must run for this.
    let runs_in_time = !lock_servers::silences(fault) || fault.to <= now + notice_time(state);
    let is_program = !rivals.stale.iter().any(|host| is_server(state, *host));
    let can_mislead = has_replicas && is_program && fault.kind != FaultKind::Clock && (runs_in_time || is_cut_off);
    Some(match can_mislead {
        true => fault.to + aftermath(fault),
        false => fault.to.min(rivals.began),
    })
}

/// Returns `true` if `fault` is on links, and none of them is between a rival and a host that matters.
fn is_between_servers(state: &State, fault: &LoggedFault, rivals: &Rivals) -> bool {
    let is_rival = |host: Name| rivals.hosts.contains(&host);
    let is_own = |from: Name, to: Name| is_rival(from) && (is_rival(to) || is_server(state, to));
    let is_of_rival = |link: &Link| is_own(link.src, link.dst) || is_own(link.dst, link.src);
    match (&fault.action, fault.action.cut_links()) {
        (Action::Shape { links, .. }, _) | (_, Some(links)) => !links.to_vec().iter().any(is_of_rival),
        _ => false,
    }
}

/// Returns `true` if the reigns of all rivals began after the start of a pause of their only server. It granted
/// nothing in the pause, so the pause cannot have ended one of their leases.
fn were_elected_after_pause(state: &State, rivals: &Rivals, fault: &LoggedFault) -> bool {
    let is_later = |host: &Name| {
        let mut reigns = state.beliefs.reigns().iter();
        let reign = reigns.rfind(|reign| reign.host == *host && reign.first_evidence.time <= rivals.began);
        reign.is_some_and(|reign| reign.first_evidence.time > fault.from + TOLERANCE + state.scheduling_delay)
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
        let links: Vec<_> = servers
            .map(|server| Link {
                src: server.name,
                dst: *dst,
            })
            .collect();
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
    let harm = Harm {
        state,
        guarantee,
        reach,
        hosts,
        from,
        to,
    };
    let explains = |fault: &&LoggedFault| match harm.is_of_liveness() {
        true => harm.is_missing_because_of(fault),
        false => harm.is_done_because_of(fault),
    };
    candidates(state, guarantee).filter(explains).last()
}

/// Harm that `hosts` suffered or did at some time from `from` to `to`.
#[derive(Clone, Copy)]
struct Harm<'a> {
    state: &'a State,
    guarantee: Guarantee,
    reach: Reach,
    hosts: &'a [Name],
    from: Nanos,
    to: Nanos,
}

impl Harm<'_> {
    fn is_of_liveness(&self) -> bool {
        matches!(self.reach, Reach::AnyHost | Reach::Vacancy)
            || matches!(self.guarantee, Guarantee::Recovery | Guarantee::Standbys)
    }

    fn is_on_own_host(&self, fault: &LoggedFault) -> bool {
        fault.action.hosts().iter().any(|host| self.hosts.contains(host))
    }

    /// Returns `true` if `fault` has hit one of the hosts, or a server with which they share their data.
    fn is_on_own_data(&self, fault: &LoggedFault) -> bool {
        let has_server = |hosts: &[Name]| hosts.iter().any(|host| is_server(self.state, *host));
        self.is_on_own_host(fault) || (has_server(self.hosts) && has_server(fault.action.hosts()))
    }

    /// Returns the time until which `fault` has effects that need no lost state.
    fn end_of(&self, fault: &LoggedFault) -> Nanos {
        let notice = notice_time(self.state);
        let lingers = pause_duration(fault).map_or(aftermath(fault) + notice, |delay| delay.min(notice));
        fault.to + lingers + TOLERANCE
    }

    /// Returns `true` if `fault` explains something that should not have happened.
    fn is_done_because_of(&self, fault: &LoggedFault) -> bool {
        let state = self.state;
        let has_begun = fault.from <= self.to;
        let is_recent = has_begun && self.from <= self.end_of(fault);
        match self.reach {
            // Each host can have a copy of the data.
            Reach::Data => {
                let kills = fault.kind.counts_as(FaultKind::Kill) && !has_begun;
                is_recent || kills || damages_files(fault)
            }
            Reach::OwnHost if fault.kind == FaultKind::Corrupt => has_begun && self.is_on_own_data(fault),
            Reach::OwnHost => {
                has_begun && self.is_on_own_host(fault) && (fault.kind != FaultKind::Disk || damages_files(fault))
            }
            Reach::Earlier => has_begun && touches(state, fault, self.hosts),
            _ if has_begun && damages_files(fault) && self.is_on_own_data(fault) => true,
            _ => {
                let is_hidden = || {
                    !may_need_each_server(state, self.guarantee)
                        && lock_servers::keep_locks(state, fault, self.hosts, self.to)
                };
                is_recent && touches(state, fault, self.hosts) && !is_hidden()
            }
        }
    }

    /// Returns `true` if `fault` explains that a leader, a job or an agreement is missing.
    fn is_missing_because_of(&self, fault: &LoggedFault) -> bool {
        let Harm { state, from, to, .. } = *self;
        // Each host can hold the lock.
        if fault.from > to || (self.reach == Reach::Earlier && !touches(state, fault, self.hosts)) {
            return false;
        } else if self.follows_lost_state(fault) {
            return true;
        } else if !may_need_each_server(state, self.guarantee)
            && lock_servers::go_on_serving(state, fault, self.hosts, to)
        {
            return false;
        }
        let bound = state.max_recovery_time().unwrap_or_default();
        let error = clock_error(fault);
        let is_in_time = to <= self.end_of(fault) + bound;
        if self.is_endless() {
            // A timer that a wrong clock has set can outlast the run. A lock without an expiry has no timer.
            let is_stuck = || {
                state
                    .activity
                    .jobs
                    .as_ref()
                    .and_then(|jobs| stuck_lock::find(jobs, state))
            };
            let is_long = error.is_some_and(|error| error > notice_time(state));
            return to <= fault.to || (is_long && is_in_time && is_stuck().is_none());
        }
        is_in_time && (error.is_some() || from <= self.end_of(fault))
    }

    /// Returns `true` if `fault` may have destroyed state without which the hosts cannot recover.
    fn follows_lost_state(&self, fault: &LoggedFault) -> bool {
        let state = self.state;
        let is_own = self.is_on_own_host(fault);
        // The other servers must elect a leader without this one.
        let is_single = self.reach != Reach::Vacancy && is_own && lock_servers::ruins_server(state, fault);
        let is_allowed = is_own || !self.is_endless() || is_named(state, self.guarantee, fault.kind);
        is_single || (is_allowed && lock_servers::has_ruined_majority(state, fault, self.from, self.to))
    }

    /// Returns `true` if the harm lasted until the end of the run.
    fn is_endless(&self) -> bool {
        let state = self.state;
        match self.guarantee {
            Guarantee::Progress | Guarantee::Stability => false,
            _ if self.reach != Reach::Vacancy || state.is_at_end(self.to, Nanos::ZERO) => true,
            _ => {
                let last = state.beliefs.reigns().last().filter(|_| state.activity.jobs.is_none());
                last.is_some_and(|last| last.first_evidence.time <= self.from)
            }
        }
    }
}

/// Returns `true` if `fault` acted on one of `hosts` or on a server, or on a link between two of these. A command of
/// the user can act on any host.
pub(crate) fn touches(state: &State, fault: &LoggedFault, hosts: &[Name]) -> bool {
    let matters = |host: Name| hosts.contains(&host) || is_server(state, host);
    match (&fault.action, fault.action.cut_links()) {
        (Action::Shape { links, .. }, _) | (_, Some(links)) => {
            links.to_vec().iter().any(|link| matters(link.src) && matters(link.dst))
        }
        (action, None) => fault.kind == FaultKind::Command || action.hosts().iter().any(|host| matters(*host)),
    }
}
