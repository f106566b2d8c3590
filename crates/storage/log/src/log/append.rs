//! The append path: assign offsets and epoch in the header, do one vectored write, then update the in-memory state.
//!
//! Offsets, indexes and producer state change only after the write has succeeded, and a failed write is truncated away.

use std::io::IoSlice;

use chronik_types::{ErrorCode, LeaderEpoch, Millis, Offset};

use super::{Context, Log};
use crate::disk::File;
use crate::error::{AppendError, LogError};
use crate::producers::{Duplicate, ProducerError, SequenceContext, marker_in, marker_of};
use crate::segment::Kind;
use chronik_records::batch::{EndTxnMarker, Entry, Header, Origin, TimestampType, Validated, Verified};

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The offset of the first record. For a duplicate, this is the offset in the original batch.
    pub first_offset: Offset,
    /// The offset of the last record. For a duplicate, this is the offset in the original batch.
    pub last_offset: Offset,
    /// The time given to the records if the batch is `LogAppendTime`, else -1. For a duplicate: the original's
    /// timestamp.
    pub log_append_time: Millis,
    /// The log's start offset.
    pub log_start_offset: Offset,
    /// Whether the batch is an idempotent producer's retry, so nothing was written. The response must still wait until
    /// the original is durable and committed.
    pub duplicate: bool,
    /// Whether the append rolled a new segment, which is a good time for a [`super::CheckpointJob`].
    pub rolled: bool,
}

/// The properties of an append that decide whether the active segment must roll.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    pub(super) first: Offset,
    pub(super) last: Offset,
    pub(super) timestamp: Millis,
    pub(super) size: usize,
}

/// A batch or a message of format 0 or 1 from the leader, with its batch header (synthesized for a message).
type Fetched<'a> = (Header<'a>, Entry<'a>);

impl Log {
    /// Appends a batch as the leader: checks the producer's epoch and sequence, then assigns the next offsets and
    /// `epoch` (`UnifiedLog.appendAsLeader`). The batch is only in the page cache or in a write buffer
    /// afterwards; see [`Log::begin_sync`] and [`Log::write_through`].
    ///
    /// `origin` must be the one that the batch was validated with. `now` is used to roll segments without timestamps.
    ///
    /// # Errors
    /// See [`AppendError`]; the log is then unchanged.
    pub fn append(
        &mut self,
        batch: &mut Validated,
        epoch: LeaderEpoch,
        origin: Origin,
        now: Millis,
    ) -> Result<Appended, AppendError> {
        self.append_under(SequenceContext::default(), batch, epoch, origin, now)
    }

    /// Like [`Log::append`], but also takes the leader's `circumstances`, which affect the check of the batch's
    /// sequence number.
    ///
    /// # Errors
    /// As [`Log::append`].
    pub fn append_under(
        &mut self,
        circumstances: SequenceContext,
        batch: &mut Validated,
        epoch: LeaderEpoch,
        origin: Origin,
        now: Millis,
    ) -> Result<Appended, AppendError> {
        self.refuse_if_poisoned()?;
        if let Some(last) = self.epochs.latest()
            && epoch < last
        {
            return Err(AppendError::OldEpoch { given: epoch, last });
        }
        let header = batch.header();
        let marker = if header.is_control() { marker_in(header, batch.body()) } else { None };
        let mut checked = self.check_producer(header, marker, origin, circumstances);
        if let Some(copied_end) = circumstances.shared_id
            && !header.is_control()
        {
            checked = self.check_shared_id(batch, checked, copied_end, circumstances.predecessor_error);
        }
        if let Some(original) = checked? {
            return Ok(self.duplicate(original));
        }
        // A transaction marker cannot be made smaller, nor can a schedule's batch (see `LogOptions::is_schedule`). Such
        // a batch gets a segment of its own instead of being refused.
        let segment_bytes = self.options.segment_bytes;
        if batch.size() > segment_bytes as usize && !header.is_control() && !self.options.is_schedule {
            return Err(AppendError::TooLarge { size: batch.size(), segment_bytes });
        }
        batch.assign(self.end, epoch);
        let header = batch.header();
        debug_assert_eq!(header.base_offset(), self.end, "a leader leaves no gap in its log");
        let extent = Extent {
            first: self.end,
            last: header.last_offset(),
            timestamp: header.max_timestamp(),
            size: batch.size(),
        };
        let rolled = self.make_room(extent, now)?;
        let [head, body] = batch.parts();
        self.write(&mut [IoSlice::new(head), IoSlice::new(body)])?;
        self.active().last_append = now;
        self.note(header, marker);
        let log_append_time = match header.timestamp_type() {
            TimestampType::LogAppendTime => header.max_timestamp(),
            TimestampType::CreateTime => Millis::NONE,
        };
        Ok(self.appended(extent, log_append_time, rolled))
    }

