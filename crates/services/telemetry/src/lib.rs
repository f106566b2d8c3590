//! Client telemetry (KIP-714): which metrics a client is asked for, when it may push them, and how they are exported.
//!
//! No I/O: the broker supplies the time and the bytes, and does the sending. Any client may push, whatever its ACLs, so
//! everything here has a limit.

mod instances;
mod origin;
pub mod otlp;
mod page;
mod protobuf;
mod selection;

pub use instances::{Instance, Instances};
pub use origin::Origin;
pub use page::Page;
pub use protobuf::Malformed;
pub use selection::Selection;
