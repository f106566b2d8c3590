//! The 61-byte batch header: a view that reads fields where they lie, and setters for the fields a leader writes.
//!
//! ```text
//! 0 base offset i64 | 8 length i32 | 12 leader epoch i32 | 16 magic i8 | 17 crc u32 | 21 attributes i16
//! 23 last offset delta i32 | 27 base timestamp i64 | 35 max timestamp i64 | 43 producer id i64
//! 51 producer epoch i16 | 53 base sequence i32 | 57 record count i32 | 61 records
//! ```
//!
//! All big-endian. `length` counts from the leader epoch on; the CRC covers 21 to the end.

use std::fmt;
use std::ops::RangeInclusive;

use chronik_types::{LeaderEpoch, Millis, Offset, ProducerEpoch, ProducerId};

use super::crc::{crc32c, crc32c_of_both, replace_prefix};
use super::{Attributes, BatchError, Codec, TimestampType};

/// Size of a batch header in bytes.
pub const HEADER_LEN: usize = 61;
/// Bytes before those that the length field counts: base offset and the length itself.
pub const LENGTH_PREFIX_LEN: usize = 12;
/// The magic value of a record batch (message format v2).
pub const MAGIC: i8 = 2;

/// The minimum message length in any format. Bytes with a smaller length field, such as a run of zeros, are not a
/// message at all.
pub(super) const OLD_MESSAGE_LEN_MIN: i32 = 14;

const LENGTH_AT: usize = 8;
const EPOCH_AT: usize = 12;
const MAGIC_AT: usize = 16;
const CRC_AT: usize = 17;
pub const ATTRIBUTES_AT: usize = 21;
const LAST_OFFSET_DELTA_AT: usize = 23;
const BASE_TIMESTAMP_AT: usize = 27;
const MAX_TIMESTAMP_AT: usize = 35;
const PRODUCER_ID_AT: usize = 43;
const PRODUCER_EPOCH_AT: usize = 51;
const BASE_SEQUENCE_AT: usize = 53;
const RECORD_COUNT_AT: usize = 57;

/// A view of a header. Made only from bytes whose magic is 2 and whose length can hold a header, or from the
/// [description](super::Message::describe) of an old message.
#[derive(Clone, Copy)]
pub struct Header<'a> {
    bytes: &'a [u8; HEADER_LEN],
}

