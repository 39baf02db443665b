//! A web server with a lease and a ledger, and an impatient client, for the faults of writes in each environment.
use super::{Bench, verdict};

/// Perl. With the argument `strict`, it refuses old tokens and known jobs. Like many servers, it ignores the request
/// of a client that has gone.
pub const SERVER: &str = r#"use IO::Socket; use IO::Select; $| = 1; $SIG{PIPE} = "IGNORE";
    $all = IO::Select->new($s = IO::Socket::INET->new(LocalPort => 7000, Listen => 99, ReuseAddr => 1));
    while (1) { for $c ($all->can_read) {
        if ($c == $s) { $all->add(scalar $s->accept); next }
        if (!sysread($c, $_, 999) or IO::Select->new($c)->can_read(0.01)) { $all->remove($c); close $c; next }
        if (($who) = /lease.(\d+)/) {
            ($holder, $token) = ($who, $token + 1) if time > $until; $until = time + 2 if $ok = $who == $holder
        } elsif (($own, $job) = /entries.(\d+).(\S+)/) {
            $ok = $ARGV[0] ne "strict" || $own == $token && !$known{$job}++; print "stored $own $job\n" if $ok }
        syswrite $c, "HTTP/1.1 " . ($ok ? 200 : 409) . " Done\r\nToken: $token\r\nContent-Length: 0\r\n\r\n" } }"#;
/// Perl. It resets a connection that is silent for a second, and repeats a write whose connection has broken.
pub const CLIENT: &str = r#"use IO::Socket; use IO::Select; $SIG{PIPE} = "IGNORE"; $id = int rand 1e9;
    sub post { my $c = IO::Socket::INET->new(PeerAddr => "$ARGV[0]:7000", Timeout => 1) or return "silent";
        setsockopt $c, SOL_SOCKET, SO_LINGER, pack "ii", 1, 0;
        syswrite $c, "POST /$_[0] HTTP/1.1\r\nHost: ledger\r\nContent-Length: 0\r\n\r\n";
        IO::Select->new($c)->can_read(1) or return "silent"; sysread $c, my $answer, 999; $answer }
    while (1) { select undef, undef, undef, 0.2;
        ($token) = post("lease/$id") =~ /200 Done\s+Token: (\d+)/ or next; $n++;
        1 until post("entries/$token/$id-$n") }"#;
pub const PROGRAMS: &str = r#"server = { command = "perl server.pl MODE", files = ["server.pl"], ports = [7000] }
    candidate.command = "perl client.pl s1"
    candidate.files = ["client.pl"]"#;

/// A scenario against one mode of the server, and its result.
pub struct Case {
    pub mode: &'static str,
    scenario: &'static str,
    checker: &'static str,
    pattern: &'static str,
    code: i32,
    summary: &'static str,
    remedy: Option<&'static str>,
}

pub const LATE_ACCEPTED: Case = Case {
    mode: "lax",
    scenario: "write-arrives-late",
    checker: "late-write",
    pattern: r"entries/(?P<token>\d+)",
    code: 1,
    summary: "after the token",
    remedy: Some("If-Match"),
};
pub const LATE_REFUSED: Case = Case {
    mode: "strict",
    code: 0,
    summary: "refused the late POST",
    remedy: None,
    ..LATE_ACCEPTED
};
pub const RETRY_ACCEPTED: Case = Case {
    mode: "lax",
    scenario: "answer-is-lost",
    checker: "lost-answer",
    pattern: r"entries/\d+/(?P<job>[\d-]+)",
    code: 0,
    summary: "twice for the job",
    remedy: Some("Idempotency-Key"),
};
pub const RETRY_REFUSED: Case = Case {
    mode: "strict",
    summary: "refused the retry",
    remedy: None,
    ..RETRY_ACCEPTED
};
pub const CASES: [Case; 4] = [LATE_ACCEPTED, LATE_REFUSED, RETRY_ACCEPTED, RETRY_REFUSED];

impl Case {
    /// Runs the scenario. `programs` is the end of the plan.
    pub fn check(&self, bench: &Bench, programs: &str, flags: &str) {
        let pattern = self.pattern;
        let programs = programs.replace("MODE", self.mode);
        let plan = format!("[deploy]\nfailure-timeout = '3s'\ncandidate.observe.writes = '{pattern}'\n{programs}");
        for (name, text) in [("server.pl", SERVER), ("client.pl", CLIENT), ("plan.toml", &plan)] {
            std::fs::write(bench.dir.path().join(name), text).unwrap();
        }
        let ran = bench.run(&format!(
            "run plan.toml --name candidate --seed 1 --scenario {} {flags}",
            self.scenario
        ));
        let out = ran.exits(self.code).out;
        let summary = verdict(&bench.verdicts("candidate"), self.checker)["summary"].to_string();
        assert!(summary.contains(self.summary), "{summary}");
        assert!(self.remedy.is_none_or(|remedy| out.contains(remedy)), "{out}");
    }
}
