//! Decides what compaction keeps of one batch (`Cleaner.cleanInto`, `MemoryRecords.filterTo`).
//!
//! Offsets never change: a batch that loses records keeps its base offset, its last offset and thus its last sequence
//! number. An empty batch is kept if it is its producer's last batch or the last of the cleaned range. A tombstone gets
//! a delete horizon when it is first seen. A transaction marker gets one when its transaction's batches are gone. Both
//! are removed after the horizon has passed (KIP-534).
//!
//! Unlike in Kafka, an empty batch is also kept at the start of each leader epoch above 0. Recovery and followers
//! derive the epochs from the batches. If an epoch appeared to start later, a former leader would keep uncommitted
//! records at those offsets.

use std::ops::Range;

use bytes::Bytes;
use chronik_types::{Millis, Offset, ProducerId, SortedMap, SortedSet};

use super::by_value::{ValueRules, Verdict};
use super::offset_map::{KeyHash, OffsetMap};
use super::transactions::Transactions;
use crate::producers::LastRecord;
use chronik_records::batch::{
    Batch, BatchBuilder, BatchError, Codec, Compression, Entry, Header, Record, Records, decompress,
};

/// Cap for the decompression of one batch, in bytes.
pub(super) const DECOMPRESSED_MAX: usize = 256 << 20;
/// The number of records whose offset map slots are prefetched together.
const PREFETCHED_RECORDS: usize = 64;

/// The parameters of one compaction pass.
#[derive(Debug)]
pub(crate) struct Rules {
    /// The last record of every producer in the log's producer state.
    pub(crate) last_records: SortedMap<ProducerId, LastRecord>,
    /// The last data offset of each producer within the range covered by the offset map. That batch is kept because the
    /// producer's later batches may still be lost or truncated.
    pub(crate) last_mapped: SortedMap<ProducerId, Offset>,
    /// The start offsets of all leader epochs except epoch 0.
    pub(crate) epoch_starts: SortedSet<Offset>,
    /// The end offset of the range being cleaned.
    pub(crate) upper: Offset,
    /// The current time. A delete horizon at or before it has passed.
    pub(crate) now: Millis,
    /// The time to which `delete.retention.ms` is added for a new delete horizon.
    pub(crate) date: Millis,
    /// `delete.retention.ms`.
    pub(crate) delete_retention_ms: i64,
    /// Tombstones and markers at or after this offset are kept, regardless of their delete horizon.
    pub(crate) keep_deletes_from: Offset,
    pub(crate) by_value: Option<Box<dyn ValueRules>>,
}

/// The output of compaction for one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kept {
    Nothing,
    Unchanged,
    Rewritten(Bytes),
}

impl Rules {
    /// Decides what to keep of a batch whose checksum has been verified. Batches must be passed in log order. If the
    /// batch was converted from a message of format 0 or 1, `old_codec` is that message's codec, which the result gets.
    ///
    /// Errors: the batch's content is malformed.
    pub(super) fn filter_batch(
        &self,
        batch: Batch<'_>,
        old_codec: Option<Codec>,
        map: &OffsetMap,
        transactions: &mut Transactions,
    ) -> Result<Kept, BatchError> {
        let header = batch.header();
        let is_control = header.is_control();
        let is_over = if is_control { transactions.on_control(batch)? } else { transactions.on_data(header) };
        let drops_records = is_over && (!is_control || self.may_drop_deletes(header));
        let is_by_key = !is_control && self.by_value.is_none();
        if drops_records || (is_by_key && map.supersedes(header.base_offset(), header.last_offset())) {
            return Ok(self.without_records(header, map.latest()));
        }
        let body = decompress(batch, DECOMPRESSED_MAX)?;
        let mut tombstones = false;
        // Keep one flag for each record, and decode the batch twice. It may hold millions of records, and a list of
        // them would take several times their size.
        let mut is_kept = Vec::new();
        let mut records = HashedRecords::new(header, &body);
        while let Some(group) = records.next_group(map)? {
            for (record, hash) in group {
                let verdict = self.by_value.as_ref().map(|rules| rules.judge(record));
                let keeps = is_control
                    || verdict
                        .map_or_else(|| self.keeps(record, *hash, header, map), |it| it != Verdict::Drop);
                tombstones |= keeps && verdict.map_or(record.value.is_none(), |it| it == Verdict::Tombstone);
                is_kept.push(keeps);
            }
        }
        let kept = is_kept.iter().filter(|is_kept| **is_kept).count();
        if kept == 0 {
            return Ok(self.without_records(header, map.latest()));
        }
        let is_whole = kept == usize::try_from(header.record_count()).unwrap_or(0);
        let wants_horizon = (tombstones || (is_over && is_control)) && header.delete_horizon().is_none();
        let codec = header.codec()?;
        if is_whole && !wants_horizon && old_codec.is_none_or(|old| old == codec) {
            return Ok(Kept::Unchanged);
        }
        let mut builder = BatchBuilder::like(header, Compression::of(old_codec.unwrap_or(codec)));
        if wants_horizon {
            builder = builder.delete_horizon(Millis(self.date.0.saturating_add(self.delete_retention_ms)));
        }
        for (record, _) in Records::new(header, &body).zip(is_kept).filter(|(_, is_kept)| *is_kept) {
            builder.push_kept(&record?);
        }
        Ok(Kept::Rewritten(builder.build()))
    }

