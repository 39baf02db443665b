//! The decoded header and events of a history.
use super::Model;
use crate::added::{AddedEvent, WriteEvent};
use crate::{Body, Event, Header, Name};
use std::ops::Deref;
use std::sync::Arc;

/// A header with the model of its plan. It dereferences to the released [`Header`], whose other fields it shares.
#[derive(Clone, Debug)]
pub struct TypedHeader {
    released: Header,
    /// Plan of the experiment.
    pub plan: Model,
}

impl TypedHeader {
    /// Combines a header with the model of its plan.
    pub fn new(released: Header, plan: Model) -> TypedHeader {
        TypedHeader { released, plan }
    }

    /// Decodes a header, as [`Model::of`] decodes a plan.
    pub fn of(header: &Header) -> TypedHeader {
        let (released, plan) = (header.clone(), Model::of(&header.plan));
        TypedHeader { released, plan }
    }
}

impl Deref for TypedHeader {
    type Target = Header;

    fn deref(&self) -> &Header {
        &self.released
    }
}

/// An event with its added content. It dereferences to the released [`Event`].
///
/// The code that records or loads an event decodes it, and passes this view to all readers.
#[derive(Debug)]
pub struct TypedEvent<'a> {
    released: Released<'a>,
    pub(super) added: Option<Added>,
}

/// Host and content of an added event, which all views of the event share.
pub(super) type Added = Arc<(Name, AddedEvent)>;

/// Unlike a `Cow`, it keeps the view of a long history small.
#[derive(Debug)]
enum Released<'a> {
    Borrowed(&'a Event),
    Owned(Box<Event>),
}

impl<'a> TypedEvent<'a> {
    #[inline]
    pub(super) fn new(event: &'a Event, added: Option<Added>) -> TypedEvent<'a> {
        let released = Released::Borrowed(event);
        TypedEvent { released, added }
    }

    /// Decodes an event.
    ///
    /// # Errors
    /// Returns an error if a program has overwritten the unknown fields of the event.
    #[inline]
    pub fn decode(event: &'a Event) -> Result<TypedEvent<'a>, String> {
        let added = match event.body.encoded_added() {
            Some(_) => event.body.decode_added()?.map(Arc::new),
            None => None,
        };
        Ok(TypedEvent::new(event, added))
    }

    /// Like [`TypedEvent::decode`], for an event that was read from a file, or that the runner has recorded.
    ///
    /// # Panics
    /// Panics with the error of that function.
    #[inline]
    pub fn of(event: &'a Event) -> TypedEvent<'a> {
        TypedEvent::decode(event).unwrap_or_else(|why| panic!("event #{}: {why}", event.index))
    }

    /// Decodes each event with [`TypedEvent::of`].
    pub fn of_all(events: &'a [Event]) -> Vec<TypedEvent<'a>> {
        events.iter().map(TypedEvent::of).collect()
    }

    /// Returns a copy that borrows nothing.
    pub fn detached(&self) -> TypedEvent<'static> {
        TypedEvent {
            released: Released::Owned(Box::new(Event::clone(self))),
            added: self.added.clone(),
        }
    }

    /// Returns the host and the content of an event that is no variant of [`Body`]. The exception is `key-worked`,
    /// which is most of a history with keys, and which [`Body::key_work`] reads without a copy.
    #[inline]
    pub fn added(&self) -> Option<(Name, &AddedEvent)> {
        self.added.as_deref().map(|(host, added)| (*host, added))
    }

    /// Returns the sender and the content of a write that the tap has read.
    #[inline]
    pub fn write(&self) -> Option<(Name, &WriteEvent)> {
        match self.added()? {
            (host, AddedEvent::Wrote(write)) => Some((host, write)),
            _ => None,
        }
    }

    /// Returns the host that has done the work of a leader, as a line or an accepted write shows.
    #[inline]
    pub fn worker(&self) -> Option<Name> {
        match (&self.body, self.added()) {
            (&Body::Worked { host, .. }, _) => Some(host),
            (_, Some((host, AddedEvent::Wrote(write)))) => write.is_work().then_some(host),
            _ => self.body.key_work().map(|(host, ..)| host),
        }
    }

    /// Returns the key of an event about leadership, and the event as a run without keys has it.
    pub fn without_key(&self) -> Option<(&str, Body)> {
        if let Some((host, key, line)) = self.body.key_work() {
            let line = line.to_string();
            return Some((key, Body::Worked { host, line }));
        }
        let (host, added) = self.added()?;
        added.of_key(host)
    }
}

impl Deref for TypedEvent<'_> {
    type Target = Event;

    #[inline]
    fn deref(&self) -> &Event {
        match &self.released {
            Released::Borrowed(event) => event,
            Released::Owned(event) => event,
        }
    }
}