    /// Appends batches that already have offsets and epochs, as fetched by a follower or built for the metadata log.
    /// They must start at the log end offset, or after it if compaction has removed records.
    ///
    /// # Errors
    /// See [`AppendError`]. If the batches span several segments, some may have been appended: check the log end
    /// offset. Otherwise the log is unchanged.
    pub fn append_as_follower(&mut self, batches: &Verified, now: Millis) -> Result<Appended, AppendError> {
        self.refuse_if_poisoned()?;
        if batches.first_offset() < self.end {
            return Err(AppendError::UnexpectedOffset { first: batches.first_offset(), end: self.end });
        }
        let all: Vec<Fetched<'_>> = batches.entries().collect();
        let mut rolled = false;
        let mut rest = &all[..];
        while !rest.is_empty() {
            let (group, after) = rest.split_at(self.group_len(rest));
            rolled |= self.append_group(group, now)?;
            rest = after;
        }
        let extent = extent_of(&all);
        Ok(self.appended(extent, Millis::NONE, rolled))
    }

    /// How many of the batches are written at once: as many as fit into one segment, and at least one.
    fn group_len(&self, batches: &[Fetched<'_>]) -> usize {
        let mut size = 0;
        let fits = |(header, _): &&Fetched<'_>| {
            size += header.size();
            size <= self.options.segment_bytes as usize
        };
        batches.iter().take_while(fits).count().max(1)
    }

