//! Scripts for the share partition, over a log in memory. [`model`] checks random scripts offset by offset.

mod deferred;
mod model;

use std::fmt::Write;

use bytes::Bytes;
use chronik_log::AbortedTxn;
use chronik_records::batch::{
    Batch, BatchBuilder, BatchIter, Codec, Compression, NewRecord, Records, decompress,
};
use chronik_types::{ErrorCode, ProducerEpoch, ProducerId};

use super::AcknowledgeType::{Accept, Reject, Release, Renew};
use super::*;

const LOCK: Duration = Duration::from_secs(30);
const RULES: Rules = Rules {
    lock_duration: LOCK,
    delivery_count_limit: 5,
    window: 100,
    read_committed: false,
    renew_enabled: true,
    has_dead_letters: false,
    backoff: None,
    is_ordered_by_key: false,
    lookahead_max: 1000,
};

/// Pauses of 10, 20, 40 and 40 seconds.
const BACKOFF: RetryBackoff = RetryBackoff {
    first: Duration::from_secs(10),
    multiplier: 2.0,
    max: Duration::from_secs(40),
    jitter: 0.0,
};

/// A piece of a log, with its number of offsets.
#[derive(Clone, Copy, Debug)]
enum Piece {
    Plain(i64),
    Compressed(i64),
    /// A batch of which compaction has left the odd offsets.
    Sparse(i64),
    /// A batch that compaction has removed.
    Removed(i64),
    /// A batch and the marker that aborts it.
    Aborted(i64),
}

fn value(offset: Offset) -> Vec<u8> {
    format!("{:0100}", offset.0).into_bytes()
}

/// A share partition with its log and its clock.
struct World {
    machine: SharePartition,
    log: Vec<Bytes>,
    aborted: Vec<AbortedTxn>,
    offsets: LogOffsets,
    now: Duration,
    /// The key of the record at an offset.
    key: fn(i64) -> Option<u8>,
    /// Reads below this offset fail.
    readable_from: Offset,
    /// The lock duration of the last write.
    lock_ms: i32,
    reads: usize,
    unpacks: usize,
}

impl World {
    fn new(rules: Rules, pieces: &[Piece]) -> World {
        let (log, aborted, offsets) = Default::default();
        let machine = SharePartition::load(Offset::ZERO, &[], 0, rules, clocks(Duration::ZERO));
        let mut world = World {
            machine,
            log,
            aborted,
            offsets,
            now: Duration::ZERO,
            key: |_| None,
            readable_from: Offset::ZERO,
            lock_ms: 0,
            reads: 0,
            unpacks: 0,
        };
        for piece in pieces {
            world.append(*piece);
        }
        world
    }

    fn append(&mut self, piece: Piece) {
        let base = self.offsets.high_watermark;
        let key = self.key;
        let fill = |builder: BatchBuilder, base: Offset, count: i64| {
            let mut builder = builder.base_offset(base);
            for at in 0..count {
                let key = key(base.0 + at);
                builder.push(NewRecord {
                    key: key.as_ref().map(std::slice::from_ref),
                    value: Some(&value(base.plus(at))),
                    ..NewRecord::default()
                });
            }
            builder.build()
        };
        let plain = || BatchBuilder::new(Compression::None);
        let last = match piece {
            Piece::Plain(count) => fill(plain(), base, count),
            Piece::Compressed(count) => fill(BatchBuilder::new(Compression::of(Codec::Lz4)), base, count),
            Piece::Removed(count) => fill(plain(), base.plus(count), 1),
            Piece::Sparse(count) => {
                let whole = fill(plain(), base, count);
                let whole = Batch::parse(&whole).unwrap();
                let mut sparse = BatchBuilder::like(whole.header(), Compression::None);
                let records = Records::new(whole.header(), whole.body()).map(Result::unwrap);
                records
                    .filter(|record| record.offset.0 % 2 == 1)
                    .for_each(|record| sparse.push_kept(&record));
                sparse.build()
            }
            Piece::Aborted(count) => {
                let producer_id = ProducerId(1);
                let last_offset = base.plus(count);
                let transactional = || plain().producer(producer_id, ProducerEpoch(0), 0).transactional();
                self.log.push(fill(transactional(), base, count));
                let last_stable_offset = last_offset.plus(1);
                self.aborted.push(AbortedTxn {
                    producer_id,
                    first_offset: base,
                    last_offset,
                    last_stable_offset,
                });
                fill(transactional().control(), last_offset, 1)
            }
        };
        let end = Batch::parse(&last).unwrap().header().next_offset();
        self.log.push(last);
        (self.offsets.high_watermark, self.offsets.last_stable) = (end, end);
        self.machine.observe(self.offsets, Millis(0));
    }

