//! A partition's replicas and leadership, and how records change them.

use std::sync::Arc;

use chronik_types::{Emptiable, LeaderEpoch, NodeId, PartitionEpoch, PartitionIndex, Sparse, TopicId};
use uuid::Uuid;

use super::Nodes;
use super::features::MetadataVersion;
use crate::records::{
    Change, NO_LEADER_CHANGE, NO_RECOVERY_CHANGE, Name, PartitionChangeRecord, PartitionRecord,
};

/// The replica was made before directories were recorded (`DirectoryId.MIGRATING`).
pub const MIGRATING_DIRECTORY: Uuid = Uuid::from_u128(0);
/// No directory is known for this replica yet (`DirectoryId.UNASSIGNED`).
pub const UNASSIGNED_DIRECTORY: Uuid = Uuid::from_u128(1);
/// The replica's directory is offline (`DirectoryId.LOST`).
pub const LOST_DIRECTORY: Uuid = Uuid::from_u128(2);
/// The broker temporarily cannot serve the replica, for example because its disk is full or slow. The replica keeps its
/// data, but can neither lead nor be in the ISR. This id is Chronik's own; Kafka treats it as an offline directory.
pub const UNAVAILABLE_DIRECTORY: Uuid = Uuid::from_u128(3);
/// Ids below this one are reserved for special meanings and name no real directory (`DirectoryId.reserved`).
pub const RESERVED_DIRECTORIES: Uuid = Uuid::from_u128(100);

/// A partition (`org.apache.kafka.metadata.PartitionRegistration`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The replicas, the preferred leader first.
    pub replicas: Nodes,
    /// The log directory of each replica, in the replicas' order.
    pub directories: Arc<[Uuid]>,
    /// The in-sync replicas.
    pub isr: Nodes,
    /// The fields that are set only during a reassignment, or while too few replicas are in sync.
    pub rare: Sparse<RareLists>,
    /// The leader; [`NodeId::NONE`] if there is none.
    pub leader: NodeId,
    /// Whether the leader was elected uncleanly and is still recovering.
    pub recovering: bool,
    /// Raised when the leader changes or a replica is removed and, at old metadata versions, when the ISR shrinks.
    pub leader_epoch: LeaderEpoch,
    /// Raised with every change of the partition.
    pub partition_epoch: PartitionEpoch,
}

/// A partition's lists of replicas that are usually empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RareLists {
    /// The replicas being removed.
    pub removing_replicas: Nodes,
    /// The replicas being added.
    pub adding_replicas: Nodes,
    /// The eligible leader replicas (KIP-966): outside the ISR, but they hold all acknowledged records and may be
    /// elected.
    pub elr: Nodes,
    /// Kafka's last known ELR. While the partition is leaderless, it holds the last leader.
    pub last_known_elr: Nodes,
    /// The members of the last ISR that could commit, and every replica that has been in the ISR since. The list is
    /// empty if all of them are still in the ISR or the ELR.
    pub last_in_sync: Nodes,
    /// The replicas that were last in sync and may have lost records since. They are elected only by a comparison of
    /// logs. Older metadata may list a replica both here and in the ELR: that replica was killed, and its disk shows no
    /// loss.
    pub unverified: Nodes,
    /// Whether the partition has had no leader since the quorum was recovered. All its replicas are compared.
    pub awaits_recovery: bool,
    /// The reason for which automatic balancing began the reassignment in progress. `None` for an operator's
    /// reassignment.
    pub balancer_reason: Option<Name>,
}

impl Emptiable for RareLists {
    const EMPTY: &'static Self = &RareLists {
        removing_replicas: Nodes::new(),
        adding_replicas: Nodes::new(),
        elr: Nodes::new(),
        last_known_elr: Nodes::new(),
        last_in_sync: Nodes::new(),
        unverified: Nodes::new(),
        awaits_recovery: false,
        balancer_reason: None,
    };

    fn is_empty(&self) -> bool {
        self == Self::EMPTY
    }
}

