//! An idempotent or transactional producer. A cycle writes one batch to each partition of one topic, which may be
//! a schedule.
//!
//! A batch that gets no response or a retriable error is resent in the next cycle. After any other failure, and after
//! every failure in a transaction, the producer initializes again, which aborts any open transaction.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use chronik_records::batch::{BatchBuilder, Codec, Compression, NewRecord};
use chronik_types::{ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, SortedMap, SortedSet, TopicId};
use chronik_wire::client::api_versions_request;
use chronik_wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use chronik_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_wire::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest,
};

use super::wire::{Route, TRANSACTION, check, only};
use super::{Client, schedule};
use crate::ledger::{Ending, Failure, Feature, SERIAL, Sent};

/// The length of the rare large value. It is sent compressed.
pub(crate) const LARGE_BYTES: usize = 6000;
const TRANSACTION_TIMEOUT_MS: i32 = 5000;

pub(super) struct Producer {
    is_transactional: bool,
    session: Option<Session>,
    /// How many records the producer has created.
    count: usize,
}

/// The producer's state for one producer id and epoch.
struct Session {
    id: ProducerId,
    epoch: ProducerEpoch,
    topic_id: TopicId,
    /// Whether the producer sends AddPartitionsToTxn itself, as before KIP-890.
    adds_partitions: bool,
    sequences: SortedMap<i32, i32>,
    /// The batch of each partition that has no answer, with the serial numbers of its records.
    unanswered: SortedMap<i32, (Bytes, Range<usize>)>,
}

impl Producer {
    pub(super) fn new(is_transactional: bool) -> Producer {
        Producer { is_transactional, session: None, count: 0 }
    }

    /// Gives up the producer id and the unacknowledged batches.
    pub(super) fn stop(&mut self) {
        self.session = None;
    }

    pub(super) async fn cycle(&mut self, client: &mut Client) -> Result<(), Failure> {
        let route = client.wire.route(&client.job.topic).await?;
        let mut session = match self.session.take().filter(|session| session.topic_id == route.id) {
            Some(session) => session,
            None => self.begin(client, &route).await?,
        };
        let outcome = if self.is_transactional {
            self.transact(client, &route, &mut session).await
        } else {
            self.write(client, &route, &mut session, None).await
        };
        let goes_on = match &outcome {
            Ok(()) => true,
            Err(Failure::Lost(_)) => !self.is_transactional,
            Err(Failure::Refused(_, code)) => !self.is_transactional && code.is_retriable(),
        };
        self.session = goes_on.then_some(session);
        outcome
    }

    async fn begin(&self, client: &mut Client, route: &Route) -> Result<Session, Failure> {
        let request = InitProducerIdRequest {
            transactional_id: self.is_transactional.then(|| client.name()),
            transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
            ..Default::default()
        };
        let mut adds_partitions = false;
        let response = if self.is_transactional {
            let coordinator = client.wire.coordinator(TRANSACTION, client.name()).await?;
            let features =
                client.wire.call(&coordinator, 3, api_versions_request()).await?.finalized_features;
            let level = features.iter().find(|feature| &*feature.name == "transaction.version");
            adds_partitions = level.is_none_or(|level| level.max_version_level < 2) || client.dice.chance(40);
            client.wire.call(&coordinator, 5, request).await?
        } else {
            client.wire.call_any(5, request).await?
        };
        check("InitProducerId", response.error_code)?;
        Ok(Session {
            id: response.producer_id,
            epoch: response.producer_epoch,
            topic_id: route.id,
            adds_partitions,
            sequences: SortedMap::new(),
            unanswered: SortedMap::new(),
        })
    }

