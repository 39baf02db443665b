//! Tells whether TCP has work to do on a host, and carries out its timeouts in skipped time.
//!
//! **Problem.** The timers of the kernel do not jump. A retransmission after 200 ms could span many leases, and the
//! keepalive of a cut connection would never end it.
//!
//! **Mechanism.** Before each jump, the sockets of the host are listed. Time waits for data that TCP keeps back or must
//! send again, unless a fault explains this. A connection that is stuck or silent gets the deadline that its options
//! set. If it is not known whether a silent peer would answer, the kernel sends a real probe.
//!
//! Only the kernel can end a connection with `ETIMEDOUT`. The last moments before a deadline therefore pass in real
//! time, with options that let the kernel's own timer end the connection in time.
use super::sockets::{Connections, TcpState};
use super::time_wait::TimeWaits;
use crate::clock::pace::{Conditions, Path, real_now};
use nix::errno::Errno;
use nix::sys::socket::{getsockopt, setsockopt, sockopt};
use splitbrain_core::Name;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsRawFd, OwnedFd};

const MILLI: i64 = 1_000_000;
const SECOND: i64 = 1_000_000_000;
/// First times between two attempts to connect and to send data, and the longest time between two attempts (tcp(7)).
const CONNECT_RETRY: i64 = SECOND;
const DATA_RETRY: i64 = 200 * MILLI;
const MAX_RETRY: i64 = 120 * SECOND;
/// The default of `tcp_retries2`.
const DATA_RETRIES: u32 = 15;
/// Real time for a probe. The kernel sends it only after one second of silence.
const PROBE_TIME: i64 = 1400 * MILLI;
/// The kernel counts the age of data in ticks.
const TICK: i64 = 10 * MILLI;

/// Returns a copy of the descriptor with which a program holds the socket with this inode.
pub type FindSocket<'a> = &'a dyn Fn(u64) -> Option<OwnedFd>;

/// The timeouts of a socket, in nanoseconds.
#[derive(Clone, Copy)]
struct Options {
    user_timeout: Option<i64>,
    idle: i64,
    interval: i64,
    probes: i64,
    connect_retries: u32,
}

/// Whether the peer would answer a keepalive probe.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Peer {
    Answers,
    /// It would have until this time of the hosts, and the faults have last changed at the second one.
    Doubtful(i64, i64),
    /// A probe is under way until this real time.
    Probed(i64),
    Silent,
}

/// The time since which data has waited for its acknowledgement.
#[derive(Clone, Copy)]
struct Stuck {
    since: i64,
    really_since: i64,
}

struct Watch {
    segments_in: u32,
    acknowledged: u64,
    /// Time of the hosts at which the peer was last heard.
    heard: i64,
    /// The real time of this moment.
    really_heard: i64,
    stuck: Option<Stuck>,
    /// Whether the socket has other options than its program has set, so that the kernel ends it.
    is_hurried: bool,
    peer: Peer,
    /// The inner value is `None` if no program has the socket.
    options: Option<Option<Options>>,
}

/// What TCP waits for.
#[derive(Debug, PartialEq, Eq)]
pub enum TcpWait {
    /// The kernel has yet to act, in real time.
    Waits(&'static str),
    /// Nothing happens before this time of the hosts.
    Until(i64),
}

/// The connections of one host.
pub struct Flight {
    host: Name,
    connections: Connections,
    watches: BTreeMap<u64, Watch>,
    time_waits: TimeWaits,
    data_retries: u32,
    /// Real time at which the faults have last changed.
    changed: i64,
    /// Whether the last listing has shown nothing to wait for.
    pub is_settled: bool,
}

/// A further address of a host is not known, so it counts as the worst path.
fn path_to(host: Name, address: IpAddr, conditions: &Conditions) -> Path {
    let is_known = address.is_loopback() || conditions.addresses.contains(&address);
    let own = conditions.paths.iter().filter(|faulty| faulty.from == host);
    let matching = own.filter(|faulty| faulty.to == address || !is_known);
    let worst = matching.map(|faulty| faulty.path).max().unwrap_or(Path::Open);
    if is_known { worst } else { worst.min(Path::Held) }
}

/// Says why time must wait for a socket. `quiet` is the real time since the faults have changed.
fn in_flight(state: &TcpState, path: Path, quiet: i64) -> Option<&'static str> {
    let is_repeated = state.is_connecting || state.is_repeating;
    let may_be_lost = state.has_unacknowledged && (path == Path::Lossy || state.sent_ago + TICK >= quiet);
    match path {
        Path::Cut => None,
        _ if state.has_unsent && state.has_unacknowledged && !is_repeated => Some("data that TCP keeps back"),
        Path::Held => None,
        _ => (is_repeated || may_be_lost).then_some("a retransmission of TCP"),
    }
}

