//! A web server that stores orders, and a client that places them, for the tests of the tap in each environment.
use super::Bench;
use splitbrain_core::Body;
use splitbrain_core::writes::{WriteEvent, WriteOutcome};
use std::collections::BTreeSet;
use std::path::Path;

/// Perl. It refuses each order whose number ends with 5, and logs the others.
pub const SERVER: &str = r#"use IO::Socket; $| = 1;
    $s = IO::Socket::INET->new(LocalPort => 7000, Listen => 9, ReuseAddr => 1);
    do { $c = $s->accept } while fork; $/ = "\r\n\r\n";
    while (($job) = <$c> =~ /orders.(\S+)/ and read($c, $body, 5200) == 5200) {
        $status = $job =~ /5$/ ? 409 : 200; print "stored $job\n" if $status == 200;
        print $c "HTTP/1.1 $status Done\r\nContent-Length: 0\r\n\r\n" }"#;
/// Perl. It keeps its connection to the host in its argument. Each request exceeds a packet, and has two secrets.
pub const CLIENT: &str = r#"use IO::Socket; $SIG{PIPE} = "IGNORE"; $/ = "\r\n\r\n"; $id = int rand 1e12;
    ($password, $value) = map { "planted-$_" } "password", "value";
    while (1) { select undef, undef, undef, 0.05; $c ||= IO::Socket::INET->new("$ARGV[0]:7000") or next; $n++;
        print $c "POST /orders/$id-$n HTTP/1.1\r\nHost: shop\r\nAuthorization: $password\r\n"
            . "Content-Length: 5200\r\n\r\n" . $value x 400;
        <$c> or undef $c }"#;
pub const OBSERVE: &str = r"candidate.observe.writes = 'POST shop/orders/(?P<job>[\d-]+)'";

/// Returns a plan with faults against a client.
pub fn plan(client: &str) -> String {
    format!(
        r#"time-limit = "6s"
        script = [
            {{ at = "500ms", lasting = "2s", fault = "packet", target = "all", packets = {{ {PACKETS} }} }},
            {{ at = "3s", lasting = "1s", fault = "partition", target = "host:{client}" }},
            {{ at = "3500ms", lasting = "1s", fault = "kill", target = "host:{client}" }},
        ]
        [deploy]
        failure-timeout = "2s"
        {OBSERVE}
        "#
    )
}

const PACKETS: &str = r#"delay = "2ms", jitter = "2ms", duplicate-ppm = 100000, corrupt-ppm = 50000"#;

/// Runs the shop on hosts that the run creates, and checks it.
pub fn run(flags: &str) {
    let bench = Bench::new();
    let programs = r#"server = { command = "perl server.pl", files = ["server.pl"], ports = [7000] }
        candidate.command = "perl client.pl s1"
        candidate.files = ["client.pl"]"#;
    for (name, text) in [
        ("server.pl", SERVER),
        ("client.pl", CLIENT),
        ("plan.toml", &(plan("c1") + programs)),
    ] {
        std::fs::write(bench.dir.path().join(name), text).unwrap();
    }
    bench.run(&format!("run plan.toml --nodes 1 --seed 1 {flags}")).exits(0);
    check(&bench);
}

/// Returns the writes of the latest run. The tap must have read everything.
pub fn writes(bench: &Bench) -> Vec<WriteEvent> {
    let mut writes = Vec::new();
    for event in bench.history("candidate").events {
        match &event.body {
            Body::Wrote(_, write) => {
                assert!(write.sent <= write.ended && write.ended <= event.time, "{event:?}");
                writes.push(WriteEvent::clone(write));
            }
            Body::Unread(host, traffic) => panic!("{host}: {traffic:?}"),
            _ => {}
        }
    }
    writes
}

/// Checks that the writes of the latest run are those that the server has logged, and that no file has a secret.
pub fn check(bench: &Bench) {
    let files = text_of(&bench.latest("candidate")) + &format!("{:?}", bench.history("candidate").events);
    assert!(!files.contains("planted-password") && !files.contains("planted-value"));
    let stored: BTreeSet<_> = files.lines().filter_map(|line| line.strip_prefix("stored ")).collect();
    let writes = writes(bench);
    let mut seen = BTreeSet::new();
    for write in &writes {
        let job = write.job.as_deref().unwrap();
        let (process, number) = job.split_once('-').unwrap();
        let number: u64 = number.parse().unwrap();
        assert!(seen.insert((process, number)), "{job} was recorded twice");
        assert!(
            number == 1 || seen.contains(&(process, number - 1)),
            "the order before {job} is missing"
        );
        assert!(
            write.outcome == WriteOutcome::Info || write.is_accepted() == stored.contains(job),
            "{write:?}"
        );
    }
    let count = |outcome| writes.iter().filter(|write| write.outcome == outcome).count();
    assert!(count(WriteOutcome::Ok) > 0 && count(WriteOutcome::Fail) > 0 && count(WriteOutcome::Info) <= 1);
}

fn text_of(path: &Path) -> String {
    match path.read_dir() {
        Ok(entries) => entries.map(|entry| text_of(&entry.unwrap().path())).collect(),
        Err(_) if path.is_file() => String::from_utf8_lossy(&std::fs::read(path).unwrap()).into_owned() + "\n",
        Err(_) => String::new(),
    }
}
