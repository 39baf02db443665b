//! An entry of `[[script]]` and a step of a fault, as files have them.
use super::variants::{AddedFault, OwnKind};
use crate::action::{Action, Disk, Proof, Skew, TrafficShape, UnsyncedWrites};
use crate::added::{Disturbance, StepFault};
use crate::fault::{FaultKind, Grudge, Target};
use crate::impairment::{ConnectionFault, Corruption, CpuLimit, DnsFailure, FaultCommands};
use crate::point::Point;
use crate::script::{Condition, Cut, Injection};
use crate::{Name, Nanos, is_default, time};
use serde::{Deserialize, Serialize};
use std::num::NonZeroU32;

/// One fault of a script.
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ScriptedFault"))]
#[serde(
    deny_unknown_fields,
    rename_all = "kebab-case",
    expecting = "a table with the keys of a fault"
)]
pub(crate) struct ScriptEntry {
    /// Time from the start of the faults phase to the injection, less than `time-limit`; with `when`, earlier events
    /// are ignored.
    #[serde(with = "time::text", default)]
    #[cfg_attr(feature = "schema", schemars(with = "Nanos"))]
    pub at: Nanos,
    /// Number of the fault's [episode](triggers.md#episodes); `at` then counts from the start of this episode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub episode: Option<NonZeroU32>,
    /// Event that starts the fault, for example `elected` or `log:REGEX`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<Condition>,
    /// With `when`: hosts whose events count: `leader`, `leader:KEY`, `non-leader`, `old-leader`, `role:ROLE` or
    /// `host:NAME`. Default: all hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub of: Option<Target>,
    /// With `when`: number of events after which the fault starts. Default: `1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nth: Option<NonZeroU32>,
    /// With `when`: time from the event to the injection. Default: `"0s"`.
    #[serde(with = "time::text", default, skip_serializing_if = "is_default")]
    #[cfg_attr(feature = "schema", schemars(with = "Nanos"))]
    pub delay: Nanos,
    /// Time from the injection to the healing, at least 1 ms.
    #[serde(with = "time::text")]
    #[cfg_attr(feature = "schema", schemars(with = "Nanos"))]
    pub lasting: Nanos,
    /// Event that starts the healing before `lasting` has passed; it has the values of `when`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Condition>,
    /// Any [kind of fault](faults.md#kinds).
    pub fault: OwnKind,
    /// `partition`: [shape of the partition](faults.md#partitions). Default: `"isolate-one"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shape: Option<Grudge>,
    /// Hosts that the fault affects; the default is `leader` for `resign`, `leader-from-servers` and
    /// `leader-from-storage`, and `role:candidate` for `candidates-from-servers`. Default: `"one"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<Target>,
    /// Names of hosts that replace the random selection of the target `one`, `minority` or `majority`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<Name>,
    /// If no host leads, the target `leader` selects a random host and does not wait.
    #[serde(default, skip_serializing_if = "is_default")]
    pub or_any_host: bool,
    /// Seed of the fault's random choices, which also depend on the seed of the run. Default: position of the fault in
    /// the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<u32>,
    /// `packet`: [disturbances of the links](#scriptpackets). Default: random.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub packets: Option<TrafficShape>,
    /// `clock`: [skew of the clocks](#scriptclock). Default: random.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock: Option<Skew>,
    /// `disk`: [behaviour of the disk](#scriptdisk); cannot be combined with `unsynced`. Default: random, or a power
    /// cut.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<Disk>,
    /// `disk`: the fault is a power cut; `lost` deletes all unsynced writes, and `torn` keeps a part of the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unsynced: Option<UnsyncedWrites>,
    /// `partition`: the sender of a packet gets [an error](faults.md#rejecting-partitions).
    #[serde(default, skip_serializing_if = "is_default")]
    pub reject: bool,
    /// `terminate`: time from SIGTERM to SIGKILL. Default: `"3s"`.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "time::optional_text")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub grace: Option<Nanos>,
    /// `terminate`: the targets end [one after the other](faults.md#terminations), with this time from a restart to the
    /// next SIGTERM.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "time::optional_text")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub rolling: Option<Nanos>,
    /// `connection`: [connections that fail](#scriptconnection). Default: random.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connection: Option<ConnectionFault>,
    /// `requests`: [requests that fail](#scriptconnection); a stored plan has this table under the key `connection`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests: Option<ConnectionFault>,
    /// The [faults of a step](steps.md#in-a-script): name of the step, such as `"DEL lease"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// `request-is-late` and `answer-is-late`: the hold goes on for `lasting`, also after a rival has passed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub long: bool,
    /// `answer-is-late`: `kill`, `pause` or `terminate`, which hits the sender [inside its
    /// lock](steps.md#inside-a-short-lock) and lasts for `lasting`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub then: Option<FaultKind>,
    /// `dns`: `fail` or `timeout`. Default: random.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns: Option<DnsFailure>,
    /// `cpu`: [share of the time](#scriptcpu). Default: random.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu: Option<CpuLimit>,
    /// `corrupt`: [file and damage](#scriptcorrupt). Default: random.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub corrupt: Option<Box<Corruption>>,
    /// `command`: [your commands](#scriptcommand).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Box<FaultCommands>>,
    /// `point`: [system call](#scriptpoint). Default: a random sync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point: Option<Box<Point>>,
    /// `kill`: the server restarts with the program in `upgrade-to`; such entries replace the automatic upgrades.
    #[serde(default, skip_serializing_if = "is_default")]
    pub upgrade: bool,
    /// [Record of the injection](#scriptinjected) in `schedule.toml`; a new run ignores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub injected: Option<Injection>,
    /// `partition`: exactly [these links](faults.md#named-links), such as `["n2<>n4", "n1>n5"]`; replaces `shape`,
    /// `target` and `hosts`. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Vec<String>"))]
    #[cfg_attr(feature = "schema", schemars(extend("type" = ["array", "string"], "minItems" = 1)))]
    pub cut: Option<Cut>,
}

