//! A later start and other names of the hosts change no verdict and no cause. A slower run has the same violations.
//!
//! Tolerances, all for the slower run:
//!
//! - Some allowances are fixed, such as the second in which a leader must react. They do not grow with the timeouts,
//!   so a harm that is shorter than the failure timeout and [`ALLOWANCES`] may become a violation, or cease to be one.
//! - Hazards and causes have such allowances too, and are not compared.
//! - The manual demands work once a second, and a calendar cannot be slower. Such runs are left out.
use super::Law;
use super::edit::{self, signal_of};
use super::judged::{Harm, Judged};
use super::tally::{Pair, Tally};
use regex::{Captures, Regex};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use splitbrain_core::time::format_exact;
use splitbrain_core::{Anomaly, Body, ClockOffset, Event, History, Name, Nanos, Severity};

/// It is no multiple of a usual period.
const SHIFT: Nanos = Nanos::millis(7013);
const FACTOR: u64 = 2;
const ALLOWANCES: Nanos = Nanos::secs(2);
/// The default of the key `idle`.
const IDLE: Nanos = Nanos::secs(2);

pub fn check(before: &Judged, tally: &mut Tally) {
    let law = Law::TimesAndNamesChangeNothing;
    for (change, history) in [
        ("a later start", shifted(&before.history)),
        ("other names", renamed(&before.history)),
    ] {
        let after = &Judged::new(history);
        tally.compare(
            Pair {
                law,
                change,
                before,
                after,
            },
            before.difference(after),
        );
    }
    if before.history.header.plan.deploy.schedule.is_none() && !works_rarely(&before.history) {
        let after = &Judged::new(slower(&before.history));
        let difference = Harm::ALL.into_iter().find_map(|harm| {
            let lost = lasting_violation(before, after, harm, 1)
                .map(|old| format!("a violation of {} goes", old.guarantee.name()));
            lost.or(lasting_violation(after, before, harm, FACTOR)
                .map(|new| format!("a violation of {} comes", new.guarantee.name())))
        });
        let change = "half the speed";
        tally.compare(
            Pair {
                law,
                change,
                before,
                after,
            },
            difference,
        );
    }
}

/// Returns a violation that `own` has and `other` lacks, unless it is within the tolerance.
fn lasting_violation<'a>(own: &'a Judged, other: &Judged, harm: Harm, factor: u64) -> Option<&'a Anomaly> {
    if other.severity_of(harm) == Some(Severity::Violation) {
        return None;
    }
    let tolerance = own.history.header.failure_timeout() + ALLOWANCES * factor;
    let is_clear = |anomaly: &Anomaly| harm == Harm::Repetition || anomaly.to - anomaly.from > tolerance;
    own.findings_of(harm)
        .find(|anomaly| anomaly.severity == Severity::Violation && is_clear(anomaly))
}

/// Returns `true` if the work shows the leaders, and would come less than once a second in the slower run.
fn works_rarely(history: &History) -> bool {
    let signal = history.header.plan.deploy.judged_signal();
    let has_claims = signal.is_none_or(|signal| signal.elected.is_some() || signal.is_sampled());
    let times = history
        .events
        .iter()
        .filter_map(|event| Some((event.worker()?, event.time)));
    !has_claims && super::replay::pace(times).is_some_and(|pace| pace * FACTOR > Nanos::secs(1))
}

/// The hosts have taken longer to start.
fn shifted(history: &History) -> History {
    let mut history = history.clone();
    for event in &mut history.events[1..] {
        edit::move_times(event, |time| time + SHIFT);
    }
    history
}

/// Each replica gets the name of the next one.
fn renamed(history: &History) -> History {
    let old = edit::replicas(&history.header);
    let next = |name: Name| {
        old.iter()
            .position(|own| *own == name)
            .map_or(name, |at| old[(at + 1) % old.len()])
    };
    let words: Vec<_> = old.iter().map(Name::as_str).collect();
    let pattern = Regex::new(&format!(r"(?-u:\b)(?:{})(?-u:\b)", words.join("|"))).unwrap();
    let rename = |text: String| {
        let new = |word: &Captures| next(word[0].parse().unwrap()).to_string();
        pattern.replace_all(&text, new).into_owned()
    };
    let mut history = history.clone();
    if let Some(effects) = &mut history.header.plan.deploy.effects {
        effects.on = effects.host(&history.header.hosts).map(|host| host.to_string());
    }
    history.header.plan = serde_json::from_str(&rename(history.header.plan.to_json().to_string())).unwrap();
    for event in &mut history.events {
        match &mut event.body {
            // Most events are of this kind, and the way through their text is slow.
            Body::Observe { host, answer } => {
                *host = next(*host);
                answer
                    .iter_mut()
                    .for_each(|status| status.leader = status.leader.map(next));
            }
            _ => *event = Event::read_line(rename(serde_json::to_string(event).unwrap()).as_bytes()).unwrap(),
        }
    }
    history
}

/// Each time, timeout and bound is longer by [`FACTOR`].
fn slower(history: &History) -> History {
    let mut history = history.clone();
    let header = &mut history.header;
    let write_idle = header.plan.write_idle();
    if let Some(signal) = signal_of(header).filter(|signal| !signal.is_sampled()) {
        signal.delay = Some(signal.line_delay());
        let has_lines = signal.work.is_some() || signal.job.is_some();
        signal.idle = signal.idle.or(Some(if has_lines { IDLE } else { write_idle }));
    }
    header.plan = with_longer_durations(&header.plan);
    for promise in &mut header.promises {
        promise.time_bound = promise.time_bound.map(|bound| bound * FACTOR);
        promise.failure_timeout = promise.failure_timeout.map(|timeout| timeout * FACTOR);
    }
    for event in &mut history.events {
        edit::move_times(event, |time| time * FACTOR);
        match &mut event.body {
            Body::Fault(step) | Body::Verify(step) | Body::Heal(step) => {
                step.action = with_longer_durations(&step.action)
            }
            Body::Lock(_, lock) => {
                lock.age = lock.age * FACTOR;
                lock.ttl = lock.ttl.map(|ttl| ttl * FACTOR);
            }
            Body::Standby { duration, .. } | Body::SchedulingDelay { duration } | Body::Stalled { duration } => {
                *duration = *duration * FACTOR;
            }
            Body::Skipped(_, skip) => skip.duration = skip.duration * FACTOR,
            _ => {}
        }
    }
    history
}

/// Plans and actions have their durations as text.
fn with_longer_durations<T: Serialize + DeserializeOwned>(value: &T) -> T {
    let mut json = serde_json::to_value(value).unwrap();
    lengthen(&mut json);
    serde_json::from_value(json).unwrap()
}

fn lengthen(json: &mut Value) {
    match json {
        Value::Array(list) => list.iter_mut().for_each(lengthen),
        Value::Object(table) => table.values_mut().for_each(lengthen),
        Value::String(text) if text.ends_with(char::is_alphabetic) => {
            if let Ok(duration) = text.parse::<Nanos>() {
                *text = format_exact(duration * FACTOR);
            } else if let Ok(ClockOffset(offset)) = text.parse() {
                *text = ClockOffset(offset * FACTOR as i64).to_string();
            }
        }
        _ => {}
    }
}
