//! The file `client.toml` describes a candidate program that uses a third-party library. `docs/reference/systems.md`
//! describes its keys.
use serde::Deserialize;
use splitbrain_core::Guarantee;
use splitbrain_core::definition::{DeclaredOption, DeclaredPromise};
use std::collections::BTreeMap;

/// Content of `client.toml`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Definition {
    pub description: String,
    /// Name of the library in its package registry.
    pub library: String,
    /// Version of the library.
    pub version: String,
    /// Other versions of the library that the command `fetch` can build. Only `fetch` reads this key.
    #[serde(default, rename = "other-versions")]
    _other_versions: Vec<String>,
    /// Default value of `--servers`. The value is empty for a Raft library, whose members need no servers.
    #[serde(default)]
    pub servers: String,
    /// Text that describes which value the library uses as its epoch and fencing token. `None` if the election has
    /// neither an epoch nor a token.
    pub token: Option<String>,
    /// Text that describes when a candidate considers itself the leader.
    pub belief: String,
    /// TTL of the lease or session, as an expression such as `2 * ttl`.
    pub failure_timeout: String,
    /// Whether the members of a Raft library support the operation `reconfigure`.
    #[serde(default)]
    pub membership_changes: bool,
    pub build: Build,
    #[serde(default)]
    pub options: BTreeMap<String, DeclaredOption>,
    pub promises: BTreeMap<Guarantee, DeclaredPromise>,
}

/// Section `[build]`. The keys other than `builder` are read only by the command `fetch`.
#[derive(Debug, Deserialize)]
pub(super) struct Build {
    pub builder: Builder,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Builder {
    Go,
    Cargo,
    Maven,
    Pypi,
}
