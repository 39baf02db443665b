//! Uploads the files of the user's program to the hosts.
//!
//! All files are read once, before the run starts. The run's folder contains copies of the files, so the run can be
//! repeated even if the original files have changed. A file with a private key is the exception.
use crate::error::Error;
use crate::plans::manifests;
use crate::plans::text_file::expand_home;
use splitbrain_core::deploy::{Deploy, DeployedProgram};
use splitbrain_core::{HostRole, HostSpec};
use splitbrain_host::backend::{HostBackend, HostFile};
use splitbrain_runner::run_store::{HOSTS_FOLDER, RunDir};
use splitbrain_systems::custom::MANIFESTS_FILE;
use std::collections::BTreeSet;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;
use walkdir::{DirEntry, WalkDir};

/// Folder for the copied files, in the folder of the run.
const FOLDER: &str = "files";

/// Ends of the names of binary files with private keys.
const KEY_STORES: [&str; 6] = [".key", ".p12", ".pfx", ".pk8", ".jks", ".keystore"];

const MAX_KEY_FILE: u64 = 64 << 10;

/// Files to upload for a run. Each file is paired with a host role, and all hosts with that role receive the file.
#[derive(Debug, Default)]
pub struct Uploads(Vec<(HostRole, HostFile)>);

/// Prepends `folder` to all relative file paths in `deploy`. In a plan file, these paths are relative to the folder of
/// the plan file.
pub fn resolve_paths(deploy: &mut Deploy, folder: &Path) {
    for path in deploy.manifests.iter_mut().chain(&mut deploy.tls.keys) {
        *path = folder.join(expand_home(path.as_str())).display().to_string();
    }
    for part in deploy.programs_mut() {
        for file in &mut part.files {
            *file = folder.join(&file).display().to_string();
        }
        if let Some(project) = &mut part.folder {
            *project = folder.join(expand_home(project.as_str())).display().to_string();
        }
    }
}

/// Prepends the current folder to all relative file paths in `deploy`.
pub(crate) fn make_paths_absolute(deploy: &mut Deploy) -> Result<(), Error> {
    let failed = |e| Error::harness_error(format!("failed to find the current folder: {e}"));
    resolve_paths(deploy, &std::env::current_dir().map_err(failed)?);
    Ok(())
}

impl Uploads {
    /// Reads the files that the plan lists for upload. Also changes each path in the plan, so that it points to the
    /// file's copy in the run's folder.
    pub fn read(deploy: &mut Deploy) -> Result<Uploads, Error> {
        check_command(&deploy.candidate)?;
        let mut uploads = Uploads::default();
        let roles = [HostRole::Candidate, HostRole::Server];
        for (role, part) in roles.into_iter().zip(deploy.programs_mut()) {
            let kind = role.name();
            let mut names = BTreeSet::new();
            for path in &mut part.files {
                let file = read(path)
                    .map_err(|e| Error::usage_error(format!("failed to read {path} for the {kind} hosts: {e}")))?;
                if !names.insert(file.name.clone()) {
                    return Err(Error::usage_error(format!(
                        "two files for the {kind} hosts have the name {file}: rename one, files are copied without \
                         folders",
                        file = file.name
                    )));
                }
                *path = match has_private_key(&file) {
                    true => absolute(path)?,
                    false => format!("{FOLDER}/{kind}/{}", file.name),
                };
                uploads.0.push((role, file));
            }
        }
        for path in &mut deploy.tls.keys {
            *path = absolute(path)?;
        }
        if !deploy.manifests.is_empty() {
            let file = HostFile {
                name: MANIFESTS_FILE.into(),
                content: manifests::read(&deploy.manifests)
                    .map_err(Error::usage_error)?
                    .into_bytes(),
                executable: false,
            };
            deploy.manifests = vec![format!("{FOLDER}/{}/{MANIFESTS_FILE}", HostRole::Server.name())];
            uploads.0.push((HostRole::Server, file));
        }
        Ok(uploads)
    }