    fn append_group(&mut self, group: &[Fetched<'_>], now: Millis) -> Result<bool, AppendError> {
        let rolled = self.make_room(extent_of(group), now)?;
        let mut parts: Vec<IoSlice<'_>> =
            group.iter().map(|(_, entry)| IoSlice::new(entry.as_bytes())).collect();
        self.write(&mut parts)?;
        self.active().last_append = now;
        for &(header, entry) in group {
            self.note(header, marker_of(entry));
        }
        Ok(rolled)
    }

    /// Whether a client's batch would be refused for a gap in its sequence, given that the producer's previous batch
    /// has just been refused with `error`.
    pub fn lacks_predecessor(&self, header: Header<'_>, error: ErrorCode) -> bool {
        let circumstances = SequenceContext { predecessor_error: Some(error), ..SequenceContext::default() };
        matches!(
            self.producers.check(header, self.end, circumstances),
            Err(ProducerError::PredecessorMissing { .. })
        )
    }

    /// Checks a batch against the producer state (`UnifiedLog.analyzeAndValidateProducerState`). Returns `Some` if it
    /// is a duplicate.
    pub(super) fn check_producer(
        &mut self,
        header: Header<'_>,
        marker: Option<EndTxnMarker>,
        origin: Origin,
        circumstances: SequenceContext,
    ) -> Result<Option<Duplicate>, AppendError> {
        if !header.has_producer() {
            return Ok(None);
        }
        if header.is_control() {
            let marker = marker.ok_or_else(|| AppendError::Control("not a transaction marker".to_owned()))?;
            self.producers.check_marker(header, marker, self.end)?;
            return Ok(None);
        }
        match origin {
            Origin::Client => self.producers.check(header, self.end, circumstances).or_else(|_| {
                self.reload_retried(header)?;
                Ok(self.producers.check(header, self.end, circumstances)?)
            }),
            Origin::Coordinator => Ok(self.producers.check_coordinator(header, self.end).map(|()| None)?),
        }
    }

    fn duplicate(&self, original: Duplicate) -> Appended {
        Appended {
            first_offset: original.first_offset,
            last_offset: original.last_offset,
            log_append_time: original.timestamp,
            log_start_offset: self.start,
            duplicate: true,
            rolled: false,
        }
    }

    fn appended(&self, extent: Extent, log_append_time: Millis, rolled: bool) -> Appended {
        Appended {
            first_offset: extent.first,
            last_offset: extent.last,
            log_append_time,
            log_start_offset: self.start,
            duplicate: false,
            rolled,
        }
    }

    /// Writes at the end of the active segment, all or nothing.
    fn write(&mut self, parts: &mut [IoSlice<'_>]) -> Result<(), LogError> {
        assert!(!self.sync.is_poisoned(), "a poisoned log is never written to");
        if let Some(file) = self.buffer(parts) {
            self.sync.buffered(file);
            return Ok(());
        }
        let files = self.files.clone();
        let segment = self.active();
        let position = u64::from(segment.size);
        let shared = segment.files.clone();
        let file =
            shared.buffered().map_or(Ok(()), |file| file.flush()).and_then(|()| shared.log_on_disk(&files));
        let written = file.and_then(|file| match file.write_all_at(parts, position) {
            Ok(()) => Ok(file),
            Err(error) => {
                // Truncate the partial write, or a shorter next batch would leave garbage after it.
                if file.set_len(position).is_err() {
                    self.sync.poison();
                }
                Err(error)
            }
        });
        let file = match written {
            Ok(file) => file,
            Err(error) => {
                // The copy that was kept for the journal must not be replayed.
                self.sync.require_files();
                return Err(LogError::io("append to", &shared.path(Kind::Log), error));
            }
        };
        self.sync.written(file);
        if files.keep_room() { Ok(()) } else { self.release_files() }
    }

    /// Updates the indexes, end offset, epochs and producer state for a written batch.
    fn note(&mut self, header: Header<'_>, marker: Option<EndTxnMarker>) {
        assert!(header.base_offset() >= self.end, "an append never reuses an offset");
        let interval = self.options.index_interval_bytes;
        let segment = self.active();
        assert!(segment.memory_index.is_some(), "the active segment's index is loaded before an append");
        segment.note(header, segment.size, interval);
        self.end = header.next_offset();
        self.epochs_unwritten |= self.epochs.assign(header.leader_epoch(), header.base_offset());
        if let Some(aborted) = self.producers.apply(header, marker) {
            self.active().txn_index.entries.push(aborted);
        }
        self.checkpoint.changed = true;
    }

    /// Rolls the active segment if the next batch requires it. Returns whether it rolled.
    fn make_room(&mut self, extent: Extent, now: Millis) -> Result<bool, AppendError> {
        let segment_bytes = self.options.segment_bytes;
        if self.segments.is_empty() && !self.begin_first_buffered(extent, now) {
            self.begin_first(now)?;
        }
        if self.topic_id_unwritten {
            self.write_topic_id()?;
        }
        self.load_active_index().context("read the index of", &self.dir)?;
        let rolled = self.must_roll(extent, now)?;
        if rolled {
            // A follower may be given batches far beyond its end. Relative offsets have 31 bits, so the new segment
            // must then begin at the first batch.
            let near = extent.last.0 - self.end.0 <= i64::from(i32::MAX);
            self.roll_at(if near { self.end } else { extent.first }, now)?;
        }
        let size = self.active().size as usize + extent.size;
        assert!(size <= extent.size.max(segment_bytes as usize), "only a single batch exceeds segment.bytes");
        Ok(rolled)
    }
}

fn extent_of(batches: &[Fetched<'_>]) -> Extent {
    Extent {
        first: batches.first().map_or(Offset::ZERO, |(header, _)| header.base_offset()),
        last: batches.last().map_or(Offset::ZERO, |(header, _)| header.last_offset()),
        timestamp: batches.iter().map(|(header, _)| header.max_timestamp()).max().unwrap_or_default(),
        size: batches.iter().map(|(header, _)| header.size()).sum(),
    }
}
