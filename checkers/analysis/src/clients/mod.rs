//! What the clients of a database have seen: their operations, the final contents, and the figures that follow.
//!
//! The workload, the checkers and the report all derive these facts from one [`ClientLog`].
mod clock;
mod contents;
mod figures;
mod log;
mod operation;
mod register;

pub use contents::{Contents, Loss};
pub use figures::{ClientFigures, FaultFigures, Gap, HostFigures, StaleRead};
pub use log::{ClientLog, Origin, Source};
pub use operation::Operation;
pub use register::{RegisterDoubt, RegisterLoss};
