//! DescribeTransactions (65), version 0 (KIP-664).

use chronik_coordinator::transaction::{Describe, Transaction};
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, Name, TopicPartition};
use chronik_wire::messages::describe_transactions_response::{TopicData, TransactionState};

use super::groups::ask_each;
use super::repeats::drop_repeats;
use crate::context::RequestContext;

super::serve!(DescribeTransactionsRequest => async handle);

async fn handle(context: RequestContext, mut request: Request) -> Response {
    drop_repeats(&mut request.transactional_ids);
    let described = ask_each(request.transactional_ids, |id| describe(&context, id));
    Response { transaction_states: described.await, ..Default::default() }
}

async fn describe(context: &RequestContext, id: Name) -> TransactionState {
    let found = find(context, &id).await;
    let answer = TransactionState { transactional_id: id, ..Default::default() };
    match found {
        Err(code) => TransactionState { error_code: code, ..answer },
        Ok(transaction) => {
            let mut topics: Vec<TopicData> = Vec::new();
            let may_see = |at: &&TopicPartition| context.may_describe(&at.topic);
            for at in transaction.partitions.iter().filter(may_see) {
                match topics.last_mut().filter(|last| *last.topic == *at.topic) {
                    Some(last) => last.partitions.push(at.partition),
                    None => {
                        topics.push(TopicData { topic: at.topic.clone(), partitions: vec![at.partition] });
                    }
                }
            }
            TransactionState {
                transaction_state: transaction.status.name().into(),
                transaction_timeout_ms: transaction.timeout_ms,
                transaction_start_time_ms: transaction.started.0,
                producer_id: transaction.producer.id,
                producer_epoch: transaction.producer.epoch,
                topics,
                ..answer
            }
        }
    }
}

async fn find(context: &RequestContext, id: &Name) -> Result<Transaction, ErrorCode> {
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    context.authorize(Operation::Describe, ResourceType::TransactionalId, id)?;
    let found = context
        .coordinators()
        .ask_transaction(&context.client.writes, Some(&context.party()), id, Describe(id.clone()))
        .await?;
    found.ok_or(ErrorCode::TransactionalIdNotFound)
}
