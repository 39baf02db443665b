//! Asks a database one question, for the probes of `splitbrain init` and for the invariants of a plan.
use crate::connection::Failure;
use crate::sql::{Row, Sql};
use crate::url::{Scheme, Url};
use crate::{postgres, redis, sql};

/// Connects to `url`, and returns the first value of the SQL statement or the reply to the Redis command `query`.
///
/// # Errors
/// Returns an error if the server refuses the account or the query, or if the query selects nothing.
pub async fn ask(url: &str, query: &str) -> Result<String, Failure> {
    let url = Url::parse(url).map_err(|error| Failure::NotDone(error.to_string()))?;
    let answer = match url.scheme {
        Scheme::Postgres => sql::select(&mut postgres::Session::open(&url, 0).await?, query).await?,
        #[cfg(feature = "openssl")]
        Scheme::MySql => sql::select(&mut crate::mysql::Session::open(&url, 0).await?, query).await?,
        Scheme::Redis => Some(redis::Session::ask(&url, query).await?),
        _ => {
            return Err(Failure::NotDone(
                "a login must be for PostgreSQL, MySQL or Redis".into(),
            ));
        }
    };
    answer.ok_or_else(|| Failure::NotDone("the account lacks a privilege".into()))
}

/// Connects to `url`, and returns up to `most` rows that `query` selects in a transaction that can only read.
///
/// # Errors
/// The outer error is that of the login, and the inner one that of the query.
pub async fn read_rows(url: &str, query: &str, most: usize) -> Result<Result<Vec<Row>, Failure>, Failure> {
    let url = Url::parse(url).map_err(|error| Failure::NotDone(error.to_string()))?;
    // The query can end with a comment.
    let query = format!("SELECT * FROM ({query}\n) AS found LIMIT {most}");
    match url.scheme {
        Scheme::Postgres => Ok(read_only(postgres::Session::open(&url, 0).await?, &query).await),
        #[cfg(feature = "openssl")]
        Scheme::MySql => Ok(read_only(crate::mysql::Session::open(&url, 0).await?, &query).await),
        _ => Err(Failure::NotDone("a query must be for PostgreSQL or MySQL".into())),
    }
}

/// The end of the session rolls the transaction back.
async fn read_only(mut session: impl Sql, query: &str) -> Result<Vec<Row>, Failure> {
    (session.run("START TRANSACTION READ ONLY").await).map_err(|error| error.failure)?;
    session.run(query).await.map_err(|error| error.failure)
}
