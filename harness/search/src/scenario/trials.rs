//! Turns the steps of a program into *trials*: scenarios that provoke one step, and disturb it once.
//!
//! The name of a trial says all about it, so `run --scenario` repeats one without learning the steps again.
use super::Scenario;
use splitbrain_analysis::steps::{Learned, Seen, Situation};
use splitbrain_core::FaultKind;
use splitbrain_core::steps::{Disturbance, StepFault};
use toml::{Table, Value, toml};

/// Name of the scenario that stands for all trials.
pub const STEPS: &str = "steps";
/// Follows the disturbance in the name of a long hold.
const LONG: &str = "-long";

/// A trial that stops a worker inside its lock.
struct InLock {
    name: &'static str,
    kind: FaultKind,
    /// What the fault does to the worker.
    what: &'static str,
}

const IN_LOCK: [InLock; 3] = [
    InLock {
        name: "crash-in-lock",
        kind: FaultKind::Kill,
        what: "is killed at the answer to",
    },
    InLock {
        name: "freeze-in-lock",
        kind: FaultKind::Pause,
        what: "stops for longer than its lease at the answer to",
    },
    InLock {
        name: "redeploy-in-lock",
        kind: FaultKind::Terminate,
        what: "gets SIGTERM at the answer to",
    },
];

/// One step in one situation, with one disturbance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trial {
    /// What the replica is doing when it sends the step.
    pub situation: Situation,
    /// The step, and what happens to it.
    pub fault: StepFault,
}

impl Trial {
    fn stop_at(situation: Situation, step: &str, kind: FaultKind) -> Trial {
        let fault = StepFault {
            disturbance: Disturbance::LateAnswer,
            step: step.into(),
            long: false,
            then: Some(kind),
        };
        Trial { situation, fault }
    }

    /// Returns the disturbance, and whether its hold is long, as one word.
    pub fn action(&self) -> String {
        match self.in_lock() {
            Some(trial) => trial.name.into(),
            None => format!(
                "{}{}",
                self.fault.disturbance.name(),
                if self.fault.long { LONG } else { "" }
            ),
        }
    }

    fn in_lock(&self) -> Option<InLock> {
        IN_LOCK.into_iter().find(|trial| self.fault.then == Some(trial.kind))
    }

    /// Returns a name such as `steps/shutdown/request-is-late/DEL lease`.
    pub fn name(&self) -> String {
        format!(
            "{STEPS}/{}/{}/{}",
            self.situation.name(),
            self.action(),
            self.fault.step
        )
    }

    /// Returns `None` if `name` is not that of a trial.
    pub fn parse(name: &str) -> Option<Trial> {
        let [STEPS, situation, action, step] = name.trim().splitn(4, '/').collect::<Vec<_>>()[..] else {
            return None;
        };
        let then = IN_LOCK
            .iter()
            .find(|trial| trial.name == action)
            .map(|trial| trial.kind);
        let disturbance = match then {
            Some(_) => Disturbance::LateAnswer,
            None => action.strip_suffix(LONG).unwrap_or(action).parse().ok()?,
        };
        let long = action.ends_with(LONG);
        let step = step.to_string();
        (!step.is_empty() && (!long || disturbance.is_hold())).then_some(Trial {
            situation: Situation::ALL.into_iter().find(|known| known.name() == situation)?,
            fault: StepFault {
                disturbance,
                step,
                long,
                then,
            },
        })
    }

