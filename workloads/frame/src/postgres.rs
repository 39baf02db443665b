//! Observes a PostgreSQL server with streaming replication, and stores rows in it.
//!
//! A server leads while it is not in recovery, even if its failover manager has selected another primary. A single
//! query returns both the recovery state and the timeline ID, which serves as the epoch. The client never repeats or
//! cancels a query. It uses the [simple query protocol](https://www.postgresql.org/docs/15/protocol-flow.html).
//!
//! | error | outcome | reason |
//! |---|---|---|
//! | the client cannot connect, or the server is read-only | `fail` | the query was not executed |
//! | any other error, such as a timeout | `info` | the commit may just be waiting for a synchronous replica |
use crate::observed::ObserverSettings;
use crate::rows::RowStore;
use crate::status_observer::{Observation, PollError, StatusSource};
use splitbrain_core::{Epoch, Outcome, Role};
use std::cell::Cell;
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

const TIMEOUT: Duration = Duration::from_millis(1500);
/// Protocol version 3.0 and the settings of a session. Without `log_min_messages`, a replica logs every refused insert.
const STARTUP: &str = "\0\x03\0\0user\0postgres\0options\0-c log_min_messages=fatal\0";
/// Maximum size of the response to one query, in bytes.
const MAX_RESPONSE: u64 = 64 << 20;

type Connection = BufReader<TcpStream>;
/// Text of each column, or `None` for NULL.
type Row = Vec<Option<String>>;
type QueryResult = Result<Vec<Row>, QueryError>;

/// Query for three values: the server's start time, its timeline (on a primary), and its upstream server (on a
/// replica). The query ignores an upstream connection that is younger than 2 s. Such a connection may be temporary:
/// after a failover, a replica first reads the old timeline and then reconnects.
const STATUS: &str = "SELECT pg_postmaster_start_time(), \
    CASE WHEN NOT pg_is_in_recovery() THEN left(pg_walfile_name(pg_current_wal_lsn()), 8) END, \
    (SELECT sender_host FROM pg_stat_wal_receiver JOIN pg_stat_activity USING (pid) \
     WHERE status = 'streaming' AND now() - backend_start NOT BETWEEN '0 s' AND '2 s')";

/// Reads the role and the timeline of one server.
pub struct ReplicationStatus {
    settings: ObserverSettings,
    postgres: Postgres,
    /// Start time of PostgreSQL in the previous observation.
    started: Option<String>,
}

impl StatusSource for ReplicationStatus {
    fn new(settings: ObserverSettings) -> Self {
        ReplicationStatus {
            postgres: Postgres::new(&settings),
            settings,
            started: None,
        }
    }

    async fn poll(&mut self) -> Result<Observation, PollError> {
        let rows = self.postgres.query(STATUS).await.map_err(|error| match error {
            QueryError::Refused(why) => PollError::NotLeading(why),
            QueryError::Unknown(why) => PollError::Unknown(Outcome::Info(why)),
        })?;
        let column = |n: usize| rows.first()?.get(n)?.as_deref();
        let (role, timeline, leader) = match (column(1), column(2)) {
            (Some(timeline), _) => (
                Role::Leader,
                u64::from_str_radix(timeline, 16).ok(),
                Some(self.settings.host),
            ),
            (None, Some(sender)) => (
                Role::Follower,
                None,
                sender.parse().ok().and_then(|ip| self.settings.host_at_ip(ip)),
            ),
            (None, None) => return Err(PollError::NotLeading("the replica has no primary".into())),
        };
        let previous = std::mem::replace(&mut self.started, column(0).map(str::to_string));
        let epoch = timeline.map_or(Epoch::NONE, Epoch);
        Ok(Observation {
            role,
            epoch,
            leader,
            is_reign_uninterrupted: previous == self.started,
        })
    }
}

/// Reason why a query has no result.
#[derive(Debug)]
enum QueryError {
    /// The server does not run, or does not accept writes.
    Refused(String),
    /// The query may have been executed.
    Unknown(String),
}

impl From<QueryError> for Outcome {
    fn from(error: QueryError) -> Outcome {
        match error {
            QueryError::Refused(why) => Outcome::Fail(why),
            QueryError::Unknown(why) => Outcome::Info(why),
        }
    }
}

/// Client for the server on port 5432. The server must accept the user `postgres` without a password.
pub struct Postgres {
    ip: IpAddr,
    idle: Cell<Option<Connection>>,
}

impl Postgres {
    /// Executes `sql` as one transaction, and returns its rows.
    async fn query(&self, sql: &str) -> QueryResult {
        let query = async {
            let mut connection = match self.idle.take().filter(is_open) {
                Some(connection) => connection,
                None => (self.connect().await)
                    .ok_or(QueryError::Refused("PostgreSQL does not accept connections".into()))?,
            };
            let result = exchange(&mut connection, b"Q", sql).await;
            let result =
                result.map_err(|error| QueryError::Unknown(format!("no valid reply from PostgreSQL: {error}")))?;
            self.idle.set(Some(connection));
            result
        };
        let result = tokio::time::timeout(TIMEOUT, query).await;
        result.map_err(|_| QueryError::Unknown("no reply from PostgreSQL in time".into()))?
    }

