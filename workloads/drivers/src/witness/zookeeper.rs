//! The locks of ZooKeeper: ephemeral nodes.
//!
//! Sequential nodes are a queue, in which the oldest one holds the lock that their parent names. Only the data or the
//! name of a node can name the holder. Each list begins with a `sync`, which fails on a server without a quorum.
use super::polled::{Held, Listing, too_many};
use super::watch::Notices;
use super::web::account;
use super::{CHANGED, Scope, refused};
use crate::connection::Failure;
use futures::stream::{self, StreamExt};
use zookeeper_client::{AddWatchMode, Client, Error, EventType};

/// Each list reads all nodes.
const MAX_NODES: usize = 300;
const SEQUENCE_DIGITS: usize = 10;

pub(super) struct ZooKeeper {
    client: Client,
    url: url::Url,
    scope: Scope,
}

/// A node can vanish between two requests, and the account may not read each node.
fn optional<T>(result: Result<T, Error>) -> Result<Option<T>, Failure> {
    match result {
        Ok(found) => Ok(Some(found)),
        Err(Error::NoNode | Error::NoAuth) => Ok(None),
        Err(error) => Err(refused(error)),
    }
}

/// Returns the lock for which the ephemeral node `path` stands.
fn lock_of(path: &str) -> &str {
    let is_sequential = path.bytes().rev().take_while(u8::is_ascii_digit).count() >= SEQUENCE_DIGITS;
    match path.rsplit_once('/') {
        Some((parent, _)) if is_sequential => &path[..parent.len().max(1)],
        _ => path,
    }
}

impl ZooKeeper {
    pub async fn open(url: &str, scope: Scope) -> Result<ZooKeeper, Failure> {
        let url = url::Url::parse(url).map_err(refused)?;
        let mut connector = Client::connector().with_fail_eagerly();
        if let Some((user, password)) = account(&url) {
            connector = connector.with_auth("digest", format!("{user}:{password}").as_bytes());
        }
        let address = format!("{}:{}", url.host_str().unwrap_or_default(), url.port().unwrap_or(2181));
        let client = connector.connect(&address).await.map_err(refused)?;
        Ok(ZooKeeper { client, url, scope })
    }
}

impl Listing for ZooKeeper {
    /// The path of the node, and the transaction that has created it.
    type Handle = (String, i64);

    async fn end(&mut self, lock: &Held<(String, i64)>) -> Result<(), Failure> {
        let (path, created) = &lock.handle;
        let node = self.client.check_stat(path).await.map_err(refused)?;
        let node = node
            .filter(|node| node.czxid == *created)
            .ok_or_else(|| refused(CHANGED))?;
        self.client.delete(path, Some(node.version)).await.map_err(refused)
    }

    /// The watch has a session of its own, because a server before 3.6 does not know the request.
    async fn watch(&self) -> Option<Notices> {
        let client = ZooKeeper::open(self.url.as_str(), self.scope.clone())
            .await
            .ok()?
            .client;
        let watcher = client.watch("/", AddWatchMode::PersistentRecursive).await.ok()?;
        let notices = stream::unfold((client, watcher), |(client, mut watcher)| async move {
            let is_of_node = watcher.changed().await.event_type != EventType::Session;
            is_of_node.then_some(((), (client, watcher)))
        });
        Some(notices.boxed_local())
    }

    async fn list(&mut self) -> Result<Vec<Held<(String, i64)>>, Failure> {
        self.client.sync("/").await.map_err(refused)?;
        let prefix = self.scope.prefix();
        let mut paths = vec!["/".to_string()];
        let mut next = 0;
        let mut locks = Vec::new();
        while let Some(path) = paths.get(next).cloned() {
            next += 1;
            let Some((children, stat)) = optional(self.client.get_children(&path).await)? else {
                continue;
            };
            let children = children
                .iter()
                .map(|child| format!("{}/{child}", path.trim_end_matches('/')));
            let is_wanted = |path: &String| path.starts_with(prefix) || prefix.starts_with(&format!("{path}/"));
            paths.extend(children.filter(|path| path != "/zookeeper" && is_wanted(path)));
            if paths.len() > MAX_NODES {
                return Err(too_many("nodes"));
            } else if stat.ephemeral_owner != 0
                && let Some((data, _)) = optional(self.client.get_data(&path).await)?
            {
                let names = [
                    &String::from_utf8_lossy(&data),
                    path.rsplit('/').next().unwrap_or_default(),
                ];
                let held = Held {
                    key: lock_of(&path).to_string(),
                    handle: (path.clone(), stat.czxid),
                    has_session: true,
                    is_named: self.scope.is_whole_name(lock_of(&path)),
                    grant: format!("{} {path}", stat.czxid),
                    holder: names.into_iter().find_map(|name| (self.scope.host_of)(name)),
                    ..Held::default()
                };
                locks.push((stat.czxid, held));
            }
        }
        locks.sort_by_key(|(created, _)| *created);
        let mut oldest = Vec::<Held<(String, i64)>>::new();
        for (_, node) in locks {
            match oldest.iter_mut().find(|lock| lock.key == node.key) {
                Some(lock) => lock.enqueue(&node.handle.0, node.holder),
                None => oldest.push(node),
            }
        }
        Ok(oldest)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_sequential_node_stands_for_its_parent() {
        let paths = ["/app/_c_5f-latch-0000000012", "/n0000000001", "/app/leader", "/app/c1"];
        assert_eq!(paths.map(super::lock_of), ["/app", "/", "/app/leader", "/app/c1"]);
    }
}