impl Partition {
    /// Whether there is a leader.
    pub fn has_leader(&self) -> bool {
        self.leader != NodeId::NONE
    }

    /// Whether its first replica, the preferred one, leads.
    pub fn is_led_by_preferred(&self) -> bool {
        self.has_leader() && self.replicas.first() == Some(&self.leader)
    }

    /// Whether the change to `after` elects a leader from outside the ISR and ELR, which may lose acknowledged records
    /// (`PartitionRegistration.electionWasClean`). Unlike in Kafka, electing the last known eligible replica does not
    /// count as unclean: it returns from a crash with whatever its disk kept, as the replica of any unreplicated
    /// partition does.
    pub fn is_unclean_election(&self, after: &Partition) -> bool {
        after.has_leader() && after.leader != self.leader && after.recovering && !self.awaits(after.leader)
    }

    /// Whether the partition waits for this replica: Kafka would elect it even with
    /// `unclean.leader.election.enable=false`.
    pub(crate) fn awaits(&self, node: NodeId) -> bool {
        let lists = [&self.isr, &self.rare.elr, &self.rare.last_known_elr];
        lists.into_iter().find(|list| !list.is_empty()).is_some_and(|list| list.contains(&node))
    }

    /// Whether a replica has had every committed record. Its disk may have lost some since.
    pub fn was_in_sync(&self, node: NodeId) -> bool {
        self.is_listed(node) || self.rare.last_known_elr.contains(&node)
    }

    /// Whether a replica has every committed record, as far as its broker can tell.
    pub fn is_complete(&self, node: NodeId) -> bool {
        self.rare.elr.contains(&node) || (self.is_listed(node) && !self.rare.unverified.contains(&node))
    }

    fn is_listed(&self, node: NodeId) -> bool {
        [&self.isr, &self.rare.elr, &self.rare.last_in_sync].iter().any(|list| list.contains(&node))
    }

    /// Returns the new leader if `change` is an unclean election.
    pub fn unclean_leader(&self, change: &PartitionChangeRecord) -> Option<NodeId> {
        let recovers = self.recovering || change.leader_recovery_state == 1;
        if !recovers || change.leader == NO_LEADER_CHANGE || change.leader == NodeId::NONE {
            return None;
        }
        let mut after = self.clone();
        after.merge(change);
        self.is_unclean_election(&after).then_some(after.leader)
    }

    /// Returns the broker, if `change` moves a leaderless partition's only replica that was last in sync to another
    /// log directory. That means that the broker's disk was lost, or that the directory's contents were moved.
    pub fn last_copy_moved(&self, change: &PartitionChangeRecord) -> Option<NodeId> {
        if self.has_leader() {
            return None;
        }
        let mut having = self.replicas.iter().copied().filter(|id| self.was_in_sync(*id));
        let (Some(last), None) = (having.next(), having.next()) else { return None };
        let mut after = self.clone();
        after.merge(change);
        let is_real = |directory: &Uuid| *directory >= RESERVED_DIRECTORIES;
        let was = self.directory(last).filter(is_real)?;
        let is = after.directory(last).filter(is_real)?;
        (was != is).then_some(last)
    }

    /// Whether replicas are being moved.
    pub fn is_reassigning(&self) -> bool {
        !self.rare.adding_replicas.is_empty() || !self.rare.removing_replicas.is_empty()
    }

    /// Returns the replica that automatic balancing is adding, if that replica has not caught up yet.
    pub fn unfinished_copy(&self) -> Option<NodeId> {
        let added = self.rare.balancer_reason.as_ref().and(self.rare.adding_replicas.first());
        added.copied().filter(|id| !self.is_listed(*id))
    }

