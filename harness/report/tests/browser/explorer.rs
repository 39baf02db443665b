//! Tests of the explorer, the log lines, the address of the page and the theme.
use super::{Chromium, Synthetic, check, made, number, operations, run_of, synthetic};
use serde_json::{Value, json};
use splitbrain_core::{Body, Kind, Nanos};
use splitbrain_report::{Attachments, render_html_report};

const EVIL: &str = "</script><img src=x> became leader";

/// Creates the page with one log line of `length` bytes in each `interval`.
fn page(made: &Synthetic, interval: Nanos, length: usize) -> String {
    let run = run_of(made, 0);
    let host = made.header.hosts[1].name;
    let mut attachments = Attachments::new(&run);
    let anomaly = made
        .verdicts
        .iter()
        .flat_map(|verdict| &verdict.anomalies)
        .next()
        .unwrap();
    attachments.logs.add(anomaly.hosts[0], "server", anomaly.from, EVIL);
    for n in 0..made.events.last().unwrap().time.0 / interval.0 {
        let text = format!(
            "line={n} {:x} {}",
            n.wrapping_mul(0x9e37_79b9_7f4a_7c15),
            "-".repeat(length)
        );
        attachments.logs.add(host, "server", interval * n, &text);
    }
    render_html_report(&run, &attachments)
}

/// Unfolds the explorer, and shows the whole run.
fn show_all(browser: &mut Chromium) {
    browser.eval("for (const target of ['#explorer summary', '[data-do=all]']) document.querySelector(target).click()");
    browser.frame();
}

/// Sets all filters. Returns the number of rows.
fn filter(browser: &mut Chromium, values: Value) -> usize {
    let count = browser.eval(&format!(
        "(() => {{ for (const id of ['host', 'kind', 'outcome', 'q'])
             document.getElementById(id).value = {values}[id] || '';
           document.getElementById('q').dispatchEvent(new Event('input'));
           return parseInt(document.getElementById('count').textContent); }})()"
    ));
    count.as_u64().unwrap() as usize
}

fn shown(browser: &mut Chromium) -> Value {
    browser.frame();
    browser.eval("['window', 'count', 'pinned'].map((id) => document.getElementById(id).textContent)")
}

#[test]
fn filters_select_the_same_rows_as_the_history() {
    let mut browser = Chromium::start("filters");
    let made = made();
    check(&mut browser, &page(&made, Nanos::secs(1), 0), operations(&made), 1280);
    show_all(&mut browser);
    let count = |select: &dyn Fn(&Body, Kind) -> bool| made.events.iter().filter(|e| select(&e.body, e.kind)).count();
    let n2 = Some(made.header.hosts[1].name);
    for (values, expected) in [
        (
            json!({"kind": "elected"}),
            count(&|body, _| matches!(body, Body::Elected { .. })),
        ),
        (
            json!({"kind": "write", "outcome": "fail"}),
            count(&|body, kind| matches!(body, Body::Write { .. }) && kind == Kind::Fail),
        ),
        (
            json!({"kind": "observe", "host": "n2"}),
            count(&|body, kind| matches!(body, Body::Observe { .. }) && kind == Kind::Invoke && body.host() == n2),
        ),
        (
            json!({"q": "ELECTED epoch=3"}),
            count(&|body, _| matches!(body, Body::Elected { epoch, .. } if epoch.0 == 3)),
        ),
        (json!({"q": "line=4"}), 1),
        (json!({"q": "</script>"}), 1),
        (json!({"outcome": "about the election"}), 1),
    ] {
        assert!(
            expected > 0 && filter(&mut browser, values.clone()) == expected,
            "{values}: {expected}"
        );
    }
    assert!(
        browser
            .eval("document.getElementById('visible').innerText")
            .as_str()
            .unwrap()
            .contains(EVIL)
    );
    assert!(
        browser
            .eval("document.querySelector('.log .marked').textContent")
            .as_str()
            .unwrap()
            .contains(EVIL)
    );
    assert_eq!(browser.eval("document.images.length"), 0);
}

