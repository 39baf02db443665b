//! Implements partitions. Some hosts cannot reach each other.
use super::{Fault, FaultArguments, HostSupport, InjectionSupport, Platform, impair};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use crate::partition_shapes::{self, Cut};
use crate::topology::Topology;
use rand::RngExt;
use rand::seq::IndexedRandom;
use splitbrain_core::fault::{FaultKind, PartitionShape, Target};
use splitbrain_core::impairment::Impairment;
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::{Action, HostRole, Link, LinkSet, Name};
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Partition {
    rejects: bool,
    /// Links that the plan names.
    links: Option<BTreeSet<Link>>,
    /// Whether the plan names several hosts, which must end up on one side.
    names_side: bool,
}

/// Stands for the shape in the description of a partition with named links. Stored histories have it.
const CUT: &str = "cut";

/// One value for each of the words `leader` and `standby` in a cut. A host with such a name has priority.
#[derive(Clone, Copy, Default)]
pub(crate) struct StandIns<T> {
    pub(crate) leader: T,
    pub(crate) standby: T,
}

const LEADER: &str = "leader";
const STANDBY: &str = "standby";

impl StandIns<bool> {
    /// Returns which of the words a script entry uses.
    pub(crate) fn of(script: &ScheduledFault, topology: &Topology) -> StandIns<bool> {
        let uses = |word: &str| {
            script.cut.is_some()
                && script
                    .named_hosts()
                    .into_iter()
                    .any(|name| name.as_str() == word && topology.role(name).is_none())
        };
        StandIns {
            leader: uses(LEADER),
            standby: uses(STANDBY),
        }
    }
}

impl StandIns<Option<Name>> {
    fn resolve(self, links: &BTreeSet<Link>) -> BTreeSet<Link> {
        let host = |name: Name| match name.as_str() {
            LEADER => self.leader.unwrap_or(name),
            STANDBY => self.standby.unwrap_or(name),
            _ => name,
        };
        let ends = links.iter().map(|link| (host(link.src), host(link.dst)));
        ends.filter(|(src, dst)| src != dst)
            .map(|(src, dst)| Link { src, dst })
            .collect()
    }
}

/// Returns the hosts that the plan names in place of one random host, if there are several.
fn named_side(script: &ScheduledFault) -> Option<&[Name]> {
    (script.hosts.len() > 1 && matches!(script.target, None | Some(Target::One))).then_some(&script.hosts)
}

/// Returns an error if the partition cannot do what the keys `cut` and `hosts` say.
pub(crate) fn check_named_hosts(script: &ScheduledFault, topology: &Topology) -> Result<(), String> {
    if script.cut().is_some() {
        let uses = StandIns::of(script, topology);
        let scope = scope(PartitionShape::SingleLink);
        for (is_used, target) in [(uses.leader, Target::Leader), (uses.standby, Target::Standby)] {
            is_used.then(|| scope.check_target(topology, &target)).transpose()?;
        }
        let is_unknown = |host: &Name| topology.role(*host).is_none() && ![LEADER, STANDBY].contains(&host.as_str());
        return match script.named_hosts().into_iter().find(is_unknown) {
            Some(host) => Err(format!(
                "unknown host '{host}' in cut: expected one of {}, or leader, standby, incumbent, left or right",
                partition_shapes::list(&topology.all())
            )),
            None => Ok(()),
        };
    }
    let n = topology.peers().len();
    let Some((shape, hosts)) = script.shape.zip(named_side(script)) else {
        return Ok(());
    };
    let most = match shape {
        PartitionShape::SingleLink => 2,
        PartitionShape::Halves => n / 2,
        PartitionShape::MinorityMajority | PartitionShape::Bridge => (n - 1) / 2,
        _ => usize::MAX,
    };
    match hosts.len() > most {
        true => Err(format!(
            "{} can take {most} of these hosts, but the key `hosts` names {}: use isolate-one, or name the links as \
             in cut = [\"{}<>{}\"]",
            shape.name(),
            hosts.len(),
            hosts[0],
            hosts[1]
        )),
        false => Ok(()),
    }
}

impl Fault for Partition {
    fn possible_targets(&self, shapes: &[PartitionShape]) -> Vec<FaultScope> {
        let shapes = if shapes.is_empty() {
            &PartitionShape::ALL
        } else {
            shapes
        };
        shapes.iter().copied().map(scope).collect()
    }

