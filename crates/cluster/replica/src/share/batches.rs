//! The batches that were read for a share partition and still have records to deliver.
//!
//! Many members take records from the same few batches, so each is read once. A batch that is delivered in parts is
//! decompressed and indexed once, and each part is sent as a batch of its own. A part keeps the original header but has
//! fewer records. Compacted batches look the same, so every client can read it.

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;
use chronik_log::AbortedTxn;
use chronik_records::batch::{
    Batch, BatchBuilder, Codec, Compression, Entries, Entry, HEADER_LEN, Header, Records, decompress,
};
use chronik_types::{Millis, Offset, SortedMap};

/// A batch that is larger than this when decompressed is always sent whole.
const UNPACKED_BYTES_MAX: usize = 16 << 20;
/// An uncompressed batch up to this size is indexed in about a millisecond.
const QUICK_BYTES_MAX: usize = 1 << 20;

/// A batch of the log.
#[derive(Clone, Debug)]
pub struct LogBatch {
    /// The log has no record from this offset to `offsets.start`.
    pub(super) gap_from: Offset,
    pub(super) offsets: Range<Offset>,
    /// The number of deliverable records. It is zero for a transaction marker or an aborted batch.
    pub(super) records: u32,
    pub(super) timestamp: Millis,
    pub(super) bytes: Bytes,
    pub(super) content: Content,
}

#[derive(Clone, Debug)]
pub(super) enum Content {
    Packed,
    Indexed(Index),
    /// The broker cannot decode the records. The member gets the whole batch, in case its client can.
    Opaque,
}

/// The content of the log at one offset.
pub(super) enum Slot<'a> {
    /// There is no deliverable record before `end`.
    Gap {
        end: Offset,
    },
    Record {
        key: Option<&'a [u8]>,
    },
    Packed,
    Opaque,
}

/// The uncompressed records of a batch, with the offset delta and the position of each.
#[derive(Clone, Debug)]
pub(super) struct Index {
    body: Bytes,
    records: Vec<(u32, u32)>,
}

/// A batch that has to be indexed before a part of it can be delivered.
#[derive(Debug)]
pub struct Packed {
    end: Offset,
    bytes: Bytes,
}

/// The result of [`Packed::unpack`].
pub struct Unpacked {
    end: Offset,
    content: Content,
}

impl LogBatch {
    /// Splits the result of a read at `from` into batches. Messages of the old formats are converted, into buffers that
    /// `hold` wraps. Batches of `aborted` transactions count as having no records.
    pub fn split(
        read: &Bytes,
        from: Offset,
        aborted: &[AbortedTxn],
        hold: impl Fn(Vec<u8>) -> Bytes,
    ) -> Vec<LogBatch> {
        let mut batches = Vec::new();
        let mut gap_from = from;
        let mut converted_bytes = 0;
        for entry in Entries::new(read).map_while(Result::ok) {
            let converted = match entry {
                Entry::Batch(_) => None,
                Entry::Message(message) => message.upgrade(Offset(i64::MIN), UNPACKED_BYTES_MAX).ok(),
            };
            let batch = converted.as_ref().and_then(|bytes| Batch::parse(bytes).ok());
            let header = batch.map_or(entry, Entry::Batch).describe();
            let header = header.view();
            let is_opaque = matches!(entry, Entry::Message(_)) && converted.is_none();
            let records = match u32::try_from(header.record_count()) {
                _ if header.is_control() || is_aborted(header, aborted) => 0,
                Ok(records) if !is_opaque => records,
                _ => 1,
            };
            // The first offset of a message that cannot be read is unknown, so nothing before it counts as a gap.
            let first = if is_opaque { gap_from.min(header.base_offset()) } else { header.base_offset() };
            converted_bytes += converted.as_ref().map_or(0, Bytes::len);
            batches.push(LogBatch {
                gap_from: gap_from.min(first),
                offsets: first..header.next_offset(),
                records,
                timestamp: header.max_timestamp(),
                bytes: converted.map_or_else(|| read.slice_ref(entry.as_bytes()), |bytes| hold(bytes.into())),
                content: if is_opaque { Content::Opaque } else { Content::Packed },
            });
            gap_from = header.next_offset();
            if converted_bytes > UNPACKED_BYTES_MAX {
                break;
            }
        }
        batches
    }

