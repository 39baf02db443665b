//! Keeps the [model](crate::model) inside the released types, and takes it out again.
//!
//! A released value holds what it has no field for in a place that no valid plan or history uses: its *carrier*. Only
//! these modules know the carriers. All files show ordinary keys and events.

/// Creates a struct from the fields that another one has too, followed by its other fields.
macro_rules! with_fields {
    ($from:ident => $To:ident { $($same:ident),+ ; $($rest:tt)* }) => {
        $To { $($same: $from.$same,)+ $($rest)* }
    };
}

mod events;
mod faults;
mod plan;
mod tables;
mod unknown_keys;
mod verdicts;
