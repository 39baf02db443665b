//! Common part of election algorithms: ids, encoding, timers and communication with the runner.
//!
//! An [`Algorithm`] handles typed messages from numbered peers, like the pseudocode in a paper. [`into_protocol`]
//! converts it to a [`Protocol`]. The resulting protocol drops corrupt messages and answers status requests
//! (`observe`). It delegates leader operations, such as writes, to [`Leadership`].
//!
//! An expired timer is handled before any other input. For example, a node that resumes after a long pause notices its
//! timeout before it answers any request.
use crate::codec::{self, Encoded};
use crate::leadership::Leadership;
use crate::{Input, NodeSpec, Output, Protocol, options};
use rand::RngExt;
use splitbrain_core::seed::Rng;
use splitbrain_core::wire::Request;
use splitbrain_core::{
    Answer, Epoch, FaultKind, Guarantee, Holds, Name, Nanos, Op, Outcome, Promise, Role, UnsolicitedEvent,
};
use std::collections::BTreeMap;

/// Id of a node, counted from 1. The member `n3` has the id 3.
pub type NodeId = usize;

/// Operations that every [`Algorithm`] supports.
pub const OPERATIONS: &[&str] = &["observe", "write", "read", "next", "run", "campaign"];

/// Tells the reader of a report where the status of a node comes from (see
/// [`crate::ProtocolDefinition::status_source`]).
pub const STATUS_SOURCE_DESCRIPTION: &str = "the node's own state, read in one step";

/// Maximum time to wait for a reply from the storage.
const STORE_TIMEOUT: Nanos = Nanos::secs(1);

/// State machine of one node in an election algorithm.
pub trait Algorithm {
    /// Type of the messages between nodes.
    type Message: Encoded;
    /// Sets the first timer. This method must send no message.
    fn start(&mut self, cx: &mut Context);
    /// Starts an election.
    fn campaign(&mut self, cx: &mut Context);
    /// Handles a message, which may be late, duplicated or out of order.
    fn receive(&mut self, cx: &mut Context, from: NodeId, message: Self::Message);
    /// Handles an expired timer.
    fn tick(&mut self, cx: &mut Context);
    /// Returns the time at which the next timer expires.
    fn deadline(&self) -> Nanos;
    /// Returns the node's epoch and the leader that the node knows. The epoch is 0 if the algorithm has no epochs. A
    /// node that is campaigning returns its own id as the leader.
    fn epoch_and_leader(&self) -> (u64, Option<NodeId>);
    /// Handles an operation that only this algorithm supports. Returns `false` for all other operations.
    fn handle_request(&mut self, _: &mut Context, _: Request) -> bool {
        false
    }
}

/// Gives an [`Algorithm`] access to the clocks and the peers, and collects the algorithm's outputs.
pub struct Context {
    /// Time of the monotonic clock.
    pub now: Nanos,
    /// Time of the real-time clock. This time can decrease.
    pub wall_time: Nanos,
    /// Id of this node.
    pub id: NodeId,
    /// Random number generator of this process.
    pub rng: Rng,
    /// Names of all nodes, sorted by id.
    names: Vec<Name>,
    leadership: Leadership,
    outputs: Vec<Output>,
}

impl Context {
    /// Creates the context of the node that `spec` describes. Panics if `spec.peers` does not contain `spec.name`.
    pub fn new(spec: &NodeSpec, mut rng: Rng) -> Context {
        let mut names: Vec<Name> = spec.peers.keys().copied().collect();
        names.sort_by_key(Name::numeric_sort_key);
        Context {
            now: Nanos::ZERO,
            wall_time: Nanos::ZERO,
            id: 1 + names
                .iter()
                .position(|name| *name == spec.name)
                .expect("the peers include the node"),
            leadership: Leadership::new(&mut rng, STORE_TIMEOUT),
            rng,
            names,
            outputs: Vec::new(),
        }
    }

    /// Returns the number of nodes, which is also the highest id.
    pub fn node_count(&self) -> usize {
        self.names.len()
    }

    /// Returns the size of the smallest majority.
    pub fn majority(&self) -> usize {
        self.node_count() / 2 + 1
    }

    /// Returns the id of the node `name`, or `None` if it is not a peer.
    pub fn id_of(&self, name: Name) -> Option<NodeId> {
        // The number of a member is its id. A search would be slow in a large simulation.
        if self.names.get(name.number().wrapping_sub(1)) == Some(&name) {
            return Some(name.number());
        }
        let index = self
            .names
            .binary_search_by_key(&name.numeric_sort_key(), Name::numeric_sort_key);
        index.ok().map(|index| index + 1)
    }