    /// Returns the scenario that has the same situation, but no disturbance.
    pub fn control(&self) -> &'static str {
        match self.situation {
            Situation::Takeover => "leader-crashes",
            Situation::Shutdown => "leader-is-redeployed",
            Situation::Start => "all-start-at-once",
            Situation::Holding | Situation::Job | Situation::FirstStart => "no-fault",
        }
    }

    /// Returns the faults of the trial.
    pub fn scenario(&self) -> Scenario {
        let StepFault {
            disturbance,
            step,
            long,
            then,
        } = self.fault.clone();
        let (target, when) = match self.situation {
            Situation::Takeover => ("standbys", "in a takeover"),
            Situation::Holding => ("leader", "while it leads"),
            Situation::Shutdown => ("leader", "at its shutdown"),
            Situation::Job => ("candidates", "at its work"),
            Situation::Start | Situation::FirstStart => ("candidates", "at its start"),
        };
        let lasting = match (self.situation, long) {
            (_, true) => "N + 2T",
            (Situation::Job, _) if disturbance.is_hold() && then.is_none() => "0.5T",
            // The request can be that of a standby that waits for the lease to end.
            (Situation::Takeover, _) if disturbance.is_hold() => "3T + 1s",
            _ => "2T + 1s",
        };
        let what = match disturbance {
            Disturbance::Crash => "dies just before it sends",
            Disturbance::LateRequest => "has to wait for the delivery of",
            Disturbance::LateAnswer => "has to wait for the answer to",
            Disturbance::NoAnswer => "gets no answer to",
        };
        let what = self.in_lock().map_or(what, |trial| trial.what);
        let incident = format!("A replica {what} {step} {when}.");
        let fault = disturbance.name();
        let mut own = toml! { fault = fault step = step long = long target = target lasting = lasting };
        own.extend(then.map(|kind| ("then".into(), kind.name().into())));
        let provocation = match self.situation {
            Situation::Takeover => Some(toml! { fault = "kill" target = "leader" lasting = "3T + 1s" }),
            Situation::Shutdown => Some(toml! { fault = "terminate" target = "leader" lasting = "2T + 2s" }),
            Situation::Start => Some(toml! { fault = "kill" target = "candidates" lasting = "1.2T + 0.5s" }),
            Situation::Holding | Situation::Job | Situation::FirstStart => None,
        };
        let script: Vec<_> = [own].into_iter().chain(provocation).map(Value::Table).collect();
        let file: Table = toml! { incident = incident script = script };
        Scenario {
            name: STEPS.into(),
            ..file.try_into().expect("these are the keys of a scenario")
        }
    }
}

/// Like [`rank`], for a start with fresh data. It has no routine, so a crash can matter at each step.
fn rank_in_first_start(seen: &Seen, disturbance: Disturbance, long: bool) -> Option<u32> {
    use Disturbance::*;
    let own = match disturbance {
        _ if long => return None,
        Crash if seen.is_work => 0,
        LateAnswer if !seen.changes && seen.reads_work => 0,
        LateRequest if seen.changes && !seen.is_work => 1,
        Crash if seen.changes => 1,
        LateAnswer if !seen.changes => 3,
        NoAnswer if !seen.changes || !seen.in_transaction => 4,
        Crash => 5,
        _ => return None,
    };
    Some(own)
}

/// Returns the trials that stop a worker between the last request before its work and the work itself.
fn trials_in_lock(learned: &Learned) -> Vec<Trial> {
    let steps = learned
        .steps
        .iter()
        .filter(|((situation, _), seen)| *situation == Situation::Job && seen.leads_to_work > 1);
    let last = steps.max_by_key(|(_, seen)| seen.leads_to_work);
    let trials = last
        .into_iter()
        .flat_map(|((situation, step), _)| IN_LOCK.map(|trial| Trial::stop_at(*situation, step, trial.kind)));
    trials.collect()
}

/// Returns the trials that kill a standby at the answer to the first of two changes. A refused poll can have the name
/// of the second change, and `crash-at-step` would hit that poll.
fn trials_between_changes(learned: &Learned) -> impl Iterator<Item = Trial> {
    let firsts = learned
        .steps
        .iter()
        .filter(|((situation, _), seen)| *situation == Situation::Takeover && seen.precedes_change > 0);
    firsts.map(|((situation, step), _)| Trial::stop_at(*situation, step, FaultKind::Kill))
}

/// Returns how late a trial comes, or `None` if it could show nothing that other rows do not.
fn rank(seen: &Seen, situation: Situation, disturbance: Disturbance, long: bool) -> Option<u32> {
    use {Disturbance::*, Situation::*};
    let usually = |count: u64| count * 2 > seen.count;
    let own = match disturbance {
        _ if situation == FirstStart => return rank_in_first_start(seen, disturbance, long),
        // The scenarios of writes disturb the work of a leader.
        _ if seen.is_work && (situation != Job || disturbance != LateRequest || long) => return None,
        LateRequest if long && seen.changes => 7,
        _ if long => return None,
        LateRequest if seen.changes && usually(seen.follows) => 0,
        LateRequest if seen.changes && situation == Takeover => 5,
        LateRequest if seen.changes => 3,
        // The server takes back a transaction that a dead replica has left open.
        Crash if usually(seen.follows_change) && !seen.in_transaction => 1,
        LateAnswer if situation == Shutdown => return None,
        LateAnswer if seen.changes && situation != Job => 2,
        LateAnswer if situation != Takeover => 6,
        NoAnswer if seen.changes && !seen.in_transaction => {
            if situation == Shutdown {
                6
            } else {
                4
            }
        }
        NoAnswer if !seen.changes && situation != Shutdown => 6,
        _ => return None,
    };
    let is_apart = situation != Holding && !usually(seen.surrounds);
    let is_private = situation == Job && seen.hosts.len() == 1;
    Some(own + 2 * u32::from(is_apart) + u32::from(is_private) + 8 * u32::from(situation == Start))
}