    async fn transact(
        &mut self,
        client: &mut Client,
        route: &Route,
        session: &mut Session,
    ) -> Result<(), Failure> {
        let coordinator = client.wire.coordinator(TRANSACTION, client.name()).await?;
        if session.adds_partitions {
            let partitions = route.leaders().map(|(index, _)| PartitionIndex(index)).collect();
            let request = AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: client.name(),
                v3_and_below_producer_id: session.id,
                v3_and_below_producer_epoch: session.epoch,
                v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: route.name.clone(), partitions }],
                ..Default::default()
            };
            let added =
                only(client.wire.call(&coordinator, 3, request).await?.results_by_topic_v3_and_below)?;
            for partition in added.results_by_partition {
                check("AddPartitionsToTxn", partition.partition_error_code)?;
            }
        }
        let transaction = client.ledger.lock().transactions.len();
        client.ledger.lock().transactions.push(Ending::Uncommitted);
        self.write(client, route, session, Some(transaction)).await?;
        let open_ms = client.dice.pick(&[0, 0, 300, 1500]);
        client.wire.env.sleep(Duration::from_millis(open_ms)).await;
        let committed = client.dice.chance(70);
        if committed {
            client.ledger.lock().transactions[transaction] = Ending::Unknown;
        }
        let request = EndTxnRequest {
            transactional_id: client.name(),
            producer_id: session.id,
            producer_epoch: session.epoch,
            committed,
        };
        let version = if session.adds_partitions { 4 } else { 5 };
        let response = client.wire.call(&coordinator, version, request).await?;
        check("EndTxn", response.error_code)?;
        if committed {
            client.ledger.lock().transactions[transaction] = Ending::Committed;
            client.meet(Feature::Transactions);
        }
        if !session.adds_partitions {
            session.id = response.producer_id;
            session.epoch = response.producer_epoch;
            session.sequences.clear();
        }
        Ok(())
    }

    async fn write(
        &mut self,
        client: &mut Client,
        route: &Route,
        session: &mut Session,
        transaction: Option<usize>,
    ) -> Result<(), Failure> {
        for (partition, leader) in route.leaders() {
            let is_new = !session.unanswered.contains_key(&partition);
            if is_new {
                let batch = self.make_batch(client, route, session, partition, transaction);
                session.unanswered.insert(partition, batch);
            }
            let (batch, serials) = session.unanswered[&partition].clone();
            if client.job.target.is_none() {
                for sent in &mut client.ledger.lock().records[serials.clone()] {
                    sent.is_sent_once = is_new;
                }
            }
            let data = PartitionProduceData { index: PartitionIndex(partition), records: Some(batch) };
            let topic =
                TopicProduceData { name: route.name.clone(), topic_id: route.id, partition_data: vec![data] };
            let request = ProduceRequest {
                transactional_id: transaction.map(|_| client.name()),
                acks: -1,
                timeout_ms: 2000,
                topic_data: vec![topic],
            };
            let response =
                client.wire.call(leader, if session.adds_partitions { 11 } else { 13 }, request).await?;
            if response.throttle_time_ms > 0 {
                client.meet(Feature::Quotas);
            }
            let answer = only(only(response.responses)?.partition_responses)?;
            // DUPLICATE_SEQUENCE_NUMBER means that the broker has the batch, but no longer knows its offset.
            if answer.error_code != ErrorCode::DuplicateSequenceNumber {
                check("Produce", answer.error_code)?;
                let ledger = &mut *client.ledger.lock();
                for (serial, offset) in serials.zip(answer.base_offset.0..) {
                    if client.job.target.is_some() {
                        let record = &mut ledger.scheduled[serial];
                        record.sent.offset = Some(offset);
                        record.acknowledged_ms = Some(client.wire.env.now().0);
                        record.appended_ms = Some(answer.log_append_time_ms).filter(|time| *time >= 0);
                    } else {
                        ledger.records[serial].offset = Some(offset);
                    }
                }
            }
            session.unanswered.remove(&partition);
        }
        Ok(())
    }

    fn make_batch(
        &mut self,
        client: &mut Client,
        route: &Route,
        session: &mut Session,
        partition: i32,
        transaction: Option<usize>,
    ) -> (Bytes, Range<usize>) {
        let is_large = client.dice.chance(4);
        let codec = if is_large {
            Codec::Lz4
        } else {
            client.dice.pick(&[None, None, Some(Codec::Snappy)]).unwrap_or(Codec::None)
        };
        // A careless producer sends each record alone, because one invalid record gets its whole batch refused.
        let count = if client.job.kind == "careless" { 1 } else { 1 + client.dice.below(3) };
        let sequence = session.sequences.entry(partition).or_default();
        let mut batch =
            BatchBuilder::new(Compression::of(codec)).producer(session.id, session.epoch, *sequence);
        if transaction.is_some() {
            batch = batch.transactional();
        }
        *sequence += count as i32;
        let is_sent_by_id = !session.adds_partitions;
        let to = Destination { topic_id: session.topic_id, is_sent_by_id, partition, transaction };
        if client.job.target.is_some() {
            let shared = client.ledger.clone();
            let ledger = &mut *shared.lock();
            let first = ledger.scheduled.len();
            let partitions = route.partitions.len() as i32;
            (0..count).for_each(|at| {
                schedule::push(client, ledger, &mut batch, to, partitions, is_large && at == 0);
            });
            return (batch.build(), first..first + count);
        }
        let serials = enter_records(client, &mut self.count, to, count, is_large);
        for (serial, sent) in serials.clone().zip(&client.ledger.lock().records[serials.clone()]) {
            let number = serial.to_string();
            let headers = &[(SERIAL.as_bytes(), Some(number.as_bytes()))];
            batch.push(NewRecord {
                timestamp: client.wire.env.now(),
                key: Some(&sent.key),
                value: sent.value.as_deref(),
                headers,
            });
        }
        (batch.build(), serials)
    }
}

