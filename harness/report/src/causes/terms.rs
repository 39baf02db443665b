//! Fills the sentences of the catalogue with the figures of a run, and with the names of the user.
use super::clue::{Clue, Figure};
use super::course::Course;
use super::grants;
use crate::Run;
use crate::text::truncate_text;
use serde::Deserialize;
use serde::de::value::{Error, StrDeserializer};
use splitbrain_core::Nanos;

/// Maximum number of characters of a pattern, of a fault or of a job in a sentence.
const MAX_QUOTE: usize = 60;

/// What all sentences of a run share.
#[derive(Clone, Debug, Default)]
pub(crate) struct Terms {
    pub lease: Nanos,
    /// The usual time between two renewals, if a witness has seen some.
    pub renewals: Option<Nanos>,
    /// The pattern of the work, or else the kind of the first write.
    pub work: Option<String>,
    /// The pattern of a step-down.
    pub deposed: Option<String>,
    /// See [`stack`].
    pub stack: String,
}

/// Returns the words of a plan that can name its libraries and its servers, in lower case.
pub(super) fn stack(run: &Run) -> String {
    let plan = &run.header.plan;
    let mut words = vec![plan.system.clone(), plan.title()];
    words.extend(plan.deploy.server_system.clone());
    words.extend(
        plan.deploy
            .programs()
            .flat_map(|program| [program.command.clone(), program.units.join(" ")]),
    );
    words.extend(run.header.versions.keys().cloned());
    words.extend(run.header.hosts.iter().map(|host| host.name.to_string()));
    words.join(" ").to_lowercase()
}

/// Formats a time as the sentences have it: `0.9 s`, `2 s`, `40 ms`.
pub(crate) fn seconds(time: Nanos) -> String {
    match time < Nanos::millis(100) {
        true => format!("{} ms", time.0 / 1_000_000),
        false => format!("{} s", format!("{:.1}", time.as_secs_f64()).trim_end_matches(".0")),
    }
}

impl Terms {
    pub(super) fn of(course: &Course) -> Terms {
        let run = course.run;
        let signal = run.header.plan.deploy.judged_signal();
        let kind = || {
            let mut writes = run.events.iter().filter_map(|event| event.write());
            writes
                .find(|(_, write)| write.is_work())
                .map(|(_, write)| write.kind.clone())
        };
        Terms {
            lease: grants::lease(course).unwrap_or(course.lease),
            renewals: grants::renewal_period(course),
            work: signal.and_then(|signal| signal.work.clone().or_else(kind)),
            deposed: signal.and_then(|signal| signal.deposed.clone()),
            stack: stack(run),
        }
    }

    /// Replaces each `{name}` of `template`. The values are not searched for further names.
    pub fn fill(&self, template: &str, clue: Option<&Clue>) -> String {
        let mut parts = template.split('{');
        let mut text = parts.next().unwrap_or_default().to_string();
        for part in parts {
            match part
                .split_once('}')
                .and_then(|(name, rest)| Some((self.value(name, clue)?, rest)))
            {
                Some((value, rest)) => text.extend([&value, rest]),
                None => text.extend(["{", part]),
            }
        }
        text
    }

    fn value(&self, name: &str, clue: Option<&Clue>) -> Option<String> {
        let share = |percent: u64| seconds(Nanos(self.lease.0 / 100 * percent));
        let quoted = |work: &String| format!("the work '{}'", truncate_text(work, MAX_QUOTE));
        Some(match name {
            "lease" => share(100),
            "deadline" => share(75),
            "period" | "timeout" => share(20),
            "Renew" => match self.renewals.filter(|period| *period <= Nanos(self.lease.0 / 4)) {
                Some(period) => format!("Keep renewing every {}", seconds(period)),
                None => format!("Renew at least every {}", share(20)),
            },
            "work" => self.work.as_ref().map_or("the work".into(), quoted),
            "deposed" => self
                .deposed
                .as_ref()
                .map_or("it".into(), |line| format!("'{}'", truncate_text(line, MAX_QUOTE))),
            "host" => clue?.host.to_string(),
            "rival" => clue?.rival.map_or("another replica".into(), |rival| rival.to_string()),
            "fault" => truncate_text(&clue?.hit?.fault.description, MAX_QUOTE),
            "object" => truncate_text(&clue?.object, MAX_QUOTE),
            "earlier" => truncate_text(&clue?.earlier, MAX_QUOTE),
            "later" => truncate_text(&clue?.later, MAX_QUOTE),
            _ => {
                let figure = Figure::deserialize(StrDeserializer::<Error>::new(name)).ok()?;
                seconds(*clue?.figures.get(&figure)?)
            }
        })
    }
}
