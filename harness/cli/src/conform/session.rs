//! Communication with one candidate process. The session detects contradictory messages, for example a `deposed` event
//! from a candidate that was not the leader.
use splitbrain_core::op::{Answer, Outcome, Role, Status};
use splitbrain_core::wire::{CandidateLine, Request};
use splitbrain_core::{Epoch, Op, Reign, Token, UnsolicitedEvent};
use splitbrain_live::conformance::{Candidate, ReadResult};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Time within which a candidate must exit after its standard input is closed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leadership {
    pub epoch: Option<Epoch>,
    pub token: Option<Token>,
    pub reign: Reign,
}

/// Connection to one candidate process.
pub(super) struct Session {
    candidate: Candidate,
    /// Maximum time to wait for one answer.
    pub timeout: Duration,
    /// Maximum time to wait until the candidate is ready or elected.
    pub election_timeout: Duration,
    next_id: u64,
    /// Whether the candidate has sent `ready`.
    pub ready: bool,
    /// Current leadership of the candidate, according to its events. `None` if the candidate does not lead.
    pub leadership: Option<Leadership>,
    /// Highest value of the counter `reign` that the candidate has reported so far. A candidate numbers its periods of
    /// leadership with `reign`.
    highest_reign: Reign,
    pending: BTreeSet<u64>,
    answers: BTreeMap<u64, Outcome>,
    /// Lines that violate the format of the protocol.
    pub invalid_lines: Vec<String>,
    /// Answers whose id matches no pending request.
    pub invalid_ids: Vec<String>,
    /// Messages that contradict earlier messages of the candidate.
    pub contradictions: Vec<String>,
    /// Whether the candidate has closed its standard output.
    pub closed: bool,
}

impl Session {
    pub fn new(candidate: Candidate, timeout: Duration, election_timeout: Duration) -> Session {
        Session {
            candidate,
            timeout,
            election_timeout,
            next_id: 1,
            ready: false,
            leadership: None,
            highest_reign: Reign(0),
            pending: BTreeSet::new(),
            answers: BTreeMap::new(),
            invalid_lines: Vec::new(),
            invalid_ids: Vec::new(),
            contradictions: Vec::new(),
            closed: false,
        }
    }

    /// Reads lines until `condition` is true. Returns `false` after the timeout, or if the candidate has closed its
    /// output.
    pub fn wait_until(&mut self, timeout: Duration, condition: impl Fn(&Session) -> bool) -> bool {
        let deadline = Instant::now() + timeout;
        while !condition(self) {
            match self.candidate.read(deadline) {
                ReadResult::Line(Ok(line)) => match CandidateLine::parse(&line) {
                    Ok(line) => self.line(line),
                    Err(garbage) => self.invalid_lines.push(garbage.to_string()),
                },
                ReadResult::Line(Err(why)) => self.invalid_lines.push(why),
                ReadResult::End(unfinished) => {
                    if unfinished > 0 {
                        self.invalid_lines
                            .push(format!("the last {unfinished} bytes have no newline"));
                    }
                    self.closed = true;
                    return false;
                }
                ReadResult::TimedOut => return false,
            }
        }
        true
    }

    /// Creates a request for an operation, which is given as JSON. Returns the id and the text of the request.
    pub fn create_request(&mut self, op: &str) -> (u64, String) {
        let id = self.next_id;
        self.next_id += 1;
        self.pending.insert(id);
        (id, format!("{{\"id\":{id},\"op\":{op}}}\n"))
    }

    /// Writes `text` to the candidate. Write errors are ignored, because `wait_until` detects when the candidate exits.
    pub fn send(&mut self, text: &str) {
        self.candidate.write(text);
    }

    /// Waits for the answer to request `id`.
    pub fn wait_for_answer(&mut self, id: u64) -> Option<Outcome> {
        self.wait_until(self.timeout, |session| session.answers.contains_key(&id));
        self.answers.get(&id).cloned()
    }

