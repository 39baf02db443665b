//! Creates the tests that need user namespaces.
//!
//! The standard test harness cannot ignore a test at run time. If the machine forbids user namespaces, this module
//! reports the tests as ignored.
#[path = "../../../../environments/live/tests/common/user_namespaces.rs"]
mod user_namespaces;

use libtest_mimic::Trial;

/// Creates one trial for each of the given test functions.
macro_rules! list {
    ($($test:ident),* $(,)?) => { trials::from_functions(&[$((stringify!($test), $test)),*]) };
}
pub(crate) use list;

pub fn from_functions(tests: &[(&str, fn())]) -> Vec<Trial> {
    let forbidden = user_namespaces::check().is_err();
    let trials = tests.iter().map(|&(name, test)| {
        let trial = Trial::test(name, move || {
            test();
            Ok(())
        });
        match forbidden {
            true => trial.with_kind("needs user namespaces").with_ignored_flag(true),
            false => trial,
        }
    });
    trials.collect()
}
