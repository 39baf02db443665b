use super::{Talk, outcomes, zlib};
use flate2::write::{DeflateEncoder, GzEncoder};
use std::io::Write;

const DUPLICATE: &[u8] = br#"{"status": "duplicate"}"#;

pub fn post(headers: &str, body: &[u8]) -> Talk {
    let head = "POST /secret?a=secret HTTP/1.1\r\nHost: api.test\r\nAuthorization: secret\r\n";
    Talk::default()
        .client(format!("{head}{headers}Content-Length: {}\r\n\r\n", body.len()))
        .client(body)
}

fn answer(status: u16, body: &str) -> String {
    format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

fn chunked() -> Talk {
    let rest = "Transfer-Encoding: chunked\r\n\r\n3;x=y\r\njob\r\n2\r\n=7\r\n0\r\nSum: 1\r\n\r\n";
    Talk::default()
        .client(format!(
            "PUT http://me:secret@h/a HTTP/1.1\r\nHost: h\r\n{rest}HEAD / HTTP/1.1\r\nHost: h\r\n\r\n"
        ))
        .server(format!(
            "HTTP/1.1 200 OK\r\n{rest}HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n"
        ))
}

/// The answer has two chunks.
fn encoded(encoding: &str, body: &[u8]) -> Talk {
    let head = format!("HTTP/1.1 200 OK\r\nContent-Encoding: {encoding}\r\nTransfer-Encoding: chunked\r\n\r\n");
    let chunk = |talk: Talk, part: &[u8]| talk.server(format!("{:x}\r\n", part.len())).server(part).server("\r\n");
    [&body[..3], &body[3..], b""]
        .into_iter()
        .fold(post("", b"a").server(head), chunk)
}

pub fn talks() -> Vec<Talk> {
    let mut gzip = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    let mut raw = DeflateEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(DUPLICATE).and(raw.write_all(DUPLICATE)).unwrap();
    let sent = || post("", b"secret");
    let partial = || Talk::default().client("PUT / HTTP/1.1\r\nContent-Length: 2\r\n\r\n1");
    vec![
        Talk::default()
            .client("POST /v3/kv/txn HTTP/1.1\r\n\r\n")
            .server(answer(200, "{}"))
            .gives("Undecided"),
        sent().server(answer(201, "done")).server(answer(408, "")).gives("Ok"),
        sent().server(answer(412, "")).gives("Fail"),
        sent().server(answer(200, "false")).gives("Fail"),
        sent().server(answer(200, r#"{"ok": false}"#)).gives("Undecided"),
        sent().server(answer(200, r#"{"status": "DUPLICATE"}"#)).gives("Fail"),
        sent()
            .server(answer(200, r#"{"error": {"code": 7}}"#))
            .gives("Undecided"),
        sent().server(answer(200, "stale token")).gives("Fail"),
        sent()
            .server(answer(200, r#"{"ok": false, "error": "duplicate order"}"#))
            .gives("Fail"),
        sent()
            .server(answer(200, r#"{"inserted": 1, "duplicates": 1}"#))
            .gives("Undecided"),
        sent()
            .server(answer(200, r#"{"inserted": 2, "duplicates": 0}"#))
            .gives("Ok"),
        sent()
            .server(answer(200, r#"[{"status": "done"}, {"status": "skipped"}]"#))
            .gives("Undecided"),
        post("", br#"{"a": [{"b": 1}, 2], "idempotency_key": "secret"}"#)
            .server(answer(200, ""))
            .gives("Ok"),
        post("", DUPLICATE).server(answer(200, "duplicate")).gives("Undecided"),
        encoded("gzip", &gzip.finish().unwrap()).gives("Fail"),
        encoded("deflate", &zlib(DUPLICATE)).gives("Fail"),
        encoded("deflate", &raw.finish().unwrap()).gives("Fail"),
        encoded("zstd", &zstd::encode_all(DUPLICATE, 1).unwrap()).gives("Fail"),
        encoded("identity", DUPLICATE).gives("Fail"),
        encoded("deflate", &zlib(b"done")).gives("Ok"),
        encoded("br", b"unread").gives("Undecided"),
        sent().server("HTTP/1.0 200 OK\r\n\r\n").server(DUPLICATE).gives("Fail"),
        sent()
            .server("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\ndupl")
            .gives("Info"),
        sent()
            .server(answer(200, r#"{"errors": [], "error": null, "paid": false}"#))
            .gives("Ok"),
        sent().server(answer(504, "")).gives("Info"),
        sent().server(answer(303, "")).gives("Undecided"),
        sent()
            .server("HTTP/1.1 200 OK\r\nIdempotent-Replayed: true\r\n\r\n")
            .gives("Undecided"),
        sent().server("HTTP/1.0 200 OK\r\n\r\nuntil the end").gives("Ok"),
        sent().server(answer(101, "")).gives("Info UnknownProtocol"),
        Talk { joined: true, ..sent() }.server(answer(200, "")).gives("Ok"),
        partial()
            .server("HTTP/1.1 100 Continue\r\n\r\n")
            .client("2")
            .server(answer(204, ""))
            .gives("Ok"),
        partial().server(answer(413, "")).client("2").gives("Fail"),
        chunked()
            .client("DELETE / HTTP/1.1\r\n\r\n")
            .server(answer(404, ""))
            .gives("Ok Ok Fail"),
        post("Content-Encoding: deflate\r\n", &zlib(b"secret")).gives("Info"),
        post("Content-Encoding: br\r\n", b"x").gives("Compressed"),
    ]
}

#[test]
fn a_line_has_the_address_and_the_decoded_body() {
    assert_eq!(chunked().lines(), ["PUT h/a job=7", "HEAD h/"]);
    assert_eq!(chunked().roles(), "wr");
    let request = &post("Content-Encoding: deflate\r\n", &zlib(b"a\nb\x1b\xff")).requests()[0];
    assert_eq!(request.line, r"POST api.test/secret?a=secret a b\x1b\xff");
    assert_eq!(request.kind, "POST api.test");
}

#[test]
fn a_kind_shows_that_there_is_an_idempotency_key() {
    for (header, kind) in [
        ("Idempotency-Key: secret\r\n", "POST api.test (idempotency key)"),
        ("x-idempotency-key: secret\r\n", "POST api.test (idempotency key)"),
        ("PayPal-Request-Id: secret\r\n", "POST api.test (idempotency key)"),
        ("Idempotence-Key: secret\r\n", "POST api.test (idempotency key)"),
        ("X-Request-Id: secret\r\n", "POST api.test"),
        ("Idempotency-Key:\r\n", "POST api.test"),
    ] {
        let request = &post(header, b"a").requests()[0];
        assert_eq!(request.line, "POST api.test/secret?a=secret a");
        assert_eq!(request.kind, kind);
    }
}

#[test]
fn a_body_can_have_the_idempotency_key() {
    let key = |body: &str| post("", body.as_bytes()).requests()[0].idempotency_key;
    let seven = key(r#"{"a": [1, 2], "idempotency_key": "7"}"#);
    assert!(seven.is_some() && seven != key(r#"{"idempotencyKey": "8"}"#));
    assert_eq!(seven, key("a=1&MessageDeduplicationId=7"));
    assert_eq!([key(r#"{"idempotency_key": null}"#), key("idempotent=1")], [None; 2]);
}

fn post_to(address: &str, body: &str) -> Talk {
    let (host, path) = address.split_once('/').unwrap();
    let length = body.len();
    Talk::default().client(format!(
        "POST /{path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {length}\r\n\r\n{body}"
    ))
}

#[test]
fn a_key_has_many_spellings_and_places() {
    const UUID: &str = "0b9e1c2d-face-4b1a-beef-5d1e7a9c3f00";
    let key = |address: &str, body: &str| {
        post_to(&address.replace('@', UUID), &body.replace('@', UUID)).requests()[0].idempotency_key
    };
    let expected = post(&format!("Idempotency-Key: {UUID}\r\n"), b"").requests()[0].idempotency_key;
    for (address, body) in [
        ("h/", r#"{"clientToken": "@"}"#),
        ("h/", r#"{"a": "\"}", "clientRequestToken" : "@"}"#),
        ("h/", r#"{"payment": {"idempotency_key": "@"}}"#),
        ("h/", r#"{"Entries": [{"Id": "1", "MessageDeduplicationId": "@"}]}"#),
        ("h/", "SendMessageBatchRequestEntry.1.MessageDeduplicationId=@"),
        ("h/?requestId=@", ""),
        ("h/?idempotency%5Fkey=0b9e1c2d%2Dface-4b1a-beef-5d1e7a9c3f00", ""),
        ("run.googleapis.com/", r#"{"requestId": "@"}"#),
    ] {
        assert_eq!(key(address, body), expected, "{address} {body}");
    }
    for (address, body) in [
        ("h/?request_id=7", ""),
        ("h/", r#"{"requestId": "@", "client_token": "@"}"#),
        ("h/", r#"{"metadata": {"idempotency_key": "@"}}"#),
        ("h/", r#"[{"idempotency_key": "@"}, {}]"#),
    ] {
        assert_eq!(key(address, body), None, "{address} {body}");
    }
}

#[test]
fn each_entry_of_a_batch_has_its_own_key() {
    let keys = |address, first: u8, second: u8| {
        let entries = [first, second].map(|key| format!(r#"{{"MessageDeduplicationId": "{key}"}}"#));
        let request = &post_to(address, &format!(r#"{{"Entries": [{}]}}"#, entries.join(", "))).requests()[0];
        let of_rows = request.keyed_rows().map(|(_, key)| key.unwrap());
        (request.idempotency_key.unwrap(), of_rows.collect::<Vec<_>>())
    };
    let (whole, rows) = keys("h/", 1, 2);
    let (next_whole, next_rows) = keys("h/", 2, 3);
    assert!(whole != next_whole && rows[0] != rows[1] && rows[1] == next_rows[0]);
    let (whole, rows) = keys("h/?clientToken=7", 1, 2);
    assert_eq!(rows, [whole; 2]);
}

#[test]
fn a_word_that_can_describe_a_record_is_no_refusal() {
    for (path, body, status, result, expected) in [
        ("", "", 201, r#"{"status": "rejected"}"#, "Undecided"),
        ("", "", 200, r#"{"status": "rejected"}"#, "Undecided"),
        ("", "", 200, r#"{"accepted": false}"#, "Undecided"),
        ("", "", 201, r#"{"status": "duplicate"}"#, "Undecided"),
        ("mark-duplicate", "", 200, r#"{"status": "duplicate"}"#, "Undecided"),
        (
            "",
            r#"["DUPLICATE", 1]"#,
            200,
            r#"{"status": "duplicate"}"#,
            "Undecided",
        ),
        ("reject", "stale", 200, r#"{"duplicate": true}"#, "Fail"),
        ("", "", 201, r#"{"status": "approved"}"#, "Ok"),
    ] {
        let talk = post_to(&format!("h/{path}"), body).server(answer(status, result));
        assert_eq!(outcomes(&talk.events(9)), expected, "{path} {body} {status} {result}");
    }
}

#[test]
fn a_replayed_answer_changes_nothing() {
    let talk = post("", b"a").server("HTTP/1.1 201 Created\r\nIdempotent-Replayed: true\r\n\r\n");
    assert_eq!(talk.settled()[0].changed, crate::Outcome::Fail);
}

#[test]
fn a_long_answer_proves_a_request_but_not_each_of_its_rows() {
    let long = answer(200, &"x".repeat(70_000));
    assert_eq!(outcomes(&post("", b"1").server(&long).events(999)), "Ok");
    assert_eq!(outcomes(&post("", b"[1, 2]").server(&long).events(999)), "Partial");
}
