//! ListTransactions (66) and DescribeTransactions (65): what the transaction coordinators know.

use chronik_types::NodeId;
use chronik_wire::messages::describe_transactions_response::TopicData;
pub use chronik_wire::messages::describe_transactions_response::TransactionState;
use chronik_wire::messages::{DescribeTransactionsRequest, ListTransactionsRequest};

use crate::{Client, CoordinatorType, Error};

/// The state of an open transaction, which blocks `read_committed` consumers.
pub const ONGOING: &str = "Ongoing";

/// A transactional id as returned by ListTransactions.
pub struct Listed {
    pub id: String,
    pub state: String,
    pub producer: i64,
    pub coordinator: NodeId,
}

/// Lists the transactional ids of all brokers, sorted.
pub fn list(client: &mut Client) -> Result<Vec<Listed>, Error> {
    let mut all = Vec::new();
    for node in client.brokers()? {
        let listed = client.call_node(node, 2, |_| ListTransactionsRequest::default())?;
        Error::check(format!("transactions of broker {node}"), listed.error_code, None)?;
        all.extend(listed.transaction_states.into_iter().map(|transaction| Listed {
            id: transaction.transactional_id.to_string(),
            state: transaction.transaction_state.to_string(),
            producer: transaction.producer_id.0,
            coordinator: node,
        }));
    }
    all.sort_by(|one, other| one.id.cmp(&other.id));
    Ok(all)
}

/// Describes the transaction of one id, with retries.
pub fn describe(client: &mut Client, id: &str) -> Result<TransactionState, Error> {
    client.retry(|client| {
        let node = client.coordinator(CoordinatorType::TransactionalId, id)?;
        let state = describe_at(client, node, &[id])?.into_iter().next().unwrap_or_default();
        Error::check(format!("transactional id {id}"), state.error_code, None)?;
        Ok(state)
    })
}

/// Describes the transactions of ids that share a coordinator. Each state has its own error code.
pub fn describe_at(client: &mut Client, node: NodeId, ids: &[&str]) -> Result<Vec<TransactionState>, Error> {
    let request =
        DescribeTransactionsRequest { transactional_ids: ids.iter().map(|id| (*id).into()).collect() };
    Ok(client.call_node(node, 0, |_| request)?.transaction_states)
}

/// Returns the names of the partitions that a transaction has written to.
pub fn partitions(state: &TransactionState) -> Vec<String> {
    let of_topic = |topic: &TopicData| {
        topic.partitions.iter().map(|partition| format!("{}-{partition}", &*topic.topic)).collect::<Vec<_>>()
    };
    state.topics.iter().flat_map(of_topic).collect()
}
