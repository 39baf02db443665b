//! Pairs the begins of turns with their ends.
//!
//! An *end* is a write of any outcome, or a line of work. It belongs to the last begin of its process and key that can
//! precede it, unless an earlier end has taken effect with this begin.
//! If the order is uncertain, the later begin counts, because a shorter turn proves less.
//!
//! Without the key `begins`, a turn begins with the grant of its *guard*: the lock that the replicas have taken last
//! before most of these turns. Only a grant that has expired counts. Its holder can have released any other one
//! without a write.

use crate::grants::{Grant, GrantLog};
use crate::steps::CaughtRequest;
use crate::steps::CaughtSteps;
use splitbrain_core::event::Position;
use splitbrain_core::sources::{Sources, has_key_group};
use splitbrain_core::steps::Disturbance;
use splitbrain_core::turns::Snapshot;
use splitbrain_core::witness::LockChange;
use splitbrain_core::writes::{WriteChange, WriteOutcome, WriteProtocol};
use splitbrain_core::{Body, Event, Name, Nanos, Plan, SmallMap};
use std::collections::{BTreeMap, BTreeSet};

/// Error of the times of two requests that one tap has read.
const TAP_ERROR: Nanos = Nanos::millis(1);
/// Time by which the report of a witness can follow that of a later write.
const WITNESS_LAG: Nanos = Nanos::millis(100);
/// Fewest turns that show their guard.
const MIN_GUARDED: usize = 3;

/// A request, a line or a grant, with the bounds of its time.
#[derive(Clone, Debug)]
pub struct Mark {
    /// Event that shows it.
    pub at: Position,
    /// Earliest time at which it can have happened.
    pub earliest: Nanos,
    /// Latest time at which it can have happened.
    pub latest: Nanos,
    /// The line, the request without its values, or the name of the lock.
    pub text: String,
    /// Whether it is a log line.
    pub is_line: bool,
    /// Position of a request among those of its host.
    order: Option<u64>,
    /// Only for a read in a transaction.
    pub snapshot: Option<Snapshot>,
}

/// The write that ends a turn.
#[derive(Clone, Debug)]
pub struct TurnWrite {
    /// Whether the server has accepted the write.
    pub outcome: WriteOutcome,
    /// What the write has changed, if its answer shows this.
    pub change: Option<WriteChange>,
    /// Protocol of the request.
    pub protocol: WriteProtocol,
    /// Server that got the write.
    pub to: Option<Name>,
    /// Database that the request has used.
    pub database: Option<String>,
}

/// An accepted step that changes something, and is no work.
#[derive(Clone, Debug)]
pub struct Change {
    /// Event that shows the step.
    pub at: Position,
    /// Time at which the request was sent.
    pub sent: Nanos,
    /// Server that got the request.
    pub to: Option<Name>,
    /// Name of the step.
    pub step: String,
}

/// One short use of a lock.
#[derive(Clone, Debug)]
pub struct Turn {
    /// Host that took the turn.
    pub host: Name,
    /// `None` if the run does not show the begin.
    pub begin: Option<Mark>,
    /// The work that ends the turn.
    pub end: Mark,
    /// `None` if the end is a line.
    pub write: Option<TurnWrite>,
    /// Whether the end counts for the rhythm of the turns. One turn can send several kinds of write.
    pub is_beat: bool,
    /// Earliest time at which the host sent the write or, in a transaction, the commit.
    pub sent: Nanos,
    /// Stored histories can lack the time of a commit. It then follows from the times of the step of the write.
    step: Option<(Nanos, Nanos)>,
    /// The time after which the host has taken the lock for this turn: the end of its previous turn of any key.
    pub since: Nanos,
    /// The same for its previous turn of this key.
    pub since_of_key: Nanos,
}

impl Turn {
    /// Returns the outcome of the write. A line is as good as an accepted one.
    pub fn outcome(&self) -> WriteOutcome {
        self.write.as_ref().map_or(WriteOutcome::Ok, |write| write.outcome)
    }

    /// Returns the earliest time at which others can have seen the end.
    pub fn visible_from(&self) -> Nanos {
        self.end.earliest.max(self.sent)
    }
}

