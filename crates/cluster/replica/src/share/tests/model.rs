//! Runs random scripts against a model that tracks each record separately, with a coordinator that combines writes as
//! Kafka's does.
//!
//! The model does not say which records a fetch gets, only which it may get. Writes fail before or after they took
//! effect, and the leader is replaced at any moment. Groups may have pauses and be ordered by key.

use chronik_types::SortedMap;
use proptest::prelude::*;

use super::*;
use crate::share::persist::FINISHED_COUNT;
use crate::share::runs::Storage;

const MEMBERS: [&str; 3] = ["a", "b", "c"];

#[derive(Clone, Debug)]
enum Step {
    Append(Piece),
    Fetch {
        member: usize,
        records_max: u64,
        is_record_limit: bool,
        bytes_max: usize,
    },
    /// Acknowledges the member's first offsets, one with each type.
    Acknowledge {
        member: usize,
        types: Vec<i8>,
    },
    Close {
        member: usize,
    },
    Pass {
        seconds: u64,
    },
    BeginWrite,
    EndWrite {
        takes_effect: bool,
        is_answered: bool,
    },
    WriteDeadLetters,
    DeleteRecords {
        count: i64,
    },
    DeliverNow,
    /// Cancels a record, counted from the start offset.
    Cancel {
        nth: i64,
    },
    DropBatches,
    Reload,
}

#[derive(Clone, Debug, PartialEq)]
struct Record {
    state: RecordState,
    count: i16,
    storage: Storage,
}

struct Model {
    world: World,
    rules: Rules,
    /// The offsets that have a record for members.
    records: SortedMap<i64, Record>,
    writing: Option<StateChange>,
    stored_start: i64,
    stored: SortedMap<i64, (i16, DeliveryState, Millis)>,
    /// The earliest time for the next delivery of the records that came back.
    retries: SortedMap<i64, Duration>,
    /// The ends of the locks that former leaders gave, by offset.
    lost_locks: SortedMap<i64, Duration>,
    /// When the leader was last replaced.
    reloaded: Duration,
}

/// One key is hot, and every seventh record has none.
fn key(offset: i64) -> Option<u8> {
    (offset % 7 != 3).then_some([0, 1, 0, 2, 3][offset as usize % 5])
}

fn is_finished(state: &RecordState) -> bool {
    matches!(state, RecordState::Acknowledged | RecordState::Archived)
}

impl Record {
    const NEW: Record = Record { state: RecordState::Available, count: 0, storage: Storage::Durable };

    fn decide(&mut self, state: RecordState) {
        (self.state, self.storage) = (state, Storage::Unwritten);
    }

    fn end_attempt(&mut self, rules: &Rules, is_rejected: bool) {
        let cause = if is_rejected { Cause::Rejected } else { Cause::Exhausted };
        self.decide(match is_rejected || self.count >= rules.delivery_count_limit {
            false => RecordState::Available,
            true if rules.has_dead_letters => RecordState::Archiving(cause),
            true => RecordState::Archived,
        });
    }
}

impl Model {
    fn step(&mut self, step: Step) {
        let before = self.records.clone();
        self.apply(step);
        let machine = &self.world.machine;
        for (offset, record) in self.records.range_mut(..self.world.offsets.start.0) {
            // A removed record that a member may hold from a former leader stays until that lock has ended.
            if machine.runs.at(Offset(*offset)).is_some_and(|run| run.may_be_held) {
                assert!(self.rules.is_ordered_by_key && self.world.now < self.reloaded + LOCK);
            } else if record.state == RecordState::Available {
                record.decide(RecordState::Archived);
            }
        }
        for (offset, old) in before {
            let new = &self.records[&offset];
            if let (RecordState::Acquired { .. }, RecordState::Available, Storage::Unwritten, Some(backoff)) =
                (old.state, &new.state, new.storage, self.rules.backoff)
            {
                self.retries.insert(offset, self.world.now + backoff.pause(new.count, 0.0));
            }
        }
        self.compare();
    }

