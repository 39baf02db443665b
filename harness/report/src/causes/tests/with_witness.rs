//! Tests of the rules that need grants. The server grants 3 s, although the plan says 2 s.
use super::*;

impl Story {
    fn watched(self) -> Story {
        self.watched_on("redis")
    }

    fn watched_on(self, server: &str) -> Story {
        (0..60).fold(self, |story, n| {
            story.says(
                f64::from(n) / 2.0,
                "s1",
                "witness",
                json!({"server": server, "contact": true}),
            )
        })
    }

    fn lock(self, time: f64, change: &str, holder: &str, more: Value) -> Story {
        let mut event = json!({"key": "leader", "change": change, "holder": holder, "ttl": at(3.0)});
        event
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().cloned().unwrap_or_default());
        self.says(time, "s1", "lock", event)
    }

    /// Adds a grant at `from`, and a renewal each half second until `to`.
    fn holds(self, host: &str, from: f64, to: f64) -> Story {
        let times = (1..).map(|n| from + f64::from(n) / 2.0).take_while(|time| *time <= to);
        let granted = self.lock(from, "granted", host, Value::Null);
        times.fold(granted, |story, time| story.lock(time, "renewed", host, Value::Null))
    }

    fn asks(self, host: &str, time: f64) -> Story {
        let mut step = json!({"step": "SET leader", "protocol": "redis", "to": "s1", "outcome": "fail"});
        step["sent"] = json!(at(time));
        step["ended"] = json!(at(time));
        self.says(time, host, "step", step)
    }

    fn expires(self, host: &str, time: f64) -> Story {
        self.lock(time, "expired", host, Value::Null)
    }

    /// Adds a finding whose evidence is the whole history.
    fn breaks(mut self, guarantee: Guarantee, hosts: &[&str]) -> Story {
        self.checker = guarantee.name();
        self.shows(guarantee, hosts, 1.0, 2.0)
    }
}

#[test]
fn a_request_for_the_lock_of_another_host_names_its_sender() {
    let request = |change| {
        let story = story().leads("c1", 1.0, 9.0).holds("c2", 7.0, 7.0);
        story.lock(8.0, change, "c2", json!({"sender": "c1"}))
    };
    let broken = |story: Story| story.breaks(Guarantee::LockOwner, &["c2", "c1"]);
    let found = &causes([broken(request("renewed"))])[0];
    assert_eq!(found.name, "foreign-renewal");
    assert!(
        found
            .evidence
            .contains("c2 as the holder of 'leader' when a request of c1")
    );
    assert_eq!(named([broken(request("released"))]), "foreign-release");
    // The next grant is no evidence of the anomaly.
    let overwritten = |story| {
        let mut story = broken(story).holds("c1", 8.01, 8.01);
        story.anomalies[0].evidence = vec![1, 2];
        story
    };
    assert_eq!(named([overwritten(request("released"))]), "foreign-renewal");
    let of_standby = story().leads("c2", 6.9, 30.0).holds("c2", 7.0, 7.0);
    assert_eq!(
        named([overwritten(of_standby.lock(
            8.0,
            "released",
            "c2",
            json!({"sender": "c1"})
        ))]),
        ""
    );
}

#[test]
fn the_time_to_live_tells_the_mistakes_of_the_expiry_apart() {
    let leader = || story().leads("c1", 1.0, 30.0);
    let lasting = || leader().lock(1.0, "granted", "c1", json!({"permanent": true, "ttl": null}));
    assert_eq!(named([lasting().breaks(Guarantee::LockExpiry, &["c1"])]), "no-expiry");
    let later = lasting().lock(1.1, "renewed", "c1", Value::Null);
    assert_eq!(
        named([later.breaks(Guarantee::LockExpiry, &["c1"])]),
        "expiry-set-later"
    );
    let grows = leader()
        .holds("c1", 1.0, 1.0)
        .lock(4.0, "renewed", "c1", json!({"ttl": at(9.0)}));
    let found = &causes([grows.breaks(Guarantee::BoundedExpiry, &["c1"])])[0];
    assert!(
        found.evidence.ends_with("grew from 3 s to 9 s.") && found.remedy.contains("to 3 s"),
        "{found:?}"
    );
}

