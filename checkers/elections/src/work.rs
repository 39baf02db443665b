//! Checks that two replicas never do the work of a leader at the same time, whatever they believe.
//!
//! **Proof.** Four lines of the hosts A, B, A and B prove an overlap if each work certainly happened after the previous
//! one ([`Line::earliest`]), and if neither host was elected or restarted between its two lines. Three lines are not
//! enough, because a new leader may work before it shows its election.
//!
//! Writes need a fifth one. A single late write is a matter of fencing ([`crate::write_order`]).
//!
//! With `holders = N`, the side B consists of N hosts, and one of its "lines" is a line of each of them.
//!
//! **Severity.** With `unless`, faults can explain the overlap until some time ([`crate::excuses`]). It is a violation
//! if four lines after this time prove it again, or one line of each host while all certainly claim to lead.
//!
//! The verdict is unknown if the run has no four lines whose order is certain.
//!
//! Caveat: an overlap that is shorter than `delay` plus two work lines and two requests is not found.
use crate::blame;
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::excuses::{self, Part};
use crate::figures::figure;
use crate::findings::{count, describe_duration};
use crate::overlap::{Rivals, Span, crowds};
use crate::state::{State, StrongEvidence};
use crate::story::{sentence, tell};
use splitbrain_analysis::activity::{Line, Shift};
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::event::Position;
use splitbrain_core::sources::Source;
use splitbrain_core::{Anomaly, Event, Guarantee, Name, Nanos, Severity, Verdict, name};
use std::collections::BTreeSet;

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::ExclusiveWork.name(),
    about: "no two replicas do the work of a leader at the same time",
    applies: |_| true,
    new: || Box::<Work>::default(),
};

/// Number of alternating lines that prove an overlap.
const PROOF: usize = 4;

#[derive(Default)]
struct Work {
    /// Hosts that worked beside another host for longer than any fault explains.
    lasting_rivals: Vec<Name>,
    confirmed_overlaps: Vec<[Position; 2]>,
}

/// Two sides whose lines alternate. A side has one shift, or one for each permit.
struct Overlap<'a> {
    sides: [Vec<Shift<'a>>; 2],
    /// The longest sequence of alternating turns, each of which certainly follows the previous one.
    chain: Vec<Turn>,
}

/// One line of each shift of a side.
#[derive(Clone, Copy)]
struct Turn {
    /// Time from which the lines were selected.
    after: Nanos,
    earliest: Nanos,
    /// Event of the last line.
    at: Position,
}

/// Returns the first line of `shift` whose work happened at or after `time`.
fn next_line<'a>(shift: &Shift<'a>, time: Nanos) -> Option<&'a Line> {
    shift
        .lines
        .get(shift.lines.partition_point(|line| line.earliest < time))
}

fn reign_of<'s>(shift: &Shift, state: &'s State) -> Option<&'s ReignInterval> {
    let mut reigns = state.beliefs.reigns().iter();
    reigns.rfind(|reign| reign.host == shift.host && reign.first_evidence == shift.since)
}

/// Returns alternating turns whose work happened at or after `time`. The first side begins.
fn alternate(sides: [&[Shift]; 2], time: Nanos) -> impl Iterator<Item = Turn> {
    sides.into_iter().cycle().scan(time, |time, side| {
        let after = *time;
        let mut earliest = Nanos::MAX;
        let mut last = None;
        for shift in side {
            let line = next_line(shift, after)?;
            earliest = earliest.min(line.earliest);
            last = last.max(Some(line.at));
        }
        let at = last?;
        *time = at.time + Nanos(1);
        Some(Turn { after, earliest, at })
    })
}

