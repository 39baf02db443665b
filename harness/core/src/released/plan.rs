//! Converts the top level of a plan between the model and its released type. Its carrier is in `ssh.hosts`.
use super::unknown_keys::{self, OF_PLAN, Place};
use crate::model::{Compose, Deploy, Model, Speed, Ssh, Written, WrittenFaults};
use crate::plan::{Faults, Plan};
use crate::{Environment, Nanos};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::Value;

/// Lists the fields of a released table: those that always have a value, and then the optional ones.
macro_rules! overlay {
    ($function:ident, $Written:ty, $Released:ty { $($plain:ident),* ; $($optional:ident),* }) => {
        /// Moves the keys that the user has set to the fields of `table`.
        fn $function(written: &mut $Written, table: &mut $Released) {
            $(if let Some(value) = written.$plain.take() { table.$plain = value; })*
            $(table.$optional = written.$optional.take().or(table.$optional.take());)*
        }
    };
}

overlay!(move_top_level, Written, Plan {
    name, system, environment, nodes, candidates, storage, time_limit, rate, script, hosts, docker, kubernetes, vagrant;
    stonith, seed, mutant, upgrade_to, check_standbys, definition
});
overlay!(move_faults, WrittenFaults, Faults { kinds, every, lasting, shapes, targets; });

impl Written {
    /// Returns `plan` with the keys that the user has set. An option adds to those of the plan, and any other table
    /// with a key replaces that of the plan.
    pub fn over(mut self, mut plan: Plan) -> Plan {
        let mut earlier = plan.unknown_keys().unwrap_or_else(|why| panic!("{why}"));
        move_top_level(&mut self, &mut plan);
        move_faults(&mut self.faults, &mut plan.faults);
        plan.options.extend(self.options.take().unwrap_or_default());
        if let Some(workload) = self.workload {
            (plan.workload, earlier.workload) = (workload.nearest(), None);
            self.workload.take_if(|own| *own == plan.workload.into());
        }
        if self.deploy != Deploy::default() {
            plan.deploy = std::mem::take(&mut self.deploy).encode();
        }
        if self.compose != Compose::default() {
            plan.compose = std::mem::take(&mut self.compose).encode();
        }
        if self.ssh != Ssh::default() {
            plan.ssh = std::mem::take(&mut self.ssh).encode();
        }
        // The plan has no field for the keys that remain.
        let remaining = unknown_keys::encode(&self, &Written::default());
        let all = unknown_keys::decode(earlier, remaining.as_deref()).expect("the keys are those of a plan");
        (plan.ssh.hosts).set_entry(OF_PLAN, unknown_keys::encode(&all, &Written::default()));
        plan
    }
}

impl Model {
    /// Decodes a plan.
    ///
    /// # Errors
    /// Returns an error if a program has overwritten the unknown fields of the plan.
    pub fn decode(plan: &Plan) -> Result<Model, String> {
        let keys = Written {
            deploy: Deploy::decode(&plan.deploy)?,
            compose: Compose::decode(&plan.compose)?,
            ssh: Ssh::decode(&plan.ssh)?,
            ..plan.unknown_keys()?
        };
        Ok(Model::from_keys(plan.clone(), keys))
    }

    /// Like [`Model::decode`], for a released function that cannot return an error.
    ///
    /// # Panics
    /// Panics with the error of that function.
    pub fn of(plan: &Plan) -> Model {
        Model::decode(plan).unwrap_or_else(|why| panic!("{why}"))
    }
}

impl Plan {
    /// Returns `true` if the run attaches to the systemd units of machines.
    pub fn attaches_to_machines(&self) -> bool {
        Deploy::of(&self.deploy).has_units()
    }

    /// Returns a line for each container, pod or machine that the run attaches to.
    pub fn attached_targets(&self) -> Vec<String> {
        Model::of(self).attached_targets()
    }

    /// Returns the plan as JSON. With `serde_json::to_value`, each crate would compile the encoder again.
    #[doc(hidden)]
    pub fn to_json(&self) -> Value {
        serde_json::to_value(self).expect("a plan can be serialized")
    }

