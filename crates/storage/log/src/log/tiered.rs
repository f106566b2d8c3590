//! The front of a tiered log (KIP-405): the records from its start to its *local* start are only in the object store.
//!
//! The local start is not persisted: it is the first segment's base offset. Deleting a local segment does not raise the
//! log start offset, because that would delete the records from the store too. The leader epochs and the producer state
//! still describe the whole log. They cannot be rebuilt from deleted batches, so they are made durable before the local
//! start moves.

use std::ops::Range;

use bytes::Bytes;
use chronik_types::permit::Permit;
use chronik_types::{LeaderEpoch, Millis, Offset};

use super::checkpoint::EPOCHS;
use super::retention::{largest_timestamp, last_change};
use super::{Context, Log, RemovalJob};
use crate::checkpoint::epochs;
use crate::disk::replace_file;
use crate::epochs::Epochs;
use crate::error::LogError;
use crate::producers::Producers;
use crate::segment::{Kind, Segment};

/// The state of a log's first segment with respect to local retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Offload {
    /// The segment stays until the log changes, or until the given time.
    NotDue(Option<Millis>),
    /// The segment has expired, but the object store does not have all of it.
    AwaitsUpload,
    /// The segment can be deleted after the log's next checkpoint.
    AwaitsCheckpoint,
    /// The segment with this base offset can be deleted.
    Due(Offset),
}

/// The part of a log that is in the object store, for a replica that does not copy it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemotePart {
    /// The log start offset.
    pub start: Offset,
    /// The offset at which the local log continues.
    pub end: Offset,
    /// The leader epochs, each with its first offset. Those outside of the part are ignored.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The producer snapshot at `end`; empty if there are no producers.
    pub producer_snapshot: Bytes,
}

impl RemotePart {
    /// Whether the offsets are in order and the snapshot is intact.
    pub fn is_valid(&self) -> bool {
        let snapshot = &self.producer_snapshot;
        (Offset::ZERO..=self.end).contains(&self.start)
            && (snapshot.is_empty() || Producers::is_snapshot(snapshot))
    }
}

impl Log {
    /// Whether the topic uses tiered storage.
    pub fn is_tiered(&self) -> bool {
        self.options.tiering.is_some()
    }

    /// Whether the log is tiered and its segments are uploaded, so that local retention applies to it.
    pub fn is_offloaded(&self) -> bool {
        self.options.tiering.is_some_and(|tiering| tiering.copies)
    }

    /// The first offset that can be read from the local disk. It is above the start only in a tiered log.
    pub fn local_start_offset(&self) -> Offset {
        self.segments.first().map_or(self.start, |first| first.base().max(self.start))
    }

    /// The offsets of the first local segment, from the local start on.
    pub fn first_segment(&self) -> Range<Offset> {
        self.local_start_offset()..self.segments.get(1).map_or(self.end, Segment::base)
    }

    /// Applies `local.retention.ms` and `local.retention.bytes` to the first segment, given that the store has all
    /// records from the local start to `covered`. Deletes nothing, but rolls an expired active segment, so that it gets
    /// uploaded.
    ///
    /// # Errors
    /// The log is poisoned, or a segment cannot be read or rolled.
    pub fn plan_offload(
        &mut self,
        now: Millis,
        high_watermark: Offset,
        covered: Offset,
    ) -> Result<Offload, LogError> {
        self.refuse_if_poisoned()?;
        let total = self.size_bytes();
        let end = self.segments.get(1).map_or(self.end, Segment::base);
        let tiering = self.options.tiering.filter(|tiering| tiering.copies && end <= high_watermark);
        let first = self.segments.first_mut().filter(|first| first.base() < end);
        let Some((tiering, first)) = tiering.zip(first) else { return Ok(Offload::NotDue(None)) };
        let base = first.base();
        let rest = total - u64::from(first.size);
        if !u64::try_from(tiering.local_retention_bytes).is_ok_and(|bytes| rest >= bytes) {
            if tiering.local_retention_ms < 0 {
                return Ok(Offload::NotDue(None));
            }
            let mut since = largest_timestamp(first, &self.files)?;
            if since > now {
                // A timestamp in the future must not keep the disk full, so use the file's age. Deleting an uploaded
                // segment early loses nothing.
                since = since.min(last_change(first, &**self.files.disk())?);
            }
            let deadline = Millis(since.0.saturating_add(tiering.local_retention_ms).saturating_add(1));
            if now < deadline {
                return Ok(Offload::NotDue(Some(deadline)));
            }
        }
        if self.segments.len() == 1 {
            self.roll(now)?;
        }
        let checkpoint = &self.checkpoint;
        Ok(if end > covered.max(self.start) {
            Offload::AwaitsUpload
        } else if end > checkpoint.recovery_point
            || checkpoint.files.unsynced.contains(&end)
            || checkpoint.is_running
        {
            Offload::AwaitsCheckpoint
        } else {
            Offload::Due(base)
        })
    }