    async fn connect(&self) -> Option<Connection> {
        let mut connection = BufReader::new(TcpStream::connect((self.ip, 5432)).await.ok()?);
        exchange(&mut connection, b"", STARTUP).await.ok()?.ok()?;
        Some(connection)
    }
}

/// Returns false if the server has closed the idle connection, or has sent a message such as a shutdown notice.
fn is_open(connection: &Connection) -> bool {
    let read = connection.get_ref().try_read(&mut [0]);
    connection.buffer().is_empty() && read.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
}

/// Sends a message of the type `kind`, and reads the response.
async fn exchange(connection: &mut Connection, kind: &[u8], text: &str) -> io::Result<QueryResult> {
    // The length includes its own 4 bytes and the final zero.
    let length = (text.len() as u32 + 5).to_be_bytes();
    connection
        .write_all(&[kind, &length, text.as_bytes(), &[0]].concat())
        .await?;
    read_response(&mut connection.take(MAX_RESPONSE)).await
}

/// Reads `DataRow` and `ErrorResponse` messages until `ReadyForQuery`, which the server sends after the commit.
async fn read_response(reader: &mut (dyn AsyncRead + Unpin)) -> io::Result<QueryResult> {
    let (mut rows, mut error) = (Vec::new(), None);
    loop {
        let (kind, length, mut body) = (reader.read_u8().await?, reader.read_u32().await?, Vec::new());
        reader
            .take(length.saturating_sub(4).into())
            .read_to_end(&mut body)
            .await?;
        match kind {
            _ if body.len() + 4 != length as usize => return Err(io::ErrorKind::UnexpectedEof.into()),
            b'D' => rows.push(parse_row(&body).ok_or(io::ErrorKind::InvalidData)?),
            b'E' => error = Some(parse_error(&String::from_utf8_lossy(&body))),
            b'Z' => return Ok(error.map_or(Ok(rows), Err)),
            _ => {}
        }
    }
}

/// Parses a `DataRow` message, which starts with a 2-byte column count. Each column starts with a 4-byte length field,
/// which is -1 for NULL.
fn parse_row(body: &[u8]) -> Option<Row> {
    let (count, mut rest) = body.split_first_chunk()?;
    let column = |_| {
        let length = usize::try_from(i32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?)).ok();
        let text = rest.split_off(..length.unwrap_or(0))?;
        Some(length.map(|_| String::from_utf8_lossy(text).into_owned()))
    };
    (0..u16::from_be_bytes(*count)).map(column).collect()
}

/// Parses an `ErrorResponse` message. Its field `C` contains the SQLSTATE code.
fn parse_error(fields: &str) -> QueryError {
    match fields
        .split('\0')
        .find_map(|field| field.strip_prefix('C'))
        .unwrap_or_default()
    {
        "25006" => QueryError::Refused("read-only".into()),
        code => QueryError::Unknown(format!("PostgreSQL replied with the error {code}")),
    }
}

impl RowStore for Postgres {
    fn new(settings: &ObserverSettings) -> Postgres {
        let (ip, idle) = (settings.server_ip(), Cell::default());
        Postgres { ip, idle }
    }

    async fn insert(&self, value: u64) -> Result<(), Outcome> {
        let sql = format!("CREATE TABLE IF NOT EXISTS rows (value bigint); INSERT INTO rows VALUES ({value})");
        Ok(self.query(&sql).await.map(drop)?)
    }

    async fn scan(&self) -> Result<Vec<u64>, Outcome> {
        let exists = self.query("SELECT 1 FROM pg_tables WHERE tablename = 'rows'").await?;
        let rows = if exists.is_empty() {
            exists
        } else {
            self.query("SELECT value FROM rows").await?
        };
        let values: Option<Vec<u64>> = rows.iter().map(|row| row.first()?.as_ref()?.parse().ok()).collect();
        values.ok_or_else(|| Outcome::Info("the table contains an invalid row".into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_read_only_error_proves_that_a_query_had_no_effect() {
        for (code, fails) in [("25006", true), ("57P01", false), ("57014", false)] {
            let response = format!("E\0\0\0\x13SERROR\0C{code}\0\0Z\0\0\0\x05I");
            let error = read_response(&mut response.as_bytes()).await.unwrap().unwrap_err();
            assert_eq!(matches!(Outcome::from(error), Outcome::Fail(_)), fails, "{code}");
        }
    }

    #[tokio::test]
    async fn a_query_succeeds_only_with_a_complete_response() {
        let response = b"D\0\0\0\x10\0\x02\xff\xff\xff\xff\0\0\0\x0242C\0\0\0\x0dSELECT 1\0Z\0\0\0\x05I";
        let rows = read_response(&mut &response[..]).await.unwrap().unwrap();
        assert_eq!(rows, [[None, Some("42".to_string())]]);
        for length in 0..response.len() {
            assert!(read_response(&mut &response[..length]).await.is_err(), "{length}");
        }
    }
}
