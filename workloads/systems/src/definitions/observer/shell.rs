//! Runs the commands of a plan with a time limit.
use crate::definitions::signal::Page;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use splitbrain_core::compose::{SIDECAR_VARIABLE, words};
use std::cell::Cell;
use std::io;
use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// Maximum size of a page or of the output of a command, in bytes.
pub(super) const MAX_OUTPUT: usize = 64 << 20;
const MAX_ERRORS: u64 = 64 << 10;

/// Returns a command that runs `script` in the working directory and with the variables of this process. In
/// a sidecar, it runs in the tested container if possible.
pub(super) fn script(script: &str) -> Command {
    let (program, flags) = match std::env::var_os(SIDECAR_VARIABLE) {
        Some(_) => ("/proc/self/exe", &[words::AGENT, words::INSIDE][..]),
        None => ("/bin/sh", &["-c"][..]),
    };
    let mut command = Command::new(program);
    command.args(flags).arg(script);
    command
}

/// Runs `command`, and returns its exit status and output. After `limit`, kills the command and its children.
pub(super) async fn run(command: Command, limit: Duration) -> Result<Page, String> {
    run_while(command, limit, false).await
}

/// With `follows_output`, the command gets `limit` again whenever it has printed something in that time.
async fn run_while(mut command: Command, limit: Duration, follows_output: bool) -> Result<Page, String> {
    let program = command.as_std().get_program().display().to_string();
    command.process_group(0).stdin(Stdio::null());
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let child = child.map_err(|error| format!("failed to start {program}: {error}"))?;
    let group = Pid::from_raw(child.id().expect("nobody has waited for the child").cast_signed());
    let has_printed = Cell::new(false);
    let mut page = pin!(collect(child, &has_printed));
    loop {
        match timeout(limit, &mut page).await {
            Ok(page) => return page.map_err(|error| error.to_string()),
            Err(_) if follows_output && has_printed.take() => {}
            Err(_) => {
                let _ = killpg(group, Signal::SIGKILL);
                return Err(format!("the command did not end within {limit:?}"));
            }
        }
    }
}

/// Like [`run`], but returns only the output of a successful command.
pub(super) async fn output(command: Command, limit: Duration) -> Result<String, String> {
    body_of(run(command, limit).await?)
}

/// Like [`output`], for a command that may run for as long as it prints.
pub(super) async fn output_until_silent(command: Command, silence: Duration) -> Result<String, String> {
    body_of(run_while(command, silence, true).await?)
}

fn body_of(page: Page) -> Result<String, String> {
    match page.is_success {
        true => Ok(page.body),
        false => Err(page.summary()),
    }
}

async fn collect(mut child: Child, has_printed: &Cell<bool>) -> io::Result<Page> {
    let stdout = child.stdout.take().expect("the stream is piped");
    let mut stderr = child.stderr.take().expect("the stream is piped");
    // The end of this block closes the pipe, which ends a command that prints too much.
    let body = async {
        let mut stdout = stdout.take(MAX_OUTPUT as u64 + 1);
        let mut body = Vec::new();
        while stdout.read_buf(&mut body).await? > 0 {
            has_printed.set(true);
        }
        io::Result::Ok(body)
    };
    let errors = async {
        let mut errors = Vec::new();
        let _ = (&mut stderr).take(MAX_ERRORS).read_to_end(&mut errors).await;
        let _ = tokio::io::copy(&mut stderr, &mut tokio::io::sink()).await;
        errors
    };
    // A command that has ended keeps the id of its group until this wait, so a late kill hits no other process.
    let (body, errors) = tokio::join!(body, errors);
    let status = child.wait().await?;
    let body = body?;
    if body.len() > MAX_OUTPUT {
        return Err(io::Error::other("the command printed more than 64 MB"));
    }
    let code = status
        .code()
        .ok_or_else(|| io::Error::other(format!("the command ended by {status}")))?;
    Ok(Page {
        status: code as u16,
        is_success: status.success(),
        body: String::from_utf8_lossy(&body).into_owned(),
        errors: String::from_utf8_lossy(&errors).into_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failure_has_its_cause() {
        let long = Duration::from_secs(60);
        assert_eq!(output(script("echo a | tr a b"), long).await.unwrap(), "b\n");
        let failed = output(script("echo out; echo cause >&2; exit 3"), long).await;
        assert_eq!(failed.unwrap_err(), "status 3: cause");
        let slow = output(script("sleep 600 | cat"), Duration::from_millis(10)).await;
        assert_eq!(slow.unwrap_err(), "the command did not end within 10ms");
    }

    #[tokio::test]
    async fn both_streams_are_bounded() {
        let long = Duration::from_secs(60);
        let noisy = run(script("head -c 1000000 /dev/zero >&2; echo a"), long)
            .await
            .unwrap();
        assert_eq!((noisy.body.as_str(), noisy.errors.len() as u64), ("a\n", MAX_ERRORS));
        let endless = output_until_silent(script("cat /dev/zero"), long).await;
        assert_eq!(endless.unwrap_err(), "the command printed more than 64 MB");
    }
}
