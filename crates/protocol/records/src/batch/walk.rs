//! Parses all records of a batch without retaining them, to extract what validation needs. The input may be a slice or
//! a streaming decoder.

use std::io::BufRead;

use super::BatchError;
use super::records::{CUT, Encoded};

/// The fields of one record that validation needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordSummary {
    /// Which record of the batch, from 0.
    pub(super) index: usize,
    /// Relative to the batch's base timestamp, in ms.
    pub(super) timestamp_delta: i64,
    /// Whether the key is not null.
    pub(super) has_key: bool,
    /// The record's bytes after its length field.
    pub(super) length: usize,
}

/// Parses `count` records and calls `each` for every one. Their offsets must be consecutive from the base offset, and
/// `source` must end after the last.
///
/// Errors: `Record` for offsets that are not consecutive, and for input that [`Records`](super::Records) would reject.
pub(super) fn walk(
    count: i32,
    source: &mut dyn BufRead,
    mut each: impl FnMut(RecordSummary),
) -> Result<(), BatchError> {
    let count = usize::try_from(count).unwrap_or(0);
    let mut index = 0;
    while index < count {
        // Fast path: parse the records that are complete in the source's buffer directly from the slice.
        let mut rest = buffer(source).map_err(|reason| BatchError::Record { index, reason })?;
        let len = rest.len();
        while index < count
            && let Ok((Encoded { length, timestamp_delta, offset_delta, key, .. }, after)) =
                Encoded::split(rest)
            && offset_delta == index as i32
        {
            each(RecordSummary { index, timestamp_delta, has_key: key.is_some(), length });
            index += 1;
            rest = after;
        }
        let walked = len - rest.len();
        source.consume(walked);
        if index < count {
            each(Fields::record(source, index).map_err(|reason| BatchError::Record { index, reason })?);
            index += 1;
        }
    }
    match buffer(source) {
        Ok([]) => Ok(()),
        Ok(_) => Err(BatchError::Record { index: count, reason: "bytes are left after the last record" }),
        Err(reason) => Err(BatchError::Record { index: count, reason }),
    }
}

fn buffer(source: &mut dyn BufRead) -> Result<&[u8], &'static str> {
    source.fill_buf().map_err(|_| "the compressed data is damaged")
}

/// Reads the fields of one record in order, for a record that is malformed or does not end in the source's buffer.
struct Fields<'a> {
    source: &'a mut dyn BufRead,
    /// Bytes of the record that were not read yet.
    left: usize,
}

impl Fields<'_> {
    fn record(source: &mut dyn BufRead, index: usize) -> Result<RecordSummary, &'static str> {
        // The length is read as a separate field, and limits the others.
        let mut fields = Fields { source, left: 5 };
        let length = fields.int().map_err(|_| "the batch ends before it")?;
        fields.left = usize::try_from(length).map_err(|_| "negative length")?;
        fields.skip(1)?; // attributes, unused
        let timestamp_delta = fields.number::<10>()?;
        if usize::try_from(fields.int()?) != Ok(index) {
            return Err("its offset does not follow the one before");
        }
        let has_key = fields.skip_bytes()?;
        fields.skip_bytes()?;
        for _ in 0..u32::try_from(fields.int()?).map_err(|_| "negative header count")? {
            if !fields.skip_bytes()? {
                return Err("header key is null");
            }
            fields.skip_bytes()?;
        }
        if fields.left == 0 {
            Ok(RecordSummary { index, timestamp_delta, has_key, length: length as usize })
        } else {
            Err("bytes are left after the last header")
        }
    }

    /// A zigzag varint of at most `LEN` bytes.
    fn number<const LEN: usize>(&mut self) -> Result<i64, &'static str> {
        let mut value = 0u64;
        for index in 0..LEN.min(self.left) {
            let byte = *buffer(self.source)?.first().ok_or(CUT)?;
            self.source.consume(1);
            value |= u64::from(byte & 0x7f) << (7 * index);
            if byte < 0x80 {
                self.left -= index + 1;
                return Ok((value >> 1) as i64 ^ -((value & 1) as i64));
            }
        }
        Err(CUT)
    }

    fn int(&mut self) -> Result<i32, &'static str> {
        i32::try_from(self.number::<5>()?).map_err(|_| "a number is too large")
    }

    /// Skips a length-prefixed byte string. Returns false if it is null.
    fn skip_bytes(&mut self) -> Result<bool, &'static str> {
        let length = self.int()?;
        if length == -1 {
            return Ok(false);
        }
        self.skip(usize::try_from(length).map_err(|_| "negative length")?)?;
        Ok(true)
    }

    fn skip(&mut self, length: usize) -> Result<(), &'static str> {
        self.left = self.left.checked_sub(length).ok_or(CUT)?;
        let mut rest = length;
        while rest > 0 {
            let step = rest.min(buffer(self.source)?.len());
            if step == 0 {
                return Err("the batch ends within it");
            }
            self.source.consume(step);
            rest -= step;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use chronik_types::Millis;
    use proptest::prelude::*;

    use super::super::{Batch, BatchBuilder, Compression, HEADER_LEN, Header, NewRecord, Records};
    use super::*;

    /// Walks the records, and omits their lengths, which `Records` does not report.
    fn seen(count: i32, source: &mut dyn BufRead) -> Result<Vec<RecordSummary>, BatchError> {
        let mut seen = Vec::new();
        walk(count, source, |record| seen.push(RecordSummary { length: 0, ..record })).map(|()| seen)
    }

    /// Decodes the same bytes with `Records` for comparison, adding the offset check that `Records` lacks.
    fn decoded(header: Header<'_>, body: &[u8]) -> Result<Vec<RecordSummary>, BatchError> {
        Records::new(header, body)
            .enumerate()
            .map(|(index, record)| {
                let record = record?;
                if record.offset.0 != index as i64 {
                    return Err(BatchError::Record { index, reason: "offset" });
                }
                let timestamp_delta = record.timestamp.0.wrapping_sub(header.base_timestamp().0);
                Ok(RecordSummary { index, timestamp_delta, has_key: record.key.is_some(), length: 0 })
            })
            .collect()
    }

    proptest! {
            #[test]
            fn sees_what_the_decoder_reads_however_the_bytes_come(
                records in prop::collection::vec((any::<i32>(), any::<Option<Vec<u8>>>(), any::<Option<Vec<u8>>>()), 1..20),
                damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..3),
                piece in 1usize..50,
            ) {
                let mut builder = BatchBuilder::new(Compression::None);
                for (time, key, value) in &records {
                    let headers: &[(&[u8], Option<&[u8]>)] = &[(b"h", None), (b"", Some(b"v"))];
                    builder.push(NewRecord {
                        timestamp: Millis((*time).into()), key: key.as_deref(), value: value.as_deref(), headers,
                    });
                }
                let mut bytes = builder.build().to_vec();
                for (at, byte) in damage {
                    let at = HEADER_LEN + at.index(bytes.len() - HEADER_LEN);
                    bytes[at] = byte;
                }
                let batch = Batch::parse(&bytes).unwrap();
    let header = batch.header();
    let mut body = batch.body();
                let expected = decoded(header, body);
                let pieces = seen(header.record_count(), &mut BufReader::with_capacity(piece, body));
                let whole = seen(header.record_count(), &mut body);
                prop_assert_eq!(&whole, &pieces);
                prop_assert_eq!(whole.ok(), expected.ok());
            }
        }
}
