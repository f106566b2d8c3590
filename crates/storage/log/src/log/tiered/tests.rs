//! A tiered log through uploads, local retention, restarts and power failures.

use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use chronik_types::permit::Permit;
use chronik_types::{ProducerEpoch, ProducerId};

use super::*;
use crate::disk::memory::{Failure, Fault, MemoryDisk, Operation};
use crate::disk::{Disk, Mode};
use crate::log::tests::{batch, opening};
use crate::retention::Retention;
use crate::{Files, LogOptions, OnDamage, Open, Recovery, SegmentExport, Tiering};
use chronik_records::batch::{BatchBuilder, Compression, EndTxnMarker, Entries, NewRecord, Origin};

const TIERING: Tiering = Tiering { local_retention_ms: 100, local_retention_bytes: -1, copies: true };
const LATER: Millis = Millis(1000);

fn options(tiering: Option<Tiering>) -> LogOptions {
    LogOptions { index_interval_bytes: 100, retention_ms: 500, tiering, ..LogOptions::default() }
}

fn open(disk: &MemoryDisk, open: Open) -> (Log, Recovery) {
    Log::open(&Files::new(Arc::new(disk.clone()), 8), open).unwrap()
}

fn reopen(disk: &MemoryDisk, point: i64, clean: bool) -> Log {
    let (log, recovery) = open(disk, opening(options(Some(TIERING)), 0, point, clean));
    assert_eq!(recovery.repairs, []);
    log
}

fn path(name: &str) -> std::path::PathBuf {
    Path::new("/data/t-0").join(name)
}

fn checkpoint(log: &mut Log) {
    log.sync().unwrap();
    let checkpointed = log.begin_checkpoint().unwrap().unwrap().run();
    log.finish_checkpoint(checkpointed).unwrap();
}

/// Segments at 0, 3, 6 and 9, in epochs 1 to 4. Producer 1 writes a transaction at offset 2, and aborts it at 5.
fn written(seed: u64) -> (MemoryDisk, Log) {
    let disk = MemoryDisk::new(seed);
    disk.create_dir_all(Path::new("/data")).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
    let mut log = reopen(&disk, 0, false);
    let marker = EndTxnMarker { commit: false, coordinator_epoch: 0 };
    let key = marker.control_type().key();
    let value = marker.value();
    for offset in 0..12 {
        if offset % 3 == 0 {
            log.roll(Millis(5)).unwrap();
        }
        let of = BatchBuilder::new(Compression::None)
            .producer(ProducerId(1), ProducerEpoch(0), -1)
            .transactional();
        let mut builder = if offset == 5 { of.control() } else { of };
        builder.push(NewRecord { timestamp: Millis(5), key: Some(&key), value: Some(&value), headers: &[] });
        let mut batch = if matches!(offset, 2 | 5) { builder.build_validated() } else { batch(1, 5) };
        log.append(&mut batch, LeaderEpoch(1 + offset / 3), Origin::Coordinator, Millis(5)).unwrap();
    }
    checkpoint(&mut log);
    (disk, log)
}

fn offload(log: &mut Log, covered: i64) -> Result<(), LogError> {
    while let Some(job) = log.offload(LATER, log.end_offset(), Offset(covered), &Permit::for_own_log())? {
        job.make_durable()?;
    }
    Ok(())
}

fn export(log: &mut Log, from: i64) -> SegmentExport {
    log.export(Offset(from), log.end_offset()).unwrap().unwrap()
}

/// The start, the local start and the end.
fn offsets(log: &Log) -> [i64; 3] {
    [log.start_offset().0, log.local_start_offset().0, log.end_offset().0]
}

fn epochs(log: &Log) -> Vec<(i32, i64)> {
    log.epochs().iter().map(|(epoch, start)| (epoch.0, start.0)).collect()
}

