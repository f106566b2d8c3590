//! Finds open and hanging transactions by comparing the partitions' producer state with the coordinators' (KIP-664).
//!
//! A transaction is hanging if it is open in a partition to which no coordinator will send a marker. The partitions are
//! queried both before and after the coordinators, so that a transaction that ends in between is not mistaken for a
//! hanging one.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use chronik_client::{Client, Error, Topic, in_requests, led_partitions};
use chronik_types::{NodeId, Offset, PartitionIndex};
use chronik_wire::messages::DescribeProducersRequest;
use chronik_wire::messages::describe_producers_request::TopicRequest;
use chronik_wire::messages::describe_producers_response::ProducerState;
use chronik_wire::messages::describe_transactions_response::TransactionState;

use crate::cli::partition_name::PartitionName;

const STATE_TOPIC: &str = "__transaction_state";

/// A transaction that is open in one partition.
pub(super) struct Open {
    pub partition: PartitionName,
    pub leader: NodeId,
    pub producer: ProducerState,
    /// The transaction's state at its coordinator; `None` if it is hanging.
    pub coordinated: Option<Rc<TransactionState>>,
}

/// Returns the open transactions in `topics`, sorted by partition and first offset. Partitions without a leader are
/// skipped.
pub(super) fn find(client: &mut Client, topics: &[Topic]) -> Result<Vec<Open>, Error> {
    let mut found = in_partitions(client, topics)?;
    if found.is_empty() {
        return Ok(Vec::new());
    }
    // Fail if a coordinator is offline: its transactions would not be listed, and would wrongly appear to be hanging.
    let coordinators = client.metadata(Some(&[STATE_TOPIC]), false)?.topics;
    if let Some(away) =
        coordinators.iter().flat_map(|topic| &topic.partitions).find(|one| one.leader.is_none())
    {
        return Err(Error::NoLeader { subject: format!("{STATE_TOPIC}-{}", away.index) });
    }
    let mut by_producer: BTreeMap<i64, Vec<&mut Open>> = BTreeMap::new();
    for open in found.values_mut() {
        by_producer.entry(open.producer.producer_id.0).or_default().push(open);
    }
    for listed in client.retry(super::every)? {
        let Some(its_own) = by_producer.get_mut(&listed.producer) else { continue };
        let state = Rc::new(super::state(client, &listed.id)?);
        let partitions: BTreeSet<String> = super::partitions(&state).into_iter().collect();
        for open in its_own {
            open.coordinated = partitions.contains(&open.partition.to_string()).then(|| Rc::clone(&state));
        }
    }
    let still = in_partitions(client, topics)?;
    found.retain(|key, _| still.contains_key(key));
    Ok(found.into_values().collect())
}

fn in_partitions(client: &mut Client, topics: &[Topic]) -> Result<BTreeMap<(String, i32, i64), Open>, Error> {
    let (led, mut found) = (led_partitions(topics), BTreeMap::new());
    for (leader, part) in
        led.iter().flat_map(|(leader, wanted)| in_requests(wanted).map(|part| (*leader, part)))
    {
        let wanted = part.into_iter().map(|(name, indexes)| TopicRequest {
            name: name.as_str().into(),
            partition_indexes: indexes.into_iter().map(PartitionIndex).collect(),
        });
        for topic in
            client.call_node(leader, 0, |_| DescribeProducersRequest { topics: wanted.collect() })?.topics
        {
            for answer in topic.partitions {
                let partition =
                    PartitionName { topic: topic.name.to_string(), index: answer.partition_index.0 };
                Error::check(format!("producers of {partition}"), answer.error_code, None)?;
                for producer in answer
                    .active_producers
                    .into_iter()
                    .filter(|one| one.current_txn_start_offset >= Offset(0))
                {
                    let key = (partition.topic.clone(), partition.index, producer.current_txn_start_offset.0);
                    found.insert(
                        key,
                        Open { partition: partition.clone(), leader, producer, coordinated: None },
                    );
                }
            }
        }
    }
    Ok(found)
}
