//! Converts Splitbrain's own history format to operations for the models of `splitbrain_linear`.
//!
//! The register operations `get`, `set` and `cas` become `read`, `write` and `cas`. All other operations keep their
//! names. The value of a converted event depends on the operation:
//!
//! - For `read`, the value is the number that was read, or nil if no number was read.
//! - For `next` (get a new id), the value is the id, or nil if none was returned.
//! - For `write` and `insert`, the value is the written number.
//! - For `fenced`, the value is the host that STONITH stopped.
//! - For `cas`, the value is the list `[from to]`.
//! - For `run` (run a job), the value is the id of the job.
//! - For `acquire`, the value is the fencing token, or nil if no token was returned.
//! - For `campaign`, `resign`, `release`, `digest` and `scan`, the value is nil.
//! - For `observe`, the value is the list `[role epoch token reign leader]`, or nil if the host did not answer.
//!
//! For other events, such as faults, the conversion changes neither the event's name nor its process.
use splitbrain_core::history::{self, ReadError};
use splitbrain_core::op::{Role, Status};
use splitbrain_core::{Body, Event, Kind, Name, Process};
use splitbrain_linear::formats::{self, EventKind, OpEvent, Value};
use std::io::BufRead;

/// Returns whether a file that starts with these bytes is a Splitbrain history.
pub fn is_native_history(start: &[u8]) -> bool {
    let object = start.trim_ascii_start().strip_prefix(b"{");
    object.is_some_and(|rest| rest.trim_ascii_start().starts_with(b"\"splitbrain\""))
}

/// Reader that converts the events of a history to operations.
pub struct Reader<R> {
    history: history::Reader<R>,
}

impl<R: BufRead> Reader<R> {
    /// Creates a reader and reads the header of the history.
    pub fn new(input: R) -> Result<Reader<R>, ReadError> {
        let history = history::Reader::new(input)?;
        Ok(Reader { history })
    }

    /// Returns the reason why the file is incomplete, or `None` if the file is complete. Call this function after the
    /// last event was read.
    pub fn truncation_reason(&self) -> Option<&'static str> {
        (self.history.partial_line_bytes > 0).then_some("the last line is incomplete and was ignored")
    }
}

impl<R: BufRead> Iterator for Reader<R> {
    type Item = Result<OpEvent, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        let event = self.history.next_event().transpose()?;
        Some(event.map(|event| operation(&event, self.history.line_number())))
    }
}

fn operation(event: &Event, line: u64) -> OpEvent {
    let (f, value) = operation_value(&event.body).unwrap_or_else(|| other_value(&event.body));
    let process = match event.process {
        Process::Client(n) => formats::Process::Client(i64::from(n)),
        Process::Host(name) => formats::Process::Other(name.as_str().into()),
        Process::Nemesis => formats::Process::Other("nemesis".into()),
        Process::Control => formats::Process::Other("control".into()),
    };
    let kind = match event.kind {
        Kind::Invoke => EventKind::Invoke,
        Kind::Ok => EventKind::Ok,
        Kind::Fail => EventKind::Fail,
        Kind::Info => EventKind::Info,
    };
    let mut operation = OpEvent::new(process, kind, f, value);
    operation.line = line;
    operation.time = Some(event.time.0);
    operation.error = event.error.as_deref().map(Box::from);
    operation
}

/// A number above `i64::MAX` becomes text.
fn number(n: u64) -> Value {
    i64::try_from(n).map_or_else(|_| text(&n.to_string()), Value::Int)
}

fn optional(n: Option<u64>) -> Value {
    n.map_or(Value::Nil, number)
}

fn text(text: &str) -> Value {
    Value::Text(text.into())
}

fn name(name: Name) -> Value {
    text(name.as_str())
}

fn operation_value(body: &Body) -> Option<(&'static str, Value)> {
    Some(match body {
        Body::Observe { answer, .. } => ("observe", answer.as_ref().map_or(Value::Nil, status)),
        Body::Write { value, .. } | Body::Set { value, .. } => ("write", number(*value)),
        Body::Read { value, .. } | Body::Get { value, .. } => ("read", optional(*value)),
        Body::Cas { from, to, .. } => ("cas", Value::List(vec![optional(*from), number(*to)])),
        Body::Campaign { .. } => ("campaign", Value::Nil),
        Body::Resign { .. } => ("resign", Value::Nil),
        Body::Next { id, .. } => ("next", optional(*id)),
        Body::Run { job, .. } => ("run", number(*job)),
        Body::Acquire { token, .. } => ("acquire", optional(token.map(|token| token.0))),
        Body::Release { .. } => ("release", Value::Nil),
        Body::Digest { .. } => ("digest", Value::Nil),
        Body::Insert { value, .. } => ("insert", number(*value)),
        Body::Scan { .. } => ("scan", Value::Nil),
        Body::Reconfigure { server, .. } => ("reconfigure", name(*server)),
        Body::Fenced { target, .. } => ("fenced", name(*target)),
        _ => return None,
    })
}

