//! Completes the finding of a service with the result of each answer, and selects one if nobody answers.
use super::answer::{Capture, belongs_to, bug_of_election, missed_step_down, with_election, with_work};
use super::list::{List, Subject, is_election};
use super::user_hints::UserHint;
use crate::init::inquiry::predictions::Predictions;
use crate::init::inquiry::proof::Timeline;
use crate::init::inquiry::question::Pick;
use crate::init::inquiry::result::{Bug, Finding};
use crate::init::inquiry::signal::Signal;
use crate::init::inquiry::trial::Setting;
use crate::init::inquiry::wording::words::Rank;
use crate::init::inquiry::work::activity::{Activity, Behaviour};
use crate::init::inquiry::work::service_recording::ServiceRecording;
use crate::init::inquiry::work::values::{Meaning, Values};
use crate::init::inquiry::work::ways::is_at_start;

const MAX_PROPOSALS: usize = 3;

pub(super) struct Outcome<'a> {
    pub service_recording: ServiceRecording<'a>,
    pub all: &'a [Activity<'a>],
    pub setting: &'a Setting,
}

fn capture(values: Option<&Values>) -> Capture {
    match values {
        None => Capture::Nothing,
        Some(values) if values.meaning == Meaning::Key => Capture::Key(values.slot),
        Some(values) if values.meaning == Meaning::Token => Capture::Token(values.slot),
        Some(values) => Capture::Job(values.slot),
    }
}

