//! The system `etcd-lock`: the lock API of etcd (`v3lock`: Lock and Unlock). The etcd *server*, and not the client,
//! waits until the lock is free.
//!
//! A `Lock` request contains the name of the lock and a lease. The server replies when the client holds the lock. The
//! reply contains the name of a key that "exists so long as the lock is held by the caller". The server uses the same
//! algorithm as the clients in the system `etcd-election`.
//!
//! **The fencing token** is the create revision of the lock's key. The reply to the `Lock` request does not contain the
//! create revision. The candidate reads the create revision from the key before it starts to lead. If the key does not
//! exist, the candidate requests the lock again. etcd 3.4 grants the lock even if the client's lease expired while the
//! client was waiting. The key then no longer exists. See Jepsen's analysis of etcd 3.4.3, and etcd issue 11456.
//!
//! **Lost lock requests.** A lock request is lost if the connection to the server breaks, or if the server does not
//! reply to keepalives. By default, the candidate repeats a lost lock request with the same lease, as the documentation
//! of etcd allows.
//!
//! Retrying a lock request is unsafe, because both attempts share one etcd key. The server that handles the first
//! attempt eventually notices that the client has disconnected. That server then deletes the key, and the client loses
//! the lock. With the option `lost-call = new-lease`, the candidate does not repeat a lost request, but starts a new
//! session with a new key.
use super::calls::{self, Held, TIMEOUT, missing};
use serde_json::json;
use splitbrain_drivers::etcd::{CallError, EtcdClient, decode_base64, encode_base64};

const NAME: &str = "splitbrain/lock";

/// Waits until the server grants the lock to `lease`, and returns the etcd key of the lock. Returns `None` if this key
/// has already been deleted, for example because `lease` expired during the wait.
pub(super) async fn lock(client: &EtcdClient, lease: u64) -> Result<Option<Held>, CallError> {
    let body = json!({"name": encode_base64(NAME), "lease": lease});
    let reply = client.call_without_timeout("/v3/lock/lock", &body).await?;
    let key = decode_base64(&reply["key"])
        .filter(|key| !key.is_empty())
        .ok_or_else(|| missing("a key", &reply))?;
    let found = calls::look_up(client, &key).await?;
    Ok(found.map(|found| Held {
        key,
        revision: found.revision,
    }))
}

pub(super) async fn unlock(client: &EtcdClient, held: &Held) -> Result<(), CallError> {
    let body = json!({"key": encode_base64(&held.key)});
    client.call("/v3/lock/unlock", &body, TIMEOUT).await.map(drop)
}

#[cfg(test)]
#[allow(dead_code)] // these tests need only replies
#[path = "../../../drivers/src/etcd/test_server.rs"]
mod test_server;

#[cfg(test)]
mod tests {
    use super::test_server::{Reaction, server};
    use super::*;

    /// Requests the lock from a test server. The test server sends `reply` to the lock request and to the read of the
    /// key.
    async fn lock_with(reply: &'static str) -> Result<Option<Held>, CallError> {
        let client = EtcdClient::new(vec![server(Reaction::Reply(reply)).await]).unwrap();
        lock(&client, 9).await
    }

    #[tokio::test]
    async fn the_token_is_the_create_revision_of_the_key() {
        let held = lock_with(r#"{"key":"a2V5","header":{"revision":"7"},"kvs":[{"create_revision":"5","lease":"9"}]}"#);
        let expect = Held {
            key: "key".to_string(),
            revision: 5,
        };
        assert_eq!(held.await, Ok(Some(expect)));
    }

    #[tokio::test]
    async fn a_lock_without_a_key_is_not_held() {
        assert_eq!(lock_with(r#"{"key":"a2V5","header":{"revision":"7"}}"#).await, Ok(None));
        let nameless = lock_with(r#"{"header":{"revision":"7"}}"#).await;
        assert!(matches!(nameless, Err(CallError::Lost(_))), "{nameless:?}");
    }
}
