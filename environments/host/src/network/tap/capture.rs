//! Captures the TCP packets of a network namespace, except those on loopback (packet(7)).
//!
//! The kernel copies each packet into a ring that it shares with this process. Unlike the buffer of a socket, a large
//! ring needs no root. A packet that exceeds a slot also goes to this buffer.
//!
//! **Time.** The kernel stamps packets with the wall clock, which a fault can change. A stamp therefore only narrows
//! the period between the last time at which the ring was empty and the reading of the packet.
use crate::network::prober::monotonic_raw_now;
use serde::{Deserialize, Serialize};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use splitbrain_core::Nanos;
use std::io::{self, Read};
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::atomic::{AtomicU32, Ordering};

const SLOT_BYTES: usize = 2048;
const SLOTS: usize = 8192;
const RING_BYTES: usize = SLOTS * SLOT_BYTES;
/// A multiple of each page size.
const BLOCK_BYTES: usize = 64 << 10;
const MAX_PACKET_BYTES: usize = 512 << 10;
/// Packets that share one reading of the clocks.
const BATCH: usize = 256;

/// An IP packet that the host has sent or received.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Packet<'a> {
    pub bytes: &'a [u8],
    pub is_outgoing: bool,
    /// Whether the kernel has verified the checksum, or has not computed it yet.
    pub is_trusted: bool,
    /// Bounds of the time of the capture, on `CLOCK_MONOTONIC_RAW`.
    pub earliest: Nanos,
    pub latest: Nanos,
}

/// A reading of the wall clock between two readings of the raw clock.
#[derive(Clone, Copy)]
struct Moment {
    before: i64,
    wall: i64,
    after: i64,
}

impl Moment {
    fn now() -> Moment {
        Moment {
            before: monotonic_raw_now().0.cast_signed(),
            wall: std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as i64,
            after: monotonic_raw_now().0.cast_signed(),
        }
    }

    /// Returns the bounds of a stamp of the wall clock that was made between this moment and `end`.
    fn bounds(self, stamp: i64, end: Moment) -> [Nanos; 2] {
        let earliest = (stamp + (self.before - self.wall).min(end.before - end.wall)).max(self.before);
        let latest = (stamp + (self.after - self.wall).max(end.after - end.wall)).min(end.after);
        let bounds = match earliest <= latest {
            true => [earliest, latest],
            false => [self.before, end.after],
        };
        bounds.map(|time| Nanos(time.cast_unsigned()))
    }
}

pub(super) struct Capture {
    socket: Socket,
    ring: *mut u8,
    next: usize,
    last_empty: Moment,
    long_packet: Vec<u8>,
    truncated: u64,
}

// SAFETY: this value owns the mapping behind `ring`.
unsafe impl Send for Capture {}

impl Capture {
    /// Begins to capture in the network namespace of the calling thread.
    pub fn open() -> io::Result<Capture> {
        let all = Protocol::from(i32::from((libc::ETH_P_ALL as u16).to_be()));
        let last_empty = Moment::now();
        let socket = Socket::new(Domain::PACKET, Type::DGRAM, Some(all));
        let remedy = "the tap needs CAP_NET_RAW (in a container: --cap-add NET_RAW)";
        let socket = socket.map_err(|error| io::Error::other(format!("{error}: {remedy}")))?;
        socket.set_nonblocking(true)?;
        socket.attach_filter(&filter())?;
        if set(&socket, libc::SOL_SOCKET, libc::SO_RCVBUFFORCE, RING_BYTES as i32 / 2).is_err() {
            socket.set_recv_buffer_size(RING_BYTES / 2)?;
        }
        let version = libc::tpacket_versions::TPACKET_V2 as i32;
        set(&socket, libc::SOL_PACKET, libc::PACKET_VERSION, version)?;
        let request = libc::tpacket_req {
            tp_block_size: BLOCK_BYTES as u32,
            tp_block_nr: (RING_BYTES / BLOCK_BYTES) as u32,
            tp_frame_size: SLOT_BYTES as u32,
            tp_frame_nr: SLOTS as u32,
        };
        set(&socket, libc::SOL_PACKET, libc::PACKET_COPY_THRESH, 1)?;
        // This also empties the buffer of the socket.
        set(&socket, libc::SOL_PACKET, libc::PACKET_RX_RING, request)?;
        let access = libc::PROT_READ | libc::PROT_WRITE;
        let fd = socket.as_raw_fd();
        // SAFETY: the kernel chooses the address, so the mapping replaces no memory.
        let ring = unsafe { libc::mmap(std::ptr::null_mut(), RING_BYTES, access, libc::MAP_SHARED, fd, 0) };
        if ring == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        Ok(Capture {
            socket,
            ring: ring.cast(),
            next: 0,
            last_empty,
            long_packet: vec![0; MAX_PACKET_BYTES],
            truncated: 0,
        })
    }

    /// Returns a descriptor that is readable while packets wait.
    pub fn readiness(&self) -> io::Result<OwnedFd> {
        self.socket.try_clone().map(OwnedFd::from)
    }

    /// Passes on at least the packets that were waiting at the call. Returns `false` if more may wait.
    pub fn drain(&mut self, mut read: impl FnMut(Packet)) -> bool {
        for _ in 0..SLOTS / BATCH {
            let start = Moment::now();
            let is_filled = |ahead: &usize| self.status(*ahead).load(Ordering::Acquire) & libc::TP_STATUS_USER != 0;
            let count = (0..BATCH).take_while(is_filled).count();
            let end = Moment::now();
            for _ in 0..count {
                match self.packet(end) {
                    Some(packet) => read(packet),
                    None => self.truncated += 1,
                }
                self.status(0).store(libc::TP_STATUS_KERNEL, Ordering::Release);
                self.next = (self.next + 1) % SLOTS;
            }
            // The kernel may still fill one slot, while another processor has filled the next one.
            let is_free = |ahead: usize| self.status(ahead).load(Ordering::Acquire) == libc::TP_STATUS_KERNEL;
            if count < BATCH && (1..16).all(is_free) {
                self.last_empty = start;
                return true;
            }
        }
        false
    }

