//! Tests of what a server gets from the client.
use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const OK: &[u8] = &[0; 7];
const END: &[u8] = &[0xfe, 0, 0, 0, 0];
/// Description of a column of text without a name.
const COLUMN: &[u8] = b"\x03def\0\0\0\0\0\x0c\x2d\0\xff\0\0\0\xfd\0\0\0\0\0";

async fn listen(path: &str) -> (TcpListener, MySql) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let connector = MySql {
        url: Url::parse(&format!(
            "mysql://{}{path}?ssl-mode=DISABLED",
            listener.local_addr().unwrap()
        ))
        .unwrap(),
        data: "run".into(),
        chooses_server: false,
    };
    (listener, connector)
}

async fn send(stream: &mut TcpStream, sequence: u8, packet: &[u8]) {
    let header = [packet.len() as u8, 0, 0, sequence];
    stream.write_all(&[&header, packet].concat()).await.unwrap();
}

async fn receive(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let mut packet = vec![0; (stream.read_u32_le().await.ok()? & 0xff_ffff) as usize];
    stream.read_exact(&mut packet).await.ok().map(|_| packet)
}

/// Returns the login of the client, or `None` if it has closed the connection.
async fn greet(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let fields = [
        &[10, 0][..],
        &[1; 12],
        &[0, 0x09, 0xa2, 45, 0, 0, 0x08, 0, 21],
        &[0; 10],
        &[1; 12],
        &[0],
    ];
    send(stream, 0, &[&fields.concat()[..], b"mysql_native_password\0"].concat()).await;
    receive(stream).await
}

/// Returns the statements of a client that adds a number to an empty server, and then removes the data.
async fn statements(path: &str, product: &str) -> Vec<String> {
    let (listener, connector) = listen(path).await;
    let client = async {
        let mut connection = connector.connect(0).await.unwrap();
        connection.execute(Request::Add(1)).await.unwrap();
        connection.execute(Request::Remove).await.unwrap();
    };
    let server = async {
        let mut stream = listener.accept().await.unwrap().0;
        let mut seen = Vec::<String>::new();
        greet(&mut stream).await.unwrap();
        send(&mut stream, 2, OK).await;
        while let Some(packet) = receive(&mut stream).await.filter(|packet| packet.len() > 1) {
            let sql = String::from_utf8_lossy(&packet[1..]).into_owned();
            let lacks = |object| {
                !seen
                    .iter()
                    .any(|statement| statement.starts_with(&format!("CREATE {object}")))
            };
            let row = [&[product.len() as u8], product.as_bytes()].concat();
            let reply: &[&[u8]] = match sql.split(' ').next().unwrap() {
                "select" => &[&[1], COLUMN, END, &row, END],
                "USE" if lacks("DATABASE") => &[b"\xff\x19\x04#42000"],
                "INSERT" if lacks("TABLE") => &[b"\xff\x7a\x04#42S02"],
                _ => &[OK],
            };
            for (sequence, packet) in (1..).zip(reply) {
                send(&mut stream, sequence, packet).await;
            }
            seen.push(sql);
        }
        seen
    };
    tokio::join!(server, client).0
}

#[tokio::test]
async fn the_schema_mysql_gets_no_table() {
    for path in ["", "/mysql"] {
        let expected = [
            "CREATE DATABASE IF NOT EXISTS run",
            "USE run",
            "CREATE TABLE IF NOT EXISTS run (value bigint PRIMARY KEY)",
            "INSERT INTO run VALUES (1)",
            "DROP DATABASE IF EXISTS run",
        ];
        let seen = statements(path, "MariaDB").await;
        assert!(seen.ends_with(&expected.map(String::from)), "{seen:?}");
    }
    assert!(!statements("/shop", "MariaDB").await.concat().contains("DATABASE"));
}

#[tokio::test]
async fn galera_repeats_no_statement_and_proxysql_gets_no_unknown_variable() {
    for (product, is_set) in [("MariaDB", true), ("(ProxySQL)", false)] {
        let seen = statements("/shop", product).await;
        assert_eq!(seen.contains(&"SET wsrep_retry_autocommit = 0".into()), is_set);
    }
}

#[tokio::test]
async fn a_handshake_is_completed_after_the_client_has_given_up() {
    let (listener, connector) = listen("/shop").await;
    let half_greeted = async {
        let mut stream = listener.accept().await.unwrap().0;
        greet(&mut stream).await.unwrap();
        stream
    };
    let mut stream = tokio::select! {
        stream = half_greeted => stream,
        _ = connector.connect(0) => panic!("the login is not complete"),
    };
    send(&mut stream, 2, b"\xfemysql_native_password\x0001234567890123456789\0").await;
    assert_eq!(receive(&mut stream).await, Some(Vec::new()));
}

/// Returns the result of a query whose response has these packets, after which the server closes the connection.
async fn answered_with(packets: &[&[u8]]) -> Result<Vec<Row>, Failure> {
    let (listener, connector) = listen("/shop").await;
    let client = async { Session::open(&connector.url, 0).await.unwrap().run("SELECT").await };
    let server = async {
        let mut stream = listener.accept().await.unwrap().0;
        greet(&mut stream).await.unwrap();
        send(&mut stream, 2, OK).await;
        receive(&mut stream).await.unwrap();
        for (sequence, packet) in (1..).zip(packets) {
            send(&mut stream, sequence, packet).await;
        }
    };
    tokio::join!(client, server).0.map_err(|error| error.failure)
}

#[tokio::test]
async fn only_listed_errors_prove_that_a_query_had_no_effect() {
    for code in [1290u16, 1047, 1213, 1180, 1317] {
        let error = [&[0xff][..], &code.to_le_bytes(), b"#HY000x"].concat();
        let expected = Failure::of_reply([1290, 1047].contains(&code), format!("{code} x"));
        assert_eq!(answered_with(&[&error]).await, Err(expected));
    }
}

#[tokio::test]
async fn a_query_succeeds_only_with_a_complete_response() {
    let response = [&[1], COLUMN, END, b"\x0242", END];
    assert_eq!(answered_with(&response).await, Ok(vec![vec![Some("42".to_string())]]));
    for length in 0..response.len() {
        let result = answered_with(&response[..length]).await;
        assert!(matches!(result, Err(Failure::Unknown(_))), "{length}: {result:?}");
    }
    let interrupted = [&[1], COLUMN, END, b"\x0242", b"\xff\x25\x05#70100x"];
    assert_eq!(
        answered_with(&interrupted).await,
        Err(Failure::Unknown("1317 x".into()))
    );
}