    fn apply(&mut self, step: Step) {
        match step {
            Step::Append(piece) => {
                let known = self.world.log.len();
                self.world.append(piece);
                if !(matches!(piece, Piece::Aborted(_)) && self.rules.read_committed) {
                    self.records
                        .extend(offsets_in(&self.world.log[known..]).into_iter().map(|at| (at, Record::NEW)));
                }
            }
            Step::Fetch { member, records_max, is_record_limit, bytes_max } => {
                self.fetch(&Demand { bytes_max, ..demand(MEMBERS[member], records_max, is_record_limit) });
            }
            Step::Acknowledge { member, types } => self.acknowledge(MEMBERS[member], &types),
            Step::Close { member } => {
                self.world.machine.release(MEMBERS[member], self.world.now);
                self.end_locks(|holder, _| holder == MEMBERS[member]);
            }
            Step::Pass { seconds } => {
                let now = self.world.now + Duration::from_secs(seconds);
                self.world.now = now;
                self.world.machine.expire(now);
                self.end_locks(|_, until| until <= now);
            }
            Step::BeginWrite => {
                if let Some(change) = self.world.machine.begin_write(clocks(self.world.now)) {
                    assert!(self.writing.replace(change).is_none());
                    for record in self.records.values_mut() {
                        if self.rules.defers()
                            && is_finished(&record.state)
                            && record.storage == Storage::Unwritten
                        {
                            (record.state, record.count) = (RecordState::Archived, FINISHED_COUNT);
                        }
                    }
                    self.move_storage(Storage::Unwritten, Storage::Writing);
                }
            }
            Step::EndWrite { takes_effect, is_answered } => {
                let Some(change) = self.writing.take() else { return };
                if takes_effect {
                    self.store(&change);
                }
                let is_durable = takes_effect && is_answered;
                self.world.machine.end_write(is_durable);
                self.move_storage(
                    Storage::Writing,
                    if is_durable { Storage::Durable } else { Storage::Unwritten },
                );
            }
            Step::WriteDeadLetters => {
                for dead in self.world.machine.dead_letters() {
                    self.world.machine.archive(&dead, dead.first, dead.last);
                    for (_, record) in self.records.range_mut(dead.first.0..=dead.last.0) {
                        let state = RecordState::Archiving(dead.cause);
                        let count = dead.delivery_count;
                        assert_eq!(*record, Record { state, count, storage: Storage::Durable });
                        record.decide(RecordState::Archived);
                    }
                }
            }
            Step::DeleteRecords { count } => {
                let offsets = &mut self.world.offsets;
                offsets.start = offsets.start.plus(count).min(offsets.high_watermark);
                self.world.machine.observe(*offsets, Millis(0));
            }
            Step::DeliverNow => {
                self.world.machine.deliver_now(None);
                self.retries.clear();
            }
            Step::Cancel { nth } => {
                let offset = self.world.machine.start().plus(nth);
                if self.world.machine.cancel(Some(&[offset])) > 0
                    && let Some(record) = self.records.get_mut(&offset.0)
                {
                    assert_eq!(record.state, RecordState::Available);
                    record.decide(RecordState::Archived);
                    self.lost_locks.remove(&offset.0);
                }
            }
            Step::DropBatches => self.world.machine.drop_batches(),
            Step::Reload => self.reload(),
        }
    }

    /// Whether a record must wait for its time or for its key.
    fn is_deferred(&self, offset: i64) -> bool {
        let is_ahead = |time: &Duration| *time > self.world.now;
        let has_its_key = |other: &i64| {
            self.rules.is_ordered_by_key && key(offset).is_some_and(|own| key(*other) == Some(own))
        };
        let is_open = |record: &Record| !is_finished(&record.state) || record.storage != Storage::Durable;
        // A record below the log start offset blocks its key only while a member holds it.
        let counts = |at: i64, record: &Record| {
            at >= self.world.offsets.start.0 || matches!(record.state, RecordState::Acquired { .. })
        };
        self.retries.get(&offset).is_some_and(is_ahead)
            || self
                .records
                .range(..offset)
                .any(|(at, record)| has_its_key(at) && is_open(record) && counts(*at, record))
            || self.lost_locks.iter().any(|(at, until)| has_its_key(at) && is_ahead(until))
    }

    fn fetch(&mut self, demand: &Demand) {
        let known = self.world.machine.runs.end();
        let delivery = self.world.acquire(demand);
        let mut acquired =
            delivery.ranges.iter().flat_map(|range| range.offsets.start.0..range.offsets.end.0);
        assert!(!acquired.any(|offset| self.records.contains_key(&offset) && self.is_deferred(offset)));
        if self.rules.is_ordered_by_key {
            for (_, record) in self.records.range_mut(known.0..self.world.machine.runs.end().0) {
                record.storage = Storage::Unwritten;
            }
        }
        let sent = offsets_in(&delivery.batches);
        assert!(sent.is_sorted_by(|a, b| a < b), "no record is sent twice");
        let mut count = 0;
        let until = self.world.now + LOCK;
        for range in &delivery.ranges {
            for (offset, record) in self.records.range_mut(range.offsets.start.0..range.offsets.end.0) {
                assert_eq!((&record.state, record.storage), (&RecordState::Available, Storage::Durable));
                assert!(sent.contains(offset), "an acquired record is in the response");
                (record.state, record.count) =
                    (RecordState::Acquired { member: demand.member.clone(), until }, record.count + 1);
                assert_eq!(record.count, range.delivery_count);
                assert!(record.count < self.rules.delivery_count_limit || delivery.records == 1);
                count += 1;
            }
        }
        assert_eq!(count, delivery.records);
        assert!(!demand.is_record_limit || count <= demand.records_max);
        let end = delivery.ranges.last().map_or(0, |range| range.offsets.end.0);
        // A stored pause is rounded up, and a new leader pauses more keys than were held.
        let is_paused =
            |at: i64| self.world.machine.runs.at(Offset(at)).is_some_and(|run| run.paused_until.is_some());
        let has_key = |at: i64| self.rules.is_ordered_by_key && key(at).is_some();
        let is_left = |(at, record): (&i64, &Record)| {
            (&record.state, record.storage) == (&RecordState::Available, Storage::Durable)
                && !is_paused(*at)
                && !has_key(*at)
        };
        assert!(!self.records.range(..end).any(is_left), "lower offsets go first");
    }