impl ScriptEntry {
    /// Returns the parameters of the fault, if its kind is an added one.
    pub(crate) fn added_fault(&self) -> Result<Option<AddedFault>, &'static str> {
        let disturbance = self.fault.disturbance();
        let stops = |kind| matches!(kind, FaultKind::Kill | FaultKind::Pause | FaultKind::Terminate);
        if (self.then).is_some_and(|kind| !stops(kind) || self.long || disturbance != Some(Disturbance::LateAnswer)) {
            return Err("then is only a key of answer-is-late without long: set it to kill, pause or terminate");
        } else if self.long && !disturbance.is_some_and(|it| it.is_hold()) {
            return Err("long is only a key of request-is-late and answer-is-late");
        } else if let Some(step) = self.step.as_deref().map(str::trim).filter(|it| !it.is_empty()) {
            let only = "step is only a key of crash-at-step, request-is-late, answer-is-late and step-is-unanswered";
            let fault = StepFault {
                disturbance: disturbance.ok_or(only)?,
                step: step.to_string(),
                long: self.long,
                then: self.then,
            };
            return match self.requests.or(self.connection) {
                Some(_) => Err("step selects the request of this fault: remove connection and requests"),
                None => Ok(Some(AddedFault::Step(fault))),
            };
        }
        match (self.requests, self.connection) {
            (Some(_), _) if self.fault != OwnKind::Requests => Err("requests is only a key of fault = \"requests\""),
            (Some(_), Some(_)) => Err("requests and connection are the same table: remove one"),
            (_, Some(table)) if table.added().is_some() => {
                Err("write is no key of a plan: set fault to \"late-write\" or \"lost-answer\"")
            }
            (requests, connection) => AddedFault::of(self.fault, requests.or(connection)),
        }
    }
}

/// The fields of [`FaultStep`](crate::event::FaultStep).
#[derive(Serialize, Deserialize)]
pub(crate) struct StepKeys {
    pub fault: u32,
    pub kind: OwnKind,
    #[serde(rename = "what")]
    pub description: String,
    pub targets: Vec<Name>,
    pub action: Action,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub proofs: Vec<Proof>,
}

#[cfg(test)]
mod tests {
    use crate::script::ScheduledFault;

