//! A producer that may be redirected to another cluster at any time. A cycle writes one batch, or one transaction.

use std::time::Duration;

use bytes::Bytes;
use chronik_records::batch::{BatchBuilder, Codec, Compression, NewRecord};
use chronik_sim_operator::wire::{TRANSACTION, check, only};
use chronik_sim_operator::{Failure, SERIAL, Wire};
use chronik_types::{ErrorCode, Name, PartitionIndex, ProducerEpoch, ProducerId, SortedMap};
use chronik_wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use chronik_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_wire::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest,
};

use super::{Apps, Kind};
use crate::invariants::mirror::{Side, TOPIC};
use crate::world::CLIENTS;

const TRANSACTION_TIMEOUT_MS: i32 = 2500;

/// A producer, with its id and its sequence numbers.
pub struct Producer {
    kind: Kind,
    name: Name,
    session: Option<Session>,
}

/// The producer's state for one producer id and epoch.
struct Session {
    id: ProducerId,
    epoch: ProducerEpoch,
    /// Whether the producer sends AddPartitionsToTxn itself, as before KIP-890.
    adds_partitions: bool,
    sequences: SortedMap<usize, i32>,
    unanswered: Option<Unanswered>,
}

#[derive(Clone)]
struct Unanswered {
    partition: usize,
    batch: Bytes,
    serials: std::ops::Range<usize>,
}

impl Producer {
    /// Creates the producer of the application with this number.
    pub fn new(kind: Kind, number: usize) -> Producer {
        Producer { kind, name: format!("app-{number}").into(), session: None }
    }

    pub(super) fn restart(&mut self) {
        self.session = None;
    }

    fn transactional_id(&self) -> Option<Name> {
        (self.kind == Kind::Transactional).then(|| self.name.clone())
    }

    pub(super) async fn cycle(&mut self, apps: &Apps, wire: &mut Wire, side: Side) -> Result<(), Failure> {
        let partitions = wire.route(TOPIC).await?.partitions.len();
        let mut session = match self.session.take() {
            Some(session) => session,
            None => self.begin(apps, wire, side).await?,
        };
        let partition = apps.world.below(partitions as u64) as usize;
        let outcome = match self.kind {
            Kind::Transactional => self.transact(apps, wire, side, &mut session, partition..partitions).await,
            _ => self.write(apps, wire, side, &mut session, partition).await,
        };
        let may_be_skipped = || {
            let history = apps.history.lock();
            let is_skipped = |sent: &Unanswered| {
                history.is_skipped(side, PartitionIndex(sent.partition as i32), sent.serials.start)
            };
            history.starts_late && history.may_lose[1 - side]
                || session.unanswered.as_ref().is_some_and(is_skipped)
        };
        let goes_on = match &outcome {
            Ok(()) => true,
            Err(Failure::Lost(_)) => self.kind != Kind::Plain,
            // A forwarded batch is acknowledged only once it has been copied back. That never happens if its offset is
            // below the start of the copy, so the producer gives up. This can occur if the source has lost records, or
            // if the copy was recreated after the batch was first sent.
            Err(Failure::Refused(_, ErrorCode::NotEnoughReplicasAfterAppend)) if may_be_skipped() => false,
            Err(Failure::Refused(_, code)) => self.kind != Kind::Plain && code.is_retriable(),
        };
        self.session = goes_on.then_some(session);
        outcome
    }

    /// Writes one record. A transaction stays open.
    ///
    /// # Errors
    /// A request fails. The next call sends the same record.
    pub async fn write_one(
        &mut self,
        apps: &Apps,
        wire: &mut Wire,
        side: Side,
        partition: usize,
    ) -> Result<(), Failure> {
        let mut session = match self.session.take() {
            Some(session) => session,
            None => Session { adds_partitions: false, ..self.begin(apps, wire, side).await? },
        };
        if session.unanswered.is_none() {
            session.unanswered = Some(self.make_batch(apps, wire, &mut session, partition, 1));
        }
        let outcome = self.write(apps, wire, side, &mut session, partition).await;
        self.session = Some(session);
        outcome
    }

    /// Commits the transaction that [`Producer::write_one`] has opened.
    ///
    /// # Errors
    /// The coordinator does not answer, or refuses.
    pub async fn commit(&mut self, apps: &Apps, wire: &mut Wire) -> Result<(), Failure> {
        let mut session = self.session.take().ok_or(Failure::Lost("no transaction is open".to_owned()))?;
        self.end(apps, wire, &mut session, true).await
    }

    async fn begin(&self, apps: &Apps, wire: &mut Wire, side: Side) -> Result<Session, Failure> {
        let request = InitProducerIdRequest {
            transactional_id: self.transactional_id(),
            transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
            ..Default::default()
        };
        let response = match self.kind {
            Kind::Transactional => {
                let coordinator = wire.coordinator(TRANSACTION, self.name.clone()).await?;
                Some(wire.call(&coordinator, 5, request).await?)
            }
            Kind::Idempotent => Some(wire.call_any(5, request).await?),
            _ => None,
        };
        let (id, epoch) = match response {
            Some(given) => check("InitProducerId", given.error_code)
                .map(|()| (given.producer_id, given.producer_epoch))?,
            None => (ProducerId(-1), ProducerEpoch(-1)),
        };
        if self.kind == Kind::Idempotent {
            apps.history.judge(|history| history.check_producer_id(side, id));
        }
        Ok(Session {
            id,
            epoch,
            adds_partitions: apps.world.chance(50),
            sequences: SortedMap::new(),
            unanswered: None,
        })
    }

