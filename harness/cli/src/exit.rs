//! Defines the exit codes of the program, and the error type of its commands.
use serde::{Deserialize, Serialize};
use splitbrain_core::escape::{escape_json, escape_lines};
use splitbrain_core::{Severity, Validity};
use splitbrain_runner::run_store::OpenError;
use std::io::Write;
use std::process::ExitCode;

/// Exit code if the system under test violated one of its guarantees.
pub const PROMISE_VIOLATED: u8 = 1;
/// Exit code for invalid arguments or an invalid plan. No run was started.
pub const USAGE_ERROR: u8 = 2;
/// Exit code if the verdict is unknown.
pub const UNKNOWN_VERDICT: u8 = 3;
/// Exit code if the harness or a host failed.
pub const HARNESS_ERROR: u8 = 4;
/// Exit code if the run was interrupted and all faults were healed.
pub const INTERRUPTED: u8 = 130;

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

/// Converts the verdict of a run to an exit code.
pub fn exit_code_for_validity(validity: Validity) -> u8 {
    match validity {
        Validity::Valid | Validity::ValidWithHazards => 0,
        Validity::Invalid => PROMISE_VIOLATED,
        Validity::Unknown => UNKNOWN_VERDICT,
    }
}

/// Possible value of the `--fail-on` option.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum FailingResult {
    Violation,
    Hazard,
    Unknown,
}

// The flag `--fail-on`, which several commands share.
#[derive(Clone, Debug, Default, PartialEq, clap::Args, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FailOnArgs {
    /// Results that cause exit code 1, comma separated; a violation always causes exit code 1
    #[arg(long, value_delimiter = ',', value_name = "RESULT,...", default_value = "violation")]
    fail_on: Vec<FailingResult>,
}

impl FailOnArgs {
    /// Returns the exit code for the results of several checkers or runs. An empty list of results counts as unknown.
    pub fn exit_code(&self, results: &[Validity]) -> u8 {
        let worst = results.iter().copied().max().unwrap_or(Validity::Unknown);
        let hazard = results.contains(&Validity::ValidWithHazards) && self.fail_on.contains(&FailingResult::Hazard);
        let unknown = worst == Validity::Unknown && self.fail_on.contains(&FailingResult::Unknown);
        if hazard || unknown {
            PROMISE_VIOLATED
        } else {
            exit_code_for_validity(worst)
        }
    }

    /// Returns how severe an anomaly must be to cause exit code 1.
    pub fn min_severity(&self) -> Severity {
        match self.fail_on.contains(&FailingResult::Hazard) {
            true => Severity::Hazard,
            false => Severity::Violation,
        }
    }
}

/// Error of a command, with its exit code.
#[derive(Debug)]
pub struct Failure {
    code: u8,
    /// Whether a new attempt with the same input can succeed.
    is_transient: bool,
    message: String,
}

impl Failure {
    /// Creates an error for invalid arguments or an invalid plan.
    pub fn usage_error(message: impl Into<String>) -> Failure {
        Failure {
            code: USAGE_ERROR,
            is_transient: false,
            message: message.into(),
        }
    }

    /// Creates an error for a failure of the harness or of a host.
    pub fn harness_error(message: impl Into<String>) -> Failure {
        Failure {
            code: HARNESS_ERROR,
            is_transient: false,
            message: message.into(),
        }
    }

    /// Creates an error for a temporary failure of the infrastructure.
    pub fn transient_error(message: impl Into<String>) -> Failure {
        Failure {
            is_transient: true,
            ..Failure::harness_error(message)
        }
    }

    /// Sets the exit code for a run that could not start: 4 after a temporary failure, and 2 otherwise.
    pub fn with_startup_exit_code(self) -> Failure {
        match self.is_transient {
            true => self,
            false => Failure::usage_error(self.message),
        }
    }

    /// Returns the error message.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Prints the error to standard error and returns the exit code.
    pub fn print_error(self) -> ExitCode {
        let style = anstyle::AnsiColor::Red.on_default().bold();
        let mut text = format!("{style}error:{style:#} {}\n", escape_lines(&self.message));
        for (_, remedy) in LIMIT_REMEDIES.iter().filter(|(error, _)| self.message.contains(error)) {
            text += &format!("  {remedy}\n");
        }
        text.extend(suggestion(&self.message).map(|name| format!("  did you mean '{name}'?\n")));
        // A write error is ignored, because standard error can be a file on a full disk.
        let _ = anstream::stderr().write_all(text.as_bytes());
        ExitCode::from(self.code)
    }

    /// Prints the error that has ended a command. With `--json`, also prints it as JSON to standard output.
    pub fn print_fatal_error(self) -> ExitCode {
        print_as_json(&self.message, self.code);
        self.print_error()
    }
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
    suggestion(message).map(|name| writeln!(std::io::stderr(), "did you mean '{name}'?"));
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

/// Returns the valid name that is most similar to a mistyped one. The message must have the form
/// `unknown KIND 'NAME' ...`, and must list the valid names.
fn suggestion(message: &str) -> Option<&str> {
    let (_, rest) = message.rsplit_once("unknown ")?.1.split_once(['\'', '`'])?;
    let (typed, rest) = rest.split_once(['\'', '`']).filter(|(typed, _)| typed.len() < 64)?;
    let names = rest
        .split_once("expected")?
        .1
        .split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
    let (distance, name) = names
        .map(|name| (strsim::damerau_levenshtein(typed, name), name))
        .min()?;
    (1..=(typed.len() / 3).min(3)).contains(&distance).then_some(name)
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Failure {
        Failure::harness_error(format!("{error:#}"))
    }
}

impl From<OpenError> for Failure {
    fn from(error: OpenError) -> Failure {
        let (OpenError::Missing(why) | OpenError::InvalidHistory(why)) = error;
        Failure::usage_error(why)
    }
}