#[test]
fn the_address_restores_window_filter_and_selection() {
    let mut browser = Chromium::start("address");
    let made = made();
    let html = page(&made, Nanos::secs(1), 0);
    check(&mut browser, &html, operations(&made), 1280);
    show_all(&mut browser);
    let all = filter(&mut browser, json!({"kind": "write"}));
    browser.eval("document.querySelector('[data-do=in]').click()");
    browser.frame();
    assert!(
        filter(&mut browser, json!({"kind": "write"})) < all,
        "the table follows the window"
    );
    browser.eval("document.getElementById('rows').focus()");
    for key in ["End", "ArrowUp"] {
        browser.call("Input.dispatchKeyEvent", json!({"type": "keyDown", "key": key}));
    }
    let before = shown(&mut browser);
    let event = before[2]
        .as_str()
        .unwrap()
        .split(['#', ' '])
        .skip_while(|word| *word != "event")
        .nth(2)
        .unwrap();
    let event: String = event.chars().take_while(char::is_ascii_digit).collect();
    let hash = browser.eval(&format!(
        "new Promise((done) => {{
           const look = () => location.hash.endsWith('e={event}') ? done(location.hash) : setTimeout(look, 20);
           look(); }})"
    ));
    assert!(hash.as_str().unwrap().starts_with("#t=11.75"), "{hash}");
    browser.follow("location.reload()");
    browser.ready();
    assert_eq!(shown(&mut browser), before);
    assert_eq!(
        browser.eval("document.querySelectorAll('.row[aria-selected=true]').length"),
        1
    );

    browser.eval("document.getElementById('theme').click()");
    assert_eq!(
        browser.eval("getComputedStyle(document.body).backgroundColor"),
        "rgb(15, 19, 24)"
    );
    assert_eq!(browser.errors, [""; 0]);
}

/// Returns all that an address must restore.
const VIEW: &str = "[...['window', 'count'].map((id) => document.getElementById(id).textContent),
    ...['host', 'kind', 'outcome', 'q'].map((id) => document.getElementById(id).value),
    document.getElementById('pinned').hidden || document.getElementById('pinned').textContent,
    new URLSearchParams(location.hash.slice(1)).get('s')]";

/// Waits until the page has saved its view. It does so 100 ms after the last change.
fn settle(browser: &mut Chromium) {
    browser.frame();
    browser.eval("new Promise((done) => setTimeout(done, 150))");
}

#[test]
fn a_link_restores_random_views() {
    let mut browser = Chromium::start("random-views");
    let made = made();
    check(&mut browser, &page(&made, Nanos::secs(1), 0), operations(&made), 1280);
    show_all(&mut browser);
    let targets = [
        "[data-do=in]",
        "[data-do=out]",
        "[data-do=left]",
        "[data-do=right]",
        "[data-do=next]",
        ".row:nth-child(3)",
        ".row:last-child",
        "nav a:last-of-type",
        "#first-anomaly > p a",
        "#a2 .on-timeline",
    ];
    for view in 0..12 {
        filter(&mut browser, json!({"kind": (["", "write", "observe"][view % 3])}));
        for step in 0..6 {
            let draw = splitbrain_core::seed::derive_seed(view as u64, &step.to_string());
            let target = targets[draw as usize % targets.len()];
            browser.eval(&format!("document.querySelector('{target}')?.click()"));
            browser.frame();
        }
        settle(&mut browser);
        let before = browser.eval(VIEW);
        let link = browser.eval("location.href");
        browser.follow("location = location.pathname + '?' + Math.random()");
        browser.follow(&format!("location = {link}"));
        browser.ready();
        settle(&mut browser);
        assert_eq!(browser.eval(VIEW), before, "{link}");
    }
    assert_eq!(browser.errors, [""; 0]);
}

#[test]
fn the_keyboard_walks_through_the_anomalies_and_the_links_keep_the_view() {
    let mut browser = Chromium::start("keyboard");
    let made = made();
    check(&mut browser, &page(&made, Nanos::secs(1), 0), operations(&made), 1280);
    let press = |browser: &mut Chromium, key: &str| {
        let text = if key == "Enter" { "\r" } else { "" };
        browser.call(
            "Input.dispatchKeyEvent",
            json!({"type": "keyDown", "key": key, "text": text}),
        );
        shown(browser)[0].clone()
    };
    let follow = |browser: &mut Chromium, link: &str| {
        browser.eval(&format!("document.querySelector('{link}').focus()"));
        let window = press(browser, "Enter");
        (window, browser.eval("document.activeElement.closest('[id]').id"))
    };
    assert_eq!(follow(&mut browser, "nav a").1, "lanes");
    press(&mut browser, "0");
    let mut forward: Vec<_> = (0..30).map(|_| press(&mut browser, "n")).collect();
    forward.dedup();
    let mut back: Vec<_> = (0..30).map(|_| press(&mut browser, "p")).collect();
    back.dedup();
    back.reverse();
    assert!(forward.len() > 1, "{forward:?}");
    assert_eq!(back, forward[..forward.len() - 1]);
    let first = forward[0].clone();
    assert_eq!(
        follow(&mut browser, "nav a:last-of-type"),
        (first.clone(), json!("plan"))
    );
    assert_eq!(follow(&mut browser, "#first-anomaly > p a"), (first, json!("a1")));
    assert_eq!(follow(&mut browser, "#a1 .on-timeline").1, "lanes");
}

