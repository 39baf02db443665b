//! Starts the pacers of the hosts, and proves their speed.
use super::Executor;
use crate::backend::PREFLIGHT_INCARNATION;
use crate::clock::pace::{self, PaceOrder, PaceReport, Pacer, Readings, TimeLine};
use crate::processes::SpawnSpec;
use crate::remote::AGENT_SUBCOMMAND;
use splitbrain_core::{Name, Proof, Skew};
use std::fs::File;
use std::io::{self, Read};
use std::process::Command;

impl Executor {
    /// Carries out an order for the time of `host`. The first one starts its pacer.
    pub fn pace(&mut self, host: Name, order: PaceOrder) -> Result<PaceReport, String> {
        let Some(pacer) = self.process_table.pacer(host) else {
            return self.start_pacer(host, order);
        };
        let mut report = pacer.obey(order)?;
        if let PaceOrder::Prove = order {
            let readings = self
                .probe(host, &report.line)
                .map_err(|why| format!("the probe has failed: {why}"))?;
            let seen = match report.is_skewed {
                true => readings.check_sleep()?,
                false => readings.check(&report.line)?,
            };
            let count = report.processes;
            report.proof = Some(format!("{seen}; processes with these clocks: {count}"));
        }
        Ok(report)
    }

    fn start_pacer(&mut self, host: Name, order: PaceOrder) -> Result<PaceReport, String> {
        if !self.process_table.can_list_processes() {
            return Err("the sandbox cannot mount /proc".into());
        }
        let mut command = Command::new("/proc/self/exe");
        command.args([AGENT_SUBCOMMAND, pace::WORD]);
        let pacer = Pacer::start(command)?;
        let report = pacer.obey(order)?;
        self.process_table.add_pacer(host, pacer);
        // The processes of a container wait at their gate. One of them may start another one meanwhile.
        let table = &self.process_table;
        let mut adopted = Vec::new();
        while let Some(new) = table
            .processes_on(&[host])
            .into_iter()
            .find(|process| !adopted.contains(process))
        {
            table.pacer(host).expect("the pacer was added").adopt(new.1)?;
            adopted.push(new);
        }
        Ok(report)
    }

    fn probe(&mut self, host: Name, line: &TimeLine) -> io::Result<Readings> {
        let program = std::env::current_exe()?.display().to_string();
        let dir = self.process_table.working_dirs_on(host).next();
        let spawn = SpawnSpec {
            host,
            process: "probe".into(),
            incarnation: PREFLIGHT_INCARNATION,
            argv: vec![
                program,
                AGENT_SUBCOMMAND.into(),
                pace::WORD.into(),
                Readings::argument(line),
            ],
            env: Vec::new(),
            dir: dir.map_or("/".into(), |(_, dir)| dir.into()),
            use_fault_disk: false,
        };
        let (mut output, written) = io::pipe()?;
        let mut text = String::new();
        let streams = [
            File::open("/dev/null")?.into(),
            written.try_clone()?.into(),
            written.into(),
        ];
        let (impaired, table) = self.impaired(host);
        table
            .spawn(spawn, impaired.netns.as_ref(), streams)
            .map_err(io::Error::other)?;
        output.read_to_string(&mut text)?;
        serde_json::from_str(&text).map_err(|_| io::Error::other(format!("it printed {text:.200}")))
    }

    /// The pacer traces all processes, so only it can reach their clocks.
    pub(super) fn verify_paced_skew(&self, host: Name, skew: Skew) -> Result<String, String> {
        let pacer = self.process_table.pacer(host).expect("the host has a pacer");
        Ok(match pacer.obey(PaceOrder::Prove)?.processes {
            _ if skew.is_none() => "clocks correct".into(),
            0 => Proof::PROCESS_ALREADY_DEAD.into(),
            count => format!("processes with the clock skew {skew}: {count}"),
        })
    }
}