/// Returns all trials of these steps. Those that touch the lock are first, and among them the most promising one.
pub fn trials(learned: &Learned) -> Vec<Trial> {
    let mut all = Vec::new();
    for ((situation, step), seen) in &learned.steps {
        let is_later_too = |other: &(Situation, String)| other.0 != Situation::Start && other.1 == *step;
        let is_out_of_reach = *situation != Situation::FirstStart && !learned.recurring.contains(step);
        if is_out_of_reach || (*situation == Situation::Start && learned.steps.keys().any(is_later_too)) {
            continue;
        }
        for (disturbance, long) in Disturbance::ALL
            .into_iter()
            .flat_map(|disturbance| [(disturbance, false), (disturbance, true)])
        {
            let situation = *situation;
            let fault = StepFault {
                disturbance,
                step: step.clone(),
                long,
                then: None,
            };
            // Among equals, a rare request is more likely that of a lock than one of a poll.
            let place = rank(seen, situation, disturbance, long).map(|rank| (rank, seen.count));
            let place = place.map(|place| (!seen.touches_lock, place));
            all.extend(place.map(|place| (place, Trial { situation, fault })));
        }
    }
    all.sort_by_key(|(place, _)| *place);
    let others = all.into_iter().map(|(_, trial)| trial);
    let stops = trials_in_lock(learned)
        .into_iter()
        .chain(trials_between_changes(learned));
    stops.chain(others).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::Stage;

    fn names(steps: &[(Situation, &str, bool, u64, u64)]) -> Vec<String> {
        let step = |&(situation, name, changes, follows, follows_change): &(Situation, &str, bool, u64, u64)| {
            let seen = Seen {
                count: 1,
                surrounds: 1,
                changes,
                follows,
                follows_change,
                ..Seen::default()
            };
            ((situation, name.to_string()), seen)
        };
        let learned = Learned {
            steps: steps.iter().map(step).collect(),
            recurring: steps
                .iter()
                .map(|step| step.1.into())
                .filter(|name| name != "CREATE t")
                .collect(),
            ..Learned::default()
        };
        trials(&learned).iter().map(Trial::name).collect()
    }

    #[test]
    fn the_second_of_two_requests_comes_first() {
        let all = names(&[
            (Situation::Takeover, "SETNX lease", true, 0, 0),
            (Situation::Takeover, "PEXPIRE lease", true, 1, 1),
            (Situation::Shutdown, "GET lease", false, 0, 0),
            (Situation::Start, "SETNX lease", true, 0, 0),
        ]);
        assert_eq!(
            all[..2],
            ["request-is-late", "crash-at-step"]
                .map(|disturbance| format!("steps/takeover/{disturbance}/PEXPIRE lease"))
        );
        assert!(all.iter().all(|name| name.starts_with("steps/takeover/")), "{all:?}");
    }

    #[test]
    fn a_read_can_lose_its_answer_and_a_request_of_the_first_start_has_no_trial() {
        let all = names(&[
            (Situation::Job, "GET done", false, 0, 0),
            (Situation::Job, "CREATE t", true, 0, 0),
            (Situation::Start, "CREATE t", true, 0, 0),
        ]);
        assert_eq!(
            all,
            ["answer-is-late", "step-is-unanswered"].map(|how| format!("steps/job/{how}/GET done"))
        );
    }

    #[test]
    fn a_name_gives_its_trial_and_its_faults() {
        let stage = Stage::example();
        let mut rng = splitbrain_core::seed::rng_for_label(0, "");
        for name in names(
            &Situation::ALL.map(|situation| (situation, ["PUT /a/*", "put x"][situation as usize / 4], true, 1, 1)),
        ) {
            let trial = Trial::parse(&name).unwrap();
            assert_eq!(trial.name(), name);
            let script = trial.scenario().cases(&stage).unwrap()[0]
                .usual_script(&stage, &mut rng)
                .unwrap();
            assert_eq!(script[0].step_fault().as_ref(), Some(&trial.fault));
        }
        for name in [
            "steps",
            "steps/job/kill/x",
            "steps/job/crash-at-step-long/x",
            "steps/job/crash-at-step/",
        ] {
            assert_eq!(Trial::parse(name), None);
        }
    }
}