    /// Returns the name of the node `id`. Panics if the id is unknown.
    pub fn name_of(&self, id: NodeId) -> Name {
        self.names[id - 1]
    }

    /// Returns an epoch above `epoch` that no other node uses. With three nodes, node 2 uses 2, 5, 8 and so on.
    pub fn next_unique_epoch(&self, epoch: u64) -> u64 {
        epoch.next_multiple_of(self.node_count() as u64) + self.id as u64
    }

    /// Returns a random time between `now + timeout` and `now + 2 * timeout`.
    pub fn random_deadline(&mut self, timeout: Nanos) -> Nanos {
        self.now + timeout + Nanos(self.rng.random_range(0..=timeout.0))
    }

    /// Sends a message to each node in `receivers`, except to this node.
    pub fn send(&mut self, receivers: impl IntoIterator<Item = NodeId>, message: &impl Encoded) {
        let bytes = codec::encode(message);
        for id in receivers.into_iter().filter(|id| *id != self.id) {
            let to = self.name_of(id);
            self.outputs.push(Output::Send {
                to,
                bytes: bytes.clone(),
            });
        }
    }

    /// Sends a message to all other nodes.
    pub fn broadcast(&mut self, message: &impl Encoded) {
        self.send(1..=self.node_count(), message);
    }

    /// Appends a record to the log on disk. All later outputs wait until the record is durable.
    pub fn persist(&mut self, record: &impl Encoded) {
        self.outputs.push(Output::Persist(codec::encode(record)));
    }

    /// Replaces the log on disk. All later outputs wait until the records are durable.
    pub fn replace_log(&mut self, records: &[impl Encoded]) {
        self.outputs
            .push(Output::Compact(records.iter().map(codec::encode).collect()));
    }

    /// Reports an event to the runner.
    pub fn emit_event(&mut self, event: UnsolicitedEvent) {
        self.outputs.push(Output::from_event(event));
    }

    /// Answers the runner's request with the given id.
    pub fn answer_request(&mut self, id: u64, outcome: Outcome) {
        self.outputs.push(Output::from_outcome(id, outcome));
    }

    /// Returns whether this node leads.
    pub fn is_leader(&self) -> bool {
        self.leadership.is_leader()
    }

    /// Makes this node the leader, unless it already leads. `epoch` is also the fencing token. Algorithms without
    /// epochs pass 0.
    pub fn become_leader(&mut self, epoch: u64) {
        if !self.is_leader() {
            self.leadership.begin_reign(self.now, Epoch(epoch), &mut self.outputs);
        }
    }

    /// Ends this node's leadership. Has no effect if the node does not lead.
    pub fn step_down(&mut self, why: &str) {
        if self.is_leader() {
            self.leadership.end_reign(why, &mut self.outputs);
        }
    }
}

/// Timers of a failure detector that uses heartbeats.
#[derive(Clone, Copy, Debug)]
pub struct Timers {
    /// Time between two heartbeats.
    pub heartbeat: Nanos,
    /// Time without a heartbeat after which a node suspects a failure.
    pub timeout: Nanos,
}

impl Default for Timers {
    fn default() -> Timers {
        Timers {
            heartbeat: Nanos::millis(100),
            timeout: Nanos::millis(400),
        }
    }
}

impl Timers {
    /// Name and description of the option for [`Timers::heartbeat`].
    pub const HEARTBEAT_OPTION: (&str, &str) = ("heartbeat", "time between two heartbeats of a leader (100ms)");
    /// Name and description of the option for [`Timers::timeout`].
    pub const TIMEOUT_OPTION: (&str, &str) = (
        "election-timeout",
        "minimum time without a heartbeat before an election (400ms)",
    );

    /// Parses the options `heartbeat` and `election-timeout`.
    ///
    /// # Errors
    /// Returns an error if a duration is not between 10 ms and 10 s, or the timeout is shorter than three heartbeats.
    pub fn parse(options: &BTreeMap<String, String>) -> Result<Timers, String> {
        let heartbeat = options::parse_duration(options, Timers::HEARTBEAT_OPTION.0, Timers::default().heartbeat)?;
        let timeout = options::parse_duration(options, Timers::TIMEOUT_OPTION.0, Timers::default().timeout)?;
        if heartbeat < Nanos::millis(10) || timeout > Nanos::secs(10) {
            return Err("option heartbeat must be at least 10ms, and election-timeout must be at most 10s".to_string());
        }
        if heartbeat * 3 > timeout {
            return Err(format!(
                "option election-timeout = {timeout} must be at least three times heartbeat = {heartbeat}"
            ));
        }
        Ok(Timers { heartbeat, timeout })
    }
}

