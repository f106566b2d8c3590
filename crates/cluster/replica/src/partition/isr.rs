//! ISR changes: the leader proposes them and the controller decides (KIP-497).
//!
//! Each partition has at most one proposal in flight. It stays pending until the metadata image changes the partition,
//! or the controller's response shows that nothing was changed. So the high watermark never passes a replica that may
//! be in the ISR. The leader takes a new ISR only from the image, so by then it also has the `min.insync.replicas`
//! under which the controller accepted that ISR.

use std::time::Duration;

use chronik_metadata::cluster::Nodes;
use chronik_types::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, PartitionEpoch};

use super::leader::Leading;
use super::{Partition, Role};
use crate::watch::PartitionEvent;

/// An ISR change that a leader requests from the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// The proposed ISR, each replica with the broker epoch that it fetched with (-1 if unknown).
    pub isr: Vec<(NodeId, BrokerEpoch)>,
}

impl Partition {
    /// Returns a proposal if the ISR should change and none is pending: it removes replicas that have lagged for longer
    /// than `lag_max` and adds those that have caught up. `own` is this broker's id and epoch.
    ///
    /// A leader whose log directory has failed proposes nothing. It serves no fetches, so all followers would seem to
    /// lag, and as the only ISR member it could be elected again with an empty disk.
    pub fn propose(&self, own: (NodeId, BrokerEpoch), now: Duration, lag_max: Duration) -> Option<Proposal> {
        let mut state = self.open_state().ok()?;
        let state = &mut *state;
        let end = state.log.as_ref()?.end_offset();
        let Role::Leader(leading) = &mut state.role else { return None };
        if leading.proposed.is_some() {
            return None;
        }
        let is_alone = leading.others.is_empty();
        for replica in &mut leading.others {
            replica.joining &= replica.is_caught_up(end, now, lag_max);
        }
        let lags = |id: &NodeId| {
            leading.others.iter().any(|replica| replica.id == *id && !replica.is_caught_up(end, now, lag_max))
        };
        let mut isr: Nodes = leading.isr.iter().filter(|id| !lags(id)).copied().collect();
        let candidates: Nodes = leading.others.iter().map(|replica| replica.id).collect();
        isr.extend(candidates.iter().copied().filter(|id| state.may_join(*id)));
        let Role::Leader(leading) = &mut state.role else { return None };
        if is_alone || isr == leading.isr {
            state.advance();
            return None;
        }
        let with_epochs = leading.with_epochs(&isr, own);
        let is_replica = |id: &NodeId| leading.others.iter().any(|replica| replica.id == *id);
        assert!(
            isr.iter().all(|id| leading.isr.contains(id) || is_replica(id)),
            "a leader only adds replicas of the partition to the ISR"
        );
        assert!(
            leading.isr.iter().all(|id| isr.contains(id) || is_replica(id)),
            "a leader only removes followers from the ISR, never itself"
        );
        leading.proposed = Some(isr);
        Some(Proposal {
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            isr: with_epochs,
        })
    }

    /// Whether producers may be waiting for a change of the ISR: they wait for commits, or are refused since the ISR is
    /// too small.
    pub fn is_isr_change_urgent(&self) -> bool {
        let state = self.state.lock();
        let Role::Leader(leading) = &state.role else { return false };
        !state.waits.acks.is_empty() || leading.isr.len() < state.settings.min_in_sync(leading.replicas())
    }

    /// Applies the controller's response to a proposal made in `epoch`. Returns whether the proposal should be retried.
    pub fn proposal_answered(&self, epoch: LeaderEpoch, answer: Result<PartitionEpoch, ErrorCode>) -> bool {
        let mut state = self.state.lock();
        let state = &mut *state;
        if state.leader_epoch != epoch {
            return false;
        }
        let Role::Leader(leading) = &mut state.role else { return false };
        match answer {
            Ok(partition_epoch) => {
                if partition_epoch == state.partition_epoch && leading.proposed.take().is_some() {
                    // The controller made no change.
                    state.notify_watches(PartitionEvent::Changed);
                }
                false
            }
            Err(
                ErrorCode::OperationNotAttempted
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
                | ErrorCode::IneligibleReplica,
            ) => {
                leading.proposed = None;
                // A follower that may still join is proposed again at its next fetch.
                state.notify_watches(PartitionEvent::Changed);
                state.advance();
                false
            }
            // This broker's metadata is stale. The next image update ends the proposal.
            Err(
                ErrorCode::FencedLeaderEpoch
                | ErrorCode::InvalidUpdateVersion
                | ErrorCode::InvalidRequest
                | ErrorCode::NewLeaderElected,
            ) => false,
            Err(_) => true,
        }
    }

    /// Returns the pending proposal for a retry. Its outcome is unknown, so it stays part of the maximal ISR.
    pub fn repropose(&self, own: (NodeId, BrokerEpoch)) -> Option<Proposal> {
        let state = self.open_state().ok()?;
        let Role::Leader(leading) = &state.role else { return None };
        let isr = leading.with_epochs(leading.proposed.as_ref()?, own);
        Some(Proposal { leader_epoch: state.leader_epoch, partition_epoch: state.partition_epoch, isr })
    }
}

impl Leading {
    /// Pairs each replica with the broker epoch that it has fetched with. `own` is the pair of this broker.
    fn with_epochs(&self, isr: &[NodeId], own: (NodeId, BrokerEpoch)) -> Vec<(NodeId, BrokerEpoch)> {
        let known = || self.others.iter().map(|replica| (replica.id, replica.broker_epoch)).chain([own]);
        isr.iter().map(|&id| known().find(|(of, _)| *of == id).unwrap_or((id, BrokerEpoch(-1)))).collect()
    }
}
