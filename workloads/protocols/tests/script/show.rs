//! Converts the effects and the state of a Raft member to text. A log entry has the form `index/term command`.
use splitbrain_core::Name;
use splitbrain_protocols::raft::log::{Command, Entry};
use splitbrain_protocols::raft::message::{AppendResult, Body, Message, WalRecord};
use splitbrain_protocols::raft::{Effect, Raft, RequestOutcome};

pub fn effect(at: Name, effect: &Effect) -> String {
    match effect {
        Effect::Persist(r) => format!("{at} writes {}", record(r)),
        Effect::Compact(records) => {
            let records: Vec<_> = records.iter().map(record).collect();
            format!("{at} rewrites {}", records.join("; "))
        }
        Effect::Send { to, message: m } => format!("{at}>{to} {}", message(m)),
        Effect::Elected { term } => format!("{at} ELECTED in term {term}"),
        Effect::Deposed { term, why } => format!("{at} DEPOSED from term {term}: {why}"),
        Effect::Applied { index, term, .. } => format!("{at} applies {index}/{term}"),
        Effect::Completed { id, result } => format!("{at} ends #{id}: {}", ended(*result)),
    }
}

fn record(record: &WalRecord) -> String {
    match record {
        WalRecord::Vote { term, vote } => format!("term {term} vote {}", or_nobody(*vote)),
        WalRecord::Append { prev, entries: list } => format!("entries{}", entries(*prev, list)),
        WalRecord::Snapshot(state) => format!("state at {}/{} = {}", state.index, state.term, value(state.value)),
    }
}

fn message(Message { term, body }: &Message) -> String {
    let text = match body {
        Body::PreVote { last_index, last_term } => format!("pre-vote? last {last_index}/{last_term}"),
        Body::PreVoteReply { granted } => format!("pre-vote {}", if *granted { "yes" } else { "no" }),
        Body::RequestVote {
            last_index,
            last_term,
            transfer,
        } => format!(
            "vote? last {last_index}/{last_term}{}",
            if *transfer { " on transfer" } else { "" }
        ),
        Body::VoteReply { granted } => format!("vote {}", if *granted { "yes" } else { "no" }),
        Body::AppendEntries {
            prev_index,
            prev_term,
            entries: list,
            commit,
            round,
        } => format!(
            "append after {prev_index}/{prev_term}{} commit {commit} round {round}",
            entries(*prev_index, list)
        ),
        Body::InstallSnapshot { state, round } => format!("snapshot {}/{} round {round}", state.index, state.term),
        Body::AppendReply { round, result } => match result {
            AppendResult::Matched(index) => format!("stored to {index} round {round}"),
            AppendResult::Conflict { prev, hint } => format!("conflict at {prev} hint {hint} round {round}"),
            AppendResult::Stale => "stale".into(),
            AppendResult::Joining => "joining".into(),
        },
        Body::TimeoutNow => "campaign now".into(),
    };
    format!("[{term}] {text}")
}

fn entries(prev: u64, entries: &[Entry]) -> String {
    let show = |(index, entry): (u64, &Entry)| {
        let command = match entry.command {
            Command::Noop => "noop".into(),
            Command::Configure(membership) => format!("without {}", or_nobody(membership.removed)),
            Command::Set(value) => format!("set {value}"),
            Command::Cas { from, to } => format!("cas {} {to}", value(from)),
        };
        format!(" {index}/{} {command}", entry.term)
    };
    let shown: Vec<_> = (prev + 1..).zip(entries).map(show).collect();
    shown.join(",")
}

fn ended(result: RequestOutcome) -> String {
    match result {
        RequestOutcome::Applied => "done".into(),
        RequestOutcome::Mismatch => "mismatch".into(),
        RequestOutcome::Value { value: v, index } => format!("value {} at {index}", value(v)),
        RequestOutcome::Refused(why) => format!("fail {why}"),
        RequestOutcome::Unknown(why) => format!("info {why}"),
    }
}

pub fn status(raft: &Raft) -> String {
    use splitbrain_core::Role;
    let role = match raft.role() {
        Role::Leader => "leader",
        Role::Candidate if raft.is_pre_candidate() => "pre-candidate",
        Role::Candidate => "candidate",
        Role::Follower => "follower",
    };
    let log = raft.log();
    let first = log.snapshot().index;
    let terms: Vec<_> = log.entries_after(first).iter().map(|e| e.term.to_string()).collect();
    let snapshot = if first > 0 {
        format!("..{first} ")
    } else {
        String::new()
    };
    format!(
        "{role} term {} vote {} leader {} log {snapshot}[{}] commit {} value {}",
        raft.term(),
        or_nobody(raft.voted_for()),
        or_nobody(raft.leader()),
        terms.join(" "),
        raft.commit_index(),
        value(raft.applied_state().value)
    )
}

fn or_nobody(name: Option<Name>) -> String {
    name.map_or("-".into(), |n| n.to_string())
}

fn value(value: Option<u64>) -> String {
    value.map_or("-".into(), |v| v.to_string())
}