/// The destination of a batch. The fields mean the same as in [`Sent`].
#[derive(Clone, Copy)]
pub(super) struct Destination {
    pub(super) topic_id: TopicId,
    pub(super) is_sent_by_id: bool,
    pub(super) partition: i32,
    pub(super) transaction: Option<usize>,
}

impl Destination {
    pub(super) fn sent(self, topic: &str, key: Vec<u8>, value: Option<Vec<u8>>, round: u32) -> Sent {
        let Destination { topic_id, is_sent_by_id, partition, transaction } = self;
        let topic = topic.to_owned();
        Sent {
            topic,
            topic_id,
            is_sent_by_id,
            partition,
            key,
            value,
            round,
            sent_ms: 0,
            holders: Vec::new(),
            offset: None,
            transaction,
            was_read: false,
            is_sent_once: false,
            excuses: SortedSet::new(),
            is_counted: false,
        }
    }
}

/// Makes `count` records, enters them in the ledger, and returns their serial numbers. `made` counts the producer's
/// records.
pub(super) fn enter_records(
    client: &mut Client,
    made: &mut usize,
    to: Destination,
    count: usize,
    is_large: bool,
) -> Range<usize> {
    let ledger = &mut *client.ledger.lock();
    let schema_id = ledger.schema_ids.get(&format!("{}-value", client.job.topic)).copied();
    let serials = ledger.records.len()..ledger.records.len() + count;
    for serial in serials.clone() {
        *made += 1;
        let (key, tombstone_percent) = if ledger.has_unique_keys {
            mostly_unique_key(client.index, *made)
        } else {
            // Each key is written a few times, and then never again.
            (format!("k{}", *made / 12 + *made % 3), 15)
        };
        let padding = if is_large && serial == serials.start { LARGE_BYTES } else { 40 };
        let text = format!("record {serial} of {:.40}.{}", client.job.topic, "x".repeat(padding));
        let value = (!client.dice.chance(tombstone_percent)).then(|| frame(schema_id, &text));
        let sent_ms = client.wire.env.now().0;
        ledger
            .records
            .push(Sent { sent_ms, ..to.sent(&client.job.topic, key.into_bytes(), value, ledger.round) });
    }
    serials
}

/// Returns the key of a client's record, and the percent chance that the record is a tombstone. Of every 40 records,
/// two overwrite a recent key, and one overwrites a key that is some segments older.
fn mostly_unique_key(client: usize, number: usize) -> (String, usize) {
    let (first, tombstone_percent) = match number % 40 {
        2 => (number - 1, 0),
        3 => (number - 2, 40),
        30 => (number - 25, 40),
        _ => (number, 0),
    };
    (format!("k{client}.{first}"), tombstone_percent)
}

/// Encodes `text` as an Avro record with one string field, prefixed with the schema id. Without a schema id, returns
/// the plain bytes.
pub(super) fn frame(schema_id: Option<i32>, text: &str) -> Vec<u8> {
    let Some(id) = schema_id else { return text.as_bytes().to_vec() };
    let length = 2 * text.len();
    let length =
        if length < 128 { vec![length as u8] } else { vec![length as u8 | 128, (length >> 7) as u8] };
    [&[0][..], &id.to_be_bytes(), &length, text.as_bytes()].concat()
}
