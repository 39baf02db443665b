//! The kinds of built-in servers in the key `servers`, and their hosts.
//!
//! The hosts are numbered through all kinds: with `etcd,postgres`, `s1` to `s3` run etcd, and `s4` runs PostgreSQL.
use super::Deploy;
use crate::Name;
use crate::witness::LockServer;

/// Kinds that have one server by default. The others have three.
const SINGLE: [&str; 4] = ["redis", "postgres", "mariadb", "mongodb"];

/// One of several kinds of built-in servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerKind {
    /// Name in the key `servers`, without the version and the count.
    pub name: String,
    /// The servers, followed by the host of their backend.
    pub hosts: Vec<Name>,
}

impl ServerKind {
    /// Returns the kind of witness that asks these servers.
    pub fn lock_server(&self) -> Option<LockServer> {
        let name = self.name.replace("mariadb", "mysql");
        LockServer::ALL
            .into_iter()
            .find(|server| name.starts_with(server.name()))
    }
}

impl Deploy {
    /// The plan check refuses an invalid entry. The key `nodes` can change the hosts of the only entry.
    pub fn listed_servers(&self) -> Vec<ServerKind> {
        let mut kinds = Vec::new();
        let mut next = 1;
        for entry in self.server_system.iter().flat_map(|list| list.split(',')) {
            let name = entry.split(['@', ':']).next().unwrap_or_default().to_ascii_lowercase();
            let count = entry.split_once(':').and_then(|(_, count)| count.parse::<u8>().ok());
            let default = if SINGLE.contains(&name.as_str()) { 1 } else { 3 };
            let end = next + usize::from(count.unwrap_or(default).max(1));
            let mut hosts: Vec<_> = (next..end)
                .map(|number| Name::from_prefix_and_number("s", number))
                .collect();
            hosts.extend((name == "kubernetes").then(|| Name::resembling("etcd", None)));
            kinds.push(ServerKind { name, hosts });
            next = end;
        }
        kinds
    }

    /// Returns the kinds of built-in servers if the plan has several, and otherwise none.
    pub fn server_kinds(&self) -> Vec<ServerKind> {
        Some(self.listed_servers())
            .filter(|kinds| kinds.len() > 1)
            .unwrap_or_default()
    }

    /// Returns the element of [`Deploy::server_kinds`] that has this host.
    pub fn server_kind_of(&self, host: Name) -> Option<ServerKind> {
        self.server_kinds().into_iter().find(|kind| kind.hosts.contains(&host))
    }

    /// Returns the name of each kind of built-in servers, with the host that it resolves to.
    pub fn server_aliases(&self) -> Vec<(String, Name)> {
        self.listed_servers()
            .into_iter()
            .map(|kind| (kind.name, kind.hosts[0]))
            .collect()
    }

    /// Returns the first of the built-in servers with this name.
    pub fn first_server(&self, name: &str) -> Option<Name> {
        self.server_aliases()
            .into_iter()
            .find_map(|(own, host)| (own == name).then_some(host))
    }
}
