//! Builds the batches of the metadata log and its snapshots. All records of a batch share one timestamp, because a
//! Kafka node halts on reading one that differs (`RecordsIterator.readRecord`).

use chronik_metadata::cluster::STEP_PARTITIONS;
use chronik_metadata::records::{Change, Record};
use chronik_raft::ControlRecord;
use chronik_records::batch::{BatchBuilder, Compression, NewRecord};
use chronik_types::Millis;

/// The size at which a batch of independent changes is closed. Kafka's nodes fetch batches of up to 8 MiB.
const DIVIDED_BYTES: usize = 256 << 10;

/// A batch of control records.
pub fn control(timestamp: Millis, records: &[ControlRecord]) -> BatchBuilder {
    let mut builder = BatchBuilder::new(Compression::None).control();
    for record in records {
        builder.push(NewRecord {
            timestamp,
            key: Some(&record.key()),
            value: Some(&record.value()),
            headers: &[],
        });
    }
    builder
}

/// A batch of metadata records.
pub fn changes(timestamp: Millis, changes: &[Change]) -> BatchBuilder {
    let mut builder = BatchBuilder::new(Compression::None);
    for change in changes {
        push(&mut builder, timestamp, change);
    }
    builder
}

/// Builds the batches of a decision. A decision is one atomic batch, unless it has more than `STEP_PARTITIONS` changes
/// and all are independent of each other. It may then be split, because any prefix of its changes is a valid outcome.
/// Adjacent changes to the same partition stay in one batch.
pub(crate) fn divided(timestamp: Millis, changes: &[Change]) -> Vec<BatchBuilder> {
    let is_independent = |change: &Change| {
        matches!(
            change.record,
            Record::PartitionChange(_) | Record::RemoveTopic(_) | Record::RemoveAccessControlEntry(_)
        )
    };
    if changes.len() <= STEP_PARTITIONS || !changes.iter().all(is_independent) {
        return vec![self::changes(timestamp, changes)];
    }
    let mut batches: Vec<BatchBuilder> = Vec::new();
    for group in
        changes.chunk_by(|one, next| one.partition().is_some() && one.partition() == next.partition())
    {
        let open = batches.pop_if(|batch| batch.size_uncompressed() < DIVIDED_BYTES);
        let mut batch = open.unwrap_or_else(|| BatchBuilder::new(Compression::None));
        for change in group {
            push(&mut batch, timestamp, change);
        }
        batches.push(batch);
    }
    batches
}

fn push(builder: &mut BatchBuilder, timestamp: Millis, change: &Change) {
    builder.push(NewRecord { timestamp, key: None, value: Some(&change.encode()), headers: &[] });
}

#[cfg(test)]
mod tests {
    use chronik_metadata::records::{NoOpRecord, PartitionChangeRecord};
    use chronik_types::PartitionIndex;

    use super::*;

    #[test]
    fn many_changes_are_divided_between_partitions() {
        let change = |at| {
            Change::new(PartitionChangeRecord { partition_id: PartitionIndex(at / 7), ..Default::default() })
        };
        let mut changes: Vec<Change> = (0..21_000).map(change).collect();
        let batches = divided(Millis(0), &changes);
        assert_eq!((batches.len(), batches.iter().map(BatchBuilder::len).sum()), (3, changes.len()));
        assert!(
            batches
                .iter()
                .all(|batch| batch.len() % 7 == 0 && batch.size_uncompressed() < DIVIDED_BYTES + 500)
        );
        changes.push(Change::new(NoOpRecord::default()));
        assert_eq!(divided(Millis(0), &changes).len(), 1, "other decisions are atomic");
    }
}
