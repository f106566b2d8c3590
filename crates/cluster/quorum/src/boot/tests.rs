//! Tests of startup from a metadata log with a snapshot: which parts are read, what raft is told, and how damage before
//! and after the snapshot's offset is handled.

use std::io::{ErrorKind, IoSlice};
use std::path::PathBuf;
use std::time::Duration;

use chronik_config::MetadataLogConfig;
use chronik_fakes::disk::{Failure, Fault, MemoryDisk, Operation};
use chronik_log::disk::{Disk, Mode};
use chronik_log::{LogBounds, LogOptions};
use chronik_metadata::cluster::ClusterOptions;
use chronik_metadata::records::ConfigRecord;
use chronik_raft::{DirectoryId, Endpoints, SnapshotContext, VoterSet};
use chronik_records::batch::{BatchBuilder, verify};
use chronik_types::permit::Permit;
use chronik_types::{Millis, NodeId};
use uuid::Uuid;

use super::*;
use crate::committed::read_unless_lost;
use crate::reserve::Reserve;
use crate::{ControllerOptions, metadata_batch};

const DIR: &str = "/d/__cluster_metadata-0";
const SEGMENT: &str = "/d/__cluster_metadata-0/00000000000000000000.log";
const NOW: Millis = Millis(5);
const VALUE_BYTES: usize = 32 << 10;

fn voters(count: i32) -> VoterSet {
    VoterSet::of_static("CONTROLLER", (1..=count).map(|id| (NodeId(id), "host".to_owned(), 9093)))
}

fn start(disk: &MemoryDisk, clean: bool, recovery_point: Offset) -> Result<Booted, LogError> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let endpoints = Endpoints::one("CONTROLLER", "host", 9093);
    load(Boot {
        files: Files::new(Arc::clone(&disk), 8),
        dir: DIR.into(),
        clean,
        recovery_point,
        log: Arc::new(LogOptions { retention_ms: -1, ..LogOptions::default() }),
        snapshots: MetadataLogConfig {
            segment_bytes: 1 << 30,
            segment_ms: i64::MAX,
            snapshot_bytes: u64::MAX,
            snapshot_interval_ms: 0,
            retention_bytes: -1,
            retention_ms: -1,
        },
        raft: RaftOptions::new(NodeId(1), DirectoryId(Uuid::from_u128(7)), "cluster", endpoints),
        bounds: LogBounds::open(&disk, Path::new("/d")),
        reserve: Arc::new(Reserve::new(&disk, Path::new("/d"), 0)),
        controller_options: Arc::new(ControllerOptions {
            cluster: ClusterOptions::default(),
            is_combined: false,
            feeds_changes: false,
            inter_broker_listener: "PLAINTEXT".into(),
            quorum_listener: "CONTROLLER".into(),
            request_timeout: Duration::ZERO,
            balance_interval: None,
            token_interval: Duration::ZERO,
        }),
        now: NOW,
    })
}

fn append(log: &mut Log, epoch: i32, batch: BatchBuilder) {
    let bytes = batch.base_offset(log.end_offset()).leader_epoch(LeaderEpoch(epoch)).build();
    log.append_as_follower(&verify(bytes).unwrap().unwrap(), NOW).unwrap();
}

fn large() -> BatchBuilder {
    let value = Some("v".repeat(VALUE_BYTES).into());
    metadata_batch::changes(NOW, &[Change::new(ConfigRecord { value, ..Default::default() })])
}

