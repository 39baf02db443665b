//! Validates JUnit reports against the schemas of Jenkins and Maven Surefire. The test needs xmllint, pip and Maven.
use crate::common::outcomes;
use crate::common::{Bench, Ran};
use std::path::Path;
use std::process::Command;

const SCHEMAS: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/junit-schemas");
/// Exit code of xmllint for a document that does not conform to the schema.
const NOT_VALID: i32 = 3;

fn check(file: &Path, code: i32) {
    for schema in ["junit-10.xsd", "surefire-test-report.xsd"] {
        let mut xmllint = Command::new("xmllint");
        xmllint.args(["--noout", "--nonet", "--schema", &format!("{SCHEMAS}/{schema}")]);
        Ran::of(xmllint.arg(file).output().expect("xmllint is installed")).exits(code);
    }
}

#[test]
fn reports_of_all_outcomes_conform_to_both_schemas() {
    let fetch = concat!(env!("CARGO_MANIFEST_DIR"), "/../report/tests/fetch-schemas");
    Ran::of(Command::new(fetch).arg(SCHEMAS).output().unwrap()).exits(0);
    let bench = Bench::new();
    for (verdict, _, flags) in outcomes::OUTCOMES {
        for fail_on in ["violation", "hazard"] {
            for (command, name) in outcomes::commands(&format!("--fail-on {fail_on} {flags}"))
                .iter()
                .zip(["raft", "matrix"])
            {
                bench.run(command);
                let file = bench.latest(name).join("junit.xml");
                assert!(
                    std::fs::read_to_string(&file)
                        .unwrap()
                        .contains(&format!(">{verdict}: "))
                );
                check(&file, 0);
            }
        }
    }
    bench
        .run("matrix --systems etcd,raft --env sim --seed 1 --skip-missing")
        .exits(0);
    let file = bench.latest("matrix").join("junit.xml");
    check(&file, 0);
    let broken = std::fs::read_to_string(&file).unwrap().replace("skipped=", "disabled=");
    std::fs::write(&file, broken).unwrap();
    check(&file, NOT_VALID);
}
