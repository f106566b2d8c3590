//! Recognizes the retries of batches that were appended before the producer state was last loaded.
//!
//! A producer may retry its last five batches, but Kafka's producer snapshot holds only the last one. The other four
//! are read from the log only when a retry arrives, which keeps startup and truncation fast. The read can block on the
//! disk, once for each producer that had several requests in flight when the state was loaded.

use chronik_types::{Offset, ProducerId};

use super::{Context, Log};
use crate::error::LogError;
use crate::segment::{HeaderScan, Kind, ScanError};
use chronik_records::batch::{Header, OwnedHeader};

/// How many bytes before a producer's oldest known batch are searched: more than four batches of the default maximum
/// size.
const SEARCHED_BYTES: u32 = 5 << 20;

impl Log {
    /// Reloads the producer's earlier batches, if `header` may be a retry of a batch that the snapshot omitted.
    pub(super) fn reload_retried(&mut self, header: Header<'_>) -> Result<(), LogError> {
        if let Some(end) = self.producers.omitted_before(header) {
            let older = self.batches_before(header.producer_id(), end)?;
            self.producers.remember_older(header.producer_id(), &older);
        }
        Ok(())
    }

    /// Returns the headers of a producer's data batches shortly before `end`, newest first.
    fn batches_before(&self, producer: ProducerId, end: Offset) -> Result<Vec<OwnedHeader>, LogError> {
        let mut headers = Vec::new();
        let mut left = SEARCHED_BYTES;
        for segment in self.segments.iter().rev().filter(|segment| segment.base() < end) {
            let path = segment.files.path(Kind::Log);
            let log = segment.files.log(&self.files).context("open", &path)?;
            let from = segment.floor_near(&self.files, end, left).context("read the index of", &path)?;
            let newer = headers.len();
            for found in HeaderScan::new(&*log, from, segment.size) {
                let header = match found {
                    Ok((_, header)) if header.view().base_offset() < end => header,
                    // Stop at damage without an error. The next read of that batch reports it.
                    Ok(_) | Err(ScanError::Bad { .. }) => break,
                    Err(ScanError::Io(error)) => return Err(LogError::io("read", &path, error)),
                };
                left = left.saturating_sub(header.view().size() as u32);
                if header.view().producer_id() == producer && !header.view().is_control() {
                    headers.push(header);
                }
            }
            headers[newer..].reverse();
            if from > 0 || left == 0 {
                break;
            }
        }
        Ok(headers)
    }
}

#[cfg(test)]
mod tests {
    use chronik_types::permit::Permit;
    use std::sync::Arc;

    use chronik_types::{ErrorCode, LeaderEpoch, Millis, ProducerEpoch};

    use super::*;
    use crate::LogOptions;
    use crate::disk::memory::MemoryDisk;
    use crate::files::Files;
    use crate::log::tests::opening;
    use chronik_records::batch::{BatchBuilder, Codec, Compression, NewRecord, Origin};

    fn send(log: &mut Log, producer: i64, sequence: i32) -> Result<i64, ErrorCode> {
        send_in(log, LeaderEpoch(0), producer, sequence)
    }

    fn send_in(log: &mut Log, epoch: LeaderEpoch, producer: i64, sequence: i32) -> Result<i64, ErrorCode> {
        let builder = BatchBuilder::new(Compression::of(Codec::None));
        let mut builder = builder.producer(ProducerId(producer), ProducerEpoch(0), sequence);
        builder.push(NewRecord { timestamp: Millis(5), key: None, value: Some(&[1; 90]), headers: &[] });
        let appended = log.append(&mut builder.build_validated(), epoch, Origin::Client, Millis(5));
        appended.map(|appended| appended.first_offset.0).map_err(|error| error.code())
    }

    #[test]
    fn the_last_five_batches_of_the_two_previous_leaders_can_be_retried_after_newer_ones() {
        let files = Files::new(Arc::new(MemoryDisk::new(1)), 8);
        let mut log = Log::open(&files, opening(LogOptions::default(), 0, 0, false)).unwrap().0;
        for sequence in 0..40 {
            assert_eq!(send_in(&mut log, LeaderEpoch(sequence / 10), 0, sequence), Ok(sequence.into()));
        }
        let known: Vec<_> =
            (0..40).flat_map(|sequence| send_in(&mut log, LeaderEpoch(3), 0, sequence)).collect();
        assert_eq!(known, [15, 16, 17, 18, 19, 25, 26, 27, 28, 29, 35, 36, 37, 38, 39]);
    }

    #[test]
    fn a_leader_that_has_just_started_recognizes_the_last_five_batches_of_the_previous_one() {
        let files = Files::new(Arc::new(MemoryDisk::new(1)), 8);
        let mut log = Log::open(&files, opening(LogOptions::default(), 0, 0, false)).unwrap().0;
        for sequence in 0..10 {
            send(&mut log, 0, sequence).unwrap();
        }
        log.close().unwrap();
        let mut log = Log::open(&files, opening(LogOptions::default(), 0, 10, true)).unwrap().0;
        for sequence in 10..20 {
            send_in(&mut log, LeaderEpoch(1), 0, sequence).unwrap();
        }
        let known: Vec<_> =
            (0..20).flat_map(|sequence| send_in(&mut log, LeaderEpoch(1), 0, sequence)).collect();
        assert_eq!(known, [5, 6, 7, 8, 9, 15, 16, 17, 18, 19]);
    }

    #[test]
    fn the_snapshot_of_a_deleted_segment_is_not_loaded() {
        let files = Files::new(Arc::new(MemoryDisk::new(1)), 8);
        let mut log = Log::open(&files, opening(LogOptions::default(), 0, 0, false)).unwrap().0;
        for sequence in 0..2 {
            send(&mut log, 0, sequence).unwrap();
            log.roll(Millis(5)).unwrap();
        }
        for (kind, base) in [(Kind::Log, 0), (Kind::Log, 1), (Kind::Snapshot, 2)] {
            log.remove_if_there(&kind.name(Offset(base))).unwrap();
        }
        drop(log);
        let mut log = Log::open(&files, opening(LogOptions::default(), 2, 0, false)).unwrap().0;
        assert_eq!(send(&mut log, 0, 2), Ok(2));
    }

    #[test]
    fn the_last_five_batches_can_be_retried_after_a_restart_and_after_a_truncation() {
        let options = LogOptions { segment_bytes: 1000, index_interval_bytes: 100, ..LogOptions::default() };
        for is_clean in [true, false] {
            let disk = MemoryDisk::new(1);
            let files = Files::new(Arc::new(disk.clone()), 8);
            let mut log = Log::open(&files, opening(options.clone(), 0, 0, false)).unwrap().0;
            for offset in 0..20 {
                assert_eq!(send(&mut log, offset % 2, offset as i32 / 2), Ok(offset));
            }
            log.close().unwrap();
            let mut log = Log::open(&files, opening(options.clone(), 0, 20, is_clean)).unwrap().0;
            assert_eq!(
                [5, 6, 7, 8, 9].map(|sequence| send(&mut log, 0, sequence)),
                [10, 12, 14, 16, 18].map(Ok)
            );
            log.truncate_to(Offset(18), Millis(5), &Permit::for_own_log()).unwrap();
            assert_eq!(send(&mut log, 1, 4), Ok(9));

            let before = disk.operations();
            assert_eq!(send(&mut log, 1, 3), Err(ErrorCode::OutOfOrderSequenceNumber));
            assert_eq!((disk.operations(), log.end_offset()), (before, Offset(18)));
        }
    }
}
