use super::{Talk, zlib};

const INSERT: &str = r#"INSERT INTO `t` VALUES ("secret\";")"#;
pub const OPEN: u8 = 1;
pub const IDLE: u8 = 2;
const MORE: u8 = 8;

fn packet(sequence: u8, body: &[u8]) -> Vec<u8> {
    [&[body.len() as u8, 0, 0, sequence], body].concat()
}

pub fn start(capabilities: u32) -> Talk {
    start_with(capabilities, b"")
}

/// `login` follows the capabilities of the client.
pub fn start_with(capabilities: u32, login: &[u8]) -> Talk {
    let talk = Talk::default().server(packet(0, &[&b"\x0a8.0\0"[..], &[0xff; 20]].concat()));
    let talk = talk.client(packet(1, &[&(capabilities | 0x200).to_le_bytes(), login].concat()));
    talk.packets(&[b"\xfeplugin\0"])
        .client(packet(3, b"\x03secret"))
        .ok(0, IDLE)
}

fn asks_for_tls() -> Talk {
    let mut talk = start(1 << 11);
    talk.steps.truncate(2);
    talk
}

impl Talk {
    pub fn command(self, body: &[u8]) -> Self {
        self.client(packet(0, body))
    }

    /// In `text`, `@` is an INSERT.
    pub fn sql(self, text: &str) -> Self {
        self.command(format!("\x03{}", text.replace('@', INSERT)).as_bytes())
    }

    fn packets(self, bodies: &[&[u8]]) -> Self {
        bodies.iter().fold(self, |talk, body| talk.server(packet(1, body)))
    }

    pub fn ok_with(self, rows: u8, status: u8, message: &str) -> Self {
        let head = [0, rows, 0, status, 0, 0, 0, message.len() as u8];
        self.packets(&[&[&head, message.as_bytes()].concat()])
    }

    pub fn ok(self, rows: u8, status: u8) -> Self {
        self.packets(&[&[0, rows, 0, status, 0, 0, 0]])
    }

    pub fn error(self, code: u16) -> Self {
        self.packets(&[&[0xff, code as u8, (code >> 8) as u8]])
    }

    pub fn row(self, row: &[u8], status: u8) -> Self {
        let eof = [0xfe, 0, 0, status, 0];
        self.packets(&[&[1], b"\x03def", &eof, row, &eof])
    }
}

fn prepared() -> Talk {
    start(1 << 24)
        .command(b"\x16INSERT INTO t VALUES (?, '?', ?)")
        .command(b"\x17\xff\xff\xff\xff\0\x01\0\0\0\0\x01\x01\0\xfd\0\xfe\x01a")
        .packets(&[b"\0\x07\0\0\0\0\0\x02\0\0\0\0", b"\x03def", b"\x03def"])
        .ok(1, IDLE)
        .command(b"\x18\x07\0\0\0\x01\0long")
        .command(b"\x17\x07\0\0\0\0\x01\0\0\0\x01\0")
        .error(1048)
        .command(b"\xfa\x07\0\0\0\x80\0\x01\x80\x0a\0\0\xfe\0\x04\xea\x07\x01\x02\x02\x01")
        .ok(2, IDLE)
}

