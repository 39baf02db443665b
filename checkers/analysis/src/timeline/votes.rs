//! The votes that members have granted.
use splitbrain_core::event::Position;
use splitbrain_core::{Body, Epoch, Event, Name};
use std::collections::BTreeMap;

/// One granted vote.
#[derive(Clone, Copy, Debug)]
pub struct Vote {
    /// The event that shows it.
    pub at: Position,
    /// The member that has voted.
    pub voter: Name,
    /// A host, or an id that names none.
    pub candidate: Name,
    /// The epoch of the election.
    pub epoch: Epoch,
    /// The first event after the vote that shows the end of the voter's process.
    pub death: Option<Position>,
}

/// The votes of a run, in the order of their events. A vote that is only repeated counts once.
#[derive(Default)]
pub struct Votes {
    all: Vec<Vote>,
    by_epoch: BTreeMap<Epoch, Vec<usize>>,
    /// The votes of the current process of each member.
    living: BTreeMap<Name, Vec<usize>>,
}

impl Votes {
    /// Reads the next event.
    pub fn apply_event(&mut self, event: &Event) {
        let at = event.position();
        let ended = match event.body {
            Body::Voted { host, candidate, epoch } => {
                if self
                    .of_epoch(epoch)
                    .all(|vote| (vote.voter, vote.candidate) != (host, candidate))
                {
                    self.by_epoch.entry(epoch).or_default().push(self.all.len());
                    self.living.entry(host).or_default().push(self.all.len());
                    self.all.push(Vote {
                        at,
                        voter: host,
                        candidate,
                        epoch,
                        death: None,
                    });
                }
                return;
            }
            Body::Started { ref host, .. } => std::slice::from_ref(host),
            _ => event.killed_or_exited_hosts(),
        };
        for position in ended.iter().filter_map(|host| self.living.remove(host)).flatten() {
            self.all[position].death = Some(at);
        }
    }

    /// Returns all votes.
    pub fn all(&self) -> &[Vote] {
        &self.all
    }

    /// Returns the votes of one epoch.
    pub fn of_epoch(&self, epoch: Epoch) -> impl Iterator<Item = &Vote> + Clone {
        self.by_epoch.get(&epoch).into_iter().flatten().map(|at| &self.all[*at])
    }
}
