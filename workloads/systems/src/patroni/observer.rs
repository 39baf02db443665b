//! Observes PostgreSQL and Patroni on one host.
//!
//! In synchronous mode, Patroni may promote any replica until it has selected the first synchronous replica. The first
//! primary therefore reports `ready` only after this selection.
use super::postgres::{Postgres, QueryError};
use serde_json::Value;
use splitbrain_core::{Epoch, Outcome, Role};
use splitbrain_frame::observed::ObserverSettings;
use splitbrain_frame::rows::RowStore;
use splitbrain_frame::status_observer::{Observation, PollError, StatusSource};
use splitbrain_frame::status_page::StatusPage;
use std::net::SocketAddr;

/// Observes one host. With `NEEDS_KEY`, a primary leads only while its Patroni reports the leader key.
pub(super) struct Member<const NEEDS_KEY: bool> {
    settings: ObserverSettings,
    postgres: Postgres,
    key: StatusPage,
    /// Start time of PostgreSQL in the previous observation.
    started: Option<String>,
    has_joined: bool,
}

/// Returns the start time, the timeline of a primary, and the server from which a replica receives the log. After a
/// failover, a replica first reads the old timeline and then reconnects, so a connection counts only after 2 s.
const STATUS: &str = "SELECT pg_postmaster_start_time(), \
    CASE WHEN NOT pg_is_in_recovery() THEN left(pg_walfile_name(pg_current_wal_lsn()), 8) END, \
    (SELECT sender_host FROM pg_stat_wal_receiver JOIN pg_stat_activity USING (pid) \
     WHERE status = 'streaming' AND now() - backend_start NOT BETWEEN '0 s' AND '2 s')";

impl<const NEEDS_KEY: bool> StatusSource for Member<NEEDS_KEY> {
    fn new(settings: ObserverSettings) -> Self {
        Member {
            postgres: Postgres::new(&settings),
            key: page(&settings, "/leader"),
            settings,
            started: None,
            has_joined: false,
        }
    }

    async fn poll(&mut self) -> Result<Observation, PollError> {
        let rows = self.postgres.query(STATUS).await.map_err(|error| match error {
            QueryError::Refused(why) => PollError::NotLeading(why),
            QueryError::Unknown(why) => PollError::Unknown(Outcome::Info(why)),
        })?;
        let column = |n| rows.first().and_then(|row| row.get(n));
        let (role, timeline, leader) = match (column(1), column(2)) {
            (Some(timeline), _) => (
                Role::Leader,
                u64::from_str_radix(timeline, 16).ok(),
                Some(self.settings.host),
            ),
            (None, Some(sender)) => (
                Role::Follower,
                None,
                sender.parse().ok().and_then(|ip| self.settings.host_at_ip(ip)),
            ),
            (None, None) => return Err(PollError::NotLeading("the replica has no primary".into())),
        };
        let previous = std::mem::replace(&mut self.started, column(0).map(str::to_string));
        self.has_joined = self.has_joined || timeline != Some(1) || is_configured(&self.settings).await == Ok(true);
        if NEEDS_KEY && role == Role::Leader && self.key.is_successful().await != Ok(true) {
            return Err(PollError::NotLeading("Patroni does not confirm the leader key".into()));
        }
        let epoch = timeline.map_or(Epoch::NONE, Epoch);
        Ok(Observation {
            role,
            epoch,
            leader,
            is_reign_uninterrupted: previous == self.started,
        })
    }

    fn has_joined(&self) -> bool {
        self.has_joined
    }
}

fn page(settings: &ObserverSettings, path: &str) -> StatusPage {
    StatusPage::new(SocketAddr::new(settings.ip(), 8008), path).expect("a client without TLS can be created")
}

/// Returns `true` if Patroni needs no synchronous replica, or has selected one.
async fn is_configured(settings: &ObserverSettings) -> Result<bool, Outcome> {
    let config: Value = page(settings, "/config").read().await?;
    if config["synchronous_mode"] == false || settings.addresses.len() == 1 {
        return Ok(true);
    }
    let cluster: Value = page(settings, "/cluster").read().await?;
    Ok(cluster["members"]
        .as_array()
        .into_iter()
        .flatten()
        .any(|member| member["role"] == "sync_standby"))
}
