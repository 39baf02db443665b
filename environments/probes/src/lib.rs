//! Verifies that the faults of links took effect, in each environment.
//!
//! A *probe* is a packet that takes the path of the tested system's packets. All links are tested at the same time, in
//! rounds. In each round, the senders send probes, and the receivers say which ones have arrived.
//!
//! - A link is *blocked* if packets of its sender were counted as dropped, and no probe has arrived.
//! - On any other link, the probes must show the configured faults, such as delay or loss (module `shape_test`).
//!
//! The verification fails if it cannot confirm the expected state of every link in time.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]
mod observations;
mod range;
mod sample_size;
mod shape_test;

pub use observations::EffectCounts;
pub use range::{NanosRange, to_i64};
pub use sample_size::MAX_PROBE_PAYLOAD_BYTES;
pub use shape_test::HEADERS;

use observations::{LinkProbes, ProbeRecord};
use shape_test::ShapeTest;
use splitbrain_core::{Link, Name, Nanos, Proof, TrafficShape};
use std::collections::BTreeMap;

/// Most probes that one host sends together. The socket buffer of a receiver has space for them.
const ROUND_PROBES: u32 = 64;
/// First and longest wait between two rounds.
const POLL_DELAY: [Nanos; 2] = [Nanos::millis(1), Nanos::millis(20)];
/// First and longest wait before a burst is repeated.
const RETRY_DELAY: [Nanos; 2] = [Nanos::millis(10), Nanos::millis(500)];

/// The state that a link must have.
#[derive(Clone, Copy, Debug)]
pub enum ExpectedLink {
    /// The link drops all packets.
    Blocked,
    /// The link passes packets.
    Open {
        /// Its delay, loss and other faults.
        shape: TrafficShape,
        /// Earlier faults whose end the probes must show.
        old: TrafficShape,
    },
}

impl ExpectedLink {
    /// Returns the state of an open link with these faults.
    pub fn open(shape: TrafficShape) -> ExpectedLink {
        let old = TrafficShape::default();
        ExpectedLink::Open { shape, old }
    }
}

/// Probes that are sent together on one link.
#[derive(Clone, Copy, Debug)]
pub struct Burst {
    /// The link.
    pub link: Link,
    /// Number of the probes.
    pub count: u32,
    /// Bytes in each of them.
    pub payload: usize,
}

/// A probe's serial number, which grows with each one, and a time on the clock of the host that has seen it.
pub type Sighting = (u64, Nanos);

/// The counters of a link.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counters {
    /// Number of packets that were dropped because the link is blocked.
    pub blocked: u64,
    /// Number of damaged packets that the receiver has dropped.
    pub damaged: u64,
    /// `None` for a link of the kernel.
    pub effects: Option<EffectCounts>,
}

/// The network of an environment.
pub trait Prober {
    /// Sends probes. Returns the departures of each burst.
    fn send(&mut self, bursts: &[Burst]) -> Result<Vec<Vec<Sighting>>, String>;
    /// Returns the counters of each of the `links`, and the arrivals since the last call.
    fn receive(&mut self, links: &[Link]) -> Result<(Vec<Counters>, Vec<Sighting>), String>;
    /// Reads a monotonic clock.
    fn now(&self) -> Nanos;
    /// Waits for at most `time`.
    fn wait(&mut self, time: Nanos) -> Result<(), String>;
    /// Says who drops the packets of a blocked link.
    fn blocker(&self, link: Link) -> String;
    /// Returns the time between a departure and an arrival. The default is for hosts with one clock.
    fn flight_time(&self, _link: Link, sent: Nanos, arrived: Nanos) -> Result<NanosRange, String> {
        Ok(NanosRange::between(sent, arrived))
    }
}

struct LinkCheck {
    link: Link,
    is_blocked: bool,
    test: ShapeTest,
    seen: LinkProbes,
    before: Counters,
    /// Number of the probes of the latest burst that were sent.
    sent: u32,
    last_sent: Nanos,
    /// Time at which missing probes count as lost.
    burst_deadline: Nanos,
    retry_delay: Nanos,
    is_done: bool,
}

/// Verifies that each link has its expected state. The time limit is `timeout` plus the delays of the links.
///
/// # Errors
/// The error names each link that lacks its state, and says what the probes have shown.
pub fn verify(prober: &mut dyn Prober, links: &[(Link, ExpectedLink)], timeout: Nanos) -> Result<Vec<Proof>, String> {
    let (before, _) = prober.receive(&links.iter().map(|(link, _)| *link).collect::<Vec<_>>())?;
    let start = prober.now();
    let check =
        |((link, expected), before): (&(Link, ExpectedLink), Counters)| LinkCheck::new(*link, *expected, before);
    let mut checks: Vec<_> = links.iter().zip(before).map(check).collect();
    let max_flight_time = checks.iter().map(|check| check.test.max_flight_time()).max();
    let deadline = start + timeout + max_flight_time.unwrap_or_default() * 2;
    // The position of each probe's link in `checks`.
    let mut owners = BTreeMap::new();
    let mut delay = POLL_DELAY[0];
    loop {
        let has_sent = send_probes(prober, &mut checks, &mut owners)?;
        let (counters, arrivals) = prober.receive(&unfinished(&checks).map(|check| check.link).collect::<Vec<_>>())?;
        for (serial, arrived) in arrivals {
            if let Some(check) = owners.get(&serial).map(|at| &mut checks[*at])
                && let Some(probe) = check.seen.probes.get_mut(&serial)
            {
                let time = prober.flight_time(check.link, probe.sent_at, arrived)?;
                probe.arrivals.push((arrived, time));
            }
        }
        let now = prober.now();
        for (check, counters) in checks.iter_mut().filter(|check| !check.is_done).zip(counters) {
            check.seen.elapsed = now - start;
            check
                .judge(counters, now)
                .map_err(|why| format!("{}: {why}", check.link))?;
        }
        if unfinished(&checks).next().is_none() {
            return Ok(checks.iter().map(|check| check.proof(prober)).collect());
        } else if now >= deadline {
            let failures: Vec<_> = unfinished(&checks).map(|check| check.failure(prober)).collect();
            return Err(failures.join("; "));
        } else if !has_sent || unfinished(&checks).all(|check| check.unsent() == 0) {
            delay = if has_sent {
                POLL_DELAY[0]
            } else {
                (delay * 2).min(POLL_DELAY[1])
            };
            prober.wait(delay.min(deadline - now))?;
        }
    }
}

