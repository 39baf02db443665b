//! Implements `matrix --merge`, which combines the results of shards in a new matrix.
//!
//! It is safe to merge shards that are still running, because the merge only reads them. The new matrix gets hard links
//! to their files, or copies if the shards are on another file system.
//!
//! Several shards can contain the same run. If the run failed in one shard but reached a verdict in another, the merge
//! keeps the verdict. If two verdicts for the same run differ, the merge fails.
use super::plan::{MatrixPlan, PlannedCell};
use super::record::{self, FinishedRunRecords};
use crate::error::Error;
use splitbrain_report::matrix::{Cell, MatrixRunResult};
use splitbrain_runner::run_store::HOSTS_FOLDER;
use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};
use std::{fs, io};

/// Combined content of several shards: the plan of the whole matrix, and the results of all finished runs.
pub struct MergedShards<'a> {
    pub plan: MatrixPlan,
    results: BTreeMap<String, (Cell, &'a Path)>,
}

impl<'a> MergedShards<'a> {
    /// Reads the shards in `folders`. The list must not be empty. Fails if the shards have different plans, or
    /// different verdicts for the same run.
    pub fn read(folders: &'a [PathBuf]) -> Result<MergedShards<'a>, Error> {
        let mut merged = MergedShards {
            plan: MatrixPlan::read(&folders[0])?,
            results: BTreeMap::new(),
        };
        merged.plan.shard = None;
        merged.plan.cells.iter_mut().for_each(|cell| cell.skip_reason = None);
        let mut skipped = BTreeMap::new();
        let fingerprint = merged.plan.fingerprint();
        for folder in folders {
            let plan = MatrixPlan::read(folder)?;
            if plan.fingerprint() != fingerprint {
                return Err(Error::usage_error(format!(
                    "the shards have different plans; select links with the same hash:\n  {}: {}\n  {}: {}",
                    folders[0].display(),
                    merged.plan.command,
                    folder.display(),
                    plan.command
                )));
            }
            skipped.extend(
                plan.cells_of_shard()
                    .filter_map(|cell| Some((cell.id.clone(), cell.skip_reason.clone()?))),
            );
            for cell in record::read_finished_runs(folder, &plan)?.into_values() {
                merged.add(cell, folder)?;
            }
        }
        for cell in merged
            .plan
            .cells
            .iter_mut()
            .filter(|cell| !merged.results.contains_key(&cell.id))
        {
            cell.skip_reason = skipped.remove(&cell.id);
        }
        Ok(merged)
    }

    fn add(&mut self, mut cell: Cell, folder: &'a Path) -> Result<(), Error> {
        let is_inside = |run: &String| {
            let mut parts = Path::new(run).components();
            run.starts_with(&format!("cells/{}/", cell.id)) && parts.all(|part| matches!(part, Component::Normal(_)))
        };
        cell.run_dir = cell.run_dir.take().filter(is_inside);
        match self
            .results
            .get(&cell.id)
            .filter(|(old, _)| old.result != MatrixRunResult::Failed)
        {
            None => drop(self.results.insert(cell.id.clone(), (cell, folder))),
            Some((old, _)) if [old.result, MatrixRunResult::Failed].contains(&cell.result) => {}
            Some((old, old_folder)) => {
                return Err(Error::usage_error(format!(
                    "the run {} is {} in {}, but {} in {}: merge only one of these folders",
                    cell.id,
                    old.result.name(),
                    old_folder.display(),
                    cell.result.name(),
                    folder.display()
                )));
            }
        }
        Ok(())
    }

    /// Adds the files and the records of all finished runs to the new matrix in `dir`.
    pub fn write(&self, dir: &Path, records: &FinishedRunRecords) -> Result<(), Error> {
        let link_files = |planned: &PlannedCell, cell: &Cell, shard: &Path| {
            // The folder of a cell can also contain attempts that were killed.
            let run = cell.run_dir.clone().unwrap_or(format!("cells/{}", planned.id));
            let logs = [record::stdout_path, record::stderr_path].map(|path| path(Path::new(""), planned));
            let has_no_links = |path: &PathBuf| {
                let mut folders = path.ancestors().filter(|folder| *folder != Path::new(""));
                folders.all(|folder| !shard.join(folder).is_symlink())
            };
            let mut paths = logs.into_iter().chain([run.into()]).filter(has_no_links);
            let linked = paths.try_for_each(|path| link_tree(&shard.join(&path), &dir.join(&path)));
            linked.map_err(|e| format!("failed to copy the run {} from {}: {e}", planned.id, shard.display()))
        };
        let mut cells = Vec::new();
        for planned in &self.plan.cells {
            if let Some((cell, shard)) = self.results.get(&planned.id) {
                link_files(planned, cell, shard).map_err(Error::harness_error)?;
                cells.push(cell);
            }
        }
        records.add(&cells)
    }
}

/// Recursively hard-links or copies `source` to `target`. Folders keep their permissions. Does nothing if `source` does
/// not exist. Symbolic links and special files are skipped. The hosts' data folders are also skipped, because the
/// tested programs can make them unreadable.
fn link_tree(source: &Path, target: &Path) -> io::Result<()> {
    match source.symlink_metadata() {
        Ok(found) if found.is_dir() && !source.ends_with(HOSTS_FOLDER) => {
            fs::create_dir_all(target)?;
            for entry in fs::read_dir(source)? {
                let name = entry?.file_name();
                link_tree(&source.join(&name), &target.join(name))?;
            }
            fs::set_permissions(target, found.permissions())
        }
        Ok(found) if found.is_file() => fs::hard_link(source, target).or_else(|_| fs::copy(source, target).map(drop)),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