impl<'a> Overlap<'a> {
    fn of(a: &[Shift<'a>], b: &[Shift<'a>]) -> Option<Overlap<'a>> {
        let chains = [[a, b], [b, a]].map(|sides| Overlap {
            sides: sides.map(<[_]>::to_vec),
            chain: alternate(sides, Nanos::ZERO).collect(),
        });
        let needed = PROOF + usize::from(b[0].lines[0].is_write);
        let proven = chains.into_iter().filter(|overlap| overlap.chain.len() >= needed);
        proven.min_by_key(|overlap| overlap.chain[PROOF - 1].at)
    }

    fn shifts(&self) -> impl Iterator<Item = &Shift<'a>> {
        self.sides.iter().flatten()
    }

    fn hosts(&self) -> Vec<Name> {
        self.shifts().map(|shift| shift.host).collect()
    }

    /// Returns the earliest and the latest time of the first proof that lies after `time`.
    fn next_proof(&self, time: Nanos) -> Option<(Nanos, Nanos)> {
        let a = &self.sides[0][..];
        let b = &self.sides[1][..];
        let proofs = [[a, b], [b, a]].into_iter().filter_map(|sides| {
            let mut turns = alternate(sides, time).skip(PROOF - 2);
            Some((turns.next()?.earliest, turns.next()?.at.time))
        });
        proofs.min_by_key(|(_, latest)| *latest)
    }

    /// Like `next_proof`, for work that is too rare to alternate again. The claims then show that it was at one time.
    fn next_claimed_work(&self, time: Nanos, state: &State) -> Option<(Nanos, Nanos)> {
        state.sources.claim?;
        let lines = self.shifts().map(|shift| next_line(shift, time.max(self.interval().0)));
        let lines = lines.collect::<Option<Vec<_>>>()?;
        let earliest = lines.iter().map(|line| line.earliest).min()?;
        let last = lines.iter().map(|line| line.at).max()?;
        let all_claim = self
            .reigns(state)?
            .iter()
            .all(|reign| reign.definitely_led_until() > last);
        all_claim.then_some((earliest, last.time))
    }

    /// Returns the start and the end of the overlap. The last line of the chain can belong to a later election, so it
    /// counts only if it follows as quickly as the line before it.
    fn interval(&self) -> (Nanos, Nanos) {
        let [before, last] = [3, 2].map(|n| self.chain[self.chain.len() - n].at.time);
        let ends = self.shifts().filter_map(|shift| shift.lines.last());
        let end = ends.fold(last + (last - before), |end, line| end.min(line.at.time));
        (self.chain[1].at.time, end)
    }

    /// Returns the time for which all hosts worked, without their pauses. The first side can be silent for a while
    /// after the second one has begun.
    fn duration(&self, state: &State) -> Nanos {
        let resumed = |shift: &Shift| shift.lines[shift.lines.partition_point(|line| line.at < self.chain[1].at)].at;
        let from = self.sides[0].iter().map(resumed).max().unwrap_or(self.chain[1].at);
        state.time_at_once(&self.hosts(), from.time, self.interval().1)
    }

    /// Returns the reigns in which the hosts worked, or `None` if a host worked without an election.
    fn reigns<'s>(&self, state: &'s State) -> Option<Vec<&'s ReignInterval>> {
        self.shifts().map(|shift| reign_of(shift, state)).collect()
    }

    fn rivals(&self, state: &State) -> Rivals {
        let hosts = self.hosts();
        let began = self.interval().0;
        let mut rivals = match self.reigns(state) {
            Some(reigns) => blame::rivals(state, &reigns, began),
            None => Rivals {
                stale: hosts.clone(),
                hosts,
                began,
                noticed: Nanos::MAX,
                is_endless: false,
            },
        };
        let stale = self.shifts().filter(|shift| rivals.stale.contains(&shift.host));
        let step_downs = stale.filter_map(|shift| Some(shift.deposed?.0.time));
        rivals.noticed = step_downs.max().unwrap_or(Nanos::MAX);
        rivals.is_endless = self.lasts(state);
        rivals
    }

    /// Returns `true` if all hosts still worked when the run ended.
    fn lasts(&self, state: &State) -> bool {
        let [before, last] = [3, 1].map(|n| self.chain[self.chain.len() - n].at.time);
        let has_stopped =
            |shift: &Shift| state.has_stopped_work(shift.host, shift.lines[shift.lines.len() - 1].at.time);
        state.is_at_end(last, last - before) && !self.shifts().any(has_stopped)
    }

    /// Returns the lines of the first turns, each with its shift.
    fn proof(&self) -> Vec<(&Shift<'a>, &'a Line)> {
        let turns = self.chain[..PROOF].iter().zip(self.sides.iter().cycle());
        let lines =
            turns.flat_map(|(turn, side)| side.iter().map(|shift| Some((shift, next_line(shift, turn.after)?))));
        lines.flatten().collect()
    }

    fn describe(&self, state: &State) -> Anomaly {
        let hosts = self.hosts();
        let proof = self.proof();
        let mut named = hosts.clone();
        if hosts.len() > 2 {
            named.sort_by_key(Name::numeric_sort_key);
        }
        let names = name::format_list(named);
        let (all, none) = if hosts.len() == 2 {
            ("both", "neither")
        } else {
            ("all", "none")
        };
        let is_of_writes = proof[0].1.is_write;
        let units = if is_of_writes { "writes" } else { "lines" };
        let lines = proof
            .iter()
            .map(|(shift, line)| sentence(line.at, shift.host, line.describe(shift.host)));
        let step_down = proof[hosts.len()..].iter().find_map(|(shift, line)| {
            let (at, why) = shift.deposed.filter(|(at, _)| *at < line.at)?;
            let host = shift.host;
            Some(sentence(
                *at,
                host,
                format!("{host} stepped down, but continued to work: '{why}'"),
            ))
        });
        let signal = state.header.plan.deploy.judged_signal();
        let pattern = signal.and_then(|signal| signal.work.as_deref()).unwrap_or_default();
        let time = describe_duration(self.duration(state), self.lasts(state));
        let kinds: BTreeSet<_> = proof.iter().filter_map(|(_, line)| line.text.as_deref()).collect();
        let mut title = match is_of_writes {
            true => format!(
                "{names} {all} ran {} {time}",
                kinds.into_iter().collect::<Vec<_>>().join(" or ")
            ),
            false => format!("{names} {all} did the work '{pattern}' {time}"),
        };
        if state.sources.holders > 1 {
            title += &format!(", although only {} may", state.sources.holders);
        }
        let (from, to) = self.interval();
        let mut found = tell(Guarantee::ExclusiveWork, title, lines.chain(step_down)).lasting(from, to);
        let alternation = match state.sources.reign == Some(Source::Write) {
            true => format!("{names} wrote alternately."),
            false => format!("{names} worked alternately, and {none} was elected between its own two {units}."),
        };
        found.explanation.insert(0, alternation);
        if state.sources.claim.is_none() && !state.is_disturbed(&hosts, Nanos::ZERO, from) {
            let hint = "If any replica may work, but one at a time, set shape = \"turns\": see `splitbrain man turns`.";
            found.explanation.push(hint.into());
        }
        let next = |time| self.next_proof(time).or_else(|| self.next_claimed_work(time, state));
        let overlap = Part::Overlap(self.rivals(state), Box::new(next));
        found.judge_parts([overlap], state)
    }
}

