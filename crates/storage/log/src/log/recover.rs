//! Recovery after an unclean shutdown: every batch from the recovery point on is verified, and the log is truncated at
//! the first invalid one. Below the known durable offset, [`Open::on_damage`] decides instead.
//!
//! Data and indexes below the recovery point are trusted, because they were synced before the point was checkpointed.
//! The scan starts at the recovery point, or at the preceding index entry if the headers in between are inconsistent.
//! In a log that was never compacted, each segment must start where the previous one ends: a gap means that the
//! previous segment lost its tail.
//!
//! Data that the scan reads may exist only in the page cache. If a sync failed in the previous run, the kernel marked
//! the pages clean: it serves them until they are evicted but never writes them, and another sync would succeed without
//! doing anything. So data not known to be durable is written again before it is synced ([`Open::rewrite`]).

use std::io::{self, IoSlice};
use std::ops::Range;

use chronik_types::{LeaderEpoch, Millis, Offset, TopicId};

use super::opening::{Listing, Open, Recovery, TruncatedTail};
use super::{Context, Log};
use crate::disk::{File, read_file};
use crate::error::LogError;
use crate::producers::{Producers, marker_of};
use crate::segment::{BatchScan, HeaderScan, Kind, MemoryIndex, ScanError};
use chronik_records::batch::{Header, MAGIC, OwnedHeader};

/// The number of bytes rewritten at a time.
const REWRITE_CHUNK: usize = 1 << 20;

impl Log {
    /// Recovers everything from `recovery_point` on. Returns the first segment that must be synced before the log is
    /// used, since recovered data may have been only in the page cache.
    pub(super) fn recover(
        &mut self,
        listing: &Listing,
        open: &Open,
        recovery_point: Offset,
        recovery: &mut Recovery,
    ) -> Result<Option<usize>, LogError> {
        // Include a segment that ends exactly at the recovery point: it may have been sealed after the checkpoint,
        // which added its last index entries.
        let known = self.segments.partition_point(|segment| segment.base() < recovery_point);
        let first = known.saturating_sub(1);
        self.rebuild_indexes(listing, first, recovery)?;
        self.segments[first..].iter_mut().for_each(|segment| segment.memory_index = None);
        let from = self.restart_point(first, recovery_point)?;
        self.end = from;
        self.epochs.truncate_from_end(from);
        self.load_producers(&listing.snapshots, from, open.now)?;
        for at in first.. {
            if at >= self.segments.len() {
                break;
            }
            let scanned_from = self.scan_segment(at, open, recovery)?;
            self.check_next(at, open, recovery)?;
            if open.rewrite && self.end > open.known_durable {
                self.rewrite_segment(at, scanned_from, open.known_durable)?;
            }
        }
        if self.end < recovery_point && from > self.segments[0].base() {
            // The log ends below its recovery point, so the checkpoint cannot be trusted. Recover from the start.
            return self.recover(listing, open, Offset::ZERO, recovery);
        }
        let last = self.segments.len() - 1;
        let reason = "the log ends here";
        if self.end < open.known_durable && self.repair_damage(last, open, reason, recovery)? {
            self.scan_segment(last, open, recovery)?;
        }
        self.checkpoint.recovery_point = recovery_point.min(self.end);
        self.checkpoint.changed = true;
        let is_untouched = recovery.cuts.is_empty() && recovery.repairs.is_empty();
        if is_untouched && first == last && self.end == open.known_durable && self.active().size > 0 {
            // Every batch is known to be on disk. Other file changes from the previous run can wait for the next sync.
            self.sync.defer();
            return Ok(None);
        }
        Ok(Some(first))
    }

    /// Rebuilds the missing indexes of the first `count` segments.
    pub(super) fn rebuild_indexes(
        &mut self,
        listing: &Listing,
        count: usize,
        recovery: &mut Recovery,
    ) -> Result<(), LogError> {
        let interval = self.options.index_interval_bytes;
        let files = self.files.clone();
        for segment in &mut self.segments[..count] {
            if listing.is_indexed(segment.base()) {
                continue;
            }
            let path = segment.files.path(Kind::Log);
            let log = segment.files.log(&files).context("open", &path)?;
            let size = segment.size;
            segment.memory_index = Some(Box::default());
            for found in HeaderScan::new(&*log, 0, size) {
                let (position, header) = found.map_err(ScanError::into_io).context("read", &path)?;
                segment.note_unchecked(header.view(), position, interval);
            }
            seal_if_room(segment, &files).context("write the indexes of", &path)?;
            self.checkpoint.files.unsynced.insert(segment.base());
            recovery.rebuilt_indexes += 1;
        }
        Ok(())
    }

