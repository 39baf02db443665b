//! Runs Docker Compose.
use super::files;
use anyhow::{Context, Result, bail};
use serde_json::Value;
use splitbrain_core::compose::Compose;
use splitbrain_host::linux::threads::spawn_named;
use splitbrain_host::processes::tree::ProcStat;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Output, Stdio};
use std::sync::OnceLock;
use std::sync::mpsc::channel;
use std::time::Duration;

pub(super) const REMEDY: &str = "install the plugin `docker compose`, or put the program docker-compose in PATH";
/// Number of lines of Compose's standard error in an error message. The earlier lines show the progress.
const ERROR_LINES: usize = 2;
/// Time between two questions whether a start goes on.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct ComposeCommand<'a> {
    words: &'static [&'static str],
    pub version: String,
    pub settings: &'a Compose,
    /// Is called while a subcommand runs. Its error ends the subcommand.
    pub watch: &'a dyn Fn() -> Result<()>,
}

impl<'a> ComposeCommand<'a> {
    /// Finds the plugin or the program. Version 1 cannot print a project as JSON.
    pub fn find(settings: &'a Compose) -> Result<ComposeCommand<'a>> {
        let probe = |words: &'static [&'static str]| {
            let output = Command::new(words[0])
                .args(&words[1..])
                .args(["version", "--short"])
                .output()
                .ok()?;
            let version = String::from_utf8_lossy(&output.stdout).trim().to_string();
            (output.status.success() && !version.starts_with("1.")).then_some((words, version))
        };
        static FOUND: OnceLock<Option<(&[&str], String)>> = OnceLock::new();
        let found = FOUND.get_or_init(|| probe(&["docker", "compose"]).or_else(|| probe(&["docker-compose"])));
        let (words, version) = found
            .clone()
            .with_context(|| format!("Docker Compose 2 or later is missing: {REMEDY}"))?;
        Ok(ComposeCommand {
            words,
            version,
            settings,
            watch: &|| Ok(()),
        })
    }

    /// Runs a subcommand on the user's files, and returns its output.
    pub fn on_files(&self, arguments: &[&str]) -> Result<Vec<u8>> {
        let mut command = self.command();
        for file in files::merged_files(self.settings, &|name| std::env::var(name).ok()) {
            command.arg("--file").arg(file);
        }
        for profile in &self.settings.profiles {
            command.args(["--profile", profile]);
        }
        self.run(command, arguments, &[])
    }

    /// Runs a subcommand on a resolved project. The project can contain secrets, so it is never written to a file.
    pub fn on_model(&self, model: &Value, arguments: &[&str]) -> Result<()> {
        let mut command = self.command();
        let name = model["name"].as_str().unwrap_or_default();
        command.args(["--file", "-", "--project-name", name, "--project-directory"]);
        command.arg(files::folder(self.settings));
        self.run(command, arguments, model.to_string().as_bytes()).map(drop)
    }

    fn command(&self) -> Command {
        let mut command = Command::new(self.words[0]);
        command.args(&self.words[1..]).args(["--ansi", "never"]);
        command.envs(&self.settings.env);
        for file in &self.settings.env_files {
            command.arg("--env-file").arg(files::folder(self.settings).join(file));
        }
        command
    }

    fn run(&self, mut command: Command, arguments: &[&str], input: &[u8]) -> Result<Vec<u8>> {
        command.args(arguments);
        // Compose must use the engine of this process. `config` uses none, and the files may read the variable.
        if arguments[0] != "config" {
            command.env("DOCKER_HOST", format!("unix://{}", crate::docker::endpoint::socket()?));
            command.env_remove("DOCKER_CONTEXT").env_remove("DOCKER_TLS_VERIFY");
        }
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        // After a kill of the control process, Compose must not create containers behind the cleanup.
        // SAFETY: the closure only makes a system call.
        unsafe { command.pre_exec(|| Ok(nix::sys::prctl::set_pdeathsig(nix::sys::signal::SIGKILL)?)) };
        let mut child = command.spawn().context("failed to start Docker Compose")?;
        // If Compose ends without reading its input, its exit status tells why.
        let _ = child.stdin.take().expect("the stream is piped").write_all(input);
        let output = self.await_output(child)?;
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            let lines: Vec<_> = errors.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
            let cause = lines[lines.len().saturating_sub(ERROR_LINES)..].join("; ");
            bail!(
                "`docker compose {}` failed for {}: {cause}",
                arguments[0],
                self.settings.file
            );
        }
        Ok(output.stdout)
    }

    fn await_output(&self, child: Child) -> Result<Output> {
        let process = ProcStat::from_pid(child.id().cast_signed())?.process_identity();
        let (sender, output) = channel();
        spawn_named("compose", move || drop(sender.send(child.wait_with_output())))?;
        loop {
            if let Ok(output) = output.recv_timeout(POLL_INTERVAL) {
                return output.context("failed to read the output of Docker Compose");
            } else if let Err(error) = (self.watch)() {
                process.signal(nix::sys::signal::SIGKILL)?;
                return Err(error);
            }
        }
    }
}