/// Returns the disk of a killed node and its recovery point. The log has one segment, with one record per batch. A
/// snapshot covers the offsets below `covered`, which hold `kraft.version` 1, a set of two voters, and the epochs 1 and
/// 2. They are followed by a record of epoch 2, and by a set of three voters in epoch 3.
fn written(covered: i64) -> (MemoryDisk, Offset) {
    let disk = MemoryDisk::new(1);
    let Booted { mut log, store, .. } = start(&disk, false, Offset::ZERO).unwrap();
    let control = |record| metadata_batch::control(NOW, &[record]);
    append(&mut log, 1, control(ControlRecord::KRaftVersion(1)));
    append(&mut log, 1, control(ControlRecord::Voters(voters(2))));
    (2..=covered).for_each(|_| append(&mut log, 2, large()));
    append(&mut log, 3, control(ControlRecord::Voters(voters(3))));
    log.sync().unwrap();
    store.record_log_bounds(&log);
    let id = SnapshotId { offset: Offset(covered), epoch: LeaderEpoch(2) };
    let context = SnapshotContext { id, kraft_version: 1, voters: Some(voters(2)) };
    store
        .write_snapshot(id, snapshots::encode(&ClusterState::default(), &context, "".into(), NOW, NOW))
        .unwrap();
    let done = log.begin_checkpoint().unwrap().unwrap().run();
    let recovery_point = log.finish_checkpoint(done).unwrap();
    disk.kill();
    (disk, recovery_point)
}

/// Returns the log state that raft must be given for the log that [`written`] creates.
fn expected(covered: i64) -> LogState {
    let epoch = |epoch, start| EpochStart { epoch: LeaderEpoch(epoch), start_offset: Offset(start) };
    LogState {
        start: Offset(covered),
        start_epoch: LeaderEpoch(2),
        end: Offset(covered + 2),
        committed: Offset::ZERO,
        epochs: vec![epoch(2, covered), epoch(3, covered + 1)],
        snapshot: Some(SnapshotId { offset: Offset(covered), epoch: LeaderEpoch(2) }),
        kraft_versions: vec![(Offset(covered - 1), 1)],
        voter_sets: vec![(Offset(covered - 1), voters(2)), (Offset(covered + 1), voters(3))],
    }
}

fn assert_is_whole(booted: &Booted, covered: i64) {
    assert_eq!((&booted.raft.log, booted.raft.has_lost_log), (&expected(covered), false));
    let epochs = [(1, 0), (2, 2), (3, covered + 1)].map(|(epoch, start)| (LeaderEpoch(epoch), Offset(start)));
    assert_eq!(booted.log.epochs(), epochs);
}

/// The position of a batch in the segment.
fn position_of(disk: &MemoryDisk, offset: usize) -> usize {
    let bytes = disk.content(Path::new(SEGMENT)).unwrap();
    BatchIter::new(&bytes).take(offset).map(|batch| batch.unwrap().as_bytes().len()).sum()
}

fn zero(disk: &MemoryDisk, position: usize) {
    let file = disk.open(Path::new(SEGMENT), Mode::Write).unwrap();
    file.write_all_at(&mut [IoSlice::new(&[0; 64])], position as u64).unwrap();
}

#[test]
fn a_start_does_not_read_what_the_snapshot_covers() {
    // A scan reads at most 1 MiB at a time, so the covered 32 MiB alone would take more reads than are allowed.
    const COVERED: i64 = 1024;
    let (disk, recovery_point) = written(COVERED);
    let start = |clean, recovery_point| {
        disk.clear_faults();
        let operation = Some(Operation::Read);
        disk.inject(Fault {
            operation,
            path: SEGMENT.into(),
            after: 20,
            times: 1000,
            failure: Failure::Error(ErrorKind::Other),
        });
        start(&disk, clean, recovery_point)
    };
    for clean in [false, true] {
        assert_is_whole(&start(clean, recovery_point).unwrap(), COVERED);
    }
    assert!(start(false, Offset::ZERO).is_err(), "the limit is too low for the whole log");
}

#[test]
fn raft_learns_the_same_from_any_recovery_point() {
    for recovery_point in 0..=12 {
        assert_is_whole(&start(&written(10).0, false, Offset(recovery_point)).unwrap(), 10);
    }
}

#[test]
fn epochs_that_are_missing_or_wrong_are_rebuilt() {
    for text in ["", "0\n1\n1 0\n", "0\n2\n1 0\n9 2\n", "0\n2\n1 0\n2 4\n"] {
        let (disk, recovery_point) = written(10);
        let path = PathBuf::from(DIR).join("leader-epoch-checkpoint");
        chronik_log::disk::replace_file(&disk, &path, text.as_bytes()).unwrap();
        let booted = start(&disk, true, recovery_point).unwrap();
        assert_eq!(booted.raft.log, expected(10), "{text:?}");
        assert_eq!(booted.log.epoch_at(Offset(9)), Some(LeaderEpoch(2)), "{text:?}");
    }
}