fn remote_part() -> RemotePart {
    let indexes = export(&mut written(1).1, 6).indexes().unwrap();
    let epochs = indexes.epochs().unwrap();
    RemotePart { start: Offset(1), end: Offset(9), epochs, producer_snapshot: indexes.producer_snapshot }
}

#[test]
fn an_export_equals_the_files_and_outlives_them() {
    let (disk, mut log) = written(1);
    assert!(log.export(Offset(0), Offset(4)).unwrap().is_none(), "the transaction is not decided");
    assert!(log.export(Offset(9), Offset(12)).unwrap().is_none(), "the segment is active");
    let first = export(&mut log, 0);
    let second = export(&mut log, 4);
    assert_eq!((first.has_no_aborted(), first.aborted_later().unwrap()), (true, vec![ProducerId(1)]));
    assert_eq!((second.has_no_aborted(), second.aborted_later().unwrap()), (false, vec![]));
    assert_eq!(second.epochs, [(LeaderEpoch(2), Offset(3))]);
    let file = |kind: Kind, base| Bytes::from(disk.content(&path(&kind.name(Offset(base)))).unwrap());
    let expected = crate::SegmentIndexes {
        offset: file(Kind::OffsetIndex, 3),
        timestamp: file(Kind::TimeIndex, 3),
        producer_snapshot: file(Kind::Snapshot, 6),
        leader_epoch: "0\n2\n1 0\n2 3\n".into(),
        transaction: Some(file(Kind::TxnIndex, 3)),
    };
    assert_eq!(second.indexes().unwrap(), expected);
    let expected = file(Kind::Log, 3);
    let mut read = Vec::new();
    offload(&mut log, 6).unwrap();
    second.reader().read_to_end(&mut read).unwrap();
    assert_eq!(read, expected);
    let third = export(&mut log, 0);
    log.truncate_to(Offset(7), LATER, &Permit::for_own_log()).unwrap();
    assert!(third.is_stale() && third.reader().read_to_end(&mut read).is_err());
}

#[test]
fn a_damaged_segment_is_not_exported() {
    for byte in [7, 80] {
        let (disk, mut log) = written(1);
        let export = export(&mut log, 0);
        disk.flip(&path(&Kind::Log.name(Offset(0))), byte, 1);
        assert_eq!(export.indexes().unwrap_err().kind(), std::io::ErrorKind::InvalidData, "byte {byte}");
    }
}

#[test]
fn a_missing_or_torn_snapshot_is_rebuilt() {
    let (disk, mut log) = written(1);
    let [first, second] = [3, 6].map(|offset| path(&Kind::Snapshot.name(Offset(offset))));
    let expected = [&first, &second].map(|path| disk.content(path).unwrap());
    disk.remove_file(&first).unwrap();
    disk.flip(&second, 12, 1);
    for (from, expected) in [(3, &expected[1]), (0, &expected[0])] {
        let export = export(&mut log, from);
        assert!(export.indexes().unwrap().producer_snapshot.is_empty());
        let rebuilt = log.rebuild_snapshot(&export).unwrap().run().unwrap();
        assert!(log.keep_snapshot(&export, &rebuilt).unwrap());
        assert_eq!(&export.indexes().unwrap().producer_snapshot, expected);
    }
}

#[test]
fn local_retention_deletes_only_what_is_covered_and_checkpointed() {
    let (_, mut log) = written(1);
    let plan = |log: &mut Log, now, covered| log.plan_offload(now, Offset(12), Offset(covered)).unwrap();
    assert!(
        log.apply_retention(LATER, Offset(12)).unwrap().is_none(),
        "retention.ms is not the log's business"
    );
    assert_eq!(plan(&mut log, Millis(105), 12), Offload::NotDue(Some(Millis(106))));
    offload(&mut log, 8).unwrap();
    assert_eq!((offsets(&log), plan(&mut log, LATER, 8)), ([0, 6, 12], Offload::AwaitsUpload));
    assert!(log.read(Offset(5), 100, Offset(12), true).is_err());
    offload(&mut log, 9).unwrap();
    assert_eq!(export(&mut log, 9).segment.end, Offset(12), "the expired active segment has rolled");
    assert_eq!(plan(&mut log, LATER, 12), Offload::AwaitsCheckpoint);
    checkpoint(&mut log);
    offload(&mut log, 12).unwrap();
    assert_eq!((offsets(&log), plan(&mut log, LATER, 12)), ([0, 12, 12], Offload::NotDue(None)));
}

