//! The rule for excuses: a fault explains as much harm as its size can cause, through a path on the timeline.
//!
//! A promise such as "unless pause" names the kinds of fault that can excuse a fact. One such fault must pass three
//! tests, and [`Rule::explained_until`] applies them to each harm:
//!
//! - **Path.** It reaches a host of the fact: directly, through its links, or through servers that it needs.
//! - **Time.** It has acted at the harm or shortly before. Only lost state shows later.
//! - **Size.** A fault that shifts time, such as a pause or a wrong clock, explains no more than this shift.
//!
//! There are two ways to get two leaders from a correct program. The old leader is *late* if a fault on its host or its
//! links keeps it from noticing its loss. The successor is *early* if a server has lost the lease or a clock is ahead.
//! The old leader then runs, and has the notice time from the start of the overlap. What remains of an overlap is a
//! violation if the history proves it again.
//!
//! For turns and invariants, the evidence itself shows the path and the time, such as a lock that a fault has ended.
//! The rule then only says whether this fault is [admitted](admits).

use crate::facts::{Fact, name_of};
use crate::lock_servers;
use crate::overlap::{Rivals, crowds};
use crate::state::State;
use crate::stuck_lock;
use crate::table::Reach;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_analysis::timeline::{self, Effect, Place, REACTION};
use splitbrain_core::event::RunPhase;
use splitbrain_core::{FaultKind, Guarantee, Holds, Name, Nanos};

/// Longest time that is added to an excuse, because timers fire late and events arrive late.
const TOLERANCE: Nanos = Nanos::millis(500);
/// Most faults that a sentence names.
const MAX_NAMED: usize = 3;

/// Returns the time that a running leader may need to notice the loss of its leadership.
pub(crate) fn notice_time(state: &State) -> Nanos {
    timeline::notice_time(&state.header)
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

/// The faults that explain a fact, or a part of it.
#[derive(Default)]
pub(crate) struct Excuse<'a> {
    faults: Vec<&'a LoggedFault>,
    /// Time from which `faults` do not explain the fact.
    unexplained: Option<Nanos>,
}

impl<'a> Excuse<'a> {
    /// The excuse of a whole fact by one fault.
    pub fn by(fault: &'a LoggedFault) -> Excuse<'a> {
        Excuse {
            faults: vec![fault],
            unexplained: None,
        }
    }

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
        let named: Vec<_> = self.faults.iter().take(MAX_NAMED).copied().map(name_of).collect();
        match self.faults.len().saturating_sub(MAX_NAMED) {
            0 => named.join(" and "),
            more => format!("{} and {more} more", named.join(" and ")),
        }
    }

    /// Says where an excuse that is not complete ends.
    pub fn describe_limit(&self, state: &State, guarantee: Guarantee) -> Option<String> {
        Some(match self.unexplained {
            Some(time) if !self.faults.is_empty() => format!(
                "The promise excuses {}, but not what happened from {time:#} on.",
                self.names()
            ),
            _ => format!(
                "The promise excuses what a {} explains, and no fault of this run explains this.",
                allowed_faults(state, guarantee).next()?.kind.display_name()
            ),
        })
    }
}

/// Returns the faults of the kinds that can excuse a fact of `guarantee`.
fn allowed_faults(state: &State, guarantee: Guarantee) -> impl Iterator<Item = &LoggedFault> {
    let holds = state.promise_for(guarantee).map(|promise| promise.binding_conditions());
    // For a leader, a revocation is the same as a server whose clock jumps ahead.
    let allows = |holds: &Holds, fault: &LoggedFault| {
        holds.excludes(fault.kind) || (fault.effect() == Effect::Revocation && holds.excludes(FaultKind::Clock))
    };
    let faults = state.fault_log.faults().iter();
    faults.filter(move |fault| holds.is_some_and(|holds| allows(holds, fault)))
}

/// Returns `true` if `fault` can excuse a fact to which the evidence shows its path. Each kind of fault can, unless the
/// plan names the kinds. An invariant is the harm itself, so only the plan can admit a fault.
pub(crate) fn admits(state: &State, guarantee: Guarantee, fault: &LoggedFault) -> bool {
    let is_allowed = match state.header.plan.deploy.promises.get(&guarantee) {
        Some(holds) => holds.0.excludes(fault.kind),
        None => guarantee != Guarantee::Invariants,
    };
    is_allowed && fault.is_noticeable(&state.header)
}

