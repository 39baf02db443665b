//! The leases of ShedLock in MongoDB, as `DATABASE/COLLECTION/ID`.
//!
//! MongoDB has no locks for its clients. A lease is a document with `lockedBy` whose `lockUntil` lies in the future, in
//! a collection with the name of a lock.
use super::polled::{Held, Listing, MAX_LOCKS};
use super::{CHANGED, Scope, refused};
use crate::connection::Failure;
use crate::mongodb::{MongoDb, Session};
use crate::url::Url;
use bson::{Bson, DateTime, Document, doc};
use splitbrain_core::Nanos;
use splitbrain_core::witness::is_lock_name;

const SYSTEM_DATABASES: [&str; 3] = ["admin", "config", "local"];
const MAX_MILLIS_LEFT: u64 = 1_000_000_000_000;
/// One answer holds all documents, or shows that there are too many.
const BATCH: i32 = MAX_LOCKS as i32 + 1;

pub(super) struct Leases {
    session: Session,
    /// Empty for all databases.
    database: String,
    scope: Scope,
}

fn documents<'a>(parent: &'a Document, list: &str) -> Vec<&'a Document> {
    parent
        .get_array(list)
        .into_iter()
        .flatten()
        .filter_map(Bson::as_document)
        .collect()
}

fn first_batch(reply: &Document) -> Vec<&Document> {
    reply
        .get_document("cursor")
        .map(|cursor| documents(cursor, "firstBatch"))
        .unwrap_or_default()
}

fn names(documents: Vec<&Document>) -> Vec<String> {
    documents
        .iter()
        .filter_map(|document| document.get_str("name").ok())
        .map(String::from)
        .collect()
}

impl Leases {
    pub async fn open(url: Url, scope: Scope) -> Result<Leases, Failure> {
        Ok(Leases {
            database: url.path.clone(),
            session: MongoDb::session(url).await?,
            scope,
        })
    }

    async fn databases(&mut self) -> Result<Vec<String>, Failure> {
        if !self.database.is_empty() {
            return Ok(vec![self.database.clone()]);
        }
        let command = doc! { "listDatabases": 1, "nameOnly": true };
        let mut all = names(documents(&self.session.request("admin", command).await?, "databases"));
        all.retain(|name| !SYSTEM_DATABASES.contains(&name.as_str()));
        Ok(all)
    }

    fn lease(&self, database: &str, collection: &str, row: &Document, now: DateTime) -> Option<Held<Ending>> {
        let id = row.get_str("_id").ok()?;
        let holder = row.get_str("lockedBy").ok()?;
        let key = format!("{database}/{collection}/{id}");
        let until = *row.get_datetime("lockUntil").ok()?;
        let left = u64::try_from(until.timestamp_millis().saturating_sub(now.timestamp_millis())).ok()?;
        // The release of ShedLock also keeps the document.
        let update = doc! {
            "q": { "_id": id, "lockedBy": holder, "lockUntil": until },
            "u": { "$set": { "lockUntil": DateTime::from_millis(0) } },
        };
        key.starts_with(self.scope.prefix()).then(|| Held {
            is_named: self.scope.is_whole_name(&key),
            key,
            grant: format!("{holder} {:?}", row.get("lockedAt")),
            holder: (self.scope.host_of)(holder),
            left: Some(Nanos::millis(left.min(MAX_MILLIS_LEFT))),
            renewal: Some(until.timestamp_millis().to_string()),
            handle: (database.to_string(), doc! { "update": collection, "updates": [update] }),
            ..Held::default()
        })
    }
}

/// The database of a lease, and the command that ends it.
type Ending = (String, Document);

impl Listing for Leases {
    type Handle = Ending;

    async fn end(&mut self, lock: &Held<Ending>) -> Result<(), Failure> {
        let (database, command) = &lock.handle;
        match self.session.request(database, command.clone()).await?.get_i32("n") {
            Ok(0) => Err(refused(CHANGED)),
            _ => Ok(()),
        }
    }

    async fn list(&mut self) -> Result<Vec<Held<Ending>>, Failure> {
        let hello = self.session.request("admin", doc! { "isMaster": 1 }).await?;
        if !hello.get_bool("ismaster").unwrap_or_default() {
            return Err(refused("the server is a replica"));
        }
        let now = *hello.get_datetime("localTime").map_err(refused)?;
        let mut leases = Vec::new();
        for database in self.databases().await? {
            let command = doc! { "listCollections": 1, "nameOnly": true };
            let collections = names(first_batch(&self.session.request(&database, command).await?));
            for collection in collections.iter().filter(|name| is_lock_name(name)) {
                let filter = doc! { "lockUntil": { "$gt": now } };
                let find = doc! { "find": collection.as_str(), "filter": filter, "batchSize": BATCH, "limit": BATCH };
                let reply = self.session.request(&database, find).await?;
                let rows = first_batch(&reply).into_iter();
                leases.extend(rows.filter_map(|row| self.lease(&database, collection, row, now)));
            }
        }
        Ok(leases)
    }
}
