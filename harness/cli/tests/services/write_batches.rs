//! Compares the outcomes of the rows of a batch with what the server has stored.
use crate::common::Bench;
use splitbrain_core::Body;
use splitbrain_core::writes::WriteOutcome;

/// The table `once` has a unique key, and `many` has none. `ways` has a statement for a list of jobs, by its name.
const POSTGRES: &str = r#"
import io, psycopg2, psycopg2.extras
db = psycopg2.connect("host=s1 user=postgres")
db.autocommit = True
sql = db.cursor()
def values(text):
    return lambda jobs: psycopg2.extras.execute_values(sql, text, [[job] for job in jobs])
def array(text):
    return lambda jobs: sql.execute(text, [jobs])
NEW = "INSERT INTO once (job) VALUES (%s) ON CONFLICT DO NOTHING RETURNING job"
ways = {
    "rows": values("INSERT INTO many (job) VALUES %s"),
    "ignore": values("INSERT INTO once (job) VALUES %s ON CONFLICT DO NOTHING"),
    "unnest": array("INSERT INTO once (job) SELECT * FROM UNNEST((%s)::text[]) ON CONFLICT DO NOTHING"),
    "keyless": array("INSERT INTO many (job) SELECT * FROM UNNEST((%s)::text[]) ON CONFLICT DO NOTHING"),
    "copy": lambda jobs: sql.copy_expert("COPY many (job) FROM STDIN", io.StringIO("\n".join(jobs))),
    "clause": lambda jobs: [sql.execute(f"WITH n AS ({NEW}) INSERT INTO many SELECT 'x'", [job]) for job in jobs],
    "feeds": lambda jobs: [sql.execute(f"WITH n AS ({NEW}) INSERT INTO many SELECT 'x' FROM n", [job]) for job in jobs],
}
"#;
const MARIADB: &str = r#"
import pymysql
db = pymysql.connect(host="s1", user="root", database="app", autocommit=True, client_flag=2)
sql = db.cursor()
def values(text):
    return lambda jobs: sql.executemany(text, jobs)
ways = {
    "rows": values("INSERT INTO many (job) VALUES (%s)"),
    "ignore": values("INSERT IGNORE INTO once (job) VALUES (%s)"),
    "counts": values("INSERT INTO once (job) VALUES (%s) ON DUPLICATE KEY UPDATE times = times + 1"),
    "keeps": values("INSERT INTO once (job) VALUES (%s) ON DUPLICATE KEY UPDATE job = job"),
}
"#;
const SCRIPT: &str = r#"
import time
sql.execute("CREATE TABLE once (job varchar(40) PRIMARY KEY, times int DEFAULT 1)")
sql.execute("CREATE TABLE many (job varchar(40), times int DEFAULT 1)")
for name, send in ways.items():
    for numbers in ("12", "23"):
        send([f"job-{name}-{number}" for number in numbers])
sql.execute("SELECT job, sum(times) FROM (SELECT * FROM once UNION ALL SELECT * FROM many) t GROUP BY job")
for row in sql.fetchall():
    print("stored", *row, flush=True)
open("ready", "w").close()
time.sleep(600)
"#;

/// Each way sends the jobs 1 and 2, and then 2 and 3. Its letters are the first ones of their four outcomes.
fn compare(server: &str, client: &str, ways: &[(&str, &str)]) {
    let bench = Bench::new();
    let plan = format!(
        r"candidates = 1
          [deploy]
          servers = '{server}'
          [deploy.candidate]
          command = '/usr/bin/python3 app'
          ready = 'test -e ready'
          files = ['app']
          observe.writes = '^(WITH|INSERT|COPY).*?(?P<job>job-\w+-\d)'"
    );
    std::fs::write(bench.dir.path().join("app"), [client, SCRIPT].concat()).unwrap();
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    let out = bench.run("run plan.toml --faults none --time-limit 2s").exits(1).out;
    assert!(out.contains("job-rows-2"), "{out}");
    let log = std::fs::read_to_string(bench.latest("candidate").join("logs/c1-candidate.log")).unwrap();
    let history = bench.history("candidate");
    let writes: Vec<_> = history
        .events
        .iter()
        .filter_map(|event| match &event.body {
            Body::Wrote(_, write) => Some((write.job.clone()?, write.outcome)),
            _ => None,
        })
        .collect();
    for (way, expected) in ways {
        let mut letters = String::new();
        for job in [1, 2, 3].map(|number| format!("job-{way}-{number}")) {
            let outcomes: Vec<_> = writes
                .iter()
                .filter(|write| write.0 == job)
                .map(|write| write.1)
                .collect();
            let count = |outcome| outcomes.iter().filter(|other| **other == outcome).count();
            let (_, rest) = log.split_once(&format!("stored {job} ")).expect(&log);
            let accepted = count(WriteOutcome::Ok);
            let stored = rest[..1].parse().unwrap();
            let possible = accepted..=accepted + count(WriteOutcome::Info);
            assert!(possible.contains(&stored), "{job}: {outcomes:?}, but {stored} stored");
            letters.extend(
                outcomes
                    .iter()
                    .flat_map(|outcome| format!("{outcome:?}").chars().next()),
            );
        }
        assert_eq!(letters, *expected, "{way}");
    }
}

#[test]
fn no_row_of_postgres_is_missed_or_wrongly_accepted() {
    let ways = [
        ("rows", "OOOO"),
        ("ignore", "OOII"),
        ("unnest", "OOII"),
        ("keyless", "OOOO"),
        ("copy", "OOOO"),
        ("clause", "IIII"),
        ("feeds", "OOIO"),
    ];
    compare("postgres", POSTGRES, &ways);
}

#[test]
fn no_row_of_mariadb_is_missed_or_wrongly_accepted() {
    let ways = [
        ("rows", "OOOO"),
        ("ignore", "OOII"),
        ("counts", "OOOO"),
        ("keeps", "IIII"),
    ];
    compare("mariadb", MARIADB, &ways);
}