/// Returns a time after which no fault so far excuses an overlap.
pub(crate) fn last_end(state: &State, guarantee: Guarantee) -> Nanos {
    let end = |fault: &LoggedFault| fault.acts_until() + notice_time(state) + TOLERANCE;
    allowed_faults(state, guarantee).map(end).max().unwrap_or_default()
}

/// Returns the time at which the excuses have ended and a writer has had time to go on. Lasting excuses do not count.
pub(crate) fn last_end_of_bounded(state: &State, guarantee: Guarantee) -> Nanos {
    let bounded = allowed_faults(state, guarantee).filter(|fault| fault.aftermath() <= notice_time(state));
    let end = |fault: &LoggedFault| fault.to + notice_time(state) + TOLERANCE + REACTION;
    bounded.map(end).max().unwrap_or_default()
}

/// The rule, for one fact.
pub(crate) struct Rule<'a> {
    state: &'a State,
    guarantee: Guarantee,
    reach: Reach,
    notice: Nanos,
    is_endless: bool,
    /// The faults that the promise allows, and that are not too small for the fact.
    faults: Vec<&'a LoggedFault>,
}

/// Harm that `hosts` suffered or did at some time from `from` to `to`.
#[derive(Clone, Copy)]
struct Harm<'a> {
    hosts: &'a [Name],
    from: Nanos,
    to: Nanos,
    /// Only for an overlap. The times are then those of one proof.
    rivals: Option<&'a Rivals>,
}

