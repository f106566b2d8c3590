//! Tests of removing records from a replica: truncation under a new leader, and DeleteRecords.

use super::*;
use chronik_types::permit::Permit;

#[test]
fn a_follower_says_that_records_are_deleted_when_that_is_on_its_disk() {
    let disk = MemoryDisk::new(1);
    let follower = partition(&disk, settings(1, 1));
    follow(&follower, 1);
    let reported_start =
        |follower: &Partition| follower.position(LeaderEpoch(1)).map(|position| position.start);
    assert!(follower.copy(LeaderEpoch(1), &copied(0, 1, &["a", "b", "c"], 3), Millis(0)).is_ok());
    assert!(follower.make_durable(&at_once(), true).unwrap().outcome().is_some());
    let news = Fetched { log_start: Offset(2), ..nothing_new(3) };
    assert!(follower.copy(LeaderEpoch(1), &news, Millis(0)).is_ok());
    assert_eq!((reported_start(&follower), follower.has_unsynced_start()), (Some(Offset(0)), true));
    persist_starts(std::slice::from_ref(&follower));
    assert_eq!((reported_start(&follower), follower.has_unsynced_start()), (Some(Offset(2)), false));
    disk.crash();
    let disk: Arc<dyn chronik_log::disk::Disk> = Arc::new(disk);
    let bounds = chronik_log::LogBounds::open(&disk, std::path::Path::new("/data"));
    let known = bounds.get(follower.topic_id, follower.name.partition);
    assert_eq!(known, Some(chronik_log::Bounds { start: Offset(2), end: Offset(3) }));
}

#[test]
fn a_start_is_persisted_during_a_truncation_and_leaves_its_end() {
    let follower = fresh();
    follow(&follower, 1);
    follower.copy(LeaderEpoch(1), &copied(0, 1, &["a", "b"], 2), Millis(0)).unwrap();
    follower.copy(LeaderEpoch(1), &copied(2, 1, &["c"], 2), Millis(0)).unwrap();
    follower.make_durable(&at_once(), true);
    let news = Fetched { from: Offset(3), log_start: Offset(1), ..nothing_new(2) };
    follower.copy(LeaderEpoch(1), &news, Millis(0)).unwrap();
    let recorded = || follower.dir().bounds.get(follower.topic_id, follower.name.partition).unwrap();

    follower.prepare_start_over(LeaderEpoch(1), Offset(2)).unwrap();
    assert_eq!((recorded().start, recorded().end), (Offset(1), Offset(2)));
    assert!(follower.trim(chronik_types::permit::Reason::LeaderStart, Offset(2)));
    persist_starts(std::slice::from_ref(&follower));
    assert_eq!((recorded().start, recorded().end), (Offset(2), Offset(2)));
    assert!(!follower.has_unsynced_start());

    follower.cancel_truncation(LeaderEpoch(1));
    persist_starts(std::slice::from_ref(&follower));
    assert_eq!((recorded().start, recorded().end), (Offset(2), Offset(3)));
}

#[test]
fn a_new_leader_begins_its_epoch_at_its_end() {
    let partition = fresh();
    follow(&partition, 1);
    assert!(partition.copy(LeaderEpoch(1), &copied(0, 1, &["a", "b"], 1), Millis(0)).is_ok());
    assert_eq!(partition.position(LeaderEpoch(1)), None, "it does not vouch for what is not on its disk");
    assert!(partition.make_durable(&at_once(), true).unwrap().outcome().is_some());
    let position = partition.position(LeaderEpoch(1)).unwrap();
    assert_eq!((position.end, position.last_epoch), (Offset(2), LeaderEpoch(1)));
    assert_eq!(mark(&partition), 1);
    lead(&partition, 2, 2, &[1, 2]);
    crate::partition::persist_epochs(vec![(Arc::clone(&partition), partition.unrecorded_epoch().unwrap())]);
    let offsets = partition.offsets().unwrap();
    assert_eq!((offsets.high_watermark, offsets.epoch_start), (Offset(1), Offset(2)));
    assert!(!fetch(&partition, 3, 2, 1, 0).unwrap(), "not in the leader's epoch yet");
    fetch(&partition, 2, 2, 2, 0).unwrap();
    assert_eq!(mark(&partition), 2);
}

