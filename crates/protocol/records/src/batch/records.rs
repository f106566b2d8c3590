//! The records of a batch: varints and slices, borrowed from the decompressed body.
//!
//! ```text
//! length | attributes i8 (unused) | timestamp delta | offset delta | key | value | header count | headers
//! ```
//!
//! Numbers are zigzag varints; key, value and header values are a length (-1: null) and bytes.

use chronik_types::{Millis, Offset};

use super::{BatchError, Header, TimestampType, varint};

pub(super) const CUT: &str = "it ends within a field";

/// One record. Slices borrow from the body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// Base offset + the record's delta.
    pub offset: Offset,
    /// The create time or the log append time, depending on the batch's timestamp type.
    pub timestamp: Millis,
    /// The key; `None` is null, which differs from an empty key.
    pub key: Option<&'a [u8]>,
    /// The value; `None` is null (a tombstone).
    pub value: Option<&'a [u8]>,
    /// The record's headers in order, including duplicate keys.
    pub headers: RecordHeaders<'a>,
}

/// A header of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHeader<'a> {
    /// UTF-8 by convention; not checked.
    pub key: &'a [u8],
    /// The header's value; `None` is null.
    pub value: Option<&'a [u8]>,
}

/// The headers of a record, still encoded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordHeaders<'a> {
    count: usize,
    bytes: &'a [u8],
}

impl<'a> RecordHeaders<'a> {
    /// Returns the number of headers.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether the record has no headers.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Iterates over the headers in order.
    pub fn iter(&self) -> RecordHeaderIter<'a> {
        RecordHeaderIter { left: self.count, bytes: self.bytes }
    }

    /// Wraps headers that this crate encoded, without checking them.
    pub(super) fn encoded(count: usize, bytes: &'a [u8]) -> RecordHeaders<'a> {
        RecordHeaders { count, bytes }
    }

    /// The encoded headers, without their count.
    pub(super) fn as_bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Checks that `bytes`, the rest of a record, holds a count and exactly that many well-formed headers.
    #[inline(never)]
    fn parse(mut bytes: &'a [u8]) -> Result<RecordHeaders<'a>, &'static str> {
        let count = varint::read_i32(&mut bytes).ok_or(CUT)?;
        let count = usize::try_from(count).map_err(|_| "negative header count")?;
        let mut rest = bytes;
        for _ in 0..count {
            read_header(&mut rest)?;
        }
        if rest.is_empty() {
            Ok(RecordHeaders { count, bytes })
        } else {
            Err("bytes are left after the last header")
        }
    }
}

impl<'a> IntoIterator for &RecordHeaders<'a> {
    type Item = RecordHeader<'a>;
    type IntoIter = RecordHeaderIter<'a>;

    fn into_iter(self) -> RecordHeaderIter<'a> {
        self.iter()
    }
}

/// Iterates over headers that have been checked to be well-formed.
#[derive(Clone, Debug)]
pub struct RecordHeaderIter<'a> {
    left: usize,
    bytes: &'a [u8],
}

impl<'a> Iterator for RecordHeaderIter<'a> {
    type Item = RecordHeader<'a>;

    fn next(&mut self) -> Option<RecordHeader<'a>> {
        self.left = self.left.checked_sub(1)?;
        read_header(&mut self.bytes).ok()
    }
}

#[inline(always)]
fn read_header<'a>(bytes: &mut &'a [u8]) -> Result<RecordHeader<'a>, &'static str> {
    let key = read_bytes(bytes)?.ok_or("header key is null")?;
    Ok(RecordHeader { key, value: read_bytes(bytes)? })
}

#[inline(always)]
fn read_bytes<'a>(bytes: &mut &'a [u8]) -> Result<Option<&'a [u8]>, &'static str> {
    let zigzag = varint::read_zigzag(bytes).ok_or(CUT)?;
    if zigzag & 1 == 1 {
        return if zigzag == 1 { Ok(None) } else { Err("negative length") };
    }
    bytes.split_off(..zigzag >> 1).map(Some).ok_or(CUT)
}

