//! The handshake and the text queries of the MySQL protocol.
//!
//! The drivers for Rust offer TLS only through a second TLS library, so this module speaks the protocol itself. It
//! supports the authentication methods `mysql_native_password` and `caching_sha2_password`.
use crate::connection::Failure;
use crate::sql::{Row, Sql, SqlError};
use crate::transport::{self, Ends, Stream};
use crate::url::{Host, Tls, Url};
use openssl::rsa::{Padding, Rsa};
use openssl::sha::{sha1, sha256};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};

const NO_SUCH_DATABASE: u16 = 1049;
const NO_SUCH_TABLE: u16 = 1146;
/// Errors that arise before a statement is executed: a Galera node outside the primary component (1047), a missing
/// privilege (1142), database or table, and a read-only server or transaction (1290, 1792, 1836). A deadlock (1213) is
/// not among them, because Galera also reports it for a commit whose fate it does not know.
const NOT_DONE: [u16; 7] = [1047, 1142, NO_SUCH_DATABASE, NO_SUCH_TABLE, 1290, 1792, 1836];

/// `LONG_PASSWORD`, `CONNECT_WITH_DB`, `PROTOCOL_41`, `TRANSACTIONS`, `SECURE_CONNECTION` and `PLUGIN_AUTH`.
const CAPABILITIES: u32 = 0x1 | 0x8 | 0x200 | 0x2000 | 0x8000 | 0x8_0000;
const CAPABILITY_TLS: u32 = 0x800;
const MAX_PACKET: u32 = 1 << 24;
const UTF8: u8 = 45;
const QUERY: u8 = 3;
const NATIVE: &[u8] = b"mysql_native_password";
const SHA2: &[u8] = b"caching_sha2_password";
/// Time for which a login continues that nobody waits for. It outlasts a pause of the server.
const LOGIN_PATIENCE: Duration = Duration::from_secs(600);

pub(crate) struct Session {
    stream: BufReader<Stream>,
    sequence: u8,
    pub ends: Ends,
}

fn malformed() -> Failure {
    Failure::Unknown("the server does not speak the MySQL protocol".into())
}

/// Splits bytes at their first zero.
fn terminated(bytes: &[u8]) -> (&[u8], &[u8]) {
    let end = bytes.iter().position(|byte| *byte == 0);
    end.map_or((bytes, &[]), |end| (&bytes[..end], &bytes[end + 1..]))
}

fn xor(bytes: &[u8], key: &[u8]) -> Vec<u8> {
    bytes.iter().zip(key.iter().cycle()).map(|(a, b)| a ^ b).collect()
}

/// Returns the proof of `password` for the server's `nonce`.
fn scramble(method: &[u8], password: &[u8], nonce: &[u8]) -> Result<Vec<u8>, Failure> {
    match method {
        NATIVE | SHA2 if password.is_empty() => Ok(Vec::new()),
        NATIVE => Ok(xor(&sha1(password), &sha1(&[nonce, &sha1(&sha1(password))].concat()))),
        SHA2 => Ok(xor(
            &sha256(password),
            &sha256(&[&sha256(&sha256(password)), nonce].concat()),
        )),
        _ => Err(Failure::NotDone(format!(
            "the account needs the method {}: use mysql_native_password or caching_sha2_password",
            String::from_utf8_lossy(method)
        ))),
    }
}

/// Returns whether the server offers TLS, its nonce, and its default method of authentication.
fn parse_greeting(packet: &[u8]) -> Option<(bool, Vec<u8>, &[u8])> {
    let fields = terminated(packet.strip_prefix(&[10])?).1;
    let capabilities = u16::from_le_bytes(fields.get(13..15)?.try_into().ok()?);
    let nonce = [fields.get(4..12)?, fields.get(31..43)?].concat();
    Some((
        u32::from(capabilities) & CAPABILITY_TLS != 0,
        nonce,
        terminated(fields.get(44..)?).0,
    ))
}

