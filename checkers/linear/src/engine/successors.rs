//! Steps of the depth-first search: finds the calls that can take effect next, and applies them.
use super::model::{Call, Model};
use super::pending::{PendingCalls, Used};
use super::timeline::{Event, Timeline};
use std::cell::Cell;
use std::collections::BTreeMap;

/// Node of the search tree: a possible state of the object, with the calls that took effect.
#[derive(Clone, Copy)]
pub(super) struct Node {
    /// Number of completions that were already processed.
    pub(super) passed: u32,
    /// Calls that took effect but have not completed yet, as a bit set of slots.
    pub(super) done: u64,
    pub(super) state: u32,
    /// Calls that took effect but never complete.
    pub(super) used: Used,
    /// Describes the last linearized call, if that call never completes. Reset to `None` once another call depends on
    /// its effect. The fields are the state before the call, and the index of the operation in `PendingCalls`.
    pub(super) unjustified: Option<(u32, u32)>,
}

/// For one state of the object, the calls that expect this state and the calls that produce it.
#[derive(Default)]
pub(super) struct StateUses {
    pub(super) required_by: Vec<u32>,
    pub(super) produced_by: Vec<u32>,
    pub(super) produced_by_classes: Vec<usize>,
    pub(super) required_by_classes: Vec<usize>,
}

/// The calls of a history, indexed for the depth-first search.
pub(super) struct Search<'a, M: Model> {
    pub(super) model: &'a M,
    pub(super) calls: &'a [Call<M::Op>],
    slots: &'a [u16],
    /// Completed calls in the order of their completion.
    pub(super) completions: Vec<u32>,
    /// The slice `members[windows[i]..windows[i + 1]]` contains the calls that are in progress at completion `i`.
    windows: Vec<u32>,
    members: Vec<u32>,
    /// `invoked[i]` counts the calls that start before completion `i` and never complete.
    invoked: Vec<u32>,
    pub(super) pending: PendingCalls<M::Op>,
    unrestricted: Vec<usize>,
    pub(super) uses: BTreeMap<u32, StateUses>,
    /// Whether [`Model::resulting_state`] returns a state for every update. If not, the search cannot tell which states
    /// have become unreachable.
    pub(super) knows_results: bool,
    pub(super) steps: Cell<u64>,
}

impl<'a, M: Model> Search<'a, M> {
    pub(super) fn new(model: &'a M, calls: &'a [Call<M::Op>], timeline: &'a Timeline) -> Self {
        let mut search = Search {
            model,
            calls,
            slots: &timeline.slots,
            completions: Vec::with_capacity(timeline.completed),
            windows: Vec::with_capacity(timeline.completed + 1),
            members: Vec::new(),
            invoked: Vec::with_capacity(timeline.completed),
            pending: PendingCalls::new(),
            unrestricted: Vec::new(),
            uses: BTreeMap::new(),
            knows_results: calls
                .iter()
                .all(|c| model.is_read_only(&c.op) || model.resulting_state(&c.op).is_some()),
            steps: Cell::new(0),
        };
        search.index_windows(timeline);
        if search.knows_results {
            search.index_states();
        }
        for class in 0..search.pending.classes() {
            let op = search.pending.op(class);
            match model.required_state(op) {
                Some(state) => search.uses.entry(state).or_default().required_by_classes.push(class),
                None => search.unrestricted.push(class),
            }
            if let Some(state) = model.resulting_state(op) {
                search.uses.entry(state).or_default().produced_by_classes.push(class);
            }
        }
        search
    }

    fn index_windows(&mut self, timeline: &Timeline) {
        let mut open: Vec<u32> = Vec::new();
        for n in 0..timeline.len() {
            match timeline.event(n, self.calls) {
                Event::Invoke(call) => open.push(call),
                Event::InvokePending(call) => {
                    let op = &self.calls[call as usize].op;
                    self.pending.invoke(call, op, self.model.is_overwrite(op));
                }
                Event::Complete(call) => {
                    open.retain(|o| *o != call);
                    self.completions.push(call);
                    self.windows.push(self.members.len() as u32);
                    self.members.push(call);
                    self.members.extend_from_slice(&open);
                    self.invoked.push(self.pending.invoked);
                }
            }
        }
        self.windows.push(self.members.len() as u32);
    }

    fn index_states(&mut self) {
        for &call in &self.completions {
            let op = &self.calls[call as usize].op;
            if let Some(state) = self.model.required_state(op) {
                self.uses.entry(state).or_default().required_by.push(call);
            }
            if let Some(state) = self.model.resulting_state(op) {
                self.uses.entry(state).or_default().produced_by.push(call);
            }
        }
    }

    pub(super) fn bytes(&self) -> usize {
        4 * (self.members.capacity() + self.windows.capacity() + 3 * self.completions.capacity()) + self.pending.bytes()
    }

    fn window(&self, passed: u32) -> std::ops::Range<usize> {
        self.windows[passed as usize] as usize..self.windows[passed as usize + 1] as usize
    }

