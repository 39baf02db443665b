//! The rows of a batch, and what a count proves about them.

use super::{Talk, http, mongodb, mysql, outcomes, postgres, redis};
use crate::Event;
use bson::rawdoc;

/// The rows of the last request.
fn rows(talk: &Talk) -> Vec<String> {
    let request = |event| match event {
        Event::Sent(request) | Event::Continued(request) => Some(request),
        _ => None,
    };
    let last = talk.events(usize::MAX).into_iter().filter_map(request).next_back();
    last.unwrap().rows().collect()
}

#[test]
fn a_row_of_sql_is_its_statement_without_the_other_rows() {
    // The part between « and » is the list, and | separates its items.
    for text in [
        "INSERT INTO t (a, b) VALUES «(1, '),(')|(2, f(3, 4))» ON CONFLICT DO NOTHING",
        "INSERT INTO t SELECT * FROM UNNEST((ARRAY[«1|2»])::bigint[], (ARRAY[«'a,]'|'it''s'»])::text[])",
        r#"INSERT INTO t SELECT unnest('{«1|2»}'::int[]), unnest('{«"a,\"}"|b»}'::text[])"#,
        "UPDATE t SET a = 1 FROM (VALUES «(1)|(2)») v (id) WHERE t.id = v.id AND b NOT IN (3, 4)",
        "DELETE FROM t WHERE id IN («1|2») AND a IN (SELECT a, b FROM u)",
        "DELETE FROM t WHERE id = ANY(ARRAY[«1|2»])",
    ] {
        let parts = || text.split(['«', '»']);
        let row = |index| {
            parts()
                .map(|part| part.split('|').nth(index).unwrap_or(part))
                .collect::<String>()
        };
        let whole = parts().collect::<String>().replace('|', ",");
        assert_eq!(rows(&postgres::query(&whole, "W, I")), [row(0), row(1)]);
    }
    assert!(rows(&postgres::query("SELECT 1 WHERE a IN (1, 2)", "SELECT 1, I")).is_empty());
    let upsert = |rows| format!("INSERT INTO t VALUES {rows} ON DUPLICATE KEY UPDATE a = VALUES(a), b = 1");
    let talk = mysql::start(0).sql(&upsert(r"('\'),('), (2)"));
    assert_eq!(rows(&talk), [upsert(r"('\'),(')"), upsert("(2)")]);
}

#[test]
fn a_count_proves_only_rows_that_cannot_have_been_left_out() {
    // Each line has the outcomes for the counts 1 and 2. `~` ignores duplicates.
    let cases = "Ok Ok: INSERT INTO t SELECT * FROM generate_series(1, 2)
        Ok Ok: INSERT INTO t SELECT 7, token FROM lease WHERE token <= 5
        Ok Ok: INSERT INTO t SELECT 7::int, now() FROM lease WHERE token <= 5 ~
        Ok Ok: INSERT INTO t SELECT a, b FROM u WHERE id = 7 ~
        Ok Partial: INSERT INTO t SELECT * FROM UNNEST((ARRAY[1])::int[]) ~
        Partial Ok: INSERT INTO t SELECT * FROM UNNEST((ARRAY[1,2])::int[]) ~
        Partial Ok: INSERT INTO t SELECT a FROM unnest('{1,2}'::int[]) a WHERE NOT EXISTS (SELECT FROM t WHERE b = a)
        Partial Ok: INSERT INTO t VALUES (1), (2) ~
        Partial Partial: INSERT INTO t SELECT * FROM unnest(f(1)) ~
        Partial Partial: INSERT INTO t SELECT * FROM generate_series(1, 2) ~
        Partial Partial: INSERT INTO t SELECT * FROM jsonb_to_recordset('[]') AS r (a int) ~
        Partial Partial: INSERT INTO t SELECT 1 UNION ALL SELECT 2 ~
        Partial Partial: INSERT INTO t SELECT a FROM u WHERE a >= 7 ~
        Partial Ok: UPDATE t SET done = true WHERE id IN (1, 2) AND NOT done
        Partial Partial: UPDATE t SET done = true WHERE parent IN (1, 2) AND NOT done
        Partial Partial: DELETE FROM t WHERE a BETWEEN 1 AND 2
        Partial Partial: WITH n AS (@ ~ RETURNING a) UPDATE u SET b = b + (SELECT count(*) FROM n)
        Partial Partial: WITH n AS (@ ~ RETURNING a) INSERT INTO u SELECT count(*) FROM n
        Partial Partial: WITH n AS (@, (2) ~ RETURNING a) INSERT INTO u SELECT a FROM n, v
        Ok Ok: WITH n AS (@) UPDATE u SET b = 1
        Ok Ok: WITH n AS (@ ~ RETURNING a) UPDATE u SET b = 1 WHERE EXISTS (SELECT FROM n)
        Ok Ok: WITH f AS (UPDATE f SET a = 5 WHERE a <= 5 RETURNING 1) INSERT INTO t SELECT 7 FROM f";
    for (expected, text) in cases.lines().map(|case| case.trim().split_once(": ").unwrap()) {
        let text = text.replace('~', "ON CONFLICT DO NOTHING");
        let found = [1, 2].map(|count| outcomes(&postgres::query(&text, &format!("COUNT {count}, I")).events(9)));
        assert_eq!(found.join(" "), expected, "{text}");
    }
}

