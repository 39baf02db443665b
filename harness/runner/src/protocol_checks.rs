//! Checks that a candidate's messages to the runner do not contradict each other.
//!
//! If a candidate wrongly believes that it is the leader, the run continues, because the checkers find this error
//! later. If a candidate contradicts its own earlier messages, the run fails, because the candidate's answers cannot be
//! trusted. The following rules apply until the process is restarted:
//!
//! - The candidate sends `ready` only once.
//! - Each `elected` event has a higher number in its `reign` field than the previous one. A *reign* is one period of
//!   leadership of the candidate.
//! - The candidate never answers as the leader for a period of leadership that has ended. A period ends when the
//!   candidate sends `deposed` or is elected again.
//! - A `deposed` event refers to a period of leadership that has already started.
//!
//! The most common mistake is to answer as the leader after stepping down. For example, a leader prepares its response
//! to `observe`, then steps down and sends `deposed`, and only then sends the response.
//!
//! The run also fails if a candidate does not answer after all faults are healed.
use splitbrain_core::event::UnsolicitedEvent;
use splitbrain_core::op::{Answer, Role, Status};
use splitbrain_core::{Name, Nanos, Reign, RunView, SmallMap};

/// Number of consecutive timeouts after which a host is reported as unresponsive.
const MAX_TIMEOUTS: u32 = 3;

#[derive(Default)]
pub(crate) struct ProtocolChecks(SmallMap<Name, HostState>);

/// State of the protocol checks for one host since its last start.
#[derive(Default)]
struct HostState {
    ready: bool,
    /// Latest period of leadership that the candidate has mentioned in any message.
    highest: Reign,
    /// Latest period of leadership that the candidate has announced with an `elected` event.
    elected: Reign,
    /// Most recently ended period of leadership.
    ended: Reign,
    /// Time at which the host last responded to an operation.
    last_answer: Nanos,
    /// Number of operations that have timed out since the host last responded.
    timeouts: u32,
}

impl ProtocolChecks {
    /// Resets the state of a host after its process was started.
    pub fn reset_host(&mut self, host: Name) {
        self.0.insert(host, HostState::default());
    }

