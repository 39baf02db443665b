//! Limits the number of items that a report shows, so that a browser can open the report of any history.
use std::cell::Cell;

/// Maximum length of the lists in one drawing or table.
#[derive(Clone, Debug)]
pub struct Detail {
    max_items: usize,
    is_reduced: Cell<bool>,
}

impl Default for Detail {
    fn default() -> Detail {
        Detail::new(usize::MAX)
    }
}

impl Detail {
    /// Creates a limit of `max_items` items per list. `max_items` must be positive.
    pub fn new(max_items: usize) -> Detail {
        Detail {
            max_items,
            is_reduced: Cell::new(false),
        }
    }

    /// Returns all items, or evenly spaced items if there are too many.
    pub fn sample<T>(&self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        self.sample_up_to(self.max_items, items)
    }

    /// Like [`Detail::sample`], for the data of the script. These items need no HTML elements, so the limit is higher.
    pub fn sample_data<T>(&self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        self.sample_up_to(self.max_items.saturating_mul(30), items)
    }

    /// Returns at most `max` evenly spaced items.
    pub fn sample_up_to<T>(&self, max: usize, items: impl IntoIterator<Item = T>) -> Vec<T> {
        let all = Vec::from_iter(items);
        let step = all.len().div_ceil(max).max(1);
        self.is_reduced.set(self.is_reduced.get() || step > 1);
        all.into_iter().step_by(step).collect()
    }

    /// Returns whether an item was omitted.
    pub fn is_reduced(&self) -> bool {
        self.is_reduced.get()
    }
}
