//! Finds the connections to hosts of the run that the tap cannot read, and those of them that may carry the lock.
use crate::election_locks::find;
use crate::grants::GrantLog;
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::sources::Sources;
use splitbrain_core::writes::UnreadTraffic;
use splitbrain_core::{Body, Event, Header, HostRole, Name};
use std::collections::{BTreeMap, BTreeSet};

/// The first connection to one port that the tap could not read.
#[derive(Clone, Debug)]
pub struct UnreadConnection {
    /// Host that has opened it.
    pub from: Name,
    /// Host that has accepted it.
    pub to: Name,
    /// The port, and the reason.
    pub traffic: UnreadTraffic,
}

impl UnreadConnection {
    /// Returns a clause that names the connection, with the reason and its remedy.
    pub fn describe(&self) -> String {
        self.traffic.describe(self.from)
    }
}

/// The connections that are encrypted, or that have an unknown protocol. Lost packets are another matter.
#[derive(Clone, Debug, Default)]
pub struct UnreadConnections(BTreeMap<String, UnreadConnection>);

impl UnreadConnections {
    /// Processes the next event of the history.
    pub fn apply_event(&mut self, event: &Event) {
        if let Body::Unread(from, traffic) = &event.body
            && !traffic.lost
            && ![UnreadTraffic::CUT_REQUEST, UnreadTraffic::DECLARED].contains(&traffic.why.as_str())
            && let Some(to) = traffic.peer.rsplit_once(':').and_then(|(host, _)| host.parse().ok())
        {
            // A server with TLS answers the test of its port with an alert, which looks like an unknown protocol.
            let is_encrypted = |traffic: &UnreadTraffic| traffic.why == UnreadTraffic::ENCRYPTED;
            let known = self.0.get(&traffic.peer);
            if known.is_none_or(|known| is_encrypted(traffic) && !is_encrypted(&known.traffic)) {
                let traffic = traffic.clone();
                self.0.insert(
                    traffic.peer.clone(),
                    UnreadConnection {
                        from: *from,
                        to,
                        traffic: *traffic,
                    },
                );
            }
        }
    }

    /// Returns one connection for each host and port.
    pub fn all(&self) -> impl Iterator<Item = &UnreadConnection> {
        self.0.values()
    }

    /// Returns those with TLS.
    pub fn encrypted(&self) -> impl Iterator<Item = &UnreadConnection> {
        self.all()
            .filter(|connection| connection.traffic.why == UnreadTraffic::ENCRYPTED)
    }

    /// Returns the connections to the servers at which a witness has seen the lock, or to any server if none has.
    pub fn of_lock(&self, header: &Header, log: &GrantLog, reigns: &[ReignInterval]) -> Vec<&UnreadConnection> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let sources = Sources::of(&header.plan);
        let mut servers: BTreeSet<Name> = if sources.has_one_leader() {
            let holds = find(log, reigns, true).into_iter().flat_map(|lock| lock.holds);
            holds.map(|hold| hold.grant.server).collect()
        } else {
            log.grants().iter().map(|grant| grant.server).collect()
        };
        if servers.is_empty() {
            let all = header.hosts.iter().filter(|host| host.role == HostRole::Server);
            servers.extend(all.map(|host| host.name));
        }
        self.all()
            .filter(|connection| servers.contains(&connection.to))
            .collect()
    }
}
