//! The checks that a follower runs on fetched batches before it appends them. The bytes are never modified.

use bytes::Bytes;
use chronik_types::{Millis, Offset};

use super::{BatchError, Entries, Entry, Header, OwnedHeader};

/// One or more complete batches, or old messages, with valid CRCs and increasing offsets.
#[derive(Clone, Debug)]
pub struct Verified {
    bytes: Bytes,
    first_offset: Offset,
    last_offset: Offset,
    max_timestamp: Millis,
    /// The descriptions of the old messages among the entries, which may have needed decompression.
    described: Vec<OwnedHeader>,
}

impl Verified {
    /// The batches, without the partial one that a fetch response may end with.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The entries one by one, each with its header or description.
    pub fn entries(&self) -> impl Iterator<Item = (Header<'_>, Entry<'_>)> {
        let mut described = self.described.iter();
        Entries::new(&self.bytes).map_while(move |entry| match entry.ok()? {
            entry @ Entry::Batch(batch) => Some((batch.header(), entry)),
            entry @ Entry::Message(_) => Some((described.next()?.view(), entry)),
        })
    }

    /// Base offset of the first batch.
    pub fn first_offset(&self) -> Offset {
        self.first_offset
    }

    /// Last offset of the last batch.
    pub fn last_offset(&self) -> Offset {
        self.last_offset
    }

    /// Returns the first offset at or after `from` where compaction has left a gap: the start of a missing batch, or of
    /// a batch with records removed.
    pub fn first_gap(&self, from: Offset) -> Option<Offset> {
        let mut next = from;
        for (header, _) in self.entries() {
            if header.base_offset() > next || header.record_count() <= header.last_offset_delta() {
                return Some(next);
            }
            next = header.next_offset();
        }
        None
    }

    /// The largest of the batches' max timestamps.
    pub fn max_timestamp(&self) -> Millis {
        self.max_timestamp
    }
}

/// Checks the records of a fetch response (`UnifiedLog.analyzeAndValidateRecords` for replication). Returns `Ok(None)`
/// if they contain no complete batch. Compressed old messages are decompressed, to learn their first offsets.
///
/// # Errors
/// `Magic`, `Length`, `Record`, `Crc`, and `Header` if offsets do not increase.
pub fn verify(bytes: Bytes) -> Result<Option<Verified>, BatchError> {
    const NOT_RISING: BatchError = BatchError::Header("offsets do not rise");
    let mut offsets: Option<(Offset, Offset)> = None;
    let mut max_timestamp = Millis::NONE;
    let mut whole = 0;
    let mut described = Vec::new();
    for entry in Entries::new(&bytes) {
        let entry = match entry {
            Err(BatchError::Truncated { .. }) => break,
            entry => entry?,
        };
        entry.verify_crc()?;
        whole += entry.as_bytes().len();
        let header = match entry {
            Entry::Batch(batch) => batch.header(),
            Entry::Message(message) => {
                described.push(message.describe());
                described[described.len() - 1].view()
            }
        };
        let first = header.base_offset();
        let last = header.last_offset();
        if last < first || offsets.is_some_and(|(_, last_before)| first <= last_before) {
            return Err(NOT_RISING);
        }
        offsets = Some((offsets.map_or(first, |(first, _)| first), last));
        max_timestamp = max_timestamp.max(header.max_timestamp());
    }
    Ok(offsets.map(|(first_offset, last_offset)| Verified {
        bytes: bytes.slice(..whole),
        first_offset,
        last_offset,
        max_timestamp,
        described,
    }))
}

#[cfg(test)]
mod tests {
    use super::super::{BatchBuilder, Compression, NewRecord};
    use super::*;

    fn batch(base_offset: i64, records: i64) -> Bytes {
        let mut builder = BatchBuilder::new(Compression::None).base_offset(Offset(base_offset));
        for n in 0..records {
            builder.push(NewRecord { timestamp: Millis(base_offset + n), ..NewRecord::default() });
        }
        builder.build()
    }

    #[test]
    fn gaps_are_fine_and_a_partial_batch_is_cut_off() {
        let whole = [&batch(3, 2)[..], &batch(9, 1)].concat();
        let bytes = [&whole[..], &batch(10, 1)[..64]].concat();
        let verified = verify(bytes.into()).unwrap().unwrap();
        assert_eq!((verified.first_offset(), verified.last_offset()), (Offset(3), Offset(9)));
        assert_eq!((verified.bytes().len(), verified.entries().count()), (whole.len(), 2));
        assert_eq!(verified.max_timestamp(), Millis(9));
        assert_eq!([2, 3].map(|from| verified.first_gap(Offset(from))), [Some(Offset(2)), Some(Offset(5))]);
        assert_eq!(verify(batch(3, 2)).unwrap().unwrap().first_gap(Offset(3)), None);
        assert!(verify(Bytes::new()).unwrap().is_none());
        assert!(verify(batch(1, 1).slice(..30)).unwrap().is_none());
    }

    #[test]
    fn offsets_must_rise_and_checksums_fit() {
        let twice = [&batch(3, 2)[..], &batch(4, 1)].concat();
        assert!(matches!(verify(twice.into()), Err(BatchError::Header(_))));
        let mut damaged = batch(3, 2).to_vec();
        damaged[62] ^= 1;
        assert!(matches!(verify(damaged.into()), Err(BatchError::Crc { .. })));
    }
}
