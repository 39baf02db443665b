//! Writes the phases and the faults of a run to the debug log, with what the run waits for.
use splitbrain_core::event::RunPhase;
use splitbrain_core::sources::{Cadence, Sources};
use splitbrain_core::{Body, Event, Header, Name};
use tracing::debug;

pub(crate) struct RunSteps {
    /// Hosts that the setup still waits for.
    unready: Vec<Name>,
    cause: &'static str,
    /// What the first leader and the recovery are for this system.
    goals: [&'static str; 2],
}

impl RunSteps {
    pub(crate) fn new(header: &Header) -> RunSteps {
        let hosts = header.hosts.iter().filter(|host| host.accepts_operations);
        let deploy = &header.plan.deploy;
        let sources = Sources::of(&header.plan);
        let mut programs = deploy.server.iter().chain([&deploy.candidate]);
        RunSteps {
            unready: hosts.map(|host| host.name).collect(),
            goals: match (sources.leader, sources.work) {
                _ if sources.cadence == Cadence::Once => ["nothing", "the end of each start"],
                (None, _) => ["the first jobs", "the next job"],
                (Some(_), Some(_)) => [
                    "the first leader",
                    "a leader on which all hosts agree, and that works alone",
                ],
                (Some(_), None) => ["the first leader", "a leader on which all hosts agree"],
            },
            cause: match programs.any(|program| program.setup.is_some() || program.ready.is_some()) {
                true => ", which needs the success of the commands setup and ready",
                false => "",
            },
        }
    }

    pub(crate) fn log(&mut self, event: &Event) {
        let time = event.time;
        match &event.body {
            Body::Phase { phase } => {
                let waits_for = match phase {
                    RunPhase::Setup => &self.awaited_in_setup(),
                    RunPhase::Faults => "",
                    RunPhase::Heal => "the healing of all faults",
                    RunPhase::Recovery => self.goals[1],
                    RunPhase::Final => "the last operations",
                    RunPhase::End => "the end of the hosts",
                };
                debug!(%time, waits_for, "phase {phase:?}");
            }
            Body::Ready { host } if self.unready.contains(host) => {
                self.unready.retain(|unready| unready != host);
                debug!(%time, waits_for = self.awaited_in_setup(), "{host} is ready");
            }
            Body::Fault(step) => debug!(%time, "fault {}, {:?}: {}", step.fault, event.kind, step.description),
            Body::Heal(step) => debug!(%time, "healing of fault {}, {:?}", step.fault, event.kind),
            body @ (Body::Started { .. } | Body::Exited { .. } | Body::Aborted { .. }) => debug!(%time, "{body:?}"),
            _ => {}
        }
    }

    fn awaited_in_setup(&self) -> String {
        match self
            .unready
            .iter()
            .map(|host| host.as_str())
            .collect::<Vec<_>>()
            .join(", ")
        {
            hosts if hosts.is_empty() => self.goals[0].to_string(),
            hosts => format!("the start of {hosts}{}", self.cause),
        }
    }
}
