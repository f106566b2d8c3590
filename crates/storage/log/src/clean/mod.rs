//! Compaction of one log: Kafka's `Cleaner`, as a job that runs in steps without holding the log's lock.
//!
//! First the keys in the dirty range are mapped to their latest offsets. Then all segments up to the last mapped offset
//! are copied, in groups that fit into one segment, omitting records superseded by a later one with the same key. A
//! finished group is synced to disk as `.cleaned` files, and [`crate::Log::swap_in`] replaces the original segments
//! with it. The log may change meanwhile: a group whose original segments have changed is not swapped in. The job can
//! stop at any point without losing data.

mod by_value;
mod feed;
mod filter;
mod offset_map;
mod output;
mod remote;
mod staging;
#[cfg(test)]
mod tests;
mod transactions;
mod upgrade;

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use chronik_types::{Millis, Offset};

use crate::disk::Mode;
use crate::error::{Context, LogError};
use crate::files::Files;
use crate::index::AbortedTxn;
use crate::options::LogOptions;
use crate::segment::{AbortedSearch, BatchScan, Kind, ScanError, SegmentFiles};
use chronik_records::batch::{BatchError, Entry};

pub use by_value::{ValueRules, Verdict};
pub use feed::{Feed, Input};
pub use offset_map::OffsetMap;
pub use output::Cleaned;
pub use remote::RemoteCleaning;
pub use staging::{Recalled, Staged, Staging, StagingArea, staging_room};

pub(crate) use filter::Rules;
pub(crate) use output::CLEANED;
pub(crate) use upgrade::Upgrade;

use filter::{DECOMPRESSED_MAX, map_batch, verify};
use output::Output;
use transactions::Transactions;

/// The number of bytes that a scan reads at a time. It is small so that a chunk fits into the processor's cache, and so
/// that little is read beyond the end of a step.
const CHUNK_BYTES: usize = 128 << 10;

/// An input segment of the compaction.
#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) files: Arc<SegmentFiles>,
    pub(crate) size: u32,
    /// The base offset of the segment after it.
    pub(crate) next: Offset,
    pub(crate) begun: Millis,
}

/// A compaction job in progress, created by [`crate::Log::begin_cleaning`].
#[derive(Debug)]
pub struct Cleaning {
    pub(crate) files: Arc<Files>,
    pub(crate) dir: Arc<Path>,
    pub(crate) options: Arc<LogOptions>,
    /// The log's generation when the job was created.
    pub(crate) generation: u64,
    /// The input segments, from the log's first to the last cleanable one. A segment is dropped from this list once it
    /// is copied. Otherwise its replaced files would stay open until the whole job ends.
    pub(crate) sources: Vec<Source>,
    pub(crate) first_dirty: Offset,
    pub(crate) aborted: Vec<AbortedTxn>,
    pub(crate) rules: Rules,
    pub(crate) upgrade: Upgrade,
    pub(crate) map: OffsetMap,
    pub(crate) phase: Phase,
    pub(crate) io_bytes: u64,
}

/// The phase and progress of a compaction job.
#[derive(Debug)]
pub(crate) enum Phase {
    /// The aborted transactions have yet to be read. Mapping begins with source `at`, whose base offset is `base`.
    Starting { at: usize, base: Offset, aborted: AbortedSearch },
    /// The offset map is being built.
    Mapping { at: usize, cursor: Cursor, transactions: Transactions },
    /// Groups of segments are being copied. `groups` has the number of sources in each. The first group is in progress
    /// if `output` is set.
    Copying {
        groups: VecDeque<usize>,
        at: usize,
        cursor: Cursor,
        transactions: Transactions,
        output: Option<Box<Output>>,
    },
}

/// How far a source has been scanned.
#[derive(Debug, Default)]
pub(crate) struct Cursor {
    position: u32,
    /// The offset after the last batch, if there was one.
    next: Option<Offset>,
}

/// The result of one [`Cleaning::step`].
#[derive(Debug)]
pub enum Step {
    /// There is more to do.
    More,
    /// A group is ready for [`crate::Log::swap_in`]; then there is more to do.
    Cleaned(Cleaned),
    /// The job is finished: everything below this offset is clean ([`crate::Log::finish_cleaning`]).
    Done(Offset),
}

/// Why a segment scan returned.
enum Pause {
    /// The step's I/O budget is used up.
    Budget,
    /// The scan reached the end of the segment, or the callback stopped it.
    End,
}

impl Cleaning {
    /// Makes new delete horizons count from `date` instead of the job's `now`. The two can differ because `now` decides
    /// which horizons have passed, so the caller may have set it earlier than the real time.
    pub fn date_horizons(&mut self, date: chronik_types::Millis) {
        self.rules.date = date;
    }

