//! UnregisterBroker (64): removes a broker's registration (KIP-500).
//!
//! The broker leaves the ISRs as if it were fenced and loses its leaderships, but its replicas stay assigned to it
//! until they are reassigned. A broker that is still running will register again. As in Kafka, its dynamic
//! configuration is kept.

use chronik_types::{ErrorCode, NodeId};

use super::next_step::{Outcome, with_partitions};
use super::{Change, CommandError, Context, Decision};
use crate::cluster::leadership::Event;
use crate::records::UnregisterBrokerRecord;

/// Removes a broker's registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnregisterBroker {
    /// The broker.
    pub id: NodeId,
}

pub(super) fn decide(context: &Context<'_>, command: UnregisterBroker) -> Outcome<Result<(), CommandError>> {
    let UnregisterBroker { id } = command;
    let Some(broker) = context.state.broker(id) else {
        let message = format!("Broker {id} has not registered, or was removed already.");
        return Ok(Decision::reply(Err(CommandError::new(ErrorCode::BrokerIdNotRegistered, message))));
    };
    let mut changes = with_partitions(context, Vec::new(), Event::Gone(vec![id]), &command)?;
    changes.push(Change::new(UnregisterBrokerRecord {
        broker_id: id,
        broker_epoch: broker.epoch,
        ..Default::default()
    }));
    Ok(Decision { changes, reply: Ok(()) })
}