fn unfinished(checks: &[LinkCheck]) -> impl Iterator<Item = &LinkCheck> {
    checks.iter().filter(|check| !check.is_done)
}

/// Sends the next probes, about [`ROUND_PROBES`] per host. Returns `false` if none was due.
fn send_probes(
    prober: &mut dyn Prober,
    checks: &mut [LinkCheck],
    owners: &mut BTreeMap<u64, usize>,
) -> Result<bool, String> {
    let now = prober.now();
    let mut due = Vec::new();
    let mut links_per_sender: BTreeMap<Name, u32> = BTreeMap::new();
    for (at, check) in checks.iter_mut().enumerate().filter(|(_, check)| !check.is_done) {
        check.start_burst_if_due(now);
        if check.unsent() > 0 {
            *links_per_sender.entry(check.link.src).or_default() += 1;
            due.push(at);
        }
    }
    let burst = |check: &LinkCheck| Burst {
        link: check.link,
        count: check
            .unsent()
            .min((ROUND_PROBES / links_per_sender[&check.link.src]).max(1)),
        payload: check.test.payload,
    };
    let bursts: Vec<_> = due.iter().map(|at| burst(&checks[*at])).collect();
    let departures = prober.send(&bursts)?;
    let now = prober.now();
    for ((at, burst), departures) in due.into_iter().zip(&bursts).zip(departures) {
        owners.extend(departures.iter().map(|(serial, _)| (*serial, at)));
        checks[at].add_departures(burst.count, &departures, now);
    }
    Ok(!bursts.is_empty())
}

impl LinkCheck {
    fn new(link: Link, expected: ExpectedLink, before: Counters) -> LinkCheck {
        let (shape, old) = match expected {
            ExpectedLink::Blocked => Default::default(),
            ExpectedLink::Open { shape, old } => (shape, old),
        };
        LinkCheck {
            link,
            is_blocked: matches!(expected, ExpectedLink::Blocked),
            test: ShapeTest::new(shape, old, before.effects.is_some()),
            seen: LinkProbes::default(),
            before,
            sent: 0,
            last_sent: Nanos::ZERO,
            burst_deadline: Nanos::ZERO,
            retry_delay: RETRY_DELAY[0],
            is_done: false,
        }
    }

    /// Starts a new burst if the latest one is complete, or if its deadline has passed.
    fn start_burst_if_due(&mut self, now: Nanos) {
        let is_complete = || now >= self.last_sent + self.retry_delay && self.test.burst_complete(&self.seen);
        if self.unsent() == 0 && (now >= self.burst_deadline || is_complete()) {
            self.sent = 0;
            self.retry_delay = (self.retry_delay * 2).min(RETRY_DELAY[1]);
        }
    }

    fn unsent(&self) -> u32 {
        self.test.probes.saturating_sub(self.sent)
    }

    fn add_departures(&mut self, count: u32, departures: &[Sighting], now: Nanos) {
        if let (0, Some((first, _))) = (self.sent, departures.first()) {
            self.seen.burst_start = *first;
        }
        for &(serial, sent_at) in departures {
            let arrivals = Vec::new();
            self.seen.probes.insert(serial, ProbeRecord { sent_at, arrivals });
        }
        self.sent += count;
        self.last_sent = now;
        // A single probe is repeated without a wait for its arrival.
        let flight_time = match self.test.probes {
            1 => Nanos::ZERO,
            _ => self.test.max_flight_time(),
        };
        self.burst_deadline = now + flight_time + self.retry_delay;
    }

    /// Finds out whether the link is proven. Fails if the arrivals or the counters contradict its expected state.
    fn judge(&mut self, counters: Counters, now: Nanos) -> Result<(), String> {
        let seen = &mut self.seen;
        seen.corrupted = counters.damaged.saturating_sub(self.before.damaged);
        seen.effects = counters
            .effects
            .zip(self.before.effects)
            .map(|(now, before)| now.since(before));
        seen.loss_timeout_passed = self.sent > 0 && now - self.last_sent > self.test.max_flight_time();
        self.is_done = match self.is_blocked {
            true if seen.arrived_count(0) > 0 => return Err("a probe arrived although the link is blocked".into()),
            true => counters.blocked > self.before.blocked,
            false => self
                .test
                .unexpected_effect(seen)
                .map_or(Ok(self.test.passed(seen)), Err)?,
        };
        Ok(())
    }

    fn failure(&self, prober: &dyn Prober) -> String {
        let unmet = match self.is_blocked {
            true => format!("{} counted no dropped packets", prober.blocker(self.link)),
            false => self.test.unmet_criteria(&self.seen).join(", "),
        };
        let count = self.seen.probes.len();
        format!(
            "{}: {count} probes did not prove the expected state of the link: {unmet}",
            self.link
        )
    }

    fn proof(&self, prober: &dyn Prober) -> Proof {
        let observed = match self.is_blocked {
            true => format!("probe dropped by {}", prober.blocker(self.link)),
            false => self.test.describe(&self.seen),
        };
        Proof::new(self.link, observed)
    }
}