    async fn transact(
        &self,
        apps: &Apps,
        wire: &mut Wire,
        side: Side,
        session: &mut Session,
        partitions: std::ops::Range<usize>,
    ) -> Result<(), Failure> {
        let coordinator = wire.coordinator(TRANSACTION, self.name.clone()).await?;
        if session.adds_partitions {
            let partitions = partitions.clone().map(|index| PartitionIndex(index as i32)).collect();
            let request = AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: self.name.clone(),
                v3_and_below_producer_id: session.id,
                v3_and_below_producer_epoch: session.epoch,
                v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: TOPIC.into(), partitions }],
                ..Default::default()
            };
            let added = only(wire.call(&coordinator, 3, request).await?.results_by_topic_v3_and_below)?;
            added
                .results_by_partition
                .iter()
                .try_for_each(|one| check("AddPartitionsToTxn", one.partition_error_code))?;
        }
        for partition in partitions {
            self.write(apps, wire, side, session, partition).await?;
        }
        let open_ms = apps.world.pick(&[0, 100, 400, 1200]).unwrap_or(0);
        apps.world.sleep(CLIENTS, Duration::from_millis(open_ms)).await;
        self.end(apps, wire, session, apps.world.chance(70)).await
    }

    async fn end(
        &self,
        apps: &Apps,
        wire: &mut Wire,
        session: &mut Session,
        committed: bool,
    ) -> Result<(), Failure> {
        let coordinator = wire.coordinator(TRANSACTION, self.name.clone()).await?;
        let request = EndTxnRequest {
            transactional_id: self.name.clone(),
            producer_id: session.id,
            producer_epoch: session.epoch,
            committed,
        };
        let response = wire.call(&coordinator, if session.adds_partitions { 4 } else { 5 }, request).await?;
        check("EndTxn", response.error_code)?;
        apps.lock().transactions += u64::from(committed);
        if !session.adds_partitions {
            session.id = response.producer_id;
            session.epoch = response.producer_epoch;
            session.sequences.clear();
        }
        Ok(())
    }

    /// Resends the unacknowledged batch, or else sends a new batch to `partition`.
    async fn write(
        &self,
        apps: &Apps,
        wire: &mut Wire,
        side: Side,
        session: &mut Session,
        partition: usize,
    ) -> Result<(), Failure> {
        let route = wire.route(TOPIC).await?;
        let unanswered = session.unanswered.take().unwrap_or_else(|| {
            self.make_batch(apps, wire, session, partition, 1 + apps.world.below(3) as usize)
        });
        let Unanswered { partition, batch, serials } = session.unanswered.insert(unanswered).clone();
        let replicas = route
            .partitions
            .get(partition)
            .ok_or(Failure::Refused("Metadata", ErrorCode::InvalidPartitions))?;
        let index = PartitionIndex(partition as i32);
        let data = PartitionProduceData { index, records: Some(batch) };
        let topic_data = vec![TopicProduceData {
            name: route.name.clone(),
            topic_id: route.id,
            partition_data: vec![data],
        }];
        let request = ProduceRequest {
            transactional_id: self.transactional_id(),
            acks: -1,
            timeout_ms: 2500,
            topic_data,
        };
        let response =
            wire.call(&replicas[0], if session.adds_partitions { 11 } else { 13 }, request).await?;
        let answer = only(only(response.responses)?.partition_responses)?;
        if answer.error_code == ErrorCode::OutOfOrderSequenceNumber && self.kind == Kind::Idempotent {
            apps.history.judge(|history| history.check_out_of_order(side, index, &replicas[0].host));
        }
        check("Produce", answer.error_code)?;
        apps.history.judge(|history| history.check_acknowledged(side, serials.start, answer.base_offset));
        apps.lock().records += serials.len() as u64;
        session.unanswered = None;
        Ok(())
    }

    fn make_batch(
        &self,
        apps: &Apps,
        wire: &Wire,
        session: &mut Session,
        partition: usize,
        count: usize,
    ) -> Unanswered {
        let first = apps.lock().serials;
        apps.lock().serials += count;
        let mut batch = BatchBuilder::new(Compression::of(if apps.world.chance(10) {
            Codec::Snappy
        } else {
            Codec::None
        }));
        if self.kind != Kind::Plain {
            let sequence = session.sequences.entry(partition).or_default();
            batch = batch.producer(session.id, session.epoch, *sequence);
            *sequence += count as i32;
        }
        if self.kind == Kind::Transactional {
            batch = batch.transactional();
        }
        for serial in first..first + count {
            // Each key is written a few times, and then never again.
            let key = format!("k{}", serial / 8 + serial % 4);
            let number = serial.to_string();
            batch.push(NewRecord {
                timestamp: wire.env.now(),
                key: Some(key.as_bytes()),
                value: apps.world.chance(75).then_some(&[b'v'; 30]),
                headers: &[(SERIAL.as_bytes(), Some(number.as_bytes()))],
            });
        }
        Unanswered { partition, batch: batch.build(), serials: first..first + count }
    }
}