/// Returns the time after which Linux gives up, if it repeats a segment `retries` times (`tcp_model_timeout`).
fn retry_limit(first: i64, retries: u32) -> i64 {
    (0..=retries).map(|n| (first << n.min(10)).min(MAX_RETRY)).sum()
}

fn connect_retries(socket: &OwnedFd) -> nix::Result<u32> {
    let mut retries = 0_u32;
    let mut size = size_of::<u32>() as libc::socklen_t;
    let value = (&raw mut retries).cast();
    // SAFETY: `size` is that of the value.
    Errno::result(unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_SYNCNT,
            value,
            &raw mut size,
        )
    })?;
    Ok(retries)
}

impl Options {
    fn read(socket: &OwnedFd) -> nix::Result<Options> {
        let user_timeout = i64::from(getsockopt(socket, sockopt::TcpUserTimeout)?) * MILLI;
        Ok(Options {
            user_timeout: (user_timeout > 0).then_some(user_timeout),
            idle: i64::from(getsockopt(socket, sockopt::TcpKeepIdle)?) * SECOND,
            interval: i64::from(getsockopt(socket, sockopt::TcpKeepInterval)?) * SECOND,
            probes: getsockopt(socket, sockopt::TcpKeepCount)?.into(),
            connect_retries: connect_retries(socket)?,
        })
    }

    /// Returns the time after which a connection that is stuck ends.
    fn stuck_limit(self, is_connecting: bool, data_retries: u32) -> i64 {
        match is_connecting {
            true => retry_limit(CONNECT_RETRY, self.connect_retries).min(self.user_timeout.unwrap_or(i64::MAX)),
            false => self.user_timeout.unwrap_or(retry_limit(DATA_RETRY, data_retries)),
        }
    }

    /// Returns the time from the last sign of the peer until keepalive ends the connection (`tcp_keepalive_timer`).
    fn keepalive_limit(self) -> i64 {
        let by_timeout = |timeout: i64| ((timeout - self.idle + self.interval - 1) / self.interval).max(1);
        self.idle + self.interval * self.user_timeout.map_or(self.probes, by_timeout)
    }
}

fn set_idle(inode: u64, idle: i64, find: FindSocket) {
    // The program may have closed the socket.
    let _ = find(inode).map(|socket| setsockopt(&socket, sockopt::TcpKeepIdle, &((idle / SECOND) as u32)));
}

/// The time 0 stands for the default.
fn set_user_timeout(inode: u64, timeout: i64, find: FindSocket) {
    let _ = find(inode).map(|socket| setsockopt(&socket, sockopt::TcpUserTimeout, &((timeout / MILLI) as u32)));
}

/// What one look knows about a socket.
struct Look<'a> {
    inode: u64,
    state: &'a TcpState,
    path: Path,
    now: i64,
    data_retries: u32,
    find: FindSocket<'a>,
}

impl Watch {
    fn options(&mut self, inode: u64, find: FindSocket) -> Option<Options> {
        *self.options.get_or_insert_with(|| Options::read(&find(inode)?).ok())
    }

