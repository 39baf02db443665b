//! The added keys of the table `[ssh]`.
use serde::{Deserialize, Serialize};

/// Keys of the table `[ssh]` that are no fields of [`Ssh`](crate::environment::Ssh).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct SshKeys {
    /// The key `inventory`.
    pub inventory: Option<String>,
}
