//! Passes inputs to the simulated processes, and executes their outputs.
use crate::host::{ProcessInput, ProcessState, Program};
use crate::world::{Packet, ScheduledEvent, SimWorld};
use splitbrain_core::wire::CandidateLine;
use splitbrain_core::{Name, Nanos, WorldEvent};
use splitbrain_protocols::{Input, Output};

impl SimWorld {
    /// Handles the queued inputs of a process until the queue is empty or the process cannot continue.
    pub(crate) fn handle_queue(&mut self, name: Name) {
        self.carry_out_outputs(name);
        while self.hosts[&name].state() == ProcessState::Running {
            let Some(input) = self.running(name).and_then(|process| process.queue.pop_front()) else {
                return;
            };
            self.deliver(name, input);
        }
    }

    /// If the process cannot handle the input now, the input is queued. If no process runs, the input is lost.
    pub(crate) fn deliver(&mut self, name: Name, input: ProcessInput) {
        let true_time = self.now;
        let host = self.host(name);
        let process = match &mut host.process {
            None => return,
            Some(process) if process.is_paused || process.is_stalled => return process.queue.push_back(input),
            Some(process) => process,
        };
        // The monotonic time of a process never decreases, even if the clock was set back.
        process.last_time = process.last_time.max(host.clocks.monotonic(true_time));
        let now = process.last_time;
        let protocol = match (&mut process.program, &input) {
            (Program::Protocol(protocol), _) => protocol,
            (
                Program::Storage(storage),
                &ProcessInput::Store {
                    from,
                    incarnation,
                    request,
                },
            ) => {
                let (reply, event) = storage.apply_request(from, request);
                if let Some(what) = event {
                    self.report(name, WorldEvent::EventReported { host: name, what });
                }
                return self.send_stream(name, from, Packet::Reply { incarnation, reply });
            }
            (Program::Storage(_), _) => return,
        };
        protocol.set_wall_time(host.clocks.realtime(true_time));
        let outputs = match input {
            ProcessInput::Protocol(input) => protocol.step(now, input),
            ProcessInput::Timer if protocol.deadline() <= now => protocol.step(now, Input::Tick),
            ProcessInput::Timer | ProcessInput::Store { .. } => Vec::new(),
        };
        // The deadline is a time of the host's clock. A timer takes at least 1 us, so that the true time advances.
        let timer_at = match protocol.deadline() {
            Nanos::MAX => Nanos::MAX,
            deadline => true_time + (deadline - now).max(Nanos::micros(1)),
        };
        let is_write = |output: &Output| matches!(output, Output::Persist(_) | Output::Compact(_));
        if process.write.is_none() && process.outputs.is_empty() && !outputs.iter().any(is_write) {
            outputs.into_iter().for_each(|output| self.carry_out(name, output));
        } else {
            process.outputs.extend(outputs);
            self.carry_out_outputs(name);
        }
        let host = self.host(name);
        // A power cut may have killed the process.
        if let Some(process) = host.process.as_mut().filter(|process| timer_at < process.timer_at) {
            process.timer_at = timer_at;
            let (host, incarnation) = (name, host.incarnation);
            self.schedule(timer_at, ScheduledEvent::Timer { host, incarnation });
        }
    }

    /// Executes the outputs of a process up to the next disk write.
    fn carry_out_outputs(&mut self, name: Name) {
        while let Some(process) = self.running(name).filter(|process| process.write.is_none()) {
            if let Some(write) = process.take_write() {
                process.write = Some(write);
                if self.awaits_power_cut(name) {
                    return self.cut_power(name);
                }
                return self.start_write(name, Nanos::ZERO);
            }
            let Some(output) = process.outputs.pop_front() else {
                return;
            };
            self.carry_out(name, output);
        }
    }

    #[inline(always)]
    fn carry_out(&mut self, name: Name, output: Output) {
        match output {
            Output::Send { to, bytes } if self.ordered_links => self.send_stream(name, to, Packet::Peer(bytes)),
            Output::Send { to, bytes } => self.send_datagram(name, to, bytes),
            Output::StoreRequest(request) => {
                if let Some(storage) = self.storage {
                    let incarnation = self.hosts[&name].incarnation;
                    self.send_stream(name, storage, Packet::Store { incarnation, request });
                }
            }
            Output::WriteToStdout(line) => self.receive_line(name, line),
            Output::Persist(_) | Output::Compact(_) => unreachable!("the caller handles disk writes"),
        }
    }

    fn receive_line(&mut self, name: Name, line: CandidateLine) {
        let event = match line {
            CandidateLine::Event(what) => WorldEvent::EventReported { host: name, what },
            CandidateLine::Answer { id, outcome } => {
                let process = self.running(name).expect("only a running process writes lines");
                if process.requests.remove(&id) {
                    WorldEvent::Completed { id, outcome }
                } else {
                    let what = format!("an answer to request {id}, which waits for none");
                    WorldEvent::InvalidLine { host: name, what }
                }
            }
        };
        self.report(name, event);
    }
}