impl<'a> Rule<'a> {
    pub fn new(state: &'a State, fact: &Fact, reach: Reach) -> Rule<'a> {
        let guarantee = fact.guarantee.family();
        let length = fact.to - fact.from;
        let is_large_enough = |fault: &&LoggedFault| {
            fault.is_noticeable(&state.header)
                || (reach == Reach::Overlap && Nanos::ZERO < length && length <= fault.size())
        };
        // The disk of one host keeps no healthy majority from replacing this host.
        let is_beside_majority = |fault: &&LoggedFault| {
            matches!(fault.kind, FaultKind::Disk | FaultKind::Point)
                && !fact.majority.is_empty()
                && !fault.action.hosts().iter().any(|host| fact.majority.contains(host))
        };
        let faults = allowed_faults(state, guarantee).filter(|fault| !is_beside_majority(fault));
        Rule {
            state,
            guarantee,
            reach,
            notice: notice_time(state),
            is_endless: fact.is_endless,
            faults: faults.filter(is_large_enough).collect(),
        }
    }

    /// Explains the parts in order, up to the first one that has no excuse.
    pub fn explain<'p>(&self, parts: impl IntoIterator<Item = Part<'p>>) -> Excuse<'a> {
        let mut excuse = Excuse::default();
        excuse.unexplained = parts.into_iter().find_map(|part| match part {
            Part::Period { hosts, from, to } => self.explain_period(&hosts, from, to, &mut excuse).map(|_| to),
            // A fault can also lose a write that was acknowledged shortly before, and not yet copied.
            Part::Write(hosts, time) => self.explain_period(hosts, time, time + self.notice, &mut excuse),
            Part::Overlap(rivals, next) => self.explain_overlap(&rivals, next, &mut excuse),
        });
        excuse
    }

    /// Explains `wrong` of `all` rows. A fault around an election explains as many rows as leaders write in its time.
    /// More rows are unexplained if the signal shows an overlap that is too long for the fault, and otherwise an error.
    pub fn explain_rows(&self, fact: &Fact, wrong: u64, all: u64) -> Result<Excuse<'a>, String> {
        let state = self.state;
        let mut excuse = Excuse::default();
        for reign in state.beliefs.reigns().iter().skip(1) {
            let elected = reign.first_evidence.time;
            self.explain_period(&fact.hosts, elected, elected, &mut excuse);
        }
        let duration = fact.to - state.phases.get(&RunPhase::Faults).map_or(Nanos::ZERO, |at| at.time);
        let overlap = |fault: &LoggedFault| match fault.effect() {
            Effect::Pause => self.end_of(fault) - fault.to,
            _ => (self.end_of(fault) - fault.from).min(fault.size() + TOLERANCE),
        };
        let overlaps = excuse.faults.iter().map(|fault| overlap(fault).min(duration));
        let explained = overlaps.fold(Nanos::ZERO, |sum, overlap| sum + overlap);
        let rate = all as f64 / duration.as_secs_f64();
        if !excuse.is_complete() || wrong as f64 <= 1.0 + rate * explained.as_secs_f64() {
            return Ok(excuse);
        }
        let mut claims = state.claims();
        claims.retain(|claim| fact.hosts.contains(&claim.host));
        let mut crowds = crowds(claims, 1).into_iter();
        let limit = explained.max(self.notice);
        let Some(too_long) = crowds.find(|crowd| state.time_at_once(&crowd.hosts(), crowd.from, crowd.to) > limit)
        else {
            return Err(format!(
                "{}, which is more than {} is likely to explain, but rows have no times: add the key work to the \
                 table observe",
                fact.title,
                excuse.names()
            ));
        };
        excuse.unexplained = Some(too_long.from + explained);
        Ok(excuse)
    }

    /// Adds the latest fault that explains the harm. Without one, it returns the start of the harm.
    fn explain_period(&self, hosts: &[Name], from: Nanos, to: Nanos, excuse: &mut Excuse<'a>) -> Option<Nanos> {
        let harm = Harm {
            hosts,
            from,
            to,
            rivals: None,
        };
        // Something that is missing needs an excuse to its end. Anything else can have happened at the start.
        let needed = if self.is_of_liveness() { to } else { from };
        let explains = |fault: &&&LoggedFault| self.explained_until(fault, harm) >= Some(needed);
        let Some(fault) = self.faults.iter().rfind(explains) else {
            return Some(from);
        };
        excuse.add(fault);
        None
    }

    /// Adds a fault for each proof of an overlap, and returns the time from which none is left.
    fn explain_overlap(&self, rivals: &Rivals, next: NextProof, excuse: &mut Excuse<'a>) -> Option<Nanos> {
        let mut unused = self.faults.clone();
        let mut explained = Nanos::ZERO;
        while let Some((from, to)) = next(explained) {
            let proof = Harm {
                hosts: &rivals.hosts,
                from,
                to,
                rivals: Some(rivals),
            };
            let ends = unused.iter().enumerate();
            let ends = ends.filter_map(|(n, fault)| Some((self.explained_until(fault, proof)?, n)));
            let Some((until, n)) = ends.max().filter(|(until, _)| *until >= from) else {
                return Some(explained.max(rivals.began));
            };
            excuse.add(unused.remove(n));
            // A fault that explains little gets little tolerance.
            explained = until.max(to) + TOLERANCE.min(until - to) + self.state.scheduling_delay;
        }
        None
    }

    /// Returns the time until which `fault` explains `harm`, or `None` if no path leads from one to the other.
    fn explained_until(&self, fault: &LoggedFault, harm: Harm) -> Option<Nanos> {
        let state = self.state;
        // Each host can have a copy of the data, or hold the lock.
        let reaches_all = self.reach == Reach::Data || (self.is_of_liveness() && self.reach != Reach::Earlier);
        if fault.from > harm.to {
            let loses_data = fault.kind.counts_as(FaultKind::Kill) || fault.damages_files();
            return (self.reach == Reach::Data && loses_data).then_some(Nanos::MAX);
        }
        let place = match state.impacts().place(fault, harm.hosts, harm.to) {
            // To a program that talks to one server, the loss of this server is a partition.
            Some(Place::SpareServers) if self.allows(FaultKind::Partition) => Place::Servers,
            Some(place) => place,
            None => reaches_all.then_some(Place::Host)?,
        };
        if let Some(rivals) = harm.rivals {
            return self.overlap_until(fault, place, rivals, harm);
        } else if self.is_of_liveness() {
            return self.absence_until(fault, place, harm);
        }
        let is_server = |host: &Name| state.impacts().is_server(*host);
        let shares_data = place == Place::Host || harm.hosts.iter().any(is_server);
        let has_lost_state = match self.reach {
            Reach::Earlier => true,
            Reach::Data => fault.damages_files(),
            Reach::OwnHost if fault.kind == FaultKind::Corrupt => shares_data,
            Reach::OwnHost => place == Place::Host && (fault.kind != FaultKind::Disk || fault.damages_files()),
            _ => shares_data && fault.damages_files(),
        };
        if has_lost_state {
            return Some(Nanos::MAX);
        }
        let is_hidden = place == Place::SpareServers && lock_servers::keep_locks(state, fault, harm.hosts, harm.to);
        (self.reach != Reach::OwnHost && !is_hidden).then(|| self.end_of(fault))
    }

    /// Returns the time until which `fault` explains an overlap whose next unexplained part is `proof`.
    fn overlap_until(&self, fault: &LoggedFault, place: Place, rivals: &Rivals, proof: Harm) -> Option<Nanos> {
        let state = self.state;
        let effect = fault.effect();
        let mut shift_from = proof.from;
        let stale = fault.action.hosts().iter().filter(|host| rivals.stale.contains(host));
        // A restart ends what a fault has left in the processes of a host.
        let restart = stale.map(|host| state.fault_log.next_restart(*host, fault.from).unwrap_or(Nanos::MAX));
        let misled_until = match restart.max() {
            _ if effect == Effect::Revocation => fault.from,
            _ if fault.kind == FaultKind::Command => fault.to,
            _ if effect.is_of_network() && place != Place::BetweenServers => fault.acts_until(),
            Some(restart) => {
                let longest_aftermath = if rivals.is_endless { self.notice } else { Nanos::MAX };
                let end = fault
                    .acts_until()
                    .min(fault.to + longest_aftermath)
                    .min(restart.max(fault.to));
                if effect == Effect::Clock {
                    // A wrong clock only delays the moment at which a leader notices its loss.
                    end.min(rivals.noticed)
                } else {
                    shift_from = proof.to.max(fault.to);
                    end
                }
            }
            None => {
                let may_need_each_server = self.allows(FaultKind::Partition);
                lock_servers::misled_until(state, fault, rivals, proof.to, may_need_each_server)?
            }
        };
        Some((misled_until + self.notice).min(shift_from + fault.size()))
    }

    /// Returns the time until which `fault` explains that a leader, a job or an agreement is missing.
    fn absence_until(&self, fault: &LoggedFault, place: Place, harm: Harm) -> Option<Nanos> {
        let state = self.state;
        let is_endless = self.is_endless(harm);
        let is_own = fault.action.hosts().iter().any(|host| harm.hosts.contains(host));
        // The other servers must elect a leader without a ruined one.
        let is_ruined = self.reach != Reach::Vacancy && is_own && lock_servers::ruins_server(state, fault);
        let may_be_for_good = is_own || !is_endless || self.allows(fault.kind);
        if is_ruined || (may_be_for_good && lock_servers::has_ruined_majority(state, fault, harm.from, harm.to)) {
            return Some(Nanos::MAX);
        } else if place == Place::SpareServers && lock_servers::silences(fault) {
            return None;
        }
        // A timer that a wrong clock has set can outlast the fault. A lock without an expiry has no timer.
        let is_stuck = || {
            let jobs = state.activity.jobs.as_ref();
            jobs.is_some_and(|jobs| stuck_lock::find(jobs, state).is_some())
        };
        let has_set_timers = fault.effect() == Effect::Clock;
        if is_endless && !(has_set_timers && fault.size() > self.notice && !is_stuck()) {
            return Some(fault.to);
        }
        let is_recent = has_set_timers || harm.from <= self.end_of(fault);
        is_recent.then(|| self.end_of(fault) + state.max_recovery_time().unwrap_or_default())
    }

    /// Returns the time until which `fault` has effects that need no lost state.
    fn end_of(&self, fault: &LoggedFault) -> Nanos {
        let reaction = match fault.kind.counts_as(FaultKind::Pause) {
            true => self.notice.min(fault.size()),
            false => self.notice,
        };
        fault.acts_until() + reaction + TOLERANCE
    }

    /// Returns `true` if the promise names `kind`, or a kind as which it counts.
    fn allows(&self, kind: FaultKind) -> bool {
        let promise = self.state.promise_for(self.guarantee);
        let holds = promise.map(|promise| promise.binding_conditions());
        matches!(holds, Some(Holds::Unless(named)) if named.iter().any(|named| kind.counts_as(*named)))
    }

    fn is_of_liveness(&self) -> bool {
        matches!(self.reach, Reach::AnyHost | Reach::Vacancy)
            || matches!(self.guarantee, Guarantee::Recovery | Guarantee::Standbys)
    }

    /// Returns `true` if something was missing until the end of the run.
    fn is_endless(&self, harm: Harm) -> bool {
        !matches!(self.guarantee, Guarantee::Progress | Guarantee::Stability)
            && (self.is_endless || self.reach != Reach::Vacancy || self.state.is_at_end(harm.to, Nanos::ZERO))
    }
}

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
