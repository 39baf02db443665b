//! Writes the files of the latest scorecard, under names that a pipeline can rely on.
use crate::error::Error;
use crate::series::common::files::save_json;
use crate::series::common::summary::ScoredSearch;
use splitbrain_report::scorecard::{Scorecard, render_html};
use splitbrain_report::{SCORECARD_FILE, with_scorecard_link};
use splitbrain_runner::run_store::{RunDir, SEARCHES_FOLDER};
use std::collections::BTreeSet;
use std::path::Path;

const RESULT_FILE: &str = "search.json";
const REPORT_FILE: &str = "report.html";

pub fn save_latest(store: &Path, search: &ScoredSearch) -> Result<(), Error> {
    let Some(card) = &search.scorecard else { return Ok(()) };
    let path = store.join(SEARCHES_FOLDER).join("latest");
    save_json(&path.join(RESULT_FILE), search)?;
    // The names of runs and of their folders need no escapes.
    let link = |run: &Path| {
        let relative = run.strip_prefix(run.parent()?.parent()?).ok()?;
        let address = format!("../../{}/{REPORT_FILE}", relative.display());
        run.join(REPORT_FILE).is_file().then_some(address)
    };
    let folder = RunDir { path };
    let runs: BTreeSet<_> = card.rows.iter().filter_map(|row| row.run.as_deref()).collect();
    folder
        .write(SCORECARD_FILE, &render_html(card, &link))
        .and_then(|()| folder.write("junit.xml", &card.to_junit_xml()))
        .and_then(|()| runs.into_iter().try_for_each(|run| copy_into(run, card)))
        .map_err(Error::harness_error)
}

/// Gives a run its own copy of the page, which stays when the next scorecard is saved or the folder is sent alone.
fn copy_into(run: &Path, card: &Scorecard) -> Result<(), String> {
    let Ok(report) = std::fs::read_to_string(run.join(REPORT_FILE)) else {
        return Ok(());
    };
    let folder = RunDir { path: run.into() };
    let link = |other: &Path| (other == run).then(|| REPORT_FILE.into());
    let is_linked = run.join(SCORECARD_FILE).is_file();
    folder.write(SCORECARD_FILE, &render_html(card, &link))?;
    match is_linked {
        true => Ok(()),
        false => folder.write(REPORT_FILE, &with_scorecard_link(&report)),
    }
}

/// Reads the file of a search, or the folder `searches/latest`. Returns `None` if `path` is neither.
pub fn read_search(path: &Path) -> Result<Option<ScoredSearch>, Error> {
    let file = if path.is_dir() {
        path.join(RESULT_FILE)
    } else {
        path.into()
    };
    if !file.is_file() || file.extension().is_none_or(|ending| ending != "json") {
        return Ok(None);
    }
    let text = crate::plans::text_file::read(&file, 64);
    let read = text.and_then(|text| serde_json::from_str(&text).map_err(|error| error.to_string()));
    read.map_err(|why| Error::usage_error(format!("{} is not the result of a search: {why}", file.display())))
}
