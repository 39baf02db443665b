//! Tests of the readers with files of other tools and with malformed files.
mod common;

use common::Pieces;
use splitbrain_linear::formats::{Format, OpEvent, Process, Reader, detect_format};

/// Returns all events of a file, and the reason if the file is truncated.
fn read(format: Format, file: &[u8]) -> Result<(Vec<OpEvent>, Option<&'static str>), String> {
    let mut reader = Reader::new(file, format);
    let events: Result<Vec<_>, _> = reader.by_ref().collect();
    let events = events.map_err(|e| e.to_string())?;
    // The reader must return the same events if the input arrives in small pieces.
    for size in [1, 2, 7] {
        let input = Pieces { rest: file, size };
        let again: Vec<_> = Reader::new(input, format).map(Result::unwrap).collect();
        assert_eq!(again, events);
    }
    Ok((events, reader.truncation_reason()))
}

/// Checks that a file contains the events `expected`. Each event is written as `line process type f value key=KEY
/// error=ERROR`.
fn check(format: Format, text: &str, expected: &[&str]) {
    let (events, truncation) = read(format, text.as_bytes()).unwrap_or_else(|e| panic!("{text}: {e}"));
    assert_eq!(truncation, None, "{text}");
    assert_eq!(events.iter().map(line).collect::<Vec<_>>(), expected, "{text}");
}

fn line(event: &OpEvent) -> String {
    let process = match &event.process {
        Process::Client(n) => n.to_string(),
        Process::Other(name) => format!(":{name}"),
    };
    let mut line = format!(
        "{} {process} {} {} {}",
        event.line,
        event.kind.name(),
        event.f,
        event.value
    );
    if let Some(key) = &event.key {
        line += &format!(" key={key}");
    }
    if let Some(error) = &event.error {
        line += &format!(" error={error}");
    }
    line
}

fn check_error(format: Format, text: &str, expected: &str) {
    let error = read(format, text.as_bytes()).expect_err(text);
    assert!(
        error.contains(expected),
        "{text}: expected '{expected}', found '{error}'"
    );
}

#[test]
fn an_edn_file_is_a_vector_or_a_list_or_a_sequence_of_maps() {
    let a = "{:process 0, :type :invoke, :f :read, :value nil}";
    let b = "{:type :ok :process 0 :f :read :value 4}";
    let expected = ["1 0 invoke read nil", "2 0 ok read 4"];
    for text in [
        format!("[{a}\n {b}]"),
        format!("({a}\n{b}\n)\n; the end\n"),
        format!("{a}\n{b}\n"),
        format!("\u{feff}[{a},,,\r\n{b}] #_ nothing"),
        format!("[#jepsen.history.Op{a}\n ^{{:line 3}} {b}]"),
        format!("#jepsen.history/history [{a}\n{b}]"),
        format!("^{{:sorted true}} #my.History({a} ; one\r{b})"),
        format!("#:op{a}\r#:op {b}\r"),
        format!("[{a} ; one }} here\n #_{b} #_ #_ 1 2 {b}]"),
    ] {
        check(Format::Edn, &text, &expected);
    }
    check(Format::Edn, "", &[]);
    check(Format::Edn, " [ ] ", &[]);
}