#[test]
fn the_grant_of_an_old_leader_tells_why_it_had_a_rival() {
    let old = |renewed| story().watched().handover(30.0).holds("c1", 1.0, renewed);
    let new = |story: Story| story.holds("c2", 7.0, 29.0);
    assert_eq!(named([old(29.0)]), "works-without-lock");
    assert_eq!(
        named([old(29.0).lock(6.9, "granted", "c2", json!({"key": "other", "holder": null}))]),
        ""
    );
    assert_eq!(named([old(1.0).expires("c1", 4.0).holds("c2", 7.0, 7.0)]), "no-renewal");
    assert_eq!(named([new(old(1.0).expires("c1", 4.0))]), "");
    let released = old(6.0).lock(6.5, "released", "c1", json!({"sender": "c1"}));
    assert_eq!(named([new(released)]), "early-release");
    let outage = |requests: &[f64]| {
        let story = new(old(3.5).fault(act("kill", "s1"), 3.6, 4.2).expires("c1", 6.5));
        named([requests.iter().fold(story, |story, time| story.asks("c1", *time))])
    };
    assert_eq!([&[3.5][..], &[3.5, 8.0]].map(outage), ["renewal-ends", "never-notices"]);
    assert_eq!(
        named([new(old(3.5).fault(cut("c1"), 3.6, 4.2).expires("c1", 6.5))]),
        "never-notices"
    );
}

#[test]
fn a_vacancy_shows_whether_the_lock_was_free() {
    let crashed = || {
        let story = story().watched().leads("c1", 1.0, 5.0).holds("c1", 1.0, 5.0);
        let story = story
            .says(4.9, "c1", "worked", json!({"line": ""}))
            .fault(act("kill", "c1"), 5.0, 20.0);
        let story = story.says(20.0, "c1", "started", json!({"incarnation": 2}));
        story.shows(Guarantee::Recovery, &["c2"], 6.0, 29.0)
    };
    assert_eq!(named([crashed().expires("c1", 8.0)]), "never-campaigns-again");
    assert_eq!(
        named([crashed().expires("c1", 8.0).holds("c2", 8.5, 29.0)]),
        "work-never-starts"
    );
    let tired = crashed().expires("c1", 8.0).holds("c2", 8.5, 29.0);
    assert_eq!(
        named([tired.says(9.0, "c2", "worked", json!({"line": ""}))]),
        "worker-dies"
    );
    assert_eq!(named([crashed()]), "", "the lock has an expiry");
}

#[test]
fn a_job_whose_lock_was_granted_twice_has_a_short_lock() {
    let twice = |key| {
        let story = Story::new(JOBS).job("c1", 5.0, "7").job("c2", 5.5, "7");
        let story = story
            .lock(4.99, "granted", "c1", json!({"ttl": at(0.01)}))
            .expires("c1", 5.01);
        let story = story.lock(5.49, "granted", "c2", json!({"key": key}));
        story.shows(Guarantee::ExactlyOnce, &["c1", "c2"], 5.0, 5.5)
    };
    let found = &causes([twice("leader")])[0];
    assert!(
        found.name == "job-lock-too-short" && found.evidence.contains("after 10 ms"),
        "{found:?}"
    );
    assert_eq!(named([twice("other")]), "job-not-locked");
}

#[test]
fn work_without_an_election_needs_a_host_that_never_had_the_lock() {
    let works = |story: Story| {
        let story = story.watched().leads("c1", 5.0, 30.0).holds("c1", 5.0, 29.0);
        let story = [10.0, 20.0].into_iter().fold(story, |story, time| {
            story.says(time, "c2", "worked", json!({"line": ""}))
        });
        story.shows(Guarantee::ExclusiveWork, &["c2", "c1"], 10.0, 20.0)
    };
    assert_eq!(named([works(story())]), "works-without-lock");
    assert_eq!(named([works(story().holds("c2", 1.0, 1.0).expires("c2", 4.0))]), "");
}

#[test]
fn an_outage_has_ended_a_campaign_only_if_the_standby_had_asked_until_then() {
    let outage = || {
        let story = story()
            .watched()
            .leads("c1", 1.0, 6.0)
            .holds("c1", 1.0, 5.0)
            .expires("c1", 8.0);
        let story = story.fault(act("pause", "s1"), 5.0, 12.0);
        story.shows(Guarantee::Recovery, &["c2"], 12.0, 29.0)
    };
    assert_eq!(named([outage()]), "");
    assert_eq!(named([outage().asks("c2", 4.5)]), "no-reconnect");
}

