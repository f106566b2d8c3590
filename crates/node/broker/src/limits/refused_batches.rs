//! Remembers a connection's idempotent batches that were refused with a retriable error, in order to recognize the
//! batches that the producer had already sent after them.
//!
//! A producer has up to five requests in flight. If the broker becomes the leader between two of them, the first is
//! refused and the second arrives with a gap in its sequence. The log is told of the refusal when it checks the second
//! batch ([`chronik_log::SequenceContext`]). Transactional batches are not tracked, because their transaction is aborted.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use chronik_log::REORDERING_MAX;
use chronik_records::batch::Header;
use chronik_types::{ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, SortedMap};
use chronik_wire::TopicKey;

/// The most batches that a connection remembers. At this limit it forgets them all. Nothing else removes the entry of a
/// batch that the producer has retried on another broker.
const BATCHES_MAX: usize = 16_384;

/// The place of an idempotent batch in its producer's sequence.
#[derive(Clone, Copy)]
pub(crate) struct Sequence {
    producer: (ProducerId, ProducerEpoch),
    first: i32,
    next: i32,
}

impl Sequence {
    /// Returns `None` unless `records` begins with an idempotent batch outside of a transaction.
    pub(crate) fn of(records: &[u8]) -> Option<Sequence> {
        let header = Header::parse(records).ok()?;
        (header.has_producer() && !header.is_transactional()).then(|| Sequence {
            producer: (header.producer_id(), header.producer_epoch()),
            first: header.base_sequence(),
            next: header.last_sequence().wrapping_add(1) & i32::MAX,
        })
    }

    /// Returns the map key for this producer's sequence `number` in a partition. It is a hash, so that its size does
    /// not depend on the topic's name. A collision costs one retry.
    fn key(self, partition: (&TopicKey, PartitionIndex), number: i32) -> u64 {
        let mut hasher = DefaultHasher::new();
        (partition, self.producer, number).hash(&mut hasher);
        hasher.finish()
    }
}

/// The error and the time of each refusal, keyed by the sequence number that follows the refused batch.
#[derive(Default)]
pub(crate) struct RefusedBatches(SortedMap<u64, (ErrorCode, Duration)>);

impl RefusedBatches {
    /// Records the arrival of a batch. Returns the error of the preceding batch, if that batch was refused less than
    /// `REORDERING_MAX` ago and has not been retried.
    pub(crate) fn arrived(
        &mut self,
        partition: (&TopicKey, PartitionIndex),
        batch: Sequence,
        now: Duration,
    ) -> Option<ErrorCode> {
        if self.0.is_empty() {
            return None;
        }
        self.0.remove(&batch.key(partition, batch.next));
        let (code, at) = self.0.remove(&batch.key(partition, batch.first))?;
        (now < at + REORDERING_MAX).then_some(code)
    }

    /// Notes that a batch was not appended.
    pub(crate) fn refused(
        &mut self,
        partition: (&TopicKey, PartitionIndex),
        batch: Sequence,
        code: ErrorCode,
        now: Duration,
    ) {
        if !code.is_retriable() {
            return;
        }
        if self.0.len() == BATCHES_MAX {
            self.0.clear();
        }
        self.0.insert(batch.key(partition, batch.next), (code, now));
    }
}
