//! Power-cycles a machine to fence it (STONITH). The user supplies the command, for example
//! `environments/vm/cluster reset DIR`.
//!
//! The command must power the machine off, boot it, and exit when the machine accepts connections. The runner then
//! starts a new agent. A changed kernel boot id proves that the machine has rebooted. The reboot removes the host's
//! network faults, so they are injected again.
//!
//! Caveats: other actions wait until the reset has finished, even if the user presses Ctrl-C once. If the run ends
//! during a reset, its files may remain on the machine. `splitbrain heal` removes these files.
use super::links::LinkEnd;
use super::{Host, RemoteCluster, handshake};
use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use splitbrain_core::{Name, Proof, TrafficShape};
use splitbrain_host::linux::child::{WaitEnd, wait_for_exit};
use splitbrain_host::proto::AgentCommand;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

const RESET_TIMEOUT: Duration = Duration::from_secs(300);
/// Time between two checks whether the run has ended.
const POLL: Duration = Duration::from_millis(50);

impl RemoteCluster {
    pub(super) fn reset_machine(&self, name: Name, command: &str) -> Result<Vec<Proof>, String> {
        let old = self.host(name)?;
        let number = 1 + self.config.hosts.iter().take_while(|host| host.name != name).count();
        let command = format!("{command} {number}");
        old.connection.expect_power_off();
        self.run_reset_command(name, &command)
            .and_then(|()| self.reconnect(name, &old))
            .map_err(|error| format!("`{command}`: {error:#}"))?;
        self.restore_links(name)?;
        Ok(vec![Proof::new(name, "the machine has a new boot id")])
    }

    fn run_reset_command(&self, name: Name, command: &str) -> Result<()> {
        let log = self.logs.log_for_process(name, "reset")?;
        let start = log.total_bytes_logged();
        let deadline = Instant::now() + RESET_TIMEOUT;
        let output = log.writer()?;
        // The command has its own process group, so that Ctrl-C does not leave the machine powered off.
        let mut child = Command::new("sh")
            .args(["-c", command])
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()?;
        while wait_for_exit(child.id(), Instant::now() + POLL, None)? == WaitEnd::TimedOut {
            self.sleep(Duration::ZERO).map_err(anyhow::Error::msg)?;
            if Instant::now() >= deadline {
                killpg(Pid::from_raw(child.id().try_into()?), Signal::SIGKILL)?;
                child.wait()?;
                bail!("the command did not end within {RESET_TIMEOUT:?}");
            }
        }
        let status = child.wait()?;
        ensure!(
            status.success(),
            "{status}: {}",
            log.tail(start).map_or("no output".into(), |tail| tail.to_string())
        );
        Ok(())
    }

    pub(super) fn reconnect(&self, name: Name, old: &Host) -> Result<()> {
        let network = self.network.as_ref().and_then(|network| network.parse().ok());
        let new = handshake::connect(&self.config, name, &old.remote, network, &self.logs, &self.exits)
            .context("the command must reset this machine, and wait until it accepts connections")?;
        self.exits.mark_host_connected();
        old.connection.close();
        // A container has the boot id of its kernel.
        let is_reset = new.greeting.boot_id != old.greeting.boot_id
            || (self.attachment.is_some() && self.shared_clocks.contains_key(&name));
        *self.hosts[&name].lock().expect("the mutex is not poisoned") = Arc::new(Host {
            ip: old.ip,
            ..new.into()
        });
        ensure!(is_reset, "the machine was not reset: its boot id is unchanged");
        Ok(())
    }

    /// Gives a new agent the tap and the link faults of its host.
    pub(super) fn restore_links(&self, name: Name) -> Result<(), String> {
        self.order_tap(name)?;
        let mut commands = vec![self.peers_command(name)];
        for (link, state) in self.links.lock().expect("the mutex is not poisoned").iter() {
            if state.blocked && link.dst == name {
                commands.push(AgentCommand::Block(vec![link.src]));
            }
            if state.shape != TrafficShape::default() {
                commands.extend(match self.shaping_end(*link)? {
                    LinkEnd::Sender => {
                        (link.src == name).then(|| AgentCommand::ShapeTrafficTo(vec![link.dst], state.shape))
                    }
                    LinkEnd::Receiver => {
                        (link.dst == name).then(|| AgentCommand::ShapeTrafficFrom(vec![link.src], state.shape))
                    }
                });
            }
        }
        self.send_all(commands.into_iter().map(|command| (name, command)))
            .map(drop)
    }
}
