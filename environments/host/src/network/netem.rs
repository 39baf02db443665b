//! Computes the `tc` commands that change the link faults (delay, loss and others) of a network interface. All
//! functions are pure.
//!
//! An interface with link faults gets a `prio` root qdisc with the handle [`QDISC_HANDLE`]. The first three bands of
//! the `prio` qdisc are for traffic without link faults. Each additional band in use has a `netem` qdisc, which injects
//! the faults. `u32` filters assign each packet to a band by its destination address. Packets to the runner match no
//! filter, so faults never affect them. Deleting the `prio` qdisc restores the kernel's default qdisc. Splitbrain does
//! not replace a root qdisc that the user has configured, but returns an error.
//!
//! Usually, each peer has its own `netem`. If a `netem` duplicates packets, newer kernels (such as 6.1.192) reject any
//! other `netem` on the same interface. Therefore, peers with packet duplication share one `netem`, and must all have
//! the same link faults.
//!
//! When the faults of a link change, a new `netem` replaces the old `netem`. The kernel drops the packets in the old
//! `netem`, so that no packet is delayed after the end of a fault.
//!
//! Caveats:
//! - An interface supports at most [`MAX_SHAPED_PEERS`] peers with different link faults.
//! - If netem corrupts a packet's header, the packet usually appears as lost, not as a checksum error.
//! - If the jitter is larger than the delay, netem sends some packets immediately.
//! - If a peer has several addresses, all of them must be reachable through the same network interface.
use super::commands::Command;
use crate::network::link_shaper::MAX_QUEUED_FRAMES;
use splitbrain_core::{Name, Nanos, TrafficShape};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Handle of Splitbrain's root qdisc. The cleanup of a host recognizes the qdisc by this handle.
pub const QDISC_HANDLE: &str = "5b1d:";
/// Names of two temporary interfaces, which are used to test whether the kernel supports link faults.
pub const CAPABILITY_CHECK_VETHS: [&str; 2] = ["splitbrain-try0", "splitbrain-try1"];
/// Maximum number of peers with different link faults on one interface. A `prio` qdisc has 16 bands, and three bands
/// are for other traffic.
pub const MAX_SHAPED_PEERS: u8 = 13;
const FIRST_BAND: u8 = 4;
/// Priority map of the kernel's default qdisc.
const PRIOMAP: &str = "1 2 2 2 1 2 0 0 1 1 1 1 1 1 1 1";
/// Maximum delay. `tc` stores a delay as a 32-bit number, in units of 64 ns.
const MAX_DELAY: Nanos = Nanos::secs(274);
/// Maximum jitter. A jitter above this maximum would cause an integer overflow in the kernel.
const MAX_JITTER: Nanos = Nanos(i32::MAX as u64);
/// Size of a full Ethernet frame in bytes.
const FRAME: u128 = 1_514;

