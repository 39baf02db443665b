//! Draws messages as a space-time diagram (Lamport, 1978). Hosts are vertical lines, and messages are arrows.
//!
//! Time runs downwards. Each send, receive and state change takes one row, regardless of the time between them.
use crate::Run;
use crate::page_head::{PAGE_STYLE, head};
use crate::text::{plural, show_hidden_chars, truncate_text};
use maud::{DOCTYPE, Markup, html};
use splitbrain_core::{Body, Event, HostRole, Kind, Name, Nanos};

/// Sizes in pixels.
const COLUMN: usize = 200;
const ROW: usize = 15;
const LEFT: usize = 130;
const TOP: usize = 34;
const LABEL_CHARACTERS: usize = 29;

/// One message between two hosts.
#[derive(Clone, Debug)]
pub struct Message {
    /// Sender of the message.
    pub from: Name,
    /// Receiver of the message.
    pub to: Name,
    /// Time at which the message was sent.
    pub sent: Nanos,
    /// Time at which the message arrived, or `None` if it was lost.
    pub arrived: Option<Nanos>,
    /// Content of the message, formatted with `Debug`.
    pub content: String,
}

impl Message {
    /// Returns the arrival time to use in the diagram. It is at least 1 ns after the send time, so that the arrow
    /// always points downwards.
    fn arrival(&self) -> Option<Nanos> {
        self.arrived.map(|time| time.max(self.sent + Nanos(1)))
    }
}

/// Row of the diagram. `Arrival` and `Sending` contain the index of a message. `Change` contains the index of an event.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Row {
    Arrival(usize),
    Sending(usize),
    Change(usize),
}

/// If `event` changes the state of hosts, returns these hosts and a description of the change.
fn change(event: &Event) -> Option<(&[Name], String)> {
    use std::slice::from_ref;
    Some(match (&event.body, event.kind) {
        (Body::Elected { host, epoch, .. }, _) if epoch.is_none() => (from_ref(host), "elected".to_string()),
        (Body::Elected { host, epoch, .. }, _) => (from_ref(host), format!("elected: epoch {epoch}")),
        (Body::Deposed { host, why, .. }, _) => (from_ref(host), format!("deposed: {why}")),
        (Body::Started { host, .. }, _) => (from_ref(host), "started".to_string()),
        (Body::Exited { host, .. }, _) => (from_ref(host), "exited".to_string()),
        (Body::Fault(step), Kind::Ok) => (&step.targets, format!("fault {}: {}", step.fault, step.description)),
        (Body::Heal(step), Kind::Ok) => (&step.targets, format!("fault {} is healed", step.fault)),
        _ => return None,
    })
}

/// Shortens the `Debug` output of a message to a label. Removes the punctuation and the words `Message` and `body`.
fn label(content: &str) -> String {
    let words = content
        .split([' ', '{', '}', ',', ':'])
        .filter(|word| !["", "Message", "body"].contains(word));
    truncate_text(&words.collect::<Vec<_>>().join(" "), LABEL_CHARACTERS)
}

/// Creates an HTML page with a diagram of `messages`. The diagram also shows the state changes of the hosts in the time
/// range `from..=to`.
pub fn messages_page(run: &Run, messages: &[Message], (from, to): (Nanos, Nanos)) -> String {
    let mut rows = Vec::new();
    for (n, message) in messages.iter().enumerate() {
        rows.push((message.sent, Row::Sending(n)));
        rows.extend(message.arrival().map(|time| (time, Row::Arrival(n))));
    }
    let changes = run
        .events
        .iter()
        .enumerate()
        .filter(|(_, event)| (from..=to).contains(&event.time));
    rows.extend(
        changes
            .filter(|(_, event)| change(event).is_some())
            .map(|(n, event)| (event.time, Row::Change(n))),
    );
    rows.sort();
    let style = PAGE_STYLE.to_string() + include_str!("../assets/messages.css");
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            (head(run.title, &style, None))
            body { main {
                h2 { (show_hidden_chars(run.title)) ": " (plural(messages.len() as u64, "message", "messages")) }
                p.quiet {
                    "Time runs downwards, and is not to scale. A thick line is a leader, and a dotted line is a "
                    "stopped host. A lost message ends with a cross. Point at a message to see its content."
                }
                div.card.scroll tabindex="0" { (diagram(run, messages, &rows)) }
            } }
        }
    };
    page.into_string()
}

