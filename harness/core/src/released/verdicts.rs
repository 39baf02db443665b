//! An anomaly has no carrier. The name of its checker says whether it breaks an added guarantee.
use crate::Verdict;
use crate::model::OwnGuarantee;
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser};

impl Serialize for Verdict {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let own = |anomaly| OwnGuarantee::of(&self.checker, anomaly);
        if self
            .anomalies
            .iter()
            .all(|anomaly| own(anomaly) == anomaly.guarantee.into())
        {
            return Verdict::serialize(self, serializer);
        }
        let mut json = Verdict::serialize(self, serde_json::value::Serializer).map_err(ser::Error::custom)?;
        for (n, anomaly) in self.anomalies.iter().enumerate() {
            json["anomalies"][n]["guarantee"] = own(anomaly).name().into();
        }
        json.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Verdict {
    fn deserialize<D: Deserializer<'de>>(object: D) -> Result<Verdict, D::Error> {
        Verdict::deserialize(object)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Guarantee;
    use serde_json::json;

    #[test]
    fn an_added_guarantee_has_its_name_in_files_and_its_nearest_one_in_the_released_type() {
        for checker in ["outage", "recovery"] {
            let stored = json!({"checker": checker, "validity": "invalid", "summary": "", "total": 1, "figures": [],
                "anomalies": [{"severity": "violation", "guarantee": checker, "title": "", "story": [],
                    "evidence": [], "hosts": [], "from": 0, "to": 0}]});
            let verdict: Verdict = serde_json::from_value(stored.clone()).unwrap();
            assert_eq!(verdict.anomalies[0].guarantee, Guarantee::Recovery);
            assert_eq!(serde_json::to_value(&verdict).unwrap(), stored);
        }
    }
}
