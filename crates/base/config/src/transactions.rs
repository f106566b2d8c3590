//! The typed configuration of transactions.

use chronik_types::ProducerId;

use super::Layers;
use super::setting::{Reader, key, settings};
use crate::stored::{ProducerIdMin, Stored};

settings! { Reader, Broker;
    /// The settings of the transaction coordinator, of `__transaction_state`, and of partition verification.
    #[derive(Clone, Debug, PartialEq)]
    pub struct TransactionConfig(read) {
        pub topic_partitions: u32 = "transaction.state.log.num.partitions",
        pub topic_replication_factor: u16 = "transaction.state.log.replication.factor",
        pub topic_min_in_sync: u32 = "transaction.state.log.min.isr",
        pub topic_segment_bytes: u32 = "transaction.state.log.segment.bytes",
        pub load_bytes: u32 = "transaction.state.log.load.buffer.size",
        pub timeout_max_ms: i64 = "transaction.max.timeout.ms",
        pub timeout_check_interval_ms: i64 = "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        pub id_expiration_ms: i64 = "transactional.id.expiration.ms",
        pub expiration_check_interval_ms: i64 = "transaction.remove.expired.transaction.cleanup.interval.ms",
        pub verifies_partitions: bool = "transaction.partition.verification.enable",
        pub retry_pause_ms: u64 = "add.partitions.to.txn.retry.backoff.ms",
        pub retry_max_ms: u64 = "add.partitions.to.txn.retry.backoff.max.ms",
        pub producer_id_min: ProducerId = TransactionConfig::producer_id_min(read.layers),
    }
}

impl TransactionConfig {
    /// Returns the cluster's [`ProducerIdMin`], or 0.
    pub fn producer_id_min(layers: &Layers<'_>) -> ProducerId {
        ProducerIdMin::of(layers.cluster).map_or(ProducerId(0), |min| min.0)
    }
}
