//! One entry of the table `answers`.
use crate::is_default;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What the stand-in answers to an HTTP request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Answer {
    /// Status from 200 to 599. Default: `200`.
    #[serde(skip_serializing_if = "is_default")]
    pub status: Option<u16>,
    /// Text of the body. Default: `"{}"`.
    #[serde(skip_serializing_if = "is_default")]
    pub body: Option<String>,
    /// Further headers. Default: a `Content-Type` that fits the body.
    #[serde(skip_serializing_if = "is_default")]
    pub headers: BTreeMap<String, String>,
}

impl Answer {
    /// Splits a key of `answers` into its method, its name and its path. The first two can be empty.
    pub fn parts_of(key: &str) -> Option<[&str; 3]> {
        let (method, target) = key.split_once(' ').unwrap_or(("", key));
        let (name, path) = target.split_at(target.find('/')?);
        let is_valid = method.bytes().all(|byte| byte.is_ascii_uppercase())
            && (name.is_empty() || is_outside_name(name))
            && !path.contains([' ', '?']);
        is_valid.then_some([method, name, path])
    }

    pub(crate) fn problem(&self, key: &str) -> Option<&'static str> {
        let is_header = |(name, value): (&String, &String)| is_word(name) && !value.contains(char::is_control);
        let frames = |name: &String| ["content-length", "transfer-encoding"].contains(&name.to_lowercase().as_str());
        if Answer::parts_of(key).is_none() {
            Some("has an invalid key: write \"/PATH\", \"NAME/PATH\" or \"METHOD NAME/PATH\", without port and query")
        } else if self.status.is_some_and(|status| !(200..600).contains(&status)) {
            Some("has an invalid status: use 200 to 599")
        } else if !self.headers.iter().all(is_header) {
            Some("has an invalid header: use letters, digits and '-' in its name, and one line as its value")
        } else {
            self.headers
                .keys()
                .any(frames)
                .then_some("sets the length of its body: remove this header")
        }
    }
}

fn is_word(text: &str) -> bool {
    (1..64).contains(&text.len())
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// Returns `true` for a host name in lower case, in which a label can be `*`.
pub fn is_outside_name(name: &str) -> bool {
    name.len() <= 253
        && name.split('.').all(|label| label == "*" || is_word(label))
        && name.parse::<std::net::IpAddr>().is_err()
        && name == name.to_lowercase()
}
