//! Judges by its words whether a text is about gaining or losing the leadership.
use regex::Regex;
use std::borrow::Cow;
use std::sync::LazyLock;

/// How much the words of a clue suggest that it is the signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// No word is about leadership.
    Unrelated,
    /// A word is about leadership.
    Related,
    /// The words state the change, such as `became leader`.
    Stated,
    /// The clue is the signal of a well-known library.
    Known,
}

fn words(pattern: &str) -> Regex {
    Regex::new(&format!("(?i){pattern}")).expect("the pattern is valid")
}

static SUBJECT: LazyLock<Regex> = LazyLock::new(|| {
    words(concat!(
        r"lead|primary|master|\blease|\block|\belect|\bactive\b|coordinator|\bowner",
        r"|campaign|\bclaim|\bmutex|in charge|semaphore|\bslot|\bpermits?\b",
    ))
});
static SHARED: LazyLock<Regex> = LazyLock::new(|| words(r"semaphore|\bslot|\bpermits?\b"));
static GAIN: LazyLock<Regex> = LazyLock::new(|| {
    words(concat!(
        r"bec[ao]m|acquired|elected|\bwon\b|promoted|\bnow\b|\bam\b|obtained|gained|granted|\bgot\b",
        r"|claimed|took|taking|assum|transition|enter|started lead|\bholding\b|in charge",
        r"|leader start|(lead\w*|master|primary)\W{1,4}true\b",
    ))
});
static NOT_YET: LazyLock<Regex> = LazyLock::new(|| {
    words(concat!(
        r"wait|attempt|\btry|retry|\bnot\b|n't|\bno\b|fail|error|unable|follow|standby|secondary|passive|candidate",
        "|campaigning|acquiring",
    ))
});
static LOSS: LazyLock<Regex> = LazyLock::new(|| {
    words(concat!(
        r"\blost\b|\blos(e|ing|s)\b|no longer|\bnot\b|revoked|relinquish|releas|expired|stopped",
        r"|giv\w+ up|gave up|unlock|leader stop|\b(is|am|has)?(lead\w*|master|primary)\W{1,4}false\b",
    ))
});
static STEP_DOWN: LazyLock<Regex> = LazyLock::new(|| words(r"step\w*[ _-]?down|deposed|demot|resign|abdicat"));
/// The whole message of a program that calls its two changes `elected` and `revoked`.
static REVOKED: LazyLock<Regex> = LazyLock::new(|| words(r"^\W*(\w+\W+)?(revoked|relinquished|unelected)\W*$"));
static ERROR: LazyLock<Regex> =
    LazyLock::new(|| words(r"error|fail|exception|unable|could ?n[o']t|can(no|')t|timeout|timed out|refused|retry"));
static ERROR_REPORT: LazyLock<Regex> = LazyLock::new(|| {
    words(concat!(
        r"(?-i:\b(ERROR|FATAL|CRITICAL|Errno|Traceback)\b|\w(Error|Exception)\b)|level\W{1,4}error|\[error\]",
        r#"|\b(critical|fatal)[/:]|(?-i:^[EF]\d{4} )|\berr(or)?="[^"<]|connection refused"#,
        r#"|\b(failed|error): +[^\d ]|\bfailed to\b|^\s+(at |File ")"#,
    ))
});
static LOCK: LazyLock<Regex> =
    LazyLock::new(|| words(r"\b(is|has)?(lease|lock|mutex|leader|leadership|leading|master)\b"));
