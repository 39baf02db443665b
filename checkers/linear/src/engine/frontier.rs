//! Maintains the candidate solutions of a linearizability search. Each candidate, called a *configuration*, is a state
//! of the object plus the calls that have taken effect. The *frontier* is the set of configurations that are still
//! possible.
use super::bitset::BitSet;
use super::config::{Config, NO_STEP, Placement};
use super::jit::Jit;
use super::model::Model;

/// Maximum number of frontier entries that each entry is compared with when looking for redundant entries.
const NEIGHBOURS: usize = 256;

// The two sorting functions do not depend on the model, so they are not compiled again for each model.
#[inline(never)]
fn sort_by_total<B: BitSet>(frontier: &mut [Config<B>], total: &dyn Fn(&Config<B>) -> u32) {
    frontier.sort_by_cached_key(total);
}

#[inline(never)]
fn sort_into_groups<B: BitSet>(frontier: &mut [Config<B>], updates: B) {
    frontier.sort_unstable_by_key(|c| (c.state, c.done & updates, c.used, !c.hideable, c.done));
}

impl<M: Model, B: BitSet> Jit<'_, M, B> {
    /// Returns a linearization of the calls that have been processed so far.
    pub(super) fn order(&self) -> Vec<u32> {
        let trace = self.trace.as_ref().expect("the linearizer was created with a trace");
        let mut steps = Vec::new();
        let mut at = self.frontier.first().map_or(NO_STEP, |config| config.trace);
        while at != NO_STEP {
            steps.push(trace[at as usize]);
            at = trace[at as usize].previous;
        }
        // `tail` contains the last write and all later calls, because other calls can still be inserted before this
        // write.
        let mut order: Vec<u32> = Vec::new();
        let mut tail: Vec<u32> = Vec::new();
        for step in steps.iter().rev() {
            match step.placement {
                Placement::BeforeLastOverwrite => order.push(step.call),
                Placement::AtEnd => tail.push(step.call),
                Placement::Overwrite => {
                    order.append(&mut tail);
                    tail.push(step.call);
                }
            }
        }
        order.append(&mut tail);
        order
    }

    /// Shrinks the frontier to at most `beam` entries, and returns `true` if any entry was dropped. It keeps the
    /// entries in which the fewest indeterminate calls have taken effect.
    pub(super) fn narrow(&mut self, beam: usize) -> bool {
        if self.frontier.len() <= beam {
            return false;
        }
        sort_by_total(&mut self.frontier, &|config| self.pending.total(config.used));
        self.frontier.truncate(beam);
        true
    }

    /// Removes redundant entries from the frontier (see [`Jit::dominates`]).
    pub(super) fn drop_dominated(&mut self) {
        let updates = self.open.without(self.read_only).without(self.overwriting);
        sort_into_groups(&mut self.frontier, updates);
        let mut frontier = std::mem::take(&mut self.frontier);
        let mut kept = 0;
        let mut group = 0;
        for i in 0..frontier.len() {
            let config = frontier[i];
            if kept > 0 {
                let last = &frontier[kept - 1];
                if (last.state, last.done & updates) != (config.state, config.done & updates) {
                    group = kept;
                }
            }
            let first = group.max(kept.saturating_sub(NEIGHBOURS));
            if frontier[first..kept].iter().any(|other| self.dominates(other, &config)) {
                continue;
            }
            let mut at = first;
            while at < kept {
                if self.dominates(&config, &frontier[at]) {
                    kept -= 1;
                    frontier[at] = frontier[kept];
                } else {
                    at += 1;
                }
            }
            frontier[kept] = config;
            kept += 1;
        }
        frontier.truncate(kept);
        self.frontier = frontier;
    }

    /// Returns `true` if `a` makes `b` redundant: any sequence of calls that can follow `b` can also follow `a`. In `a`
    /// and `b`, the object must have the same state, and the same updates must have taken effect.
    fn dominates(&self, a: &Config<B>, b: &Config<B>) -> bool {
        let unread = self.read_only.without(a.done);
        let fixed = self.overwriting.without(a.hideable);
        !(b.done & self.read_only).intersects(!a.done)
            && !(b.hideable & unread).intersects(!a.hideable)
            && !b.hideable.intersects(fixed)
            && a.done & fixed == b.done & fixed
            && a.pending_at_overwrite >= b.pending_at_overwrite
            && self.pending.at_most(a.used, b.used)
    }
}
