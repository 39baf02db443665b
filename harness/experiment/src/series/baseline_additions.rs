//! Adds stored runs and searches to a baseline.
use crate::error::Error;
use crate::harness::Harness;
use crate::plans::text_file;
use crate::series::baseline::{Baseline, BaselineAddition, KnownAnomaly, KnownScenario, MAX_MEGABYTES};
use splitbrain_report::text::truncate_text;
use splitbrain_runner::run_store;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

const MAX_HISTORY_MEMORY: u64 = 1 << 30;

type Entries = (Vec<KnownScenario>, Vec<(KnownAnomaly, String)>);

impl Harness {
    /// Adds the anomalies of stored runs, and the scorecards of stored searches, to the baseline in the file `path`.
    /// New entries are appended, so the comments in the file remain.
    pub fn add_to_baseline(&self, path: &Path, runs: &[PathBuf]) -> Result<BaselineAddition, Error> {
        let mut known = if path.exists() {
            Baseline::read(path)?
        } else {
            Baseline::default()
        };
        let count = |known: &Baseline| known.anomaly.len() + known.scenario.len();
        let before = count(&known);
        let mut text = String::new();
        for run in runs {
            let (rows, anomalies) = self.entries_of(run)?;
            for row in rows {
                if !known.scenario.contains(&row) {
                    let fields = toml::to_string(&row).expect("serialization to TOML cannot fail");
                    text += &format!("\n[[scenario]]\n{fields}");
                    known.scenario.push(row);
                }
            }
            for (entry, title) in anomalies {
                if !known.anomaly.contains(&entry) {
                    let fields = toml::to_string(&entry).expect("serialization to TOML cannot fail");
                    text += &format!("\n# Example: {}\n[[anomaly]]\n{fields}", truncate_text(&title, 100));
                    known.anomaly.push(entry);
                }
            }
        }
        let changed = text_file::read(path, MAX_MEGABYTES).unwrap_or_default() + &text;
        if Baseline::parse(&changed).is_err() {
            return Err(Error::usage_error(format!(
                "failed to extend {}: write its entries as [[anomaly]] and [[scenario]]",
                path.display()
            )));
        }
        // The new entries are UTF-8, and would make a file in UTF-16 unreadable.
        if std::fs::read(path).is_ok_and(|bytes| std::str::from_utf8(&bytes).is_err()) {
            return Err(Error::usage_error(format!(
                "failed to extend {}: the file is UTF-16, so save it as UTF-8",
                path.display()
            )));
        }
        let file = File::options().create(true).append(true).open(path);
        let mut file = file.map_err(|e| Error::usage_error(format!("failed to open {}: {e}", path.display())))?;
        let written = file.write_all(text.as_bytes());
        written.map_err(|e| Error::harness_error(format!("failed to write {}: {e}", path.display())))?;
        Ok(BaselineAddition {
            added: count(&known) - before,
            total: count(&known),
        })
    }

    /// Returns the entries for a stored run or search, with the title of each anomaly. A search gives its rows, and the
    /// anomalies that no row has.
    fn entries_of(&self, path: &Path) -> Result<Entries, Error> {
        if let Some(search) = crate::series::scorecard::read_search(path)? {
            let outcome = &search.outcome;
            let rows = search.scorecard.iter().flat_map(|card| &card.rows);
            let in_rows: BTreeSet<_> = rows.flat_map(|row| &row.anomalies).collect();
            let groups = outcome.findings.iter().map(|finding| &finding.group);
            let anomalies = groups
                .filter(|group| !in_rows.contains(&group.kind.to_string()))
                .map(|group| {
                    let entry = KnownAnomaly::of_kind(
                        &outcome.system,
                        &outcome.mutant,
                        &group.kind.checker,
                        group.kind.severity,
                    );
                    (entry, group.title.clone())
                });
            return Ok((
                search.scorecard.iter().flat_map(KnownScenario::of_scorecard).collect(),
                anomalies.collect(),
            ));
        }
        let history = run_store::read_history_with_limit(path, MAX_HISTORY_MEMORY)?;
        let mut anomalies = Vec::new();
        let verdicts = self.registry.judge(&history.header, &history.events);
        for verdict in verdicts {
            let entry = |severity| KnownAnomaly::new(&history.header.plan, &verdict, severity);
            anomalies.extend(
                verdict
                    .anomalies
                    .iter()
                    .map(|anomaly| (entry(anomaly.severity), anomaly.title.clone())),
            );
        }
        Ok((Vec::new(), anomalies))
    }
}
