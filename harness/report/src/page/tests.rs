use super::*;
use crate::page_head::hash_source;
use crate::synthetic::{self, REPLAY, Synthetic};
use crate::{Run, render_html_report};
use splitbrain_core::fault::FaultKind;
use splitbrain_core::{Body, Nanos, Process};

fn page(made: &Synthetic, replay: &str, torn: usize) -> String {
    let run = Run {
        replay_command: replay,
        partial_line_bytes: torn,
        ..made.to_run()
    };
    render_html_report(&run, &Attachments::new(&run))
}

fn made() -> Synthetic {
    synthetic::run(Nanos::millis(60))
}

fn check(page: &str, parts: &[&str]) {
    for part in parts {
        assert!(page.contains(part), "the page lacks: {part}");
    }
}

#[test]
fn page_has_all_sections() {
    let page = page(&made(), REPLAY, 0);
    check(
        &page,
        &[
            "<span class=\"word\">Invalid</span>",
            "raft violated its promises: no-damage, 2 violations (seed 20261120)",
            "n2 wrote under token 1 after n4 had written under token 2",
            "found by the checker <code>no-damage</code>",
            "href=\"#a1e1\"",
            "id=\"a1e1\"",
            "leader-from-servers: n2 | n1 n3 n4 n5",
            "kill of pid 4512 on n5: no such process",
            "Election Safety: at most one leader can be elected",
            "unless packet explains it",
            "\u{2713} held",
            "\u{25b2} violated",
            "\u{25c6} hazard",
            "? not checked",
            "\u{25cb} missed",
            "Writes per second",
            "Latency of writes",
            "storage = &quot;unfenced&quot;",
            "<noscript>",
            REPLAY,
        ],
    );
    assert!(!page.contains("This history is incomplete"));
    assert_eq!(page.matches("<script").count(), 5, "four data elements and one script");
}

#[test]
fn the_legend_has_only_what_occurs() {
    let mut made = made();
    let legend = |made: &Synthetic| {
        let page = page(made, REPLAY, 0);
        let start = page.find("<ul class=\"legend\"").unwrap();
        page[start..start + page[start..].find("</ul>").unwrap()].to_string()
    };
    let entries = ["packet fault", "paused", "violation", "clock fault"];
    assert_eq!(
        entries.map(|entry| legend(&made).contains(entry)),
        [true, true, true, false]
    );
    made.verdicts.clear();
    made.events
        .retain(|event| !matches!(event.body, Body::Fault(_) | Body::Heal(_)));
    assert_eq!(entries.map(|entry| legend(&made).contains(entry)), [false; 4]);
}

#[test]
fn each_kind_of_fault_has_its_own_colour() {
    assert!(FaultKind::families().count() <= FAULT_COLORS);
    for color in 0..FAULT_COLORS {
        assert_eq!(
            STYLE.matches(&format!("--f{color}: #")).count(),
            2,
            "one for each theme"
        );
    }
}

#[test]
fn a_partition_is_drawn_with_its_cut_links() {
    let page = page(&made(), REPLAY, 0);
    let first_screen = &page[page.find("id=\"first-anomaly\"").unwrap()..page.find("id=\"timeline\"").unwrap()];
    let lines = |class: &str| {
        let (_, path) = first_screen
            .split_once(&format!("<path class=\"{class}\" d=\""))
            .unwrap();
        path.split('"').next().unwrap().matches('M').count()
    };
    // One of five members is isolated, in both directions.
    assert_eq!((lines("cut"), lines("working")), (4, 6));
    assert!(!first_screen.contains("class=\"arrow\""));
}

#[test]
fn a_valid_run_leads_with_its_failovers() {
    let mut made = made();
    let is_first = |page: String| page.find("id=\"failovers\"").unwrap() < page.find("class=\"facts\"").unwrap();
    assert!(!is_first(page(&made, REPLAY, 0)));
    made.verdicts.retain(|verdict| verdict.validity == Validity::Valid);
    assert!(is_first(page(&made, REPLAY, 0)));
}

#[test]
fn same_history_gives_the_same_bytes() {
    assert_eq!(page(&made(), REPLAY, 0), page(&made(), REPLAY, 0));
}

#[test]
fn policy_allows_only_the_pages_own_style_and_script() {
    let page = page(&made(), REPLAY, 0);
    let between = |from: &str, to: &str| {
        let start = page.rfind(from).unwrap() + from.len();
        page[start..start + page[start..].find(to).unwrap()].to_string()
    };
    let policy = format!(
        "content=\"default-src 'none'; style-src {}; script-src {}; img-src data:; base-uri 'none'; \
         form-action 'none'\"",
        hash_source(&between("<style>", "</style>")),
        hash_source(&between("<script>", "</script>"))
    );
    check(&page, &[&policy]);
    for forbidden in [
        " style=",
        "http://",
        "https://",
        " onclick=",
        " src=",
        "url(http",
        "innerHTML",
        "eval(",
    ] {
        assert!(!page.contains(forbidden), "the page has {forbidden}");
    }
}