    /// Passes the records of a data batch to the [`ValueRules`], if there are any.
    ///
    /// Errors: the batch's content is malformed.
    pub(super) fn note_values(&mut self, batch: Batch<'_>) -> Result<(), BatchError> {
        let header = batch.header();
        let is_past_horizon = self.may_drop_deletes(header);
        let Some(rules) = self.by_value.as_mut() else { return Ok(()) };
        if header.is_control() {
            return Ok(());
        }
        let body = decompress(batch, DECOMPRESSED_MAX)?;
        for record in Records::new(header, &body) {
            rules.note(&record?, is_past_horizon);
        }
        Ok(())
    }

    /// Decides whether a batch with no retained records is dropped or kept as an empty batch.
    fn without_records(&self, header: Header<'_>, latest: Offset) -> Kept {
        let is_empty = header.record_count() == 0;
        if self.is_last_of_producer(header, latest) || header.next_offset() == self.upper {
            return if is_empty { Kept::Unchanged } else { Kept::Rewritten(BatchBuilder::emptied(header)) };
        }
        let next_start = self.epoch_starts.range(header.base_offset()..).next();
        if next_start.is_none_or(|start| *start > header.last_offset()) {
            Kept::Nothing
        } else if is_empty && !header.has_producer() {
            Kept::Unchanged
        } else {
            Kept::Rewritten(BatchBuilder::placeholder(header))
        }
    }

    /// Whether a record must be retained (`Cleaner.shouldRetainRecord`).
    fn keeps(&self, record: &Record<'_>, hash: Option<KeyHash>, header: Header<'_>, map: &OffsetMap) -> bool {
        if record.offset > map.latest() {
            return true;
        }
        // A record without a key means nothing in a compacted log.
        let Some(hash) = hash else { return false };
        if record.offset < map.get(hash) {
            return false;
        }
        record.value.is_some() || !self.may_drop_deletes(header)
    }

    /// Whether the batch's tombstones, or its marker, have been kept long enough.
    fn may_drop_deletes(&self, header: Header<'_>) -> bool {
        header.delete_horizon().is_some_and(|horizon| horizon <= self.now)
            && header.last_offset() < self.keep_deletes_from
    }

    /// Whether the batch is the last one, at or below `latest`, of a producer in the producer state. For a producer
    /// without data batches, that is a marker of its current epoch.
    fn is_last_of_producer(&self, header: Header<'_>, latest: Offset) -> bool {
        if !header.has_producer() {
            return false;
        }
        let id = header.producer_id();
        self.last_records.get(&id).is_some_and(|last| match last.data_offset {
            Some(offset) if offset <= latest => header.last_offset() == offset,
            // If the producer has no batch in the mapped range, this one was retained by an earlier pass: keep it.
            Some(_) => self.last_mapped.get(&id).is_none_or(|&last| header.last_offset() == last),
            None => header.is_control() && header.producer_epoch() == last.epoch,
        })
    }
}

/// Checks an entry's checksum, and that it lies within `offsets`, the part of its segment after the previous entry. The
/// second check is needed because the checksum does not cover the base offset. The first entry of a segment may begin
/// before `offsets`.
pub(super) fn verify(entry: Entry<'_>, offsets: Range<Offset>, is_first: bool) -> Result<(), BatchError> {
    entry.verify_crc()?;
    let end = entry.next_offset();
    if end <= offsets.start || end > offsets.end || (!is_first && entry.stored_offset() < offsets.start) {
        return Err(BatchError::Header("its offsets are out of place"));
    }
    Ok(())
}

/// Adds the keys of a data batch's records at or after `first_dirty` to the map. Returns false if the map is full.
///
/// Errors: the batch's content is malformed.
pub(super) fn map_batch(
    batch: Batch<'_>,
    first_dirty: Offset,
    map: &mut OffsetMap,
) -> Result<bool, BatchError> {
    let header = batch.header();
    let offsets = header.base_offset()..=header.last_offset();
    let body = decompress(batch, DECOMPRESSED_MAX)?;
    let mut records = HashedRecords::new(header, &body);
    while let Some(group) = records.next_group(map)? {
        for (record, hash) in group {
            if !offsets.contains(&record.offset) {
                return Err(BatchError::Header("a record lies outside the batch's offsets"));
            }
            if let Some(hash) = *hash
                && record.offset >= first_dirty
                && !map.put(hash, record.offset)
            {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// A record, and the hash of its key if it has one.
type Hashed<'a> = (Record<'a>, Option<KeyHash>);

/// Reads the records of a batch in groups, and prefetches the offset map's slots for each group.
struct HashedRecords<'a> {
    records: Records<'a>,
    group: Vec<Hashed<'a>>,
}

impl<'a> HashedRecords<'a> {
    fn new(header: Header<'_>, body: &'a [u8]) -> HashedRecords<'a> {
        HashedRecords { records: Records::new(header, body), group: Vec::with_capacity(PREFETCHED_RECORDS) }
    }

    fn next_group(&mut self, map: &OffsetMap) -> Result<Option<&[Hashed<'a>]>, BatchError> {
        self.group.clear();
        for record in self.records.by_ref().take(PREFETCHED_RECORDS) {
            let record = record?;
            self.group.push((record, record.key.map(|key| map.hash(key))));
        }
        map.prefetch(self.group.iter().filter_map(|&(_, hash)| hash));
        Ok((!self.group.is_empty()).then_some(&self.group))
    }
}
