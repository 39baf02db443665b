//! Prints messages on standard error. Write errors are ignored.
//!
//! The macro `eprintln!` panics if standard error is closed, for example after the connection to the runner is lost. An
//! agent that panics does not heal its host.

/// Prints a line like `eprintln!`, but escapes control characters and ignores write errors.
#[macro_export]
macro_rules! stderr_note {
    ($($word:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), "{}", $crate::linux::escape_lines(&format!($($word)*)));
    }};
}
