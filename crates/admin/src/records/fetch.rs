//! Sessionless Fetch (1), and decoding of the fetched records.
//!
//! With `read_committed`, the broker sends nothing beyond the last stable offset and lists the aborted transactions.
//! Their records are filtered out here, as in every Kafka client.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use chronik_records::batch::{
    Batch, BatchError, EndTxnMarker, Entries, Header, Record, Records, TimestampType, decompress,
};
use chronik_types::{NodeId, Offset, PartitionIndex};
use chronik_wire::messages::FetchRequest;
use chronik_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_wire::messages::fetch_response::PartitionData;

use super::position::Position;
use crate::{Client, Error, Isolation, Topic};

const VERSION_MAX: i16 = 17;
/// From version 13 on Fetch names topics by id (KIP-516).
const BY_ID: i16 = 13;
/// From version 15 on, the fetching replica's id is in a tagged field (KIP-903).
const BY_REPLICA_STATE: i16 = 15;
const RESPONSE_BYTES_MAX: i32 = 50 << 20;
const PARTITION_BYTES_MAX: i32 = 4 << 20;
/// How long a broker may take to get records from its object store.
const REMOTE_WAIT_MS: i32 = 3000;
/// A batch that decompresses to more than this is rejected.
pub(super) const DECOMPRESSED_BYTES_MAX: usize = 1 << 30;

/// The data fetched from one partition.
#[derive(Debug)]
pub struct Fetched {
    pub partition: i32,
    pub records: Bytes,
    /// The (producer id, first offset) of each aborted transaction, sorted by first offset.
    pub(super) aborted: Vec<(i64, i64)>,
    pub(super) last_stable: i64,
    pub(super) high_watermark: i64,
}

/// Fetches from one leader, starting at `positions`. The broker waits up to `wait_ms` if there is no data.
pub fn fetch(
    client: &mut Client,
    leader: NodeId,
    topic: &Topic,
    positions: &[Position],
    isolation: Isolation,
    wait_ms: i32,
) -> Result<Vec<Fetched>, Error> {
    fetch_up_to(client, leader, topic, positions, isolation, (wait_ms, PARTITION_BYTES_MAX))
}

/// Fetches records that exist from one partition: the batch with `position.next`, and later ones up to `bytes_max`.
pub(crate) fn fetch_one(
    client: &mut Client,
    topic: &Topic,
    position: Position,
    isolation: Isolation,
    bytes_max: i32,
) -> Result<Fetched, Error> {
    client.retry_at_leaders(topic, &[position.partition], |client, leaders| {
        let fetched =
            fetch_up_to(client, leaders[0].0, topic, &[position], isolation, (REMOTE_WAIT_MS, bytes_max))?;
        Ok(fetched.into_iter().next().unwrap_or_else(|| Fetched::new(position.partition, Bytes::new())))
    })
}

fn fetch_up_to(
    client: &mut Client,
    leader: NodeId,
    topic: &Topic,
    positions: &[Position],
    isolation: Isolation,
    (wait_ms, partition_max_bytes): (i32, i32),
) -> Result<Vec<Fetched>, Error> {
    let response = client.call_node(leader, VERSION_MAX, |version| {
        let partitions = positions.iter().map(|position| FetchPartition {
            partition: PartitionIndex(position.partition),
            fetch_offset: Offset(position.next),
            partition_max_bytes,
            ..Default::default()
        });
        let wanted = FetchTopic { partitions: partitions.collect(), ..Default::default() };
        let wanted = if version >= BY_ID {
            FetchTopic { topic_id: topic.id, ..wanted }
        } else {
            FetchTopic { topic: topic.name.as_str().into(), ..wanted }
        };
        let request = FetchRequest {
            max_wait_ms: wait_ms,
            min_bytes: 1,
            max_bytes: RESPONSE_BYTES_MAX,
            isolation_level: isolation.level(),
            session_epoch: -1,
            topics: vec![wanted],
            ..Default::default()
        };
        if version < BY_REPLICA_STATE { FetchRequest { replica_id: NodeId(-1), ..request } } else { request }
    })?;
    Error::check(format!("read {}", topic.name), response.error_code, None)?;
    let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
    partitions.map(|partition| fetched(&topic.name, partition)).collect()
}