/// A record as it is encoded, with its offset and timestamp relative to those of the batch.
pub(super) struct Encoded<'a> {
    /// The record's bytes after its length field.
    pub(super) length: usize,
    pub(super) timestamp_delta: i64,
    pub(super) offset_delta: i32,
    pub(super) key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    headers: RecordHeaders<'a>,
}

impl<'a> Encoded<'a> {
    /// Parses the record at the front of `bytes`. Returns it and the bytes after it.
    #[inline(always)]
    pub(super) fn split(mut bytes: &'a [u8]) -> Result<(Encoded<'a>, &'a [u8]), &'static str> {
        let zigzag = varint::read_zigzag(&mut bytes).ok_or("the batch ends before it")?;
        if zigzag & 1 == 1 {
            return Err("negative length");
        }
        let length = zigzag >> 1;
        let (record, rest) = bytes.split_at_checked(length).ok_or("the batch ends within it")?;
        let (_attributes, mut fields) = record.split_first().ok_or(CUT)?;
        let timestamp_delta = varint::read_i64(&mut fields).ok_or(CUT)?;
        let offset_delta = varint::read_i32(&mut fields).ok_or(CUT)?;
        let key = read_bytes(&mut fields)?;
        let value = read_bytes(&mut fields)?;
        let headers =
            if matches!(fields, [0]) { RecordHeaders::default() } else { RecordHeaders::parse(fields)? };
        Ok((Encoded { length, timestamp_delta, offset_delta, key, value, headers }, rest))
    }
}

/// Iterates over the records of a batch. Yields exactly as many as the header declares, or ends with an error. Trailing
/// bytes after the last record are an error too.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    rest: &'a [u8],
    base_offset: Offset,
    base_timestamp: Millis,
    /// The timestamp of every record, if the leader set it.
    log_append_time: Option<Millis>,
    index: usize,
    /// Records still to come; `None` after the end or an error.
    left: Option<i32>,
}

impl<'a> Records<'a> {
    /// Creates an iterator over `body`, the output of [`decompress`](super::decompress) for this header's batch.
    pub fn new(header: Header<'_>, body: &'a [u8]) -> Records<'a> {
        let is_log_append_time = header.timestamp_type() == TimestampType::LogAppendTime;
        Records {
            rest: body,
            base_offset: header.base_offset(),
            base_timestamp: header.base_timestamp(),
            log_append_time: is_log_append_time.then(|| header.max_timestamp()),
            index: 0,
            left: Some(header.record_count()),
        }
    }

    /// Returns the size of the records that have not been read yet.
    pub fn bytes_left(&self) -> usize {
        self.rest.len()
    }

    fn read(&mut self) -> Result<Record<'a>, &'static str> {
        let (Encoded { timestamp_delta, offset_delta, key, value, headers, .. }, rest) =
            Encoded::split(self.rest)?;
        self.rest = rest;
        // Offset and timestamp wrap on overflow, as in Java, so a bogus base value does not fail the read.
        let timestamp = Millis(self.base_timestamp.0.wrapping_add(timestamp_delta));
        Ok(Record {
            offset: Offset(self.base_offset.0.wrapping_add(i64::from(offset_delta))),
            timestamp: self.log_append_time.unwrap_or(timestamp),
            key,
            value,
            headers,
        })
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        let left = self.left.take()?;
        let index = self.index;
        let error = |reason| Some(Err(BatchError::Record { index, reason }));
        if left < 0 {
            return error("negative record count");
        }
        if left == 0 {
            return if self.rest.is_empty() { None } else { error("bytes are left after the last record") };
        }
        self.index += 1;
        match self.read() {
            Ok(record) => {
                self.left = Some(left - 1);
                Some(Ok(record))
            }
            Err(reason) => error(reason),
        }
    }
}
