//! The typed configuration of transactions.

use chronik_types::ProducerId;

use super::Layers;
use super::broker::Reader;

/// The settings of the transaction coordinator, of `__transaction_state`, and of partition verification.
#[derive(Clone, Debug, PartialEq)]
pub struct TransactionConfig {
    /// `transaction.state.log.num.partitions`.
    pub topic_partitions: u32,
    /// `transaction.state.log.replication.factor`.
    pub topic_replication_factor: u16,
    /// `transaction.state.log.min.isr`.
    pub topic_min_in_sync: u32,
    /// `transaction.state.log.segment.bytes`.
    pub topic_segment_bytes: u32,
    /// `transaction.state.log.load.buffer.size`.
    pub load_bytes: u32,
    /// `transaction.max.timeout.ms`.
    pub timeout_max_ms: i64,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`.
    pub timeout_check_interval_ms: i64,
    /// `transactional.id.expiration.ms`.
    pub id_expiration_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub expiration_check_interval_ms: i64,
    /// `transaction.partition.verification.enable`.
    pub verifies_partitions: bool,
    /// `add.partitions.to.txn.retry.backoff.ms`.
    pub retry_pause_ms: u64,
    /// `add.partitions.to.txn.retry.backoff.max.ms`.
    pub retry_max_ms: u64,
    /// `chronik.producer.id.min`.
    pub producer_id_min: ProducerId,
}

impl TransactionConfig {
    /// The key of [`TransactionConfig::producer_id_min`].
    pub const PRODUCER_ID_MIN: &str = "chronik.producer.id.min";

    /// Reads `chronik.producer.id.min`. Only the cluster-wide value counts, so that brokers and controllers agree.
    pub fn producer_id_min(layers: &Layers<'_>) -> ProducerId {
        let cluster_wide = Layers { cluster: layers.cluster, ..Layers::none() };
        ProducerId(Reader(&cluster_wide).size(Self::PRODUCER_ID_MIN).cast_signed())
    }

    /// Resolves the effective transaction configuration from `layers`.
    pub(super) fn resolve(layers: &Layers<'_>) -> TransactionConfig {
        let read = Reader(layers);
        let ms = |key: &str| i64::try_from(read.size(key)).unwrap_or(i64::MAX);
        TransactionConfig {
            topic_partitions: read.size("transaction.state.log.num.partitions") as u32,
            topic_replication_factor: read.size("transaction.state.log.replication.factor") as u16,
            topic_min_in_sync: read.size("transaction.state.log.min.isr") as u32,
            topic_segment_bytes: read.size("transaction.state.log.segment.bytes") as u32,
            load_bytes: read.size("transaction.state.log.load.buffer.size") as u32,
            timeout_max_ms: ms("transaction.max.timeout.ms"),
            timeout_check_interval_ms: ms("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
            id_expiration_ms: ms("transactional.id.expiration.ms"),
            expiration_check_interval_ms: ms("transaction.remove.expired.transaction.cleanup.interval.ms"),
            verifies_partitions: read.flag("transaction.partition.verification.enable"),
            retry_pause_ms: read.size("add.partitions.to.txn.retry.backoff.ms"),
            retry_max_ms: read.size("add.partitions.to.txn.retry.backoff.max.ms"),
            producer_id_min: Self::producer_id_min(layers),
        }
    }
}
