//! Progress line of a run: phase, leaders with epochs, faults, and operations per second.
use splitbrain_core::Nanos;
use splitbrain_core::belief::Beliefs;
use splitbrain_core::event::{Body, Event, Kind, RunPhase};
use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

/// Progress line of a run on the terminal.
pub struct Progress {
    drawn: Option<Instant>,
    start: Instant,
    visible: bool,
    phase: RunPhase,
    limit: Nanos,
    beliefs: Beliefs,
    open_faults: BTreeMap<u32, String>,
    faults: u32,
    operations: u64,
    operations_drawn: u64,
    rate: f64,
}

impl Progress {
    /// Creates the progress line. The line is shown only if standard error is a terminal and `quiet` is false.
    pub fn new(limit: Nanos, quiet: bool) -> Progress {
        let visible = !quiet && std::io::stderr().is_terminal();
        Progress {
            drawn: None,
            start: Instant::now(),
            visible,
            phase: RunPhase::Setup,
            limit,
            beliefs: Beliefs::default(),
            open_faults: BTreeMap::new(),
            faults: 0,
            operations: 0,
            operations_drawn: 0,
            rate: 0.0,
        }
    }

    /// Updates the progress line after an event. The line is drawn at most five times per second.
    pub fn apply_event(&mut self, event: &Event) {
        if !self.visible {
            return;
        }
        self.update(event);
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

    fn update(&mut self, event: &Event) {
        self.beliefs.apply_event(event);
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

    fn line(&self, now: Nanos) -> String {
        let phase = match self.phase {
            RunPhase::Setup => "starting",
            RunPhase::Faults => "running",
            RunPhase::Heal => "healing",
            RunPhase::Recovery => "recovering",
            RunPhase::Final | RunPhase::End => "finishing",
        };
        let claims = self
            .beliefs
            .current_beliefs()
            .filter_map(|belief| Some((belief.host, belief.claim()?)));
        let leaders: Vec<_> = claims.map(|(host, claim)| format!("{host}@{}", claim.epoch)).collect();
        let leaders = if leaders.is_empty() {
            "none".to_string()
        } else {
            leaders.join(" ")
        };
        let faults: Vec<_> = self.open_faults.values().map(String::as_str).collect();
        let line = format!(
            "{phase} {time:.1}/{time_limit:.0}s  leader {leaders}  elections {elections}  faults {faults}  {rate:.0} \
             ops/s  {active_faults}",
            time = now.as_secs_f64(),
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

    /// Removes the line from the terminal.
    pub fn clear(&mut self) {
        if self.visible && self.drawn.is_some() {
            let _ = write!(std::io::stderr(), "\r\x1b[2K");
        }
    }
}
