//! Creates the JUnit report of a run. The report has one test suite, with one test case per checker.
//!
//! A violation is a `failure`. An unknown verdict is an `error` rather than `skipped`, because many CI services show
//! skipped tests as passed. A hazard (an anomaly that the system never promised to prevent) is a `failure` only with
//! `--fail-on hazard`. The output of each test case starts with its verdict. Each finding and each cause is a property
//! of the suite, and each folded anomaly names its finding.
//!
//! The file conforms to the schemas of Jenkins (`junit-10.xsd`) and Maven Surefire. Surefire requires a single
//! `testsuite` as the root element.
use crate::causes::Diagnosis;
use crate::findings::{Finding, group_anomalies};
use crate::text::show_hidden_chars;
use crate::{Run, causes, text, verdict_text};
use maud::{PreEscaped, html};
use splitbrain_core::{Severity, Validity, Verdict};
use std::fmt::Write;

/// Result of a test case. The string in `Failure` and `Error` becomes the XML attribute `type`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CaseStatus {
    Passed,
    Failure(&'static str),
    Error(&'static str),
    Skipped,
}

impl CaseStatus {
    /// Converts a checker's result to a status. `fail_on` is the lowest severity that makes the test case fail.
    pub fn from_validity(validity: Validity, fail_on: Severity) -> CaseStatus {
        match validity {
            Validity::ValidWithHazards if fail_on == Severity::Hazard => CaseStatus::Failure("hazard"),
            Validity::Valid | Validity::ValidWithHazards => CaseStatus::Passed,
            Validity::Unknown => CaseStatus::Error("unknown"),
            Validity::Invalid => CaseStatus::Failure("violation"),
        }
    }
}

/// One test case of a JUnit file.
pub(crate) struct TestCase {
    pub name: String,
    pub class: String,
    pub seconds: f64,
    pub status: CaseStatus,
    /// Summary in one line.
    pub message: String,
    /// Details of the result. The text may contain newlines, but no other control characters.
    pub output: String,
}

/// Formats a test suite as an XML document.
pub(crate) fn suite_xml(name: &str, seconds: f64, properties: &[(&str, &str)], cases: &[TestCase]) -> String {
    let count = |pick: fn(CaseStatus) -> bool| cases.iter().filter(|case| pick(case.status)).count();
    let failures = count(|status| matches!(status, CaseStatus::Failure(_)));
    let errors = count(|status| matches!(status, CaseStatus::Error(_)));
    let skipped = count(|status| status == CaseStatus::Skipped);
    let xml = html! {
        (PreEscaped("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"))
        testsuite name=(show_hidden_chars(name)) tests=(cases.len()) skipped=(skipped) failures=(failures)
            errors=(errors) time=(format!("{seconds:.3}")) {
            "\n"
            properties { @for (name, value) in properties { property name=(name) value=(show_hidden_chars(value)) {} } }
            "\n"
            @for case in cases {
                @let message = show_hidden_chars(&case.message);
                testcase name=(show_hidden_chars(&case.name)) classname=(show_hidden_chars(&case.class))
                    time=(format!("{:.3}", case.seconds)) {
                    @match case.status {
                        CaseStatus::Passed => {},
                        CaseStatus::Failure(kind) => failure message=(message) type=(kind) { (case.output) },
                        CaseStatus::Error(kind) => error message=(message) type=(kind) { (case.output) },
                        CaseStatus::Skipped => skipped message=(message) {},
                    }
                    system-out { (case.output) }
                }
                "\n"
            }
        }
        "\n"
    };
    xml.into_string()
}

/// Converts a run to JUnit XML. `fail_on` is the lowest severity of an anomaly that makes a test case fail.
pub fn render_junit_xml(run: &Run, fail_on: Severity) -> String {
    let plan = &run.header.plan;
    let seed = run.header.seed.to_string();
    let torn = run.partial_line_bytes.to_string();
    let validity = splitbrain_core::verdict::worst_validity(run.verdicts);
    let findings = group_anomalies(&run.header.promises, run.verdicts);
    let names: Vec<_> = (1..=findings.len()).map(|number| format!("finding-{number}")).collect();
    let titles: Vec<_> = findings
        .iter()
        .map(|finding| verdict_text::headline(finding.first.anomaly))
        .collect();
    let mut properties = vec![
        ("verdict", verdict_text::validity_name(validity)),
        ("seed", &seed),
        ("system", &plan.system),
        ("environment", plan.environment.name()),
        ("replay", run.replay_command),
    ];
    properties.extend(plan.mutant.as_deref().map(|mutant| ("mutant", mutant)));
    properties.extend((run.partial_line_bytes > 0).then_some(("torn-bytes", torn.as_str())));
    properties.extend(
        names
            .iter()
            .zip(&titles)
            .map(|(name, title)| (name.as_str(), title.as_str())),
    );
    let causes: Vec<_> = causes::of_run(run).causes.iter().map(Diagnosis::to_property).collect();
    properties.extend(causes.iter().map(|(name, text)| (name.as_str(), text.as_str())));
    let cases: Vec<_> = run
        .verdicts
        .iter()
        .map(|verdict| case(run, verdict, &findings, fail_on))
        .collect();
    let seconds = run.events.last().map_or(0.0, |event| event.time.as_secs_f64());
    suite_xml(run.title, seconds, &properties, &cases)
}

fn case(run: &Run, verdict: &Verdict, findings: &[Finding], fail_on: Severity) -> TestCase {
    let validity = verdict_text::validity_name(verdict.validity);
    let mut output = format!("{validity}: {}\n", show_hidden_chars(&verdict.summary));
    output += &anomalies(verdict, findings, Severity::Violation);
    output += &anomalies(verdict, findings, Severity::Hazard);
    for figure in &verdict.measurements {
        let value = text::format_measurement(figure.value, &figure.unit);
        let _ = writeln!(output, "{}", show_hidden_chars(&format!("{}: {value}", figure.name)));
    }
    if verdict.validity != Validity::Valid {
        let _ = writeln!(output, "replay: {}", show_hidden_chars(run.replay_command));
    }
    TestCase {
        name: verdict.checker.clone(),
        class: format!("splitbrain.{}", run.header.plan.system),
        seconds: 0.0,
        status: CaseStatus::from_validity(verdict.validity, fail_on),
        message: verdict.summary.clone(),
        output,
    }
}

fn anomalies(verdict: &Verdict, findings: &[Finding], severity: Severity) -> String {
    let mut out = String::new();
    for anomaly in verdict.anomalies.iter().filter(|a| a.severity == severity) {
        let _ = writeln!(out, "{}", verdict_text::headline(anomaly));
        let folds = |finding: &Finding| finding.folded.iter().any(|n| std::ptr::eq(n.anomaly, anomaly));
        if let Some(at) = findings.iter().position(folds) {
            let first = verdict_text::headline(findings[at].first.anomaly);
            let _ = writeln!(out, "  Part of finding {}, the {first}", at + 1);
        }
        for line in &anomaly.explanation {
            let _ = writeln!(out, "  {}", show_hidden_chars(line));
        }
    }
    let kept = verdict.anomalies.iter().filter(|a| a.severity == severity).count() as u64;
    match verdict_text::anomaly_count(verdict, severity) - kept {
        0 => {}
        more => {
            let _ = writeln!(out, "... and {more} more");
        }
    }
    out
}
