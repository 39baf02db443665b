//! A sequence diagram of the few requests that have led to an anomaly, as text and as a picture.
use super::course::{Course, SLACK, Times};
use super::message::{MAX_MESSAGES, MAX_TEXT, Message, note};
use super::requests::{predecessor, race_before};
use crate::text::truncate_text;
use maud::{Markup, html};
use serde::{Deserialize, Serialize};
use splitbrain_analysis::steps::CaughtRequest;
use splitbrain_core::Body;
use splitbrain_core::steps::{Disturbance, StepEvent};
use splitbrain_core::writes::WriteOutcome;
use splitbrain_core::{Anomaly, Event, Guarantee, Name, Nanos};
use std::ops::RangeInclusive;

const MAX_REPLICAS: usize = 3;

/// What replicas have sent and done, in order of time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Sequence(pub(super) Vec<Message>);

fn request(host: Name, step: &StepEvent) -> Message {
    let answer = match (step.outcome, step.reads) {
        (WriteOutcome::Info, _) => "unknown",
        (_, true) => "answered",
        (WriteOutcome::Ok, false) => "accepted",
        (WriteOutcome::Fail, false) => "refused",
    };
    Message {
        answer: answer.into(),
        ..note(step.sent, host, &step.step)
    }
}

/// Returns the first change among the close requests of `host` before `time`, and the request on which it rests.
fn requests_before(course: &Course, host: Name, time: Nanos) -> Vec<Message> {
    let own = course.steps_of(host).iter().rev();
    let recent = own.skip_while(|step| step.sent > time);
    let mut next = time;
    let close = recent.take_while(|step| {
        let gap = course.share(if next == time { 10 } else { 5 });
        std::mem::replace(&mut next, step.sent) <= step.sent + gap && time <= step.sent + course.share(20)
    });
    let is_disturbed = course.caught_steps.0.values().any(|catch| catch.host() == Some(host));
    let first = close
        .filter(|step| step.may_change() && !step.is_work && !is_disturbed)
        .last();
    let pair = first.map(|first| predecessor(course, host, first).into_iter().chain([first]));
    pair.into_iter().flatten().map(|step| request(host, step)).collect()
}

/// Returns the disturbed requests, with their predecessors and their ends.
fn disturbances(course: &Course, anomaly: &Anomaly) -> Vec<Message> {
    let mut messages = Vec::new();
    for catch in course.caught_steps.0.values() {
        let Some((CaughtRequest { host, at: caught, step }, released)) = catch.caught.as_ref().zip(catch.released)
        else {
            continue;
        };
        // A vacancy counts only from the healing of the last fault.
        let is_past =
            anomaly.guarantee.family() != Guarantee::Recovery && released.time + course.notice * 2 < anomaly.from;
        if anomaly.to < caught.time || is_past {
            continue;
        }
        let own = request(*host, step);
        let marked = |time: Nanos, answer: String| Message {
            seconds: time.as_secs_f64(),
            answer,
            is_disturbed: true,
            ..own.clone()
        };
        let (first, last) = match catch.fault.disturbance {
            _ if catch.fault.then.is_some() => {
                let stop = catch.fault.then.map_or("", |kind| kind.display_name());
                (
                    own.answer.clone(),
                    note(caught.time, *host, format!("is hit by a {stop}")),
                )
            }
            Disturbance::Crash => ("never arrives".into(), note(caught.time, *host, "is killed")),
            Disturbance::LateRequest => ("held".into(), marked(released.time, format!("arrives, {}", own.answer))),
            Disturbance::LateAnswer => ("answer held".into(), marked(released.time, "answer arrives".into())),
            Disturbance::NoAnswer => (own.answer.clone(), note(caught.time, *host, "loses its connection")),
        };
        messages.extend(predecessor(course, *host, step).map(|earlier| request(*host, earlier)));
        messages.extend([marked(step.sent, first), last]);
    }
    messages
}

/// Returns the requests of `host` in a period that change something or take a lock. The work has messages of its own.
fn changes(course: &Course, host: Name, period: RangeInclusive<Nanos>) -> impl Iterator<Item = Message> {
    let own = course.steps_of(host).iter();
    let decides = |step: &&StepEvent| step.is_commit() || step.is_lock_call() || !(step.reads || step.is_work);
    let own = own.filter(move |step| period.contains(&step.sent)).filter(decides);
    own.map(move |step| request(host, step))
}

/// Returns the last change of each host of `anomaly` on the object with which `winner` has won at `time`. This is the
/// release of the lock, or its last renewal.
fn releases(course: &Course, anomaly: &Anomaly, winner: Name, time: Nanos) -> Vec<Message> {
    let accepted = |host: Name| {
        let own = course.steps_of(host).iter().rev();
        own.filter(move |step| step.sent <= time && step.outcome == WriteOutcome::Ok && !step.is_work)
    };
    let won = accepted(winner).find(|step| !step.reads && time <= step.sent + course.share(20));
    let last = |host: &Name| {
        let step = accepted(*host).find(|step| !step.reads && Some(step.object()) == won.map(StepEvent::object))?;
        (time <= step.sent + course.notice).then(|| request(*host, step))
    };
    let rivals = anomaly.hosts.iter().filter(|host| **host != winner);
    rivals.filter_map(last).collect()
}

