//! Frees the port of a connection a minute after its end, in skipped time. The kernel would wait for a real minute.
use super::sockets::Connections;
use std::collections::BTreeMap;
use std::io;

const SECOND: i64 = 1_000_000_000;
/// Time for which Linux keeps a socket in the state `TIME_WAIT`.
const DURATION: i64 = 60 * SECOND;
/// Time between two listings, and so the longest time by which a port is freed late.
const INTERVAL: i64 = 2 * SECOND;

/// The ended connections of one host. All times are those of the hosts.
#[derive(Default)]
pub struct TimeWaits {
    /// The time at which each socket is due, by its cookie.
    ends: BTreeMap<u64, i64>,
    listed: i64,
    /// Whether a program has run since then.
    has_run: bool,
}

impl TimeWaits {
    fn next(&self) -> i64 {
        let first = self.ends.values().copied().min().unwrap_or(i64::MAX);
        if self.has_run { self.listed + INTERVAL } else { first }
    }

    /// Frees the ports that are due. Returns the time at which it must be called again.
    pub fn look(&mut self, connections: &Connections, now: i64, has_run: bool) -> io::Result<i64> {
        self.has_run |= has_run;
        if self.next() <= now {
            let earlier = std::mem::take(&mut self.ends);
            for socket in connections.list_ended()? {
                let mut end = earlier.get(&socket.cookie()).copied().unwrap_or(now + DURATION);
                if end <= now {
                    // Linux before 6.1 refuses this, and the port then stays in use.
                    let _ = connections.destroy(&socket);
                    end = i64::MAX;
                }
                self.ends.insert(socket.cookie(), end);
            }
            self.listed = now;
            self.has_run = false;
        }
        Ok(self.next())
    }
}