static LOST: LazyLock<Regex> = LazyLock::new(|| words(r"\blost\b|no longer|stopped"));
static JOB: LazyLock<Regex> = LazyLock::new(|| words(r"\b(job|task|cron)"));
static END: LazyLock<Regex> = LazyLock::new(|| words(r"\b(finished|completed|done|succeeded|ended)\b"));
static BEGINNING: LazyLock<Regex> = LazyLock::new(|| words(r"\b(start(ed|ing)?|beg[iau]n(s|ning)?)\b"));
static QUEUED: LazyLock<Regex> = LazyLock::new(|| words(r"\b(deferr|enqueu|queued)"));
static SKIPPED: LazyLock<Regex> = LazyLock::new(|| words(r"skip|already|another|other|\bdue\b|check|poll"));
static NO_LEADER: LazyLock<Regex> = LazyLock::new(|| words(r"no (?:\w+ )?leader"));
static FOLLOWER: LazyLock<Regex> = LazyLock::new(|| words(r"follower|standby|secondary|passive|backup"));
/// The role between two others in Raft. Programs with a lock use the word for each replica.
static CANDIDATE: LazyLock<Regex> = LazyLock::new(|| words(r"\b(role|state|became|now)\b.*\bcandidate\b"));
/// What a replica does about a lock that it lacks.
static WAITING: LazyLock<Regex> =
    LazyLock::new(|| words(r"wait\w* (for|to)|another|held by|campaigning|(try|attempt)\w* to (acquire|gain|obtain)"));
static SESSION_END: LazyLock<Regex> = LazyLock::new(|| words(r"session (expired|lost|ended|done)$"));
/// Curator still leads while it is suspended, unless it has the standard error policy.
static DISCONNECTION: LazyLock<Regex> =
    LazyLock::new(|| words(r"connection (is )?(lost|disconnected)|State change: SUSPENDED"));
static RENEWAL: LazyLock<Regex> = LazyLock::new(|| words("renew|extend|refresh"));
static STOP: LazyLock<Regex> = LazyLock::new(|| words(r"\b(stop(ped|ping)?|paused|shut(ting)? down|deactivated)\b"));
static ROLE: LazyLock<Regex> = LazyLock::new(|| words("^(state)?(leader|leading|primary|master|active)$"));
static EPOCH: LazyLock<Regex> = LazyLock::new(|| words("(term|epoch|generation|ballot)$"));
/// Numbers that can grow with each election, but that two leaders can share.
static POSITION: LazyLock<Regex> = LazyLock::new(|| words("(index|offset|zxid|id|seq|time|ts|at|size|count|port)$"));
/// A new leader shares the term of its last entry with its predecessor.
static PAST: LazyLock<Regex> = LazyLock::new(|| words(r"(last|log|snapshot|applied|commit\w*)[\W_]?(term|epoch)$"));
/// The end of the words before the id of a job.
static JOB_LABEL: LazyLock<Regex> = LazyLock::new(|| words(r"\b((job|task)[ _-]?(id)?|j?id)\W*$"));
/// The borders between the words of an event such as `lock_lost` or `onLeaderStop`.
static JOINT: LazyLock<Regex> = LazyLock::new(|| words(r"_|(leader(?:ship)?)(?-i:([A-Z][a-z]))"));
const LEADING: &str = "leader|primary|master|active";
const FOLLOWING: &str = "follower|candidate|standby|secondary|passive|backup|slave";
static PROMOTION: LazyLock<Regex> = LazyLock::new(|| change_of_role(FOLLOWING, LEADING));
static DEMOTION: LazyLock<Regex> = LazyLock::new(|| change_of_role(LEADING, FOLLOWING));

/// Matches `A -> B`, `from A to B` and `old=A new=B`.
fn change_of_role(old: &str, new: &str) -> Regex {
    words(&format!(r"({old})\W*(>|→|\bto\b|\bnew( ?(state|role))?)\W*({new})\b"))
}

fn separated(phrase: &str) -> Cow<'_, str> {
    JOINT.replace_all(phrase, "$1 $2")
}

/// Ranks a part of a log line as the line of a new leader.
pub fn rank_election(phrase: &str) -> Rank {
    let phrase = &*separated(phrase);
    if PROMOTION.is_match(phrase) && !ERROR.is_match(phrase) {
        return Rank::Stated;
    }
    let is_negative = NOT_YET.is_match(phrase) || LOSS.is_match(phrase) || STEP_DOWN.is_match(phrase);
    match (SUBJECT.is_match(phrase) && !is_negative, GAIN.is_match(phrase)) {
        (true, true) => Rank::Stated,
        (true, false) => Rank::Related,
        (false, _) => Rank::Unrelated,
    }
}

