//! Compares the settings, versions, verdicts and measurements of two runs.
use crate::serve::index::StoredOutcome;
use serde_json::Value;
use splitbrain_report::text::{format_measurement, truncate_text};
use splitbrain_report::validity_name;
use splitbrain_runner::run_store;
use std::collections::BTreeMap;
use std::path::Path;

const MAX_CHARACTERS: usize = 200;
/// Number of equal characters that stay before the first difference.
const CONTEXT: usize = 40;

/// Returns each property that differs: its name, and its values in the two runs. If a run lacks the property, its value
/// is the empty string.
///
/// # Errors
/// Returns an error if `a` or `b` is not the folder of a finished run.
pub fn diff_runs(a: &Path, b: &Path) -> Result<Vec<[String; 3]>, String> {
    let mut rows = Vec::new();
    let mut positions = BTreeMap::new();
    for (column, run) in [(1, a), (2, b)] {
        for (name, value) in properties(run)? {
            let known = *positions.entry(name.clone()).or_insert_with(|| {
                rows.push([name, String::new(), String::new()]);
                rows.len() - 1
            });
            rows[known][column] = value;
        }
    }
    rows.retain(|[_, a, b]| a != b);
    Ok(rows.into_iter().map(shorten).collect())
}

/// Cuts long values so that their first difference stays.
fn shorten([name, a, b]: [String; 3]) -> [String; 3] {
    let common = a.chars().zip(b.chars()).take_while(|(a, b)| a == b).count();
    let skipped = if common < MAX_CHARACTERS - CONTEXT {
        0
    } else {
        common - CONTEXT
    };
    let rest = |text: String| -> String {
        let dots = (skipped > 0).then_some('…');
        dots.into_iter().chain(text.chars().skip(skipped)).collect()
    };
    [name, rest(a), rest(b)].map(|text| truncate_text(&text, MAX_CHARACTERS))
}

fn properties(run: &Path) -> Result<Vec<(String, String)>, String> {
    let header = run_store::read_header(run).and_then(|(header, _)| header);
    let Some((header, outcome)) = header.zip(StoredOutcome::read(run)) else {
        return Err(format!(
            "{} is not the folder of a run that has ended: see `splitbrain list runs`",
            run.display()
        ));
    };
    let mut all = vec![("verdict".to_string(), validity_name(outcome.validity).to_string())];
    all.extend(outcome.failed.map(|why| ("failure".to_string(), why)));
    for verdict in &outcome.verdicts {
        let result = match verdict.total_anomalies {
            0 => validity_name(verdict.validity).to_string(),
            n => format!("{} ({n})", validity_name(verdict.validity)),
        };
        all.push((format!("checker {}", verdict.checker), result));
    }
    flatten("plan".to_string(), &header.plan.to_json(), &mut all);
    all.extend(
        header
            .versions
            .into_iter()
            .map(|(name, version)| (format!("version of {name}"), version)),
    );
    for verdict in &outcome.verdicts {
        all.extend(verdict.measurements.iter().map(|each| {
            (
                format!("{}: {}", verdict.checker, each.name),
                format_measurement(each.value, &each.unit),
            )
        }));
    }
    Ok(all)
}

fn flatten(key: String, value: &Value, all: &mut Vec<(String, String)>) {
    match value {
        Value::Object(fields) => fields
            .iter()
            .for_each(|(name, value)| flatten(format!("{key}.{name}"), value, all)),
        Value::String(text) => all.push((key, text.clone())),
        other => all.push((key, other.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_values_show_where_they_differ() {
        let [_, a, b] = shorten(["", "old", "new"].map(|end| "ä".repeat(500) + end));
        assert!(
            a.starts_with('…') && a.ends_with("äold") && b.ends_with("änew"),
            "{a} {b}"
        );
    }
}
