//! A web server with one lease, and a client whose mistakes lie between two requests.
use super::{Bench, Ran};

/// Perl. `take` and `free` are atomic. `GET`, `PUT` and `DELETE` are not, and `claim` lacks the expiry.
pub const SERVER: &str = r#"use IO::Socket; use IO::Select; $SIG{PIPE} = "IGNORE";
    sub now() { (POSIX::times())[0] / 100 } use POSIX ();
    $all = IO::Select->new($s = IO::Socket::INET->new(LocalPort => 7000, Listen => 99, ReuseAddr => 1));
    while (1) { for $c ($all->can_read) {
        if ($c == $s) { $all->add(scalar $s->accept); next }
        if (!sysread $c, $_, 999) { $all->remove($c); close $c; next }
        ($verb, $what, $who) = m{^(\w+) /(\w+)/(\d+)}; $holder = 0 if $until && now > $until;
        $ok = $verb eq "GET" || $what eq "free" ? $holder == $who : $what eq "lease" || !$holder || $holder == $who;
        if ($ok && ($verb eq "DELETE" || $what eq "free")) { $holder = 0 }
        elsif ($ok && $verb ne "GET") { ($holder, $until) = ($who, $what eq "claim" ? 0 : now + 3) }
        syswrite $c, "HTTP/1.1 " . ($ok ? 200 : 409) . " Done\r\nContent-Length: 0\r\n\r\n" } }"#;
/// Perl. Its arguments are the server and the mistake.
pub const CLIENT: &str = r#"use IO::Socket; use IO::Select; use POSIX (); $| = 1; $SIG{PIPE} = "IGNORE";
    $SIG{TERM} = sub { $stops = 1 }; $id = 1 + int rand 1e9; $mode = $ARGV[1];
    sub now() { (POSIX::times())[0] / 100 }
    sub tick { print +($leads = !$leads) ? "leading\n" : "following\n" if !$leads != !(now < $until);
        print "working\n" if $leads }
    sub ask { $c ||= IO::Socket::INET->new(PeerAddr => "$ARGV[0]:7000", Timeout => 1) or return;
        syswrite $c, "$_[0]/$id HTTP/1.1\r\nHost: locks\r\nContent-Length: 0\r\n\r\n";
        tick until IO::Select->new($c)->can_read(0.05); sysread $c, my $answer, 999 or undef $c; $answer =~ /200 Done/ }
    until ($stops) { select undef, undef, undef, 0.05; tick; next if now < $next; $asked = now;
        $held = $mode eq "claims" && !$held ? ask("POST /claim") && ask("PUT /lease") : ask("POST /take");
        $until = $held ? ($mode eq "trusts" ? now : $asked) + 2.5 : 0; $next = now + ($held ? 1.5 : 0.2 + rand 0.1) }
    $until = 0; tick; $mode eq "checks" ? ask("GET /lease") && ask("DELETE /lease") : ask("POST /free") if $held"#;
pub const PROGRAMS: &str = r#"server = { command = "perl server.pl", files = ["server.pl"], ports = [7000] }
    candidate.command = "perl client.pl s1 MODE"
    candidate.files = ["client.pl"]"#;

/// A mode of the client, the trial that shows its mistake, and words of the cause.
pub struct Case {
    pub mode: &'static str,
    pub trial: &'static str,
    pub words: &'static [&'static str],
}

pub const CHECKS: Case = Case {
    mode: "checks",
    trial: "steps/shutdown/request-is-late/DELETE /lease/*",
    words: &[
        "cause check-then-act",
        "GET /lease/* -->",
        "DELETE /lease/* ~~>",
        "If-Match",
    ],
};
pub const CLAIMS: Case = Case {
    mode: "claims",
    trial: "steps/takeover/crash-at-step/PUT /lease/*",
    words: &["cause change-in-two-steps", "POST /claim/* -->", "never arrives"],
};
pub const TRUSTS: Case = Case {
    mode: "trusts",
    trial: "steps/takeover/answer-is-late/POST /take/*",
    words: &["cause trusts-late-answer", "answer held"],
};
pub const CASES: [Case; 3] = [CHECKS, CLAIMS, TRUSTS];

/// Writes `plan.toml`. `programs` is its end.
pub fn write(bench: &Bench, mode: &str, programs: &str) {
    let observe = "candidate.observe = { elected = 'leading', deposed = 'following', work = 'working' }";
    let programs = programs.replace("MODE", mode);
    let plan = format!("name = 'lease'\n[deploy]\nfailure-timeout = '3s'\n{observe}\n{programs}");
    for (name, text) in [("server.pl", SERVER), ("client.pl", CLIENT), ("plan.toml", &plan)] {
        std::fs::write(bench.dir.path().join(name), text).unwrap();
    }
}

/// Writes `compose.yaml`, with the services `locks` and `app`.
pub fn write_project(bench: &Bench, mode: &str, image: &str) {
    let service = |script: &str, mode: &str, replicas: u8| {
        let command = ["perl", "-e", &script.replace('$', "$$"), "locks", mode];
        serde_json::json!({"image": image, "command": command, "deploy": {"replicas": replicas}})
    };
    let project = serde_json::json!({"services": {"locks": service(SERVER, "", 1), "app": service(CLIENT, mode, 3)}});
    std::fs::write(bench.dir.path().join("compose.yaml"), project.to_string()).unwrap();
}

impl Case {
    pub fn check(&self, bench: &Bench, programs: &str, flags: &str) {
        write(bench, self.mode, programs);
        let mut command = bench.command(&format!("run plan.toml --seed 1 {flags} --scenario"));
        let out = Ran::of(command.arg(self.trial).output().unwrap()).exits(1).out;
        assert!(self.words.iter().all(|words| out.contains(words)), "{out}");
    }
}