    /// Writes the indexes of closed segments that are still only in memory, because the disk was full during recovery.
    pub(super) fn seal_rest(&mut self) -> Result<(), LogError> {
        let files = self.files.clone();
        let Some((_, rest)) = self.segments.split_last_mut() else { return Ok(()) };
        for segment in rest.iter_mut().filter(|segment| segment.memory_index.is_some()) {
            seal(segment, &files).context("write the indexes of", &segment.files.path(Kind::Log))?;
            self.checkpoint.files.unsynced.insert(segment.base());
        }
        Ok(())
    }

    /// Loads the trusted part of segment `at`'s index into memory, and returns the offset at which the scan starts.
    fn restart_point(&mut self, at: usize, recovery_point: Offset) -> Result<Offset, LogError> {
        let files = self.files.clone();
        let segment = &mut self.segments[at];
        let path = segment.files.path(Kind::Log);
        let base = segment.base();
        let size = segment.size;
        let mut memory_index = MemoryIndex::default();
        if recovery_point > base {
            let last = segment.files.relative(recovery_point) - 1;
            memory_index =
                MemoryIndex::load(&files, &segment.files, last).context("read the index of", &path)?;
        }
        memory_index.truncate(size);
        let mut start = base;
        if let Some(last) = memory_index.entries.offsets.last().copied() {
            // Trust the index entry only if it points at the expected batch.
            let log = segment.files.log(&files).context("open", &path)?;
            let found = HeaderScan::new(&*log, last.position, size).next().and_then(Result::ok);
            let header = found.as_ref().map(|(_, header)| header.view());
            match header.filter(|header| header.last_offset() == base.plus(i64::from(last.offset))) {
                Some(header) => start = header.base_offset().max(base),
                None => memory_index = MemoryIndex::default(),
            }
        }
        segment.memory_index = Some(Box::new(memory_index));
        segment.size = segment.restart_index(size);
        let log = segment.files.log(&files).context("open", &path)?;
        let trusted = (start > base).then(|| headers_up_to(&*log, segment.size..size, start..recovery_point));
        for (position, header) in trusted.flatten().unwrap_or_default() {
            let header = header.view();
            segment.note_unchecked(header, position, self.options.index_interval_bytes);
            start = header.next_offset();
        }
        self.checkpoint.files.unsynced.insert(base);
        Ok(start)
    }

    /// Verifies the batches of segment `at` after its trusted prefix, and truncates it at the first invalid one. Damage
    /// below the known durable offset goes to [`Log::repair_damage`] instead. Returns the position where the scan
    /// started.
    fn scan_segment(&mut self, at: usize, open: &Open, recovery: &mut Recovery) -> Result<u32, LogError> {
        let files = self.files.clone();
        let segment = &mut self.segments[at];
        let path = segment.files.path(Kind::Log);
        let in_file =
            segment.take_aborted_from(if segment.memory_index.is_none() { Offset::ZERO } else { self.end });
        if segment.memory_index.is_none() {
            segment.memory_index = Some(Box::default());
            segment.size = 0;
            self.checkpoint.files.unsynced.insert(segment.base());
        }
        let log = segment.files.log(&files).context("open", &path)?;
        let from = segment.size;
        loop {
            let len = log.len().context("get the size of", &path)?;
            let reason = self.scan_batches(at, &*log, len, open, recovery)?;
            let size = u64::from(self.segments[at].size);
            if size == len {
                break;
            }
            let reason =
                reason.unwrap_or_else(|| "the file exceeds the maximum size of a segment".to_owned());
            if self.end < open.known_durable && self.repair_damage(at, open, &reason, recovery)? {
                continue;
            }
            log.set_len(size).context("truncate", &path)?;
            recovery.cuts.push(TruncatedTail {
                path: path.clone(),
                position: size,
                bytes: len - size,
                offset: self.end,
                reason,
            });
            break;
        }
        self.segments[at]
            .confirm_aborted(&files, &in_file)
            .context("truncate the transaction index of", &path)?;
        Ok(from)
    }