    /// Sends an operation and waits for the answer.
    pub fn execute_op(&mut self, op: Op) -> Option<Outcome> {
        let id = self.next_id;
        self.next_id += 1;
        self.pending.insert(id);
        let request = serde_json::to_string(&Request { id, op }).expect("serialization to JSON cannot fail");
        self.send(&format!("{request}\n"));
        self.wait_for_answer(id)
    }

    /// Closes the candidate's standard input, and waits until the candidate exits. Returns the exit status. If the
    /// candidate is still running after 5 s, the function kills it and returns `None`.
    pub fn finish(&mut self) -> Option<String> {
        self.candidate.close_stdin();
        let deadline = Instant::now() + EXIT_TIMEOUT;
        while !self.closed && Instant::now() < deadline {
            self.wait_until(deadline.saturating_duration_since(Instant::now()), |_| false);
        }
        self.candidate.wait_exit(deadline).map(|status| status.to_string())
    }

    fn line(&mut self, line: CandidateLine) {
        if !self.ready && line != CandidateLine::Event(UnsolicitedEvent::Ready) {
            self.invalid_lines.push(format!(
                "this line was sent before ready: {line}",
                line = line.to_json()
            ));
        }
        match line {
            CandidateLine::Event(event) => self.event(event),
            CandidateLine::Answer { id, outcome } => {
                if let Outcome::Ok(answer) = &outcome {
                    self.check_leadership(*answer);
                }
                if !self.pending.remove(&id) {
                    let why = match self.answers.contains_key(&id) {
                        true => "answered twice",
                        false => "answered but never sent",
                    };
                    self.invalid_ids.push(format!("request {id} was {why}"));
                }
                self.answers.entry(id).or_insert(outcome);
            }
        }
    }

    fn event(&mut self, event: UnsolicitedEvent) {
        match event {
            UnsolicitedEvent::Ready if self.ready => self.invalid_lines.push("ready was sent twice".to_string()),
            UnsolicitedEvent::Ready => self.ready = true,
            UnsolicitedEvent::Elected { epoch, token, reign } => {
                if reign <= self.highest_reign {
                    let before = self.highest_reign;
                    self.contradictions
                        .push(format!("elected in reign {reign} after reign {before}"));
                }
                self.highest_reign = self.highest_reign.max(reign);
                let epoch = epoch.to_option();
                self.leadership = Some(Leadership { epoch, token, reign });
            }
            UnsolicitedEvent::Deposed { reign, .. } => match self.leadership.take() {
                Some(current) if current.reign == reign => {}
                Some(current) => self.contradictions.push(format!(
                    "deposed in reign {reign}, but the current reign is {current_reign}",
                    current_reign = current.reign
                )),
                None => self.contradictions.push(format!(
                    "deposed in reign {reign}, but the candidate was not the leader"
                )),
            },
            other => {
                let line = CandidateLine::Event(other).to_json();
                self.invalid_lines
                    .push(format!("candidates must not send this event: {line}"));
            }
        }
    }

    /// Checks that an answer about leadership agrees with the candidate's earlier events.
    fn check_leadership(&mut self, answer: Answer) {
        let answered = match answer {
            Answer::Status(Status {
                role: Role::Leader,
                epoch,
                token,
                reign: Some(reign),
                ..
            }) => Some(Leadership { epoch, token, reign }),
            Answer::Status(_) => None,
            _ => return,
        };
        if answered != self.leadership {
            let show = |leadership: Option<Leadership>| match leadership {
                None => "no leadership".to_string(),
                Some(Leadership { epoch, token, reign }) => {
                    let number = |n: Option<u64>| n.map_or("none".to_string(), |n| n.to_string());
                    let epoch = number(epoch.map(|e| e.0));
                    let token = number(token.map(|t| t.0));
                    format!("reign {reign} with epoch {epoch} and token {token}")
                }
            };
            self.contradictions.push(format!(
                "observe returned {answer}, but the last event reported {event}",
                answer = show(answered),
                event = show(self.leadership)
            ));
        }
    }
}
