//! The locks of Consul: keys that a session holds.
//!
//! The value, the name of the session or its node can name the holder. Consul shows no renewals. Consistent reads fail
//! on a server without a quorum.
use super::polled::{Held, Listing};
use super::watch::Notices;
use super::web::{Api, decoded, items, text};
use super::{CHANGED, Scope, refused, require_no_others};
use crate::connection::Failure;
use futures::stream::{self, StreamExt};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::rc::Rc;

pub(super) struct Consul {
    api: Rc<Api>,
    scope: Scope,
}

impl Consul {
    pub fn new(url: &str, scope: Scope) -> Result<Consul, Failure> {
        Api::new(url).map(Rc::new).map(|api| Consul { api, scope })
    }
}

/// Waits until the index of `path` differs from `known`, and returns it. A prefix without keys has an index too.
async fn next_index(api: &Api, path: &str, known: u64) -> Option<u64> {
    let response = api.open(&format!("{path}&index={known}")).await?;
    let index = response.headers.get("x-consul-index")?.to_str().ok()?.parse().ok();
    response.bytes().await.ok().and(index)
}

impl Listing for Consul {
    /// The id of the session.
    type Handle = String;

    /// The end of a session releases or deletes its keys under each prefix, and deletes its prepared queries.
    async fn end(&mut self, lock: &Held<String>) -> Result<(), Failure> {
        let unlisted = |why| refused(format!("the rest of its session is unknown: {why}"));
        let entries = self.api.ask("/v1/kv/?recurse&consistent").await.map_err(unlisted)?;
        let queries = self.api.ask("/v1/query?consistent").await.map_err(unlisted)?;
        let is_of_session = |entry: &&Value| entry["Session"] == lock.handle;
        let keys: Vec<_> = items(&entries)
            .filter(is_of_session)
            .map(|entry| text(&entry["Key"]))
            .collect();
        let queries = items(&queries).filter(is_of_session).map(|query| text(&query["Name"]));
        require_no_others(
            "session",
            keys.iter().copied().filter(|key| *key != lock.key).chain(queries),
        )?;
        keys.first().ok_or_else(|| refused(CHANGED))?;
        let path = format!("/v1/session/destroy/{}", lock.handle);
        self.api.send("PUT", &path, None).await.map(drop)
    }

    async fn watch(&self) -> Option<Notices> {
        let prefix = utf8_percent_encode(self.scope.prefix(), NON_ALPHANUMERIC);
        let api = self.api.clone();
        let path = format!("/v1/kv/{prefix}?keys");
        let first = next_index(&api, &path, 0).await?;
        let notices = stream::unfold((api, path, first), |(api, path, known)| async move {
            let index = next_index(&api, &path, known).await?;
            Some(((), (api, path, index)))
        });
        Some(notices.boxed_local())
    }

    async fn list(&mut self) -> Result<Vec<Held<String>>, Failure> {
        let prefix = utf8_percent_encode(self.scope.prefix(), NON_ALPHANUMERIC);
        let entries = self.api.ask(&format!("/v1/kv/{prefix}?recurse&consistent")).await?;
        let sessions = self.api.ask("/v1/session/list?consistent").await?;
        let held = |entry: &Value| {
            let id = entry["Session"].as_str()?;
            let session = items(&sessions).find(|session| session["ID"] == id)?;
            let names = [
                &decoded(&entry["Value"]),
                text(&session["Name"]),
                text(&session["Node"]),
            ];
            let has_checks = ["Checks", "NodeChecks", "ServiceChecks"].map(|key| items(&session[key]).next().is_some());
            let ttl = text(&session["TTL"])
                .parse()
                .ok()
                .filter(|ttl| *ttl > splitbrain_core::Nanos::ZERO);
            Some(Held {
                key: text(&entry["Key"]).to_string(),
                grant: format!("{id} {}", entry["LockIndex"]),
                holder: names.into_iter().find_map(|name| (self.scope.host_of)(name)),
                ttl,
                handle: id.to_string(),
                has_session: true,
                is_named: self.scope.is_whole_name(text(&entry["Key"])),
                is_permanent: ttl.is_none() && !has_checks.contains(&true),
                ..Held::default()
            })
        };
        Ok(items(&entries).filter_map(held).collect())
    }
}