    /// Returns the offset that follows segment `at`: the start of the next segment, or else the known durable offset.
    pub(super) fn offset_behind(&self, at: usize, open: &Open) -> Offset {
        self.segments.get(at + 1).map_or(open.known_durable, |next| next.base())
    }

    /// Verifies and applies the batches of segment `at` from its current size on. Returns the reason if it stopped
    /// before the end of the file.
    pub(super) fn scan_batches(
        &mut self,
        at: usize,
        log: &dyn File,
        len: u64,
        open: &Open,
        recovery: &mut Recovery,
    ) -> Result<Option<String>, LogError> {
        let interval = self.options.index_interval_bytes;
        let behind_segment = self.offset_behind(at, open);
        let segment = &mut self.segments[at];
        let path = segment.files.path(Kind::Log);
        let file_end = len.min(i32::MAX as u64) as u32;
        let mut scan = BatchScan::new(log, segment.size, file_end);
        loop {
            let (position, entry) = match scan.next() {
                Ok(Some(next)) => next,
                Ok(None) => return Ok(None),
                Err(ScanError::Bad { error, .. }) => return Ok(Some(error.to_string())),
                Err(ScanError::Io(error)) => return Err(LogError::io("read", &path, error)),
            };
            if let Err(error) = entry.verify_crc() {
                return Ok(Some(error.to_string()));
            }
            let header = entry.describe().within(segment.base());
            let header = header.view();
            let latest = self.epochs.latest();
            // An old wrapper message whose content cannot be read has no known first offset.
            let has_base = header.magic() == MAGIC || header.record_count() > 0;
            let has_gap = has_base && header.base_offset() > self.end;
            let rises = header.leader_epoch() > latest.unwrap_or(LeaderEpoch::NONE);
            let behind = position + header.size() as u32;
            let next = if has_gap || rises { first_in(log, behind, file_end) } else { None };
            let mut checked = check(header, self.end, latest);
            if has_gap && self.topic_id == TopicId::METADATA {
                // The metadata log is never compacted.
                checked = Err(misplaced(header, self.end));
            } else if has_gap {
                checked = checked.and(check_gap(
                    header,
                    self.end,
                    next.map_or(behind_segment, |(offset, _)| offset),
                ));
            }
            if rises && let Some((_, epoch)) = next {
                checked = checked.and(check_rise(header, epoch));
            }
            if let Err(reason) = checked {
                return Ok(Some(reason));
            }
            segment.note(header, position, interval);
            self.end = header.next_offset();
            self.epochs.assign(header.leader_epoch(), header.base_offset());
            if let Some(aborted) = self.producers.apply(header, marker_of(entry)) {
                segment.txn_index.entries.push(aborted);
            }
            recovery.scanned_bytes += header.size() as u64;
        }
    }

    /// Rewrites segment `at` in place, to dirty its pages so that the next sync writes them. Starts at position `from`
    /// or at the index entry before offset `durable`, whichever is later.
    fn rewrite_segment(&self, at: usize, from: u32, durable: Offset) -> Result<(), LogError> {
        let segment = &self.segments[at];
        let path = segment.files.path(Kind::Log);
        let from = from.max(segment.floor(&self.files, durable).context("read the index of", &path)?);
        let log = segment.files.log(&self.files).context("open", &path)?;
        let mut position = u64::from(from);
        let end = u64::from(segment.size);
        let mut buffer = Vec::new();
        while position < end {
            buffer.clear();
            let wanted = REWRITE_CHUNK.min((end - position) as usize);
            let read = log.read_append(&mut buffer, position, wanted).context("read", &path)?;
            if read == 0 {
                return Err(LogError::corrupt(&path, format!("it ends at {position}, not at {end}")));
            }
            log.write_all_at(&mut [IoSlice::new(&buffer)], position).context("write again", &path)?;
            position += read as u64;
        }
        Ok(())
    }

