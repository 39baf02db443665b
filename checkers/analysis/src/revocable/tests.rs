use super::*;
use splitbrain_core::witness::{Demand, LockChange, LockDemand, LockEvent, LockServer, WitnessReport};
use splitbrain_core::{Epoch, Event, Process, UnsolicitedEvent};

/// c1 leads with a lock that it renews.
const LEADER: &str = "20 grant leader c1; 20 elect c1; 21 renew leader c1";

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn body(words: &[&str], server: Name) -> Body {
    let epoch = Epoch::NONE;
    let token = None;
    let reign = splitbrain_core::Reign(1);
    let (change, key, holder) = match *words {
        ["elect", host] => {
            return Body::Elected {
                host: name(host),
                epoch,
                token,
                reign,
            };
        }
        ["elect", host, key] => {
            return UnsolicitedEvent::KeyElected {
                key: key.into(),
                epoch,
                token,
                reign,
            }
            .into_body(name(host));
        }
        ["job", key] => {
            return UnsolicitedEvent::Job {
                key: key.into(),
                line: String::new(),
            }
            .into_body(name("c1"));
        }
        [verb @ ("block" | "look"), key, by, ..] => {
            let demand = if verb == "block" {
                Demand::Blocked
            } else {
                Demand::Looked
            };
            let key = key.into();
            let by = (by != "?").then(|| name(by));
            return UnsolicitedEvent::LockWanted(LockDemand { key, by, demand }).into_body(server);
        }
        ["grant", key, holder, ..] => (LockChange::Granted, key, holder),
        ["find", key, holder, ..] => (LockChange::Found, key, holder),
        ["renew", key, holder, ..] => (LockChange::Renewed, key, holder),
        ["end", key, holder] => (LockChange::Ended, key, holder),
        _ => panic!("{words:?}"),
    };
    let [permanent, session, named, stamped, changed] =
        ["forever", "session", "named", "stamped", "changed"].map(|flag| words.contains(&flag));
    let lock = LockEvent {
        ttl: (!permanent && !session && !stamped).then_some(Nanos::secs(60)),
        permanent,
        session,
        named,
        rewritten: changed,
        grant: Some(1),
        ..LockEvent::new(key, change, (holder != "?").then(|| name(holder)))
    };
    UnsolicitedEvent::Lock(Box::new(lock)).into_body(server)
}

/// Returns the lock of c1 at 30 s with its servers, or the error. The failure timeout is 5 s. Each step of `script`
/// begins with its second. `setting` has the kind of the servers, and may have `attached`, `shared` and `keyed`.
fn choice(setting: &str, script: &str) -> String {
    let mut sources = Sources::default();
    sources.has_keys = setting.contains("keyed");
    let servers = match setting {
        _ if setting.contains("attached") => Servers::Attached,
        _ if setting.contains("shared") => Servers::Shared,
        _ => Servers::Own,
    };
    let mut run = LockEvidence::new(sources, servers, Nanos::secs(5));
    let server = LockServer::ALL
        .into_iter()
        .find(|server| setting.contains(server.name()))
        .unwrap();
    let report = WitnessReport {
        default_reads: None,
        server,
        contact: true,
        replicated: server == LockServer::Etcd,
        note: String::new(),
    };
    let mut steps: Vec<_> = script
        .split(';')
        .map(|step| step.split_whitespace().collect::<Vec<_>>())
        .collect();
    let time = |words: &[&str]| Nanos::secs(words[0].parse().unwrap());
    steps.sort_by_key(|words| time(words));
    for (words, index) in steps.iter().zip(0..) {
        let time = time(words);
        let server = name(if words.contains(&"s2") { "s2" } else { "s1" });
        if words[1] == "fault" {
            run.faults.push(time);
            continue;
        }
        for body in [
            body(&words[1..], server),
            UnsolicitedEvent::Witness(Box::new(report.clone())).into_body(server),
        ] {
            run.apply_event(&Event {
                index,
                time,
                process: Process::Control,
                kind: Kind::Info,
                body,
                error: None,
            });
        }
    }
    match run.identify(name("c1"), None, Nanos::secs(30)) {
        Ok(lock) => lock
            .grants
            .iter()
            .fold(lock.name, |text, (server, _)| format!("{text} {server}")),
        Err(why) => why,
    }
}

