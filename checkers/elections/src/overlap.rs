//! The detector *overlap*: more hosts acted at once than the plan allows.
//!
//! Each source of evidence becomes spans: reigns, shifts of work, runs of a job, turns. A span has the narrowest bounds
//! that the history proves, so an overlap of spans is one in truth. All times are those of the control process.

use splitbrain_core::{Name, Nanos};

/// An act of one host that certainly began by `from`, and certainly did not end before `to`.
///
/// For a short act, `to` can precede `from`. It then overlaps only with a span that contains both times.
#[derive(Clone, Copy)]
pub(crate) struct Span<T> {
    pub host: Name,
    pub from: Nanos,
    pub to: Nanos,
    pub act: T,
}

/// Spans of one host more than the plan allows, which all lasted from `from` to `to`.
pub(crate) struct Crowd<T> {
    /// The last one began last.
    pub spans: Vec<Span<T>>,
    pub from: Nanos,
    pub to: Nanos,
}

impl<T: Copy> Crowd<T> {
    pub fn hosts(&self) -> Vec<Name> {
        self.spans.iter().map(|span| span.host).collect()
    }

    pub fn acts(&self) -> Vec<T> {
        self.spans.iter().map(|span| span.act).collect()
    }
}

/// Hosts that led or worked at the same time.
pub(crate) struct Rivals {
    /// The hosts of the overlap, and any host that was elected between them.
    pub hosts: Vec<Name>,
    /// Those of the hosts that may be the old leader.
    pub stale: Vec<Name>,
    /// Start of the overlap.
    pub began: Nanos,
    /// Time at which the old leader showed that it knew of its loss, or [`Nanos::MAX`].
    pub noticed: Nanos,
    /// Whether the overlap lasted until the end of the run.
    pub is_endless: bool,
}

/// Returns the crowds of more than `holders` spans, in the order of their starts.
pub(crate) fn crowds<T: Copy>(mut spans: Vec<Span<T>>, holders: usize) -> Vec<Crowd<T>> {
    spans.sort_by_key(|span| span.from);
    let mut crowds = Vec::new();
    let mut open = Vec::<Span<T>>::new();
    for new in spans {
        open.retain(|old| old.to > new.from);
        let rivals = open.iter().filter(|old| old.host != new.host && old.from < new.to);
        let rivals: Vec<_> = rivals.copied().collect();
        crowds.extend(rivals.windows(holders).map(|old| Crowd {
            spans: [old, &[new]].concat(),
            from: new.from,
            to: old[0].to.min(new.to),
        }));
        // In the order of their ends, neighbours last longest together.
        open.insert(open.partition_point(|old| old.to <= new.to), new);
    }
    crowds
}
