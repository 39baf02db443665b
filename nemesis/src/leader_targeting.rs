//! Selects the leader as the target of a fault.
//!
//! The nemesis asks each host whether it leads. If several hosts report that they lead, the target is the host with the
//! highest epoch, because the other hosts may be old leaders.
//!
//! The module also records whether the target was still the leader when the fault took effect. The result is *hit* if
//! the target still led, and *moved* if the target had lost its leadership.
use splitbrain_core::disk::ExpectedExits;
use splitbrain_core::event::{Kind, TargetMatch};
use splitbrain_core::fault::Target;
use splitbrain_core::op::{Role, Status};
use splitbrain_core::{Action, Body, Epoch, Event, Name, Reign};
use std::collections::BTreeMap;

/// Leadership that a host has reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) epoch: Epoch,
    pub(crate) reign: Reign,
}

/// Fault with the target `leader` or `non-leader` whose injection is not confirmed yet.
struct Watched {
    fault: u32,
    target: Target,
    host: Name,
    /// Leadership that the target reported, or `None` if the target is `non-leader`.
    claim: Option<Claim>,
    /// Answers of all candidates before the fault, as text.
    answers: String,
    /// Reason why the selected host no longer has the role that the fault targets.
    moved: Option<String>,
    /// Whether the fault is a power cut. A power cut ends a server before its observer, which can then report the end
    /// of the reign before the fault is confirmed.
    is_power_cut: bool,
}

/// Stores which hosts report that they lead, and monitors the targets of new faults.
#[derive(Default)]
pub(crate) struct LeaderTargeting {
    claims: BTreeMap<Name, Claim>,
    answers: BTreeMap<Name, String>,
    watched: Vec<Watched>,
    expected_exits: ExpectedExits,
}

impl LeaderTargeting {
    /// Removes all leadership claims, because they may be outdated.
    pub(crate) fn reset(&mut self) {
        self.claims.clear();
        self.answers.clear();
    }

    /// Returns the host in `among` that claims to lead in the highest epoch.
    pub(crate) fn leader(&self, among: &[Name]) -> Option<(Name, Claim)> {
        let claims = self.claims.iter().filter(|(host, _)| among.contains(host));
        // If the epochs are equal, `rev` selects the first host in alphabetical order.
        let best = claims.rev().max_by_key(|(_, claim)| claim.epoch);
        best.map(|(host, claim)| (*host, *claim))
    }

    pub(crate) fn leads(&self, host: Name) -> bool {
        self.claims.contains_key(&host)
    }

    fn describe_answers(&self) -> String {
        if self.answers.is_empty() {
            return "no host answered".to_string();
        }
        let words: Vec<String> = self
            .answers
            .iter()
            .map(|(host, what)| format!("{host} {what}"))
            .collect();
        words.join(", ")
    }

    /// Records each change of the leadership of `host` until the injection of `fault` is confirmed.
    pub(crate) fn watch(&mut self, fault: u32, target: Target, host: Name, claim: Option<Claim>) {
        let answers = self.describe_answers();
        self.watched.push(Watched {
            fault,
            target,
            host,
            claim,
            answers,
            moved: None,
            is_power_cut: false,
        });
    }

    /// Creates the event for a fault that was not injected, because no host had the role `target`.
    pub(crate) fn missed(&self, fault: u32, target: Target) -> Body {
        let who = match target {
            Target::Leader => "no host leads",
            Target::OldLeader => "no host has lost its leadership",
            Target::RaftLeader => "no server leads",
            Target::Voter => "no host has voted",
            Target::EventHost => "the fault cannot affect the host of the event",
            _ => "all remaining hosts lead",
        };
        Body::Aim {
            fault,
            target,
            hit: TargetMatch::Missed,
            why: format!("{who}: {}", self.describe_answers()),
        }
    }

