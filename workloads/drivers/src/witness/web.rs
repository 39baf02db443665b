//! Requests to the lock servers that have an API with HTTP and JSON.
use super::refused;
use crate::HttpClient;
use crate::connection::Failure;
use crate::http_client::Response;
use base64::prelude::{BASE64_STANDARD, Engine};
use percent_encoding::percent_decode_str;
use serde_json::Value;

/// Size limit of a reply.
pub(super) const MAX_BYTES: usize = 4 << 20;
pub(super) const NEEDS_ACCOUNT: &str = "set an account with the key url in [deploy.witness]";

pub(super) struct Api {
    /// The address has no account, so no error contains one.
    origin: String,
    client: HttpClient,
}

/// Returns the user and the password of `url`.
pub(super) fn account(url: &url::Url) -> Option<(String, String)> {
    let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    Some((decoded(url.username()), decoded(url.password()?)))
}

pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Decodes a field in base64.
pub(super) fn decoded(value: &Value) -> String {
    String::from_utf8_lossy(&BASE64_STANDARD.decode(text(value)).unwrap_or_default()).into_owned()
}

impl Api {
    /// The password of `url` is the bearer token.
    pub fn new(url: &str) -> Result<Api, Failure> {
        let url = url::Url::parse(url).map_err(refused)?;
        let origin = url.origin().ascii_serialization();
        let mut client = HttpClient::default();
        client.token = account(&url).map(|(_, password)| password);
        Ok(Api { origin, client })
    }

    /// Sends a GET. Returns `null` for an empty answer with the status 404.
    pub async fn ask(&self, path: &str) -> Result<Value, Failure> {
        self.send("GET", path, None).await
    }

    /// Like [`Api::ask`], but waits only for the head of the response.
    pub async fn open(&self, path: &str) -> Option<Response> {
        let url = format!("{}{path}", self.origin);
        self.client.send("GET", &url, None).await.ok()
    }

    pub async fn send(&self, method: &str, path: &str, body: Option<Value>) -> Result<Value, Failure> {
        let url = format!("{}{path}", self.origin);
        let body = body.map(|body| body.to_string());
        let response = self.client.send(method, &url, body.as_deref()).await?;
        match (response.status, response.bytes_up_to(MAX_BYTES).await?) {
            (200..300, page) => serde_json::from_slice(&page).map_err(|_| refused(format!("{url} returns no JSON"))),
            (404, page) if page.is_empty() => Ok(Value::Null),
            (status @ (400 | 401 | 403), _) => Err(refused(format!("{url} has the status {status}: {NEEDS_ACCOUNT}"))),
            (status, _) => Err(refused(format!("{url} has the status {status}"))),
        }
    }
}
