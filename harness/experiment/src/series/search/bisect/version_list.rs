//! Expands the versions of a bisection. The lists of package registries are incomplete, so the user names the versions.

const MAX_VERSIONS: usize = 200;

/// Replaces each range such as `5.1.0..5.9.0` by its versions.
pub(super) fn expand(entries: &[String]) -> Result<Vec<String>, String> {
    let mut versions = Vec::new();
    for entry in entries.iter().map(|entry| entry.trim()) {
        match entry.split_once("..") {
            None => versions.push(entry.to_string()),
            Some((first, last)) => versions.extend(range(first, last).ok_or_else(|| {
                format!(
                    "invalid range '{entry}': exactly one number must increase, as in 3.5.0..3.5.21; separate several \
                     ranges with commas"
                )
            })?),
        }
    }
    if !(2..=MAX_VERSIONS).contains(&versions.len()) {
        return Err(format!("a bisection needs 2 to {MAX_VERSIONS} versions"));
    }
    // A suffix such as `-rc1` has no general order, so only the numbers before it are compared.
    let numbers = |version: &str| {
        version
            .split(['.', '-'])
            .map_while(|part| part.parse::<u64>().ok())
            .collect::<Vec<_>>()
    };
    for (index, version) in versions.iter().enumerate().skip(1) {
        let previous = &versions[index - 1];
        if versions[..index].contains(version) || numbers(previous) > numbers(version) {
            return Err(format!(
                "{version} follows {previous}: list each version once, from the oldest to the newest"
            ));
        }
    }
    Ok(versions)
}

fn range(first: &str, last: &str) -> Option<Vec<String>> {
    let [first, last] = [first, last].map(|version| version.split('.').collect::<Vec<_>>());
    let place = first.iter().zip(&last).position(|(a, b)| a != b)?;
    let from = first[place].parse::<u64>().ok()?;
    let to = last[place].parse::<u64>().ok()?;
    let version = |number: u64| {
        [&first[..place], &[&number.to_string()], &first[place + 1..]]
            .concat()
            .join(".")
    };
    let is_valid = from < to && first[place + 1..] == last[place + 1..];
    is_valid.then(|| (from..=to).take(MAX_VERSIONS + 1).map(version).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded(text: &str) -> Result<String, String> {
        expand(&text.split(',').map(String::from).collect::<Vec<_>>()).map(|versions| versions.join(" "))
    }

    #[test]
    fn ranges_count_one_number() {
        assert_eq!(expanded("0.3.9..0.3.11").unwrap(), "0.3.9 0.3.10 0.3.11");
        assert_eq!(
            expanded("0.9-rc1, 1.0.Final..1.1.Final,2").unwrap(),
            "0.9-rc1 1.0.Final 1.1.Final 2"
        );
    }

    #[test]
    fn invalid_lists_are_refused() {
        for (text, expected) in [
            ("3.5.1..3.6.2", "exactly one number"),
            ("2..1", "exactly one number"),
            ("1.0..", "exactly one number"),
            ("1..1", "exactly one number"),
            ("1", "2 to 200"),
            ("1..99999999999", "2 to 200"),
            ("1.10,1.9", "1.9 follows 1.10"),
            ("1..3,3", "each version once"),
        ] {
            let error = expanded(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
