//! Tracks which member comes next in the ring.
//!
//! In a *naive* ring, the successor never changes. In a *repaired* ring, a member pings its successor, and skips it
//! after [`MAX_UNANSWERED`] unanswered pings. The member also pings all skipped members. The nearest member that
//! answers becomes the successor again.
use crate::election::NodeId;
use rand::seq::SliceRandom;
use splitbrain_core::seed;

pub(super) const MAX_UNANSWERED: u64 = 2;

pub(super) struct Successors {
    /// Ids of all members, in the order in which a message visits them. The list starts after this member, and ends
    /// with this member.
    order: Vec<NodeId>,
    /// Number of skipped members at the start of `order`.
    skipped: usize,
    unanswered: u64,
}

impl Successors {
    /// Creates the list of successors for the member `id`. `order` arranges the ids around the ring: `ascending` (the
    /// default), `descending`, or a seed for a random order.
    pub fn new(id: NodeId, members: usize, order: Option<&str>) -> Result<Successors, String> {
        let mut ids: Vec<NodeId> = (1..=members).collect();
        match order {
            None | Some("ascending") => {}
            Some("descending") => ids.reverse(),
            Some(text) => {
                let invalid = |_| format!("option order = '{text}': expected ascending, descending or a number");
                ids.shuffle(&mut seed::rng_for_label(text.parse().map_err(invalid)?, "ring"));
            }
        }
        let position = ids
            .iter()
            .position(|other| *other == id)
            .expect("the ring contains every id");
        ids.rotate_left(position + 1);
        Ok(Successors {
            order: ids,
            skipped: 0,
            unanswered: 0,
        })
    }

    /// Returns the successor. A member that has skipped all other members is its own successor.
    pub fn current(&self) -> NodeId {
        self.order[self.skipped]
    }

    pub fn is_skipped(&self, id: NodeId) -> bool {
        self.order[..self.skipped].contains(&id)
    }

    /// Returns the members to ping next. First skips the successor if it has left too many pings unanswered.
    pub fn next_ping_targets(&mut self) -> impl Iterator<Item = NodeId> {
        if self.unanswered >= MAX_UNANSWERED && self.skipped + 1 < self.order.len() {
            self.skipped += 1;
            self.unanswered = 0;
        }
        self.unanswered += 1;
        self.order[..=self.skipped].iter().copied()
    }

    pub fn record_answer(&mut self, from: NodeId) {
        if let Some(position) = self.order[..=self.skipped].iter().position(|id| *id == from) {
            self.skipped = position;
            self.unanswered = 0;
        }
    }
}
