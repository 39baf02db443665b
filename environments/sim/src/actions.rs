//! Executes the actions that inject and heal faults, and verifies their effects.
//!
//! To verify an action on a link, the simulator sends a test packet (probe) over the link. To verify an action on a
//! process, the simulator checks whether the process accepts inputs.
use crate::clock::HostClocks;
use crate::host::{ProcessState, Write};
use crate::net::PacketOutcome;
use crate::shape_check;
use crate::world::SimWorld;
use rand::RngExt;
use splitbrain_core::action::Reconfiguration;
use splitbrain_core::{Action, FaultBypass, FaultKind, HostRole, Link, LinkSet, Name, Proof, Skew, TrafficShape};
use std::borrow::Cow;

/// Most probes that look for an open link.
const OPENING_PROBES: u32 = 64;

impl SimWorld {
    /// Executes an action and reports its result. For a power cut, the result is reported after all selected hosts have
    /// lost power.
    pub(crate) fn start_action(&mut self, id: u64, action: &Action) {
        let result = match action {
            Action::Kill { hosts, unsynced } if !unsynced.survive_kill() => match self.check_hosts("kill", hosts) {
                Ok(()) => return self.order_power_cut(id, hosts, *unsynced),
                Err(why) => Err(why),
            },
            _ => self.execute(action),
        };
        self.report_action(id, result);
    }

    /// Executes and verifies an action. The error text starts with a verb, so that it can follow the words "failed to".
    fn execute(&mut self, action: &Action) -> Result<Vec<Proof>, String> {
        match action {
            Action::Kill { .. } | Action::Fence { .. } => self.each_host("kill", action.hosts(), SimWorld::kill),
            Action::Verify { injection } => self.verify_fault(injection),
            Action::Terminate { hosts, .. } => self.each_host("terminate", hosts, SimWorld::terminate),
            Action::Impair { .. } | Action::Repair { .. } => Err("impair a host: it is not simulated".into()),
            Action::Start { hosts } => self.each_host("start", hosts, SimWorld::restart),
            Action::Pause { hosts } => self.each_host("pause", hosts, SimWorld::pause),
            Action::Resume { hosts } => self.each_host("resume", hosts, SimWorld::resume),
            Action::Reconfigure {
                step: Reconfiguration::Replace(change),
                ..
            } => self.each_host("replace", action.hosts(), |world, name| {
                world.host(name).generation = *change;
                Ok("the next start discards the data")
            }),
            Action::Reconfigure { step, .. } => Err(format!("execute the step {step:?}: it is not simulated")),
            Action::Signal { .. } => Err("signal a single process: a simulated host has only one".into()),
            Action::Block { links } => self.each_link("block", links, SimWorld::block),
            Action::Unblock { links } => self.each_link("unblock", links, SimWorld::unblock),
            Action::Shape { links, shape } => {
                let mut is_probed = false;
                self.each_link("shape", links, |world, link| world.shape(link, *shape, &mut is_probed))
            }
            Action::Clock { hosts, skew } => {
                self.each_host("skew the clocks of", hosts, |world, name| world.skew(name, *skew))
            }
            Action::Disk { hosts, disk } => {
                self.each_host("break the disk of", hosts, |world, name| world.set_disk(name, *disk))
            }
        }
    }

    fn verify_fault(&mut self, injection: &Action) -> Result<Vec<Proof>, String> {
        let active = |is_active: bool| match is_active {
            true => Ok(Cow::from("still active")),
            false => Err("the fault is not active".to_string()),
        };
        match injection {
            Action::Block { links } => {
                self.each_link("verify", links, |world, link| active(world.net.is_blocked(link)))
            }
            Action::Shape { links, shape } => self.each_link("verify", links, |world, link| {
                active(world.net.shape_of(link) == *shape)
            }),
            _ => self.each_host("verify", injection.hosts(), |world, name| {
                let host = &world.hosts[&name];
                match (injection, host.state()) {
                    (Action::Kill { .. } | Action::Terminate { .. }, ProcessState::Dead)
                    | (Action::Pause { .. }, ProcessState::Paused) => active(true),
                    (Action::Disk { disk, .. }, _) if *disk == host.disk => Ok(match host.disk_fault_has_effect {
                        true => Proof::DISK_FAULT_HAD_EFFECT.into(),
                        false => Proof::DISK_FAULT_WITHOUT_EFFECT.into(),
                    }),
                    (Action::Pause { .. } | Action::Clock { .. }, ProcessState::Dead) => {
                        Ok(Proof::PROCESS_ALREADY_DEAD.into())
                    }
                    (Action::Clock { skew, .. }, _) => host.clocks.verify(*skew).map(Cow::from),
                    _ => active(false),
                }
            }),
        }
    }

