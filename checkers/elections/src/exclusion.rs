//! Checks for split brain: two hosts believed at the same time that they were the leader. A *reign* is an interval in
//! which one host believes without interruption that it leads.
//!
//! Some events prove that a host is leading ([`splitbrain_core::belief`]). The time from the first to the last such
//! event of one leadership is its *definite interval*. Violation: the definite intervals of two hosts overlap, so both
//! hosts certainly led at the same time. All times come from the clock of the control process, which runs the test.
//!
//! A host writes to the storage only while it believes that it leads. A completed write is therefore also proof of
//! leadership. Writes count as proof only if the system issues a new fencing token for every period of leadership.
//!
//! Raft promises one leader per epoch, but two leaders of different epochs may exist at the same time. A lease
//! guarantees a single leader only while no process is paused. If the system does not promise a single leader, a split
//! brain is reported as a *hazard*: harmful, but not a violation.
//!
//! An uninterrupted period with more than one leader is reported as one anomaly. The anomaly states for how long the
//! leaders ran, and whether an old leader wrote ([`crate::overlap_activity`]).
//!
//! With `holders = N`, a split brain is a period with more than N leaders.
//!
//! Caveat: the checker can miss a split brain. The history does not show how long a host kept leading after its last
//! "leader" answer.
use crate::blame;
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::excuses::Part;
use crate::facts::{Fact, fact};
use crate::figures::figure;
use crate::findings::{Findings, count};
use crate::overlap_activity::{self, RivalWrites};
use crate::state::State;
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::event::Position;
use splitbrain_core::promise::Holds;
use splitbrain_core::{Anomaly, Body, Event, Guarantee, Kind, Name, Nanos, Process, SmallMap, Token, Verdict};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Exclusion.name(),
    about: "no two hosts definitely believe at the same time that they lead",
    applies: |header| header.hosts.iter().any(|host| host.accepts_operations),
    new: || Box::<Exclusion>::default(),
};

/// Counts the accepted and the rejected writes of an old leader.
#[derive(Clone, Copy, Default)]
struct StaleWrites {
    accepted: u64,
    rejected: u64,
}

#[derive(Default)]
struct Exclusion {
    /// Pending write of each client, as `(invocation, host, incarnation)`. The incarnation increases each time the host
    /// restarts.
    pending: SmallMap<u32, (Position, Name, u32)>,
    /// Invocation and completion of each writer's last successful write. The key is `(host, incarnation, token)`.
    writes: BTreeMap<(Name, u32, Token), (Position, Position)>,
    highest: Token,
    stale: BTreeMap<(Name, Token), StaleWrites>,
    reported: BTreeSet<(usize, usize)>,
    early: Findings,
    rival_writes: RivalWrites,
}

/// The part of a period of leadership in which the host certainly believed that it was the leader.
struct Proven<'a> {
    reign: &'a ReignInterval,
    /// Index of `reign` in `Beliefs::reigns`.
    index: usize,
    from: Position,
    /// End of the proven period. This is the invocation of the last request that the host answered as leader.
    to: Position,
    completed: Position,
    by_write: bool,
}

impl Exclusion {
    fn write(&mut self, event: &Event, host: Name, token: Option<Token>, state: &State) {
        let Process::Client(client) = event.process else { return };
        let at = event.position();
        let incarnation = state.beliefs.incarnation(host);
        if event.kind == Kind::Invoke {
            self.pending.insert(client, (at, host, incarnation));
            return;
        }
        if let Some((invoked, asked, before)) = self.pending.remove(&client)
            && event.kind == Kind::Ok
            && (asked, before) == (host, incarnation)
            && let Some(token) = token
        {
            let last = self.writes.entry((host, incarnation, token)).or_insert((invoked, at));
            *last = (*last).max((invoked, at));
        }
    }

    /// Reports a split brain during the run, as soon as a host's answer to a status request proves the overlap.
    fn report_early(&mut self, state: &State) {
        let reigns = state.beliefs.reigns();
        let Some(belief) = state
            .belief_from_event
            .as_ref()
            .filter(|belief| belief.invoked_at.is_some() && state.shape.holders() == 1)
        else {
            return;
        };
        let Some(&extended) = state
            .newest_reigns
            .get(&belief.host)
            .filter(|_| belief.leadership_claim().is_some())
        else {
            return;
        };
        for &other in state.newest_reigns.values().filter(|&&other| other != extended) {
            let pair = (extended.min(other), extended.max(other));
            if let (Some(a), Some(b)) = (Proven::by_answers(reigns, pair.0), Proven::by_answers(reigns, pair.1))
                && !self.reported.contains(&pair)
                && let Some(found) = self.split_brain(&a, &b, state)
            {
                self.reported.insert(pair);
                self.early.add(found);
            }
        }
    }