    /// Checks that the segment after `at` begins where the log ends (compaction may leave a gap). If it does not, or if
    /// the scan has truncated segment `at`, removes all segments after `at`. An unexplained gap below the known durable
    /// offset goes to [`Log::repair_damage`] first.
    fn check_next(&mut self, at: usize, open: &Open, recovery: &mut Recovery) -> Result<(), LogError> {
        let files = self.files.clone();
        let was_truncated =
            recovery.cuts.last().is_some_and(|cut| cut.path == self.segments[at].files.path(Kind::Log));
        if let Some(next) = self.segments.get(at + 1)
            && next.base() > self.end
            && !(self.options.compact || self.rare.cleaned_to.is_some_and(|to| next.base() <= to))
            && self.end < open.known_durable
            && self.repair_damage(at, open, "a part of the log is missing here", recovery)?
        {
            self.scan_segment(at, open, recovery)?;
        }
        let Some(next) = self.segments.get(at + 1) else { return Ok(()) };
        let was_cleaned = self.rare.cleaned_to.is_some_and(|to| next.base() <= to);
        let fits =
            next.base() == self.end || ((self.options.compact || was_cleaned) && next.base() > self.end);
        if fits && !was_truncated {
            self.end = next.base();
            let segment = &mut self.segments[at];
            let path = segment.files.path(Kind::Log);
            seal_if_room(segment, &files).context("write the indexes of", &path)?;
            self.checkpoint.files.unsynced.insert(segment.base());
            recovery.rebuilt_indexes += 1;
            return Ok(());
        }
        for segment in self.segments[at + 1..].iter().rev() {
            recovery.cuts.push(TruncatedTail {
                path: segment.files.path(Kind::Log),
                position: 0,
                bytes: u64::from(segment.size),
                offset: self.end,
                reason: format!("the log ends at offset {} before this segment", self.end),
            });
        }
        self.remove_segments_from(at + 1)
    }

    /// Loads the producers as of `end` from the newest good snapshot at or below it and the batches since.
    pub(super) fn load_producers(
        &mut self,
        snapshots: &[Offset],
        end: Offset,
        now: Millis,
    ) -> Result<(), LogError> {
        let expiration_ms = self.options.producers.expiration_ms;
        // A crash can bring back the snapshot of a deleted segment, without the batches that followed it.
        let usable = self.segments.first().map_or(end, |first| first.base())..=end;
        let mut snapshots: Vec<Offset> = snapshots.iter().copied().filter(|at| usable.contains(at)).collect();
        snapshots.sort_unstable();
        self.producers = Producers::default();
        let mut from = Offset::ZERO;
        for offset in snapshots.into_iter().rev() {
            let name = Kind::Snapshot.name(offset);
            let path = self.dir.join(&name);
            let bytes = match read_file(&**self.files.disk(), &path) {
                // The snapshot was deleted along with its segment.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                other => other.context("read", &path)?,
            };
            if let Some(producers) = Producers::from_snapshot(&bytes, now, expiration_ms) {
                self.producers = producers;
                from = offset;
                break;
            }
            self.remove_if_there(&name)?;
        }
        self.replay(from, end)
    }

    /// Applies the batches in `[from, to)` to the producers.
    fn replay(&mut self, from: Offset, to: Offset) -> Result<(), LogError> {
        let files = self.files.clone();
        // The metadata log has no producers.
        if from >= to || self.topic_id == TopicId::METADATA {
            return Ok(());
        }
        let first = self.segments.partition_point(|segment| segment.base() <= from).saturating_sub(1);
        for segment in &self.segments[first.min(self.segments.len())..] {
            if segment.base() >= to {
                break;
            }
            let path = segment.files.path(Kind::Log);
            let log = segment.files.log(&files).context("open", &path)?;
            let floor = segment.floor(&files, from).context("read the index of", &path)?;
            // Use the file length: during recovery, a segment's size covers only its trusted prefix.
            let len = log.len().context("get the size of", &path)?.min(i32::MAX as u64) as u32;
            replay_batches(&mut self.producers, &*log, floor..len, from..to).context("read", &path)?;
        }
        Ok(())
    }
}

/// Applies the batches of a segment that lie in these ranges to `producers`.
pub(super) fn replay_batches(
    producers: &mut Producers,
    log: &dyn File,
    positions: Range<u32>,
    offsets: Range<Offset>,
) -> io::Result<()> {
    for found in HeaderScan::new(log, positions.start, positions.end) {
        let (position, header) = found.map_err(ScanError::into_io)?;
        let header = header.view();
        if header.base_offset() >= offsets.end {
            break;
        }
        if header.last_offset() < offsets.start || !header.has_producer() {
            continue;
        }
        let marker = if header.is_control() {
            let mut scan = BatchScan::new(log, position, position + header.size() as u32);
            scan.next().map_err(ScanError::into_io)?.and_then(|(_, entry)| marker_of(entry))
        } else {
            None
        };
        producers.apply(header, marker);
    }
    Ok(())
}

