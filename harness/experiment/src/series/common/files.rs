//! Stores the result of a search and its corpus. The corpus contains the fault schedules that the search mutates.
//!
//! A search can be split into parts, called shards. Each shard reads the corpus files of all shards, but writes only
//! its own file. The file is replaced atomically. Shards on different machines therefore need only a common folder, and
//! no locks.
use super::corpus_name;
use crate::error::Error;
use crate::harness::shard::Shard;
use splitbrain_core::secrets::PlanSecrets;
use splitbrain_core::{FaultKind, Plan};
use splitbrain_runner::run_store::RunDir;
use splitbrain_search::Corpus;
use std::path::{Path, PathBuf};

/// Files that store the corpus (the saved fault schedules) for one plan.
pub struct CorpusFiles {
    folder: PathBuf,
    /// Common prefix of the file names. The prefix contains a hash of all plan settings except the seed.
    prefix: String,
    /// Prefix for the same settings without the fault `terminate`, which are the default of release 0.2.0. These files
    /// are only read.
    earlier_prefix: String,
    shard: Option<Shard>,
    /// The commands of a fault can have secrets.
    secrets: PlanSecrets,
}

impl CorpusFiles {
    pub fn new(folder: PathBuf, plan: &Plan, shard: Option<Shard>) -> CorpusFiles {
        let mut masked = splitbrain_core::secrets::masked_plan(plan);
        // The title changes no run. A run adds the grace period, which the plans of earlier releases lack.
        masked.deploy.title = None;
        masked.deploy.grace = None;
        let mut settings = Plan {
            seed: None,
            check_standbys: None,
            ..masked
        };
        let prefix_of = |plan: &Plan| format!("{}.", corpus_name::of(plan));
        let prefix = prefix_of(&settings);
        settings.faults.kinds.retain(|kind| *kind != FaultKind::Terminate);
        CorpusFiles {
            folder,
            prefix,
            earlier_prefix: prefix_of(&settings),
            shard,
            secrets: PlanSecrets::of(plan),
        }
    }

    /// Adds the content of all files to `corpus`. An invalid file is an error. A search with `--shard` skips invalid
    /// files instead, because another shard may be replacing them.
    pub fn read_into(&self, corpus: &mut Corpus) -> Result<(), Error> {
        let entries = std::fs::read_dir(&self.folder).into_iter().flatten().flatten();
        let is_own = |name: &str| name.starts_with(&self.prefix) || name.starts_with(&self.earlier_prefix);
        let entries = entries.filter(|entry| is_own(&entry.file_name().to_string_lossy()));
        let mut paths: Vec<_> = entries.map(|entry| entry.path()).collect();
        paths.sort();
        for path in paths {
            let text = std::fs::read_to_string(&path).map_err(|e| e.to_string());
            let read = text.and_then(|text| serde_json::from_str(&text).map_err(|e| e.to_string()));
            let invalid = |e| format!("invalid corpus {}: {e}; remove the file", path.display());
            match read {
                Ok(other) => corpus.merge(self.secrets.unmask_all(other)),
                // A file on a network file system can be unreadable while it is replaced. The next exchange reads it.
                Err(_) if self.shard.is_some() => {}
                Err(e) => return Err(Error::usage_error(invalid(e))),
            }
        }
        Ok(())
    }

    /// Saves `corpus` to this search's own file. If `--shard` is set, the files of all shards are then merged into
    /// `corpus`.
    pub fn save_and_merge_shards(&self, corpus: &mut Corpus) -> Result<(), Error> {
        let shard = self.shard.map(|shard| format!("shard-{}.", shard.number));
        save_json(
            &self
                .folder
                .join(format!("{}{}json", self.prefix, shard.unwrap_or_default())),
            &self.secrets.mask_all(corpus),
        )?;
        self.shard.map_or(Ok(()), |_| self.read_into(corpus))
    }
}

/// Atomically writes a file, and creates its folder if necessary.
pub fn save_json(path: &Path, value: &impl serde::Serialize) -> Result<(), Error> {
    let (folder, name) = path
        .parent()
        .zip(path.file_name())
        .expect("the path has a folder and a name");
    let failed = |e| Error::harness_error(format!("failed to create {}: {e}", folder.display()));
    std::fs::create_dir_all(folder).map_err(failed)?;
    let text = serde_json::to_string(value).expect("serialization to JSON cannot fail");
    let folder = RunDir { path: folder.into() };
    folder
        .write(&name.to_string_lossy(), &text)
        .map_err(Error::harness_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_that_terminates_reads_the_corpus_of_one_that_does_not() {
        let folder = tempfile::tempdir().unwrap();
        let files = |kinds: &[FaultKind]| {
            let mut plan = Plan::new("etcd", splitbrain_core::Environment::Local);
            plan.faults.kinds = kinds.to_vec();
            CorpusFiles::new(folder.path().into(), &plan, None)
        };
        // An invalid file shows which searches read it.
        std::fs::write(folder.path().join(files(&[FaultKind::Kill]).prefix + "json"), "?").unwrap();
        let reads = |kinds| files(kinds).read_into(&mut Corpus::default()).is_err();
        assert!(reads(&[FaultKind::Kill, FaultKind::Terminate]));
        assert!(!reads(&[FaultKind::Kill, FaultKind::Pause]));
    }
}
