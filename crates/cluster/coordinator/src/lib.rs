//! The coordinators: state machines over the partitions of their internal topics, and the engine that runs them.
//!
//! [`group`] is the group coordinator, over `__consumer_offsets`, [`transaction`] the transaction coordinator, over
//! `__transaction_state`, and [`share_state`] the share coordinator, over `__share_group_state`. None of them does I/O:
//! [`engine`] loads them, appends their records, and sends their replies once the records are committed.

mod ages;
pub mod engine;
pub mod group;
mod ledger;
mod machine;
pub mod share_state;
pub mod transaction;
mod view;

pub use chronik_records::internal::Encoded;
pub use ledger::{Append, BatchKind, Ledger, Log, TransactionResult};
pub use machine::{CoordinatorState, Machine, Producer, Replayed};
pub use view::{EventContext, TopicView, View};
