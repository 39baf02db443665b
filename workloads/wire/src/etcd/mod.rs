//! Version 3 of the API of etcd, over gRPC and at the JSON gateway.

mod calls;
mod message;

pub use calls::{Call, Method};
pub use message::Message;
