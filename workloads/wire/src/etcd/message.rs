//! Reads the fields of a message of etcd, in either of its two encodings.

use crate::decoder::{MALFORMED, Result};
use crate::protobuf::{self, Content};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

/// The number of a field, and its name in lower case without underscores.
pub type Field = (u64, &'static str);

#[derive(Clone, Copy)]
pub enum Message<'a> {
    Protobuf(Content<'a>),
    Json(&'a Value),
}

impl Message<'_> {
    /// Returns the values of a field.
    pub fn all(self, (number, name): Field) -> Result<Vec<Self>> {
        let mut found = Vec::new();
        match self {
            Self::Protobuf(Content::Number(_)) => return Err(MALFORMED),
            Self::Protobuf(Content::Bytes(bytes)) => {
                let own = protobuf::fields(bytes)?.into_iter().filter(|field| field.0 == number);
                found.extend(own.map(|(_, content)| Self::Protobuf(content)));
            }
            Self::Json(value) => {
                let mut fields = value.as_object().ok_or(MALFORMED)?.iter();
                match fields.find(|(key, _)| key.replace('_', "").eq_ignore_ascii_case(name)) {
                    None | Some((_, Value::Null)) => {}
                    Some((_, Value::Array(items))) => found.extend(items.iter().map(Self::Json)),
                    Some((_, value)) => found.push(Self::Json(value)),
                }
            }
        }
        Ok(found)
    }

    pub fn bytes(self, field: Field) -> Result<Vec<u8>> {
        match self.all(field)?.pop() {
            None => Ok(Vec::new()),
            Some(Self::Protobuf(Content::Bytes(bytes))) => Ok(bytes.into()),
            Some(Self::Protobuf(Content::Number(number))) => Ok(number.to_string().into()),
            Some(Self::Json(text)) => STANDARD.decode(text.as_str().ok_or(MALFORMED)?).or(Err(MALFORMED)),
        }
    }

    /// Returns `false` for a field that is missing, false or 0.
    pub fn is_set(self, field: Field) -> Result<bool> {
        Ok(self.all(field)?.pop().is_some_and(|value| match value {
            Self::Protobuf(content) => !matches!(content, Content::Number(0)),
            Self::Json(value) => *value != false && *value != "0" && *value != 0,
        }))
    }
}
