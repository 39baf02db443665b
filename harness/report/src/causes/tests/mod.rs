//! Tests of the rules on short artificial histories. The target `cli` has those on recorded runs.
mod with_witness;
mod with_writes;

use super::catalogue::CATALOGUE;
use super::*;
use serde_json::{Value, json};
use splitbrain_core::{Event, Header, Nanos, Verdict};

const SIGNAL: &str = "elected = 'won'\ndeposed = 'lost'\nwork = 'billed'";
const JOBS: &str = "job = 'job (?P<key>.+)'";

/// A run of 30 s with three candidates and a lease of 2 s.
struct Story {
    observe: &'static str,
    servers: Vec<&'static str>,
    /// Role of the three hosts that can lead.
    role: &'static str,
    events: Vec<(f64, Value)>,
    anomalies: Vec<Anomaly>,
    checker: &'static str,
    versions: Value,
    doubts_signals: bool,
}

fn at(seconds: f64) -> Nanos {
    Nanos::millis((seconds * 1000.0) as u64)
}

fn cut(host: &str) -> Value {
    json!({"act": "block", "links": [format!("{host}>s1"), format!("s1>{host}")]})
}

fn act(name: &str, host: &str) -> Value {
    json!({"act": name, "hosts": [host], "grace": "10s"})
}

fn clock(host: &str, offset: &str) -> Value {
    json!({"act": "clock", "hosts": [host], "skew": {"clocks": "realtime", "offset": offset}})
}

impl Story {
    fn new(observe: &'static str) -> Story {
        let story = Story {
            observe,
            servers: vec!["s1"],
            role: "candidate",
            events: Vec::new(),
            anomalies: Vec::new(),
            checker: "checker",
            versions: json!({}),
            doubts_signals: false,
        };
        story.event(30.0, json!("control"), "info", "phase", json!({"phase": "end"}))
    }

    fn event(mut self, time: f64, process: Value, kind: &str, f: &str, value: Value) -> Story {
        self.events
            .push((time, json!({"process": process, "type": kind, "f": f, "value": value})));
        self
    }

    fn says(self, time: f64, host: &str, f: &str, mut value: Value) -> Story {
        value["host"] = host.into();
        self.event(time, host.into(), "info", f, value)
    }

    /// Adds a reign. One that ends before the run does has a step-down.
    fn leads(self, host: &str, from: f64, to: f64) -> Story {
        let client = json!(self.events.len());
        let reign = self.events.len();
        let answer = json!({"host": host, "answer": {"role": "leader", "reign": reign}});
        let story = self
            .says(from, host, "elected", json!({"reign": reign}))
            .event(to - 0.02, client.clone(), "invoke", "observe", json!({"host": host}))
            .event(to - 0.01, client, "ok", "observe", answer);
        match to < 30.0 {
            true => story.says(to, host, "deposed", json!({"reign": reign, "why": "lost"})),
            false => story,
        }
    }

    fn fault(self, mut action: Value, from: f64, to: f64) -> Story {
        if action["act"] != "terminate" {
            action.as_object_mut().unwrap().remove("grace");
        }
        let kind = match action["act"].as_str().unwrap() {
            "block" => "partition",
            "impair" => "dns",
            same => same,
        };
        let step = json!({"fault": self.events.len(), "kind": kind, "what": "x", "targets": [], "action": action});
        let mut story = self;
        for (time, f) in [(from, "fault"), (to, "heal")] {
            for kind in ["invoke", "ok"] {
                story = story.event(time, "nemesis".into(), kind, f, step.clone());
            }
        }
        story
    }

    fn job(self, host: &str, time: f64, key: &str) -> Story {
        self.says(time, host, "job", json!({"key": key}))
    }

    fn shows(mut self, guarantee: Guarantee, hosts: &[&str], from: f64, to: f64) -> Story {
        self.anomalies.push(Anomaly {
            severity: Severity::Violation,
            guarantee,
            title: String::new(),
            explanation: Vec::new(),
            evidence: (0..self.events.len() as u64).collect(),
            hosts: hosts.iter().map(|host| host.parse().unwrap()).collect(),
            from: at(from),
            to: at(to),
            overlap: None,
        });
        self
    }

