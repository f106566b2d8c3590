//! AllocateProducerIds (67): a broker gets a block of producer ids to hand out (KIP-730).
//!
//! The record stores the first id of the *next* block, so no id is ever allocated twice. No block begins below
//! [`chronik_config::stored::ProducerIdMin`].

use chronik_config::TransactionConfig;
use chronik_types::{BrokerEpoch, ErrorCode, NodeId, ProducerId};

use super::{Change, CommandError, Context, Decision, broker_in_epoch};
use crate::cluster::configuration;
use crate::records::ProducerIdsRecord;

/// How many ids a block has.
pub const PRODUCER_ID_BLOCK: i32 = 1000;

/// A broker requests a block of producer ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AllocateProducerIds {
    /// The broker.
    pub broker: NodeId,
    /// The broker's current epoch.
    pub broker_epoch: BrokerEpoch,
}

/// A range of producer ids reserved for one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdBlock {
    /// The first id of the block.
    pub first: ProducerId,
    /// The number of ids in the block.
    pub count: i32,
}

pub(super) fn decide(
    context: &Context<'_>,
    command: AllocateProducerIds,
) -> Decision<Change, Result<ProducerIdBlock, CommandError>> {
    let AllocateProducerIds { broker, broker_epoch } = command;
    if let Err(refused) = broker_in_epoch(context, broker, broker_epoch) {
        return Decision::reply(Err(refused));
    }
    let lowest = TransactionConfig::producer_id_min(&configuration::layers(context));
    let first = context.state.next_producer_id().max(lowest);
    let Some(next) = first.0.checked_add(i64::from(PRODUCER_ID_BLOCK)) else {
        let message =
            format!("No producer ids are left: a block from {first} on would not fit into 64 bits.");
        return Decision::reply(Err(CommandError::new(ErrorCode::UnknownServerError, message)));
    };
    let next_producer_id = ProducerId(next);
    assert!(next_producer_id > context.state.next_producer_id(), "no producer id is given twice");
    let record =
        ProducerIdsRecord { broker_id: broker, broker_epoch, next_producer_id, ..Default::default() };
    Decision {
        changes: vec![Change::new(record)],
        reply: Ok(ProducerIdBlock { first, count: PRODUCER_ID_BLOCK }),
    }
}
