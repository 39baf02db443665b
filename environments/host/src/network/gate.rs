//! Catches one request of a host: the next one of a step, or the next write for `late-write` and `lost-answer`.
//!
//! **Problem.** The fault must act on one request, on a connection that is already open. Only the tap knows its
//! prepared statements and its transaction, and the tap sees a packet after it has left.
//!
//! **Mechanism.** Rules send the packets between the host and its peers to a netfilter queue. One thread shows each
//! outgoing packet to the tap, until one completes the wanted request. For a write in a transaction, this is the
//! commit.
//!
//! - A late request stays in the queue with the rest of its connection. With a late write, all other traffic is
//!   dropped. The healing delivers its data first, and waits for the answer. A client that has given up has sent a FIN,
//!   a reset or a request to cancel, and these could otherwise stop the server.
//! - For a late or a lost answer, the request passes and its answer stays in the queue, where the tap has already read
//!   it. If the request was refused, the answer passes, and the gate waits for the next one. Otherwise the answer waits
//!   for the healing, which delivers it or resets the connection. The lost answer of a write does not wait.
//! - Before a crash, the request waits. The kill first drops it and closes its socket, or the kernel would send it
//!   again. No new connection opens until the healing, so the program cannot repeat the request.
//! - Several hosts can catch the same step at once, and the run chooses one. A gate therefore only holds packets until
//!   the kill or the healing, and the other hosts lose nothing.
//! - In HTTP/2, the relay of the tap holds the stream of a step, and the gate lets the connection go on. The relay also
//!   holds the watches of a host.
//!
//! The rules and the queue end with this process. TCP then repeats what was held.
use crate::network::interceptor::{Interceptor, MAX_PACKETS, Running};
use crate::network::queue::{NetfilterQueue, PacketVerdict};
use crate::network::sockets::{self, TcpSocket};
use crate::network::tap::{Segment, TapHandle};
use nix::poll::{PollFd, PollFlags, poll};
use splitbrain_core::Proof;
use splitbrain_core::steps::{Disturbance, RequestInterception, RequestSelector, WATCH};
use splitbrain_core::writes::WriteFault;
use splitbrain_wire::Hold;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

/// Longest time for which the healing waits for the answer to a late request.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// A running gate. Dropping this value ends it.
pub struct Gate {
    pub queue_number: u16,
    queue_reader: Running<QueueReader>,
}

/// The client and the server of a connection.
type Ends = (SocketAddr, SocketAddr);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Armed,
    HoldsRequest(Ends),
    DeliversRequest(Ends),
    /// The outcome is not known yet.
    AwaitsAnswer(Ends),
    HoldsAnswer(Ends),
    HasLostAnswer(Ends),
    AwaitsCrash(Ends),
    HasCrashed(Ends),
    /// The relay holds the answer on one stream of this server. The outcome is not known yet.
    AwaitsStream(SocketAddr),
    HoldsStream(SocketAddr),
    Open,
}

struct QueueReader {
    fault: u32,
    interception: RequestInterception,
    peers: Vec<IpAddr>,
    tap: TapHandle,
    queue: NetfilterQueue,
    stage: Stage,
    /// The id of each held packet, and whether it has data.
    held: Vec<(u32, bool)>,
}

impl Gate {
    /// Opens a queue in the network namespace of the calling thread.
    pub fn start(
        fault: u32,
        interception: RequestInterception,
        peers: Vec<IpAddr>,
        tap: TapHandle,
    ) -> io::Result<Gate> {
        let queue = NetfilterQueue::open()?;
        let queue_number = queue.queue_number();
        tap.set_losing((interception == WriteFault::LostAnswer.into()).then_some(fault));
        let queue_reader = Running::start(QueueReader {
            fault,
            interception,
            peers,
            tap,
            queue,
            stage: Stage::Armed,
            held: Vec::new(),
        })?;
        Ok(Gate {
            queue_number,
            queue_reader,
        })
    }

    /// Returns the function that lets the relay hold a stream. The rules must exist by then.
    pub fn arming(&self) -> impl FnOnce() + use<> {
        let weak = self.queue_reader.weak();
        move || {
            if let Some(own) = weak.upgrade() {
                drop(own.lock().map(|mut own| own.arm()));
            }
        }
    }

