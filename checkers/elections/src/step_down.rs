//! Checks that an old leader steps down within the promised time after the election of its successor.
//!
//! In a system with leases, the time limit for stepping down is the lease duration. With check-quorum, the limit is the
//! election timeout (Ongaro's thesis, section 6.2). A successor is a leader with a higher epoch. Without epochs, the
//! checker measures both hosts that lead, and [`crate::blame`] selects the old leader. If two leaders overlap for less
//! than the time limit, the `exclusion` checker reports the overlap instead.
//!
//! With `holders = N`, one of the leaders must step down if a host is elected while N others lead.
//!
//! Some systems promise that a leader steps down after it has lost contact with the servers, whether or not it has a
//! successor. For these systems, the time also counts from the loss of contact ([`crate::contact`]).
//!
//! A leader can step down only while its process runs and its clock is correct. The count therefore starts again after
//! a fault on its host, and after a fault that can deliver a reply late. A slow answer does not show that the process
//! ran all the time, so only a part of its time counts. If this decides the result, the verdict is unknown.
//! State of the machine, such as a virtual address, must also end in time while its program is dead or paused.
use crate::blame::{self, Blame};
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::contact::Contact;
use crate::excuses::{self, Part, Rivals};
use crate::facts::{Fact, fact};
use crate::figures::figure;
use crate::findings::{Findings, count};
use crate::state::State;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::event::Position;
use splitbrain_core::impairment::{ConnectionMode, Impairment};
use splitbrain_core::{Action, Anomaly, Body, Event, FaultKind, Guarantee, Name, Nanos, Verdict, name};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::StepDown.name(),
    about: "an old leader steps down within the promised time",
    applies: |header| header.guarantee_time_bound(Guarantee::StepDown).is_some(),
    new: || Box::<StepDown>::default(),
};

/// Longest gap between two answers that counts in full, and longest fault that does not restart the count. The
/// tolerance is also added to the promised time, because timers can fire late.
const TOLERANCE: Nanos = Nanos::millis(500);

#[derive(Default)]
struct StepDown {
    contact: Contact,
    /// Stretches that the next answer of their leader can extend.
    open: Vec<Stretch>,
    closed: Vec<Stretch>,
    early: Findings,
}

/// Answers of an undisturbed leader that had a reason to step down.
struct Stretch {
    /// Index of the leader in `Beliefs::reigns`.
    reign: usize,
    reason: Reason,
    first_answer: Position,
    last_answer: Position,
    /// Time at which the last answered request was sent.
    until: Nanos,
    /// Time between the answers that does not count, because they were slow.
    skipped: Nanos,
    is_reported: bool,
}

/// Reason why a leader must step down. The numbers are indexes in `Beliefs::reigns`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reason {
    /// A reign has a higher epoch.
    Successor(usize),
    /// Another host leads, and epochs do not show which of the two is the successor.
    Rival(usize),
    /// The leader was elected while all permits had holders. It stands for all of these hosts.
    Surplus,
    /// The position is the fault that separated the leader from the last server.
    LostContact(Position),
}

fn bound(state: &State) -> Nanos {
    state
        .header
        .guarantee_time_bound(Guarantee::StepDown)
        .unwrap_or(Nanos::MAX)
}

/// Returns the reigns that held all permits at the start of `reign`. If there were more, those that lasted longest.
fn earlier_holders(reign: usize, state: &State) -> Vec<&ReignInterval> {
    let reigns = state.beliefs.reigns();
    let is_open = |old: &&ReignInterval| {
        old.end
            .as_ref()
            .is_none_or(|(end, _)| *end > reigns[reign].first_evidence)
    };
    let mut holders: Vec<_> = reigns[..reign].iter().filter(is_open).collect();
    holders.sort_by_key(|old| std::cmp::Reverse(old.definitely_led_until()));
    holders.truncate(state.shape.holders());
    holders
}

/// Returns `true` if a fault that `selects` accepts was active between two answers, and had lasted for some time.
fn is_disturbed(state: &State, from: Nanos, to: Nanos, selects: impl Fn(&LoggedFault) -> bool) -> bool {
    let mut faults = state.fault_log.faults().iter();
    faults.any(|fault| fault.is_active_in(from, to) && fault.to.min(to) - fault.from > TOLERANCE && selects(fault))
}

