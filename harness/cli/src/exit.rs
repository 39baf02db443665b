//! Prints errors, and converts them to exit codes.
use splitbrain_core::Validity;
use splitbrain_core::escape::{escape_json, escape_lines};
use splitbrain_core::mistyped;
pub use splitbrain_experiment::Error as Failure;
pub use splitbrain_experiment::exit_code::{
    HARNESS_ERROR, INTERRUPTED, PROMISE_VIOLATED, UNKNOWN_VERDICT, USAGE_ERROR, exit_code_for_validity,
};
use splitbrain_experiment::{ErrorKind, FailOn};
use std::io::Write;
use std::process::ExitCode;

/// Known error messages, each paired with advice for the user. These errors occur when the process reaches a resource
/// limit.
const LIMIT_REMEDIES: [(&str, &str); 2] = [
    (
        "(os error 11)",
        "the limit of processes may be too low: see `ulimit -u`",
    ),
    (
        "Too many open files",
        "increase the limit of open files with `ulimit -n`",
    ),
];

/// Possible value of the `--fail-on` option.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum FailingResult {
    Violation,
    Hazard,
    Unknown,
}

// The flag `--fail-on`, which several commands share.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct FailOnArgs {
    /// Results that count as failures besides violations, comma separated
    #[arg(long, value_delimiter = ',', value_name = "RESULT,...", default_value = "violation")]
    fail_on: Vec<FailingResult>,
}

impl FailOnArgs {
    pub fn to_fail_on(&self) -> FailOn {
        let convert = |result: &FailingResult| match result {
            FailingResult::Violation => splitbrain_experiment::FailingResult::Violation,
            FailingResult::Hazard => splitbrain_experiment::FailingResult::Hazard,
            FailingResult::Unknown => splitbrain_experiment::FailingResult::Unknown,
        };
        FailOn(self.fail_on.iter().map(convert).collect())
    }

    /// Returns the exit code for the results of several checkers or files, of which some may have had an error.
    pub fn exit_code(&self, results: &[Validity], of_error: Option<ExitCode>) -> ExitCode {
        match of_error {
            Some(code) if results.is_empty() => code,
            _ => unless_violated(of_error, self.to_fail_on().exit_code(results)),
        }
    }
}

/// Returns the exit code of an error, if there was one, and otherwise that of the results. No error hides a violation.
pub fn unless_violated(of_error: Option<ExitCode>, of_results: u8) -> ExitCode {
    match of_error {
        Some(code) if of_results != PROMISE_VIOLATED => code,
        _ => ExitCode::from(of_results),
    }
}

/// Prints an error to standard error and returns the exit code.
pub fn print_error(failure: &Failure) -> ExitCode {
    let style = anstyle::AnsiColor::Red.on_default().bold();
    let message = failure.message();
    let mut text = format!("{style}error:{style:#} {}\n", escape_lines(message));
    for (_, remedy) in LIMIT_REMEDIES.iter().filter(|(error, _)| message.contains(error)) {
        text += &format!("  {remedy}\n");
    }
    text.extend(suggestion(message).map(|name| format!("  did you mean '{name}'?\n")));
    // A write error is ignored, because standard error can be a file on a full disk.
    let _ = anstream::stderr().write_all(text.as_bytes());
    ExitCode::from(failure.exit_code())
}

/// Prints the error that has ended a command. With `--json`, also prints it as JSON to standard output.
pub fn print_fatal_error(failure: &Failure) -> ExitCode {
    // The signal handler has already reported the interrupt.
    if failure.kind() == ErrorKind::Interrupted {
        return ExitCode::from(INTERRUPTED);
    }
    print_as_json(failure.message(), failure.exit_code());
    print_error(failure)
}

/// Prints clap's output, which is either a usage error or the help text. Returns the exit code.
pub fn print_usage_error(error: &clap::Error) -> ExitCode {
    let _ = error.print();
    if !error.use_stderr() {
        return ExitCode::SUCCESS;
    }
    let text = error.to_string();
    let message = text
        .split("\n\n")
        .next()
        .unwrap_or_default()
        .trim_start_matches("error: ");
    print_as_json(message, USAGE_ERROR);
    ExitCode::from(USAGE_ERROR)
}

/// Prints an error as JSON if `--json` is given. It looks for `--json` directly in the process arguments, because clap
/// may have failed to parse them.
fn print_as_json(message: &str, code: u8) {
    if std::env::args_os()
        .take_while(|word| word != "--")
        .any(|word| word == "--json")
    {
        let json = serde_json::json!({"error": message, "exit": code});
        let _ = writeln!(std::io::stdout(), "{}", escape_json(&json.to_string()));
    }
}

/// Returns the valid name that is most similar to a mistyped one in an error of serde, such as
/// ``unknown field `tll`, expected `ttl` or `tick` ``. The decoders of serde keep only this text.
fn suggestion(message: &str) -> Option<&str> {
    let (typed, rest) = message.rsplit_once("unknown ")?.1.split_once('`')?.1.split_once('`')?;
    mistyped::nearest(typed, rest.strip_prefix(", expected")?.split('`').skip(1).step_by(2))
}
