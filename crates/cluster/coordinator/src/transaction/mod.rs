//! The transaction coordinator (KIP-98, KIP-890): one [`Transactions`] for each partition of `__transaction_state` that
//! this node leads.
//!
//! [`TransactionState`] holds, for each transactional id, its producer and the partitions of its transaction. A
//! transaction ends in two phases. First the decision to commit or abort is logged, which makes it final. Then the
//! broker writes a marker to every partition ([`Markers`]). Only when all are written is the completion logged, and the
//! next transaction may begin.
//!
//! Two protocols are supported side by side. In the older one, a producer keeps its epoch across transactions and adds
//! partitions itself. In the newer one (`transaction.version` 2), every commit or abort bumps the epoch, so that
//! delayed writes cannot leak into the next transaction.

mod add_partitions;
mod coordinator;
mod end;
mod import;
mod init_producer_id;
mod inspect;
mod requests;
mod shard;
mod state;
#[cfg(test)]
mod tests;
mod waiting;

pub use coordinator::TransactionShard;
pub use requests::*;
pub use shard::Transactions;
pub use state::{Status, Transaction, TransactionState};
