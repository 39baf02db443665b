//! The typed model of plans and events, which the product uses instead of the released types.
//!
//! Users of the library construct [`Plan`](crate::Plan) by its fields and match [`Body`](crate::Body) by its variants,
//! so these types cannot grow. The types of this module promise nothing. Each key is an ordinary field, and each kind
//! of fault is an ordinary variant.
//!
//! ```text
//! file or flags -> Written -> Plan -> Model
//!                  history -> Event -> TypedEvent
//! ```
//!
//! A released value keeps what it has no field for as *unknown fields*. Only the private module `released` knows where.
//! A plan is decoded where it enters, and the product passes the model on.
mod answer;
mod cadence;
mod connection;
mod deploy;
mod event;
mod history;
mod hosts;
mod observe;
mod outside;
mod plan;
mod receiver;
mod script;
mod servers;
mod shape;
mod speed;
mod variants;
mod writes;
mod written;

pub use answer::{Answer, is_outside_name};
pub(crate) use connection::ConnectionKeys;
pub use deploy::{Deploy, DeployedProgram};
pub use event::{TypedEvent, TypedHeader};
pub use history::DecodedHistory;
pub use hosts::{Compose, Ssh};
pub use observe::{Effects, Observe, WorkloadCommands, has_group};
pub use plan::{Model, Placement, Subject};
pub(crate) use script::{ScriptEntry, StepKeys};
pub use servers::ServerKind;
pub use shape::{Jobs, LeaderShape, Leaders, MAX_KEYS, TurnSource, has_key_group, too_many_keys};
pub use speed::{Pacing, Speed};
pub use variants::{AddedFault, OwnGuarantee, OwnKind, OwnWorkload};
pub use written::{Written, WrittenFaults};
