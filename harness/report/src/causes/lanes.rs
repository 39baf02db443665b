//! Draws a sequence without requests. Each host has a lane.
use super::message::{MAX_MESSAGES, MAX_TEXT, Message};
use crate::text::truncate_text;
use maud::{Markup, html};
use std::collections::BTreeSet;

const MAX_LANES: usize = 5;

fn lanes(messages: &[Message]) -> Vec<&str> {
    let hosts: BTreeSet<_> = messages.iter().map(|message| message.host.as_str()).collect();
    hosts.into_iter().take(MAX_LANES).collect()
}

/// Returns a table with a column for each host.
pub(super) fn to_text(messages: &[Message]) -> String {
    let messages = &messages[..messages.len().min(MAX_MESSAGES)];
    let text_in = |lane: &str, message: &Message| match message.host == lane {
        true => truncate_text(&message.text, MAX_TEXT),
        false => String::new(),
    };
    let times = messages.iter().map(|message| format!("{:>7.2} s", message.seconds));
    let mut lines: Vec<_> = [" ".repeat(9)].into_iter().chain(times).collect();
    for lane in lanes(messages) {
        let cells = messages.iter().map(|message| text_in(lane, message));
        let cells: Vec<_> = [truncate_text(lane, MAX_TEXT)].into_iter().chain(cells).collect();
        let width = cells.iter().map(|cell| cell.chars().count()).max().unwrap_or(0);
        for (line, cell) in lines.iter_mut().zip(cells) {
            *line += &format!(" | {cell:width$}");
        }
    }
    lines.iter().map(|line| format!("{}\n", line.trim_end())).collect()
}

/// Returns a picture in which a vote is an arrow to its candidate.
pub(super) fn to_html(messages: &[Message]) -> Markup {
    const ROW: usize = 30;
    let messages = &messages[..messages.len().min(MAX_MESSAGES)];
    let lanes = lanes(messages);
    let x_of = |host: &str| Some(90 + 700 / lanes.len().max(3) * lanes.iter().position(|lane| *lane == host)?);
    let placed = messages.iter().filter_map(|own| Some((own, x_of(&own.host)?)));
    let height = ROW * (messages.len() + 1) + 10;
    html! { div.requests {
        ol aria-label="Order of the events" { @for message in messages {
            li {
                span.quiet { (format!("{:.2} s ", message.seconds)) }
                b { (truncate_text(&message.host, 12)) } " " (truncate_text(&message.text, MAX_TEXT))
            }
        } }
        svg.sequence viewBox={ "0 0 800 " (height) } role="img" aria-label="Order of the events" {
            @for (name, x) in lanes.iter().filter_map(|name| Some((name, x_of(name)?))) {
                text.host x=(x) y="16" text-anchor="middle" { (truncate_text(name, 12)) }
                line.life x1=(x) x2=(x) y1="24" y2=(height) {}
            }
            @for (n, (message, x)) in placed.enumerate() {
                @let y = ROW * n + 52;
                @let text = truncate_text(&message.text, MAX_TEXT);
                text.time x="0" y=(y + 4) { (format!("{:.2} s", message.seconds)) }
                circle cx=(x) cy=(y) r="4" {}
                @if let Some(to) = x_of(&message.to).filter(|to| *to != x) {
                    g {
                        line x1=(x) x2=(to) y1=(y) y2=(y) {}
                        path d={ "M" (to) " " (y) "l" (if to > x { -8 } else { 8 }) " -4v8z" } {}
                        text x=(usize::midpoint(x, to)) y=(y - 5) text-anchor="middle" { (text) }
                    }
                } @else {
                    text.note x=(x) dx="9" y=(y + 4) { (text) }
                }
            }
        }
    } }
}