    /// Copies all files to the folder of the run.
    pub fn copy_to_run_dir(&self, dir: &RunDir) -> Result<(), String> {
        for (role, file) in self.0.iter().filter(|(_, file)| !has_private_key(file)) {
            let folder = dir.file_path(FOLDER).join(role.name());
            let mode = if file.executable { 0o755 } else { 0o644 };
            let path = folder.join(&file.name);
            let write = || {
                std::fs::create_dir_all(&folder)?;
                let mut copy = std::fs::File::options()
                    .create_new(true)
                    .write(true)
                    .mode(mode)
                    .open(&path)?;
                std::io::Write::write_all(&mut copy, &file.content)
            };
            write().map_err(|e| format!("failed to write {file}: {e}", file = path.display()))?;
        }
        Ok(())
    }

    /// Returns the files for the hosts with this role.
    pub fn for_role(&self, role: HostRole) -> impl Iterator<Item = &HostFile> {
        self.0.iter().filter(move |file| file.0 == role).map(|file| &file.1)
    }

    /// Uploads each file to all hosts that need it.
    pub fn send(&self, hosts: &[HostSpec], backend: &dyn HostBackend) -> Result<(), Error> {
        for host in hosts {
            for file in self.for_role(host.role) {
                backend.write_file(host.name, file).map_err(Error::harness_error)?;
            }
        }
        Ok(())
    }
}

fn absolute(path: &str) -> Result<String, Error> {
    let found = Path::new(path).metadata().and_then(|_| std::path::absolute(path));
    let found = found.map_err(|error| Error::usage_error(format!("failed to read {path}: {error}")))?;
    Ok(found.display().to_string())
}

/// Removes the private keys from the disks of the hosts, which the folder of a run may keep.
pub fn remove_keys(dir: &RunDir) {
    let entries = WalkDir::new(dir.file_path(HOSTS_FOLDER)).into_iter().flatten();
    let is_small = |entry: &DirEntry| {
        entry
            .metadata()
            .is_ok_and(|about| about.is_file() && about.len() <= MAX_KEY_FILE)
    };
    for entry in entries.filter(is_small) {
        let file = entry.path().to_str().and_then(|path| read(path).ok());
        if file.is_some_and(|file| has_private_key(&file)) {
            let _ = std::fs::remove_file(entry.path());
        }
    }
}

fn has_private_key(file: &HostFile) -> bool {
    let is_store = KEY_STORES.iter().any(|end| file.name.ends_with(end));
    is_store || (file.name != MANIFESTS_FILE && file.has_pem_key())
}

/// Returns an error if the candidate's command needs a local file that is not uploaded.
fn check_command(part: &DeployedProgram) -> Result<(), Error> {
    let uploaded = |word: &str| {
        let mut names = part.files.iter().map(|file| Path::new(file).file_name());
        names.any(|name| name == Some(word.as_ref()))
    };
    let has_folder = part.folder.is_some();
    let is_local = |word: &&str| !has_folder && Path::new(word).is_relative() && Path::new(word).is_file();
    let mut words = part.command.split_whitespace();
    match words.find(|word| is_local(word) && !uploaded(word.strip_prefix("./").unwrap_or(word))) {
        None => Ok(()),
        Some(word) => {
            let name = Path::new(word).file_name().unwrap_or_default().display();
            Err(Error::usage_error(format!(
                "the command '{command}' needs the file {word}, which is not uploaded: add --file {word}, and write \
                 ./{name} in the command; for an installed program, use its absolute path",
                command = part.command
            )))
        }
    }
}

fn read(path: &str) -> Result<HostFile, String> {
    let path = Path::new(path);
    let meta = path.metadata().map_err(|e| e.to_string())?;
    if !meta.is_file() {
        return Err("not a regular file; the key folder gives the hosts a whole folder".to_string());
    }
    let name = path.file_name().and_then(|name| name.to_str());
    Ok(HostFile {
        name: name.ok_or("its name is not UTF-8")?.to_string(),
        content: std::fs::read(path).map_err(|e| e.to_string())?,
        executable: meta.permissions().mode() & 0o111 != 0,
    })
}