    fn update(&mut self, look: &Look) {
        let Look {
            inode,
            state,
            path,
            now,
            find,
            ..
        } = *look;
        if std::mem::replace(&mut self.segments_in, state.segments_in) != state.segments_in {
            if let Some(Some(options)) = self.options
                && (self.is_hurried || matches!(self.peer, Peer::Probed(_)))
            {
                set_idle(inode, options.idle, find);
                set_user_timeout(inode, options.user_timeout.unwrap_or(0), find);
            }
            self.is_hurried = false;
            self.heard = now;
            self.really_heard = real_now();
            self.peer = if path == Path::Cut { Peer::Silent } else { Peer::Answers };
        }
        let has_progress = std::mem::replace(&mut self.acknowledged, state.acknowledged) != state.acknowledged;
        let is_stuck = path >= Path::Held && (state.has_unacknowledged || state.is_connecting || state.is_repeating);
        self.stuck = match self.stuck {
            Some(stuck) if is_stuck && !has_progress => Some(stuck),
            _ => is_stuck.then(|| Stuck {
                since: now,
                really_since: real_now(),
            }),
        };
    }

    /// Returns the time at which the kernel would end the connection, or at which this must be asked again.
    fn tcp_wait(&mut self, look: &Look) -> TcpWait {
        if self.stuck.is_none() && (!look.state.has_keepalive || self.peer == Peer::Answers) {
            return TcpWait::Until(i64::MAX);
        }
        match (self.options(look.inode, look.find), self.stuck) {
            (None, _) => TcpWait::Until(i64::MAX),
            (Some(options), Some(stuck)) => self.wait_for_data(stuck, options, look),
            (Some(options), None) => self.wait_for_peer(options, look),
        }
    }

    fn wait_for_data(&mut self, stuck: Stuck, options: Options, look: &Look) -> TcpWait {
        let Look { state, now, .. } = *look;
        let end = stuck.since + options.stuck_limit(state.is_connecting, look.data_retries);
        // The kernel reads the option when its timer fires, and then doubles the time of this timer.
        let last_moments = end - state.retry_after * 3;
        if now < last_moments && !self.is_hurried {
            return TcpWait::Until(last_moments);
        } else if look.path != Path::Cut && !state.is_repeating {
            // The acknowledgement may only be delayed.
            return if now < end {
                TcpWait::Until(end)
            } else {
                TcpWait::Waits("an acknowledgement of TCP")
            };
        } else if !self.is_hurried {
            self.is_hurried = true;
            let timeout = real_now() - stuck.really_since + end - now;
            set_user_timeout(look.inode, timeout.max(MILLI), look.find);
        }
        TcpWait::Waits("a timeout of TCP")
    }

    fn wait_for_peer(&mut self, options: Options, look: &Look) -> TcpWait {
        let Look {
            inode, path, now, find, ..
        } = *look;
        if let Peer::Doubtful(answered, changed) = self.peer {
            self.heard += (answered - self.heard).max(0) / options.idle * options.idle;
            let first = self.heard + options.idle;
            let probe = first + ((changed - first).max(0) + options.interval - 1) / options.interval * options.interval;
            if path == Path::Cut {
                self.peer = Peer::Silent;
            } else if now < probe {
                return TcpWait::Until(probe);
            } else {
                set_idle(inode, SECOND, find);
                self.peer = Peer::Probed(real_now() + PROBE_TIME);
            }
        }
        if let Peer::Probed(until) = self.peer {
            if real_now() < until {
                return TcpWait::Waits("a keepalive probe of TCP");
            }
            set_idle(inode, options.idle, find);
            self.peer = Peer::Silent;
        }
        let end = self.heard + options.keepalive_limit();
        let last_moments = end - (self.really_heard + PROBE_TIME - real_now()).max(0);
        if now < last_moments {
            return TcpWait::Until(last_moments);
        } else if end <= now {
            // Each call lets the timer of keepalive fire. It first sends a probe, and then ends the connection.
            self.is_hurried = true;
            set_user_timeout(inode, MILLI, find);
            set_idle(inode, SECOND, find);
        }
        TcpWait::Waits("a timeout of TCP")
    }
}

impl Flight {
    /// Watches the network namespace of the calling thread.
    pub fn open(host: Name) -> io::Result<Flight> {
        let retries = std::fs::read_to_string("/proc/sys/net/ipv4/tcp_retries2").unwrap_or_default();
        Ok(Flight {
            host,
            connections: Connections::open()?,
            watches: BTreeMap::new(),
            time_waits: TimeWaits::default(),
            data_retries: retries.trim().parse().unwrap_or(DATA_RETRIES),
            changed: 0,
            is_settled: false,
        })
    }

