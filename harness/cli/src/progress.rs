//! Progress of a run on standard error: phase, leaders with epochs, faults, and operations per second.
use crate::args::store::SingleRunArgs;
use splitbrain_core::belief::Beliefs;
use splitbrain_core::escape::show_hidden_chars;
use splitbrain_core::event::{Kind, RunPhase};
use splitbrain_core::sources::Sources;
use splitbrain_core::{Action, Body, Environment, Event, FaultKind, Nanos, Plan};
use splitbrain_runner::DerivedReigns;
use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

/// How long `ProgressStyle::Lines` may stay silent before it prints the current state.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ProgressStyle {
    Hidden,
    /// A single terminal line that is overwritten by each update.
    Updated,
    /// A new line for each fault and each change of the leaders.
    Lines,
}

impl ProgressStyle {
    pub fn select(args: &SingleRunArgs, is_json: bool, environment: Environment) -> ProgressStyle {
        match environment {
            _ if args.verbose => ProgressStyle::Lines,
            _ if args.quiet || is_json => ProgressStyle::Hidden,
            _ if std::io::stderr().is_terminal() => ProgressStyle::Updated,
            Environment::Sim => ProgressStyle::Hidden,
            _ => ProgressStyle::Lines,
        }
    }
}

/// Progress of a run.
pub struct RunProgress {
    drawn: Option<Instant>,
    start: Instant,
    style: ProgressStyle,
    /// Time at which the last line was printed in the style `Lines`.
    printed_at: Instant,
    phase: RunPhase,
    limit: Nanos,
    beliefs: Beliefs,
    derived_reigns: Option<DerivedReigns>,
    /// Number of jobs so far. `Some` only for a pool of workers, whose hosts do not lead.
    jobs: Option<u64>,
    open_faults: BTreeMap<u32, String>,
    faults: u32,
    operations: u64,
    operations_drawn: u64,
    rate: f64,
}

impl RunProgress {
    /// Creates the progress output for a run of `plan`.
    pub fn new(plan: &Plan, style: ProgressStyle) -> RunProgress {
        RunProgress {
            drawn: None,
            start: Instant::now(),
            style,
            printed_at: Instant::now(),
            phase: RunPhase::Setup,
            limit: plan.time_limit,
            jobs: Sources::of(plan).leader.is_none().then_some(0),
            beliefs: Beliefs::default(),
            derived_reigns: DerivedReigns::of(plan),
            open_faults: BTreeMap::new(),
            faults: 0,
            operations: 0,
            operations_drawn: 0,
            rate: 0.0,
        }
    }

    /// Counts the start of a job.
    pub fn count_job(&mut self) {
        self.jobs = self.jobs.map(|jobs| jobs + 1);
    }

    /// Updates the progress line after an event. The line is drawn at most five times per second.
    pub fn apply_event(&mut self, event: &Event) {
        if self.style == ProgressStyle::Hidden {
            return;
        }
        let leaders = self.beliefs.leaders().clone();
        self.update(event);
        if self.style == ProgressStyle::Lines {
            return self.print_line(event, leaders != *self.beliefs.leaders());
        }
        // No healing restores a lock, so its name stays on the terminal.
        if matches!(&event.body, Body::Fault(step) if event.kind == Kind::Ok && step.action.is_revocation()) {
            self.clear();
            self.print_line(event, false);
        }
        let due = self.drawn.is_none_or(|at| at.elapsed() >= Duration::from_millis(200));
        if due {
            let span = self.drawn.map_or(self.start.elapsed(), |at| at.elapsed()).as_secs_f64();
            self.rate = (self.operations - self.operations_drawn) as f64 / span.max(0.001);
            self.operations_drawn = self.operations;
            self.drawn = Some(Instant::now());
            let line = self.line(event.time);
            let _ = write!(std::io::stderr(), "\r\x1b[2K{line}");
        }
    }