#[test]
fn incomplete_history_has_a_warning_at_the_top() {
    let mut made = made();
    made.events.pop();
    let cut = page(&made, REPLAY, 17);
    check(
        &cut,
        &["This history is incomplete", "17 bytes of an incomplete last line"],
    );
    assert!(cut.find("This history is incomplete") < cut.find("id=\"timeline\""));
    let body = Body::Aborted {
        unreachable: None,
        why: "interrupted".into(),
    };
    let last = made.events.last_mut().unwrap();
    last.process = Process::Control;
    last.body = body;
    check(&page(&made, REPLAY, 0), &["This run was aborted.", "interrupted"]);
}

#[test]
fn number_of_unexpected_problems_is_limited() {
    let mut made = made();
    let garbage = |host| Body::Garbage {
        host,
        what: "no JSON: <b>\u{7}".into(),
    };
    for event in made.events.iter_mut().filter(|e| e.body.is_operation()).take(60) {
        event.body = garbage(synthetic::host(1));
        event.process = Process::Host(synthetic::host(1));
    }
    let page = page(&made, REPLAY, 0);
    check(&page, &["Unexpected problems", "no JSON: &lt;b&gt;␇", "10 more."]);
}

#[test]
fn failovers_are_shown_by_kind_of_fault() {
    // A kill stopped the leader at 18.004 s, and the next leader started at 19.6 s.
    check(
        &page(&made(), REPLAY, 0),
        &[
            ">kill</td><td class=\"n\" data-label=\"failovers \">1</td>",
            "data-label=\"median \">1.60 s</td>",
            "max 1.60 s, 7 failovers",
            "<dt>longest time without a leader</dt><dd>1.60 s",
            "not proven",
        ],
    );
}

#[test]
fn empty_run_has_a_page() {
    let mut made = made();
    made.events.clear();
    made.verdicts.clear();
    made.header.hosts.clear();
    made.header.promises.clear();
    check(
        &page(&made, "", 0),
        &[
            "<span class=\"word\">Unknown</span>",
            "no checker ran",
            "The system has no promises.",
        ],
    );
}

/// Puts HTML code into all texts that can come from a host or a plan, and checks that the page escapes this code.
#[test]
fn hostile_text_is_escaped() {
    const EVIL: &str = "</script><script>alert(1)</script>\"><img src=x onerror=alert(2)>\u{202e}\u{1b}[31m\0'&<!--";
    let mut made = made();
    made.header.plan.system = EVIL.into();
    made.header.plan.mutant = Some(EVIL.into());
    made.header.plan.options.insert(EVIL.into(), EVIL.into());
    made.header.promises.iter_mut().for_each(|p| p.source = EVIL.into());
    for event in &mut made.events {
        event.error = event.error.as_ref().map(|_| EVIL.into());
        match &mut event.body {
            Body::Deposed { why, .. } | Body::Aim { why, .. } => *why = EVIL.into(),
            Body::Fault(step) | Body::Heal(step) => {
                step.description = EVIL.into();
                step.proofs.iter_mut().for_each(|p| {
                    p.host_or_link = EVIL.into();
                    p.observed = EVIL.into();
                });
            }
            _ => {}
        }
    }
    for v in &mut made.verdicts {
        v.checker = EVIL.into();
        v.summary = EVIL.into();
        v.measurements.iter_mut().for_each(|f| {
            f.name = EVIL.into();
            f.unit = EVIL.into();
        });
        for a in &mut v.anomalies {
            a.title = EVIL.into();
            a.explanation.iter_mut().for_each(|s| s.push_str(EVIL));
            // The last `deposed` event contains text from a host. The page shows this text only if the event belongs
            // to the evidence of an anomaly.
            a.evidence.extend(
                made.events
                    .iter()
                    .rev()
                    .filter(|e| matches!(e.body, Body::Deposed { .. }))
                    .map(|e| e.index)
                    .take(1),
            );
        }
    }
    let page = page(&made, EVIL, 0);
    assert_eq!(page.matches("<script").count(), 5);
    assert_eq!(page.matches("</script>").count(), 5);
    assert!(!page.contains("<img"));
    assert!(!page.contains("<!--"));
    assert!(!page.contains(['\u{202e}', '\u{1b}', '\0']));
    check(&page, &["⟨U+202E⟩", "␛[31m", "&lt;/script&gt;"]);
}

#[test]
fn link_clock_and_disk_faults_are_drawn_above_the_lanes() {
    let mut made = made();
    let before = page(&made, REPLAY, 0);
    check(&before, &["band packet line", "band partition line"]);
    for absent in ["band clock line", "band disk line", "band kill line", "band pause line"] {
        assert!(!before.contains(absent), "{absent}");
    }
    for event in &mut made.events {
        if let Body::Fault(step) | Body::Heal(step) = &mut event.body {
            step.kind = match step.kind {
                FaultKind::Packet => FaultKind::Clock,
                FaultKind::Partition => FaultKind::Disk,
                other => other,
            };
        }
    }
    let after = page(&made, REPLAY, 0);
    let lines = |page: &str, kind: &str| page.matches(&format!("class=\"band {kind} line\"")).count();
    assert_eq!(lines(&after, "clock"), lines(&before, "packet"));
    assert_eq!(lines(&after, "disk"), lines(&before, "partition"));
    check(
        &after,
        &["dot clock", "dot disk", "fault clock", "clock fault", "disk fault"],
    );
}
