//! Checks the values that reads return: each one must stem from a write, and all replicas must have the same ones.
use crate::checker::{AtEnd, CheckerInfo};
use crate::excuses;
use crate::findings::{Findings, count};
use crate::state::State;
use crate::story::{sentence, server_name, tell};
use splitbrain_analysis::clients::{ClientLog, Contents, Origin, Source};
use splitbrain_core::clients::OperationKind;
use splitbrain_core::event::Position;
use splitbrain_core::{Anomaly, Guarantee, Kind, Name, Verdict};
use std::collections::{BTreeMap, BTreeSet};

const GUARANTEE: Guarantee = Guarantee::WrittenValues;

pub(crate) const WRITTEN_VALUES: CheckerInfo = CheckerInfo {
    name: GUARANTEE.name(),
    about: "no read returns a value that nobody wrote, or whose write was rejected",
    applies: |header| header.plan.deploy.has_clients(),
    new: || Box::new(AtEnd(judge_values)),
};

pub(crate) const REPLICAS: CheckerInfo = CheckerInfo {
    name: Guarantee::ReplicaAgreement.name(),
    about: "all servers have the same set after the recovery",
    applies: |header| header.plan.clients_use_set(),
    new: || Box::new(AtEnd(judge_replicas)),
};

/// Server and event of the first read of each value.
type Observations = BTreeMap<u64, (Option<Name>, Position)>;

/// Returns the values that nobody wrote, and those whose write was rejected.
fn unexplained_values(log: &ClientLog) -> [Observations; 2] {
    let gets = log.successes(OperationKind::Get).filter(|get| get.value > 0);
    let of_register = gets.map(|get| {
        (
            OperationKind::Set,
            get.value,
            log.source(get).server,
            log.source(get).event,
        )
    });
    let of_set = log.contents().flat_map(|read| {
        read.values()
            .map(|value| (OperationKind::Add, value, read.server, read.event))
    });
    let mut foreign = Observations::new();
    let mut rejected = Observations::new();
    for (kind, value, server, event) in of_register.chain(of_set) {
        let observations = match log.origin(value) {
            Origin::Unreported(_) => continue,
            Origin::Reported(write) if write.kind == kind && write.outcome != Kind::Fail => continue,
            Origin::Reported(write) if write.kind == kind => &mut rejected,
            Origin::Reported(_) | Origin::Nobody => &mut foreign,
        };
        observations.entry(value).or_insert((server, event));
    }
    [foreign, rejected]
}

fn describe(state: &State, observations: &Observations, what: &str) -> Option<Anomaly> {
    let (value, (server, event)) = observations.first_key_value()?;
    let mut story = vec![sentence(
        *event,
        *server,
        format!("{} returned {value}", server_name(*server)),
    )];
    if let Origin::Reported(write) = state.clients.origin(*value)
        && let Source {
            error: Some(error),
            event,
            ..
        } = state.clients.source(write)
    {
        story.push(sentence(
            *event,
            None,
            format!("The write of {value} failed with '{error}'"),
        ));
    }
    let title = format!(
        "reads returned {} {what}",
        count(observations.len() as u64, "value", "values")
    );
    Some(tell(GUARANTEE, title, story).judge(state))
}

fn judge_values(state: &State) -> Verdict {
    if let Some(defect) = &state.clients.defect {
        return Verdict::unknown(WRITTEN_VALUES.name, defect.clone());
    }
    let [foreign, rejected] = unexplained_values(&state.clients);
    let client = state.header.plan.deploy.client.as_ref();
    // A template or a command of the plan can also pick up numbers that are no values of this run.
    let has_driver = client.is_some_and(|client| client.read.is_none() && client.get.is_none());
    let invented = if has_driver {
        describe(state, &foreign, "that nobody wrote")
    } else {
        None
    };
    let anomalies: Vec<_> = invented
        .into_iter()
        .chain(describe(state, &rejected, "whose write was rejected"))
        .collect();
    match (anomalies.first(), foreign.keys().next()) {
        (Some(first), _) => Verdict::new(WRITTEN_VALUES.name, first.title.clone(), anomalies),
        (None, Some(value)) => Verdict::unknown(
            WRITTEN_VALUES.name,
            format!("a read returned {value}, which no client wrote: check that reads return only values of this run"),
        ),
        (None, None) => Verdict::new(
            WRITTEN_VALUES.name,
            "each value that was read stems from a write".into(),
            anomalies,
        ),
    }
}

fn judge_replicas(state: &State) -> Verdict {
    let unknown = |why: &str| state.no_evidence_verdict(REPLICAS.name, Guarantee::ReplicaAgreement, why);
    let log = &state.clients;
    let recovery = state
        .header
        .guarantee_time_bound(Guarantee::Recovery)
        .unwrap_or_default();
    let Some(reference) = log.contents().find(|read| read.is_writable) else {
        return unknown("no server that accepts writes was read at the end");
    };
    let only_in =
        |read: &Contents, other: &Contents| read.values().filter(|value| !other.contains(*value)).count() as u64;
    let mut findings = Findings::default();
    let mut is_changing = false;
    let mut names = BTreeSet::new();
    for read in log.contents() {
        let missing = only_in(reference, read);
        let extra = only_in(read, reference);
        let is_stable = log.is_stable(read, recovery) && log.is_stable(reference, recovery);
        is_changing |= missing + extra > 0 && !is_stable;
        if names.insert(read.name()) && missing + extra > 0 && is_stable {
            let own = read.name();
            let other = reference.name();
            let title = format!(
                "{own} lacks {} of {other}, and has {extra} others",
                count(missing, "value", "values")
            );
            let story = [read, reference].map(|read| {
                sentence(
                    read.event,
                    read.server,
                    format!("{} had not changed for {}", read.name(), read.unchanged_for()),
                )
            });
            let mut found = tell(Guarantee::ReplicaAgreement, title, story);
            // The difference began before the reads, so the faults of the last recovery can explain it.
            found.from = found.from - read.unchanged_for() - excuses::notice_time(state);
            findings.add(found);
        }
    }
    if !findings.is_empty() {
        return findings.verdict(REPLICAS.name, state, "the servers have different values".into());
    } else if let Some(why) = log.read_failure() {
        return unknown(&why);
    } else if is_changing {
        return unknown("the servers have different values, which were still changing");
    }
    match log
        .contents()
        .filter_map(|read| read.server)
        .collect::<BTreeSet<_>>()
        .len()
    {
        ..2 if state.promise_for(Guarantee::ReplicaAgreement).is_some() => {
            unknown("only one server was read: use {name} in the url")
        }
        ..2 => Verdict::not_applicable(REPLICAS.name, "only one server was read"),
        n => Verdict::new(
            REPLICAS.name,
            format!("{n} servers have the same {} values", reference.values().count()),
            Vec::new(),
        ),
    }
}