    /// If the event confirms an injection, the method returns an `aim` event.
    pub(crate) fn notify(&mut self, event: &Event) -> Option<Body> {
        self.expected_exits.apply_event(event);
        match (&event.body, event.kind) {
            (Body::Observe { host, answer: Some(s) }, Kind::Ok) => self.answered(*host, s),
            (Body::Elected { host, epoch, reign, .. }, _) => {
                let claim = Claim {
                    epoch: *epoch,
                    reign: *reign,
                };
                self.claims.insert(*host, claim);
                self.answers.insert(*host, format!("elected{}", in_epoch(*epoch)));
                self.claimed(*host, claim);
            }
            (Body::Deposed { host, reign, .. }, _) => {
                if self.claims.get(host).is_some_and(|claim| claim.reign <= *reign) {
                    self.claims.remove(host);
                    self.answers.insert(*host, "deposed".to_string());
                }
                self.lost(*host, |claim| claim.reign <= *reign, "was deposed");
            }
            (Body::Started { host, .. }, _) => {
                self.claims.remove(host);
                self.answers.remove(host);
                self.lost(*host, |_| true, "was restarted");
            }
            (Body::Exited { host, .. }, _) => {
                self.claims.remove(host);
                self.answers.remove(host);
                // If a disk fault has ended the process, the target still led when the fault took effect.
                if !self.expected_exits.contains(*host) {
                    self.lost(*host, |_| true, "ended by itself");
                }
            }
            // A request to the system can end the reign before the system confirms the request.
            (Body::Fault(step), Kind::Invoke) if matches!(step.action, Action::Reconfigure { .. }) => {
                return self.confirmed(step.fault);
            }
            (Body::Fault(step), Kind::Invoke) => {
                for watched in self.watched.iter_mut().filter(|watched| watched.fault == step.fault) {
                    watched.is_power_cut =
                        matches!(step.action, Action::Kill { unsynced, .. } if !unsynced.survive_kill());
                }
            }
            (Body::Fault(step), Kind::Ok) => {
                if let Action::Kill { hosts, .. } = &step.action {
                    // The target led until it was killed, so the result of this fault is *hit*.
                    self.claims.retain(|host, _| !hosts.contains(host));
                }
                return self.confirmed(step.fault);
            }
            (Body::Fault(step), Kind::Fail | Kind::Info) => self.watched.retain(|watched| watched.fault != step.fault),
            _ => {}
        }
        None
    }

    fn answered(&mut self, host: Name, status: &Status) {
        let claim = match *status {
            Status {
                role: Role::Leader,
                epoch,
                reign: Some(reign),
                ..
            } => Some(Claim {
                epoch: epoch.unwrap_or(Epoch::NONE),
                reign,
            }),
            _ => None,
        };
        let Some(claim) = claim else {
            self.claims.remove(&host);
            let role = if status.role == Role::Candidate {
                "campaigns"
            } else {
                "follows"
            };
            self.answers.insert(host, role.to_string());
            self.lost(host, |_| true, "said that it does not lead");
            return;
        };
        self.claims.insert(host, claim);
        self.answers.insert(host, format!("leads{}", of_epoch(claim.epoch)));
        self.claimed(host, claim);
    }

    /// Updates the monitored faults after `host` has reported that it leads.
    fn claimed(&mut self, host: Name, new: Claim) {
        for watched in &mut self.watched {
            let moved = match watched.claim {
                None if watched.host == host => format!("{host} leads{}", of_epoch(new.epoch)),
                Some(old) if watched.host == host && old.reign != new.reign => {
                    format!("{host} was elected again{}", in_epoch(new.epoch))
                }
                Some(old) if watched.host != host && new.epoch > old.epoch => {
                    format!("{host} leads the newer epoch {}", new.epoch)
                }
                _ => continue,
            };
            watched.moved.get_or_insert(moved);
        }
    }

    /// Updates the monitored faults after `host` has lost its leadership. `which` returns `true` for each lost
    /// leadership.
    fn lost(&mut self, host: Name, which: impl Fn(Claim) -> bool, how: &str) {
        let of_host = self.watched.iter_mut().filter(|watched| watched.host == host);
        for watched in of_host.filter(|watched| !watched.is_power_cut && watched.claim.is_some_and(&which)) {
            watched.moved.get_or_insert(format!("{host} {how}"));
        }
    }