fn other_value(body: &Body) -> (&'static str, Value) {
    match body {
        Body::Elected {
            host,
            epoch,
            token,
            reign,
        } => {
            let epoch = optional(epoch.to_option().map(|epoch| epoch.0));
            let token = optional(token.map(|token| token.0));
            ("elected", Value::List(vec![name(*host), epoch, token, number(reign.0)]))
        }
        Body::Deposed { host, reign, .. } => ("deposed", Value::List(vec![name(*host), number(reign.0)])),
        Body::Applied { host, index, term, .. } => {
            ("applied", Value::List(vec![name(*host), number(*index), number(*term)]))
        }
        Body::Stored {
            seq, token, value, by, ..
        } => {
            let values = vec![number(*seq), number(token.0), number(*value), name(*by)];
            ("stored", Value::List(values))
        }
        Body::Rejected { token, value, by, .. } => {
            let values = vec![number(token.0), number(*value), name(*by)];
            ("rejected", Value::List(values))
        }
        Body::Started { host, .. } => ("started", name(*host)),
        Body::Ready { host } => ("ready", name(*host)),
        Body::Exited { how, .. } => ("exited", text(how)),
        Body::Stonith { host, .. } => ("stonith", name(*host)),
        Body::Abandoned { host, .. } => ("abandoned", name(*host)),
        Body::Voted { candidate, .. } => ("voted", name(*candidate)),
        Body::Logged { line, .. } => ("logged", text(line)),
        Body::Renewed { ttl_ms, .. } => ("renewed", number(*ttl_ms)),
        Body::Expired { age_ms, .. } => ("expired", number(*age_ms)),
        Body::KeyMissing { host, .. } => ("key-missing", name(*host)),
        Body::Replica { server, revision, .. } => ("replica", Value::List(vec![name(*server), number(*revision)])),
        Body::Rows { values, .. } => ("rows", Value::List(values.iter().copied().map(number).collect())),
        Body::Worked { line, .. } => ("worked", text(line)),
        Body::Pattern { line, .. } => ("pattern", text(line)),
        Body::Surveyed { observation, .. } => ("surveyed", text(observation.text())),
        Body::Fatal { line, .. } => ("fatal", text(line)),
        Body::Standby { elected, .. } => ("standby", number(u64::from(*elected))),
        Body::Effects { runs, .. } => (
            "effects",
            Value::List(runs.iter().map(|run| text(&run.writer)).collect()),
        ),
        Body::FenceRequest { target, .. } => ("fence-request", name(*target)),
        Body::Garbage { what, .. } => ("garbage", text(what)),
        Body::Fault(step) => ("fault", text(&step.description)),
        Body::Heal(step) => ("heal", text(&step.description)),
        Body::Verify(step) => ("verify", text(&step.description)),
        Body::Stalled { duration } => ("stalled", number(duration.0)),
        Body::SchedulingDelay { duration } => ("scheduling-delay", number(duration.0)),
        Body::Episode { number: episode } => ("episode", number(u64::from(*episode))),
        Body::Aim { why, .. } => ("aim", text(why)),
        Body::Phase { phase } => ("phase", text(&format!("{phase:?}").to_lowercase())),
        Body::Aborted { why, .. } => ("aborted", text(why)),
        // No model reads what the witnesses, the taps and the observers of keys report.
        _ => ("reported", Value::Nil),
    }
}

fn status(status: &Status) -> Value {
    let role = match status.role {
        Role::Leader => "leader",
        Role::Candidate => "candidate",
        Role::Follower => "follower",
    };
    Value::List(vec![
        text(role),
        optional(status.epoch.map(|epoch| epoch.0)),
        optional(status.token.map(|token| token.0)),
        optional(status.reign.map(|reign| reign.0)),
        status.leader.map_or(Value::Nil, name),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::{Environment, Plan};

    const HISTORY: &str = r#"{"splitbrain":1,"seed":7,"plan":PLAN,"hosts":[HOST],"promises":[]}
{"index":0,"time":5,"process":2,"type":"invoke","f":"cas","value":{"host":"n1","from":null,"to":4}}
{"index":1,"time":6,"process":2,"type":"fail","f":"cas","value":{"host":"n1","from":null,"to":4},"error":"mismatch"}
{"index":2,"time":7,"process":3,"type":"ok","f":"get","value":{"host":"n1","value":9}}
{"index":3,"time":7,"process":3,"type":"ok","f":"set","value":{"host":"n1","value":18446744073709551615}}
{"index":4,"time":8,"process":"n1","type":"info","f":"ready","value":{"host":"n1"}}
{"index":5,"time":8,"process":4,"type":"ok","f":"observe","value":{"host":"n1","answer":{"role":"leader","reign":2}}}
"#;

    #[test]
    fn events_become_operations() {
        let plan = serde_json::to_string(&Plan::new("raft", Environment::Sim)).unwrap();
        let host = r#"{"name":"n1","role":"member","asked":true}"#;
        let file = HISTORY.replace("PLAN", &plan).replace("HOST", host);
        assert!(is_native_history(file.as_bytes()) && !is_native_history(b"{\"process\":0}"));
        let mut reader = Reader::new(file.as_bytes()).unwrap();
        let events: Vec<_> = reader.by_ref().map(Result::unwrap).collect();
        assert_eq!(reader.truncation_reason(), None);
        let lines: Vec<_> = events
            .iter()
            .map(|e| format!("{} {} {} {}", e.line, e.kind.name(), e.f, e.value))
            .collect();
        let expected = [
            "2 invoke cas [nil 4]",
            "3 fail cas [nil 4]",
            "4 ok read 9",
            "5 ok write \"18446744073709551615\"",
            "6 info ready \"n1\"",
            "7 ok observe [\"leader\" nil nil 2 nil]",
        ];
        assert_eq!(lines, expected);
        assert_eq!(
            (events[0].time, events[1].error.as_deref()),
            (Some(5), Some("mismatch"))
        );
        let mut reader = Reader::new(&file.as_bytes()[..file.len() - 1]).unwrap();
        assert_eq!(
            (reader.by_ref().count(), reader.truncation_reason().is_some()),
            (5, true)
        );
    }
}
