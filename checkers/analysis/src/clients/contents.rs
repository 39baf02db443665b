//! The set that a server holds at the end of a run, and the acknowledged writes that it lacks.
use super::operation::Operation;
use splitbrain_core::clients::ContentsPart;
use splitbrain_core::event::Position;
use splitbrain_core::{Name, Nanos};

/// Lost writes of one server belong to one loss if less than this time lies between them.
const MAX_PAUSE_IN_LOSS: Nanos = Nanos::secs(2);

/// Result of one read of the whole set.
#[derive(Clone, Debug)]
pub struct Contents {
    /// Host of the client.
    pub reader: Name,
    /// Host of the server, if the client knows it.
    pub server: Option<Name>,
    /// Whether the server accepts writes.
    pub is_writable: bool,
    /// Reason why the read has no result.
    pub error: Option<String>,
    /// The read began at or after this time.
    pub began: Nanos,
    /// Event that reports the read.
    pub event: Position,
    pub(super) ranges: Vec<(u64, u64)>,
    /// Start of the first of the consecutive reads with this result.
    unchanged_since: Nanos,
}

impl Contents {
    pub(super) fn new(reader: Name, part: ContentsPart, began: Nanos, event: Position, old: Option<&Self>) -> Self {
        let is_same =
            |old: &&Contents| old.error.is_none() && old.is_writable == part.writable && old.ranges == part.ranges;
        Contents {
            unchanged_since: old.filter(is_same).map_or(began, |old| old.unchanged_since),
            reader,
            server: part.server,
            is_writable: part.writable,
            error: part.error,
            began,
            event,
            ranges: part.ranges,
        }
    }

    /// Returns whether the read has returned `value`.
    pub fn contains(&self, value: u64) -> bool {
        let range = self.ranges.get(self.ranges.partition_point(|(_, last)| *last < value));
        range.is_some_and(|(first, _)| *first <= value)
    }

    /// Returns the values in ascending order.
    pub fn values(&self) -> impl Iterator<Item = u64> {
        self.ranges.iter().flat_map(|(first, last)| *first..=*last)
    }

    /// Returns for how long the reads have had this result.
    pub fn unchanged_for(&self) -> Nanos {
        self.began - self.unchanged_since
    }

    /// Names the server, or else the client.
    pub fn name(&self) -> String {
        self.server.map_or_else(
            || format!("the server that {} reaches", self.reader),
            |server| server.to_string(),
        )
    }
}

/// Writes that one server acknowledged in one period, and that a server which accepts writes lacks at the end.
#[derive(Clone, Debug)]
pub struct Loss<'a> {
    /// Server that acknowledged the writes, if the clients know it.
    pub server: Option<Name>,
    /// The writes in the order of their acknowledgements. The list is not empty.
    pub writes: Vec<&'a Operation>,
    /// Read that lacks the writes.
    pub read: &'a Contents,
}

impl Loss<'_> {
    /// Returns the times of the first and the last acknowledgement.
    pub fn period(&self) -> (Nanos, Nanos) {
        (self.writes[0].end, self.writes[self.writes.len() - 1].end)
    }
}

/// Merges losses of single writes that follow each other.
pub(super) fn group_losses(mut lost: Vec<Loss<'_>>) -> Vec<Loss<'_>> {
    lost.sort_by_key(|loss| (loss.server, loss.read.event, loss.writes[0].end));
    let mut losses = Vec::<Loss>::new();
    for loss in lost {
        let is_continued = |last: &&mut Loss| {
            let pause = loss.writes[0].end - last.writes[last.writes.len() - 1].end;
            (last.server, last.read.event) == (loss.server, loss.read.event) && pause < MAX_PAUSE_IN_LOSS
        };
        match losses.last_mut().filter(is_continued) {
            Some(last) => last.writes.extend(loss.writes),
            None => losses.push(loss),
        }
    }
    losses.sort_by_key(Loss::period);
    losses
}