impl<'a> Header<'a> {
    /// Parses the header at the start of `bytes`. The batch's body does not have to be present.
    ///
    /// # Errors
    /// `Truncated`, `Magic`, `Length`.
    pub fn parse(bytes: &'a [u8]) -> Result<Header<'a>, BatchError> {
        let truncated = BatchError::Truncated { needed: HEADER_LEN, available: bytes.len() };
        let Some(&[_, _, _, _, _, _, _, _, a, b, c, d]) = bytes.first_chunk() else {
            return Err(truncated);
        };
        let length = i32::from_be_bytes([a, b, c, d]);
        if length < OLD_MESSAGE_LEN_MIN {
            return Err(BatchError::Length { length });
        }
        // The magic byte has been at 16 in every format, and an old message may be shorter than a header.
        match bytes.get(MAGIC_AT) {
            None => return Err(truncated),
            Some(&magic) if magic as i8 != MAGIC => return Err(BatchError::Magic { magic: magic as i8 }),
            Some(_) if length < (HEADER_LEN - LENGTH_PREFIX_LEN) as i32 => {
                return Err(BatchError::Length { length });
            }
            Some(_) => {}
        }
        Ok(Header { bytes: bytes.first_chunk().ok_or(truncated)? })
    }

    /// Wraps bytes that [`Header::parse`] has already accepted.
    pub(super) fn trusted(bytes: &'a [u8; HEADER_LEN]) -> Header<'a> {
        Header { bytes }
    }

    /// The bytes of the header.
    pub fn as_bytes(self) -> &'a [u8; HEADER_LEN] {
        self.bytes
    }

    /// Offset of the first record (which compaction may have removed).
    pub fn base_offset(self) -> Offset {
        Offset(self.i64_at(0))
    }

    /// Offset of the last record: base offset + last offset delta.
    pub fn last_offset(self) -> Offset {
        Offset(self.i64_at(0).saturating_add(i64::from(self.last_offset_delta())))
    }

    /// The offset after the last record.
    pub fn next_offset(self) -> Offset {
        Offset(self.last_offset().0.saturating_add(1))
    }

    /// Size of the whole batch in bytes, header included. Only an old message can be smaller than [`HEADER_LEN`].
    pub fn size(self) -> usize {
        LENGTH_PREFIX_LEN + self.i32_at(LENGTH_AT) as usize
    }

    /// Size of what follows the header, in bytes.
    pub fn body_len(self) -> usize {
        self.size().saturating_sub(HEADER_LEN)
    }

    /// The message format: [`MAGIC`], unless the header describes an old message.
    pub fn magic(self) -> i8 {
        self.bytes[MAGIC_AT] as i8
    }

    /// The epoch of the leader that appended the batch.
    pub fn leader_epoch(self) -> LeaderEpoch {
        LeaderEpoch(self.i32_at(EPOCH_AT))
    }

    /// CRC-32C as stored.
    pub fn crc(self) -> u32 {
        self.i32_at(CRC_AT) as u32
    }

    /// The attribute bits.
    pub fn attributes(self) -> Attributes {
        Attributes(i16::from_be_bytes(self.at(ATTRIBUTES_AT)))
    }

    /// The codec.
    ///
    /// # Errors
    /// `UnknownCodec`.
    pub fn codec(self) -> Result<Codec, BatchError> {
        let attributes = self.attributes();
        attributes.codec().ok_or(BatchError::UnknownCodec((attributes.0 & 0b111) as u8))
    }

    /// Whether the producer or the broker set the timestamps.
    pub fn timestamp_type(self) -> TimestampType {
        self.attributes().timestamp_type()
    }

    /// Whether the batch is part of a transaction.
    pub fn is_transactional(self) -> bool {
        self.attributes().is_transactional()
    }

    /// Whether the records are control records.
    pub fn is_control(self) -> bool {
        self.attributes().is_control()
    }

    /// Offset of the last record, counted from the base offset.
    pub fn last_offset_delta(self) -> i32 {
        self.i32_at(LAST_OFFSET_DELTA_AT)
    }

    /// The timestamp that the records' deltas count from (the first record's, when the producer wrote it).
    pub fn base_timestamp(self) -> Millis {
        Millis(self.i64_at(BASE_TIMESTAMP_AT))
    }

    /// When compaction may drop the batch's tombstones and markers, if compaction has set it (KIP-534).
    pub fn delete_horizon(self) -> Option<Millis> {
        self.attributes().has_delete_horizon().then(|| self.base_timestamp())
    }

    /// The largest timestamp of the records; their common one under `LogAppendTime`.
    pub fn max_timestamp(self) -> Millis {
        Millis(self.i64_at(MAX_TIMESTAMP_AT))
    }

    /// The producer, or [`ProducerId::NONE`].
    pub fn producer_id(self) -> ProducerId {
        ProducerId(self.i64_at(PRODUCER_ID_AT))
    }

    /// The producer's epoch, or -1.
    pub fn producer_epoch(self) -> ProducerEpoch {
        ProducerEpoch(i16::from_be_bytes(self.at(PRODUCER_EPOCH_AT)))
    }

    /// The first record's sequence number, or -1.
    pub fn base_sequence(self) -> i32 {
        self.i32_at(BASE_SEQUENCE_AT)
    }

    /// The last record's sequence number, which wraps from `i32::MAX` to 0; -1 if the batch has no base sequence.
    pub fn last_sequence(self) -> i32 {
        let base = self.base_sequence();
        if base < 0 {
            return base;
        }
        // Both are at most 2^31 - 1, and sequence numbers are modulo 2^31.
        ((i64::from(base) + i64::from(self.last_offset_delta())) & i64::from(i32::MAX)) as i32
    }

    /// Whether an idempotent or transactional producer wrote the batch.
    pub fn has_producer(self) -> bool {
        self.producer_id() != ProducerId::NONE
    }

    /// Whether the batch holds dead letters that a Chronik broker wrote.
    pub fn is_dead_letters(self) -> bool {
        !self.has_producer() && self.producer_epoch() == ProducerEpoch::DEAD_LETTERS
    }

    /// How many records the body holds, as claimed.
    pub fn record_count(self) -> i32 {
        self.i32_at(RECORD_COUNT_AT)
    }

    fn at<const N: usize>(self, at: usize) -> [u8; N] {
        let mut field = [0; N];
        field.copy_from_slice(&self.bytes[at..at + N]);
        field
    }

    fn i32_at(self, at: usize) -> i32 {
        i32::from_be_bytes(self.at(at))
    }

    fn i64_at(self, at: usize) -> i64 {
        i64::from_be_bytes(self.at(at))
    }
}

/// The copy of a batch's header, or the [description](super::Message::describe) of an old message.
#[derive(Clone, Copy, Debug)]
pub struct OwnedHeader([u8; HEADER_LEN]);

impl OwnedHeader {
    /// Returns a view of the header.
    pub fn view(&self) -> Header<'_> {
        Header { bytes: &self.0 }
    }