    /// The inverse of [`Plan::to_json`].
    #[doc(hidden)]
    pub fn from_json(json: Value) -> serde_json::Result<Plan> {
        serde_json::from_value(json)
    }

    /// Returns the plan with the keys `speed` and `speed-after`.
    #[doc(hidden)]
    pub fn at_speed(&self, speed: Speed, speed_after: Option<Nanos>) -> Plan {
        let keys = Written {
            speed: Some(speed),
            speed_after,
            ..Written::default()
        };
        keys.over(self.clone())
    }

    /// Returns the plan of a scenario, for which `await-takeover` has another default.
    #[doc(hidden)]
    pub fn as_scenario(&self) -> Plan {
        let written = self.unknown_keys().unwrap_or_default().await_takeover;
        let keys = Written {
            await_takeover: written.or((self.environment != Environment::Sim).then_some(true)),
            ..Written::default()
        };
        keys.over(self.clone())
    }

    /// Replaces the table `[ssh]`, and keeps the keys of the top level that it carries.
    pub(crate) fn set_ssh(&mut self, ssh: Ssh) {
        let top_level = self.ssh.hosts.entry(OF_PLAN).map(str::to_string);
        self.ssh = ssh.encode();
        self.ssh.hosts.set_entry(OF_PLAN, top_level);
    }

    /// Returns the keys of the top level for which this type has no field or no value.
    pub(crate) fn unknown_keys(&self) -> Result<Written, String> {
        unknown_keys::decode(Written::default(), self.ssh.hosts.entry(OF_PLAN))
    }
}

impl Serialize for Plan {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Some(entry) = self.ssh.hosts.entry(OF_PLAN) else {
            return Plan::serialize(self, serializer);
        };
        let mut known = self.clone();
        known.ssh.hosts.set_entry(OF_PLAN, None);
        unknown_keys::serialize(&known, entry, serializer)
    }
}

impl<'de> Deserialize<'de> for Plan {
    fn deserialize<D: Deserializer<'de>>(table: D) -> Result<Plan, D::Error> {
        let written = Written::deserialize(table)?;
        written
            .system
            .as_ref()
            .ok_or_else(|| de::Error::missing_field("system"))?;
        let environment = (written.environment).ok_or_else(|| de::Error::missing_field("environment"))?;
        Ok(written.over(Plan::new("", environment)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_key_of_this_release_has_a_field_or_a_table_with_a_carrier() {
        let table = json!({"name": "a", "system": "b", "environment": "ssh", "nodes": 1, "candidates": 2,
            "workload": "lock", "storage": "guarded", "stonith": "late", "time-limit": "2s", "seed": 3, "rate": 4.5,
            "mutant": "c", "upgrade-to": "d", "check-standbys": false, "options": {"e": "f"},
            "faults": {"kinds": ["kill"], "every": "1s", "lasting": "2s", "shapes": ["bridge"], "targets": ["one"]},
            "script": [{"at": "1s", "lasting": "1s", "fault": "kill"}], "docker": {"image": "g"},
            "vagrant": {"dir": "h"}, "ssh": {"hosts": [], "host-keys": "check", "inventory": "i"}});
        let plan: Plan = serde_json::from_value(table.clone()).unwrap();
        assert_eq!(plan.unknown_keys(), Ok(Written::default()));
        assert_eq!(serde_json::to_value(&plan).unwrap(), table);
    }

    #[test]
    fn later_keys_replace_only_themselves() {
        let written = |table| serde_json::from_value::<Written>(table).unwrap();
        let file = written(
            json!({"nodes": 5, "seed": 1, "options": {"a": "1"}, "faults": {"every": "9s"},
            "deploy": {"holders": 2}}),
        );
        let flags = written(json!({"nodes": 0, "options": {"b": "2"}, "faults": {"kinds": ["kill"]}}));
        let plan = flags.over(file.over(Plan::new("raft", Default::default())));
        assert_eq!((plan.nodes, plan.seed, plan.options.len()), (0, Some(1), 2));
        assert_eq!((plan.faults.kinds.len(), plan.faults.every), (1, Nanos::secs(9)));
        assert_eq!(Model::of(&plan).shape.holders(), 2);
    }
}
