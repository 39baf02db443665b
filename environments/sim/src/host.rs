//! State of a simulated host: its records on disk and its process.
use crate::clock::HostClocks;
use crate::message_patterns::MessagePattern;
use splitbrain_core::{Disk, HostRole, Name, Nanos, SmallSet};
use splitbrain_protocols::storage::{Storage, StoreRequest};
use splitbrain_protocols::{Input, Output, Protocol};
use std::collections::VecDeque;

/// A simulated host.
pub(crate) struct Host {
    pub(crate) role: HostRole,
    /// Records on the disk of the host, oldest first.
    pub(crate) records: Vec<Vec<u8>>,
    pub(crate) disk: Disk,
    /// Whether the current disk fault has affected a write or a sync.
    pub(crate) disk_fault_has_effect: bool,
    pub(crate) clocks: HostClocks,
    /// Incarnation of the process: 1 after the first start, 2 after the first restart.
    pub(crate) incarnation: u32,
    /// Sequence number of the membership change that last replaced this server. 0 if the server was never replaced.
    pub(crate) generation: u32,
    /// Process of the host. `None` while no process runs.
    pub(crate) process: Option<Process>,
    /// Time at which this host's most recent event is scheduled to reach the runner.
    pub(crate) last_line_at: Nanos,
    /// Time at which the most recent request is scheduled to reach this host.
    pub(crate) last_request_at: Nanos,
    /// Kinds of the last messages that this host has received.
    pub(crate) received: MessagePattern,
}

impl Host {
    pub(crate) fn new(role: HostRole) -> Host {
        Host {
            role,
            records: Vec::new(),
            disk: Disk::default(),
            disk_fault_has_effect: false,
            clocks: HostClocks::default(),
            incarnation: 0,
            generation: 0,
            process: None,
            last_line_at: Nanos::ZERO,
            last_request_at: Nanos::ZERO,
            received: 0,
        }
    }

    #[inline]
    pub(crate) fn state(&self) -> ProcessState {
        match &self.process {
            None => ProcessState::Dead,
            Some(process) if process.is_paused => ProcessState::Paused,
            Some(process) if process.is_stalled => ProcessState::WaitingForDisk,
            Some(_) => ProcessState::Running,
        }
    }
}

/// State of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProcessState {
    /// No process runs. Inputs are lost.
    Dead,
    /// The process is paused. Inputs are queued.
    Paused,
    /// The process waits until a disk write is complete. Inputs are queued.
    WaitingForDisk,
    /// The process handles inputs immediately.
    Running,
}

/// Program that a simulated process runs: a protocol or the storage server.
pub(crate) enum Program {
    Protocol(Box<dyn Protocol>),
    Storage(Storage),
}

/// Input of a process.
#[derive(Clone, Debug)]
pub(crate) enum ProcessInput {
    /// Input that is passed to the protocol, for example a message or a request.
    Protocol(Input),
    /// The timer of the protocol has fired.
    Timer,
    /// Request to the storage server.
    Store {
        from: Name,
        /// Incarnation of the process that sent the request. A restarted process receives no reply to its old requests.
        incarnation: u32,
        request: StoreRequest,
    },
}

/// A simulated process.
pub(crate) struct Process {
    pub(crate) program: Program,
    pub(crate) is_paused: bool,
    /// Whether the process is waiting until the current disk write is durable.
    pub(crate) is_stalled: bool,
    /// Whether the current disk write is waiting for free space.
    pub(crate) has_no_room: bool,
    /// Most recent clock reading that the process has seen.
    pub(crate) last_time: Nanos,
    /// Inputs that arrived while the process was paused or was waiting for its disk.
    pub(crate) queue: VecDeque<ProcessInput>,
    /// Outputs of the protocol that wait for a disk write.
    pub(crate) outputs: VecDeque<Output>,
    pub(crate) write: Option<Write>,
    /// Time at which the timer of the protocol fires, or [`Nanos::MAX`] if no timer is set. After a change of the
    /// timer, the old timer event stays in the queue and is ignored.
    pub(crate) timer_at: Nanos,
    /// Ids of the runner's requests that the process has not answered yet.
    pub(crate) requests: SmallSet<u64>,
}

/// Data that a process writes to its disk in one write.
pub(crate) enum Write {
    /// Appends one or more records (group commit).
    Append(Vec<Vec<u8>>),
    /// Replaces all records on the disk.
    Replace(Vec<Vec<u8>>),
}

impl Process {
    pub(crate) fn new(program: Program) -> Process {
        Process {
            program,
            is_paused: false,
            is_stalled: false,
            has_no_room: false,
            last_time: Nanos::ZERO,
            queue: VecDeque::new(),
            outputs: VecDeque::new(),
            write: None,
            timer_at: Nanos::MAX,
            requests: SmallSet::default(),
        }
    }

    /// Removes the next output if it is a disk write, and returns the write.
    pub(crate) fn take_write(&mut self) -> Option<Write> {
        if !matches!(self.outputs.front(), Some(Output::Persist(_) | Output::Compact(_))) {
            return None;
        }
        let mut records = Vec::with_capacity(1);
        while let Some(output) = self.outputs.pop_front() {
            match output {
                Output::Persist(record) => records.push(record),
                Output::Compact(all) if records.is_empty() => return Some(Write::Replace(all)),
                other => {
                    self.outputs.push_front(other);
                    break;
                }
            }
        }
        (!records.is_empty()).then_some(Write::Append(records))
    }
}
