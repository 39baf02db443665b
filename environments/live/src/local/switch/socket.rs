//! Packet socket of a port. The socket receives the frames of one host and sends frames to this host.
//!
//! An `AF_PACKET` socket (packet(7)) is bound to the switch's end of the veth pair. With `PACKET_IGNORE_OUTGOING`, the
//! socket does not receive its own frames. In promiscuous mode, the socket receives frames for all addresses. The
//! socket is created with protocol 0, so that it receives no frames before it is bound to its interface.
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

/// Requested size of the receive buffer, in bytes.
const RECEIVE_BUFFER: libc::c_int = 4 << 20;

/// Opens a non-blocking packet socket on interface `ifname`, in the network namespace of the calling thread. If the
/// thread changes its namespace later, the socket stays in the old namespace. Error messages include the interface
/// name.
pub fn open_port(ifname: &str) -> io::Result<OwnedFd> {
    let failed = |what: &'static str| {
        move |e: io::Error| {
            io::Error::new(
                e.kind(),
                format!("failed to open a port on interface {ifname}: {what}: {e}"),
            )
        }
    };
    let index = index_of(ifname).map_err(failed("its index"))?;
    let kind = libc::SOCK_RAW | libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC;
    let fd = socket(libc::AF_PACKET, kind).map_err(failed("packet socket"))?;
    option(&fd, libc::SOL_PACKET, libc::PACKET_IGNORE_OUTGOING, &1).map_err(failed("PACKET_IGNORE_OUTGOING"))?;
    // `PACKET_QDISC_BYPASS` bypasses the send queue, because the queue of a new interface drops all frames for a short
    // time.
    option(&fd, libc::SOL_PACKET, libc::PACKET_QDISC_BYPASS, &1).map_err(failed("PACKET_QDISC_BYPASS"))?;
    // Only a privileged process may exceed the limit `net.core.rmem_max`.
    if option(&fd, libc::SOL_SOCKET, libc::SO_RCVBUFFORCE, &RECEIVE_BUFFER).is_err() {
        option(&fd, libc::SOL_SOCKET, libc::SO_RCVBUF, &RECEIVE_BUFFER).map_err(failed("SO_RCVBUF"))?;
    }
    let promiscuous = libc::packet_mreq {
        mr_ifindex: index,
        mr_type: libc::PACKET_MR_PROMISC as u16,
        mr_alen: 0,
        mr_address: [0; 8],
    };
    option(&fd, libc::SOL_PACKET, libc::PACKET_ADD_MEMBERSHIP, &promiscuous).map_err(failed("promiscuous mode"))?;
    // SAFETY: all zeros are a valid sockaddr_ll.
    let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
    address.sll_family = libc::AF_PACKET as u16;
    address.sll_protocol = (libc::ETH_P_ALL as u16).to_be();
    address.sll_ifindex = index;
    let len = size_of_val(&address) as libc::socklen_t;
    // SAFETY: the pointer and the length describe `address`.
    check(unsafe { libc::bind(fd.as_raw_fd(), (&raw const address).cast(), len) }).map_err(failed("bind"))?;
    Ok(fd)
}

/// Sends a frame to the host that is connected to the port. Returns `false` if the interface rejected the frame.
pub fn send(port: &OwnedFd, frame: &[u8]) -> bool {
    // SAFETY: the pointer and the length describe the slice.
    let sent = unsafe { libc::send(port.as_raw_fd(), frame.as_ptr().cast(), frame.len(), libc::MSG_DONTWAIT) };
    sent == frame.len() as isize
}

/// Returns the next frame from the host that is connected to the port. Returns `None` if there is no frame or the
/// interface is down. A frame longer than the buffer is truncated.
pub fn receive<'b>(port: &OwnedFd, buffer: &'b mut [u8]) -> Option<&'b mut [u8]> {
    loop {
        // SAFETY: the pointer and the length describe the slice.
        let n = unsafe {
            let flags = libc::MSG_DONTWAIT;
            libc::recv(port.as_raw_fd(), buffer.as_mut_ptr().cast(), buffer.len(), flags)
        };
        if n >= 0 {
            return Some(&mut buffer[..n as usize]);
        }
        if io::Error::last_os_error().kind() != io::ErrorKind::Interrupted {
            return None;
        }
    }
}

/// Opens a socket for interface ioctls, in the network namespace of the calling thread.
pub(super) fn control_socket() -> io::Result<OwnedFd> {
    socket(libc::AF_INET, libc::SOCK_DGRAM | libc::SOCK_CLOEXEC)
}

/// Converts an interface name to the NUL-terminated array that `ioctl` expects.
pub(super) fn ifname_bytes(ifname: &str) -> io::Result<[libc::c_char; libc::IFNAMSIZ]> {
    let mut bytes = [0; libc::IFNAMSIZ];
    if ifname.is_empty() || ifname.len() >= bytes.len() || ifname.contains('\0') {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "invalid interface name"));
    }
    for (to, from) in bytes.iter_mut().zip(ifname.bytes()) {
        *to = from as libc::c_char;
    }
    Ok(bytes)
}

fn index_of(ifname: &str) -> io::Result<libc::c_int> {
    let name = ifname_bytes(ifname)?;
    // SAFETY: the name ends with a zero byte.
    let index = unsafe { libc::if_nametoindex(name.as_ptr()) };
    if index == 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(index as libc::c_int)
    }
}

fn socket(domain: libc::c_int, kind: libc::c_int) -> io::Result<OwnedFd> {
    // SAFETY: the system call has no pointer arguments.
    let fd = check(unsafe { libc::socket(domain, kind, 0) })?;
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

fn option<T>(fd: &OwnedFd, level: libc::c_int, name: libc::c_int, value: &T) -> io::Result<()> {
    let len = size_of::<T>() as libc::socklen_t;
    // SAFETY: the pointer and the length describe `value`.
    check(unsafe { libc::setsockopt(fd.as_raw_fd(), level, name, (&raw const *value).cast(), len) })?;
    Ok(())
}

fn check(result: libc::c_int) -> io::Result<libc::c_int> {
    if result < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(result)
    }
}
