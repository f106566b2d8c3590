//! Finds the cleanable range of a log, and replaces segments with their compacted copy (`LogCleanerManager`,
//! `UnifiedLog.replaceSegments`).
//!
//! The swap uses only renames, in a crash-safe order: `.cleaned` to `.swap`, the originals to `.deleted`, `.swap` to
//! the final names. Opening the log completes a swap that reached `.swap` and discards a swap that did not. Reads that
//! were planned on the originals keep the original files open.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use chronik_types::permit::Permit;
use chronik_types::{Millis, Offset, SortedMap};

use super::retention::mark_deleted;
use super::{Context, Log, RemovalJob};
use crate::clean::{CLEANED, Cleaned, Cleaning, OffsetMap, Phase, RemoteCleaning, Rules, Source, Upgrade};
use crate::error::LogError;
use crate::segment::{Kind, Segment};

/// The suffix of files that are about to replace others.
pub(super) const SWAP: &str = ".swap";

/// How dirty a log is (`LogToClean`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogToClean {
    /// The first dirty offset. The log has been compacted below it.
    pub first_dirty: Offset,
    /// The first offset that must not be compacted yet. Always a segment's base offset.
    pub first_uncleanable: Offset,
    /// The size in bytes of the segments that lie entirely below the first dirty offset.
    pub clean_bytes: u64,
    /// Bytes of batches that can be cleaned.
    pub cleanable_bytes: u64,
    /// A record has waited for longer than `max.compaction.lag.ms`.
    pub is_overdue: bool,
    /// The next time at which these values change without an append, because a segment becomes old enough to be
    /// compacted, or overdue.
    pub changes_at: Option<Millis>,
}

impl LogToClean {
    fn will_change_at(&mut self, at: Millis) {
        self.changes_at = Some(self.changes_at.map_or(at, |other| other.min(at)));
    }

    /// Returns the dirty ratio, from 0 to 1.
    pub fn ratio(&self) -> f64 {
        let all = self.clean_bytes + self.cleanable_bytes;
        if all == 0 { 0.0 } else { self.cleanable_bytes as f64 / all as f64 }
    }
}

impl Log {
    /// Returns the offset below which the log is compacted (`cleaner-offset-checkpoint`), or `None` if it has never
    /// been compacted.
    pub fn cleaned_to(&self) -> Option<Offset> {
        self.rare.cleaned_to.map(|to| self.rare.held_at.map_or(to, |held| to.min(held)))
    }

    /// Returns the log's cleanable range and its size. The range stops before the last stable offset, the durable
    /// offset, [`Log::needed_from`], the active segment, and records younger than `min.compaction.lag.ms`. It is empty
    /// for a tiered log.
    ///
    /// # Errors
    /// `Io` if a time index cannot be read.
    pub fn log_to_clean(&mut self, high_watermark: Offset, now: Millis) -> Result<LogToClean, LogError> {
        let from =
            self.rare.cleaned_to.filter(|to| (self.start..=self.end).contains(to)).unwrap_or(self.start);
        // Stop at the durable offset: if a crash lost a transaction marker, the transaction's records below it would be
        // open again.
        let stable = self.last_stable_offset(high_watermark.min(self.sync.durable)).min(self.needed_from());
        let files = Arc::clone(&self.files);
        let min_lag = self.options.min_compaction_lag_ms;
        let max_lag = self.options.max_compaction_lag_ms;
        // A tiered log has no cleanable local segments: removing a tombstone here would bring back the older values in
        // the remote part.
        let active = if self.is_tiered() { 0 } else { self.segments.len().saturating_sub(1) };
        let bases: Vec<Offset> = self.segments.iter().map(Segment::base).collect();
        let mut log_to_clean = LogToClean {
            first_dirty: from,
            first_uncleanable: bases.first().copied().unwrap_or(self.end),
            clean_bytes: 0,
            cleanable_bytes: 0,
            is_overdue: false,
            changes_at: None,
        };
        for (at, segment) in self.segments[..active].iter_mut().enumerate() {
            let next = bases[at + 1];
            let mut is_young = false;
            if min_lag > 0 && next > from {
                let path = segment.files.path(Kind::TimeIndex);
                let newest = segment.newest(&files).context("read", &path)?;
                let newest = newest.map_or(segment.begun, |newest| newest.timestamp);
                is_young = newest.0 > now.0.saturating_sub(min_lag);
                if is_young {
                    log_to_clean.will_change_at(Millis(newest.0.saturating_add(min_lag)));
                }
            }
            if next > stable || is_young {
                break;
            }
            log_to_clean.first_uncleanable = next;
            if next <= from {
                log_to_clean.clean_bytes += u64::from(segment.size);
                continue;
            }
            log_to_clean.cleanable_bytes += u64::from(segment.size);
            let path = segment.files.path(Kind::Log);
            let first =
                segment.first_timestamp(&files).map_err(|error| LogError::io("read", &path, error))?;
            match first.filter(|first| first.0 > 0) {
                Some(first) if first.0 < now.0.saturating_sub(max_lag) => log_to_clean.is_overdue = true,
                Some(first) => {
                    log_to_clean.will_change_at(Millis(first.0.saturating_add(max_lag).saturating_add(1)));
                }
                None => {}
            }
        }
        let limit = high_watermark.min(self.sync.durable).max(self.start);
        assert!(
            log_to_clean.cleanable_bytes == 0 || log_to_clean.first_uncleanable <= limit,
            "compaction only touches records that are committed and durable"
        );
        Ok(log_to_clean)
    }

