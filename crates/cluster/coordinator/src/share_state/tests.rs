//! Tests of one shard. After every step, replaying its log from the pruned start must give the same state.

use bytes::Bytes;
use chronik_config::{BrokerConfig, Layers};
use chronik_runtime::pending_reply::{PendingReply, Responder};
use chronik_types::permit::Trust;
use chronik_types::share::DeliveryState::{Acknowledged, Archived, Archiving, Available};
use chronik_types::share::{DeliveryState, SharePartitionKey, StateBatch};
use chronik_types::{ErrorCode, LeaderEpoch, Millis, Name, Offset, PartitionIndex, SortedSet, TopicId};
use proptest::prelude::*;

use super::*;
use crate::engine::Coordinator;
use crate::{CoordinatorState, Encoded, EventContext, Log, Machine, TopicView, View};

const TOPIC: TopicId = TopicId::METADATA;
const INTERVAL_MS: i64 = 300_000;

/// A cluster in which [`TOPIC`] has this many partitions.
struct Partitions(usize);

impl View for Partitions {
    fn trust(&self) -> Trust {
        Trust::FULL
    }

    fn version(&self) -> i64 {
        0
    }
    fn partition_count(&self) -> usize {
        0
    }
    fn transaction_version(&self) -> i16 {
        2
    }
    fn topic(&self, _: &str) -> Option<TopicView> {
        None
    }
    fn topic_by_id(&self, id: TopicId) -> Option<TopicView> {
        (self.0 > 0).then(|| TopicView { id, name: "t".into(), partitions: self.0 })
    }
    fn racks(&self, _: TopicId, _: PartitionIndex) -> Vec<Name> {
        Vec::new()
    }
    fn topic_names(&self) -> Vec<Name> {
        Vec::new()
    }
    fn group_config(&self, _: &str, _: &str) -> Option<Name> {
        None
    }
}

struct World {
    shard: ShareStates,
    view: Partitions,
    now: Millis,
    log: Vec<Encoded>,
    start: usize,
}

fn lead(machine: Machine<ShareState>, end: usize, now: Millis) -> ShareStates {
    let mut config = BrokerConfig::resolve(&Layers::none());
    config.shares.state.updates_per_snapshot = 3;
    let end = Offset(end as i64);
    let at = EventContext { date: now, expiry_time: now, clock: now, view: &Partitions(0) };
    ShareStates::lead(
        &config,
        1000,
        machine,
        Log { epoch: LeaderEpoch(1), end, committed: end },
        SortedSet::new(),
        &at,
    )
}

fn key(partition: i32) -> SharePartitionKey {
    SharePartitionKey { group: "g".into(), topic: TOPIC, partition: PartitionIndex(partition) }
}

fn batch(first: i64, last: i64, state: DeliveryState, delivery_count: i16) -> StateBatch {
    StateBatch { first: Offset(first), last: Offset(last), state, delivery_count, retry_at: Millis::NONE }
}

fn initialize(state_epoch: i32, start: i64) -> Initialize {
    Initialize { state_epoch, start_offset: Offset(start), user: None }
}

fn read(leader_epoch: i32) -> Read {
    Read { leader_epoch: LeaderEpoch(leader_epoch) }
}

fn write(start: i64, delivery_complete_count: i32, batches: &[StateBatch]) -> Write {
    let start_offset = Offset(start);
    let batches = batches.to_vec();
    Write {
        state_epoch: 1,
        leader_epoch: LeaderEpoch(0),
        start_offset,
        delivery_complete_count,
        batches,
        log_epoch: LeaderEpoch::NONE,
        lock_ms: 0,
    }
}

impl World {
    /// A shard on which partition 0 is initialized.
    fn new() -> World {
        let shard = lead(Machine::default(), 0, Millis(0));
        let mut world = World { shard, view: Partitions(3), now: Millis(0), log: Vec::new(), start: 0 };
        world.ask(0, initialize(1, -1)).unwrap();
        world
    }

    fn ask<C: StateCall>(&mut self, partition: i32, call: C) -> Result<C::Reply, ErrorCode> {
        let at = EventContext { date: self.now, expiry_time: self.now, clock: self.now, view: &self.view };
        self.shard.handle(
            &at,
            StateRequest { key: key(partition), call: call.into() },
            Responder(PendingReply::new()),
        );
        self.commit();
        self.shard.ledger().ready().pop().expect("a reply").1.map(C::reply)
    }

    fn fire_timers(&mut self) {
        self.now.0 += INTERVAL_MS;
        self.shard.tick(&EventContext {
            date: self.now,
            expiry_time: self.now,
            clock: self.now,
            view: &self.view,
        });
    }

    fn pass_interval(&mut self) {
        self.fire_timers();
        self.commit();
    }

    fn commit(&mut self) {
        let ledger = self.shard.ledger();
        self.log.extend(ledger.appends().into_iter().flat_map(|append| append.records));
        ledger.written(ledger.end());
        ledger.committed(ledger.end());
        for Prune(start) in self.shard.actions() {
            self.start = self.start.max(start.0 as usize);
        }
        let stored = |state: &ShareState| -> Vec<_> {
            let all = state.partitions.clone().into_iter();
            all.map(|(key, stored)| (key, Snapshot { at: Offset::ZERO, initial_start: None, ..stored }))
                .collect()
        };
        assert_eq!(stored(self.replay().state()), stored(self.shard.state()));
    }