#[test]
fn a_step_down_with_the_answer_to_an_old_request_shows_a_missing_timeout() {
    let answered = |sent| {
        let mut step = json!({"step": "SET leader", "protocol": "redis", "outcome": "fail"});
        step["sent"] = json!(at(sent));
        step["ended"] = json!(at(13.7));
        let story = story().fault(cut("c1"), 5.0, 13.0).handover(13.8);
        named([story.says(13.7, "c1", "step", step)])
    };
    assert_eq!([5.5, 13.1].map(answered), ["no-timeout", "no-deadline"]);
}

#[test]
fn a_request_that_a_later_one_has_overtaken_shows_no_missing_timeout() {
    let step = |sent, ended| {
        let sent = at(sent);
        let ended = at(ended);
        json!({"step": "SET leader", "protocol": "redis", "outcome": "fail", "sent": sent, "ended": ended})
    };
    let story = story().fault(cut("c1"), 5.0, 13.0).handover(13.8);
    let story = story.says(13.7, "c1", "step", step(13.69, 13.7));
    assert_eq!(named([story.says(13.9, "c1", "step", step(5.5, 13.9))]), "no-deadline");
}

#[test]
fn a_deployment_costs_a_lease_only_if_the_lock_has_expired() {
    let deployment = |end| {
        let story = story()
            .leads("c1", 1.0, 5.0)
            .holds("c1", 1.0, 4.5)
            .leads("c2", 7.0, 30.0);
        let story = story.lock(6.9, end, "c1", Value::Null).holds("c2", 7.0, 8.0);
        named([story.fault(act("terminate", "c1"), 4.9, 9.0)])
    };
    assert_eq!(["expired", "released"].map(deployment), ["keeps-lock-at-shutdown", ""]);
}

#[test]
fn a_missing_takeover_has_a_cause_only_if_the_witness_shows_it() {
    let frozen = || {
        let story = story()
            .leads("c1", 1.0, 30.0)
            .says(4.9, "c1", "worked", json!({"line": ""}));
        story
            .fault(act("pause", "c1"), 5.0, 20.0)
            .shows(Guarantee::Recovery, &["c1"], 5.0, 20.1)
    };
    let session = |server| {
        frozen()
            .watched_on(server)
            .lock(1.0, "granted", "c1", json!({"session": true, "ttl": null}))
    };
    let free = || frozen().watched().holds("c1", 1.0, 5.0).expires("c1", 8.0);
    assert_eq!(by_row([frozen()]), "");
    assert_eq!(by_row([session("postgres")]), "a: lock-outlives-contact");
    assert_eq!(by_row([session("zookeeper")]), "");
    assert_eq!(by_row([free()]), "a: never-campaigns-again");
    assert_eq!(by_row([free().leads("c2", 22.0, 30.0).holds("c2", 22.0, 29.0)]), "");
}

#[test]
fn a_remedy_fits_the_renewals_of_a_lock_whose_first_grant_is_longer() {
    let story = story()
        .leads("c1", 1.0, 30.0)
        .lock(1.0, "granted", "c1", json!({"ttl": at(10.0)}));
    let story = story.lock(2.0, "renewed", "c1", Value::Null);
    let remedy = causes([story.breaks(Guarantee::LockExpiry, &["c1"])]).remove(0).remedy;
    assert!(remedy.contains("time to live of 3 s"), "{remedy}");
}

#[test]
fn a_standby_is_blamed_only_if_no_old_lock_was_in_its_way() {
    let checked = |last_led| {
        let story = story()
            .watched()
            .leads("c1", 1.0, 6.0)
            .holds("c1", 1.0, 5.0)
            .expires("c1", 7.0);
        let story = story
            .fault(cut("c1"), 5.0, 13.0)
            .leads("c2", 7.1, last_led)
            .holds("c2", 7.1, 15.0);
        named([story.shows(Guarantee::Standbys, &["c1"], 30.0, 30.0)])
    };
    assert_eq!([30.0, 15.0].map(checked), ["never-campaigns-again", ""]);
}