    fn acknowledge(&mut self, member: &str, types: &[i8]) {
        let held = self.world.machine.runs.iter().filter(|(_, run)| run.is_held_by(member));
        let held: Vec<i64> = held.flat_map(|(range, _)| range.start.0..range.end.0).collect();
        let mut acknowledgements = Acknowledgements::default();
        for (offset, kind) in held.into_iter().zip(types) {
            let record = self.records.get_mut(&offset);
            let kind = if record.is_some() { *kind } else { 0 };
            acknowledgements.push(Offset(offset), Offset(offset), &[kind], true).unwrap();
            match (record, kind) {
                (Some(record), 1) => record.decide(RecordState::Acknowledged),
                (Some(record), 2 | 3) => record.end_attempt(&self.rules, kind == 3),
                (Some(record), _) => {
                    record.state =
                        RecordState::Acquired { member: member.into(), until: self.world.now + LOCK };
                }
                (None, _) => {}
            }
        }
        let stranger = self.world.machine.acknowledge("z", &acknowledgements, self.world.now);
        assert!(stranger.is_err() || acknowledgements == Acknowledgements::default());
        self.world.machine.acknowledge(member, &acknowledgements, self.world.now).unwrap();
    }

    fn end_locks(&mut self, has_ended: impl Fn(&str, Duration) -> bool) {
        for record in self.records.values_mut() {
            if matches!(&record.state, RecordState::Acquired { member, until } if has_ended(member, *until)) {
                record.end_attempt(&self.rules, false);
            }
        }
    }

    fn move_storage(&mut self, from: Storage, to: Storage) {
        self.records.values_mut().filter(|record| record.storage == from).for_each(|it| it.storage = to);
    }

    fn store(&mut self, change: &StateChange) {
        assert!(change.start_offset.0 >= self.stored_start, "the start offset never moves back");
        self.stored_start = change.start_offset.0;
        for batch in &change.batches {
            for offset in batch.first.0..=batch.last.0 {
                let new = (batch.delivery_count, batch.state, batch.retry_at);
                let old = self.stored.entry(offset).or_insert(new);
                assert!((old.0, old.1) <= (new.0, new.1), "the coordinator would keep the older state");
                *old = new.max(*old);
            }
        }
        let kept = self.stored.range(self.stored_start..);
        let finished = kept.filter(|(_, (_, state, _))| {
            matches!(state, DeliveryState::Acknowledged | DeliveryState::Archived)
        });
        assert_eq!(finished.count(), change.delivery_complete_count as usize);
    }

    fn reload(&mut self) {
        let batches = self
            .stored
            .range(self.stored_start..)
            .map(|(at, &(count, state, retry_at))| StateBatch { retry_at, ..stored(*at, *at, state, count) });
        let batches = batches.collect::<Vec<_>>();
        let machine = &self.world.machine;
        assert!(machine.could_have_stored(Offset(self.stored_start), &batches, machine.durable_progress()));
        self.world.load(self.stored_start, &batches);
        (self.writing, self.reloaded) = (None, self.world.now);
        for (offset, record) in &mut self.records {
            let never = (0, DeliveryState::Available, Millis::NONE);
            let (count, state, _) = self.stored.get(offset).copied().unwrap_or(never);
            if let RecordState::Acquired { until, .. } = record.state {
                self.lost_locks.insert(*offset, until);
            }
            if count < record.count {
                self.retries.remove(offset);
            }
            let is_exhausted = count >= self.rules.delivery_count_limit;
            let state = match state {
                _ if *offset < self.stored_start => RecordState::Archived,
                DeliveryState::Available | DeliveryState::Acquired => RecordState::Available,
                DeliveryState::Acknowledged => RecordState::Acknowledged,
                DeliveryState::Archiving => {
                    RecordState::Archiving(if is_exhausted { Cause::Exhausted } else { Cause::Rejected })
                }
                DeliveryState::Archived => RecordState::Archived,
            };
            let was_finished = is_finished(&record.state);
            assert!(was_finished || !is_finished(&state), "a load finishes no record");
            assert!(is_finished(&state) || !was_finished || record.storage != Storage::Durable);
            *record = Record { state, count, storage: Storage::Durable };
        }
    }

