//! Applies link faults (delay, loss and others) to outgoing packets. This module runs the commands of [`super::netem`]
//! and stores the active faults.
use super::netem::{self, InterfaceQdiscs};
use super::run::run;
use splitbrain_core::{Name, TrafficShape};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Active link faults of outgoing packets.
#[derive(Default)]
pub struct OutgoingFaults {
    /// Network interface and link faults of each peer.
    shapes: BTreeMap<Name, (String, TrafficShape)>,
    devices: BTreeMap<String, InterfaceQdiscs>,
}

impl OutgoingFaults {
    /// Sets the link faults (delay, loss and others) for packets to these peers. After an error, some network
    /// interfaces may already have the new faults.
    pub fn set_shape(
        &mut self,
        peers: &BTreeMap<Name, Vec<IpAddr>>,
        names: &[Name],
        shape: TrafficShape,
    ) -> Result<(), String> {
        let mut wanted = self.shapes.clone();
        if shape == TrafficShape::default() {
            wanted.retain(|name, _| !names.contains(name));
        } else {
            let firsts: Vec<IpAddr> = names.iter().map(|name| peers[name][0]).collect();
            let devices = netem::parse_interfaces(&run(&netem::list_routes(&firsts))?);
            if devices.len() != names.len() || devices.iter().any(|device| device.is_empty() || device == "lo") {
                return Err(format!(
                    "failed to find the network interfaces for {firsts:?}: `ip route get` returned {devices:?}"
                ));
            }
            let ways = names.iter().zip(devices);
            wanted.extend(ways.map(|(name, device)| (*name, (device, shape))));
        }
        let touched = self
            .shapes
            .values()
            .chain(wanted.values())
            .map(|(device, _)| device.clone());
        for device in touched.collect::<BTreeSet<_>>() {
            self.set(&device, peers, &wanted)?;
        }
        Ok(())
    }

    /// Checks that each interface with link faults still has its netem qdisc.
    pub fn verify_qdiscs(&self) -> Result<(), String> {
        for (device, _) in self.devices.iter().filter(|(_, qdiscs)| !qdiscs.has_no_qdisc()) {
            let listing = run(&netem::list_interface_qdiscs(device))?;
            if !listing
                .lines()
                .any(|line| line.contains("netem") && line.contains(netem::QDISC_HANDLE))
            {
                return Err(format!(
                    "the netem qdisc of {device} was removed by another program, for example NetworkManager"
                ));
            }
        }
        Ok(())
    }

    fn set(
        &mut self,
        device: &str,
        peers: &BTreeMap<Name, Vec<IpAddr>>,
        wanted: &BTreeMap<Name, (String, TrafficShape)>,
    ) -> Result<(), String> {
        let here = |(_, (own, _)): &(&Name, &(String, TrafficShape))| own == device;
        let shapes: BTreeMap<_, _> = wanted
            .iter()
            .filter(here)
            .map(|(name, (_, shape))| (*name, (peers[name].clone(), *shape)))
            .collect();
        let before = self.devices.entry(device.to_string()).or_default();
        let (after, command) = netem::change_qdiscs(device, before, &shapes)?;
        if let Some(command) = command {
            if before.has_no_qdisc() {
                check_default(device)?;
            }
            run(&command).map_err(explain).inspect_err(|_| {
                // The failed command may have created some qdiscs, which must be removed.
                let undo = netem::change_qdiscs(device, &after, &BTreeMap::new());
                if let (true, Ok((_, Some(undo)))) = (before.has_no_qdisc(), undo) {
                    let _ = run(&undo);
                }
            })?;
        }
        *before = after;
        self.shapes.retain(|_, (own, _)| own != device);
        let set = wanted.iter().filter(here);
        self.shapes.extend(set.map(|(name, way)| (*name, way.clone())));
        Ok(())
    }
}

fn explain(why: String) -> String {
    match why.contains("cannot mix duplicating") {
        true => {
            format!("{why}: with packet duplication, this kernel requires the same link faults for all peers")
        }
        false => why,
    }
}

fn check_default(device: &str) -> Result<(), String> {
    match netem::find_user_qdisc(&run(&netem::list_interface_qdiscs(device))?) {
        None => Ok(()),
        Some(root) => Err(format!(
            "interface {device} has the root qdisc {root} of another program: remove this qdisc (tc qdisc del dev \
             {device} root) or use another interface"
        )),
    }
}
