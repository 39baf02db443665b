//! Uploads the files of the user's program to the hosts.
//!
//! All files are read once, before the run starts. The run's folder contains copies of the files, so the run can be
//! repeated even if the original files have changed. A file with a secret is the exception.
use crate::error::Error;
use crate::plans::manifests;
use crate::plans::text_file::expand_home;
use splitbrain_core::deploy::{Deploy, DeployedProgram};
use splitbrain_core::secrets::{Secrets, Sources};
use splitbrain_core::{HostRole, HostSpec, Plan};
use splitbrain_host::backend::{HostBackend, HostFile};
use splitbrain_runner::run_store::{HOSTS_FOLDER, RunDir};
use splitbrain_systems::custom::MANIFESTS_FILE;
use std::collections::BTreeSet;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;
use walkdir::WalkDir;

/// Folder for the copied files, in the folder of the run.
const FOLDER: &str = "files";

/// Ends of the names of binary files with private keys.
const KEY_STORES: [&str; 6] = [".key", ".p12", ".pfx", ".pk8", ".jks", ".keystore"];

/// A larger file is a program or data, and is not searched for secrets.
const MAX_SEARCHED_BYTES: usize = 4 << 20;
/// The same for a file on the disk of a host, which can have thousands of them.
const MAX_KEPT_BYTES: u64 = 64 << 10;

/// Files to upload for a run.
#[derive(Debug, Default)]
pub struct Uploads(Vec<Upload>);

#[derive(Debug)]
struct Upload {
    /// All hosts with this role receive the file.
    role: HostRole,
    file: HostFile,
    /// Whether the file has a secret, so that the folder of the run gets no copy.
    is_private: bool,
}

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
    /// file's copy in the run's folder, or to the original if the file has a secret.
    pub fn read(plan: &mut Plan) -> Result<Uploads, Error> {
        // The words in the command of a definition do not name files of the current folder.
        if plan.definition.is_none() {
            check_command(&plan.deploy.candidate).map_err(|error| error.masked(&Secrets::from_plan(plan)))?;
        }
        let mut uploads = Uploads::read_files(&plan.deploy)?;
        if !uploads.0.is_empty() {
            let mut sources = Sources::of_plan(plan);
            for upload in &mut uploads.0 {
                upload.is_private = add_file(&upload.file, &mut sources);
            }
            let secrets = sources.secrets();
            for upload in &mut uploads.0 {
                upload.is_private |= has_secret(&upload.file, &secrets);
            }
        }
        let deploy = &mut plan.deploy;
        let copy = |upload: &Upload| format!("{FOLDER}/{}/{}", upload.role.name(), upload.file.name);
        let mut rest = uploads.0.iter();
        for (path, upload) in deploy.programs_mut().flat_map(|part| &mut part.files).zip(&mut rest) {
            *path = if upload.is_private {
                absolute(path)?
            } else {
                copy(upload)
            };
        }
        match rest.next() {
            Some(manifests) if !manifests.is_private => deploy.manifests = vec![copy(manifests)],
            _ => {
                deploy.manifests = deploy
                    .manifests
                    .iter()
                    .map(|path| absolute(path))
                    .collect::<Result<_, _>>()?
            }
        }
        for path in &mut deploy.tls.keys {
            *path = absolute(path)?;
        }
        Ok(uploads)
    }

    /// Returns the files of the programs in their order, and then the manifests.
    fn read_files(deploy: &Deploy) -> Result<Uploads, Error> {
        let mut files = Vec::new();
        for (role, part) in [HostRole::Candidate, HostRole::Server]
            .into_iter()
            .zip(deploy.programs())
        {
            let kind = role.name();
            let mut names = BTreeSet::new();
            for path in &part.files {
                let file = read(path)
                    .map_err(|e| Error::usage_error(format!("failed to read {path} for the {kind} hosts: {e}")))?;
                if !names.insert(file.name.clone()) {
                    return Err(Error::usage_error(format!(
                        "two files for the {kind} hosts have the name {file}: rename one, files are copied without \
                         folders",
                        file = file.name
                    )));
                }
                files.push((role, file));
            }
        }
        if !deploy.manifests.is_empty() {
            let file = HostFile {
                name: MANIFESTS_FILE.into(),
                content: manifests::read(&deploy.manifests)
                    .map_err(Error::usage_error)?
                    .into_bytes(),
                executable: false,
            };
            files.push((HostRole::Server, file));
        }
        let upload = |(role, file)| Upload {
            role,
            file,
            is_private: false,
        };
        Ok(Uploads(files.into_iter().map(upload).collect()))
    }

    /// Adds the files to the texts in which a run looks for secrets.
    pub(crate) fn add_to(&self, sources: &mut Sources) {
        for upload in &self.0 {
            add_file(&upload.file, sources);
        }
    }

    /// Copies the files without secrets to the folder of the run.
    pub fn copy_to_run_dir(&self, dir: &RunDir) -> Result<(), String> {
        for Upload { role, file, .. } in self.0.iter().filter(|upload| !upload.is_private) {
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
        self.0
            .iter()
            .filter(move |upload| upload.role == role)
            .map(|upload| &upload.file)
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

/// Removes the secrets from the disks of the hosts. A program can store them in any form, so all files are removed,
/// unless the user `keeps` the disks. Then only keys and text files with a secret are.
pub fn remove_from_disks(dir: &RunDir, secrets: &Secrets, keeps: bool) {
    let disks = dir.file_path(HOSTS_FOLDER);
    if !keeps && !secrets.is_empty() && std::fs::remove_dir_all(&disks).is_ok() {
        return;
    }
    for entry in WalkDir::new(disks).into_iter().flatten() {
        let is_small = entry
            .metadata()
            .is_ok_and(|about| about.is_file() && about.len() <= MAX_KEPT_BYTES);
        if is_small
            && entry
                .path()
                .to_str()
                .is_some_and(|path| read(path).is_ok_and(|file| has_secret(&file, secrets)))
        {
            let _ = std::fs::remove_file(entry.path());
        }
    }
}

/// Returns `true` if the file names a secret.
fn add_file(file: &HostFile, sources: &mut Sources) -> bool {
    file.content.len() <= MAX_SEARCHED_BYTES && sources.add_file(&file.name, &file.content)
}

/// Returns `true` if the file has a private key, or is text with one of `secrets`.
fn has_secret(file: &HostFile, secrets: &Secrets) -> bool {
    let is_text = |text: &str| text.len() <= MAX_SEARCHED_BYTES && !text.contains('\0');
    KEY_STORES.iter().any(|end| file.name.ends_with(end))
        || file.has_pem_key()
        || str::from_utf8(&file.content).is_ok_and(|text| is_text(text) && secrets.mask(text) != text)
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