/// Ranks a part of a log line as the line of a leader that steps down.
pub fn rank_step_down(phrase: &str) -> Rank {
    let phrase = &*separated(phrase);
    let plain = [&STEP_DOWN, &REVOKED, &DEMOTION, &NO_LEADER];
    let is_plain = plain.iter().any(|words| words.is_match(phrase));
    match is_plain || (SUBJECT.is_match(phrase) && LOSS.is_match(phrase)) {
        _ if PROMOTION.is_match(phrase) => Rank::Unrelated,
        true if is_only_error(phrase) => Rank::Related,
        true => Rank::Stated,
        false if names_follower(phrase) || is_waiting(phrase) || SESSION_END.is_match(phrase) => Rank::Related,
        false => Rank::Unrelated,
    }
}

/// Returns `true` if `phrase` has the role of a replica that does not lead.
pub fn names_follower(phrase: &str) -> bool {
    let phrase = &*separated(phrase);
    FOLLOWER.is_match(phrase) || CANDIDATE.is_match(phrase)
}

/// Exchanges the roles of a candidate and of a follower in `pattern`. Returns `None` if it has neither.
pub fn with_other_role(pattern: &str) -> Option<String> {
    let pairs = [
        ("candidate", "follower"),
        ("Candidate", "Follower"),
        ("CANDIDATE", "FOLLOWER"),
    ];
    let mut roles = pairs.into_iter().flat_map(|(a, b)| [(a, b), (b, a)]);
    roles.find_map(|(old, new)| pattern.contains(old).then(|| pattern.replace(old, new)))
}

/// Lets the pattern of a promotion match both roles from which a member can become the leader.
pub fn from_any_role(pattern: String) -> String {
    let old = PROMOTION.captures(&pattern).and_then(|found| found.get(1));
    match old.and_then(|old| Some((old.range(), with_other_role(old.as_str())?))) {
        Some((range, other)) => {
            let mut roles = [&pattern[range.clone()], &other];
            roles.sort_unstable();
            let before = &pattern[..range.start];
            let after = &pattern[range.end..];
            format!("{before}(?:{}){after}", roles.join("|"))
        }
        None => pattern,
    }
}

/// Returns the words with which a line reports a lost connection.
pub fn disconnection(line: &str) -> Option<&str> {
    Some(DISCONNECTION.find(line)?.as_str())
}

fn is_waiting(phrase: &str) -> bool {
    SUBJECT.is_match(phrase) && WAITING.is_match(phrase) && !RENEWAL.is_match(phrase) && !ERROR.is_match(phrase)
}

/// Returns `true` if `phrase` stops what the pattern `elected` has started.
pub fn stops(phrase: &str, elected: &str) -> bool {
    let mut names = elected
        .split(|c: char| !c.is_alphabetic())
        .filter(|word| word.len() > 4);
    let phrase = phrase.to_lowercase();
    STOP.is_match(&phrase) && !ERROR.is_match(&phrase) && names.any(|name| phrase.contains(&name.to_lowercase()))
}

/// Ranks a field of a status page with the value that one replica shows.
pub fn rank_field(name: &str, value: &str) -> Rank {
    let is_own = value.contains("{name}") || value.contains("{ip}");
    let is_true = is_own || ["1", "true", "yes", "200"].contains(&value.to_ascii_lowercase().as_str());
    let name = name.replace(['_', '/', '-'], " ");
    // Workers and connections are also called active.
    let is_about_leader = SUBJECT.is_match(&name.replace("active ", ""));
    match ROLE.is_match(value) || (is_true && is_about_leader) {
        true => Rank::Stated,
        false if is_about_leader || FOLLOWER.is_match(&name) => Rank::Related,
        false => Rank::Unrelated,
    }
}

/// Returns `true` if a text names something that several replicas may hold at once.
pub fn names_semaphore(text: &str) -> bool {
    SHARED.is_match(text)
}

/// Returns `true` if a word of a message is about the election itself, and therefore no key.
pub fn is_no_key(word: &str) -> bool {
    word.chars().all(char::is_alphabetic) && (SUBJECT.is_match(word) || GAIN.is_match(word) || LOSS.is_match(word))
}

/// Returns `true` if a field or a label with this name can be an epoch.
pub fn names_epoch(name: &str) -> bool {
    EPOCH.is_match(name) && !PAST.is_match(name)
}

