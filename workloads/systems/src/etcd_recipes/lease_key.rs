//! The system `etcd-lease`: one key with a lease. The candidate that creates the key is the leader. The other
//! candidates wait until the key is deleted.
//!
//! The transaction that creates the key fails if the key already exists. If the transaction succeeds, the revision in
//! etcd's reply is the `create_revision` of the new key. When the key is deleted, all waiting candidates try to create
//! it at the same time.
//!
//! A candidate may find that the key already exists with the candidate's own lease. This means that one of its earlier
//! attempts has succeeded. The candidate leads as soon as it knows the create revision of its key.
use super::calls::{self, Held};
use splitbrain_drivers::etcd::{CallError, EtcdClient};

const KEY: &str = "splitbrain/leader";

/// Waits until the candidate has created the key with `lease`. `name` is stored as the value of the key.
pub(super) async fn campaign(client: &EtcdClient, lease: u64, name: &str) -> Result<Held, CallError> {
    loop {
        let found = calls::create(client, KEY, name, lease).await?;
        if found.lease == lease {
            return Ok(Held {
                key: KEY.to_string(),
                revision: found.revision,
            });
        }
        calls::wait_for_delete(client, KEY, found.store_revision).await?;
    }
}
