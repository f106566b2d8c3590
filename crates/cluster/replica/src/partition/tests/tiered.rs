//! Tests of replicas of a tiered partition whose local log begins where the remote part ends.

use chronik_log::RemotePart;
use chronik_types::permit::Reason;

use super::*;

fn tiered(remote_storage: bool) -> Arc<Settings> {
    Settings::new(TopicConfig { remote_storage, ..TopicConfig::default() }, 1_000_000)
}

fn empty() -> Arc<Partition> {
    partition_with(&MemoryDisk::new(1), tiered(true), (*tiered(true).log).clone())
}

fn start_after_remote(partition: &Partition, epoch: i32, (from, to): (i64, i64)) -> bool {
    let epochs = vec![(LeaderEpoch(1), Offset(0))];
    let remote =
        RemotePart { start: Offset(2), end: Offset(to), epochs, producer_snapshot: Vec::new().into() };
    partition.start_after_remote(LeaderEpoch(epoch), Offset(from), &remote, Millis(0)).unwrap()
}

fn is_remote(partition: &Partition, offset: i64) -> Result<bool, ErrorCode> {
    let who = ReaderKind::Consumer(Consumer { read_committed: false, leader_only: false });
    let reader = Reader { who: &who, max_bytes: 100, at_least_one: true, held_back: false };
    partition.read(&wanted(-1, offset, -1), reader).map(|readable| readable.is_remote)
}

#[test]
fn a_follower_keeps_the_leaders_start_until_tiering_is_switched_off() {
    let follower = empty();
    follow(&follower, 3);
    assert!(
        !start_after_remote(&follower, 2, (0, 9)) && !start_after_remote(&follower, 3, (1, 9)),
        "these are out of date"
    );
    assert!(start_after_remote(&follower, 3, (0, 9)));
    let position = Position {
        awaits_epoch_start: true,
        end: Offset(9),
        last_epoch: LeaderEpoch(1),
        start: Offset(2),
        high_watermark: crate::watch::NO_HIGH_WATERMARK,
    };
    assert_eq!(follower.position(LeaderEpoch(3)), Some(position));
    let bounds = || follower.dir().bounds.get(follower.topic_id, PartitionIndex(0)).unwrap();
    assert_eq!(bounds(), Bounds { start: Offset(2), end: Offset(9) });
    let found = [1, 2, 8, 9].map(|offset| is_remote(&follower, offset));
    assert_eq!(found, [Err(ErrorCode::OffsetOutOfRange), Ok(true), Ok(true), Ok(false)]);
    follower.reconfigure(tiered(false));
    assert!(follower.has_unsynced_start());
    persist_starts(std::slice::from_ref(&follower));
    assert_eq!((bounds().start, is_remote(&follower, 8)), (Offset(9), Err(ErrorCode::OffsetOutOfRange)));
}

#[test]
fn a_leader_commits_the_remote_part_when_its_followers_have_reached_its_end() {
    let leader = empty();
    lead(&leader, 3, 1, &[1, 2]);
    assert!(start_after_remote(&leader, 3, (0, 5)) && start_after_remote(&leader, 3, (5, 9)));
    fetch(&leader, 2, 3, 5, 0).unwrap();
    assert_eq!((mark(&leader), is_remote(&leader, 4)), (2, Ok(false)));
    fetch(&leader, 2, 3, 9, 0).unwrap();
    assert_eq!((mark(&leader), is_remote(&leader, 4)), (9, Ok(true)));
    append(&leader, &["a"], false).unwrap();
    assert!(!start_after_remote(&leader, 3, (10, 20)), "a leader never drops records");
    assert_eq!(leader.raise_start(LeaderEpoch(3), &[(Reason::RetentionTime, Offset(10))]), Ok(Offset(9)));
}