    fn proven<'a>(&self, state: &'a State) -> Vec<Proven<'a>> {
        let reigns = state.beliefs.reigns();
        let key = |reign: &ReignInterval| Some((reign.host, reign.incarnation, reign.claim.token?));
        let mut holders: BTreeMap<(Name, u32, Token), u64> = BTreeMap::new();
        let tokens = state.promise_for(Guarantee::TokenPerReign);
        if tokens.is_some_and(|promise| promise.holds == Holds::Always) {
            let keys = reigns.iter().filter_map(key);
            keys.for_each(|key| *holders.entry(key).or_default() += 1);
        }
        let proof = |(index, reign): (usize, &'a ReignInterval)| {
            let write = key(reign).filter(|key| holders.get(key) == Some(&1));
            let write = write
                .and_then(|key| self.writes.get(&key))
                .map(|(to, completed)| Proven {
                    reign,
                    index,
                    from: reign.first_evidence,
                    to: *to,
                    completed: *completed,
                    by_write: true,
                });
            let write = write.filter(|write| write.to.index > write.from.index);
            let proofs = [Proven::by_answers(reigns, index), write];
            proofs.into_iter().flatten().max_by_key(|proven| proven.to)
        };
        let mut proven: Vec<Proven> = reigns.iter().enumerate().filter_map(proof).collect();
        proven.sort_by_key(|p| p.from);
        proven
    }

    fn split_brain(&self, a: &Proven, b: &Proven, state: &State) -> Option<Fact> {
        let from = a.from.max(b.from);
        let to = a.to.min(b.to);
        if to.time <= from.time || to.index <= from.index {
            return None;
        }
        let blame = blame::old_leader(state, a.reign, b.reign);
        let is_b_old = blame.map_or(b.from < a.from, |blame| blame.host == b.reign.host);
        let (old, new) = if is_b_old { (b, a) } else { (a, b) };
        let (first, second) = if old.from < new.from { (old, new) } else { (new, old) };
        let mut story = vec![first.describe(), second.describe()];
        story.extend(self.fencing(old.reign));
        story.extend(blame.and_then(|blame| blame.sentence()));
        let activity = self
            .rival_writes
            .activity(&[old.span(), new.span()], from.time, to.time, state);
        let work = overlap_activity::describe_writes(activity, old.reign.host.as_str(), state);
        let mut time = overlap_activity::describe_time(activity, to.time - from.time);
        if state.is_at_end(to.time, Nanos::ZERO) {
            time.insert_str(0, " until the end of the run,");
        }
        let [old, new] = [old, new].map(|proven| match proven.reign.claim.epoch.to_option() {
            Some(epoch) => format!("{} (epoch {epoch})", proven.reign.host),
            None => proven.reign.host.to_string(),
        });
        let title = format!("{old} and {new} both led{time}{work}");
        let evidence = [a, b].map(|p| [p.from, p.to, p.completed]);
        let hosts = [a.reign.host, b.reign.host];
        let mut found = fact(Guarantee::Exclusion, title, story, evidence.as_flattened(), &hosts);
        found.from = from.time;
        found.to = to.time;
        found.overlap = Some(activity);
        Some(found)
    }

    fn fencing(&self, old: &ReignInterval) -> Option<String> {
        let stale = self.stale.get(&(old.host, old.claim.token?))?;
        let host = old.host;
        Some(match (stale.accepted, stale.rejected) {
            (0, n) => format!("The storage rejected all stale writes of {host} ({n})."),
            (n, 0) => format!("The storage accepted all stale writes of {host} ({n})."),
            (n, m) => format!("The storage accepted {n} stale writes of {host}, and rejected {m}."),
        })
    }
}

impl<'a> Proven<'a> {
    fn span(&self) -> (usize, Position, Position) {
        (self.index, self.from, self.to)
    }