/// The turns of one key.
pub struct KeyTurns<'a> {
    /// The key, or `""` in a run without keys.
    pub key: &'a str,
    /// The turns.
    pub turns: Vec<Turn>,
    /// Whether the run could show a begin of them.
    pub has_begins: bool,
}

/// The begins and the ends of all replicas, for each key. A run without keys has the key `""`.
#[derive(Default)]
pub struct TurnLog {
    sources: Sources,
    has_begins: bool,
    /// Whether the key of a line `job` is that of its turn.
    has_line_keys: bool,
    delay: Nanos,
    answered: SmallMap<Name, Nanos>,
    /// For each key and host, the lines and the requests, in the order of their earliest times.
    begins: BTreeMap<(String, Name), [Vec<Mark>; 2]>,
    ends: BTreeMap<String, Vec<Turn>>,
    starts: Vec<(Name, Nanos)>,
    /// For each host, the latest times of its ends with an effect, in order.
    end_times: BTreeMap<Name, Vec<Nanos>>,
    changes: BTreeMap<Name, Vec<Change>>,
    /// The step of the next write of each host, as in [`Turn::step`].
    next_steps: BTreeMap<Name, (Nanos, Nanos)>,
    /// Maps the sender and the end of each commit to its sending. The times are estimates.
    commits: BTreeMap<(Name, Nanos), Nanos>,
    /// The hosts of which the tap has missed requests.
    incomplete: BTreeSet<Name>,
}

impl TurnLog {
    pub(super) fn new(plan: &Plan, sources: Sources) -> TurnLog {
        let signal = plan.deploy.judged_signal().cloned().unwrap_or_default();
        TurnLog {
            sources,
            has_begins: signal.begins.is_some(),
            has_line_keys: signal.work.is_some() || signal.begins.as_deref().is_some_and(has_key_group),
            delay: sources.line_delay,
            ..TurnLog::default()
        }
    }

    pub(super) fn note_answer(&mut self, host: Name, invoked: Nanos) {
        let answered = self.answered.or_default(host);
        *answered = invoked.max(*answered);
    }

    pub(super) fn apply_event(&mut self, event: &Event) {
        if let Body::Started { host, .. } = event.body {
            self.starts.push((host, event.time));
        }
        let Some(host) = event.body.reporter() else { return };
        let of_line = (*self.answered.or_default(host) - self.delay, event.time);
        let mark = |text: &String, during: Option<(Nanos, Nanos)>| Mark {
            at: event.position(),
            earliest: during.unwrap_or(of_line).0,
            latest: during.unwrap_or(of_line).1,
            text: text.clone(),
            is_line: during.is_none(),
            order: None,
            snapshot: None,
        };
        let (key, end, write) = match &event.body {
            Body::TurnBegan(_, begin) => {
                let key = begin.key.clone().unwrap_or_default();
                let new = Mark {
                    order: begin.order,
                    snapshot: begin.snapshot,
                    ..mark(&begin.text, begin.during)
                };
                let own = &mut self.begins.entry((key, host)).or_default()[usize::from(new.is_line)];
                return own.insert(own.partition_point(|earlier| earlier.earliest <= new.earliest), new);
            }
            Body::Unread(_, traffic) if traffic.lost => {
                self.incomplete.insert(host);
                return;
            }
            Body::Step(_, step) if step.is_work => {
                self.next_steps.remove(&host);
                if step.is_commit() {
                    self.commits.insert((host, step.ended), step.sent);
                } else if step.in_transaction {
                    self.next_steps.insert(host, (step.sent, step.ended));
                }
                return;
            }
            Body::Step(_, step) if !step.reads && step.outcome == WriteOutcome::Ok => {
                return self.changes.entry(host).or_default().push(Change {
                    at: event.position(),
                    sent: step.sent,
                    to: step.to,
                    step: step.step.clone(),
                });
            }
            Body::Job { key, line, .. } => (self.has_line_keys.then_some(key), mark(line, None), None),
            Body::Wrote(_, write) => {
                let end = Mark {
                    order: write.order,
                    ..mark(&write.kind, Some((write.sent, write.ended)))
                };
                (write.key.as_ref(), end, Some(write))
            }
            _ => return,
        };
        let committed = write.and_then(|write| write.committed);
        let step = (!end.is_line).then(|| self.next_steps.remove(&host)).flatten();
        if write.is_none_or(|write| write.is_accepted()) {
            let times = self.end_times.entry(host).or_default();
            times.insert(times.partition_point(|time| *time <= end.latest), end.latest);
        }
        self.ends
            .entry(key.cloned().unwrap_or_default())
            .or_default()
            .push(Turn {
                host,
                begin: None,
                sent: committed.unwrap_or(end.earliest),
                end,
                write: write.map(|write| TurnWrite {
                    outcome: write.outcome,
                    change: write.change,
                    protocol: write.protocol,
                    to: write.to,
                    database: write.database.clone(),
                }),
                is_beat: self.sources.started_job(&event.body).is_some(),
                step: if committed.is_none() { step } else { None },
                since: Nanos::ZERO,
                since_of_key: Nanos::ZERO,
            });
    }

