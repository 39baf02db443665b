//! Reads the text of one line, field or request: its message, its constant parts, its secrets, and what its words say.
pub mod known;
pub mod message;
pub mod phrases;
pub mod tokens;
pub mod words;
