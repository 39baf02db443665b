use super::relay::{Outbox, pass_on};
use super::session::Session;
use super::{http, smtp, variables};
use crate::network::tap::{Report, Reporter, Served};
use serde_json::json;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, mpsc};

/// Sends `input` to `serve`. Returns the answers, the requests, and whether the rest was unreadable.
fn talk(input: &str, serve: impl Fn(&mut Session) -> io::Result<()>) -> (String, Vec<Served>, bool) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    client.write_all(input.replace('\n', "\r\n").as_bytes()).unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    let (socket, address) = listener.accept().unwrap();
    let (sender, requests) = mpsc::channel();
    let report: Reporter = Arc::new(move |report| match report {
        Report::Served(served) => sender.send(served).is_err(),
        other => panic!("{other:?}"),
    });
    let result = serve(&mut Session::new("a.test", address, &socket, &report));
    socket.shutdown(Shutdown::Write).unwrap();
    let mut output = String::new();
    client.read_to_string(&mut output).unwrap();
    let is_unreadable = result.is_err_and(|error| error.kind() == io::ErrorKind::InvalidData);
    (output, requests.try_iter().collect(), is_unreadable)
}

fn web(input: &str) -> (String, Vec<Served>, bool) {
    let answers = json!({"POST a.test/v1/*": {"status": 402}, "/v1/paid": {"status": 201, "body": "yes"},
        "b.test/v1/paid": {"status": 500}});
    let answers = serde_json::from_value(answers).unwrap();
    talk(input, |session| http::serve(session, &answers))
}

#[test]
fn each_complete_request_gets_the_nearest_answer() {
    let (output, requests, _) = web("POST /v1/paid?a HTTP/1.1\nHost: a.test\nContent-Length: 2\n\nab\
        POST /v1/x HTTP/1.1\nHost: a.test\nExpect: 100-continue\nTransfer-Encoding: chunked\n\n1\nc\n1\nd\n0\n\n\
        HEAD /v1/x HTTP/1.1\nHost: a.test\n\n\
        POST /cut HTTP/1.1\nContent-Length: 2\n\na");
    let statuses: Vec<_> = output
        .split("HTTP/1.1 ")
        .skip(1)
        .map(|response| &response[..3])
        .collect();
    assert_eq!(statuses, ["201", "100", "402", "200"]);
    assert!(
        output.contains("\r\n\r\nyes") && output.ends_with("\r\n\r\n"),
        "{output}"
    );
    assert_eq!(
        requests
            .iter()
            .map(|request| (request.line.as_str(), request.is_accepted))
            .collect::<Vec<_>>(),
        [
            ("POST a.test/v1/paid?a ab", true),
            ("POST a.test/v1/x cd", false),
            ("HEAD a.test/v1/x", true)
        ]
    );
}

#[test]
fn another_protocol_is_named_and_gets_no_answer() {
    for input in [
        "*1\n$4\nPING\n",
        "PING\n",
        "PRI * HTTP/2.0\n\n",
        "CONNECT b.test:443 HTTP/1.1\n\n",
    ] {
        let (output, requests, is_unreadable) = web(input);
        assert!(output.is_empty() && requests.is_empty() && is_unreadable, "{input}");
    }
}

#[test]
fn a_mail_counts_at_its_end_and_is_decoded() {
    let input = "HELO c\nAUTH LOGIN\nYQ==\nYg==\nMAIL FROM:<s@a>\nrcpt TO:<x@a> NOTIFY=NEVER\nRCPT TO: <y@a>\nDATA\n\
        Subject: =?utf-8?q?Gr=C3=BC=C3=9Fe?=\nContent-Transfer-Encoding: quoted-printable\n\n..no=3D7\n.\n\
        DATA\nRCPT TO:<z@a>\nDATA\nSubject: cut\n";
    let (output, mails, _) = talk(input, |session| smtp::serve(session, &|| unreachable!()));
    let codes = output.lines().map(|line| &line[..3]).collect::<Vec<_>>().join(" ");
    assert_eq!(codes, "220 250 334 334 235 250 250 250 354 250 503 250 354");
    assert_eq!(
        mails.iter().map(|mail| mail.line.as_str()).collect::<Vec<_>>(),
        ["MAIL a.test to x@a,y@a Grüße .no=7"]
    );
}

#[test]
fn the_relay_delivers_early_reports_and_names_its_own_end() {
    let (ours, theirs) = UnixStream::pair().unwrap();
    let (sender, reports) = mpsc::channel();
    let report: Reporter = Arc::new(move |report| sender.send(report).is_ok());
    std::thread::spawn(move || pass_on(&theirs, &report));
    let mut outbox = Outbox::default();
    assert!(!outbox.send(&Report::Resolved("early".into())));
    outbox.connect(ours);
    assert!(outbox.send(&Report::Resolved("late".into())));
    drop(outbox);
    let reports: Vec<_> = reports.into_iter().collect();
    assert!(matches!(&reports[..], [Report::Resolved(first), _, Report::Unread(end)] if first == "early" && end.lost));
}

#[test]
fn a_program_keeps_its_own_authorities_and_options() {
    let own = json!({"NODE_EXTRA_CA_CERTS": "/db.pem", "SSL_CERT_FILE": "/etc/ssl/cert.pem",
        "JAVA_TOOL_OPTIONS": "-Xmx1g", "PYTHONPATH": "lib"});
    let added: std::collections::BTreeMap<_, _> = variables("/f", |name| own[name].as_str().map(String::from))
        .into_iter()
        .collect();
    assert!(!added.contains_key("NODE_EXTRA_CA_CERTS") && added["SSL_CERT_FILE"].starts_with("/f/"));
    assert!(added["JAVA_TOOL_OPTIONS"].ends_with(".jks -Xmx1g"));
    assert_eq!(added["PYTHONPATH"], "/f/.splitbrain-python:lib");
}
