//! Runs a case with the real scenarios, nemesis and runner, and lets the real checkers judge its history.
use crate::case::Case;
use crate::truth::Truth;
use crate::world::Cluster;
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::{Event, Header, History, Nanos, Validity, Verdict, verdict};
use splitbrain_experiment::{Harness, Scenarios, create_history_header, event_loop, plan_file};
use splitbrain_nemesis::Nemesis;
use splitbrain_report::causes::{self, Diagnosis};
use std::collections::BTreeMap;

/// The replicas never talk to each other. No scenario cuts only one direction of a link.
const UNRELATED_FAULT: &str = "fault = 'partition'\ncut = ['c1>c2']\nepisode = 1\nlasting = '1s'";

/// Turns cases into runs. It keeps the plans, whose checks take longer than a run.
pub struct Laboratory {
    harness: Harness,
    scenarios: Scenarios,
    plans: BTreeMap<(String, &'static str), (Header, &'static [&'static str])>,
}

pub struct Run {
    pub header: Header,
    pub events: Vec<Event>,
    pub truth: Truth,
}

pub struct Judgement {
    pub verdicts: Vec<Verdict>,
    pub causes: Vec<Diagnosis>,
}

impl Laboratory {
    pub fn new() -> Laboratory {
        Laboratory {
            harness: Harness::new(env!("CARGO_TARGET_TMPDIR")),
            scenarios: Scenarios::default(),
            plans: BTreeMap::new(),
        }
    }

    pub fn run(&mut self, case: &Case) -> Run {
        self.run_with_stalls(case, Nanos::ZERO)
    }

    pub fn run_with_stalls(&mut self, case: &Case, stall: Nanos) -> Run {
        let (header, operations) = self.plans.entry((case.plan(), case.scenario)).or_insert_with(|| {
            let fail = |why: String| -> ! { panic!("{why}\n{}in {}", case.plan(), case.scenario) };
            let mut plan = plan_file::parse(&case.plan()).unwrap_or_else(|why| fail(why));
            plan.seed = Some(0);
            let plan = self.harness.scenario_plan(&plan, &self.scenarios, case.scenario);
            let plan = plan.unwrap_or_else(|why| fail(why.to_string()));
            let system = self.harness.registry.system_of(&plan).unwrap();
            let header = create_history_header(&plan, 0, system.as_ref());
            (Header::clone(&header), system.manifest().operations)
        });
        let mut header = header.clone();
        header.seed = case.seed;
        header.plan.seed = Some(case.seed);
        let script = &mut header.plan.script;
        let phase = case.share(case.seed % 34);
        for fault in script.iter_mut() {
            fault.at += phase;
            fault.lasting = Nanos(fault.lasting.0 / 100 * case.stretch);
        }
        if case.has_unrelated_fault
            && let Some(first) = script.first()
        {
            let at = first.at + Nanos::millis(50);
            let lasting = first.lasting;
            let fault: ScheduledFault = toml::from_str(UNRELATED_FAULT).unwrap();
            let position = script.partition_point(|other| other.episode == fault.episode);
            script.insert(position, ScheduledFault { at, lasting, ..fault });
        }
        let mut cluster = Cluster::new(*case, script.iter().find_map(|fault| fault.when.clone()));
        cluster.stall = stall;
        let mut nemesis = Nemesis::new(&header.plan, case.seed, &header.hosts).unwrap();
        let mut events = Vec::new();
        let record = &mut |event| {
            events.push(event);
            Ok(())
        };
        event_loop::run_event_loop(&header, operations, &mut cluster, &mut nemesis, record, &|| None);
        let truth = cluster.into_truth();
        Run { header, events, truth }
    }
}

impl Run {
    pub fn judge(&self) -> Judgement {
        let verdicts = splitbrain_elections::judge(&self.header, &self.events);
        let causes = report_of(&self.header, &self.events, &verdicts, causes::of_run).causes;
        Judgement { verdicts, causes }
    }

    pub fn into_history(self) -> History {
        History {
            header: self.header,
            events: self.events,
            partial_line_bytes: 0,
        }
    }
}

/// Passes a judged history to a function of the reports.
pub fn report_of<T>(
    header: &Header,
    events: &[Event],
    verdicts: &[Verdict],
    read: impl FnOnce(&splitbrain_report::Run) -> T,
) -> T {
    read(&splitbrain_report::Run {
        header,
        events,
        verdicts,
        replay_command: "",
        title: "",
        partial_line_bytes: 0,
        facts: &Default::default(),
    })
}

/// Returns a history in the format of its file.
pub fn as_text(header: &Header, events: &[Event]) -> String {
    let events = events.iter().map(|event| serde_json::to_string(event).unwrap());
    let lines = [serde_json::to_string(header).unwrap()].into_iter().chain(events);
    lines.map(|line| line + "\n").collect()
}

impl Judgement {
    pub fn validity(&self) -> Validity {
        verdict::worst_validity(&self.verdicts)
    }

    /// Returns `true` if a scorecard would say "survived".
    pub fn is_green(&self) -> bool {
        let mut anomalies = self.verdicts.iter().flat_map(|verdict| &verdict.anomalies);
        self.validity() < Validity::Unknown && anomalies.all(|anomaly| anomaly.is_brief_overlap())
    }
}