    /// Creates a compaction job for the given range, using the empty `map`. Does no I/O. Returns `None` if the log is
    /// offline or has nothing to clean.
    pub fn begin_cleaning(
        &self,
        log_to_clean: &LogToClean,
        map: OffsetMap,
        now: Millis,
        _: &Permit,
    ) -> Option<Cleaning> {
        let upper = log_to_clean.first_uncleanable;
        let count = self.segments.partition_point(|segment| segment.base() < upper);
        if self.sync.is_poisoned() || log_to_clean.cleanable_bytes == 0 || count >= self.segments.len() {
            return None;
        }
        let source = |at: usize| Source {
            files: Arc::clone(&self.segments[at].files),
            size: self.segments[at].size,
            next: self.segments[at + 1].base(),
            begun: self.segments[at].begun,
        };
        let sources: Vec<Source> = (0..count).map(source).collect();
        let first = sources.partition_point(|source| source.next <= log_to_clean.first_dirty);
        let base = sources.get(first)?.files.base();
        let aborted = self.aborted_transactions(sources[0].files.base(), upper);
        Some(Cleaning {
            files: Arc::clone(&self.files),
            dir: Arc::clone(&self.dir),
            options: Arc::clone(&self.options),
            generation: self.generation,
            sources,
            first_dirty: log_to_clean.first_dirty,
            aborted: Vec::new(),
            rules: self.rules(upper, now),
            upgrade: Upgrade::new(self.epochs.clone()),
            map,
            phase: Phase::Starting { at: first, base, aborted },
            io_bytes: 0,
        })
    }

    /// Creates a job that compacts the remote segments below `dirty.end`, which must not exceed the last stable offset.
    /// Tombstones and markers are kept for `delete.retention.ms` plus `delay_ms`. Does no I/O.
    pub fn begin_remote_cleaning(
        &self,
        dirty: Range<Offset>,
        map: OffsetMap,
        now: Millis,
        delay_ms: i64,
        _: &Permit,
    ) -> RemoteCleaning {
        let mut rules = self.rules(dirty.end, now);
        rules.delete_retention_ms = rules.delete_retention_ms.saturating_add(delay_ms);
        RemoteCleaning::new(self, dirty.start, rules, Upgrade::new(self.epochs.clone()), map)
    }

    fn rules(&self, upper: Offset, now: Millis) -> Rules {
        let epochs = self.epochs.entries().iter().filter(|(epoch, _)| epoch.0 > 0);
        Rules {
            last_records: self.producers.last_records(),
            last_mapped: SortedMap::new(),
            epoch_starts: epochs.map(|&(_, start)| start).collect(),
            upper,
            now,
            date: now,
            delete_retention_ms: self.options.delete_retention_ms,
            keep_deletes_from: upper,
            by_value: None,
        }
    }

