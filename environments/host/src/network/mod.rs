//! Injects faults on the links of a Linux host with `iptables`, `tc` and a netfilter queue.
//!
//! **Problem.** Other users may work on the same machines, so the harness must not change their firewall rules. The
//! runner must never lose its connection to a host. After a crash of the harness, another process must be able to find
//! and remove all changes.
//!
//! **Mechanism.** [`NetworkFaults`] stores the requested faults. Pure functions ([`commands`], `netem`) compute the
//! commands that change the faults of the host. The module `run` executes the commands. To block a link, the receiver
//! drops packets from the sender's addresses. To *shape* a link (to add delay, loss or other effects), the sender uses
//! netem. If the sender's kernel has no netem, the receiver uses a netfilter queue (`shaper`). The module `marks`
//! undoes all network changes, even after a crash of the harness. The module `prober` sends test packets between
//! hosts to measure the real effect of the faults. The runner evaluates the measurements, because only the runner has
//! the data of both hosts.
//!
//! Caveats: there must be only one `NetworkFaults` per network namespace, and only one run may use the host at a time.
//! All methods must be called in the network namespace in which [`NetworkFaults::open`] was called. Faults ignore any
//! address that several hosts share, for example behind a NAT.

pub mod border;
pub mod commands;
pub(crate) mod confinement;
mod delay_queues;
pub mod dns_message;
mod duplicator;
mod egress;
pub(crate) mod flight;
pub mod flows;
mod gate;
mod interceptor;
pub mod link_shaper;
mod marks;
mod message_gate;
mod missing;
mod netem;
pub mod netlink;
mod nftables;
mod prober;
mod queue;
mod requests;
mod run;
#[cfg(test)]
mod script_tests;
mod shaper;
mod sockets;
pub mod stand_in;
pub mod tap;
mod time_wait;
pub mod tls;

pub use prober::{PROBE_UDP_PORT, ProbeArrival, ProbeBurst, monotonic_raw_now};

use commands::{FirewallRules, IpFamily};
use egress::OutgoingFaults;
use prober::Prober;
use shaper::Shaper;
use splitbrain_core::{FaultBypass, FaultKind};
use splitbrain_core::{Name, Nanos, Proof, TrafficShape};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Faults on the links of one host.
pub struct NetworkFaults {
    sabotage: Option<FaultBypass>,
    seed: u64,
    post: Prober,
    peers: BTreeMap<Name, Vec<IpAddr>>,
    blocked: BTreeSet<Name>,
    /// Peers whose packets pass through the netfilter queue.
    queued: BTreeSet<Name>,
    /// Thread that applies link faults to incoming packets. `None` until a fault needs the thread.
    shaper: Option<Shaper>,
    egress: OutgoingFaults,
    rules: BTreeMap<IpFamily, FirewallRules>,
}

/// Probes (test packets) that a host has received, and numbers of dropped packets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProbeReport {
    /// Probes that arrived since the last report. A duplicated probe is listed twice.
    pub arrived_probes: Vec<ProbeArrival>,
    /// Number of packets from each blocked peer that were dropped since the peer was blocked.
    pub dropped_packets: BTreeMap<Name, u64>,
    /// Number of damaged packets since boot: packets with a wrong UDP checksum and probes with wrong bytes.
    pub damaged_packets: u64,
}

impl NetworkFaults {
    /// Creates the state for a host that has no link faults, and opens the sockets for probes (test packets). `seed`
    /// determines which packets the netfilter queue drops or changes at random. Fails if the probe port is in use.
    pub fn open(sabotage: Option<FaultBypass>, seed: u64) -> Result<NetworkFaults, String> {
        Ok(NetworkFaults {
            sabotage,
            seed,
            post: Prober::open()?,
            peers: BTreeMap::new(),
            blocked: BTreeSet::new(),
            queued: BTreeSet::new(),
            shaper: None,
            egress: OutgoingFaults::default(),
            rules: BTreeMap::new(),
        })
    }

    /// Returns the capabilities (`iptables`, `netem`, `nfqueue`) that this host lacks, each with advice on how to add
    /// it.
    pub fn missing_capabilities() -> BTreeMap<String, String> {
        missing::missing_capabilities()
    }

    /// Sets the addresses of all peers. Probes are sent to the first address of each peer, so this address must be
    /// unique. Link faults do not apply to an address that several hosts share.
    pub fn set_peers(&mut self, peers: &BTreeMap<Name, Vec<IpAddr>>) -> Result<(), String> {
        let own = own_addresses()?;
        let mut owners: BTreeMap<IpAddr, BTreeSet<Name>> = BTreeMap::new();
        for (name, addresses) in peers {
            for ip in addresses {
                owners.entry(ip.to_canonical()).or_default().insert(*name);
            }
        }
        let alone = |ip: &IpAddr| owners[ip].len() == 1 && !own.contains(ip);
        let mut all = BTreeMap::new();
        for (name, addresses) in peers {
            let addresses: Vec<IpAddr> = addresses.iter().map(IpAddr::to_canonical).collect();
            let first = addresses.first().ok_or_else(|| format!("{name} has no address"))?;
            if !alone(first) {
                let others: Vec<&str> = owners[first].iter().filter(|o| *o != name).map(Name::as_str).collect();
                let others = if others.is_empty() { vec!["this host"] } else { others };
                return Err(format!(
                    "{name} has the same address {first} as {others}",
                    others = others.join(" and ")
                ));
            }
            all.insert(*name, addresses.into_iter().filter(alone).collect());
        }
        self.peers = all;
        if let Some(shaper) = &self.shaper {
            shaper.set_shape(self.owners(), &[], TrafficShape::default())?;
        }
        self.apply()
    }

