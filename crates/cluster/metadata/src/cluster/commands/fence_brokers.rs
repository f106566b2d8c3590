//! Fences brokers whose sessions expired or whose processes are known to be dead. They leave the ISRs (without ELR, an
//! ISR is never emptied), and their partitions get new leaders where possible
//! (`ReplicationControlManager.handleBrokerFenced`).
//!
//! Brokers that fail at the same time are fenced by one command. The ISR, the ELR and the last leader end up as if
//! Kafka had fenced the brokers one by one. But no broker sees the intermediate ISRs, so no record is committed under
//! them. All replicas that leave the ISR are therefore recorded as last in sync.

use chronik_types::{BrokerEpoch, NodeId};

use super::next_step::{Outcome, Unfinished, with_partitions};
use super::{Change, Command, CommandError, Context, Decision, broker_in_epoch};
use crate::cluster::leadership::Event;
use crate::records::BrokerRegistrationChangeRecord;

/// Fences brokers whose sessions have ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FenceBrokers {
    /// The brokers, each with the epoch of the session that ended.
    pub brokers: Vec<(NodeId, BrokerEpoch)>,
}

impl FenceBrokers {
    /// Builds the command for a single broker.
    pub fn one(id: NodeId, epoch: BrokerEpoch) -> FenceBrokers {
        FenceBrokers { brokers: vec![(id, epoch)] }
    }
}

/// Fences the brokers that are registered with the given epochs. A stale broker epoch is an error only if no broker is
/// fenced by the command.
pub(super) fn decide(context: &Context<'_>, command: FenceBrokers) -> Outcome<Result<(), CommandError>> {
    let mut unfenced = Vec::new();
    let mut reply = Ok(());
    for &(id, epoch) in &command.brokers {
        match broker_in_epoch(context, id, epoch) {
            Err(refused) => reply = Err(refused),
            Ok(broker) if broker.fenced => {}
            Ok(_) => unfenced.push((id, epoch)),
        }
    }
    if unfenced.is_empty() {
        return Ok(Decision::reply(reply));
    }
    Ok(Decision { changes: fence(context, &unfenced, &command)?, reply: Ok(()) })
}

/// Returns the records that fence brokers. Partition changes come first, so that a fenced broker never leads.
pub(super) fn fence(
    context: &Context<'_>,
    brokers: &[(NodeId, BrokerEpoch)],
    command: &(impl Clone + Into<Command>),
) -> Result<Vec<Change>, Box<Unfinished>> {
    let is_current = |(id, epoch): &(NodeId, BrokerEpoch)| {
        context.state.broker(*id).is_some_and(|it| it.epoch == *epoch && !it.fenced)
    };
    assert!(brokers.iter().all(is_current), "a broker is fenced once, in its current epoch");
    let ids: Vec<NodeId> = brokers.iter().map(|(id, _)| *id).collect();
    let mut changes = with_partitions(context, Vec::new(), Event::Gone(ids), command)?;
    changes.extend(brokers.iter().map(|(id, epoch)| {
        Change::new(BrokerRegistrationChangeRecord {
            broker_id: *id,
            broker_epoch: *epoch,
            fenced: 1,
            ..Default::default()
        })
    }));
    Ok(changes)
}
