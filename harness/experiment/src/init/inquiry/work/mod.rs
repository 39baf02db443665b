//! Groups the lines and the requests of a service into activities, and describes how its replicas share each one.
pub mod activity;
pub mod scene;
mod slots;
mod stems;
pub mod tracks;
pub mod values;
pub mod ways;