#[test]
fn batches_that_the_leader_does_not_have_are_truncated_and_kept() {
    let disk = MemoryDisk::new(1);
    let partition = partition(&disk, settings(1, 1));
    follow(&partition, 1);
    partition.copy(LeaderEpoch(1), &copied(0, 1, &["a"], 1), Millis(0)).unwrap();
    partition.copy(LeaderEpoch(1), &copied(1, 1, &["b", "c"], 1), Millis(0)).unwrap();
    partition.make_durable(&at_once(), true);
    assert!(follow(&partition, 3));
    let end = EpochEnd { epoch: LeaderEpoch(1), end_offset: Offset(1) };
    let to = partition.truncation_offset(LeaderEpoch(3), end).unwrap();
    assert_eq!(to, Offset(1));
    let epoch = LeaderEpoch(3);
    let leader = chronik_types::NodeId(2);
    let pending = PendingTruncation { epoch, leader, to, reason: "a test" };
    assert!(matches!(partition.prepare_truncation(&pending, Millis(5)), Ok(Saved::Written(_))));
    partition.cut(&pending, true, Millis(5), &Permit::for_own_log()).unwrap().unwrap().run().unwrap();
    assert_eq!(partition.position(epoch).unwrap().end, Offset(1));
    assert_eq!(
        truncated_files(&disk),
        ["00000000000000000001-3.truncated", "00000000000000000001-3.truncated.json"]
    );
    // Reopening the log ignores the files with the truncated batches.
    drop(partition);
    let again = self::partition(&disk, settings(1, 1));
    assert_eq!(again.view().unwrap().log_end, Offset(1));
    assert_eq!(again.name.partition, PartitionIndex(0));
}

/// The files with truncated batches.
fn truncated_files(disk: &MemoryDisk) -> Vec<String> {
    let entries = chronik_log::disk::Disk::list(disk, std::path::Path::new("/data/t-0")).unwrap();
    entries.into_iter().map(|entry| entry.name).filter(|name| name.contains("truncated")).collect()
}

#[test]
fn without_room_to_keep_them_batches_are_truncated_anyway() {
    // The free space fits nothing, part of the records, or the records without their report.
    for room in [0, 10, 100] {
        let disk = MemoryDisk::new(1);
        let partition = partition(&disk, settings(1, 1));
        follow(&partition, 1);
        partition.copy(LeaderEpoch(1), &copied(0, 1, &["a"], 1), Millis(0)).unwrap();
        partition.copy(LeaderEpoch(1), &copied(1, 1, &["b", "c"], 1), Millis(0)).unwrap();
        partition.make_durable(&at_once(), true);
        assert!(follow(&partition, 3));
        let epoch = LeaderEpoch(3);
        let leader = chronik_types::NodeId(2);
        let pending = PendingTruncation { epoch, leader, to: Offset(1), reason: "a test" };
        disk.set_capacity(disk.used_bytes() + room);
        assert!(
            matches!(partition.prepare_truncation(&pending, Millis(5)), Ok(Saved::NoRoom)),
            "room for {room}"
        );
        assert!(truncated_files(&disk).is_empty(), "nothing partial stays: {:?}", truncated_files(&disk));
        partition.cut(&pending, false, Millis(5), &Permit::for_own_log()).unwrap().unwrap().run().unwrap();
        assert_eq!(partition.position(epoch).unwrap().end, Offset(1));
        assert!(!partition.dir().is_offline());
    }
}

#[test]
fn an_empty_follower_takes_the_batch_that_holds_the_leaders_start() {
    let follower = fresh();
    follow(&follower, 1);
    follower.start_over(LeaderEpoch(1), Offset(7), None, Millis(0)).unwrap();
    let fetched =
        Fetched { from: Offset(7), log_start: Offset(7), ..copied(5, 1, &["a", "b", "c", "d", "e"], 10) };
    assert!(matches!(follower.copy(LeaderEpoch(1), &fetched, Millis(0)), Err(CopyError::InsideBatch)));
    follower.prepare_start_over(LeaderEpoch(1), Offset(5)).unwrap();
    follower.start_over(LeaderEpoch(1), Offset(7), fetched.records.as_ref(), Millis(0)).unwrap();
    let position = follower.position(LeaderEpoch(1)).unwrap();
    assert_eq!((position.start, position.end), (Offset(7), Offset(10)), "the deleted records stay deleted");
    let cut = follower.with_log(|log, _| log.truncation_point(Offset(8)).unwrap());
    assert_eq!(cut, Some(Offset(5)), "a truncation takes the whole batch");
}

