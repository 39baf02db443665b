//! Checks the patterns of the key `writes`.
use super::compile;
use splitbrain_core::writes::{WriteEvent, WritePatterns};

pub(super) fn check(patterns: &WritePatterns) -> Result<(), String> {
    let all = patterns.as_slice();
    if all.is_empty() {
        return Err("writes is an empty list: add a pattern such as 'INSERT INTO invoices', or remove the key".into());
    }
    for (position, pattern) in all.iter().enumerate() {
        let regex = compile("writes", pattern)?;
        let groups: Vec<_> = regex.capture_names().flatten().collect();
        let problem = match groups.iter().find(|group| !WriteEvent::GROUPS.contains(group)) {
            Some(name) => format!("has the unknown group '{name}': name it key, job or token, or remove the name"),
            None if regex.is_match("") && regex.is_match("\u{1}") => {
                "matches every request: use words of the request".into()
            }
            None if groups.contains(&"job") && groups.contains(&"key") => {
                "has the groups job and key: let job capture all that identifies one run of a job".into()
            }
            None if all[..position].contains(pattern) => "is listed twice: remove one".into(),
            None => continue,
        };
        return Err(format!("writes = '{pattern}' {problem}"));
    }
    Ok(())
}