pub fn talks() -> Vec<Talk> {
    let open = || start(0).sql("@").ok(1, OPEN);
    let upsert = |capabilities| start(capabilities).sql("@ ON DUPLICATE KEY UPDATE a = VALUES(a)");
    let query = packet(0, b"\x03DELETE FROM t");
    let compressed = [
        &[zlib(&query).len() as u8, 0, 0, 0, query.len() as u8, 0, 0],
        &zlib(&query)[..],
    ]
    .concat();
    vec![
        start(0)
            .sql("@; @; @; @ # ;x")
            .ok(1, MORE)
            .ok(0, MORE)
            .error(1062)
            .gives("Ok Fail Fail Fail"),
        start(0).sql("@").error(1053).gives("Info"),
        start(0).sql("@").error(0xffff).ok(1, IDLE).gives("Ok"),
        start(0)
            .sql("CALL p(); @")
            .row(b"\x011", MORE)
            .ok(1, MORE)
            .ok(0, IDLE)
            .gives("Ok Fail"),
        start(0)
            .sql("SELECT f(); SELECT f()")
            .row(b"\x010", MORE)
            .row(b"\x017", IDLE)
            .gives("Fail Ok"),
        start(0)
            .sql("/*! SET a = 1 */; @")
            .ok(0, MORE)
            .ok(1, IDLE)
            .gives("Info Info"),
        start(0)
            .sql("LOAD DATA LOCAL")
            .packets(&[b"\xfbf"])
            .sql("@")
            .command(b"")
            .ok(1, IDLE)
            .gives("Ok"),
        start(2)
            .sql("UPDATE t")
            .packets(&[b"\0\x01\0\x02\0\0\0Rows matched: 1  Changed: 0  W"])
            .gives("Fail"),
        start(0)
            .sql("SELECT f(); SELECT f()")
            .row(b"\x02-1", MORE)
            .row(b"\0", IDLE)
            .gives("Undecided Undecided"),
        upsert(0).ok(1, IDLE).gives("Ok"),
        upsert(2).ok(1, IDLE).gives("Ok"),
        start(2)
            .sql("@ ON DUPLICATE KEY UPDATE a = a + 1")
            .ok(1, IDLE)
            .gives("Ok"),
        start(2)
            .sql("@, (2) ON DUPLICATE KEY UPDATE a = a + 1")
            .ok(3, IDLE)
            .gives("Ok"),
        start(0)
            .sql("@, (2) ON DUPLICATE KEY UPDATE a = GREATEST(a, 1)")
            .ok(2, IDLE)
            .gives("Partial"),
        start(0)
            .sql("INSERT IGNORE INTO t VALUES (1), (2)")
            .ok(1, IDLE)
            .gives("Partial"),
        upsert(2).ok(2, IDLE).gives("Ok"),
        open().gives("Info"),
        open().sql("COMMIT").error(1180).gives("Info Info"),
        open().sql("ROLLBACK").ok(0, 0).gives("Fail Ok"),
        open()
            .sql("ROLLBACK")
            .packets(&[&[0, 0, 0, 0, 0, 1, 0]])
            .gives("Info Ok"),
        open()
            .sql("BEGIN")
            .ok(0, OPEN)
            .sql("ROLLBACK")
            .ok(0, 0)
            .gives("Ok Ok Ok"),
        open().sql("DROP TABLE u").ok(0, 0).gives("Ok Ok"),
        open().sql("@").error(1062).sql("COMMIT").ok(0, 0).gives("Ok Fail Ok"),
        open().sql("@").error(1213).sql("COMMIT").ok(0, 0).gives("Fail Fail Ok"),
        open().sql("@").error(1205).sql("COMMIT").ok(0, 0).gives("Info Fail Ok"),
        open()
            .command(b"\x1f")
            .ok(0, IDLE)
            .sql("COMMIT")
            .ok(0, IDLE)
            .gives("Info Ok"),
        open()
            .sql("SAVEPOINT a; @")
            .ok(0, OPEN | MORE)
            .ok(1, OPEN)
            .sql("ROLLBACK TO `A`; COMMIT")
            .ok(0, OPEN | MORE)
            .ok(0, 0)
            .gives("Ok Ok Fail Ok Ok"),
        prepared().gives("Ok Fail Ok Ok"),
        start(1 << 27)
            .sql("\x01\x01\0\x01\x01\0\x01n;@")
            .ok(1, IDLE)
            .gives("Ok"),
        start(1 << 5)
            .client(compressed)
            .server([11, 0, 0, 1, 0, 0, 0])
            .ok(1, IDLE)
            .gives("Ok"),
        asks_for_tls().client(b"\x16\x03\x01").gives("Tls"),
        asks_for_tls()
            .client(packet(2, &[0, 0xa, 0, 0]))
            .ok(0, IDLE)
            .sql("@")
            .ok(1, IDLE)
            .gives("Ok"),
    ]
}

#[test]
fn binary_parameters_are_filled_in() {
    let rows = [
        "-2, '?', 'a'",
        "NULL, '?', 'long'",
        "254, '?', '2026-01-02'",
        "DEFAULT, '?', NULL",
    ];
    assert_eq!(
        prepared().lines(),
        rows.map(|row| format!("INSERT INTO t VALUES ({row})"))
    );
}

#[test]
fn without_autocommit_each_statement_is_in_a_transaction() {
    let talk = start(0).sql("@").ok(1, IDLE).sql("SET autocommit = 0").ok(0, 0);
    assert_eq!(
        talk.sql("@").ok(1, OPEN).sql("COMMIT").ok(0, 0).sql("@").roles(),
        "wrtct"
    );
}
