//! Weighs the evidence that one lock is the election lock of a reign.
//!
//! An election lock belongs to the leader, is no younger than its reign, ends without its holder, and is *kept*: by
//! renewals or by a session. A lock that is not kept needs two elections that each came with a grant, or its whole name
//! in the plan. A word such as "lock" in a name never selects a lock. It only keeps the lock as a rival.
//!
//! Data that the leader saves again and again can have all these properties. The proof of a lock is that it keeps
//! another replica out: it is *contended*.
use super::{Election, Reign, Revocable, SETTLING, Servers, names};
use crate::election_locks::{LATE_START, NEAR, began};
use crate::grants::Grant;
use splitbrain_core::witness::{Demand, LockChange, LockEvent, LockServer, is_lock_name};
use splitbrain_core::{Name, Nanos};

/// Time in which a program logs what a grant has allowed.
const REACTION: Nanos = Nanos::secs(3);

/// Why a lock may not be ended. The weakest doubt is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Doubt {
    Unproven,
    Young,
    LikeData,
    UnknownHolder,
    Intermittent,
    NotKept,
    Permanent,
    OfJob,
    OfReplica,
    OfOtherKey,
    Late,
}

impl Doubt {
    pub fn describe(self) -> &'static str {
        match self {
            Doubt::Unproven => "the server shows no standby that was refused it or waits for it",
            Doubt::LikeData => "its value changes like data",
            Doubt::Young => "not watched for long enough",
            Doubt::UnknownHolder => "its holder is unknown",
            Doubt::Intermittent => "taken again and again in one reign",
            Doubt::NotKept => "never renewed",
            Doubt::Permanent => "it does not expire",
            Doubt::OfJob => "named after a job",
            Doubt::OfReplica => "a standby has such a lock too",
            Doubt::OfOtherKey => "named after another key",
            Doubt::Late => "taken after the election",
        }
    }
}

/// A lock that the leader holds, or whose holder is unknown.
pub(super) struct Candidate<'a> {
    pub name: &'a str,
    /// The name without the number of a database of Redis.
    pub plain_name: &'a str,
    server: LockServer,
    pub doubt: Option<Doubt>,
    /// The grant of each server that must be asked.
    open: Vec<&'a Grant>,
    /// Whether the server names the leader as the holder.
    is_own: bool,
    /// Whether the server knows its holders by their addresses, so that an unknown one is no replica.
    has_addresses: bool,
    is_named: bool,
    is_renewed: bool,
    is_kept: bool,
    is_permanent: bool,
    /// Whether the lock has come to this leader from another one.
    has_moved: bool,
    /// Whether the name contains the key of the reign.
    has_key: bool,
    /// The strongest demand of a standby.
    pub demand: Option<Demand>,
    /// Whether the witness sees each request of the replicas, so that the lack of a demand counts.
    sees_requests: bool,
    is_rewritten: bool,
}

fn any_event(grants: &[&Grant], test: impl Fn(&LockEvent) -> bool) -> bool {
    grants
        .iter()
        .flat_map(|grant| &grant.events)
        .any(|(_, event)| test(event))
}

fn is_renewed(grant: &Grant) -> bool {
    // The first expiry of a permanent key is no renewal.
    let renews = |pair: &[(_, LockEvent)]| pair[1].1.change == LockChange::Renewed && !pair[0].1.permanent;
    // etcd rounds the remaining time to seconds, which hides frequent renewals.
    let has_outlived = |ttl: Nanos| grant.confirmed.time > grant.from().time + ttl + NEAR;
    grant.events.windows(2).any(renews) || grant.events[0].1.ttl.is_some_and(has_outlived)
}