/// Returns `true` if a number with this label is a position in a log or in time.
pub fn names_position(name: &str) -> bool {
    POSITION.is_match(name) || PAST.is_match(name)
}

/// Returns `true` if a line has the form of an error report. A word such as `errors` is not enough.
pub fn is_error_report(line: &str) -> bool {
    ERROR_REPORT.is_match(line)
}

/// Returns `true` if a text says that a replica has taken or kept its lock.
pub fn is_claim(text: &str) -> bool {
    let text = &*separated(text);
    LOCK.is_match(text) && (RENEWAL.is_match(text) || GAIN.is_match(text) || text.contains("still"))
}

/// Returns `true` if the words of a line suggest that it is no work. This only breaks ties.
pub fn is_about_election(line: &str) -> bool {
    SUBJECT.is_match(line) || NOT_YET.is_match(line) || line.to_ascii_lowercase().contains("heartbeat")
}

/// Returns `true` if a text reports an error, and does not say that the leadership has ended.
pub fn is_only_error(text: &str) -> bool {
    ERROR.is_match(text) && !STEP_DOWN.is_match(text) && !LOST.is_match(text)
}

/// Returns `true` if a text says that a job has ended.
pub fn names_end(text: &str) -> bool {
    END.is_match(&separated(text))
}

/// Returns `true` if two texts differ only in a word for the start and one for the end.
pub fn are_start_and_end(start: &str, end: &str) -> bool {
    BEGINNING.is_match(start) && END.is_match(end) && BEGINNING.replace(start, "") == END.replace(end, "")
}

/// Returns `true` if a text says that a job enters a queue.
pub fn names_queueing(text: &str) -> bool {
    QUEUED.is_match(text)
}

/// Returns `true` if the word after `text` is the id of a job.
pub fn precedes_job_id(text: &str) -> bool {
    JOB_LABEL.is_match(text)
}

/// Returns `true` if a text says that a replica leaves a job to another one, or only looks for one.
pub fn names_skip(text: &str) -> bool {
    SKIPPED.is_match(text)
}

/// Returns `true` if a text says that a job runs.
pub fn names_job(text: &str) -> bool {
    JOB.is_match(text) && !NOT_YET.is_match(text) && !SKIPPED.is_match(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_or_a_field_marks_an_error() {
        for line in [
            "critical/Api: no peer",
            "E0102 05:20:46 sync",
            r#"retry err="no watch""#,
        ] {
            assert!(is_error_report(line), "{line}");
        }
        for line in ["sent a critical alert", r#"synced err="""#, r#"synced error="<nil>""#] {
            assert!(!is_error_report(line), "{line}");
        }
    }

    #[test]
    fn a_promotion_matches_from_both_roles() {
        let patterns = ["Candidate -> Leader", "Follower -> Leader"].map(|line| from_any_role(line.into()));
        assert_eq!(patterns, ["(?:Candidate|Follower) -> Leader"; 2]);
        assert_eq!(rank_election(&patterns[0]), Rank::Stated);
        assert_eq!(from_any_role("Leader -> Follower".into()), "Leader -> Follower");
    }

    #[test]
    fn the_term_of_an_entry_is_no_epoch() {
        let names = ["/term", "/raft_term", "/last_log_term", "lastSnapshotTerm"];
        assert_eq!(names.map(names_epoch), [true, true, false, false]);
    }

    #[test]
    fn a_change_of_role_and_the_name_of_an_event_state_their_direction() {
        for (won, lost) in [
            ("state: CANDIDATE -> LEADER", "state: LEADER -> FOLLOWER"),
            ("changed from standby to active", "changed from active to standby"),
            ("old_role=follower new_role=leader", "old_role=leader new_role=follower"),
            ("acquired_lock", "lock_lost"),
            ("onLeaderStart", "onLeaderStop"),
        ] {
            assert_eq!([rank_election(won), rank_step_down(lost)], [Rank::Stated; 2], "{won}");
            assert_eq!(
                [rank_election(lost), rank_step_down(won)],
                [Rank::Unrelated; 2],
                "{won}"
            );
        }
        assert!(rank_election("follower connected to leader") < Rank::Stated);
    }
}
