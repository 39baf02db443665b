//! Assigns numbers to values, in the order of their first occurrence.
use std::collections::BTreeMap;
use std::fmt::Display;

/// Table that assigns a unique number to each distinct value.
#[derive(Clone, Debug)]
pub(super) struct Interner<T> {
    numbers: BTreeMap<T, u32>,
    values: Vec<T>,
}

impl<T: Ord + Clone> Interner<T> {
    pub fn new() -> Interner<T> {
        Interner {
            numbers: BTreeMap::new(),
            values: Vec::new(),
        }
    }

    /// Creates an interner in which `first` has number 0.
    pub fn with_first_value(first: T) -> Interner<T> {
        let mut interner = Interner::new();
        interner.intern(&first);
        interner
    }

    /// Returns the number that identifies `value`. A new value gets the next free number.
    pub fn intern(&mut self, value: &T) -> u32 {
        if let Some(number) = self.numbers.get(value) {
            return *number;
        }
        let number = u32::try_from(self.values.len()).expect("a history has fewer than 2^32 values");
        self.numbers.insert(value.clone(), number);
        self.values.push(value.clone());
        number
    }

    /// Returns all values, ordered by number.
    pub fn values(&self) -> &[T] {
        &self.values
    }
}

impl<T: Display> Interner<T> {
    /// Describes the value with this number. If no value has this number, the description is `an unobserved value`.
    pub fn describe(&self, number: u32) -> String {
        let value = self.values.get(number as usize);
        value.map_or_else(|| "an unobserved value".to_string(), T::to_string)
    }
}
