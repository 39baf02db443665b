//! Collects the operations of all clients of a process, and sends them in batches.
use crate::connection::Failure;
use splitbrain_core::clients::{OperationBatch, OperationGroup, OperationKind};
use splitbrain_core::{Kind, Name, UnsolicitedEvent};
use std::cell::RefCell;

/// Size at which a batch is sent early. A line of the protocol has at most 64 KiB.
const MAX_BYTES: usize = 40_000;
/// Upper limits for the JSON text of one operation, and of a group without its error.
const OPERATION_BYTES: usize = 52;
const GROUP_BYTES: usize = 80;
/// The control process masks secrets, and then shortens an error further.
const MAX_ERROR_CHARACTERS: usize = 500;

/// Returns the time of `clock` in microseconds. A clock fault changes the vDSO, and not the system call.
pub(crate) fn read_clock(clock: libc::clockid_t) -> u64 {
    // SAFETY: zero is a valid `timespec`, and the system call writes only to this value.
    let time = unsafe {
        let mut time: libc::timespec = std::mem::zeroed();
        libc::syscall(libc::SYS_clock_gettime, clock, &raw mut time);
        time
    };
    time.tv_sec as u64 * 1_000_000 + time.tv_nsec as u64 / 1000
}

pub(crate) fn shortened(failure: &Failure) -> String {
    failure.to_string().chars().take(MAX_ERROR_CHARACTERS).collect()
}

/// A completed operation. The times come from [`Recorder::now`].
pub(crate) struct Completed<'a> {
    pub client: u64,
    pub server: Option<Name>,
    pub kind: OperationKind,
    pub value: u64,
    pub begin: u64,
    pub failure: Option<&'a Failure>,
}

pub(crate) struct Recorder {
    pub send: Box<dyn Fn(UnsolicitedEvent)>,
    start: u64,
    /// The next batch, and its size.
    pending: RefCell<(OperationBatch, usize)>,
}

impl Recorder {
    pub fn new(send: Box<dyn Fn(UnsolicitedEvent)>) -> Recorder {
        Recorder {
            send,
            start: read_clock(libc::CLOCK_BOOTTIME),
            pending: RefCell::default(),
        }
    }

    /// Returns the microseconds since the start of the clients.
    pub fn now(&self) -> u64 {
        read_clock(libc::CLOCK_BOOTTIME) - self.start
    }

    pub fn note_request(&self) {
        let batch = &mut self.pending.borrow_mut().0;
        batch.asked += 1;
        batch.asked_at = self.now();
    }

    pub fn was_asked(&self) -> bool {
        self.pending.borrow().0.asked > 0
    }

    pub fn record(&self, operation: Completed) {
        let end = self.now();
        let error = operation.failure.map(shortened);
        let mut pending = self.pending.borrow_mut();
        let (batch, bytes) = &mut *pending;
        // Only the newest group of a client may grow, so that its operations stay in order.
        let newest = batch.groups.iter().rposition(|group| group.client == operation.client);
        let fits = |n: &usize| (batch.groups[*n].server, &batch.groups[*n].error) == (operation.server, &error);
        let position = newest.filter(fits).unwrap_or_else(|| {
            // JSON needs six bytes for a control character.
            *bytes += GROUP_BYTES + error.as_ref().map_or(0, |error| error.len() * 6);
            let mut group = OperationGroup::default();
            group.client = operation.client;
            group.server = operation.server;
            group.error = error;
            batch.groups.push(group);
            batch.groups.len() - 1
        });
        let outcome = match operation.failure {
            None => Kind::Ok,
            Some(Failure::NotDone(_)) => Kind::Fail,
            Some(Failure::Unknown(_)) => Kind::Info,
        };
        operation.kind.append_to(
            &mut batch.groups[position].ops,
            outcome,
            operation.value,
            operation.begin,
            end,
        );
        *bytes += OPERATION_BYTES;
        if *bytes > MAX_BYTES {
            drop(pending);
            self.flush(false);
        }
    }

    /// Sends the collected operations. `is_last` says that the clients have ended.
    pub fn flush(&self, is_last: bool) {
        let (next, bytes) = &mut *self.pending.borrow_mut();
        if is_last || !next.groups.is_empty() {
            let mut batch = std::mem::take(next);
            (next.asked, next.asked_at, *bytes) = (batch.asked, batch.asked_at, 0);
            batch.sent_at = self.now();
            batch.last = is_last;
            (self.send)(UnsolicitedEvent::Operations(batch));
        }
    }
}
