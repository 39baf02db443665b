//! Verifies that a packet fault has the expected effects on a link, such as delay and loss.
//!
//! The module clones the simulated link and sends many test packets (probes) over the clone. The probability of a false
//! alarm is below 10^-9. The module also checks that the link shows no unexpected effects.
use crate::net::{Arrival, Net, PacketOutcome};
use splitbrain_core::{Link, Nanos, TrafficShape};

/// Minimum number of test packets (probes) per link.
pub(crate) const MIN_PROBES: u32 = 64;
/// Maximum number of test packets (probes) per link. This is enough to reliably detect a packet loss of 1 %.
const MAX_PROBES: u32 = 2_100;
/// Number of test packets (probes) that verify a limited bandwidth.
const RATE_PROBES: u32 = 16;
const RATE_PROBES_TIME: Nanos = Nanos::millis(500);

/// Counts how many probes showed each effect.
#[derive(Default)]
struct Counts {
    lost: u32,
    carried: u32,
    duplicated: u32,
    corrupted: u32,
    /// Number of probes that arrived before the minimum delay had passed.
    early: u32,
    /// Number of probes that arrived after the minimum delay had passed.
    late: u32,
    sum: Nanos,
}

/// Sends probes over the link and returns a description of the observed effects. Returns an error if an expected effect
/// is missing or an unexpected effect occurs.
pub(crate) fn verify(net: &mut Net, link: Link, now: Nanos) -> Result<String, String> {
    let shape = net.shape_of(link);
    let requirements = requirements(&shape, net.latency());
    let probes = requirements
        .iter()
        .filter_map(|requirement| requirement.probes)
        .max()
        .unwrap_or(0)
        .max(MIN_PROBES);
    let mut counts = Counts::default();
    // The probes contain no data, so that a limited bandwidth does not delay them.
    for fate in net.burst(link, 0, probes, now) {
        match fate {
            PacketOutcome::Blocked => return Ok("shaped, and blocked".to_string()),
            PacketOutcome::Lost => counts.lost += 1,
            PacketOutcome::Delivered(first, second) => counts.add(first, second, &shape, now),
        }
    }
    counts.check_excluded(&shape)?;
    let mean = Nanos(counts.sum.0 / u64::from(counts.carried.max(1)));
    let mut saw = format!(
        "shape read back, {} of {probes} probes lost, the others took {mean:#}",
        counts.lost
    );
    for (count, what) in [(counts.duplicated, "sent twice"), (counts.corrupted, "corrupted")] {
        if count > 0 {
            saw += &format!(", {count} {what}");
        }
    }
    if shape.reorder_ppm > 0 && counts.early > 0 {
        saw += &format!(", {} before the delay", counts.early);
    }
    for requirement in requirements {
        match (requirement.probes, (requirement.count)(&counts)) {
            (Some(_), 0) => return Err(format!("of {probes} probes none was {}", requirement.what)),
            (None, 0) => saw += &format!(", too rare to show in {MAX_PROBES} probes: {}", requirement.what),
            _ => {}
        }
    }
    if shape.max_bytes_per_second > 0 {
        saw += &rate(net, link, &shape, now)?;
    }
    Ok(saw)
}

/// An effect that a packet fault must have, for example lost packets.
struct Requirement {
    what: &'static str,
    /// Number of probes that are necessary to observe the effect, or `None` if the effect is too rare.
    probes: Option<u32>,
    count: Counter,
}

type Counter = fn(&Counts) -> u32;

