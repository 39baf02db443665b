//! Finds the turns of one key that overlap.
//!
//! A turn is *open* from the time at which it has read to the time at which others can see its write. A read sees the
//! snapshot of its transaction, and a write shows with its commit. Two turns overlap if each is open before the other
//! one closes. A write without a known begin is a whole turn. A refused write harms nobody, so optimistic locking
//! passes.
//!
//! An overlap is *proven* by the narrowest bounds of these times. It is *possible* if it needs a write without an
//! outcome, a snapshot of an unknown time, or a write that was under way when its lock ended. A possible overlap makes
//! the verdict unknown, unless it would have an excuse.
use super::lost_locks::{LostLocks, lingers_until};
use super::{of_key, tell_end};
use crate::excuses::admits;
use crate::facts::{Fact, fact, name_of};
use crate::overlap::{Span, crowds};
use crate::state::State;
use crate::table::Kind;
use splitbrain_analysis::activity::{Mark, Turn};
use splitbrain_core::witness::DefaultReads;
use splitbrain_core::writes::{WriteChange, WriteOutcome, WriteProtocol};
use splitbrain_core::{Anomaly, Guarantee, Nanos};

/// Time in which a server that no fault delays begins to execute a request.
const ARRIVAL: Nanos = Nanos::millis(20);

/// The time in which a turn is open.
#[derive(Clone, Copy)]
struct Opening<'a> {
    turn: &'a Turn,
    from: Nanos,
    to: Nanos,
    /// Why these bounds, or the effect of the turn, are not proven.
    doubt: Option<&'static str>,
}

/// The overlaps of all keys.
#[derive(Default)]
pub(super) struct Found {
    pub anomalies: Vec<Anomaly>,
    /// Number of the turns with a proven overlap.
    pub proven: u64,
    /// The first reason why the verdict cannot be valid.
    pub doubt: Option<String>,
}

/// Returns the request whose snapshot `begin` reads, and whether the isolation level is known.
fn snapshot_of(begin: &Mark, state: &State) -> Option<((Nanos, Nanos), bool)> {
    let snapshot = begin.snapshot?;
    let witness = snapshot.server.and_then(|server| state.grants.witnesses().get(&server));
    match witness.and_then(|witness| witness.default_reads) {
        _ if snapshot.is_stated => Some((snapshot.during, true)),
        Some(DefaultReads::Snapshot) => Some((snapshot.during, true)),
        Some(DefaultReads::Latest) => None,
        Some(DefaultReads::Mixed) | None => Some((snapshot.during, false)),
    }
}

/// Returns `true` if the server accepts the write of `turn` although its snapshot is old. PostgreSQL and MongoDB refuse
/// to change a row that is newer than the snapshot.
fn ignores_snapshot(turn: &Turn) -> bool {
    let server = turn.begin.as_ref().and_then(|begin| begin.snapshot?.server);
    turn.write.as_ref().is_none_or(|write| {
        write.to != server || write.protocol == WriteProtocol::MySql || write.change == Some(WriteChange::Addition)
    })
}

fn is_conditional(turn: &Turn) -> bool {
    let change = turn.write.as_ref().and_then(|write| write.change);
    change.is_some_and(WriteChange::is_conditional)
}

fn proven_span<'a>(turn: &'a Turn, state: &State) -> Opening<'a> {
    let snapshot = turn.begin.as_ref().and_then(|begin| snapshot_of(begin, state));
    let from = match snapshot.filter(|(_, is_known)| *is_known && ignores_snapshot(turn)) {
        // A statement takes its snapshot before it waits for a lock.
        Some(((sent, answered), _)) => {
            let mut faults = state.fault_log.faults().iter();
            let is_delayed = faults.any(|fault| fault.from <= answered && sent <= lingers_until(fault));
            match is_delayed || is_conditional(turn) {
                true => answered,
                false => answered.min(sent + ARRIVAL + state.scheduling_delay),
            }
        }
        None => turn.begin.as_ref().unwrap_or(&turn.end).latest,
    };
    Opening {
        turn,
        from: from.min(turn.end.latest),
        to: turn.visible_from(),
        doubt: None,
    }
}

fn possible_span<'a>(key: &str, turn: &'a Turn, locks: &LostLocks, state: &State) -> Option<Opening<'a>> {
    let mut span = proven_span(turn, state);
    if is_conditional(turn) {
        return (turn.outcome() == WriteOutcome::Ok).then_some(span);
    }
    let snapshot = turn.begin.as_ref().and_then(|begin| snapshot_of(begin, state));
    if ignores_snapshot(turn)
        && let Some(((sent, _), is_known)) = snapshot
    {
        span.from = sent;
        span.doubt = Some(match is_known {
            true => "a transaction may have taken its snapshot before it had the lock: use READ COMMITTED",
            false => "the isolation level is unknown: state it in the program, or set url in [deploy.witness]",
        });
    }
    let is_slow = turn.write.is_some() && turn.end.latest > turn.sent + ARRIVAL;
    if is_slow && locks.during(key, turn, Nanos::MAX).is_some() {
        // A server that was held up answers its waiting requests in any order.
        span.to = turn.end.latest + ARRIVAL;
        span.doubt = Some("a lock ended while its write was under way: add an invariant");
    }
    if turn.outcome() == WriteOutcome::Info {
        span.doubt = Some("no answer shows whether a write took effect: add an invariant");
    }
    Some(span)
}