#[test]
fn damage_after_the_snapshot_is_repaired_or_fetched_again() {
    let (disk, recovery_point) = written(10);
    let position = position_of(&disk, 10);
    disk.flip(Path::new(SEGMENT), position + 500, 3);
    assert_is_whole(&start(&disk, true, recovery_point).unwrap(), 10);
    zero(&disk, position + 500);
    let raft = start(&disk, true, recovery_point).unwrap().raft;
    assert_eq!((raft.log.end, raft.has_lost_log), (Offset(10), true));
}

#[test]
fn damage_that_the_snapshot_covers_stops_nothing() {
    let (disk, recovery_point) = written(10);
    zero(&disk, position_of(&disk, 5) + 500);
    let booted = start(&disk, true, recovery_point).unwrap();
    assert_is_whole(&booted, 10);
    let read = |from| read_unless_lost(&booted.log, Offset(from), Offset(10), Offset(12)).unwrap();
    assert_eq!(
        [0, 5, 10].map(|from| read(from).map(|bytes| BatchIter::new(&bytes).count())),
        [Some(5), None, Some(2)]
    );
    let Booted { mut log, .. } = booted;
    zero(&disk, 0);
    append(&mut log, 3, large());
    log.truncate_to(Offset(10), NOW, &Permit::for_own_log()).unwrap();
}

#[test]
fn what_a_damaged_snapshot_covered_is_verified() {
    let (disk, recovery_point) = written(10);
    let intact = disk.content(Path::new(SEGMENT)).unwrap();
    disk.flip(Path::new(SEGMENT), position_of(&disk, 5) + 500, 3);
    disk.flip(&PathBuf::from(DIR).join("00000000000000000010-0000000002.checkpoint"), 70, 1);
    let raft = start(&disk, true, recovery_point).unwrap().raft;
    assert_eq!((raft.log.start, raft.log.snapshot, raft.has_lost_log), (Offset::ZERO, None, false));
    assert!(disk.content(Path::new(SEGMENT)).unwrap() == intact);
}

#[test]
fn a_controller_does_not_vote_if_damage_hides_that_it_was_added() {
    let disk = MemoryDisk::new(1);
    let Booted { mut log, store, .. } = start(&disk, false, Offset::ZERO).unwrap();
    let control = |record| metadata_batch::control(NOW, &[record]);
    let founder = VoterSet::of_static("CONTROLLER", [(NodeId(2), "host".to_owned(), 9093)]);
    append(&mut log, 1, control(ControlRecord::KRaftVersion(1)));
    append(&mut log, 1, control(ControlRecord::Voters(founder)));
    append(&mut log, 1, large());
    append(&mut log, 1, control(ControlRecord::Voters(voters(2))));
    log.sync().unwrap();
    store.record_log_bounds(&log);
    disk.kill();
    zero(&disk, position_of(&disk, 2));
    for _ in 0..2 {
        let raft = start(&disk, false, Offset::ZERO).unwrap().raft;
        assert_eq!((raft.log.end, raft.has_lost_log), (Offset(2), true));
    }
}

/// Returns the disk of a node whose only snapshot is damaged, and whose log has just the batch `next`, at offset 10.
fn without_snapshot(next: BatchBuilder) -> MemoryDisk {
    let (disk, recovery_point) = written(10);
    let Booted { mut log, store, .. } = start(&disk, false, recovery_point).unwrap();
    log.truncate_fully_and_start_at(Offset(10), NOW, &Permit::for_own_log()).unwrap();
    append(&mut log, 3, next);
    log.sync().unwrap();
    store.record_log_bounds(&log);
    disk.kill();
    disk.flip(&PathBuf::from(DIR).join("00000000000000000010-0000000002.checkpoint"), 70, 1);
    disk
}