    /// Trims the description of an old wrapper message to the offsets from `base` on, the base offset of its segment.
    /// When the leader's log starts inside a wrapper, a Kafka follower stores the whole wrapper in a segment that is
    /// named after that start.
    pub fn within(mut self, base: Offset) -> OwnedHeader {
        let header = self.view();
        let last = header.last_offset();
        if header.magic() != MAGIC && header.base_offset() < base && base <= last {
            let mut header = HeaderMut { bytes: &mut self.0 };
            header.set_base_offset(base);
            header.put(LAST_OFFSET_DELTA_AT, ((last.0 - base.0) as i32).to_be_bytes());
        }
        self
    }
}

impl From<Header<'_>> for OwnedHeader {
    fn from(header: Header<'_>) -> OwnedHeader {
        OwnedHeader(*header.bytes)
    }
}

/// The header fields that the writer chooses. Codec, length and CRC are derived from the body.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fields {
    pub(super) base_offset: Offset,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) attributes: Attributes,
    pub(super) last_offset_delta: i32,
    pub(super) base_timestamp: Millis,
    pub(super) max_timestamp: Millis,
    pub(super) producer_id: ProducerId,
    pub(super) producer_epoch: ProducerEpoch,
    pub(super) base_sequence: i32,
    pub(super) record_count: i32,
}

impl Fields {
    /// No records, time, producer or leader epoch.
    pub(super) const EMPTY: Fields = Fields {
        base_offset: Offset(0),
        leader_epoch: LeaderEpoch::NONE,
        attributes: Attributes(0),
        last_offset_delta: 0,
        base_timestamp: Millis::NONE,
        max_timestamp: Millis::NONE,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        base_sequence: -1,
        record_count: 0,
    };

    pub(super) fn of(header: Header<'_>) -> Fields {
        Fields {
            base_offset: header.base_offset(),
            leader_epoch: header.leader_epoch(),
            attributes: header.attributes(),
            last_offset_delta: header.last_offset_delta(),
            base_timestamp: header.base_timestamp(),
            max_timestamp: header.max_timestamp(),
            producer_id: header.producer_id(),
            producer_epoch: header.producer_epoch(),
            base_sequence: header.base_sequence(),
            record_count: header.record_count(),
        }
    }

    /// The header for a body compressed with `codec`.
    pub(super) fn write(self, codec: Codec, body: &[u8]) -> [u8; HEADER_LEN] {
        let mut bytes = self.encode();
        HeaderMut { bytes: &mut bytes }.set_body(codec, body);
        bytes
    }

    /// The header that describes an old message of `size` bytes.
    pub(super) fn describe(self, magic: i8, size: usize, crc: u32) -> OwnedHeader {
        let mut bytes = self.encode();
        let mut header = HeaderMut { bytes: &mut bytes };
        header.put(LENGTH_AT, ((size - LENGTH_PREFIX_LEN) as i32).to_be_bytes());
        header.put(MAGIC_AT, magic.to_be_bytes());
        header.set_crc(crc);
        OwnedHeader(bytes)
    }

    /// The header without its length and CRC.
    fn encode(self) -> [u8; HEADER_LEN] {
        let mut bytes = [0; HEADER_LEN];
        let mut header = HeaderMut { bytes: &mut bytes };
        header.set_base_offset(self.base_offset);
        header.set_leader_epoch(self.leader_epoch);
        header.put(MAGIC_AT, MAGIC.to_be_bytes());
        header.put(ATTRIBUTES_AT, self.attributes.0.to_be_bytes());
        header.put(LAST_OFFSET_DELTA_AT, self.last_offset_delta.to_be_bytes());
        header.put(BASE_TIMESTAMP_AT, self.base_timestamp.0.to_be_bytes());
        header.put(MAX_TIMESTAMP_AT, self.max_timestamp.0.to_be_bytes());
        header.put(PRODUCER_ID_AT, self.producer_id.0.to_be_bytes());
        header.put(PRODUCER_EPOCH_AT, self.producer_epoch.0.to_be_bytes());
        header.put(BASE_SEQUENCE_AT, self.base_sequence.to_be_bytes());
        header.put(RECORD_COUNT_AT, self.record_count.to_be_bytes());
        bytes
    }
}

