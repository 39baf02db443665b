//! Sequential specification of a set.
use crate::Model;
use crate::models::state_table::StateTable;

/// Operation on a set, with its result. Elements and lists of elements are represented by numeric ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::models) enum SetOp {
    Add(u32),
    Remove(u32),
    /// The set contained the element.
    Contains(u32),
    /// The set did not contain the element.
    Lacks(u32),
    /// The call read the whole set, and returned the list with this id.
    ReadAll(u32),
}

use SetOp::{Add, Contains, Lacks, ReadAll, Remove};

/// Model of a set. Each state is a sorted list of elements.
pub(in crate::models) struct Set {
    pub(super) states: StateTable<Vec<u32>>,
    /// For each list of elements that was read, the id of the matching state. The vector is indexed by list id.
    lists: Vec<u32>,
}

impl Set {
    /// Creates an empty set.
    pub(super) fn new(lists: &[Vec<u32>]) -> Set {
        let states = StateTable::new(Vec::new());
        let lists = lists.iter().map(|list| states.intern(list.clone())).collect();
        Set { states, lists }
    }
}

impl Model for Set {
    type Op = SetOp;

    fn initial_state(&self) -> u32 {
        0
    }

    fn step(&self, state: u32, op: &SetOp) -> Option<u32> {
        let contains = |element: u32| self.states.get(state).binary_search(&element).is_ok();
        match *op {
            Add(element) => self.states.next_state(state, 2 * element, |set| {
                if let Err(at) = set.binary_search(&element) {
                    set.insert(at, element);
                }
            }),
            Remove(element) => self
                .states
                .next_state(state, 2 * element + 1, |set| set.retain(|e| *e != element)),
            Contains(element) => contains(element).then_some(state),
            Lacks(element) => (!contains(element)).then_some(state),
            ReadAll(list) => (self.lists[list as usize] == state).then_some(state),
        }
    }

    fn is_read_only(&self, op: &SetOp) -> bool {
        matches!(op, Contains(_) | Lacks(_) | ReadAll(_))
    }

    fn required_state(&self, op: &SetOp) -> Option<u32> {
        match *op {
            ReadAll(list) => Some(self.lists[list as usize]),
            _ => None,
        }
    }
}