    fn slot(&self, ahead: usize) -> *mut u8 {
        self.ring.wrapping_add((self.next + ahead) % SLOTS * SLOT_BYTES)
    }

    fn status(&self, ahead: usize) -> &AtomicU32 {
        // SAFETY: each slot is aligned, and begins with its status.
        unsafe { AtomicU32::from_ptr(self.slot(ahead).cast()) }
    }

    /// Returns the packet in the next slot, which must be filled, or `None` if only its start was kept.
    fn packet(&mut self, now: Moment) -> Option<Packet<'_>> {
        let slot = self.slot(0);
        // SAFETY: a filled slot begins with these two structures, and the kernel leaves it alone until its release.
        let (header, link, content) = unsafe {
            let header = slot.cast::<libc::tpacket2_hdr>();
            let link = header.add(1).cast::<libc::sockaddr_ll>();
            (header.read(), link.read(), std::slice::from_raw_parts(slot, SLOT_BYTES))
        };
        let bytes = if header.tp_status & libc::TP_STATUS_COPY == 0 {
            content
                .get(usize::from(header.tp_net)..)?
                .get(..header.tp_snaplen as usize)?
        } else {
            let length = self.socket.read(&mut self.long_packet).ok()?;
            &self.long_packet[..length]
        };
        let stamp = i64::from(header.tp_sec) * 1_000_000_000 + i64::from(header.tp_nsec);
        let [earliest, latest] = self.last_empty.bounds(stamp, now);
        (bytes.len() == header.tp_len as usize).then_some(Packet {
            bytes,
            is_outgoing: link.sll_pkttype == libc::PACKET_OUTGOING,
            is_trusted: header.tp_status & (libc::TP_STATUS_CSUMNOTREADY | libc::TP_STATUS_CSUM_VALID) != 0,
            earliest,
            latest,
        })
    }

    /// Returns the number of packets that were lost since the last call.
    pub fn take_losses(&mut self) -> u64 {
        take_kernel_drop_count(&self.socket) + std::mem::take(&mut self.truncated)
    }
}

impl Drop for Capture {
    fn drop(&mut self) {
        // SAFETY: no reference into the ring outlives this value.
        unsafe { libc::munmap(self.ring.cast(), RING_BYTES) };
    }
}

/// Returns the number of packets that the kernel has dropped since the last call, because a packet socket was full.
pub fn take_kernel_drop_count(socket: &impl AsRawFd) -> u64 {
    // The fields of `struct tpacket_stats` are `packets` and `drops`.
    let mut stats = [0_u32; 2];
    let mut len = size_of_val(&stats) as libc::socklen_t;
    // SAFETY: the pointer and the length describe the array.
    let result = unsafe {
        let level = libc::SOL_PACKET;
        let name = libc::PACKET_STATISTICS;
        libc::getsockopt(socket.as_raw_fd(), level, name, stats.as_mut_ptr().cast(), &mut len)
    };
    if result == 0 { u64::from(stats[1]) } else { 0 }
}

/// Returns a BPF program that accepts TCP on all interfaces except loopback.
fn filter() -> [SockFilter; 11] {
    let step = |code: u32, value: u32| SockFilter::new(code as u16, 0, 0, value);
    let load = |field: i32| step(libc::BPF_LD | libc::BPF_ABS, (libc::SKF_AD_OFF + field).cast_unsigned());
    let load_byte = |offset| step(libc::BPF_LD | libc::BPF_B | libc::BPF_ABS, offset);
    let skip = |value: i32, if_equal, otherwise| {
        let code = (libc::BPF_JMP | libc::BPF_JEQ) as u16;
        SockFilter::new(code, if_equal, otherwise, value.cast_unsigned())
    };
    [
        load(libc::SKF_AD_HATYPE),
        skip(libc::ARPHRD_LOOPBACK.into(), 8, 0),
        load(libc::SKF_AD_PROTOCOL),
        skip(libc::ETH_P_IP, 0, 2),
        load_byte(9),
        skip(libc::IPPROTO_TCP, 3, 4),
        skip(libc::ETH_P_IPV6, 0, 3),
        load_byte(6),
        skip(libc::IPPROTO_TCP, 0, 1),
        step(libc::BPF_RET, u32::MAX),
        step(libc::BPF_RET, 0),
    ]
}

fn set<T>(socket: &Socket, level: i32, name: i32, value: T) -> io::Result<()> {
    let length = size_of::<T>() as libc::socklen_t;
    // SAFETY: the pointer and the length describe `value`.
    match unsafe { libc::setsockopt(socket.as_raw_fd(), level, name, (&raw const value).cast(), length) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_of_the_wall_clock_only_widens_the_bounds() {
        let moment = |before, wall| {
            let after = before + 1;
            Moment { before, wall, after }
        };
        let bounds = |stamp, wall| moment(100, 5100).bounds(stamp, moment(200, wall)).map(|time| time.0);
        assert_eq!(bounds(5150, 5200), [150, 151]);
        assert_eq!(bounds(5150, 9200), [100, 151], "a step after the packet");
        assert_eq!(bounds(9150, 9200), [150, 201], "a step before the packet");
        assert_eq!(bounds(9150, 5200), [100, 201], "a step and its reversal");
    }
}
