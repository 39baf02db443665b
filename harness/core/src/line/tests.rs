//! Tests that the fast parser accepts the lines that serde writes. Without these tests, an error in the fast parser
//! could stay hidden, because serde parses all lines that the fast parser rejects.
use super::read_event;
use crate::event::{Body, Event};

#[path = "../../tests/common/dice.rs"]
#[allow(dead_code)]
mod dice;
use dice::Dice;

#[test]
fn the_fast_reader_accepts_our_key_order() {
    let mut dice = Dice::new(1);
    let mut read = Event::blank();
    for _ in 0..50_000 {
        let event = dice.event();
        let mut line = serde_json::to_vec(&event).unwrap();
        let fault = matches!(
            event.body,
            Body::Fault(_) | Body::Heal(_) | Body::Aim { .. } | Body::Exited { .. }
        );
        let expected = (!line.contains(&b'\\') && !fault).then_some(line.len());
        for ending in ["", "\n", "\n{\"index\":"] {
            line.extend_from_slice(ending.as_bytes());
            assert_eq!(
                read_event(&line, &mut read),
                expected,
                "{}",
                String::from_utf8_lossy(&line)
            );
            assert!(expected.is_none() || read == event, "{read:?}");
            line.truncate(line.len() - ending.len());
        }
    }
}

#[test]
fn work_is_read_without_serde_and_gives_the_same_event() {
    let start = r#"{"index":0,"time":5,"process":"c1","type":"info","f":""#;
    for rest in [
        r#"worked","value":{"host":"c1","line":"did ä"}}"#,
        r#"key-worked","value":{"host":"c1","key":"7","line":"did 7"}}"#,
    ] {
        let (line, mut event) = (format!("{start}{rest}"), Event::blank());
        assert_eq!(super::read_event(line.as_bytes(), &mut event), Some(line.len()));
        assert_eq!(event, serde_json::from_str::<Event>(&line).unwrap());
        assert_eq!(serde_json::to_string(&event).unwrap(), line);
    }
}
