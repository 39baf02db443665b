//! Detects the trigger `job-repeated`. No single host can report it, because each knows only its own jobs.
use splitbrain_core::script::{Condition, Trigger};
use splitbrain_core::{Body, Event, Name};
use std::collections::BTreeMap;

/// The key of the last job of each host.
#[derive(Default)]
pub(crate) struct LastJobs(BTreeMap<Name, String>);

impl LastJobs {
    /// Returns the event of the trigger, if `event` starts the last job of another host.
    pub(crate) fn repetition(&mut self, event: &Event) -> Option<Event> {
        let Body::Job { host, key, line } = &event.body else {
            return None;
        };
        self.0.insert(*host, key.clone());
        let is_repeated = self.0.iter().any(|(other, last)| other != host && last == key);
        is_repeated.then(|| Event {
            body: Body::Logged {
                host: *host,
                when: Condition::Event(Trigger::JobRepeated),
                line: line.clone(),
            },
            ..event.clone()
        })
    }
}