#[test]
fn the_election_lock_is_told_from_its_neighbours() {
    for neighbour in [
        "20 grant sent:1 c1 forever",
        "20 grant sent:1 c1",
        "20 grant sent:1 c1 forever; 20 renew sent:1 c1",
        "19 grant migration-lock c1",
        "20 grant tick c1; 21 end tick c1; 25 grant tick c1; 26 renew tick c1",
        "25 grant export-lock c1; 26 renew export-lock c1",
        "20 grant lock:41 c1; 20 job 41; 21 renew lock:41 c1",
        "19 grant worker:c1 c1; 19 grant worker:c2 c2; 21 renew worker:c1 c1",
        "20 grant mail c2; 21 renew mail c2",
        "20 grant 1/leader ?; 21 renew 1/leader ?",
        "1 grant leader c2; 1 elect c2; 19 end leader c2; 2 grant cache c1; 3 renew cache c1",
    ] {
        assert_eq!(
            choice("redis", &format!("{LEADER}; {neighbour}")),
            "leader s1",
            "{neighbour}"
        );
    }
}

#[test]
fn a_lock_is_not_ended_for_being_the_only_one() {
    for (setting, lock, doubt) in [
        ("redis", "20 grant k c1 forever", Doubt::Permanent),
        ("redis", "20 grant k c1", Doubt::NotKept),
        ("redis", "25 grant k c1; 26 renew k c1", Doubt::Late),
        ("redis", "20 grant k c1; 20 job k; 21 renew k c1", Doubt::OfJob),
        (
            "postgres",
            "20 grant k c1 session; 22 end k c1; 29 grant k c1 session",
            Doubt::Intermittent,
        ),
        ("etcd", "2 grant k ?; 3 renew k ?", Doubt::UnknownHolder),
        ("etcd", "20 find k ? forever named", Doubt::UnknownHolder),
        ("etcd attached", "20 find k ?; 21 renew k ?", Doubt::UnknownHolder),
    ] {
        let error = choice(setting, &format!("20 elect c1; {lock}"));
        assert!(
            error.contains(&format!("'k' ({})", doubt.describe())),
            "{lock}: {error}"
        );
    }
}

#[test]
fn two_possible_locks_are_both_named() {
    for (setting, script) in [
        (
            "postgres",
            "19 grant a c1 session; 20 grant b c1; 20 elect c1; 21 end b c1; 25 grant b c1; 26 end b c1",
        ),
        (
            "postgres keyed",
            "15 grant a c1 session; 20 grant b c1 session; 20 elect c1 a",
        ),
        (
            "etcd",
            "2 grant b ?; 3 renew b ?; 20 grant a c1; 20 elect c1; 21 renew a c1",
        ),
        ("postgres", "15 grant a c1 session; 20 grant b c1 session; 20 elect c1"),
        (
            "etcd",
            "20 grant a c1; 20 grant b ?; 20 elect c1; 21 renew a c1; 21 renew b ?",
        ),
        ("redis", "27 grant a c1; 27 grant b c1; 27 elect c1; 28 renew a c1"),
        (
            "redis",
            "20 grant a c1; 20 grant b-lock c1 forever; 20 elect c1; 21 renew a c1",
        ),
        (
            "redis",
            "20 grant a c1 forever named; 20 grant b c1; 20 elect c1; 21 renew b c1",
        ),
    ] {
        let error = choice(setting, script);
        assert!(error.contains("can be the election lock: 'a', 'b"), "{script}: {error}");
    }
}

#[test]
fn each_kind_of_evidence_identifies_a_lock() {
    for (setting, script) in [
        ("postgres", "10 grant k c1 session; 20 elect c1; 1 find old-lock ?"),
        ("etcd", "20 grant k ?; 20 elect c1; 21 renew k ?; 2 grant mail ?"),
        ("etcd", "5 grant k ?; 5 elect c1; 6 renew k ?; 25 find k ?"),
        (
            "etcd attached",
            "20 find k c1; 20 elect c1; 21 renew k c1; 21 block k c2",
        ),
        (
            "etcd attached",
            "20 find k ? named; 20 find k2 c1; 20 elect c1; 21 renew k2 c1",
        ),
        ("redis attached", "20 find k c1 named; 20 find 1/k ? named; 20 elect c1"),
        ("redis", "20 grant k c1 forever named; 20 elect c1"),
        (
            "redis",
            "20 grant k c1; 20 elect c1; 21 end k c1; 30 grant k c1; 30 elect c1",
        ),
        (
            "redis",
            "20 grant k c1; 20 elect c1; 21 renew k c1; 23 fault; 23 end k c1; 24 grant k c1",
        ),
        (
            "postgres keyed",
            "20 grant k c1 session; 20 grant m c1 session; 20 elect c1 k; 20 elect c1 m",
        ),
    ] {
        assert_eq!(choice(setting, script), "k s1", "{script}");
    }
}

#[test]
fn the_number_of_a_database_names_no_job() {
    let script = LEADER.replace("leader", "1/leader") + "; 20 job 1";
    assert_eq!(choice("redis", &script), "1/leader s1");
}