impl fmt::Debug for Header<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Header")
            .field("base_offset", &self.base_offset())
            .field("size", &self.size())
            .field("leader_epoch", &self.leader_epoch())
            .field("crc", &self.crc())
            .field("attributes", &self.attributes().0)
            .field("last_offset_delta", &self.last_offset_delta())
            .field("base_timestamp", &self.base_timestamp())
            .field("max_timestamp", &self.max_timestamp())
            .field("producer_id", &self.producer_id())
            .field("producer_epoch", &self.producer_epoch())
            .field("base_sequence", &self.base_sequence())
            .field("record_count", &self.record_count())
            .finish()
    }
}

/// Write access to the header fields that a leader sets. The CRC is valid after every setter if it was before.
pub struct HeaderMut<'a> {
    bytes: &'a mut [u8; HEADER_LEN],
}

impl<'a> HeaderMut<'a> {
    /// The header at the start of `bytes`.
    ///
    /// # Errors
    /// As [`Header::parse`].
    pub fn parse(bytes: &'a mut [u8]) -> Result<HeaderMut<'a>, BatchError> {
        Header::parse(bytes)?;
        let available = bytes.len();
        let bytes = bytes.first_chunk_mut().ok_or(BatchError::Truncated { needed: HEADER_LEN, available })?;
        Ok(HeaderMut { bytes })
    }

    /// Wraps bytes without checking them. The caller has parsed them already, or is about to repair them.
    pub(super) fn trusted(bytes: &'a mut [u8; HEADER_LEN]) -> HeaderMut<'a> {
        HeaderMut { bytes }
    }

    /// Returns a read-only view of the header.
    pub fn view(&self) -> Header<'_> {
        Header { bytes: self.bytes }
    }

    /// Sets the base offset, which the CRC does not cover.
    pub fn set_base_offset(&mut self, offset: Offset) {
        self.put(0, offset.0.to_be_bytes());
    }

    /// Sets the leader epoch, which the CRC does not cover.
    pub fn set_leader_epoch(&mut self, epoch: LeaderEpoch) {
        self.put(EPOCH_AT, epoch.0.to_be_bytes());
    }

    /// Sets the leader epoch to the one that `epochs` has at the batch's last offset. `epochs` lists where each epoch
    /// starts, in ascending order.
    ///
    /// No checksum covers the epoch, so it may be damaged in a batch that was read from a remote store. The batch is
    /// left as it is if `epochs` has no valid epoch at that offset.
    pub fn set_leader_epoch_from(&mut self, epochs: &[(LeaderEpoch, Offset)]) {
        let last = self.view().last_offset();
        if let Some(&(epoch, _)) = epochs.iter().rfind(|(_, start)| *start <= last)
            && epoch.0 >= 0
        {
            self.set_leader_epoch(epoch);
        }
    }

    /// Makes the batch `LogAppendTime` with `now` as the timestamp of all its records. Adjusts the CRC without
    /// reading the body.
    pub fn set_log_append_time(&mut self, now: Millis) {
        self.set_timestamps(TimestampType::LogAppendTime, now);
    }

    /// Sets the timestamp type and max timestamp, and adjusts the CRC without reading the body.
    pub(super) fn set_timestamps(&mut self, timestamp_type: TimestampType, max: Millis) {
        let attributes = self.view().attributes().with_timestamp_type(timestamp_type);
        if attributes == self.view().attributes() && max == self.view().max_timestamp() {
            return;
        }
        let before = crc32c(&self.bytes[ATTRIBUTES_AT..]);
        self.put(ATTRIBUTES_AT, attributes.0.to_be_bytes());
        self.put(MAX_TIMESTAMP_AT, max.0.to_be_bytes());
        let after = crc32c(&self.bytes[ATTRIBUTES_AT..]);
        let crc = replace_prefix(self.view().crc(), before, after, self.view().body_len());
        self.put(CRC_AT, crc.to_be_bytes());
    }

    /// Updates codec, length and CRC for a new body.
    pub(super) fn set_body(&mut self, codec: Codec, body: &[u8]) {
        let attributes = self.view().attributes().with_codec(codec);
        self.put(ATTRIBUTES_AT, attributes.0.to_be_bytes());
        let length = HEADER_LEN - LENGTH_PREFIX_LEN + body.len();
        self.put(LENGTH_AT, i32::try_from(length).expect("a batch is smaller than 2 GiB").to_be_bytes());
        let crc = crc32c_of_both(&self.bytes[ATTRIBUTES_AT..], body);
        self.put(CRC_AT, crc.to_be_bytes());
    }

    /// Restores the length and the magic, which the CRC does not cover, for a batch of `size` bytes. A leader epoch
    /// outside `epochs` becomes the first of that range. Returns `None` if `size` does not fit the length field.
    pub(super) fn restore_unchecked_fields(
        &mut self,
        epochs: &RangeInclusive<LeaderEpoch>,
        size: usize,
    ) -> Option<()> {
        let length = i32::try_from(size.checked_sub(LENGTH_PREFIX_LEN)?).ok()?;
        self.put(LENGTH_AT, length.to_be_bytes());
        self.put(MAGIC_AT, MAGIC.to_be_bytes());
        if !epochs.contains(&self.view().leader_epoch()) {
            self.set_leader_epoch(*epochs.start());
        }
        Some(())
    }

    pub(super) fn set_crc(&mut self, crc: u32) {
        self.put(CRC_AT, crc.to_be_bytes());
    }

    fn put<const N: usize>(&mut self, at: usize, field: [u8; N]) {
        self.bytes[at..at + N].copy_from_slice(&field);
    }
}

/// One whole batch within a byte slice: its length field fits the bytes. Nothing else has been checked.
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    bytes: &'a [u8],
    header: Header<'a>,
}

