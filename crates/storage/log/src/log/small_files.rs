//! Cross-checks the files that have no checksum (indexes and the leader epoch checkpoint) against the batches before
//! they are used.
//!
//! A wrong epoch would make followers truncate valid records, a wrong timestamp would delete a segment too early, and a
//! wrong index entry would make readers skip records. Each check reads one batch.

use std::io;

use chronik_types::{LeaderEpoch, Offset};

use super::checkpoint::EPOCHS;
use super::{Context, Log, Recovery, Repairs};
use crate::disk::File;
use crate::epochs::Epochs;
use crate::error::LogError;
use crate::files::Files;
use crate::segment::{HeaderScan, Kind, Newest, ScanError, Segment, SegmentFiles};

/// Whether `position`, taken from an index, points at a batch that starts at or before `offset`.
pub(super) fn is_floor(log: &dyn File, position: u32, end: u32, offset: Offset) -> bool {
    let found = HeaderScan::new(log, position, end).next().and_then(Result::ok);
    found.is_some_and(|(_, header)| header.view().base_offset() <= offset)
}

/// Returns the base offset, epoch and max timestamp of the first batch that ends at or after `offset`.
fn batch_at(
    segment: &SegmentFiles,
    files: &Files,
    size: u32,
    offset: Offset,
) -> io::Result<Option<(Offset, LeaderEpoch, chronik_types::Millis)>> {
    let log = segment.log(files)?;
    let floor = segment.floor_in_file(files, offset)?;
    let floor = if is_floor(&*log, floor, size, offset) { floor } else { 0 };
    for found in HeaderScan::new(&*log, floor, size) {
        let (_, header) = found.map_err(ScanError::into_io)?;
        let header = header.view();
        if header.last_offset() >= offset {
            return Ok(Some((header.base_offset(), header.leader_epoch(), header.max_timestamp())));
        }
    }
    Ok(None)
}

/// Returns a segment's largest timestamp, after checking the time index against the batch that it points to. On a
/// mismatch, scans the segment instead.
pub(super) fn verified_max_timestamp(segment: &mut Segment, files: &Files) -> io::Result<Option<Newest>> {
    let newest = segment.newest(files)?;
    if segment.memory_index.is_some() {
        return Ok(newest);
    }
    let named = match newest {
        Some(newest) => batch_at(&segment.files, files, segment.size, newest.offset)?,
        None => batch_at(&segment.files, files, segment.size, segment.base())?,
    };
    let expected = newest.map_or(-1, |newest| newest.timestamp.0);
    if named.is_none_or(|(_, _, timestamp)| timestamp.0 == expected) {
        return Ok(newest);
    }
    let log = segment.files.log(files)?;
    let mut largest: Option<Newest> = None;
    for found in HeaderScan::new(&*log, 0, segment.size) {
        let (_, header) = found.map_err(ScanError::into_io)?;
        let header = header.view();
        if largest.is_none_or(|largest| header.max_timestamp() > largest.timestamp) {
            largest = Some(Newest { timestamp: header.max_timestamp(), offset: header.last_offset() });
        }
    }
    segment.newest = largest;
    segment.newest(files)
}

impl Log {
    /// Checks each epoch against the batch at its start offset, and rebuilds the epochs from all batches on a mismatch.
    pub(super) fn check_epochs(&mut self, recovery: &mut Recovery) -> Result<(), LogError> {
        let files = self.files.clone();
        let dir = self.dir.clone();
        let Some(first) = self.segments.iter().find(|segment| segment.size > 0) else { return Ok(()) };
        let begins = first.base();
        let mut fits = !self.epochs.entries().is_empty()
            || batch_at(&first.files, &files, first.size, begins)
                .context("read", &dir)?
                .is_none_or(|(_, epoch, _)| epoch.0 < 0);
        // Skip the epochs that end before the first local batch, as in the remote part of a tiered log. There is no
        // batch to check them against.
        let entries = self.epochs.entries();
        let local = &entries[entries.partition_point(|(_, start)| *start <= begins).saturating_sub(1)..];
        for &(epoch, start) in local.iter().filter(|(_, start)| *start < self.end) {
            let after = self.segments.partition_point(|segment| segment.base() <= start);
            let Some(segment) = self.segments.get(after.saturating_sub(1)) else { continue };
            let Some((base, found, _)) =
                batch_at(&segment.files, &files, segment.size, start).context("read", &dir)?
            else {
                continue;
            };
            let is_inside = base < start && start > begins && start > self.start;
            // A v0 or v1 message has no epoch, nor does the batch that Kafka's cleaner converts it to.
            let is_same = found == epoch || found == LeaderEpoch::NONE;
            fits &= !is_inside
                && (is_same || (self.options.compact || self.rare.cleaned_to.is_some()) && found > epoch);
        }
        if fits {
            return Ok(());
        }
        let remote = entries.iter().filter(|(_, start)| self.is_tiered() && *start < begins);
        let mut epochs = Epochs::from_entries(remote.copied());
        for segment in &self.segments {
            let path = segment.files.path(Kind::Log);
            let log = segment.files.log(&files).context("open", &path)?;
            for found in HeaderScan::new(&*log, 0, segment.size) {
                let (_, header) = found.map_err(ScanError::into_io).context("read", &path)?;
                let header = header.view();
                epochs.assign(header.leader_epoch(), header.base_offset());
            }
        }
        self.epochs = epochs;
        self.epochs_unwritten = true;
        self.checkpoint.changed = true;
        recovery.repairs.push(Repairs {
            path: dir.join(EPOCHS),
            position: 0,
            offset: begins,
            until: self.end,
            what: "it did not match the batches, and was rebuilt from them".to_owned(),
            is_lost: false,
        });
        Ok(())
    }
}