fn diagram(run: &Run, messages: &[Message], rows: &[(Nanos, Row)]) -> Markup {
    let timeline = &run.facts().timeline;
    let hosts: Vec<_> = run
        .header
        .hosts
        .iter()
        .filter(|host| host.role != HostRole::Storage)
        .collect();
    let x = |name: Name| Some(LEFT + COLUMN * hosts.iter().position(|host| host.name == name)?);
    let y = |row: (Nanos, Row)| TOP + ROW * rows.partition_point(|other| *other < row);
    let interval = |from: Nanos, to: Nanos| [from, to].map(|time| y((time, Row::Arrival(0))));
    let bottom = TOP + ROW * rows.len();
    html! {
        svg width=(LEFT + COLUMN * hosts.len()) height=(bottom + ROW) role="img" aria-label="Messages" {
            marker #tip viewBox="0 0 8 8" refX="8" refY="4" markerWidth="7" markerHeight="7" orient="auto" {
                path d="M0 0L8 4L0 8z" {}
            }
            @for (host, x) in hosts.iter().filter_map(|host| Some((host.name, x(host.name)?))) {
                text.host x=(x) y="14" { (host) }
                line.life x1=(x) x2=(x) y1="20" y2=(bottom) {}
                @for lane in timeline.host_index(host).map(|lane| &timeline.host_timelines[lane]).iter() {
                    @let reigns = lane.reigns.iter().map(|reign| ("leads", interval(reign.from, reign.to)));
                    @let stops = lane.down_spans.iter().map(|span| ("stopped", interval(span.from, span.to)));
                    @for (class, [y1, y2]) in reigns.chain(stops).filter(|(_, [y1, y2])| y1 < y2) {
                        line class=(class) x1=(x) x2=(x) y1=(y1) y2=(y2) {}
                    }
                }
            }
            @for (n, message) in messages.iter().enumerate() {
                @if let (Some(x1), Some(x2)) = (x(message.from), x(message.to)) {
                    @let y2 = message.arrival().map(|time| y((time, Row::Arrival(n))));
                    (arrow(message, (x1, y((message.sent, Row::Sending(n)))), (x2, y2)))
                }
            }
            @for &(time, row) in rows {
                text.time x="0" y=(y((time, row)) + 4) { (format!("{:.4}", time.as_secs_f64())) }
                @if let (Row::Change(n), y) = (row, y((time, row))) {
                    @let (hosts, text) = change(&run.events[n]).unwrap_or_default();
                    @for x in hosts.iter().filter_map(|host| x(*host)) {
                        circle cx=(x) cy=(y) r="4" {}
                        text.change x=(x + 8) y=(y + 4) { (truncate_text(&text, LABEL_CHARACTERS)) }
                    }
                }
            }
        }
    }
}

/// Draws the arrow of a message. `y2` is `None` if the message was lost.
fn arrow(message: &Message, (x1, y1): (usize, usize), (x2, y2): (usize, Option<usize>)) -> Markup {
    let is_leftward = x2 < x1;
    let is_lost = y2.is_none();
    let x2 = match (is_lost, is_leftward) {
        (false, _) => x2,
        (true, true) => x2 + 24,
        (true, false) => x2 - 24,
    };
    html! {
        g.message.lost[is_lost].leftward[is_leftward] {
            title { (message.from) " to " (message.to) ": " (truncate_text(&message.content, 1000)) }
            line x1=(x1) y1=(y1) x2=(x2) y2=(y2.unwrap_or(y1 + 4)) {}
            @if is_lost { text.cross x=(x2) y=(y1 + 8) { "✕" } }
            text x=(if is_leftward { x1 - 6 } else { x1 + 6 }) y=(y1 - 1) { (label(&message.content)) }
        }
    }
}