/// Finds all overlaps of more than `holders` shifts.
fn overlaps<'a>(shifts: &[Shift<'a>], holders: usize) -> Vec<Overlap<'a>> {
    let span = |&shift: &Shift<'a>| Span {
        host: shift.host,
        from: shift.lines[0].at.time,
        to: shift.lines[shift.lines.len() - 1].at.time,
        act: shift,
    };
    let crowds = crowds(shifts.iter().map(span).collect(), holders);
    let shifts = crowds.iter().map(|crowd| crowd.acts());
    let proven = shifts.filter_map(|shifts| Overlap::of(&shifts[..holders], &shifts[holders..]));
    proven.collect()
}

impl Checker for Work {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, _: &Event, _: &State) {}

    fn finish(&mut self, state: &State) -> Verdict {
        let (written, logged): (Vec<_>, Vec<_>) = state.shifts().into_iter().partition(|shift| shift.lines[0].is_write);
        let has_lines = state.sources.work == Some(Source::Line);
        let unknown = |why: &str| state.no_evidence_verdict(CHECKER.name, Guarantee::ExclusiveWork, why);
        match state.activity.work.longest_ordered_sequence() {
            n if n <= PROOF && !has_lines => {
                let writes = count(n as u64, "accepted write", "accepted writes");
                let needed = PROOF + 1;
                return unknown(&format!(
                    "the run has {writes} in a certain order, and a proof needs {needed}: select a more frequent \
                     request, or increase the plan's time-limit"
                ));
            }
            0 => return unknown("no replica logged any work"),
            n if n < PROOF => {
                let lines = count(n as u64, "work line", "work lines");
                return unknown(&format!(
                    "the order of only {lines} is certain, and a proof needs {PROOF}: select a more frequent line, or \
                     increase the plan's time-limit"
                ));
            }
            _ => {}
        }
        let mut longest = Nanos::ZERO;
        let mut lasting = 0.0;
        let mut anomalies = Vec::new();
        for overlap in [written, logged]
            .iter()
            .flat_map(|work| overlaps(work, state.sources.holders))
        {
            let found = overlap.describe(state);
            let duration = overlap.duration(state);
            if found.severity == Severity::Violation || duration > excuses::notice_time(state) {
                self.lasting_rivals.extend(&found.hosts);
            }
            if let Some([a, b]) = overlap.reigns(state).as_deref()
                && a.definitely_led_until().min(b.definitely_led_until()).time <= found.to + excuses::notice_time(state)
            {
                let a = a.first_evidence;
                let b = b.first_evidence;
                self.confirmed_overlaps.push([a.min(b), a.max(b)]);
            }
            longest = longest.max(duration);
            lasting += f64::from(overlap.lasts(state));
            anomalies.push(found);
        }
        let summary = match anomalies.len() as u64 {
            0 if state.sources.holders > 1 => {
                format!("at most {} replicas worked at the same time", state.sources.holders)
            }
            0 => "no two replicas worked at the same time".to_string(),
            n if lasting > 0.0 => format!(
                "{} of double work, until the end of the run",
                count(n, "period", "periods")
            ),
            n => format!("{} of double work, up to {longest}", count(n, "period", "periods")),
        };
        let mut verdict = Verdict::new(CHECKER.name, summary, anomalies);
        verdict
            .measurements
            .push(figure("longest double work", longest.as_secs_f64(), "s"));
        verdict
            .measurements
            .extend((lasting > 0.0).then(|| figure("double work until the end", lasting, "")));
        verdict
    }

    fn share_evidence(&mut self, evidence: &mut StrongEvidence) {
        evidence.active_rivals.extend(&self.lasting_rivals);
        evidence.confirmed_overlaps.extend(&self.confirmed_overlaps);
    }
}
