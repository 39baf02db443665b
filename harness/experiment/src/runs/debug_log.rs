//! Turns the `tracing` events of Splitbrain into lines, and notices long waits.
//!
//! An event with the field `waits_for` says what its thread waits for from now on. An empty text ends the wait.
//!
//! Caveat: the log of a run has only the events of the thread that executes the run.
use splitbrain_core::escape::show_hidden_chars;
use std::collections::VecDeque;
use std::fmt::{self, Write};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tracing::field::{Field, Visit};
use tracing::subscriber::Interest;
use tracing::{Dispatch, Event, Metadata, dispatcher};
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::{Layer, Registry};

/// Name of the log in the folder of a failed run.
pub(crate) const FILE: &str = "debug.log";
/// Time after which a wait is reported, and between its reports.
pub(crate) const LONG_WAIT: Duration = Duration::from_secs(10);
/// The log of a run keeps this many of its last lines.
const MAX_LINES: usize = 10_000;

/// Receives what a thread waits for, and the time since the start of the wait.
type OnWait<'a> = &'a (dyn Fn(&str, Duration) + Sync);

/// Gives each line of all threads to `write`. Has no effect if the process has a subscriber already.
pub fn write_debug_log(write: fn(&str)) {
    let _ = dispatcher::set_global_default(subscriber(Dispatch::none(), move |line| write(&line.text)));
}

/// Returns the result of `work` with its log. `on_wait` receives each wait that lasts for another `interval`.
pub(crate) fn capture<T>(interval: Duration, on_wait: Option<OnWait>, work: impl FnOnce() -> T) -> (T, String) {
    let lines = Arc::new(Mutex::new(VecDeque::new()));
    let (send, waits) = channel();
    let kept = Arc::clone(&lines);
    let announce = send.clone();
    let keep = move |line: Line| {
        let mut lines = kept.lock().unwrap_or_else(PoisonError::into_inner);
        if lines.len() == MAX_LINES {
            lines.pop_front();
        }
        lines.push_back(line.text);
        if line.waits_for.is_some() {
            let _ = announce.send(line.waits_for);
        }
    };
    let result = std::thread::scope(move |scope| {
        match on_wait {
            // Without the thread, only the reports are missing.
            Some(report) => {
                drop(std::thread::Builder::new().spawn_scoped(scope, move || watch(&waits, interval, report)))
            }
            None => drop(waits),
        }
        let result = dispatcher::with_default(&subscriber(dispatcher::get_default(Dispatch::clone), keep), work);
        let _ = send.send(None);
        result
    });
    let lines = lines.lock().unwrap_or_else(PoisonError::into_inner);
    (result, lines.iter().map(String::as_str).collect())
}

fn watch(waits: &Receiver<Option<String>>, interval: Duration, report: &dyn Fn(&str, Duration)) {
    let mut what = String::new();
    let mut since = Instant::now();
    loop {
        match waits.recv_timeout(interval) {
            Ok(Some(next)) => {
                what = next;
                since = Instant::now();
            }
            Err(RecvTimeoutError::Timeout) if what.is_empty() => {}
            Err(RecvTimeoutError::Timeout) => report(&what, since.elapsed()),
            Ok(None) | Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

struct Line {
    text: String,
    waits_for: Option<String>,
}

impl Visit for Line {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let value = show_hidden_chars(&format!("{value:?}")).to_string();
        let _ = match field.name() {
            "message" => write!(self.text, " {value}"),
            _ if value.is_empty() => Ok(()),
            name => write!(self.text, " {name}={value:?}"),
        };
        if field.name() == "waits_for" {
            self.waits_for = Some(value);
        }
    }
}

fn subscriber(outer: Dispatch, sink: impl Fn(Line) + Send + Sync + 'static) -> Dispatch {
    let began = Instant::now();
    Dispatch::new(Registry::default().with(Lines { began, outer, sink }))
}

/// Gives the events of Splitbrain to `sink`. The subscriber of the user's program, `outer`, still receives all events.
struct Lines<F> {
    began: Instant,
    outer: Dispatch,
    sink: F,
}

fn is_ours(metadata: &Metadata<'_>) -> bool {
    metadata.is_event() && metadata.target().starts_with("splitbrain")
}

impl<F: Fn(Line) + 'static> Layer<Registry> for Lines<F> {
    fn register_callsite(&self, _: &'static Metadata<'static>) -> Interest {
        Interest::sometimes()
    }

    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, Registry>) -> bool {
        is_ours(metadata) || (metadata.is_event() && self.outer.enabled(metadata))
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, Registry>) {
        if is_ours(event.metadata()) {
            let seconds = self.began.elapsed().as_secs_f64();
            let source = event.metadata().target();
            let mut line = Line {
                text: format!("{seconds:8.3} s  {}:", source.trim_start_matches("splitbrain_")),
                waits_for: None,
            };
            event.record(&mut line);
            line.text.push('\n');
            (self.sink)(line);
        }
        if self.outer.enabled(event.metadata()) {
            self.outer.event(event);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_wait_is_reported_and_an_outer_subscriber_misses_nothing() {
        let (report, reported) = channel();
        let on_wait = |what: &str, _| report.send(what.to_string()).unwrap();
        let ((what, inner), outer) = capture(LONG_WAIT, None, || {
            capture(Duration::from_millis(1), Some(&on_wait), || {
                tracing::debug!(waits_for = "c1", "started\n{}", 3);
                tracing::debug!(target: "hyper", "foreign");
                reported.recv_timeout(Duration::from_secs(60))
            })
        });
        assert_eq!(what.unwrap(), "c1");
        for log in [inner, outer] {
            assert!(
                log.ends_with("3 waits_for=\"c1\"\n") && log.lines().count() == 1,
                "{log}"
            );
        }
    }
}
