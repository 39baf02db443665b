//! Tests of the clues in the writes that the tap has read.
use super::*;

const ONLY_WRITES: &str = "writes = 'SET'";
const WITH_LOG: &str = "elected = 'won'\ndeposed = 'lost'\nwrites = 'SET'";

impl Story {
    fn wrote(self, host: &str, token: Option<u64>, seconds: impl IntoIterator<Item = u32>) -> Story {
        seconds.into_iter().map(f64::from).fold(self, |story, time| {
            let mut write = json!({"kind": "SET", "protocol": "redis", "outcome": "ok", "token": token});
            write["sent"] = json!(at(time));
            write["ended"] = json!(at(time));
            story.says(time, host, "wrote", write)
        })
    }

    /// Adds an anomaly of the order whose evidence are the writes at 8 s and at 11 s.
    fn misordered(self, severity: Severity) -> Story {
        let mut story = self.shows(Guarantee::OrderedEffects, &["c1", "c2"], 8.0, 11.0);
        let evidence = [8.0, 11.0].map(|time| story.events.iter().filter(|event| event.0 < time).count() as u64);
        story.anomalies[0].evidence = evidence.into();
        story.anomalies[0].severity = severity;
        story
    }
}

fn paused(observe: &'static str) -> Story {
    Story::new(observe).fault(act("pause", "c1"), 5.0, 10.9).handover(6.0)
}

#[test]
fn the_end_of_the_writes_is_no_step_down() {
    let story = |observe| {
        let story = paused(observe).wrote("c1", None, (2..5).chain(11..30));
        story
            .wrote("c2", None, 8..30)
            .shows(Guarantee::ExclusiveWork, &["c1", "c2"], 11.0, 29.0)
    };
    assert_eq!(by_row([story(WITH_LOG)]), "a: works-after-loss");
    assert_eq!(by_row([story(ONLY_WRITES)]), "");
}

#[test]
fn a_rival_that_begins_to_write_in_a_shutdown_shows_an_early_release() {
    let story = |rival_from| {
        let story = Story::new(ONLY_WRITES).fault(act("terminate", "c1"), 5.5, 12.0);
        let story = story.wrote("c1", None, 2..11).wrote("c2", None, rival_from..30);
        story.shows(Guarantee::ExclusiveWork, &["c1", "c2"], rival_from.into(), 10.0)
    };
    assert_eq!(named([story(6)]), "early-release");
    assert_eq!(named([story(4)]), "");
}

#[test]
fn the_tokens_of_a_late_write_tell_its_cause() {
    let story = |old, new| paused(WITH_LOG).wrote("c1", old, [2, 11]).wrote("c2", new, [8]);
    let cause = |story: Story, severity| causes([story.misordered(severity)]).remove(0).evidence;
    assert!(cause(story(None, None), Severity::Hazard).contains("after the pause"));
    assert!(cause(story(Some(1), Some(2)), Severity::Violation).contains("accepted a late row of c1"));
    let elected = story(Some(1), Some(2)).leads("c1", 10.95, 30.0);
    assert!(cause(elected, Severity::Violation).contains("In a new reign"));
}
