//! A host of the `kubernetes` environment: a pod whose container runs the agent.
use super::Cluster;
use super::kubectl::MISSING;
use super::objects::CONTAINER;
use anyhow::{Context, Result};
use splitbrain_core::environment::Isolation;
use splitbrain_host::isolation::ProcessIsolation;
use splitbrain_host::remote::Remote;
use std::fs::File;
use std::io::Read;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Child;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Maximum time without progress during the upload of the binary.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Pod {
    pub cluster: Arc<Cluster>,
    pub name: String,
    pub address: IpAddr,
    /// The process `kubectl attach`.
    pub attachment: Mutex<Option<Child>>,
}

/// Returns the `kubectl` arguments that connect to the standard input and output of the pod's container.
pub(super) fn attach_args(pod: &str) -> [&str; 7] {
    ["attach", "--stdin", "--quiet", "--container", CONTAINER, "--", pod]
}

impl Pod {
    fn attach(&self, program: &Path, log: File) -> Result<UnixStream> {
        let (mut stream, far) = UnixStream::pair()?;
        let mut command = self.cluster.kubectl.command();
        command.args(attach_args(&self.name));
        command
            .stdin(OwnedFd::from(far.try_clone()?))
            .stdout(OwnedFd::from(far))
            .stderr(log);
        *self.attachment.lock().unwrap_or_else(PoisonError::into_inner) = Some(command.spawn().context(MISSING)?);
        // The command has copies of the other end, which would hide the exit of kubectl.
        drop(command);
        stream.set_write_timeout(Some(UPLOAD_TIMEOUT))?;
        stream.set_read_timeout(Some(UPLOAD_TIMEOUT))?;
        let began = Instant::now();
        let uploaded = std::io::copy(&mut File::open(program)?, &mut stream).and_then(|_| stream.read_exact(&mut [0]));
        let seconds = began.elapsed().as_secs();
        uploaded.with_context(|| format!("`kubectl attach` did not upload the binary (stopped after {seconds} s)"))?;
        Ok(stream)
    }
}

impl Remote for Pod {
    fn describe(&self) -> String {
        format!("pod {}", self.name)
    }

    /// Uploads the binary and starts the agent. This works only once per pod. The agent's arguments are ignored,
    /// because the pod specification already contains them.
    fn start_agent(&self, program: &Path, _: &[String], log: File) -> Result<UnixStream> {
        (self.attach(program, log)).with_context(|| format!("failed to start the agent in {}", self.describe()))
    }

    fn address(&self) -> Option<IpAddr> {
        Some(self.address)
    }

    fn isolation(&self) -> ProcessIsolation {
        match self.cluster.isolation {
            Isolation::Off => ProcessIsolation::None,
            Isolation::On => ProcessIsolation::Container { writable: Vec::new() },
        }
    }

    fn outlives_agent(&self) -> bool {
        false
    }

    fn clean_up(&self) -> Result<()> {
        if let Some(mut child) = self.attachment.lock().unwrap_or_else(PoisonError::into_inner).take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        self.cluster.remove()
    }
}
