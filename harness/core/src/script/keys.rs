//! The keys of a script entry that select a request, and the check that the keys of an entry fit together.
use super::ScheduledFault;
use crate::fault::FaultKind;
use crate::impairment::FailingRequests;
use crate::steps::{Disturbance, StepFault};
use crate::time::Nanos;
use crate::writes::WriteFault;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

impl ScheduledFault {
    /// Creates the fault of a step at a fixed time.
    pub fn of_step(fault: StepFault, at: Nanos, lasting: Nanos) -> ScheduledFault {
        ScheduledFault {
            step: Some(fault.step),
            long: fault.long,
            then: fault.then,
            ..ScheduledFault::new(fault.disturbance.kind(), at, lasting)
        }
    }

    /// Returns what the fault does to a step.
    pub fn step_fault(&self) -> Option<StepFault> {
        Some(StepFault {
            disturbance: self.disturbance()?,
            step: self.step.clone()?,
            long: self.long,
            then: self.then,
        })
    }

    fn disturbance(&self) -> Option<Disturbance> {
        Disturbance::ALL.into_iter().find(|how| how.kind() == self.fault)
    }

    /// Returns what the fault does to a write.
    pub fn write_fault(&self) -> Option<WriteFault> {
        match self.fault {
            FaultKind::LateWrite => Some(WriteFault::Late),
            FaultKind::LostAnswer => Some(WriteFault::LostAnswer),
            _ => None,
        }
    }

    /// Returns the requests that fail, if the table `connection` has the key `answer`.
    pub fn failing_requests(&self) -> Option<&FailingRequests> {
        self.connection.as_ref()?.failing_requests()
    }

    /// Returns an error with a remedy if the keys of a request or of a cut do not fit the kind of the fault.
    pub fn check_keys(&self) -> Result<(), &'static str> {
        let disturbance = self.disturbance();
        let stops = |kind| matches!(kind, FaultKind::Kill | FaultKind::Pause | FaultKind::Terminate);
        let allows_then = self.fault == FaultKind::AnswerIsLate && !self.long;
        let has_table = self.connection.is_some();
        let has_cut = self.cut.is_some();
        Err(if self.then.is_some_and(|kind| !stops(kind) || !allows_then) {
            "then is only a key of answer-is-late without long: set it to kill, pause or terminate"
        } else if self.long && !disturbance.is_some_and(Disturbance::is_hold) {
            "long is only a key of request-is-late and answer-is-late"
        } else if self.step.is_some() && disturbance.is_none() {
            "step is only a key of crash-at-step, request-is-late, answer-is-late and step-is-unanswered"
        } else if self.step.is_none() && disturbance.is_some() {
            "the fault needs the name of a step, as in step = \"DEL lease\""
        } else if disturbance.is_some() && has_table {
            "step selects the request of this fault: remove connection and requests"
        } else if self.write_fault().is_some() && has_table {
            "observe.writes selects the write of this fault: remove the key connection"
        } else if self.fault == FaultKind::Revoke && self.connection.iter().any(|table| *table != Default::default()) {
            "a revocation has no parameters: remove the key connection"
        } else if self.fault == FaultKind::Requests && self.failing_requests().is_none() {
            "a request fault needs the error, as in requests = { answer = \"503\" }"
        } else if self.fault.family() != FaultKind::Connection && self.failing_requests().is_some() {
            "requests is only a key of fault = \"requests\""
        } else if has_cut && self.fault != FaultKind::Partition {
            "cut is only a key of a partition"
        } else if has_cut && (self.shape.is_some() || self.target.is_some() || !self.hosts.is_empty()) {
            "cut names all links of the partition: remove shape, target and hosts"
        } else if self.cut().is_some_and(|links| links.is_empty()) {
            "cut needs at least one link, such as \"n1<>n2\""
        } else {
            return Ok(());
        })
    }
}

impl Serialize for ScheduledFault {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        ScheduledFault::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for ScheduledFault {
    fn deserialize<D: Deserializer<'de>>(table: D) -> Result<ScheduledFault, D::Error> {
        let mut entry = ScheduledFault::deserialize(table)?;
        entry.step = entry
            .step
            .map(|step| step.trim().to_string())
            .filter(|step| !step.is_empty());
        entry.check_keys().map_err(de::Error::custom)?;
        Ok(entry)
    }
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
        assert_eq!(earlier.failing_requests().unwrap(), fault.failing_requests().unwrap());
        assert_eq!((earlier.fault.name(), fault.fault.name()), ("connection", "requests"));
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
    fn a_fault_of_a_write_has_no_keys() {
        for kind in ["late-write", "lost-answer"] {
            let json = format!(r#"{{"at":"1s","lasting":"2s","fault":"{kind}"}}"#);
            let fault: ScheduledFault = serde_json::from_str(&json).unwrap();
            assert_eq!(serde_json::to_string(&fault).unwrap(), json);
            for table in [r#"{"port":80}"#, r#"{"write":"late-write"}"#] {
                let json = json.replace('}', &format!(r#","connection":{table}}}"#));
                assert!(serde_json::from_str::<ScheduledFault>(&json).is_err(), "{json}");
            }
        }
    }

    #[test]
    fn a_fault_of_a_step_has_its_name() {
        let parse = |keys| serde_json::from_str::<ScheduledFault>(&format!(r#"{{"at":"1s","lasting":"2s",{keys}}}"#));
        let keys = r#""fault":"request-is-late","step":"DEL lease","long":true"#;
        let fault = parse(keys).unwrap();
        assert!(serde_json::to_string(&fault).unwrap().contains(keys));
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
            assert_eq!(step.kind.name(), kind);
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
        ] {
            assert!(parse(keys).unwrap_err().contains(error), "{keys}");
        }
        let pause = r#"{"lasting":"2s","fault":"pause","cut":["n1>n2"]}"#;
        assert!(serde_json::from_str::<ScheduledFault>(pause).is_err());
    }
}
