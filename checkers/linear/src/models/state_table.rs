//! Table that assigns numeric ids to the large states of a model, and caches the transitions between states.
//!
//! The cache saves time, because the search for a linearization repeats the same transitions many times.
//!
//! If the states need more than [`MAX_BYTES`], the table rejects new states, and [`StateTable::is_full`] returns
//! `true`. With a full table, the search may miss a valid linearization. An unsuccessful search then gives the verdict
//! "unknown".
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Approximate maximum memory of all states, in bytes.
const MAX_BYTES: usize = 128 << 20;

/// State that can report the size of its heap memory, in bytes.
pub(super) trait HeapSize {
    fn heap_size(&self) -> usize;
}

impl HeapSize for Vec<u32> {
    fn heap_size(&self) -> usize {
        4 * self.len()
    }
}

impl HeapSize for i128 {
    fn heap_size(&self) -> usize {
        0
    }
}

/// Assigns a numeric id to each state of a model. The initial state has id 0.
pub(super) struct StateTable<S> {
    inner: RefCell<Inner<S>>,
}

struct Inner<S> {
    numbers: BTreeMap<Rc<S>, u32>,
    states: Vec<Rc<S>>,
    steps: BTreeMap<(u32, u32), u32>,
    bytes: usize,
    is_full: bool,
}

impl<S: Ord + Clone + HeapSize> StateTable<S> {
    pub fn new(initial: S) -> StateTable<S> {
        let table = StateTable {
            inner: RefCell::new(Inner {
                numbers: BTreeMap::new(),
                states: Vec::new(),
                steps: BTreeMap::new(),
                bytes: 0,
                is_full: false,
            }),
        };
        table.intern(initial);
        table
    }

    /// Returns the id of `state`. Adds a new state even if the table is full.
    pub fn intern(&self, state: S) -> u32 {
        let inner = &mut *self.inner.borrow_mut();
        if let Some(number) = inner.numbers.get(&state) {
            return *number;
        }
        let number = u32::try_from(inner.states.len()).expect("the memory limit is reached first");
        // The number 128 is the approximate size of the state's entries in `numbers` and `states`, in bytes.
        inner.bytes += state.heap_size() + 128;
        let state = Rc::new(state);
        inner.states.push(state.clone());
        inner.numbers.insert(state, number);
        number
    }

    pub fn get(&self, number: u32) -> Rc<S> {
        self.inner.borrow().states[number as usize].clone()
    }

    /// Returns whether the table has rejected a new state because of the memory limit.
    pub fn is_full(&self) -> bool {
        self.inner.borrow().is_full
    }

    /// Returns the id of `state`, or `None` if the state is new and the table is full.
    pub fn try_intern(&self, state: S) -> Option<u32> {
        let is_new = |inner: &Inner<S>| !inner.numbers.contains_key(&state);
        if self.inner.borrow().bytes > MAX_BYTES && is_new(&self.inner.borrow()) {
            self.inner.borrow_mut().is_full = true;
            return None;
        }
        Some(self.intern(state))
    }

    /// Applies `change` to the state with id `from`, and returns the id of the resulting state. The caller must pass a
    /// different `op` for each different change, because results are cached by the pair (`from`, `op`).
    pub fn next_state(&self, from: u32, op: u32, change: impl FnOnce(&mut S)) -> Option<u32> {
        if let Some(to) = self.inner.borrow().steps.get(&(from, op)) {
            return Some(*to);
        }
        let mut state = S::clone(&self.get(from));
        change(&mut state);
        let to = self.try_intern(state)?;
        let inner = &mut *self.inner.borrow_mut();
        inner.bytes += 32;
        inner.steps.insert((from, op), to);
        Some(to)
    }
}

#[test]
fn a_full_table_rejects_new_states() {
    let table = StateTable::new(vec![0_u32; 0]);
    let large = |n: u32| vec![n; MAX_BYTES / 16];
    let numbers: Vec<Option<u32>> = (0..6)
        .map(|n| table.next_state(0, n, |state| *state = large(n)))
        .collect();
    assert_eq!(numbers, [Some(1), Some(2), Some(3), Some(4), None, None]);
    assert!(table.is_full());
    assert_eq!(table.next_state(1, 7, |state| *state = large(3)), Some(4));
}