#[test]
fn the_local_size_limit_keeps_at_least_that_many_bytes() {
    let (_, mut log) = written(1);
    let local_retention_bytes = log.size_from(Offset(6)) as i64;
    log.reconfigure(
        options(Some(Tiering { local_retention_ms: -1, local_retention_bytes, copies: true })).into(),
    );
    offload(&mut log, 12).unwrap();
    assert_eq!(offsets(&log), [0, 6, 12]);
}

#[test]
fn the_start_and_the_epochs_survive_a_power_failure_at_any_step_of_local_retention() {
    for (seed, after) in (0..4).flat_map(|seed| (0..20).map(move |after| (seed, after))) {
        let (disk, mut log) = written(seed);
        disk.power_off_after(after);
        let _ = offload(&mut log, 9);
        disk.crash();
        disk.clear_faults();
        let log = reopen(&disk, if seed % 2 == 0 { 12 } else { 0 }, false);
        assert_eq!((log.start_offset(), epochs(&log)), (Offset(0), vec![(1, 0), (2, 3), (3, 6), (4, 9)]));
        assert!(log.producers().any(|it| it.producer_id == ProducerId(1)));
        for offset in (log.local_start_offset().0..12).map(Offset) {
            let bytes = log.read(offset, 1, Offset(12), true).unwrap().load().unwrap();
            assert_eq!(Entries::new(&bytes).next().unwrap().unwrap().next_offset(), offset.next());
        }
    }
}

#[test]
fn rebuilt_epochs_keep_those_of_the_remote_part() {
    let (disk, mut log) = written(1);
    offload(&mut log, 6).unwrap();
    log.close().unwrap();
    assert_eq!(offsets(&reopen(&disk, 12, true)), [0, 6, 12]);
    replace_file(&disk, &path(EPOCHS), b"0\n4\n1 0\n2 3\n3 6\n5 9\n").unwrap();
    let (log, recovery) = open(&disk, opening(options(Some(TIERING)), 0, 12, true));
    assert_eq!((recovery.repairs.len(), epochs(&log)), (1, vec![(1, 0), (2, 3), (3, 6), (4, 9)]));
}

#[test]
fn switching_tiering_off_raises_the_start() {
    let (disk, mut log) = written(1);
    offload(&mut log, 6).unwrap();
    let (opened, recovery) = open(&disk, opening(options(None), 0, 12, false));
    log.reconfigure(options(None).into());
    log.delete_records(log.local_start_offset(), &Permit::for_own_log());
    for log in [log, opened] {
        assert_eq!((offsets(&log), epochs(&log)), ([6, 6, 12], vec![(3, 6), (4, 9)]));
    }
    assert_eq!(recovery.repairs, []);
}

#[test]
fn without_copying_only_total_retention_applies() {
    let (_, mut log) = written(1);
    offload(&mut log, 3).unwrap();
    log.reconfigure(options(Some(Tiering { copies: false, ..TIERING })).into());
    offload(&mut log, 9).unwrap();
    log.expire_local(Millis(506), Offset(12)).unwrap();
    assert_eq!(offsets(&log), [0, 3, 12], "the remote part expires first");
    log.delete_records(Offset(3), &Permit::for_own_log());
    log.expire_local(Millis(505), Offset(12)).unwrap();
    assert_eq!(offsets(&log), [3, 3, 12]);
    log.expire_local(Millis(506), Offset(12)).unwrap();
    assert_eq!(log.apply_retention(LATER, Offset(12)).unwrap().unwrap().segments().len(), 3);
    assert_eq!(offsets(&log), [12, 12, 12]);
}

