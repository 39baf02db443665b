//! Prepares the start of a process on the host: its files, pipes and environment variables.
//!
//! Processes do not inherit the agent's environment variables, so that they behave the same on all hosts. Two
//! environment variables identify the processes of a run ([`super::state`]).
use super::state::{RUN, STATE, StateDir};
use crate::backend::HostFile;
use crate::disk;
use crate::proto::{FilePart, SpawnRequest, SpawnStdio};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// `PATH` of the processes that the agent starts.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

pub(super) struct Pipes {
    /// Pipe ends that the process uses as standard input, output and error.
    pub child_ends: [OwnedFd; 3],
    /// Agent's end of the pipe for standard input. `None` if the runner does not use this stream.
    pub stdin: Option<OwnedFd>,
    pub stdout: Option<OwnedFd>,
    pub stderr: OwnedFd,
}

impl Pipes {
    pub fn new(stdio: SpawnStdio) -> io::Result<Pipes> {
        let (from_error, error) = io::pipe()?;
        let stderr = OwnedFd::from(from_error);
        match stdio {
            SpawnStdio::Protocol => {
                let (input, to_input) = io::pipe()?;
                let (from_output, output) = io::pipe()?;
                Ok(Pipes {
                    child_ends: [input.into(), output.into(), error.into()],
                    stdin: Some(to_input.into()),
                    stdout: Some(from_output.into()),
                    stderr,
                })
            }
            SpawnStdio::Log => {
                let null = OpenOptions::new().read(true).open("/dev/null")?;
                let output = error.try_clone()?;
                Ok(Pipes {
                    child_ends: [null.into(), output.into(), error.into()],
                    stdin: None,
                    stdout: None,
                    stderr,
                })
            }
        }
    }
}

pub(super) fn environment(spawn: &SpawnRequest, run: &str, state: &StateDir) -> Vec<(String, String)> {
    let fixed = [
        ("PATH", PATH.to_string()),
        ("HOME", spawn.dir.to_string_lossy().into_owned()),
        ("LANG", "C.UTF-8".to_string()),
        ("TZ", "UTC".to_string()),
    ];
    // The variables in `marks` are added last, so that the runner's command cannot override them.
    let marks = [
        (RUN, run.to_string()),
        (STATE, state.dir().to_string_lossy().into_owned()),
    ];
    let named = |(key, value): (&str, String)| (key.to_string(), value);
    let own = spawn.env.iter().cloned();
    fixed
        .map(named)
        .into_iter()
        .chain(own)
        .chain(marks.map(named))
        .collect()
}

/// Writes a chunk of a file into the working directory of the host's processes.
pub(super) fn put(piece: &FilePart) -> Result<(), String> {
    let at = |error: String| {
        format!(
            "failed to write {file} into {dir}: {error}",
            file = piece.name,
            dir = piece.dir.display()
        )
    };
    let content = BASE64_STANDARD.decode(&piece.content).map_err(|e| at(e.to_string()))?;
    let file = HostFile {
        name: piece.name.clone(),
        content,
        executable: piece.executable,
    };
    let dir = disk::backing_dir(&piece.dir, piece.use_fault_disk);
    file.write(&dir, piece.append).map_err(|e| at(e.to_string()))?;
    // The file must survive a reset of the machine.
    std::fs::File::open(dir.join(&file.name))
        .and_then(|file| file.sync_all())
        .map_err(|e| at(e.to_string()))
}

pub(super) fn check_program(program: &str, env: &[(String, String)]) -> Result<(), String> {
    if program.contains('/') {
        return runnable(Path::new(program)).map_err(|why| format!("{program} {why}: {INSTALL}"));
    }
    let path = env
        .iter()
        .rev()
        .find(|(key, _)| key == "PATH")
        .map_or(PATH, |(_, path)| path);
    let found = path.split(':').map(|dir| PathBuf::from(dir).join(program));
    match found.map(|path| runnable(&path)).find(Result::is_ok) {
        Some(_) => Ok(()),
        None => Err(format!("program {program} not found in {path}: {INSTALL}")),
    }
}

const INSTALL: &str = "install it on this host, or add it to the container image";

fn runnable(path: &Path) -> Result<(), String> {
    match fs::metadata(path) {
        Ok(file) if !file.is_file() => Err("is not a file".into()),
        Ok(file) if file.permissions().mode() & 0o111 == 0 => Err("is not executable".into()),
        Ok(_) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err("is missing".into()),
        Err(error) => Err(format!("cannot be read ({error})")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_cannot_be_run_is_named_with_its_remedy() {
        let check = |program: &str| check_program(program, &[]);
        for program in ["/bin/sh", "sh"] {
            check(program).unwrap();
        }
        for (program, want) in [
            (
                "no-such-program",
                "program no-such-program not found in /usr/local/sbin",
            ),
            ("/no/such", "/no/such is missing"),
            ("/etc/passwd", "/etc/passwd is not executable"),
            ("/etc", "/etc is not a file"),
        ] {
            let error = check(program).unwrap_err();
            assert!(error.starts_with(want) && error.ends_with(INSTALL), "{error}");
        }
        let elsewhere = [("PATH".to_string(), "/no/such".to_string())];
        assert!(check_program("sh", &elsewhere).is_err());
    }
}
