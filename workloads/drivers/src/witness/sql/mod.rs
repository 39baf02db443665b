//! The locks of PostgreSQL and MySQL: those of sessions, and the rows of lease tables.
//!
//! The address of a session names the holder of its lock. In a table, only a column can. The tables of known libraries
//! are data, in `lease_tables.toml`.
mod isolation;
mod open_writes;
mod revocation;
mod zones;

use super::polled::{self, Held, Listing};
use super::{Scope, Source, refused};
use crate::connection::Failure;
use crate::sql::{self, Row, Sql};
use crate::url::Url;
use isolation::Defaults;
use open_writes::OpenWrites;
use regex::Regex;
use serde::Deserialize;
use splitbrain_core::witness::DefaultReads;
use splitbrain_core::{Name, Nanos};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use zones::Zones;

/// `objsubid` says whether the program has named the lock with one number of 64 bits, or with two of 32 bits.
/// The witness asks ten times a second, and a join with `pg_stat_activity` takes three times as long to plan.
const ADVISORY_LOCKS: &str = "SELECT (SELECT datname FROM pg_database WHERE oid = l.database) || '/' || \
    CASE objsubid WHEN 1 THEN (classid::bigint << 32 | objid::bigint)::text \
    ELSE classid::int || ',' || objid::int END, l.pid, \
    (SELECT host(client_addr) FROM pg_stat_get_activity(l.pid) a WHERE a.pid = l.pid), granted::int \
    FROM pg_locks l WHERE locktype = 'advisory'";
/// MySQL lists its named locks. MariaDB does so only with `performance_schema`, which is off by default.
const LOCK_NAMES: &str = "SELECT OBJECT_NAME FROM performance_schema.metadata_locks \
    WHERE OBJECT_TYPE = 'USER LEVEL LOCK'";
const WAITING_STATEMENTS: &str = "SELECT INFO, HOST FROM information_schema.PROCESSLIST WHERE STATE = 'User lock'";
/// A prepared statement shows `?` in place of the name, which only `performance_schema` has.
const WAITING_SESSIONS: &str = "SELECT OBJECT_NAME, PROCESSLIST_HOST FROM performance_schema.metadata_locks \
    JOIN performance_schema.threads ON THREAD_ID = OWNER_THREAD_ID \
    WHERE OBJECT_TYPE = 'USER LEVEL LOCK' AND LOCK_STATUS = 'PENDING'";
const MAX_NAMES: usize = 100;
/// Number of lists after which the witness looks for new tables, and asks for the isolation level.
const TABLE_ROUNDS: u64 = 5;

static GET_LOCK: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#"(?i)GET_LOCK\(\s*['"]([^'"\\]+)['"]"#).expect("the pattern is valid"));
static TABLES: LazyLock<Tables> =
    LazyLock::new(|| toml::from_str(include_str!("../../../lease_tables.toml")).expect("a test parses this file"));

