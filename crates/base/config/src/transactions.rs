//! The typed configuration of transactions.

use chronik_types::ProducerId;

use super::Layers;
use super::setting::{Reader, key, settings};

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
    /// The key of [`TransactionConfig::producer_id_min`].
    pub const PRODUCER_ID_MIN: &str = "chronik.producer.id.min";

    /// Reads `chronik.producer.id.min`. Only the cluster-wide value counts, so that brokers and controllers agree.
    pub fn producer_id_min(layers: &Layers<'_>) -> ProducerId {
        let cluster_wide = Layers { cluster: layers.cluster, ..Layers::none() };
        let min: u64 = Reader::of_broker(&cluster_wide).get(key!(TransactionConfig::PRODUCER_ID_MIN));
        ProducerId(min.cast_signed())
    }
}
