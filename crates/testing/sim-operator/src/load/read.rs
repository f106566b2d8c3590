//! Reads a partition as a `read_committed` consumer does, from any replica.

use chronik_admin::Address;
use chronik_records::batch::{Batch, BatchIter, ControlType, Records, decompress};
use chronik_types::{NodeId, Offset, PartitionIndex, SortedMap, SortedSet};
use chronik_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use chronik_wire::messages::{FetchRequest, ListOffsetsRequest};

use super::wire::{Route, Wire, check, only};
use crate::ledger::{Failure, SCHEDULED, SERIAL};

/// The timestamps with which ListOffsets asks for an end of the log.
pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;
pub const EARLIEST_LOCAL: i64 = -4;
pub const LATEST_TIERED: i64 = -5;
/// The debugging replica id. A follower answers a ListOffsets request that carries it.
const DEBUGGING: NodeId = NodeId(-2);
/// A rack without brokers. A consumer that specifies this rack is never redirected to a follower.
pub const NOWHERE: &str = "nowhere";

/// The answer to a fetch.
pub struct Fetched {
    pub records: Vec<Found>,
    /// The offset of the next fetch.
    pub next: i64,
    /// The preferred read replica, if the broker returned one.
    pub referral: Option<Address>,
}

/// A record that was read.
#[derive(PartialEq, Eq)]
pub struct Found {
    pub offset: i64,
    pub timestamp_ms: i64,
    pub key: Vec<u8>,
    pub value: Option<Vec<u8>>,
    pub headers: SortedMap<String, String>,
}

impl Found {
    /// Returns the record's index in the ledger. A record that a command or a broker has written has none.
    pub fn serial(&self) -> Option<usize> {
        self.headers.get(SERIAL)?.parse().ok()
    }

    /// Returns the record's index in the ledger's list of scheduled records, if it was sent to a schedule.
    pub(crate) fn scheduled(&self) -> Option<usize> {
        self.headers.get(SCHEDULED)?.parse().ok()
    }
}

/// One replica of a partition.
#[derive(Clone, Copy)]
pub struct Replica<'a> {
    pub route: &'a Route,
    pub partition: i32,
    pub address: &'a Address,
}

impl Wire {
    /// Asks a replica for the offset of `timestamp`, with ListOffsets.
    ///
    /// # Errors
    /// The request fails, or `is_leader` is set and the replica is not the leader.
    pub async fn offset(&mut self, at: Replica<'_>, timestamp: i64, is_leader: bool) -> Result<i64, Failure> {
        let partition_index = PartitionIndex(at.partition);
        let partitions = vec![ListOffsetsPartition { partition_index, timestamp, ..Default::default() }];
        let request = ListOffsetsRequest {
            replica_id: if is_leader { NodeId(-1) } else { DEBUGGING },
            topics: vec![ListOffsetsTopic { name: at.route.name.clone(), partitions }],
            ..Default::default()
        };
        let answer = only(only(self.call(at.address, 9, request).await?.topics)?.partitions)?;
        check("ListOffsets", answer.error_code).map(|()| answer.offset.0)
    }

    /// Fetches the committed records from `from` on, for a reader in `rack`, which may be empty. Records that came from
    /// a schedule are returned even if they are aborted, because a schedule's guarantees also hold for
    /// `read_uncommitted` consumers.
    ///
    /// # Errors
    /// The request fails.
    pub async fn fetch(&mut self, at: Replica<'_>, from: i64, rack: &str) -> Result<Fetched, Failure> {
        let partitions = vec![FetchPartition {
            partition: PartitionIndex(at.partition),
            fetch_offset: Offset(from),
            partition_max_bytes: 1 << 16,
            ..Default::default()
        }];
        let topics = vec![FetchTopic { topic_id: at.route.id, partitions, ..Default::default() }];
        let request = FetchRequest { isolation_level: 1, topics, rack_id: rack.into(), ..Default::default() };
        let answer = only(only(self.call(at.address, 13, request).await?.responses)?.partitions)?;
        check("Fetch", answer.error_code)?;
        let aborted = answer.aborted_transactions.iter().flatten();
        let mut aborted: SortedSet<_> = aborted.map(|one| (one.first_offset, one.producer_id)).collect();
        let mut aborting = SortedSet::new();
        let mut found = Vec::new();
        let mut next = from;
        for batch in BatchIter::new(answer.records.as_deref().unwrap_or_default()).map_while(Result::ok) {
            let header = batch.header();
            next = next.max(header.next_offset().0);
            let begun = aborted.extract_if(.., |(first, _)| *first <= header.last_offset());
            aborting.extend(begun.map(|(_, producer)| producer));
            if header.is_control() {
                let marker = Records::new(header, batch.body()).next().and_then(Result::ok);
                if marker.is_some_and(|marker| ControlType::of(&marker) == Ok(Some(ControlType::Abort))) {
                    aborting.remove(&header.producer_id());
                }
            } else {
                let is_aborted = header.is_transactional() && aborting.contains(&header.producer_id());
                let records = records_of(batch).into_iter().filter(|record| record.offset >= from);
                found.extend(records.filter(|record| !is_aborted || record.scheduled().is_some()));
            }
        }
        Ok(Fetched {
            records: found,
            next,
            referral: at.route.brokers.get(&answer.preferred_read_replica).cloned(),
        })
    }
}

/// Returns the records of a batch, which must not be a control batch.
pub fn records_of(batch: Batch<'_>) -> Vec<Found> {
    batch.verify_crc().expect("damaged: a broker serves no damaged batch");
    let body = decompress(batch, usize::MAX).expect("damaged: a broker serves no damaged batch");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let records = Records::new(batch.header(), &body).map(|record| {
        let record = record.expect("damaged: a broker serves no damaged batch");
        let headers = record.headers.iter();
        Found {
            offset: record.offset.0,
            timestamp_ms: record.timestamp.0,
            key: record.key.unwrap_or_default().to_vec(),
            value: record.value.map(<[u8]>::to_vec),
            headers: headers
                .map(|header| (text(header.key), text(header.value.unwrap_or_default())))
                .collect(),
        }
    });
    records.collect()
}