    fn owners(&self) -> BTreeMap<IpAddr, Name> {
        let peers = self.peers.iter();
        peers
            .flat_map(|(name, ips)| ips.iter().map(|ip| (*ip, *name)))
            .collect()
    }

    /// Drops packets from these peers, including packets that are already in the queue.
    pub fn block(&mut self, names: &[Name]) -> Result<Vec<Proof>, String> {
        self.ready(names)?;
        let before = (self.blocked.clone(), self.queued.clone());
        self.blocked.extend(names);
        self.or_back(before)?;
        if let Some(shaper) = self.shaper.as_ref()
            && self.sabotage != Some(FaultBypass(FaultKind::Partition))
        {
            shaper.block(names)?;
        }
        let rules = |name: &Name| counted(self.peers[name].len(), "rule");
        Ok(proofs(names, |name| {
            format!("{} in {}", rules(name), commands::PACKET_DROP_CHAIN)
        }))
    }

    /// Accepts packets from these peers again. Other link faults, such as delay and loss, are not changed.
    pub fn unblock(&mut self, names: &[Name]) -> Result<Vec<Proof>, String> {
        self.ready(names)?;
        let before = (self.blocked.clone(), self.queued.clone());
        self.blocked.retain(|name| !names.contains(name));
        if let Some(shaper) = &self.shaper {
            shaper.unblock(names)?;
        }
        self.or_back(before)?;
        Ok(proofs(names, |_| {
            format!("no rule in {chain}", chain = commands::PACKET_DROP_CHAIN)
        }))
    }

    /// Uses netem to apply faults such as delay and loss to the packets sent to these peers.
    pub fn shape_traffic_to(&mut self, names: &[Name], shape: TrafficShape) -> Result<Vec<Proof>, String> {
        self.ready(names)?;
        if self.sabotage != Some(FaultBypass(FaultKind::Packet)) {
            self.egress.set_shape(&self.peers, names, shape)?;
        }
        let words = match shape == TrafficShape::default() {
            true => format!("no netem below {qdisc}", qdisc = netem::QDISC_HANDLE),
            false => format!(
                "netem {shape} below {qdisc}",
                shape = netem::shape_to_args(&shape)?,
                qdisc = netem::QDISC_HANDLE
            ),
        };
        Ok(proofs(names, |_| words.clone()))
    }

    /// Uses the netfilter queue to apply faults such as delay and loss to the packets received from these peers.
    pub fn shape_traffic_from(&mut self, names: &[Name], shape: TrafficShape) -> Result<Vec<Proof>, String> {
        self.ready(names)?;
        let clean = shape == TrafficShape::default();
        let mut words = match clean {
            true => format!("no rule in {chain}", chain = commands::TRAFFIC_SHAPING_CHAIN),
            false => format!("rules in {chain}", chain = commands::TRAFFIC_SHAPING_CHAIN),
        };
        if self.sabotage == Some(FaultBypass(FaultKind::Packet)) {
            return Ok(proofs(names, |_| words.clone()));
        }
        if self.shaper.is_none() && !clean {
            let failed = |e| format!("failed to open a netfilter queue: {e}");
            self.shaper = Some(Shaper::start(self.seed).map_err(failed)?);
        }
        let before = (self.blocked.clone(), self.queued.clone());
        if let Some(shaper) = &self.shaper {
            shaper.set_shape(self.owners(), names, shape)?;
            match shaper.count_queue_overflow_drops()? {
                0 => {}
                dropped => words += &format!(", {dropped} packets dropped because the queue was too slow"),
            }
        }
        match clean {
            true => self.queued.retain(|name| !names.contains(name)),
            false => self.queued.extend(names),
        }
        self.or_back(before)?;
        Ok(proofs(names, |_| words.clone()))
    }

    /// Checks that no other program has removed or bypassed the firewall rules and qdiscs of the active faults.
    pub fn verify_rules(&self) -> Result<(), String> {
        self.ready(&[])?;
        for (family, rules) in &self.rules {
            let chains = [
                (commands::PACKET_DROP_CHAIN, &rules.blocked_peers),
                (commands::TRAFFIC_SHAPING_CHAIN, &rules.shaped_peers),
            ];
            for (chain, peers) in chains.into_iter().filter(|(_, peers)| !peers.is_empty()) {
                let listing = run::run(&commands::list_firewall_table(*family, chain))?;
                commands::verify_firewall_chain(&listing, chain, peers).map_err(|why| {
                    format!("{why}: stop programs that manage the firewall, for example firewalld or ufw")
                })?;
            }
        }
        self.egress.verify_qdiscs()
    }