    pub(super) fn bit(&self, call: u32) -> u64 {
        1 << self.slots[call as usize]
    }

    fn step(&self, state: u32, op: &M::Op) -> Option<u32> {
        self.steps.set(self.steps.get() + 1);
        self.model.step(state, op)
    }

    /// Linearizes each read whose result matches the current state. Then advances through the history, and stops at the
    /// first completion whose call is not linearized yet. Returns whether all completions were processed.
    pub(super) fn settle(&self, node: &mut Node, order: &mut Vec<u32>) -> bool {
        loop {
            if node.passed as usize == self.completions.len() {
                return true;
            }
            for i in self.window(node.passed) {
                let call = self.members[i];
                let op = &self.calls[call as usize].op;
                if node.done & self.bit(call) == 0 && self.model.is_read_only(op) && self.step(node.state, op).is_some()
                {
                    node.done |= self.bit(call);
                    node.unjustified = None;
                    order.push(call);
                }
            }
            let completing = self.bit(self.completions[node.passed as usize]);
            if node.done & completing == 0 {
                return false;
            }
            node.done &= !completing;
            node.passed += 1;
        }
    }

    fn restricted_to(&self, state: u32) -> &[usize] {
        self.uses.get(&state).map_or(&[], |uses| &uses.required_by_classes)
    }

    /// Returns how many different calls the search can try after `node`.
    pub(super) fn choices(&self, node: &Node) -> usize {
        self.window(node.passed).len() + self.restricted_to(node.state).len() + self.unrestricted.len()
    }

    /// Applies one of the calls that can follow `node`. `choice` is the index among these calls. Returns the new node
    /// and the call, or `None` if the call is impossible or unnecessary.
    pub(super) fn successor(&mut self, node: &Node, choice: usize) -> Option<(Node, u32)> {
        let window = &self.members[self.window(node.passed)];
        if let Some(&call) = window.get(choice) {
            return self.take_open(node, call);
        }
        let restricted = self.restricted_to(node.state);
        let choice = choice - window.len();
        let class = restricted.get(choice).copied();
        self.take_pending(
            node,
            class.unwrap_or_else(|| self.unrestricted[choice - restricted.len()]),
        )
    }

    fn take_open(&self, node: &Node, call: u32) -> Option<(Node, u32)> {
        let op = &self.calls[call as usize].op;
        // `settle` has already tried the read-only calls.
        if node.done & self.bit(call) != 0 || self.model.is_read_only(op) {
            return None;
        }
        let state = self.step(node.state, op)?;
        if let Some((before, class)) = node.unjustified
            && (self.leads_to(before, op, state) || self.commutes(before, class as usize, op, state))
        {
            return None;
        }
        let mut next = *node;
        next.done |= self.bit(call);
        next.state = state;
        next.unjustified = None;
        (!self.is_dead_end(node.state, &next)).then_some((next, call))
    }

    fn take_pending(&mut self, node: &Node, class: usize) -> Option<(Node, u32)> {
        let call = self
            .pending
            .next(class, node.used, self.invoked[node.passed as usize])?;
        let op = self.pending.op(class);
        let state = self.step(node.state, op)?;
        if state == node.state {
            return None;
        }
        if let Some((before, previous)) = node.unjustified
            && (self.leads_to(before, op, state)
                || (class < previous as usize && self.commutes(before, previous as usize, op, state)))
        {
            return None;
        }
        if !self.can_be_justified(node, class, state) {
            return None;
        }
        let mut next = *node;
        next.state = state;
        next.unjustified = Some((node.state, class as u32));
        next.used = self.pending.with(node.used, class);
        (!self.is_dead_end(node.state, &next)).then_some((next, call))
    }

    fn leads_to(&self, before: u32, op: &M::Op, state: u32) -> bool {
        self.step(before, op) == Some(state)
    }

    fn commutes(&self, before: u32, class: usize, op: &M::Op, state: u32) -> bool {
        let pending = self.pending.op(class);
        self.model
            .step(before, op)
            .and_then(|between| self.model.step(between, pending))
            == Some(state)
    }

    /// Returns whether moving the object to `state` could help to linearize another call.
    fn can_be_justified(&self, node: &Node, class: usize, state: u32) -> bool {
        let requires = |op: &M::Op| {
            self.step(state, op)
                .is_some_and(|then| !self.leads_to(node.state, op, then) && !self.commutes(node.state, class, op, then))
        };
        for i in self.window(node.passed) {
            let call = self.members[i];
            if node.done & self.bit(call) == 0 && requires(&self.calls[call as usize].op) {
                return true;
            }
        }
        self.restricted_to(state)
            .iter()
            .chain(&self.unrestricted)
            .any(|&other| {
                let op = self.pending.op(other);
                let invoked = self.invoked[node.passed as usize];
                !self.pending.is_overwrite(other)
                    && self.pending.next(other, node.used, invoked).is_some()
                    && self
                        .step(state, op)
                        .is_some_and(|then| !self.leads_to(node.state, op, then))
            })
    }
}
