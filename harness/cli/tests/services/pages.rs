//! Opens the pages of real runs in Chromium: the report of a failure, the server, and a linearization.
#[allow(dead_code)] // the tests of the report use the other functions
#[path = "../../../report/tests/browser/chromium.rs"]
pub mod chromium;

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
        "(({{top, bottom, right}}) => top >= 0 && bottom <= innerHeight && right <= innerWidth)
           (document.querySelector('{selector}').getBoundingClientRect())"
    ));
    assert_eq!(edges, true, "{selector} is not on the screen");
    text(browser, selector)
}

/// Lists the pairs of a mark and another label of the first drawing that overlap.
const COVERED_LABELS: &str = "(() => {
    const boxes = (selector) => [...document.querySelectorAll(`#first-anomaly .scene ${selector}`)]
        .map((element) => [element.parentNode, element.textContent, element.getBoundingClientRect()])
        .filter(([, , box]) => box.width > 0);
    const overlap = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
    return boxes('circle').flatMap(([mark, , a]) =>
        boxes('text').filter(([owner, , b]) => owner !== mark && overlap(a, b)).map(([, text]) => text));
})()";

/// Name of a stored failure, the hosts of its drawing, parts of its account in their order, and a part of its
/// evidence or log lines.
type Failure = (&'static str, &'static str, &'static [&'static str], &'static str);

/// All runs except the first are in the archive. They ran in the local environment, the last three with unmodified
/// programs.
const FAILURES: [Failure; 9] = [
    (
        "store/forget-vote/latest",
        "n2 n3 n4",
        &[
            "n3 voted for n4",
            "n3 was killed",
            "n3 was restarted",
            "n3 voted again",
            "n2 led in epoch 21",
        ],
        "sent its vote for epoch 21",
    ),
    (
        "etcd-lease-revoked",
        "s2 c3",
        &["s2 was paused", "the lease no longer existed"],
        "changed leader from",
    ),
    (
        "keepalived-killed",
        "n1 n2",
        &["keepalived on n2 was killed", "n1 led"],
        "Entering MASTER STATE",
    ),
    (
        "patroni-lost-rows",
        "n1 n2",
        &["patroni on n2 was killed", "did not return these rows"],
        "promoted self to leader",
    ),
    (
        "raft-resumed-term",
        "n2",
        &[
            "n2 was killed",
            "n2 was restarted",
            "After a restart, n2 led in epoch 1",
        ],
        "elected in epoch 1",
    ),
    (
        "zookeeper-power-cut",
        "n3",
        &["power cut of n3", "No snapshot found"],
        "No snapshot found",
    ),
    (
        "work-after-lost-lease",
        "c1 c2",
        &["cut c2 off", "lost lease", "c1 became the leader", "c2 logged"],
        "lost lease",
    ),
    (
        "work-after-sigterm",
        "c1 c3",
        &["c1 got SIGTERM", "c3 became the leader", "c1 logged"],
        "acquired lease",
    ),
    (
        "write-after-reset",
        "c1 c2",
        &["On c2, a reset", "c1 became the leader", "row 81 by c2"],
        "At the end, the resource had",
    ),
];

