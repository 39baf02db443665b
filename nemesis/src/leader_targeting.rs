//! Selects the leader as the target of a fault.
//!
//! The nemesis asks each host whether it leads. If several hosts report that they lead, the target is the host with the
//! highest epoch, because the other hosts may be old leaders. The leader of a pool of workers is the host that has run
//! the last job.
//!
//! The module also records whether the target was still the leader when the fault took effect. The result is *hit* if
//! the target still led, and *moved* if the target had lost its leadership.
use splitbrain_analysis::keys::Holders;
use splitbrain_core::disk::ExpectedExits;
use splitbrain_core::event::{Kind, TargetMatch};
use splitbrain_core::fault::Target;
use splitbrain_core::op::{Role, Status};
use splitbrain_core::sources::{Cadence, Source};
use splitbrain_core::{Action, Body, Epoch, Event, FaultKind, Name, Nanos, Plan, Reign, SmallMap};

/// Leadership that a host has reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) epoch: Epoch,
    pub(crate) reign: Reign,
}

/// A fault that is being injected and that targets a host by its role (`leader` or `non-leader`).
struct Watched {
    fault: u32,
    target: Target,
    host: Name,
    /// Key that the host must lead.
    key: Option<String>,
    /// Period of leadership that the fault is meant to hit. `None` if the fault targets a non-leader.
    claim: Option<Claim>,
    /// Status that each candidate reported before the fault, as text.
    answers: String,
    /// Reason why the selected host no longer has the role that the fault targets.
    moved: Option<String>,
    /// Whether the fault is a power cut or an impairment. A power cut stops a server first, and then the process that
    /// observes the server. The observer may therefore report a lost leadership before the fault is confirmed. That
    /// report is ignored, because the fault itself caused the loss.
    is_power_cut: bool,
}

/// Tracks which hosts claim to lead. Also detects when the target of a fault changes its role during the injection.
#[derive(Default)]
pub(crate) struct LeaderTargeting {
    claims: SmallMap<Name, Claim>,
    /// Last status of each host: a word such as `leads` or `follows`, and the reported epoch.
    answers: SmallMap<Name, (&'static str, Epoch)>,
    /// Hosts that led before the last reset. A leader that is known by its work answers only with its next work.
    earlier_leaders: SmallMap<Name, Claim>,
    /// If work is the only signal: the key `idle` of the plan, or zero.
    pub(crate) work_gap: Option<Nanos>,
    watched: Vec<Watched>,
    expected_exits: ExpectedExits,
    /// Whether all hosts can lead at once: they share keys, permits or jobs, or each one accepts writes.
    can_all_lead: bool,
    /// Whether the target `leader` is the host that has started the last job or turn, because the run has no leader.
    aims_at_worker: bool,
    pub(crate) holders: Holders,
}

impl LeaderTargeting {
    /// Returns an error if a fault of the plan names a key, but reigns have no keys.
    pub(crate) fn new(plan: &Plan) -> Result<LeaderTargeting, String> {
        let holders = Holders::new(plan);
        let sources = holders.sources();
        let mut targets = plan
            .fault_targets()
            .chain(plan.script.iter().filter_map(|fault| fault.of.as_ref()));
        match targets.find(|target| target.key().is_some() && !sources.has_keys) {
            Some(target) => Err(format!(
                "target {target}: the leaders of this run have no keys: use leader, or add a key to the signal, as in \
                 elected = 'acquired (?P<key>\\S+)'"
            )),
            None => Ok(LeaderTargeting {
                can_all_lead: !sources.has_one_leader() || sources.leader == Some(Source::Clients),
                work_gap: sources.claim.is_none().then(|| sources.idle.unwrap_or_default()),
                aims_at_worker: sources.leader.is_none() && sources.start().is_some(),
                holders,
                ..LeaderTargeting::default()
            }),
        }
    }

    /// Forgets which hosts claim to lead, because that information may be outdated.
    pub(crate) fn reset(&mut self) {
        self.earlier_leaders
            .extract_if(|host, _| self.answers.contains_key(host));
        for (host, claim) in self.claims.iter() {
            self.earlier_leaders.insert(*host, *claim);
        }
        self.claims.clear();
        self.answers.clear();
    }