    fn replay(&self) -> Machine<ShareState> {
        let mut machine = Machine::default();
        for record in &self.log[self.start..] {
            machine.replay(None, &record.key, record.value.as_ref()).unwrap();
        }
        machine
    }

    fn reload(&mut self) {
        self.shard = lead(self.replay(), self.log.len(), self.now);
    }

    /// The records from the log start offset on: `S` for a snapshot, `u` for an update, `-` for a tombstone.
    fn kinds(&self) -> String {
        let kind = |record: &Encoded| match (record.key[1], &record.value) {
            (_, None) => '-',
            (0, _) => 'S',
            _ => 'u',
        };
        self.log[self.start..].iter().map(kind).collect()
    }
}

#[test]
fn writes_add_up_and_every_few_become_a_snapshot() {
    let mut world = World::new();
    world.ask(0, write(0, 0, &[batch(0, 9, Available, 1)])).unwrap();
    world.ask(0, write(0, 1, &[batch(5, 5, Archiving, 2), batch(2, 2, Acknowledged, 2)])).unwrap();
    world.ask(0, write(0, 2, &[batch(5, 5, Archived, 2)])).unwrap();
    world.ask(0, write(3, 1, &[])).unwrap();
    world.ask(0, write(3, 1, &[batch(5, 5, Archiving, 2)])).unwrap();
    assert_eq!(world.kinds(), "SuuuSu");
    let batches = vec![batch(3, 4, Available, 1), batch(5, 5, Archived, 2), batch(6, 9, Available, 1)];
    assert_eq!(
        world.ask(0, read(0)),
        Ok(StoredState {
            state_epoch: 1,
            start_offset: Offset(3),
            batches,
            log_epoch: LeaderEpoch::NONE,
            lock_ms: 0
        })
    );
}

#[test]
fn a_late_write_lowers_neither_the_start_offset_nor_the_count() {
    let mut world = World::new();
    for late in
        [write(10, 4, &[]), write(10, 2, &[]), write(5, 9, &[batch(5, 9, Available, 1)]), write(-1, 9, &[])]
    {
        world.ask(0, late).unwrap();
        let summary = world.ask(0, Summarize).unwrap();
        assert_eq!((summary.start_offset, summary.delivery_complete_count), (Offset(10), 4));
    }
    assert_eq!(world.ask(0, read(0)).unwrap().batches, []);
}