    /// Returns the log's generation at the time the job was created.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Whether retention or a truncation has removed an input segment. The job cannot succeed then, and keeps the
    /// segment's space in use until it is abandoned.
    pub fn has_lost_input(&self) -> bool {
        self.sources.first().into_iter().chain(self.sources.last()).any(|source| source.files.is_retired())
    }

    /// Keeps the tombstones and transaction markers from `offset` on, for a follower that has not fetched them yet. To
    /// be called before the first step.
    pub fn keep_deletes_from(&mut self, offset: Offset) {
        self.rules.keep_deletes_from = offset;
    }

    /// Lets `rules` decide which records to keep, instead of compacting by key. To be called before the first step.
    pub fn judge_by(&mut self, rules: Box<dyn ValueRules>) {
        self.rules.by_value = Some(rules);
    }

    /// Runs the job for about `bytes` of I/O. Blocks, and needs no lock.
    ///
    /// # Errors
    /// `Corrupt` if a batch is invalid, in which case the log cannot be cleaned; `Io`; `DiskFull`. After an error,
    /// call [`Cleaning::abandon`].
    pub fn step(&mut self, bytes: u64) -> Result<Step, LogError> {
        let until = self.io_bytes + bytes;
        if let Phase::Starting { at, base, aborted } = &self.phase {
            self.aborted = aborted.run().context("read the transaction indexes of", &self.dir)?;
            let transactions = Transactions::ending_from(&self.aborted, *base);
            self.phase = Phase::Mapping { at: *at, cursor: Cursor::default(), transactions };
        }
        if matches!(self.phase, Phase::Mapping { .. }) {
            self.map_keys(until)?;
            return Ok(Step::More);
        }
        self.copy(until)
    }

    /// Returns the number of keys in the offset map.
    pub fn keys(&self) -> usize {
        self.map.len()
    }

    /// Returns the bytes read and written since the last call, for throttling.
    pub fn take_io_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.io_bytes)
    }

    /// Aborts the job and deletes its unfinished output. Opening the log deletes such files too.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn abandon(self) -> Result<(), LogError> {
        match self.phase {
            Phase::Copying { output: Some(output), .. } => output.discard(&self.files, &self.dir),
            _ => Ok(()),
        }
    }

    fn map_keys(&mut self, until: u64) -> Result<(), LogError> {
        let Phase::Mapping { at, cursor, transactions } = &mut self.phase else { return Ok(()) };
        let map = &mut self.map;
        let rules = &mut self.rules;
        let first_dirty = self.first_dirty;
        let mut is_full = false;
        while let Some(source) = self.sources.get(*at) {
            let scan = Scan { files: &self.files, source, cursor, io_bytes: &mut self.io_bytes, until };
            let pause = scan.run(|entry| {
                is_full = !map_entry(entry, first_dirty, rules, map, transactions)?;
                Ok(!is_full)
            })?;
            if matches!(pause, Pause::Budget) {
                return Ok(());
            }
            if is_full {
                break;
            }
            // Count any offset gap that an earlier compaction left before the next segment as mapped: nothing can be
            // appended there.
            map.reached(source.next.plus(-1));
            (*at, *cursor) = (*at + 1, Cursor::default());
        }
        map.finish(first_dirty);
        self.phase = Phase::Copying {
            groups: self.groups()?,
            at: 0,
            cursor: Cursor::default(),
            transactions: Transactions::new(std::mem::take(&mut self.aborted)),
            output: None,
        };
        Ok(())
    }

    /// Groups adjacent segments whose data and indexes fit into one segment (`Cleaner.groupSegmentsBySize`).
    fn groups(&self) -> Result<VecDeque<usize>, LogError> {
        let end = self.map.latest().next();
        let count = self.sources.partition_point(|source| source.files.base() < end);
        let index_max = u64::from(self.options.segment_index_bytes);
        let mut groups: VecDeque<usize> = VecDeque::new();
        let mut sum = [0; 3];
        for (at, source) in self.sources[..count].iter().enumerate() {
            let indexes = [Kind::OffsetIndex, Kind::TimeIndex].map(|kind| self.index_len(source, kind));
            let [offsets, times] = indexes;
            let sizes = [u64::from(source.size), offsets?, times?];
            if let Some(group) = groups.back_mut() {
                let base = self.sources[at - *group].files.base();
                let fits = sum[0] + sizes[0] <= u64::from(self.options.segment_bytes)
                    && sum[1] + sizes[1] <= index_max
                    && sum[2] + sizes[2] <= index_max
                    && source.next.0 - 1 - base.0 <= i64::from(i32::MAX);
                if fits {
                    *group += 1;
                    sum.iter_mut().zip(sizes).for_each(|(sum, size)| *sum += size);
                    continue;
                }
            }
            groups.push_back(1);
            sum = sizes;
        }
        Ok(groups)
    }

    fn index_len(&self, source: &Source, kind: Kind) -> Result<u64, LogError> {
        let path = source.files.path(kind);
        let len = match self.files.disk().open(&path, Mode::Read) {
            Ok(file) => file.len(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(error),
        };
        len.context("get the size of", &path)
    }

    fn copy(&mut self, until: u64) -> Result<Step, LogError> {
        let Phase::Copying { groups, at, cursor, transactions, output } = &mut self.phase else {
            return Ok(Step::More);
        };
        let Some(&count) = groups.front() else { return Ok(Step::Done(self.map.latest().next())) };
        let out = match output {
            Some(output) => output,
            None => {
                (*at, *cursor) = (0, Cursor::default());
                self.upgrade.begin(self.sources[..count].iter().map(|source| u64::from(source.size)).sum());
                let first = &self.sources[0];
                let base = first.files.base();
                let made = Output::create(&self.files, &self.dir, base, first.begun, CLEANED, &self.options)?;
                output.insert(Box::new(made))
            }
        };
        while *at < count {
            let source = &self.sources[*at];
            let scan = Scan { files: &self.files, source, cursor, io_bytes: &mut self.io_bytes, until };
            let map = &self.map;
            let rules = &self.rules;
            let upgrade = &mut self.upgrade;
            let pause = scan.run(|entry| {
                upgrade.copy(entry, source.files.base(), rules, map, transactions, out)?;
                out.aborted(transactions.take_kept());
                Ok(true)
            })?;
            self.io_bytes += out.flush()?;
            out.check_size()?;
            if matches!(pause, Pause::Budget) {
                return Ok(Step::More);
            }
            (*at, *cursor) = (*at + 1, Cursor::default());
        }
        groups.pop_front();
        let Some(finished) = output.take() else { return Ok(Step::More) };
        let originals: Vec<_> = self.sources.drain(..count).collect();
        if originals.len() == 1 && !finished.has_changed {
            finished.discard(&self.files, &self.dir)?;
            return Ok(Step::More);
        }
        let cleaned = finished.finish(&self.files, &self.dir, &originals, self.generation)?;
        Ok(Step::Cleaned(cleaned))
    }
}