    /// Sends probes. Returns the serial number and the send time ([`monotonic_raw_now`]) of each probe.
    pub fn send_probes(&mut self, bursts: &[ProbeBurst]) -> Result<Vec<(u64, Nanos)>, String> {
        let mut sent = Vec::new();
        for burst in bursts {
            self.ready(&[burst.to])?;
            sent.extend(self.post.send(burst, self.peers[&burst.to][0])?);
        }
        Ok(sent)
    }

    /// Returns the probes that arrived, and the number of dropped packets from each blocked peer. Fails if another
    /// program has removed a rule or the queue.
    pub fn take_probe_report(&mut self) -> Result<ProbeReport, String> {
        self.ready(&[])?;
        let mut dropped: BTreeMap<Name, u64> = self.blocked.iter().map(|name| (*name, 0)).collect();
        for (family, rules) in self.rules.iter().filter(|(_, rules)| !rules.blocked_peers.is_empty()) {
            let counts = commands::parse_drop_counters(&run::run(&commands::list_drop_counters(*family))?);
            for (ip, peer) in &rules.blocked_peers {
                let chain = commands::PACKET_DROP_CHAIN;
                let count = counts.get(ip).ok_or_else(|| {
                    format!(
                        "the firewall rule for {peer} ({ip}) is missing in {chain}: another program has changed the \
                         firewall"
                    )
                })?;
                *dropped.entry(*peer).or_default() += count;
            }
        }
        Ok(ProbeReport {
            arrived_probes: self.post.take_received_probes()?,
            dropped_packets: dropped,
            damaged_packets: self.post.corrupted_packet_count()?,
        })
    }

    /// Removes Splitbrain's firewall rules, qdiscs and test interfaces, and returns their descriptions. Do not use an
    /// existing `NetworkFaults` after this call.
    pub fn remove_leftovers() -> Result<Vec<String>, String> {
        marks::remove_leftovers()
    }

    /// Lists the firewall rules, qdiscs and test interfaces that Splitbrain has created on this host.
    pub fn list_leftovers() -> Result<Vec<String>, String> {
        marks::list_leftovers()
    }

    /// Returns an error if a name is unknown or if the thread of the netfilter queue has failed.
    fn ready(&self, names: &[Name]) -> Result<(), String> {
        if let Some(name) = names.iter().find(|name| !self.peers.contains_key(name)) {
            return Err(format!("{name} is not a peer of this host"));
        }
        self.shaper
            .as_ref()
            .map_or(Ok(()), |shaper| shaper.count_queue_overflow_drops().map(drop))
    }

    /// Updates the firewall rules. After an error, restores the previous sets of blocked and queued peers (`before`).
    fn or_back(&mut self, before: (BTreeSet<Name>, BTreeSet<Name>)) -> Result<(), String> {
        self.apply().inspect_err(|_| {
            (self.blocked, self.queued) = before;
            // The rules for IPv4 may already be changed, so the old rules are restored.
            let _ = self.apply();
        })
    }

    /// Updates the firewall rules to match the requested faults. Packets from blocked peers skip the netfilter queue,
    /// so that they reach the DROP rule, which counts them.
    fn apply(&mut self) -> Result<(), String> {
        let number = self.shaper.as_ref().map_or(0, Shaper::queue_number);
        for family in IpFamily::ALL {
            let mut rules = FirewallRules::default();
            for (name, addresses) in &self.peers {
                let blocked = self.blocked.contains(name) && self.sabotage != Some(FaultBypass(FaultKind::Partition));
                for ip in addresses.iter().filter(|ip| IpFamily::from_ip(ip) == family) {
                    if blocked {
                        rules.blocked_peers.insert(*ip, *name);
                    } else if self.queued.contains(name) {
                        rules.shaped_peers.insert(*ip, *name);
                    }
                }
            }
            let before = self.rules.entry(family).or_default();
            if let Some(command) = commands::firewall_update_command(family, before, &rules, number) {
                run::run(&command)?;
            }
            *before = rules;
        }
        Ok(())
    }
}

fn proofs(names: &[Name], saw: impl Fn(&Name) -> String) -> Vec<Proof> {
    let proof = |name: &Name| Proof {
        host_or_link: name.to_string(),
        observed: saw(name),
    };
    names.iter().map(proof).collect()
}

fn counted(n: usize, what: &str) -> String {
    format!("{n} {what}{}", if n == 1 { "" } else { "s" })
}

fn own_addresses() -> Result<BTreeSet<IpAddr>, String> {
    let all = nix::ifaddrs::getifaddrs().map_err(|e| format!("failed to list this host's addresses: {e}"))?;
    let ip = |address: nix::sys::socket::SockaddrStorage| {
        let v4 = address.as_sockaddr_in().map(|a| IpAddr::from(a.ip()));
        v4.or_else(|| address.as_sockaddr_in6().map(|a| IpAddr::from(a.ip())))
    };
    Ok(all.filter_map(|interface| ip(interface.address?)).collect())
}