    fn compare(&self) {
        let runs = &self.world.machine.runs;
        runs.assert_consistent();
        assert!(runs.start().0 <= self.stored_start, "the start offset moves only when that is durable");
        if self.rules.is_ordered_by_key {
            let open = self.records.range(..runs.end().0).filter(|(_, record)| !is_finished(&record.state));
            assert!(open.count() <= (self.rules.window + self.rules.lookahead_max) as usize);
        }
        for (offset, record) in &self.records {
            match runs.within(Offset(*offset)..Offset(offset + 1)).next() {
                Some((_, run)) => {
                    let found =
                        Record { state: run.state.clone(), count: run.delivery_count, storage: run.storage };
                    assert_eq!(found, *record, "offset {offset}");
                }
                None if *offset < runs.start().0 => {
                    assert!(is_finished(&record.state), "offset {offset} is lost");
                }
                None => assert_eq!(*record, Record::NEW),
            }
        }
    }
}

fn step() -> impl Strategy<Value = Step> {
    let pieces = [Piece::Plain, Piece::Compressed, Piece::Sparse, Piece::Removed, Piece::Aborted];
    let fetch = (0..3usize, 1..12u64, any::<bool>(), prop_oneof![1..2000usize, Just(1 << 20)]);
    let outcome = (prop::bool::weighted(0.85), prop::bool::weighted(0.85));
    prop_oneof![
        6 => (0..5usize, 1..9i64).prop_map(move |(kind, count)| Step::Append(pieces[kind](count))),
        12 => fetch.prop_map(|(member, records_max, is_record_limit, bytes_max)| {
            Step::Fetch { member, records_max, is_record_limit, bytes_max }
        }),
        8 => (0..3usize, prop::collection::vec(1..5i8, 1..9))
            .prop_map(|(member, types)| Step::Acknowledge { member, types }),
        3 => (0..3usize).prop_map(|member| Step::Close { member }),
        3 => (1..40u64).prop_map(|seconds| Step::Pass { seconds }),
        10 => Just(Step::BeginWrite),
        10 => outcome.prop_map(|(takes_effect, is_answered)| Step::EndWrite { takes_effect, is_answered }),
        2 => Just(Step::WriteDeadLetters),
        1 => (1..12i64).prop_map(|count| Step::DeleteRecords { count }),
        1 => Just(Step::DeliverNow),
        1 => (0..12i64).prop_map(|nth| Step::Cancel { nth }),
        1 => Just(Step::DropBatches),
        1 => Just(Step::Reload),
    ]
}

proptest! {
    #[test]
    fn every_record_follows_the_model_and_is_finished_in_the_end(
        (delivery_count_limit, window) in (3..6i16, 4..40u32),
        (read_committed, has_dead_letters) in any::<(bool, bool)>(),
        (has_backoff, is_ordered_by_key, lookahead_max) in (any::<bool>(), any::<bool>(), 1..20u32),
        steps in prop::collection::vec(step(), 1..150),
    ) {
        let backoff = has_backoff.then_some(RetryBackoff { jitter: 0.2, ..BACKOFF });
        let rules = Rules { delivery_count_limit, window, read_committed, has_dead_letters, ..RULES };
        let rules = Rules { backoff, is_ordered_by_key, lookahead_max, ..rules };
        let world = World { key, ..World::new(rules, &[]) };
        let (records, stored, retries, lost_locks, reloaded) = Default::default();
        let mut model =
            Model { world, rules, records, writing: None, stored_start: 0, stored, retries, lost_locks, reloaded };
        for step in steps {
            model.step(step);
        }
        let end = model.world.offsets.high_watermark.0;
        model.step(Step::Pass { seconds: 30 });
        model.step(Step::Pass { seconds: 48 });
        for _ in 0..2 * end + 4 {
            if model.stored_start < end {
                model.step(Step::Fetch { member: 0, records_max: 99, is_record_limit: false, bytes_max: 1 << 20 });
                model.step(Step::Acknowledge { member: 0, types: vec![1; 200] });
                model.step(Step::WriteDeadLetters);
                model.step(Step::BeginWrite);
                model.step(Step::EndWrite { takes_effect: true, is_answered: true });
            }
        }
        prop_assert_eq!(model.stored_start, end);
    }
}
