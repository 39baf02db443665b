//! Implements packet faults. The links of a host delay, lose, duplicate, reorder, corrupt or throttle packets.
use super::{Fault, FaultArguments, HostSupport, InjectionSupport, Platform, Streams, percent};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use crate::partition_shapes;
use rand::RngExt;
use splitbrain_core::fault::{FaultKind, PartitionShape, Target};
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::seed::Rng;
use splitbrain_core::{Action, Link, LinkSet, Nanos, TrafficShape};

/// Minimum bandwidth in bytes per second. This bandwidth is sufficient for heartbeats.
const MIN_RATE: u64 = 1_000;
/// Maximum delay of a packet, including the random part of the delay.
const MAX_DELAY: Nanos = Nanos::secs(60);

#[derive(Default)]
pub(super) struct Packet(TrafficShape);

impl Fault for Packet {
    fn possible_targets(&self, _: &[PartitionShape]) -> Vec<FaultScope> {
        vec![FaultScope {
            allows_storage: true,
            targets: &[Target::Leader, Target::One, Target::All],
            ..FaultScope::of_links(FaultKind::Packet)
        }]
    }

    fn randomize(&mut self, streams: &mut Streams) {
        self.0 = draw_shape(streams.get(Streams::SCHEDULE));
    }

    fn used_key(&self, script: &ScheduledFault) -> Option<&'static str> {
        script.packets.map(|_| "packets")
    }

    fn configure(&mut self, script: &ScheduledFault) -> Result<(), String> {
        if let Some(shape) = script.packets {
            check(&shape)?;
            self.0 = shape;
        }
        Ok(())
    }

    fn write_keys(&self, script: &mut ScheduledFault) {
        script.packets = Some(self.0);
    }

    fn create_effect(&self, arguments: FaultArguments) -> Option<OpenEffect> {
        let links = partition_shapes::between(&arguments.targets, &arguments.topology.all());
        let links: Vec<Link> = links
            .into_iter()
            .filter(|&link| !arguments.ledger.is_shaped(link))
            .collect();
        if links.is_empty() {
            return None;
        }
        let links = LinkSet::from(links);
        let shape = self.0;
        Some(OpenEffect {
            kind: FaultKind::Packet,
            what: format!("packet links of {}: {}", arguments.names(), describe(shape)),
            targets: arguments.targets,
            injection: Action::Shape {
                links: links.clone(),
                shape,
            },
            healing: vec![Action::Shape {
                links,
                shape: TrafficShape::default(),
            }],
            silences: false,
        })
    }

    fn host_support(&self) -> HostSupport {
        HostSupport::EVERYWHERE
    }

    fn injection_support(&self, platform: Platform) -> InjectionSupport {
        InjectionSupport::AllSystems(match platform {
            Platform::Simulator => "simulated",
            Platform::Sandbox => "user-space switch",
            Platform::Container | Platform::Machine => "tc netem, or a delay queue",
        })
    }
}

/// Returns random settings for a packet fault, such as a delay or a loss rate. The fault is mild enough that an
/// election can still succeed.
fn draw_shape(rng: &mut Rng) -> TrafficShape {
    let mut shape = TrafficShape::default();
    match rng.random_range(0..5) {
        0 => {
            shape.delay = Nanos::millis(rng.random_range(10..=300));
            shape.jitter = Nanos(shape.delay.0 / rng.random_range(1..=4));
        }
        1 => shape.loss_ppm = percent(rng, 2, 40),
        2 => {
            shape.delay = Nanos::millis(rng.random_range(5..=50));
            shape.duplicate_ppm = percent(rng, 1, 30);
            shape.reorder_ppm = percent(rng, 5, 50);
        }
        3 => shape.corrupt_ppm = percent(rng, 1, 20),
        _ => shape.max_bytes_per_second = rng.random_range(4..=64) * 1000,
    }
    shape
}

/// Returns an error if a packet fault of the plan has no effect or has an invalid value.
fn check(shape: &TrafficShape) -> Result<(), String> {
    let shares = [
        ("loss-ppm", shape.loss_ppm),
        ("duplicate-ppm", shape.duplicate_ppm),
        ("reorder-ppm", shape.reorder_ppm),
        ("corrupt-ppm", shape.corrupt_ppm),
    ];
    if let Some((name, ppm)) = shares.into_iter().find(|(_, ppm)| *ppm > 1_000_000) {
        return Err(format!("packets.{name} is {ppm}: the maximum is 1000000, every packet"));
    }
    let TrafficShape {
        delay,
        jitter,
        max_bytes_per_second: rate,
        ..
    } = *shape;
    if jitter > delay {
        return Err(format!("packets.jitter {jitter} is greater than packets.delay {delay}"));
    }
    // The sum `delay + jitter` could overflow, so it is not computed here.
    if delay > MAX_DELAY || jitter > MAX_DELAY - delay {
        return Err(format!("packets.delay plus packets.jitter exceeds {MAX_DELAY}"));
    }
    if (1..MIN_RATE).contains(&rate) {
        return Err(format!(
            "packets.rate {rate} B/s is too low for heartbeats: the minimum is {MIN_RATE}; \
             use a partition to cut a host off"
        ));
    }
    if *shape == TrafficShape::default() {
        return Err("packets has no effect: set delay, loss-ppm, duplicate-ppm, corrupt-ppm or rate".to_string());
    }
    if shape.reorder_ppm > 0 && delay == Nanos::ZERO {
        return Err("packets.reorder-ppm needs a packets.delay: reordered packets skip the delay".to_string());
    }
    Ok(())
}

/// Formats the settings of a packet fault, for example `delay 30ms loss 5%`.
fn describe(shape: TrafficShape) -> String {
    let mut words = Vec::new();
    for (name, span) in [("delay", shape.delay), ("jitter", shape.jitter)] {
        if span > Nanos::ZERO {
            words.push(format!("{name} {}ms", span.0 as f64 / 1e6));
        }
    }
    for (name, ppm) in [
        ("loss", shape.loss_ppm),
        ("duplicate", shape.duplicate_ppm),
        ("reorder", shape.reorder_ppm),
        ("corrupt", shape.corrupt_ppm),
    ] {
        if ppm > 0 {
            words.push(format!("{name} {}%", f64::from(ppm) / 1e4));
        }
    }
    if shape.max_bytes_per_second > 0 {
        words.push(format!("rate {} B/s", shape.max_bytes_per_second));
    }
    words.join(" ")
}
