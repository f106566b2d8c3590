//! A coordinator with a log that commits on demand, and producers of both protocols.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

use chronik_config::{BrokerConfig, Layers, NoOverrides, TransactionConfig};
use chronik_types::permit::Trust;
use chronik_types::{
    ErrorCode, LeaderEpoch, Millis, Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicId,
};
use chronik_types::{Name, TopicPartition};

use super::*;
use crate::Encoded;
use crate::ledger::Log;
use crate::machine::{CoordinatorState, Machine, Producer};
use crate::view::{EventContext, TopicView, View};

/// A cluster that has nothing but a `transaction.version`.
struct Level(i16);

impl View for Level {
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
        self.0
    }
    fn topic(&self, _: &str) -> Option<TopicView> {
        None
    }
    fn topic_by_id(&self, _: TopicId) -> Option<TopicView> {
        None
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

const ID: &str = "transfers";

struct World {
    shard: Transactions<u64>,
    level: Level,
    now: i64,
    log: Vec<Encoded>,
    /// The markers to send.
    markers: Vec<Markers>,
    next_id: i64,
}

fn options() -> TransactionConfig {
    BrokerConfig::resolve(&Layers { broker: &NoOverrides, cluster: &NoOverrides, file: &NoOverrides })
        .transactions
}

impl World {
    fn new(level: i16) -> World {
        let level = Level(level);
        let at = EventContext {
            date: Millis(1_000_000),
            expiry_time: Millis(1_000_000),
            clock: Millis(0),
            view: &level,
        };
        let log = Log { epoch: LeaderEpoch(1), end: Offset(0), committed: Offset(0) };
        let mut shard = Transactions::new(options(), 1 << 20, Machine::default(), log, &at);
        // Requests do not wait for a transaction that is ending, unless a test wants that.
        shard.parked.wait_max_ms = 0;
        World { shard, level, now: 0, log: Vec::new(), markers: Vec::new(), next_id: 7 }
    }

    fn settle(&mut self) -> Option<TransactionReply> {
        for append in self.shard.ledger.appends() {
            assert_eq!(append.base_offset, Offset(self.log.len() as i64));
            self.log.extend(append.records);
        }
        let end = Offset(self.log.len() as i64);
        self.shard.ledger.written(end);
        self.shard.ledger.committed(end);
        self.markers.extend(self.shard.markers());
        self.shard.ledger.ready().pop().map(|(_, reply)| reply)
    }

    /// Commits, and returns all answers.
    fn answers(&mut self) -> Vec<(u64, TransactionReply)> {
        let mut answers = Vec::new();
        loop {
            let appends = self.shard.ledger.appends();
            let end = Offset(
                self.log.len() as i64 + appends.iter().map(|one| one.records.len() as i64).sum::<i64>(),
            );
            self.log.extend(appends.into_iter().flat_map(|append| append.records));
            self.shard.ledger.written(end);
            self.shard.ledger.committed(end);
            self.markers.extend(self.shard.markers());
            let ready = self.shard.ledger.ready();
            if ready.is_empty() {
                return answers;
            }
            answers.extend(ready);
        }
    }

    fn ask(&mut self, request: TransactionRequest) -> TransactionReply {
        let at = EventContext {
            date: Millis(1_000_000 + self.now),
            expiry_time: Millis(1_000_000 + self.now),
            clock: Millis(self.now),
            view: &self.level,
        };
        self.shard.handle(&at, request, 1);
        self.settle().expect("an answer at once")
    }

    fn producer(
        &mut self,
        request: impl Fn(Option<ProducerId>) -> TransactionRequest,
    ) -> Result<Producer, ErrorCode> {
        let mut reply = self.ask(request(None));
        if reply == TransactionReply::Producer(None) {
            self.next_id += 1;
            reply = self.ask(request(Some(ProducerId(self.next_id))));
        }
        EndTransaction::reply(reply).map(Option::unwrap)
    }

    fn init(&mut self, expected: Option<Producer>) -> Result<Producer, ErrorCode> {
        self.producer(|fresh| {
            TransactionRequest::InitProducerId(InitProducerId {
                id: ID.into(),
                timeout_ms: 60_000,
                expected,
                fresh,
            })
        })
    }

    fn end(&mut self, producer: Producer, commit: bool, raises_epoch: bool) -> Result<Producer, ErrorCode> {
        self.producer(|fresh| {
            TransactionRequest::EndTransaction(EndTransaction {
                id: ID.into(),
                producer,
                commit,
                raises_epoch,
                fresh,
            })
        })
    }

    fn add(&mut self, producer: Producer, partition: i32, is_newer: bool) -> ErrorCode {
        let partitions = vec![TopicPartition::new("orders", partition)];
        let inclusion = if is_newer { Inclusion::AddV2 } else { Inclusion::Add };
        let request = Partitions { id: ID.into(), producer, partitions, inclusion };
        match self.ask(request.into()) {
            TransactionReply::Partitions(codes) => codes[0],
            other => panic!("{other:?}"),
        }
    }

    fn verify(&mut self, producer: Producer, partition: i32) -> ErrorCode {
        let partitions = vec![TopicPartition::new("orders", partition)];
        match self
            .ask(Partitions { id: ID.into(), producer, partitions, inclusion: Inclusion::Verify }.into())
        {
            TransactionReply::Partitions(codes) => codes[0],
            other => panic!("{other:?}"),
        }
    }

    /// Reports the oldest pending markers as written, and returns them.
    fn write_markers(&mut self) -> Markers {
        let markers = self.markers.remove(0);
        assert_eq!(
            self.ask(TransactionRequest::MarkersWritten(markers.id.clone(), markers.producer)),
            TransactionReply::Done
        );
        markers
    }

    fn pass(&mut self, ms: i64) {
        self.now += ms;
        let at = EventContext {
            date: Millis(1_000_000 + self.now),
            expiry_time: Millis(1_000_000 + self.now),
            clock: Millis(self.now),
            view: &self.level,
        };
        self.shard.tick(&at);
        self.settle();
    }

    fn status(&self) -> Status {
        self.shard.state().get(ID).unwrap().status
    }

    /// Another coordinator continues from the log.
    fn fail_over(&mut self) {
        let mut machine = Machine::<TransactionState>::default();
        for record in &self.log {
            machine.replay(None, &record.key, record.value.as_ref()).unwrap();
        }
        assert_eq!(machine.state(), self.shard.state(), "the log says what the shard believes");
        let end = Offset(self.log.len() as i64);
        let log = Log { epoch: LeaderEpoch(2), end, committed: end };
        let at = EventContext {
            date: Millis(1_000_000 + self.now),
            expiry_time: Millis(1_000_000 + self.now),
            clock: Millis(self.now),
            view: &self.level,
        };
        self.shard = Transactions::new(options(), 1 << 20, machine, log, &at);
        self.markers.clear();
        self.settle();
    }
}

fn raised(producer: Producer) -> Producer {
    Producer { epoch: ProducerEpoch(producer.epoch.0 + 1), ..producer }
}

#[test]
fn the_newer_protocol_raises_the_epoch_with_every_transaction() {
    let mut world = World::new(2);
    let first = world.init(None).unwrap();
    assert_eq!(first, Producer { id: ProducerId(8), epoch: ProducerEpoch(0) });
    assert_eq!(world.verify(first, 0), ErrorCode::TransactionAbortable);
    assert_eq!([world.add(first, 0, true), world.add(first, 1, true)], [ErrorCode::None; 2]);
    assert_eq!(world.verify(first, 0), ErrorCode::None);
    let second = world.end(first, true, true).unwrap();
    assert_eq!(second, raised(first));
    assert_eq!(world.add(second, 0, true), ErrorCode::ConcurrentTransactions, "until all partitions know");
    assert_eq!(world.end(first, true, true), Err(ErrorCode::ConcurrentTransactions));
    let markers = world.write_markers();
    assert_eq!((markers.producer, markers.commit, markers.partitions.len()), (second, true, 2));
    // Kafka writes the same sequence of states. The filter skips the tombstones that confirm leadership.
    let states = world.log.iter().filter(|record| record.value.is_some()).map(|record| {
        let change = TransactionState::decode(&record.key, record.value.as_ref()).unwrap().unwrap();
        change.transaction.unwrap().status.name()
    });
    let states: Vec<&str> = states.collect();
    assert_eq!(states, ["Empty", "Ongoing", "Ongoing", "PrepareCommit", "CompleteCommit"]);
    assert_eq!(world.end(first, true, true), Ok(second), "the answer was lost");
    assert_eq!(world.end(first, false, true), Err(ErrorCode::InvalidTxnState));
    assert_eq!(world.end(second, true, true), Err(ErrorCode::InvalidTxnState), "there is nothing to commit");
    let third = world.end(second, false, true).unwrap();
    assert_eq!((third, world.status(), world.markers.len()), (raised(second), Status::CompleteAbort, 0));
    assert_eq!(world.add(second, 0, true), ErrorCode::ProducerFenced);
}

#[test]
fn the_older_protocol_keeps_the_epoch() {
    let mut world = World::new(2);
    let producer = world.init(None).unwrap();
    assert_eq!(world.end(producer, false, false), Err(ErrorCode::InvalidTxnState));
    for commit in [true, false, true] {
        assert_eq!(world.add(producer, 0, false), ErrorCode::None);
        assert_eq!(world.end(producer, commit, false), Ok(producer));
        assert_eq!(world.end(producer, commit, false), Err(ErrorCode::ConcurrentTransactions));
        assert_eq!(world.write_markers().producer, producer);
        assert_eq!(world.end(producer, commit, false), Ok(producer));
        assert_eq!(world.end(producer, !commit, false), Err(ErrorCode::InvalidTxnState));
    }
}

/// The requests that librdkafka sends when it aborts a transaction that it has just begun: it does not wait for the
/// first response.
#[test]
fn what_comes_while_a_transaction_ends_is_served_in_order_when_it_has_ended() {
    let mut world = World::new(0);
    world.shard.parked.wait_max_ms = 100;
    let producer = world.init(None).unwrap();
    world.add(producer, 0, false);
    world.end(producer, true, false).unwrap();
    let partitions = vec![TopicPartition::new("orders", 1)];
    let end = EndTransaction { id: ID.into(), producer, commit: false, raises_epoch: false, fresh: None };
    let at = EventContext {
        date: Millis(1_000_000),
        expiry_time: Millis(1_000_000),
        clock: Millis(0),
        view: &Level(0),
    };
    world.shard.handle(
        &at,
        Partitions { id: ID.into(), producer, partitions, inclusion: Inclusion::Add }.into(),
        2,
    );
    world.shard.handle(&at, TransactionRequest::EndTransaction(end.clone()), 3);
    world.shard.handle(&at, TransactionRequest::EndTransaction(EndTransaction { commit: true, ..end }), 4);
    assert_eq!(world.settle(), None);
    let markers = world.markers.remove(0);
    world.shard.handle(&at, TransactionRequest::MarkersWritten(markers.id, producer), 5);
    let answers = world.answers();
    let done = TransactionReply::Partitions(vec![ErrorCode::None]);
    assert_eq!(
        answers,
        [(5, TransactionReply::Done), (2, done), (3, TransactionReply::Producer(Some(producer)))]
    );
    let markers = world.markers.remove(0);
    assert!(!markers.commit && markers.partitions == [TopicPartition::new("orders", 1)]);
    assert_eq!(world.shard.next_deadline(), Millis(100));
    world.pass(99);
    assert_eq!(world.answers(), []);
    let at = EventContext {
        date: Millis(1_000_000),
        expiry_time: Millis(1_000_000),
        clock: Millis(100),
        view: &Level(0),
    };
    world.shard.tick(&at);
    assert_eq!(world.answers(), [(4, TransactionReply::Refused(ErrorCode::InvalidTxnState))]);
}

#[test]
fn a_successor_is_answered_when_its_predecessors_transaction_is_aborted() {
    let mut world = World::new(2);
    world.shard.parked.wait_max_ms = 100;
    let old = world.init(None).unwrap();
    world.add(old, 0, true);
    let at = EventContext {
        date: Millis(1_000_000),
        expiry_time: Millis(1_000_000),
        clock: Millis(0),
        view: &Level(2),
    };
    let init = InitProducerId { id: ID.into(), timeout_ms: 60_000, expected: None, fresh: None };
    world.shard.handle(&at, TransactionRequest::InitProducerId(init), 2);
    assert_eq!(world.settle(), None);
    let markers = world.markers.remove(0);
    world.shard.handle(&at, TransactionRequest::MarkersWritten(markers.id, markers.producer), 3);
    let new = TransactionReply::Producer(Some(raised(raised(old))));
    assert_eq!(world.answers(), [(3, TransactionReply::Done), (2, new)]);
}

#[test]
fn a_successor_fences_its_predecessor_without_harm() {
    for level in [0, 2] {
        let mut world = World::new(level);
        let old = world.init(None).unwrap();
        world.add(old, 0, level == 2);
        assert_eq!(world.init(None), Err(ErrorCode::ConcurrentTransactions));
        assert_eq!(world.init(None), Err(ErrorCode::ConcurrentTransactions), "partitions are being told");
        assert!(!world.write_markers().commit);
        let new = world.init(None).unwrap();
        assert_eq!(new, raised(raised(old)));
        world.add(new, 0, level == 2);
        assert_eq!(world.init(Some(old)), Err(ErrorCode::ProducerFenced));
        assert_eq!(world.end(old, true, level == 2), Err(ErrorCode::ProducerFenced));
        assert_eq!(world.status(), Status::Ongoing);
    }
}

#[test]
fn after_a_time_out_the_newer_protocol_goes_on_and_the_older_is_dead() {
    for is_newer in [true, false] {
        let mut world = World::new(2);
        let producer = world.init(None).unwrap();
        world.add(producer, 0, is_newer);
        world.pass(50_000);
        assert_eq!(world.status(), Status::Ongoing);
        world.pass(20_000);
        assert_eq!(world.write_markers().producer, raised(producer));
        let ended = world.end(producer, false, is_newer);
        assert_eq!(ended, if is_newer { Ok(raised(producer)) } else { Err(ErrorCode::ProducerFenced) });
        assert_eq!(world.add(producer, 0, is_newer), ErrorCode::ProducerFenced);
    }
}

#[test]
fn a_producer_whose_epochs_are_used_up_gets_another_id() {
    let mut world = World::new(2);
    let mut producer = world.init(None).unwrap();
    while producer.epoch.0 < i16::MAX - 1 {
        producer = world.end(producer, false, true).unwrap();
    }
    world.add(producer, 0, true);
    let next = world.end(producer, true, true).unwrap();
    assert_eq!(next, Producer { id: ProducerId(9), epoch: ProducerEpoch(0) });
    assert_eq!(world.add(next, 0, true), ErrorCode::ConcurrentTransactions);
    assert_eq!(world.add(raised(producer), 1, true), ErrorCode::ConcurrentTransactions, "the fencing epoch");
    assert_eq!(world.write_markers().producer, raised(producer));
    assert_eq!(world.end(producer, true, true), Ok(next), "the answer was lost");
    assert_eq!(world.add(next, 0, true), ErrorCode::None);
    assert_eq!(world.init(Some(producer)), Err(ErrorCode::ProducerFenced));
}

#[test]
fn a_producer_that_times_out_in_its_last_epoch_gets_another_id() {
    let mut world = World::new(2);
    let mut producer = world.init(None).unwrap();
    while producer.epoch.0 < i16::MAX - 1 {
        producer = world.end(producer, false, true).unwrap();
    }
    world.add(producer, 0, true);
    world.pass(70_000);
    assert_eq!(world.write_markers().producer, raised(producer));
    let next = world.init(Some(producer)).unwrap();
    assert_eq!(next, Producer { id: ProducerId(9), epoch: ProducerEpoch(0) });
    assert_eq!(world.init(Some(producer)), Ok(next), "the answer was lost");
}

#[test]
fn a_producer_may_repeat_its_request_after_an_error() {
    let mut world = World::new(0);
    let first = world.init(None).unwrap();
    let second = world.init(Some(first)).unwrap();
    assert_eq!((second, world.init(Some(first))), (raised(first), Ok(second)));
    let other = world.init(None).unwrap();
    assert_eq!((other, world.init(Some(second))), (raised(second), Err(ErrorCode::ProducerFenced)));
}

#[test]
fn a_new_coordinator_resends_markers() {
    let mut world = World::new(2);
    let producer = world.init(None).unwrap();
    world.add(producer, 0, true);
    world.end(producer, true, true).unwrap();
    let sent = world.markers.clone();
    world.fail_over();
    assert_eq!(world.markers, sent);
    world.write_markers();
    assert_eq!(world.status(), Status::CompleteCommit);
    assert_eq!(world.end(producer, true, true), Ok(raised(producer)));
}

#[test]
fn a_completion_that_cannot_be_stored_is_refused() {
    let mut world = World::new(2);
    let producer = world.init(None).unwrap();
    world.add(producer, 0, true);
    world.end(producer, true, true).unwrap();
    let limit = std::mem::replace(&mut world.shard.batch_bytes_max, 1);
    let reply = world.ask(TransactionRequest::MarkersWritten(ID.into(), raised(producer)));
    assert_eq!(reply, TransactionReply::Refused(ErrorCode::CoordinatorNotAvailable));
    world.shard.batch_bytes_max = limit;
    world.write_markers();
    assert_eq!(world.status(), Status::CompleteCommit);
}

#[test]
fn a_refused_append_is_rolled_back() {
    let mut world = World::new(2);
    let producer = world.init(None).unwrap();
    world.add(producer, 0, true);
    let at = EventContext {
        date: Millis(1_000_000),
        expiry_time: Millis(1_000_000),
        clock: Millis(0),
        view: &Level(2),
    };
    let end = EndTransaction { id: ID.into(), producer, commit: true, raises_epoch: true, fresh: None };
    world.shard.handle(&at, TransactionRequest::EndTransaction(end), 9);
    assert_eq!((world.status(), world.shard.refused()), (Status::PrepareCommit, vec![9]));
    assert_eq!((world.status(), world.settle()), (Status::Ongoing, None));
    assert!(world.markers.is_empty());
    assert_eq!(world.end(producer, true, true), Ok(raised(producer)));
}

#[test]
fn unused_ids_are_forgotten() {
    let mut world = World::new(2);
    world.init(None).unwrap();
    let TransactionReply::Listed(listed) = world.ask(TransactionRequest::List(List::default())) else {
        panic!()
    };
    assert_eq!((listed.len(), listed[0].status), (1, Status::Empty));
    world.pass(options().id_expiration_ms - 1);
    assert_eq!(world.ask(TransactionRequest::List(List::default())), TransactionReply::Listed(listed));
    world.pass(options().expiration_check_interval_ms);
    assert_eq!(world.ask(TransactionRequest::List(List::default())), TransactionReply::Listed(Vec::new()));
    world.fail_over();
}

#[test]
fn a_coordinator_that_cannot_commit_gives_no_final_answer() {
    let producer = Producer { id: ProducerId(8), epoch: ProducerEpoch(0) };
    // Requests from producers that have since moved on with a newer coordinator.
    let later = Producer { epoch: ProducerEpoch(1), ..producer };
    let commit = |id: &str, producer| {
        TransactionRequest::EndTransaction(EndTransaction {
            id: id.into(),
            producer,
            commit: true,
            raises_epoch: false,
            fresh: None,
        })
    };
    let partitions = |producer, inclusion| Partitions {
        inclusion,
        id: ID.into(),
        producer,
        partitions: vec![TopicPartition::new("orders", 0)],
    };
    for request in [
        commit(ID, producer),
        commit(ID, later),
        commit("new", producer),
        partitions(later, Inclusion::Add).into(),
        partitions(producer, Inclusion::Verify).into(),
    ] {
        let mut world = World::new(2);
        assert_eq!(world.init(None), Ok(producer));
        world.add(producer, 0, false);
        world.end(producer, true, false).unwrap();
        world.write_markers();
        let at = EventContext {
            date: Millis(1_000_000),
            expiry_time: Millis(1_000_000),
            clock: Millis(0),
            view: &world.level,
        };
        world.shard.handle(&at, request, 1);
        assert_eq!(world.shard.ledger.ready(), []);
        assert!(world.settle().is_some());
        world.fail_over();
        assert_eq!(world.status(), Status::CompleteCommit);
    }
}

impl World {
    fn import(&mut self, producer: Producer, status: Status, started: i64) -> bool {
        let started = Millis(1_000_000 + started);
        let unused_since = Millis(1_000_000 + self.now);
        let request = Import { id: ID.into(), producer, status, timeout_ms: 60_000, started, unused_since };
        Import::reply(self.ask(request.into())).unwrap()
    }
}

const FOREIGN: Producer = Producer { id: ProducerId(3), epoch: ProducerEpoch(5) };

#[test]
fn an_imported_producer_goes_on_and_is_then_in_use() {
    let mut world = World::new(2);
    assert!(world.import(FOREIGN, Status::CompleteCommit, 0));
    world.fail_over();
    assert_eq!(world.add(FOREIGN, 0, false), ErrorCode::None);
    assert!(!world.import(FOREIGN, Status::CompleteCommit, 0));
    world.end(FOREIGN, true, false).unwrap();
    world.write_markers();
    assert!(!world.import(FOREIGN, Status::CompleteCommit, 5), "it was used since the copy began");
    world.pass(10);
    assert!(!world.import(FOREIGN, Status::CompleteCommit, -5), "the source's state is older");
    assert!(world.import(FOREIGN, Status::CompleteCommit, 5), "it has moved to the source");
}

#[test]
fn a_transaction_that_was_open_at_the_source_can_only_abort() {
    let timed_out = Producer { epoch: ProducerEpoch(6), ..FOREIGN };
    for (at_source, status) in [(FOREIGN, Status::Ongoing), (timed_out, Status::CompleteAbort)] {
        for (is_newer, code) in
            [(false, ErrorCode::UnknownProducerId), (true, ErrorCode::TransactionAbortable)]
        {
            let mut world = World::new(2);
            assert!(world.import(at_source, status, 0));
            assert_eq!(world.add(FOREIGN, 0, is_newer), ErrorCode::UnknownProducerId);
            assert_eq!(world.verify(FOREIGN, 0), ErrorCode::UnknownProducerId);
            assert_eq!(world.end(FOREIGN, true, is_newer), Err(code));
            let aborted = world.end(FOREIGN, false, is_newer).unwrap();
            assert!(if is_newer { aborted.id != FOREIGN.id } else { aborted == timed_out });
            world.fail_over();
            assert_eq!(world.end(FOREIGN, false, is_newer), Ok(aborted), "a retry");
            let expected = Some(if is_newer { aborted } else { FOREIGN });
            let next = world.init(expected).unwrap();
            assert_ne!(next.id, FOREIGN.id);
            assert_eq!(world.init(expected), Ok(next), "a retry");
            assert_eq!(world.add(next, 0, is_newer), ErrorCode::None);
        }
    }
}

#[test]
fn a_timeout_runs_on_elapsed_time_wherever_the_wall_clock_goes() {
    for wall in [Millis(0), Millis(100_000_000)] {
        let mut world = World::new(2);
        let producer = world.init(None).unwrap();
        world.add(producer, 0, true);
        for (ms, status) in [(50_000, Status::Ongoing), (70_000, Status::PrepareAbort)] {
            let at = EventContext { date: wall, expiry_time: wall, clock: Millis(ms), view: &world.level };
            world.shard.tick(&at);
            assert_eq!(world.status(), status);
        }
    }
}

#[test]
fn a_producer_whose_latest_epoch_may_be_lost_gets_a_new_id() {
    let mut world = World::new(2);
    let before = world.init(None).unwrap();
    let mut machine = Machine::<TransactionState>::default();
    for record in &world.log {
        machine.replay(None, &record.key, record.value.as_ref()).unwrap();
    }
    machine.skip_lost();
    let end = Offset(world.log.len() as i64);
    let log = Log { epoch: LeaderEpoch(2), end, committed: end };
    let date = Millis(1_000_000);
    let at = EventContext { date, expiry_time: date, clock: Millis(0), view: &world.level };
    world.shard = Transactions::new(options(), 1 << 20, machine, log, &at);
    let after = world.init(None).unwrap();
    assert_ne!(after.id, before.id);
    assert_eq!(world.init(None), Ok(Producer { id: after.id, epoch: ProducerEpoch(1) }));
}
