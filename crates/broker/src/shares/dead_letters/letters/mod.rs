//! Makes the record batches of dead letters from a piece of the source. Pure.
//!
//! Only a record that the group can have received gets a letter: no transaction marker, no offset that compaction has
//! emptied, and with `read_committed` no aborted record. A letter's size depends on its own record alone.

#[cfg(test)]
mod tests;

use bytes::Bytes;
use chronik_log::AbortedTxn;
use chronik_log::batch::{
    BatchBuilder, BatchError, Compression, Entries, Entry, Header, NewRecord, Records, decompress,
};
use chronik_replica::share::{Cause, DeadRange};
use chronik_types::{Millis, Name, Offset, TopicPartition};

use super::obstacle::Obstacle;
use super::source::Piece;

/// The maximum size of a decompressed batch, which is what producers may write.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
/// The size up to which letters share a batch, if the topic allows it.
const BATCH_BYTES: usize = 1 << 20;
/// A round ends when its batches have reached this size.
const ROUND_BYTES: usize = 4 << 20;
/// An upper bound on the lengths and deltas in a letter's encoding.
const FRAMING_BYTES: usize = 64;

/// What all letters of a round have in common.
pub(super) struct Form {
    pub(super) group: Name,
    pub(super) source: TopicPartition,
    /// Whether a letter has the key and the value of its record.
    pub(super) copies: bool,
    /// Whether the topic is compacted, and so refuses a letter without a key.
    pub(super) needs_key: bool,
    pub(super) batch_bytes_max: usize,
    /// Whether each letter gets a batch of its own.
    pub(super) one_by_one: bool,
    pub(super) now: Millis,
}

/// The result of a round.
pub(super) struct Letters {
    pub(super) batches: Vec<LetterBatch>,
    /// Once all batches are committed, the offsets below this one are finished.
    pub(super) until: Offset,
    /// Why the offset `until` has no letter, if it is not merely left to the next round.
    pub(super) obstacle: Option<Obstacle>,
}

/// A batch of letters. Once it and those before it are committed, the offsets below `until` are finished.
pub(super) struct LetterBatch {
    pub(super) bytes: Bytes,
    pub(super) count: usize,
    pub(super) until: Offset,
}

/// The offset at which a round ends early, and the obstacle unless the round is just full.
struct Stop(Offset, Option<Obstacle>);

struct Maker<'a> {
    form: &'a Form,
    ranges: &'a [DeadRange],
    batches: Vec<LetterBatch>,
    /// The size of `batches`.
    bytes: usize,
    open: BatchBuilder,
    /// The offset after that of the latest letter.
    next: Offset,
}

/// Makes the letters of those offsets in `ranges` that `piece` covers. `piece` begins at the first of them.
pub(super) fn make(form: &Form, piece: &Piece, ranges: &[DeadRange]) -> Letters {
    let open = BatchBuilder::new(Compression::None);
    let mut maker = Maker { form, ranges, batches: Vec::new(), bytes: 0, open, next: ranges[0].first };
    let made = match piece {
        Piece::Batches { bytes, until, aborted } => maker.add_batches(bytes, aborted).map(|()| *until),
        Piece::Removed { until, is_compacted } => maker.add_removed(*until, *is_compacted).map(|()| *until),
    };
    maker.close_batch();
    let Stop(until, obstacle) = made.map_or_else(|stop| stop, |until| Stop(until, None));
    Letters { batches: maker.batches, until, obstacle }
}