    fn load(&mut self, start: i64, stored: &[StateBatch]) {
        self.machine =
            SharePartition::load(Offset(start), stored, self.lock_ms, self.machine.rules, clocks(self.now));
        self.machine.observe(self.offsets, Millis(0));
    }

    fn acquire(&mut self, demand: &Demand) -> Delivery {
        loop {
            match self.machine.acquire(demand, self.now, true, self.readable_from) {
                Ok(delivery)
                    if delivery.records == 0
                        && self.machine.first_acquirable() >= Some(self.readable_from) => {}
                Ok(delivery) => return delivery,
                Err(Need::Read { from, bytes }) => {
                    assert!(from >= self.offsets.start, "nothing is read below the log start");
                    assert!(from >= self.readable_from);
                    let mut read = Vec::new();
                    for batch in &self.log {
                        if Batch::parse(batch).unwrap().header().next_offset() > from {
                            if !read.is_empty() && read.len() + batch.len() > bytes {
                                break;
                            }
                            read.extend_from_slice(batch);
                        }
                    }
                    let aborted = if self.machine.rules.read_committed { &self.aborted[..] } else { &[] };
                    self.machine.supply(LogBatch::split(&read.into(), from, aborted, Bytes::from));
                    self.reads += 1;
                }
                Err(Need::Unpack(packed)) => {
                    self.machine.supply_index(packed.unpack(Bytes::from));
                    self.unpacks += 1;
                }
            }
        }
    }

    /// Returns the acquired ranges as text: first and last offset, and delivery count.
    fn fetch(&mut self, member: &str, records_max: u64) -> String {
        ranges(&self.acquire(&demand(member, records_max, false)))
    }

    fn acknowledge(
        &mut self,
        member: &str,
        first: i64,
        last: i64,
        kind: AcknowledgeType,
    ) -> Result<bool, ErrorCode> {
        let mut acknowledgements = Acknowledgements::default();
        acknowledgements.push(Offset(first), Offset(last), &[kind as i8], true).unwrap();
        self.machine.acknowledge(member, &acknowledgements, self.now).map_err(|refusal| refusal.code)
    }

    fn write(&mut self) -> StateChange {
        let change = self.machine.begin_write(clocks(self.now)).unwrap();
        self.machine.end_write(true);
        self.lock_ms = change.lock_ms;
        change
    }
}

fn clocks(now: Duration) -> Clocks {
    Clocks { monotonic: now, wall: Millis(1_000_000 + now.as_millis() as i64) }
}

fn demand(member: &str, records_max: u64, is_record_limit: bool) -> Demand {
    let member = member.into();
    let bytes_max = 1 << 20;
    Demand { member, records_max, is_record_limit, batch_size: 500, bytes_max, at_least_one: true }
}

fn ranges(delivery: &Delivery) -> String {
    let mut text = String::new();
    for AcquiredRange { offsets, delivery_count } in &delivery.ranges {
        write!(text, "{}-{}x{delivery_count} ", offsets.start, offsets.end.plus(-1)).unwrap();
    }
    text.trim_end().to_owned()
}

/// Returns the offsets of the data records in valid batches, after checking their values.
fn offsets_in(batches: &[Bytes]) -> Vec<i64> {
    let mut offsets = Vec::new();
    for batch in BatchIter::new(&batches.concat()).map(Result::unwrap) {
        batch.verify_crc().unwrap();
        let body = decompress(batch, usize::MAX).unwrap();
        for record in Records::new(batch.header(), &body).map(Result::unwrap) {
            assert_eq!(record.value, Some(&value(record.offset)[..]));
            if !batch.header().is_control() {
                offsets.push(record.offset.0);
            }
        }
    }
    offsets
}

