//! Says from the truth alone which harm a run has, and which sources of evidence can show it.
//!
//! It demands nothing that an observer cannot know:
//!
//! - Double work must last for ten units of work and 0.5 s, and two leaders for 1 s. Both must begin at least one unit
//!   and 0.5 s before the end of the run. A figure may fall short by the time of its proof.
//! - An event can be 0.25 s late, and a kill can drop the last line.
//! - Only a witness shows a second grant, a lock that outlasts a clock jump, or that a leader needs the server that is
//!   down. A connection fault cuts a leader off only if a session or missing renewals show this.
//! - A server of which the plan knows only the command may have no part in the election.
use crate::case::{Case, Mistake, Server, Shape};
use crate::truth::{Done, Replicas, Span, State, Truth};
use splitbrain_core::Nanos;
use std::collections::{BTreeMap, BTreeSet};

/// Longest time from an act to its event.
pub const LAG: Nanos = Nanos::millis(250);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Harm {
    /// Too many replicas work, for long enough to prove it.
    DoubleWork,
    /// The same, and no pause, wrong clock or revocation is recent enough to explain it.
    UnexcusedDoubleWork,
    TwoLeaders,
    /// The same for three leases and a second, after all that a pause, a wrong clock or a revocation can explain.
    LastingLeaders,
    /// Nobody leads a key, and nobody ever will.
    NoLeader,
    /// Nobody works for a key or runs jobs, and nobody ever will.
    NoWork,
    /// A leader has been dead, paused or without its server for three leases, and no healthy standby has replaced it.
    NoSuccessor,
    /// A leader has gone on for three leases while the server was down.
    LeaderWithoutServer,
    RepeatedJob,
    /// The resource has accepted an old token, or one token from two replicas.
    WrongToken,
    /// A leader has lost its lock, and leads on with a new grant.
    SilentGrant,
    /// The servers were to end a lock early, and none has ended. This is no harm, but nothing was survived either.
    NothingForgotten,
    /// One replica keeps the lock of the turns for good, and the others ask for it in vain.
    Starvation,
}

impl Harm {
    pub const COUNT: usize = 13;

    /// Returns `true` if the harm breaks a promise that a plan has by default.
    pub fn is_violation(self) -> bool {
        use Harm::*;
        matches!(
            self,
            UnexcusedDoubleWork | LastingLeaders | NoLeader | NoWork | Starvation | RepeatedJob | WrongToken
        )
    }
}

#[derive(Clone, Copy)]
pub struct Oracle<'a> {
    pub case: &'a Case,
    pub truth: &'a Truth,
}

pub fn longest(spans: impl IntoIterator<Item = Span>) -> Nanos {
    spans.into_iter().map(Span::length).max().unwrap_or_default()
}