    fn by_answers(reigns: &'a [ReignInterval], index: usize) -> Option<Proven<'a>> {
        let reign = &reigns[index];
        let (to, completed) = reign.last_answered_operation?;
        let proven = Proven {
            reign,
            index,
            from: reign.first_evidence,
            to,
            completed,
            by_write: false,
        };
        (to.index > reign.first_evidence.index).then_some(proven)
    }

    fn describe(&self) -> String {
        let host = self.reign.host;
        let epoch = self.reign.claim.epoch;
        let last = match self.by_write {
            true => "last write with its token",
            false => "last answer",
        };
        let epoch = epoch
            .to_option()
            .map_or(String::new(), |epoch| format!(" in epoch {epoch}"));
        format!(
            "{host} led{epoch} at least from {start:#} (#{event}) to {end:#} ({last}: invoked #{invoked}, \
             completed #{completed}).",
            start = self.from.time,
            event = self.from.index,
            end = self.to.time,
            invoked = self.to.index,
            completed = self.completed.index
        )
    }
}

/// Uninterrupted period in which at least two hosts certainly led.
struct OverlapPeriod<'a> {
    reigns: Vec<&'a Proven<'a>>,
    from: Nanos,
    to: Nanos,
    /// Highest number of concurrent leaders, and the longest time with this number of leaders.
    peak: (usize, Nanos),
}

/// Finds the periods with more than `holders` leaders. The slice `proven` must be sorted by start time.
fn overlap_periods<'a>(proven: &'a [Proven<'a>], holders: usize) -> Vec<OverlapPeriod<'a>> {
    let mut periods: Vec<OverlapPeriod> = Vec::new();
    let mut active: BTreeMap<Name, &Proven> = BTreeMap::new();
    for new in proven.iter().filter(|reign| reign.from.time < reign.to.time) {
        if active.get(&new.reign.host).is_some_and(|own| own.to >= new.to) {
            continue;
        }
        let from = new.from.time;
        active.retain(|host, reign| reign.to.time > from && *host != new.reign.host);
        let mut ends: Vec<_> = active.values().map(|reign| reign.to.time.min(new.to.time)).collect();
        ends.sort_unstable();
        if let Some((&first_end, &to)) = ends.first().zip(ends.iter().nth_back(holders - 1)) {
            let peak = (active.len() + 1, first_end - from);
            match periods.last_mut().filter(|period| period.to > from) {
                Some(period) => {
                    period.reigns.push(new);
                    period.to = period.to.max(to);
                    period.peak = period.peak.max(peak);
                }
                None => {
                    let reigns = active.values().copied().chain([new]).collect();
                    periods.push(OverlapPeriod { reigns, from, to, peak });
                }
            }
        }
        active.insert(new.reign.host, new);
    }
    periods
}

impl OverlapPeriod<'_> {
    /// The explanation of an anomaly lists at most this many periods of leadership.
    const MAX_REIGNS: usize = 12;

    fn describe(&self, writes: &RivalWrites, state: &State) -> Fact {
        let (leaders, duration) = self.peak;
        let shown = || self.reigns.iter().take(Self::MAX_REIGNS);
        let evidence: Vec<Position> = shown().flat_map(|p| [p.from, p.to, p.completed]).collect();
        let hosts: Vec<Name> = self.reigns.iter().map(|p| p.reign.host).collect();
        let mut story: Vec<String> = shown().map(|p| p.describe()).collect();
        story.push(format!(
            "{} hosts led at the same time for {}. This period involved {} reigns.",
            match state.shape.holders() {
                1 => "At least two".to_string(),
                holders => format!("More than {holders}"),
            },
            self.to - self.from,
            self.reigns.len()
        ));
        let mut by_age = self.reigns.clone();
        by_age.sort_by_key(|proven| (proven.reign.claim.epoch, proven.index));
        let spans: Vec<_> = by_age.iter().map(|proven| proven.span()).collect();
        let activity = writes.activity(&spans, self.from, self.to, state);
        let work = overlap_activity::describe_writes(activity, "an old leader", state);
        let mut title = match activity.running < self.to - self.from {
            true => {
                let time = overlap_activity::describe_time(activity, self.to - self.from);
                format!("up to {leaders} leaders at once{time}{work}")
            }
            false => format!("{leaders} leaders at once for {duration}{work}"),
        };
        if state.is_at_end(self.to, Nanos::ZERO) {
            title += "; several led until the end of the run";
        }
        Fact {
            from: self.from,
            to: self.to,
            overlap: Some(activity),
            ..fact(Guarantee::Exclusion, title, story, &evidence, &hosts)
        }
    }

    /// Each pair of overlapping reigns needs its own excuse.
    fn judge(&self, found: Fact, state: &State) -> Anomaly {
        if state.shape.holders() > 1 {
            let spans: Vec<_> = self.reigns.iter().map(|proven| proven.span()).collect();
            let running = overlap_activity::crowded_intervals(&spans, self.from, self.to, state);
            let reigns: Vec<_> = self.reigns.iter().map(|proven| proven.reign).collect();
            return found.judge_parts([part(&reigns, self.from, running, state)], state);
        }
        let pairs = self
            .reigns
            .iter()
            .enumerate()
            .flat_map(|(n, b)| self.reigns[..n].iter().map(move |a| (a, b)));
        let parts = pairs.filter_map(|(a, b)| {
            let from = a.from.max(b.from).time;
            let to = a.to.min(b.to).time;
            let hosts = [a.reign.host, b.reign.host];
            (from < to && hosts[0] != hosts[1]).then(|| {
                part(
                    &[a.reign, b.reign],
                    from,
                    state.running_at_once(&hosts, from, to),
                    state,
                )
            })
        });
        found.judge_parts(parts, state)
    }
}

