//! Scenarios: named incidents, each in a TOML file. `docs/reference/scenarios.md` describes the keys.
//!
//! A scenario is a script that fits any cluster. Its times are expressions of the system's timeouts (module `times`),
//! and its hosts are roles (module `stage`). A [`Case`] is a scenario for one choice of these roles.
mod stage;
#[cfg(test)]
mod tests;
mod times;
pub mod trials;

pub use stage::{Case, ServerRole, Stage};

use serde::Deserialize;
use splitbrain_core::FaultKind;
use splitbrain_core::calendar::TimeChange;
use std::collections::BTreeMap;
use std::num::NonZeroU8;
use times::Range;

macro_rules! embedded {
    ($($name:literal,)+) => { &[$(($name, include_str!(concat!("../../scenarios/", $name, ".toml")))),+] };
}

/// Names and texts of the built-in scenarios, in the order of their rows.
pub const BUILT_IN: &[(&str, &str)] = embedded![
    "no-fault",
    "leader-is-isolated",
    "leader-crashes",
    "leader-freezes",
    "leader-is-redeployed",
    "leaders-fail-in-turn",
    "leader-fails-after-long-reign",
    "main-lock-server-freezes",
    "leader-restarts-quickly",
    "leader-process-crashes",
    "leader-process-freezes",
    "leader-has-slow-network",
    "leader-flaps",
    "rolling-deployment",
    "connection-resets",
    "connection-goes-silent",
    "lock-server-restarts",
    "lock-server-is-down",
    "lock-server-freezes",
    "lock-server-fails-over",
    "lock-server-forgets",
    "lock-server-returns-errors",
    "lock-server-is-read-only",
    "leader-clock-steps-back",
    "clocks-differ-slightly",
    "clocks-differ-greatly",
    "dns-fails",
    "leader-loses-servers",
    "standby-loses-servers",
    "leader-loses-standby",
    "servers-lose-each-other",
    "standby-is-cut-off",
    "standby-crashes",
    "standby-is-redeployed",
    "all-start-at-once",
    "two-start-in-one-period",
    "one-starts-late",
    "all-start-again",
    "worker-crashes-in-job",
    "worker-freezes-in-job",
    "worker-returns-in-job",
    "worker-is-isolated-in-job",
    "worker-is-redeployed-in-job",
    "scheduler-wakes-late",
    "scheduler-clock-is-late",
    "scheduler-clock-is-very-late",
    "leader-dies-before-tick",
    "deployment-spans-tick",
    "summer-time-ends",
    "summer-time-begins",
    "leader-cannot-reach-standby",
    "standby-cannot-reach-leader",
    "sides-stay-apart",
    "leader-is-left-alone",
    "majority-returns-late",
    "leader-crashes-on-slow-network",
    "all-restart-leader-first",
    "all-restart-leader-second",
    "all-restart-leader-last",
    "member-returns-empty",
    "two-campaign-in-one-term",
    "voter-restarts",
    "votes-arrive-late",
    "voter-wakes-late",
    "member-falls-behind",
    "message-goes-astray",
    "leader-disk-hangs",
    "leader-disk-is-full",
    "watch-lags",
    "write-arrives-late",
    "answer-is-lost",
    "steps",
    "two-leaders-crash",
    "rebalance-without-leader",
    "leader-dies-unreplicated",
    "leader-crashes-beside-stale-standby",
    "leader-fails-after-very-long-reign",
    "standbys-expire-together",
    "members-restart-in-any-order",
    "everything-restarts-in-any-order",
    "servers-restart-in-any-order",
    "spare-servers-expire-together",
    "main-server-fails-after-very-long-reign",
];

/// Reason why a scenario gives no script.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ScenarioError {
    /// The file is wrong.
    #[error("{0}")]
    Invalid(String),
    /// The cluster lacks what the text names.
    #[error("needs {0}")]
    Needs(&'static str),
}

