//! Sends the probes that verify links ([`splitbrain_probes`]) through the switch.
//!
//! A probe is a UDP packet between the network namespaces of two hosts, so a host needs no process for it. The switch
//! handles all pending frames before it reports its counters.
use super::net::{Host, PROBE_PORT};
use super::switch::Switch;
use nix::poll::{PollFd, PollFlags, ppoll};
use splitbrain_core::{Link, Name, Nanos};
use splitbrain_host::network::monotonic_raw_now;
use splitbrain_probes::{Burst, Counters, EffectCounts, MAX_PROBE_PAYLOAD_BYTES, Prober, Sighting};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const MAGIC: &[u8; 8] = b"sb-probe";
/// No number is used twice, so a late probe never counts as a newer one.
static NEXT_SERIAL: AtomicU64 = AtomicU64::new(1);

pub(super) struct SwitchedLinks<'a> {
    pub hosts: &'a BTreeMap<Name, Host>,
    pub switch: &'a Switch,
}

impl SwitchedLinks<'_> {
    fn send_burst(&self, &Burst { link, count, payload }: &Burst) -> Result<Vec<Sighting>, String> {
        let mut bytes = vec![0; payload];
        bytes[..8].copy_from_slice(MAGIC);
        let socket = &self.hosts[&link.src].probe_socket;
        let mut departures = Vec::new();
        for _ in 0..count {
            let serial = NEXT_SERIAL.fetch_add(1, Ordering::Relaxed);
            bytes[8..16].copy_from_slice(&serial.to_le_bytes());
            let now = self.now();
            match socket.send_to(&bytes, (self.hosts[&link.dst].ip, PROBE_PORT)) {
                Ok(_) => departures.push((serial, now)),
                // The queue of the interface is full. A later burst replaces the probe.
                Err(error) if matches!(error.raw_os_error(), Some(libc::EAGAIN | libc::ENOBUFS)) => {}
                Err(error) => return Err(format!("failed to send a probe on {link}: {error}")),
            }
        }
        Ok(departures)
    }

    fn arrivals(&self) -> Result<Vec<Sighting>, String> {
        let mut arrivals = Vec::new();
        let mut bytes = [0; MAX_PROBE_PAYLOAD_BYTES];
        for (name, host) in self.hosts {
            loop {
                let length = match host.probe_socket.recv(&mut bytes) {
                    Ok(length) => length,
                    Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                    Err(error) => return Err(format!("failed to receive probes on {name}: {error}")),
                };
                let serial = bytes[..length].strip_prefix(MAGIC).and_then(<[u8]>::first_chunk);
                arrivals.extend(serial.map(|serial| (u64::from_le_bytes(*serial), self.now())));
            }
        }
        Ok(arrivals)
    }
}

impl Prober for SwitchedLinks<'_> {
    fn send(&mut self, bursts: &[Burst]) -> Result<Vec<Vec<Sighting>>, String> {
        bursts.iter().map(|burst| self.send_burst(burst)).collect()
    }

    fn receive(&mut self, links: &[Link]) -> Result<(Vec<Counters>, Vec<Sighting>), String> {
        let all = self.switch.all_counters().map_err(|error| error.to_string())?;
        let all: BTreeMap<_, _> = all.into_iter().collect();
        let counters = |link: &Link| {
            let own = all
                .get(link)
                .ok_or_else(|| format!("{link} is not a link of this cluster"))?;
            Ok(Counters {
                blocked: own.blocked,
                damaged: own.corrupted,
                effects: Some(EffectCounts {
                    packets: own.received,
                    lost: own.lost,
                    duplicated: own.duplicated,
                    corrupted: own.corrupted,
                    reordered: own.reordered,
                    delayed: own.delayed + own.overflowed,
                }),
            })
        };
        Ok((
            links.iter().map(counters).collect::<Result<_, String>>()?,
            self.arrivals()?,
        ))
    }

    fn now(&self) -> Nanos {
        monotonic_raw_now()
    }

    fn wait(&mut self, time: Nanos) -> Result<(), String> {
        let sockets = self.hosts.values().map(|host| host.probe_socket.as_fd());
        let mut sockets: Vec<_> = sockets.map(|socket| PollFd::new(socket, PollFlags::POLLIN)).collect();
        // After an error, the next round comes early.
        let _ = ppoll(&mut sockets, Some(Duration::from(time).into()), None);
        Ok(())
    }

    fn blocker(&self, _: Link) -> String {
        "the switch".into()
    }
}