impl<'a> Batch<'a> {
    /// Parses the batch at the start of `bytes`, ignoring any bytes after it.
    ///
    /// # Errors
    /// `Truncated`, `Magic`, `Length`.
    pub fn parse(bytes: &'a [u8]) -> Result<Batch<'a>, BatchError> {
        let header = Header::parse(bytes)?;
        let needed = header.size();
        let bytes = bytes.get(..needed).ok_or(BatchError::Truncated { needed, available: bytes.len() })?;
        Ok(Batch { bytes, header })
    }

    /// Returns the batch header.
    pub fn header(self) -> Header<'a> {
        self.header
    }

    /// Returns the whole batch, header and body.
    pub fn as_bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// Returns the encoded records, without decompressing them.
    pub fn body(self) -> &'a [u8] {
        &self.bytes[HEADER_LEN..]
    }

    /// Compares the stored CRC with that of the bytes.
    ///
    /// # Errors
    /// `Crc`.
    pub fn verify_crc(self) -> Result<(), BatchError> {
        let stored = self.header.crc();
        let computed = crc32c(&self.bytes[ATTRIBUTES_AT..]);
        if stored == computed { Ok(()) } else { Err(BatchError::Crc { stored, computed }) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{BatchBuilder, Compression, NewRecord};
    use super::*;

    #[test]
    fn sequence_numbers_wrap_to_zero() {
        let mut builder =
            BatchBuilder::new(Compression::None).producer(ProducerId(1), ProducerEpoch(0), i32::MAX - 1);
        (0..4).for_each(|_| builder.push(NewRecord::default()));
        let bytes = builder.build();
        assert_eq!(Header::parse(&bytes).unwrap().last_sequence(), 1);
    }

    proptest! {
        #[test]
        fn setters_keep_the_crc(value: Vec<u8>, offset: i64, epoch: i32, now: i64) {
            let mut builder = BatchBuilder::new(Compression::None);
            builder.push(NewRecord { value: Some(&value), ..NewRecord::default() });
            let mut bytes = builder.build().to_vec();
            let mut header = HeaderMut::parse(&mut bytes).unwrap();
            header.set_base_offset(Offset(offset));
            header.set_leader_epoch(LeaderEpoch(epoch));
            header.set_log_append_time(Millis(now));
            let batch = Batch::parse(&bytes).unwrap();
            prop_assert_eq!(batch.verify_crc(), Ok(()));
            let header = batch.header();
            prop_assert_eq!((header.base_offset().0, header.leader_epoch().0), (offset, epoch));
            prop_assert_eq!((header.max_timestamp().0, header.timestamp_type()), (now, TimestampType::LogAppendTime));
        }

        #[test]
        fn arbitrary_bytes_are_never_a_batch_beyond_their_end(bytes: Vec<u8>) {
            if let Ok(batch) = Batch::parse(&bytes) {
                prop_assert!(batch.as_bytes().len() <= bytes.len());
            }
        }
    }
}
