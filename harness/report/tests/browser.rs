//! Tests of the HTML report in Chromium: drawing, layout, input, printing and the content security policy.
//!
//! The tests require Debian's package chromium. If the environment variable `REPORT_SHOTS` contains a folder, the
//! tests save screenshots in this folder.

#[path = "browser/chromium.rs"]
mod chromium;
#[path = "browser/explorer.rs"]
mod explorer;
#[path = "synthetic/mod.rs"]
mod synthetic;

use chromium::Chromium;
use serde_json::{Value, json};
use splitbrain_core::{Body, Nanos};
use splitbrain_report::{Attachments, Run, render_html_report};
use std::time::Instant;
use synthetic::Synthetic;

fn run_of(made: &Synthetic, torn: usize) -> Run<'_> {
    Run {
        partial_line_bytes: torn,
        ..made.to_run()
    }
}

fn page(made: &Synthetic, torn: usize) -> String {
    let run = run_of(made, torn);
    render_html_report(&run, &Attachments::new(&run))
}

fn made() -> Synthetic {
    synthetic::run(Nanos::millis(60))
}

fn operations(made: &Synthetic) -> u64 {
    made.events
        .iter()
        .filter(|e| e.body.is_operation() && e.kind == splitbrain_core::Kind::Invoke)
        .count() as u64
}

/// Returns the number at the index `which` in the list `data[key]`.
fn number(data: &Value, key: &str, which: usize) -> f64 {
    data[key]
        .as_str()
        .unwrap()
        .split(' ')
        .nth(which)
        .unwrap()
        .parse()
        .unwrap()
}

/// Opens a page in a browser window with the given width. Asserts that the page has no errors, fits the window and
/// draws the timeline.
fn check(browser: &mut Chromium, html: &str, ops: u64, width: u32) -> Value {
    browser.window(width, 900, width < 600);
    browser.open(html);
    let data = browser.ready();
    assert_eq!(data["errors"], "[]");
    assert_eq!(browser.errors, Vec::<String>::new());
    assert_eq!(number(&data, "ops", 0), ops as f64);
    assert!(
        number(&data, "overflow", 0) <= 0.0,
        "{width}: {} px wider than the window",
        data["overflow"]
    );
    assert!(
        number(&data, "painted", 0) > 10_000.0,
        "the timeline is blank: {}",
        data["painted"]
    );
    assert!(
        number(&data, "painted", 1) > 1_000.0,
        "the overview is blank: {}",
        data["painted"]
    );
    data
}

#[test]
fn draws_and_fits_at_every_width() {
    let mut browser = Chromium::start("widths");
    let made = made();
    let html = page(&made, 0);
    for width in [1280, 800, 390, 320] {
        check(&mut browser, &html, operations(&made), width);
        browser.shot(&format!("light-{width}"));
    }
    let dark = json!({"features": [{"name": "prefers-color-scheme", "value": "dark"}]});
    browser.call("Emulation.setEmulatedMedia", dark);
    for width in [1280, 390] {
        check(&mut browser, &html, operations(&made), width);
        let ground = browser.eval("getComputedStyle(document.body).backgroundColor");
        assert_eq!(ground, "rgb(15, 19, 24)");
        browser.shot(&format!("dark-{width}"));
    }
}

#[test]
fn keys_mouse_and_links_change_the_timeline() {
    let mut browser = Chromium::start("moves");
    let made = made();
    check(&mut browser, &page(&made, 0), operations(&made), 1280);
    let window = |b: &mut Chromium| {
        b.frame();
        b.eval("document.getElementById('window').textContent")
            .as_str()
            .unwrap()
            .to_string()
    };
    // The first finding starts with the partition at 5 s, and ends with a step-down at 6.9 s.
    assert_eq!(window(&mut browser), "4.85 s – 7.06 s");
    browser.eval("document.querySelector('[data-do=all]').click()");
    assert_eq!(window(&mut browser), "whole run");
    browser.eval("document.getElementById('lanes').focus()");
    let press = |b: &mut Chromium, key: &str| {
        for kind in ["keyDown", "keyUp"] {
            b.call("Input.dispatchKeyEvent", json!({"type": kind, "key": key}));
        }
        window(b)
    };
    assert_eq!(press(&mut browser, "+"), "11.8 s – 35.3 s");
    assert_eq!(press(&mut browser, "ArrowRight"), "18.8 s – 42.3 s");
    assert_eq!(press(&mut browser, "0"), "whole run");
    browser.eval("document.querySelector('[data-do=next]').click()");
    assert_ne!(window(&mut browser), "whole run");
    browser.eval("document.querySelector('#a2 .on-timeline').click()");
    // The second violation lasts from 13.3 s to 15.5 s. After a click on the link to this violation, the timeline shows
    // this interval with a margin.
    assert_eq!(window(&mut browser), "13.12 s – 15.69 s");
    browser.eval("document.querySelector('[data-do=all]').click()");
    browser.eval("document.getElementById('lanes').scrollIntoView({behavior: 'instant'})");
    browser.frame();
    // The first row shows host n1, which led in epoch 3 from 13.3 s to 18 s. The whole run takes 47 s.
    let at = browser.eval(
        "(() => { const r = document.getElementById('lanes').getBoundingClientRect();
           return [r.left + 88 + (r.width - 88) * 15 / 47, r.top + 34 + 18 + 2 * 18 + 8 + 18]; })()",
    );
    browser.call(
        "Input.dispatchMouseEvent",
        json!({"type": "mouseMoved", "x": at[0], "y": at[1]}),
    );
    // Chromium handles the mouse event asynchronously, so the script waits up to 600 frames for the tooltip.
    let tip = browser.eval(
        "new Promise((done) => {
           const look = (frames) => {
             const text = document.getElementById('tip').innerText;
             text || !frames ? done(text) : requestAnimationFrame(() => look(frames - 1));
           };
           look(600);
         })",
    );
    assert!(tip.as_str().unwrap().starts_with("n1 led in epoch 3"), "{tip}");
    browser.eval("document.getElementById('lanes').focus()");
    let wheel = json!({"type": "mouseWheel", "x": at[0], "y": at[1], "deltaX": 0, "deltaY": -100});
    browser.call("Input.dispatchMouseEvent", wheel);
    assert_ne!(
        window(&mut browser),
        "whole run",
        "the wheel zooms a timeline that has the focus"
    );
    assert_eq!(browser.errors, Vec::<String>::new());
}