/// Adds the keys of an entry's records at or after `first_dirty` to the map. Returns false if the map is full.
///
/// Errors: the entry's content is malformed.
fn map_entry(
    entry: Entry<'_>,
    first_dirty: Offset,
    rules: &mut Rules,
    map: &mut OffsetMap,
    transactions: &mut Transactions,
) -> Result<bool, BatchError> {
    let mut upgraded = Bytes::new();
    let batch = entry.to_batch(&mut upgraded, DECOMPRESSED_MAX)?;
    let header = batch.header();
    let is_aborted = if header.is_control() {
        transactions.on_control(batch).map(|_| true)?
    } else {
        transactions.on_data(header)
    };
    if header.last_offset() < first_dirty {
        return Ok(true);
    }
    if rules.by_value.is_some() {
        rules.note_values(batch)?;
    } else if !is_aborted && !map_batch(batch, first_dirty, map)? {
        return Ok(false);
    }
    map.reached(header.last_offset());
    if header.has_producer() && !header.is_control() {
        rules.last_mapped.insert(header.producer_id(), header.last_offset());
    }
    Ok(true)
}

/// A resumable scan of one input segment.
struct Scan<'a> {
    files: &'a Files,
    source: &'a Source,
    cursor: &'a mut Cursor,
    io_bytes: &'a mut u64,
    until: u64,
}

impl Scan<'_> {
    /// Verifies each batch and passes it to `take`, until `take` returns false, the segment ends or the
    /// budget is used up.
    fn run(self, mut take: impl FnMut(Entry<'_>) -> Result<bool, BatchError>) -> Result<Pause, LogError> {
        let path = self.source.files.path(Kind::Log);
        let bad = |position: u32, error: &BatchError| {
            LogError::corrupt(&path, format!("at position {position}: {error}"))
        };
        let log = self.source.files.log(self.files).context("open", &path)?;
        let mut scan =
            BatchScan::new(&*log, self.cursor.position, self.source.size).in_chunks_of(CHUNK_BYTES);
        loop {
            let (position, batch) = match scan.next() {
                Ok(Some(next)) => next,
                Ok(None) => return Ok(Pause::End),
                Err(ScanError::Bad { position, error }) => return Err(bad(position, &error)),
                Err(ScanError::Io(error)) => return Err(LogError::io("read", &path, error)),
            };
            let size = batch.as_bytes().len();
            let offsets = self.cursor.next.unwrap_or(self.source.files.base())..self.source.next;
            let taken = verify(batch, offsets, position == 0)
                .and_then(|()| take(batch))
                .map_err(|error| bad(position, &error))?;
            *self.cursor = Cursor { position: position + size as u32, next: Some(batch.next_offset()) };
            *self.io_bytes += size as u64;
            if !taken {
                return Ok(Pause::End);
            }
            if *self.io_bytes >= self.until {
                return Ok(Pause::Budget);
            }
        }
    }
}
