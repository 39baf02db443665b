//! The settings with which a driver connects without TLS, so that the tap can read its requests.

/// Returns the remedy for an encrypted connection to `peer`. TLS hides the protocol, so the port has to tell it.
pub(super) fn remedy(peer: &str) -> &'static str {
    match peer.rsplit_once(':').and_then(|(_, port)| port.parse().ok()) {
        Some(5432 | 5433 | 6432) => "for the test, set sslmode=disable in the URL of the driver",
        Some(3306 | 3307 | 6033) => {
            "for the test, set ssl_disabled=True in Python, sslMode=DISABLED in MySQL's JDBC driver, sslMode=disable \
             in MariaDB's, tls=false in Go, or ssl: false in Node"
        }
        Some(6379 | 6380 | 26379) => "for the test, use redis:// instead of rediss://",
        Some(27017..=27019) => "for the test, set tls=false in the URL of the driver",
        Some(2379) => "for the test, use http:// instead of https://",
        Some(443 | 8443) => "for the test, add the name of the service to outside, or use http://",
        _ => "`splitbrain man writes` lists the switch of each driver",
    }
}
