//! Decides which faults a search may inject.
use splitbrain_core::fault::Target;
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::{Environment, FaultKind, Plan};

/// The faults that the user permits.
#[derive(Clone, Default)]
pub struct Permission {
    /// An empty list permits all.
    kinds: Vec<FaultKind>,
    targets: Vec<Target>,
    /// Kinds that could harm the user's machines, so that only the plan can ask for them.
    risky: Vec<FaultKind>,
}

impl Permission {
    /// Reads the plan as the user has written it.
    pub fn of(plan: &Plan) -> Permission {
        let has_own_clocks = matches!(plan.environment, Environment::Ssh | Environment::Vagrant);
        let risky = [
            (FaultKind::Clock, has_own_clocks),
            (FaultKind::Disk, plan.deploy.has_units()),
        ];
        let risky = risky
            .into_iter()
            .filter_map(|(kind, is_risky)| is_risky.then_some(kind));
        Permission {
            kinds: plan.faults.kinds.clone(),
            targets: plan.faults.targets.clone(),
            risky: risky.filter(|kind| !plan.faults.kinds.contains(kind)).collect(),
        }
    }

    /// Returns `true` unless the plan permits only other kinds of fault.
    pub(super) fn allows(&self, kind: FaultKind) -> bool {
        self.kinds.is_empty() || self.kinds.contains(&kind)
    }

    /// Returns why `fault` may not be injected.
    pub fn objection(&self, fault: &ScheduledFault) -> Option<String> {
        let kind = fault.fault.family();
        let target = match fault.cut {
            Some(_) => Target::All,
            None => fault.target.clone().unwrap_or(Target::One),
        };
        let has_several = matches!(
            target,
            Target::All | Target::Role(_) | Target::Majority | Target::Minority
        );
        let is_one = fault.cut().is_some() || !(has_several || target == Target::Standbys || fault.hosts.len() > 1);
        let is_aimed = self.targets.contains(&target) || (is_one && self.targets.contains(&Target::One));
        if self.risky.contains(&kind) {
            Some(format!(
                "a {} changes your machines: name the scenario with --scenario",
                kind.display_name()
            ))
        } else if !self.allows(kind) {
            Some("the plan permits only other kinds of fault: add --scenario all".into())
        } else if !self.targets.is_empty() && !is_aimed {
            Some("the plan permits only other targets: add --scenario all".into())
        } else {
            None
        }
    }

    pub(super) fn for_selection(&self, selected: Option<&[String]>, scenario: &str) -> Permission {
        match selected {
            None => self.clone(),
            Some(names) if names.iter().any(|name| name.split('/').next() == Some(scenario)) => Permission::default(),
            Some(_) => Permission {
                risky: self.risky.clone(),
                ..Permission::default()
            },
        }
    }
}