    /// Checks an event that a candidate has sent. Returns an error if the event contradicts earlier lines.
    pub fn check_event(&mut self, host: Name, event: &UnsolicitedEvent) -> Result<(), String> {
        let state = self.0.get_or_insert(host, Default::default);
        match *event {
            UnsolicitedEvent::Ready if std::mem::replace(&mut state.ready, true) => {
                Err("ready was sent twice without a restart".to_string())
            }
            UnsolicitedEvent::Elected { reign, .. } if reign <= state.elected => Err(format!(
                "elected in reign {reign} after reign {last_reign}: reign numbers must increase",
                last_reign = state.elected
            )),
            UnsolicitedEvent::Elected { reign, .. } => {
                state.ended = state.ended.max(Reign(reign.0.saturating_sub(1)));
                state.elected = reign;
                state.leads_in(reign)
            }
            UnsolicitedEvent::Deposed { reign, .. } if reign <= state.ended => {
                Err(format!("deposed in reign {reign}, which had already ended"))
            }
            UnsolicitedEvent::Deposed { reign, .. } if reign > state.highest => {
                Err(format!("deposed in reign {reign}, which had not begun"))
            }
            UnsolicitedEvent::Deposed { reign, .. } => {
                state.ended = reign;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Checks a candidate's response to an operation. Returns an error if the response contradicts earlier lines.
    pub fn check_answer(&mut self, host: Name, now: Nanos, answer: Option<&Answer>) -> Result<(), String> {
        let state = self.0.get_or_insert(host, Default::default);
        state.last_answer = now;
        state.timeouts = 0;
        match answer {
            Some(Answer::Status(Status {
                role: Role::Leader,
                reign: Some(reign),
                ..
            })) => state.leads_in(*reign),
            Some(Answer::LockAcquired { reign, .. }) => state.leads_in(*reign),
            _ => Ok(()),
        }
    }

    /// Records that an operation on `host` had no answer before its timeout.
    pub fn record_timeout(&mut self, host: Name) {
        self.0.get_or_insert(host, Default::default).timeouts += 1;
    }

    /// Returns an error message if a host is unresponsive. A host is unresponsive if it has sent `ready`, but keeps
    /// timing out and has answered nothing in the current phase.
    pub fn find_unresponsive(&self, view: &RunView) -> Option<String> {
        let unresponsive = |state: &HostState| state.last_answer < view.phase_start && state.timeouts >= MAX_TIMEOUTS;
        let (host, state) = self
            .0
            .iter()
            .find(|(host, state)| view.ready_hosts.contains(host) && unresponsive(state))?;
        Some(format!(
            "{host} does not answer: all faults are healed, but its last answer was at {time}",
            time = state.last_answer
        ))
    }
}

impl HostState {
    fn leads_in(&mut self, reign: Reign) -> Result<(), String> {
        if reign <= self.ended {
            return Err(format!("wrong claim to lead in reign {reign}, which had ended"));
        }
        self.highest = self.highest.max(reign);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::wire::CandidateLine;
    use splitbrain_core::{Epoch, Outcome};

    /// Checks `lines` in order. If `expect` is not empty, the last line must cause an error that contains `expect`.
    fn check(lines: &[&str], expect: &str) {
        let host = Name::from_prefix_and_number("c", 1);
        let mut checks = ProtocolChecks::default();
        let mut last = Ok(());
        for line in lines {
            assert_eq!(last, Ok(()), "before {line}");
            last = match CandidateLine::parse(line.as_bytes()).unwrap() {
                CandidateLine::Event(event) => checks.check_event(host, &event),
                CandidateLine::Answer {
                    outcome: Outcome::Ok(answer),
                    ..
                } => checks.check_answer(host, Nanos::ZERO, Some(&answer)),
                CandidateLine::Answer { .. } => checks.check_answer(host, Nanos::ZERO, None),
            };
        }
        match last {
            Ok(()) => assert_eq!(expect, ""),
            Err(why) => assert!(!expect.is_empty() && why.contains(expect), "{why}"),
        }
    }

    const READY: &str = r#"{"event":"ready"}"#;
    const ONE: &str = r#"{"event":"elected","epoch":7,"reign":1}"#;
    const TWO: &str = r#"{"event":"elected","epoch":9,"reign":2}"#;
    const ONE_OVER: &str = r#"{"event":"deposed","reign":1,"why":"x"}"#;
    const LEADS_ONE: &str = r#"{"id":1,"ok":{"role":"leader","reign":1}}"#;
    const LEADS_TWO: &str = r#"{"id":1,"ok":{"role":"leader","reign":2}}"#;
    const HOLDS_ONE: &str = r#"{"id":1,"ok":{"reign":1}}"#;
    const FOLLOWS: &str = r#"{"id":1,"ok":{"role":"follower"}}"#;

    #[test]
    fn correct_candidates_pass() {
        check(&[READY, FOLLOWS, ONE, LEADS_ONE, ONE_OVER, FOLLOWS, TWO, LEADS_TWO], "");
        // The start of a new reign ends the old reign. The first answer in a new reign can arrive before the `elected`
        // event of this reign.
        check(&[READY, ONE, TWO, LEADS_TWO], "");
        check(&[LEADS_ONE, ONE, ONE_OVER], "");
        check(&[LEADS_ONE, ONE_OVER], "");
    }

    #[test]
    fn contradictions_are_reported() {
        check(&[READY, READY], "ready was sent twice");
        check(&[ONE, ONE_OVER, LEADS_ONE], "lead in reign 1, which had ended");
        check(&[ONE, ONE_OVER, HOLDS_ONE], "lead in reign 1");
        check(&[ONE, TWO, LEADS_ONE], "lead in reign 1");
        check(&[ONE, ONE], "elected in reign 1 after");
        check(&[TWO, ONE], "elected in reign 1 after");
        check(&[ONE, ONE_OVER, ONE_OVER], "already ended");
        check(&[READY, ONE_OVER], "not begun");
    }

    #[test]
    fn a_restart_resets_the_checks() {
        let host = Name::from_prefix_and_number("c", 1);
        let mut checks = ProtocolChecks::default();
        let elected = UnsolicitedEvent::Elected {
            epoch: Epoch(4),
            token: None,
            reign: Reign(1),
        };
        checks.check_event(host, &UnsolicitedEvent::Ready).unwrap();
        checks.check_event(host, &elected).unwrap();
        checks.reset_host(host);
        checks.check_event(host, &UnsolicitedEvent::Ready).unwrap();
        checks.check_event(host, &elected).unwrap();
    }

    #[test]
    fn a_host_is_unresponsive_after_several_timeouts() {
        let host = Name::from_prefix_and_number("c", 1);
        let mut checks = ProtocolChecks::default();
        let since = |seconds| RunView {
            phase_start: Nanos::secs(seconds),
            ready_hosts: [host].into_iter().collect(),
            ..RunView::default()
        };
        checks.check_answer(host, Nanos::secs(3), None).unwrap();
        for _ in 0..MAX_TIMEOUTS {
            assert_eq!(checks.find_unresponsive(&since(5)), None);
            checks.record_timeout(host);
        }
        assert!(
            checks
                .find_unresponsive(&since(5))
                .unwrap()
                .starts_with("c1 does not answer")
        );
        assert_eq!(checks.find_unresponsive(&since(2)), None);
        checks.check_answer(host, Nanos::secs(6), None).unwrap();
        assert_eq!(checks.find_unresponsive(&since(7)), None);
    }
}
