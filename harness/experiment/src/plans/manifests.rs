//! Reads the files and folders of the key `manifests` into one stream of YAML documents.
use crate::plans::text_file;
use std::path::{Path, PathBuf};

const SEPARATOR: &str = "---\n";
const MAX_MEGABYTES: u64 = 64;

/// Returns the documents of all `paths`, in their order. JSON is valid YAML.
pub fn read(paths: &[String]) -> Result<String, String> {
    let mut all = String::new();
    for path in paths {
        let failed = |why: String| format!("failed to read the manifests in {path}: {why}");
        for file in files(Path::new(path)).map_err(failed)? {
            let text = text_file::read(&file, MAX_MEGABYTES).map_err(failed)?;
            let end = if text.ends_with('\n') { "" } else { "\n" };
            all.extend([SEPARATOR, text.strip_prefix(SEPARATOR).unwrap_or(&text), end]);
        }
    }
    Ok(all)
}

fn files(path: &Path) -> Result<Vec<PathBuf>, String> {
    if !path.is_dir() {
        return Ok(vec![path.into()]);
    }
    // The settings of kustomize lie between the manifests, and are no objects.
    let is_manifest = |file: &PathBuf| {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        [".yaml", ".yml", ".json"].iter().any(|end| name.ends_with(end))
            && ![".", "kustomization.", "kustomizeconfig."]
                .iter()
                .any(|start| name.starts_with(start))
    };
    let entries = path.read_dir().map_err(|error| error.to_string())?.flatten();
    let mut files: Vec<_> = entries.map(|entry| entry.path()).filter(is_manifest).collect();
    files.sort();
    match files.is_empty() {
        true => Err("the folder has none: name the one with the YAML files, such as config/crd/bases".into()),
        false => Ok(files),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_gives_its_manifests_in_the_order_of_their_names() {
        let folder = tempfile::tempdir().unwrap();
        let paths = [folder.path().display().to_string()];
        let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
        write("kustomization.yaml", "resources: []");
        write("README.md", "text");
        assert!(read(&paths).unwrap_err().contains("has none"));
        write("b.yaml", "---\nb: 1\n");
        write("a.json", "{}");
        assert_eq!(read(&paths).unwrap(), "---\n{}\n---\nb: 1\n");
    }
}
