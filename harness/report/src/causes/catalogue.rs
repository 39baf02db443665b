//! Reads `catalogue.toml`, and writes the page of each cause.
use super::clue::{Figure, Harm, Sign, Timing};
use super::examples;
use super::terms::Terms;
use serde::{Deserialize, Serialize};
use splitbrain_analysis::timeline::Effect;
use splitbrain_core::Nanos;
use splitbrain_core::steps::Disturbance;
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
    pub libraries: BTreeMap<String, Library>,
    #[serde(rename = "cause")]
    pub causes: Vec<Cause>,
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

/// The words of a cause for a clue with a certain sign.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Variant {
    pub sign: Sign,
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
    pub variant: Option<Variant>,
    /// File of the right program. A cause that no scenario shows in one of the examples has none.
    #[serde(default)]
    pub example: String,
    /// The definitions that make this program wrong.
    #[serde(default)]
    pub wrong: String,
    /// The scenario in which the wrong program shows the cause.
    #[serde(default)]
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
    /// Signs of which each refutes all rules.
    #[serde(default)]
    pub refuted_by: Vec<Sign>,
    /// The causes that follow from this one.
    #[serde(default)]
    pub covers: Vec<String>,
    #[serde(rename = "rule")]
    pub rules: Vec<Rule>,
}

/// One way to identify a cause. An empty list of effects or timings accepts all.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Rule {
    pub harm: Vec<Harm>,
    pub effect: Vec<Effect>,
    pub disturbance: Option<Disturbance>,
    pub timing: Vec<Timing>,
    pub shows: Vec<Sign>,
    pub unless: Vec<Sign>,
    /// Bounds of figures, in failure timeouts.
    pub at_least: BTreeMap<Figure, f64>,
    pub below: BTreeMap<Figure, f64>,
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
        page = page.trim_end().to_string() + "\n\n";
        if !self.example.is_empty() {
            let right = examples::counterparts(&self.example, wrong).join("\n\n");
            let language = examples::language(&self.example);
            page += &format!("{before}, as the scenario `{row}` shows:\n\n```{language}\n{wrong}```\n\n");
            page += &format!("{after}:\n\n```{language}\n{right}\n```\n\n");
        }
        page + &format!("Source: {source}\n")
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