/// Reads only the headers of the trusted batches in these ranges, since the batches may be large. Returns `None` unless
/// their offsets cover exactly `offsets` without a gap, and the following batch, if any, starts at `offsets.end`. After
/// `None` the caller must verify the batches in full.
fn headers_up_to(
    log: &dyn File,
    positions: Range<u32>,
    offsets: Range<Offset>,
) -> Option<Vec<(u32, OwnedHeader)>> {
    let mut headers = Vec::new();
    let mut next = offsets.start;
    for found in HeaderScan::new(log, positions.start, positions.end) {
        let (position, header) = found.ok().filter(|(_, header)| header.view().base_offset() == next)?;
        if next >= offsets.end {
            break;
        }
        next = header.view().next_offset();
        headers.push((position, header));
    }
    (next == offsets.end).then_some(headers)
}

/// Checks that a batch's offset and epoch can follow a log that ends at `end`. The checksum covers neither field.
fn check(header: Header<'_>, end: Offset, latest: Option<LeaderEpoch>) -> Result<(), String> {
    let epoch = header.leader_epoch();
    let latest = latest.unwrap_or(LeaderEpoch(0));
    if epoch != LeaderEpoch::NONE && epoch < latest {
        return Err(format!("a batch of epoch {epoch} where the log is in epoch {latest}"));
    }
    if !can_follow(end, header.base_offset()) || header.last_offset_delta() < 0 {
        return Err(misplaced(header, end));
    }
    Ok(())
}

/// Whether a batch can begin at `offset` in a segment that ends at `end`. Relative offsets have 31 bits.
pub(super) fn can_follow(end: Offset, offset: Offset) -> bool {
    (0..=i64::from(i32::MAX)).contains(&offset.0.saturating_sub(end.0))
}

fn misplaced(header: Header<'_>, end: Offset) -> String {
    format!("a batch at offset {} where the log ends at {end}", header.base_offset())
}

/// Offset and epoch of the batch at `position`, if there is one.
fn first_in(log: &dyn File, position: u32, end: u32) -> Option<(Offset, LeaderEpoch)> {
    let (_, header) = HeaderScan::new(log, position, end).next()?.ok()?;
    Some((header.view().base_offset(), header.view().leader_epoch()))
}

/// Checks the offset of a batch that begins after `end`. Any partition's log may have gaps, since a follower copies
/// those of a topic that was once compacted. So the offset is wrong only if the batch passes `next`, the offset of
/// whatever follows it, and would not without the gap.
fn check_gap(header: Header<'_>, end: Offset, next: Offset) -> Result<(), String> {
    let without_gap = end.plus(i64::from(header.last_offset_delta()) + 1);
    if (without_gap..header.next_offset()).contains(&next) {
        return Err(format!("a batch at offset {} where the log continues at {next}", header.base_offset()));
    }
    Ok(())
}

/// Checks the epoch of a batch that begins a new one against the `next` batch's epoch.
fn check_rise(header: Header<'_>, next: LeaderEpoch) -> Result<(), String> {
    let epoch = header.leader_epoch();
    if (LeaderEpoch(0)..epoch).contains(&next) {
        return Err(format!("a batch of epoch {epoch} before one of epoch {next}"));
    }
    Ok(())
}

/// Writes the complete indexes of a recovered segment and drops them from memory.
fn seal(segment: &mut crate::segment::Segment, files: &crate::files::Files) -> std::io::Result<()> {
    let newest = segment.newest.filter(|newest| newest.timestamp.0 >= 0);
    let newest = newest.map(|newest| segment.time_entry(newest));
    if let Some(memory_index) = &mut segment.memory_index {
        memory_index.push_time(newest);
        memory_index.write(files, &segment.files)?;
    }
    segment.write_txn_index(files)?;
    segment.memory_index = None;
    Ok(())
}

/// Like [`seal`], but on a full disk the index stays in memory so that the log remains readable. See
/// [`Log::seal_rest`].
fn seal_if_room(segment: &mut crate::segment::Segment, files: &crate::files::Files) -> std::io::Result<()> {
    match seal(segment, files) {
        Err(error) if crate::disk::is_full(&error) => Ok(()),
        other => other,
    }
}
