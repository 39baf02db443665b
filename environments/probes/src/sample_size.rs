//! Computes how many probes (test packets) are needed to observe a random link fault, such as packet loss.
//!
//! If one probe shows an effect with probability p, the probability that none of n probes shows the effect is (1-p)^n.
//! The number n is chosen so that this probability is below 10^-9. Effects that require more than [`MAX_PROBES`] probes
//! are not checked.
use splitbrain_core::{Nanos, TrafficShape};

/// Maximum number of probes (test packets) on one link. With this many probes, a fault that affects 1 % of the packets
/// is almost certain to be detected.
pub const MAX_PROBES: u32 = 2_100;
/// Minimum number of test packets for verifying a probabilistic fault, such as packet loss. With fewer probes, a loss
/// of 50 % could look like a loss of 100 %.
pub const MIN_PROBES: u32 = 20;
/// Highest acceptable probability that a link fault happens to affect none of the test packets.
const UNSEEN: f64 = 1e-9;
/// Minimum payload of a probe, in bytes.
pub const MIN_PROBE_PAYLOAD_BYTES: usize = 16;
/// Maximum payload of a probe, in bytes.
pub const MAX_PROBE_PAYLOAD_BYTES: usize = 1_400;
/// How long the test of a rate limit should keep the link busy.
const RATE_TEST_DURATION: Nanos = Nanos::millis(20);

/// Returns the payload and the number of the probes that measure a limit of `rate` bytes per second. The limit also
/// counts `header_bytes` for each probe.
pub fn probes_for_rate(rate: u64, header_bytes: usize, min_probes: usize) -> (usize, u32) {
    let bytes = (u128::from(rate) * u128::from(RATE_TEST_DURATION.0) / 1_000_000_000) as usize;
    let payload = bytes
        .saturating_sub(header_bytes)
        .clamp(MIN_PROBE_PAYLOAD_BYTES, MAX_PROBE_PAYLOAD_BYTES);
    (payload, (bytes / (payload + header_bytes)).clamp(min_probes, 64) as u32)
}

/// Returns the most probes of `probe_bytes` for a link. More probes would occupy a slow link for a long time.
pub fn max_probes(shape: &TrafficShape, probe_bytes: usize, min_probes: u32) -> u32 {
    match shape.max_bytes_per_second {
        0 => MAX_PROBES,
        rate => (rate / 4 / probe_bytes as u64).clamp(min_probes.into(), MAX_PROBES.into()) as u32,
    }
}

/// Effect of a link on a probe (test packet).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeEffect {
    /// The probe arrives.
    Arrival,
    /// The probe is delayed.
    Delay,
    /// The test packet queues behind earlier packets because of a rate limit.
    Rate,
    /// The probe is lost.
    Loss,
    /// The probe arrives twice.
    Duplicate,
    /// The probe is corrupted.
    Corrupt,
    /// The probe is not delayed and overtakes earlier probes.
    Reorder,
}

/// Returns each effect of the link faults, with the probability that a single probe shows the effect.
pub fn effect_probabilities(shape: &TrafficShape) -> Vec<(ProbeEffect, f64)> {
    let share = |ppm: u32| f64::from(ppm.min(1_000_000)) / 1e6;
    let [loss, twice, corrupt, reorder] = [
        shape.loss_ppm,
        shape.duplicate_ppm,
        shape.corrupt_ppm,
        shape.reorder_ppm,
    ]
    .map(share);
    let kept = 1.0 - loss;
    let delays = shape.delay + shape.jitter > Nanos::ZERO;
    let all = [
        (true, ProbeEffect::Arrival, kept * (1.0 - corrupt)),
        (delays && reorder < 1.0, ProbeEffect::Delay, kept * (1.0 - reorder)),
        (shape.max_bytes_per_second > 0, ProbeEffect::Rate, kept),
        (loss > 0.0, ProbeEffect::Loss, loss),
        (twice > 0.0, ProbeEffect::Duplicate, kept * twice),
        (corrupt > 0.0, ProbeEffect::Corrupt, kept * corrupt),
        // Without a delay, reordering has no effect.
        (delays && reorder > 0.0, ProbeEffect::Reorder, kept * reorder),
    ];
    let asked = all.into_iter().filter(|(asked, ..)| *asked);
    asked.map(|(_, effect, chance)| (effect, chance)).collect()
}

/// Returns how many probes must be sent to observe an effect almost certainly (with a probability of 1 - 10^-9).
/// `chance` is the probability that one probe shows the effect. Returns `None` if the count exceeds the limit (`most`).
pub fn probes_needed(chance: f64, most: u32) -> Option<u32> {
    let mut unseen = 1.0;
    (1..=most).find(|_| {
        unseen *= 1.0 - chance;
        unseen < UNSEEN
    })
}

impl ProbeEffect {
    /// Returns the name of the effect for use in reports.
    pub fn name(self) -> &'static str {
        match self {
            ProbeEffect::Arrival => "arrival",
            ProbeEffect::Delay => "delay",
            ProbeEffect::Rate => "rate",
            ProbeEffect::Loss => "loss",
            ProbeEffect::Duplicate => "duplication",
            ProbeEffect::Corrupt => "corruption",
            ProbeEffect::Reorder => "reordering",
        }
    }

    /// Returns the error text for an effect that no probe has shown.
    pub fn not_observed_text(self) -> &'static str {
        match self {
            ProbeEffect::Arrival => "none arrived",
            ProbeEffect::Delay => "none was delayed",
            ProbeEffect::Rate => "none was delayed by the rate limit",
            ProbeEffect::Loss => "none was lost",
            ProbeEffect::Duplicate => "none was sent twice",
            ProbeEffect::Corrupt => "none was corrupted",
            ProbeEffect::Reorder => "none was sent without the delay",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rarer_effects_take_more_probes_up_to_a_limit() {
        for (chance, want) in [
            (1.0, Some(1)),
            (0.5, Some(30)),
            (0.01, Some(2062)),
            (0.001, None),
            (0.0, None),
        ] {
            assert_eq!(probes_needed(chance, MAX_PROBES), want, "{chance}");
        }
    }
}
