//! Checks that epochs or tokens increase in real time. The checker applies only to systems that promise increasing
//! epochs or tokens.
//!
//! Violation: a host began to lead with a lower epoch or token than an earlier leader. Storage events and completed
//! writes also show which tokens have been used. It is also a violation if two hosts use the same epoch or token.
//!
//! A *reign* is one period of leadership of one host. The checker derives the earliest possible start of a reign only
//! from answered status requests:
//! - If a host answers "leader", the request was sent before any later period of leadership of that host.
//! - If a host answers "not leader" and later becomes the leader, its leadership began after the request was sent.
//!
//! A Raft candidate may learn late that it has won, so an `elected` event does not show when the election took place.
//! Another host may have won a higher term in the meantime, so Raft does not promise that epochs increase in real time.
//! If a process becomes the leader before it has answered any request, the checker skips that period of leadership.
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::fact;
use crate::findings::{Findings, count};
use crate::state::State;
use splitbrain_core::belief::{Belief, Claim};
use splitbrain_core::event::Position;
use splitbrain_core::plan::Workload;
use splitbrain_core::{Body, Event, Guarantee, Kind, Name, Reign, SmallMap, Verdict};
use std::collections::VecDeque;

pub(crate) const EPOCHS: CheckerInfo = CheckerInfo {
    name: Guarantee::EpochsInRealTime.name(),
    about: "a new leader has a higher epoch than all leaders that were known before its reign began",
    applies: |header| crate::is_promised(header, Guarantee::EpochsInRealTime),
    new: || Box::new(RealTime::new(Number::Epoch)),
};

pub(crate) const TOKENS: CheckerInfo = CheckerInfo {
    name: Guarantee::TokensInRealTime.name(),
    about: "a new leader has a higher token than all tokens that were in use before its reign began",
    // This checker always applies to the lock workload, because a lock with decreasing tokens is unsafe.
    applies: |header| header.plan.workload == Workload::Lock || crate::is_promised(header, Guarantee::TokensInRealTime),
    new: || Box::new(RealTime::new(Number::Token)),
};

/// Maximum number of "not leader" answers that are stored per host. If this limit is too low, the checker may miss a
/// violation, but it never reports a false violation.
const IDLE: usize = 8;

/// Whether the checker compares epochs or tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Number {
    Epoch,
    Token,
}

impl Number {
    fn guarantee(self) -> Guarantee {
        match self {
            Number::Epoch => Guarantee::EpochsInRealTime,
            Number::Token => Guarantee::TokensInRealTime,
        }
    }

    fn noun(self) -> &'static str {
        match self {
            Number::Epoch => "epoch",
            Number::Token => "token",
        }
    }

    fn of(self, claim: &Claim) -> Option<u64> {
        match self {
            Number::Epoch => Some(claim.epoch.0),
            Number::Token => claim.token.map(|token| token.0),
        }
    }
}

/// Status requests that one process has answered. The checker uses these requests to find the earliest possible start
/// of a period of leadership.
#[derive(Default)]
struct Incarnation {
    number: u32,
    /// Invocation and completion of each recent request that got the answer "not leader".
    idle: VecDeque<(Position, Position)>,
    /// The two newest periods of leadership. Each period is paired with the invocation of the last request answered
    /// during that period.
    led: Vec<(Reign, Position)>,
    judged: Option<Reign>,
}

struct RealTime {
    number: Number,
    /// Log of the highest epoch or token seen so far. Each increase adds an entry `(event, new value, host)`.
    in_use: Vec<(Position, u64, Name)>,
    incarnations: SmallMap<Name, Incarnation>,
    judged: u64,
    findings: Findings,
}

impl RealTime {
    fn new(number: Number) -> RealTime {
        RealTime {
            number,
            in_use: Vec::new(),
            incarnations: SmallMap::default(),
            judged: 0,
            findings: Findings::default(),
        }
    }

    fn used(&mut self, at: Position, number: u64, host: Name) {
        if self.in_use.last().is_none_or(|(_, high, _)| number > *high) {
            self.in_use.push((at, number, host));
        }
    }