    /// The log directory of a node's replica.
    pub fn directory(&self, node: NodeId) -> Option<Uuid> {
        let at = self.replicas.iter().position(|&replica| replica == node)?;
        self.directories.get(at).copied()
    }

    pub(crate) fn from_record(record: &PartitionRecord) -> Partition {
        Partition {
            replicas: Nodes::from_slice(&record.replicas),
            directories: padded(&record.directories, record.replicas.len(), MIGRATING_DIRECTORY),
            isr: Nodes::from_slice(&record.isr),
            rare: Sparse::from(RareLists {
                removing_replicas: Nodes::from_slice(&record.removing_replicas),
                adding_replicas: Nodes::from_slice(&record.adding_replicas),
                elr: Nodes::from_slice(record.eligible_leader_replicas.as_deref().unwrap_or_default()),
                last_known_elr: Nodes::from_slice(record.last_known_elr.as_deref().unwrap_or_default()),
                unverified: Nodes::from_slice(&record.unverified_replicas),
                last_in_sync: Nodes::from_slice(&record.last_in_sync),
                awaits_recovery: record.awaits_recovery,
                balancer_reason: record.balancer_reason.clone(),
            }),
            leader: record.leader,
            recovering: record.leader_recovery_state == 1,
            leader_epoch: record.leader_epoch,
            partition_epoch: record.partition_epoch,
        }
    }

    pub(crate) fn to_change(
        &self,
        topic: TopicId,
        index: PartitionIndex,
        version: MetadataVersion,
    ) -> Change {
        let some = |nodes: &[NodeId]| (!nodes.is_empty()).then(|| nodes.to_vec());
        let record = PartitionRecord {
            partition_id: index,
            topic_id: topic,
            replicas: self.replicas.to_vec(),
            isr: self.isr.to_vec(),
            removing_replicas: self.rare.removing_replicas.to_vec(),
            adding_replicas: self.rare.adding_replicas.to_vec(),
            leader: self.leader,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            directories: if version.has_directories() { self.directories.to_vec() } else { Vec::new() },
            leader_recovery_state: i8::from(self.recovering),
            eligible_leader_replicas: some(&self.rare.elr),
            last_known_elr: some(&self.rare.last_known_elr),
            balancer_reason: self.rare.balancer_reason.clone(),
            unverified_replicas: self.rare.unverified.to_vec(),
            last_in_sync: self.rare.last_in_sync.to_vec(),
            awaits_recovery: self.rare.awaits_recovery,
            ..Default::default()
        };
        Change::versioned(record, version.partition_record())
    }

    /// Whether the partition has an ELR, a last known ELR or a list of last in-sync replicas. A change of
    /// `min.insync.replicas` clears these.
    pub(crate) fn has_eligibility(&self) -> bool {
        [&self.rare.elr, &self.rare.last_known_elr, &self.rare.last_in_sync]
            .iter()
            .any(|list| !list.is_empty())
    }

    /// Forgets which replicas outside the ISR are complete, since a leader may now commit without them.
    pub(crate) fn clear_eligibility(&mut self) {
        // Kafka raises the partition epoch only if the ELR or the last known ELR had members. It does not know
        // `last_in_sync`.
        let epoch = if self.rare.elr.is_empty() && self.rare.last_known_elr.is_empty() {
            self.partition_epoch
        } else {
            PartitionEpoch(self.partition_epoch.0.wrapping_add(1))
        };
        self.merge(&PartitionChangeRecord {
            eligible_leader_replicas: Some(Vec::new()),
            last_known_elr: Some(Vec::new()),
            ..Default::default()
        });
        self.partition_epoch = epoch;
    }

