//! Election by a lease on one server (Gray and Cheriton, "Leases", 1989).
//!
//! Candidates send `Acquire` until the server grants the lease. The holder leads, and extends its lease with `Renew`.
//! The server's clock decides when the lease expires. Each new lease has a higher fencing token, which is also the
//! epoch.
//!
//! The leader assumes that its lease began when it *sent* the request. It also shortens the lease to allow for clock
//! drift. With correct clocks, the holder therefore steps down before the lease expires on the server.
//!
//! Caveats: no candidate can acquire or renew the lease while the server is down. A leader that is paused just before a
//! write may send that write after its lease has expired. The storage must therefore check fencing tokens.
mod candidate;
mod definition;
mod server;

pub use definition::DEFINITION;

use crate::codec::Encoded;
use crate::mutants::mutants;
use crate::options::{parse_bool, parse_duration, parse_two_way_choice};
use serde::{Deserialize, Serialize};
use splitbrain_core::Nanos;
use std::collections::BTreeMap;

mutants! {
    RenewByAnyone = "renew-by-anyone", "exclusion", "", "the server accepts a renewal from a former owner";
    GrantHeld = "grant-held", "exclusion", "", "the server grants a lease that another candidate holds";
    IgnoreExpiry = "ignore-expiry", "recovery", "", "a lease never expires on the server";
    NoExtension = "no-extension", "lease-duration", "", "the server acknowledges a renewal without extending the lease";
    ForgetToken = "forget-token", "token-per-reign", "", "a restarted server counts its tokens from 1";
    ForgetLease = "forget-lease", "exclusion", "", "a restarted server ignores the lease on its disk";
    HoldForever = "hold-forever", "step-down", "", "a holder leads until the server denies a renewal";
    CountFromReply = "count-from-reply", "exclusion", "",
        "a holder counts the duration from the arrival of the reply";
}

/// Message between a candidate and the server. `owner` is a random number that identifies the candidate's process.
/// `sent` is the time of the request on the candidate's clock. The server copies both values to a `Granted` reply.
#[derive(Debug, Serialize, Deserialize)]
enum Message {
    Acquire {
        owner: u32,
        duration: Nanos,
        sent: Nanos,
    },
    Renew {
        owner: u32,
        token: u64,
        sent: Nanos,
    },
    Granted {
        owner: u32,
        token: u64,
        sent: Nanos,
    },
    /// Another process holds the lease.
    Busy,
    /// The lease with this token no longer exists.
    Expired {
        token: u64,
    },
}

impl Encoded for Message {
    const TYPE_TAG: u32 = u32::from_le_bytes(*b"lea1");
}

#[derive(Clone, Copy)]
struct Settings {
    ttl: Nanos,
    drift: Nanos,
    uses_wall_clock: bool,
    persists_lease: bool,
}

impl Settings {
    fn parse(options: &BTreeMap<String, String>) -> Result<Settings, String> {
        let ttl = parse_duration(options, "ttl", Nanos::secs(1))?;
        let drift = match options.get("drift").map(|text| text.parse()) {
            Some(Ok(Nanos::ZERO)) => Nanos::ZERO,
            _ => parse_duration(options, "drift", Nanos(ttl.0 / 10))?,
        };
        if ttl < Nanos::millis(100) {
            return Err(format!("option ttl = {ttl} must be at least 100ms"));
        }
        if drift * 2 > ttl {
            return Err(format!("option drift = {drift} must be at most half of ttl = {ttl}"));
        }
        Ok(Settings {
            ttl,
            drift,
            uses_wall_clock: parse_two_way_choice(options, "server-clock", ["monotonic", "wall"])?,
            persists_lease: parse_bool(options, "persist-lease", true)?,
        })
    }
}