    fn believe(&mut self, belief: &Belief) {
        let state = self.incarnations.or_default(belief.host);
        if state.number != belief.incarnation {
            *state = Incarnation {
                number: belief.incarnation,
                ..Incarnation::default()
            };
        }
        let Some(claim) = belief.leadership_claim() else {
            if let Some(invoked) = belief.invoked_at {
                state.idle.truncate(IDLE - 1);
                state.idle.push_front((invoked, belief.recorded_at));
            }
            return;
        };
        let mut began = None;
        if state.judged != Some(claim.reign) {
            began = state.began_after(belief, &claim);
            // The first answer shows the start of the reign more precisely than the `elected` event, so the reign is
            // checked again.
            if belief.invoked_at.is_some() {
                state.judged = Some(claim.reign);
            }
        }
        if let Some(invoked) = belief.invoked_at {
            match state.led.iter_mut().find(|(reign, _)| *reign == claim.reign) {
                Some((_, last)) => *last = invoked.max(*last),
                None => {
                    state.led.push((claim.reign, invoked));
                    if state.led.len() > 2 {
                        state.led.remove(0);
                    }
                }
            }
        }
        if let Some(number) = self.number.of(&claim) {
            if let Some(began) = began {
                self.judge(belief, claim.reign, number, began);
            }
            self.used(belief.recorded_at, number, belief.host);
        }
    }

    fn judge(&mut self, belief: &Belief, reign: Reign, number: u64, began: Position) {
        self.judged += u64::from(belief.invoked_at.is_some());
        let before = self.in_use.partition_point(|(at, ..)| at.index < began.index);
        let Some((known, high, holder)) = before.checked_sub(1).map(|i| self.in_use[i]) else {
            return;
        };
        if number > high || (number == high && holder == belief.host) {
            return;
        }
        // A reign with a violation is counted now, and is not checked again.
        self.judged += u64::from(belief.invoked_at.is_none());
        self.incarnations.or_default(belief.host).judged = Some(reign);
        let host = belief.host;
        let epoch_or_token = self.number.noun();
        let story = vec![
            format!("{holder} used {epoch_or_token} {high} (#{event}).", event = known.index),
            format!(
                "The next reign of {host} began later (after #{event}).",
                event = began.index
            ),
            format!(
                "In this reign, {host} led with {epoch_or_token} {number} (#{event}).",
                event = belief.recorded_at.index
            ),
        ];
        let title = format!(
            "{host} began to lead with {epoch_or_token} {number} after {epoch_or_token} {high} was already used"
        );
        let evidence = [known, began, belief.recorded_at];
        let found = fact(self.number.guarantee(), title, story, &evidence, &[host, holder]);
        self.findings.add(found);
    }
}

impl Incarnation {
    /// Returns a lower bound for the start of a period of leadership: the latest event that certainly came before it.
    fn began_after(&self, belief: &Belief, claim: &Claim) -> Option<Position> {
        let led = self.led.iter().filter(|(reign, _)| *reign < claim.reign);
        let answered_before =
            |answered: &Position| belief.invoked_at.is_some_and(|invoked| answered.index < invoked.index);
        let idle = self.idle.iter().filter(|(_, answered)| answered_before(answered));
        led.map(|(_, invoked)| *invoked)
            .chain(idle.map(|(invoked, _)| *invoked))
            .max()
    }
}

impl Checker for RealTime {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Follower, Topic::Leader, Topic::Write]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        if let Some(belief) = &state.belief_from_event {
            return self.believe(belief);
        }
        if self.number == Number::Epoch {
            return;
        }
        match event.body {
            Body::Stored { token, by, .. } | Body::Rejected { token, by, .. } => {
                self.used(event.position(), token.0, by);
            }
            Body::Write {
                host,
                token: Some(token),
                ..
            }
            | Body::Run {
                host,
                token: Some(token),
                ..
            } if event.kind == Kind::Ok => self.used(event.position(), token.0, host),
            _ => {}
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.findings)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let guarantee = self.number.guarantee();
        let epoch_or_token = self.number.noun();
        if self.judged == 0 && self.findings.is_empty() {
            let why = format!(
                "no {epoch_or_token} could be compared, because no reign is known to have begun after another one"
            );
            return state.no_evidence_verdict(guarantee.name(), guarantee, &why);
        }
        let reigns = count(self.judged, "reign", "reigns");
        let summary = match self.findings.anomaly_count() {
            0 => format!("each of {reigns} had a higher {epoch_or_token} than earlier reigns"),
            n => format!("in {n} of {reigns}, the {epoch_or_token} was not higher than in earlier reigns"),
        };
        self.findings.verdict(guarantee.name(), state, summary)
    }
}
