//! Version and commit of this build. Only the program knows its commit, so that a commit rebuilds no library.
use splitbrain_core::history::Build;
use std::sync::OnceLock;

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Names the commit that the runs of this process record.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// Returns the build that each stored run names.
pub fn build() -> Build {
    Build {
        version: env!("CARGO_PKG_VERSION").to_string(),
        commit: COMMIT.get().unwrap_or(&"unknown").to_string(),
    }
}
