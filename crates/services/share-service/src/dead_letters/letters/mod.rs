//! Builds the batches of dead letters (*letters*) for records of the *source*, the partition that the share group
//! reads. One call of [`make`] is a *round*. No I/O.
//!
//! Only a record that the group can have received gets a letter: no transaction marker, no offset that compaction has
//! emptied, and with `read_committed` no aborted record. A letter's size depends on its own record alone.
//!
//! A letter may have a *copy* of its record's key, value and headers, but the copy never prevents the letter from being
//! written. A letter that is too large is compressed. If it still does not fit, or its record cannot be decoded, the
//! copy is omitted, and a header gives the reason.

#[cfg(test)]
mod tests;

use bytes::Bytes;
use chronik_log::AbortedTxn;
use chronik_records::batch::{
    Batch, BatchBuilder, BatchError, Codec, Compression, Entries, Entry, Header, NewRecord, Record,
    RecordHeaders, Records, decompress, fingerprint,
};
use chronik_replica::share::{Cause, DeadRange};
use chronik_types::share::{
    COPY_OMITTED_HEADER, FINGERPRINT_HEADER, GENERATED_KEY_HEADER, LETTER_HEADER_PREFIX,
};
use chronik_types::{Millis, Name, Offset, ProducerEpoch, ProducerId, TopicPartition};

use super::obstacle::Obstacle;
use super::source::Piece;

/// The records of a batch that decompresses to more than this get letters without a copy.
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;
/// The size up to which letters share a batch, if the topic allows it.
const BATCH_BYTES: usize = 1 << 20;
/// A round ends when its batches have reached this size.
const ROUND_BYTES: usize = 4 << 20;
/// An upper bound on the lengths and deltas in a letter's encoding, apart from those of copied headers.
const FRAMING_BYTES: usize = 64;
/// An upper bound on the two lengths in a header's encoding.
const HEADER_FRAMING_BYTES: usize = 10;
/// A record with more headers gets a letter without a copy, since each header takes far more memory than its encoding.
const HEADERS_MAX: usize = 10_000;

/// The parameters that all letters of a round have in common.
pub(super) struct Form {
    pub(super) group: Name,
    pub(super) source: TopicPartition,
    /// Whether a letter has the key, the value and the headers of its record.
    pub(super) copies: bool,
    /// Whether the topic is compacted, so that a letter needs a key.
    pub(super) needs_key: bool,
    pub(super) batch_bytes_max: usize,
    /// Whether each letter gets a batch of its own.
    pub(super) one_by_one: bool,
    /// Whether the batches carry the producer epoch `DEAD_LETTERS`. A redrive uses this mark to tell dead letters from
    /// records that clients have written.
    pub(super) is_marked: bool,
    pub(super) now: Millis,
}

impl Form {
    fn new_batch(&self, codec: Codec) -> BatchBuilder {
        let epoch = if self.is_marked { ProducerEpoch::DEAD_LETTERS } else { ProducerEpoch::NONE };
        BatchBuilder::new(Compression::of(codec)).producer(ProducerId::NONE, epoch, -1)
    }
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
    /// If the batch is one letter with a copy: the same letter without the copy, to send if the topic refuses this one.
    pub(super) fallback: Option<Bytes>,
}

/// The parts of the original record that go into a letter.
#[derive(Clone, Copy, Default)]
struct Content<'a> {
    /// The original record, or `None` if it is gone or cannot be read.
    record: Option<&'a Record<'a>>,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    headers: RecordHeaders<'a>,
    /// Why there is no copy, although the group asks for one.
    omitted: Option<&'static str>,
}

impl Content<'_> {
    fn omitted(self, reason: &'static str) -> Self {
        Content { record: self.record, omitted: Some(reason), ..Content::default() }
    }

    fn is_copy(&self) -> bool {
        self.key.is_some() || self.value.is_some() || !self.headers.is_empty()
    }
}

/// The offset at which a round ends early, and the obstacle unless the round is just full.
struct Stop(Offset, Option<Obstacle>);

struct Maker<'a> {
    form: &'a Form,
    ranges: &'a [DeadRange],
    batches: Vec<LetterBatch>,
    /// The size of `batches` before compression.
    bytes: usize,
    open: BatchBuilder,
    /// The codec of the latest source batch that was compressed.
    codec: Codec,
    /// The fallback of the open batch's first letter.
    fallback: Option<Bytes>,
    /// The source offset after the last record that got a letter.
    next: Offset,
}