    fn confirmed(&mut self, fault: u32) -> Option<Body> {
        let at = self.watched.iter().position(|watched| watched.fault == fault)?;
        let watched = self.watched.remove(at);
        let host = watched.host;
        let (hit, found) = match (watched.moved, watched.claim) {
            (Some(moved), _) => (TargetMatch::Moved, format!("{moved} before the fault took effect")),
            (None, Some(Claim { epoch, .. })) => {
                let epoch = of_epoch(epoch);
                (
                    TargetMatch::Hit,
                    format!("{host} led{epoch} when the fault took effect"),
                )
            }
            (None, None) => (
                TargetMatch::Hit,
                format!("{host} did not lead when the fault took effect"),
            ),
        };
        Some(Body::Aim {
            fault,
            target: watched.target,
            hit,
            why: format!("{found}; earlier answers: {}", watched.answers),
        })
    }
}

/// Formats an epoch as ` epoch 5`. The text is empty if the system has no epochs.
fn of_epoch(epoch: Epoch) -> String {
    epoch
        .to_option()
        .map_or(String::new(), |epoch| format!(" epoch {epoch}"))
}

/// Formats an epoch as ` in epoch 5`.
fn in_epoch(epoch: Epoch) -> String {
    epoch
        .to_option()
        .map_or(String::new(), |epoch| format!(" in epoch {epoch}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::event::{FaultStep, Process};
    use splitbrain_core::{Disk, FaultKind, Nanos, Token};

    fn name(s: &str) -> Name {
        s.parse().unwrap()
    }

    fn event(kind: Kind, body: Body) -> Event {
        Event {
            index: 0,
            time: Nanos::ZERO,
            process: Process::Control,
            kind,
            body,
            error: None,
        }
    }

    fn answer(host: &str, leads: Option<(u64, u64)>) -> Event {
        let status = Status {
            role: if leads.is_some() { Role::Leader } else { Role::Follower },
            epoch: leads.map(|l| Epoch(l.0)),
            token: leads.map(|l| Token(l.0)),
            reign: leads.map(|l| Reign(l.1)),
            leader: None,
        };
        let host = name(host);
        let answer = Some(status);
        event(Kind::Ok, Body::Observe { host, answer })
    }

    fn elected(host: &str, epoch: u64, reign: u64) -> Event {
        let body = Body::Elected {
            host: name(host),
            epoch: Epoch(epoch),
            token: None,
            reign: Reign(reign),
        };
        event(Kind::Info, body)
    }

    fn deposed(host: &str, reign: u64) -> Event {
        let body = Body::Deposed {
            host: name(host),
            reign: Reign(reign),
            why: "lease lost".to_string(),
        };
        event(Kind::Info, body)
    }

    fn started(host: &str) -> Event {
        let body = Body::Started {
            host: name(host),
            incarnation: 2,
        };
        event(Kind::Info, body)
    }

    /// Tests a fault whose target is the leader n1 (epoch 5, reign 2). The `events` occur between the selection of the
    /// target and the injection. `want` is the expected result: hit or moved.
    fn check(events: &[Event], want: TargetMatch, words: &str) {
        let mut leaders = LeaderTargeting::default();
        leaders.notify(&answer("n1", Some((5, 2))));
        leaders.notify(&answer("n2", None));
        let all = [name("n1"), name("n2"), name("n3")];
        let (leader, claim) = leaders.leader(&all).unwrap();
        assert_eq!(leader, name("n1"));
        leaders.watch(1, Target::Leader, leader, Some(claim));
        for event in events {
            assert_eq!(leaders.notify(event), None);
        }
        let step = FaultStep {
            fault: 1,
            kind: FaultKind::Pause,
            description: String::new(),
            targets: vec![leader],
            action: Action::Pause { hosts: vec![leader] },
            proofs: vec![],
        };
        let Some(Body::Aim { hit, why, .. }) = leaders.notify(&event(Kind::Ok, Body::Fault(step))) else {
            panic!("the confirmation returns the result");
        };
        let words = format!("{words}; earlier answers: n1 leads epoch 5, n2 follows");
        assert_eq!((hit, why), (want, words));
    }

    #[test]
    fn an_unchanged_leadership_is_a_hit() {
        let led = "n1 led epoch 5 when the fault took effect";
        check(&[], TargetMatch::Hit, led);
        // None of the events below ends the leadership of n1.
        check(&[deposed("n1", 1)], TargetMatch::Hit, led);
        check(&[elected("n3", 4, 1), deposed("n3", 1)], TargetMatch::Hit, led);
        check(
            &[answer("n1", Some((5, 2))), answer("n2", None), started("n2")],
            TargetMatch::Hit,
            led,
        );
    }

    #[test]
    fn a_reign_that_a_power_cut_ends_is_a_hit() {
        let step = FaultStep {
            fault: 1,
            kind: FaultKind::Disk,
            description: String::new(),
            targets: vec![name("n1")],
            action: Action::Kill {
                hosts: vec![name("n1")],
                unsynced: splitbrain_core::UnsyncedWrites::Lost,
            },
            proofs: vec![],
        };
        let events = [event(Kind::Invoke, Body::Fault(step)), deposed("n1", 2)];
        check(&events, TargetMatch::Hit, "n1 led epoch 5 when the fault took effect");
    }

    #[test]
    fn finds_a_leader_without_an_epoch() {
        let mut leaders = LeaderTargeting::default();
        let mut leads = answer("n2", Some((0, 3)));
        if let Body::Observe {
            answer: Some(status), ..
        } = &mut leads.body
        {
            status.epoch = None;
        }
        leaders.notify(&leads);
        let all = [name("n1"), name("n2")];
        let (leader, claim) = leaders.leader(&all).unwrap();
        assert_eq!((leader, claim.epoch, claim.reign), (name("n2"), Epoch::NONE, Reign(3)));
        assert_eq!(leaders.describe_answers(), "n2 leads");
        leaders.notify(&elected("n1", 0, 1));
        assert_eq!(leaders.describe_answers(), "n1 elected, n2 leads");
    }

    #[test]
    fn a_leadership_that_ended_or_was_replaced_has_moved() {
        let before = "before the fault took effect";
        check(
            &[deposed("n1", 2)],
            TargetMatch::Moved,
            &format!("n1 was deposed {before}"),
        );
        check(
            &[started("n1")],
            TargetMatch::Moved,
            &format!("n1 was restarted {before}"),
        );
        check(
            &[answer("n1", None)],
            TargetMatch::Moved,
            &format!("n1 said that it does not lead {before}"),
        );
        check(
            &[elected("n2", 6, 1)],
            TargetMatch::Moved,
            &format!("n2 leads the newer epoch 6 {before}"),
        );
        check(
            &[answer("n2", Some((6, 1)))],
            TargetMatch::Moved,
            &format!("n2 leads the newer epoch 6 {before}"),
        );
        check(
            &[elected("n1", 7, 3)],
            TargetMatch::Moved,
            &format!("n1 was elected again in epoch 7 {before}"),
        );
    }

    #[test]
    fn a_process_exit_caused_by_the_fault_is_a_hit() {
        let exited = || {
            let (host, how) = (name("n1"), "member: exit status 1".to_string());
            event(Kind::Info, Body::Exited { host, how, crash: true })
        };
        let injection = |full| {
            let disk = Disk {
                disk_full: full,
                ..Disk::default()
            };
            let step = FaultStep {
                fault: 1,
                kind: FaultKind::Disk,
                description: String::new(),
                targets: vec![name("n1")],
                action: Action::Disk {
                    hosts: vec![name("n1")],
                    disk,
                },
                proofs: vec![],
            };
            event(Kind::Invoke, Body::Fault(step))
        };
        check(
            &[injection(true), exited()],
            TargetMatch::Hit,
            "n1 led epoch 5 when the fault took effect",
        );
        check(
            &[injection(false), exited()],
            TargetMatch::Moved,
            "n1 ended by itself before the fault took effect",
        );
    }

    #[test]
    fn the_claim_with_the_highest_epoch_wins() {
        let mut leaders = LeaderTargeting::default();
        let all = [name("n1"), name("n2"), name("n3")];
        for event in [
            answer("n1", Some((5, 1))),
            answer("n2", Some((7, 1))),
            answer("n3", Some((6, 4))),
        ] {
            leaders.notify(&event);
        }
        assert_eq!(leaders.leader(&all).unwrap().0, name("n2"));
        assert_eq!(leaders.leader(&[name("n1"), name("n3")]).unwrap().0, name("n3"));
        leaders.notify(&deposed("n2", 1));
        assert_eq!(leaders.leader(&all).unwrap().0, name("n3"));
        leaders.reset();
        assert_eq!(leaders.leader(&all), None);
    }
}