/// Returns `true` if `fault` can keep a correct leader on `host` from stepping down.
fn delays(fault: &LoggedFault, host: Name, state: &State) -> bool {
    match (&fault.action, fault.action.impairment()) {
        // The machine still acts as the leader, so something else than the program must end this.
        (Action::Signal { .. }, _) if state.header.plan.deploy.signal_outlives_program() => false,
        (Action::Shape { .. }, _) => excuses::touches(state, fault, &[host]),
        // A connection that is lost at the leader itself is the same as a partition.
        (action, Some(impairment)) if impairment.kind().family() == FaultKind::Connection => {
            let holds = matches!(impairment, Impairment::Connection(fault) if fault.mode == ConnectionMode::Hold);
            excuses::touches(state, fault, &[host]) && (holds || !action.hosts().contains(&host))
        }
        (action, _) => action.hosts().contains(&host) && action.cut_links().is_none(),
    }
}

impl Stretch {
    /// Returns the last time at which the leader certainly led and certainly had its reason.
    fn end(&self, state: &State) -> Nanos {
        match self.reason {
            Reason::Rival(rival) => self
                .until
                .min(state.beliefs.reigns()[rival].definitely_led_until().time),
            Reason::Surplus => earlier_holders(self.reign, state)
                .iter()
                .fold(self.until, |end, old| end.min(old.definitely_led_until().time)),
            _ => self.until,
        }
    }

    fn duration(&self, state: &State) -> Nanos {
        self.end(state) - self.first_answer.time
    }

    fn is_too_long(&self, state: &State) -> bool {
        self.duration(state) - self.skipped > bound(state) + TOLERANCE
    }

    fn blame(&self, state: &State) -> Option<Blame> {
        let reigns = state.beliefs.reigns();
        match self.reason {
            Reason::Rival(rival) => blame::old_leader(state, &reigns[self.reign], &reigns[rival]),
            Reason::Surplus => {
                let holders = earlier_holders(self.reign, state);
                let blames = holders
                    .iter()
                    .filter_map(|old| blame::old_leader(state, old, &reigns[self.reign]));
                let mut blames = blames.filter(|blame| blame.why.is_some());
                blames
                    .next()
                    .filter(|first| blames.all(|other| other.host == first.host))
            }
            _ => Some(Blame {
                host: reigns[self.reign].host,
                why: None,
            }),
        }
    }

    /// Returns `false` if the leader of this stretch was the successor.
    fn may_be_stale(&self, state: &State) -> bool {
        let host = state.beliefs.reigns()[self.reign].host;
        self.reason == Reason::Surplus || self.blame(state).is_none_or(|blame| blame.host == host)
    }

    fn describe(&self, state: &State) -> Fact {
        let reigns = state.beliefs.reigns();
        let bound = bound(state);
        let blame = self.blame(state);
        let host = reigns[self.reign].host;
        let mut title = format!("{host} did not step down within {bound}");
        let mut hosts = vec![host];
        let (cause, began, other, situation) = match self.reason {
            Reason::Successor(new) => {
                let new = &reigns[new];
                let cause = format!("{} was elected as a successor of {host}", new.host);
                (cause, new.first_evidence, new.host, "had a successor")
            }
            Reason::Rival(rival) => {
                let own = &reigns[self.reign];
                let rival = &reigns[rival];
                let (first, second) = if own.first_evidence < rival.first_evidence {
                    (own, rival)
                } else {
                    (rival, own)
                };
                if blame.is_none() {
                    title = format!("neither {} nor {} stepped down within {bound}", first.host, second.host);
                }
                let cause = format!("{} claimed the leadership while {} led", second.host, first.host);
                (cause, second.first_evidence, rival.host, "had a rival")
            }
            Reason::Surplus => {
                hosts.extend(earlier_holders(self.reign, state).iter().map(|old| old.host));
                let others = name::format_list(hosts[1..].iter().copied());
                let holders = state.shape.holders();
                title = format!("more than {holders} hosts led, and none of them stepped down within {bound}");
                let cause = format!("{host} took a permit while {others} held all {holders}");
                (cause, reigns[self.reign].first_evidence, host, "had no free permit")
            }
            Reason::LostContact(lost) => {
                title += " after it lost contact with the servers";
                (format!("No server could reach {host}"), lost, host, "had no contact")
            }
        };
        let first = self.first_answer;
        let last = self.last_answer;
        let mut story = vec![
            format!("{cause} (#{}).", began.index),
            format!(
                "{host} {situation}, but answered as the leader for {} (#{} to #{}).",
                self.duration(state),
                first.index,
                last.index
            ),
        ];
        story.extend(match blame {
            Some(blame) => blame.sentence(),
            None => Some("The history does not show which of the hosts is the old leader.".into()),
        });
        hosts.push(other);
        fact(Guarantee::StepDown, title, story, &[began, first, last], &hosts)
    }

