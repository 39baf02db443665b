//! The plans that are part of this crate. Wherever a plan file is expected, the name of such a plan works too.
use splitbrain_core::mistyped;
use std::path::Path;

/// All named plans, sorted by name.
pub const NAMED_PLANS: &[NamedPlan] = include!(concat!(env!("OUT_DIR"), "/plans.rs"));

/// A plan file that is part of this crate.
#[derive(Clone, Copy, Debug)]
pub struct NamedPlan {
    /// File name without `.toml`.
    pub name: &'static str,
    /// Content of the file.
    pub text: &'static str,
}

impl NamedPlan {
    /// Returns the first sentence of the comment at the start of the file.
    pub fn summary(&self) -> String {
        let comment = self
            .text
            .lines()
            .map_while(|line| line.strip_prefix("# "))
            .collect::<Vec<_>>()
            .join(" ");
        let sentence = comment.split(". ").next().unwrap_or_default();
        sentence.trim_end_matches('.').to_string()
    }
}

/// Returns the plan that `path` names, unless a file with this name exists.
pub(crate) fn find(path: &Path) -> Option<&'static NamedPlan> {
    let named = NAMED_PLANS.iter().find(|plan| path.as_os_str() == plan.name)?;
    (!path.exists() || path.is_dir()).then_some(named)
}

/// Returns the end of the error message for a plan that cannot be read. It is empty unless `path` looks like a name.
pub(crate) fn hint(path: &Path) -> String {
    let name = path.to_string_lossy();
    if name.contains(['/', '.']) || path.exists() {
        return String::new();
    }
    let expected = mistyped::expected(&name, NAMED_PLANS.iter().map(|plan| plan.name));
    format!("\n  unknown plan name '{name}': {expected}")
}