    fn check_hosts(&self, verb: &str, hosts: &[Name]) -> Result<(), String> {
        for name in hosts {
            let Some(host) = self.hosts.get(name) else {
                return Err(format!("{verb} {name}: there is no such host"));
            };
            if verb == "kill" && host.role == HostRole::Storage {
                return Err(format!(
                    "kill {name}: the storage has no disk and would forget its writes"
                ));
            }
        }
        Ok(())
    }

    fn each_host<S: Into<String>>(
        &mut self,
        verb: &str,
        hosts: &[Name],
        execute: impl Fn(&mut SimWorld, Name) -> Result<S, String>,
    ) -> Result<Vec<Proof>, String> {
        self.check_hosts(verb, hosts)?;
        let results = hosts
            .iter()
            .map(|&name| (name.as_str().to_owned(), execute(self, name).map(S::into)));
        merge_results(verb, results)
    }

    fn each_link<S: Into<String>>(
        &mut self,
        verb: &str,
        links: &LinkSet,
        mut execute: impl FnMut(&mut SimWorld, Link) -> Result<S, String>,
    ) -> Result<Vec<Proof>, String> {
        let links = links.to_vec();
        for link in &links {
            if let Some(name) = [link.src, link.dst].iter().find(|name| !self.hosts.contains_key(name)) {
                return Err(format!("{verb} {link}: there is no host {name}"));
            }
            if link.src == link.dst {
                return Err(format!("{verb} {link}: a host has no link to itself"));
            }
        }
        let (first, rest) = links.split_at(self.listed_links.min(links.len()));
        let text =
            |link: &Link| String::with_capacity(2 * Name::MAX_LEN + 1) + link.src.as_str() + ">" + link.dst.as_str();
        let mut proofs = merge_results(
            verb,
            first.iter().map(|link| (text(link), execute(self, *link).map(S::into))),
        )?;
        for &link in rest {
            execute(self, link).map_err(|why| format!("{verb} {link}: {why}"))?;
        }
        if !rest.is_empty() {
            proofs.push(Proof::new(
                format!("{} more links", rest.len()),
                "verified in the same way",
            ));
        }
        Ok(proofs)
    }

