//! Timeline of one host: its periods of leadership, and the intervals in which its processes did not run.
use splitbrain_core::belief::{ReignEndReason, ReignInterval};
use splitbrain_core::{Epoch, HostRole, HostSpec, Nanos, Reign, Token};

/// One *reign*: an uninterrupted period in which a candidate believes that it is the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReignSpan {
    /// Start of the leadership: the time at which the control process first learned that the host leads.
    pub from: Nanos,
    /// Until this time, the host certainly believed that it was the leader.
    pub definite_end: Nanos,
    /// Latest possible end of the leadership. The history proves the leadership only until `definite_end`.
    pub to: Nanos,
    /// Epoch of the leadership. The value is [`Epoch::NONE`] for systems without epochs.
    pub epoch: Epoch,
    /// Number that selects the colour of this leadership in drawings. It is the index of the host.
    pub color: usize,
    /// Fencing token that the leader used in this period.
    pub token: Option<Token>,
    /// Sequence number that the candidate assigned to this period of leadership.
    pub reign: Reign,
    /// Reason why the leadership ended. `None` if the leadership lasted until the end of the history.
    pub end_reason: Option<ReignEndReason>,
}

impl ReignSpan {
    /// Creates the timeline entry for a period of leadership. `end` is the time of the last event in the history.
    pub(super) fn new(reign: &ReignInterval, end: Nanos) -> ReignSpan {
        ReignSpan {
            from: reign.first_evidence.time,
            definite_end: reign.definitely_led_until().time,
            to: reign.end.as_ref().map_or(end, |(at, _)| at.time),
            epoch: reign.claim.epoch,
            color: 0,
            token: reign.claim.token,
            reign: reign.claim.reign,
            end_reason: reign.end.as_ref().map(|(_, ending)| ending.clone()),
        }
    }

    /// Returns the label of this leadership in drawings, for example `epoch 7`. If the system has no epochs, the label
    /// contains the sequence number, for example `reign 2`.
    pub fn name(&self) -> String {
        match self.epoch.to_option() {
            Some(epoch) => format!("epoch {epoch}"),
            None => format!("reign {}", self.reign),
        }
    }
}

/// Reason why the processes of a host did not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DownReason {
    /// A fault killed the processes of the host.
    Killed,
    /// STONITH stopped the processes of the host.
    Fenced,
    /// A process of the host exited, but no fault killed it.
    Exited,
    /// A fault paused the processes of the host.
    Paused,
}

impl DownReason {
    /// Returns the name of the reason. The report uses the same name as a CSS class.
    pub fn name(self) -> &'static str {
        match self {
            DownReason::Killed => "killed",
            DownReason::Fenced => "fenced",
            DownReason::Exited => "exited",
            DownReason::Paused => "paused",
        }
    }
}

/// Interval in which the processes of a host did not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DownSpan {
    /// Reason why the processes did not run.
    pub reason: DownReason,
    /// Start of the interval.
    pub from: Nanos,
    /// End of the interval.
    pub to: Nanos,
}

/// Timeline of one host.
#[derive(Clone, Debug)]
pub struct HostTimeline {
    /// Name and role of the host.
    pub host: HostSpec,
    /// Periods in which the host believed that it led, in chronological order. The periods do not overlap.
    pub reigns: Vec<ReignSpan>,
    /// Intervals in which the host's processes did not run. The intervals are sorted by their end times.
    pub down_spans: Vec<DownSpan>,
    /// Times and exit statuses of processes that exited without a kill fault.
    pub exits: Vec<(Nanos, String)>,
    /// Whether the host is a server without operations, faults or events. In the report, the row of an idle host is
    /// smaller than the rows of other hosts.
    pub idle: bool,
    down: Option<(Nanos, DownReason)>,
    paused: Option<Nanos>,
}

impl HostTimeline {
    pub(super) fn new(host: HostSpec) -> HostTimeline {
        HostTimeline {
            host,
            reigns: Vec::new(),
            down_spans: Vec::new(),
            exits: Vec::new(),
            idle: false,
            down: None,
            paused: None,
        }
    }

    pub(super) fn start(&mut self, now: Nanos, incarnation: u32) {
        // A restart ends the interval in which the processes did not run.
        if incarnation > 1 || self.down.is_some() {
            self.come_up(now);
        }
        self.resume(now);
    }

    pub(super) fn exit(&mut self, now: Nanos, how: &str) {
        self.exits.push((now, how.to_string()));
        self.go_down(now, DownReason::Exited);
    }

    pub(super) fn pause(&mut self, now: Nanos) {
        self.paused.get_or_insert(now);
    }

    pub(super) fn is_empty(&self) -> bool {
        let server = self.host.role == HostRole::Server && !self.host.accepts_operations;
        server && self.reigns.is_empty() && self.down_spans.is_empty() && self.exits.is_empty()
    }

    pub(super) fn go_down(&mut self, now: Nanos, state: DownReason) {
        self.resume(now);
        self.down.get_or_insert((now, state));
    }

    fn come_up(&mut self, now: Nanos) {
        if let Some((from, state)) = self.down.take() {
            self.down_spans.push(DownSpan {
                reason: state,
                from,
                to: now,
            });
        }
    }

    pub(super) fn resume(&mut self, now: Nanos) {
        if let Some(from) = self.paused.take() {
            let state = DownReason::Paused;
            self.down_spans.push(DownSpan {
                reason: state,
                from,
                to: now,
            });
        }
    }

    pub(super) fn close(&mut self, end: Nanos) {
        self.resume(end);
        self.come_up(end);
    }
}
