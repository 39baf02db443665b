//! Finds the calls that prove that a register history is not linearizable.
use super::model::RegisterOp::{self, Cas, Read, Write};
use super::zones::{BY_CAS, Conflict, Zones};

impl Zones<'_> {
    /// Finds a cycle of `cas` operations. In a cycle, every value is written by a `cas` that expects another value of
    /// the cycle.
    pub(super) fn find_cycle(&self) -> Conflict {
        let mut reached = vec![false; self.values.len()];
        let heads = (0..self.values.len()).filter(|v| self.values[*v].position_with_cas_flag & BY_CAS == 0);
        for head in heads {
            let mut value = head;
            while !std::mem::replace(&mut reached[value], true) && self.values[value].replacement_value != 0 {
                value = self.values[value].replacement_value as usize;
            }
        }
        let left = (0..)
            .zip(&reached)
            .find(|(v, reached)| !**reached && self.values[*v as usize].position_with_cas_flag != 0);
        Conflict::CasCycle(left.expect("fewer values were reached than written").0)
    }

    pub(super) fn conflicting_calls(&self, conflict: &Conflict) -> Vec<u32> {
        let mut calls = match *conflict {
            Conflict::NotWritten(value) => match &self.find(|op| *op == Read(value), 1)[..] {
                [] => self.replacing(value),
                read => read.to_vec(),
            },
            Conflict::ReplacedTwice(value) => self.replacing(value),
            Conflict::WrongOrderInCluster(first, second) => {
                let bounds = [self.bounding(first), self.bounding(second)].concat();
                [bounds, self.chain(first, second), self.evidence(second)].concat()
            }
            Conflict::CasCycle(value) => [self.chain(value, value), self.evidence(value)].concat(),
            Conflict::ConflictingZones(a, b) => [self.zone(a), self.zone(b)].concat(),
        };
        calls.sort_unstable();
        calls.dedup();
        calls
    }

    fn find(&self, matches: impl Fn(&RegisterOp) -> bool, limit: usize) -> Vec<u32> {
        let calls = (0..).zip(self.calls);
        let found = calls.filter(|(_, call)| matches(&call.op)).map(|(n, _)| n);
        found.take(limit).collect()
    }

    /// Returns the calls that prove that a `cas` has overwritten `value`.
    fn replacing(&self, value: u32) -> Vec<u32> {
        let mut calls = Vec::new();
        for n in self.find(|op| matches!(*op, Cas { from, .. } if from == value), usize::MAX) {
            let Cas { to, .. } = self.calls[n as usize].op else {
                continue;
            };
            if self.values[to as usize].is_observed() || self.calls[n as usize].is_completed_call() {
                calls.push(n);
                calls.extend(self.evidence(to));
            }
        }
        calls.extend(self.writing(value));
        calls
    }

    fn writing(&self, value: u32) -> Vec<u32> {
        self.find(|op| matches!(*op, Write(v) | Cas { to: v, .. } if v == value), 1)
    }

    /// Returns calls that prove that a value was written. If the write never completed, the proof includes calls that
    /// observed the value.
    fn evidence(&self, value: u32) -> Vec<u32> {
        let mut calls = Vec::new();
        let mut value = value;
        for _ in 0..self.values.len() {
            let write = self.writing(value);
            let is_complete = write.iter().any(|n| self.calls[*n as usize].is_completed_call());
            calls.extend(write);
            let read = self.find(|op| *op == Read(value), 1);
            value = self.values[value as usize].replacement_value;
            if is_complete || !read.is_empty() || value == 0 {
                calls.extend(read);
                break;
            }
        }
        calls
    }

    /// Follows the chain of `cas` operations from the value `first` to the value `last`. Returns the calls that wrote
    /// the values in this chain.
    fn chain(&self, first: u32, last: u32) -> Vec<u32> {
        let mut values = vec![first];
        let mut value = first;
        for _ in 0..self.values.len() {
            value = self.values[value as usize].replacement_value;
            if value == 0 || value == first {
                break;
            }
            values.push(value);
            if value == last {
                break;
            }
        }
        values.sort_unstable();
        self.find(
            |op| matches!(*op, Write(v) | Cas { to: v, .. } if values.binary_search(&v).is_ok()),
            usize::MAX,
        )
    }

    /// Among the calls that read or write `value`, returns the first to complete and the last to be invoked.
    fn bounding(&self, value: u32) -> Vec<u32> {
        let uses = |op: &RegisterOp| matches!(*op, Read(v) | Write(v) | Cas { to: v, .. } if v == value);
        let calls = self.find(uses, usize::MAX);
        let first = calls.iter().copied().min_by_key(|n| self.calls[*n as usize].end);
        let last = calls.iter().copied().max_by_key(|n| self.calls[*n as usize].begin);
        first.into_iter().chain(last).collect()
    }

    /// Returns the calls that prove where a zone starts and ends. A *zone* is the interval between the first completion
    /// and the last invocation in a group of related calls (see `zones`).
    fn zone(&self, head: u32) -> Vec<u32> {
        let mut values = vec![head];
        while let Some(next) = values.last().map(|v| self.values[*v as usize].replacement_value)
            && next != 0
        {
            values.push(next);
        }
        let uses = |n: &usize| &self.values[values[*n] as usize];
        let all = 0..values.len();
        let first = match head {
            0 => 0,
            _ => all.clone().min_by_key(|n| uses(n).first_completion).unwrap_or(0),
        };
        let last = all
            .max_by_key(|n| uses(n).last_invocation.max(uses(n).position_of_write()))
            .unwrap_or(0);
        let from = values[first.min(last)];
        let to = values[first.max(last)];
        let bounds = [self.bounding(values[first]), self.bounding(values[last])].concat();
        [bounds, self.chain(from, to), self.evidence(to)].concat()
    }
}