    /// Whether [`LogBatch::unpack_all`] is quick enough for a thread that serves connections.
    pub fn are_quick(batches: &[LogBatch]) -> bool {
        batches.iter().all(|batch| batch.packed().is_quick())
            && batches.iter().map(|batch| batch.bytes.len()).sum::<usize>() <= QUICK_BYTES_MAX
    }

    /// Returns the most memory that [`LogBatch::split`] takes for a read. Old messages precede all batches in a log.
    pub fn split_bytes(read: &[u8]) -> usize {
        let old =
            Entries::new(read).map_while(Result::ok).take_while(|entry| matches!(entry, Entry::Message(_)));
        3 * old
            .map(|entry| entry.decompressed_bound(UNPACKED_BYTES_MAX))
            .sum::<usize>()
            .min(UNPACKED_BYTES_MAX)
    }

    /// Returns the most memory that [`LogBatch::unpack_all`] takes.
    pub fn unpacked_bytes(batches: &[LogBatch]) -> usize {
        QUICK_BYTES_MAX + batches.iter().map(|batch| batch.packed().unpacked_bytes()).max().unwrap_or(0)
    }

    /// Indexes the first batches of a read, for a group that needs the key of every record.
    pub fn unpack_all(batches: &mut [LogBatch], hold: impl Fn(Vec<u8>) -> Bytes) {
        let mut bytes = 0;
        for batch in batches.iter_mut().filter(|batch| batch.records > 0) {
            if matches!(batch.content, Content::Packed) {
                batch.content = batch.packed().unpack(&hold).content;
            }
            let Content::Indexed(index) = &batch.content else { return };
            bytes += index.body.len();
            if bytes > QUICK_BYTES_MAX {
                return;
            }
        }
    }

    pub(super) fn packed(&self) -> Packed {
        Packed { end: self.offsets.end, bytes: self.bytes.clone() }
    }

    /// Returns what the batch, or the gap before it, has at `offset`.
    pub(super) fn slot(&self, offset: Offset) -> Slot<'_> {
        let base = self.offsets.start;
        match &self.content {
            _ if self.records == 0 => Slot::Gap { end: self.offsets.end },
            _ if offset < base => Slot::Gap { end: base },
            Content::Packed => Slot::Packed,
            Content::Opaque => Slot::Opaque,
            Content::Indexed(index) => {
                let header = Header::parse(&self.bytes).expect("an indexed batch has a header");
                let number = index.span(base, &(offset..offset)).start;
                let rest = &index.body[index.position(number)..];
                match Records::new(header, rest).next().and_then(Result::ok) {
                    Some(record) if record.offset == offset => Slot::Record { key: record.key },
                    next => Slot::Gap { end: next.map_or(self.offsets.end, |record| record.offset) },
                }
            }
        }
    }

    /// Returns a batch with at least the records in `ranges`, which ascend.
    pub(super) fn part(&self, ranges: impl Iterator<Item = Range<Offset>>) -> Bytes {
        let (Content::Indexed(index), Ok(header)) = (&self.content, Header::parse(&self.bytes)) else {
            return self.bytes.clone();
        };
        let spans: Vec<Range<usize>> = ranges.map(|range| index.span(self.offsets.start, &range)).collect();
        if HEADER_LEN + spans.iter().map(|span| index.bytes(span)).sum::<usize>() >= self.bytes.len() {
            return self.bytes.clone();
        }
        let mut part = BatchBuilder::like(header, Compression::None);
        for span in spans {
            for record in Records::new(header, &index.body[index.position(span.start)..]).take(span.len()) {
                part.push_kept(&record.expect("an indexed record can be read"));
            }
        }
        part.build()
    }
}

fn is_aborted(header: Header<'_>, aborted: &[AbortedTxn]) -> bool {
    let has_it = |txn: &AbortedTxn| {
        txn.producer_id == header.producer_id()
            && (txn.first_offset..txn.last_offset).contains(&header.base_offset())
    };
    header.is_transactional() && aborted.iter().any(has_it)
}

impl Index {
    /// Returns the numbers of the records in `range`, in a batch that begins at `base`.
    pub(super) fn span(&self, base: Offset, range: &Range<Offset>) -> Range<usize> {
        let before =
            |at: Offset| self.records.partition_point(|(delta, _)| i64::from(*delta) < at.0 - base.0);
        before(range.start)..before(range.end)
    }

    pub(super) fn offset(&self, base: Offset, record: usize) -> Offset {
        base.plus(self.records[record].0.into())
    }

    pub(super) fn bytes(&self, span: &Range<usize>) -> usize {
        self.position(span.end) - self.position(span.start)
    }

