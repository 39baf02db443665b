//! Starts the taps of the agents.
use super::agent_connection::TapReceiver;
use super::{COMMAND_TIMEOUT, RemoteCluster};
use splitbrain_core::Name;
use splitbrain_host::network::tap::{FindingSink, Settings};
use std::collections::BTreeMap;
use std::sync::Mutex;

/// The settings and the sink of each host that has a tap.
pub(super) type Taps = Mutex<BTreeMap<Name, (Settings, FindingSink)>>;

impl RemoteCluster {
    /// Lets the current agent of a host start its tap, if the host has one.
    pub(super) fn order_tap(&self, name: Name) -> Result<(), String> {
        let host = self.host(name)?;
        let tap = self.taps.lock().expect("the mutex is not poisoned").get(&name).cloned();
        if host.is_down() {
            return Ok(());
        }
        let Some((settings, sink)) = tap else {
            return Ok(());
        };
        let has_own_clock = self.shared_clocks.get(&name).is_none_or(|with| with != "control");
        // The first write must not arrive before the first measurement of the clock.
        host.connection.await_clock()?;
        let reply = host.connection.start_tap(settings, TapReceiver { sink, has_own_clock });
        reply.wait_for_reply(COMMAND_TIMEOUT).map(drop)
    }
}
