//! Finds out what a transaction reads if it states no isolation level.
//!
//! Only `REPEATABLE READ` lets a transaction act on an old snapshot. With `SERIALIZABLE`, PostgreSQL refuses such a
//! transaction, and InnoDB locks what it reads.
//!
//! MySQL has one default. PostgreSQL can have one for each database, each role and each pair of them, so the answer is
//! that for the pairs with which clients have connected.
use super::{Database, Dialect, column};
use crate::connection::Failure;
use crate::sql::{Row, Sql};
use splitbrain_core::witness::DefaultReads;
use std::collections::BTreeSet;

/// MariaDB before 11.1 has only the second name, and MySQL 8 only the first.
const OF_MYSQL: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('transaction_isolation', 'tx_isolation')";
/// The role, the database and the level of each default; 0 stands for all. The last row is that of the server, which
/// a session cannot see if it has got a default of its own.
const OF_POSTGRES: &str = "SELECT * FROM (SELECT setrole, setdatabase, split_part(entry, '=', 2) \
    FROM pg_db_role_setting, unnest(setconfig) entry WHERE entry LIKE 'default_transaction_isolation=%' \
    ORDER BY setrole = 0, setdatabase = 0) defaults \
    UNION ALL SELECT 0, 0, CASE WHEN source NOT IN ('global', 'database', 'user', 'database user') THEN setting END \
    FROM pg_settings WHERE name = 'default_transaction_isolation'";
const CLIENTS: &str = "SELECT usesysid, datid FROM pg_stat_activity \
    WHERE datid IS NOT NULL AND usesysid IS NOT NULL AND application_name <> 'splitbrain' AND pid <> pg_backend_pid()";

/// The defaults of PostgreSQL, and the clients that have connected since they were set.
#[derive(Default)]
pub(super) struct Defaults {
    rows: Vec<Row>,
    /// The role and the database of each client.
    clients: BTreeSet<(String, String)>,
}

fn reads_of(level: Option<&str>) -> DefaultReads {
    match level.map(str::to_ascii_lowercase) {
        Some(level) if level.contains("repeatable") => DefaultReads::Snapshot,
        Some(_) => DefaultReads::Latest,
        None => DefaultReads::Mixed,
    }
}

impl Defaults {
    fn reads(&self) -> Option<DefaultReads> {
        let of_client = |(role, database): &(String, String)| {
            let fits = |row: &Row, index, own: &str| column(row, index).is_some_and(|id| id == "0" || id == own);
            self.rows
                .iter()
                .find(|row| fits(row, 0, role) && fits(row, 1, database))
        };
        let used: Vec<&Row> = match self.clients.is_empty() {
            true => self.rows.iter().collect(),
            false => self.clients.iter().filter_map(of_client).collect(),
        };
        let all = used.iter().map(|row| reads_of(column(row, 2)));
        all.reduce(|one, other| if one == other { one } else { DefaultReads::Mixed })
    }
}

impl<S: Sql> Database<S> {
    pub(super) async fn ask_default_reads(&mut self) -> Result<Option<DefaultReads>, Failure> {
        if self.dialect == Dialect::MySql {
            return Ok(self.rows(OF_MYSQL).await?.first().map(|row| reads_of(column(row, 1))));
        }
        let rows = self.rows(OF_POSTGRES).await?;
        if rows != self.defaults.rows {
            let clients = BTreeSet::new();
            self.defaults = Defaults { rows, clients };
        }
        if self.defaults.rows.len() > 1 {
            let sessions = self.rows(CLIENTS).await?;
            let client = |row: &Row| Some((column(row, 0)?.to_string(), column(row, 1)?.to_string()));
            self.defaults.clients.extend(sessions.iter().filter_map(client));
        }
        Ok(self.defaults.reads())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use DefaultReads::*;

    #[test]
    fn the_defaults_of_the_connected_clients_count() {
        let rows = [
            ["7", "2", "serializable"],
            ["0", "2", "REPEATABLE READ"],
            ["0", "0", "read committed"],
        ];
        let reads = |clients: &[(&str, &str)]| {
            let owned = |(role, database): &(&str, &str)| (role.to_string(), database.to_string());
            let defaults = Defaults {
                rows: rows.map(|row| row.map(|text| Some(text.into())).to_vec()).to_vec(),
                clients: clients.iter().map(owned).collect(),
            };
            defaults.reads().unwrap()
        };
        assert_eq!(reads(&[("8", "2")]), Snapshot);
        assert_eq!(reads(&[("7", "2"), ("8", "1")]), Latest);
        assert_eq!([reads(&[("8", "2"), ("8", "1")]), reads(&[])], [Mixed, Mixed]);
    }
}
