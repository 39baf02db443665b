//! Configures interfaces, addresses and neighbours with the messages of rtnetlink(7).
//!
//! A socket always belongs to the network namespace in which it was created.
use libc::{IFLA_ADDRESS, IFLA_IFNAME, IFLA_INFO_DATA, IFLA_INFO_KIND, IFLA_LINKINFO, IFLA_NET_NS_FD};
use netlink_sys::{Socket, SocketAddr, protocols::NETLINK_ROUTE};
use splitbrain_host::network::netlink::{self, Attribute, append_attributes, encode_request};
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd, OwnedFd};

/// Attribute with the second interface of a veth pair (linux/veth.h).
const VETH_INFO_PEER: u16 = 1;
/// Flags of a request that creates an object.
const CREATE: libc::c_int = libc::NLM_F_ACK | libc::NLM_F_CREATE | libc::NLM_F_EXCL;
const IPV4: u8 = libc::AF_INET as u8;

/// Ethernet address.
pub(super) type Mac = [u8; 6];

/// Netlink socket for one network namespace.
pub(super) struct Netlink {
    socket: Socket,
}

impl Netlink {
    /// Opens a socket for the calling thread's network namespace.
    pub fn open() -> io::Result<Netlink> {
        let mut socket = Socket::new(NETLINK_ROUTE)?;
        socket.bind_auto()?;
        socket.connect(&SocketAddr::new(0, 0))?;
        Ok(Netlink { socket })
    }

    /// Creates a veth pair. `near` names the end in this socket's network namespace. The remaining parameters describe
    /// the other end: its name, Ethernet address and network namespace.
    pub fn add_veth(&mut self, near: &str, far: &str, mac: Mac, there: &OwnedFd) -> io::Result<()> {
        let namespace = there.as_raw_fd().to_ne_bytes();
        let peer = [
            (IFLA_IFNAME, far.as_bytes()),
            (IFLA_ADDRESS, &mac),
            (IFLA_NET_NS_FD, &namespace),
        ];
        let peer = append_attributes(link_header(0, 0), &peer);
        let data = append_attributes(Vec::new(), &[(VETH_INFO_PEER, &peer)]);
        let info = append_attributes(Vec::new(), &[(IFLA_INFO_KIND, b"veth"), (IFLA_INFO_DATA, &data)]);
        let attributes = [(IFLA_IFNAME, near.as_bytes()), (IFLA_LINKINFO, &info)];
        self.create(libc::RTM_NEWLINK, &link_header(0, 0), &attributes)
    }

    pub fn interface_index(&mut self, name: &str) -> io::Result<u32> {
        let attributes = [(IFLA_IFNAME, name.as_bytes())];
        let reply = self.send(&encode_request(libc::RTM_GETLINK, 0, &link_header(0, 0), &attributes))?;
        let index = reply.get(netlink::HEADER_BYTES + 4..).and_then(<[u8]>::first_chunk);
        let index = index.ok_or_else(|| io::Error::other(format!("no answer about interface {name}")))?;
        Ok(u32::from_ne_bytes(*index))
    }

    /// Brings an interface up.
    pub fn bring_up(&mut self, index: u32) -> io::Result<()> {
        let header = link_header(index, libc::IFF_UP as u32);
        self.send(&encode_request(libc::RTM_SETLINK, libc::NLM_F_ACK, &header, &[]))
            .map(drop)
    }

    pub fn add_address(&mut self, index: u32, address: Ipv4Addr, prefix: u8) -> io::Result<()> {
        // struct ifaddrmsg
        let header = [[IPV4, prefix, 0, 0], index.to_ne_bytes()].concat();
        let broadcast = (address.to_bits() | u32::MAX.unbounded_shr(prefix.into())).to_be_bytes();
        let attributes = [
            (libc::IFA_LOCAL, &address.octets()[..]),
            (libc::IFA_BROADCAST, &broadcast),
        ];
        self.create(libc::RTM_NEWADDR, &header, &attributes)
    }

    /// Adds a permanent neighbour entry, so that the host needs no ARP requests.
    pub fn add_neighbour(&mut self, index: u32, address: Ipv4Addr, mac: Mac) -> io::Result<()> {
        let state = libc::NUD_PERMANENT.to_ne_bytes();
        // struct ndmsg
        let header = [[IPV4, 0, 0, 0], index.to_ne_bytes(), [state[0], state[1], 0, 0]].concat();
        let attributes = [(libc::NDA_DST, &address.octets()[..]), (libc::NDA_LLADDR, &mac)];
        self.create(libc::RTM_NEWNEIGH, &header, &attributes)
    }

    fn create(&mut self, kind: u16, header: &[u8], attributes: &[Attribute]) -> io::Result<()> {
        self.send(&encode_request(kind, CREATE, header, attributes)).map(drop)
    }

    /// Sends a request that has exactly one reply, and returns this reply.
    fn send(&mut self, request: &[u8]) -> io::Result<Vec<u8>> {
        self.socket.send(request, 0)?;
        let (reply, _) = self.socket.recv_from_full()?;
        match netlink::error_number(&reply) {
            None | Some(0) => Ok(reply),
            Some(number) => Err(io::Error::from_raw_os_error(number)),
        }
    }
}

/// Returns a `struct ifinfomsg` that sets `flags`, and keeps the other flags of the interface.
fn link_header(index: u32, flags: u32) -> Vec<u8> {
    [0, index, flags, flags].map(u32::to_ne_bytes).concat()
}
