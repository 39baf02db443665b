//! Client for one PostgreSQL server. The client never repeats or cancels a query.
//!
//! | error | outcome | reason |
//! |---|---|---|
//! | no connection, read-only transaction | `fail` | the query was not executed |
//! | timeout, closed connection, other error | `info` | a commit may wait for a synchronous replica |
use splitbrain_core::Outcome;
use splitbrain_frame::observed::ObserverSettings;
use splitbrain_frame::rows::RowStore;
use std::cell::Cell;
use std::net::IpAddr;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage, SimpleQueryRow};

const TIMEOUT: Duration = Duration::from_millis(1500);
/// Without this setting, a replica logs every refused insert.
const QUIET: &str = "-c log_min_messages=fatal";

/// Reason why a query has no result.
#[derive(Debug)]
pub(crate) enum QueryError {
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

pub(crate) struct Postgres {
    ip: IpAddr,
    idle: Cell<Option<Client>>,
}

impl Postgres {
    /// Executes `sql` as one transaction, and returns its rows.
    pub(crate) async fn query(&self, sql: &str) -> Result<Vec<SimpleQueryRow>, QueryError> {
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