/// An incident, and the faults that model it.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Scenario {
    /// Name of the file without `.toml`.
    #[serde(skip)]
    pub name: String,
    /// What happens, for readers.
    pub incident: String,
    /// Kind of fault that can excuse two leaders in this scenario, whatever the plan promises.
    pub excuse: Option<FaultKind>,
    /// Whether the scenario runs after the others of its rank.
    #[serde(default)]
    pub deep: bool,
    /// Scenarios with a lower rank run earlier, and those without one last.
    pub rank: Option<u32>,
    /// Whether the faults end after a clean takeover.
    #[serde(default)]
    pub ends_early: bool,
    /// Replaces the script by trials of the steps of the program. A scorecard with all scenarios has this many.
    pub trials: Option<usize>,
    /// How often one cluster goes through the script. Each round draws its own times.
    pub rounds: Option<NonZeroU8>,
    #[serde(default)]
    needs_servers: bool,
    /// Whether the faults are meant for a server that holds the locks.
    #[serde(default)]
    of_lock_server: bool,
    only_for: Option<Shape>,
    /// With a schedule: time from the first fault to the tick.
    tick: Option<String>,
    /// With a schedule: the change of the time at which the run takes place.
    pub time_change: Option<TimeChange>,
    /// Duration of a scenario without a script.
    lasting: Option<String>,
    #[serde(default)]
    times: BTreeMap<String, Range>,
    #[serde(default)]
    script: Vec<toml::Table>,
    /// Script that replaces `script` if the plan names its lock server, so that the fault `revoke` finds the lock.
    #[serde(default)]
    with_witness: Vec<toml::Table>,
}

/// Kind of system that has weaknesses of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Shape {
    /// The log shows the start of each job.
    Jobs,
    /// Leaders have keys, or there are several holders.
    Keys,
    Clients,
    /// A tap reads the writes of the replicas.
    Writes,
    /// The plan says when its job is due.
    Schedules,
    /// The replicas work only at their starts.
    Starts,
    /// The plan states the time between two turns.
    Periods,
    /// The replicas use built-in API servers of Kubernetes.
    Controllers,
    /// The replicas elect among themselves.
    Members,
    /// They do so with a majority.
    Voters,
}

impl Scenario {
    /// Parses a file, and checks it with a cluster that has all roles.
    ///
    /// # Errors
    /// Returns [`ScenarioError::Invalid`] with a remedy.
    pub fn parse(name: &str, text: &str) -> Result<Scenario, ScenarioError> {
        let invalid = |why: &str| ScenarioError::Invalid(why.trim_end().to_string());
        let mut scenario: Scenario = toml::from_str(text).map_err(|error| invalid(&error.to_string()))?;
        scenario.name = name.to_string();
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if name.is_empty() || name.len() > 60 || name == "all" || !name.chars().all(is_allowed) {
            return Err(invalid(
                "rename the file: expected 1 to 60 of a-z, 0-9 and '-', and not 'all'",
            ));
        } else if scenario.trials.is_some() && name != trials::STEPS {
            return Err(invalid("only the file steps.toml has the key trials: rename the file"));
        } else if scenario.trials.is_some() {
            return Ok(scenario);
        } else if scenario.script.is_empty() && scenario.lasting.is_none() {
            return Err(invalid("the script is empty: add a table [[script]]"));
        } else if !scenario.script.is_empty() && scenario.lasting.is_some() {
            return Err(invalid(
                "only a scenario without a script has the key lasting: move it to an entry",
            ));
        }
        let stage = Stage::example();
        let mut rng = splitbrain_core::seed::rng_for_label(0, name);
        for case in [scenario.cases(&stage)?, scenario.for_witness().cases(&stage)?].concat() {
            case.time_without_faults(&stage)?;
            case.time_to_tick(&stage)?;
            case.usual_script(&stage, &mut rng)?;
            case.varied_script(&stage, &mut rng)?;
        }
        Ok(scenario)
    }

    fn for_witness(&self) -> Scenario {
        let mut scenario = self.clone();
        if !self.with_witness.is_empty() {
            scenario.script = std::mem::take(&mut scenario.with_witness);
        }
        scenario
    }

    /// Returns the built-in scenarios.
    pub fn built_in() -> Vec<Scenario> {
        let parse = |(name, text): &(&str, &str)| Scenario::parse(name, text).expect("a test parses these files");
        BUILT_IN.iter().map(parse).collect()
    }
}
