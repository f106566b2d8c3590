//! Finds open and hanging transactions by comparing the partitions' producer state with the coordinators' (KIP-664).
//!
//! A transaction is hanging if it is open in a partition to which no coordinator will send a marker. The partitions are
//! queried both before and after the coordinators, so that a transaction that ends in between is not mistaken for a
//! hanging one.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use chronik_admin::{Client, Error, OpenTransaction, Topic, transactions};
use chronik_types::NodeId;
use chronik_wire::messages::describe_producers_response::ProducerState;
use chronik_wire::messages::describe_transactions_response::TransactionState;

use crate::options::partition_name::PartitionName;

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
    for listed in client.retry(transactions::list)? {
        let Some(its_own) = by_producer.get_mut(&listed.producer) else { continue };
        let state = Rc::new(transactions::describe(client, &listed.id)?);
        let partitions: BTreeSet<String> = transactions::partitions(&state).into_iter().collect();
        for open in its_own {
            open.coordinated = partitions.contains(&open.partition.to_string()).then(|| Rc::clone(&state));
        }
    }
    let still = in_partitions(client, topics)?;
    found.retain(|key, _| still.contains_key(key));
    Ok(found.into_values().collect())
}

fn in_partitions(client: &mut Client, topics: &[Topic]) -> Result<BTreeMap<(String, i32, i64), Open>, Error> {
    let found = client.open_transactions(topics)?.into_iter().map(|open| {
        let OpenTransaction { topic, partition: index, leader, producer } = open;
        let key = (topic.clone(), index, producer.current_txn_start_offset.0);
        (key, Open { partition: PartitionName { topic, index }, leader, producer, coordinated: None })
    });
    Ok(found.collect())
}
