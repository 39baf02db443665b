//! Finds the two lines of a lock that the replicas take anew for each job.
//!
//! Such a lock ends without a fault, and is granted again. One line follows each grant, and another line of the same
//! replica follows before the next grant. Neither needs telling words, and one replica may win each time.
use super::correlation::lock_of;
use super::grants::Grant;
use super::proof::{TOLERANCE, Timeline};
use super::recording::View;
use super::shapes::Statements;
use super::signal::{Lock, Reign, Signal};
use super::wording::words::{self, Rank};
use splitbrain_core::Nanos;

/// The grants of a lock for the start of each replica are closer together than this.
const MIN_SPAN: Nanos = Nanos::millis(1900);

fn fault_free_grants<'a>(lock: &Lock, view: View<'a>) -> Vec<&'a Grant> {
    let is_fault_free = |grant: &&Grant| lock.keys.contains(&grant.key) && grant.start.1 < view.fault_free_until();
    view.grants().filter(is_fault_free).collect()
}

/// Returns `true` if `signal` still shows a leader, although its lock has ended without a fault.
pub(super) fn lacks_release(signal: &Signal, view: View) -> bool {
    let is_plain = signal.observe.elected.is_some() && !signal.is_released && !signal.has_keys();
    let grants = signal.lock.iter().filter(|_| is_plain);
    let newest = grants.flat_map(|lock| fault_free_grants(lock, view)).last();
    newest.is_some_and(|grant| grant.end < view.fault_free_until())
}

/// Returns the grants without a fault, if they can be those of a job whose lock stays until it expires: the words of
/// `signal` state no election, and no grant has outlived its time to live.
pub(super) fn unrenewed_grants(signal: &Signal, view: View) -> Option<usize> {
    let is_plain = signal.rank < Rank::Stated && !signal.is_released && !signal.has_keys();
    let lock = signal.lock.as_ref().filter(|_| is_plain)?;
    let grants = fault_free_grants(lock, view);
    let ttl = lock.ttl?;
    let is_renewed = |grant: &&Grant| grant.end.min(view.now()) > grant.start.1 + ttl + TOLERANCE;
    (!grants.iter().any(is_renewed)).then_some(grants.len())
}

/// Returns `plain` with the line that ends each job, if its lock is taken for each job.
pub(super) fn with_release(plain: &Signal, view: View, statements: &Statements) -> Option<Signal> {
    let grants = fault_free_grants(&lock_of(plain, view)?, view);
    let first = grants.first()?;
    let last = grants.last()?;
    let mut starts = Timeline::new(plain, view).matches(plain.observe.elected.as_ref()?);
    starts.retain(|(time, _)| *time < view.fault_free_until());
    if last.start.1 < first.start.1 + MIN_SPAN || starts.len() != grants.len() {
        return None;
    }
    let with_end = |pattern: String| {
        let signal = Signal {
            is_released: true,
            ..plain.with_deposed(&pattern)
        };
        let timeline = Timeline::new(&signal, view);
        let ends = timeline.matches(&pattern).into_iter();
        let ends = ends.filter(|(time, _)| *time < view.fault_free_until()).count();
        let reigns = timeline.reigns.get(..starts.len())?;
        let is_in_time = |pair: &[Reign]| pair[0].end < pair[1].start + TOLERANCE;
        let fits = reigns.windows(2).all(is_in_time)
            && reigns.iter().all(|reign| reign.start < view.fault_free_until())
            && ends
                == reigns
                    .iter()
                    .filter(|reign| reign.end < view.fault_free_until())
                    .count();
        let order = (words::rank_step_down(&pattern) >= Rank::Stated, reigns[0].end);
        fits.then_some((order, signal.clone()))
    };
    let later = statements.patterns_from(starts[0], starts[1].0).into_iter();
    let (_, signal) = later.filter_map(with_end).max_by_key(|(order, _)| *order)?;
    Some(signal)
}
