//! Opens the pages of real runs in Chromium: the report of a failure, the server, and a linearization.
#[allow(dead_code)] // the tests of the report use the other functions
#[path = "../../../report/tests/browser/chromium.rs"]
mod chromium;

use crate::common::Bench;
use crate::common::server::Server;
use chromium::Chromium;
use serde_json::{Value, json};
use std::fs;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

fn text(browser: &mut Chromium, selector: &str) -> String {
    browser
        .eval(&format!("document.querySelector('{selector}').innerText"))
        .as_str()
        .unwrap()
        .to_string()
}

/// Returns the text of an element, and asserts that the whole element is on the screen.
fn visible_text(browser: &mut Chromium, selector: &str) -> String {
    let edges = browser.eval(&format!(
        "(({{top, bottom}}) => top >= 0 && bottom <= innerHeight)
           (document.querySelector('{selector}').getBoundingClientRect())"
    ));
    assert_eq!(edges, true, "{selector} is not on the screen");
    text(browser, selector)
}

#[test]
fn the_first_screen_names_hosts_fault_and_evidence() {
    let mut browser = Chromium::start("first-screen");
    browser.window(1400, 900, false);
    for (flags, fault) in [
        ("--env sim --mutant resume-term --faults kill", "kill"),
        (
            "--env sim --mutant stale-leader --faults partition --shapes isolate-one --time-limit 60s",
            "isolate-one",
        ),
        ("--env sim --mutant forget-term --faults kill", "kill"),
        (
            "--env sim --mutant no-failover --faults pause --targets leader --lasting 20s",
            "pause",
        ),
        (
            "--mutant fail-restart --faults kill --every 1s --lasting 500ms --time-limit 4s",
            "kill",
        ),
    ] {
        let bench = Bench::new();
        bench.run(&format!("run {flags} --seed 1")).exits(1);
        let verdicts = bench.verdicts("raft");
        let anomalies = verdicts["verdicts"]
            .as_array()
            .unwrap()
            .iter()
            .flat_map(|v| v["anomalies"].as_array().unwrap());
        let violations = Vec::from_iter(anomalies.filter(|anomaly| anomaly["severity"] == "violation"));
        browser.open(&fs::read_to_string(bench.latest("raft").join("report.html")).unwrap());
        assert_eq!(browser.ready()["errors"], "[]");
        let lead = visible_text(&mut browser, "#first-anomaly");
        let has = |part: &Value| lead.contains(part.as_str().unwrap());
        let shown = violations.iter().find(|anomaly| has(&anomaly["title"])).unwrap();
        assert!(
            shown["hosts"].as_array().unwrap().iter().all(has) && shown["story"].as_array().unwrap().iter().any(has)
        );
        assert!(lead.contains(&format!(", {fault}")), "{flags}: {lead}");
        if !flags.contains("--env sim") {
            browser.eval("document.querySelector('#first-anomaly [href$=logs]').click()");
            browser.frame();
            assert!(visible_text(&mut browser, "#a1 .log").contains("planted bug"));
        }
    }
}

#[test]
fn the_store_can_be_browsed() {
    const HOSTILE: &str = "<img src=x onerror=alert(1)> #?%\"'";
    let (bench, mut browser) = (Bench::new(), Chromium::start("serve"));
    bench.run("run --env sim --seed 1").exits(0);
    bench
        .run("run --env sim --mutant resume-term --seed 1 --name old")
        .exits(1);
    let (old, verdicts) = (bench.latest("old"), bench.verdicts("old").to_string());
    fs::write(
        old.join("verdicts.json"),
        verdicts.replace("reign-per-epoch\",\"fig", "<img src=x>\",\"fig"),
    )
    .unwrap();
    fs::rename(old.parent().unwrap(), bench.store().join(HOSTILE)).unwrap();
    let server = Server::start(&bench);
    browser.window(1400, 900, false);
    let click = |browser: &mut Chromium, selector: &str| {
        browser.follow(&format!("document.querySelector('{selector}').click()"));
        assert_eq!(browser.eval("document.images.length"), 0);
    };
    let home = format!("location = 'http://{}/'", server.address);
    browser.follow(&home);
    browser.eval("document.querySelector('[name=outcome]').value = 'invalid'");
    click(&mut browser, "#filter");
    assert!(
        text(&mut browser, "#count").starts_with("1 of 2 runs") && text(&mut browser, "tbody").contains("<img src=x>")
    );
    click(&mut browser, "a.details");
    assert!(text(&mut browser, "h1").starts_with(HOSTILE));
    let zip = browser.eval("document.querySelector('#zip').getAttribute('href')");
    fs::write(
        bench.dir.path().join("run.zip"),
        server.send(&format!("GET {}", zip.as_str().unwrap()), "localhost").1,
    )
    .unwrap();
    let folder = bench.dir.path().display();
    crate::common::machines::sh(
        "unzip",
        &["-q", &format!("{folder}/run.zip"), "-d", &folder.to_string()],
    );
    bench
        .run(&format!("check {}", old.file_name().unwrap().display()))
        .exits(1);
    click(&mut browser, "#compare");
    assert!(text(&mut browser, "tbody").contains("resume-term"));
    browser.follow(&home);
    click(&mut browser, "a.report");
    assert_eq!(
        (&browser.ready()["errors"], browser.eval("origin")),
        (&json!("[]"), json!("null"))
    );

    let mut active = bench.command("run --time-limit 10m --name active").spawn().unwrap();
    // The first line of the progress shows the first leader.
    let mut progress = std::io::BufReader::new(active.stderr.take().unwrap());
    std::io::BufRead::read_line(&mut progress, &mut String::new()).unwrap();
    browser.follow(&home);
    assert!(text(&mut browser, "tbody tr").contains("running"));
    let link = browser.eval("document.querySelector('a.report').getAttribute('href')");
    let live = server.get(link.as_str().unwrap(), 200);
    active.kill().unwrap();
    active.wait().unwrap();
    assert!(live.contains("refresh: 5") && live.contains("still running"));
    assert_eq!(browser.errors, [""; 0]);
}

#[test]
fn a_click_highlights_a_part_of_the_linearization() {
    let (bench, mut browser) = (Bench::new(), Chromium::start("linearization"));
    bench
        .run(
            "run --env sim --workload register --mutant local-read -o check-quorum=false \
             --faults partition --time-limit 120s --seed 1",
        )
        .exits(1);
    let foreign = format!("{ROOT}/checkers/samples/stale-read.edn");
    for file in [&foreign, "store/raft/latest"] {
        let out = bench
            .run(&format!("check {file} --model cas-register --html page.html --json"))
            .exits(1)
            .out;
        let explanation = &serde_json::from_str::<Value>(&out).unwrap()["files"][0]["explanation"];
        let length = |key: &str| explanation[key].as_array().unwrap().len().min(100);
        browser.open(&fs::read_to_string(bench.dir.path().join("page.html")).unwrap());
        let counts =
            browser.eval("['.point', '.call.conflict', '#next li'].map((s) => document.querySelectorAll(s).length)");
        assert_eq!(counts, json!([length("prefix"), length("core"), length("next")]));
        let highlighted = browser.eval(
            "(() => { const points = [...document.querySelectorAll('.point')].reverse();
               document.querySelector(`[href='#${points[0].id}']`).dispatchEvent(new MouseEvent('click'));
               return points.filter((point) => getComputedStyle(point).opacity === '1').length; })()",
        );
        assert_eq!(highlighted, 1);
    }
    assert_eq!(browser.errors, [""; 0]);
}