    /// Returns the host that claims to lead in the highest epoch. `among` lists the hosts to consider. With a key, the
    /// host must lead this key.
    pub(crate) fn leader(&self, among: &[Name], key: Option<&str>) -> Option<(Name, Claim)> {
        let of_key = |key: &str| {
            let holders = self.holders.of(key).filter(|(host, _)| among.contains(host));
            let (host, claim) = holders.max_by_key(|(_, claim)| claim.epoch)?;
            let epoch = claim.epoch;
            let reign = claim.reign;
            Some((host, self.claims.get(&host).copied().unwrap_or(Claim { epoch, reign })))
        };
        if let Some(key) = key {
            return of_key(key);
        } else if self.aims_at_worker {
            return self.last_worker(among);
        }
        let claims = self.claims.iter().filter(|(host, _)| among.contains(host));
        // If the epochs are equal, `rev` selects the first host in alphabetical order.
        let best = claims.rev().max_by_key(|(_, claim)| claim.epoch);
        // A candidate of the protocol can report only the reigns of its keys, which the plan lists.
        best.map(|(host, claim)| (*host, *claim))
            .or_else(|| self.holders.declared_keys().find_map(of_key))
    }

    /// Returns the host that has run the last job. If the log shows when steady jobs end, the host must still be busy.
    fn last_worker(&self, among: &[Name]) -> Option<(Name, Claim)> {
        let sources = self.holders.sources();
        let is_fit =
            |host: &Name| !sources.has_job_ends || sources.cadence == Cadence::Ticks || self.claims.get(host).is_some();
        let host = self.holders.last_worker(among.iter().copied().filter(is_fit))?;
        Some((
            host,
            self.claims.get(&host).copied().unwrap_or(Claim {
                epoch: Epoch::NONE,
                reign: Reign(0),
            }),
        ))
    }

    /// Returns those of `hosts` that do not lead. If all hosts can lead and do, each one except the target `leader`
    /// stands by for what that host leads. A leader that has not answered since is no standby.
    pub(crate) fn standbys(&self, hosts: &[Name]) -> Vec<Name> {
        let leader = self.leader(hosts, None).map(|(host, _)| host);
        let others = hosts.iter().copied().filter(|host| Some(*host) != leader);
        let may_lead = |host: &Name| self.earlier_leaders.contains_key(host) && self.answers.get(host).is_none();
        let idle: Vec<_> = others
            .clone()
            .filter(|host| !self.leads(*host) && !may_lead(host))
            .collect();
        match idle.is_empty() && self.can_all_lead {
            true => others.collect(),
            false => idle,
        }
    }

    pub(crate) fn leads(&self, host: Name) -> bool {
        let holds = |key| self.holders.of(key).any(|(holder, _)| holder == host);
        self.claims.get(&host).is_some() || self.holders.declared_keys().any(holds)
    }

    fn describe_answers(&self) -> String {
        if self.answers.is_empty() {
            return "no host answered".to_string();
        }
        let words: Vec<String> = self
            .answers
            .iter()
            .map(|(host, (verb, epoch))| match *verb {
                "elected" => format!("{host} elected{}", in_epoch(*epoch)),
                _ => format!("{host} {verb}{}", of_epoch(*epoch)),
            })
            .collect();
        words.join(", ")
    }

    /// Starts watching `host` for a change of its role. The watch ends when the injection of `fault` is confirmed.
    pub(crate) fn watch(&mut self, fault: u32, target: Target, host: Name, claim: Option<Claim>) {
        let answers = self.describe_answers();
        self.watched.push(Watched {
            fault,
            target: target.split_process_name().0,
            key: target.key().map(String::from),
            host,
            claim,
            answers,
            moved: None,
            is_power_cut: false,
        });
    }

    /// Returns the key that the target of `fault` must lead.
    pub(crate) fn watched_key(&self, fault: u32) -> Option<&str> {
        self.watched
            .iter()
            .find(|watched| watched.fault == fault)?
            .key
            .as_deref()
    }