/// Returns the guarantees of an algorithm whose epochs are unique and durable. `source` explains why the guarantees
/// hold.
pub fn unique_epoch_promises(source: &str) -> [Promise; 5] {
    use Guarantee::*;
    [
        LeaderPerEpoch,
        EpochsPerObserver,
        TokenPerReign,
        ReignPerEpoch,
        DurableEpochs,
    ]
    .map(|guarantee| Promise::new(guarantee, Holds::Always, source))
}

/// Returns the guarantees of an algorithm with check-quorum: the leader steps down unless a majority answers it within
/// each election timeout.
pub fn check_quorum_promises(timeout: Nanos) -> [Promise; 7] {
    // A clock fault can stall the monotonic clock, which delays the timers.
    let holds = Holds::Unless(vec![FaultKind::Clock]);
    let failover = timeout * 10 + Nanos::secs(2);
    let random = "election timeouts are random, so conflicts between candidates rarely repeat (Raft paper, 9.3)";
    let check = "a leader steps down after an election timeout without a quorum (Raft thesis, 6.2)";
    [
        Promise::new(
            Guarantee::Exclusion,
            Holds::Never,
            "an isolated or paused leader continues until its quorum check fails",
        ),
        Promise::new(
            Guarantee::FinalAgreement,
            Holds::Always,
            "followers adopt the leader and the epoch of its heartbeats",
        ),
        Promise::new(Guarantee::Restart, Holds::Always, "members recover from their disks"),
        Promise {
            holds: holds.clone(),
            ..Promise::for_step_down(timeout * 2, check)
        },
        Promise::for_progress(holds, failover, timeout, random),
        Promise::for_recovery(Nanos::secs(10).max(failover), random),
        Promise::for_stability(),
    ]
}

/// Converts an algorithm to a protocol that the node process and the simulator can run.
pub fn into_protocol(algorithm: impl Algorithm + 'static, cx: Context) -> Box<dyn Protocol> {
    Box::new(Node { algorithm, cx })
}

struct Node<A> {
    algorithm: A,
    cx: Context,
}

impl<A: Algorithm> Node<A> {
    fn handle_request(&mut self, request: Request) {
        let Node { algorithm, cx } = self;
        let answer = match request.op {
            Op::Observe => {
                let (epoch, leader) = algorithm.epoch_and_leader();
                let role = match leader {
                    _ if cx.is_leader() => Role::Leader,
                    Some(id) if id == cx.id => Role::Candidate,
                    _ => Role::Follower,
                };
                let mut status = cx
                    .leadership
                    .status(role, Epoch(epoch), leader.map(|id| cx.name_of(id)));
                status.epoch = Epoch(epoch).to_option();
                Answer::Status(status)
            }
            Op::Campaign => {
                if !cx.is_leader() {
                    algorithm.campaign(cx);
                }
                Answer::Done
            }
            _ if algorithm.handle_request(cx, request) => return,
            _ => return cx.leadership.handle_request(cx.now, request, &mut cx.outputs),
        };
        cx.answer_request(request.id, Outcome::Ok(answer));
    }
}

impl<A: Algorithm> Protocol for Node<A> {
    fn step(&mut self, now: Nanos, input: Input, out: &mut Vec<Output>) {
        let Node { algorithm, cx } = self;
        cx.now = now;
        if input != Input::Start && algorithm.deadline() <= now {
            algorithm.tick(cx);
        }
        match input {
            Input::Start => {
                cx.emit_event(UnsolicitedEvent::Ready);
                algorithm.start(cx);
            }
            Input::Tick => cx.leadership.expire_requests(now, &mut cx.outputs),
            Input::Message { from, bytes } => {
                if let (Some(from), Ok(message)) = (cx.id_of(from), codec::decode(&bytes)) {
                    algorithm.receive(cx, from, message);
                }
            }
            Input::StoreReply(reply) => cx.leadership.handle_reply(now, reply, &mut cx.outputs),
            Input::Request(request) => self.handle_request(request),
        }
        std::mem::swap(&mut self.cx.outputs, out);
    }

    fn deadline(&self) -> Nanos {
        self.algorithm
            .deadline()
            .min(self.cx.leadership.next_request_deadline())
    }

    fn set_wall_time(&mut self, time: Nanos) {
        self.cx.wall_time = time;
    }
}
