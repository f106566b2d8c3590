//! Bare logs: small logs whose folder holds their only segment and `partition.metadata`, and nothing derived.
//!
//! Indexes, leader epochs and a producer snapshot would cost four more files for each log, while one read of a small
//! segment rebuilds them all. A bare log's recovery point stays at 0, so every start verifies its batches. Kafka also
//! rebuilds everything for a segment that has no offset index, even after a clean shutdown.
//!
//! A log that has ever written a derived file is never bare again: that file would be trusted and must be kept current.

use chronik_types::Offset;

use super::open::Open;
use super::{Context, Log, Recovery};
use crate::checkpoint::partition_metadata;
use crate::disk::Mode;
use crate::error::LogError;
use crate::segment::{Kind, Segment};

/// The largest size of a bare log, in bytes.
const BARE_BYTES_MAX: u32 = 32 << 10;

/// Whether a folder with these names holds no derived files, and nothing that opening would have to tidy.
pub(crate) fn is_bare_folder<'a>(names: impl Iterator<Item = &'a str>) -> bool {
    let mut names = names.filter(|name| !super::aside::is_aside(name));
    names.next().and_then(Kind::parse) == Some((Kind::Log, Offset::ZERO))
        && names.next() == Some(partition_metadata::NAME)
        && names.next().is_none()
}

impl Log {
    /// Whether the log is small and has no index, epoch or snapshot files, so that it can do without them.
    pub fn is_bare(&self) -> bool {
        !self.checkpoint.has_files
            && matches!(&self.segments[..], [only] if only.base() == Offset::ZERO && only.size <= BARE_BYTES_MAX)
    }

    /// Sets whether checkpoints and closing skip the log for as long as it is bare.
    pub fn keep_bare(&mut self, keeps_bare: bool) {
        self.checkpoint.keeps_bare = keeps_bare;
    }

    pub(super) fn stays_bare(&self) -> bool {
        self.checkpoint.keeps_bare && self.is_bare()
    }

    /// Reads a bare folder into a log that has no segments yet. Returns false unless the segment is small, intact and
    /// known to be durable; this log must then be dropped, and the folder recovered like any other.
    pub(super) fn read_bare(&mut self, open: &Open, recovery: &mut Recovery) -> Result<bool, LogError> {
        let mut segment = Segment::new(&self.dir, Offset::ZERO, 0, open.now);
        segment.gauge = Some(Box::default());
        let path = segment.files.path(Kind::Log);
        let Ok(file) = self.files.disk().open(&path, Mode::Read) else { return Ok(false) };
        let len = file.len().context("get the size of", &path)?;
        if len == 0 || len > u64::from(BARE_BYTES_MAX) || open.recovery_point > Offset::ZERO {
            return Ok(false);
        }
        self.segments.reserve_exact(1);
        self.segments.push(segment);
        self.end = Offset::ZERO;
        let is_intact = self.scan_batches(0, (&*file, len), recovery)?.is_none();
        let is_durable = self.end == open.known_durable || open.clean && self.end > open.known_durable;
        if !is_intact || !is_durable || self.start > self.end {
            return Ok(false);
        }
        self.epochs.truncate_from_start(self.start);
        (self.checkpoint.changed, self.epochs_unwritten) = (true, true);
        if !open.clean {
            self.sync.defer();
        }
        Ok(true)
    }
}