    /// The times of steps are no bounds, so only their difference is used.
    fn commit_of(&self, Turn { host, end, step, .. }: &Turn) -> Option<Nanos> {
        let (sent, ended) = step.filter(|(sent, _)| (end.earliest..=end.latest).contains(sent))?;
        let own = self
            .commits
            .range((*host, ended - TAP_ERROR)..=(*host, ended + TAP_ERROR));
        own.map(|(_, commit)| end.earliest + (*commit - sent)).min()
    }

    fn last_begin(&self, key: &str, Turn { host, end, .. }: &Turn) -> Option<Mark> {
        let lists = self.begins.get(&(key.to_string(), *host))?;
        let can_precede = |begin: &Mark| match (begin.is_line, end.is_line) {
            (true, true) => begin.at < end.at,
            (false, _) => begin.earliest <= end.latest,
            (true, false) => begin.earliest <= end.earliest + TAP_ERROR,
        };
        let was_sent_before = |begin: &&Mark| match begin.order.zip(end.order) {
            Some((begin, end)) => begin < end,
            None => begin.is_line || end.is_line || begin.earliest <= end.earliest + TAP_ERROR,
        };
        let last = lists
            .iter()
            .filter_map(|all| all[..all.partition_point(can_precede)].iter().rfind(was_sent_before));
        last.max_by_key(|begin| begin.latest).cloned()
    }

    /// Returns the last end with an effect of `host` before `time`.
    fn end_before(&self, host: Name, time: Nanos) -> Nanos {
        let times = self.end_times.get(&host).map_or(&[][..], Vec::as_slice);
        let earlier = &times[..times.partition_point(|end| *end < time)];
        earlier.last().copied().unwrap_or_default()
    }

    /// Returns the last change before the begin of `turn` that is no work. It can have taken a lock for this turn.
    pub fn change_before(&self, turn: &Turn) -> Option<&Change> {
        let began = turn.begin.as_ref().map_or(turn.end.earliest, |begin| begin.latest);
        let own = self.changes.get(&turn.host)?.iter();
        own.filter(|change| (turn.since..=began).contains(&change.sent))
            .max_by_key(|change| change.sent)
    }