fn stored(first: i64, last: i64, state: DeliveryState, delivery_count: i16) -> StateBatch {
    StateBatch { first: Offset(first), last: Offset(last), state, delivery_count, retry_at: Millis::NONE }
}

#[test]
fn whole_batches_are_acquired_and_one_write_carries_all_acknowledgements() {
    let mut world = World::new(RULES, &[Piece::Plain(10); 6]);
    assert_eq!([world.fetch("a", 15), world.fetch("b", 1)], ["0-19x1", "20-29x1"]);
    assert_eq!(
        ranges(&world.acquire(&Demand { batch_size: 15, ..demand("c", 99, false) })),
        "30-49x1 50-59x1"
    );
    assert_eq!(world.acknowledge("b", 19, 29, Accept), Err(ErrorCode::InvalidRecordState));
    assert_eq!(world.acknowledge("c", 59, 60, Accept), Err(ErrorCode::InvalidRecordState));
    world.acknowledge("a", 0, 19, Accept).unwrap();
    world.acknowledge("c", 30, 59, Accept).unwrap();
    let batches = vec![stored(30, 59, DeliveryState::Acknowledged, 1)];
    assert_eq!(
        world.write(),
        StateChange { start_offset: Offset(20), lock_ms: 0, delivery_complete_count: 30, batches }
    );
    assert_eq!((world.reads, world.unpacks), (1, 0));
}

#[test]
fn released_records_come_back_in_ever_smaller_portions() {
    let mut world = World::new(RULES, &[Piece::Plain(8)]);
    let mut sizes = Vec::new();
    while world.machine.start() < Offset(8) {
        sizes.push(world.acquire(&demand("a", 500, false)).records);
        world.machine.release("a", world.now);
        assert!(sizes.len() > 1 || world.fetch("b", 500).is_empty(), "not before the release is durable");
        world.write();
    }
    assert_eq!(sizes, [8, 8, 8, 4, 1, 1, 1, 1, 4, 1, 1, 1, 1]);
    assert_eq!(world.machine.counts().dead, 8);
}

#[test]
fn a_record_limit_sends_only_the_acquired_records_and_unpacks_once() {
    let mut world = World::new(RULES, &[Piece::Compressed(90)]);
    for offset in 0..90 {
        let delivery = world.acquire(&demand("a", 1, true));
        assert_eq!(offsets_in(&delivery.batches), [offset]);
        assert!(delivery.batches[0].len() < 200);
    }
    assert_eq!((world.reads, world.unpacks, world.machine.has_batches()), (1, 1, false));
}

#[test]
fn one_held_record_stops_delivery_at_the_end_of_the_window() {
    let mut world = World::new(RULES, &[Piece::Plain(1); 300]);
    assert_eq!([world.fetch("a", 1), world.fetch("b", 500)], ["0-0x1", "1-99x1"]);
    world.acknowledge("b", 1, 99, Accept).unwrap();
    assert_eq!(world.fetch("b", 500), "");
    world.acknowledge("a", 0, 0, Accept).unwrap();
    assert_eq!(world.fetch("b", 500), "100-199x1", "the window moves before the write");
    world.acknowledge("b", 100, 199, Accept).unwrap();
    assert_eq!(world.fetch("b", 500), "", "but only once");
    world.write();
    assert_eq!(world.fetch("b", 500), "200-299x1");
}

#[test]
fn a_renewed_lock_lasts_longer_and_needs_no_write() {
    let mut world = World::new(RULES, &[Piece::Plain(2)]);
    world.fetch("a", 2);
    world.now = LOCK / 2;
    assert_eq!(world.acknowledge("a", 1, 1, Renew), Ok(false));
    world.now = LOCK;
    assert_eq!(world.acknowledge("a", 0, 0, Renew), Err(ErrorCode::InvalidRecordState));
    assert_eq!(world.write().batches, [stored(0, 0, DeliveryState::Available, 1)]);
    assert_eq!((world.fetch("b", 2).as_str(), world.machine.next_expiry()), ("0-0x2", Some(LOCK * 3 / 2)));
    world.machine.set_rules(Rules { renew_enabled: false, ..RULES });
    assert_eq!(world.acknowledge("a", 1, 1, Renew), Err(ErrorCode::InvalidRecordState));
}