#[test]
fn a_clause_that_is_not_counted_is_missing_from_one_row() {
    let text = "WITH n AS (DELETE FROM t) UPDATE u SET b = 1";
    let talk = postgres::query(text, "UPDATE 1, I");
    assert_eq!(rows(&talk), [text, "WITH n AS () UPDATE u SET b = 1"]);
}

#[test]
fn the_rows_of_a_copy_follow_its_statement() {
    let talk = postgres::copy("COPY t FROM STDIN", &["1\ta\n2", "\tb\n\\.\n"]);
    assert_eq!(rows(&talk), ["COPY t FROM STDIN 1 a", "COPY t FROM STDIN 2 b"]);
    let csv = "COPY t FROM STDIN CSV HEADER";
    let talk = postgres::copy(csv, &["a,b\r\n1,\"x\n3\"\r\n2,y\r\n"]);
    assert_eq!(rows(&talk), [format!("{csv} 1,\"x 3\""), format!("{csv} 2,y")]);
    let events = postgres::copy("COPY t FROM STDIN BINARY", &["PGCOPY\n"]).events(9);
    assert!(matches!(&events[1], Event::Continued(request) if request.is_cut));
}

#[test]
fn the_options_of_a_copy_tell_its_rows_apart() {
    for (options, data, count) in [
        ("(FORMAT csv, HEADER off)", "a\nb\nc\n", 3),
        ("(header 'FALSE')", "a\nb\nc\n", 3),
        ("(HEADER 0)", "a\nb\nc\n", 3),
        ("(HEADER match)", "a\nb\nc\n", 2),
        ("(HEADER, FORMAT csv)", "a\nb\nc\n", 2),
        ("(FORMAT csv, FORCE_NULL (header), NULL 'header')", "a\nb\nc\n", 3),
        ("(NULL 'csv')", "\"a\nb\\\nc\n", 2),
        ("CSV QUOTE AS ''''", "\"a\n'b\nc'\n", 2),
        (r"(FORMAT 'csv', ESCAPE '\')", "\"a\\\"\nb\"\nc\n", 2),
    ] {
        let talk = postgres::copy(&format!("COPY t FROM STDIN {options}"), &[data]);
        assert_eq!(rows(&talk).len(), count, "{options}");
    }
}

#[test]
fn other_protocols_have_rows_too() {
    let redis = |command| rows(&redis::talk(command, ""));
    assert_eq!(redis("RPUSH q a b"), ["RPUSH q a", "RPUSH q b"]);
    assert_eq!(redis("ZADD z NX 1 a 2 b"), ["ZADD z NX 1 a", "ZADD z NX 2 b"]);
    assert_eq!(redis("MSET a 1 b 2"), ["MSET a 1", "MSET b 2"]);
    assert!(redis("SET a b PX 5").is_empty());

    let delete = rawdoc! { "delete": "t", "deletes": [{ "q": { "_id": { "$in": [1, 2] } }, "limit": 0 }] };
    let talk = mongodb::start().ask(delete);
    let row = |id| format!(r#"delete t {{"q": {{"_id": {{"$in": [{id}]}}}}, "limit": 0}}"#);
    assert_eq!(rows(&talk), [row(1), row(2)]);
    assert_eq!(outcomes(&talk.clone().changed(1).events(9)), "Ok Partial");
    assert_eq!(outcomes(&talk.changed(2).events(9)), "Ok Ok");

    let bodies = |body: &str| {
        let rows = rows(&http::post("", body.as_bytes()));
        rows.iter()
            .map(|row| row.split_once("secret ").unwrap().1.to_string())
            .collect::<Vec<_>>()
    };
    assert_eq!(bodies(r#"[{"a": "],"}, 2]"#), [r#"[{"a": "],"}]"#, "[2]"]);
    assert_eq!(
        bodies(r#"{"a": {"b": [1, 2]}}"#),
        [r#"{"a": {"b": [1]}}"#, r#"{"a": {"b": [2]}}"#]
    );
    assert_eq!(bodies("{\"a\": 1}\n{\"a\": 2}"), [r#"{"a": 1}"#, r#"{"a": 2}"#]);
    assert!(bodies(r#"{"args": [7, 100]}"#).is_empty());
}
