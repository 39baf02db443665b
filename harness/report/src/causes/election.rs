//! Tells one election of members: their votes, their crashes, and who led.
use super::course::Course;
use super::message::{MAX_MESSAGES, Message, note};
use super::sequence::Sequence;
use splitbrain_core::{Anomaly, Body, Epoch, Event, Guarantee, Name};
use std::collections::BTreeSet;

fn epoch_of(event: &Event) -> Option<Epoch> {
    match event.body {
        Body::Elected { epoch, .. } | Body::Voted { epoch, .. } => epoch.to_option(),
        _ => None,
    }
}

fn messages_of(event: &Event) -> Vec<Message> {
    let told = |host: Name, text: String| note(event.time, host, text);
    match event.body {
        Body::Elected { host, epoch, .. } => vec![told(host, format!("leads in term {epoch}"))],
        Body::Voted { host, candidate, epoch } => {
            let mut vote = told(host, format!("votes for {candidate} in term {epoch}"));
            vote.to = candidate.to_string();
            vec![vote]
        }
        Body::Started { host, .. } => vec![told(host, "starts again".into())],
        _ => event
            .killed_or_exited_hosts()
            .iter()
            .map(|host| told(*host, "dies".into()))
            .collect(),
    }
}

/// Returns the election that `anomaly` is about, from its first vote on. A leader that lacks votes has the previous
/// term too, because its votes may be from there.
pub(super) fn sequence(course: &Course, anomaly: &Anomaly) -> Option<Sequence> {
    use Guarantee::{LeaderPerEpoch, ReignPerEpoch, Votes};
    if !super::members::elect(course) || !matches!(anomaly.guarantee.family(), Votes | LeaderPerEpoch | ReignPerEpoch) {
        return None;
    }
    let epochs: BTreeSet<_> = course.evidence(anomaly).into_iter().filter_map(epoch_of).collect();
    let previous = Epoch(epochs.first()?.0 - 1);
    let had_leader = course.reigns.iter().any(|reign| reign.claim.epoch == previous);
    let is_shown = |epoch: Epoch| epochs.contains(&epoch) || (epoch == previous && !had_leader);
    let events = course.run.events.iter().take_while(|event| event.time <= anomaly.to);
    let events = events.skip_while(|event| !epoch_of(event).is_some_and(is_shown));
    let mut messages = Vec::<Message>::new();
    for message in events
        .filter(|event| epoch_of(event).is_none_or(is_shown))
        .flat_map(messages_of)
    {
        let last = messages.iter().rfind(|known| known.host == message.host);
        if last.is_none_or(|last| last.text != message.text) {
            messages.push(message);
        }
    }
    if messages.len() > MAX_MESSAGES {
        messages.drain(MAX_MESSAGES / 2..messages.len() - MAX_MESSAGES / 2);
    }
    Some(Sequence::new(messages))
}