impl Maker<'_> {
    /// Adds letters without a copy for offsets that retention or DeleteRecords has removed. In a compacted log, an
    /// offset whose lock merely ran out may never have had a record, so it gets none.
    fn add_removed(&mut self, until: Offset, is_compacted: bool) -> Result<(), Stop> {
        for range in self.ranges.iter().filter(|range| !is_compacted || range.cause == Cause::Rejected) {
            for offset in range.first.0..until.min(range.last.next()).0 {
                self.add(Offset(offset), range, [None, None])?;
            }
        }
        Ok(())
    }

    fn add_batches(&mut self, bytes: &[u8], aborted: &[AbortedTxn]) -> Result<(), Stop> {
        let mut from = self.next;
        for entry in Entries::new(bytes) {
            let entry = entry.map_err(|error| unreadable(from, &error))?;
            let is_wanted = self.range_from(from).is_some_and(|range| range.first < entry.next_offset());
            if is_wanted && is_visible(entry.describe().view(), aborted) {
                self.add_batch(entry, from)?;
            }
            from = from.max(entry.next_offset());
        }
        Ok(())
    }

    fn add_batch(&mut self, entry: Entry<'_>, from: Offset) -> Result<(), Stop> {
        let mut upgraded = Bytes::new();
        let batch = entry
            .to_batch(&mut upgraded, DECOMPRESSED_BYTES_MAX)
            .map_err(|error| unreadable(from, &error))?;
        let body = decompress(batch, DECOMPRESSED_BYTES_MAX).map_err(|error| unreadable(from, &error))?;
        for record in Records::new(batch.header(), &body) {
            let record = record.map_err(|error| unreadable(from.max(self.next), &error))?;
            let Some(&range) = self.range_from(record.offset) else { break };
            if range.first <= record.offset {
                let copy = if self.form.copies { [record.key, record.value] } else { [None, None] };
                self.add(record.offset, &range, copy)?;
            }
        }
        Ok(())
    }

    /// Returns the first range that does not end before `offset`.
    fn range_from(&self, offset: Offset) -> Option<&DeadRange> {
        self.ranges.get(self.ranges.partition_point(|range| range.last < offset))
    }

    fn add(
        &mut self,
        offset: Offset,
        range: &DeadRange,
        [key, value]: [Option<&[u8]>; 2],
    ) -> Result<(), Stop> {
        let form = self.form;
        if form.needs_key && key.is_none() {
            return Err(Stop(offset, Some(Obstacle::NeedsKey)));
        }
        let [partition, at, count] = [form.source.partition.0.into(), offset.0, range.delivery_count.into()]
            .map(|number| number.to_string());
        let message = match range.cause {
            Cause::Rejected => "Offset rejected by client.",
            Cause::Exhausted => "Offset delivery count exceeded the threshold.",
        };
        let headers = [
            ("__dlq.errors.topic", &*form.source.topic),
            ("__dlq.errors.partition", &partition),
            ("__dlq.errors.offset", &at),
            ("__dlq.errors.group", &form.group),
            ("__dlq.errors.delivery.count", &count),
            ("__dlq.errors.message", message),
        ];
        let bytes_max = FRAMING_BYTES
            + headers.iter().map(|(name, text)| name.len() + text.len()).sum::<usize>()
            + [key, value].iter().flatten().map(|field| field.len()).sum::<usize>();
        if form.one_by_one
            || self.open.size_uncompressed() + bytes_max > form.batch_bytes_max.min(BATCH_BYTES)
        {
            self.close_batch();
        }
        if self.bytes >= ROUND_BYTES {
            return Err(Stop(offset, None));
        }
        let headers = headers.map(|(name, text)| (name.as_bytes(), Some(text.as_bytes())));
        self.open.push(NewRecord { timestamp: form.now, key, value, headers: &headers });
        let bytes = self.open.size_uncompressed();
        if bytes > form.batch_bytes_max {
            assert_eq!(self.open.len(), 1, "a letter that may not fit begins a batch");
            self.open = BatchBuilder::new(Compression::None);
            return Err(Stop(offset, Some(Obstacle::TooLarge { bytes })));
        }
        self.next = offset.next();
        Ok(())
    }

    fn close_batch(&mut self) {
        if !self.open.is_empty() {
            let full = std::mem::replace(&mut self.open, BatchBuilder::new(Compression::None));
            self.bytes += full.size_uncompressed();
            self.batches.push(LetterBatch { count: full.len(), bytes: full.build(), until: self.next });
        }
    }
}

/// Whether the group receives the records of a batch.
fn is_visible(header: Header<'_>, aborted: &[AbortedTxn]) -> bool {
    let is_part_of = |transaction: &AbortedTxn| {
        transaction.producer_id == header.producer_id()
            && (transaction.first_offset..transaction.last_offset).contains(&header.base_offset())
    };
    !(header.is_control() || header.is_transactional() && aborted.iter().any(is_part_of))
}

fn unreadable(offset: Offset, error: &BatchError) -> Stop {
    Stop(offset, Some(Obstacle::Unreadable { offset, why: error.to_string() }))
}