fn fetched(topic: &str, data: PartitionData) -> Result<Fetched, Error> {
    Error::check(format!("read {topic}-{}", data.partition_index), data.error_code, None)?;
    let aborted = data.aborted_transactions.unwrap_or_default();
    let mut aborted: Vec<(i64, i64)> =
        aborted.iter().map(|txn| (txn.producer_id.0, txn.first_offset.0)).collect();
    aborted.sort_by_key(|(_, first_offset)| *first_offset);
    Ok(Fetched {
        partition: data.partition_index.0,
        records: data.records.unwrap_or_default(),
        aborted,
        last_stable: data.last_stable_offset.0,
        high_watermark: data.high_watermark.0,
    })
}

impl Fetched {
    /// Wraps batches that are to be read whether or not their transactions were aborted.
    pub fn new(partition: i32, records: Bytes) -> Fetched {
        Fetched { partition, records, aborted: Vec::new(), last_stable: 0, high_watermark: 0 }
    }

    /// Returns the offsets of the transaction markers.
    pub(crate) fn markers(&self) -> BTreeSet<i64> {
        let mut upgraded = Bytes::new();
        let mut markers = BTreeSet::new();
        for entry in Entries::new(&self.records).map_while(Result::ok) {
            let Ok(batch) = entry.to_batch(&mut upgraded, DECOMPRESSED_BYTES_MAX) else { break };
            if batch.header().is_control() {
                markers.insert(batch.header().base_offset().0);
            }
        }
        markers
    }

    /// Calls `each` for every record from `position.next` on, and advances the position past it. If `each` returns
    /// false, reading stops and the position stays at that record.
    pub fn read(
        &self,
        position: &mut Position,
        mut each: impl FnMut(TimestampType, &Record<'_>) -> Result<bool>,
    ) -> Result<()> {
        self.read_with_headers(position, |header, record| each(header.timestamp_type(), record))
    }

    /// Like [`Fetched::read`], but passes the header of each record's batch.
    pub fn read_with_headers(
        &self,
        position: &mut Position,
        mut each: impl FnMut(Header<'_>, &Record<'_>) -> Result<bool>,
    ) -> Result<()> {
        let mut aborting = BTreeSet::new();
        let mut aborted = self.aborted.iter().peekable();
        let mut batches = 0;
        let mut upgraded = Bytes::new();
        for entry in Entries::new(&self.records) {
            let entry = match entry {
                // The last batch may be truncated, because the broker cuts the response at a byte limit.
                Err(BatchError::Truncated { .. }) if batches > 0 => break,
                entry => entry
                    .and_then(|entry| entry.verify_crc().map(|()| entry))
                    .with_context(|| self.at(position))?,
            };
            let batch =
                entry.to_batch(&mut upgraded, DECOMPRESSED_BYTES_MAX).with_context(|| self.at(position))?;
            batches += 1;
            let header = batch.header();
            while let Some((producer, _)) = aborted.next_if(|(_, first)| *first <= header.last_offset().0) {
                aborting.insert(*producer);
            }
            let producer = header.producer_id().0;
            if header.is_control() {
                if is_abort(batch)? {
                    aborting.remove(&producer);
                }
            } else if !(header.is_transactional() && aborting.contains(&producer)) {
                let body = decompress(batch, DECOMPRESSED_BYTES_MAX).with_context(|| self.at(position))?;
                for record in Records::new(header, &body) {
                    let record = record.with_context(|| self.at(position))?;
                    if record.offset.0 < position.next {
                        continue;
                    }
                    position.next = record.offset.0;
                    if !each(header, &record)? {
                        return Ok(());
                    }
                    position.next += 1;
                }
            }
            position.next = position.next.max(header.next_offset().0);
        }
        if batches == 0 && !self.records.is_empty() {
            bail!("{}: the broker sent {} bytes that are not a batch", self.at(position), self.records.len());
        }
        Ok(())
    }

    fn at(&self, position: &Position) -> String {
        format!("read partition {} at offset {}", self.partition, position.next)
    }
}

pub(super) fn is_abort(batch: Batch<'_>) -> Result<bool> {
    for record in Records::new(batch.header(), batch.body()) {
        if let Some(marker) = EndTxnMarker::of(&record?)? {
            return Ok(!marker.commit);
        }
    }
    Ok(false)
}

#[cfg(test)]
pub(super) mod tests {
    use bytes::Bytes;
    use chronik_records::batch::{BatchBuilder, Compression, EndTxnMarker, NewRecord};
    use chronik_types::{Offset, ProducerEpoch, ProducerId};