/// Returns each opening with the first one that it overlaps among those that close no later.
fn pairs<'a>(
    openings: impl Iterator<Item = Opening<'a>>,
    is_wanted: fn(&[Opening; 2]) -> bool,
) -> Vec<[Opening<'a>; 2]> {
    let spans = openings.map(|opening| Span {
        host: opening.turn.host,
        from: opening.from,
        to: opening.to,
        act: opening,
    });
    let database = |opening: &Opening<'a>| opening.turn.write.as_ref()?.database.as_ref();
    let mut pairs = Vec::new();
    for crowd in crowds(spans.collect(), 1) {
        let a = crowd.spans[0].act;
        let b = crowd.spans[1].act;
        let pair = if a.to > b.to { [a, b] } else { [b, a] };
        if is_wanted(&pair) && database(&a).zip(database(&b)).is_none_or(|(a, b)| a == b) {
            pairs.push(pair);
        }
    }
    pairs.sort_by_key(|[own, other]| (own.to, own.turn.end.at, other.to));
    pairs.dedup_by_key(|[own, _]| own.turn.end.at);
    pairs
}

fn tell_begin(turn: &Turn, state: &State) -> Option<String> {
    let Turn { host, begin, .. } = turn;
    let begin @ Mark { text, at, latest, .. } = begin.as_ref()?;
    let index = at.index;
    let snapshot = snapshot_of(begin, state);
    Some(match (state.header.plan.deploy.begin_pattern(), snapshot) {
        (None, _) => format!("{host} got the lock '{text}' (#{index})."),
        _ if begin.is_line => format!("{host} began its turn with the line '{text}' (#{index})."),
        (_, Some(((sent, _), _))) if ignores_snapshot(turn) => format!(
            "{host} began its turn with {text} (#{index}), which read the snapshot of an earlier request at {sent:#}."
        ),
        _ => format!("{host} began its turn with {text}, which was answered by {latest:#} (#{index})."),
    })
}

fn describe(key: &str, [own, other]: &[Opening; 2], state: &State) -> Fact {
    let turns = [own.turn, other.turn];
    let [host, rival] = turns.map(|turn| turn.host);
    let title = match &other.turn.end {
        _ if own.doubt.or(other.doubt).is_some() => format!("the turns of {host} and {rival} may have overlapped"),
        _ if own.turn.end.is_line => format!("{rival} worked during a turn of {host}"),
        Mark { text, .. } => format!("{rival} ran {text} during a turn of {host}, and both writes were accepted"),
    };
    let mut story: Vec<_> = turns.iter().filter_map(|turn| tell_begin(turn, state)).collect();
    story.extend([tell_end(other.turn), tell_end(own.turn)]);
    let marks = turns.iter().flat_map(|turn| turn.begin.iter().chain([&turn.end]));
    let evidence: Vec<_> = marks.map(|mark| mark.at).collect();
    let found = fact(
        Guarantee::ExclusiveWork,
        of_key(key, title),
        story,
        &evidence,
        &[host, rival],
    );
    let ended = own.turn.end.latest.max(other.turn.end.latest);
    found.of_kind(Kind::BrokenTurn).lasting(own.from, ended)
}

impl Found {
    pub fn search(&mut self, key: &str, turns: &[Turn], locks: &LostLocks, state: &State) {
        let accepted = turns.iter().filter(|turn| turn.outcome() == WriteOutcome::Ok);
        let proven = pairs(accepted.map(|turn| proven_span(turn, state)), |_| true);
        self.proven += proven.len() as u64;
        let is_new = |pair: &[Opening; 2]| {
            let is_known = |span: &Opening| proven.iter().flatten().any(|known| std::ptr::eq(known.turn, span.turn));
            !pair.iter().filter(|span| span.doubt.is_some()).all(is_known)
        };
        let mut is_broken = false;
        for pair in &proven {
            is_broken |= self.add(key, pair, locks, state);
        }
        if is_broken {
            return;
        }
        let open = turns.iter().filter(|turn| turn.outcome() != WriteOutcome::Fail);
        let spans = open.filter_map(|turn| possible_span(key, turn, locks, state));
        for pair in pairs(spans, |[own, other]| own.doubt.or(other.doubt).is_some()) {
            if is_new(&pair) {
                self.add(key, &pair, locks, state);
            }
        }
    }

    /// Returns `true` if the overlap is proven, and has no excuse.
    fn add(&mut self, key: &str, pair: &[Opening; 2], locks: &LostLocks, state: &State) -> bool {
        let [own, other] = pair.map(|span| span.turn);
        let mut found = describe(key, pair, state);
        let is_admitted = |fault| admits(state, Guarantee::ExclusiveWork, fault);
        let lost = [(own, other), (other, own)].into_iter().find_map(|(turn, rival)| {
            let (loss, fault) = locks.during(key, turn, rival.end.latest)?;
            is_admitted(fault).then_some((turn.host, loss, fault))
        });
        if let Some((host, loss, fault)) = lost {
            let end = format!(
                "The lock '{}' of {host} ended during its turn (#{}).",
                loss.name, loss.at.index
            );
            found.explanation.push(end);
            if let Err(place) = found.evidence.binary_search(&loss.at.index) {
                found.evidence.insert(place, loss.at.index);
            }
            self.anomalies.push(found.judge_caused_by(Some(fault), state));
            return false;
        }
        let unseen = [own, other].into_iter().find_map(|turn| locks.doubt(turn));
        let unseen = unseen.filter(|fault| is_admitted(fault)).map(|fault| {
            let fault = name_of(fault);
            format!("no witness shows whether {fault} has ended a lock: see `splitbrain man witness`")
        });
        let Some(why) = pair[0].doubt.or(pair[1].doubt).map(String::from).or(unseen) else {
            self.anomalies.push(found.judge_caused_by(None, state));
            return true;
        };
        let [own, other] = [own, other].map(|turn| turn.end.at.index);
        let doubt = format!("{} (#{other}, #{own}), but {why}", found.title);
        self.doubt.get_or_insert(doubt);
        false
    }
}
