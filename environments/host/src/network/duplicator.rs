//! Delivers duplicates of received packets.
//!
//! A netfilter queue can deliver each packet only once, so duplicates are sent through a raw socket. A duplicate has
//! the addresses of the original packet, but arrives through the loopback interface. A raw socket needs CAP_NET_RAW.
//! Without this capability, duplicates arrive through a TUN interface, which the kernel removes when the agent ends.
//!
//! Caveat: a reverse path filter (`rp_filter`) drops the packets of the TUN interface.
use super::commands::{Command, IpFamily};
use super::delay_queues::packet_addresses;
use super::run::run;
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, SockaddrStorage, sendto};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

const TUN_NAME: &str = "sb-duplicates";

#[derive(Default)]
pub(super) struct Duplicator {
    sockets: BTreeMap<IpFamily, OwnedFd>,
    /// TUN device and the index of its interface.
    tun: Option<(File, u32)>,
}

impl Duplicator {
    /// Opens a raw socket for each address family. If that fails, opens the TUN device instead.
    pub fn open(&mut self, families: impl Iterator<Item = IpFamily>) -> Result<(), String> {
        for family in families {
            if self.tun.is_some() || self.sockets.contains_key(&family) {
                continue;
            }
            match raw_socket(family) {
                Ok(socket) => drop(self.sockets.insert(family, socket)),
                Err(raw) => {
                    let failed = |tun| format!("duplicate packets need CAP_NET_RAW ({raw}) or /dev/net/tun ({tun})");
                    self.tun = Some(open_tun().map_err(failed)?);
                }
            }
        }
        Ok(())
    }

    /// Returns the index of the TUN interface. Packets from this interface are already duplicates, so they must bypass
    /// fault injection.
    pub fn tun_interface_index(&self) -> Option<u32> {
        self.tun.as_ref().map(|(_, index)| *index)
    }

    /// Injects a duplicate. Errors are ignored, because the harness later checks whether duplicates arrive.
    pub fn inject(&self, packet: &[u8]) {
        if let Some((tun, _)) = &self.tun {
            let _ = (&*tun).write_all(packet);
        } else if let Some((_, to)) = packet_addresses(packet)
            && let Some(socket) = self.sockets.get(&IpFamily::from_ip(&to))
        {
            let to = SockaddrStorage::from(SocketAddr::new(to, 0));
            let _ = sendto(socket.as_raw_fd(), packet, &to, MsgFlags::MSG_DONTWAIT);
        }
    }
}

fn open_tun() -> io::Result<(File, u32)> {
    let tun = File::options().read(true).write(true).open("/dev/net/tun")?;
    // `struct ifreq` contains the name of the interface, followed by the flags.
    let mut request = [0_u8; size_of::<libc::ifreq>()];
    request[..TUN_NAME.len()].copy_from_slice(TUN_NAME.as_bytes());
    request[libc::IFNAMSIZ..][..2].copy_from_slice(&((libc::IFF_TUN | libc::IFF_NO_PI) as u16).to_ne_bytes());
    // SAFETY: the pointer is valid during the system call.
    Errno::result(unsafe { libc::ioctl(tun.as_raw_fd(), libc::TUNSETIFF, &raw mut request) })?;
    run(&Command::new(&["ip", "link", "set", TUN_NAME, "up"])).map_err(io::Error::other)?;
    Ok((tun, nix::net::if_::if_nametoindex(TUN_NAME)?))
}

/// Opens a raw socket for packets that include their IP headers.
fn raw_socket(family: IpFamily) -> io::Result<OwnedFd> {
    let (domain, level, name) = match family {
        IpFamily::V4 => (libc::AF_INET, libc::IPPROTO_IP, libc::IP_HDRINCL),
        IpFamily::V6 => (libc::AF_INET6, libc::IPPROTO_IPV6, IPV6_HDRINCL),
    };
    let kind = libc::SOCK_RAW | libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK;
    // SAFETY: the system call has no pointer arguments.
    let fd = unsafe { libc::socket(domain, kind, libc::IPPROTO_RAW) };
    if fd < 0 {
        return Err(io::Error::last_os_error());
    }
    let fd = unsafe { OwnedFd::from_raw_fd(fd) };
    let on: libc::c_int = 1;
    // SAFETY: the pointer refers to an integer of four bytes.
    let set = unsafe { libc::setsockopt(fd.as_raw_fd(), level, name, (&raw const on).cast(), 4) };
    if set < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(fd)
    }
}

/// Socket option from linux/in6.h, which the libc crate does not define.
const IPV6_HDRINCL: libc::c_int = 36;
