//! Finds the elections that an observer misses if work is the only signal.
//!
//! The observer ends a reign only after the time `idle` without work. A replica that leads again sooner seems to have
//! led all the time, also beside the holder in between. A witness shows such a *return*: the replica has been unusually
//! silent, and gets a lock that another one has held since its own last grant. Readers get a step-down and an election
//! with the position of this grant, and higher numbers for the later reigns of this process. The first line can come
//! before the event of the grant, so a line after such a silence is a return too if that lock is free.
use splitbrain_core::sources::{Source, Sources};
use splitbrain_core::witness::{LockChange, LockEvent};
use splitbrain_core::{Body, Epoch, Event, Kind, Name, Nanos, Plan, Process, Reign};
use std::collections::{BTreeMap, BTreeSet};

/// A leader works at least this often.
const MIN_SILENCE: Nanos = Nanos::secs(1);
/// Longest time by which the first line of a reign precedes the event of its grant.
const LATE_GRANT: Nanos = Nanos::millis(300);

/// The reigns of a run whose only signal is a line of work.
#[derive(Default)]
pub struct Returns {
    workers: BTreeMap<Name, Worker>,
    /// The locks that have a holder.
    held: BTreeSet<String>,
}

/// A process that has led.
#[derive(Default)]
struct Worker {
    /// The current reign, with the number that readers get.
    reign: Option<Reign>,
    returns: u64,
    /// Times of the last three lines of this reign.
    lines: Vec<Nanos>,
    /// The locks that it was the last to get in this reign, and those that another replica has got since.
    own: BTreeSet<String>,
    lost: BTreeSet<String>,
}

impl Worker {
    fn renumber(&self, reign: Reign) -> Reign {
        Reign(reign.0.saturating_add(self.returns))
    }

    /// Returns `true` if an unusual silence lasts until `now`.
    fn is_silent(&self, now: Nanos) -> bool {
        matches!(self.lines[..], [.., first, last] if is_unusual(first, last, now))
    }

    /// Returns `true` if an unusual silence has ended just before `now`.
    fn was_silent(&self, now: Nanos) -> bool {
        matches!(self.lines[..], [first, last, next] if now <= next + LATE_GRANT && is_unusual(first, last, next))
    }

    /// Returns the step-down and the election of `host`.
    fn begin_again(&mut self, host: Name) -> Option<[Body; 2]> {
        let old = self.reign?;
        let new = Reign(old.0.saturating_add(1));
        self.reign = Some(new);
        self.returns += 1;
        self.lines.clear();
        self.lost.clear();
        let deposed = Body::Deposed {
            host,
            reign: old,
            why: "the work had stopped".into(),
        };
        let elected = Body::Elected {
            host,
            epoch: Epoch::NONE,
            token: None,
            reign: new,
        };
        Some([deposed, elected])
    }
}

/// Says of three lines whether the silence before the last one is unusual.
fn is_unusual(first: Nanos, second: Nanos, third: Nanos) -> bool {
    third - second > MIN_SILENCE.max((second - first) * 2)
}

impl Returns {
    /// Returns `None` if the plan has another signal, no witness, or several leaders.
    pub(crate) fn of(plan: &Plan) -> Option<Returns> {
        let sources = Sources::of(plan);
        (sources.leader == Some(Source::Line) && plan.has_witnesses() && sources.has_one_leader())
            .then(Returns::default)
    }

    /// Passes the changes of the reigns that precede `event` to `visit`, and then the event itself.
    pub(crate) fn read(&mut self, event: &Event, visit: &mut dyn FnMut(&Event)) {
        let mut tell = |process, kind, body| {
            visit(&Event {
                index: event.index,
                time: event.time,
                process,
                kind,
                body,
                error: None,
            })
        };
        let returned = match &event.body {
            &Body::Worked { host, .. } => self.note_line(host, event.time),
            Body::Lock(_, lock) => self.note_lock(lock, event.time),
            _ => None,
        };
        if let Some((host, changes)) = returned {
            for body in changes {
                tell(Process::Host(host), Kind::Info, body);
            }
        }
        match self.follow(event) {
            Some(body) => tell(event.process, event.kind, body),
            None => visit(event),
        }
    }

    /// Returns the step-down and the election if the line is a return.
    fn note_line(&mut self, host: Name, now: Nanos) -> Option<(Name, [Body; 2])> {
        let worker = self.workers.get_mut(&host);
        let worker = worker.filter(|worker| worker.is_silent(now) && !worker.lost.is_subset(&self.held))?;
        Some((host, worker.begin_again(host)?))
    }

    /// Returns the step-down and the election if the event is the grant of a return.
    fn note_lock(&mut self, lock: &LockEvent, now: Nanos) -> Option<(Name, [Body; 2])> {
        let key = &lock.key;
        match lock.change.is_end() {
            true => self.held.remove(key),
            false => self.held.insert(key.clone()),
        };
        if lock.change != LockChange::Granted {
            return None;
        }
        let host = lock.holder?;
        for (_, other) in self.workers.iter_mut().filter(|(name, _)| **name != host) {
            other.lost.extend(other.own.take(key));
        }
        let worker = self.workers.entry(host).or_default();
        worker.own.insert(key.clone());
        if !worker.lost.remove(key) || !(worker.is_silent(now) || worker.was_silent(now)) {
            return None;
        }
        Some((host, worker.begin_again(host)?))
    }

    /// Follows the reigns of the observers. Returns the body of `event` if its reign gets another number.
    fn follow(&mut self, event: &Event) -> Option<Body> {
        for host in event.killed_or_exited_hosts() {
            self.workers.remove(host);
        }
        let host = event.body.host()?;
        let worker = self.workers.entry(host).or_default();
        match event.body {
            Body::Started { .. } => *worker = Worker::default(),
            Body::Worked { .. } => {
                worker.lines.drain(..worker.lines.len().saturating_sub(2));
                worker.lines.push(event.time);
            }
            Body::Elected { reign, .. } => worker.reign = Some(worker.renumber(reign)),
            Body::Deposed { .. } => {
                *worker = Worker {
                    returns: worker.returns,
                    ..Worker::default()
                }
            }
            _ => {}
        }
        let mut body = (worker.returns > 0).then(|| event.body.clone())?;
        let reign = match &mut body {
            Body::Elected { reign, .. } | Body::Deposed { reign, .. } => reign,
            Body::Observe { answer, .. } => answer.as_mut()?.reign.as_mut()?,
            _ => return None,
        };
        *reign = worker.renumber(*reign);
        Some(body)
    }
}
