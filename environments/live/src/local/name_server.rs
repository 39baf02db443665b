//! Resolves the names of the hosts by DNS, in runs with DNS faults.
//!
//! Other runs list the names in `/etc/hosts`, where no fault can reach them. The server listens on the loopback address
//! of each host, so a partition does not affect it. It answers questions for IPv4 addresses over UDP (RFC 1035).
use super::net::{self, Host};
use splitbrain_core::Name;
use splitbrain_host::linux::threads::spawn_named;
use splitbrain_host::network::dns_message::Query;
use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, UdpSocket};

/// Content of `/etc/resolv.conf` for the hosts.
pub(super) const RESOLVER_SETTINGS: &str = "nameserver 127.0.0.1\n";

/// Starts one thread for each host. The threads end with the sandbox.
pub(super) fn start(hosts: &BTreeMap<Name, Host>, aliases: &[(String, Name)]) -> io::Result<()> {
    let mut addresses: BTreeMap<_, _> = hosts.iter().map(|(name, host)| (name.to_string(), host.ip)).collect();
    addresses.extend(
        aliases
            .iter()
            .filter_map(|(alias, name)| Some((alias.clone(), hosts.get(name)?.ip))),
    );
    for host in hosts.values() {
        let socket = net::inside(&host.netns, || UdpSocket::bind((Ipv4Addr::LOCALHOST, 53)))?;
        let addresses = addresses.clone();
        spawn_named("name server", move || {
            let mut query = [0; 1500];
            loop {
                if let Ok((length, client)) = socket.recv_from(&mut query)
                    && let Some(query) = Query::parse(&query[..length])
                {
                    let _ = socket.send_to(&query.answer(addresses.get(&query.name).copied()), client);
                }
            }
        })?;
    }
    Ok(())
}
