use super::{Talk, zlib};
use bson::spec::BinarySubtype;
use bson::{Binary, DateTime, RawDocumentBuf, rawdoc};

fn message(answered: u32, code: u32, parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    [
        [16 + body.len() as u32, 7, answered, code]
            .map(u32::to_le_bytes)
            .concat(),
        body,
    ]
    .concat()
}

impl Talk {
    pub fn ask(self, command: RawDocumentBuf) -> Self {
        self.client(message(0, 2013, &[&[0; 5], command.as_bytes()]))
    }

    pub fn reply(self, reply: RawDocumentBuf) -> Self {
        self.server(message(7, 2013, &[&[0; 5], reply.as_bytes()]))
    }

    pub fn step(self, verb: &str, number: i64) -> Self {
        let id = Binary {
            subtype: BinarySubtype::Uuid,
            bytes: vec![1; 16],
        };
        let command =
            bson::doc! { verb: "t", "documents": [{}], "lsid": { "id": id }, "txnNumber": number, "autocommit": false };
        self.ask(RawDocumentBuf::try_from(&command).unwrap())
    }

    pub fn changed(self, count: i32) -> Self {
        self.reply(rawdoc! { "ok": 1.0, "n": count })
    }
}

pub fn start() -> Talk {
    let hello = message(
        0,
        2004,
        &[b"\0\0\0\0admin.$cmd\0", &[0; 8], rawdoc! { "hello": 1 }.as_bytes()],
    );
    Talk::default()
        .client(hello)
        .server(message(7, 1, &[&[0; 20], rawdoc! { "ok": 1 }.as_bytes()]))
}

/// Three documents in a sequence, with a checksum.
fn insert(ordered: bool, flags: u8) -> Talk {
    let items = rawdoc! { "a": "secret", "b": [5_i64, DateTime::from_millis(0)] }
        .as_bytes()
        .repeat(3);
    let size = (14 + items.len() as u32).to_le_bytes();
    let body = rawdoc! { "insert": "t", "ordered": ordered };
    start().client(message(
        0,
        2013,
        &[
            &[flags | 1, 0, 0, 0, 1],
            &size,
            b"documents\0",
            &items,
            &[0],
            body.as_bytes(),
            &[9; 4],
        ],
    ))
}

pub fn bulk() -> Talk {
    start()
        .ask(rawdoc! { "bulkWrite": 1, "ops": [{ "insert": 0, "document": { "a": 1 } }], "nsInfo": [{ "ns": "d.t" }] })
}

pub fn talks() -> Vec<Talk> {
    let duplicate = |count: i32| rawdoc! { "ok": 1, "n": count, "writeErrors": [{ "index": 1, "code": 11000 }] };
    let update = || start().ask(rawdoc! { "update": "t", "updates": [{ "q": { "a": "secret" } }] });
    let updates = |modified: i32| {
        start()
            .ask(rawdoc! { "update": "t", "updates": [{}, {}, {}] })
            .reply(rawdoc! { "ok": 1, "nModified": modified, "upserted": [{ "index": 1 }] })
    };
    let modify = |update: RawDocumentBuf, count: i32| {
        start()
            .ask(rawdoc! { "findAndModify": "t", "update": update })
            .reply(rawdoc! { "ok": 1, "lastErrorObject": { "n": count } })
    };
    let open = || start().step("insert", 1).changed(1);
    let plain = [&[0; 5], rawdoc! { "delete": "t", "deletes": [{}] }.as_bytes()].concat();
    let compressed = |id: u8, bytes: &[u8]| start().client(message(0, 2012, &[b"\xdd\x07\0\0\0\0\0\0", &[id], bytes]));
    vec![
        insert(true, 0).changed(3).gives("Ok Ok Ok Ok"),
        insert(true, 2).gives("Ok Info Info Info"),
        insert(true, 0).reply(duplicate(1)).gives("Ok Ok Fail Fail"),
        insert(false, 0).reply(duplicate(2)).gives("Ok Ok Fail Ok"),
        update()
            .reply(rawdoc! { "ok": 1, "n": 1, "nModified": 0 })
            .gives("Ok Fail"),
        update()
            .reply(rawdoc! { "ok": 1, "nModified": 0, "upserted": [{}] })
            .gives("Ok Ok"),
        update()
            .reply(rawdoc! { "ok": 1, "nModified": 1, "writeConcernError": {} })
            .gives("Ok Info"),
        update()
            .reply(rawdoc! { "ok": 1, "nModified": 1, "retriedStmtIds": [0] })
            .gives("Ok Info"),
        update().reply(rawdoc! { "ok": 0, "code": 11602 }).gives("Ok Info"),
        updates(0).gives("Ok Fail Ok Fail"),
        updates(1).gives("Ok Undecided Ok Undecided"),
        updates(2).gives("Ok Ok Ok Ok"),
        modify(rawdoc! { "$set": {} }, 1).gives("Ok Ok"),
        modify(rawdoc! { "$set": {} }, 0).gives("Ok Fail"),
        modify(rawdoc! { "$setOnInsert": {} }, 1).gives("Ok Fail"),
        bulk()
            .reply(rawdoc! { "ok": 1, "nInserted": 1, "nModified": 0, "nUpserted": 0, "nDeleted": 0 })
            .gives("Ok Ok"),
        open().step("commitTransaction", 1).changed(0).gives("Ok Ok Ok"),
        open().step("commitTransaction", 2).changed(0).gives("Ok Info Ok"),
        open()
            .step("commitTransaction", 1)
            .reply(rawdoc! { "ok": 0, "code": 251 })
            .gives("Ok Fail Fail"),
        open().step("abortTransaction", 1).changed(0).gives("Ok Fail Ok"),
        start()
            .ask(rawdoc! { "createUser": "secret", "pwd": "secret" })
            .gives("Ok Info"),
        compressed(1, &snap::raw::Encoder::new().compress_vec(&plain).unwrap())
            .changed(1)
            .gives("Ok Ok"),
        compressed(2, &zlib(&plain)).changed(0).gives("Ok Fail"),
        compressed(3, &zstd::encode_all(&plain[..], 1).unwrap())
            .changed(1)
            .gives("Ok Ok"),
        compressed(4, &plain).gives("Ok Compressed"),
    ]
}

#[test]
fn each_document_has_a_line() {
    assert_eq!(
        insert(true, 0).lines()[1..],
        [r#"insert t {"a": "secret", "b": [5, "1970-01-01T00:00:00Z"]}"#; 3]
    );
    assert_eq!(bulk().lines(), ["hello", r#"insert t {"a": 1}"#]);
    assert_eq!(
        bulk()
            .changed(1)
            .step("insert", 1)
            .changed(1)
            .step("commitTransaction", 1)
            .roles(),
        "rwtc"
    );
}