#[test]
fn a_read_fences_earlier_leaders_even_after_a_reset_and_a_load() {
    let mut world = World::new();
    for _ in 0..2 {
        world.ask(0, read(4)).unwrap();
        assert_eq!(world.kinds(), "Su", "only a new epoch is written");
    }
    assert_eq!(world.ask(0, write(0, 0, &[])), Err(ErrorCode::FencedLeaderEpoch));
    world.ask(0, initialize(2, 7)).unwrap();
    world.reload();
    assert_eq!(world.ask(0, read(3)), Err(ErrorCode::FencedLeaderEpoch));
    let stale = Write { leader_epoch: LeaderEpoch(4), ..write(9, 0, &[]) };
    assert_eq!(world.ask(0, stale), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(world.ask(0, initialize(1, 0)), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(world.ask(0, read(4)).unwrap().start_offset, Offset(7));
}

#[test]
fn a_repeated_initialization_keeps_what_was_written_since() {
    let mut world = World::new();
    let start_after = |world: &mut World, call| {
        world.ask(0, call).unwrap();
        world.ask(0, Summarize).unwrap().start_offset.0
    };
    world.ask(0, write(10, 0, &[])).unwrap();
    assert_eq!(start_after(&mut world, initialize(1, -1)), 10);
    assert_eq!(start_after(&mut world, initialize(2, 3)), 3);
    world.ask(0, Write { state_epoch: 2, ..write(8, 0, &[]) }).unwrap();
    assert_eq!(start_after(&mut world, initialize(2, 3)), 8);
    world.reload();
    assert_eq!(start_after(&mut world, initialize(2, 3)), 8);
    // Another start offset in the same epoch is a reset.
    assert_eq!(start_after(&mut world, initialize(2, 5)), 5);
    world.reload();
    assert_eq!(start_after(&mut world, initialize(2, 3)), 3);
}

#[test]
fn invalid_calls_write_nothing() {
    let mut world = World::new();
    let invalid = Some(ErrorCode::InvalidRequest);
    assert_eq!(world.ask(1, read(0)).err(), invalid);
    assert_eq!(world.ask(1, write(0, 0, &[])).err(), invalid);
    assert_eq!(world.ask(0, read(-1)).err(), invalid);
    assert_eq!(world.ask(-1, Delete).err(), invalid);
    assert_eq!(world.ask(0, write(0, 0, &[batch(2, 1, Archived, 1)])).err(), invalid);
    assert_eq!(world.ask(3, initialize(1, 0)), Err(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(world.ask(1, Summarize).unwrap().start_offset, Offset::NONE);
    world.ask(1, Delete).unwrap();
    assert_eq!(world.kinds(), "S");
}

#[test]
fn no_record_exceeds_the_largest_batch() {
    let mut world = World::new();
    let scattered = |from: i64, count| {
        (from..from + count).map(|at| batch(at * 2, at * 2, Archived, 1)).collect::<Vec<_>>()
    };
    assert_eq!(world.ask(0, write(0, 0, &scattered(0, 50))), Err(ErrorCode::UnknownServerError));
    for round in 0..5 {
        world.ask(0, write(0, 0, &scattered(round * 30, 30))).unwrap();
    }
    world.pass_interval();
    world.pass_interval();
    assert_eq!(world.kinds(), "Suuuuu");
}

#[test]
fn a_cold_partition_does_not_hold_back_the_log_and_an_idle_shard_writes_nothing() {
    let mut world = World::new();
    world.ask(1, initialize(1, 0)).unwrap();
    for start in 1..10 {
        world.ask(1, write(start, 0, &[])).unwrap();
    }
    world.pass_interval();
    assert_eq!(world.start, 0, "nothing is cold yet");
    world.pass_interval();
    assert_eq!(world.kinds(), "SS");
    let end = world.log.len();
    world.pass_interval();
    assert_eq!(world.log.len(), end);
}

#[test]
fn nothing_is_pruned_for_snapshots_that_are_not_committed() {
    let mut world = World::new();
    world.ask(0, write(1, 0, &[])).unwrap();
    world.ask(0, write(2, 0, &[])).unwrap();
    world.reload();
    world.fire_timers();
    assert_eq!(world.shard.actions(), []);
    world.shard.refused(&EventContext {
        date: world.now,
        expiry_time: world.now,
        clock: world.now,
        view: &world.view,
    });
    world.ask(0, write(3, 0, &[])).unwrap();
    assert_eq!(world.kinds(), "Suuu");
}

#[test]
fn the_state_of_a_deleted_topic_goes_even_if_the_deletion_was_missed() {
    let mut told = World::new();
    let mut missed = World::new();
    told.shard.topics_deleted(&told.view, &[(TOPIC, "t".into())]);
    told.commit();
    assert_eq!(told.kinds(), "S-");
    missed.view = Partitions(0);
    missed.pass_interval();
    assert_eq!((missed.kinds().as_str(), missed.start), ("", 2));
}

#[test]
fn an_update_with_minus_one_leaves_the_leader_epoch_and_the_start_offset() {
    let mut stored =
        Snapshot { leader_epoch: LeaderEpoch(4), start_offset: Offset(9), ..Snapshot::default() };
    stored.apply(&state::Update {
        log_epoch: None,
        lock_ms: 0,
        snapshot_epoch: 0,
        leader_epoch: LeaderEpoch::NONE,
        start_offset: Offset::NONE,
        delivery_complete_count: 0,
        batches: Vec::new(),
    });
    assert_eq!((stored.leader_epoch, stored.start_offset), (LeaderEpoch(4), Offset(9)));
}

/// The records that `clients/codec/GroupRecords.java` wrote with Kafka's classes.
fn golden() -> impl Iterator<Item = Encoded> {
    let unhex = |text: &str| -> Bytes {
        (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
    };
    include_str!("../../tests/fixtures/share-state-records.txt").lines().map(move |line| {
        let words: Vec<&str> = line.split(' ').collect();
        Encoded { key: unhex(words[2]), value: (words[3] != "-").then(|| unhex(words[3])) }
    })
}

#[test]
fn every_record_of_kafka_is_read_and_written_again_byte_for_byte() {
    for record in golden() {
        let change = ShareState::decode(&record.key, record.value.as_ref()).unwrap().unwrap();
        assert_eq!(ShareState::encode(&change), record, "{change:?}");
    }
    assert_eq!(golden().count(), 13);
}

proptest! {
    #[test]
    fn damaged_records_do_not_panic(damage: [(prop::sample::Index, u8); 13]) {
        let mut machine = Machine::<ShareState>::default();
        let key = golden().next().unwrap().key;
        for (record, (at, byte)) in golden().zip(damage) {
            let mut value = record.value.unwrap_or_default().to_vec();
            if !value.is_empty() {
                *at.get_mut(&mut value) = byte;
            }
            let key = Bytes::from([&record.key[..2], &key[2..]].concat());
            let _ = machine.replay(None, &key, Some(&value.into()));
        }
    }

    #[test]
    fn pruning_never_loses_state(steps in prop::collection::vec((0..9, 0..3, 0..20i64), 0..60)) {
        let mut world = World::new();
        for (step, partition, offset) in steps {
            let _ = match step {
                0 => world.ask(partition, initialize(1, offset)),
                1 => world.ask(partition, Delete),
                _ => world.ask(partition, write(offset / 4, 0, &[batch(offset, offset + 2, Archived, 1)])),
            };
            match step {
                2 => world.reload(),
                3 | 4 => world.pass_interval(),
                _ => {}
            }
        }
    }
}