/// Splitbrain's qdiscs on one interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InterfaceQdiscs {
    peers: BTreeMap<Name, Peer>,
    bands: BTreeMap<u8, Band>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Peer {
    band: u8,
    /// Index of the peer on this interface. The priorities (`pref`) of the peer's filters are computed from this index.
    slot: u16,
    families: BTreeSet<bool>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Band {
    shape: TrafficShape,
    /// Whether the `netem` qdisc uses the second of two alternating handles. Switching handles makes the kernel replace
    /// the qdisc, which drops all queued packets.
    second: bool,
}

impl InterfaceQdiscs {
    /// Returns `true` if Splitbrain has no qdisc installed on this interface.
    pub fn has_no_qdisc(&self) -> bool {
        self.bands.is_empty()
    }

    fn members(&self, band: u8) -> usize {
        self.peers.values().filter(|peer| peer.band == band).count()
    }

    fn band_for(&self, name: Name, shape: &TrafficShape) -> Result<u8, String> {
        let shared = shape.duplicate_ppm > 0 && shape.max_bytes_per_second == 0;
        let like = self.bands.iter().find(|(_, band)| shared && band.shape == *shape);
        let own = self
            .peers
            .get(&name)
            .map(|peer| peer.band)
            .filter(|band| self.members(*band) == 1);
        let free = || (FIRST_BAND..FIRST_BAND + MAX_SHAPED_PEERS).find(|band| !self.bands.contains_key(band));
        let band = like.map(|(band, _)| *band).or(own).or_else(free);
        band.ok_or_else(|| {
            format!("one network interface supports at most {MAX_SHAPED_PEERS} different link faults at a time")
        })
    }

    fn free_slot(&self) -> u16 {
        let used: BTreeSet<u16> = self.peers.values().map(|peer| peer.slot).collect();
        (0..)
            .find(|slot| !used.contains(slot))
            .expect("there are fewer than 65536 peers")
    }
}

/// Returns the new qdisc state of a network interface, and the command that sets up this state. `wanted` maps each peer
/// that should have link faults to the peer's addresses and faults.
pub fn change_qdiscs(
    device: &str,
    before: &InterfaceQdiscs,
    wanted: &BTreeMap<Name, (Vec<IpAddr>, TrafficShape)>,
) -> Result<(InterfaceQdiscs, Option<Command>), String> {
    let mut after = before.clone();
    let mut text = String::new();
    if wanted.is_empty() {
        if !before.has_no_qdisc() {
            text = format!("qdisc del dev {device} root handle {QDISC_HANDLE}\n");
        }
        return Ok((InterfaceQdiscs::default(), batch(text)));
    }
    if before.has_no_qdisc() {
        text += &format!("qdisc add dev {device} root handle {QDISC_HANDLE} prio bands 16 priomap {PRIOMAP}\n");
    }
    for name in before.peers.keys().filter(|name| !wanted.contains_key(name)) {
        leave(device, &mut after, *name, &mut text);
    }
    let shape_of = |device: &InterfaceQdiscs, name: &Name| Some(device.bands[&device.peers.get(name)?.band].shape);
    let changed = wanted
        .iter()
        .filter(|(name, (_, shape))| shape_of(before, name) != Some(*shape));
    let changed: Vec<_> = changed.collect();
    // If a `netem` duplicates packets, the kernel accepts a new `netem` only after the old `netem` was removed.
    let mut shapes = before
        .bands
        .values()
        .map(|band| band.shape)
        .chain(wanted.values().map(|(_, shape)| *shape));
    if shapes.any(|shape| shape.duplicate_ppm > 0) {
        changed
            .iter()
            .for_each(|(name, _)| leave(device, &mut after, **name, &mut text));
    }
    for (name, (addresses, shape)) in changed {
        enter(device, &mut after, *name, addresses, shape, &mut text)?;
    }
    Ok((after, batch(text)))
}

fn enter(
    device: &str,
    after: &mut InterfaceQdiscs,
    name: Name,
    addresses: &[IpAddr],
    shape: &TrafficShape,
    text: &mut String,
) -> Result<(), String> {
    let number = after.band_for(name, shape)?;
    if after.bands.get(&number).is_none_or(|band| band.shape != *shape) {
        let second = after.bands.get(&number).is_some_and(|band| !band.second);
        let handle = handle(number, second);
        let arguments = shape_to_args(shape)?;
        *text +=
            &format!("qdisc replace dev {device} parent {QDISC_HANDLE}{number:x} handle {handle} netem {arguments}\n");
        after.bands.insert(number, Band { shape: *shape, second });
    }
    if after.peers.get(&name).is_some_and(|peer| peer.band == number) {
        return Ok(());
    }
    leave(device, after, name, text);
    let slot = after.free_slot();
    for ip in addresses {
        let (protocol, word, bits) = if ip.is_ipv6() {
            ("ipv6", "ip6", 128)
        } else {
            ("ip", "ip", 32)
        };
        let preference = preference(slot, ip.is_ipv6());
        *text += &format!(
            "filter add dev {device} parent {QDISC_HANDLE} protocol {protocol} pref {preference} u32 match {word} \
             dst {ip}/{bits} flowid {QDISC_HANDLE}{number:x}\n"
        );
    }
    let families = addresses.iter().map(IpAddr::is_ipv6).collect();
    after.peers.insert(
        name,
        Peer {
            band: number,
            slot,
            families,
        },
    );
    Ok(())
}

/// Removes a peer's filters. Also removes the peer's `netem` qdisc, unless another peer shares this qdisc.
fn leave(device: &str, after: &mut InterfaceQdiscs, name: Name, text: &mut String) {
    let Some(peer) = after.peers.remove(&name) else {
        return;
    };
    for v6 in peer.families {
        let protocol = if v6 { "ipv6" } else { "ip" };
        let preference = preference(peer.slot, v6);
        *text += &format!("filter del dev {device} parent {QDISC_HANDLE} protocol {protocol} pref {preference}\n");
    }
    if after.members(peer.band) == 0 {
        let band = after.bands.remove(&peer.band).expect("the band of a peer exists");
        let handle = handle(peer.band, band.second);
        *text += &format!(
            "qdisc del dev {device} parent {QDISC_HANDLE}{:x} handle {handle}\n",
            peer.band
        );
    }
}

fn handle(band: u8, second: bool) -> String {
    format!("{:x}:", 0x5b20 + u16::from(band) + if second { 0x20 } else { 0 })
}

/// Each filter has its own priority, because `tc` deletes all filters with the same priority together.
fn preference(slot: u16, v6: bool) -> u16 {
    1 + 2 * slot + u16::from(v6)
}

/// Converts link faults to the command line arguments of `netem`.
pub fn shape_to_args(shape: &TrafficShape) -> Result<String, String> {
    if shape.delay > MAX_DELAY {
        return Err(format!(
            "netem supports a delay of at most {MAX_DELAY:#}, not {delay:#}",
            delay = shape.delay
        ));
    }
    if shape.jitter > MAX_JITTER {
        return Err(format!(
            "netem supports a jitter of at most {MAX_JITTER:#}, not {jitter:#}",
            jitter = shape.jitter
        ));
    }
    let mut words = vec![format!("limit {}", limit(shape))];
    if shape.delay > Nanos::ZERO || shape.jitter > Nanos::ZERO {
        words.push(format!("delay {}", micros(shape.delay)));
    }
    if shape.jitter > Nanos::ZERO {
        words.push(micros(shape.jitter));
    }
    let mut share = |word: &str, ppm: u32| {
        if ppm > 0 {
            words.push(format!("{word} {}%", f64::from(ppm) / 1e4));
        }
    };
    share("loss", shape.loss_ppm);
    share("duplicate", shape.duplicate_ppm);
    // `tc` rejects the option `reorder` if the link has no delay.
    share(
        "reorder",
        if shape.delay > Nanos::ZERO {
            shape.reorder_ppm
        } else {
            0
        },
    );
    share("corrupt", shape.corrupt_ppm);
    if shape.max_bytes_per_second > 0 {
        // In tc, "bps" means bytes per second.
        words.push(format!("rate {}bps", shape.max_bytes_per_second));
    }
    Ok(words.join(" "))
}

/// Returns the queue length for `netem`, in packets. With a rate limit, the queue is sized for the traffic of
/// `delay + jitter + 1 s`.
fn limit(shape: &TrafficShape) -> u64 {
    let span = u128::from((Nanos::secs(1) + shape.delay + shape.jitter).0);
    match u128::from(shape.max_bytes_per_second) * span / 1_000_000_000 / FRAME {
        _ if shape.max_bytes_per_second == 0 => MAX_QUEUED_FRAMES,
        frames => u64::try_from(frames).unwrap_or(u64::MAX).clamp(16, MAX_QUEUED_FRAMES),
    }
}

fn micros(time: Nanos) -> String {
    match (time.0 / 1_000, time.0 % 1_000) {
        (micros, 0) => format!("{micros}us"),
        (micros, nanos) => format!("{micros}.{nanos:03}us"),
    }
}

/// Returns the command that prints the routes to these addresses.
pub fn list_routes(addresses: &[IpAddr]) -> Command {
    let mut command = Command::new(&["ip", "-batch", "-"]);
    command.stdin = addresses.iter().map(|ip| format!("route get {ip}\n")).collect();
    command
}

/// Parses the output of [`list_routes`]. Returns the interface for each address, in order.
pub fn parse_interfaces(listing: &str) -> Vec<String> {
    let ways = listing
        .lines()
        .filter(|line| !line.starts_with(char::is_whitespace) && !line.is_empty());
    let device = |line: &str| {
        line.split_whitespace()
            .skip_while(|word| *word != "dev")
            .nth(1)
            .map(str::to_string)
    };
    ways.map(|line| device(line).unwrap_or_default()).collect()
}

/// Returns the command that lists the qdiscs of an interface.
pub fn list_interface_qdiscs(device: &str) -> Command {
    Command::new(&["tc", "qdisc", "show", "dev", device])
}

/// Searches the output of [`list_interface_qdiscs`] for a root qdisc that the user has configured, for example
/// `htb 1:`. The kernel's default qdisc has the handle `0:`.
pub fn find_user_qdisc(listing: &str) -> Option<String> {
    listing
        .lines()
        .find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["qdisc", kind, handle, ref rest @ ..] if rest.contains(&"root") && handle != "0:" => {
                Some(format!("{kind} {handle}"))
            }
            _ => None,
        })
}

