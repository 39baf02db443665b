//! Depth-first search that builds a linearization one call at a time, and backtracks when it is stuck.
//!
//! The search follows Wing and Gong ("Testing and verifying concurrent objects", 1993). The cache of tried
//! configurations follows Lowe ("Testing for linearizability", 2017). A *configuration* consists of the state of the
//! object and the calls that took effect.
//!
//! These rules make the search faster and do not change its outcome:
//! - The search tries each configuration only once.
//! - A read-only call takes effect as early as possible.
//! - A call that never completes is linearized only if the next call depends on its effect.
//! - The search goes back if a later call requires a state that the object can no longer reach.
use super::Outcome;
use super::model::{Call, Model};
use super::successors::{Node, Search};
use super::timeline::Timeline;
use super::tried::TriedSet;

/// Maximum number of calls that may be in progress at the same time.
pub(super) const SLOTS: usize = 64;

struct Frame {
    node: Node,
    next_choice: u32,
    /// Number of linearized calls, excluding the calls that this node added.
    start: u32,
    /// Number of linearized calls, including the calls that this node added.
    end: u32,
}

/// Depth-first check that can be paused and continued.
pub(super) struct DepthFirst<'a, M: Model> {
    search: Search<'a, M>,
    tried: TriedSet,
    stack: Vec<Frame>,
    order: Vec<u32>,
    outcome: Option<Outcome>,
}

impl<'a, M: Model> DepthFirst<'a, M> {
    pub(super) fn new(model: &'a M, calls: &'a [Call<M::Op>], timeline: &'a Timeline) -> DepthFirst<'a, M> {
        let mut check = DepthFirst {
            search: Search::new(model, calls, timeline),
            tried: TriedSet::default(),
            stack: Vec::new(),
            order: Vec::new(),
            outcome: None,
        };
        let mut root = Node {
            passed: 0,
            done: 0,
            state: model.initial_state(),
            used: 0,
            unjustified: None,
        };
        if check.search.settle(&mut root, &mut check.order) {
            check.outcome = Some(Outcome::Linearizable(Some(std::mem::take(&mut check.order))));
        } else if check.search.is_hopeless(&root) {
            check.outcome = Some(Outcome::NotLinearizable { at: None });
        } else {
            check.tried.insert(&check.search, &root);
            check.push(root, 0);
        }
        check
    }

    fn push(&mut self, node: Node, start: usize) {
        self.stack.push(Frame {
            node,
            next_choice: 0,
            start: start as u32,
            end: self.order.len() as u32,
        });
    }

    fn bytes(&self) -> usize {
        self.tried.bytes()
            + self.stack.capacity() * size_of::<Frame>()
            + self.search.bytes()
            + 4 * self.order.capacity()
    }

    /// Returns how often the engine has called `Model::step`.
    pub(super) fn steps(&self) -> u64 {
        self.search.steps.get()
    }

    /// Continues the search until the outcome is known or the memory limit is reached. The argument `steps` limits the
    /// number of additional steps. Returns `None` if the outcome is still unknown at this limit.
    pub(super) fn run(&mut self, steps: u64, bytes: usize) -> Option<Outcome> {
        let until = self.steps().saturating_add(steps);
        while self.outcome.is_none() {
            let Some(top) = self.stack.last_mut() else {
                self.outcome = Some(Outcome::NotLinearizable { at: None });
                break;
            };
            self.order.truncate(top.end as usize);
            if top.next_choice as usize == self.search.choices(&top.node) {
                self.order.truncate(top.start as usize);
                self.stack.pop();
                continue;
            }
            top.next_choice += 1;
            let node = top.node;
            let choice = top.next_choice as usize - 1;
            let start = top.end as usize;
            let Some((mut next, call)) = self.search.successor(&node, choice) else {
                continue;
            };
            self.order.push(call);
            if self.search.settle(&mut next, &mut self.order) {
                self.outcome = Some(Outcome::Linearizable(Some(std::mem::take(&mut self.order))));
            } else if self.tried.insert(&self.search, &next) {
                self.push(next, start);
                if self.bytes() > bytes {
                    return Some(Outcome::Unknown(self.out_of_memory(bytes)));
                }
            }
            if self.steps() > until {
                return None;
            }
        }
        self.outcome.clone()
    }

    fn out_of_memory(&self, bytes: usize) -> String {
        let tried = &self.tried.entries;
        format!(
            "{count} configurations after {position} of {length} completed operations need more than {limit} MB",
            position = tried.iter().map(|entry| entry.passed).max().unwrap_or(0),
            length = self.search.completions.len(),
            count = tried.len(),
            limit = bytes >> 20
        )
    }
}
