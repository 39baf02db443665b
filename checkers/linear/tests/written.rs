//! Tests of the writers. A written file must give the same events when it is read, and must have the form that other
//! tools expect.
mod common;

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use splitbrain_linear::formats::{
    EventKind, Format, OpEvent, OutputFormat, Process, Reader, Value, Writer, detect_format,
};

fn write(format: OutputFormat, events: &[OpEvent]) -> String {
    let mut writer = Writer::new(Vec::new(), format);
    for event in events {
        writer.write(event).unwrap();
    }
    String::from_utf8(writer.finish().unwrap()).unwrap()
}

fn random_events(rng: &mut ChaCha8Rng, max: u64) -> Vec<OpEvent> {
    (1..=rng.random_range(0..max))
        .map(|line| common::event(rng, line))
        .collect()
}

#[test]
fn written_files_read_back() {
    let mut rng = common::rng("written");
    for _ in 0..2_000 {
        let events = random_events(&mut rng, 12);
        for (output, format) in [
            (OutputFormat::Edn, Format::Edn),
            (OutputFormat::JsonLines, Format::JsonLines),
        ] {
            let text = write(output, &events);
            let mut reader = Reader::new(text.as_bytes(), format);
            let read: Result<Vec<_>, _> = reader.by_ref().collect();
            assert_eq!(read.unwrap_or_else(|e| panic!("{e}\n{text}")), events, "{text}");
            assert_eq!(reader.truncation_reason(), None);
            if !events.is_empty() {
                assert_eq!(detect_format(text.as_bytes()), Some(format), "{text}");
            }
        }
    }
}

fn event(process: Process, kind: EventKind, f: &str, value: Value, time: u64) -> OpEvent {
    let mut event = OpEvent::new(process, kind, f, value);
    event.time = Some(time);
    event
}

fn text(text: &str) -> Value {
    Value::Text(text.into())
}

#[test]
fn transactions_have_the_form_that_elle_expects() {
    let transaction = |read| {
        let append = vec![text("append"), text("x"), Value::Int(1)];
        let read = vec![text("r"), Value::Int(2), read];
        Value::List(vec![Value::List(append), Value::List(read)])
    };
    let mut fault = event(
        Process::Other("nemesis".into()),
        EventKind::Info,
        "start",
        text(":a"),
        12,
    );
    fault.error = Some("say \"no\"".into());
    fault.key = Some(Value::Int(7));
    let events = [
        event(Process::Client(0), EventKind::Invoke, "txn", transaction(Value::Nil), 5),
        event(
            Process::Client(0),
            EventKind::Ok,
            "txn",
            transaction(Value::List(vec![])),
            9,
        ),
        fault,
    ];
    let expected = r#"[{:index 0, :time 5, :process 0, :type :invoke, :f :txn, :value [[:append "x" 1] [:r 2 nil]]}
 {:index 1, :time 9, :process 0, :type :ok, :f :txn, :value [[:append "x" 1] [:r 2 []]]}
 {:index 2, :time 12, :process :nemesis, :type :info, :f :start, :key 7, :value ":a", :error "say \"no\""}]
"#;
    assert_eq!(write(OutputFormat::Edn, &events), expected);
    assert_eq!(write(OutputFormat::Edn, &[]), "[]\n");
}

/// Formats the trace events as `ph ts dur pid tid cat name`. The first trace event only names the process and is
/// omitted.
fn trace(events: &[OpEvent]) -> Vec<String> {
    let json: serde_json::Value = serde_json::from_str(&write(OutputFormat::ChromeTrace, events)).unwrap();
    let all = json["traceEvents"].as_array().unwrap();
    assert_eq!(all[0]["ph"], "M");
    let line = |e: &serde_json::Value| {
        let [ph, cat, name] = ["ph", "cat", "name"].map(|key| e[key].as_str().unwrap().to_string());
        format!("{ph} {} {} {} {} {cat} {name}", e["ts"], e["dur"], e["pid"], e["tid"])
    };
    all[1..].iter().map(line).collect()
}