    fn used_key(&self, script: &ScheduledFault) -> Option<&'static str> {
        script.shape.map(|_| "shape").or(script.reject.then_some("reject"))
    }

    fn configure(&mut self, script: &ScheduledFault) -> Result<(), String> {
        self.rejects = script.reject;
        self.names_side = named_side(script).is_some();
        self.links = match (script.shape, named_side(script)) {
            (Some(PartitionShape::SingleLink), Some(&[src, dst])) => Some([Link { src, dst }].into()),
            _ => script.cut().cloned(),
        };
        Ok(())
    }

    fn create_effect(&self, mut arguments: FaultArguments) -> Option<OpenEffect> {
        let partition_shape = arguments.scope.shape.expect("the scope of a partition has a shape");
        let cut = match &self.links {
            Some(links) => partition_shapes::named(&arguments.stand_ins.resolve(links)),
            None => cut(partition_shape, self.names_side, &mut arguments),
        };
        let shape = if self.links.is_some() {
            CUT
        } else {
            partition_shape.name()
        };
        if cut.links.is_empty() {
            return None;
        }
        let links: LinkSet = cut.links.into_iter().collect();
        if self.rejects {
            let ends: BTreeSet<_> = links.to_vec().iter().flat_map(|link| [link.src, link.dst]).collect();
            arguments.targets = ends.into_iter().collect();
            let what = format!("{shape}: {}, rejecting", cut.words);
            return Some(OpenEffect {
                targets: cut.targets,
                ..impair(what, &arguments, Impairment::Reject(links))
            });
        }
        Some(OpenEffect {
            kind: FaultKind::Partition,
            what: format!("{shape}: {}", cut.words),
            targets: cut.targets,
            injection: Action::Block { links: links.clone() },
            healing: vec![Action::Unblock { links }],
            silences: false,
        })
    }

    fn host_support(&self) -> HostSupport {
        HostSupport::EVERYWHERE
    }

    fn injection_support(&self, platform: Platform) -> InjectionSupport {
        InjectionSupport::AllSystems(match platform {
            Platform::Simulator => "simulated",
            Platform::Sandbox => "user-space switch",
            Platform::Container | Platform::Machine => "iptables, own chains",
        })
    }
}

fn scope(partition_shape: PartitionShape) -> FaultScope {
    use Target::{All, Leader, Minority, NonLeader, One, Role};
    let scope = FaultScope {
        shape: Some(partition_shape),
        min_hosts: 2,
        targets: &[Leader, One],
        ..FaultScope::of_links(FaultKind::Partition)
    };
    let client_scope = FaultScope {
        roles: &[HostRole::Candidate],
        counterpart: Some(HostRole::Server),
        requirement: "servers and candidates on separate hosts; use isolate-one",
        min_hosts: 1,
        ..scope
    };
    match partition_shape {
        PartitionShape::IsolateOne => FaultScope {
            targets: &[Leader, One, Minority, NonLeader],
            needs_others: true,
            allows_storage: true,
            ..scope
        },
        PartitionShape::OneWay => FaultScope {
            targets: &[Leader, One, Minority],
            needs_others: true,
            allows_storage: true,
            ..scope
        },
        PartitionShape::SingleLink => FaultScope {
            allows_storage: true,
            ..scope
        },
        PartitionShape::Halves => scope,
        PartitionShape::MinorityMajority | PartitionShape::Bridge => FaultScope { min_hosts: 3, ..scope },
        PartitionShape::MajoritiesRing => FaultScope {
            min_hosts: 4,
            targets: &[All],
            ..scope
        },
        PartitionShape::CandidatesFromServers => FaultScope {
            targets: &[Leader, One, Role(HostRole::Candidate)],
            default_target: &Role(HostRole::Candidate),
            ..client_scope
        },
        PartitionShape::LeaderFromServers => FaultScope {
            targets: &[Leader],
            default_target: &Leader,
            ..client_scope
        },
        PartitionShape::LeaderFromStorage => FaultScope {
            roles: &[HostRole::Member, HostRole::Candidate],
            counterpart: Some(HostRole::Storage),
            requirement: "a storage host and a member or candidate that writes to it",
            min_hosts: 1,
            targets: &[Leader],
            default_target: &Leader,
            ..scope
        },
    }
}

fn cut(partition_shape: PartitionShape, names_side: bool, arguments: &mut FaultArguments) -> Cut {
    let targets = arguments.targets.clone();
    let topology = arguments.topology;
    let rng = &mut *arguments.rng;
    let peers = topology.peers();
    let others: Vec<Name> = peers.iter().copied().filter(|name| !targets.contains(name)).collect();
    let order = partition_shapes::order(&peers, &targets, rng);
    let n = peers.len();
    match partition_shape {
        PartitionShape::IsolateOne => partition_shapes::sides(&targets, &others),
        PartitionShape::Halves => partition_shapes::split(&order, n / 2),
        PartitionShape::MinorityMajority => {
            let least = if names_side { targets.len() } else { 1 };
            partition_shapes::split(&order, partition_shapes::minority(n, rng).max(least))
        }
        PartitionShape::Bridge => {
            // `order[0]` is the target of the fault. The target is the bridge between the two halves with a probability
            // of 50 %, unless the plan names its side.
            let bridge = if rng.random_bool(0.5) && !names_side {
                order[0]
            } else {
                order[n - 1]
            };
            partition_shapes::bridge(&order, bridge)
        }
        PartitionShape::MajoritiesRing => partition_shapes::majorities_ring(&order),
        PartitionShape::OneWay => partition_shapes::one_way(&targets, &others, rng.random_bool(0.5)),
        PartitionShape::SingleLink => {
            let one = *targets.choose(rng).expect("a fault has a target");
            let others: Vec<Name> = peers.into_iter().filter(|&name| name != one).collect();
            let other = *others.choose(rng).expect("a link has two ends");
            partition_shapes::single_link(one, other, rng.random_bool(0.5))
        }
        PartitionShape::CandidatesFromServers | PartitionShape::LeaderFromServers => {
            partition_shapes::sides(&targets, &topology.with_role(HostRole::Server))
        }
        PartitionShape::LeaderFromStorage => partition_shapes::sides(&targets, &topology.with_role(HostRole::Storage)),
    }
}
