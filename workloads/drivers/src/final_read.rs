//! Reads the whole set from one address at the end of a run.
//!
//! The reader first writes a *probe*, a number above all others. A server that acknowledges it accepts writes, and
//! must have all data. Its read counts only if it returns the probe. This excludes a read that lags behind, that is
//! cut short, or that the plan describes wrongly.
use crate::client::Client;
use crate::connection::{Failure, Request};
use crate::recorder::{Recorder, shortened};
use splitbrain_core::UnsolicitedEvent;
use splitbrain_core::clients::{ContentsPart, FIRST_PROBE};
use std::time::Duration;

const READ_TIMEOUT: Duration = Duration::from_secs(20);
const RANGES_PER_EVENT: usize = 1000;
/// Number of reads in which a probe must appear, and the time between them.
const READS: usize = 5;
const READ_INTERVAL: Duration = Duration::from_millis(100);

/// Executes a write on the first server of the address that accepts it. Returns `true` on success.
pub(crate) async fn write_somewhere(client: &mut Client, mut request: impl FnMut() -> Request) -> bool {
    for _ in 0..client.connector.choices() {
        if client.execute(request(), client.timeout).await.is_ok() {
            return true;
        }
    }
    false
}

async fn read_with(client: &mut Client, probe: Option<u64>) -> Result<Vec<u64>, Failure> {
    for _ in 0..READS {
        let values = client.execute(Request::ReadAll, READ_TIMEOUT).await?;
        if probe.is_none_or(|probe| values.contains(&probe)) {
            return Ok(values);
        }
        tokio::time::sleep(READ_INTERVAL).await;
    }
    Err(Failure::NotDone(
        "the read does not return the number that was just written: check that it returns all numbers".into(),
    ))
}

/// Reads the set, and reports it as that of the address with the number `address`.
pub(crate) async fn report(
    client: &mut Client,
    address: u32,
    mut next_probe: impl FnMut() -> u64,
    recorder: &Recorder,
) {
    let mut part = ContentsPart::default();
    let mut probe = 0;
    let write = || {
        probe = FIRST_PROBE + next_probe();
        Request::Add(probe)
    };
    part.writable = write_somewhere(client, write).await;
    part.address = address;
    part.began = recorder.now();
    let result = read_with(client, part.writable.then_some(probe)).await;
    part.server = client.server;
    part.error = result.as_ref().err().map(shortened);
    let ranges = to_ranges(result.unwrap_or_default());
    let mut rest = &ranges[..];
    loop {
        part.ranges = rest[..rest.len().min(RANGES_PER_EVENT)].to_vec();
        part.more = rest.len() > RANGES_PER_EVENT;
        (recorder.send)(UnsolicitedEvent::Contents(Box::new(part.clone())));
        if !part.more {
            return;
        }
        rest = &rest[RANGES_PER_EVENT..];
    }
}

fn to_ranges(mut values: Vec<u64>) -> Vec<(u64, u64)> {
    values.retain(|value| !(FIRST_PROBE..1 << 53).contains(value));
    values.sort_unstable();
    values
        .chunk_by(|a, b| b - a <= 1)
        .map(|run| (run[0], run[run.len() - 1]))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_have_each_value_once_and_no_probe() {
        assert_eq!(
            to_ranges(vec![7, 2, FIRST_PROBE + 1, 1, 2, 3, 5, u64::MAX]),
            [(1, 3), (5, 5), (7, 7), (u64::MAX, u64::MAX)]
        );
    }
}