/// Returns the most memory that [`make`] needs for one batch of `piece`. The batch is in memory three times:
/// decompressed, as letters, and compressed again.
pub(super) fn working_bytes(piece: &Piece) -> usize {
    let Piece::Batches { bytes, .. } = piece else { return 0 };
    let entries = Entries::new(bytes).map_while(Result::ok);
    3 * entries.map(|entry| entry.decompressed_bound(DECOMPRESSED_BYTES_MAX)).max().unwrap_or(0)
}

/// Builds the letters for the offsets in `ranges` that `piece` covers. `piece` must begin at the first range's start.
pub(super) fn make(form: &Form, piece: &Piece, ranges: &[DeadRange]) -> Letters {
    let open = form.new_batch(Codec::None);
    let mut maker = Maker {
        form,
        ranges,
        batches: Vec::new(),
        bytes: 0,
        open,
        codec: Codec::None,
        fallback: None,
        next: ranges[0].first,
    };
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
    /// offset that was not explicitly rejected may have had no record to deliver, so it gets no letter.
    fn add_removed(&mut self, until: Offset, is_compacted: bool) -> Result<(), Stop> {
        for range in self.ranges.iter().filter(|range| !is_compacted || range.cause == Cause::Rejected) {
            for offset in range.first.0..until.min(range.last.next()).0 {
                self.add(Offset(offset), range, Content::default(), Codec::None)?;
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
        let unpacked = entry
            .to_batch(&mut upgraded, DECOMPRESSED_BYTES_MAX)
            .and_then(|batch| Ok((batch, decompress(batch, DECOMPRESSED_BYTES_MAX)?)));
        let Ok((batch, body)) = unpacked else { return self.add_unreadable(entry, from) };
        let codec = batch.header().codec().unwrap_or(Codec::None);
        for record in Records::new(batch.header(), &body) {
            let Ok(record) = record else { return self.add_unreadable(entry, from) };
            let Some(&range) = self.range_from(record.offset) else { break };
            if range.first <= record.offset {
                let bare = Content { record: Some(&record), ..Content::default() };
                let copy = Content { key: record.key, value: record.value, headers: record.headers, ..bare };
                let copy = if record.headers.len() > HEADERS_MAX { copy.omitted("too_large") } else { copy };
                self.add(record.offset, &range, if self.form.copies { copy } else { bare }, codec)?;
            }
        }
        Ok(())
    }

    /// Adds letters without a copy for the rest of a batch that cannot be decoded. Its checksum is valid, so reading it
    /// again would not help.
    fn add_unreadable(&mut self, entry: Entry<'_>, from: Offset) -> Result<(), Stop> {
        let first = from.max(self.next).max(entry.describe().view().base_offset());
        let content = Content { omitted: self.form.copies.then_some("unreadable"), ..Content::default() };
        for range in self.ranges {
            for offset in first.max(range.first).0..entry.next_offset().min(range.last.next()).0 {
                self.add(Offset(offset), range, content, Codec::None)?;
            }
        }
        Ok(())
    }

    /// Returns the first range that does not end before `offset`.
    fn range_from(&self, offset: Offset) -> Option<&DeadRange> {
        self.ranges.get(self.ranges.partition_point(|range| range.last < offset))
    }

    /// Adds the letter of a record whose batch was compressed with `codec`.
    fn add(
        &mut self,
        offset: Offset,
        range: &DeadRange,
        content: Content<'_>,
        codec: Codec,
    ) -> Result<(), Stop> {
        let form = self.form;
        let letter = Letter { form, offset, range };
        if codec != Codec::None {
            self.codec = codec;
        }
        let bytes_max = letter.with_record(content, |record| {
            let headers = record.headers.iter().flat_map(|(name, value)| [Some(*name), *value]);
            FRAMING_BYTES
                + HEADER_FRAMING_BYTES * content.headers.len()
                + headers.chain([record.key, record.value]).flatten().map(<[u8]>::len).sum::<usize>()
        });
        if form.one_by_one
            || self.open.size_uncompressed() + bytes_max > form.batch_bytes_max.min(BATCH_BYTES)
        {
            self.close_batch();
        }
        if self.bytes >= ROUND_BYTES {
            return Err(Stop(offset, None));
        }
        if self.open.is_empty() {
            self.fallback = content.is_copy().then(|| letter.alone(content.omitted("refused"), Codec::None));
        }
        letter.with_record(content, |record| self.open.push(record));
        let bytes = self.open.size_uncompressed();
        if bytes > form.batch_bytes_max {
            assert_eq!(self.open.len(), 1, "a letter that may not fit begins a batch");
            self.open = form.new_batch(Codec::None);
            let can_shrink = content.is_copy() && !chronik_types::planted!(RetryOversizedDeadLetter);
            if !can_shrink {
                return Err(Stop(offset, Some(Obstacle::TooLarge { bytes })));
            }
            // The group's members can read the codec of the source, and every client can read gzip.
            let compressed = letter.alone(content, if codec == Codec::None { Codec::Gzip } else { codec });
            if compressed.len() > form.batch_bytes_max {
                self.add(offset, range, content.omitted("too_large"), codec)?;
            } else {
                let fallback = self.fallback.take();
                self.batches.push(LetterBatch {
                    bytes: compressed,
                    count: 1,
                    until: offset.next(),
                    fallback,
                });
            }
            self.bytes += bytes;
        }
        self.next = offset.next();
        Ok(())
    }

    fn close_batch(&mut self) {
        if !self.open.is_empty() {
            let full = std::mem::replace(&mut self.open, self.form.new_batch(Codec::None));
            let fallback = self.fallback.take();
            let fallback = if full.len() == 1 { fallback } else { None };
            self.bytes += full.size_uncompressed();
            self.batches.push(LetterBatch {
                count: full.len(),
                bytes: shrink(full.build(), self.codec),
                until: self.next,
                fallback,
            });
        }
    }
}

/// Compresses a batch if that at least halves it. Without compression, a few highly compressed source records could
/// fill the disk with letters.
fn shrink(plain: Bytes, codec: Codec) -> Bytes {
    if codec == Codec::None {
        return plain;
    }
    let batch = Batch::parse(&plain).expect("it has just been built");
    let mut compressed = BatchBuilder::like(batch.header(), Compression::of(codec));
    Records::new(batch.header(), batch.body()).flatten().for_each(|record| compressed.push_kept(&record));
    Some(compressed.build()).filter(|compressed| compressed.len() < plain.len() / 2).unwrap_or(plain)
}

/// The letter of one offset.
struct Letter<'a> {
    form: &'a Form,
    offset: Offset,
    range: &'a DeadRange,
}

impl Letter<'_> {
    /// Calls `work` with the letter as a record.
    fn with_record<T>(&self, content: Content<'_>, work: impl FnOnce(NewRecord<'_>) -> T) -> T {
        let Letter { form, offset, range } = self;
        let [partition, at, count] = [form.source.partition.0.into(), offset.0, range.delivery_count.into()]
            .map(|number| number.to_string());
        // These texts must equal those that Kafka's brokers write (KIP-1191), since consumers may match on them.
        let message = match range.cause {
            Cause::Rejected => "Offset rejected by client.",
            Cause::Exhausted => "Offset delivery count exceeded the threshold.",
        };
        let mut headers = vec![
            ("__dlq.errors.topic", &*form.source.topic),
            ("__dlq.errors.partition", &partition),
            ("__dlq.errors.offset", &at),
            ("__dlq.errors.group", &form.group),
            ("__dlq.errors.delivery.count", &count),
            ("__dlq.errors.message", message),
        ];
        headers.extend(content.omitted.map(|reason| (COPY_OMITTED_HEADER, reason)));
        let generated = (form.needs_key && content.key.is_none()).then(|| format!("{}@{at}", form.source));
        headers.extend(generated.as_ref().map(|_| (GENERATED_KEY_HEADER, "true")));
        let print = (content.key.is_none() && content.value.is_none()).then(|| {
            content
                .record
                .map_or_else(|| "none".to_owned(), |one| fingerprint(one.timestamp, one.key, one.value))
        });
        headers.extend(print.as_deref().map(|print| (FINGERPRINT_HEADER, print)));
        let copied =
            content.headers.iter().filter(|header| !header.key.starts_with(LETTER_HEADER_PREFIX.as_bytes()));
        let own = headers.iter().map(|(name, text)| (name.as_bytes(), Some(text.as_bytes())));
        let headers: Vec<_> = own.chain(copied.map(|header| (header.key, header.value))).collect();
        let key = content.key.or(generated.as_deref().map(str::as_bytes));
        // With a generated key, replace a null value by an empty one, or compaction would treat it as a tombstone.
        let value = content.value.or(generated.as_ref().map(|_| &[][..]));
        work(NewRecord { timestamp: form.now, key, value, headers: &headers })
    }

    /// Returns a batch with only this letter.
    fn alone(&self, content: Content<'_>, codec: Codec) -> Bytes {
        let mut batch = self.form.new_batch(codec);
        self.with_record(content, |record| batch.push(record));
        batch.build()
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
