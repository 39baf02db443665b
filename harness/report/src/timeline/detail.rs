//! Limits the number of items that a report shows, so that a browser can open the report of any history.
use std::sync::atomic::{AtomicBool, Ordering};

/// Limit on the number of items that one drawing or table shows.
#[derive(Debug)]
pub struct DetailLimit {
    max_items: usize,
    is_reduced: AtomicBool,
}

impl Clone for DetailLimit {
    fn clone(&self) -> DetailLimit {
        DetailLimit {
            max_items: self.max_items,
            is_reduced: AtomicBool::new(self.has_omitted_items()),
        }
    }
}

impl Default for DetailLimit {
    fn default() -> DetailLimit {
        DetailLimit::new(usize::MAX)
    }
}

impl DetailLimit {
    /// Creates a limit of `max_items` items per list. `max_items` must be positive.
    pub fn new(max_items: usize) -> DetailLimit {
        DetailLimit {
            max_items,
            is_reduced: AtomicBool::new(false),
        }
    }

    /// Returns all items if their number is within the limit. Otherwise, returns an evenly spaced sample.
    pub fn downsample<T>(&self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        self.downsample_to(self.max_items, items)
    }

    /// Like [`Self::downsample`], but with a limit that is 30 times as high. Use this method for items that are drawn
    /// by JavaScript. Such items are cheaper, because they need no HTML elements.
    pub fn downsample_for_javascript<T>(&self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        self.downsample_to(self.max_items.saturating_mul(30), items)
    }

    /// Returns at most `max` evenly spaced items.
    pub fn downsample_to<T>(&self, max: usize, items: impl IntoIterator<Item = T>) -> Vec<T> {
        let all: Vec<_> = items.into_iter().collect();
        let step = all.len().div_ceil(max).max(1);
        self.is_reduced.fetch_or(step > 1, Ordering::Relaxed);
        all.into_iter().step_by(step).collect()
    }

    /// Returns `true` if any sample so far has omitted an item.
    pub fn has_omitted_items(&self) -> bool {
        self.is_reduced.load(Ordering::Relaxed)
    }
}