    /// Lets c1 lead until `to`, and c2 from 7 s on.
    fn handover(self, to: f64) -> Story {
        let story = self.leads("c1", 1.0, to).leads("c2", 7.0, 30.0);
        if to > 7.0 {
            story.shows(Guarantee::Exclusion, &["c1", "c2"], 7.0, to)
        } else {
            story
        }
    }

    fn read(self) -> Reading {
        self.render(Reading::of)
    }

    fn render<T>(mut self, render: impl FnOnce(&Run) -> T) -> T {
        let plan = format!(
            "system = 'candidate'\nenvironment = 'local'\n[deploy]\nservers = 'redis'
             [deploy.candidate]\ncommand = 'python3 app.py'\n[deploy.candidate.observe]\n{}",
            self.observe
        );
        let host = |role: &'static str| move |name: &&str| json!({"name": name, "role": role, "asked": true});
        let hosts = self
            .servers
            .iter()
            .map(host("server"))
            .chain(["c1", "c2", "c3"].iter().map(host(self.role)));
        let promise = json!({"guarantee": "progress", "holds": "never", "failure_timeout": at(2.0), "source": ""});
        let header = json!({
            "splitbrain": 1, "seed": 1, "plan": toml::from_str::<Value>(&plan).unwrap(),
            "hosts": hosts.collect::<Vec<_>>(), "promises": [promise], "beliefs": "", "versions": self.versions,
        });
        let header: Header = serde_json::from_value(header).unwrap();
        self.events.sort_by(|a, b| a.0.total_cmp(&b.0));
        let event = |(index, (time, mut event)): (usize, (f64, Value))| {
            event["index"] = json!(index);
            event["time"] = json!(at(time));
            serde_json::from_str(&event.to_string()).unwrap()
        };
        let events: Vec<Event> = self.events.into_iter().enumerate().map(event).collect();
        let mut verdicts = vec![Verdict::new(self.checker, String::new(), self.anomalies)];
        if self.doubts_signals {
            verdicts.push(Verdict::new("signals", String::new(), Vec::new()));
            verdicts[1].validity = splitbrain_core::Validity::Unknown;
        }
        let run = crate::Run {
            header: &header,
            events: &events,
            verdicts: &verdicts,
            replay_command: "",
            title: "",
            partial_line_bytes: 0,
            facts: &Default::default(),
        };
        render(&run)
    }
}

fn story() -> Story {
    Story::new(SIGNAL)
}

fn causes(stories: impl IntoIterator<Item = Story>) -> Vec<Diagnosis> {
    let readings: Vec<_> = stories.into_iter().map(Story::read).collect();
    diagnose(&["a", "b", "c"].into_iter().zip(&readings).collect::<Vec<_>>())
}

/// Returns the causes with their rows.
fn by_row(stories: impl IntoIterator<Item = Story>) -> String {
    let describe = |cause: &Diagnosis| format!("{}: {}", cause.rows.concat(), cause.name);
    causes(stories).iter().map(describe).collect::<Vec<_>>().join("; ")
}

