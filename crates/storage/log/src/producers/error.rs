//! Why a producer's batch is refused.

use chronik_types::{ErrorCode, Offset, ProducerEpoch, ProducerId};

/// A producer's batch that may not be appended. `Display` is a sentence for the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProducerError {
    /// The batch or transaction marker has an older producer epoch than the latest one seen.
    #[error(
        "the producer is fenced: its batch for offset {offset} has epoch {given}, and the log has seen {last}"
    )]
    InvalidEpoch {
        /// The offset that the batch would have had.
        offset: Offset,
        /// The batch's epoch.
        given: ProducerEpoch,
        /// The newest epoch known.
        last: ProducerEpoch,
    },
    /// A gap in the sequence numbers, or a new epoch that does not begin with 0.
    #[error(
        "producer {producer_id} sent sequence number {given} for offset {offset}, but its last one was {last}"
    )]
    OutOfOrderSequence {
        /// The producer.
        producer_id: ProducerId,
        /// The offset that the batch would have had.
        offset: Offset,
        /// The batch's first sequence number.
        given: i32,
        /// The last appended sequence number, or -1.
        last: i32,
    },
    /// A gap in the sequence numbers that a retry can close.
    #[error(
        "producer {producer_id} sent sequence number {given}, but an earlier batch is missing: it must resend \
        that batch first"
    )]
    PredecessorMissing {
        /// The producer.
        producer_id: ProducerId,
        /// The batch's first sequence number.
        given: i32,
        /// The retriable error for the client.
        code: ErrorCode,
    },
    /// The batch has the sequence numbers of a stored batch, but other records.
    #[error(
        "another producer with the id {producer_id} has written offset {offset} with the same sequence number: \
        restart this producer, so that it gets an id of its own"
    )]
    SharedId {
        /// The id of both producers.
        producer_id: ProducerId,
        /// The first offset of the stored batch.
        offset: Offset,
    },
    /// A batch outside of a transaction while the producer has one open.
    #[error(
        "producer {producer_id} has a transaction open, but its batch for offset {offset} is not part of it"
    )]
    InvalidTxnState {
        /// The producer.
        producer_id: ProducerId,
        /// The offset that the batch would have had.
        offset: Offset,
    },
    /// A transaction marker from a coordinator with a stale epoch.
    #[error("the marker is from coordinator epoch {given}, and the log has seen {last}")]
    CoordinatorFenced {
        /// The marker's coordinator epoch.
        given: i32,
        /// The latest known coordinator epoch.
        last: i32,
    },
}

impl ProducerError {
    /// Returns the error code to send to the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            ProducerError::InvalidEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            ProducerError::OutOfOrderSequence { .. } | ProducerError::SharedId { .. } => {
                ErrorCode::OutOfOrderSequenceNumber
            }
            ProducerError::PredecessorMissing { code, .. } => *code,
            ProducerError::InvalidTxnState { .. } => ErrorCode::InvalidTxnState,
            ProducerError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
        }
    }
}