/// Parses the first column of a row. The numbers and names that the clients select are shorter than 251 bytes.
fn parse_row(packet: &[u8]) -> Option<Row> {
    match packet.split_first()? {
        (0xfb, _) => Some(vec![None]),
        (length @ ..0xfb, rest) => Some(vec![Some(
            String::from_utf8_lossy(rest.get(..usize::from(*length))?).into(),
        )]),
        _ => None,
    }
}

impl Session {
    /// A server blocks a host after 100 handshakes in a row that were not completed (`max_connect_errors`), until an
    /// administrator acts. The login therefore goes on after the caller's timeout.
    pub async fn open(url: &Url, attempt: usize) -> Result<Session, Failure> {
        let (stream, ends) = transport::connect(url.host(attempt)).await?;
        let url = url.clone();
        let login = async move { Session::log_in(stream, ends, url.host(attempt), &url).await };
        match tokio::spawn(tokio::time::timeout(LOGIN_PATIENCE, login)).await {
            Ok(Ok(result)) => result.map_err(|error| error.failure),
            _ => Err(Failure::NotDone("the login has not ended".into())),
        }
    }

    async fn log_in(stream: Stream, ends: Ends, host: &Host, url: &Url) -> Result<Session, SqlError> {
        let mut session = Session {
            stream: BufReader::new(stream),
            sequence: 0,
            ends,
        };
        let greeting = session.receive().await?;
        let (offers_tls, nonce, method) = parse_greeting(&greeting).ok_or_else(malformed)?;
        if url.tls == Tls::Required && !offers_tls {
            return Err(Failure::NotDone(format!("{} does not accept TLS", host.name)).into());
        }
        let has_tls = offers_tls && url.tls != Tls::Off;
        let capabilities = CAPABILITIES | if has_tls { CAPABILITY_TLS } else { 0 };
        let head = [
            &capabilities.to_le_bytes()[..],
            &MAX_PACKET.to_le_bytes(),
            &[UTF8],
            &[0; 23],
        ]
        .concat();
        if has_tls {
            session.send(&head).await?;
            session.stream = BufReader::new(crate::tls::start(session.stream.into_inner(), host, url.trust()).await?);
        }
        let password = url.password.as_deref().unwrap_or_default().as_bytes();
        let method = if method == SHA2 { SHA2 } else { NATIVE };
        let (user, proof) = (
            url.user.as_deref().unwrap_or("root"),
            scramble(method, password, &nonce)?,
        );
        let account = [
            user.as_bytes(),
            &[0, proof.len() as u8],
            &proof,
            url.path.as_bytes(),
            &[0],
            method,
            &[0],
        ];
        session.send(&[head, account.concat()].concat()).await?;
        session.authenticate(password, nonce, has_tls).await?;
        Ok(session)
    }

    async fn authenticate(&mut self, password: &[u8], mut nonce: Vec<u8>, has_tls: bool) -> Result<(), SqlError> {
        let plain = [password, &[0]].concat();
        loop {
            let reply = match &self.receive().await?[..] {
                [0, ..] => return Ok(()),
                [0xfe, request @ ..] => {
                    let (method, rest) = terminated(request);
                    nonce = rest.get(..20).unwrap_or(rest).to_vec();
                    scramble(method, password, &nonce)?
                }
                // The server has the password in its cache, or else asks for it. Without TLS, RSA protects it.
                [1, 3] => continue,
                [1, 4] if has_tls => plain.clone(),
                [1, 4] => vec![2],
                [1, key @ ..] => {
                    let key = Rsa::public_key_from_pem(key).map_err(|_| malformed())?;
                    let mut sealed = vec![0; key.size() as usize];
                    (key.public_encrypt(&xor(&plain, &nonce), &mut sealed, Padding::PKCS1_OAEP))
                        .map_err(|_| malformed())?;
                    sealed
                }
                _ => return Err(malformed().into()),
            };
            self.send(&reply).await?;
        }
    }

