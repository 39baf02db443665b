//! Reads `catalogue.toml`, and writes the page of each cause.
use super::clue::Fact;
use super::examples;
use super::terms::Terms;
use serde::{Deserialize, Serialize};
use splitbrain_core::Nanos;
use splitbrain_core::writes::WriteProtocol;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The lease of the examples in the manual.
const EXAMPLE_LEASE: Nanos = Nanos::secs(10);

pub(super) static CATALOGUE: LazyLock<Catalogue> =
    LazyLock::new(|| toml::from_str(include_str!("catalogue.toml")).expect("a test reads the catalogue"));

/// Whether a program can do better.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CauseKind {
    /// The program or its configuration is wrong.
    #[default]
    Mistake,
    /// The election alone cannot prevent this.
    Limit,
    /// Nothing is broken, but a change saves time.
    Advice,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Catalogue {
    pub idle: Idle,
    pub libraries: BTreeMap<String, Library>,
    #[serde(rename = "cause")]
    pub causes: Vec<Cause>,
}

/// The remedy of some causes for a leader that does no work beside its rival.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Idle {
    pub causes: Vec<String>,
    pub remedy: String,
}

/// A library or a server whose settings remedies name.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Library {
    /// A run uses it if it has one of these words, and none of `unless`.
    pub words: Vec<String>,
    #[serde(default)]
    pub unless: Vec<String>,
    /// Regular expression for an import or a dependency in the files of a program.
    pub pattern: Option<String>,
    /// Documentation of the settings.
    pub source: String,
}

/// The words of a cause for a program that may have no lock.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WithoutLock {
    pub title: Option<String>,
    pub remedy: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Cause {
    pub name: String,
    #[serde(default)]
    pub kind: CauseKind,
    pub title: String,
    pub explanation: String,
    pub remedy: String,
    /// Replaces the title and the remedy if no witness has seen a lock.
    pub without_lock: Option<WithoutLock>,
    /// File of the right program.
    pub example: String,
    /// The definitions that make this program wrong.
    pub wrong: String,
    /// The scenario in which the wrong program shows the cause.
    pub row: String,
    pub source: String,
    /// Advice for each library.
    #[serde(default)]
    pub settings: BTreeMap<String, String>,
    /// The right write for each kind of server.
    #[serde(default)]
    writes: BTreeMap<WriteProtocol, String>,
    /// The cause that has these writes.
    writes_as: Option<String>,
    /// Further facts that follow from the cause. They do not identify it.
    #[serde(default)]
    pub explains: Vec<Fact>,
    /// Whether the step-down of an old leader rules the cause out for its run.
    #[serde(default)]
    pub never_steps_down: bool,
    #[serde(rename = "rule")]
    pub rules: Vec<Rule>,
}

/// One way to identify a cause.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Rule {
    pub shows: Fact,
    /// Facts that any runs must show too.
    #[serde(default)]
    pub needs: Vec<Fact>,
    /// Facts that no run may show.
    #[serde(default)]
    pub unless: Vec<Fact>,
    /// Facts that only the trial of a step may show. In a scenario, they show that the harm needs no such fault.
    #[serde(default)]
    pub only_in_trials: Vec<Fact>,
    pub evidence: String,
}

impl CauseKind {
    /// Returns the word that precedes the title.
    pub fn label(self) -> &'static str {
        match self {
            CauseKind::Mistake => "cause",
            CauseKind::Limit => "limit",
            CauseKind::Advice => "advice",
        }
    }
}

impl Library {
    pub fn fits(&self, stack: &str) -> bool {
        let has = |word: &String| stack.contains(word.as_str());
        self.words.iter().any(has) && !self.unless.iter().any(has)
    }
}

impl Cause {
    pub fn writes(&self) -> &BTreeMap<WriteProtocol, String> {
        let mut all = CATALOGUE.causes.iter();
        let other = all.find(|cause| Some(&cause.name) == self.writes_as.as_ref());
        &other.unwrap_or(self).writes
    }

    /// Formats the explanation as Markdown, below a heading with `level` marks.
    fn page(&self) -> String {
        let terms = Terms {
            lease: EXAMPLE_LEASE,
            ..Terms::default()
        };
        let Cause {
            name,
            title,
            wrong,
            row,
            source,
            ..
        } = self;
        let remedy = terms.fill(&self.remedy, None);
        let (kind, before, after) = match self.kind {
            CauseKind::Limit => (" This is a limit, and not a bug.", "Unprotected", "Protected"),
            _ => ("", "Wrong", "Right"),
        };
        let lead = match remedy == self.remedy {
            true => "Remedy:".into(),
            false => terms.fill("Remedy, for a lease of {lease}:", None),
        };
        let mut page = format!("# {name}\n\n{title}.{kind} {}\n\n{lead} {remedy}\n\n", self.explanation);
        for (library, advice) in &self.settings {
            let source = &CATALOGUE.libraries[library].source;
            page += &format!("- [{library}]({source}): {}\n", terms.fill(advice, None));
        }
        page.extend(self.writes().values().map(|write| format!("- {write}\n")));
        page += if self.settings.is_empty() && self.writes().is_empty() {
            ""
        } else {
            "\n"
        };
        let right = examples::counterparts(&self.example, wrong).join("\n\n");
        let language = examples::language(&self.example);
        page += &format!("{before}, as the scenario `{row}` shows:\n\n```{language}\n{wrong}```\n\n");
        page + &format!("{after}:\n\n```{language}\n{right}\n```\n\nSource: {source}\n")
    }
}

/// Returns the name of each library that remedies know, and a regular expression for its use in a file. A run uses
/// the library if the versions of its header have this name.
pub fn library_patterns() -> impl Iterator<Item = (&'static str, &'static str)> {
    CATALOGUE
        .libraries
        .iter()
        .filter_map(|(name, library)| Some((name.as_str(), library.pattern.as_deref()?)))
}

/// Returns the names of all causes.
pub fn names() -> impl Iterator<Item = &'static str> {
    CATALOGUE.causes.iter().map(|cause| cause.name.as_str())
}

/// Returns the page of one cause as Markdown.
pub fn page(name: &str) -> Option<String> {
    Some(CATALOGUE.causes.iter().find(|cause| cause.name == name)?.page())
}

/// Returns the list of all causes as Markdown.
pub fn reference() -> String {
    let row = |cause: &Cause| format!("| `{}` | {} | {} |\n", cause.name, cause.kind.label(), cause.title);
    let rows: String = CATALOGUE.causes.iter().map(row).collect();
    format!("| name | kind | meaning |\n|---|---|---|\n{rows}")
}
