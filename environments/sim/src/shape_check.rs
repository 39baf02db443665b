//! Sends the probes that verify a packet fault ([`splitbrain_probes`]) over a copy of the simulated link.
//!
//! The copy has no latency of its own, and its time is not that of the run.
use crate::net::{LinkCopy, Net, PacketOutcome};
use splitbrain_core::{Link, Nanos};
use splitbrain_probes::{Burst, Counters, EffectCounts, ExpectedLink, HEADERS, Prober, Sighting};

const TIMEOUT: Nanos = Nanos::secs(10);

struct CopiedLink<'a> {
    link: LinkCopy<'a>,
    now: Nanos,
    effects: EffectCounts,
    arrivals: Vec<Sighting>,
}

/// Returns the observed effects. Fails if an expected effect is missing, or if another one occurs.
pub(crate) fn verify(net: &mut Net, link: Link) -> Result<String, String> {
    if net.is_blocked(link) {
        return Ok("shaped, and blocked".to_string());
    }
    let expected = ExpectedLink::open(net.shape_of(link));
    let mut copy = CopiedLink {
        link: net.copy_link(link),
        now: Nanos::ZERO,
        effects: EffectCounts::default(),
        arrivals: Vec::new(),
    };
    match splitbrain_probes::verify(&mut copy, &[(link, expected)], TIMEOUT) {
        Ok(proofs) => Ok(format!("shape read back, {}", proofs[0].observed)),
        // The caller names the link.
        Err(why) => Err(why.replacen(&format!("{link}: "), "", 1)),
    }
}

impl CopiedLink<'_> {
    fn send_one(&mut self, payload: usize) -> Sighting {
        let effects = &mut self.effects;
        effects.packets += 1;
        match self.link.send(payload + HEADERS, self.now) {
            (PacketOutcome::Delivered(first, second), left) => {
                effects.duplicated += u64::from(second.is_some());
                effects.corrupted += u64::from(first.corruption.is_some());
                effects.delayed += u64::from(first.at > self.now);
                effects.reordered += u64::from(left.is_some_and(|left| first.at == left));
                let intact = [first]
                    .into_iter()
                    .chain(second)
                    .filter(|copy| copy.corruption.is_none());
                self.arrivals.extend(intact.map(|copy| (effects.packets, copy.at)));
            }
            (_, left) => effects.lost += u64::from(left.is_some()),
        }
        (effects.packets, self.now)
    }
}

impl Prober for CopiedLink<'_> {
    fn send(&mut self, bursts: &[Burst]) -> Result<Vec<Vec<Sighting>>, String> {
        let send = |burst: &Burst| (0..burst.count).map(|_| self.send_one(burst.payload)).collect();
        Ok(bursts.iter().map(send).collect())
    }

    fn receive(&mut self, _: &[Link]) -> Result<(Vec<Counters>, Vec<Sighting>), String> {
        let counters = Counters {
            effects: Some(self.effects),
            ..Counters::default()
        };
        Ok((vec![counters], std::mem::take(&mut self.arrivals)))
    }

    fn now(&self) -> Nanos {
        self.now
    }

    fn wait(&mut self, time: Nanos) -> Result<(), String> {
        self.now += time;
        Ok(())
    }

    fn blocker(&self, _: Link) -> String {
        "the simulator".into()
    }
}
