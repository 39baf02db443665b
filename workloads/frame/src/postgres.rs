//! Observes a PostgreSQL server with streaming replication, and stores rows in it.
//!
//! A server leads while it is not in recovery, even if its failover manager has selected another primary. One query
//! returns this state and the timeline, which is the epoch. The client never repeats or cancels a query.
//!
//! | error | outcome | reason |
//! |---|---|---|
//! | no connection, read-only transaction | `fail` | the query was not executed |
//! | timeout, closed connection, other error | `info` | a commit may wait for a synchronous replica |
use crate::observed::ObserverSettings;
use crate::rows::RowStore;
use crate::status_observer::{Observation, PollError, StatusSource};
use splitbrain_core::{Epoch, Outcome, Role};
use std::cell::Cell;
use std::net::IpAddr;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage, SimpleQueryRow};

const TIMEOUT: Duration = Duration::from_millis(1500);
/// Without this setting, a replica logs every refused insert.
const QUIET: &str = "-c log_min_messages=fatal";

/// Returns the start time, the timeline of a primary, and the server from which a replica receives the log. After a
/// failover, a replica first reads the old timeline and then reconnects, so a connection counts only after 2 s.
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
        let column = |n| rows.first().and_then(|row| row.get(n));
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
    idle: Cell<Option<Client>>,
}

impl Postgres {
    /// Executes `sql` as one transaction, and returns its rows.
    async fn query(&self, sql: &str) -> Result<Vec<SimpleQueryRow>, QueryError> {
        let query = async {
            let client = match self.idle.take().filter(|client| !client.is_closed()) {
                Some(client) => client,
                None => self.connect().await?,
            };
            let result = client.simple_query(sql).await;
            self.idle.set(Some(client));
            result.map_err(|error| classify(error.code(), &error.to_string()))
        };
        let messages = tokio::time::timeout(TIMEOUT, query).await;
        let messages = messages.map_err(|_| QueryError::Unknown("no reply from PostgreSQL in time".into()))??;
        let row = |message| match message {
            SimpleQueryMessage::Row(row) => Some(row),
            _ => None,
        };
        Ok(messages.into_iter().filter_map(row).collect())
    }

    async fn connect(&self) -> Result<Client, QueryError> {
        let refused = |_| QueryError::Refused("PostgreSQL does not accept connections".into());
        let stream = TcpStream::connect((self.ip, 5432)).await.map_err(refused)?;
        let connected = Config::new()
            .user("postgres")
            .options(QUIET)
            .connect_raw(stream, NoTls)
            .await;
        let (client, connection) = connected.map_err(|error| refused(std::io::Error::other(error)))?;
        tokio::task::spawn_local(connection);
        Ok(client)
    }
}

fn classify(code: Option<&SqlState>, text: &str) -> QueryError {
    match code {
        Some(&SqlState::READ_ONLY_SQL_TRANSACTION) => QueryError::Refused("read-only".into()),
        Some(code) => QueryError::Unknown(format!("PostgreSQL replied with the error {}", code.code())),
        None => QueryError::Unknown(text.to_string()),
    }
}

impl RowStore for Postgres {
    fn new(settings: &ObserverSettings) -> Postgres {
        let (ip, idle) = (settings.ip(), Cell::default());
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
        let values: Option<Vec<u64>> = rows.iter().map(|row| row.get(0)?.parse().ok()).collect();
        values.ok_or_else(|| Outcome::Info("the table contains an invalid row".into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_read_only_error_proves_that_a_query_had_no_effect() {
        let fails = |code| matches!(Outcome::from(classify(code, "")), Outcome::Fail(_));
        assert!(fails(Some(&SqlState::READ_ONLY_SQL_TRANSACTION)));
        assert!(!fails(Some(&SqlState::ADMIN_SHUTDOWN)) && !fails(Some(&SqlState::QUERY_CANCELED)) && !fails(None));
    }
}
