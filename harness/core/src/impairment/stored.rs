//! The spelling of impairments in histories, which have all faults of requests and locks under the key `connection`.
use super::Impairment;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::{Value, json};

impl Serialize for Impairment {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let table = match self {
            Impairment::Revoke => json!({}),
            Impairment::Write(fault) => json!({"write": fault}),
            Impairment::Step(fault) => json!({"step": fault}),
            _ => return Impairment::serialize(self, serializer),
        };
        json!({"connection": table}).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Impairment {
    fn deserialize<D: Deserializer<'de>>(object: D) -> Result<Impairment, D::Error> {
        let stored = Value::deserialize(object)?;
        let table = &stored["connection"];
        // The table of a connection fault always has `mode` or `answer`.
        let impairment = if *table == json!({}) {
            Ok(Impairment::Revoke)
        } else if let Some(fault) = table.get("write") {
            serde_json::from_value(fault.clone()).map(Impairment::Write)
        } else if let Some(fault) = table.get("step") {
            serde_json::from_value(fault.clone()).map(Impairment::Step)
        } else {
            Impairment::deserialize(stored)
        };
        impairment.map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stored_spelling_keeps_its_kind_and_its_form() {
        let step = |disturbance| json!({"step": {"disturbance": disturbance, "step": "DEL lease"}});
        for (kind, table) in [
            ("connection", json!({"mode": "reset", "which": "oldest"})),
            ("connection", json!({"answer": "503"})),
            ("revoke", json!({})),
            ("late-write", json!({"write": "late-write"})),
            ("lost-answer", json!({"write": "lost-answer"})),
            ("crash-at-step", step("crash-at-step")),
            ("request-is-late", step("request-is-late")),
            ("answer-is-late", step("answer-is-late")),
            ("step-is-unanswered", step("step-is-unanswered")),
        ] {
            let stored = json!({"connection": table});
            let impairment: Impairment = serde_json::from_value(stored.clone()).unwrap();
            assert_eq!((impairment.kind().name(), json!(impairment)), (kind, stored));
        }
    }
}
