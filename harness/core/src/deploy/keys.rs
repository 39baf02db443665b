//! Values of the plan keys for leaders of keys, and for jobs.
use super::selector::Scalar;
use serde::{Deserialize, Serialize};
use std::num::{NonZeroU16, NonZeroU32};

/// Value of `keys` in `[deploy]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(untagged, expecting = "expected a list of keys, or their number")]
#[non_exhaustive]
pub enum KeyList {
    /// The keys from 0 to this number minus 1.
    Count(NonZeroU32),
    /// These keys.
    Names(Vec<Scalar>),
}

impl KeyList {
    /// Returns the keys.
    pub fn names(&self) -> impl Iterator<Item = String> {
        let (count, names) = match self {
            KeyList::Count(count) => (count.get(), &[][..]),
            KeyList::Names(names) => (0, &names[..]),
        };
        (0..count)
            .map(|number| number.to_string())
            .chain(names.iter().map(Scalar::to_string))
    }
}

/// Splits a status page into one entry for each key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default, expecting = "a table with each, label or column")]
#[non_exhaustive]
pub struct KeySelector {
    /// JSON pointer of a list or an object with one entry for each key. `*` stands for each entry of an outer one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub each: Option<String>,
    /// JSON pointer of the key in an entry (default: the name of the entry, or else the entry itself).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pointer: Option<String>,
    /// Label of the Prometheus series whose value is the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Number of the field that has the key in each line of a text, counted from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub column: Option<NonZeroU16>,
}

/// Meaning of a field in the rows of `[deploy.effects]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Column {
    /// Host that wrote the row.
    Writer,
    /// Fencing token.
    Token,
    /// Key whose leader may write the row.
    Key,
    /// Name of a job, which must have only one row.
    Job,
}
