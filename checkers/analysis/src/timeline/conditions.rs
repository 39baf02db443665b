//! What the faults and the exits do to the hosts at one moment, and which majority they leave.
//!
//! Caveat: the search for a connected majority is greedy, and may overlook one.
use splitbrain_core::failover::servers;
use splitbrain_core::host::LARGE_CLUSTER_THRESHOLD;
use splitbrain_core::impairment::Impairment;
use splitbrain_core::messages::MessageFate;
use splitbrain_core::{Action, Guarantee, Header, HostRole, HostSpec, Link, Name};
use std::collections::BTreeSet;

/// The active faults, and the hosts without a process.
#[derive(Clone, Default)]
pub struct Conditions {
    pub(super) actions: Vec<Action>,
    pub(super) dead: BTreeSet<Name>,
}

impl Conditions {
    /// Returns `true` if no fault is active and all processes run.
    pub fn is_empty(&self) -> bool {
        self.actions.is_empty() && self.dead.is_empty()
    }

    /// Returns `true` if an injected fault is active.
    pub fn has_injections(&self) -> bool {
        !self.actions.is_empty()
    }

    /// Returns `true` if the processes of `host` were killed or have ended.
    pub fn is_dead(&self, host: Name) -> bool {
        self.dead.contains(&host)
    }

    /// Returns `true` if no fault affects the processes, the clock or the disk of `host`.
    pub fn is_healthy(&self, host: Name) -> bool {
        !self.is_dead(host) && !self.any(|action| action.hosts().contains(&host) && action.cut_links().is_none())
    }

    /// Returns `true` if `host` is dead or paused.
    pub fn is_stopped(&self, host: Name) -> bool {
        self.is_dead(host) || self.any(|action| matches!(action, Action::Pause { hosts } if hosts.contains(&host)))
    }

    /// Returns `true` if the links between `a` and `b` have no fault.
    pub fn are_connected(&self, a: Name, b: Name) -> bool {
        let has_fault = |link: Link| {
            self.any(|action| match (action, action.impairment()) {
                (Action::Shape { links, .. }, _) => links.contains(&link),
                (_, Some(Impairment::Message(message))) => {
                    message.fate != MessageFate::Lost && message.peer == link.dst && action.hosts().contains(&link.src)
                }
                _ => action.cut_links().is_some_and(|links| links.contains(&link)),
            })
        };
        a == b || !links_between(a, b).into_iter().any(has_fault)
    }

    /// Returns `true` if traffic between `a` and `b` is blocked in both directions.
    pub fn are_separated(&self, a: Name, b: Name) -> bool {
        let is_blocked = |link| self.any(|action| action.cut_links().is_some_and(|links| links.contains(&link)));
        links_between(a, b).into_iter().all(is_blocked)
    }

    fn any(&self, matches: impl Fn(&Action) -> bool) -> bool {
        self.actions.iter().any(matches)
    }
}

fn links_between(a: Name, b: Name) -> [Link; 2] {
    [Link { src: a, dst: b }, Link { src: b, dst: a }]
}

/// The hosts that form majorities.
pub struct Electorate {
    hosts: Vec<HostSpec>,
    /// The members if they elect among themselves, and otherwise the servers.
    pub voters: Vec<Name>,
    /// The hosts of each kind of built-in servers, if there are several. A program may need each kind.
    kinds: Vec<Vec<Name>>,
    /// Hosts without a vote that must be available too.
    needed: Vec<Name>,
}

/// Healthy voters that are all connected.
#[derive(Default, PartialEq)]
pub struct Majority {
    /// These voters.
    pub servers: Vec<Name>,
    /// Healthy hosts that can lead, and are connected to all `servers`.
    pub candidates: Vec<Name>,
    /// Other hosts that run, and have an open link to one of the `servers`. Each has a fault.
    pub impaired: Vec<Name>,
    /// Hosts that are stopped, or have no such link.
    pub absent: Vec<Name>,
}

impl Electorate {
    /// `receiver` is a server that has no part in the election.
    pub fn new(header: &Header, receiver: Option<Name>) -> Electorate {
        let mut promises = header.promises.iter();
        let has_members = promises.any(|promise| promise.guarantee == Guarantee::Convergence);
        let mut electors = header.hosts.clone();
        electors.retain(|host| Some(host.name) != receiver && (host.accepts_operations || !has_members));
        let kinds = header.plan.deploy.server_kinds().into_iter();
        Electorate {
            hosts: header.hosts.clone(),
            voters: servers(&electors),
            kinds: kinds.map(|kind| kind.hosts).collect(),
            needed: Vec::new(),
        }
    }

    /// Also demands each host that may receive the work.
    pub fn for_work(mut self) -> Electorate {
        self.needed = self.select(|host| !host.accepts_operations && !self.voters.contains(&host.name));
        self
    }

    /// Returns `true` if the voters that `counts` are a majority, also of each kind.
    pub fn has_majority(&self, counts: impl Fn(Name) -> bool) -> bool {
        let mut groups = self.kinds.iter().chain([&self.voters]);
        groups.all(|group| group.iter().filter(|host| counts(**host)).count() * 2 > group.len())
    }

    /// Returns a majority that a candidate can use under these conditions.
    pub fn majority(&self, now: &Conditions) -> Option<Majority> {
        let joins = |host, group: &[Name]| group.iter().all(|other| now.are_connected(host, *other));
        let mut healthy = self.voters.clone();
        healthy.retain(|voter| now.is_healthy(*voter));
        let group_from = |first: usize| {
            let mut group = Vec::new();
            for &voter in healthy[first..].iter().chain(&healthy[..first]) {
                if joins(voter, &group) {
                    group.push(voter);
                }
            }
            group
        };
        // Each attempt compares all pairs of hosts, so a large cluster gets only a few attempts.
        let step = match healthy.len() {
            large if large > LARGE_CLUSTER_THRESHOLD => large / 3,
            _ => 1,
        };
        let mut groups = (0..healthy.len()).step_by(step).map(group_from);
        let servers = groups.find(|group| self.has_majority(|host| group.contains(&host)))?;
        let is_ready = |host| servers.contains(&host) || (now.is_healthy(host) && joins(host, &servers));
        let is_absent = |host| now.is_stopped(host) || servers.iter().all(|server| now.are_separated(host, *server));
        let candidates =
            self.select(|host| host.accepts_operations && is_ready(host.name) && joins(host.name, &self.needed));
        let is_usable = !candidates.is_empty() && self.needed.iter().all(|host| now.is_healthy(*host));
        is_usable.then(|| Majority {
            candidates,
            impaired: self
                .select(|host| host.role != HostRole::Storage && !is_ready(host.name) && !is_absent(host.name)),
            absent: self.select(|host| !is_ready(host.name) && is_absent(host.name)),
            servers: servers.clone(),
        })
    }

    fn select(&self, is_selected: impl Fn(&HostSpec) -> bool) -> Vec<Name> {
        let hosts = self.hosts.iter().filter(|host| is_selected(host));
        hosts.map(|host| host.name).collect()
    }
}
