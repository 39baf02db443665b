//! Keeps an observer from answering while it does not receive the log of its container.
//!
//! An answer states what the program has logged up to its request. That is unknown before the container starts, and
//! while the connection to its log is broken.
use splitbrain_host::backend::Pipes;
use std::io::{self, Read, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    /// The container has not started. The observer is not heard, so its host is not ready.
    #[default]
    Waiting,
    /// Requests pass from this time on.
    OpenFrom(Instant),
    /// Requests wait.
    Closed,
    /// Requests are dropped.
    Ended,
}

#[derive(Clone, Default)]
pub(super) struct Gate(Arc<(Mutex<State>, Condvar)>);

impl Gate {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.0.lock().expect("the mutex is not poisoned")
    }

    fn set(&self, new: State) {
        let mut state = self.state();
        if *state != State::Ended {
            *state = new;
        }
        self.0.1.notify_all();
    }

    pub fn open_after(&self, delay: Duration) {
        self.set(State::OpenFrom(Instant::now() + delay));
    }

    pub fn close(&self) {
        self.set(State::Closed);
    }

    pub fn end(&self) {
        self.set(State::Ended);
    }

    pub fn has_ended(&self) -> bool {
        *self.state() == State::Ended
    }

    /// Waits until a request may pass. Returns `false` if it never will.
    fn admit(&self) -> bool {
        let mut state = self.state();
        loop {
            let left = match *state {
                State::Ended => return false,
                State::OpenFrom(time) if time <= Instant::now() => return true,
                State::OpenFrom(time) => time.saturating_duration_since(Instant::now()),
                State::Waiting | State::Closed => Duration::from_secs(3600),
            };
            state = self.0.1.wait_timeout(state, left).expect("the mutex is not poisoned").0;
        }
    }

    /// Puts the gate in front of the standard input and output of an observer.
    pub fn guard(&self, pipes: Pipes) -> Pipes {
        let (requests, answers) = pipes.into_streams();
        Pipes::Relayed(
            Box::new(Guarded(self.clone(), requests)),
            Box::new(Guarded(self.clone(), answers)),
        )
    }
}

struct Guarded<T>(Gate, T);

impl<T: Write> Write for Guarded<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.admit() {
            self.1.write(bytes)
        } else {
            Ok(bytes.len())
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.1.flush()
    }
}

impl<T: Read> Read for Guarded<T> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        drop(self.0.0.1.wait_while(self.0.state(), |state| *state == State::Waiting));
        self.1.read(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_passes_only_an_open_gate() {
        let passed = |then: fn(&Gate)| {
            let gate = Gate::default();
            gate.close();
            let mut requests = Guarded(gate.clone(), Vec::new());
            let writer = std::thread::spawn(move || requests.write_all(b"request").map(|()| requests.1));
            then(&gate);
            writer.join().unwrap().unwrap()
        };
        assert_eq!(passed(|gate| gate.open_after(Duration::from_millis(1))), b"request");
        let breaks_again = |gate: &Gate| {
            gate.open_after(Duration::from_secs(3600));
            gate.end();
            gate.open_after(Duration::ZERO);
        };
        assert_eq!(passed(breaks_again), b"");
    }
}