    fn kill(&mut self, name: Name) -> Result<&'static str, String> {
        if self.hosts[&name].state() == ProcessState::Dead {
            return Ok(Proof::PROCESS_ALREADY_DEAD);
        }
        if self.bypass != Some(FaultBypass(FaultKind::Kill)) {
            let process = self.running(name).expect("the process is not dead");
            let mut kept = 0;
            if let Some(Write::Append(records)) = &process.write {
                // The disk stores a random part of the records, but never all of them.
                let max = records.len();
                kept = self.disk_rng.random_range(0..max);
            }
            self.end_process(name, kept);
        }
        match self.hosts[&name].state() {
            ProcessState::Dead => Ok("no process left, inputs are lost"),
            _ => Err("its process is still there".to_string()),
        }
    }

    /// The protocols do not handle SIGTERM, so the process exits at once. The kernel completes a write in progress.
    fn terminate(&mut self, name: Name) -> Result<&'static str, String> {
        let is_bypassed = self.bypass == Some(FaultBypass(FaultKind::Terminate));
        let kept = match self.running(name).map(|process| &process.write) {
            None => return Ok(Proof::PROCESS_ALREADY_DEAD),
            Some(_) if is_bypassed => return Err("its process is still there".to_string()),
            Some(Some(Write::Append(records))) => records.len(),
            Some(_) => 0,
        };
        self.end_process(name, kept);
        let how = format!("{}: signal 15 (SIGTERM)", self.hosts[&name].role.name());
        self.report_crash(name, how);
        Ok("the process has exited, inputs are lost")
    }

    fn restart(&mut self, name: Name) -> Result<&'static str, String> {
        if self.hosts[&name].state() != ProcessState::Dead {
            return Ok("already running");
        }
        if self.start(name).is_err() {
            return Ok("the process started and exited immediately");
        }
        self.verify_running(name)
    }

    fn pause(&mut self, name: Name) -> Result<&'static str, String> {
        let has_effect = self.bypass != Some(FaultBypass(FaultKind::Pause));
        if has_effect && let Some(process) = self.running(name) {
            process.is_paused = true;
        }
        match self.hosts[&name].state() {
            ProcessState::Dead => Ok(Proof::PROCESS_ALREADY_DEAD),
            ProcessState::Paused => Ok("stopped, inputs are held"),
            ProcessState::WaitingForDisk | ProcessState::Running => Err("its process still handles inputs".to_string()),
        }
    }

    fn resume(&mut self, name: Name) -> Result<&'static str, String> {
        let Some(process) = self.running(name) else {
            return Ok(Proof::PROCESS_ALREADY_DEAD);
        };
        if !process.is_paused {
            return Ok("already running");
        }
        process.is_paused = false;
        self.handle_queue(name);
        self.verify_running(name)
    }

    fn verify_running(&self, name: Name) -> Result<&'static str, String> {
        match self.hosts[&name].state() {
            ProcessState::Running => Ok("its process handles inputs"),
            ProcessState::WaitingForDisk => Ok("its process waits for its disk"),
            ProcessState::Paused | ProcessState::Dead => Err("its process handles no inputs".to_string()),
        }
    }

    fn skew(&mut self, name: Name, skew: Skew) -> Result<String, String> {
        skew.check_ranges()?;
        let now = self.now;
        if self.bypass != Some(FaultBypass(FaultKind::Clock)) {
            self.host(name).clocks = HostClocks::new(skew, now);
        }
        self.hosts[&name].clocks.verify(skew)
    }

    fn block(&mut self, link: Link) -> Result<&'static str, String> {
        if self.bypass != Some(FaultBypass(FaultKind::Partition)) {
            self.net.set_blocked(link, true);
        }
        match self.net.probe(link, self.now) {
            PacketOutcome::Blocked => Ok("probe dropped"),
            PacketOutcome::Lost | PacketOutcome::Delivered(..) => Err("a probe was not dropped".to_string()),
        }
    }

    fn unblock(&mut self, link: Link) -> Result<String, String> {
        self.net.set_blocked(link, false);
        for _ in 0..OPENING_PROBES {
            match self.net.probe(link, self.now) {
                PacketOutcome::Blocked => return Err("a probe was dropped".to_string()),
                // The proof is not listed, so it needs no text.
                PacketOutcome::Delivered(..) if self.listed_links == 0 => return Ok(String::new()),
                PacketOutcome::Delivered(first, _) => return Ok(format!("probe carried in {:#}", first.at - self.now)),
                PacketOutcome::Lost => {}
            }
        }
        Ok(format!(
            "open, but its shape loses {OPENING_PROBES} of {OPENING_PROBES} probes"
        ))
    }

    /// Sets and verifies the packet fault (delay, loss and others) of one link. An action gives all its links the same
    /// fault, so it is enough to send test packets over one unblocked link. `is_probed` records whether an unblocked
    /// link has already been tested.
    fn shape(&mut self, link: Link, shape: TrafficShape, is_probed: &mut bool) -> Result<Cow<'static, str>, String> {
        self.net.set_shape(link, shape);
        let actual = self.net.shape_of(link);
        if actual != shape {
            return Err(format!("its shape is {actual:?}"));
        }
        if *is_probed {
            return Ok("shape read back".into());
        }
        *is_probed = !self.net.is_blocked(link);
        shape_check::verify(&mut self.net, link).map(Cow::from)
    }
}

/// Merges an action's results for several hosts or links. If any result is an error, the error lists all failures.
fn merge_results(
    verb: &str,
    results: impl ExactSizeIterator<Item = (String, Result<String, String>)>,
) -> Result<Vec<Proof>, String> {
    let mut proofs = Vec::with_capacity(results.len());
    let mut failures = Vec::new();
    for (place, result) in results {
        match result {
            Ok(saw) => proofs.push(Proof {
                host_or_link: place,
                observed: saw,
            }),
            Err(why) => failures.push(format!("{verb} {place}: {why}")),
        }
    }
    if failures.is_empty() {
        Ok(proofs)
    } else {
        Err(failures.join("; "))
    }
}
