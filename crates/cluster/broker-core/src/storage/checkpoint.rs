//! The two snapshots that formatting writes: `bootstrap.checkpoint` and the metadata log's snapshot at offset 0.
//!
//! Both are what Kafka's `RecordsSnapshotWriter` produces: a control batch with the header, batches of records, a
//! control batch with the footer; epoch 0 throughout.
//!
//! Kafka 4.4 puts the bootstrap records into the snapshot at offset 0, but still reads `bootstrap.checkpoint`. Older
//! releases read only that file, so writing the records there serves all releases.

use chronik_metadata::cluster::InitialLevels;
use chronik_metadata::records::{Change, UserScramCredentialRecord};
use chronik_quorum::snapshot_file::SnapshotFile;
use chronik_raft::{ControlRecord, SnapshotFooter, SnapshotHeader, VoterSet};
use chronik_types::{LeaderEpoch, Millis};

/// `bootstrap.checkpoint`: the feature levels and users that a new cluster begins with.
pub(super) fn bootstrap(now: Millis, levels: &InitialLevels, users: &[UserScramCredentialRecord]) -> Vec<u8> {
    let mut file = SnapshotFile::new(LeaderEpoch(0), now);
    // The snapshot covers no log records, so it has no last timestamp.
    file.control(&[header(Millis(0))]);
    let mut records = levels.records();
    records.extend(users.iter().cloned().map(Change::new));
    file.changes(&records);
    file.control(&[ControlRecord::SnapshotFooter(SnapshotFooter)]);
    file.bytes
}

/// `00000000000000000000-0000000000.checkpoint`: the voters that a dynamic quorum begins with (KIP-853).
pub(super) fn voters(voters: &VoterSet, now: Millis) -> Vec<u8> {
    let mut file = SnapshotFile::new(LeaderEpoch(0), now);
    file.control(&[header(now), ControlRecord::KRaftVersion(1), ControlRecord::Voters(voters.clone())]);
    file.control(&[ControlRecord::SnapshotFooter(SnapshotFooter)]);
    file.bytes
}

fn header(last: Millis) -> ControlRecord {
    ControlRecord::SnapshotHeader(SnapshotHeader { last_contained_log_timestamp: last.0, history: None })
}

#[cfg(test)]
mod tests {
    use chronik_metadata::cluster::MetadataVersion;
    use chronik_raft::{DirectoryId, Endpoints, KRaftVersionRange, ReplicaKey, Voter};
    use chronik_types::{NodeId, uuid_from_text};

    use super::*;

    /// The output of Kafka 4.3.1's `kafka-storage.sh format --standalone`, in hexadecimal.
    const BOOTSTRAP: &str = include_str!("../../tests/fixtures/bootstrap.checkpoint.hex");
    const VOTERS: &str = include_str!("../../tests/fixtures/voters.checkpoint.hex");

    fn bytes(hex: &str) -> Vec<u8> {
        let digits: Vec<u32> = hex.chars().filter_map(|digit| digit.to_digit(16)).collect();
        digits.chunks(2).map(|pair| (pair[0] << 4 | pair[1]) as u8).collect()
    }

    /// Zeroes all timestamps in a snapshot, and the checksums that cover them.
    fn without_times(mut file: Vec<u8>, header_timestamp_at: usize) -> Vec<u8> {
        let mut at = 0;
        while at < file.len() {
            let len = 12 + u32::from_be_bytes(file[at + 8..at + 12].try_into().unwrap()) as usize;
            file[at + 17..at + 21].fill(0);
            file[at + 27..at + 43].fill(0);
            at += len;
        }
        file[header_timestamp_at..header_timestamp_at + 8].fill(0);
        file
    }

    /// The position of the timestamp in a snapshot's header record: after the batch header, the record's five one-byte
    /// fields, its key, the length of its value and the value's version.
    const HEADER_TIME: usize = 61 + 5 + 4 + 1 + 2;

    #[test]
    fn both_files_are_kafkas_byte_for_byte() {
        let levels = InitialLevels::of(MetadataVersion::from_name("4.3").unwrap());
        let ours = without_times(bootstrap(Millis(7), &levels, &[]), HEADER_TIME);
        assert_eq!(ours, without_times(bytes(BOOTSTRAP), HEADER_TIME));
        let directory = DirectoryId(uuid_from_text("cSWSmE8GQIaLosLJj17xIQ").unwrap());
        let set = VoterSet::new([Voter {
            key: ReplicaKey::new(NodeId(1), directory),
            endpoints: Endpoints::one("CONTROLLER", "127.0.0.1", 19193),
            versions: KRaftVersionRange { min: 0, max: 1 },
        }]);
        let ours = without_times(voters(&set, Millis(7)), HEADER_TIME);
        assert_eq!(ours, without_times(bytes(VOTERS), HEADER_TIME));
    }
}