    fn parse(keys: &str) -> Result<ScheduledFault, String> {
        let text = format!(r#"{{"at":"1s","lasting":"2s","fault":"partition",{keys}}}"#);
        serde_json::from_str(&text).map_err(|error| error.to_string())
    }

    #[test]
    fn a_cut_survives_a_round_trip_and_is_shown_as_written() {
        let fault = parse(r#""cut":["n4 <> n2","n1>n5","n1<n3","n2>n4"],"reject":true"#).unwrap();
        assert_eq!(fault.cut().unwrap().len(), 4);
        assert_eq!(fault.to_string(), "at 1s: cut n1>n5 n2<>n4 n3>n1 for 2s");
        let json = serde_json::to_string(&fault).unwrap();
        let expected =
            r#"{"at":"1s","lasting":"2s","fault":"partition","reject":true,"cut":["n1>n5","n2<>n4","n3>n1"]}"#;
        assert_eq!(json, expected);
        assert_eq!(serde_json::from_str::<ScheduledFault>(&json).unwrap(), fault);
    }

    #[test]
    fn failing_requests_have_their_own_kind_and_keep_their_earlier_spelling() {
        let parse = |keys| serde_json::from_str::<ScheduledFault>(&format!(r#"{{"lasting":"2s",{keys}}}"#));
        let fault = parse(r#""fault":"requests","requests":{"answer":"503"}"#).unwrap();
        let earlier = parse(r#""fault":"connection","connection":{"answer":"503"}"#).unwrap();
        let requests = |fault: &ScheduledFault| fault.connection.unwrap().failing_requests().unwrap();
        assert_eq!(
            (requests(&earlier), earlier.own_kind().name()),
            (requests(&fault), "connection")
        );
        assert_eq!(
            (fault.fault, fault.own_kind().name()),
            (crate::FaultKind::Connection, "requests")
        );
        let json = serde_json::to_string(&fault).unwrap();
        assert!(
            json.ends_with(r#""fault":"requests","connection":{"answer":"503"}}"#),
            "{json}"
        );
        assert_eq!(serde_json::from_str::<ScheduledFault>(&json).unwrap(), fault);
        for (keys, error) in [
            (r#""fault":"requests""#, "needs the error"),
            (r#""fault":"requests","requests":{"port":80}"#, "needs the error"),
            (r#""fault":"kill","requests":{"answer":"503"}"#, "only a key of"),
        ] {
            assert!(parse(keys).unwrap_err().to_string().contains(error), "{keys}");
        }
    }

    #[test]
    fn a_fault_of_a_write_has_no_keys_and_reaches_its_host() {
        for kind in ["late-write", "lost-answer"] {
            let json = format!(r#"{{"at":"1s","lasting":"2s","fault":"{kind}"}}"#);
            let fault: ScheduledFault = serde_json::from_str(&json).unwrap();
            assert_eq!(serde_json::to_string(&fault).unwrap(), json);
            let sent = serde_json::to_string(&fault.connection).unwrap();
            assert_eq!(Some(serde_json::from_str(&sent).unwrap()), fault.connection);
            for table in [r#"{"port":80}"#, &sent] {
                let json = json.replace('}', &format!(r#","connection":{table}}}"#));
                assert!(serde_json::from_str::<ScheduledFault>(&json).is_err(), "{json}");
            }
        }
    }

    #[test]
    fn a_fault_of_a_step_has_its_name_and_reaches_its_host() {
        let parse = |keys| serde_json::from_str::<ScheduledFault>(&format!(r#"{{"at":"1s","lasting":"2s",{keys}}}"#));
        let keys = r#""fault":"request-is-late","step":"DEL lease","long":true"#;
        let fault = parse(keys).unwrap();
        assert!(serde_json::to_string(&fault).unwrap().contains(keys));
        let sent = serde_json::to_string(&fault.connection).unwrap();
        assert_eq!(Some(serde_json::from_str(&sent).unwrap()), fault.connection);
        for (keys, error) in [
            (r#""fault":"crash-at-step""#, "needs the name of a step"),
            (r#""fault":"crash-at-step","step":" ""#, "needs the name of a step"),
            (r#""fault":"crash-at-step","step":"x","long":true"#, "long is only"),
            (r#""fault":"kill","step":"x""#, "step is only"),
            (
                r#""fault":"answer-is-late","step":"x","connection":{}"#,
                "remove connection",
            ),
        ] {
            assert!(parse(keys).unwrap_err().to_string().contains(error), "{keys}");
        }
    }

    #[test]
    fn a_step_keeps_the_name_of_its_kind() {
        for kind in ["requests", "connection"] {
            let impairment = serde_json::json!({"connection": {"answer": "503"}});
            let impairment = Box::new(serde_json::from_value(impairment).unwrap());
            let action = crate::Action::Impair {
                hosts: Vec::new(),
                fault: 1,
                impairment,
            };
            let stored = serde_json::json!({"fault": 1, "kind": kind, "what": "", "targets": [], "action": action});
            let step: crate::event::FaultStep = serde_json::from_value(stored.clone()).unwrap();
            assert_eq!(
                (step.kind, step.own_kind().name()),
                (crate::FaultKind::Connection, kind)
            );
            assert_eq!(serde_json::to_value(&step).unwrap(), stored);
        }
    }

    #[test]
    fn a_wrong_cut_is_refused_with_a_remedy() {
        for (keys, error) in [
            (r#""cut":[]"#, "at least one link"),
            (r#""cut":["n1"]"#, "expected A>B"),
            (r#""cut":["n1->n2"]"#, "expected A>B"),
            (r#""cut":["n1>n2>n3"]"#, "expected A>B"),
            (r#""cut":["n1<>n1"]"#, "needs two hosts"),
            (r#""cut":["n1>n2"],"target":"leader""#, "remove shape, target and hosts"),
            (r#""cut":["n1>n2"],"cuts":1"#, "unknown field `cuts`"),
            (
                r#""shape":"single-link","target":"all","hosts":["n1","n2"]"#,
                "use the key `cut`",
            ),
        ] {
            assert!(parse(keys).unwrap_err().contains(error), "{keys}");
        }
        let pause = r#"{"lasting":"2s","fault":"pause","cut":["n1>n2"]}"#;
        assert!(serde_json::from_str::<ScheduledFault>(pause).is_err());
    }
}
