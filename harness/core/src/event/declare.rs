//! Declares each kind of event once, for the history and for the lines in which hosts report it.
use crate::Name;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Defines `Body`, `UnsolicitedEvent`, and the conversion between them.
macro_rules! declare_events {
    (
        reported {
            $($(#[$doc:meta])* $Reported:ident { $($(#[$field_doc:meta])* $field:ident: $Field:ty,)+ },)+
        }
        reported_records {
            $($(#[$record_doc:meta])* $Record:ident($Content:ty),)+
        }
        of_storage {
            $($(#[$stored_doc:meta])* $Stored:ident { $($(#[$key_doc:meta])* $key:ident: $Key:ty,)+ },)+
        }
        of_runner { $($of_runner:tt)+ }
    ) => {
        /// Content of an event: the fields `f` and `value` in the history.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(tag = "f", content = "value", rename_all = "kebab-case")]
        #[non_exhaustive]
        pub enum Body {
            $($of_runner)+
            /// A host can accept operations from now on.
            Ready {
                /// Host that reported the event.
                host: Name,
            },
            $($(#[$doc])* $Reported {
                /// Host that reported the event.
                host: Name,
                $($(#[$field_doc])* $field: $Field,)+
            },)+
            $($(#[$record_doc])* #[serde(with = "super::declare")] $Record(Name, $Content),)+
            $($(#[$stored_doc])* $Stored { $($(#[$key_doc])* $key: $Key,)+ },)+
        }

        /// An event as a host sends it, without the name of this host. In JSON, the key `"event"` names the variant.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(tag = "event", rename_all = "kebab-case")]
        #[non_exhaustive]
        pub enum UnsolicitedEvent {
            /// The process can accept operations from now on.
            Ready,
            $($(#[$doc])* $Reported { $($(#[$field_doc])* $field: $Field,)+ },)+
            $($(#[$record_doc])* $Record($Content),)+
            $($(#[$stored_doc])* $Stored { $($(#[$key_doc])* $key: $Key,)+ },)+
        }

        impl UnsolicitedEvent {
            /// Returns this event as the content of an event of `host`.
            pub fn into_body(self, host: Name) -> Body {
                match self {
                    Self::Ready => Body::Ready { host },
                    $(Self::$Reported { $($field),+ } => Body::$Reported { host, $($field),+ },)+
                    $(Self::$Record(content) => Body::$Record(host, content),)+
                    $(Self::$Stored { $($key),+ } => Body::$Stored { $($key),+ },)+
                }
            }
        }

        impl Body {
            /// Returns the host that has reported this event. The storage does not count.
            pub fn reporter(&self) -> Option<Name> {
                match *self {
                    Body::Ready { host } $(| Body::$Reported { host, .. })+ $(| Body::$Record(host, _))+ => Some(host),
                    _ => None,
                }
            }
        }
    };
}
pub(super) use declare_events;

/// In a history, the host and the fields of a record are one object.
#[derive(Serialize, Deserialize)]
struct OfHost<T> {
    host: Name,
    #[serde(flatten)]
    content: T,
}

pub(super) fn serialize<S: Serializer>(host: &Name, content: &impl Serialize, to: S) -> Result<S::Ok, S::Error> {
    OfHost { host: *host, content }.serialize(to)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>, T: Deserialize<'de>>(object: D) -> Result<(Name, T), D::Error> {
    OfHost::deserialize(object).map(|record| (record.host, record.content))
}