#[test]
fn offsets_without_records_are_finished_and_never_acquired() {
    let rules = Rules { read_committed: true, has_dead_letters: true, ..RULES };
    let mut world = World::new(rules, &[Piece::Aborted(3), Piece::Removed(1_000_000)]);
    assert_eq!(world.fetch("a", 9), "");
    assert_eq!(world.write().start_offset, Offset(1_000_004));
    assert_eq!(world.fetch("a", 9), "1000004-1000004x1");
    world.acknowledge("a", 1_000_004, 1_000_004, Reject).unwrap();
    assert_eq!(world.machine.dead_letters(), [], "not before the state is durable");
    assert_eq!(world.write().batches, [stored(1_000_004, 1_000_004, DeliveryState::Archiving, 1)]);
    let dead = world.machine.dead_letters();
    assert_eq!((dead.len(), dead[0].first, dead[0].cause), (1, Offset(1_000_004), Cause::Rejected));
    world.machine.archive(&dead[0], dead[0].first, dead[0].last);
    assert_eq!(world.write().start_offset, Offset(1_000_005));
}

#[test]
fn loaded_state_need_not_line_up_with_batches() {
    let mut world = World::new(RULES, &[Piece::Plain(20)]);
    let batches = [
        stored(0, 6, DeliveryState::Available, 2),
        stored(9, 11, DeliveryState::Acknowledged, 1),
        stored(12, 12, DeliveryState::Archiving, 5),
    ];
    world.load(5, &batches);
    assert_eq!(world.machine.dead_letters()[0].cause, Cause::Exhausted);
    let delivery = world.acquire(&demand("a", 99, false));
    assert_eq!(ranges(&delivery), "5-6x3 7-8x1 13-19x1");
    assert_eq!(offsets_in(&delivery.batches), [5, 6, 7, 8, 13, 14, 15, 16, 17, 18, 19]);
    let counts = world.machine.counts();
    assert_eq!((counts.acquired, counts.redelivered, counts.archiving, counts.finished), (11, 2, 1, 3));
}

#[test]
fn the_start_never_moves_back_when_the_log_start_has_passed_held_records() {
    let mut world = World::new(RULES, &[Piece::Plain(5), Piece::Plain(500), Piece::Plain(5)]);
    world.fetch("a", 1);
    world.machine.observe(LogOffsets { start: Offset(505), ..world.offsets }, Millis(0));
    assert_eq!(world.fetch("b", 1), "505-509x1");
    world.acknowledge("a", 0, 1, Accept).unwrap();
    world.acknowledge("a", 2, 4, Release).unwrap();
    assert_eq!(world.write().start_offset, Offset(505));
    assert_eq!(world.machine.take_tally().removed, 503);
}

#[test]
fn a_batch_above_the_byte_limit_is_delivered_only_as_the_first_of_a_response() {
    let mut world = World::new(RULES, &[Piece::Plain(5), Piece::Plain(5)]);
    let small = Demand { bytes_max: 10, ..demand("a", 99, false) };
    assert_eq!(ranges(&world.acquire(&small)), "0-4x1");
    let later = Demand { at_least_one: false, ..small };
    let Err(Need::Read { from, .. }) = world.machine.acquire(&later, world.now, true, Offset::ZERO) else {
        panic!()
    };
    world.machine.supply(LogBatch::split(&world.log[1], from, &[], Bytes::from));
    assert_eq!(world.machine.acquire(&later, world.now, true, Offset::ZERO).unwrap().records, 0);
}

#[test]
fn malformed_acknowledgements_are_refused() {
    let push = |first, last, types: &[i8]| {
        let mut acknowledgements = Acknowledgements::default();
        acknowledgements.push(Offset(0), Offset(1), &[1, 2], false).unwrap();
        acknowledgements.push(Offset(first), Offset(last), types, false).is_ok()
    };
    assert!(push(2, 4, &[0]) && push(7, 8, &[3, 3]));
    assert!(!push(1, 2, &[1]) && !push(3, 2, &[1]) && !push(2, i64::MAX, &[1]) && !push(i64::MIN, 5, &[1]));
    assert!(!push(2, 4, &[]) && !push(2, 4, &[1, 1]) && !push(2, 2, &[5]) && !push(2, 2, &[4]));
}