#[test]
fn edn_values() {
    for (spelling, expected) in [
        ("nil", "nil"),
        ("true", "true"),
        ("false", "false"),
        ("-7", "-7"),
        ("+7", "7"),
        ("7N", "7"),
        ("9223372036854775807", "9223372036854775807"),
        ("9223372036854775808", "9223372036854775808N"),
        ("1.5e-3M", "0.0015M"),
        ("0x1f", "31"),
        ("010", "8"),
        ("\\u00e9", "\\é"),
        (r#""a\"b\\c\n\u00e9\t\101""#, r#""a\"b\\c\né\tA""#),
        (r#""\ud83e\udd80""#, "\"🦀\""),
        ("\"two\nlines\"", r#""two\nlines""#),
        ("[1 [2 (3)] #{5 4}]", "[1 [2 [3]] #{4 5}]"),
        ("[1 #_ 2 3 ; four\n]", "[1 3]"),
    ] {
        let text = format!("{{:process 0 :type :ok :f :x :value {spelling}}}");
        check(Format::Edn, &text, &[&format!("1 0 ok x {expected}")]);
    }
}

#[test]
fn edn_values_are_written_back_unchanged() {
    let values = r#"[1.0 1/2 2.5M :a/b-c sym.bol$1 - \a \newline \( #"a\"b" ##Inf #{} {:a 1, [2] nil} #inst "2026"]"#;
    check(
        Format::Edn,
        &format!("{{:process 0 :type :ok :f :x :value {values}}}"),
        &[&format!("1 0 ok x {values}")],
    );
}

/// Asserts that two values are equal if and only if they are in the same group. `|` separates the values of a group.
fn check_equality(format: Format, event: &str, groups: &[&str]) {
    let parse = |text| {
        read(format, event.replace("VALUE", text).as_bytes())
            .unwrap()
            .0
            .remove(0)
            .value
    };
    let values: Vec<_> = groups
        .iter()
        .flat_map(|group| group.split('|').map(move |text| (group, parse(text))))
        .collect();
    for (group, a) in &values {
        for (other, b) in &values {
            assert_eq!(a == b, group == other, "{a} and {b}");
        }
    }
}

#[test]
fn values_are_equal_as_in_their_format() {
    let edn = [
        "16|0x10|020|2r10000|16N|32/2|+16",
        "16.0|1.6e1|16.",
        "16M|16.00M",
        "\"16\"",
        "-1/2|-2/4",
        "-0.5",
        "0.0|-0.0",
        ":a",
        "a",
        "\"a\"",
        "\\a",
        "[1 2]|(1 2)|#my.Tuple[1 2]|#my/tuple (1 2)|#my.Tuple{:value 2 :key 1}|#my.MapEntry{:key 1 :val 2}",
        "#my.Row{:key 1 :value 2}",
        "#:a{:b 1 :c/d 2 :_/e 3 f 4 \"g\" 5}|{:a/b 1 :c/d 2 :e 3 a/f 4 \"g\" 5}",
        "#:a{:b 1}|{:a/b 1}",
        "{:b 1}",
        "nil|NIL",
        "#'my/var",
        "#{1 2}|#{2 1}",
        "[[1 2]]",
        "{1 2}",
        "{:a #{1 2} :b 1}|{:b 1 :a #{2 1}}",
    ];
    check_equality(Format::Edn, "{:process 0 :type :ok :f :x :value VALUE}", &edn);
    let json = [
        "1|1.0|10e-1",
        "0.5|5e-1|0.50",
        "\"0.5\"",
        "1e30|10E+29",
        "9007199254740993.0",
        "9007199254740992",
        r#"{"a":1,"b":2}|{"b":2.0,"a":1}"#,
    ];
    check_equality(
        Format::JsonLines,
        r#"{"process":0,"type":"ok","f":"x","value":VALUE}"#,
        &json,
    );
}

#[test]
fn edn_fields() {
    check(
        Format::Edn,
        r#"{:index 3 :process 1 :type :info :f :append :key "7" :value "x" :error [:late "n1"] :time 12 :x #{1}}
{"process" :nemesis, "type" "info", "f" nil, "error" nil, 7 8}"#,
        &[
            r#"1 1 info append "x" key="7" error=[:late "n1"]"#,
            "2 :nemesis info  nil",
        ],
    );
    let text = "[{:process 0 :type :ok :f :x :time 12} {:process 0 :type :ok :f :x :time -3}]";
    let (events, _) = read(Format::Edn, text.as_bytes()).unwrap();
    assert_eq!((events[0].time, events[1].time), (Some(12), None));
}

#[test]
fn edn_processes_may_have_tags_and_keys_may_have_namespaces() {
    check(
        Format::Edn,
        r#"{:process #uuid "5e" :type :ok :f :x :value 1 :db/value 2 :db/type :y}
{:op/process 3 :op/type :ok :op/f :x :op/value 4}
#:op{:process 5 :type :ok :f :x :_/value 6}"#,
        &[r#"1 :#uuid "5e" ok x 1"#, "2 3 ok x 4", "3 5 ok x 6"],
    );
}

#[test]
fn json_events_may_be_in_an_array_and_span_lines() {
    let a = r#"{"process":0,"type":"invoke","f":"write","value":"}\"{"}"#;
    let b = "{\n\t\"Process\": 0, \"Type\": \"OK\",\n\t\"F\": \"write\", \"Value\": {\"a\": {}}\n}";
    let events = |lines: [u32; 2]| {
        [
            format!(r#"{} 0 invoke write "}}\"{{""#, lines[0]),
            format!(r#"{} 0 ok write {{"a" {{}}}}"#, lines[1]),
        ]
    };
    for (text, lines) in [
        (format!("[{a},{b}]"), [1, 1]),
        (format!("\u{feff}[\n  {a}\n  ,\n  {b}\n]\n"), [2, 4]),
        (format!("{a} \n\n{b}"), [1, 3]),
    ] {
        for line_end in ["\n", "\r\n", "\r"] {
            let expected = events(lines);
            check(
                Format::JsonLines,
                &text.replace('\n', line_end),
                &[&expected[0], &expected[1]],
            );
        }
    }
    check(Format::JsonLines, "[ ]", &[]);
    let (events, truncation) = read(Format::JsonLines, format!("[{a},").as_bytes()).unwrap();
    assert_eq!((events.len(), truncation), (1, Some("the closing bracket is missing")));
}

#[test]
fn the_jepsen_log_may_have_any_line_ends_blanks_and_letter_case() {
    for line in [
        "INFO x - 0|:invoke|:cas|[0 4]",
        "INFO x - 0 |:invoke   | :cas | [0 4] ",
        "INFO|x - 0 :invoke :cas [0 4]|",
        "|0|:invoke :cas [0 4]",
        "0 :INVOKE :cas [0 4]",
    ] {
        for end in ["\n", "\r\n", "\r"] {
            let text = tabs(&format!("{line}{end}{end}{line}{end}"));
            check(
                Format::JepsenLog,
                &text,
                &["1 0 invoke cas [0 4]", "3 0 invoke cas [0 4]"],
            );
        }
    }
}

#[test]
fn unexpected_text_is_named() {
    for (format, text) in [
        (Format::Edn, "{:process 0 :type :ok :f :x :value ~nil}"),
        (Format::JepsenLog, "INFO x - 0~:ok~:read~nil\n"),
        (Format::JsonLines, r#"{"process":~0}"#),
    ] {
        check_error(format, &text.replace('~', "\u{a0}"), "no-break space");
    }
    check_error(Format::JsonLines, r#"{"value":NULL}"#, "at byte 10, found 'NULL}'");
}

#[test]
fn malformed_edn() {
    let op = "{:process 0 :type :ok :f :x}";
    let value = |value: &str| format!("{{:process 0 :type :ok :f :x :value {value}}}");
    for (text, expected) in [
        (format!("[{op}\n{op}\n}}"), "line 3: expected an event ('{'), found '}'"),
        (format!("[{op}\n)"), "line 2: expected an event ('{'), found ')'"),
        (format!("[{op}]\n[{op}]"), "line 2: expected the end of the file"),
        (format!("{op}\n7"), "line 2: expected an event ('{'), found '7'"),
        (
            "{:process 0\n :type :ok :f}".into(),
            "line 2: expected a value after the key",
        ),
        ("{:process 0 :type :okay :f :x}".into(), "unknown type 'okay'"),
        ("{:type :ok :f :x}".into(), "line 1: missing field 'process'"),
        ("{:process 0 :f :x}".into(), "missing field 'type'"),
        ("{:process 0 :type :ok}".into(), "missing field 'f'"),
        (
            "{:process [] :type :ok :f :x}".into(),
            "'process' must be a number or a name",
        ),
        (
            "{:process 0 :process 1 :type :ok :f :x}".into(),
            "duplicate field 'process'",
        ),
        (value("3abc"), "invalid number '3abc'"),
        (value(r#""\ud800""#), "surrogate pair"),
        (value(r#""\q""#), "expected an escape sequence, found 'q"),
        (value("@x"), "expected data instead of code"),
        (value("#<X>"), "expected a tag"),
        (
            format!("{op}\n\n{{:process 0 :type"),
            "line 3: the file ends within the event",
        ),
        (
            format!("[{op}\n{{:process 0 :value [1 2"),
            "line 2: the file ends within",
        ),
        (format!("{{:value {}", "[".repeat(200_000)), "nested deeper than 100"),
        (format!("{{:value {}", "#_".repeat(200_000)), "nested deeper than 100"),
        (format!("{{:value {}", "^".repeat(200_000)), "nested deeper than 100"),
        ("#_".repeat(200_000), "nested deeper than 100"),
    ] {
        check_error(Format::Edn, &text, expected);
    }
    let bad = b"{:process 0 :type :ok :f :x :value \"\xff\"}";
    assert!(read(Format::Edn, bad).unwrap_err().contains("UTF-8"));
}

#[test]
fn edn_may_be_truncated_only_between_events() {
    let text = "[{:process 0 :type :ok :f :x}\n {:process 0 :type :ok :f :x} ; and\n";
    let (events, truncation) = read(Format::Edn, text.as_bytes()).unwrap();
    assert_eq!((events.len(), truncation), (2, Some("the closing bracket is missing")));
    let start = text.find('\n').unwrap() + 3;
    let end = text.rfind('}').unwrap();
    for cut in start..=end {
        check_error(Format::Edn, &text[..cut], "line 2: the file ends within");
    }
}

/// Replaces `|` by tabs.
fn tabs(text: &str) -> String {
    text.replace('|', "\t")
}

#[test]
fn operations_in_the_jepsen_log() {
    check(
        Format::JepsenLog,
        &tabs(
            "INFO  jepsen.core - Worker 3 starting\n\
INFO  jepsen.util - 0|:invoke|:read|nil\n\
2026-01-31 12:00:00,123{GMT}|INFO|[jepsen worker 1] jepsen.util: 1|:invoke|:cas|[0 4]\r\n\
WARN  jepsen.core - Process 1 crashed: it said :ok to 3 :fail\n\
java.lang.Exception: :ok\n\
|at jepsen.core$run.invoke (core.clj:17)\n\
INFO  jepsen.util - 0|:ok|:read|3\n\
INFO  jepsen.util - 1|:info|:cas|:timed-out\n\
INFO  jepsen.util - 2|:info|:write|4|:timed-out\n\
INFO  jepsen.util - 2|:fail|:cas|[1 2]|indeterminate: no answer from n1\n\
INFO  jepsen.util - :nemesis|:info|:start|\"Cut off {n1 #{n2}}\"\n\
INFO  jepsen.util - :nemesis|:info|:stop|fully connected (again\n\
INFO  jepsen.util - 5|:ok|:deq|nil\n",
        ),
        &[
            "2 0 invoke read nil",
            "3 1 invoke cas [0 4]",
            "7 0 ok read 3",
            "8 1 info cas nil error=timed-out",
            "9 2 info write 4 error=timed-out",
            "10 2 fail cas [1 2] error=indeterminate: no answer from n1",
            "11 :nemesis info start \"Cut off {n1 #{n2}}\"",
            "12 :nemesis info stop \"fully connected (again\"",
            "13 5 ok deq nil",
        ],
    );
    check(
        Format::JepsenLog,
        "INFO  jepsen.util - 0  :invoke  :cas    [0 4]\nINFO jepsen.util - 0 :fail :read :timed-out\n",
        &["1 0 invoke cas [0 4]", "2 0 fail read nil error=timed-out"],
    );
}

#[test]
fn malformed_operations_in_the_jepsen_log() {
    for (line, expected) in [
        ("INFO  jepsen.util - 0|:invok|:read|nil", "line 2: unknown type 'invok'"),
        ("INFO  jepsen.util - 0|:invoke", "expected the operation's :f"),
        ("INFO  jepsen.util - 0|:invoke|read|nil", "expected the operation's :f"),
        ("INFO  jepsen.util - 0|:invoke|:cas|[0 4", "the value is incomplete"),
        (
            "INFO  jepsen.util - 0|:invoke|:cas|[0 4)",
            "expected a value, found ')'",
        ),
        ("INFO  jepsen.util - 0|:ok|:read|3 4", "expected the end of the line"),
    ] {
        check_error(Format::JepsenLog, &tabs(&format!("\n{line}\n")), expected);
    }
    let without_newline = tabs("INFO  jepsen.util - 0|:ok|:read|1");
    let (_, truncation) = read(Format::JepsenLog, without_newline.as_bytes()).unwrap();
    assert!(truncation.is_some());
}

#[test]
fn json_lines_with_keys_in_any_order() {
    check(
        Format::JsonLines,
        r#"
{"process":0,"type":"invoke","f":"cas","value":[1,null,true,"\u00e9\ud83e\udd80\/"],"key":7,"time":12}
{ "value": {"a":[1.50,-0.0e+1,18446744073709551616]}, "f":"x", "o":[{}], "type":"info","process":"x","error":{"why": 1}}

{"process":-1,"type":"ok","f":"read","error":"","key":null}"#,
        &[
            "2 0 invoke cas [1 nil true \"é🦀/\"] key=7",
            r#"3 :x info x {"a" [1.5 0 18446744073709551616]} error={"why": 1}"#,
            "5 -1 ok read nil error=",
        ],
    );
}

#[test]
fn malformed_json_lines() {
    for (text, expected) in [
        ("{\"process\":0", "line 1: the file ends within the event"),
        ("{}\n", "line 1: missing field 'process'"),
        ("\n7\n", "line 2: expected '{' at byte 1"),
        ("[[]]", "line 1: expected '{' at byte 2"),
        ("[]\r[]", "line 2: expected the end of the file"),
        (
            r#"[{"process":0,"type":"ok","f":"x"} {}]"#,
            "expected ',' or ']' at byte 36",
        ),
        ("[\n{\n\"f\":\n ?}]", "line 2: expected value at byte 2 of line 4"),
        (
            "{\"process\":0\n{}\n",
            "line 1: expected `,` or `}` at byte 1 of line 2",
        ),
        (
            r#"{"ClientId":0,"Input":{"Type":"range"},"Call":3,"Output":{},"Return":8}"#,
            "etcd robustness",
        ),
        ("{\n \"Request\": {},\n \"Responses\": []\n}", "etcd robustness"),
        (r#"{"process":01,"type":"ok","f":"x"}"#, "invalid number at byte 13"),
        (r#"{"process":1.,"type":"ok","f":"x"}"#, "invalid number at byte 14"),
        (
            r#"{"process":0,"type":"ok","f":"x"} x"#,
            "expected the end of the line at byte 35",
        ),
        (r#"{"process":0,"type":"ok","f":"x","f":"y"}"#, "duplicate field 'f'"),
        ("{\"process\":0,\"type\":\"ok\",\"f\":\"x\ty\"}", "control character"),
        (r#"{"process":0,"type":"ok","f":"\ud83e"}"#, "surrogate"),
        (r#"{"process":0,"type":"ok","f":nul}"#, "expected ident at byte 33"),
    ] {
        check_error(Format::JsonLines, text, expected);
    }
    for (open, close) in [("[", "]"), ("{\"x\":", "}")] {
        let text = format!("{{\"x\":{}", open.repeat(200_000));
        check_error(Format::JsonLines, &text, "the file ends within the event");
        let text = format!("{text}0{}}}", close.repeat(200_000));
        check_error(Format::JsonLines, &text, "nested deeper than 100");
    }
}

/// One event of each format. `~` is a character of its value.
const ONE_EVENT: [(Format, &str); 3] = [
    (Format::Edn, "{:process 0 :type :ok :f :x :value \"~\"}\n"),
    (Format::JepsenLog, "INFO x - 0\t:ok\t:x\t\"~\"\n"),
    (
        Format::JsonLines,
        "{\"process\":0,\"type\":\"ok\",\"f\":\"x\",\"value\":\"~\"}\n",
    ),
];

#[test]
fn a_byte_order_mark_selects_the_encoding() {
    for (format, event) in ONE_EVENT {
        let text = format!("\u{feff}{}", event.replace('~', "é🦀"));
        let little_endian = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big_endian = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for file in [text.into_bytes(), little_endian, big_endian] {
            assert_eq!(detect_format(&file), Some(format));
            let (events, _) = read(format, &file).unwrap();
            assert_eq!(events.iter().map(line).collect::<Vec<_>>(), ["1 0 ok x \"é🦀\""]);
        }
    }
}

#[test]
fn bytes_that_are_not_utf8_are_refused_with_and_without_a_byte_order_mark() {
    for (format, event) in ONE_EVENT {
        for mark in ["", "\u{feff}"] {
            let text = format!("{mark}\n{event}");
            let file: Vec<u8> = text
                .bytes()
                .map(|byte| if byte == b'~' { 0xe9 } else { byte })
                .collect();
            let error = read(format, &file).unwrap_err();
            assert!(error.starts_with("line 2: ") && error.contains("not UTF-8"), "{error}");
        }
    }
}

/// Endless input that contains no newline. The test fails if a reader reads more than the maximum length of a line.
struct Endless(usize);

impl std::io::Read for Endless {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        self.0 += buffer.len();
        assert!(self.0 < 17 << 20, "the reader does not limit the length of a line");
        buffer.fill(b'x');
        Ok(buffer.len())
    }
}

#[test]
fn the_length_of_a_line_is_limited() {
    for format in Format::ALL {
        let start: &[u8] = match format {
            Format::Edn => b"{:process ",
            Format::JsonLines => b"{\"process\":\"",
            Format::JepsenLog => b"",
            other => panic!("the test lacks the format {other}"),
        };
        let endless = std::io::BufReader::new(Endless(0));
        let mut reader = Reader::new(std::io::Read::chain(start, endless), format);
        let error = reader.next().unwrap().unwrap_err().to_string();
        assert!(error.contains("longer than 16777216 bytes"), "{error}");
    }
}

#[test]
fn formats_are_detected_from_the_first_bytes() {
    for (start, expected) in [
        (r#"{"process":0,"#, Some(Format::JsonLines)),
        (" {\n\"f\":", Some(Format::JsonLines)),
        ("[\n  {\n    \"type\": \"ok\"", Some(Format::JsonLines)),
        (r#"[{"type" :ok"#, Some(Format::Edn)),
        ("#:op{:process 0", Some(Format::Edn)),
        ("{:process 0", Some(Format::Edn)),
        (r#"{"process" 0"#, Some(Format::Edn)),
        (r#"{"type" :ok"#, Some(Format::Edn)),
        ("[{:process 0", Some(Format::Edn)),
        ("(\n;x\n{:process", Some(Format::Edn)),
        ("; a comment", Some(Format::Edn)),
        ("#jepsen.history.Op{:process", Some(Format::Edn)),
        ("[]", Some(Format::Edn)),
        ("INFO  jepsen.util - 0\t:invoke", Some(Format::JepsenLog)),
        (
            "2026-01-31 12:00:00,123{GMT}\tINFO\t[main] jepsen.cli",
            Some(Format::JepsenLog),
        ),
        ("[jepsen worker 0] INFO", Some(Format::JepsenLog)),
        ("", None),
        ("\u{0}\u{1}\u{2}", None),
        ("process,type,f", None),
    ] {
        assert_eq!(detect_format(start.as_bytes()), expected, "{start}");
    }
    for format in Format::ALL {
        assert_eq!(format.name().parse(), Ok(format));
    }
    let error = "toml".parse::<Format>().unwrap_err();
    assert!(error.contains("edn, jepsen-log, jsonl"), "{error}");
}
