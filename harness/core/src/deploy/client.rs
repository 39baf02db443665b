//! The table `[deploy.client]`.
use crate::time::{self, Nanos};
use serde::{Deserialize, Serialize};
use std::num::NonZeroU16;

/// Table `[deploy.client]`: how clients reach the tested database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Client {
    /// [Address](shapes.md#clients) of the database.
    pub url: String,
    /// Hosts or compose services beside which clients run, separated by commas. Default: [from
    /// the plan](shapes.md#clients).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on: Option<String>,
    /// Number of further hosts `client1`, `client2`, ... that run only clients, up to 20; not with your own containers,
    /// pods or `units`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hosts: Option<NonZeroU16>,
    /// Writing connections from each host to each address, up to 64; each one writes at the top-level `rate`. Default:
    /// `1`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections: Option<NonZeroU16>,
    /// Time limit for a connection attempt, and for an operation; each client adds up to a quarter. Default: `"2s"`.
    #[serde(default, with = "time::optional_text", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub timeout: Option<Nanos>,
    /// Longest time without an acknowledged write (RTO); a longer one violates `outage` if clients kept trying.
    #[serde(default, with = "time::optional_text", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub max_outage: Option<Nanos>,
    /// Longest span of acknowledged writes that one fault may lose (RPO); such a loss is only a hazard.
    #[serde(default, with = "time::optional_text", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub max_loss: Option<Nanos>,
    /// With `{name}` or `{ip}`: whether the faults wait until each server has accepted a client that runs beside it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub await_servers: Option<bool>,
    /// Whether the run skips the removal of its data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep: Option<bool>,
    /// [HTTP](shapes.md#clients): request that stores `{value}`; optional in the workload `register`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub write: Option<String>,
    /// HTTP: request that returns all stored numbers; required with `write`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read: Option<String>,
    /// HTTP: request that sets the register to `{value}`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub set: Option<String>,
    /// HTTP: request that returns the register; a success without a number has found an empty register.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub get: Option<String>,
    /// HTTP: request that removes the data of the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remove: Option<String>,
    /// HTTP: regular expression whose group captures each number of a response. Default: the body consists of numbers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub values: Option<String>,
    /// HTTP: whether the numbers of a response are encoded in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base64: Option<bool>,
    /// HTTP: regular expression for `STATUS BODY` of a write that certainly had no effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rejected: Option<String>,
    /// HTTP: regular expression that `STATUS BODY` of a successful write must also match.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acknowledged: Option<String>,
}

impl Client {
    /// Variable in the table `env` of the judged program that holds the password of `url`.
    pub const PASSWORD_VARIABLE: &str = "SPLITBRAIN_CLIENT_PASSWORD";

    /// Returns `true` if the clients talk to each server, and `false` if they use the address of applications.
    pub fn is_direct(&self) -> bool {
        self.url.contains("{name}") || self.url.contains("{ip}")
    }

    /// Returns the time after which a client gives up on an operation.
    pub fn operation_timeout(&self) -> Nanos {
        self.timeout.unwrap_or(Nanos::secs(2))
    }
}