#[test]
fn a_follower_that_diverged_before_the_leaders_start_takes_the_batch_that_holds_it() {
    let follower = fresh();
    follow(&follower, 1);
    follower.copy(LeaderEpoch(1), &copied(0, 0, &["a", "lost"], 2), Millis(0)).unwrap();
    let fetched = Fetched { from: Offset(2), log_start: Offset(2), ..copied(1, 1, &["b", "c"], 3) };
    assert!(matches!(follower.copy(LeaderEpoch(1), &fetched, Millis(0)), Err(CopyError::InsideBatch)));
    follower.prepare_start_over(LeaderEpoch(1), Offset(1)).unwrap();
    follower.start_over(LeaderEpoch(1), Offset(2), fetched.records.as_ref(), Millis(0)).unwrap();
    let position = follower.position(LeaderEpoch(1)).unwrap();
    assert_eq!((position.start, position.end), (Offset(2), Offset(3)));
}

#[test]
fn a_follower_that_missed_compacted_records_copies_again() {
    const DAY: Duration = Duration::from_hours(24);
    // A follower has offset 0, and gets offset 5 next. Returns whether it refuses that.
    let starts_over = |first_high_watermark, epoch, after| {
        let follower = fresh();
        follow(&follower, 1);
        follower.copy(LeaderEpoch(1), &copied(0, 1, &["a"], first_high_watermark), Millis(0)).unwrap();
        if first_high_watermark == 1 {
            follower.copy(LeaderEpoch(1), &nothing_new(1), Millis(0)).unwrap();
        }
        follow(&follower, epoch);
        let gap = Fetched { from: Offset(1), received: after, ..copied(5, 1, &["z"], 9) };
        matches!(follower.copy(LeaderEpoch(epoch), &gap, Millis(0)), Err(CopyError::Compacted))
    };
    assert!(starts_over(1, 1, Duration::ZERO), "it had caught up, and fell behind");
    assert!(!starts_over(9, 1, Duration::ZERO), "its first copy meets gaps all the time");
    assert!(!starts_over(9, 2, DAY / 2), "within delete.retention.ms no leader has dropped a tombstone");
    assert!(starts_over(9, 1, DAY), "its first copy was interrupted for too long");
}

#[test]
fn a_truncation_of_an_earlier_epoch_leaves_a_later_one_alone() {
    let partition = fresh();
    follow(&partition, 1);
    partition.copy(LeaderEpoch(1), &copied(0, 1, &["a"], 0), Millis(0)).unwrap();
    let prepare = |epoch| {
        assert!(follow(&partition, epoch));
        assert!(partition.state.lock().rare.truncating_to.is_none());
        let epoch = LeaderEpoch(epoch);
        let leader = chronik_types::NodeId(2);
        let pending = PendingTruncation { epoch, leader, to: Offset(0), reason: "a test" };
        partition.prepare_truncation(&pending, Millis(5)).unwrap();
        pending
    };
    let stale = prepare(2);
    let _ = prepare(3);
    assert!(partition.cut(&stale, true, Millis(5), &Permit::for_own_log()).unwrap().is_none());
    partition.cancel_truncation(stale.epoch);
    assert!(partition.state.lock().rare.truncating_to.is_some());
}

#[test]
fn closing_records_the_bounds_of_what_it_has_synced() {
    let partition = fresh();
    follow(&partition, 1);
    partition.copy(LeaderEpoch(1), &copied(0, 1, &["a", "b"], 0), Millis(0)).unwrap();
    partition.close_cleanly().unwrap();
    let bounds = partition.dir().bounds.get(partition.topic_id, partition.name.partition);
    assert_eq!(bounds.map(|bounds| bounds.end), Some(Offset(2)));
}
