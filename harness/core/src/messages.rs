//! The steps between members: faults that catch one message of a link, whatever its protocol is.
use crate::Name;
use crate::named::named_enum;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::num::NonZeroU32;

/// The step `message N of link L`. A message is a UDP datagram, or a TCP segment with new data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageStep {
    /// Position among the messages of both directions, from the injection on.
    pub number: NonZeroU32,
    /// Position among the pairs of the targets, in the order of their names.
    pub link: NonZeroU32,
}

impl MessageStep {
    /// Returns `None` for the name of another step.
    pub fn parse(step: &str) -> Option<MessageStep> {
        let (number, link) = step.strip_prefix("message ")?.split_once(" of link ")?;
        Some(MessageStep {
            number: number.parse().ok()?,
            link: link.parse().ok()?,
        })
    }

    /// Returns the ends of the link, or `None` if `hosts` have too few pairs.
    pub fn ends(self, hosts: &[Name]) -> Option<(Name, Name)> {
        let pairs_of = |n: usize| hosts[n + 1..].iter().map(move |other| (hosts[n], *other));
        (0..hosts.len()).flat_map(pairs_of).nth(self.link.get() as usize - 1)
    }
}

impl fmt::Display for MessageStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "message {} of link {}", self.number, self.link)
    }
}

named_enum! {
    /// What happens to a caught message.
    pub enum MessageFate: "fate of a message" {
        /// It waits until its sender has sent the next one. TCP then restores the order.
        Overtaken = "overtaken",
        /// It waits until the healing, and so do the later ones of its sender.
        Held = "held",
        /// It never arrives. A connection of TCP is reset.
        Lost = "lost",
    }
}

/// A fault that disturbs one message between its host and a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageFault {
    /// The other end of the link.
    pub peer: Name,
    /// See [`MessageStep::number`].
    pub number: NonZeroU32,
    /// What happens to the message.
    pub fate: MessageFate,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_number_the_pairs_of_the_targets() {
        let [a, b, c] = [1, 2, 3].map(|n| Name::from_prefix_and_number("s", n));
        let ends = |link| MessageStep::parse(&format!("message 7 of link {link}"))?.ends(&[a, b, c]);
        let expected = [None, Some((a, b)), Some((a, c)), Some((b, c)), None];
        assert_eq!([0, 1, 2, 3, 4].map(ends), expected);
        assert_eq!(MessageStep::parse("DEL lease"), None);
    }
}
