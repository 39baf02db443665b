use super::*;
use splitbrain_core::Severity;

fn cell(system: &str, faults: &str, seed: u64, ending: MatrixRunResult) -> Cell {
    Cell {
        id: format!("{system}-{faults}-s{seed}"),
        system: system.into(),
        faults: faults.into(),
        workload: "leadership".into(),
        seed,
        result: ending,
        summary: format!("{system} under seed {seed} has a result."),
        exit: Some(0),
        seconds: 1.5,
        elections: 3,
        injected_faults: 4,
        hazards: 0,
        violations: u64::from(ending == MatrixRunResult::Judged(Validity::Invalid)),
        replay_command: format!("splitbrain run --system {system} --seed {seed}"),
        run_dir: Some(format!("cells/{system}/s{seed}")),
    }
}

fn matrix() -> Matrix {
    let judged = MatrixRunResult::Judged;
    Matrix {
        title: "20261121T010203.000Z".into(),
        command: "splitbrain matrix --systems raft,etcd,redis".into(),
        cells: vec![
            cell("raft", "partition,kill,pause", 7, judged(Validity::Valid)),
            cell("raft", "partition,kill,pause", 8, judged(Validity::Valid)),
            cell("raft", "clock", 7, judged(Validity::Invalid)),
            cell("etcd", "partition,kill,pause", 7, judged(Validity::Unknown)),
            cell("etcd", "clock", 7, MatrixRunResult::Failed),
            cell("redis", "clock", 7, MatrixRunResult::Skipped),
            cell("redis", "clock", 8, MatrixRunResult::NotRun),
        ],
    }
}

#[test]
fn table_has_totals_and_lists_cells_that_are_not_valid() {
    let table = format_terminal_table(&matrix(), 110);
    let row = |start: &str| {
        let found = table.lines().find(|line| line.contains(start));
        found.unwrap_or_else(|| panic!("no {start} in\n{table}")).to_string()
    };
    let words = |line: String| {
        line.replace('│', " ")
            .split_whitespace()
            .map(str::to_string)
            .collect::<Vec<_>>()
    };
    let sums = words(row("✓ 2 valid"));
    assert_eq!(sums[..2], ["raft", "partition,kill,pause"]);
    assert_eq!(sums[sums.len() - 6..], ["6", "8", "0", "0", "3.0", "s"], "{table}");
    assert!(row("✗ raft-clock-s7").contains("raft under seed 7"));
    // The worst result is listed first. The list shows no replay command for runs that were never started.
    let at = |word: &str| table.find(word).unwrap_or_else(|| panic!("no {word} in\n{table}"));
    assert!(
        at("✗ raft-clock") < at("! etcd-clock") && at("! etcd-clock") < at("? etcd-partition"),
        "{table}"
    );
    assert!(
        table.contains("--system etcd --seed 7") && !table.contains("--system redis"),
        "{table}"
    );
    assert!(!table.contains("workload"), "a single workload has no column:\n{table}");
    let skipped = words(row("– 1 skipped"));
    assert_eq!(
        skipped[skipped.len() - 5..],
        ["-"; 5],
        "cells that did not run have no numbers:\n{table}"
    );
    assert_eq!(
        matrix().summary(),
        "7 runs: 1 invalid, 1 failed, 1 unknown, 1 not reached, 1 skipped, 2 valid"
    );
}

#[test]
fn junit_distinguishes_failures_errors_and_skips() {
    let xml = render_junit_xml(&matrix(), Severity::Violation);
    assert!(
        xml.contains(r#"tests="7" skipped="2" failures="1" errors="2""#),
        "{xml}"
    );
    assert_eq!(xml.matches("<skipped").count(), 2, "{xml}");
}

#[test]
fn page_has_relative_links_to_all_reports() {
    let page = render_matrix_html(&matrix());
    for seed in [7, 8] {
        assert!(
            page.contains(&format!("href=\"cells/raft/s{seed}/report.html\"")),
            "{page}"
        );
    }
    assert!(
        page.contains("<h1><span class=\"symbol\" aria-hidden=\"true\">✗</span>"),
        "{page}"
    );
    assert!(!page.contains("<script"), "the page has no script");
}

#[test]
fn hostile_text_is_escaped() {
    let mut matrix = matrix();
    let evil = "<script>alert(1)</script>\u{202e}\"'&";
    for cell in &mut matrix.cells {
        cell.system = evil.into();
        cell.faults = evil.into();
        cell.workload = evil.into();
        cell.summary = evil.into();
        cell.replay_command = evil.into();
    }
    matrix.cells[0].run_dir = Some("javascript:alert(1)//x y\"".into());
    matrix.cells[1].run_dir = Some("../../etc".into());
    matrix.cells[2].run_dir = Some("/etc".into());
    matrix.command = evil.into();
    matrix.title = evil.into();
    let page = render_matrix_html(&matrix);
    assert!(!page.contains("<script") && !page.contains('\u{202e}'), "{page}");
    assert!(
        !page.contains("javascript:") && !page.contains("href=\"..") && !page.contains("href=\"/"),
        "{page}"
    );
    let xml = render_junit_xml(&matrix, Severity::Violation);
    assert!(!xml.contains("<script"), "{xml}");
    assert!(!format_terminal_table(&matrix, 110).contains('\u{202e}'));
}