    /// Says what the gate has caught.
    pub fn verify(&self) -> io::Result<String> {
        let queue_reader = self.queue_reader.lock()?;
        let is_of_step = matches!(queue_reader.interception.selector, RequestSelector::Step(_));
        let what = if is_of_step { "request" } else { "write" };
        Ok(match queue_reader.stage {
            Stage::Armed if queue_reader.tap.caught(queue_reader.fault).is_accepted => {
                "the stand-in has reset a connection instead of answering".to_string()
            }
            Stage::HoldsRequest((_, server)) | Stage::AwaitsCrash((_, server)) => {
                format!("a queue holds a {what} to {server}")
            }
            Stage::HoldsAnswer((_, server)) => format!("a queue holds an answer of {server}"),
            Stage::HoldsStream(server) => format!("the relay holds a stream of {server}"),
            Stage::HasLostAnswer((_, server)) => format!("an answer of {server} was dropped, and its socket is closed"),
            Stage::HasCrashed((_, server)) => format!("a request to {server} was dropped, and its socket is closed"),
            _ if is_of_step => Proof::NO_STEP.to_string(),
            _ => Proof::NO_WRITE.to_string(),
        })
    }

    /// Drops the request that waits for a crash. The processes of the host must be killed next.
    pub fn crash(&self) -> io::Result<()> {
        let mut queue_reader = self.queue_reader.lock()?;
        let Stage::AwaitsCrash(ends) = queue_reader.stage else {
            return Ok(());
        };
        close(ends)?;
        queue_reader.enter(Stage::HasCrashed(ends), &PacketVerdict::Drop)
    }

    /// Delivers a held request, and then lets all packets pass. A further call passes the packets that still wait.
    /// `loses_answer` resets the connection of a held answer.
    pub fn open(&self, loses_answer: bool) -> io::Result<()> {
        let mut queue_reader = self.queue_reader.lock()?;
        queue_reader.tap.set_losing(None);
        queue_reader.release_stream();
        match queue_reader.stage {
            Stage::HoldsRequest(ends) => queue_reader.deliver(ends)?,
            Stage::HoldsAnswer(ends) if loses_answer => queue_reader.lose_answer(ends)?,
            // The write has the mark of this fault, so its answer must not arrive.
            Stage::AwaitsAnswer(ends) if queue_reader.interception.selector == RequestSelector::JobWrite => {
                queue_reader.lose_answer(ends)?
            }
            _ => {}
        }
        queue_reader.enter(Stage::Open, &PacketVerdict::Accept)?;
        queue_reader.work()
    }
}

impl Interceptor for QueueReader {
    const POLL_MILLIS: u8 = 10;

    fn queues(&mut self) -> &mut [NetfilterQueue] {
        std::slice::from_mut(&mut self.queue)
    }

    fn route(&mut self, _: usize, id: u32, packet: &[u8]) -> io::Result<()> {
        let segment = Segment::parse(packet);
        let has_data = segment.is_some_and(|segment| !segment.payload.is_empty());
        let closes = segment.is_some_and(|segment| segment.is_last() || segment.is_reset());
        let opens = segment.is_some_and(|segment| segment.is_first());
        if let Some(segment) = segment.filter(|segment| has_data && self.peers.contains(&segment.to.ip())) {
            // The tap also gets the packets that are dropped. It would otherwise date their writes after the fault.
            let wanted = (self.stage == Stage::Armed).then_some((self.fault, &self.interception));
            if self.tap.offer(packet, wanted) {
                self.spring((segment.from, segment.to));
            }
        }
        let is_of_client = |ends: Ends| segment.is_some_and(|segment| (segment.from, segment.to) == ends);
        let is_of_server = |ends: Ends| segment.is_some_and(|segment| (segment.to, segment.from) == ends);
        let verdict = match self.stage {
            Stage::HoldsRequest(ends) if is_of_client(ends) && (has_data || closes) => None,
            // While an earlier answer lacks its acknowledgement, TCP would keep back the answer to the request.
            Stage::HoldsRequest(ends) if is_of_client(ends) || (is_of_server(ends) && has_data) => {
                Some(PacketVerdict::Accept)
            }
            Stage::DeliversRequest(ends) if is_of_client(ends) && closes => None,
            Stage::DeliversRequest(ends) if is_of_client(ends) || is_of_server(ends) => Some(PacketVerdict::Accept),
            Stage::HoldsRequest(_) | Stage::DeliversRequest(_) if self.interception.isolates => {
                Some(PacketVerdict::Drop)
            }
            Stage::AwaitsAnswer(ends) | Stage::HoldsAnswer(ends) if is_of_server(ends) && (has_data || closes) => None,
            Stage::AwaitsCrash(ends) if opens || (is_of_client(ends) && has_data) => None,
            Stage::HasCrashed(ends) if opens || (is_of_client(ends) && has_data) => Some(PacketVerdict::Drop),
            _ => Some(PacketVerdict::Accept),
        };
        if verdict.is_none() && self.held.len() < MAX_PACKETS {
            self.held.push((id, has_data));
            return Ok(());
        }
        self.queue.send_verdict(id, &verdict.unwrap_or(PacketVerdict::Drop))
    }