#[test]
fn total_retention_does_not_wait_for_an_upload() {
    let (_, mut log) = written(1);
    log.expire_local(Millis(506), Offset(12)).unwrap();
    assert_eq!(log.start_offset(), Offset(12));
}

#[test]
fn neither_a_truncation_nor_a_loss_of_files_raises_the_start() {
    let (disk, mut log) = written(1);
    offload(&mut log, 9).unwrap();
    log.delete_records(Offset(1), &Permit::for_own_log());
    log.truncate_to(Offset(7), LATER, &Permit::for_own_log()).unwrap();
    assert_eq!(offsets(&log), [1, 1, 1]);
    disk.remove_dir_all(&path("")).unwrap();
    let lost = opening(options(Some(TIERING)), 1, 0, false);
    let (log, _) = open(&disk, Open { known_durable: Offset(12), on_damage: OnDamage::Bridge, ..lost });
    assert_eq!(offsets(&log), [1, 12, 12]);
}

#[test]
fn starting_behind_the_remote_part_is_all_or_nothing() {
    let remote = remote_part();
    for (seed, after) in (0..3).flat_map(|seed| (0..50).map(move |after| (seed, after))) {
        let (disk, mut log) = written(seed);
        log.truncate_to(Offset(2), LATER, &Permit::for_own_log()).unwrap();
        disk.power_off_after(after);
        let is_done = log.start_after_remote(&remote, LATER, &Permit::for_own_log()).is_ok();
        assert!(is_done || after < 49);
        disk.crash();
        disk.clear_faults();
        let mut log = open(&disk, opening(options(Some(TIERING)), 1, 0, false)).0;
        if !is_done && log.end_offset() != remote.end {
            assert!(
                log.end_offset() <= Offset(2) && log.epochs().len() <= 1 && log.producers().next().is_none()
            );
            log.start_after_remote(&remote, LATER, &Permit::for_own_log()).unwrap();
        }
        assert_eq!((offsets(&log), epochs(&log)), ([1, 9, 9], vec![(1, 1), (2, 3), (3, 6)]));
        assert!(log.producers().any(|it| it.producer_id == ProducerId(1)));
        log.append(&mut batch(1, 5), LeaderEpoch(4), Origin::Client, LATER).unwrap();
        log.close().unwrap();
        assert_eq!(offsets(&reopen(&disk, 10, true)), [0, 9, 10]);
    }
}

#[test]
fn starting_behind_can_be_repeated_and_survives_a_full_disk() {
    let disk = MemoryDisk::new(1);
    let remote = remote_part();
    let mut log = reopen(&disk, 0, false);
    log.start_after_remote(
        &RemotePart { start: Offset(2), end: Offset(3), ..remote.clone() },
        LATER,
        &Permit::for_own_log(),
    )
    .unwrap();
    let failure = Failure::Error(std::io::ErrorKind::StorageFull);
    disk.inject(Fault {
        operation: Some(Operation::Write),
        path: EPOCHS.into(),
        after: 0,
        times: 1,
        failure,
    });
    assert!(log.start_after_remote(&remote, LATER, &Permit::for_own_log()).unwrap_err().is_disk_full());
    assert_eq!((offsets(&log), epochs(&log)), ([2, 3, 3], vec![(1, 2)]));
    assert!(disk.open(&path(&Kind::Snapshot.name(remote.end)), Mode::Read).is_err());
    log.start_after_remote(&remote, LATER, &Permit::for_own_log()).unwrap();
    assert_eq!((offsets(&log), log.is_unlisted()), ([1, 9, 9], true));
    assert!(!RemotePart { producer_snapshot: "torn".into(), ..remote }.is_valid());
}