#[test]
#[ignore = "nightly: slow"]
fn the_first_screen_has_the_drawing_and_the_account_of_the_cause() {
    let bench = Bench::new();
    let mut browser = Chromium::start("first-screen");
    let archive = format!("{ROOT}/harness/cli/tests/failures/runs.tar.zst");
    crate::common::machines::sh("tar", &["-xf", &archive, "-C", bench.dir.path().to_str().unwrap()]);
    bench.run("run forget-vote --seed 10").exits(1);
    for (run, hosts, parts, line) in FAILURES {
        bench.run(&format!("report {run}")).exits(0);
        browser.window(1400, 900, false);
        browser.open(&fs::read_to_string(bench.dir.path().join(run).join("report.html")).unwrap());
        assert_eq!(browser.ready()["errors"], "[]");
        let drawing = visible_text(&mut browser, "#first-anomaly .drawing");
        assert!(
            hosts.split(' ').all(|host| drawing.lines().any(|name| name == host)),
            "{run}: {drawing}"
        );
        let account = visible_text(&mut browser, "#first-anomaly .account");
        let rest = parts
            .iter()
            .try_fold(account.as_str(), |rest, part| Some(rest.split_once(part)?.1));
        assert!(rest.is_some(), "{run} lacks {parts:?}: {account}");
        assert_eq!(browser.eval(COVERED_LABELS), json!([]), "{run}");
        check_links_of_steps(&mut browser, run);
        browser.eval("document.querySelector('#first-anomaly > p a').click()");
        browser.frame();
        let lines = text(&mut browser, "#a1");
        assert!(lines.contains(line), "{run}: {lines}");
        browser.window(390, 900, true);
        browser.frame();
        assert_eq!(browser.eval(COVERED_LABELS), json!([]), "{run} on a phone");
    }
}

/// The link of each step must select its event or its log line in the explorer.
fn check_links_of_steps(browser: &mut Chromium, run: &str) {
    let selected = browser.eval(
        "(async () => {
           const found = [];
           for (const link of document.querySelectorAll('#first-anomaly .account a')) {
             link.click();
             const pinned = document.getElementById('pinned'), text = pinned.checkVisibility() ? pinned.innerText : '';
             const isLine = text.startsWith('log') && text.includes(` at ${link.textContent.slice(0, -2)}`);
             found.push(link.title.startsWith('event') ? text.includes(link.title) : isLine);
           }
           return found; })()",
    );
    let selected = selected.as_array().unwrap();
    assert!(
        selected.len() > 1 && selected.iter().all(|is_right| is_right == true),
        "{run}: {selected:?}"
    );
}

#[test]
fn the_lanes_of_a_large_cluster_are_folded() {
    let bench = Bench::new();
    let mut browser = Chromium::start("folded");
    bench
        .run("run --env sim --system bully --nodes 100 --faults none --time-limit 2s --seed 1")
        .exits(0);
    browser.window(1400, 900, false);
    browser.open(&fs::read_to_string(bench.latest("bully").join("report.html")).unwrap());
    assert_eq!(browser.ready()["errors"], "[]");
    let height = "document.getElementById('lanes').height";
    let folded = browser.eval(height).as_u64().unwrap();
    // The second lane belongs to the leader, which is the host with the highest id.
    let tip = browser.eval(
        "(() => { const lanes = document.getElementById('lanes'), box = lanes.getBoundingClientRect();
           const at = { clientX: box.right - 200, clientY: box.top + 150, pointerType: 'mouse' };
           lanes.dispatchEvent(new PointerEvent('pointermove', at));
           return document.getElementById('tip').textContent; })()",
    );
    assert!(tip.as_str().unwrap().contains("n100"), "{tip}");
    browser.eval("document.getElementById('fold').click()");
    browser.frame();
    assert!(browser.eval(height).as_u64().unwrap() > 4 * folded);
}

#[test]
fn the_store_can_be_browsed() {
    const HOSTILE: &str = "<img src=x onerror=alert(1)> #?%\"'";
    let bench = Bench::new();
    let mut browser = Chromium::start("serve");
    bench.run("run --env sim --seed 1").exits(0);
    bench
        .run("run --env sim --mutant resume-term --seed 1 --name old")
        .exits(1);
    let old = bench.latest("old");
    let verdicts = bench.verdicts("old").to_string();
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
    assert!(live.contains("<body data-live>") && live.contains("still running"));
    assert_eq!(browser.errors, [""; 0]);
}

#[test]
fn a_click_highlights_a_part_of_the_linearization() {
    let bench = Bench::new();
    let mut browser = Chromium::start("linearization");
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
