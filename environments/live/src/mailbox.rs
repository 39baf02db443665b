//! Queue of events that the runner has not polled yet.
//!
//! The number of waiting events per host is limited, so that candidates cannot fill the control process's memory. When
//! a host reaches the limit, its output is not read until the runner has caught up. Events that the control process
//! itself creates are never delayed.
use crate::scripts::Scripts;
use splitbrain_core::{Name, Nanos, WorldEvent};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::Instant;

/// Maximum number of waiting events per host.
const PER_HOST: usize = 512;

#[derive(Debug)]
pub(super) struct Item {
    /// Time at which the control process received the event.
    pub received_at: Nanos,
    /// Host that sent the event, and its incarnation, which increases with each restart. `None` if the control process
    /// created the event.
    pub sender: Option<(Name, u32)>,
    pub event: WorldEvent,
}

#[derive(Default)]
struct State {
    /// Waiting events. The host is `None` if the control process created the event.
    items: VecDeque<(Option<Name>, Item)>,
    offered: BTreeMap<Name, usize>,
    /// What keeps the output of each host from being read. Dropping it ends this.
    brakes: BTreeMap<Name, Vec<Box<dyn Send>>>,
    closed: bool,
    /// Number of events that have occurred, but are still being described.
    announced: usize,
}

#[derive(Default)]
pub(super) struct Mailbox {
    state: Mutex<State>,
    filled: Condvar,
    scripts: Mutex<Scripts>,
}

impl Mailbox {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the mutex is not poisoned")
    }

    /// Returns the findings of the taps that are not ready for the queue. Their lock comes before that of the queue.
    pub fn scripts(&self) -> MutexGuard<'_, Scripts> {
        self.scripts.lock().expect("the mutex is not poisoned")
    }

    /// Adds an event that the control process itself has created. This method never waits.
    pub fn post_control_event(&self, item: Item) {
        self.lock().items.push_back((None, item));
        self.filled.notify_one();
    }

    /// Adds the events of a host. If too many of them now wait, the mailbox keeps the result of `brake` until there is
    /// room again. Returns `false` if the mailbox is closed.
    pub fn post_host_events<T: Send + 'static>(&self, host: Name, items: Vec<Item>, brake: impl FnOnce() -> T) -> bool {
        let mut state = self.lock();
        if state.closed {
            return false;
        }
        let waiting = state.offered.entry(host).or_default();
        *waiting += items.len();
        if *waiting >= PER_HOST {
            state.brakes.entry(host).or_default().push(Box::new(brake()));
        }
        state.items.extend(items.into_iter().map(|item| (Some(host), item)));
        drop(state);
        self.filled.notify_one();
        true
    }

    /// Removes and returns the oldest event. If the mailbox is empty, waits for an event. Returns `None` if no event
    /// arrives before the deadline.
    pub fn take_oldest_event(&self, until: Instant) -> Option<Item> {
        let mut state = self.lock();
        loop {
            if let Some((host, item)) = state.items.pop_front() {
                if let Some(host) = host
                    && let Some(waiting) = state.offered.get_mut(&host)
                {
                    *waiting -= 1;
                    if *waiting < PER_HOST {
                        state.brakes.remove(&host);
                    }
                }
                return Some(item);
            }
            let left = until
                .checked_duration_since(Instant::now())
                .filter(|left| !left.is_zero())?;
            state = self
                .filled
                .wait_timeout(state, left)
                .expect("the mutex is not poisoned")
                .0;
        }
    }

    /// Returns `true` if no event waits, and none is announced.
    pub fn is_empty(&self) -> bool {
        let scripts = self.scripts();
        let state = self.lock();
        scripts.is_empty() && state.items.is_empty() && state.announced == 0
    }

    #[cfg(test)]
    pub fn waiting(&self, host: &str) -> usize {
        self.lock()
            .offered
            .get(&host.parse().unwrap())
            .map_or(0, |count| *count)
    }

    /// Keeps time from jumping while `post` prepares an event in real time.
    pub fn announce(&self, post: impl FnOnce()) {
        self.lock().announced += 1;
        post();
        self.lock().announced -= 1;
    }

    /// Closes the mailbox, and lets all readers go on to their end.
    pub fn close(&self) {
        *self.scripts() = Scripts::default();
        let mut state = self.lock();
        state.closed = true;
        state.brakes.clear();
    }
}