#[test]
fn two_fingers_zoom_on_a_phone() {
    let mut browser = Chromium::start("fingers");
    let made = made();
    check(&mut browser, &page(&made, 0), operations(&made), 390);
    browser.eval("document.getElementById('lanes').scrollIntoView({behavior: 'instant', block: 'center'})");
    browser.eval("document.querySelector('[data-do=all]').click()");
    browser.frame();
    let r = browser.eval(
        "(() => { const r = document.getElementById('lanes').getBoundingClientRect();
           return [r.left + r.width / 2, r.top + r.height / 2]; })()",
    );
    let x = r[0].as_f64().unwrap();
    let y = r[1].as_f64().unwrap();
    let touch = |b: &mut Chromium, kind: &str, d: f64| {
        let points = if kind == "touchEnd" {
            json!([])
        } else {
            json!([{"x": x - d, "y": y, "id": 1}, {"x": x + d, "y": y, "id": 2}])
        };
        b.call("Input.dispatchTouchEvent", json!({"type": kind, "touchPoints": points}));
    };
    touch(&mut browser, "touchStart", 20.0);
    touch(&mut browser, "touchMove", 40.0);
    touch(&mut browser, "touchMove", 80.0);
    touch(&mut browser, "touchEnd", 0.0);
    browser.frame();
    assert_ne!(
        browser.eval("document.getElementById('window').textContent"),
        "whole run"
    );
    browser.shot("zoomed-390");
}

#[test]
fn evidence_fits_a_phone() {
    let mut browser = Chromium::start("proof");
    let made = made();
    // This script finds evidence that is partly outside of the browser window. The script also counts scrollable tables
    // that have no shadow at the edge.
    let edges = "(() => {
        const proof = '.account-beside .mark, .account-beside .outside, .account li, .evidence td, #promises td';
        for (const folded of document.querySelectorAll('details')) folded.open = true;
        const shown = [...document.querySelectorAll(proof)]
            .map((e) => e.getBoundingClientRect()).filter((r) => r.width > 0);
        const scrolls = [...document.querySelectorAll('div.scroll')].filter((e) => e.scrollWidth > e.clientWidth);
        const drawings = [...document.querySelectorAll('#first-anomaly svg.scene')];
        return {n: shown.length,
                right: Math.max(...shown.map((r) => r.right)), left: Math.min(...shown.map((r) => r.left)),
                bare: scrolls.filter((e) => !getComputedStyle(e).backgroundImage.includes('gradient')).length,
                proofs: scrolls.filter((e) => e.closest('.account-beside, .anomaly, #promises, #faults')).length,
                drawings: drawings.filter((e) => e.getBoundingClientRect().width > 0).length};
    })()";
    for width in [1280, 390, 320] {
        check(&mut browser, &page(&made, 0), operations(&made), width);
        let found = browser.eval(edges);
        assert!(found["n"].as_u64().unwrap() > 20, "{width}: {found}");
        assert!(
            found["left"].as_f64().unwrap() >= 0.0 && found["right"].as_f64().unwrap() <= f64::from(width),
            "{width}: {found}"
        );
        assert_eq!(
            (&found["bare"], &found["proofs"], &found["drawings"]),
            (&json!(0), &json!(0), &json!(1)),
            "{width}"
        );
    }
}

