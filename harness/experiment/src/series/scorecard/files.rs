//! Writes the files of the latest scorecard, under names that a pipeline can rely on.
use crate::error::Error;
use crate::series::common::files::save_json;
use crate::series::common::summary::ScoredSearch;
use splitbrain_report::scorecard::render_html;
use splitbrain_runner::run_store::{RunDir, SEARCHES_FOLDER};
use std::path::Path;

const RESULT_FILE: &str = "search.json";

pub fn save_latest(store: &Path, search: &ScoredSearch) -> Result<(), Error> {
    let Some(card) = &search.scorecard else { return Ok(()) };
    let path = store.join(SEARCHES_FOLDER).join("latest");
    save_json(&path.join(RESULT_FILE), search)?;
    // The names of runs and of their folders need no escapes.
    let link = |run: &Path| {
        Some(format!(
            "../../{}/report.html",
            run.strip_prefix(run.parent()?.parent()?).ok()?.display()
        ))
    };
    let folder = RunDir { path };
    folder
        .write("scorecard.html", &render_html(card, &link))
        .and_then(|()| folder.write("junit.xml", &card.to_junit_xml()))
        .map_err(Error::harness_error)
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