    /// Deletes the first segment if [`Log::plan_offload`] finds it due. The start stays where it is.
    ///
    /// Call [`RemovalJob::make_durable`] before the next segment is deleted. Otherwise a crash could bring this one
    /// back without the next, and reads would skip the gap.
    ///
    /// # Errors
    /// The log is poisoned, or a segment cannot be read, rolled, released from the journal or renamed.
    pub fn offload(
        &mut self,
        now: Millis,
        high_watermark: Offset,
        covered: Offset,
        _: &Permit,
    ) -> Result<Option<RemovalJob>, LogError> {
        let Offload::Due(base) = self.plan_offload(now, high_watermark, covered)? else { return Ok(None) };
        assert!(self.segments.len() > 1, "the active segment is never offloaded");
        let end = self.segments[1].base();
        assert!(
            end <= covered.max(self.start),
            "a local segment is deleted only if remote segments cover it"
        );
        assert!(end <= high_watermark, "only committed records leave the disk");
        self.leave_journal_below(base.next())?;
        let mut job = RemovalJob::new(self.files.disk(), &self.dir);
        let start = self.start;
        self.mark_first_deleted(&mut job)?;
        assert_eq!(
            self.start, start,
            "deleting a local segment never moves the start offset of a tiered log"
        );
        Ok(Some(job))
    }

    /// Whether [`Log::start_after_remote`] may be called. It is false while a checkpoint job runs, since that could
    /// overwrite the new leader epoch checkpoint.
    pub fn can_start_after_remote(&self, remote: &RemotePart) -> bool {
        self.is_tiered() && remote.end >= self.end && !self.checkpoint.is_running
    }

    /// Durably removes all local records, and continues at the end of `remote`, which must be valid. The caller must
    /// first lower the offsets that `log-bounds` records for this log, because a crash may leave an empty log that ends
    /// at its start offset.
    ///
    /// # Errors
    /// `DiskFull`, after which the log may be empty and end at its start; `Io`, after which the log is poisoned.
    pub fn start_after_remote(
        &mut self,
        remote: &RemotePart,
        now: Millis,
        permit: &Permit,
    ) -> Result<(), LogError> {
        assert!(
            remote.is_valid() && self.can_start_after_remote(remote),
            "only a tiered log skips, and only forward"
        );
        self.refuse_if_poisoned()?;
        if !matches!(&self.segments[..], [only] if only.size == 0) {
            self.truncate_fully_and_start_at(remote.start, now, permit)?;
        }
        if self.segments.is_empty() {
            return Err(LogError::DiskFull { what: "create a segment in", path: self.dir.to_path_buf() });
        }
        let mut epochs = Epochs::from_entries(remote.epochs.iter().copied());
        epochs.truncate_from_start(remote.start);
        epochs.truncate_from_end(remote.end);
        let expiration_ms = self.options.producers.expiration_ms;
        let producers =
            Producers::from_snapshot(&remote.producer_snapshot, now, expiration_ms).unwrap_or_default();
        if let Err(error) = self.write_state(remote, &epochs, &producers) {
            self.poison_on_error(|log| {
                if error.is_disk_full() { log.roll_back(true, now) } else { Err(error.clone()) }
            })?;
            return Err(error);
        }
        self.poison_on_error(|log| log.move_empty_segment(remote.end, now))?;
        (self.start, self.epochs, self.epochs_unwritten, self.producers) =
            (remote.start, epochs, false, producers);
        self.assert_offsets();
        Ok(())
    }

    /// Durably writes the producer snapshot and the leader epochs of the remote part. They lie beyond the log's present
    /// end, so if a crash follows, opening the log discards them.
    fn write_state(
        &mut self,
        remote: &RemotePart,
        epochs: &Epochs,
        producers: &Producers,
    ) -> Result<(), LogError> {
        self.checkpoint.has_files = true;
        if remote.start < self.start {
            self.set_unlisted()?;
        }
        let snapshot = (Kind::Snapshot.name(remote.end), producers.to_snapshot());
        for (name, bytes) in [snapshot, (EPOCHS.to_owned(), epochs::format(epochs.entries()).into_bytes())] {
            let path = self.dir.join(name);
            replace_file(&**self.files.disk(), &path, &bytes).context("write", &path)?;
        }
        Ok(())
    }

    /// Gives the log's only segment, which is empty, the base offset `base`. One rename does that atomically.
    fn move_empty_segment(&mut self, base: Offset, now: Millis) -> Result<(), LogError> {
        self.on_truncated(base);
        let former = self.active().base();
        if former != base {
            self.segments[0].release(&self.files)?;
            let from = self.dir.join(Kind::Log.name(former));
            let to = self.dir.join(Kind::Log.name(base));
            let disk = self.files.disk();
            disk.rename(&from, &to).and_then(|()| disk.sync_dir(&self.dir)).context("rename to", &to)?;
            Kind::ALL.into_iter().try_for_each(|kind| self.remove_if_there(&kind.name(former)))?;
            self.segments[0] = Segment::new(&self.dir, base, 0, now);
        }
        (self.end, self.sync.durable, self.checkpoint.recovery_point) = (base, base, base);
        self.set_cleaned_to(None);
        self.checkpoint.changed = true;
        self.sync.defer();
        Ok(())
    }
}

#[cfg(test)]
mod tests;