    /// Returns the turns of each key in the order of their ends.
    pub fn turns(&self, caught: &CaughtSteps, grants: &GrantLog) -> impl Iterator<Item = KeyTurns<'_>> {
        let mut held = BTreeMap::<Name, Vec<&Grant>>::new();
        for (holder, grant) in grants.grants().iter().filter_map(|grant| Some((grant.holder?, grant))) {
            held.entry(holder).or_default().push(grant);
        }
        self.ends.iter().map(move |(key, ends)| {
            let mut turns = ends.clone();
            turns.sort_by_key(|turn| turn.end.earliest);
            let guard = if self.has_begins { None } else { guard(&turns, &held) };
            let mut used = BTreeSet::new();
            // For each host: when its latest turn began, when the one before has ended, and its last effect.
            let mut latest = BTreeMap::<Name, [Nanos; 3]>::new();
            for turn in &mut turns {
                let begin = match guard {
                    Some(guard) => expired_grant(turn, guard, &held),
                    None => self.last_begin(key, turn),
                };
                let has_one_process = |begin: &Mark| {
                    let mut starts = self.starts.iter().filter(|(host, _)| *host == turn.host);
                    !starts.any(|(_, at)| (begin.latest..=turn.end.latest).contains(at))
                };
                let is_whole = !self.has_begins || !latest.contains_key(&turn.host);
                let begin = begin.filter(|begin| !used.contains(&begin.at) && has_one_process(begin));
                let [began, previous, ended] = latest.entry(turn.host).or_default();
                // Any other end without a begin is a further write of the latest turn.
                if let Some(time) = begin
                    .as_ref()
                    .map(|begin| begin.earliest)
                    .or(is_whole.then_some(turn.end.earliest))
                {
                    *began = time;
                    *previous = time.min(*ended);
                }
                turn.since = self.end_before(turn.host, *began);
                turn.since_of_key = *previous;
                if turn.outcome() == WriteOutcome::Ok {
                    used.extend(begin.as_ref().map(|begin| begin.at));
                    *ended = turn.end.latest;
                }
                turn.begin = if self.incomplete.contains(&turn.host) {
                    None
                } else {
                    begin
                };
                turn.sent = self.commit_of(turn).unwrap_or(turn.sent);
                turn.end.earliest = turn.end.earliest.max(release_of(turn, caught).unwrap_or_default());
            }
            turns.sort_by_key(|turn| turn.end.earliest);
            let has_begins = guard.is_some() || turns.iter().any(|turn| turn.begin.is_some());
            KeyTurns { key, turns, has_begins }
        })
    }
}

/// Returns the grants that the host of `turn` can have got before its end, the latest one first.
fn grants_before<'a>(turn: &Turn, held: &BTreeMap<Name, Vec<&'a Grant>>) -> impl Iterator<Item = &'a Grant> {
    let own = held.get(&turn.host).map_or(&[][..], Vec::as_slice);
    let count = own.partition_point(|grant| grant.from().time - grant.events[0].1.age <= turn.end.latest + WITNESS_LAG);
    own[..count].iter().rev().copied()
}

fn guard<'a>(turns: &[Turn], held: &BTreeMap<Name, Vec<&'a Grant>>) -> Option<&'a str> {
    let mut locks = BTreeMap::<&str, (BTreeSet<_>, BTreeSet<_>)>::new();
    let mut all = 0;
    for turn in turns.iter().filter(|turn| turn.is_beat) {
        all += 1;
        if let Some(grant) = grants_before(turn, held).next() {
            let (grants, hosts) = locks.entry(grant.key()).or_default();
            grants.insert(grant.from());
            hosts.insert(turn.host);
        }
    }
    let guards = |(grants, hosts): &(BTreeSet<_>, BTreeSet<_>)| {
        grants.len() >= MIN_GUARDED && grants.len() * 4 >= all * 3 && hosts.len() > 1
    };
    locks.into_iter().find(|(_, uses)| guards(uses)).map(|(key, _)| key)
}

fn expired_grant(turn: &Turn, guard: &str, held: &BTreeMap<Name, Vec<&Grant>>) -> Option<Mark> {
    let grant = grants_before(turn, held).find(|grant| grant.key() == guard)?;
    (grant.end()?.1.change == LockChange::Expired).then(|| Mark {
        at: grant.from(),
        earliest: grant.from().time - grant.events[0].1.age,
        latest: grant.from().time,
        text: guard.into(),
        is_line: false,
        order: None,
        snapshot: None,
    })
}

/// Returns the time until which a fault has kept the write of `turn`, or its commit, from the server.
fn release_of(turn: &Turn, caught: &CaughtSteps) -> Option<Nanos> {
    let holds = caught
        .0
        .values()
        .filter(|catch| catch.fault.disturbance == Disturbance::LateRequest);
    let releases = holds.filter_map(|catch| {
        let CaughtRequest { host, step, .. } = catch.caught.as_ref()?;
        let released = catch.released?.time;
        let during = turn.end.earliest..=turn.end.latest;
        let is_own = *host == turn.host && step.is_work && !turn.end.is_line;
        (is_own && during.contains(&step.sent) && during.contains(&released)).then_some(released)
    });
    releases.max()
}
