//! Runs the threads that decide about the packets in netfilter queues: the gates and the relay.
use crate::linux::threads::spawn_named;
use crate::network::queue::{NetfilterQueue, QueueMessage};
use nix::poll::{PollFd, PollFlags, poll};
use std::io;
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};

/// Most packets that are held, and most that are read from a queue at once. TCP repeats those that are dropped.
pub(super) const MAX_PACKETS: usize = 1024;

/// Decides about the packets of its queues.
pub(super) trait Interceptor: Send + 'static {
    /// Longest time in milliseconds between two calls of [`Interceptor::settle`].
    const POLL_MILLIS: u8;

    fn queues(&mut self) -> &mut [NetfilterQueue];
    /// Takes the packet `id` of the queue at the position `queue`.
    fn route(&mut self, queue: usize, id: u32, packet: &[u8]) -> io::Result<()>;
    /// Acts on what has happened besides packets.
    fn settle(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// Takes the packets that wait.
    fn work(&mut self) -> io::Result<()> {
        for queue in 0..self.queues().len() {
            for _ in 0..MAX_PACKETS {
                match self.queues()[queue].next()? {
                    Some(QueueMessage::Packet(id, packet)) => {
                        let packet = packet.to_vec();
                        self.route(queue, id, &packet)?;
                    }
                    Some(_) => {}
                    None => break,
                }
            }
        }
        self.settle()
    }
}

/// An interceptor with its thread. The thread ends with the first error, or when all copies of this value are dropped.
pub(super) struct Running<T> {
    interceptor: Arc<Mutex<T>>,
    failure: Arc<OnceLock<io::Error>>,
}

impl<T: Interceptor> Running<T> {
    /// Starts the thread in the network namespace of the calling one.
    pub fn start(mut interceptor: T) -> io::Result<Running<T>> {
        let copies = interceptor
            .queues()
            .iter()
            .map(|queue| queue.as_fd().try_clone_to_owned());
        let readiness = copies.collect::<io::Result<Vec<_>>>()?;
        let running = Running {
            interceptor: Arc::new(Mutex::new(interceptor)),
            failure: Arc::default(),
        };
        let weak = running.weak();
        let failure = running.failure.clone();
        spawn_named("interceptor", move || {
            while let Some(worked) = weak.upgrade().and_then(|own| Some(own.lock().ok()?.work())) {
                if let Err(error) = worked {
                    return drop(failure.set(error));
                }
                let mut queues: Vec<_> = readiness
                    .iter()
                    .map(|fd| PollFd::new(fd.as_fd(), PollFlags::POLLIN))
                    .collect();
                let _ = poll(&mut queues, T::POLL_MILLIS);
            }
        })?;
        Ok(running)
    }

    /// Returns a reference that does not keep the thread alive.
    pub fn weak(&self) -> Weak<Mutex<T>> {
        Arc::downgrade(&self.interceptor)
    }

    /// Fails if the thread has.
    pub fn lock(&self) -> io::Result<MutexGuard<'_, T>> {
        if let Some(error) = self.failure.get() {
            return Err(io::Error::other(format!("the queue has failed: {error}")));
        }
        let locked = self.interceptor.lock();
        locked.map_err(|_| io::Error::other("the reader of the queue has crashed"))
    }
}
