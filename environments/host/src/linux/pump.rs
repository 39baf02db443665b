//! An event loop: one thread that waits for many descriptors.
//!
//! Before each jump of the clock, the state of each thread that may have work is read. A thread for each descriptor
//! would make this the largest cost of a run.
use super::threads::spawn_named;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use std::collections::BTreeMap;
use std::io::{self, PipeWriter};
use std::os::fd::{AsFd, AsRawFd};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

/// A descriptor, and the function that reads from it.
struct Source {
    file: Arc<dyn AsFd + Send + Sync>,
    read: Box<dyn FnMut() -> bool + Send>,
}

fn key(file: &impl AsFd) -> u64 {
    file.as_fd().as_raw_fd().cast_unsigned().into()
}

/// Keeps the pump from reading one descriptor, until this value is dropped or the writers have closed it.
pub struct Pause {
    epoll: Arc<Epoll>,
    file: Arc<dyn AsFd + Send + Sync>,
}

impl Pause {
    fn watch_for(&self, flags: EpollFlags) {
        // An error means that the descriptor has ended.
        let _ = self
            .epoll
            .modify(self.file.as_fd(), &mut EpollEvent::new(flags, key(&self.file)));
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        self.watch_for(EpollFlags::EPOLLIN);
    }
}

/// The thread ends when this value is dropped, and all its descriptors have ended.
pub struct Pump {
    epoll: Arc<Epoll>,
    sources: Sender<Source>,
    /// The thread watches the other end.
    _owner: PipeWriter,
}

impl Pump {
    /// Starts the thread.
    pub fn start(name: &str) -> io::Result<Pump> {
        let epoll = Arc::new(Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?);
        let (sources, added) = channel();
        let (end, _owner) = io::pipe()?;
        let own = epoll.clone();
        let pump = Pump { epoll, sources, _owner };
        pump.watch(Arc::new(end), || false)?;
        spawn_named(name, move || serve(&own, &added))?;
        Ok(pump)
    }

    /// Calls `read` whenever `file` is readable or closed, until it returns `false`. It must not wait.
    pub fn watch(
        &self,
        file: Arc<dyn AsFd + Send + Sync>,
        read: impl FnMut() -> bool + Send + 'static,
    ) -> io::Result<()> {
        let source = Source {
            file: file.clone(),
            read: Box::new(read),
        };
        let event = EpollEvent::new(EpollFlags::EPOLLIN, key(&file));
        let _ = self.sources.send(source);
        Ok(self.epoll.add(file.as_fd(), event)?)
    }

    /// Returns a function that pauses the reading of `file`.
    pub fn pauser(&self, file: Arc<dyn AsFd + Send + Sync>) -> impl Fn() -> Pause + Send + use<> {
        let epoll = self.epoll.clone();
        move || {
            let pause = Pause {
                epoll: epoll.clone(),
                file: file.clone(),
            };
            pause.watch_for(EpollFlags::empty());
            pause
        }
    }
}

fn serve(epoll: &Epoll, added: &Receiver<Source>) {
    let mut sources = BTreeMap::new();
    let mut events = [EpollEvent::empty(); 64];
    loop {
        let count = epoll.wait(&mut events, EpollTimeout::NONE).unwrap_or(0);
        sources.extend(added.try_iter().map(|source| (key(&source.file), source)));
        for key in events[..count].iter().map(EpollEvent::data) {
            if sources.get_mut(&key).is_some_and(|source| !(source.read)()) {
                let _ = sources.remove(&key).map(|source| epoll.delete(source.file.as_fd()));
            }
        }
        if count > 0 && sources.is_empty() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};

    #[test]
    fn each_descriptor_is_read_to_its_end_also_after_the_pump_was_dropped() {
        let pump = Pump::start("test").unwrap();
        let (sender, bytes) = channel();
        let writers = [(); 2].map(|()| {
            let (reader, writer) = io::pipe().unwrap();
            let reader = Arc::new(reader);
            let sender = sender.clone();
            let read = {
                let reader = reader.clone();
                move || {
                    let mut byte = [0];
                    (&*reader).read(&mut byte).unwrap() == 1 && sender.send(byte[0]).is_ok()
                }
            };
            pump.watch(reader, read).unwrap();
            writer
        });
        drop((pump, sender));
        for (mut writer, text) in writers.into_iter().rev().zip([b"ab", b"cd"]) {
            writer.write_all(text).unwrap();
            assert_eq!([bytes.recv().unwrap(), bytes.recv().unwrap()], *text);
        }
        assert!(bytes.recv().is_err());
    }
}
