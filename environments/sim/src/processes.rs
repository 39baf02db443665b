//! Passes inputs to the simulated processes, and executes their outputs.
use crate::host::{ProcessInput, ProcessState, Program};
use crate::name_map::HostId;
use crate::world::{Packet, ScheduledEvent, SimWorld};
use splitbrain_core::wire::CandidateLine;
use splitbrain_core::{Name, Nanos, WorldEvent};
use splitbrain_protocols::{Input, Output};

impl SimWorld {
    /// Handles the queued inputs of a process until the queue is empty or the process cannot continue.
    pub(crate) fn handle_queue(&mut self, name: Name) {
        let id = self.hosts.index_of(&name);
        self.carry_out_outputs(id);
        while self.hosts[&name].state() == ProcessState::Running {
            let Some(input) = self.running(name).and_then(|process| process.queue.pop_front()) else {
                return;
            };
            self.deliver(id, input);
        }
    }

    /// Passes an input to a host's process. The input is queued if the process is paused or waits for its disk. The
    /// input is lost if no process runs.
    pub(crate) fn deliver(&mut self, id: HostId, input: ProcessInput) {
        let true_time = self.now;
        let (name, host) = self.hosts.entry(id);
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
                    self.report_from(id, WorldEvent::EventReported { host: name, what });
                }
                return self.send_stream((id, self.hosts.index_of(&from)), Packet::Reply { incarnation, reply });
            }
            (Program::Storage(_), _) => return,
        };
        protocol.set_wall_time(host.clocks.realtime(true_time));
        let mut outputs = std::mem::take(&mut self.outputs);
        match input {
            ProcessInput::Protocol(input) => protocol.step(now, input, &mut outputs),
            ProcessInput::Timer if protocol.deadline() <= now => protocol.step(now, Input::Tick, &mut outputs),
            ProcessInput::Timer | ProcessInput::Store { .. } => {}
        }
        // The deadline is a time of the host's clock. A timer takes at least 1 us, so that the true time advances.
        let timer_at = match protocol.deadline() {
            Nanos::MAX => Nanos::MAX,
            deadline => true_time + (deadline - now).max(Nanos::micros(1)),
        };
        let is_write = |output: &Output| matches!(output, Output::Persist(_) | Output::Compact(_));
        if process.write.is_none() && process.outputs.is_empty() && !outputs.iter().any(is_write) {
            outputs.drain(..).for_each(|output| self.carry_out(id, output));
        } else {
            process.outputs.extend(outputs.drain(..));
            self.carry_out_outputs(id);
        }
        self.outputs = outputs;
        let (_, host) = self.hosts.entry(id);
        // A power cut may have killed the process.
        if let Some(process) = host.process.as_mut().filter(|process| timer_at < process.timer_at) {
            process.timer_at = timer_at;
            let incarnation = host.incarnation;
            self.schedule(timer_at, ScheduledEvent::Timer { host: id, incarnation });
        }
    }

    /// Performs the actions that a process has requested, such as sending messages. Stops once a disk write has
    /// started.
    fn carry_out_outputs(&mut self, id: HostId) {
        while let (name, host) = self.hosts.entry(id)
            && let Some(process) = host.process.as_mut().filter(|process| process.write.is_none())
        {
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
            self.carry_out(id, output);
        }
    }

    #[inline(always)]
    fn carry_out(&mut self, id: HostId, output: Output) {
        match output {
            Output::Send { to, bytes } if self.ordered_links => {
                self.send_stream((id, self.hosts.index_of(&to)), Packet::Peer(bytes))
            }
            Output::Send { to, bytes } => self.send_datagram((id, self.hosts.index_of(&to)), bytes),
            Output::StoreRequest(request) => {
                if let Some(storage) = self.storage {
                    let incarnation = self.hosts.entry(id).1.incarnation;
                    self.send_stream((id, storage), Packet::Store { incarnation, request });
                }
            }
            Output::WriteToStdout(line) => self.receive_line(id, line),
            Output::Persist(_) | Output::Compact(_) => unreachable!("the caller handles disk writes"),
        }
    }

    fn receive_line(&mut self, sender: HostId, line: CandidateLine) {
        let (name, host) = self.hosts.entry(sender);
        let event = match line {
            CandidateLine::Event(what) => WorldEvent::EventReported { host: name, what },
            CandidateLine::Answer { id, outcome } => {
                let process = host.process.as_mut().expect("only a running process writes lines");
                if process.requests.remove(&id) {
                    WorldEvent::Completed { id, outcome }
                } else {
                    let what = format!("an answer to request {id}, which waits for none");
                    WorldEvent::InvalidLine { host: name, what }
                }
            }
        };
        self.report_from(sender, event);
    }
}
