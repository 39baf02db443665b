//! Drops the rows that forge answers of a protocol which the program does not use.
use super::Card;
use splitbrain_analysis::steps::Learned;
use splitbrain_core::Plan;
use splitbrain_core::writes::WriteProtocol;

/// Returns the protocols of which the first fault of `plan` needs one, and their names.
fn needed_protocols(plan: &Plan) -> Option<(&'static [WriteProtocol], &'static str)> {
    let requests = plan.script.first()?.failing_requests()?;
    Some(match requests.answer.http_status() {
        Some(_) => (&[WriteProtocol::Http], "HTTP/1"),
        None => (&[WriteProtocol::Redis, WriteProtocol::Postgres], "Redis or PostgreSQL"),
    })
}

impl Card<'_> {
    /// `fault_free` has the requests of the run without faults. A row that the user has named runs in any case.
    pub(super) fn drop_unused_protocols(&mut self, fault_free: &Learned) {
        let has_names = self
            .options
            .selected
            .as_ref()
            .is_some_and(|names| names.iter().all(|name| name != "all"));
        if has_names || fault_free.protocols.is_empty() || !fault_free.unread.is_empty() {
            return;
        }
        self.waiting.retain(|(index, plan)| {
            let entry = &mut self.entries[*index];
            let is_unused = |(needed, _): &(&[WriteProtocol], &str)| {
                needed.iter().all(|protocol| !fault_free.protocols.contains(protocol))
            };
            let Some((_, names)) = needed_protocols(plan).filter(is_unused).filter(|_| entry.row.runs == 0) else {
                return true;
            };
            entry.case = None;
            entry.row.is_pending = false;
            entry.row.is_inapplicable = true;
            entry.row.summary = format!("needs a program that uses {names}");
            false
        });
    }
}
