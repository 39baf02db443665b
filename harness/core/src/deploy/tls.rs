//! The table `[deploy.tls]`.
use super::Deploy;
use crate::is_default;
use serde::{Deserialize, Serialize};

/// What a run does about connections with TLS.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Tls {
    /// Whether [some built-in servers](deploy.md#tls) also accept TLS, with certificates of the run.
    #[serde(skip_serializing_if = "is_default")]
    pub servers: bool,
    /// Files or folders with further private keys in the format PEM, relative to the plan file.
    #[serde(skip_serializing_if = "is_default")]
    pub keys: Vec<String>,
    /// Connections that may stay unread, as `HOST` or `HOST:PORT` of their server.
    #[serde(skip_serializing_if = "is_default")]
    pub unread: Vec<String>,
}

impl Tls {
    /// The certificate of the run's authority, in the working directory of a built-in server.
    pub const AUTHORITY_FILE: &str = ".splitbrain-tls/ca.crt";
    /// The key of such a server, followed by its certificate.
    pub const SERVER_FILE: &str = ".splitbrain-tls/server.pem";
    /// Variable in which the helpers of a run get the keys of clients, each followed by its certificates.
    pub const IDENTITIES_VARIABLE: &str = "SPLITBRAIN_IDENTITIES";

    /// Returns `true` if the key `unread` has `peer`, which is a host with a port.
    pub fn leaves_unread(&self, peer: &str) -> bool {
        let host = peer.rsplit_once(':').map_or(peer, |(host, _)| host);
        self.unread.iter().any(|entry| entry == peer || entry == host)
    }
}

impl Deploy {
    /// Returns `true` if the built-in servers get certificates. Those of Kubernetes accept only TLS.
    pub fn certifies_servers(&self) -> bool {
        self.tls.servers || (self.first_server("kubernetes").is_some() && self.judged_signal().is_some())
    }
}