impl<'a> Candidate<'a> {
    /// `grants` are those of one lock. Returns `None` if another replica holds it.
    pub fn of(grants: &[&'a Grant], reign: &Reign) -> Option<Candidate<'a>> {
        let mut open: Vec<_> = grants.iter().copied().filter(|grant| grant.closed.is_none()).collect();
        let is_free = open.is_empty();
        let intermittent = reign.intermittent(grants);
        if is_free {
            open.extend(intermittent);
        }
        let is_own = open.iter().any(|grant| grant.holder == Some(reign.host));
        open.retain(|grant| grant.holder == is_own.then_some(reign.host));
        let witness = |grant: &Grant| &reign.run.grants.witnesses()[&grant.server];
        open.dedup_by(|next, before| witness(next).is_replicated && witness(before).is_replicated);
        let name = open.first()?.key();
        let report = &witness(open[0]).last;
        let is_sql = matches!(report.server, LockServer::Postgres | LockServer::MySql);
        let has_session = any_event(&open, |event| event.session);
        let earlier = reign.earlier_holders(grants, open[0]);
        let plain_name = match name.split_once('/') {
            Some((database, rest)) if report.server == LockServer::Redis && database.parse::<u32>().is_ok() => rest,
            _ => name,
        };
        let is_renewed = grants.iter().any(|grant| is_renewed(grant));
        let is_monitored = report.server == LockServer::Redis && report.note.is_empty();
        let mut lock = Candidate {
            name,
            plain_name,
            server: report.server,
            doubt: None,
            is_own,
            has_addresses: is_monitored || (is_sql && has_session),
            is_named: any_event(grants, |event| event.named),
            is_renewed,
            is_kept: has_session || is_renewed,
            // The clients of a lease table know when a row has expired.
            is_permanent: !has_session && !is_sql && !any_event(&open, |event| event.ttl.is_some()),
            has_moved: earlier.iter().any(|election| election.host != reign.host),
            has_key: names::mentions(plain_name, reign.key),
            demand: reign.demand(grants, &open),
            sees_requests: is_monitored && is_own,
            is_rewritten: any_event(grants, |event| event.rewritten),
            open,
        };
        lock.doubt = match intermittent {
            Some(_) if is_free || !lock.is_named => Some(Doubt::Intermittent),
            _ if lock.is_named => lock.doubt_despite_name(grants, reign),
            _ => lock
                .other_purpose(grants, reign)
                .or_else(|| lock.lack_of_proof(grants, !earlier.is_empty(), reign))
                .or_else(|| lock.lack_of_demand(reign)),
        };
        Some(lock)
    }

    /// Returns `true` if the server or the time of the grant shows that the leader is the holder.
    fn is_attributed(&self, grants: &[&Grant], reign: &Reign) -> bool {
        let run = reign.run;
        let newest = reign.elections.last();
        let is_alone = run.sources.holders == 1 && (self.has_key || !run.sources.has_keys);
        // After a loss of contact, a witness finds the same grant again.
        let mut unended = grants
            .iter()
            .filter(|grant| grant.closed.is_none() || (grant.end().is_none() && self.open[0].is_found()));
        let follows = newest.is_some_and(|election| {
            election.host == reign.host && unended.any(|grant| reign.explains(grant, election))
        });
        self.is_own || (is_alone && follows && (self.has_moved || run.servers != Servers::Attached))
    }

    fn doubt_despite_name(&self, grants: &[&Grant], reign: &Reign) -> Option<Doubt> {
        // Within its timeout, the leader would have shown a lock of the same name in another database.
        let is_held = self.is_own || (!self.is_permanent && (reign.is_settled() || self.is_attributed(grants, reign)));
        (!is_held).then_some(Doubt::UnknownHolder)
    }

    fn other_purpose(&self, grants: &[&Grant], reign: &Reign) -> Option<Doubt> {
        let run = reign.run;
        let start = began(self.open[0]);
        let is_late = |grant: &&Grant| reign.is_late(grant);
        // After a fault, a leader can take its lock again without a new election.
        let is_retaken = reign.follows_fault(self.open[0])
            && grants
                .iter()
                .any(|grant| !is_late(grant) && reign.start <= grant.until());
        let jobs = &run.jobs[run.jobs.partition_point(|(time, _)| *time + NEAR < start)..];
        let mut jobs = jobs.iter().take_while(|(time, _)| *time <= start + REACTION);
        let is_sibling = |grant: &&Grant| {
            let is_of_standby = grant.closed.is_none() && grant.holder.is_some_and(|holder| holder != reign.host);
            is_of_standby && names::differ_in_id(grant.key(), self.name)
        };
        if self.open.iter().all(is_late) && !is_retaken {
            Some(Doubt::Late)
        } else if self.is_permanent {
            Some(Doubt::Permanent)
        } else if self.has_key {
            None
        } else if run.elections.keys().any(|key| names::mentions(self.plain_name, key)) {
            Some(Doubt::OfOtherKey)
        } else if jobs.any(|(_, job)| names::mentions(self.plain_name, job)) {
            Some(Doubt::OfJob)
        } else {
            (run.sources.has_one_leader() && reign.locks.iter().flatten().any(is_sibling)).then_some(Doubt::OfReplica)
        }
    }

    /// `is_repeated` says that an earlier election had a grant of this lock too.
    fn lack_of_proof(&self, grants: &[&Grant], is_repeated: bool, reign: &Reign) -> Option<Doubt> {
        let since = self.open[0].from().time;
        if !self.is_kept && reign.now >= since + reign.run.failure_timeout + NEAR {
            Some(Doubt::NotKept)
        } else if !self.is_attributed(grants, reign) {
            Some(Doubt::UnknownHolder)
        } else {
            // On an attached server, an older lock may show only at its next renewal.
            let is_watched = reign.run.servers != Servers::Attached || reign.is_settled();
            let is_settled = self.is_kept && is_watched && reign.now >= reign.start + SETTLING;
            (!is_settled && !is_repeated).then_some(Doubt::Young)
        }
    }

    /// Replicas also use `NX` to give data its first value, so a refusal proves nothing for a value that changes.
    fn is_contended(&self) -> bool {
        self.demand == Some(Demand::Blocked) && !self.is_rewritten
    }

    fn lack_of_demand(&self, reign: &Reign) -> Option<Doubt> {
        let needs_proof = reign.run.servers != Servers::Own;
        match self.is_rewritten {
            true => (needs_proof || self.demand.is_none()).then_some(Doubt::LikeData),
            false => (needs_proof && !self.is_contended()).then_some(Doubt::Unproven),
        }
    }

    /// Returns `true` if the requests of the standbys decide for this lock, and against `other`.
    fn is_more_wanted(&self, other: &Candidate, reign: &Reign) -> bool {
        // With keys, the standbys may want the lock of another key.
        let may_decide = reign.run.servers == Servers::Own && (self.has_key || !reign.run.sources.has_keys);
        let is_comparable = other.sees_requests || (self.is_contended() && self.server == other.server);
        may_decide && reign.is_settled() && is_comparable && !self.is_rewritten && self.demand > other.demand
    }

    /// Returns `true` if the standbys may be kept out by `other`, however little it looks like a lock.
    fn is_challenged_by(&self, other: &Candidate) -> bool {
        other.demand.is_some() && !self.is_contended() && (self.may_be_data() || other.may_be_lease())
    }

    fn may_be_data(&self) -> bool {
        self.is_rewritten || (self.sees_requests && self.demand.is_none())
    }

    /// This includes a key whose expiry is in its value.
    fn may_be_lease(&self) -> bool {
        self.is_kept && any_event(&self.open, |event| !event.permanent)
    }

    /// Returns `true` if a message may propose this lock for the plan.
    pub fn is_worth_naming(&self) -> bool {
        match self.doubt {
            _ if self.is_named => false,
            Some(Doubt::Permanent) => self.demand.is_some() && self.may_be_lease(),
            doubt => doubt <= Some(Doubt::Unproven) && !self.may_be_data(),
        }
    }

    /// Returns `true` if `other` is no election lock, given that this lock has no doubt.
    pub fn beats(&self, other: &Candidate, reign: &Reign) -> bool {
        if self.is_named || other.is_named {
            // A prefix that is meant for several locks can be the name of a key by chance.
            let is_plausible = !self.is_permanent || other.doubt > Some(Doubt::UnknownHolder);
            return self.is_named && is_plausible && (!other.is_named || (self.is_own && !other.is_own));
        }
        let is_foreign = self.is_own && self.has_addresses && !other.is_own && other.has_addresses && other.is_kept;
        // A session can keep a lock that its program has forgotten, such as that of a migration.
        let strongest = if self.is_renewed {
            Doubt::UnknownHolder
        } else {
            Doubt::Intermittent
        };
        let is_unlikely = other.doubt > Some(strongest) || (self.has_moved && !other.has_moved);
        let is_abandoned = !other.is_own && other.doubt == Some(Doubt::NotKept);
        let has_better_name = is_lock_name(other.name) && !is_lock_name(self.name) && !self.has_key && !is_abandoned;
        let is_weaker = is_unlikely && !has_better_name && !self.is_challenged_by(other);
        other.doubt >= Some(Doubt::OfJob) || is_foreign || is_weaker || self.is_more_wanted(other, reign)
    }

    pub fn revocable(&self) -> Result<Revocable, String> {
        let name = self.name.to_string();
        if !self.is_own && self.open.len() > 1 {
            return Err(format!(
                "nothing was ended, because several independent servers have a lock '{name}' with an unknown holder"
            ));
        }
        let grants = self
            .open
            .iter()
            .filter_map(|grant| Some((grant.server, grant.events[0].1.grant?)));
        let grants = grants.collect();
        Ok(Revocable { name, grants })
    }
}

impl Reign<'_> {
    /// Returns `true` if each replica has had the time to use the election lock.
    fn is_settled(&self) -> bool {
        self.now >= self.start + self.run.failure_timeout
    }

    /// Returns the strongest demand for a lock while a leader had it. `open` are the grants of this reign.
    fn demand(&self, grants: &[&Grant], open: &[&Grant]) -> Option<Demand> {
        // Each client of the run's own server belongs to the tested system.
        let is_standby = |by: Option<Name>, leader| by.map_or(self.run.servers == Servers::Own, |by| by != leader);
        let of_standbys = |grant: &Grant, leader: Name| {
            let demands = grant.demands.iter().filter(|(by, _)| is_standby(*by, leader));
            demands.map(|(_, demand)| *demand).max()
        };
        let earlier = grants.iter().filter_map(|grant| {
            let election = self.elections.iter().find(|election| self.explains(grant, election))?;
            of_standbys(grant, election.host)
        });
        open.iter()
            .filter_map(|grant| of_standbys(grant, self.host))
            .chain(earlier)
            .max()
    }

    /// Returns `true` if `grant` can be the reason for `election`.
    fn explains(&self, grant: &Grant, election: &Election) -> bool {
        let lead = if grant.is_found() { LATE_START } else { NEAR };
        let is_prompt = election.time <= grant.from().time + REACTION.max(self.run.failure_timeout);
        began(grant) <= election.time + lead
            && election.time <= grant.until()
            && grant.holder.map_or(is_prompt, |holder| holder == election.host)
    }

    /// Returns the last grant, if the leader had the lock at its election, and has taken it again without a fault.
    fn intermittent<'a>(&self, grants: &[&'a Grant]) -> Option<&'a Grant> {
        let mut own = grants
            .iter()
            .copied()
            .filter(|grant| grant.holder.is_none_or(|holder| holder == self.host));
        let first = own.find(|grant| began(grant) <= self.start && self.start <= grant.until() + NEAR)?;
        own.rfind(|grant| grant.server == first.server && self.is_late(grant) && !self.follows_fault(grant))
    }

    fn is_late(&self, grant: &Grant) -> bool {
        !grant.is_found() && began(grant) > self.start + NEAR
    }

    fn follows_fault(&self, grant: &Grant) -> bool {
        self.run
            .faults
            .iter()
            .any(|fault| (self.start..=grant.from().time).contains(fault))
    }

    /// Returns the earlier elections that came with a grant before `current`.
    fn earlier_holders(&self, grants: &[&Grant], current: &Grant) -> Vec<&Election> {
        let has_ended = |grant: &Grant| grant.end().is_some() && grant.from() < current.from();
        let had_grant = |election: &&Election| {
            grants
                .iter()
                .any(|grant| has_ended(grant) && self.explains(grant, election))
        };
        let earlier = self.elections.iter().filter(|election| election.time < self.start);
        earlier.filter(had_grant).collect()
    }
}
