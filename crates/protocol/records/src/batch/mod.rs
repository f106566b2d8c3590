//! Record batches, magic 2: Kafka's only format since 0.11 (KIP-98), byte for byte.
//!
//! A batch is 61 bytes of header and a body: the records, possibly compressed as one piece. Unless the topic requires
//! another codec, the log stores the producer's body unchanged, and sets only the header's base offset, leader epoch,
//! timestamp type and max timestamp. Everything here is pure and synchronous. Decoding never panics on any input, and
//! allocates no more than a fixed multiple of the input's size, up to a cap given by the caller.
//!
//! - [`Header`], [`HeaderMut`], [`Batch`], [`BatchIter`]: views over bytes; nothing is copied.
//! - [`Entry`], [`Entries`]: the same for a partition's log, which may also hold an old [`Message`].
//! - [`validate`] (a client's or coordinator's single batch) and [`verify`] (a leader's batches, on a follower).
//! - [`decompress`], [`Records`]: reading records. [`BatchBuilder`]: building batches.
//! - [`first_at_or_after`], [`max_timestamp_record`]: what ListOffsets asks of one batch.

mod attributes;
mod builder;
mod compression;
mod control;
mod crc;
mod entry;
mod error;
mod header;
mod iter;
mod lookup;
mod message;
mod records;
mod repair;
mod resend;
mod validate;
mod validated;
mod varint;
mod verify;
mod walk;

pub use attributes::{Attributes, Codec, TimestampType};
pub use builder::{BatchBuilder, NewRecord};
pub use compression::{Compression, decompress, decompress_body, decompressed_bound};
pub use control::{ControlType, EndTxnMarker};
pub use crc::{crc_digest, fingerprint, single_bit};
pub use entry::{Entries, Entry};
pub use error::{BatchError, RecordError};
pub use header::ATTRIBUTES_AT;
pub use header::{Batch, HEADER_LEN, Header, HeaderMut, LENGTH_PREFIX_LEN, MAGIC, OwnedHeader};
pub use iter::BatchIter;
pub use lookup::{TimestampedOffset, first_at_or_after, max_timestamp_from, max_timestamp_record};
pub use message::Message;
pub use records::{Record, RecordHeader, RecordHeaderIter, RecordHeaders, Records};
pub use repair::{Place, repair};
pub use resend::{has_records_of, is_created_apart};
pub use validate::{Origin, TopicCompression, ValidateOptions, validate, validate_if_quick};
pub use validated::Validated;
pub use verify::{Verified, verify};
