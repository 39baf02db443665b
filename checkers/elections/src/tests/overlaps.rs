//! Tests of what leaders did while their reigns overlapped.
use super::*;

/// n1 is paused until 7 s, and certainly leads until 7.07 s. Its successor is elected at 1 s.
const FROZEN: &str = "10 n1 elected 1/1; 20..30 fault 1 pause n1; 1000 n2 elected 2/1; 6990..7000 heal 1 resume n1; \
                      7070..7071 n1 leads 1/1; 7080 n1 deposed 1; 7100..7101 n2 leads 2/1";

fn titles(text: &str) -> Vec<String> {
    let found = verdict(&header(), "exclusion", text).anomalies;
    found.into_iter().map(|anomaly| anomaly.title).collect()
}

#[test]
fn an_overlap_states_the_running_time_and_the_writes() {
    let start = "n1 (epoch 1) and n2 (epoch 2) both led for at least 70ms, not counting 6s of pause";
    for (writes, end) in [
        (
            "15 stored 1 t1 v1 base0 n1; 2000 stored 2 t2 v2 base1 n2",
            "no write of n1 was seen",
        ),
        (
            "7010 refused t1 h2 v1 n1; 7090 refused t1 h2 v2 n1",
            "n1 sent 2 writes, all rejected",
        ),
        ("7010 stored 1 t1 v1 base0 n1", "1 write of n1 took effect"),
        ("7010..7020 n1 inserts 1", "1 write of n1 took effect"),
    ] {
        assert_eq!(titles(&format!("{FROZEN}; {writes}")), [format!("{start}; {end}")]);
    }
    let running = FROZEN.replace("pause n1", "partition n1");
    assert!(titles(&running)[0].ends_with("for at least 6.07s; no write of n1 was seen"));
}

#[test]
fn leaders_at_work_rank_before_frozen_leaders() {
    let text = format!(
        "{FROZEN}; 8000 n3 elected 3/1; 9000..9001 n2 leads 2/1; 9010 n2 deposed 1; \
         10000 n1 elected 4/2; 10005 stored 1 t3 v1 base0 n3; 10010..10011 n3 leads 3/1; 11000..11001 n1 leads 4/2"
    );
    let found = verdict(&header(), "exclusion", &text).anomalies;
    let ranked = found.iter().map(|a| (a.overlap.unwrap().running, a.is_brief_overlap()));
    let expected = [(10, false), (1000, false), (70, true)].map(|(ms, is_brief)| (Nanos::millis(ms), is_brief));
    assert_eq!(ranked.collect::<Vec<_>>(), expected);
}
