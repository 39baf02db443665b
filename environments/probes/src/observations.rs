//! Records the probes that were sent over one link. A *probe* is a packet that tests the link.
use crate::range::{NanosRange, to_i64};
use crate::sample_size::ProbeEffect;
use splitbrain_core::Nanos;
use std::collections::BTreeMap;

/// Departure time and arrival times of one test packet (probe).
#[derive(Clone, Debug)]
pub(super) struct ProbeRecord {
    /// Departure time on the sender's clock (`CLOCK_MONOTONIC_RAW`).
    pub sent_at: Nanos,
    /// One entry per arrival: the time on the receiver's clock (`CLOCK_MONOTONIC_RAW`), and the time in transit. A
    /// packet arrives several times if the network has duplicated it.
    pub arrivals: Vec<(Nanos, NanosRange)>,
}

/// What a link that we implement has done with its packets, including those of the tested system.
#[derive(Clone, Copy, Debug, Default)]
pub struct EffectCounts {
    /// Number of all packets.
    pub packets: u64,
    /// Number of packets that were dropped at random.
    pub lost: u64,
    /// Number of packets that were sent twice.
    pub duplicated: u64,
    /// Number of packets with a flipped bit.
    pub corrupted: u64,
    /// Number of packets that were sent without the delay.
    pub reordered: u64,
    /// Number of packets that had to wait.
    pub delayed: u64,
}

impl EffectCounts {
    pub(super) fn since(self, earlier: EffectCounts) -> EffectCounts {
        EffectCounts {
            packets: self.packets - earlier.packets,
            lost: self.lost - earlier.lost,
            duplicated: self.duplicated - earlier.duplicated,
            corrupted: self.corrupted - earlier.corrupted,
            reordered: self.reordered - earlier.reordered,
            delayed: self.delayed - earlier.delayed,
        }
    }

    pub(super) fn of(self, effect: ProbeEffect) -> u64 {
        match effect {
            ProbeEffect::Loss => self.lost,
            ProbeEffect::Duplicate => self.duplicated,
            ProbeEffect::Corrupt => self.corrupted,
            ProbeEffect::Reorder => self.reordered,
            ProbeEffect::Arrival | ProbeEffect::Delay | ProbeEffect::Rate => self.delayed,
        }
    }
}

/// All test packets (probes) of one link since the start of its test.
#[derive(Clone, Debug, Default)]
pub(super) struct LinkProbes {
    /// Test packets by serial number.
    pub probes: BTreeMap<u64, ProbeRecord>,
    /// First serial number of the latest burst. A burst is a group of test packets that are sent together.
    pub burst_start: u64,
    /// Number of packets with a wrong checksum that the receiver has dropped during this test.
    pub corrupted: u64,
    /// Whether enough time has passed to count missing test packets as lost.
    pub loss_timeout_passed: bool,
    /// What the link itself has counted during this test.
    pub effects: Option<EffectCounts>,
    /// Time since the start of the test.
    pub elapsed: Nanos,
}

impl LinkProbes {
    /// Returns the number of test packets that arrived at least once. Packets with a serial number below `first` are
    /// ignored.
    pub fn arrived_count(&self, first: u64) -> u64 {
        let arrived = |(_, probe): &(&u64, &ProbeRecord)| !probe.arrivals.is_empty();
        self.probes.range(first..).filter(arrived).count() as u64
    }

    /// Returns the time between departure and first arrival for each test packet that arrived.
    pub fn one_way_delays(&self, first: u64) -> impl Iterator<Item = NanosRange> {
        let probes = self.probes.range(first..);
        probes.filter_map(|(_, probe)| probe.arrivals.first().map(|(_, time)| *time))
    }

    /// Returns the number of test packets that arrived more than once.
    pub fn duplicated_count(&self, first: u64) -> u64 {
        let duplicated = |(_, probe): &(&u64, &ProbeRecord)| probe.arrivals.len() > 1;
        self.probes.range(first..).filter(duplicated).count() as u64
    }

    /// Returns the number of reordered test packets. A packet counts as reordered if it was sent later than another
    /// packet but arrived earlier.
    pub fn reordered_count(&self, first: u64) -> u64 {
        let mut count = 0;
        let mut latest = Nanos::ZERO;
        for (_, probe) in self.probes.range(first..) {
            if let Some((arrival, _)) = probe.arrivals.first() {
                count += u64::from(*arrival < latest);
                latest = latest.max(*arrival);
            }
        }
        count
    }

    /// Returns the number of test packets that count as lost. On a link that never reorders packets, a missing packet
    /// counts as lost as soon as a later packet arrives.
    pub fn lost_count(&self, first: u64, keeps_order: bool) -> u64 {
        let last = self.probes.iter().rev().find(|(_, probe)| !probe.arrivals.is_empty());
        let last = last.map_or(0, |(serial, _)| *serial);
        let lost = |(serial, probe): &(&u64, &ProbeRecord)| {
            probe.arrivals.is_empty() && (self.loss_timeout_passed || (keeps_order && **serial < last))
        };
        self.probes.range(first..).filter(lost).count() as u64
    }

    /// Returns the time from the departure of the first test packet to the arrival of the last. Ignores packets that
    /// did not arrive, and packets with a serial number below `first`.
    pub fn burst_duration(&self, first: u64) -> Option<NanosRange> {
        let arrived = || {
            let probes = self.probes.range(first..).map(|(_, probe)| probe);
            probes.filter(|probe| !probe.arrivals.is_empty())
        };
        let earliest = arrived().next()?;
        let latest = arrived().max_by_key(|probe| probe.arrivals[0].0)?;
        let between = to_i64(latest.sent_at - earliest.sent_at);
        let flight = latest.arrivals[0].1;
        Some(NanosRange {
            min: between + flight.min,
            max: between + flight.max,
        })
    }
}