    use super::{Fetched, Position};

    pub(in crate::records) fn batch(
        offset: i64,
        producer: Option<i64>,
        values: &[&str],
        codec: Compression,
    ) -> Bytes {
        let mut builder = BatchBuilder::new(codec).base_offset(Offset(offset));
        if let Some(producer) = producer {
            builder = builder.producer(ProducerId(producer), ProducerEpoch(0), 0).transactional();
        }
        for value in values {
            builder.push(NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() });
        }
        builder.build()
    }

    pub(in crate::records) fn marker(offset: i64, producer: i64, commit: bool) -> Bytes {
        let marker = EndTxnMarker { commit, coordinator_epoch: 0 };
        let builder = BatchBuilder::new(Compression::None).base_offset(Offset(offset));
        let mut builder =
            builder.producer(ProducerId(producer), ProducerEpoch(0), -1).transactional().control();
        let (key, value) = (marker.control_type().key(), marker.value());
        builder.push(NewRecord { key: Some(&key), value: Some(&value), ..NewRecord::default() });
        builder.build()
    }

    fn read(fetched: &Fetched, next: i64) -> (Vec<String>, i64) {
        let mut position = Position { partition: 0, next, end: 0 };
        let mut seen = Vec::new();
        let each = |_, record: &super::Record<'_>| {
            seen.push(format!("{}:{}", record.offset, String::from_utf8_lossy(record.value.unwrap())));
            Ok(true)
        };
        fetched.read(&mut position, each).unwrap();
        (seen, position.next)
    }

    #[test]
    fn records_of_aborted_transactions_are_left_out() {
        let batches = [
            batch(0, Some(7), &["aborted"], Compression::None),
            batch(1, Some(8), &["kept", "kept"], Compression::Zstd(3)),
            marker(3, 7, false),
            batch(4, Some(7), &["later"], Compression::None),
            marker(5, 8, true),
        ];
        let fetched = Fetched { aborted: vec![(7, 0)], ..Fetched::new(0, batches.concat().into()) };
        let (seen, next) = read(&fetched, 0);
        assert_eq!(seen, ["1:kept", "2:kept", "4:later"]);
        assert_eq!(next, 6);
    }

    #[test]
    fn reading_starts_within_a_batch_and_stops_before_a_cut_one() {
        let whole = batch(10, None, &["a", "b", "c"], Compression::Lz4);
        let cut = batch(13, None, &["d"], Compression::None);
        let records = [&whole[..], &cut[..cut.len() - 1]].concat().into();
        let fetched = Fetched::new(0, records);
        assert_eq!(read(&fetched, 11), (vec!["11:b".into(), "12:c".into()], 13));
    }

    #[test]
    fn a_damaged_batch_is_an_error_with_its_place() {
        let mut bytes = batch(0, None, &["a"], Compression::None).to_vec();
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        let fetched = Fetched::new(3, bytes.into());
        let mut position = Position { partition: 3, next: 0, end: 1 };
        let error = fetched.read(&mut position, |_, _| Ok(true)).unwrap_err();
        assert!(
            format!("{error:#}").starts_with("read partition 3 at offset 0: record batch is corrupt"),
            "{error:#}"
        );
    }
}