/// Returns the commands that test whether the kernel supports all link faults. The commands create a temporary
/// interface.
pub fn add_capability_check_veth() -> Result<[Command; 2], String> {
    let [name, other] = CAPABILITY_CHECK_VETHS;
    let make = Command::new(&["ip", "link", "add", name, "type", "veth", "peer", "name", other]);
    let shape = TrafficShape {
        delay: Nanos::millis(2),
        jitter: Nanos::millis(1),
        loss_ppm: 1,
        reorder_ppm: 1,
        corrupt_ppm: 1,
        max_bytes_per_second: 1 << 20,
        ..TrafficShape::default()
    };
    let addresses = ["192.0.2.1", "2001:db8::1"].map(|ip| ip.parse().expect("an address"));
    let wanted = [(Name::from_prefix_and_number("n", 1), (addresses.to_vec(), shape))].into();
    let (_, set) = change_qdiscs(name, &InterfaceQdiscs::default(), &wanted)?;
    Ok([make, set.expect("the first link faults need a command")])
}

/// Returns the command that removes the temporary interface of [`add_capability_check_veth`].
pub fn remove_capability_check_veth() -> Command {
    Command::new(&["ip", "link", "del", CAPABILITY_CHECK_VETHS[0]])
}

/// Returns the command that lists all qdiscs.
pub fn list_qdiscs() -> Command {
    Command::new(&["tc", "qdisc", "show"])
}

