//! Tells the runner the host name and the addresses of this machine.
use crate::agent::streams::MessageSender;
use crate::linux::threads::spawn_named;
use crate::proto::{FromHost, InterfaceAddress, MachineNotice};
use nix::sys::socket::SockaddrStorage;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(100);

fn read() -> io::Result<MachineNotice> {
    Ok(MachineNotice {
        hostname: std::fs::read_to_string("/proc/sys/kernel/hostname")?.trim().to_string(),
        addresses: addresses()?,
    })
}

/// Sends one notice. With `follows_changes`, another one follows each change, such as the move of a virtual address.
pub(super) fn start(out: MessageSender, follows_changes: bool) -> io::Result<()> {
    let mut sent = read()?;
    out.send(&FromHost::Notice(sent.clone()));
    let follow = move || {
        loop {
            std::thread::sleep(INTERVAL);
            if let Some(changed) = read().ok().filter(|now| *now != sent) {
                out.send(&FromHost::Notice(changed.clone()));
                sent = changed;
            }
        }
    };
    follows_changes
        .then(|| spawn_named("addresses", follow))
        .transpose()
        .map(drop)
}

/// Returns all addresses of this host except loopback addresses.
pub(super) fn addresses() -> io::Result<Vec<InterfaceAddress>> {
    let all = nix::ifaddrs::getifaddrs()?.filter_map(|interface| {
        let ip = ip_of(interface.address.as_ref()?)?;
        let prefix = match interface.netmask.as_ref().and_then(ip_of)? {
            IpAddr::V4(mask) => mask.to_bits().count_ones(),
            IpAddr::V6(mask) => mask.to_bits().count_ones(),
        };
        (!ip.is_loopback()).then(|| InterfaceAddress {
            interface: interface.interface_name.clone(),
            ip,
            prefix_length: u8::try_from(prefix).expect("at most 128"),
        })
    });
    Ok(all.collect())
}

fn ip_of(address: &SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|v4| IpAddr::from(v4.ip()));
    v4.or_else(|| address.as_sockaddr_in6().map(|v6| IpAddr::from(v6.ip())))
}