    fn print_line(&mut self, event: &Event, has_new_leaders: bool) {
        let text = match (&event.body, event.kind) {
            (Body::Fault(step), Kind::Ok) => format!("fault {}: {}", step.fault, step.description),
            // An upgrade has two such steps besides the start.
            (Body::Heal(step), Kind::Ok)
                if step.kind == FaultKind::Kill && matches!(step.action, Action::Reconfigure { .. }) =>
            {
                return;
            }
            (Body::Heal(step), Kind::Ok) if step.ends_fault() => format!("fault {} is healed", step.fault),
            _ if has_new_leaders => self.leaders(),
            _ if self.printed_at.elapsed() >= LINE_INTERVAL => {
                format!(
                    "{}, {}, {} operations{}",
                    self.phase_name(),
                    self.leaders(),
                    self.operations,
                    self.real_time(event.time)
                )
            }
            _ => return,
        };
        self.printed_at = Instant::now();
        let line = format!("{:8.3} s  {}\n", event.time.as_secs_f64(), show_hidden_chars(&text));
        let _ = std::io::stderr().write_all(line.as_bytes());
    }

    fn update(&mut self, event: &Event) {
        match &mut self.derived_reigns {
            _ if self.jobs.is_some() => {}
            Some(reigns) => reigns.read(event, &mut |event| _ = self.beliefs.apply_event(event)),
            None => _ = self.beliefs.apply_event(event),
        }
        match &event.body {
            Body::Phase { phase } => self.phase = *phase,
            Body::Fault(step) if event.kind == Kind::Ok => {
                self.faults += 1;
                self.open_faults.insert(step.fault, step.description.clone());
            }
            Body::Heal(step) if event.kind == Kind::Ok && step.ends_fault() => {
                self.open_faults.remove(&step.fault);
            }
            body if body.is_operation() && event.kind != Kind::Invoke => self.operations += 1,
            _ => {}
        }
    }

    fn phase_name(&self) -> &'static str {
        match self.phase {
            RunPhase::Setup => "starting",
            RunPhase::Faults => "running",
            RunPhase::Heal => "healing",
            RunPhase::Recovery => "recovering",
            RunPhase::Final | RunPhase::End => "finishing",
        }
    }

    fn leaders(&self) -> String {
        if let Some(jobs) = self.jobs {
            return format!("jobs {jobs}");
        }
        let claims = self
            .beliefs
            .current_beliefs()
            .filter_map(|belief| Some((belief.host, belief.leadership_claim()?)));
        let leaders: Vec<_> = claims
            .map(|(host, claim)| match claim.epoch.to_option() {
                Some(epoch) => format!("{host}@{epoch}"),
                None => host.to_string(),
            })
            .collect();
        match leaders.is_empty() {
            true => "no leader".to_string(),
            false => format!("leader {}", leaders.join(" ")),
        }
    }

    /// Names the real time if the hosts are ahead of it.
    fn real_time(&self, now: Nanos) -> String {
        match self.start.elapsed() {
            real if Nanos::from(real) < now => format!(" ({}s real)", real.as_secs()),
            _ => String::new(),
        }
    }

    fn line(&self, now: Nanos) -> String {
        let phase = self.phase_name();
        let leaders = self.leaders();
        let faults: Vec<_> = self.open_faults.values().map(String::as_str).collect();
        let line = format!(
            "{phase} {time:.1}/{time_limit:.0}s{real}  {leaders}  elections {elections}  faults {faults}  \
             {rate:.0} ops/s  {active_faults}",
            time = now.as_secs_f64(),
            real = self.real_time(now),
            time_limit = self.limit.as_secs_f64(),
            elections = self.beliefs.reigns().len(),
            faults = self.faults,
            rate = self.rate,
            active_faults = faults.join("; ")
        );
        line.chars()
            .take(crate::output::terminal_width().saturating_sub(1))
            .collect()
    }

    /// Erases the progress line from the terminal.
    pub fn clear(&mut self) {
        if self.drawn.is_some() {
            let _ = write!(std::io::stderr(), "\r\x1b[2K");
        }
    }
}
