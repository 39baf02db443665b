//! Handles the signals SIGINT, SIGTERM and SIGHUP.
use crate::exit::Failure;
use std::io::pipe;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::signal::unix::{SignalKind, signal};

static WAS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Returns whether [`watch_interrupts`] has received a signal.
pub fn was_interrupted() -> bool {
    WAS_INTERRUPTED.load(Ordering::Acquire)
}

/// Starts a thread that calls `on_interrupt` after each signal. The argument of `on_interrupt` is the number of signals
/// so far.
pub fn watch_interrupts(mut on_interrupt: impl FnMut(u32) + Send + 'static) -> Result<(), Failure> {
    let start = || {
        // Tokio panics if it cannot create its socket pair for signals, so this line tests for enough free descriptors.
        drop([pipe()?, pipe()?, pipe()?]);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        let context = runtime.enter();
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut hangup = signal(SignalKind::hangup())?;
        drop(context);
        let watch = async move {
            for count in 1.. {
                // Only SIGINT can be the second interrupt, because a killed parent can cause several SIGTERMs.
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv(), if count == 1 => {}
                    _ = hangup.recv(), if count == 1 => {}
                }
                on_interrupt(count);
                WAS_INTERRUPTED.store(true, Ordering::Release);
            }
        };
        std::thread::Builder::new()
            .name("signals".into())
            .spawn(move || runtime.block_on(watch))
    };
    start()
        .map(drop)
        .map_err(|e| Failure::usage_error(format!("failed to handle signals: {e}")))
}