    /// Notes that the faults have changed at the time `now` of the hosts.
    pub fn note_change(&mut self, old: &Conditions, new: &Conditions, now: i64) -> io::Result<()> {
        self.changed = real_now();
        self.is_settled = false;
        for (socket, _) in self.connections.list()? {
            let [before, after] = [old, new].map(|conditions| path_to(self.host, socket.remote.ip(), conditions));
            if before != after
                && let Some(watch) = self.watches.get_mut(&socket.cookie())
            {
                watch.peer = match watch.peer {
                    Peer::Answers => Peer::Doubtful(now, now),
                    Peer::Doubtful(answered, _) => Peer::Doubtful(answered, now),
                    Peer::Silent => Peer::Doubtful(watch.heard, now),
                    probed @ Peer::Probed(_) => probed,
                };
            }
        }
        Ok(())
    }

    /// Frees the ports of ended connections. Returns the time at which it must be called again.
    pub fn free_ports(&mut self, now: i64, has_run: bool) -> io::Result<i64> {
        self.time_waits.look(&self.connections, now, has_run)
    }

    /// Lets the connections end whose time is over at `now`, and returns what the others wait for.
    pub fn look(&mut self, conditions: &Conditions, now: i64, find: FindSocket) -> io::Result<TcpWait> {
        let quiet = real_now() - self.changed;
        let mut earlier = std::mem::take(&mut self.watches);
        let mut waits = None;
        let mut next = i64::MAX;
        for (socket, state) in self.connections.list()? {
            let path = path_to(self.host, socket.remote.ip(), conditions);
            let mut watch = earlier.remove(&socket.cookie()).unwrap_or(Watch {
                segments_in: u32::MAX,
                acknowledged: 0,
                heard: now,
                really_heard: real_now(),
                stuck: None,
                is_hurried: false,
                peer: Peer::Answers,
                options: None,
            });
            let look = Look {
                inode: socket.inode,
                state: &state,
                path,
                now,
                data_retries: self.data_retries,
                find,
            };
            watch.update(&look);
            match watch.tcp_wait(&look) {
                TcpWait::Waits(why) => waits = Some(why),
                TcpWait::Until(time) => next = next.min(time),
            }
            waits = waits.or(in_flight(&state, path, quiet));
            self.watches.insert(socket.cookie(), watch);
        }
        let tcp_wait = waits.map_or(TcpWait::Until(next), TcpWait::Waits);
        self.is_settled = tcp_wait == TcpWait::Until(i64::MAX) && conditions.paths.is_empty();
        Ok(tcp_wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_waits_only_for_data_that_can_arrive() {
        let sent = TcpState {
            has_unacknowledged: true,
            ..TcpState::default()
        };
        let waits = |state: TcpState| {
            [Path::Open, Path::Lossy, Path::Held, Path::Cut].map(|path| in_flight(&state, path, SECOND).is_some())
        };
        assert_eq!(
            waits(sent),
            [false, true, false, false],
            "the acknowledgement is delayed"
        );
        let before_healing = TcpState {
            sent_ago: SECOND,
            ..sent
        };
        assert_eq!(waits(before_healing), [true, true, false, false]);
        let behind_other_data = TcpState {
            has_unsent: true,
            ..sent
        };
        assert_eq!(waits(behind_other_data), [true, true, true, false]);
        assert_eq!(waits(TcpState::default()), [false; 4]);
    }

    #[test]
    fn the_limits_of_retries_are_those_of_the_manual() {
        assert_eq!(
            [1, 6].map(|retries| retry_limit(CONNECT_RETRY, retries) / SECOND),
            [3, 127]
        );
        assert_eq!(retry_limit(DATA_RETRY, DATA_RETRIES), 924_600 * MILLI);
    }

    #[test]
    fn a_user_timeout_replaces_the_number_of_probes() {
        let limit = |user_timeout: Option<i64>| {
            let options = Options {
                user_timeout: user_timeout.map(|seconds| seconds * SECOND),
                idle: 10 * SECOND,
                interval: 5 * SECOND,
                probes: 9,
                connect_retries: 6,
            };
            options.keepalive_limit() / SECOND
        };
        assert_eq!([None, Some(1), Some(22)].map(limit), [55, 15, 25]);
    }
}
