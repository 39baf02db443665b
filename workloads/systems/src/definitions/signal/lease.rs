//! Reads a Kubernetes Lease (`coordination.k8s.io/v1`).
use super::entries::entries;
use super::page::Page;
use regex::Regex;
use serde_json::Value;
use splitbrain_core::deploy::KeySelector;

/// The fields of a Lease that identify its holder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseRecord {
    /// Value of `holderIdentity`. It is empty after the holder has released the Lease.
    pub holder: String,
    /// Value of `acquireTime`. It changes when another replica takes the Lease.
    pub acquired: String,
    /// Value of `renewTime`.
    pub renewed: String,
}

impl LeaseRecord {
    /// Parses the JSON of a Lease. Returns `None` if the text is no Lease.
    pub fn parse(json: &str) -> Option<LeaseRecord> {
        let lease: Value = serde_json::from_str(json).ok()?;
        (lease["kind"] == "Lease").then(|| LeaseRecord::of_value(&lease))
    }

    /// Parses an item of a list of Leases, which does not name its kind.
    pub(crate) fn of_item(json: &str) -> Option<LeaseRecord> {
        Some(LeaseRecord::of_value(&serde_json::from_str(json).ok()?))
    }

    fn of_value(lease: &Value) -> LeaseRecord {
        let field = |name: &str| lease["spec"][name].as_str().unwrap_or_default().to_string();
        LeaseRecord {
            holder: field("holderIdentity"),
            acquired: field("acquireTime"),
            renewed: field("renewTime"),
        }
    }
}

/// Several Leases of one namespace, such as `default/shard-*` or `default/a,b`. The name of each is a key.
pub(crate) struct LeaseSet(Regex);

impl LeaseSet {
    /// Returns `None` if `text` names one Lease.
    pub fn parse(text: &str) -> Result<Option<LeaseSet>, String> {
        let names = text.replace(' ', "");
        if split_lease_name(&names.replace([',', '*'], "x")).is_err() || names.split('/').next().is_some_and(is_set) {
            return split_lease_name(text).map(|_| None);
        }
        let names = names.split_once('/').map_or("", |(_, names)| names);
        let pattern = format!("^({})$", names.replace('.', r"\.").replace('*', ".*").replace(',', "|"));
        let set = is_set(names).then(|| Regex::new(&pattern).map(LeaseSet).map_err(|error| error.to_string()));
        set.transpose()
    }

    /// Returns the entry of each selected Lease in a list.
    pub fn entries(&self, list: &Page) -> Result<Vec<(String, Page)>, String> {
        // kubectl prints nothing for an empty list.
        if list.is_success && list.body.trim().is_empty() {
            return Ok(Vec::new());
        }
        let mut items = KeySelector::default();
        items.each = Some("/items".into());
        items.pointer = Some("/metadata/name".into());
        let mut leases = entries(&items, list)?;
        leases.retain(|(name, _)| self.0.is_match(name));
        Ok(leases)
    }
}

fn is_set(names: &str) -> bool {
    names.contains([',', '*'])
}

/// Splits `NAMESPACE/NAME`.
///
/// # Errors
/// Returns an error unless both parts are names of Kubernetes objects.
pub fn split_lease_name(text: &str) -> Result<(&str, &str), String> {
    let is_name = |name: &str| {
        name.starts_with(|c: char| c.is_ascii_alphanumeric())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c))
    };
    let parts = text.split_once('/');
    parts
        .filter(|(namespace, name)| is_name(namespace) && is_name(name))
        .ok_or_else(|| format!("invalid lease '{text}': expected NAMESPACE/NAME, such as default/my-operator"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_selects_whole_names() {
        let items =
            ["shard-1", "a.b", "axb", "my-shard-2"].map(|name| format!(r#"{{"metadata":{{"name":"{name}"}}}}"#));
        let list = Page {
            is_success: true,
            body: format!(r#"{{"items":[{}]}}"#, items.join(",")),
            ..Page::default()
        };
        let entries = LeaseSet::parse("ns/shard-*, a.b")
            .unwrap()
            .unwrap()
            .entries(&list)
            .unwrap();
        assert_eq!(
            entries.iter().map(|(name, _)| name).collect::<Vec<_>>(),
            ["shard-1", "a.b"]
        );
        assert!(LeaseSet::parse("ns/one").unwrap().is_none());
        assert!(LeaseSet::parse("*/one").is_err() && LeaseSet::parse("a/b,c/d").is_err());
    }
}
