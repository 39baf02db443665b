//! What tests, searches and repeated runs share. Nothing here knows which of them it serves.
pub mod confirmation;
mod corpus_name;
pub mod execution;
pub mod files;
pub mod findings;
mod forecast;
pub mod groups;
pub mod options;
pub mod pool;
pub mod preparation;
pub mod repeats;
mod rounds;
pub mod scenarios;
pub mod session;
pub mod summary;
pub mod timetable;