    /// Creates the event for a fault that was not injected because no host matched `target`.
    pub(crate) fn missed(&self, fault: u32, target: Target) -> Body {
        let who = match target {
            _ if target.key().is_some() => "no host leads this key",
            Target::Leader => "no host leads",
            Target::OldLeader => "no host has lost its leadership",
            Target::RaftLeader => "no server leads",
            Target::ServerOfLeader => "no server is known to hold the session of a leader",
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

    /// Processes `event` to keep track of which hosts claim to lead. Returns an `aim` event if `event` confirms a fault
    /// that was passed to `watch`. The `aim` event records whether the target still had the intended role.
    pub(crate) fn notify(&mut self, event: &Event) -> Option<Body> {
        self.expected_exits.apply_event(event);
        self.holders.apply_event(event);
        match (&event.body, event.kind) {
            (Body::Observe { host, answer: Some(s) }, Kind::Ok) => self.answered(*host, s),
            (Body::Elected { host, epoch, reign, .. }, _) => {
                let claim = Claim {
                    epoch: *epoch,
                    reign: *reign,
                };
                self.claims.insert(*host, claim);
                self.answers.insert(*host, ("elected", *epoch));
                self.claimed(*host, claim);
            }
            (Body::Deposed { host, reign, .. }, _) => {
                if self.claims.get(host).is_some_and(|claim| claim.reign <= *reign) {
                    self.claims.remove(host);
                    self.answers.insert(*host, ("deposed", Epoch::NONE));
                }
                self.lost(*host, |claim| claim.reign <= *reign, "was deposed");
            }
            // Rare work can fall between all requests, which then fail.
            (Body::Worked { host, .. }, _) if self.work_gap.is_some() && !self.answers.contains_key(host) => {
                if let Some(&claim) = self.earlier_leaders.get(host) {
                    self.claims.insert(*host, claim);
                    self.answers.insert(*host, ("works", claim.epoch));
                }
            }
            (Body::KeyElected { .. } | Body::KeyDeposed { .. }, _) => {
                for watched in self.watched.iter_mut().filter(|watched| !watched.is_power_cut) {
                    let host = watched.host;
                    if let Some(key) = watched
                        .key
                        .as_deref()
                        .filter(|key| self.holders.of(key).all(|(other, _)| other != host))
                    {
                        watched.moved.get_or_insert(format!("{host} gave up the key {key}"));
                    }
                }
            }
            (Body::Started { host, .. }, _) => {
                self.claims.remove(host);
                self.answers.remove(host);
                self.earlier_leaders.remove(host);
                self.lost(*host, |_| true, "was restarted");
            }
            (Body::Exited { host, .. }, _) => {
                self.claims.remove(host);
                self.answers.remove(host);
                // If a disk fault has ended the process, the target still led when the fault took effect.
                if !self.expected_exits.contains(*host) {
                    self.lost(*host, |_| true, "failed unexpectedly");
                }
            }
            // A request to the system can end the reign before the system confirms the request.
            (Body::Fault(step), Kind::Invoke)
                if matches!(step.action, Action::Reconfigure { .. }) || step.kind == FaultKind::Terminate =>
            {
                return self.confirmed(step.fault);
            }
            (Body::Fault(step), Kind::Invoke) => {
                for watched in self.watched.iter_mut().filter(|watched| watched.fault == step.fault) {
                    let loses = matches!(step.action, Action::Kill { unsynced, .. } if !unsynced.survive_kill());
                    watched.is_power_cut = loses || step.action.impairment().is_some();
                }
            }
            (Body::Fault(step), Kind::Ok) => {
                if let hosts @ [_, ..] = step.action.killed_hosts() {
                    // The target led until it was killed, so the result of this fault is *hit*.
                    self.claims.extract_if(|host, _| hosts.contains(host));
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
            self.answers.insert(host, (role, Epoch::NONE));
            if !self.watched.is_empty() && !self.leads(host) {
                self.lost(host, |_| true, "said that it does not lead");
            }
            return;
        };
        self.claims.insert(host, claim);
        self.answers.insert(host, ("leads", claim.epoch));
        self.claimed(host, claim);
    }

    /// Handles a report that `host` leads. Marks each watched fault whose target has changed its role as a result.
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

    /// Records that `host` lost its leadership before the watched faults could hit it. The predicate `which` selects
    /// the leadership claims that have ended.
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
            (_, Some(_)) if self.aims_at_worker && self.holders.sources().cadence == Cadence::Ticks => {
                (TargetMatch::Hit, format!("{host} had the last job or the lease"))
            }
            (_, Some(_)) if self.aims_at_worker => (TargetMatch::Hit, format!("{host} had started the last job")),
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
mod tests;