#[test]
fn a_damaged_controller_that_knows_no_other_voter_keeps_its_log_and_never_starts() {
    for next in [large(), metadata_batch::control(NOW, &[ControlRecord::Voters(voters(1))])] {
        let disk = without_snapshot(next);
        let segment = || disk.content(&PathBuf::from(DIR).join("00000000000000000010.log")).unwrap();
        let before = segment();
        // The first start renames the snapshot, so the second one finds only a log without its beginning.
        for _ in 0..2 {
            let error = start(&disk, false, Offset::ZERO).err().expect("a refusal");
            assert!(error.to_string().contains("recover-quorum"), "{error}");
            assert!(segment() == before);
        }
    }
}

#[test]
fn a_controller_that_has_lost_its_snapshot_fetches_everything_again() {
    let disk = without_snapshot(metadata_batch::control(NOW, &[ControlRecord::Voters(voters(3))]));
    for _ in 0..2 {
        let raft = start(&disk, false, Offset::ZERO).unwrap().raft;
        assert_eq!((raft.log.end, raft.has_lost_log), (Offset::ZERO, true));
    }
}

#[test]
fn a_damaged_snapshot_without_a_log_is_not_forgotten_at_the_next_start() {
    let disk = MemoryDisk::new(1);
    let Booted { store, .. } = start(&disk, false, Offset::ZERO).unwrap();
    let id = SnapshotId { offset: Offset(10), epoch: LeaderEpoch(2) };
    let context = SnapshotContext { id, kraft_version: 1, voters: Some(voters(1)) };
    store
        .write_snapshot(id, snapshots::encode(&ClusterState::default(), &context, "".into(), NOW, NOW))
        .unwrap();
    disk.flip(&PathBuf::from(DIR).join("00000000000000000010-0000000002.checkpoint"), 70, 1);
    for _ in 0..2 {
        disk.crash();
        assert!(start(&disk, false, Offset::ZERO).is_err());
    }
}

#[test]
fn a_controller_keeps_a_copy_of_the_damaged_log_that_it_truncates() {
    let (disk, recovery_point) = written(10);
    zero(&disk, position_of(&disk, 10));
    let damaged = disk.content(Path::new(SEGMENT)).unwrap();
    assert!(start(&disk, true, recovery_point).unwrap().raft.has_lost_log);
    assert!(
        disk.content(&PathBuf::from(DIR).join("before-recovery-5/00000000000000000000.log")).unwrap()
            == damaged
    );
}

#[test]
fn a_controller_keeps_a_copy_of_a_log_whose_last_epoch_is_damaged() {
    let (disk, recovery_point) = written(10);
    let store = start(&disk, false, recovery_point).unwrap().store;
    let state = chronik_raft::QuorumState { epoch: LeaderEpoch(3), leader: None, voted: None };
    store.write_quorum_state(&state, &state.to_json(1, &voters(3))).unwrap();
    disk.flip(Path::new(SEGMENT), position_of(&disk, 11) + 14, 0);
    let damaged = disk.content(Path::new(SEGMENT)).unwrap();
    assert!(start(&disk, false, recovery_point).unwrap().raft.has_lost_log);
    let kept = disk.content(&PathBuf::from(DIR).join("before-recovery-5/00000000000000000000.log"));
    assert!(kept.unwrap() == damaged);
}

#[test]
fn a_recovery_goes_beyond_the_recorded_end_of_the_log() {
    let (disk, _) = written(10);
    let bounds = LogBounds::open(&(Arc::new(disk.clone()) as Arc<dyn Disk>), Path::new("/d"));
    // As after the snapshot of an earlier recovery was found damaged.
    let recorded = chronik_log::Bounds { start: Offset::ZERO, end: Offset(1 << 40) };
    bounds.keep(chronik_types::TopicId::METADATA, chronik_types::PartitionIndex(0), recorded).unwrap();
    let folder = (&disk as &dyn Disk, Path::new(DIR), &*bounds);
    crate::recovery::MetadataCopy::default().recover(folder, Some(voters(1)), [].into(), NOW).unwrap();
    assert!(start(&disk, false, Offset::ZERO).unwrap().raft.log.end > recorded.end);
}
