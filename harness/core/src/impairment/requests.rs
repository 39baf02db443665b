//! The requests that a fault lets fail.
use crate::Name;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Error that a request gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Answer {
    #[allow(missing_docs)]
    #[serde(rename = "429")]
    TooManyRequests,
    #[allow(missing_docs)]
    #[serde(rename = "500")]
    InternalError,
    #[allow(missing_docs)]
    #[serde(rename = "503")]
    Unavailable,
    #[allow(missing_docs)]
    ReadOnly,
}

impl Answer {
    /// Returns the status and its reason phrase, or `None` if this is no answer of HTTP.
    pub fn http_status(self) -> Option<(u16, &'static str)> {
        match self {
            Answer::TooManyRequests => Some((429, "Too Many Requests")),
            Answer::InternalError => Some((500, "Internal Server Error")),
            Answer::Unavailable => Some((503, "Service Unavailable")),
            Answer::ReadOnly => None,
        }
    }
}

/// Selects requests that a host sends, and says how they fail.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailingRequests {
    /// Error that the requests get.
    pub answer: Answer,
    /// Host of the service. `None` stands for each host of the run.
    pub peer: Option<Name>,
    /// Port of the service. `None` stands for each port.
    pub port: Option<u16>,
    /// HTTP methods, separated by commas.
    pub method: Option<String>,
    /// Pattern for the path of an HTTP request.
    pub path: Option<String>,
    /// Whether TLS connections are opened with a certificate of the fault.
    pub tls: bool,
}

/// Formats the selection and the error, for example `PUT requests for /v1/* to s1 get the status 503`.
impl fmt::Display for FailingRequests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let status = self.answer.http_status();
        match status {
            Some(_) => write!(f, "{} requests", self.method.as_deref().unwrap_or("HTTP"))?,
            None => f.write_str("writes")?,
        }
        self.path.iter().try_for_each(|path| write!(f, " for {path}"))?;
        self.peer.map_or(Ok(()), |peer| write!(f, " to {peer}"))?;
        self.port.map_or(Ok(()), |port| write!(f, " on port {port}"))?;
        match status {
            Some((status, _)) => write!(f, " get the status {status}"),
            None => f.write_str(" are refused as read-only"),
        }
    }
}
