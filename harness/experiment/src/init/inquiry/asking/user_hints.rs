//! Finds the activities that the hints and the draft name.
use crate::init::inquiry::hints::{Told, pattern};
use crate::init::inquiry::work::activity::{Activity, Behaviour};
use crate::init::inquiry::work::service_recording::ServiceRecording;
use crate::init::inquiry::work::tracks::Tracks;
use crate::init::inquiry::work::values::{Meaning, Values};
use crate::init::inquiry::work::ways::is_at_start;
use regex::Regex;

/// Work or a job that the user has named.
pub(super) struct UserHint {
    regex: Regex,
    /// Longest word of the hint, in lower case.
    word: String,
    /// The track of a pattern in the draft.
    drafted: Option<usize>,
    pub is_job: bool,
}

/// Returns the user hints, and adds their tracks.
pub(super) fn user_hints(told: &Told, tracks: &mut Tracks) -> Vec<UserHint> {
    let mut follow = |pattern: &str, is_line| {
        let id = tracks.follow(pattern, is_line, true)?;
        tracks.all[id].is_told = true;
        Some((id, tracks.all[id].regex.clone()))
    };
    let mut found = Vec::new();
    for (hint, is_job) in [(&told.hints.work, false), (&told.hints.job, true)] {
        let Some(hint) = hint else { continue };
        let own = pattern(hint, is_job);
        let word = hint.split(|c: char| !c.is_alphabetic()).max_by_key(|word| word.len());
        let word = word.unwrap_or_default().to_lowercase();
        let drafted = None;
        follow(&own, false);
        found.extend(follow(&own, true).map(|(_, regex)| UserHint {
            regex,
            word,
            drafted,
            is_job,
        }));
    }
    let draft = &told.draft;
    let writes = draft
        .write_patterns()
        .iter()
        .map(|pattern| (pattern, false, pattern.contains("<job>")));
    let lines = draft
        .work
        .iter()
        .map(|pattern| (pattern, true, false))
        .chain(draft.job.iter().map(|pattern| (pattern, true, true)));
    if let Some((own, is_line, is_job)) = writes.chain(lines).next()
        && let Some((id, regex)) = follow(&own.replace("<job>", "<key>"), is_line)
    {
        found.push(UserHint {
            regex,
            word: String::new(),
            drafted: Some(id),
            is_job,
        });
    }
    found
}

/// Returns `true` if the first jobs all occur again. A meaning comes from few hits, which can all be from one batch.
fn repeats_later(activity: &Activity, job: &Values) -> bool {
    let track = activity.track;
    job.seen.iter().take(2).all(|&(_, value)| {
        let mut same = track
            .hits
            .iter()
            .filter(|&hit| track.value(hit, job.slot) == Some(value));
        same.nth(1).is_some()
    })
}

impl UserHint {
    /// Returns the best activity that fits. A hint names a statement rather than one of its values.
    pub fn find<'l, 'a>(&self, all: &'l [Activity<'a>]) -> Option<&'l Activity<'a>> {
        let fits = |activity: &&Activity| match self.drafted {
            Some(id) => activity.id == id,
            None => activity
                .samples
                .iter()
                .take(20)
                .all(|sample| self.regex.is_match(&sample.text)),
        };
        let usable = all
            .iter()
            .filter(fits)
            .filter(|activity| !self.is_job || self.job(activity).is_some());
        usable.min_by_key(|activity| {
            let is_named = activity.track.regex.as_str().to_lowercase().contains(&self.word) && !activity.track.is_told;
            let is_repeated = self.is_job
                && self.job(activity).is_some_and(|job| {
                    activity.twice().is_none() && (job.meaning > Meaning::Unique || repeats_later(activity, job))
                });
            (
                activity.behaviour == Behaviour::Passing && activity.twice().is_none(),
                activity.is_error || activity.is_locking,
                is_repeated,
                !activity.is_convincing(),
                !is_named,
            )
        })
    }

    fn job<'l, 'a>(&self, activity: &'l Activity<'a>) -> Option<&'l Values<'a>> {
        let is_marked = |values: &&Values| {
            values.seen.iter().take(3).all(|(sample, _)| {
                let marked = self
                    .regex
                    .captures(&sample.text)
                    .and_then(|captures| captures.name("key"));
                let own = activity.track.slots()[values.slot].find(&sample.text);
                marked
                    .zip(own)
                    .is_some_and(|(marked, own)| own.range().contains(&marked.start()))
            })
        };
        let is_named = |values: &&Values| activity.track.slots()[values.slot].name.to_lowercase() == self.word;
        let mut plausible = activity
            .values
            .iter()
            .filter(|values| !matches!(values.meaning, Meaning::Key | Meaning::Token | Meaning::Other));
        let marked = activity.values.iter().find(is_marked);
        let best = marked.or(plausible.clone().find(is_named)).or(plausible.next());
        // The user has said that it is a job, whatever its values look like.
        best.or(activity.values.first())
    }

    /// Returns the value that the plan captures. Work on all replicas at once is a bug, and no pool.
    pub fn value<'l, 'a>(
        &self,
        own: &'l Activity<'a>,
        all: &[Activity],
        service_recording: ServiceRecording,
    ) -> Option<&'l Values<'a>> {
        match self.is_job {
            true => self.job(own),
            false => own
                .proposed_value(all, service_recording)
                .filter(|values| match self.drafted {
                    Some(_) => values.meaning == Meaning::Key,
                    None if own.behaviour == Behaviour::Turns => own.locks(service_recording).is_empty(),
                    None if own.behaviour == Behaviour::Passing => {
                        own.twice().is_some() || is_at_start(own, all, service_recording)
                    }
                    None => own.behaviour <= Behaviour::Alone,
                }),
        }
    }
}
