//! Read-ahead for a reader that goes through an uncached segment, so that the disk works while the previous response is
//! being sent.
//!
//! The job leaves the batches in the page cache, with their checksums verified, and holds one chunk at a time. It
//! works without the kernel's read-ahead, which is off on all but quick devices.
//!
//! Batches that came from the disk are dropped from the page cache again once their readers are well past them, so that
//! a long backlog does not displace the recent records of other logs.

use std::ops::Range;
use std::sync::Arc;

use super::read::{Plan, ReadSlice, Start};
use crate::files::Files;
use crate::segment::{BatchScan, SegmentFiles};

/// How many reads of the current size a job covers. The next job begins when the reader reaches the bytes that this one
/// has read.
const READS_AHEAD: usize = 4;
/// The bounds of the number of bytes that a job reads.
const AHEAD_MIN: usize = 256 << 10;
const AHEAD_MAX: usize = 8 << 20;
/// How much is read at a time. It fits into the processor's cache, where it is verified.
const CHUNK: usize = 512 << 10;

/// A job that brings batches into the page cache and verifies them.
#[derive(Debug)]
#[must_use]
pub struct ReadAhead {
    files: Arc<Files>,
    segment: Arc<SegmentFiles>,
    /// The batches that start in this range are read.
    positions: Range<u32>,
    /// The segment's size when the job was made, and how often it had been truncated.
    size: u32,
    truncations: u32,
}

impl ReadSlice {
    /// Whether an earlier read of this reader waited for the disk, and read-ahead has not covered this read yet.
    pub fn awaits_read_ahead(&self) -> bool {
        let range = self.plan.as_ref().and_then(Plan::prepared);
        range.is_some_and(|prepared| prepared.len() < self.size_hint())
    }

    /// Returns a job that reads ahead for this read and the following reads. Returns `None` if the reader has not had
    /// to wait for the disk, or if enough has been read ahead already.
    pub fn read_ahead(&self) -> Option<ReadAhead> {
        let plan = self.plan.as_ref()?;
        let prepared = plan.prepared()?;
        let ahead = (READS_AHEAD * self.size_hint()).clamp(AHEAD_MIN, AHEAD_MAX);
        let end = (prepared.end as usize + ahead.max(self.size_hint())).min(plan.end as usize) as u32;
        let is_due = prepared.len() < self.size_hint() + ahead && prepared.end < end;
        is_due.then(|| ReadAhead {
            files: Arc::clone(&plan.files),
            segment: Arc::clone(&plan.segment),
            positions: prepared.end..end,
            size: plan.end,
            truncations: plan.truncations,
        })
    }
}

impl Plan {
    /// For a read that continues one that waited for the disk, returns the range from its start that is already known
    /// to be intact.
    fn prepared(&self) -> Option<Range<u32>> {
        let Start::Exact(position) = self.start else { return None };
        (self.continues_cold && position < self.end)
            .then(|| position..self.segment.readers.intact_to(position).min(self.end))
    }
}

impl ReadAhead {
    /// Runs the job. Blocks, and needs no lock. Stops silently at the first error; the actual read reports it later.
    pub fn run(self) {
        let Ok(log) = self.segment.log(&self.files) else { return };
        let readers = &self.segment.readers;
        let Range { start, end } = self.positions;
        readers.note_disk_read(start, self.size);
        let was_cached = log.is_cached(start.into(), (end - start) as usize);
        let mut scan = BatchScan::new(&*log, start, self.size).in_chunks_of(CHUNK);
        let mut verified = start;
        while verified < end
            && let Some(next) = scan.skip_intact()
        {
            verified = next;
        }
        readers.note_verified(start..verified, self.truncations);
        if !was_cached && let Some(passed) = readers.note_read_ahead(start..verified) {
            log.advise_unneeded(passed.start.into(), passed.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_types::{LeaderEpoch, Millis, Offset};

    use super::*;
    use crate::disk::memory::MemoryDisk;
    use crate::log::tests::{batch, opening};
    use crate::{Log, LogOptions};
    use chronik_records::batch::Origin;

    /// A log of 100 batches of 100 records, of about 10 KB each.
    fn filled() -> (MemoryDisk, Log) {
        let disk = MemoryDisk::new(1);
        let files = Files::new(Arc::new(disk.clone()), 8);
        let mut log = Log::open(&files, opening(LogOptions::default(), 0, 0, false)).unwrap().0;
        for _ in 0..100 {
            log.append(&mut batch(100, 1), LeaderEpoch(0), Origin::Client, Millis(0)).unwrap();
        }
        (disk, log)
    }

    fn plan(log: &Log, from: i64) -> ReadSlice {
        log.read(Offset(from), 15_000, log.end_offset(), true).unwrap()
    }

    #[test]
    fn only_a_reader_that_continues_from_the_disk_is_read_ahead_of_and_not_far() {
        let (disk, log) = filled();
        plan(&log, 0).load().unwrap();
        assert!(plan(&log, 100).read_ahead().is_none() && !plan(&log, 100).awaits_read_ahead());
        disk.set_cached(false);
        plan(&log, 100).load().unwrap();
        disk.set_cached(true);
        assert!(plan(&log, 300).read_ahead().is_none() && plan(&log, 200).awaits_read_ahead());
        let mut jobs = 0;
        for from in (200..3000).step_by(100) {
            if let Some(job) = plan(&log, from).read_ahead() {
                assert!(job.positions.len() <= 15_000 + AHEAD_MIN);
                job.run();
                jobs += 1;
            }
            assert!(!plan(&log, from).awaits_read_ahead());
            plan(&log, from).load().unwrap();
        }
        assert!((2..8).contains(&jobs), "{jobs}");
    }

    #[test]
    fn a_batch_is_verified_in_chunks_of_any_size() {
        let (disk, log) = filled();
        let size = plan(&log, 0).load().unwrap().len();
        disk.flip(&log.file_of(Offset(0)), 3 * size - 1, 0);
        let file = log.segments[0].files.log(&log.files).unwrap();
        for chunk in [1, 100, size - 1, size, size + 1, 5 * size] {
            let mut scan = BatchScan::new(&*file, 0, log.segments[0].size).in_chunks_of(chunk);
            assert_eq!(
                [(); 3].map(|()| scan.skip_intact()),
                [Some(size as u32), Some(2 * size as u32), None]
            );
        }
    }

    #[test]
    fn damage_ends_the_job_and_fails_the_read_that_gets_there() {
        let (disk, log) = filled();
        let size = plan(&log, 0).load().unwrap().len();
        disk.flip(&log.file_of(Offset(0)), 3 * size + 500, 0);
        disk.set_cached(false);
        plan(&log, 100).load().unwrap();
        disk.set_cached(true);
        plan(&log, 200).read_ahead().unwrap().run();
        assert_eq!(plan(&log, 200).load().unwrap().len(), size);
        assert!(plan(&log, 300).load().is_err());
    }
}
