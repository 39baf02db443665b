//! Proposes an address that moves between the hosts as their signal. Such an address stays when its program dies, so
//! it shows more than the lines of the program.
use super::recording::View;
use super::signal::Signal;
use super::wording::words::Rank;
use splitbrain_core::Name;
use splitbrain_core::deploy::Observation;
use splitbrain_systems::definitions::probe::{ADDRESSES, LEADER, place_of};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Returns a signal for an address that has moved, or else for one that can move.
pub(super) fn signal(view: View) -> Option<Signal> {
    let mut holders = BTreeMap::<IpAddr, BTreeSet<Name>>::new();
    for (_, host, entry) in view.entries() {
        if let Some(Observation::Field { url, place, .. }) = entry
            && url == ADDRESSES
            && let Some(address) = place
                .equals
                .as_ref()
                .and_then(|expected| expected.to_string().parse().ok())
        {
            holders.entry(address).or_default().insert(*host);
        }
    }
    // If several hosts have further addresses of their own, these are probably fixed.
    let owners: BTreeSet<_> = holders.values().filter(|hosts| hosts.len() == 1).flatten().collect();
    let of_address = |address: &IpAddr| {
        let mut signal = Signal::new(Default::default(), Rank::Stated);
        signal.observe.address = Some(*address);
        signal.field = Some((ADDRESSES.into(), place_of(signal.observe.address), LEADER.into()));
        signal
    };
    // An address that all hosts have at once belongs to a balancer or to anycast.
    let is_shared =
        |signal: &Signal| signal.reigns(view).iter().filter(|reign| reign.is_open()).count() == view.hosts.len();
    let moved = holders.iter().filter(|(_, hosts)| hosts.len() > 1);
    let movable = holders.iter().filter(|_| owners.len() == 1);
    moved
        .chain(movable)
        .map(|(address, _)| of_address(address))
        .find(|signal| !is_shared(signal))
}
