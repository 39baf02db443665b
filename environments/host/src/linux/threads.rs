//! Helpers for starting threads, and a latch on which threads can wait.
use super::activity::ThreadProbe;
use nix::sys::signal::{SigSet, Signal};
use std::cell::RefCell;
use std::io;
use std::panic::resume_unwind;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

thread_local! {
    static SPAWNED_THREADS: RefCell<SpawnedThreads> = RefCell::default();
}

/// The threads that a thread has started with [`spawn_named`], directly or through other threads of this module.
#[derive(Clone, Default)]
pub struct SpawnedThreads(Arc<Mutex<Vec<(thread::ThreadId, ThreadProbe)>>>);

impl SpawnedThreads {
    /// Returns the set to which the calling thread adds the threads that it starts.
    pub fn own() -> SpawnedThreads {
        SPAWNED_THREADS.with_borrow(SpawnedThreads::clone)
    }

    fn members(&self) -> MutexGuard<'_, Vec<(thread::ThreadId, ThreadProbe)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `true` if a member other than the calling thread runs.
    pub fn is_busy(&self) -> bool {
        let own = thread::current().id();
        self.members().iter().any(|(id, probe)| *id != own && probe.is_busy())
    }

    /// Removes the calling thread from its set, because it passes no event on, or because others know when it works.
    pub fn leave() {
        let own = thread::current().id();
        SpawnedThreads::own().members().retain(|(id, _)| *id != own);
    }

    /// Runs `work` in the calling thread, as a member.
    pub fn include<T>(self, work: impl FnOnce() -> T) -> T {
        let own = thread::current().id();
        self.members().extend(ThreadProbe::own().map(|probe| (own, probe)));
        SPAWNED_THREADS.set(self.clone());
        let result = work();
        self.members().retain(|(id, _)| *id != own);
        result
    }
}

/// Starts a named thread that blocks all signals except crash signals such as SIGSEGV. Other threads of the program
/// handle the blocked signals. SIGPIPE is also blocked, so a write to a closed pipe returns an error.
pub fn spawn_named(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    let spawned_threads = SpawnedThreads::own();
    let quiet = move || {
        let mut all = SigSet::all();
        for fault in [
            Signal::SIGSEGV,
            Signal::SIGBUS,
            Signal::SIGFPE,
            Signal::SIGILL,
            Signal::SIGABRT,
        ] {
            all.remove(fault);
        }
        let _ = all.thread_block();
        spawned_threads.include(work);
    };
    thread::Builder::new().name(name.into()).spawn(quiet).map_err(explain)
}

/// Runs `work` in a new thread, and waits for the result. Changes of the thread's namespaces do not affect the caller.
pub fn in_new_thread<T: Send>(work: impl FnOnce() -> T + Send) -> io::Result<T> {
    thread::scope(|scope| {
        let thread = thread::Builder::new().spawn_scoped(scope, work).map_err(explain)?;
        Ok(thread.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

/// Calls `work` concurrently for all items, and returns the results in the order of the items. If the machine allows no
/// more threads, the calling thread handles the remaining items.
pub fn map_concurrently<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let spawned_threads = SpawnedThreads::own();
    let with_crew = |item| {
        SPAWNED_THREADS.set(spawned_threads.clone());
        work(item)
    };
    thread::scope(|scope| {
        let threads: Vec<_> = items
            .iter()
            .map(|item| thread::Builder::new().spawn_scoped(scope, || with_crew(item)))
            .collect();
        let results = threads.into_iter().zip(items).map(|(thread, item)| match thread {
            Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            Err(_) => work(item),
        });
        results.collect()
    })
}

fn explain(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("failed to start a thread: {error}"))
}

/// A flag that starts closed and is opened once. Threads can wait until it is open.
#[derive(Default)]
pub struct Latch {
    open: Mutex<bool>,
    opened: Condvar,
}

impl Latch {
    /// Opens the latch and wakes all waiting threads.
    pub fn open(&self) {
        *self.open.lock().expect("no thread panics while it holds the lock") = true;
        self.opened.notify_all();
    }

    /// Waits until the latch is open, but not longer than `timeout`. Returns `true` if the latch is open.
    pub fn wait(&self, timeout: Duration) -> bool {
        let open = self.open.lock().expect("no thread panics while it holds the lock");
        let (open, _) = self
            .opened
            .wait_timeout_while(open, timeout, |open| !*open)
            .expect("no thread panics while it holds the lock");
        *open
    }
}
