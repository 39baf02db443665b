//! Implements `check --model NAME --html FILE`.
use crate::exit::Failure;
use splitbrain_core::Validity;
use splitbrain_linear::models::{Explanation, History};
use splitbrain_report::linearization::{DiagramOperation, Linearization, linearization_html};
use std::path::Path;

/// Content of the HTML page that draws a linearization or a violation.
pub struct LinearizationPage<'a> {
    pub title: String,
    pub validity: Validity,
    pub summary: &'a str,
    pub history: &'a History,
    /// Index of the key that has a violation, and the explanation of the violation.
    pub explanation: Option<&'a (usize, Explanation)>,
    /// A valid sequential order of the operations. If the history has several keys, the order covers only the first
    /// key. Used only if `explanation` is `None`.
    pub order: &'a [u32],
}

impl LinearizationPage<'_> {
    pub fn write(self, target: &Path) -> Result<(), Failure> {
        let partition = self.explanation.map_or(0, |(partition, _)| *partition);
        let explanation = self.explanation.map(|(_, explanation)| explanation);
        let call = |number| {
            let (source, text) = self.history.describe_call(partition, number);
            DiagramOperation {
                process: self.history.invoking_process(source).to_string(),
                text,
                invoked: source.invocation_line.into(),
                completed: Some(source.completion_line.into()).filter(|line| *line > 0),
            }
        };
        let next = explanation.iter().flat_map(|explanation| &explanation.unplaced_calls);
        let html = linearization_html(&Linearization {
            title: match self.history.partition_count() {
                0 | 1 => self.title,
                keys => format!("{}, one of {keys} keys", self.title),
            },
            validity: self.validity,
            summary: self.summary,
            order: explanation.map_or(self.order, |explanation| &explanation.valid_order),
            state: explanation.and_then(|explanation| explanation.state.as_deref()),
            conflict: explanation.map_or(&[], |explanation| &explanation.conflicting_calls),
            next: next.map(|next| (next.call, next.can_be_next)).collect(),
            call: &call,
        });
        let failed = |e| Failure::usage_error(format!("failed to write {}: {e}", target.display()));
        splitbrain_runner::run_store::write_output(target, &html).map_err(failed)
    }
}