    /// Describes the stretch, with the severity that the faults leave.
    fn judge(&self, state: &State) -> Anomaly {
        let found = self.describe(state);
        let stale = match self.blame(state) {
            Some(blame) => vec![blame.host],
            None => found.hosts.clone(),
        };
        let rivals = Rivals {
            hosts: found.hosts.clone(),
            stale,
            began: self.first_answer.time,
            noticed: None,
            is_endless: state.is_at_end(self.end(state), Nanos::ZERO),
        };
        let deadline = rivals.began + bound(state) + TOLERANCE;
        let end = self.end(state);
        let next = |time: Nanos| {
            Some(time.max(deadline))
                .filter(|time| *time <= end)
                .map(|time| (time, time))
        };
        found.judge_parts([Part::Overlap(rivals, Box::new(next))], state)
    }
}

impl StepDown {
    /// Returns each reason for which the leader of `old` must step down.
    fn reasons(&self, old: &ReignInterval, state: &State) -> Vec<Reason> {
        let mut reasons = Vec::new();
        if state.header.promises.iter().any(|promise| promise.from_lost_contact) {
            reasons.extend(
                self.contact
                    .lost_since(old.host, &state.header.hosts)
                    .map(Reason::LostContact),
            );
        }
        if state.shape.holders() > 1 {
            let others = state
                .newest_reigns
                .values()
                .map(|index| &state.beliefs.reigns()[*index]);
            let earlier = others.filter(|other| other.end.is_none() && other.first_evidence < old.first_evidence);
            reasons.extend((earlier.count() >= state.shape.holders()).then_some(Reason::Surplus));
            return reasons;
        }
        let mut successor = None;
        for &index in state.newest_reigns.values() {
            let other = &state.beliefs.reigns()[index];
            let last_seen = other.last_answered_operation.map_or(other.first_evidence, |(_, at)| at);
            if other.host == old.host {
            } else if old.claim.epoch.is_none() || other.claim.epoch.is_none() {
                reasons.extend(other.end.is_none().then_some(Reason::Rival(index)));
            } else if other.claim.epoch > old.claim.epoch && last_seen > old.first_evidence {
                successor = Some(successor.map_or(index, |first: usize| first.min(index)));
            }
        }
        reasons.extend(successor.map(Reason::Successor));
        reasons
    }

    fn note_answer(&mut self, reign: usize, invoked: Position, at: Position, state: &State) {
        let reigns = state.beliefs.reigns();
        let host = reigns[reign].host;
        let mut reasons = self.reasons(&reigns[reign], state);
        if reasons.is_empty() && self.open.is_empty() {
            return;
        }
        let is_interrupted = |reason: Reason, since: Nanos| {
            // While a rival is paused, the leader can win the election again without a sign.
            let pauses_rival = |fault: &LoggedFault| match reason {
                Reason::Rival(_) if state.header.plan.deploy.signal_outlives_program() => false,
                Reason::Rival(rival) => {
                    fault.kind == FaultKind::Pause && fault.action.hosts().contains(&reigns[rival].host)
                }
                Reason::Surplus => earlier_holders(reign, state)
                    .iter()
                    .any(|old| delays(fault, old.host, state)),
                _ => false,
            };
            is_disturbed(state, since, at.time, |fault| {
                delays(fault, host, state) || pauses_rival(fault)
            })
        };
        let signal = state.header.plan.deploy.judged_signal();
        let usual_gap =
            TOLERANCE + state.header.plan.longest_gap() + signal.and_then(|signal| signal.interval).unwrap_or_default();
        let has_ended = |stretch: &mut Stretch| {
            if reigns[stretch.reign].host != host {
                return reigns[stretch.reign].end.is_some();
            }
            let continued = reasons.iter().position(|reason| match (reason, stretch.reason) {
                (Reason::Successor(_), Reason::Successor(_)) => true,
                // Between two answers, the leader may have had contact and renewed its lease.
                (Reason::LostContact(lost), Reason::LostContact(_)) => *lost < stretch.first_answer,
                (reason, known) => *reason == known,
            });
            let continued = continued.filter(|_| stretch.reign == reign);
            let Some(n) = continued.filter(|_| !is_interrupted(stretch.reason, stretch.last_answer.time)) else {
                return true;
            };
            reasons.swap_remove(n);
            stretch.skipped += at.time - stretch.last_answer.time - usual_gap;
            stretch.last_answer = at;
            stretch.until = stretch.until.max(invoked.time);
            false
        };
        let ended = self.open.extract_if(.., has_ended);
        self.closed
            .extend(ended.filter(|stretch| stretch.until > stretch.first_answer.time));
        self.open.extend(reasons.into_iter().map(|reason| Stretch {
            reign,
            reason,
            first_answer: at,
            last_answer: at,
            until: at.time,
            skipped: Nanos::ZERO,
            is_reported: false,
        }));
    }

