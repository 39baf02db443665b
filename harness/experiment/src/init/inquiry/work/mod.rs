//! Groups the lines and the requests of a service into activities, and describes how its replicas share each one.
pub mod activity;
pub mod service_recording;
mod slots;
mod statement_patterns;
pub mod tracks;
pub mod values;
pub mod ways;
