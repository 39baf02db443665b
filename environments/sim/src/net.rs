//! Simulates the network: determines whether and when each packet arrives.
//!
//! On a link without faults, a packet takes between 0.5 and 1.5 times the mean latency. One packet in a hundred takes
//! up to ten times longer, so packets can arrive in the wrong order. Packet faults are applied in the same order as in
//! netem: first loss, then the limited bandwidth, then delay and jitter.
use crate::name_map::{HostId, NameMap};
use rand::RngExt;
use splitbrain_core::seed::{self, Rng};
use splitbrain_core::{Link, Name, Nanos, TrafficShape};

/// Maximum time that a packet waits on a link with limited bandwidth. Packets with a longer waiting time are dropped.
const MAX_BACKLOG: Nanos = Nanos::secs(1);

/// Specifies what happens to a packet: it is blocked, lost or delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PacketOutcome {
    /// The packet is dropped because the link is blocked.
    Blocked,
    /// The packet is lost because of a packet fault on the link.
    Lost,
    /// The packet is delivered once, or twice if it is duplicated.
    Delivered(Arrival, Option<Arrival>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Arrival {
    pub(crate) at: Nanos,
    /// Random number that selects the flipped bit of a corrupt packet.
    pub(crate) corruption: Option<u64>,
}

#[derive(Clone, Copy, Default)]
struct LinkState {
    blocked: bool,
    shape: TrafficShape,
    /// Whether the link applies any packet fault, such as delay or loss.
    is_shaped: bool,
    /// Earliest time at which a link with limited bandwidth can send the next packet.
    idle_at: Nanos,
    /// Arrival time of the last packet that was sent with in-order delivery (`Net::stream`).
    last_stream_arrival: Nanos,
}

/// A link as the ids of its sender and its receiver.
pub(crate) type LinkId = (HostId, HostId);

/// States of all links. The states are stored in one vector per sender, because a map with a million links would be too
/// slow.
struct LinkTable {
    hosts: NameMap<()>,
    senders: Vec<Vec<LinkState>>,
}

impl LinkTable {
    fn id(&self, link: Link) -> LinkId {
        (self.hosts.index_of(&link.src), self.hosts.index_of(&link.dst))
    }

    #[inline(always)]
    fn get(&self, (src, dst): LinkId) -> Option<&LinkState> {
        self.senders[src].get(dst)
    }

    #[inline(always)]
    fn get_mut(&mut self, (src, dst): LinkId) -> &mut LinkState {
        let states = &mut self.senders[src];
        if dst >= states.len() {
            states.resize(dst + 1, LinkState::default());
        }
        &mut states[dst]
    }

    fn find(&mut self, link: Link) -> &mut LinkState {
        self.get_mut(self.id(link))
    }
}

/// A link without latency, whose packets change nothing in the run.
pub(crate) struct LinkCopy<'a>(LinkState, &'a mut Rng);

impl LinkCopy<'_> {
    /// Also returns when the limited bandwidth has let the packet go, or `None` if the link has no room for it.
    pub(crate) fn send(&mut self, bytes: usize, now: Nanos) -> (PacketOutcome, Option<Nanos>) {
        let has_room = self.0.idle_at - now <= MAX_BACKLOG;
        let outcome = send(&mut self.0, Nanos::ZERO, bytes, now, self.1);
        (outcome, has_room.then_some(self.0.idle_at.max(now)))
    }
}

pub(crate) struct Net {
    latency: Nanos,
    links: LinkTable,
    packets: Rng,
    /// Disables the effect of packet faults, for tests.
    ignores_shapes: bool,
    // Random number generator for test packets (probes). Test packets must not change the random numbers of normal
    // packets.
    probes: Rng,
}

impl Net {
    /// The position of a name in `names` is the id of its host.
    pub(crate) fn new(seed: u64, latency: Nanos, names: impl Iterator<Item = Name>) -> Net {
        let mut hosts = NameMap::default();
        names.for_each(|name| hosts.insert(name, ()));
        let senders = vec![Vec::new(); hosts.len()];
        Net {
            latency,
            links: LinkTable { hosts, senders },
            ignores_shapes: false,
            packets: seed::rng_for_label(seed, "net"),
            probes: seed::rng_for_label(seed, "probe"),
        }
    }

    /// Sends a datagram with the given size in bytes. Returns whether and when the datagram arrives.
    #[inline(always)]
    pub(crate) fn datagram(&mut self, link: LinkId, bytes: usize, now: Nanos) -> PacketOutcome {
        let state = self.links.get_mut(link);
        send(state, self.latency, bytes, now, &mut self.packets)
    }

