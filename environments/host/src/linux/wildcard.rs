//! Matches names and paths with the patterns of a plan.

/// Returns `true` if `text` matches `pattern`, in which `*` stands for any text.
pub fn matches(pattern: &str, text: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let has_match = |text: &str| {
        (0..=text.len())
            .filter_map(|at| text.get(at..))
            .any(|end| matches(rest, end))
    };
    text.strip_prefix(prefix).is_some_and(has_match)
}