/// Returns the begins and the writes among the evidence of `anomaly`, with the requests between them and the commits.
fn turns(course: &Course, anomaly: &Anomaly) -> Vec<Message> {
    let events = anomaly
        .evidence
        .iter()
        .filter_map(|index| course.run.events.get(*index as usize));
    let message = |event: &Event| {
        let host = event.body.host()?;
        let (time, text, answer) = match &event.body {
            Body::TurnBegan(_, begin) => match begin.during {
                Some((_, answered)) => (answered, begin.text.as_str(), "answered"),
                None => (event.time, "begins its turn", ""),
            },
            Body::Wrote(_, write) if write.is_accepted() => {
                let time = if write.committed.is_some() {
                    write.sent
                } else {
                    write.ended
                };
                (time, write.kind.as_str(), "accepted")
            }
            Body::Job { .. } => (event.time, "works", ""),
            _ => return None,
        };
        Some(Message {
            answer: answer.into(),
            ..note(time, host, text)
        })
    };
    let mut messages: Vec<_> = events.clone().filter_map(message).collect();
    for (host, write) in events.clone().filter_map(Event::write) {
        let begins = events.clone().filter_map(|event| match &event.body {
            Body::TurnBegan(own, begin) if *own == host => Some(begin.during?.1),
            _ => None,
        });
        // The statement that checks a token precedes the write in its transaction.
        let own = course.steps_of(host).iter().rev();
        let earlier = own.skip_while(|step| step.sent > write.sent);
        let transaction = earlier.take_while(|step| step.in_transaction && !step.is_commit());
        let began = begins.chain(transaction.map(|step| step.sent)).min();
        messages.extend(changes(course, host, began.unwrap_or(write.sent)..=write.ended));
    }
    messages
}

/// A message with its shortened texts, and with the number of its replica.
struct Row<'a> {
    message: &'a Message,
    lane: usize,
    text: String,
    answer: String,
}

impl Sequence {
    pub(super) fn new(mut messages: Vec<Message>) -> Sequence {
        for message in &mut messages {
            message.seconds = (message.seconds * 100.0).round() / 100.0;
        }
        Sequence(messages)
    }

    /// Returns `None` if no request is known to matter.
    pub(super) fn of(course: &Course, anomaly: &Anomaly) -> Option<Sequence> {
        if let Some(reads) = super::old_value::messages(course, anomaly) {
            return Some(Sequence::new(reads));
        }
        let mut messages = disturbances(course, anomaly);
        let first = messages
            .iter()
            .map(|message| Nanos((message.seconds * 1e9) as u64))
            .min();
        let is_near = |host: Name, time: Nanos| {
            let since = first.unwrap_or(anomaly.from - course.notice);
            (since..=anomaly.from + SLACK).contains(&time) && (first.is_some() || anomaly.hosts.contains(&host))
        };
        let family = anomaly.guarantee.family();
        if family == Guarantee::OrderedEffects || (course.sources.turn.is_some() && family == Guarantee::ExclusiveWork)
        {
            messages.extend(turns(course, anomaly));
        }
        let mut wins = Vec::new();
        for reign in course.reigns {
            let is_rival = anomaly.hosts.contains(&reign.host) && reign.from() <= anomaly.from + SLACK;
            if is_near(reign.host, reign.from()) || (is_rival && anomaly.from < reign.ended() && first.is_none()) {
                wins.push((reign.host, reign.from(), "leads".to_string()));
            }
            let end = course.step_down(reign).filter(|at| is_near(reign.host, *at));
            messages.extend(end.map(|at| note(at, reign.host, "steps down")));
        }
        let is_repetition = family == Guarantee::ExactlyOnce;
        let starts = if is_repetition {
            course.evidence(anomaly)
        } else {
            Vec::new()
        };
        for event in starts {
            let text = course.sources.started_job(&event.body).map(|key| match key {
                "" => "takes its turn".into(),
                key => format!("runs the job {key}"),
            });
            wins.extend(event.body.host().zip(text).map(|(host, text)| (host, event.time, text)));
        }
        // A queue can lie between the race and its jobs.
        let race = match is_repetition && first.is_none() {
            true => race_before(course, anomaly.from, false),
            false => Vec::new(),
        };
        let has_race = !race.is_empty();
        for attempt in race {
            messages.extend([attempt.read, attempt.change].map(|step| request(attempt.host, step)));
        }
        for (host, time, text) in wins {
            // Members ask no server for their role.
            if !has_race && !super::members::elect(course) {
                messages.extend(requests_before(course, host, time));
                if first.is_none() {
                    messages.extend(releases(course, anomaly, host, time));
                }
            }
            messages.push(note(time, host, text));
        }
        messages.sort_by(|a, b| a.seconds.total_cmp(&b.seconds));
        messages.dedup();
        messages.truncate(MAX_MESSAGES);
        Some(Sequence::new(messages)).filter(|sequence| !sequence.has_no_request())
    }