    /// Sends a packet at the time `now`, as part of a TCP-like stream. Returns the arrival time of the packet, or
    /// `None` if the packet is lost. The packets of a stream arrive in order and without duplicates.
    pub(crate) fn stream(&mut self, link: LinkId, bytes: usize, now: Nanos) -> Option<Nanos> {
        let state = self.links.get_mut(link);
        match send(state, self.latency, bytes, now, &mut self.packets) {
            PacketOutcome::Delivered(Arrival { at, corruption: None }, _) => {
                state.last_stream_arrival = state.last_stream_arrival.max(at);
                Some(state.last_stream_arrival)
            }
            PacketOutcome::Delivered(..) | PacketOutcome::Lost | PacketOutcome::Blocked => None,
        }
    }

    /// Sends an empty test packet at the time `now`.
    pub(crate) fn probe(&mut self, link: Link, now: Nanos) -> PacketOutcome {
        let state = self.links.find(link);
        send(state, self.latency, 0, now, &mut self.probes)
    }

    /// Returns an idle copy of a link, for test packets.
    pub(crate) fn copy_link(&mut self, link: Link) -> LinkCopy<'_> {
        let mut state = *self.links.find(link);
        state.idle_at = Nanos::ZERO;
        LinkCopy(state, &mut self.probes)
    }

    /// Returns the delay, loss and other packet faults that are currently set on `link`.
    pub(crate) fn shape_of(&self, link: Link) -> TrafficShape {
        self.links
            .get(self.links.id(link))
            .map(|state| state.shape)
            .unwrap_or_default()
    }

    pub(crate) fn ignore_shapes(&mut self) {
        self.ignores_shapes = true;
    }

    pub(crate) fn is_blocked(&self, link: Link) -> bool {
        self.drops(self.links.id(link))
    }

    #[inline(always)]
    pub(crate) fn drops(&self, link: LinkId) -> bool {
        self.links.get(link).is_some_and(|state| state.blocked)
    }

    pub(crate) fn set_blocked(&mut self, link: Link, blocked: bool) {
        self.links.find(link).blocked = blocked;
    }

    pub(crate) fn set_shape(&mut self, link: Link, shape: TrafficShape) {
        let is_shaped = shape != TrafficShape::default() && !self.ignores_shapes;
        let state = self.links.find(link);
        state.shape = shape;
        state.is_shaped = is_shaped;
        state.idle_at = Nanos::ZERO;
    }
}

#[inline(always)]
fn send(state: &mut LinkState, latency: Nanos, bytes: usize, now: Nanos, rng: &mut Rng) -> PacketOutcome {
    if state.blocked {
        return PacketOutcome::Blocked;
    }
    if state.is_shaped {
        return send_shaped(state, latency, bytes, now, rng);
    }
    let at = now + base_latency(latency, rng) + shape_delay(&TrafficShape::default(), rng);
    PacketOutcome::Delivered(Arrival { at, corruption: None }, None)
}

fn send_shaped(state: &mut LinkState, latency: Nanos, bytes: usize, now: Nanos, rng: &mut Rng) -> PacketOutcome {
    let shape = state.shape;
    if occurs(rng, shape.loss_ppm) {
        return PacketOutcome::Lost;
    }
    let mut sent = now;
    // An unlimited bandwidth has the value 0, so `checked_div` returns `None`.
    if let Some(takes) = (bytes as u64)
        .saturating_mul(1_000_000_000)
        .checked_div(shape.max_bytes_per_second)
    {
        let begins = state.idle_at.max(now);
        if begins - now > MAX_BACKLOG {
            return PacketOutcome::Lost;
        }
        sent = begins + Nanos(takes);
        state.idle_at = sent;
    }
    let mut arrival = || Arrival {
        at: sent + base_latency(latency, rng) + shape_delay(&shape, rng),
        corruption: occurs(rng, shape.corrupt_ppm).then(|| rng.random::<u64>()),
    };
    let first = arrival();
    let second = occurs(rng, shape.duplicate_ppm).then(|| Arrival {
        at: sent + base_latency(latency, rng) + shape_delay(&shape, rng),
        corruption: None,
    });
    PacketOutcome::Delivered(first, second)
}

#[inline(always)]
fn base_latency(mean: Nanos, rng: &mut Rng) -> Nanos {
    let usual = between(rng, mean.0 / 2, mean.0 + mean.0 / 2);
    if occurs(rng, 10_000) {
        Nanos(usual.saturating_mul(rng.random_range(2..=10)))
    } else {
        Nanos(usual)
    }
}

#[inline(always)]
fn shape_delay(shape: &TrafficShape, rng: &mut Rng) -> Nanos {
    if occurs(rng, shape.reorder_ppm) {
        return Nanos::ZERO;
    }
    let least = shape.delay - shape.jitter;
    let most = shape.delay + shape.jitter;
    Nanos(between(rng, least.0, most.0))
}

/// Returns a random number in `least..=most`. This function runs several times per packet, so it avoids the slower
/// `random_range`.
#[inline(always)]
pub(crate) fn between(rng: &mut Rng, least: u64, most: u64) -> u64 {
    least + ((u128::from(rng.random::<u64>()) * (u128::from(most - least) + 1)) >> 64) as u64
}