    fn settle(&mut self) -> io::Result<()> {
        self.catch_watches();
        if !matches!(self.stage, Stage::AwaitsAnswer(_) | Stage::AwaitsStream(_)) {
            return Ok(());
        }
        let caught = self.tap.caught(self.fault);
        if caught.is_accepted {
            match (self.stage, &self.interception.selector) {
                (Stage::AwaitsStream(server), _) => self.stage = Stage::HoldsStream(server),
                (Stage::AwaitsAnswer(ends), RequestSelector::Step(_)) => self.stage = Stage::HoldsAnswer(ends),
                (Stage::AwaitsAnswer(ends), _) => self.lose_answer(ends)?,
                _ => {}
            }
            self.tap.announce(self.fault);
        } else if caught.open == 0 {
            self.enter(Stage::Armed, &PacketVerdict::Accept)?;
            self.arm();
        }
        Ok(())
    }
}

impl QueueReader {
    fn hold(&self) -> Option<Hold> {
        let RequestSelector::Step(name) = &self.interception.selector else {
            return None;
        };
        match self.interception.disturbance {
            Disturbance::LateAnswer if name.eq_ignore_ascii_case(WATCH) => Some(Hold::Watches),
            Disturbance::LateAnswer => Some(Hold::Answer(name.clone())),
            Disturbance::LateRequest => Some(Hold::Request(name.clone())),
            Disturbance::Crash | Disturbance::NoAnswer => None,
        }
    }

    fn release_stream(&self) {
        if self.hold().is_some() {
            self.tap.set_hold(None);
        }
    }

    fn arm(&mut self) {
        if self.stage == Stage::Armed && self.hold().is_some() {
            self.tap.set_hold(self.hold());
            self.catch_watches();
        }
    }

    fn catch_watches(&mut self) {
        if self.stage == Stage::Armed
            && self.hold() == Some(Hold::Watches)
            && let Some((_, server)) = self.tap.holder()
        {
            self.stage = Stage::HoldsStream(server);
            self.tap.announce_watches(self.fault, server);
        }
    }

    fn spring(&mut self, ends: Ends) {
        let is_of_stream = self.hold().is_some() && self.tap.holder() == Some((ends.0.port(), ends.1));
        if !is_of_stream {
            self.release_stream();
        }
        self.stage = match self.interception.disturbance {
            Disturbance::LateRequest if is_of_stream => Stage::HoldsStream(ends.1),
            Disturbance::LateAnswer if is_of_stream => Stage::AwaitsStream(ends.1),
            Disturbance::LateRequest => Stage::HoldsRequest(ends),
            Disturbance::LateAnswer | Disturbance::NoAnswer => Stage::AwaitsAnswer(ends),
            Disturbance::Crash => Stage::AwaitsCrash(ends),
        };
        if !self.interception.disturbance.is_of_answer() {
            self.tap.announce(self.fault);
        }
    }

    /// Begins a stage, and gives all held packets this verdict.
    fn enter(&mut self, stage: Stage, verdict: &PacketVerdict) -> io::Result<()> {
        self.stage = stage;
        self.held
            .drain(..)
            .try_for_each(|(id, _)| self.queue.send_verdict(id, verdict))
    }

    fn deliver(&mut self, ends: Ends) -> io::Result<()> {
        self.stage = Stage::DeliversRequest(ends);
        for (id, _) in self.held.extract_if(.., |(_, has_data)| *has_data) {
            self.queue.send_verdict(id, &PacketVerdict::Accept)?;
        }
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        // The outcome of a step in a transaction comes only with the commit.
        let awaits_answer = self.interception.isolates || !self.held.is_empty();
        while awaits_answer && self.tap.caught(self.fault).open > 0 && Instant::now() < deadline {
            let _ = poll(
                &mut [PollFd::new(self.queue.as_fd(), PollFlags::POLLIN)],
                Self::POLL_MILLIS,
            );
            self.work()?;
        }
        Ok(())
    }

    fn lose_answer(&mut self, ends: Ends) -> io::Result<()> {
        close(ends)?;
        self.enter(Stage::HasLostAnswer(ends), &PacketVerdict::Drop)
    }
}

fn close((client, server): Ends) -> io::Result<()> {
    let mut own = sockets::receiving()?;
    own.retain(|socket| (socket.local_port, socket.remote) == (client.port(), server));
    own.iter().try_for_each(TcpSocket::destroy)?;
    match sockets::receiving()?
        .iter()
        .any(|open| own.iter().any(|socket| socket.is(open)))
    {
        true => Err(io::Error::other(format!("the connection with {server} is still open"))),
        false => Ok(()),
    }
}