    fn position(&self, record: usize) -> usize {
        self.records.get(record).map_or(self.body.len(), |(_, position)| *position as usize)
    }
}

impl Packed {
    /// Whether [`Packed::unpack`] is quick enough for a thread that serves connections.
    pub fn is_quick(&self) -> bool {
        let is_plain = Header::parse(&self.bytes).is_ok_and(|header| header.codec() == Ok(Codec::None));
        is_plain && self.bytes.len() <= QUICK_BYTES_MAX
    }

    /// Returns the most memory that [`Packed::unpack`] takes. This is twice the decompressed size, since the index of
    /// tiny records is as large as the records.
    pub fn unpacked_bytes(&self) -> usize {
        Entry::parse(&self.bytes).map_or(0, |entry| 2 * entry.decompressed_bound(UNPACKED_BYTES_MAX))
    }

    /// Indexes the batch. If it is compressed, `hold` wraps the buffer that it is decompressed into.
    pub fn unpack(self, hold: impl FnOnce(Vec<u8>) -> Bytes) -> Unpacked {
        Unpacked { end: self.end, content: self.index(hold).map_or(Content::Opaque, Content::Indexed) }
    }

    fn index(&self, hold: impl FnOnce(Vec<u8>) -> Bytes) -> Option<Index> {
        let batch = Batch::parse(&self.bytes).ok()?;
        let header = batch.header();
        let body = match decompress(batch, UNPACKED_BYTES_MAX).ok()? {
            Cow::Borrowed(body) => self.bytes.slice_ref(body),
            Cow::Owned(body) => hold(body),
        };
        let mut records = Vec::new();
        let mut reader = Records::new(header, &body);
        let mut next = header.base_offset();
        loop {
            let position = (body.len() - reader.bytes_left()) as u32;
            let Some(record) = reader.next() else { break };
            let offset =
                record.ok().map(|record| record.offset).filter(|at| (next..self.end).contains(at))?;
            records.push(((offset.0 - header.base_offset().0) as u32, position));
            next = offset.plus(1);
        }
        Some(Index { body, records })
    }
}

/// Batches by their end offset.
#[derive(Default)]
pub(super) struct Batches {
    by_end: SortedMap<Offset, LogBatch>,
    /// The mean size of a record and of a batch in the last read. `None` if that read had no records.
    sizes: Option<(usize, usize)>,
}

impl Batches {
    /// Returns the batch that has `offset`, or that follows the gap which has it.
    pub(super) fn covering(&self, offset: Offset) -> Option<&LogBatch> {
        let (_, batch) = self.by_end.range(offset.plus(1)..).next()?;
        (batch.gap_from <= offset).then_some(batch)
    }

    pub(super) fn get(&self, end: Offset) -> Option<&LogBatch> {
        self.by_end.get(&end)
    }

    /// Estimates the size of the batches that have the next `records` records.
    pub(super) fn bytes_for(&self, records: u64) -> Option<usize> {
        self.sizes.map(|(record, batch)| record.saturating_mul(records as usize).saturating_add(batch))
    }

    pub(super) fn measure(&mut self, read: &[LogBatch]) {
        let bytes: usize = read.iter().map(|batch| batch.bytes.len()).sum();
        let records: usize = read.iter().map(|batch| batch.records as usize).sum();
        self.sizes = (records > 0).then(|| (bytes.div_ceil(records), bytes / read.len()));
    }

    pub(super) fn insert(&mut self, batch: LogBatch) {
        // Compaction may have removed batches that were read earlier.
        while let Some((&end, _)) = self.by_end.range(batch.gap_from.plus(1)..).next()
            && end < batch.offsets.end
        {
            self.by_end.remove(&end);
        }
        let gap_from = batch.gap_from;
        let known = self.by_end.entry(batch.offsets.end).or_insert(batch);
        known.gap_from = known.gap_from.min(gap_from);
    }

    pub(super) fn set_content(&mut self, unpacked: Unpacked) {
        if let Some(batch) = self.by_end.get_mut(&unpacked.end) {
            batch.content = unpacked.content;
        }
    }

    pub(super) fn remove(&mut self, end: Offset) {
        self.by_end.remove(&end);
    }

    pub(super) fn remove_below(&mut self, offset: Offset) {
        while let Some(first) = self.by_end.first_entry().filter(|first| *first.key() <= offset) {
            first.remove();
        }
    }

    pub(super) fn clear(&mut self) {
        self.by_end.clear();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_end.is_empty()
    }
}