#[test]
fn a_trace_has_one_bar_per_operation() {
    let a = Process::Client(1);
    let b = Process::Client(2);
    let c = Process::Client(3);
    let nemesis = Process::Other("nemesis".into());
    let cas = Value::List(vec![Value::Int(1), Value::Int(2)]);
    let events = [
        event(a.clone(), EventKind::Invoke, "write", Value::Int(3), 1_500),
        event(b.clone(), EventKind::Invoke, "read", Value::Nil, 2_000),
        event(nemesis, EventKind::Info, "start", text("cut"), 2_001),
        event(a.clone(), EventKind::Ok, "write", Value::Int(3), 4_000),
        event(b, EventKind::Info, "read", Value::Nil, 5_000),
        event(a, EventKind::Fail, "odd", Value::Nil, 6_000),
        event(c, EventKind::Invoke, "cas", cas, 7_000),
    ];
    assert_eq!(
        trace(&events),
        [
            "i 2.001 null 0 0 nemesis start \"cut\"",
            "X 1.5 2.5 1 1 ok write 3",
            "B 2.0 null 1 2 info read",
            "i 6.0 null 1 1 client odd",
            "B 7.0 null 1 3 open cas [1 2]",
        ]
    );
}

#[test]
fn a_trace_is_valid_json() {
    let mut rng = common::rng("trace");
    for _ in 0..500 {
        let events = random_events(&mut rng, 40);
        let of_clients = events.iter().filter(|e| matches!(e.process, Process::Client(_)));
        let (invocations, completions): (Vec<_>, Vec<_>) = of_clients.partition(|e| e.kind == EventKind::Invoke);
        let written = trace(&events).len();
        let others = events.len() - invocations.len() - completions.len();
        assert!(written >= others + invocations.len() && written <= events.len());
    }
}

#[test]
fn output_formats_have_names() {
    for (name, format) in [
        ("edn", OutputFormat::Edn),
        ("jsonl", OutputFormat::JsonLines),
        ("chrome-trace", OutputFormat::ChromeTrace),
    ] {
        assert_eq!(name.parse(), Ok(format));
    }
    let error = "toml".parse::<OutputFormat>().unwrap_err();
    assert!(error.contains("edn, jsonl, chrome-trace"), "{error}");
}

#[test]
fn the_json_reader_agrees_with_serde_json() {
    let mut rng = common::rng("json");
    let mut valid = 0;
    for _ in 0..20_000 {
        let mut line = write(OutputFormat::JsonLines, &[common::event(&mut rng, 1)]).into_bytes();
        for _ in 0..rng.random_range(1..=3) {
            common::damage(&mut rng, &mut line);
        }
        line.retain(|&byte| byte != b'\n' && byte != b'\r');
        // An array is a whole history, and not one event.
        if line.trim_ascii_start().starts_with(b"[") {
            continue;
        }
        let ours = Reader::new(&line[..], Format::JsonLines).next();
        let theirs = serde_json::from_slice::<serde_json::Value>(&line);
        let shown = String::from_utf8_lossy(&line);
        match (ours, theirs) {
            (None, _) => assert!(line.trim_ascii().is_empty() || line == b"\xef\xbb\xbf", "{shown}"),
            (Some(Ok(_)), Ok(_)) => valid += 1,
            // In contrast to serde_json, this crate accepts a byte order mark, and numbers that do not fit in a float.
            (Some(Ok(_)), Err(e)) => {
                let is_exception = e.to_string().contains("out of range") || line.starts_with(b"\xef\xbb\xbf");
                assert!(is_exception, "{e}: {shown}");
            }
            // serde_json rounds `0e9999999999` and `1e-9999999999` to zero. This crate does not round numbers.
            (Some(Err(e)), Ok(_)) if e.to_string().contains("a smaller exponent") => {}
            // Valid JSON may still be an invalid event.
            (Some(Err(e)), Ok(_)) => {
                let e = e.to_string();
                let is_json_error = (e.contains("expected") || e.contains("at byte") || e.contains("the file ends"))
                    && !e.contains("expected '{'")
                    && !e.contains("unknown type");
                assert!(!is_json_error, "{e}: {shown}");
            }
            (Some(Err(_)), Err(_)) => {}
        }
    }
    assert!(valid > 100, "the damage is too severe: only {valid} valid lines");
}
