//! Runs the test cases of a test binary that does not use libtest (Rust's default test harness). Some tests need a
//! process with a single thread, which libtest does not support.
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::time::Instant;

/// Returns the filter for the names of test cases, from `cargo test -- FILTER`. An empty filter selects all cases.
pub fn filter() -> String {
    std::env::args()
        .skip(1)
        .find(|arg| !arg.starts_with('-'))
        .unwrap_or_default()
}

/// Runs all cases whose name contains `filter`, and prints a summary like libtest. `call` runs one case.
pub fn run<'a, C: 'a>(
    cases: impl IntoIterator<Item = &'a (&'static str, C)>,
    filter: &str,
    call: impl Fn(&C),
) -> ExitCode {
    let list = std::env::args().any(|arg| arg == "--list");
    let mut passed = 0;
    let mut failed = 0;
    for (name, case) in cases.into_iter().filter(|(name, _)| name.contains(filter)) {
        if list {
            println!("{name}: test");
            continue;
        }
        let start = Instant::now();
        let ok = catch_unwind(AssertUnwindSafe(|| call(case))).is_ok();
        *if ok { &mut passed } else { &mut failed } += 1;
        let result = if ok { "ok" } else { "FAILED" };
        println!("{name} ... {result} ({} ms)", start.elapsed().as_millis());
    }
    let result = if failed == 0 { "ok" } else { "FAILED" };
    println!("test result: {result}. {passed} passed; {failed} failed");
    ExitCode::from(u8::from(failed > 0))
}

/// Reports all cases as ignored with the same reason, and prints a summary like libtest.
#[allow(dead_code)] // Some test binaries never ignore a case.
pub fn ignore<'a, C: 'a>(cases: impl IntoIterator<Item = &'a (&'static str, C)>, reason: &str) -> ExitCode {
    let mut ignored = 0;
    for (name, _) in cases {
        ignored += 1;
        println!("{name} ... ignored ({reason})");
    }
    println!("test result: ok. 0 passed; 0 failed; {ignored} ignored");
    ExitCode::SUCCESS
}