    async fn send(&mut self, payload: &[u8]) -> Result<(), SqlError> {
        let header = (payload.len() as u32 | u32::from(self.sequence) << 24).to_le_bytes();
        self.sequence = self.sequence.wrapping_add(1);
        Ok(self.stream.write_all(&[&header, payload].concat()).await?)
    }

    /// Returns the next packet, or the error that it contains.
    async fn receive(&mut self) -> Result<Vec<u8>, SqlError> {
        let header = self.stream.read_u32_le().await?;
        let mut packet = vec![0; (header % MAX_PACKET) as usize];
        self.stream.read_exact(&mut packet).await?;
        let is_next = (header >> 24) as u8 == self.sequence;
        self.sequence = self.sequence.wrapping_add(1);
        let [0xff, low, high, text @ ..] = &packet[..] else {
            return if is_next { Ok(packet) } else { Err(malformed().into()) };
        };
        let code = u16::from_le_bytes([*low, *high]);
        // The mark `#` precedes the five characters of an SQLSTATE.
        let text = String::from_utf8_lossy(text.strip_prefix(b"#").and_then(|text| text.get(5..)).unwrap_or(text));
        Err(SqlError {
            failure: Failure::of_reply(is_next && NOT_DONE.contains(&code), format!("{code} {text}")),
            lacks_table: is_next && [NO_SUCH_DATABASE, NO_SUCH_TABLE].contains(&code),
        })
    }

    /// Returns the next packet of a list, or `None` at its end.
    async fn receive_item(&mut self) -> Result<Option<Vec<u8>>, SqlError> {
        Ok(Some(self.receive().await?).filter(|packet| packet.first() != Some(&0xfe) || packet.len() >= 9))
    }
}

impl Sql for Session {
    const UPSERT: &str = "ON DUPLICATE KEY UPDATE value =";

    async fn run(&mut self, sql: &str) -> Result<Vec<Row>, SqlError> {
        self.sequence = 0;
        self.send(&[&[QUERY], sql.as_bytes()].concat()).await?;
        let mut rows = Vec::new();
        if self.receive().await?.first() != Some(&0) {
            // The descriptions of the columns come first.
            while self.receive_item().await?.is_some() {}
            while let Some(packet) = self.receive_item().await? {
                rows.push(parse_row(&packet).ok_or_else(malformed)?);
            }
        }
        Ok(rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn answered_with(response: &[u8]) -> Result<Vec<Row>, Failure> {
        let stream: Stream = Box::new(tokio::io::join(
            std::io::Cursor::new(response.to_vec()),
            tokio::io::sink(),
        ));
        let ends = ([127, 0, 0, 1].into(), [127, 0, 0, 1].into());
        let mut session = Session {
            stream: BufReader::new(stream),
            sequence: 0,
            ends,
        };
        session.run("SELECT").await.map_err(|error| error.failure)
    }

    #[tokio::test]
    async fn only_listed_errors_prove_that_a_query_had_no_effect() {
        for (code, is_certain) in [
            (1290u16, true),
            (1047, true),
            (1213, false),
            (1180, false),
            (1317, false),
        ] {
            let response = [&b"\x0a\0\0\x01\xff"[..], &code.to_le_bytes(), b"#HY000x"].concat();
            assert_eq!(
                answered_with(&response).await,
                Err(Failure::of_reply(is_certain, format!("{code} x")))
            );
        }
    }

    #[tokio::test]
    async fn a_query_succeeds_only_with_a_complete_response() {
        let response =
            b"\x01\0\0\x01\x01\x01\0\0\x02c\x05\0\0\x03\xfe\0\0\0\0\x03\0\0\x04\x0242\x05\0\0\x05\xfe\0\0\0\0";
        assert_eq!(answered_with(response).await, Ok(vec![vec![Some("42".to_string())]]));
        for length in 0..response.len() {
            assert!(
                matches!(answered_with(&response[..length]).await, Err(Failure::Unknown(_))),
                "{length}"
            );
        }
    }
}
