//! Makes a checker from a source, an order and some words.

use super::detector::{Conflict, Order};
use super::terms::Terms;
use crate::checker::{Checker, Topic};
use crate::findings::{Findings, count};
use crate::state::State;
use splitbrain_core::verdict::Measurement;
use splitbrain_core::{Event, Verdict};

/// Turns events into acts.
pub(super) trait Source {
    /// Adds the act of `event` to `order`, if it has one. Returns the result of [`Order::add`].
    fn read(&mut self, event: &Event, state: &State, order: &mut Order) -> Option<Conflict>;

    fn figures(&self, _: &Order) -> Vec<Measurement> {
        Vec::new()
    }
}

impl<Read: Fn(&Event, &State, &mut Order) -> Option<Conflict>> Source for Read {
    fn read(&mut self, event: &Event, state: &State, order: &mut Order) -> Option<Conflict> {
        self(event, state, order)
    }
}

/// A checker without its source and its order. It has the name of its guarantee.
pub(super) struct Row {
    pub topics: &'static [Topic],
    pub terms: Terms,
    /// What a conflict says about a number, for example `had two leaders`.
    pub harm: &'static str,
    /// Why the run proves nothing if no act was compared. `None` if it needs no act.
    pub missing: Option<&'static str>,
    /// Returns why the checker does not apply to a run without a conflict.
    pub exemption: fn(&State) -> Option<&'static str>,
}

impl Row {
    pub fn checker(self, source: impl Source + 'static, order: Order) -> Box<dyn Checker> {
        Box::new(RowChecker {
            row: self,
            source,
            order,
            early: Findings::default(),
        })
    }

    fn verdict(&self, order: &Order, state: &State) -> Verdict {
        let Terms { guarantee, noun, .. } = self.terms;
        let name = guarantee.name();
        let anomalies = order.judge(state, |conflict| self.terms.fact(conflict));
        if let (0, Some(why)) = (order.wrong, (self.exemption)(state)) {
            return Verdict::not_applicable(name, why);
        }
        if let (0, Some(why)) = (order.compared, self.missing) {
            return state.no_evidence_verdict(name, guarantee, why);
        }
        let numbers = match anomalies.len() {
            0 => format!("no {noun}"),
            n => count(n as u64, noun, &format!("{noun}s")),
        };
        let reports = count(order.compared, "report", "reports");
        Verdict::new(
            name,
            format!("{numbers} {}, according to {reports}", self.harm),
            anomalies,
        )
    }
}

struct RowChecker<S> {
    row: Row,
    source: S,
    order: Order,
    early: Findings,
}

impl<S: Source> Checker for RowChecker<S> {
    fn topics(&self) -> &'static [Topic] {
        self.row.topics
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        if let Some(conflict) = self.source.read(event, state, &mut self.order) {
            self.early.add(self.row.terms.fact(&conflict));
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.early)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        Verdict {
            measurements: self.source.figures(&self.order),
            ..self.row.verdict(&self.order, state)
        }
    }
}
