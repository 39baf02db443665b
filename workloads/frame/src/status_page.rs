//! Reads the status of a server as JSON over HTTP.
//!
//! If the client cannot connect, the outcome is `fail`, because the request was never sent. After any other error, the
//! outcome is `info` (unknown), because the server may have read the request. Examples of such errors are a timeout, a
//! closed connection, an HTTP error status and an unexpected response body.
//!
//! The tests for this error handling are in `nats_tests.rs`.
use anyhow::{Context, Result};
use serde::de::DeserializeOwned;
use splitbrain_core::Outcome;
use std::net::SocketAddr;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(1);

/// HTTP client for the status URL of one server.
pub struct StatusPage {
    http: reqwest::Client,
    url: String,
}

impl StatusPage {
    /// Creates a client. `path` starts with a slash.
    pub fn new(server: SocketAddr, path: &str) -> Result<StatusPage> {
        let http = reqwest::Client::builder().no_proxy().timeout(TIMEOUT).build();
        Ok(StatusPage {
            http: http.context("failed to create an HTTP client")?,
            url: format!("http://{server}{path}"),
        })
    }

    /// Returns whether the server answers with a successful status code.
    pub async fn responds_with_success(&self) -> Result<bool, Outcome> {
        let reply = self.http.get(&self.url).send().await;
        reply.map(|reply| reply.status().is_success()).map_err(outcome)
    }

    /// Requests and parses the page.
    pub async fn read<T: DeserializeOwned>(&self) -> Result<T, Outcome> {
        let reply = async { self.http.get(&self.url).send().await?.error_for_status()?.bytes().await };
        let reply = reply.await.map_err(outcome)?;
        serde_json::from_slice(&reply).map_err(|error| Outcome::Info(format!("invalid status page: {error}")))
    }
}

/// Converts the error of an HTTP request to the outcome `fail` or `info`.
fn outcome(error: reqwest::Error) -> Outcome {
    match error.is_connect() {
        true => Outcome::Fail(format!("failed to connect to the status page: {error}")),
        false => Outcome::Info(format!("no reply from the status page: {error}")),
    }
}