impl Outcome<'_> {
    /// `tried` is what the trial has found.
    pub fn complete(&self, tried: Finding, list: List, user_hints: &[UserHint]) -> Finding {
        let told = &self.setting.told;
        let view = self.service_recording.view;
        let base = self.with_claims(tried);
        let misses = told.misses(view);
        // A program that never steps down does not log that line.
        let is_missed = misses.iter().any(|(flag, _)| *flag != "deposed");
        let wished = self.wished(&base, user_hints).filter(|_| !is_missed);
        let mut notes: Vec<_> = misses.into_iter().flat_map(|(_, lines)| lines).collect();
        let is_unseen = told.draft.elected.is_some() && told.election(view).is_none();
        notes.extend(is_unseen.then(|| "The pattern elected of the draft matches no line.".to_string()));
        let is_missed = is_missed || is_unseen;
        let mut finding = match wished.filter(|_| !is_unseen) {
            Some(_) if user_hints.is_empty() => self.proposed(&base, &list),
            Some(wished) => wished,
            None => {
                let why =
                    "No line and no accepted request fits the work that you named. A job needs a value that changes.";
                notes.extend((!is_missed).then(|| why.to_string()));
                Finding {
                    proven: Vec::new(),
                    bug: None,
                    ..base.clone()
                }
            }
        };
        if told.hints.deposed.is_some()
            && finding
                .proven
                .first()
                .is_some_and(|signal| signal.observe.elected.is_none())
        {
            notes.push("--deposed is not used, because the plan has no line of an election: add --elected.".into());
        }
        finding.notes.splice(..0, notes);
        if !told.drafts_work() {
            finding.answers = self.answers(&base, &list);
            finding.question = list.question;
        }
        self.test_step_downs(&mut finding);
        finding
    }

    /// Tests the guessed lines of a step-down against all experiments, and against the work of each plan.
    fn test_step_downs(&self, finding: &mut Finding) {
        let ServiceRecording { view, episodes, .. } = self.service_recording;
        let told = &self.setting.told;
        let is_guessed = told.hints.deposed.is_none() && told.draft.deposed.is_none();
        if let Some(best) = finding.proven.first_mut().filter(|_| is_guessed) {
            *best = Predictions::new(best, view).proven(episodes);
            let bug = best.works_after_step_down.then(|| Bug {
                what: "An old leader logged its step-down, and went on working".into(),
                arguments: "--scenario leader-is-isolated",
            });
            finding.bug = finding.bug.take().or(bug);
        }
        let answers = finding.answers.iter_mut().map(|(_, answer)| answer);
        answers
            .chain(&mut finding.fallbacks)
            .for_each(|other| self.test_step_downs(other));
    }

    /// Returns the finding with the election that the user has named, or with one whose only flaw is a bug.
    fn with_claims(&self, tried: Finding) -> Finding {
        let service_recording = self.service_recording;
        let told = &self.setting.told;
        let lacks_step_down = |signal: &&Signal| {
            let timeline = Timeline::new(signal, service_recording.view);
            let is_single = timeline
                .fault_free_crowd(Default::default()..service_recording.fault_free_until(), &[])
                .is_none();
            is_election(signal)
                && signal.rank >= Rank::Stated
                && is_single
                && missed_step_down(&timeline, service_recording).is_some()
        };
        let is_last_resort = tried.proven.is_empty() && !self.all.iter().any(Activity::is_convincing);
        let dropped = tried
            .dropped
            .iter()
            .map(|(signal, _)| signal)
            .filter(|_| is_last_resort)
            .find(lacks_step_down);
        let mut finding = match told.election(service_recording.view).or(dropped.cloned()) {
            Some(signal) => with_election(&tried, &signal, service_recording),
            None => tried,
        };
        // The trial ends without waiting for the step-down in a field.
        let settled = ServiceRecording {
            episodes: &service_recording.episodes[..service_recording.episodes.len().saturating_sub(1)],
            ..service_recording
        };
        if let Some(best) = finding
            .proven
            .first()
            .filter(|signal| is_election(signal) && signal.client.is_none())
            && missed_step_down(&Timeline::new(best, service_recording.view), settled).is_some()
        {
            finding.bug = finding.bug.take().or_else(|| bug_of_election(best, settled));
        }
        finding
    }

    fn with_work(&self, base: &Finding, own: &Activity, capture: Capture) -> Finding {
        // A plan cannot have keys in only one of the two.
        let is_valid = |signal: &Signal| {
            matches!(capture, Capture::Job(_)) || signal.has_keys() == matches!(capture, Capture::Key(_))
        };
        let is_told = self
            .setting
            .told
            .election(self.service_recording.view)
            .is_some_and(|signal| is_valid(&signal));
        let mut finding = with_work(
            base,
            is_told || base.has_selected_work,
            (own, capture, self.setting.told.shape),
            self.all,
            self.service_recording,
        );
        if !base.has_selected_work {
            finding.notes = self.omissions(base, own, &finding.proven[0]);
        }
        finding
    }

    /// Names the election and the line of work that `base` has found, if `signal` lacks them.
    fn omissions(&self, base: &Finding, own: &Activity, signal: &Signal) -> Vec<String> {
        let proven = base
            .proven
            .first()
            .map(|signal| (signal, "its leaders do not fit this work"));
        let stated = base.dropped.iter().find(|(signal, _)| signal.is_stated());
        let election = proven.or(stated.map(|(signal, why)| (signal, why.as_str())));
        let is_needed = !is_election(signal) && signal.way.is_none() && !self.setting.told.draft.is_sampled();
        let election = election.filter(|_| is_needed);
        let work = base.proven.first().and_then(|signal| signal.observe.work.as_ref());
        let work = work.filter(|work| *work != own.track.regex.as_str());
        let of_election = election.map(|(signal, why)| {
            let remedy = match signal.field {
                Some(_) => "put it into the table observe of a draft",
                None => "give --elected and --deposed",
            };
            format!("The plan lacks {}: {why}. To add it, {remedy}.", signal.describe())
        });
        let of_work =
            work.map(|pattern| format!("Only leaders logged '{pattern}'. To check this line too, add the key work."));
        of_election.into_iter().chain(of_work).collect()
    }

    fn wished(&self, base: &Finding, user_hints: &[UserHint]) -> Option<Finding> {
        user_hints.iter().try_fold(base.clone(), |finding, user_hint| {
            let own = user_hint.find(self.all)?;
            let capture = match user_hint.value(own, self.all, self.service_recording) {
                Some(values) if user_hint.is_job => Capture::Job(values.slot),
                values => capture(values),
            };
            Some(self.with_work(&finding, own, capture))
        })
    }

    /// Returns the finding for the best work that all faults have confirmed, with its fallbacks.
    fn proposed(&self, base: &Finding, list: &List) -> Finding {
        let service_recording = self.service_recording;
        let best = base.proven.first();
        let told = &self.setting.told;
        let is_usable = |own: &&Activity| {
            let capture = capture(own.proposed_value(self.all, service_recording));
            let fits = best.is_some_and(|signal| belongs_to(signal, own, capture, service_recording));
            // Without a failover, the work can only show that it ends with its leader.
            let is_alone = best.is_none() || (fits && base.failovers.is_empty());
            let is_tested =
                own.behaviour != Behaviour::Alone || (is_alone && own.stopped_by(service_recording).is_some());
            // Without an election, correct turns look like two leaders.
            let needs_election = capture == Capture::Nothing && own.wins_each_turn(service_recording);
            let is_fixed = needs_election
                || told.names_election()
                || told.draft.is_sampled()
                || best.is_some_and(|signal| {
                    signal.rank == Rank::Known || (signal.has_keys() && capture == Capture::Nothing)
                });
            // The trial has tested its own lines with more faults, and servers repeat many lines that are no work.
            let has_lines = |signal: &Signal| {
                let is_single = own.locks(service_recording).len() < 2 && own.behaviour != Behaviour::Keyed;
                self.setting.are_servers || signal.is_released || (signal.observe.work.is_some() && is_single)
            };
            let is_leaderless = best.is_none() && !told.names_election() && !told.draft.is_sampled();
            (own.is_turn && is_leaderless)
                || (own.is_convincing()
                    && is_tested
                    && (fits || !is_fixed)
                    && !(own.track.is_line && best.is_some_and(has_lines)))
        };
        // Replicas also repeat each other in harmless ways, and the line of a renewal is a weak sign of work.
        let is_last_resort = |own: &&Activity| match own.twice() {
            _ if best.is_some() || told.names_election() || own.is_convincing() => false,
            Some(jobs) => !own.track.slots()[jobs.slot].is_whole,
            None if is_at_start(own, self.all, service_recording) => true,
            None => own.track.is_line && own.behaviour == Behaviour::Moves && !own.is_error,
        };
        let of_work = |own: &Activity| {
            let finding = self.with_work(base, own, capture(own.proposed_value(self.all, service_recording)));
            (Some(own.id), finding)
        };
        let usable = self
            .all
            .iter()
            .filter(is_usable)
            .chain(self.all.iter().filter(is_last_resort));
        let found = usable.take(MAX_PROPOSALS).map(of_work);
        let mut found = found
            .chain(best.map(|_| (None, base.clone())))
            .map(|(id, mut finding)| {
                finding.notes.extend(self.untested_repetition(id, list));
                finding
            });
        match found.next() {
            Some(first) => Finding {
                fallbacks: found.collect(),
                ..first
            },
            None => base.clone(),
        }
    }

    /// Names the first choice if it is a possible bug, and not the track `selected`.
    fn untested_repetition(&self, selected: Option<usize>, list: &List) -> Option<String> {
        let Subject::Work(id, _) = list.subjects.first()? else {
            return None;
        };
        let own = self
            .all
            .iter()
            .find(|activity| activity.id == *id && selected != Some(*id))?;
        let what = own.twice()?.repetitions(self.service_recording)?;
        Some(format!(
            "Possible bug: {what}. This plan does not check that, and `splitbrain init --pick 1` does."
        ))
    }

    fn answers(&self, base: &Finding, list: &List) -> Vec<(Pick, Finding)> {
        let mut answers = Vec::new();
        for (choice, subject) in list.question.choices.iter().zip(&list.subjects) {
            let pick = |value| Pick {
                choice: choice.number,
                value,
            };
            match subject {
                Subject::Election(signal) => {
                    answers.push((pick(0), with_election(base, signal, self.service_recording)))
                }
                Subject::Work(id, slots) => {
                    let Some(own) = self.all.iter().find(|activity| activity.id == *id) else {
                        continue;
                    };
                    answers.push((pick(0), self.with_work(base, own, Capture::Nothing)));
                    for (value, slot) in choice.values.iter().zip(slots) {
                        let capture = match (value.key, value.token) {
                            (true, _) => Capture::Key(*slot),
                            (_, true) => Capture::Token(*slot),
                            _ => Capture::Job(*slot),
                        };
                        answers.push((pick(value.number), self.with_work(base, own, capture)));
                    }
                }
            }
        }
        answers
    }
}