    /// Replaces the original segments with a cleaned group. The swap is durable once [`RemovalJob::make_durable`] has
    /// run. Returns `Ok(Err(..))`, with nothing changed, if the log has changed in the meantime; the caller then
    /// discards the group and abandons the job.
    ///
    /// # Errors
    /// `Io`; the log is poisoned unless nothing was changed.
    pub fn swap_in(&mut self, cleaned: Cleaned) -> Result<Result<RemovalJob, Cleaned>, LogError> {
        self.refuse_if_poisoned()?;
        let Some(at) = self.place_of_originals(&cleaned) else { return Ok(Err(cleaned)) };
        self.leave_journal_below(self.segments[at + cleaned.originals.len()].base())?;
        // Keep the original files open for their current readers, since new files take over their names. The log and
        // the group have one reference each. A group may have more segments than the process can have open files.
        for (files, _) in cleaned.originals.iter().filter(|(files, _)| Arc::strong_count(files) > 2) {
            files.retire(&self.files).context("open", &files.path(Kind::Log))?;
        }
        self.cleaned_to_swap(&cleaned)?;
        let result = self.swap_files(at, &cleaned);
        if result.is_err() {
            self.sync.poison();
        }
        let job = result?;
        let count = cleaned.originals.len();
        for (files, _) in &cleaned.originals {
            self.checkpoint.files.unsynced.remove(&files.base());
        }
        assert!(at + count < self.segments.len(), "compaction never replaces the active segment");
        if let Some((epoch, offset)) = cleaned.first_given_epoch
            && self.start < self.segments[at + count].base()
            && self.epochs.assign_first(epoch, offset.max(self.start))
        {
            self.epochs_unwritten = true;
            self.checkpoint.changed = true;
        }
        self.segments.splice(at..at + count, [cleaned.segment]);
        self.debug_assert_segments();
        self.checkpoint.changed |= self.changed_txn_checksums().is_some();
        Ok(Ok(job))
    }

    /// Notes that everything below `to` is clean, after all groups have been swapped in. Does nothing if the log was
    /// truncated since the job began.
    pub fn finish_cleaning(&mut self, cleaning: &Cleaning, to: Offset) {
        if cleaning.generation == self.generation {
            self.set_cleaned_to(Some(to.min(self.end)));
        }
    }

    /// Invalidates running jobs after a truncation to `end`. The compacted range below `end` stays clean.
    pub(super) fn on_truncated(&mut self, end: Offset) {
        self.generation += 1;
        self.checkpoint.summarized_end = 0;
        self.set_cleaned_to(self.rare.cleaned_to.map(|to| to.min(end)));
    }

    /// Returns the index of the group's first original segment, if all originals are unchanged and none is active.
    fn place_of_originals(&self, cleaned: &Cleaned) -> Option<usize> {
        let (first, _) = cleaned.originals.first()?;
        let at = self.segments.binary_search_by_key(&first.base(), Segment::base).ok()?;
        let there = self.segments.get(at..at + cleaned.originals.len())?;
        let is_same = |(segment, (files, size)): (&Segment, &(Arc<_>, u32))| {
            Arc::ptr_eq(&segment.files, files) && segment.size == *size
        };
        let fits =
            there.iter().zip(&cleaned.originals).all(is_same) && at + there.len() < self.segments.len();
        (fits && cleaned.generation == self.generation).then_some(at)
    }

    /// Renames the `.cleaned` files to `.swap`, which commits the swap: recovery completes it from here. On failure the
    /// renames are undone.
    fn cleaned_to_swap(&mut self, cleaned: &Cleaned) -> Result<(), LogError> {
        let path = |kind: Kind, suffix: &str| self.dir.join(kind.name(cleaned.segment.base()) + suffix);
        for (at, &kind) in cleaned.kinds.iter().enumerate() {
            let Err(error) = cleaned.disk.rename(&path(kind, CLEANED), &path(kind, SWAP)) else { continue };
            for &done in cleaned.kinds[..at].iter().rev() {
                if cleaned.disk.rename(&path(done, SWAP), &path(done, CLEANED)).is_err() {
                    self.sync.poison();
                }
            }
            return Err(LogError::io("rename", &path(kind, CLEANED), error));
        }
        Ok(())
    }

    /// Renames the originals to `.deleted` and the `.swap` files to their final names. The oldest original is renamed
    /// first, so that a crash never keeps an older record while losing a newer one.
    fn swap_files(&mut self, at: usize, cleaned: &Cleaned) -> Result<RemovalJob, LogError> {
        let mut job = RemovalJob::new(&cleaned.disk, &self.dir);
        for (index, segment) in self.segments[at..at + cleaned.originals.len()].iter().enumerate() {
            // Keep the producer snapshot at the group's base offset, since a segment still starts there.
            let kinds = Kind::ALL.into_iter().filter(|&kind| index > 0 || kind != Kind::Snapshot);
            mark_deleted(segment, kinds, &*cleaned.disk, &mut job)?;
        }
        for &kind in &cleaned.kinds {
            let path: PathBuf = self.dir.join(kind.name(cleaned.segment.base()));
            let swap = self.dir.join(kind.name(cleaned.segment.base()) + SWAP);
            cleaned.disk.rename(&swap, &path).context("rename to", &path)?;
        }
        Ok(job)
    }
}