fn named(stories: impl IntoIterator<Item = Story>) -> String {
    causes(stories)
        .into_iter()
        .map(|cause| cause.name)
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn a_sketch_shows_servers_that_lead_and_can_lose_its_setup() {
    let mut story = story().leads("c1", 1.0, 5.0).leads("c2", 7.0, 30.0);
    story.servers = Vec::new();
    story.role = "server";
    let mut sketch = story.fault(act("pause", "c3"), 20.0, 25.0).read().sketch.unwrap();
    sketch.cut_setup();
    let lanes = json!([{"host": "c1"}, {"host": "c2", "leads": [[0.0, 11.0]]}, {"host": "c3"}]);
    assert_eq!(
        serde_json::to_value(sketch).unwrap(),
        json!({"seconds": 11.0, "lanes": lanes, "faults": [["x", [1.0, 6.0]]]})
    );
}

#[test]
fn only_a_leader_whose_work_has_stopped_for_good_must_merely_step_down() {
    let remedy = |work: &[f64]| {
        let story = story().fault(cut("c1"), 5.0, 13.0).handover(13.2);
        let works = |story: Story, time: &f64| story.says(*time, "c1", "worked", json!({"line": "billed"}));
        causes([work.iter().fold(story, works)]).remove(0).remedy
    };
    assert!(remedy(&[6.5]).contains("Step down, and log 'lost', at most 1.5 s after"));
    for later in [12.0, 20.0] {
        assert!(remedy(&[6.5, later]).starts_with("Stop the work 'billed' at most 1.5 s after"));
    }
}

#[test]
fn the_catalogue_is_complete() {
    let mut clue = Clue::new(clue::Harm::Vacancy, "c1".parse().unwrap(), at(1.0), at(2.0));
    use clue::Figure::*;
    for figure in [Outage, Delay, Stay, Contact, Overlap, Age, Since, Lock] {
        clue = clue.measure(figure, at(1.0));
    }
    for cause in &CATALOGUE.causes {
        let variant = cause.variant.iter().map(|variant| &variant.remedy);
        let general = cause.settings.values().chain([&cause.remedy]).chain(variant);
        let general = general.map(|text| Terms::default().fill(text, None));
        let evidence = cause.rules.iter().map(|rule| rule.evidence.replace("{fault}", ""));
        for text in general.chain(evidence.map(|text| Terms::default().fill(&text, Some(&clue)))) {
            assert!(!text.contains('{'), "{}: {text}", cause.name);
        }
        for rule in &cause.rules {
            let mut refuting = cause.refuted_by.iter().chain(&rule.unless);
            assert!(
                !rule.harm.is_empty() && refuting.all(|sign| !rule.shows.contains(sign)),
                "{}",
                cause.name
            );
        }
        for covered in &cause.covers {
            let other = CATALOGUE.causes.iter().find(|other| other.name == *covered).unwrap();
            assert!(
                !other.covers.contains(&cause.name),
                "{covered} and {} hide each other",
                cause.name
            );
        }
        let page = page(&cause.name).unwrap();
        let right = examples::counterparts(&cause.example, &cause.wrong);
        let is_shown = |definition: &&str| page.contains(definition) && cause.wrong.trim() != *definition;
        assert!(!cause.rules.is_empty() && right.iter().all(is_shown), "{}", cause.name);
        assert_eq!(
            right.len(),
            cause.wrong.split_terminator("\n\n").count(),
            "{}",
            cause.name
        );
        assert_eq!(names().filter(|name| *name == cause.name).count(), 1);
    }
    assert!(library_patterns().all(|(name, _)| CATALOGUE.libraries[name].fits(&name.to_lowercase())));
}

#[test]
fn the_moment_of_the_step_down_tells_the_causes_apart() {
    for (fault, step_down, expected) in [
        (cut("c1"), 6.5, ""),
        (cut("c1"), 9.0, "notices-late"),
        (cut("c1"), 13.2, "no-deadline"),
        (cut("c1"), 18.0, "no-timeout"),
        (cut("c1"), 30.0, "never-notices"),
        (act("pause", "c1"), 13.5, "paused-leader"),
        (act("pause", "c1"), 20.0, "notices-late"),
        (act("pause", "c1"), 30.0, "never-notices"),
        (clock("s1", "+1h"), 8.0, "server-forgets"),
        (clock("c2", "+1h"), 8.0, "compares-clocks"),
        (cut("c2"), 30.0, "leads-without-server"),
        (act("terminate", "c1"), 9.0, "early-release"),
        (cut("c3"), 9.0, ""),
    ] {
        let found = named([story().fault(fault.clone(), 5.0, 13.0).handover(step_down)]);
        assert_eq!(found, expected, "{fault} and a step-down at {step_down}");
    }
    assert_eq!(
        named([story().fault(act("terminate", "c3"), 6.8, 9.0).handover(8.0)]),
        "foreign-release"
    );
}

#[test]
fn a_remedy_has_the_figures_of_the_run_and_the_names_of_the_plan() {
    let late = &causes([story().fault(cut("c1"), 5.0, 13.0).handover(7.92)])[0];
    let seen = "c1 led for 2.9 s without an answer of the servers, although its lease is 2 s. For the last 0.9 s, c2";
    assert!(
        late.evidence.starts_with(seen) && late.remedy.starts_with("Stop at most 1.5 s"),
        "{late:?}"
    );
    let stuck = &causes([story().fault(cut("c1"), 5.0, 13.0).handover(13.2)])[0];
    assert!(stuck.remedy.starts_with("Stop the work 'billed'"), "{stuck:?}");
    assert!(
        stuck.settings.is_empty(),
        "a Python program with Redis need not use redis-py"
    );
    let mut user = story().fault(cut("c1"), 5.0, 13.0).handover(13.2);
    user.versions = json!({"redis-py": ""});
    let settings = causes([user])[0].settings.concat();
    assert!(settings.contains("to 0.4 s, and turn the retries off"), "{settings}");
}

#[test]
fn a_row_has_the_causes_of_its_own_run() {
    let silence = || story().fault(cut("c1"), 5.0, 13.0).handover(13.2);
    let one_lease = story().leads("c1", 5.0, 30.0).leads("c2", 7.1, 30.0);
    let one_lease = one_lease.shows(Guarantee::Exclusion, &["c1", "c2"], 7.1, 30.0);
    assert_eq!(
        by_row([silence(), one_lease, silence()]),
        "b: no-renewal; ac: no-deadline"
    );
}

#[test]
fn a_step_down_that_follows_the_clock_and_not_the_network_shows_a_wall_clock() {
    let set_back = |step_down| {
        let story = story().fault(cut("c1"), 5.0, 15.0).fault(clock("c1", "-1h"), 5.1, 13.0);
        named([story.handover(step_down)])
    };
    assert_eq!([13.3, 15.2, 9.0].map(set_back), ["wall-clock", "", ""]);
}

#[test]
fn a_fault_that_is_too_small_or_elsewhere_changes_no_cause() {
    let between_replicas = json!({"act": "block", "links": ["c1>c2"]});
    for fault in [clock("c1", "+20ms"), between_replicas] {
        let story = story()
            .fault(fault, 0.5, 20.0)
            .leads("c1", 5.0, 30.0)
            .leads("c2", 7.1, 30.0);
        assert_eq!(
            named([story.shows(Guarantee::Exclusion, &["c1", "c2"], 7.1, 30.0)]),
            "no-renewal"
        );
    }
}

#[test]
fn a_step_down_without_a_majority_refutes_a_missing_quorum_check() {
    let isolated = |step_down| {
        let links = ["c1>c2", "c2>c1", "c1>c3", "c3>c1"];
        let story = story().fault(json!({"act": "block", "links": links}), 5.0, 13.0);
        let mut story = story.leads("c1", 1.0, step_down).leads("c2", 7.0, 30.0);
        story.servers = Vec::new();
        story.role = "member";
        named([story.shows(Guarantee::Quorum, &["c1"], 5.0, step_down)])
    };
    assert_eq!([13.2, 10.0].map(isolated), ["no-quorum-check", ""]);
}

#[test]
fn a_reign_that_may_have_had_no_grant_says_nothing_about_its_end() {
    let dns = json!({"act": "impair", "hosts": ["c1"], "fault": 1, "impairment": {"dns": "fail"}});
    assert_eq!(
        named([story().fault(dns.clone(), 2.0, 9.0).handover(30.0)]),
        "never-notices"
    );
    assert_eq!(named([story().fault(dns, 0.5, 9.0).handover(30.0)]), "");
}

#[test]
fn a_doubtful_step_down_selects_no_cause() {
    let isolated = |doubts_signals| {
        let work = |story: Story, time| story.says(f64::from(time), "c1", "worked", json!({"line": ""}));
        let mut story = (2..14).fold(story().fault(cut("c1"), 5.0, 12.9).handover(6.5), work);
        story.doubts_signals = doubts_signals;
        named([story.shows(Guarantee::ExclusiveWork, &["c1", "c2"], 7.0, 13.0)])
    };
    assert_eq!([false, true].map(isolated), ["works-after-loss", ""]);
}

#[test]
fn a_limit_hides_no_other_violation() {
    let paused = || story().fault(act("pause", "c1"), 5.0, 13.0).handover(13.5);
    assert_eq!(
        named([paused().shows(Guarantee::LeaderPerEpoch, &["c1"], 20.0, 21.0)]),
        ""
    );
    let works = [15.0, 16.0].into_iter().fold(paused(), |story, time| {
        story.says(time, "c1", "worked", json!({"line": ""}))
    });
    assert_eq!(
        named([works.shows(Guarantee::ExclusiveWork, &["c1", "c2"], 13.0, 16.0)]),
        "works-after-loss"
    );
}

#[test]
fn a_vacancy_has_a_cause_only_if_the_lock_is_known_to_be_free_or_taken() {
    let vacant = |fault, kind| {
        story()
            .leads("c1", 1.0, 5.1)
            .fault(fault, 5.0, 20.0)
            .shows(kind, &["c2"], 6.0, 29.0)
    };
    assert_eq!(named([vacant(act("kill", "s1"), Guarantee::Recovery)]), "");
    assert_eq!(named([vacant(cut("c1"), Guarantee::Progress)]), "");
    let restarted =
        vacant(act("kill", "c1"), Guarantee::Recovery).says(20.0, "c1", "started", json!({"incarnation": 2}));
    assert_eq!(by_row([restarted]), "");
    let mut only_work = vacant(act("kill", "c1"), Guarantee::Recovery);
    only_work.observe = "work = 'billed'";
    assert_eq!(
        named([only_work.says(20.0, "c1", "started", json!({"incarnation": 2}))]),
        ""
    );
    for (servers, expected) in [
        (["s1", "s2", "s3"], "stays-with-failed-server"),
        (["s1", "db", "queue"], ""),
    ] {
        let stalled = story().leads("c1", 1.0, 5.1).fault(act("pause", "s1"), 5.0, 20.0);
        let mut stalled = stalled.shows(Guarantee::Progress, &["c2"], 6.0, 20.0);
        stalled.servers = servers.into();
        assert_eq!(named([stalled]), expected);
    }
    let idle = story()
        .leads("c1", 1.0, 30.0)
        .says(4.9, "c1", "worked", json!({"line": ""}));
    assert_eq!(
        named([idle
            .fault(cut("c1"), 5.0, 6.0)
            .shows(Guarantee::Recovery, &["c1"], 4.9, 29.0)]),
        "worker-dies"
    );
}

#[test]
fn a_repeated_job_is_a_mistake_unless_its_worker_has_failed() {
    for (fault, expected) in [
        (Some(clock("c2", "-500ms")), "job-lock-too-short"),
        (Some(act("pause", "c2")), "job-lock-too-short"),
        (Some(act("kill", "c1")), "job-interrupted"),
        (Some(cut("c3")), ""),
        (None, "job-not-locked"),
    ] {
        let twice = Story::new(JOBS).job("c1", 5.0, "7").job("c2", 5.5, "7");
        let twice = fault
            .into_iter()
            .fold(twice, |story, fault| story.fault(fault, 4.0, 5.4));
        assert_eq!(
            named([twice.shows(Guarantee::ExactlyOnce, &["c1", "c2"], 5.0, 5.5)]),
            expected
        );
    }
}

#[test]
fn the_end_of_the_first_run_tells_why_a_job_ran_again() {
    let run = |story: Story, host, key, from, to: Option<f64>| {
        let finish = |story: Story, to| story.says(to, host, "job-finished", json!({"key": key}));
        to.into_iter().fold(story.job(host, from, key), finish)
    };
    let twice = |fault, finished, again: f64| {
        let story = Story::new("job = 'job (?P<key>.+)'\nfinished = 'done (?P<key>.+)'").fault(fault, 5.0, 9.0);
        let story = run(
            run(story, "c1", "7", 4.2, finished),
            "c2",
            "7",
            again,
            Some(again + 1.0),
        );
        story.shows(Guarantee::ExactlyOnce, &["c1", "c2"], 4.2, again)
    };
    for (fault, finished, again, expected) in [
        (act("terminate", "c1"), Some(6.0), 5.2, "a: early-release"),
        (act("terminate", "c1"), Some(8.0), 6.3, ""),
        (act("terminate", "c1"), None, 5.2, "a: job-interrupted"),
        (clock("c2", "+1h"), Some(6.0), 5.2, "a: compares-clocks"),
        (clock("s1", "+1h"), Some(6.0), 5.2, "a: server-forgets"),
        (cut("c1"), Some(9.5), 6.3, "a: job-outlives-lock"),
        (cut("c1"), Some(5.5), 6.3, "a: result-not-recorded"),
        (act("kill", "s1"), None, 9.5, "a: result-not-recorded"),
        (act("kill", "s1"), Some(5.5), 6.3, ""),
        (act("kill", "c1"), Some(4.3), 6.3, ""),
    ] {
        assert_eq!(by_row([twice(fault.clone(), finished, again)]), expected, "{fault}");
    }
    let later = run(twice(cut("c1"), Some(9.5), 6.3), "c1", "8", 12.0, None).job("c2", 12.5, "8");
    let mut later = later.shows(Guarantee::ExactlyOnce, &["c1", "c2"], 12.0, 12.5);
    later.anomalies[1].evidence.reverse();
    assert_eq!(
        by_row([later]),
        "",
        "the limit does not explain the job 8, which no fault has held up"
    );
}

#[test]
fn a_job_that_two_hosts_start_at_once_is_a_race_only_if_it_is_an_exception() {
    let jobs = |repeated: std::ops::Range<u32>, gap: f64| {
        let story = Story::new(JOBS).job("c2", f64::from(repeated.start) + gap, &repeated.start.to_string());
        let again = |story: Story, n: u32| story.job("c2", f64::from(n) + gap, &n.to_string());
        let story = repeated.clone().skip(1).fold(story, again);
        let story = (1..30).fold(story, |story, n| story.job("c1", f64::from(n), &n.to_string()));
        let mut story = story.shows(Guarantee::ExactlyOnce, &["c1", "c2"], 0.0, 30.0);
        story.anomalies[0].evidence.clear();
        (story, repeated.start)
    };
    let found = |(mut story, first): (Story, u32)| {
        let before = story.events.iter().filter(|event| event.0 < f64::from(first)).count();
        story.anomalies[0].evidence.push(before as u64);
        by_row([story])
    };
    let paused = |(story, first): (Story, u32)| (story.fault(act("pause", "c2"), 5.5, 12.5), first);
    assert_eq!(found(jobs(20..21, 0.01)), "a: claim-not-atomic");
    assert_eq!(found(paused(jobs(20..21, 0.01))), "a: claim-not-atomic");
    assert_eq!(found(jobs(20..21, 0.5)), "");
    assert_eq!(found(jobs(2..30, 0.01)), "a: job-not-locked");
    assert_eq!(found(paused(jobs(17..21, 0.01))), "");
    assert_eq!(found(paused(jobs(17..30, 0.01))), "");
}

#[test]
fn two_elections_at_once_are_a_race_only_if_the_lock_has_worked_before() {
    let both = |story: Story, gap: f64| {
        let story = story.leads("c1", 10.0, 11.5).leads("c2", 10.0 + gap, 30.0);
        named([story.shows(Guarantee::Exclusion, &["c1", "c2"], 10.0 + gap, 11.5)])
    };
    let earlier = || story().leads("c3", 1.0, 5.0);
    assert_eq!(both(earlier(), 0.01), "claim-not-atomic");
    assert_eq!(both(earlier(), 0.5), "");
    assert_eq!(both(story(), 0.01), "");
    assert_eq!(both(earlier().fault(act("pause", "c1"), 4.0, 9.9), 0.01), "");
}

#[test]
fn a_sketch_draws_double_work_from_the_return_of_the_old_leader() {
    let work = |story: Story, (time, host)| story.says(time, host, "worked", json!({"line": ""}));
    let story = [(4.0, "c1"), (7.0, "c2"), (20.0, "c1"), (25.0, "c2")]
        .into_iter()
        .fold(story().handover(6.0), work);
    let sketch = story
        .shows(Guarantee::ExclusiveWork, &["c1", "c2"], 7.0, 25.0)
        .read()
        .sketch;
    assert_eq!(
        serde_json::to_value(sketch).unwrap()["anomalies"],
        json!([[20.0, 25.0]])
    );
}

#[test]
fn a_finding_without_a_cause_gets_the_last_lines_and_the_most_frequent_one() {
    let (text, page) = story().handover(30.0).render(|run| {
        let mut logs = crate::Logs::new(run);
        let mut add = |host: &str, time, text: &str| logs.add(host.parse().unwrap(), "app", at(time), text);
        for second in 1..7 {
            add("c1", f64::from(second), &format!("before {second}"));
        }
        add("c2", 6.5, "<b>waits</b>");
        add("c2", 8.0, "once");
        for second in 9..12 {
            add("c1", f64::from(second), &format!("attempt {second} failed"));
        }
        let excerpt = Excerpt::of(run, &logs).unwrap();
        (excerpt.to_text(100), excerpt.to_html().into_string())
    });
    let expected = "no known cause
  The last lines before the harm at 7.00 s:
     4.00 s  c1 app: before 4
     5.00 s  c1 app: before 5
     6.00 s  c1 app: before 6
     6.50 s  c2 app: <b>waits</b>
  The most frequent line during the harm, 3 times:
     9.00 s  c1 app: attempt 9 failed
";
    assert_eq!(text, expected);
    assert!(page.contains("&lt;b&gt;waits"), "{page}");
}
