//! Decides which version a bisection tests next. The affected versions are assumed to be consecutive.

/// Result for one version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum VersionResult {
    /// A run has shown the anomaly.
    Bad,
    /// All required runs had a verdict, and none has shown the anomaly.
    Good,
    /// The version cannot be installed or started, or too few of its runs had a verdict.
    Skipped,
}

/// The result of each version, from the oldest to the newest. An untested version has none.
pub(super) type Results = [Option<VersionResult>];

/// Indices of two versions with different results. All versions between them are untested or skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Edge {
    pub good: usize,
    pub bad: usize,
}

fn indices(results: &Results, wanted: Option<VersionResult>) -> impl DoubleEndedIterator<Item = usize> + Clone {
    (0..results.len()).filter(move |index| results[*index] == wanted)
}

/// Returns the edges before the oldest and after the newest bad version.
pub(super) fn edges(results: &Results) -> [Option<Edge>; 2] {
    let bad = indices(results, Some(VersionResult::Bad));
    let good = indices(results, Some(VersionResult::Good));
    let edge = |bad, good: Option<usize>| good.map(|good| Edge { good, bad });
    [
        bad.clone()
            .min()
            .and_then(|bad| edge(bad, good.clone().rfind(|good| *good < bad))),
        bad.max()
            .and_then(|bad| edge(bad, good.clone().find(|good| *good > bad))),
    ]
}

/// Returns the index of the next version to test, or `None` if the edges are known.
pub(super) fn next(results: &Results) -> Option<usize> {
    let untested = indices(results, None);
    let is_decided = |index: &usize| matches!(results[*index], Some(VersionResult::Bad | VersionResult::Good));
    let decided: Vec<_> = (0..results.len()).filter(is_decided).collect();
    // The oldest and the newest version that can run are first.
    let oldest = untested
        .clone()
        .min()
        .filter(|index| decided.first().is_none_or(|first| index < first));
    let newest = untested
        .clone()
        .max()
        .filter(|index| decided.last().is_none_or(|last| index > last));
    if let Some(index) = oldest.or(newest) {
        return Some(index);
    }
    let gaps = match results.contains(&Some(VersionResult::Bad)) {
        true => edges(results)
            .into_iter()
            .flatten()
            .map(|edge| (edge.good, edge.bad))
            .collect::<Vec<_>>(),
        // The anomaly can have come and gone between any two good versions.
        false => decided.windows(2).map(|pair| (pair[0], pair[1])).collect::<Vec<_>>(),
    };
    let inside = |(a, b): (usize, usize)| {
        untested
            .clone()
            .filter(|index| (a.min(b)..a.max(b)).contains(index))
            .collect::<Vec<_>>()
    };
    let widest = gaps.into_iter().map(inside).max_by_key(Vec::len)?;
    widest.get(widest.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::VersionResult::{Bad, Good, Skipped};
    use super::*;

    /// Returns the edges, and the number of tested versions.
    fn bisect(truth: &[VersionResult]) -> ([Option<Edge>; 2], usize) {
        let mut results = vec![None; truth.len()];
        while let Some(index) = next(&results) {
            assert_eq!(results[index].replace(truth[index]), None);
        }
        (edges(&results), results.iter().flatten().count())
    }

    #[test]
    fn each_range_is_found_with_any_skipped_versions() {
        const COUNT: usize = 7;
        for (start, end) in (0..=COUNT).flat_map(|end| (0..=end).map(move |start| (start, end))) {
            for skipped in 0..1 << COUNT {
                let truth: Vec<_> = (0..COUNT)
                    .map(|index| match index {
                        _ if skipped >> index & 1 == 1 => Skipped,
                        _ if (start..end).contains(&index) => Bad,
                        _ => Good,
                    })
                    .collect();
                let all: Vec<_> = truth.iter().copied().map(Some).collect();
                assert_eq!(bisect(&truth).0, edges(&all), "{truth:?}");
            }
        }
    }

    #[test]
    fn one_change_needs_a_logarithmic_number_of_versions() {
        for fixed in 1..66 {
            let truth: Vec<_> = (0..66).map(|index| if index < fixed { Bad } else { Good }).collect();
            let (edges, tested) = bisect(&truth);
            let good = fixed;
            let bad = fixed - 1;
            assert_eq!(edges, [None, Some(Edge { good, bad })]);
            assert!(tested <= 2 + 7, "{tested}");
        }
    }
}
