//! Messages of the formats 0 and 1, from before Kafka 0.11. Nobody may produce them any more (KIP-724), but logs still
//! hold them, and they are served and replicated as they are.
//!
//! ```text
//! offset i64 | length i32 | crc u32 | magic i8 | attributes i8 | timestamp i64 (format 1 only) | key | value
//! ```
//!
//! Key and value are an i32 length (-1: null) and bytes, and the CRC-32 covers everything after itself. A compressed
//! message is a *wrapper*: its value holds the compressed messages, and it has the offset of the last of them. Their
//! own offsets are absolute in format 0, and relative in format 1 (KIP-31).

use bytes::Bytes;
use chronik_types::{Millis, Offset};

use super::compression::decompress_wrapped;
use super::header::{Fields, LENGTH_PREFIX_LEN, OLD_MESSAGE_LEN_MIN, OwnedHeader};
use super::{
    Attributes, BatchBuilder, BatchError, Codec, Compression, HEADER_LEN, Record, RecordHeaders,
    TimestampType,
};

/// Where the bytes that the CRC covers begin.
const MAGIC_AT: usize = 16;
/// The maximum number of bytes that are decompressed to learn a wrapper's first offset.
const DESCRIBED_BYTES_MAX: usize = 256 << 20;
/// The largest message that still fits into a batch, in bytes.
const UPGRADED_BYTES_MAX: usize = i32::MAX as usize - 2 * HEADER_LEN;

/// One whole message within a byte slice: its lengths agree with each other. Its checksum has not been verified.
#[derive(Clone, Copy, Debug)]
pub struct Message<'a> {
    bytes: &'a [u8],
}

/// The variable part of a message.
struct Content<'a> {
    timestamp: Millis,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