#[derive(Deserialize)]
struct Tables {
    table: Vec<Table>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Table {
    name: String,
    #[serde(default, rename = "local-time")]
    has_local_time: bool,
    postgres: Option<Statements>,
    mysql: Option<Statements>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Statements {
    query: String,
    revoke: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Dialect {
    Postgres,
    MySql,
}

/// A table of leases in the database.
struct Leases {
    /// Start of the keys of its locks.
    label: String,
    /// The table with its schema.
    path: String,
    query: String,
    /// Empty if the plan has no such statement.
    revoke: String,
    is_of_plan: bool,
    has_local_time: bool,
}

/// How a lock ends.
#[derive(Clone, Default)]
enum Ending {
    /// With the session that has this id.
    Session(u64),
    /// By a statement for its row in a table.
    Row { table: String, statement: String },
    #[default]
    Unknown,
}

type Lock = Held<Ending>;

/// The locks of sessions.
struct SessionLocks {
    /// The key, the session and the address of each lock.
    held: Vec<Row>,
    /// The key and the host of each session that waits.
    awaited: Vec<(String, Option<Name>)>,
}

struct Database<S> {
    session: S,
    dialect: Dialect,
    scope: Scope,
    tables: Vec<Leases>,
    /// The zones of each table with local times, by its path.
    zones: BTreeMap<String, Zones>,
    /// Names of the locks of MySQL that were seen so far.
    names: BTreeSet<String>,
    /// Whether the server has listed a name, so that each list has all its named locks.
    lists_names: bool,
    /// How often the witness has ended each lease. A row of the same holder is then a new grant.
    endings: BTreeMap<String, u32>,
    rounds: u64,
    /// Time of the last search for tables.
    searched: Instant,
    /// Time at which the last list began.
    listed: Instant,
    /// Whether the session has no database yet in which the query of the plan finds its table.
    seeks_database: bool,
    open_writes: OpenWrites,
    defaults: Defaults,
    default_reads: Option<DefaultReads>,
}

pub(super) async fn postgres(url: &Url, scope: Scope) -> Result<Box<dyn Source>, Failure> {
    let session = crate::postgres::Session::open(url, 0).await?;
    Ok(polled::source(Database::new(session, Dialect::Postgres, scope)))
}

#[cfg(feature = "openssl")]
pub(super) async fn mysql(url: &Url, scope: Scope) -> Result<Box<dyn Source>, Failure> {
    let session = crate::mysql::Session::open(url, 0).await?;
    Ok(polled::source(Database {
        seeks_database: url.path.is_empty(),
        ..Database::new(session, Dialect::MySql, scope)
    }))
}

#[cfg(not(feature = "openssl"))]
pub(super) async fn mysql(_: &Url, _: Scope) -> Result<Box<dyn Source>, Failure> {
    Err(refused("this build has no client of MySQL"))
}

fn column(row: &Row, index: usize) -> Option<&str> {
    row.get(index)?.as_deref()
}

impl Dialect {
    /// Returns `text` as a literal that no setting of the server reads differently.
    fn literal(self, text: &str) -> String {
        let digits: String = text.bytes().map(|byte| format!("{byte:02x}")).collect();
        match self {
            Dialect::Postgres => format!("convert_from(decode('{digits}', 'hex'), 'UTF8')"),
            Dialect::MySql => format!("_utf8mb4 X'{digits}'"),
        }
    }

    fn identifier(self, name: &str) -> String {
        let quote = if self == Dialect::Postgres { "\"" } else { "`" };
        format!("{quote}{}{quote}", name.replace(quote, &quote.repeat(2)))
    }
}

impl<S: Sql> Database<S> {
    fn new(session: S, dialect: Dialect, scope: Scope) -> Database<S> {
        Database {
            session,
            dialect,
            names: scope.keys.prefix.clone().into_iter().collect(),
            scope,
            tables: Vec::new(),
            zones: BTreeMap::new(),
            lists_names: false,
            endings: BTreeMap::new(),
            rounds: 0,
            searched: Instant::now(),
            listed: Instant::now(),
            seeks_database: false,
            open_writes: OpenWrites::default(),
            defaults: Defaults::default(),
            default_reads: None,
        }
    }

    async fn rows(&mut self, sql: &str) -> Result<Vec<Row>, Failure> {
        self.session.run(sql).await.map_err(|error| error.failure)
    }

    /// Selects the database in which `query` finds its table. An account of MySQL has no default one.
    async fn seek_database(&mut self, query: &str) -> Result<(), Failure> {
        let mut found = Vec::new();
        for row in self.rows(sql::MYSQL_DATABASES).await? {
            let name = self.dialect.identifier(column(&row, 0).unwrap_or_default());
            let is_usable = self.rows(&format!("USE {name}")).await.is_ok();
            if is_usable && !self.session.run(query).await.is_err_and(|error| error.lacks_table) {
                found.push(name);
            }
        }
        if found.len() > 1 {
            return Err(refused(format!(
                "the query in [deploy.witness] fits the databases {}: name one in url",
                found.join(", ")
            )));
        } else if let Some(name) = found.first() {
            self.rows(&format!("USE {name}")).await?;
            self.seeks_database = false;
        }
        Ok(())
    }

    /// Also fails on a replica, whose rows can be old.
    async fn find_tables(&mut self) -> Result<Vec<Leases>, Failure> {
        let is_replica = match self.dialect {
            Dialect::Postgres => "SELECT pg_is_in_recovery()::int",
            // Since MariaDB 12.0, the value is a word.
            Dialect::MySql => "SELECT @@read_only",
        };
        let is_replica = sql::select(&mut self.session, is_replica).await?;
        if is_replica.is_some_and(|value| value != "0" && value != "OFF") {
            return Err(refused("the server is a replica"));
        } else if let Some(query) = self.scope.keys.query.clone() {
            // A query that names its database needs none.
            if self.seeks_database && self.session.run(&query).await.is_err_and(|error| error.lacks_table) {
                self.seek_database(&query).await?;
            }
            let revoke = self.scope.keys.revoke.clone().unwrap_or_default();
            return Ok(vec![Leases {
                label: String::new(),
                path: "query".into(),
                query,
                revoke,
                is_of_plan: true,
                has_local_time: false,
            }]);
        }
        let names = TABLES
            .table
            .iter()
            .map(|table| table.name.as_str())
            .collect::<Vec<_>>()
            .join("', '");
        let list = "SELECT table_schema, table_name FROM information_schema.tables WHERE lower(table_name) IN";
        // MySQL lists the tables of all its databases.
        let own = match self.dialect {
            Dialect::Postgres => "ORDER BY table_schema <> current_schema(), 1",
            Dialect::MySql => "AND (DATABASE() IS NULL OR HEX(table_schema) = HEX(DATABASE())) ORDER BY 1",
        };
        let found = self.rows(&format!("{list} ('{names}') {own}")).await?;
        let dialect = self.dialect;
        let leases = |row: &Row| {
            let schema = column(row, 0)?;
            let name = column(row, 1)?;
            let table = TABLES
                .table
                .iter()
                .find(|table| table.name.eq_ignore_ascii_case(name))?;
            let own = if dialect == Dialect::Postgres {
                table.postgres.as_ref()?
            } else {
                table.mysql.as_ref()?
            };
            let path = format!("{}.{}", dialect.identifier(schema), dialect.identifier(name));
            Some(Leases {
                label: format!("{}/", table.name),
                query: own.query.replace("{table}", &path),
                revoke: own.revoke.replace("{table}", &path),
                is_of_plan: false,
                has_local_time: table.has_local_time,
                path,
            })
        };
        Ok(found.iter().filter_map(leases).collect())
    }

    fn host_in(&self, row: &Row, index: usize) -> Option<Name> {
        (self.scope.host_of)(column(row, index)?)
    }

    async fn session_locks(&mut self) -> Result<SessionLocks, Failure> {
        if self.dialect == Dialect::Postgres {
            let rows = self
                .rows(&format!("{ADVISORY_LOCKS} AND mode = 'ExclusiveLock'"))
                .await?;
            let (held, waiting): (Vec<Row>, _) = rows.into_iter().partition(|row| column(row, 3) == Some("1"));
            let waiter = |row: &Row| Some((column(row, 0)?.to_string(), self.host_in(row, 2)));
            let awaited = waiting.iter().filter_map(waiter).collect();
            return Ok(SessionLocks { held, awaited });
        }
        let listed = self.rows(LOCK_NAMES).await.unwrap_or_default();
        self.lists_names |= !listed.is_empty();
        let waiting = self.rows(WAITING_STATEMENTS).await?;
        let waiter = |row: &Row| Some((GET_LOCK.captures(column(row, 0)?)?[1].to_string(), self.host_in(row, 1)));
        let mut awaited: Vec<_> = waiting.iter().filter_map(waiter).collect();
        if awaited.len() < waiting.len() {
            let pending = self.rows(WAITING_SESSIONS).await.unwrap_or_default();
            let waiter = |row: &Row| Some((column(row, 0)?.to_string(), self.host_in(row, 1)));
            awaited.extend(pending.iter().filter_map(waiter));
        }
        let mut names: BTreeSet<_> = listed.iter().filter_map(|row| column(row, 0)).collect();
        names.extend(awaited.iter().map(|(name, _)| name.as_str()));
        names.retain(|name| name.starts_with(self.scope.prefix()));
        if self.names.len() > MAX_NAMES {
            self.names.clear();
        }
        self.names.extend(names.into_iter().map(String::from));
        // Without a privilege, the list of processes lacks the sessions of other users.
        let select = |name: &String| {
            let name = self.dialect.literal(name);
            format!(
                "SELECT {name}, l.id, p.HOST FROM (SELECT IS_USED_LOCK({name}) AS id) l \
                 LEFT JOIN information_schema.PROCESSLIST p ON p.ID = l.id"
            )
        };
        let held = match self
            .names
            .iter()
            .map(select)
            .collect::<Vec<_>>()
            .join(" UNION ALL ")
            .as_str()
        {
            "" => Vec::new(),
            sql => self.rows(sql).await?,
        };
        Ok(SessionLocks { held, awaited })
    }
}

/// Returns `None` if the row has no holder, or has expired.
fn lease(row: &Row, label: &str, scope: &Scope) -> Option<Lock> {
    let key = column(row, 0)?;
    let holder = column(row, 1).filter(|holder| !holder.is_empty())?;
    let left = match column(row, 2).and_then(|seconds| seconds.parse().ok()) {
        Some(seconds) => Some(Nanos::from(Duration::try_from_secs_f64(f64::min(seconds, 1e9)).ok()?)),
        None => None,
    };
    Some(Held {
        key: format!("{label}{key}"),
        grant: holder.to_string(),
        holder: (scope.host_of)(holder),
        left,
        renewal: (row.len() > 3).then(|| format!("{:?}", &row[3..])),
        ..Held::default()
    })
}

impl<S: Sql> Listing for Database<S> {
    type Handle = Ending;

    const IS_REPLICATED: bool = false;

    async fn end(&mut self, lock: &Lock) -> Result<(), Failure> {
        match &lock.handle {
            Ending::Session(id) => self.end_session(lock, *id).await,
            Ending::Row { statement, .. } if !statement.is_empty() => self.end_row(lock, statement).await,
            _ => Err(refused(
                "the witness has no statement for this: add revoke to [deploy.witness]",
            )),
        }
    }

    fn default_reads(&self) -> Option<DefaultReads> {
        self.default_reads
    }

    async fn list(&mut self) -> Result<Vec<Lock>, Failure> {
        let began = Instant::now();
        let searched = self.searched;
        let older: Vec<_> = self.tables.iter().map(|table| table.path.clone()).collect();
        if self.rounds.is_multiple_of(TABLE_ROUNDS) {
            self.searched = Instant::now();
            self.tables = self.find_tables().await?;
            // A server that only speaks the protocol may lack these catalogs.
            self.default_reads = self.ask_default_reads().await.unwrap_or_default();
        }
        self.rounds += 1;
        let known = self.names.clone();
        let SessionLocks { held, awaited } = self.session_locks().await?;
        let of_session = |row: &Row| {
            let waiters = awaited.iter().filter(|(key, _)| column(row, 0) == Some(key));
            Some(Held {
                key: column(row, 0)?.to_string(),
                handle: Ending::Session(column(row, 1)?.parse().ok()?),
                has_session: true,
                grant: column(row, 1)?.to_string(),
                was_hidden: self.dialect == Dialect::MySql && !self.lists_names && !known.contains(column(row, 0)?),
                holder: self.host_in(row, 2),
                waiters: waiters.map(|(_, host)| *host).collect(),
                ..Held::default()
            })
        };
        let mut locks: Vec<_> = held.iter().filter_map(of_session).collect();
        // The known libraries commit each write at once. The rows must be newer than the open writes.
        let mut writes = match self.scope.keys.query.clone() {
            Some(query) => self.ask_open_writes(&query).await,
            None => Vec::new(),
        };
        self.listed = began;
        for table in &self.tables {
            let of_row = |row: &Row| {
                let [key, holder] = [column(row, 0)?, column(row, 1)?].map(|text| self.dialect.literal(text));
                Some(Held {
                    handle: Ending::Row {
                        table: table.path.clone(),
                        statement: table.revoke.replace("{key}", &key).replace("{holder}", &holder),
                    },
                    was_hidden: table.has_local_time && column(row, 2).is_none(),
                    unwatched: (!older.contains(&table.path)).then(|| searched.elapsed().into()),
                    ..lease(row, &table.label, &self.scope)?
                })
            };
            match self.session.run(&table.query).await {
                Ok(rows) if table.has_local_time => {
                    let zones = self.zones.entry(table.path.clone()).or_default();
                    locks.extend(zones.correct(&rows, self.rounds == 1).iter().filter_map(of_row));
                }
                Ok(rows) if table.is_of_plan => {
                    let committed = rows.iter().filter_map(of_row).collect();
                    locks.extend(self.open_writes.complete(committed, &rows, std::mem::take(&mut writes)));
                }
                Ok(rows) => locks.extend(rows.iter().filter_map(of_row)),
                // The program may create its table later, and a table with a known name can have other columns.
                Err(error) if error.lacks_table || !table.is_of_plan => {}
                Err(error) => return Err(refused(format!("the query in [deploy.witness] failed: {error}"))),
            }
        }
        locks.retain(|lock| lock.key.starts_with(self.scope.prefix()));
        for lock in &mut locks {
            lock.is_named = self.scope.is_whole_name(&lock.key);
            lock.grant
                .extend(self.endings.get(&lock.key).map(|count| format!(" {count}")));
        }
        Ok(locks)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::SqlError;
    use splitbrain_core::witness::Demand;

    /// A server with one row for each statement that contains one of these texts.
    struct Answers(Vec<(&'static str, Vec<&'static str>)>);

    impl Sql for Answers {
        const UPSERT: &str = "";

        async fn run(&mut self, sql: &str) -> Result<Vec<Row>, SqlError> {
            let rows = self.0.iter().filter(|(part, _)| sql.contains(part));
            let row = |texts: &[&str]| texts.iter().map(|text| Some(text.to_string())).collect();
            Ok(rows.map(|(_, texts)| row(texts)).collect())
        }
    }

    fn mariadb(answers: Vec<(&'static str, Vec<&'static str>)>) -> Box<dyn Source> {
        let scope = Scope {
            keys: Default::default(),
            host_of: std::rc::Rc::new(|name| name.parse().ok()),
        };
        polled::source(Database::new(Answers(answers), Dialect::MySql, scope))
    }

    #[tokio::test]
    async fn a_replica_is_known_by_a_number_or_a_word() {
        for (value, is_primary) in [("0", true), ("OFF", true), ("1", false), ("NO_LOCK_NO_ADMIN", false)] {
            let mut source = mariadb(vec![("SELECT @@read_only", vec![value])]);
            assert_eq!(source.read().await.is_ok(), is_primary, "{value}");
        }
    }

    #[tokio::test]
    async fn a_prepared_statement_that_waits_is_a_demand() {
        let mut source = mariadb(vec![
            ("'User lock'", vec!["SELECT GET_LOCK(?, 60)", "c2"]),
            ("'PENDING'", vec!["leader", "c2"]),
            ("IS_USED_LOCK", vec!["leader", "7", "c1"]),
        ]);
        source.read().await.unwrap();
        let demand = source.demands().pop().unwrap();
        assert_eq!((demand.by, demand.demand), ("c2".parse().ok(), Demand::Blocked));
    }

    #[test]
    fn a_row_is_a_lease_while_it_has_a_holder_and_time() {
        assert!(TABLES.table.iter().all(|table| table.postgres.is_some()));
        let scope = Scope {
            keys: Default::default(),
            host_of: std::rc::Rc::new(|name| name.parse().ok()),
        };
        let read = |row: &[&str]| {
            let held = lease(&row.iter().map(|text| Some(text.to_string())).collect(), "t/", &scope)?;
            Some(format!(
                "{} {} {:?}",
                held.key,
                held.holder?,
                held.left.map(|left| left.0)
            ))
        };
        assert_eq!(read(&["a", "c1", "0.5"]).unwrap(), "t/a c1 Some(500000000)");
        assert_eq!(read(&["a", "c1"]).unwrap(), "t/a c1 None");
        assert_eq!([read(&["a", "c1", "-0.1"]), read(&["a", "", "3"])], [None, None]);
    }
}