/// Returns the overlap of `reigns` that began at `from`, and whose leaders all ran in the times `running`.
fn part(reigns: &[&ReignInterval], from: Nanos, running: Vec<(Nanos, Nanos)>, state: &State) -> Part<'static> {
    let next = move |time: Nanos| {
        let mut moments = running
            .iter()
            .filter(|(_, end)| *end > time)
            .map(|(start, _)| time.max(*start));
        let moment = if time <= from { Some(from) } else { moments.next() };
        moment.map(|moment| (moment, moment))
    };
    Part::Overlap(blame::rivals(state, reigns, from), Box::new(next))
}

impl Checker for Exclusion {
    fn topics(&self) -> &'static [Topic] {
        &[Topic::Leader, Topic::Write]
    }

    fn process_event(&mut self, event: &Event, state: &State) {
        self.rival_writes.apply_event(event, state);
        match event.body {
            Body::Write { host, token, .. } | Body::Run { host, token, .. } => self.write(event, host, token, state),
            Body::Stored { token, by, .. } if token < self.highest => {
                self.stale.entry((by, token)).or_default().accepted += 1;
            }
            Body::Stored { token, .. } => self.highest = token,
            Body::Rejected { token, by, .. } => self.stale.entry((by, token)).or_default().rejected += 1,
            _ => self.report_early(state),
        }
    }

    fn findings(&mut self) -> Option<&mut Findings> {
        Some(&mut self.early)
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let proven = self.proven(state);
        if proven.is_empty() {
            return state.no_evidence_verdict(
                CHECKER.name,
                Guarantee::Exclusion,
                "no host is proven to have led for any length of time",
            );
        }
        let periods = overlap_periods(&proven, state.shape.holders());
        let found: Vec<_> = periods
            .iter()
            .filter_map(|period| {
                let found = match period.reigns[..] {
                    [a, b] => self.split_brain(a, b, state)?,
                    _ => period.describe(&self.rival_writes, state),
                };
                Some(period.judge(found, state))
            })
            .collect();
        let longest = found
            .iter()
            .map(|found| found.to - found.from)
            .max()
            .unwrap_or_default();
        let running = found.iter().filter_map(|found| Some(found.overlap?.running));
        let running = running.max().unwrap_or_default();
        let lasting = found
            .iter()
            .filter(|found| state.is_at_end(found.to, Nanos::ZERO))
            .count();
        let reigns = count(proven.len() as u64, "reign", "reigns");
        let total = found.len() as u64;
        let summary = match total {
            _ if state.shape.holders() > 1 => format!(
                "{} with more than {} leaders ({reigns} in total)",
                count(total, "period", "periods"),
                state.shape.holders()
            ),
            0 => format!("no proven overlap between reigns ({reigns} in total)"),
            _ => format!(
                "{periods} with several leaders ({reigns} in total); two leaders ran at once for up to {running}",
                periods = count(total, "period", "periods")
            ),
        };
        let mut verdict = Verdict::new(CHECKER.name, summary, found);
        verdict.measurements = vec![
            figure("split brains", total as f64, ""),
            figure("longest split brain", longest.as_secs_f64(), "s"),
            figure("longest split brain without pauses", running.as_secs_f64(), "s"),
        ];
        verdict
            .measurements
            .extend((lasting > 0).then(|| figure("split brains until the end", lasting as f64, "")));
        verdict
    }
}