impl<'a> Message<'a> {
    /// Parses the message at the start of `bytes`, ignoring any bytes after it.
    ///
    /// # Errors
    /// `Truncated`, `Length`, `Magic`, `Record`.
    pub fn parse(bytes: &'a [u8]) -> Result<Message<'a>, BatchError> {
        let needed = Message::size_of(bytes)?;
        let bytes = bytes.get(..needed).ok_or(BatchError::Truncated { needed, available: bytes.len() })?;
        let message = Message { bytes };
        if !matches!(message.magic(), 0 | 1) {
            return Err(BatchError::Magic { magic: message.magic() });
        }
        let reason = "the lengths of key and value do not add up to that of the message";
        message.read_content().ok_or(BatchError::Record { index: 0, reason })?;
        Ok(message)
    }

    /// Returns the offset of the message that `bytes` seems to begin with. `bytes` may end before the message does.
    pub fn offset_at(bytes: &[u8]) -> Option<Offset> {
        let is_likely = match Message::parse(bytes) {
            Err(BatchError::Truncated { .. }) => matches!(bytes.get(MAGIC_AT), Some(0 | 1)),
            parsed => parsed.is_ok(),
        };
        if !is_likely {
            return None;
        }
        bytes.first_chunk().map(|offset| Offset(i64::from_be_bytes(*offset)))
    }

    /// The size of the message that `bytes` begins with, as its length field has it.
    pub(super) fn size_of(bytes: &[u8]) -> Result<usize, BatchError> {
        let Some(&[_, _, _, _, _, _, _, _, a, b, c, d]) = bytes.first_chunk() else {
            return Err(BatchError::Truncated { needed: LENGTH_PREFIX_LEN, available: bytes.len() });
        };
        match i32::from_be_bytes([a, b, c, d]) {
            length @ OLD_MESSAGE_LEN_MIN.. => Ok(LENGTH_PREFIX_LEN + length as usize),
            length => Err(BatchError::Length { length }),
        }
    }

    /// Returns the whole message.
    pub fn as_bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// The message's offset; for a wrapper, that of the last message in it.
    pub fn offset(self) -> Offset {
        Offset(i64::from_be_bytes(self.at(0)))
    }

    /// The codec.
    ///
    /// # Errors
    /// `UnknownCodec`, also for zstd, which came with format 2.
    pub fn codec(self) -> Result<Codec, BatchError> {
        let known = self.attributes().codec().filter(|codec| *codec != Codec::Zstd);
        known.ok_or(BatchError::UnknownCodec(self.bytes[MAGIC_AT + 1] & 0b111))
    }

    /// Compares the stored CRC with that of the bytes.
    ///
    /// # Errors
    /// `Crc`.
    pub fn verify_crc(self) -> Result<(), BatchError> {
        let stored = self.crc();
        let computed = crc_fast::crc32_iso_hdlc(&self.bytes[MAGIC_AT..]);
        if stored == computed { Ok(()) } else { Err(BatchError::Crc { stored, computed }) }
    }

    /// Returns a batch header that describes the message: its format, size, checksum, codec, offsets and time, without
    /// a producer or a leader epoch. Decompresses a wrapper.
    ///
    /// A wrapper that cannot be read counts as having its last offset and no records. Its checksum may well be right,
    /// and a consumer may be able to read it, so it must not cause a log to be truncated.
    pub fn describe(self) -> OwnedHeader {
        let offsets = |records: &[Record<'_>]| (records[0].offset, records.len() as i32);
        let (first, record_count) =
            self.with_records(DESCRIBED_BYTES_MAX, offsets).unwrap_or((self.offset(), 0));
        let fields = Fields {
            base_offset: first,
            attributes: self.attributes(),
            last_offset_delta: (self.offset().0 - first.0) as i32,
            max_timestamp: self.content().timestamp,
            record_count,
            ..Fields::EMPTY
        };
        fields.describe(self.magic(), self.bytes.len(), self.crc())
    }

    /// Returns a batch of format 2 with the message's records from offset `from` on, not compressed. Offsets, times and
    /// the timestamp type stay; records of format 0 get the create time -1. A `from` beyond the message's offset is
    /// lowered to that offset.
    ///
    /// # Errors
    /// Those of [`decompress`](super::decompress); `Record` if the content of a wrapper is malformed.
    pub fn upgrade(self, from: Offset, bytes_max: usize) -> Result<Bytes, BatchError> {
        if self.bytes.len() > UPGRADED_BYTES_MAX {
            return Err(BatchError::TooLarge { size: self.bytes.len(), size_max: UPGRADED_BYTES_MAX });
        }
        self.with_records(bytes_max.min(UPGRADED_BYTES_MAX), |records| {
            let base = records[0].offset.max(from.min(self.offset()));
            let mut batch = BatchBuilder::new(Compression::None).base_offset(base).last_offset(self.offset());
            if self.attributes().timestamp_type() == TimestampType::LogAppendTime {
                batch = batch.log_append_time(self.content().timestamp);
            }
            records.iter().filter(|record| record.offset >= base).for_each(|record| batch.push_kept(record));
            batch.build()
        })
    }

    /// Returns the value, which in a compressed message holds its records.
    pub(super) fn wrapped(self) -> &'a [u8] {
        self.content().value.unwrap_or_default()
    }

    /// Calls `read` with the message's records. There is at least one, their offsets rise, and they are at most 2^31 - 1
    /// below the message's.
    fn with_records<T>(
        self,
        bytes_max: usize,
        read: impl FnOnce(&[Record<'_>]) -> T,
    ) -> Result<T, BatchError> {
        let codec = self.codec()?;
        if codec == Codec::None {
            return Ok(read(&[self.record()]));
        }
        let malformed = |index, reason| BatchError::Record { index, reason };
        let Content { timestamp, value, .. } = self.content();
        let plain = decompress_wrapped(codec, self.magic(), value.unwrap_or_default(), bytes_max)?;
        let mut records = Vec::<Record<'_>>::new();
        let mut rest = &plain[..];
        while !rest.is_empty() {
            let index = records.len();
            let inner = Message::parse(rest).map_err(|_| malformed(index, "it is no message"))?;
            if inner.magic() != self.magic() || inner.codec() != Ok(Codec::None) {
                return Err(malformed(
                    index,
                    "it is compressed again, or has another format than its wrapper",
                ));
            }
            if inner.offset() <= records.last().map_or(Offset::NONE, |before| before.offset) {
                return Err(malformed(index, "its offset does not rise"));
            }
            records.push(inner.record());
            rest = &rest[inner.bytes.len()..];
        }
        let (Some(first), Some(last)) = (records.first(), records.last()) else {
            return Err(malformed(0, "the wrapper is empty"));
        };
        if self.offset() < last.offset {
            return Err(malformed(records.len() - 1, "its offset is beyond that of its wrapper"));
        }
        let shift = if self.magic() == 0 { 0 } else { self.offset().0 - last.offset.0 };
        if self.offset().0 - (first.offset.0 + shift) > i64::from(i32::MAX) {
            return Err(malformed(0, "its offset is too far below that of its wrapper"));
        }
        let is_append_time = self.attributes().timestamp_type() == TimestampType::LogAppendTime;
        for record in &mut records {
            record.offset.0 += shift;
            if is_append_time {
                record.timestamp = timestamp;
            }
        }
        Ok(read(&records))
    }

    fn record(self) -> Record<'a> {
        let Content { timestamp, key, value } = self.content();
        Record { offset: self.offset(), timestamp, key, value, headers: RecordHeaders::default() }
    }

    fn magic(self) -> i8 {
        self.bytes[MAGIC_AT] as i8
    }

    fn crc(self) -> u32 {
        u32::from_be_bytes(self.at(LENGTH_PREFIX_LEN))
    }

    /// The codec and, in format 1, the timestamp type. They have the same bits as in a batch.
    fn attributes(self) -> Attributes {
        let used = if self.magic() == 0 { 0b111 } else { 0b1111 };
        Attributes(i16::from(self.bytes[MAGIC_AT + 1] & used))
    }

    fn content(self) -> Content<'a> {
        self.read_content().expect("a message is made only from bytes whose content was read")
    }

    fn read_content(self) -> Option<Content<'a>> {
        let mut rest = &self.bytes[MAGIC_AT + 2..];
        let timestamp =
            if self.magic() == 0 { Millis::NONE } else { Millis(i64::from_be_bytes(take(&mut rest)?)) };
        let mut fields = [None; 2];
        for field in &mut fields {
            // As in Kafka, any negative length means null.
            if let Ok(len) = usize::try_from(i32::from_be_bytes(take(&mut rest)?)) {
                *field = Some(rest.split_off(..len)?);
            }
        }
        let [key, value] = fields;
        rest.is_empty().then_some(Content { timestamp, key, value })
    }

    fn at<const N: usize>(self, at: usize) -> [u8; N] {
        let mut field = [0; N];
        field.copy_from_slice(&self.bytes[at..at + N]);
        field
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}
