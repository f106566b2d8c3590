//! Encodes a metadata snapshot in the layout of Kafka's `RecordsSnapshotWriter`: record batches between control
//! batches, with offsets starting at zero.

use chronik_metadata::records::Change;
use chronik_raft::ControlRecord;
use chronik_records::batch::BatchBuilder;
use chronik_types::{LeaderEpoch, Millis, Offset};

use crate::metadata_batch;

/// The maximum number of records per batch.
pub(crate) const BATCH_RECORDS: usize = 1024;

/// A snapshot that is being written.
pub struct SnapshotFile {
    /// The bytes encoded so far, less those that the writer has taken.
    pub bytes: Vec<u8>,
    next: i64,
    epoch: LeaderEpoch,
    now: Millis,
}

impl SnapshotFile {
    /// Creates an empty snapshot. `epoch` is that of the last log record it covers, and goes into every batch.
    pub fn new(epoch: LeaderEpoch, now: Millis) -> SnapshotFile {
        SnapshotFile { bytes: Vec::new(), next: 0, epoch, now }
    }

    /// Adds a control batch.
    pub fn control(&mut self, records: &[ControlRecord]) {
        self.batch(metadata_batch::control(self.now, records), records.len());
    }

    /// Adds metadata records.
    pub fn changes(&mut self, changes: &[Change]) {
        for changes in changes.chunks(BATCH_RECORDS) {
            self.batch(metadata_batch::changes(self.now, changes), changes.len());
        }
    }

    fn batch(&mut self, batch: BatchBuilder, records: usize) {
        let batch = batch.base_offset(Offset(self.next)).leader_epoch(self.epoch);
        self.next += records as i64;
        self.bytes.extend_from_slice(&batch.build());
    }
}