    fn stretches(&self) -> impl Iterator<Item = &Stretch> + Clone {
        self.closed.iter().chain(&self.open)
    }

    /// Returns `true` if `stretch` is an anomaly. If no host is blamed, both rivals must have led for too long, and
    /// only the stretch of the earlier one counts.
    fn is_anomaly(&self, stretch: &Stretch, state: &State) -> bool {
        let is_mirror = |other: &Stretch, rival| (other.reign, other.reason) == (rival, Reason::Rival(stretch.reign));
        stretch.is_too_long(state)
            && match (stretch.reason, stretch.blame(state)) {
                (Reason::Rival(rival), None) => {
                    let mut others = self.stretches();
                    stretch.reign < rival && others.any(|other| is_mirror(other, rival) && other.is_too_long(state))
                }
                _ => stretch.may_be_stale(state),
            }
    }

    fn report_early(&mut self, state: &State) {
        let is_new = |stretch: &Stretch| !stretch.is_reported && self.is_anomaly(stretch, state);
        let Some(n) = self.open.iter().position(is_new) else {
            return;
        };
        let reign = self.open[n].reign;
        if !self.stretches().any(|other| other.reign == reign && other.is_reported) {
            self.early.add(self.open[n].describe(state));
        }
        self.open[n].is_reported = true;
    }
}

impl Checker for StepDown {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Leader, Topic::Fault]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        self.contact.apply_event(event);
        if matches!(event.body, Body::Stalled { .. }) {
            self.closed.append(&mut self.open);
        }
        let Some(belief) = &state.belief_from_event else { return };
        let newest = state.newest_reigns.get(&belief.host);
        if let (Some(claim), Some(invoked), Some(&reign)) = (belief.leadership_claim(), belief.invoked_at, newest)
            && state.beliefs.reigns()[reign].claim.reign == claim.reign
        {
            self.note_answer(reign, invoked, belief.recorded_at, state);
            self.report_early(state);
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.early)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let stale = self.stretches().filter(|stretch| stretch.may_be_stale(state));
        let longest = stale
            .clone()
            .map(|stretch| stretch.duration(state))
            .max()
            .unwrap_or_default();
        let late = self.stretches().filter(|stretch| self.is_anomaly(stretch, state));
        let mut found: Vec<_> = late.map(|stretch| (stretch.reign, stretch.judge(state))).collect();
        // Each reign is reported once.
        found.sort_by_key(|(reign, found)| (*reign, found.rank()));
        found.dedup_by_key(|(reign, _)| *reign);
        let is_undecided =
            |stretch: &&Stretch| stretch.duration(state) > bound(state) + TOLERANCE && !stretch.is_too_long(state);
        let summary = match (found.len() as u64, longest) {
            (0, Nanos::ZERO) => "no healthy old leader continued to lead".to_string(),
            (0, longest) => format!("old leaders continued for up to {longest}"),
            (n, longest) => format!(
                "{} continued for too long, up to {longest}",
                count(n, "old leader", "old leaders")
            ),
        };
        let mut verdict = match stale.clone().find(is_undecided) {
            Some(slow) if found.is_empty() => {
                let why = format!(
                    "{} continued to lead for {}, but answered so slowly that it may have had no time to step down: \
                     reduce the load of the machine",
                    state.beliefs.reigns()[slow.reign].host,
                    slow.duration(state)
                );
                state.no_evidence_verdict(CHECKER.name, Guarantee::StepDown, &why)
            }
            None if state.beliefs.reigns().len() == 1 && self.stretches().next().is_none() => {
                Verdict::not_applicable(CHECKER.name, "no leader was replaced")
            }
            _ => Verdict::new(
                CHECKER.name,
                summary,
                found.into_iter().map(|(_, found)| found).collect(),
            ),
        };
        verdict
            .measurements
            .push(figure("longest step-down", longest.as_secs_f64(), "s"));
        verdict
    }
}