    /// Applies a change record to the partition (`PartitionRegistration.merge`).
    pub(crate) fn merge(&mut self, change: &PartitionChangeRecord) {
        if let Some(replicas) = &change.replicas {
            let moved =
                replicas.iter().map(|&node| self.directory(node).unwrap_or(UNASSIGNED_DIRECTORY)).collect();
            self.replicas = Nodes::from_slice(replicas);
            self.directories = moved;
        }
        if let Some(directories) = &change.directories {
            self.directories = padded(directories, self.replicas.len(), UNASSIGNED_DIRECTORY);
        }
        if let Some(isr) = &change.isr {
            self.isr = Nodes::from_slice(isr);
        }
        if let Some(removing) = &change.removing_replicas {
            self.rare.removing_replicas = Nodes::from_slice(removing);
        }
        if let Some(adding) = &change.adding_replicas {
            self.rare.adding_replicas = Nodes::from_slice(adding);
        }
        if let Some(elr) = &change.eligible_leader_replicas {
            self.rare.elr = Nodes::from_slice(elr);
        }
        if let Some(last_known) = &change.last_known_elr {
            self.rare.last_known_elr = Nodes::from_slice(last_known);
        }
        if change.leader != NO_LEADER_CHANGE {
            self.leader = change.leader;
            self.leader_epoch = LeaderEpoch(self.leader_epoch.0.wrapping_add(1));
        }
        if self.rare.last_in_sync != change.last_in_sync {
            self.rare.last_in_sync = Nodes::from_slice(&change.last_in_sync);
        }
        if !(self.rare.unverified.is_empty() && change.unverified_replicas.is_empty()) {
            let is_unverified = |id: &NodeId| {
                (change.unverified_replicas.contains(id)
                    || (change.last_in_sync.is_empty() && self.rare.unverified.contains(id)))
                    && self.is_listed(*id)
                    && !(self.has_leader() && self.isr.contains(id))
            };
            self.rare.unverified = self.replicas.iter().copied().filter(is_unverified).collect();
        }
        if change.replicas.is_some() || change.adding_replicas.is_some() || change.removing_replicas.is_some()
        {
            self.rare.balancer_reason =
                if self.is_reassigning() { change.balancer_reason.clone() } else { None };
        }
        if self.rare.awaits_recovery && change.leader.0 >= 0 {
            self.rare.awaits_recovery = false;
        }
        self.rare.shrink();
        if change.leader_recovery_state != NO_RECOVERY_CHANGE {
            self.recovering = change.leader_recovery_state == 1;
        }
        self.partition_epoch = PartitionEpoch(self.partition_epoch.0.wrapping_add(1));
    }
}

/// Returns exactly `len` directories: those given, then `missing`.
fn padded(directories: &[Uuid], len: usize, missing: Uuid) -> Arc<[Uuid]> {
    (0..len).map(|at| directories.get(at).copied().unwrap_or(missing)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_with_all_records_is_the_last_copy() {
        let [here, there] = [201, 202].map(Uuid::from_u128);
        let led_by = |leader, isr: &[i32]| {
            Partition::from_record(&PartitionRecord {
                replicas: vec![NodeId(1), NodeId(2)],
                isr: isr.iter().copied().map(NodeId).collect(),
                leader: NodeId(leader),
                directories: vec![here, here],
                ..Default::default()
            })
        };
        let puts = |directories: [Uuid; 2]| PartitionChangeRecord {
            directories: Some(directories.to_vec()),
            ..Default::default()
        };
        let dead = led_by(-1, &[1]);
        assert_eq!(dead.last_copy_moved(&puts([there, here])), Some(NodeId(1)));
        assert_eq!(dead.last_copy_moved(&puts([here, there])), None, "it had no records that count");
        assert_eq!(dead.last_copy_moved(&puts([LOST_DIRECTORY, here])), None, "it may come back");
        assert_eq!(dead.last_copy_moved(&PartitionChangeRecord::default()), None);
        assert_eq!(led_by(1, &[1]).last_copy_moved(&puts([there, here])), None, "it is led from there");
        assert_eq!(led_by(-1, &[1, 2]).last_copy_moved(&puts([there, here])), None, "2 has all records too");
    }
}