impl Oracle<'_> {
    /// Returns the harms that the evidence of the run can show.
    pub fn harms(&self) -> BTreeSet<Harm> {
        if self.case.is_leaderless() {
            let shown = self
                .harms_without_leader()
                .into_iter()
                .filter(|(_, is_shown)| *is_shown);
            return shown.map(|(harm, _)| harm).collect();
        }
        let Oracle { case, truth } = *self;
        let evidence = self.case.evidence;
        let shows_work = evidence.work.is_some();
        let shows_leaders = evidence.signal.is_some();
        let has_witness = self.has_witness();
        let has_leaders = case.shape != Shape::Jobs;
        // A run must end at some time. What begins in its last moments, it cannot see.
        let is_in_time = |span: &Span| span.from + case.pace + LAG * 2 < truth.end;
        let crowds =
            |set: fn(&State) -> [Replicas; 3]| self.crowds(set).into_iter().filter(is_in_time).collect::<Vec<_>>();
        let double_work = crowds(|state| state.working);
        let is_proof = |span: Span| span.length() >= self.time_of_proof();
        let is_unexcused = |span: &Span| {
            let from = span.from.max(self.end_of_excuses());
            from < truth.end && is_proof(Span { from, ..*span })
        };
        let has_lasting_leaders = crowds(|state| state.leading).iter().any(|span| {
            let from = span.from.max(self.end_of_excuses());
            span.to.min(truth.end) - from >= case.lease * 3 + Nanos::secs(1)
        });
        let harms = [
            (
                Harm::DoubleWork,
                shows_work && double_work.iter().copied().any(is_proof),
            ),
            (
                Harm::UnexcusedDoubleWork,
                shows_work && double_work.iter().any(is_unexcused),
            ),
            (
                Harm::TwoLeaders,
                shows_leaders && longest(crowds(|state| state.leading)) >= Nanos::secs(1),
            ),
            (
                Harm::LastingLeaders,
                shows_leaders && has_lasting_leaders && (shows_work || self.has_step_down()),
            ),
            (Harm::NoLeader, has_leaders && self.ends_without(|state| state.leading)),
            (Harm::NoWork, shows_work && self.ends_without(|state| state.working)),
            (Harm::NoSuccessor, has_leaders && self.lacks_successor()),
            (Harm::LeaderWithoutServer, self.leads_without_server()),
            (Harm::RepeatedJob, self.repeated_jobs(|done| self.is_reported(done)) > 0),
            (Harm::WrongToken, case.has_tokens && self.has_wrong_token()),
            (
                Harm::SilentGrant,
                shows_leaders && has_witness && self.has_silent_grant(),
            ),
            (
                Harm::NothingForgotten,
                has_witness && has_leaders && case.scenario == "lock-server-forgets" && truth.forgotten == 0,
            ),
        ];
        let is_of_leaders = |harm| matches!(harm, Harm::NoLeader | Harm::NoSuccessor);
        let shown = harms.into_iter().filter(|(harm, is_shown)| {
            // Without a signal, a replica that works is taken for the leader.
            *is_shown && (shows_leaders || !is_of_leaders(*harm) || self.works_as_it_leads())
        });
        shown.map(|(harm, _)| harm).collect()
    }

    /// Without any step-down, a wrong pattern `deposed` would look like two leaders.
    fn has_step_down(&self) -> bool {
        let seen = self
            .truth
            .states
            .windows(2)
            .filter(|pair| pair[1].0 + LAG < self.truth.end);
        seen.map(|pair| (pair[0].1, pair[1].1))
            .any(|(old, new)| old.leading[0] & !new.leading[0] & old.running & new.running != 0)
    }

    fn works_as_it_leads(&self) -> bool {
        self.truth
            .states
            .iter()
            .all(|(_, state)| state.working == state.leading)
    }

    /// A proof needs four lines in a certain order, and a buffer can hold each line until the next one.
    pub fn time_of_proof(&self) -> Nanos {
        self.case.pace * 10 + LAG * 2
    }

    /// Returns the times in which more running replicas than the shape allows are in a set.
    pub fn crowds(&self, set: fn(&State) -> [Replicas; 3]) -> Vec<Span> {
        let keys = if self.case.shape == Shape::Jobs {
            0
        } else {
            self.case.keys()
        };
        let is_crowded =
            |state: &State, key: usize| (set(state)[key] & state.running).count_ones() > self.case.holders();
        (0..keys)
            .flat_map(|key| self.truth.spans(|state| is_crowded(state, key)))
            .collect()
    }

    /// Returns the times in which no running replica is in the set of some key.
    pub fn vacancies(&self, set: fn(&State) -> [Replicas; 3]) -> Vec<Span> {
        let of_key = |key: usize| self.truth.spans(move |state| set(state)[key] & state.running == 0);
        (0..self.case.keys()).flat_map(of_key).collect()
    }

    fn ends_without(&self, set: fn(&State) -> [Replicas; 3]) -> bool {
        self.vacancies(set).iter().any(|span| span.to == self.truth.horizon)
    }

    /// The default promise excuses pauses and wrong clocks. After them, a leader has a lease and a second to notice.
    fn end_of_excuses(&self) -> Nanos {
        let has_wrong_clock = self.truth.states.iter().any(|(_, state)| state.has_wrong_clock);
        match self.truth.spans(|state| state.paused != 0).last() {
            _ if has_wrong_clock || self.truth.forgotten > 0 => Nanos::MAX,
            Some(pause) => pause.to + self.case.lease + Nanos::secs(1) + LAG * 2,
            None => Nanos::ZERO,
        }
    }

    fn seats(&self) -> impl Iterator<Item = (usize, Replicas)> {
        let keys = if self.case.holders() > 1 { 0 } else { self.case.keys() };
        (0..keys).flat_map(|key| (0..self.case.replicas).map(move |host| (key, 1 << host)))
    }

    fn lacks_successor(&self) -> bool {
        let Oracle { case, truth } = *self;
        self.seats().any(|(key, leader)| {
            let is_open = |state: &State| {
                let healthy = state.running & state.connected;
                healthy & leader == 0 && healthy != 0 && state.leading[key] & !leader == 0
            };
            truth.spans_in_run(is_open).iter().any(|span| {
                let state = truth.at(span.from);
                let is_known = match (state.running & leader == 0, state.cut_off & leader != 0) {
                    (true, _) => true,
                    // Nothing says that an unknown server has a part in the election.
                    (_, true) => case.evidence.server != Server::Unknown,
                    // Only a session, or renewals that stop, show that a replica has opened no new connection.
                    _ => self.has_witness() && !case.has(Mistake::NoExpiry) && truth.repairs.contains(&span.to),
                };
                is_known
                    && span.length() >= case.lease * 3
                    && truth.before(span.from).leading[key] == leader
                    && truth.at(span.to).leading[key] & !leader == 0
            })
        })
    }

    /// Only a witness shows that the leadership rests on the server.
    fn leads_without_server(&self) -> bool {
        let lasts = |span: &Span| span.length() >= self.case.lease * 3 + Nanos::secs(1) + self.case.pace + LAG * 2;
        self.has_witness()
            && self.seats().any(|(key, leader)| {
                let holds = |state: &State| state.leading[key] & state.working[key] & state.running & leader != 0;
                let spans = self.truth.spans(|state| state.is_server_down && holds(state));
                spans
                    .iter()
                    .any(|span| lasts(span) && holds(&self.truth.before(span.from - LAG - self.case.pace)))
            })
    }

    pub fn has_witness(&self) -> bool {
        self.case.evidence.server == Server::Witnessed
    }

    fn has_silent_grant(&self) -> bool {
        self.seats().any(|(key, leader)| {
            let leads = |state: &State| state.leading[key] & state.running & leader != 0;
            let is_unlocked = |state: &State| leads(state) && state.holding[key] == 0;
            self.truth.spans(leads).iter().any(|reign| {
                self.truth.spans(is_unlocked).iter().any(|gap| {
                    let before = self.truth.before(gap.from);
                    let after = self.truth.at(gap.to);
                    let is_watched = before.connected != 0 && before.holding[key] == leader;
                    // A leader has a lease and a second to notice.
                    let is_late = gap.to + self.case.lease + Nanos::secs(1) + LAG < reign.to;
                    reign.from + LAG < gap.from && is_late && is_watched && after.holding[key] == leader
                })
            })
        })
    }

    fn has_wrong_token(&self) -> bool {
        let reported = self.truth.work.iter().filter(|done| done.time + LAG < self.truth.end);
        let mut pairs = reported.clone().zip(reported.skip(1));
        pairs.any(|(a, b)| a.host != b.host && b.token <= a.token && a.time + Nanos::millis(1) < b.time)
    }

    /// Returns `false` if a kill or the end of the run can have dropped the line of this work.
    pub fn is_reported(&self, done: &Done) -> bool {
        let host: Replicas = 1 << done.host;
        let mut pauses = self.truth.spans(|state| state.paused & host != 0).into_iter();
        let pause = pauses.find(|pause| (done.time..=done.time + LAG).contains(&pause.from));
        let written = pause.map_or(done.time, |pause| pause.to) + LAG;
        let later = self.truth.at(written);
        written < self.truth.end && (later.running | later.paused) & host != 0
    }

    /// Returns `false` also if a pause can have delayed the line.
    pub fn is_prompt(&self, done: &Done) -> bool {
        self.is_reported(done) && self.truth.at(done.time + LAG).paused & (1 << done.host) == 0
    }

    /// Returns the number of runs of each job.
    pub fn jobs(&self, counts: impl Fn(&Done) -> bool) -> BTreeMap<u64, u32> {
        let mut jobs = BTreeMap::new();
        for done in self
            .truth
            .work
            .iter()
            .filter(|done| matches!(self.case.shape, Shape::Jobs | Shape::Once) && counts(done))
        {
            *jobs.entry(done.key).or_default() += 1;
        }
        jobs
    }

    pub fn repeated_jobs(&self, counts: impl Fn(&Done) -> bool) -> usize {
        self.jobs(counts).values().filter(|runs| **runs > 1).count()
    }
}
