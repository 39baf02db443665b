//! What a second, equal write would do.

use super::{Talk, etcd, http, mongodb, mysql, postgres, redis, zookeeper};
use bson::rawdoc;
use splitbrain_core::writes::WriteChange;
use splitbrain_core::writes::WriteChange::{Addition, Conditional, ConditionalAddition, Overwrite};

fn changes(talk: &Talk) -> Vec<Option<WriteChange>> {
    talk.requests().into_iter().map(|request| request.change).collect()
}

/// `texts` has one request in each line.
#[track_caller]
fn check(talk: fn(&str) -> Talk, change: impl Into<Option<WriteChange>> + Copy, texts: &str) {
    for text in texts.lines() {
        assert_eq!(changes(&talk(text.trim())), [change.into()], "{text}");
    }
}

#[test]
fn of_postgres() {
    let talk = |text: &str| postgres::query(text, "!42601, I");
    let additions = r#"INSERT INTO t VALUES ('DO NOTHING')
        insert into t select 7, token from lease where token <= 5 for update
        COPY t FROM STDIN
        UPDATE "t" SET "n" = ("t"."n" + 1), b = 2 WHERE "t"."id" = 7
        UPDATE t SET balance = balance - 5 WHERE id = 7 AND balance >= 5
        UPDATE t SET log = log || 'a'
        INSERT INTO t VALUES (1) ON CONFLICT (a) DO UPDATE SET n = t.n + EXCLUDED.n
        WITH f AS (UPDATE f SET a = 5 WHERE a <= 5 RETURNING 1) INSERT INTO t SELECT 7 FROM f"#;
    check(talk, Addition, additions);
    let once = "INSERT INTO t VALUES (1) ON CONFLICT DO NOTHING
        INSERT INTO t SELECT 7 WHERE NOT EXISTS (SELECT 1 FROM t WHERE a = 7)
        WITH w AS (INSERT INTO t VALUES (1) ON CONFLICT (a) DO NOTHING RETURNING a) SELECT a FROM w
        MERGE INTO t USING u ON a = b WHEN NOT MATCHED THEN INSERT VALUES (1)";
    check(talk, ConditionalAddition, once);
    let conditional = "DELETE FROM t WHERE id = 7
        UPDATE lock SET locked = TRUE, since = now() WHERE id = 1 AND locked = FALSE
        UPDATE lock SET locked = TRUE WHERE id = 1 AND NOT locked
        UPDATE t SET n = n + 1, version = version + 1 WHERE id = 7 AND version = 3
        UPDATE t SET state = 'run' WHERE id = (SELECT id FROM t WHERE state = 'new' FOR UPDATE SKIP LOCKED)
        INSERT INTO l VALUES (1) ON CONFLICT (a) DO UPDATE SET until = EXCLUDED.until WHERE l.until < now()";
    check(talk, Conditional, conditional);
    let overwrites = "UPDATE t SET state = 'done', at = now() - b WHERE id = 7
        UPDATE t SET n = (SELECT sum(n) * 2 FROM u), m = GREATEST(m, 5)
        UPDATE t SET flags = flags | (1 + 3), until = GREATEST(until, now() + '5s')
        INSERT INTO t VALUES (1) ON CONFLICT (a) DO UPDATE SET n = EXCLUDED.n + 1";
    check(talk, Overwrite, overwrites);
    check(talk, None, "SELECT f(1)\nCALL p()\nCREATE TABLE t (a int)\nEXPLAIN @");
}

#[test]
fn of_mysql() {
    let talk = |text: &str| mysql::start(0).sql(text);
    check(talk, Addition, "@\n@ ON DUPLICATE KEY UPDATE n = n + 1");
    let once = "INSERT IGNORE INTO t VALUES (1)
        @ ON DUPLICATE KEY UPDATE id = id
        @ ON DUPLICATE KEY UPDATE id = LAST_INSERT_ID(id)";
    check(talk, ConditionalAddition, once);
    let lease = "@ ON DUPLICATE KEY UPDATE owner = IF(until < NOW(), VALUES(owner), owner)";
    check(talk, Conditional, lease);
    let overwrites = "REPLACE INTO t VALUES (1)\n@ ON DUPLICATE KEY UPDATE `n` = VALUES(`n`) + 1";
    check(talk, Overwrite, overwrites);
}