fn requirements(shape: &TrafficShape, latency: Nanos) -> Vec<Requirement> {
    let share = |ppm: u32| f64::from(ppm.min(1_000_000)) / 1e6;
    let kept = 1.0 - share(shape.loss_ppm);
    let reorder = share(shape.reorder_ppm);
    let least = shape.delay - shape.jitter;
    // Without faults, 99 % of all packets take less than 1.5 times the mean latency.
    let is_distinguishable = least > latency + latency;
    let all: [(bool, &'static str, f64, Counter); 5] = [
        (shape.loss_ppm > 0, "lost", share(shape.loss_ppm), |s| s.lost),
        (
            shape.duplicate_ppm > 0,
            "sent twice",
            kept * share(shape.duplicate_ppm),
            |s| s.duplicated,
        ),
        (
            shape.corrupt_ppm > 0,
            "corrupted",
            kept * share(shape.corrupt_ppm),
            |s| s.corrupted,
        ),
        (
            least > Nanos::ZERO && reorder < 1.0,
            "delayed",
            kept * (1.0 - reorder),
            |s| s.late,
        ),
        (
            least > Nanos::ZERO && reorder > 0.0,
            "before the delay",
            if is_distinguishable { kept * reorder * 0.99 } else { 0.0 },
            |s| s.early,
        ),
    ];
    let asked = all.into_iter().filter(|(asked, ..)| *asked);
    // If the link loses all packets, the other effects cannot be verified.
    let possible = asked.filter(|(_, what, chance, _)| *chance > 0.0 || *what == "before the delay");
    let requirement = |(_, what, chance, count)| Requirement {
        what,
        probes: required_probes(chance),
        count,
    };
    possible.map(requirement).collect()
}

fn required_probes(chance: f64) -> Option<u32> {
    let mut unseen = 1.0;
    (1..=MAX_PROBES).find(|_| {
        unseen *= 1.0 - chance;
        unseen < 1e-9
    })
}

/// Checks that the limited bandwidth of a link delays large test packets.
fn rate(net: &mut Net, link: Link, shape: &TrafficShape, now: Nanos) -> Result<String, String> {
    let bytes = (u128::from(shape.max_bytes_per_second) * u128::from(RATE_PROBES_TIME.0)
        / 1_000_000_000
        / u128::from(RATE_PROBES))
    .max(1);
    let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
    let least = if shape.reorder_ppm == 0 {
        shape.delay - shape.jitter
    } else {
        Nanos::ZERO
    };
    let mut sent = 0_u64;
    let mut last = Nanos::ZERO;
    for fate in net.burst(link, bytes as usize, RATE_PROBES, now) {
        let PacketOutcome::Delivered(Arrival { at, .. }, _) = fate else {
            continue;
        };
        sent = sent.saturating_add(bytes);
        let takes = u128::from(sent) * 1_000_000_000 / u128::from(shape.max_bytes_per_second);
        // Because of rounding, the last probe can arrive a few nanoseconds earlier than computed.
        let takes = Nanos(u64::try_from(takes).unwrap_or(u64::MAX)) - Nanos(u64::from(RATE_PROBES));
        if at - now < takes + least {
            let rate = shape.max_bytes_per_second;
            return Err(format!(
                "{sent} bytes took {:#}, and at {rate} B/s they take {takes:#}",
                at - now
            ));
        }
        last = last.max(at - now);
    }
    if sent == 0 {
        return Ok(format!(
            ", too rare to show in {RATE_PROBES} probes: held up by the rate"
        ));
    }
    Ok(format!(", {sent} bytes took {last:#}"))
}

impl Counts {
    fn add(&mut self, first: Arrival, second: Option<Arrival>, shape: &TrafficShape, now: Nanos) {
        let took = first.at - now;
        self.carried += 1;
        self.sum += took;
        self.corrupted += u32::from(first.corruption.is_some());
        self.duplicated += u32::from(second.is_some());
        if took < shape.delay - shape.jitter {
            self.early += 1;
        } else {
            self.late += 1;
        }
    }

    /// Returns an error if the probes show an effect that the packet fault does not include.
    fn check_excluded(&self, shape: &TrafficShape) -> Result<(), String> {
        for (wrong, count, what) in [
            (shape.loss_ppm == 0, self.lost, "lost"),
            (shape.loss_ppm >= 1_000_000, self.carried, "carried"),
            (shape.duplicate_ppm == 0, self.duplicated, "sent twice"),
            (shape.corrupt_ppm == 0, self.corrupted, "corrupted"),
            (shape.reorder_ppm == 0, self.early, "carried before the delay"),
        ] {
            if wrong && count > 0 {
                return Err(format!("{count} probes were {what}, and none may be"));
            }
        }
        Ok(())
    }
}