#[test]
fn the_report_of_an_active_run_reloads_with_its_view() {
    let mut browser = Chromium::start("live");
    let made = made();
    let run = run_of(&made, 0);
    let mut attachments = Attachments::new(&run);
    attachments.is_live = true;
    browser.open(&render_html_report(&run, &attachments));
    browser.ready();
    browser.follow("document.querySelector('[data-do=in]').click()");
    browser.ready();
    let hash = browser.eval("location.hash");
    assert!(hash.as_str().unwrap().starts_with("#t="), "{hash}");
    assert_eq!(
        browser.eval("document.querySelector('h1 .word').textContent"),
        "Running"
    );
}

/// Prints the times. They depend on the machine, so the test has no limits for them.
#[test]
#[ignore = "nightly: slow; tier 2 has a shorter test of this feature"]
fn a_million_operations_and_200_mb_of_logs_fit() {
    let made = synthetic::run(Nanos::micros(224));
    let interval = Nanos::micros(47);
    let html = page(&made, interval, 170);
    let mut browser = Chromium::start("large");
    let data = check(&mut browser, &html, operations(&made), 1400);
    show_all(&mut browser);
    assert!(html.len() <= 20_000_000 && html.contains("Lines near anomalies and faults are preferred"));
    assert_eq!(filter(&mut browser, json!({"q": "</script>"})), 1);
    let times = browser.eval(
        "(async () => { const q = document.getElementById('q');
           const search = (text) => { q.value = text; q.dispatchEvent(new Event('input')); };
           let start = performance.now(); search('epoch=3'); const searching = performance.now() - start; search('');
           const press = (action) => document.querySelector(`[data-do=${action}]`).click(), frames = [];
           document.getElementById('timeline').scrollIntoView(); press('in');
           for (let i = 0; i < 60; i++) {
             press(i % 2 ? 'left' : 'right'); start = performance.now();
             await new Promise(requestAnimationFrame); frames.push(performance.now() - start);
           }
           return [searching, frames.sort((a, b) => a - b)[57]]; })()",
    );
    let bytes = html.len();
    let first = number(&data, "first", 0);
    println!(
        "{bytes} bytes, first picture {first} ms, loaded {} ms, search and p95 of frames {times} ms",
        data["load"]
    );
    let anomalies = made.verdicts.iter().flat_map(|verdict| &verdict.anomalies);
    let faults = made
        .events
        .iter()
        .filter(|event| matches!(event.body, Body::Fault(_) | Body::Heal(_)));
    let times = anomalies.flat_map(|anomaly| [anomaly.from, anomaly.to]);
    let times: Vec<_> = times.chain(faults.map(|event| event.time)).collect();
    let is_near = |n: &u64| {
        times
            .iter()
            .any(|time| time.0.abs_diff(n * interval.0) <= Nanos::secs(1).0)
    };
    let near: Vec<_> = (0..made.events.last().unwrap().time.0 / interval.0)
        .filter(is_near)
        .collect();
    let missing = browser.eval(&format!(
        "(async () => {{
           const packed = Uint8Array.from(atob(document.getElementById('texts').textContent), (c) => c.charCodeAt(0));
           const stream = new Blob([packed]).stream().pipeThrough(new DecompressionStream('deflate'));
           const found = (await new Response(stream).text()).matchAll(/line=([0-9]+)/g);
           const lines = new Set(Array.from(found, (line) => Number(line[1])));
           return {near:?}.filter((n) => !lines.has(n)).length; }})()"
    ));
    assert_eq!(missing, 0, "of {} lines near faults and anomalies", near.len());
}
