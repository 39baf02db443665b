//! The Leases of a Kubernetes API server, as `NAMESPACE/NAME`.
//!
//! The server never ends a Lease. A Lease has expired if another holder takes it after its duration.
use super::Scope;
use super::polled::{Held, Listing};
use super::watch::{Notices, parts_of};
use super::web::{Api, items, text};
use crate::connection::Failure;
use serde_json::{Value, json};
use splitbrain_core::Nanos;

/// The API servers have Leases of their own.
const PATH: &str = "/apis/coordination.k8s.io/v1/leases?labelSelector=!apiserver.kubernetes.io/identity";

pub(super) struct Leases {
    api: Api,
    scope: Scope,
}

impl Leases {
    pub fn new(url: &str, scope: Scope) -> Result<Leases, Failure> {
        Api::new(url).map(|api| Leases { api, scope })
    }
}

impl Listing for Leases {
    /// The preconditions of a deletion.
    type Handle = Value;

    async fn end(&mut self, lock: &Held<Value>) -> Result<(), Failure> {
        let path = format!(
            "/apis/coordination.k8s.io/v1/namespaces/{}",
            lock.key.replace('/', "/leases/")
        );
        let options = json!({"preconditions": lock.handle});
        self.api.send("DELETE", &path, Some(options)).await.map(drop)
    }

    async fn watch(&self) -> Option<Notices> {
        let response = self.api.open(&format!("{PATH}&watch=true")).await?;
        response.is_success().then(|| parts_of(response))
    }

    async fn list(&mut self) -> Result<Vec<Held<Value>>, Failure> {
        let list = self.api.ask(PATH).await?;
        let held = |lease: &Value| {
            let about = &lease["metadata"];
            let spec = &lease["spec"];
            let key = format!("{}/{}", text(&about["namespace"]), text(&about["name"]));
            let identity = text(&spec["holderIdentity"]);
            let seconds = spec["leaseDurationSeconds"].as_u64();
            (!identity.is_empty() && key.starts_with(self.scope.prefix())).then(|| Held {
                handle: json!({"uid": about["uid"], "resourceVersion": about["resourceVersion"]}),
                is_named: self.scope.is_whole_name(&key),
                key,
                grant: format!("{} {} {identity}", text(&about["uid"]), spec["leaseTransitions"]),
                holder: (self.scope.host_of)(identity),
                ttl: seconds.map(|seconds| Nanos::secs(seconds.min(u32::MAX.into()))),
                renewal: Some(text(&spec["renewTime"]).to_string()),
                ..Held::default()
            })
        };
        Ok(items(&list["items"]).filter_map(held).collect())
    }
}