#[test]
fn each_independent_server_is_asked_but_only_one_replica() {
    let script = format!("{LEADER}; 20 grant leader c1 s2");
    assert_eq!(choice("redis", &script), "leader s1 s2");
    assert_eq!(choice("etcd", &script), "leader s1");
    assert_eq!(choice("redis", &script.replace("c1 s2", "? s2")), "leader s1");
}

#[test]
fn a_server_of_the_user_needs_a_standby_that_was_kept_out() {
    for setting in ["redis attached", "redis shared", "etcd attached", "postgres shared"] {
        let after = |steps: &str| choice(setting, &format!("{LEADER}; 21 look leader c2; {steps}"));
        for no_proof in [
            "22 look leader c3",
            "22 block leader c1",
            "22 block leader ?",
            "22 grant other c3; 22 block other c2",
            "2 grant leader c3; 3 block leader c2; 4 end leader c3",
            "22 block leader c2; 20 grant twin c1; 21 renew twin c1",
        ] {
            let error = after(no_proof);
            assert!(
                error.contains(r#"set prefix = "leader" in"#),
                "{setting}: {no_proof}: {error}"
            );
        }
        for proof in [
            "22 block leader c2",
            "22 renew leader c1 named",
            "2 grant leader c2; 2 elect c2; 3 block leader c1; 19 end leader c2",
        ] {
            assert_eq!(after(proof), "leader s1", "{setting}: {proof}");
        }
    }
}

#[test]
fn a_cursor_is_neither_ended_nor_proposed() {
    let stamped = "; 20 grant owner c1 stamped; 21 renew owner c1 stamped changed; 21 look owner c2";
    for setting in ["redis", "redis shared", "redis attached"] {
        for lock in ["", stamped, "; 20 grant owner c1 forever; 21 block owner c2"] {
            for standby in ["", "; 22 look cursor c2", "; 22 block cursor c2"] {
                let script = format!("20 elect c1; 20 grant cursor c1; 21 renew cursor c1 changed{lock}{standby}");
                let result = choice(setting, &script);
                if setting == "redis" && lock.is_empty() && !standby.is_empty() {
                    // The only key that the standbys use can be a lock with a counter in its value.
                    assert_eq!(result, "cursor s1");
                    continue;
                }
                let line = format!("prefix = {:?}", if lock == stamped { "owner" } else { "NAME" });
                assert!(result.contains(&line), "{setting}: {script}: {result}");
            }
        }
    }
    for rest in [
        format!("{stamped}; 22 look cursor c2"),
        "; 20 grant owner c1 forever; 21 block owner c2".into(),
    ] {
        let idle = choice(
            "redis",
            &format!("20 elect c1; 20 grant cursor c1; 21 renew cursor c1{rest}"),
        );
        assert!(idle.starts_with("nothing was ended"), "{rest}: {idle}");
    }
}

#[test]
fn the_standbys_decide_between_locks_on_the_servers_of_the_run() {
    for (setting, steps, is_decided) in [
        ("redis", "20 elect c1; 22 block b c2", true),
        ("redis", "20 elect c1; 22 look b c2", true),
        ("redis", "20 elect c1; 22 block b c2; 22 look a c2", true),
        ("etcd", "20 elect c1; 22 block b ?", true),
        ("redis", "20 elect c1; 22 block b c2; 22 block a c2", false),
        ("redis", "20 elect c1; 22 block b c2; 23 renew b c1 changed", false),
        ("redis", "27 elect c1; 28 block b c2", false),
        ("postgres keyed", "20 elect c1 7; 22 block b c2", false),
    ] {
        let script = format!("20 grant a c1; 20 grant b c1; 21 renew a c1; 21 renew b c1; {steps}");
        let result = choice(setting, &script);
        let expected = if is_decided { "b s1" } else { "nothing was ended" };
        assert!(result.starts_with(expected), "{setting}: {steps}: {result}");
    }
}

#[test]
fn a_refused_idempotency_key_does_not_replace_the_lock() {
    let script = format!("{LEADER}; 21 look leader c2; 20 grant sent c1 forever; 21 block sent c2");
    assert_eq!(choice("redis", &script), "leader s1");
}

#[test]
fn a_key_without_a_holder_or_a_reader_is_not_proposed() {
    for key in [
        "29 grant k ?",
        "20 find k ?; 21 renew k ?",
        "20 grant k c1; 21 renew k c1",
    ] {
        let error = choice("redis attached", &format!("20 elect c1; {key}"));
        assert!(error.contains(r#"prefix = "NAME""#), "{key}: {error}");
    }
}

#[test]
fn the_proposed_line_has_no_number_of_a_database() {
    let script = format!("{LEADER}; 21 look leader c2").replace("leader", r#"1/a"b"#);
    let error = choice("redis shared", &script);
    assert!(error.contains(r#"prefix = "a\"b""#), "{error}");
}
