//! The key `folder`, with which a program runs beside the other files of its project.
use crate::error::Error;
use splitbrain_core::Plan;
use std::path::{Path, PathBuf};

/// Makes the folders absolute, because a stored plan is read from another folder.
pub fn resolve(plan: &mut Plan) -> Result<(), Error> {
    let mut deploy = plan.deploy.clone();
    for folder in deploy.programs_mut().flat_map(|program| &mut program.folder) {
        if !plan.placement().shares_folders() {
            return Err(Error::usage_error(
                "the key folder needs --env local or docker: elsewhere, list the files in the key files",
            ));
        }
        let path = Path::new(".")
            .join(&folder)
            .canonicalize()
            .ok()
            .filter(|folder| folder.is_dir());
        let missing = || Error::usage_error(format!("{folder} is no folder: correct the key folder"));
        *folder = path.ok_or_else(missing)?.display().to_string();
    }
    plan.set_deploy(deploy);
    Ok(())
}

/// Returns the entries that the hosts can read. Hidden entries can hold keys, so only those of a program count.
#[cfg_attr(not(feature = "hosts"), expect(dead_code))]
pub fn entries(plan: &Plan) -> Vec<PathBuf> {
    let is_wanted = |path: &PathBuf| match path.file_name().and_then(|name| name.to_str()) {
        None | Some("store") => false,
        Some(name) if name.contains(':') => false,
        Some(name) if name.starts_with('.') => name == ".env" || path.join("pyvenv.cfg").exists(),
        Some(_) => path.is_file() || path.is_dir(),
    };
    let folders = plan.deploy.programs().flat_map(|program| &program.folder);
    let listed = folders.filter_map(|folder| std::fs::read_dir(folder).ok()).flatten();
    let mut entries: Vec<_> = listed.flatten().map(|entry| entry.path()).filter(is_wanted).collect();
    entries.sort();
    entries.dedup();
    entries
}
