//! InitProducerId (22), versions 0-5.
//!
//! v2 is flexible, v3 lets a producer bump its own epoch (KIP-360), v4 adds `PRODUCER_FENCED`, v5 belongs to the newer
//! transaction protocol (KIP-890). Without a transactional id the producer always gets a new id at epoch 0, as in
//! Kafka. With one, the request goes to the transaction coordinator.

use chronik_coordinator::Producer;
use chronik_coordinator::transaction::InitProducerId;
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, ProducerEpoch, ProducerId};

use crate::context::RequestContext;

super::serve!(InitProducerIdRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let version = context.header.version;
    match producer(&context, &request).await {
        Ok(producer) => {
            Response { producer_id: producer.id, producer_epoch: producer.epoch, ..Default::default() }
        }
        Err(code) => {
            let is_older = code == ErrorCode::ProducerFenced && version < 4;
            let code = if is_older { ErrorCode::InvalidProducerEpoch } else { code };
            Response {
                error_code: code,
                producer_id: ProducerId(-1),
                producer_epoch: ProducerEpoch::NONE,
                ..Default::default()
            }
        }
    }
}

async fn producer(context: &RequestContext, request: &Request) -> Result<Producer, ErrorCode> {
    let id = request.producer_id.0;
    let epoch = request.producer_epoch;
    if (id == -1) != (epoch == ProducerEpoch::NONE) {
        return Err(ErrorCode::InvalidRequest);
    }
    let Some(of) = &request.transactional_id else {
        context.authorize_idempotent_write()?;
        let id = context.coordinators().next_producer_id().await?;
        return Ok(Producer { id, epoch: ProducerEpoch(0) });
    };
    let expected = (id >= 0).then_some(Producer { id: ProducerId(id), epoch });
    context.authorize(Operation::Write, ResourceType::TransactionalId, of)?;
    if let Some(producer) = expected {
        context.shared.mirrors.admit_producer(of, producer, &[]).await?;
    }
    let timeout_ms = request.transaction_timeout_ms;
    let asked = |fresh| InitProducerId { id: of.clone(), timeout_ms, expected, fresh };
    context.coordinators().ask_producer(&context.client.writes, &context.party(), of, asked).await
}
