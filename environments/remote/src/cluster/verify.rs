//! Lets the agents send and receive the probes that verify links ([`splitbrain_probes`]).
use super::RemoteCluster;
use splitbrain_core::{Link, Name, Nanos, Proof};
use splitbrain_host::network::monotonic_raw_now;
use splitbrain_host::proto::{AgentCommand, ProbeBurst, Reply};
use splitbrain_probes::{Burst, Counters, ExpectedLink, NanosRange, Prober, Sighting};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Verifies that each link has its expected state. `timeout` applies to each of the [`batches`].
pub(super) fn verify(
    mut cluster: &RemoteCluster,
    links: &[(Link, ExpectedLink)],
    timeout: Duration,
) -> Result<Vec<Proof>, String> {
    let mut proofs = BTreeMap::new();
    for batch in batches(links) {
        // New heartbeats reduce the error of the measured clock differences.
        cluster.request_heartbeats(&batch.iter().flat_map(|(link, _)| [link.src, link.dst]).collect());
        let proven = splitbrain_probes::verify(&mut cluster, &batch, timeout.into())?;
        proofs.extend(batch.iter().map(|(link, _)| *link).zip(proven));
    }
    Ok(links.iter().filter_map(|(link, _)| proofs.remove(link)).collect())
}

/// Groups links that can be tested at the same time. A receiver counts corrupted packets, but cannot tell who sent
/// them. A group therefore contains at most one packet-corrupting link per receiver.
fn batches(links: &[(Link, ExpectedLink)]) -> Vec<Vec<(Link, ExpectedLink)>> {
    let mut batches: Vec<Vec<(Link, ExpectedLink)>> = vec![Vec::new()];
    let mut next_batch: BTreeMap<Name, usize> = BTreeMap::new();
    for (link, expected) in links {
        let corrupts = matches!(expected, ExpectedLink::Open { shape, .. } if shape.corrupt_ppm > 0);
        let at = if corrupts {
            next_batch.entry(link.dst).or_default()
        } else {
            &mut 0
        };
        if batches.len() <= *at {
            batches.push(Vec::new());
        }
        batches[*at].push((*link, *expected));
        *at += 1;
    }
    batches
}

impl Prober for &RemoteCluster {
    fn send(&mut self, bursts: &[Burst]) -> Result<Vec<Vec<Sighting>>, String> {
        let mut orders: BTreeMap<Name, Vec<ProbeBurst>> = BTreeMap::new();
        let mut serials = Vec::new();
        for burst in bursts {
            let first_serial = self.reserve_serials(burst.count);
            serials.push(first_serial..first_serial + u64::from(burst.count));
            orders.entry(burst.link.src).or_default().push(ProbeBurst {
                to: burst.link.dst,
                first_serial,
                probe_count: burst.count,
                payload: burst.payload as u32,
            });
        }
        let replies = self.send_all(
            orders
                .into_iter()
                .map(|(host, own)| (host, AgentCommand::SendProbes(own))),
        )?;
        let sent: BTreeMap<_, _> = replies.into_values().flat_map(|reply| reply.sent_probes).collect();
        let departures = |serials| sent.range(serials).map(|(serial, time)| (*serial, *time)).collect();
        Ok(serials.into_iter().map(departures).collect())
    }

    fn receive(&mut self, links: &[Link]) -> Result<(Vec<Counters>, Vec<Sighting>), String> {
        let receivers: BTreeSet<_> = links.iter().map(|link| link.dst).collect();
        let replies = self.send_all(receivers.into_iter().map(|host| (host, AgentCommand::ReportProbes)))?;
        let counters = |link: &Link| {
            let reply: &Reply = &replies[&link.dst];
            Counters {
                blocked: reply.dropped_packets.get(&link.src).copied().unwrap_or(0),
                damaged: reply.damaged_packets,
                effects: None,
            }
        };
        let arrivals = replies.values().flat_map(|reply| &reply.arrived_probes);
        Ok((
            links.iter().map(counters).collect(),
            arrivals.map(|probe| (probe.serial, probe.arrival_time)).collect(),
        ))
    }

    fn now(&self) -> Nanos {
        monotonic_raw_now()
    }

    fn wait(&mut self, time: Nanos) -> Result<(), String> {
        self.sleep(time.into())
    }

    fn blocker(&self, link: Link) -> String {
        link.dst.to_string()
    }

    fn flight_time(&self, link: Link, sent: Nanos, arrived: Nanos) -> Result<NanosRange, String> {
        if self.share_clock(link.src, link.dst) {
            return Ok(NanosRange::between(sent, arrived));
        }
        let control_time = |host: Name, raw: Nanos| self.host(host)?.connection.to_runner_time(raw);
        Ok(control_time(link.dst, arrived)?.since(control_time(link.src, sent)?))
    }
}
