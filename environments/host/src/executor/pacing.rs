//! Starts the pacer of the hosts, and adds what their networks know to its reports.
use super::Executor;
use crate::clock::pace::{self, Conditions, PaceOrder, PaceReport, Pacer, TimeLine, Window};
use crate::linux::tree::find_socket;
use crate::network::flight::TcpWait;
use crate::remote::AGENT_SUBCOMMAND;
use splitbrain_core::{Name, Proof, Skew};
use std::io;
use std::process::Command;

/// What the executor remembers of the orders for its pacer.
#[derive(Default)]
pub(super) struct Pacing {
    line: TimeLine,
    conditions: Conditions,
}

impl Executor {
    /// Carries out an order for the time of `hosts`, which are all hosts of this executor. The first one starts their
    /// pacer.
    pub fn pace(&mut self, hosts: &[Name], order: PaceOrder) -> Result<PaceReport, String> {
        if let PaceOrder::Follow(line) | PaceOrder::Look(line) = order {
            self.pacing.line = line;
            line.publish();
        }
        let Some(pacer) = self.process_table.pacer() else {
            return self.start_pacer(hosts, order);
        };
        let mut report = pacer.obey(order.clone())?;
        let done = match order {
            PaceOrder::Look(_) if report.busy.is_none() => hosts
                .iter()
                .try_for_each(|host| self.look_at_network(*host, &mut report)),
            PaceOrder::Assume(conditions) => self.assume(hosts, conditions),
            _ => Ok(()),
        };
        done.map_err(|error| format!("failed to watch the connections: {error}"))?;
        Ok(report)
    }

    fn assume(&mut self, hosts: &[Name], new: Conditions) -> io::Result<()> {
        let old = std::mem::replace(&mut self.pacing.conditions, new.clone());
        let now = self.pacing.line.now();
        if old.paths == new.paths {
            return Ok(());
        }
        hosts
            .iter()
            .try_for_each(|host| self.impaired(*host).0.flight()?.note_change(&old, &new, now))
    }

    fn look_at_network(&mut self, host: Name, report: &mut PaceReport) -> io::Result<()> {
        self.impaired(host);
        let impaired = self.impaired.get_mut(&host).expect("the host was added");
        if impaired.flush_tap() {
            report.busy = Some(format!("the relay on {host}"));
        }
        let flight = impaired.flight()?;
        let has_run = report.active.contains(&host);
        let next_port = flight.free_ports(self.pacing.line.now(), has_run)?;
        report.next = Window::of_next_jump([report.next, Window::at(next_port)].into_iter());
        if flight.is_settled && !has_run {
            return Ok(());
        }
        let find = |inode| {
            let processes = self.process_table.processes_on(&[host]);
            processes.iter().find_map(|(_, pid)| find_socket(pid.as_raw(), inode))
        };
        match flight.look(&self.pacing.conditions, self.pacing.line.now(), &find)? {
            TcpWait::Waits(why) => report.busy = Some(format!("{why} on {host}")),
            TcpWait::Until(time) => report.next = Window::of_next_jump([report.next, Window::at(time)].into_iter()),
        }
        Ok(())
    }

    fn start_pacer(&mut self, hosts: &[Name], order: PaceOrder) -> Result<PaceReport, String> {
        if !self.process_table.can_list_processes() {
            return Err("the sandbox cannot mount /proc".into());
        }
        let mut command = Command::new("/proc/self/exe");
        command.args([AGENT_SUBCOMMAND, pace::WORD]);
        let pacer = Pacer::start(command)?;
        let report = pacer.obey(order)?;
        self.process_table.set_pacer(pacer);
        // The processes of a container wait at their gate. One of them may start another one meanwhile.
        let table = &self.process_table;
        let mut adopted = Vec::new();
        while let Some(new) = table
            .processes_on(hosts)
            .into_iter()
            .find(|process| !adopted.contains(process))
        {
            table.pacer().expect("the pacer was added").adopt(new.0, new.1)?;
            adopted.push(new);
        }
        Ok(report)
    }

    /// The pacer traces all processes, so only it can reach their clocks.
    pub(super) fn verify_paced_skew(&self, host: Name, skew: Skew) -> Result<String, String> {
        let pacer = self.process_table.pacer().expect("the host has a pacer");
        Ok(match pacer.verify_clocks(host)? {
            _ if skew.is_none() => "clocks correct".into(),
            0 => Proof::PROCESS_ALREADY_DEAD.into(),
            count => format!("processes with the clock skew {skew}: {count}"),
        })
    }
}
