//! The possible errors of a batch, their Kafka error codes, and the affected records (KIP-467).

use chronik_types::ErrorCode;

use super::Codec;

/// Why a batch was refused. `Display` is a sentence for the client; [`BatchError::code`] is the code on the
/// wire.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The bytes end before the header or before the length that the header claims.
    #[error("batch needs {needed} bytes but only {available} are there")]
    Truncated {
        /// The number of bytes that the header or the length field requires.
        needed: usize,
        /// The number of bytes available.
        available: usize,
    },
    /// The length field is smaller than a header or negative.
    #[error("batch length {length} is smaller than a batch header")]
    Length {
        /// The value of the length field, which counts the bytes after it.
        length: i32,
    },
    /// The magic byte is not 2, in a place where old message formats are not allowed. Kafka 4 accepts none from
    /// producers (KIP-724).
    #[error("the records have format {magic}, but only format 2 is accepted")]
    Magic {
        /// The magic byte.
        magic: i8,
    },
    /// The checksum does not match.
    #[error("the batch is damaged: its checksum is {stored}, but its bytes give {computed}")]
    Crc {
        /// The checksum in the header.
        stored: u32,
        /// The checksum computed from the bytes.
        computed: u32,
    },
    /// A partition's data must hold exactly one batch.
    #[error("a partition takes one batch in a request, but got {0}")]
    BatchCount(
        /// "none" or "more than one".
        &'static str,
    ),
    /// Larger than `max.message.bytes`.
    #[error("record batch of {size} bytes exceeds the maximum of {size_max}")]
    TooLarge {
        /// Size of the whole batch in bytes.
        size: usize,
        /// The limit in bytes.
        size_max: usize,
    },
    /// The decompressed records exceed the cap.
    #[error("records exceed {size_max} bytes when decompressed")]
    DecompressedTooLarge {
        /// The limit in bytes.
        size_max: usize,
    },
    /// The codec bits are not assigned.
    #[error("unknown compression codec {0}")]
    UnknownCodec(
        /// The three codec bits.
        u8,
    ),
    /// The body cannot be decompressed.
    #[error("records are not valid {codec}: {reason}")]
    Compression {
        /// The codec in the header.
        codec: Codec,
        /// The decoder's description of the problem.
        reason: &'static str,
    },
    /// A header field that contradicts another, or that this origin may not set.
    #[error("record batch header is inconsistent: {0}")]
    Header(
        /// A description of the inconsistency.
        &'static str,
    ),
    /// The bytes of a record are malformed.
    #[error("record {index} is malformed: {reason}")]
    Record {
        /// Which record, from 0.
        index: usize,
        /// What is wrong.
        reason: &'static str,
    },
    /// Well-formed records that break a rule of the topic.
    #[error("{message}")]
    Records {
        /// `InvalidTimestamp` if any record's timestamp is to blame, else `InvalidRecord`.
        code: ErrorCode,
        /// The error message for the whole batch.
        message: String,
        /// The errors of the first thousand invalid records (`record_errors` of the produce response).
        errors: Vec<RecordError>,
    },
}

/// The error of a single record (KIP-467: `BatchIndexAndErrorMessage`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordError {
    /// Which record of the batch, from 0.
    pub batch_index: i32,
    /// Why the record is invalid.
    pub message: String,
}

impl BatchError {
    /// Returns the error code that Kafka uses for this case (`LogValidator`, `UnifiedLog.analyzeAndValidateRecords`,
    /// `ProduceRequest.validateRecords`).
    pub fn code(&self) -> ErrorCode {
        match self {
            BatchError::Truncated { .. } | BatchError::Length { .. } | BatchError::Crc { .. } => {
                ErrorCode::CorruptMessage
            }
            // The old formats v0 and v1 are rejected as invalid. Any other magic byte is corruption.
            BatchError::Magic { magic: 0 | 1 } => ErrorCode::InvalidRecord,
            BatchError::Magic { .. } => ErrorCode::CorruptMessage,
            BatchError::BatchCount(_)
            | BatchError::Header(_)
            | BatchError::Record { .. }
            | BatchError::UnknownCodec(_)
            | BatchError::Compression { .. } => ErrorCode::InvalidRecord,
            // A Java producer splits the batch and tries again.
            BatchError::TooLarge { .. } | BatchError::DecompressedTooLarge { .. } => {
                ErrorCode::MessageTooLarge
            }
            BatchError::Records { code, .. } => *code,
        }
    }

    /// Returns the per-record errors. Empty if the error concerns the whole batch.
    pub fn record_errors(&self) -> &[RecordError] {
        match self {
            BatchError::Records { errors, .. } => errors,
            _ => &[],
        }
    }
}
