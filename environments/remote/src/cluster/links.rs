//! Injects faults on links between hosts. For each fault, this module selects the host that injects the fault. It then
//! sends test packets to verify that the fault works.
use super::RemoteCluster;
use super::verify::verify;
use splitbrain_core::{Link, Name, Proof, TrafficShape};
use splitbrain_host::proto::AgentCommand;
use splitbrain_probes::ExpectedLink;
use std::collections::{BTreeMap, BTreeSet};

/// Faults that the agents have set on a link, according to their replies. The actual effect of the faults is verified
/// separately, with test packets.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LinkState {
    pub blocked: bool,
    pub shape: TrafficShape,
}

/// The host that injects a fault on a link: the sender or the receiver of the packets.
#[derive(Clone, Copy, Debug)]
pub(super) enum LinkEnd {
    Sender,
    Receiver,
}

impl LinkEnd {
    /// Returns the host at this end of the link, and the host at the other end.
    fn hosts(self, link: &Link) -> (Name, Name) {
        match self {
            LinkEnd::Sender => (link.src, link.dst),
            LinkEnd::Receiver => (link.dst, link.src),
        }
    }
}

impl RemoteCluster {
    pub(super) fn block(&self, links: &[Link]) -> Result<Vec<Proof>, String> {
        self.apply_to_links(links, LinkEnd::Receiver, AgentCommand::Block, |state| {
            state.blocked = true;
            ExpectedLink::Blocked
        })
    }

    pub(super) fn unblock(&self, links: &[Link]) -> Result<Vec<Proof>, String> {
        self.apply_to_links(links, LinkEnd::Receiver, AgentCommand::Unblock, |state| {
            state.blocked = false;
            ExpectedLink::open(state.shape)
        })
    }

    pub(super) fn shape(&self, links: &[Link], shape: TrafficShape) -> Result<Vec<Proof>, String> {
        let mut at_sender = Vec::new();
        let mut at_receiver = Vec::new();
        for link in links {
            match self.shaping_end(*link)? {
                LinkEnd::Sender => at_sender.push(*link),
                LinkEnd::Receiver => at_receiver.push(*link),
            }
        }
        let change = |state: &mut LinkState| {
            let old = std::mem::replace(&mut state.shape, shape);
            // Test packets cannot pass a blocked link. Delay and loss are therefore tested after the link is
            // unblocked.
            if state.blocked {
                ExpectedLink::Blocked
            } else {
                ExpectedLink::Open { shape, old }
            }
        };
        let command = |to| AgentCommand::ShapeTrafficTo(to, shape);
        let mut proofs = self.apply_to_links(&at_sender, LinkEnd::Sender, command, change)?;
        let command = |from| AgentCommand::ShapeTrafficFrom(from, shape);
        proofs.extend(self.apply_to_links(&at_receiver, LinkEnd::Receiver, command, change)?);
        Ok(proofs)
    }

    /// Checks that the injected network rules are unchanged on both hosts of each link.
    pub(super) fn verify_rules(&self, links: &[Link]) -> Result<Vec<Proof>, String> {
        let hosts: BTreeSet<Name> = links.iter().flat_map(|link| [link.src, link.dst]).collect();
        self.send_all(hosts.iter().map(|host| (*host, AgentCommand::VerifyRules)))?;
        Ok(hosts
            .iter()
            .map(|host| Proof::new(host, "the rules are unchanged"))
            .collect())
    }

    /// Checks that these links are still blocked: the firewall rules must be unchanged, and test packets must be
    /// dropped.
    pub(super) fn verify_blocked(&self, links: &[Link]) -> Result<Vec<Proof>, String> {
        self.verify_rules(links)?;
        let testable = links.iter().filter(|link| !self.has_end_down(**link));
        let expected: Vec<_> = testable.map(|link| (*link, ExpectedLink::Blocked)).collect();
        // The rules may have changed during the test. In this case, `verify_rules` gives a more precise error.
        verify(self, &expected, self.verify_timeout()).map_err(|why| self.verify_rules(links).err().unwrap_or(why))
    }

    /// Selects the host that injects delay, loss and similar faults on a link. The sender is selected if its kernel
    /// supports netem, and otherwise the receiver.
    pub(super) fn shaping_end(&self, link: Link) -> Result<LinkEnd, String> {
        let src = self.host(link.src)?;
        let dst = self.host(link.dst)?;
        match (
            src.greeting.missing_capabilities.get("netem"),
            dst.greeting.missing_capabilities.get("nfqueue"),
        ) {
            // The queue covers all interfaces and follows virtual addresses, and the qdiscs of the machine stay.
            (_, None) if self.attachment.is_some() => Ok(LinkEnd::Receiver),
            // A broadcast leaves its sender once, so only the receivers can treat their links differently.
            (_, None) if self.config.has_broadcasts => Ok(LinkEnd::Receiver),
            (None, _) => Ok(LinkEnd::Sender),
            (Some(_), None) => Ok(LinkEnd::Receiver),
            (Some(netem), Some(nfqueue)) => Err(format!(
                "{link}: neither host supports traffic shaping: {sender}: {netem}; {receiver}: {nfqueue}",
                sender = src.connection.label,
                receiver = dst.connection.label
            )),
        }
    }

    /// Sends the commands that change the links, one command per host. `end` selects whether the sender or the receiver
    /// of a link injects the fault. Then verifies each changed link with test packets.
    fn apply_to_links(
        &self,
        links: &[Link],
        end: LinkEnd,
        command: impl Fn(Vec<Name>) -> AgentCommand,
        change: impl Fn(&mut LinkState) -> ExpectedLink,
    ) -> Result<Vec<Proof>, String> {
        let mut peers: BTreeMap<Name, Vec<Name>> = BTreeMap::new();
        for (host, peer) in links.iter().map(|link| end.hosts(link)) {
            peers.entry(host).or_default().push(peer);
        }
        let commands = peers.into_iter().map(|(host, peers)| (host, command(peers)));
        let (replies, mut errors) = self.send_each(commands);
        let mut expected = Vec::new();
        let mut untested = Vec::new();
        {
            let mut states = self.links.lock().expect("the mutex is not poisoned");
            let connected = |host| {
                self.host(host)
                    .is_ok_and(|host| host.connection.state().loss_reason.is_none())
            };
            for link in links.iter().filter(|link| replies.contains_key(&end.hosts(link).0)) {
                let expect = change(states.entry(*link).or_default());
                if connected(link.src) && connected(link.dst) {
                    expected.push((*link, expect));
                } else if self.has_end_down(*link) {
                    untested.push(Proof::new(link, "one of its hosts is down"));
                } else {
                    errors.push(format!(
                        "link {link} cannot be tested, because the connection to one of its hosts was lost"
                    ));
                }
            }
        }
        let mut proofs = verify(self, &expected, self.verify_timeout()).unwrap_or_else(|error| {
            errors.push(error);
            Vec::new()
        });
        if !errors.is_empty() {
            return Err(errors.join("; "));
        }
        // The proof also contains an observation by the host that injected the fault, for example its firewall rules.
        for (proof, (link, _)) in proofs.iter_mut().zip(&expected) {
            let (host, peer) = end.hosts(link);
            for own in replies[&host]
                .proofs
                .iter()
                .filter(|own| own.host_or_link == peer.as_str())
            {
                proof.observed += &format!(", {}", own.observed);
            }
        }
        proofs.extend(untested);
        Ok(proofs)
    }
}
