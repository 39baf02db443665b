//! The table of what each fault has cost the clients of a database, for the terminal, Markdown and the page.
use crate::Run;
use crate::text::{format_count, format_duration, format_time, plural, truncate_text};
use splitbrain_analysis::clients::{ClientFigures, ClientLog, FaultFigures, Gap};
use splitbrain_core::{Guarantee, Nanos, Verdict, name};

pub const COLUMNS: [&str; 6] = ["fault", "at", "no write", "no read", "lost writes", "lost span"];
const MAX_DESCRIPTION: usize = 44;

pub struct ClientTable {
    pub log: ClientLog,
    /// One row for each fault, and one for the time before the first fault if it matters.
    pub rows: Vec<[String; 6]>,
    /// Sentences that belong below the table.
    pub notes: Vec<String>,
}

fn seconds(time: Nanos) -> String {
    let seconds = time.as_secs_f64();
    let decimals = usize::from(seconds < 10.0) + usize::from(seconds < 100.0);
    format!("{seconds:.decimals$} s")
}

fn is_lasting(gap: Gap) -> bool {
    !gap.ended && gap.duration >= Nanos::secs(1)
}

fn outage(gap: Gap) -> String {
    format!("{}{}", if is_lasting(gap) { "> " } else { "" }, seconds(gap.duration))
}

fn row(figures: &FaultFigures) -> [String; 6] {
    let number = figures.fault.map_or(String::new(), |id| format!("{id} "));
    [
        truncate_text(&format!("{number}{}", figures.description), MAX_DESCRIPTION),
        format!("{} s", format_time(figures.from)),
        outage(figures.write_outage),
        figures.read_outage.map_or("-".into(), outage),
        figures.lost_writes.map_or("?".into(), format_count),
        if figures.lost_writes > Some(0) {
            seconds(figures.lost_span)
        } else {
            "-".into()
        },
    ]
}

impl ClientTable {
    /// Returns `None` if the run has no clients. Of more than `max_rows` faults, the table has the most costly ones.
    pub fn new(run: &Run, max_rows: usize) -> Option<ClientTable> {
        let (log, figures) = ClientFigures::of_run(run.header, run.events)?;
        let has_faults = figures.faults.len() > 1;
        let matters = |figures: &&FaultFigures| figures.fault.is_some() || !has_faults || figures.lost_writes > Some(0);
        let mut faults: Vec<&FaultFigures> = Vec::new();
        if log.judged_from.is_some() {
            faults.extend(figures.faults.iter().filter(matters));
        }
        let mut notes: Vec<_> = (faults.len() > max_rows)
            .then(|| format!("These are the {max_rows} most costly of {} faults.", faults.len()))
            .into_iter()
            .collect();
        faults.sort_by_key(|fault| std::cmp::Reverse((fault.lost_writes, fault.write_outage.duration)));
        faults.truncate(max_rows);
        faults.sort_by_key(|fault| fault.from);
        let hidden = faults
            .iter()
            .filter(|fault| fault.durable_write_outage.duration > fault.write_outage.duration + Nanos::secs(1));
        let lasting = faults.iter().find(|fault| is_lasting(fault.write_outage));
        notes.extend(lasting.map(|fault| {
            let from = format_time(fault.write_outage.from);
            format!("No write was acknowledged from {from} s until the end of the run.")
        }));
        notes.extend(hidden.filter_map(|fault| {
            Some(format!(
                "Around fault {}, no write survived for {}.",
                fault.fault?,
                outage(fault.durable_write_outage)
            ))
        }));
        if !figures.equal_members.is_empty() {
            let members = name::format_list(figures.equal_members.iter().copied());
            notes.push(format!("{members} all accept writes, so only their data is judged."));
        }
        // An uncommitted value is no stale read, but a read of it breaks the order too.
        let is_wrong =
            |verdict: &Verdict| verdict.checker == Guarantee::Linearizable.name() && verdict.total_anomalies > 0;
        let stale_reads = figures
            .stale_reads
            .filter(|reads| *reads > 0 || !run.verdicts.iter().any(is_wrong));
        notes.extend(stale_reads.map(|reads| {
            let age = figures
                .stale_read_age
                .map(|age| format!(", up to {} old", format_duration(age)));
            format!(
                "The clients saw {}{}.",
                plural(reads as u64, "stale read", "stale reads"),
                age.unwrap_or_default()
            )
        }));
        Some(ClientTable {
            rows: faults.into_iter().map(row).collect(),
            notes,
            log,
        })
    }

    /// Formats the table for a terminal.
    pub fn to_text(&self) -> String {
        let width = self
            .rows
            .iter()
            .map(|row| row[0].chars().count())
            .max()
            .unwrap_or_default()
            .max(COLUMNS[0].len());
        let line = |[fault, at, writes, reads, lost, span]: &[String; 6]| {
            format!("{fault:<width$}{at:>11}{writes:>11}{reads:>11}{lost:>13}{span:>11}\n")
        };
        let head = (!self.rows.is_empty()).then(|| line(&COLUMNS.map(String::from)));
        let notes = self.notes.iter().map(|note| format!("{note}\n"));
        head.into_iter()
            .chain(self.rows.iter().map(line))
            .chain(notes)
            .collect()
    }
}