#[test]
fn page_is_readable_without_scripts() {
    let mut browser = Chromium::start("noscript");
    browser.window(390, 900, true);
    browser.call("Emulation.setScriptExecutionDisabled", json!({"value": true}));
    browser.open(&page(&made(), 17));
    let text = browser.call("DOM.getDocument", json!({"depth": 0}));
    let html = browser.call("DOM.getOuterHTML", json!({"nodeId": text["root"]["nodeId"]}));
    let html = html["outerHTML"].as_str().unwrap();
    // If scripts are disabled, the browser shows the static timeline in the element <noscript>.
    let still = html
        .find("The interactive timeline needs JavaScript")
        .expect("the note");
    let note = &html[still..still + html[still..].find("</noscript>").expect("its end")];
    assert!(note.contains("<svg class=\"scene\"") && note.contains("epoch 9"));
    assert!(html.contains("This history is incomplete"));
    browser.shot("noscript-390");
}

#[test]
fn hostile_text_is_not_executed() {
    const EVIL: &str =
        "</script><script>document.title='pwned'</script><img src=x onerror=\"document.title='pwned'\">\u{202e}";
    let mut made = made();
    for event in &mut made.events {
        match &mut event.body {
            Body::Deposed { why, .. } | Body::Aim { why, .. } => *why = EVIL.into(),
            Body::Fault(step) | Body::Heal(step) => step.description = EVIL.into(),
            _ => {}
        }
    }
    for a in made.verdicts.iter_mut().flat_map(|v| &mut v.anomalies) {
        a.title = EVIL.into();
        a.explanation[0] = EVIL.into();
    }
    let mut browser = Chromium::start("hostile");
    for width in [1280, 390] {
        check(&mut browser, &page(&made, 0), operations(&made), width);
        assert_eq!(browser.eval("document.querySelectorAll('img').length"), 0);
        assert!(browser.eval("document.title").as_str().unwrap().contains("splitbrain"));
    }
    // The content security policy must block an inserted script and report it.
    browser.eval(
        "(() => { const s = document.createElement('script'); s.textContent = 'document.title = \"pwned\"';
           document.body.append(s); })()",
    );
    browser.frame();
    assert_ne!(browser.eval("document.title"), "pwned");
    assert!(
        browser
            .eval("document.body.dataset.errors")
            .as_str()
            .unwrap()
            .contains("policy: script-src")
    );
}

#[test]
fn print_has_a_white_background_and_no_controls() {
    let mut browser = Chromium::start("print");
    let made = made();
    let dark = json!([{"name": "prefers-color-scheme", "value": "dark"}]);
    browser.call(
        "Emulation.setEmulatedMedia",
        json!({"media": "print", "features": dark}),
    );
    check(&mut browser, &page(&made, 0), operations(&made), 1000);
    let look = "(() => { const css = (q) => getComputedStyle(document.querySelector(q));
        return [css('body').backgroundColor, css('.controls').display]; })()";
    assert_eq!(browser.eval(look), json!(["rgb(255, 255, 255)", "none"]));
    browser.eval("dispatchEvent(new Event('beforeprint'))");
    let overflow = "document.getElementById('plan').open && document.documentElement.scrollWidth - innerWidth";
    assert_eq!(browser.eval(overflow), 0);
    browser.shot("print");
}

/// The time limits are high, so that the test passes on slow machines.
#[test]
fn million_operations_load_fast() {
    let made = synthetic::run(Nanos::micros(224));
    let ops = operations(&made);
    assert!(ops >= 1_000_000, "{ops}");
    let began = Instant::now();
    let html = page(&made, 0);
    let built = began.elapsed();
    let mut browser = Chromium::start("million");
    let data = check(&mut browser, &html, ops, 1280);
    let megabytes = html.len() as f64 / 1e6;
    println!(
        "{ops} operations: built in {built:.2?} ({megabytes:.1} MB), decoded in {} ms, drawn in {} ms",
        data["load"], data["draw"]
    );
    assert!(built.as_secs() < 120, "{built:?}");
    assert!(megabytes < 14.0, "{megabytes}");
    assert!(number(&data, "load", 0) < 30_000.0 && number(&data, "draw", 0) < 3_000.0);
}

#[test]
fn the_page_of_any_history_is_small() {
    let mut made = made();
    let once = made.events.clone();
    let end = made.events.last().unwrap().time;
    for round in 1..3000 {
        for mut event in once
            .iter()
            .filter(|event| matches!(event.body, Body::Fault(_) | Body::Heal(_)))
            .cloned()
        {
            if let Body::Fault(step) | Body::Heal(step) = &mut event.body {
                step.fault += 100 * round;
            }
            event.index = made.events.len() as u64;
            event.time += end * u64::from(round);
            made.events.push(event);
        }
    }
    let html = page(&made, 0);
    assert!(html.len() < 4_000_000 && html.contains("only a sample"));
    check(&mut Chromium::start("long"), &html, operations(&made), 1280);

    made.header.promises[0].source = "&".repeat(5_000_000);
    let html = page(&made, 0);
    assert!(html.len() < 100_000 && html.contains("too large for this page"));
}
