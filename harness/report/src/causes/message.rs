//! One line of a sequence diagram.
use serde::{Deserialize, Serialize};
use splitbrain_core::{Name, Nanos};

pub(super) const MAX_MESSAGES: usize = 12;
/// Maximum number of characters of a text. A stored scorecard can contain any.
pub(super) const MAX_TEXT: usize = 36;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Message {
    pub seconds: f64,
    pub host: String,
    /// The step, or what the host has done.
    pub text: String,
    /// The candidate that has got a vote.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub to: String,
    /// What became of a request. It is empty for other events.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub answer: String,
    /// Whether a fault has caught the request.
    #[serde(rename = "disturbed", skip_serializing_if = "std::ops::Not::not")]
    pub is_disturbed: bool,
}

pub(super) fn note(time: Nanos, host: Name, text: impl Into<String>) -> Message {
    Message {
        seconds: time.as_secs_f64(),
        host: host.to_string(),
        text: text.into(),
        ..Message::default()
    }
}