    fn has_no_request(&self) -> bool {
        self.0.iter().all(|message| message.answer.is_empty())
    }

    /// Returns the replicas. The servers are drawn after the first one.
    fn replicas(&self) -> Vec<&str> {
        let mut hosts = Vec::new();
        for host in self.0.iter().map(|message| message.host.as_str()) {
            if !hosts.contains(&host) && hosts.len() < MAX_REPLICAS {
                hosts.push(host);
            }
        }
        hosts
    }

    fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        let replicas = self.replicas();
        self.0.iter().take(MAX_MESSAGES).filter_map(move |message| {
            let lane = replicas.iter().position(|host| *host == message.host)?;
            Some(Row {
                message,
                lane,
                text: truncate_text(&message.text, MAX_TEXT),
                answer: truncate_text(&message.answer, MAX_TEXT),
            })
        })
    }

    /// Draws the first replica on the left of the servers, and the others on the right.
    pub(crate) fn to_text(&self) -> String {
        if self.has_no_request() {
            return super::lanes::to_text(&self.0);
        }
        let name = |message: &Message| truncate_text(&message.host, MAX_TEXT);
        let rows: Vec<_> = self
            .rows()
            .map(
                |Row {
                     message,
                     lane,
                     text,
                     answer,
                 }| {
                    let arrow = match (answer.is_empty(), message.is_disturbed) {
                        (true, _) => ["", ""],
                        (_, true) => [" ~~>", "<~~ "],
                        (_, false) => [" -->", "<-- "],
                    };
                    match lane {
                        0 => (
                            message.seconds,
                            format!("{} {text}{}", name(message), arrow[0]),
                            answer,
                            String::new(),
                        ),
                        _ => (
                            message.seconds,
                            String::new(),
                            answer,
                            format!("{}{} {text}", arrow[1], name(message)),
                        ),
                    }
                },
            )
            .collect();
        let left = rows.iter().map(|row| row.1.chars().count()).max().unwrap_or(0);
        let middle = rows
            .iter()
            .map(|row| row.2.chars().count())
            .fold("server".len(), usize::max);
        let line = |time: &str, own: &str, answer: &str, other: &str| {
            format!("{time:>9} {own:>left$} | {answer:^middle$} | {other}")
                .trim_end()
                .to_string()
                + "\n"
        };
        let lines = rows
            .iter()
            .map(|(time, own, answer, other)| line(&format!("{time:.2} s"), own, answer, other));
        line("", "", "server", "") + &lines.collect::<String>()
    }

    pub(crate) fn to_html(&self) -> Markup {
        const ROW: usize = 30;
        const SERVER: usize = 340;
        if self.has_no_request() {
            return super::lanes::to_html(&self.0);
        }
        let replicas = self.replicas();
        let lanes = [70, 610, 680];
        // A long name must fit between its replica and the server.
        let squeezed = |text: &str| (text.chars().count() > 30).then_some(250);
        let height = ROW * (self.rows().count() + 1) + 10;
        html! { div.requests {
            ol aria-label="Order of the requests" { @for Row { message, text, answer, .. } in self.rows() {
                li.disturbed[message.is_disturbed] {
                    span.quiet { (format!("{:.2} s ", message.seconds)) }
                    b { (truncate_text(&message.host, 12)) } " " (text)
                    @if !answer.is_empty() { " → " (answer) }
                }
            } }
            svg.sequence viewBox={ "0 0 800 " (height) } role="img" aria-label="Order of the requests" {
                @for (name, x) in replicas.iter().zip(lanes).chain([(&"server", SERVER)]) {
                    text.host x=(x) y="16" text-anchor="middle" { (truncate_text(name, 12)) }
                    line.life x1=(x) x2=(x) y1="24" y2=(height) {}
                }
                @for (n, Row { message, lane, text, answer }) in self.rows().enumerate() {
                    @let x = lanes[lane];
                    @let y = ROW * n + 52;
                    text.time x="0" y=(y + 4) { (format!("{:.2} s", message.seconds)) }
                    @if answer.is_empty() {
                        circle cx=(x) cy=(y) r="4" {}
                        @let (dx, anchor) = if lane == 0 { (9, "start") } else { (-9, "end") };
                        text.note x=(x) dx=(dx) y=(y + 4) text-anchor=(anchor) { (text) }
                    } @else {
                        @let (back, anchor) = if lane == 0 { (-8, "start") } else { (8, "end") };
                        g.disturbed[message.is_disturbed] {
                            line x1=(x) x2=(SERVER) y1=(y) y2=(y) {}
                            path d={ "M" (SERVER) " " (y) "l" (back) " -4v8z" } {}
                            text x=(usize::midpoint(x, SERVER)) y=(y - 5) text-anchor="middle"
                                textLength=[squeezed(&text)] lengthAdjust="spacingAndGlyphs" { (text) }
                            text.answer x=(SERVER) dx=(-back) y=(y + 4) text-anchor=(anchor) { (answer) }
                        }
                    }
                }
            }
        } }
    }
}
