//! What a row says about its run, whatever its result is.
use splitbrain_core::compose::Refusal;
use splitbrain_core::sources::{Cadence, Sources};
use splitbrain_core::time::format_exact;
use splitbrain_core::writes::WriteFault;
use splitbrain_core::{Action, Body, Event, FaultKind, Guarantee, Header, History, Kind, Plan, Proof, Verdict};
use splitbrain_elections::{STEPS, WITHOUT_MAJORITY, WITHOUT_TAKEOVER};

/// Returns the remarks about caught requests, missing takeovers and ticks, refused connections, and the ways in which
/// programs have ended.
pub fn remarks(History { header, events, .. }: &History, verdicts: &[Verdict]) -> Vec<String> {
    let figures = verdicts.iter().flat_map(|verdict| &verdict.measurements);
    let of_figures = figures.filter_map(|figure| match figure.name.as_str() {
        WITHOUT_TAKEOVER => Some("nobody took over".to_string()),
        WITHOUT_MAJORITY => Some("nobody took over, and no standby had a majority".to_string()),
        "missed ticks" if figure.value > 0.0 && Sources::of(&header.plan).cadence != Cadence::Ticks => {
            Some(format!("missed ticks: {}", figure.value))
        }
        _ => None,
    });
    let forced = (0..events.len()).find_map(|at| forced_kill(&events[at..], &header.plan));
    let of_writes = verdicts
        .iter()
        .filter(|verdict| verdict.checker.parse::<WriteFault>().is_ok() || verdict.checker == STEPS);
    of_writes
        .map(|verdict| verdict.summary.clone())
        .chain(of_figures)
        .chain(forced)
        .chain(Refusal::describe(&Refusal::all_in(events)))
        .chain(have_all_crashed(header, verdicts).then(|| "each replica exited, and needed a restart".into()))
        .chain(may_miss_job(&header.plan).then(|| "the job may have ended before the fault: add finished".into()))
        .collect()
}

fn have_all_crashed(header: &Header, verdicts: &[Verdict]) -> bool {
    let anomalies = verdicts.iter().flat_map(|verdict| &verdict.anomalies);
    let crashes = anomalies.filter(|anomaly| anomaly.guarantee == Guarantee::Restart);
    let crashed: Vec<_> = crashes.flat_map(|crash| crash.hosts.iter().copied()).collect();
    let mut replicas = header.hosts.iter().filter(|host| host.accepts_operations);
    !crashed.is_empty() && replicas.all(|replica| crashed.contains(&replica.name))
}

/// Returns `true` if a fault follows the start of a job whose end no line shows.
fn may_miss_job(plan: &Plan) -> bool {
    let job = plan.deploy.judged_signal().and_then(|signal| signal.job.as_ref());
    let mut triggers = plan.script.iter().flat_map(|fault| &fault.when);
    !Sources::of(plan).has_job_ends
        && job.is_some_and(|job| triggers.any(|trigger| trigger.to_string() == format!("log:{job}")))
}

/// Describes the termination that is the first of `events`, if its grace period has run out.
fn forced_kill(events: &[Event], plan: &Plan) -> Option<String> {
    let (Body::Fault(step), Kind::Invoke) = (&events[0].body, events[0].kind) else {
        return None;
    };
    let grace = match (&step.action, step.kind) {
        (Action::Terminate { grace, .. }, _) => grace,
        (_, FaultKind::Terminate) => plan.script.iter().find_map(|entry| entry.grace.as_ref())?,
        _ => return None,
    };
    // The kubelet and systemd kill at the same time as the run, so a later exit proves nothing.
    let in_time = &events[..events.iter().position(|event| event.time >= events[0].time + *grace)?];
    let mut running = step.targets.clone();
    for event in in_time {
        match &event.body {
            Body::Heal(healing) if healing.fault == step.fault => return None,
            Body::Verify(check) if check.fault == step.fault => running.retain(|host| {
                let exit = Proof::new(host, Proof::EXITED_AFTER_SIGTERM);
                !check.proofs.contains(&exit)
            }),
            _ => {}
        }
    }
    let host = running.first()?;
    let grace = format_exact(*grace);
    Some(format!("{host} had to be killed {grace} after SIGTERM"))
}
