//! Requests the status page of an observed program, over HTTP or HTTPS.
//!
//! Each request has its own connection, because an idle one would block a server with one thread.
use crate::connection::Failure;
use crate::http_client::HttpClient;
use std::time::Duration;
use url::Url;

/// A request for a status page.
#[derive(Clone, Copy, Default)]
pub struct PageRequest<'a> {
    /// Address of the page. A user and a password in it are sent if the request has no token.
    pub url: &'a str,
    /// JSON body, with which the request is a POST.
    pub post: Option<&'a str>,
    /// Bearer token.
    pub token: Option<&'a str>,
    /// File of the authority that must have signed the certificate. Without it, any certificate is accepted.
    pub authority: Option<&'a str>,
}

impl PageRequest<'_> {
    /// Returns `true` if the request stays on this host.
    pub fn is_loopback(&self) -> bool {
        Url::parse(self.url).is_ok_and(|url| matches!(url.host_str(), Some("127.0.0.1" | "[::1]" | "localhost")))
    }

    /// Returns the status and the body of the response, which must be complete within `timeout`.
    pub async fn send(&self, timeout: Duration, max_bytes: usize) -> Result<(u16, String), String> {
        let response = tokio::time::timeout(timeout, self.exchange(max_bytes)).await;
        let response = response.unwrap_or_else(|_| Err(Failure::Unknown("operation timed out".into())));
        response.map_err(|error| format!("no answer from {}: {error}", self.url))
    }

    async fn exchange(&self, max_bytes: usize) -> Result<(u16, String), Failure> {
        let mut client = HttpClient::default();
        client.token = self.token.map(str::to_string);
        client.authority = self.authority.map(str::to_string);
        let response = client
            .send(self.post.map_or("GET", |_| "POST"), self.url, self.post)
            .await?;
        let status = response.status;
        let body = response.bytes_up_to(max_bytes).await?;
        Ok((status, String::from_utf8_lossy(&body).into_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader, Write};

    /// Returns the response to a request for `rest`, and the head of the request.
    async fn exchange(account: &str, rest: &str, token: Option<&str>) -> ((u16, String), Vec<String>) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = &format!("http://{account}{}{rest}", listener.local_addr().unwrap());
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            stream
                .write_all(b"HTTP/1.0 307 Moved\r\nlocation: /leader\r\n\r\nfollower")
                .unwrap();
            head
        });
        let request = PageRequest {
            url,
            token,
            ..PageRequest::default()
        };
        let response = request.send(Duration::from_secs(60), 100).await.unwrap();
        (response, server.join().unwrap())
    }

    #[tokio::test]
    async fn a_token_or_an_account_is_sent_and_no_redirection_is_followed() {
        let (response, head) = exchange("", "/a b?c=d", Some("a.b\n")).await;
        assert_eq!(
            (response, &*head[0]),
            ((307, "follower".into()), "GET /a%20b?c=d HTTP/1.1")
        );
        assert!(head.contains(&"authorization: Bearer a.b".into()), "{head:?}");
        let (_, head) = exchange("me:%40@", "", None).await;
        assert!(head.contains(&"authorization: Basic bWU6QA==".into()), "{head:?}");
    }

    #[test]
    fn only_the_own_host_is_loopback() {
        let is_loopback = |url| {
            PageRequest {
                url,
                ..PageRequest::default()
            }
            .is_loopback()
        };
        assert!(is_loopback("https://127.0.0.1:8443/metrics") && is_loopback("https://[::1]/"));
        assert!(!is_loopback("https://127.0.0.1@example.test/") && !is_loopback("https://localhost.example.test/"));
    }
}
