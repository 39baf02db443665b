//! The decoded header and events of a history.
use super::Model;
use crate::added::AddedEvent;
use crate::{Body, Event, Header, Name};
use std::ops::Deref;

/// A header with the model of its plan. It dereferences to the released [`Header`], whose other fields it shares.
#[derive(Clone, Debug)]
pub struct TypedHeader {
    released: Header,
    /// Plan of the experiment.
    pub plan: Model,
}

impl TypedHeader {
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
#[derive(Debug)]
pub struct TypedEvent<'a> {
    released: &'a Event,
    /// Host and content of an event that is no variant of [`Body`].
    pub added: Option<(Name, AddedEvent)>,
}

impl TypedEvent<'_> {
    /// Decodes an event.
    #[inline]
    pub fn of(released: &Event) -> TypedEvent<'_> {
        let added = released.body.added();
        TypedEvent { released, added }
    }

    /// Returns the key of an event about leadership, and the event as a run without keys has it.
    pub fn without_key(&self) -> Option<(&str, Body)> {
        let (host, added) = self.added.as_ref()?;
        added.of_key(*host)
    }
}

impl Deref for TypedEvent<'_> {
    type Target = Event;

    #[inline]
    fn deref(&self) -> &Event {
        self.released
    }
}
