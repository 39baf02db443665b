//! Searches all that a run and a scorecard store for the credentials of their plan.
use crate::common::{Bench, Ran};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use std::io::Read;
use std::path::Path;

/// Each credential of the plan begins with this.
const MARK: &str = "madeup";
/// The replicas print all that they are given. They lead by an advisory lock, and show it only to the right token.
const PROGRAM: &str = r#"import http.server, os, sys, threading, time, urllib.parse, psycopg2
url = os.environ["DATABASE_URL"]
print(sys.argv, dict(os.environ), urllib.parse.unquote(url), flush=True)
db, leads = psycopg2.connect(url), False
db.autocommit = True
class Status(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        print(self.headers, flush=True)
        self.send_response(200 if leads and self.path.endswith("up-token4") else 503)
        self.end_headers()
threading.Thread(target=http.server.HTTPServer(("", 8080), Status).serve_forever).start()
while True:
    cursor = db.cursor()
    cursor.execute("SELECT pg_try_advisory_lock(1)")
    leads = cursor.fetchone()[0]
    if leads:
        print("working on postgres for", url, os.environ["SENTRY_DSN"], flush=True)
    time.sleep(0.2)
"#;
const PLAN: &str = r#"candidates = 2
time-limit = "4s"
[[script]]
at = "1s"
lasting = "1s"
fault = "command"
command.inject = "touch off; echo 'Server=s1;User Id=app;Password=madeup fault1;' >&2"
command.verify = "test -e off && echo app:madeup-verify2@s1:5432"
command.heal = "rm off # https://madeup0123456789abcdef@heal.test"
[deploy]
servers = "postgres"
failure-timeout = "2s"
invariants.none = { command = "echo 'host=s1 password=madeup-invariant3'" }
[deploy.candidate]
command = "/usr/bin/python3 app.py 'app:madeup-go5@tcp(s1:3306)/app' postgres://postgres:postgres@postgres/postgres"
files = ["app.py"]
setup = "echo 'jdbc:postgresql://s1/app?password=madeup-jdbc6' madeup/url7"
env.DATABASE_URL = "postgres://postgres:madeup%2Furl7@postgres/postgres"
env.SENTRY_DSN = "https://madeup89abcdef0123456789@o1.ingest.test/42"
observe.url = "http://{ip}:8080/status?token=madeup-token4"
observe.leader.status = 200
observe.work = "working on postgres"
"#;

/// Returns the text of a file, and of each table that a page has packed.
fn contents(path: &Path) -> String {
    if path.extension().is_some_and(|extension| extension == "zst") {
        let history = splitbrain_runner::run_store::read_history(path).unwrap();
        return format!("{:?} {:?}", history.header, history.events);
    }
    let text = String::from_utf8_lossy(&std::fs::read(path).unwrap()).into_owned();
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && !"+/=".contains(letter));
    let mut unpacked = Vec::new();
    for packed in words.filter_map(|word| STANDARD.decode(word).ok()) {
        let _ = flate2::read::ZlibDecoder::new(&packed[..]).read_to_end(&mut unpacked);
    }
    text + &String::from_utf8_lossy(&unpacked)
}

/// Asserts that no file has a credential, and returns the number of files.
fn search(folder: &Path) -> usize {
    let search_entry = |entry: std::fs::DirEntry| match entry.file_type().unwrap() {
        // The programs write these files themselves.
        _ if entry.file_name() == "hosts" => 0,
        kind if kind.is_dir() => search(&entry.path()),
        kind if kind.is_file() => {
            assert_clean(&entry.path().display().to_string(), &contents(&entry.path()));
            1
        }
        _ => 0,
    };
    std::fs::read_dir(folder).unwrap().flatten().map(search_entry).sum()
}

fn assert_clean(name: &str, text: &str) {
    for credential in [MARK, ":postgres@"] {
        let start = |at: usize| text[at..].chars().take(80).collect::<String>();
        assert_eq!(text.find(credential).map(start), None, "{name}");
    }
}

fn bench(plan: &str) -> Bench {
    let bench = Bench::new();
    std::fs::write(bench.dir.path().join("app.py"), PROGRAM).unwrap();
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    bench
}

#[test]
fn a_run_stores_no_credential_and_its_replay_reads_them_from_variables() {
    let bench = bench(PLAN);
    let ran = bench.run("run plan.toml --seed 1 -v").exits(0);
    assert_clean("output", &(ran.out + &ran.err));
    let run = bench.latest("candidate");
    // This also shows that the search reads the packed lines.
    let line = "working on postgres for postgres://postgres:<secret>@postgres/postgres";
    assert!(contents(&run.join("report.html")).contains(line));

    let replay = format!("run {}", run.join("schedule.toml").display());
    let refusal = bench.run(&replay).exits(2).err;
    let variables = [
        ("CANDIDATE_COMMAND_SECRET", "postgres"),
        ("CANDIDATE_COMMAND_SECRET_2", "madeup-go5"),
        ("CANDIDATE_OBSERVE_URL_SECRET", "madeup-token4"),
        ("CANDIDATE_SETUP_SECRET", "madeup-jdbc6"),
        ("CANDIDATE_SETUP_SECRET_2", "madeup/url7"),
        ("DATABASE_URL_SECRET", "madeup%2Furl7"),
        ("INVARIANTS_NONE_COMMAND_SECRET", "madeup-invariant3"),
        ("SCRIPT_COMMAND_HEAL_SECRET", "madeup0123456789abcdef"),
        ("SCRIPT_COMMAND_INJECT_SECRET", "madeup fault1"),
        ("SCRIPT_COMMAND_VERIFY_SECRET", "madeup-verify2"),
        ("SENTRY_DSN_SECRET", "madeup89abcdef0123456789"),
    ];
    let names: Vec<&str> = refusal.lines().filter_map(|line| line.rsplit(' ').next()).collect();
    assert_eq!(names, variables.map(|(name, _)| name));
    Ran::of(bench.command(&replay).envs(variables).output().unwrap()).exits(0);
    assert_eq!(
        bench.history("candidate").header.plan.deploy.candidate.command,
        splitbrain_runner::run_store::read_history(&run)
            .unwrap()
            .header
            .plan
            .deploy
            .candidate
            .command
    );
    assert!(search(&bench.store()) > 15);
}

#[test]
fn a_scorecard_stores_no_credential() {
    let (_, deploy) = PLAN.split_once("[deploy]").unwrap();
    // The row fails, so that its run is kept.
    let broken = deploy.replace("invariant3'", "invariant3'; ! test -e /etc/passwd");
    let bench = bench(&format!("candidates = 2\n[deploy]{broken}"));
    let mut command = bench.command("test plan.toml --scenario no-fault --summary store.md --candidate");
    command.arg("/usr/bin/python3 app.py redis://:madeup-flag8@s1");
    let ran = Ran::of(command.output().unwrap()).exits(1);
    assert!(
        ran.out.contains("redis://:<secret:CANDIDATE_COMMAND_SECRET>@s1"),
        "{}",
        ran.out
    );
    assert_clean("output", &(ran.out + &ran.err));
    assert_clean("summary", &contents(&bench.dir.path().join("store.md")));
    assert!(search(&bench.store()) > 10);
}
