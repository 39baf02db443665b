//! Finds the kinds of log line that a program writes only after a fault.
//!
//! Such a line shows that the program has entered code for the handling of errors, which is rarely tested. The line,
//! and its order among the new lines of other hosts, count as coverage. A later episode injects a fault at the line.
use super::{Moment, Observer, mix};
use splitbrain_core::{Name, Nanos, fatal_lines};
use std::collections::BTreeMap;

/// Maximum number of templates in one run. A log with random words would otherwise have no limit.
const MAX_TEMPLATES: usize = 5000;
/// Number of words below which a template would match unrelated lines.
const MIN_WORDS: usize = 3;

/// The first line of each *template* in the logs of a run. A template consists of the first words without digits.
#[derive(Default)]
pub struct LogTemplates(BTreeMap<String, (Nanos, Name)>);

impl LogTemplates {
    /// Adds a line that `host` has written at a time of the history. The lines may come in any order.
    pub fn add_line(&mut self, host: Name, time: Nanos, line: &str) {
        let template = fatal_lines::signature(line);
        if template.split(' ').count() >= MIN_WORDS && (self.0.len() < MAX_TEMPLATES || self.0.contains_key(&template))
        {
            let first = self.0.entry(template).or_insert((time, host));
            *first = (time, host).min(*first);
        }
    }
}

impl Observer<'_> {
    /// Records the templates that first occur during the episodes. All events must have been processed.
    pub fn add_log_templates(&mut self, templates: LogTemplates) {
        let firsts = templates
            .0
            .into_iter()
            .map(|(template, (time, host))| (self.elapsed(time), host, template));
        let mut firsts = Vec::from_iter(firsts.filter(|(at, ..)| Nanos::ZERO < *at && *at < self.result.faults_end));
        firsts.sort();
        let mut previous = None;
        for (at, host, template) in firsts {
            let hash = template.bytes().map(u64::from).fold(2, mix);
            let before = previous.replace((host, hash)).filter(|(other, _)| *other != host);
            for feature in before.map(|(_, before)| mix(before, hash)).into_iter().chain([hash]) {
                self.result.states.insert(feature, Moment { at, trigger: None });
            }
            self.result.log_templates.push((at, template));
        }
    }
}
