//! Finds the lock libraries that the files of the user's program name, so that a remedy shows only their settings.
//!
//! Caveat: images, archives, large programs and indirect dependencies are not read.
use crate::plans::uploads::Uploads;
use regex::bytes::{Regex, RegexBuilder};
use splitbrain_core::{HostRole, Plan};
use splitbrain_report::causes::library_patterns;
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::LazyLock;

/// Size of the largest file that is searched.
const MAX_BYTES: u64 = 256 << 10;
/// Number of entries of a project that are looked at, from its top down.
const MAX_ENTRIES: usize = 1000;
const ENDINGS: [&str; 10] = [
    ".py",
    ".go",
    ".java",
    ".kt",
    ".gradle",
    ".kts",
    "pom.xml",
    "go.mod",
    "requirements.txt",
    "pyproject.toml",
];
/// Folders with the code of others, or with copies.
const FOREIGN: [&str; 6] = ["node_modules", "site-packages", "store", "target", "vendor", "venv"];

static PATTERNS: LazyLock<Vec<(&str, Regex)>> = LazyLock::new(|| {
    let compile = |pattern| {
        RegexBuilder::new(pattern)
            .unicode(false)
            .build()
            .expect("a test compiles the patterns")
    };
    library_patterns()
        .map(|(name, pattern)| (name, compile(pattern)))
        .collect::<Vec<_>>()
});

/// Adds the libraries of the candidates to the versions of a run.
pub(super) fn add_to(
    mut versions: BTreeMap<String, String>,
    plan: &Plan,
    uploads: &Uploads,
) -> BTreeMap<String, String> {
    let files = uploads
        .for_role(HostRole::Candidate)
        .filter(|file| file.content.len() as u64 <= MAX_BYTES);
    let project = plan.deploy.candidate.folder.as_ref().map(PathBuf::from);
    for name in files
        .flat_map(|file| in_text(&file.content))
        .chain(project.into_iter().flat_map(in_project))
    {
        versions
            .entry(name.into())
            .or_insert_with(|| "(unknown version)".into());
    }
    versions
}

fn in_text(text: &[u8]) -> impl Iterator<Item = &'static str> {
    PATTERNS
        .iter()
        .filter(|(_, pattern)| pattern.is_match(text))
        .map(|(name, _)| *name)
}

/// Links are not followed, and what cannot be read is left out.
fn in_project(root: PathBuf) -> Vec<&'static str> {
    let mut folders = VecDeque::from([root]);
    let mut found = Vec::new();
    let mut left = MAX_ENTRIES;
    while let Some(folder) = folders.pop_front() {
        for entry in folder.read_dir().into_iter().flatten().flatten().take(left) {
            left -= 1;
            let (Ok(name), Ok(meta)) = (entry.file_name().into_string(), entry.metadata()) else {
                continue;
            };
            if meta.is_dir() && !name.starts_with('.') && !FOREIGN.contains(&name.as_str()) {
                folders.push_back(entry.path());
            } else if meta.is_file() && meta.len() <= MAX_BYTES && ENDINGS.iter().any(|ending| name.ends_with(ending)) {
                found.extend(in_text(&std::fs::read(entry.path()).unwrap_or_default()));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_import_or_a_dependency_of_the_program_names_a_library() {
        for (file, text, expected) in [
            ("app/main.py", "import os\nimport psycopg2, redis\n", "redis-py"),
            ("main.py", "from redis.lock import Lock", "redis-py"),
            ("requirements.txt", "redis==8.2.1", "redis-py"),
            ("pom.xml", "<groupId>org.redisson</groupId>", "Redisson"),
            ("main.py", "import aioredis, redis_lock\nredis = connect()", ""),
            ("App.java", "import redis.clients.jedis.Jedis;", ""),
            ("venv/other.py", "import redis", ""),
        ] {
            let project = tempfile::tempdir().unwrap();
            let path = project.path().join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
            assert_eq!(in_project(project.path().into()).concat(), expected, "{text}");
        }
        assert_eq!(
            in_text(b"import redis from 'redis'\nimport redis.clients.jedis.Jedis\n").count(),
            0
        );
    }
}