/// Finds Splitbrain's qdiscs in the output of [`list_qdiscs`]. Returns descriptions of the qdiscs, and the command that
/// removes the qdiscs.
pub fn find_own_qdiscs(listing: &str) -> (Vec<String>, Option<Command>) {
    let mut found = Vec::new();
    let mut text = String::new();
    for line in listing.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let device = words.iter().skip_while(|word| **word != "dev").nth(1);
        if let (true, Some(device)) = (words.get(2) == Some(&QDISC_HANDLE) && words.contains(&"root"), device) {
            found.push(format!("tc: qdisc {QDISC_HANDLE} of {device}"));
            // This command fails if another program has replaced the root qdisc.
            text += &format!("qdisc del dev {device} root handle {QDISC_HANDLE}\n");
        }
    }
    (found, batch(text))
}

/// Returns the command that lists all interfaces.
pub fn list_interfaces() -> Command {
    Command::new(&["ip", "-o", "link", "show"])
}

/// Finds temporary interfaces of Splitbrain in the output of [`list_interfaces`]. Returns descriptions of the
/// interfaces, and the command that removes the interfaces.
pub fn find_temporary_interfaces(listing: &str) -> (Vec<String>, Option<Command>) {
    let names = listing.lines().filter_map(|line| line.split_whitespace().nth(1));
    let ours = names
        .filter(|name| name.split(['@', ':']).next() == Some(CAPABILITY_CHECK_VETHS[0]))
        .count();
    let found = (0..ours)
        .map(|_| format!("ip: interface {}", CAPABILITY_CHECK_VETHS[0]))
        .collect();
    (found, (ours > 0).then(remove_capability_check_veth))
}

/// Returns a `tc` command that runs the lines of `text` as a batch. Returns `None` if `text` is empty.
fn batch(text: String) -> Option<Command> {
    let mut command = Command::new(&["tc", "-batch", "-"]);
    command.stdin = text;
    (!command.stdin.is_empty()).then_some(command)
}
