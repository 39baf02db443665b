//! Implements `splitbrain export`, which writes out files that the binary contains.
use crate::exit::Failure;
use crate::output::{format_terminal_table, print};
use splitbrain_core::mistyped;
use splitbrain_experiment::named_plans::NAMED_PLANS;
use splitbrain_fetch::Files;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Paths and contents of the files in this crate's folder `shipped`.
const SHIPPED: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/shipped.rs"));
const PROTOCOL: &str = "clients/protocol";

/// Name, description and folders of each group of files.
const BUNDLES: [(&str, &str, &[&str]); 12] = [
    (
        "protocol",
        "protocol libraries for Go, Java, Python and Rust",
        &[PROTOCOL],
    ),
    (
        "examples",
        "example programs with their plans",
        &["examples", "clients/protocol/python", "clients/kazoo-election"],
    ),
    (
        "definitions",
        "the shipped definitions, for `run --system FILE`",
        &["definitions"],
    ),
    (
        "scenarios",
        "the files of `list scenarios`, for `test --scenarios DIR`",
        &["scenarios"],
    ),
    ("plans", "the plans of `list plans`", &["plans"]),
    (
        "programs",
        "list and lock files of `fetch`, for `fetch --sources`",
        &["programs"],
    ),
    (
        "docker",
        "Dockerfiles for hosts and for CI, and the script base-image",
        &["docker"],
    ),
    (
        "vagrant",
        "Vagrantfile, and the scripts that build its machines",
        &["vagrant", "vm"],
    ),
    (
        "vagrant-cluster",
        "Vagrantfile of a Patroni cluster under systemd, and a plan that attaches to it",
        &["vagrant-cluster"],
    ),
    (
        "kubernetes",
        "rights for `run --env kubernetes`, and a Job that runs a matrix",
        &["kubernetes"],
    ),
    ("slurm", "array job that runs a matrix", &["slurm"]),
    (
        "ci",
        "nightly pipelines for GitHub Actions and GitLab, and a composite action",
        &["ci"],
    ),
];

#[derive(Debug, clap::Args)]
pub struct ExportArgs {
    /// Groups of files, or client candidates such as curator-latch [default: list the groups]
    #[arg(value_name = "GROUP")]
    groups: Vec<String>,
    /// Folder below which the files are written
    #[arg(long, value_name = "DIR", default_value = ".")]
    to: PathBuf,
    /// Replace existing files that have another content
    #[arg(long)]
    force: bool,
}

/// Runs `splitbrain export`.
pub fn export(args: &ExportArgs) -> Result<ExitCode, Failure> {
    if args.groups.is_empty() {
        let row = |(name, about, _): &(&str, &str, _)| vec![name.to_string(), about.to_string()];
        let client = vec![
            "NAME".into(),
            "sources of a client candidate, see `fetch --list`".into(),
        ];
        print(&format_terminal_table(
            &["group", "files"],
            BUNDLES.iter().map(row).chain([client]),
        ))?;
        return Ok(ExitCode::SUCCESS);
    }
    let mut files = all_files(&Files::embedded());
    let mut folders = Vec::new();
    for group in &args.groups {
        folders.extend(folders_of(group, &files)?);
    }
    files.retain(|(path, _)| folders.iter().any(|folder| path.starts_with(folder)));
    let files: Vec<_> = files
        .into_iter()
        .map(|(path, content)| (args.to.join(path), content))
        .collect();
    let is_current = |(path, content): &&(PathBuf, Vec<u8>)| fs::read(path).is_ok_and(|old| old == *content);
    let changed: Vec<_> = files.iter().filter(|file| !is_current(file)).collect();
    if let Some((path, _)) = changed
        .iter()
        .find(|(path, _)| !args.force && path.symlink_metadata().is_ok())
    {
        return Err(Failure::usage_error(format!(
            "{} exists with another content, so nothing was written: choose another folder with --to, or add --force",
            path.display()
        )));
    }
    for (path, content) in changed {
        let failed = |error| Failure::harness_error(format!("failed to write {}: {error}", path.display()));
        replace(path, content).map_err(failed)?;
    }
    print(
        &files
            .iter()
            .map(|(path, _)| format!("{}\n", path.display()))
            .collect::<String>(),
    )?;
    Ok(ExitCode::SUCCESS)
}

fn all_files(programs: &Files) -> Vec<(PathBuf, Vec<u8>)> {
    let file = |path: String, content: &[u8]| (PathBuf::from(path), content.to_vec());
    let mut files: Vec<_> = SHIPPED
        .iter()
        .map(|(path, content)| file(path.to_string(), content))
        .collect();
    files.extend(
        NAMED_PLANS
            .iter()
            .map(|plan| file(format!("plans/{}.toml", plan.name), plan.text.as_bytes())),
    );
    for (path, content) in programs.iter() {
        files.push(file(format!("programs/{path}"), content));
        files.extend(path.starts_with("clients/").then(|| file(path.to_string(), content)));
    }
    files
}

fn folders_of(group: &str, files: &[(PathBuf, Vec<u8>)]) -> Result<Vec<String>, Failure> {
    let client = format!("clients/{group}");
    let manifest = Path::new(&client).join("client.toml");
    match BUNDLES.iter().find(|(name, ..)| *name == group) {
        Some((_, _, folders)) => Ok(folders.iter().map(|folder| folder.to_string()).collect()),
        None if files.iter().any(|(path, _)| *path == manifest) => Ok(vec![client, PROTOCOL.to_string()]),
        None => Err(Failure::usage_error(format!(
            "unknown group '{group}': {}, or a client candidate of `splitbrain fetch --list`",
            mistyped::expected(group, BUNDLES.map(|(name, ..)| name))
        ))),
    }
}

/// Replaces a file or a symbolic link, but never the target of a link. A script becomes executable.
fn replace(path: &Path, content: &[u8]) -> std::io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mode = if content.starts_with(b"#!") { 0o777 } else { 0o666 };
    splitbrain_runner::run_store::replace(path, mode, |file| file.write_all(content))
}