#[test]
fn of_redis() {
    let talk = |text: &str| redis::talk(text, "");
    let additions = "RPUSH q a\nincr n\nXADD s * a b\nZADD z INCR 1 a\nEVAL redis.call('rpush',KEYS[1],1) 1 q";
    check(talk, Addition, additions);
    let conditional = "SET a b PX 5 NX\nSETNX a b\nDEL a\nBRPOP q 0\nSADD s a
        EVAL if(redis.call('get',KEYS[1]))then(redis.call('incr',KEYS[1]))end 1 a";
    check(talk, Conditional, conditional);
    check(
        talk,
        Overwrite,
        "SET a NX\nHSET h a b\nEVAL redis.call('set','a','if') 0",
    );
    check(talk, None, "GET a\nEVALSHA f 0\nJSON.SET a b c");
}

#[test]
fn of_http() {
    let talk = |text: &str| {
        let [start, header, body] = [0, 1, 2].map(|part| text.split('|').nth(part).unwrap_or_default());
        let length = body.len();
        let header = if header.is_empty() { "A: b" } else { header };
        Talk::default().client(format!(
            "{start} HTTP/1.1\r\n{header}\r\nContent-Length: {length}\r\n\r\n{body}"
        ))
    };
    check(talk, Addition, "POST /v3/mail/send");
    check(talk, Overwrite, "PUT /a?b=cas\nPATCH /a\nPOST /a|Idempotency-Key: 7");
    let conditional = r#"DELETE /a
        PUT /a|If-None-Match: *
        PUT /v1/kv/a?flags=1&acquire=7
        PUT /leases/a||{"metadata": {"resourceVersion": "7"}}"#;
    check(talk, Conditional, conditional);
    check(talk, ConditionalAddition, r#"POST /||{"ConditionExpression": "a"}"#);
    check(talk, None, "GET /a\nPOST /v3/lease/keepalive");
    assert_eq!(changes(&http::post("", b"a")), [Some(Addition)]);
}

#[test]
fn of_mongodb() {
    let update = |query, update| rawdoc! { "update": "t", "updates": [{ "q": query, "u": update }] };
    let id = || rawdoc! { "_id": 7 };
    let set = || rawdoc! { "$set": { "until": 1 } };
    for (command, change) in [
        (rawdoc! { "insert": "t", "documents": [{}] }, Addition),
        (rawdoc! { "delete": "t", "deletes": [{}] }, Conditional),
        (rawdoc! { "findAndModify": "t", "update": set() }, Conditional),
        (update(id(), set()), Overwrite),
        (update(id(), rawdoc! { "$inc": { "n": 1 } }), Addition),
        (update(rawdoc! { "n": 3 }, rawdoc! { "$inc": { "n": 1 } }), Conditional),
        (update(id(), rawdoc! { "$setOnInsert": {} }), ConditionalAddition),
        (update(id(), rawdoc! { "_id": 7, "a": 1 }), Overwrite),
        (update(rawdoc! { "$or": [{ "until": 0 }] }, set()), Conditional),
    ] {
        assert_eq!(changes(&mongodb::start().ask(command))[1], Some(change));
    }
}

#[test]
fn of_etcd_and_zookeeper() {
    assert_eq!(changes(&etcd::talks()[0]), [Some(Overwrite), Some(Conditional)]);
    let compares = br#"{"compare": [{"key": "L2E="}], "success": [{"requestPut": {"key": "L2E="}}]}"#;
    let head = format!("POST /v3/kv/txn HTTP/1.1\r\nContent-Length: {}\r\n\r\n", compares.len());
    assert_eq!(
        changes(&Talk::default().client(head).client(compares)),
        [Some(Conditional)]
    );
    assert_eq!(changes(&zookeeper::talks()[0]), [Some(Conditional); 3]);
    let set = |version| [&[0; 8][..], &i32::to_be_bytes(version)].concat();
    let create = |flags| [&[0; 12][..], &i32::to_be_bytes(flags)].concat();
    for (operation, fields, change) in [
        (5, set(-1), Overwrite),
        (5, set(3), Conditional),
        (1, create(2), Addition),
        (1, create(3), Conditional),
    ] {
        assert_eq!(changes(&zookeeper::call(operation, &fields, 0, &[])), [Some(change)]);
    }
}

#[test]
fn the_step_of_an_update_has_the_fields_that_it_sets_and_tests() {
    let sql = |text| postgres::query(text, "!42601, I");
    let mongo = |query| mongodb::start().ask(rawdoc! { "update": "t", "updates": [{ "q": query, "u": {} }] });
    for (talk, step) in [
        (sql("UPDATE t SET a = 1, b = 'c = 2'"), "UPDATE t (a b)"),
        (
            sql("UPDATE t SET a = 1 WHERE 1 = 1 AND t.a IS NULL AND b <= now()"),
            "UPDATE t (a if a b)",
        ),
        (mongo(rawdoc! { "_id": 7, "$or": [] }), "update t (if _id or)"),
    ] {
        assert_eq!(talk.requests().pop().unwrap().step().unwrap(), step);
    }
}
