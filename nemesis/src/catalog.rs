//! Selects random faults.
use crate::applicability::FaultScope;
use crate::faults;
use crate::topology::Topology;
use rand::RngExt;
use rand::seq::IndexedRandom;
use splitbrain_core::fault::{FaultKind, Target};
use splitbrain_core::plan::Faults;
use splitbrain_core::seed::Rng;

/// List of all possible random faults. Given a kind of fault, the catalog picks the details, such as the target and how
/// a partition splits the hosts.
pub(crate) struct Catalog {
    kinds: Vec<Vec<Entry>>,
    /// Whether the plan specifies the targets of random faults.
    has_named_targets: bool,
}

/// A fault and its possible targets.
struct Entry {
    scope: FaultScope,
    targets: Vec<Target>,
}

impl Catalog {
    /// Creates the catalog. Returns an error if a fault of the plan is not possible on the hosts.
    pub(crate) fn new(faults: &Faults, topology: &Topology) -> Result<Catalog, String> {
        check_kinds(faults)?;
        let kinds = faults.kinds.iter().map(|&kind| entries(kind, faults, topology));
        let kinds = kinds.collect::<Result<Vec<_>, _>>()?;
        for target in &faults.targets {
            let is_used = kinds.iter().flatten().any(|entry| entry.targets.contains(target));
            if !is_used && !kinds.is_empty() {
                return Err(unused(target, faults, topology));
            }
        }
        Ok(Catalog {
            kinds,
            has_named_targets: !faults.targets.is_empty(),
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.kinds.is_empty()
    }

    /// Returns `true` if `target` is a possible target for randomly chosen faults of this kind.
    pub(crate) fn allows(&self, kind: FaultKind, target: &Target) -> bool {
        self.entries(kind).any(|entry| entry.targets.contains(target))
    }

    fn entries(&self, kind: FaultKind) -> impl Iterator<Item = &Entry> {
        self.kinds
            .iter()
            .flatten()
            .filter(move |entry| entry.scope.kind == kind)
    }

    /// Selects a random fault of the given kind. If possible, the target is taken from the list `preferred`.
    pub(crate) fn draw(&self, kind: FaultKind, preferred: &[Target], rng: &mut Rng) -> (FaultScope, Target) {
        let has_preferred = preferred.iter().any(|target| self.allows(kind, target));
        let is_possible = |target: &Target| !has_preferred || preferred.contains(target);
        let entries: Vec<&Entry> = self
            .entries(kind)
            .filter(|entry| entry.targets.iter().any(is_possible))
            .collect();
        let Entry { scope, targets } = entries.choose(rng).expect("each kind has an entry");
        let targets: Vec<Target> = targets.iter().filter(|&x| is_possible(x)).cloned().collect();
        let has_leader = targets.contains(&Target::Leader);
        let others: Vec<Target> = targets
            .iter()
            .filter(|target| **target != Target::Leader)
            .cloned()
            .collect();
        let target = match others.choose(rng) {
            _ if self.has_named_targets => targets.choose(rng).expect("each entry has a target"),
            // By default, half of the random faults target the leader, because a failure of the leader causes an
            // election.
            Some(other) if !has_leader || rng.random_bool(0.5) => other,
            _ => &Target::Leader,
        };
        (*scope, target.clone())
    }
}

fn check_kinds(faults: &Faults) -> Result<(), String> {
    for (n, kind) in faults.kinds.iter().enumerate() {
        if faults.kinds[..n].contains(kind) {
            return Err(format!("faults.kinds contains {} twice", kind.name()));
        }
    }
    if faults.kinds.contains(&FaultKind::Command) {
        return Err("a command fault cannot be random: add a script entry with the key `command`".to_string());
    }
    if faults.targets.contains(&Target::EventHost) {
        return Err("target event-host needs a script entry with the key `when`".to_string());
    }
    if !faults.shapes.is_empty() && !faults.kinds.contains(&FaultKind::Partition) {
        return Err("faults.shapes needs partition in faults.kinds".to_string());
    }
    Ok(())
}

/// Returns the possible faults of one kind, or an error if the plan contains a partition shape that is not possible.
fn entries(kind: FaultKind, faults: &Faults, topology: &Topology) -> Result<Vec<Entry>, String> {
    let mut entries = Vec::new();
    let mut first_error = None;
    for scope in faults::of_kind(kind).possible_targets(&faults.shapes) {
        match possible_targets(&scope, faults, topology) {
            Ok(targets) => entries.push(Entry { scope, targets }),
            Err(error) if !faults.shapes.is_empty() => return Err(error),
            Err(error) => drop(first_error.get_or_insert(error)),
        }
    }
    match first_error {
        Some(error) if entries.is_empty() => Err(error),
        _ => Ok(entries),
    }
}

fn possible_targets(scope: &FaultScope, faults: &Faults, topology: &Topology) -> Result<Vec<Target>, String> {
    scope.check_hosts(topology)?;
    let wanted = if faults.targets.is_empty() {
        scope.targets
    } else {
        &faults.targets
    };
    let mut last_error = String::new();
    let mut possible = Vec::new();
    for target in wanted {
        match scope.check_target(topology, target) {
            Ok(()) => possible.push(target.clone()),
            Err(error) => last_error = error,
        }
    }
    if possible.is_empty() {
        Err(last_error)
    } else {
        Ok(possible)
    }
}

fn unused(target: &Target, faults: &Faults, topology: &Topology) -> String {
    let scopes = faults
        .kinds
        .iter()
        .flat_map(|&kind| faults::of_kind(kind).possible_targets(&faults.shapes));
    let mut errors: Vec<String> = scopes
        .filter_map(|scope| scope.check_target(topology, target).err())
        .collect();
    errors.dedup();
    format!(
        "target {target} is not possible for any of the faults: {}",
        errors.join("; ")
    )
}