#[inline(always)]
fn occurs(rng: &mut Rng, ppm: u32) -> bool {
    // To save time, no random number is generated for a link without faults.
    ppm > 0 && rng.random_range(0..1_000_000) < ppm
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Nanos = Nanos::millis(1);

    fn link() -> Link {
        Link {
            src: "n1".parse().unwrap(),
            dst: "n2".parse().unwrap(),
        }
    }

    fn new_net() -> Net {
        Net::new(7, MS, [link().src, link().dst].into_iter())
    }

    fn shaped_net(shape: TrafficShape) -> Net {
        let mut net = new_net();
        net.set_shape(link(), shape);
        net
    }

    /// Sends 1000 packets. Returns the number of lost, duplicated and corrupt packets, and the mean latency in
    /// milliseconds.
    fn measure(shape: TrafficShape) -> (u32, u32, u32, f64) {
        let mut net = shaped_net(shape);
        let mut lost = 0;
        let mut duplicated = 0;
        let mut corrupt = 0;
        let mut sum = 0.0;
        for _ in 0..1000 {
            match net.datagram((0, 1), 100, Nanos::ZERO) {
                PacketOutcome::Delivered(first, second) => {
                    duplicated += u32::from(second.is_some());
                    corrupt += u32::from(first.corruption.is_some());
                    sum += first.at.as_secs_f64() * 1e3;
                }
                PacketOutcome::Lost => lost += 1,
                PacketOutcome::Blocked => panic!("the link is not blocked"),
            }
        }
        (lost, duplicated, corrupt, sum / f64::from(1000 - lost).max(1.0))
    }

    #[test]
    fn a_clean_link_delivers_each_packet_once() {
        let (lost, duplicated, corrupt, mean) = measure(TrafficShape::default());
        assert_eq!((lost, duplicated, corrupt), (0, 0, 0));
        assert!((0.8..1.4).contains(&mean), "{mean}");
    }

    #[test]
    fn shapes_have_their_effects() {
        let shape = TrafficShape {
            delay: Nanos::millis(30),
            jitter: Nanos::millis(10),
            loss_ppm: 100_000,
            duplicate_ppm: 50_000,
            corrupt_ppm: 200_000,
            ..TrafficShape::default()
        };
        let (lost, duplicated, corrupt, mean) = measure(shape);
        assert!((60..150).contains(&lost), "{lost}");
        assert!((20..80).contains(&duplicated), "{duplicated}");
        assert!((130..240).contains(&corrupt), "{corrupt}");
        assert!((30.0..33.0).contains(&mean), "{mean}");
        let reordered = measure(TrafficShape {
            delay: Nanos::millis(30),
            reorder_ppm: 1_000_000,
            ..TrafficShape::default()
        });
        assert!(reordered.3 < 2.0, "{reordered:?}");
    }

    #[test]
    fn a_throttled_link_queues_and_then_drops() {
        let mut net = shaped_net(TrafficShape {
            max_bytes_per_second: 1000,
            ..TrafficShape::default()
        });
        let fates: Vec<PacketOutcome> = (0..20).map(|_| net.datagram((0, 1), 100, Nanos::ZERO)).collect();
        let at = |fate: PacketOutcome| match fate {
            PacketOutcome::Delivered(first, _) => first.at,
            other => panic!("{other:?}"),
        };
        assert!(at(fates[0]) >= Nanos::millis(100) && at(fates[9]) >= Nanos::millis(1000));
        assert_eq!(fates[19], PacketOutcome::Lost);
        assert!(matches!(
            net.datagram((0, 1), 100, Nanos::secs(5)),
            PacketOutcome::Delivered(..)
        ));
    }

    #[test]
    fn streams_are_ordered() {
        let mut net = new_net();
        let arrivals: Vec<_> = (0..1000)
            .map(|n| net.stream((0, 1), 10, Nanos::micros(n)).unwrap())
            .collect();
        assert!(arrivals.is_sorted());
    }

    #[test]
    fn a_block_applies_to_one_direction() {
        let mut net = new_net();
        net.set_blocked(link(), true);
        assert_eq!(net.datagram((0, 1), 1, MS), PacketOutcome::Blocked);
        assert_eq!(net.stream((0, 1), 1, MS), None);
        assert!(matches!(net.datagram((1, 0), 1, MS), PacketOutcome::Delivered(..)));
        net.set_blocked(link(), false);
        assert!(matches!(net.probe(link(), MS), PacketOutcome::Delivered(..)));
    }

    #[test]
    fn probes_do_not_change_packets() {
        let mut a = new_net();
        let mut b = new_net();
        a.probe(link(), MS);
        assert_eq!(a.datagram((0, 1), 1, MS), b.datagram((0, 1), 1, MS));
    }
}
