//! AddOffsetsToTxn (25), versions 0-4: adds a group's `__consumer_offsets` partition to a transaction that will commit
//! offsets.
//!
//! v2 adds `PRODUCER_FENCED`, v3 is flexible, v4 adds `TRANSACTION_ABORTABLE`. Producers on the newer transaction
//! protocol do not send this: the group coordinator adds the partition during TxnOffsetCommit.

use chronik_broker_core::coordinators::topics::CoordinatorTopic;
use chronik_broker_core::coordinators::transactions::map_producer_fenced;
use chronik_coordinator::Producer;
use chronik_coordinator::transaction::{Inclusion, Partitions};
use chronik_types::ErrorCode;
use chronik_types::acl::{Operation, ResourceType};

use crate::context::RequestContext;

super::serve!(AddOffsetsToTxnRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let code = add(&context, &request).await.err().unwrap_or_default();
    Response { error_code: map_producer_fenced(context.header.version, code), ..Default::default() }
}

async fn add(context: &RequestContext, request: &Request) -> Result<(), ErrorCode> {
    let coordinators = context.coordinators();
    context.authorize(Operation::Write, ResourceType::TransactionalId, &request.transactional_id)?;
    context.authorize_group(Operation::Read, &request.group_id)?;
    if request.transactional_id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    coordinators.topics.ensure(CoordinatorTopic::GROUPS).await?;
    let partition = CoordinatorTopic::GROUPS.partition(&context.image().state, &request.group_id);
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let id = request.transactional_id.clone();
    context.shared.mirrors.admit_producer(&id, producer, &[]).await?;
    let partitions = vec![partition.ok_or(ErrorCode::CoordinatorNotAvailable)?];
    let asked = Partitions { id: id.clone(), producer, partitions, inclusion: Inclusion::Add };
    let codes =
        coordinators.ask_transaction(&context.client.writes, Some(&context.party()), &id, asked).await?;
    codes.into_iter().find(|code| !code.is_none()).map_or(Ok(()), Err)
}
