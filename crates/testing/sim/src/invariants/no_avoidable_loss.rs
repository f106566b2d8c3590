//! No avoidable loss (KIP-966, unclean recovery): an election never drops a committed record that a running, reachable
//! replica with a newer log holds. Logs are ranked by the leader epoch of their last batch, then by their end offset.
//!
//! If a replica has discarded committed records that its leader still had, the loss was avoidable. Such a replica is
//! therefore checked as if it still held them. It is excused if its disk was full or failing, or its log was damaged.
//!
//! Logs are compared by their leader epochs, since two logs with the same epoch at an offset are equal up to it (KIP-101).
//! Records that an election could not avoid dropping no longer count as committed.

use std::sync::Arc;

use chronik_metadata::cluster::{LOST_DIRECTORY, Partition};
use chronik_metadata::image::MetadataImage;
use chronik_replica::view::ReplicaView;
use chronik_types::{LeaderEpoch, NodeId, Offset, PartitionIndex, SortedMap, SortedSet, TopicId};

use super::Violation;

/// The committed records of all partitions, and what their replicas hold.
#[derive(Default)]
pub(crate) struct Holdings {
    partitions: SortedMap<(TopicId, PartitionIndex), History>,
    /// The image up to which elections have been checked.
    image: Option<Arc<MetadataImage>>,
}

#[derive(Default)]
struct History {
    /// The committed part of the last leader's log.
    committed: Log,
    replicas: SortedMap<NodeId, Replica>,
}

#[derive(Default)]
struct Replica {
    log: Log,
    durable: Offset,
    /// Whether the node has run without a restart since `log` was seen.
    is_running: bool,
    /// The log as it was before the replica discarded committed records.
    discarded: Option<Log>,
}

#[derive(Clone, Default)]
struct Log {
    epochs: Vec<(LeaderEpoch, Offset)>,
    start: Offset,
    end: Offset,
}

impl Log {
    /// Returns the offset below which both logs have the same records.
    fn common_end(&self, other: &Log) -> Offset {
        let common =
            |&(epoch, _): &(LeaderEpoch, Offset)| Some(self.end_of(epoch)?.min(other.end_of(epoch)?));
        self.epochs.iter().rev().find_map(common).unwrap_or(Offset::ZERO)
    }

    fn end_of(&self, epoch: LeaderEpoch) -> Option<Offset> {
        let at = self.epochs.iter().position(|(other, _)| *other == epoch)?;
        Some(self.epochs.get(at + 1).map_or(self.end, |(_, next)| self.end.min(*next)))
    }

    /// Returns the key by which elections rank a log: the epoch of its last batch, then its end offset.
    fn rank(&self) -> (Option<LeaderEpoch>, Offset) {
        let last = self.epochs.iter().rfind(|(_, first)| *first < self.end);
        (last.map(|(epoch, _)| *epoch), self.end)
    }

    /// Whether this log has `committed` records that `other` lacks, not counting records below any log start offset.
    fn has_more_of(&self, committed: &Log, other: &Log) -> bool {
        let deleted = committed.start.max(self.start).max(other.start);
        self.common_end(committed) > other.common_end(committed).max(deleted)
    }
}

impl Holdings {
    /// Records that a node has stopped. Any records that it lacks after its restart count as lost by its disk.
    pub(super) fn life_ends(&mut self, node: NodeId) {
        for replica in self.partitions.values_mut().filter_map(|history| history.replicas.get_mut(&node)) {
            replica.is_running = false;
        }
    }

    /// Whether `image` may have elections that are not checked yet.
    pub(crate) fn is_behind(&self, image: &MetadataImage) -> bool {
        self.image.as_ref().is_none_or(|checked| checked.end < image.end)
    }

    /// Notes the logs of a node.
    pub(crate) fn observe(&mut self, node: NodeId, views: Vec<ReplicaView>, has_good_disk: bool) {
        let Some(image) = &self.image else { return };
        for view in views {
            let key = (view.topic_id, view.name.partition);
            let Some((.., partition)) = image.state.find(key) else { continue };
            let History { committed, replicas } = self.partitions.entry(key).or_default();
            let log = Log { epochs: view.epochs, start: view.log_start, end: view.log_end };
            if view.leads && view.leader_epoch == partition.leader_epoch {
                *committed = Log { end: log.common_end(committed).max(view.high_watermark), ..log.clone() };
            }
            let replica = replicas.entry(node).or_default();
            let has_lost_data = !replica.is_running && log.end < replica.durable;
            let is_damaged = partition.directory(node) == Some(LOST_DIRECTORY);
            if has_lost_data || is_damaged {
                replica.discarded = None;
            } else if replica.is_running && has_good_disk && replica.log.has_more_of(committed, &log) {
                replica.discarded.get_or_insert_with(|| replica.log.clone());
            }
            replica.discarded.take_if(|discarded| !discarded.has_more_of(committed, &log));
            (replica.log, replica.durable, replica.is_running) = (log, view.durable, true);
        }
    }

    /// Checks the elections that lead to `image`. All running nodes must have been observed just before.
    pub(crate) fn check(
        &mut self,
        image: &Arc<MetadataImage>,
        reachable: &SortedSet<NodeId>,
    ) -> Result<(), Violation> {
        let Some(previous) = self.image.replace(Arc::clone(image)) else { return Ok(()) };
        self.partitions.retain(|key, _| image.state.find(*key).is_some());
        for (key, history) in &mut self.partitions {
            let Some((topic, index, partition)) = image.state.find(*key) else { continue };
            // Forget replicas that can no longer be elected: a damaged log is closed, and a removed replica is deleted.
            history.replicas.retain(|id, _| {
                partition.replicas.contains(id) && partition.directory(*id) != Some(LOST_DIRECTORY)
            });
            let Some((.., before)) = previous.state.find(*key) else { continue };
            if !partition.has_leader() || partition.leader == before.leader {
                continue;
            }
            let could_lead = |id: NodeId| {
                let is_active =
                    |image: &MetadataImage| image.state.broker(id).is_some_and(|it| it.is_active());
                reachable.contains(&id) && is_active(&previous) && is_active(image)
            };
            if let Some(loss) = history.elect(partition, could_lead) {
                let what = format!("{}-{index} at {}: {loss}", topic.name, image.end);
                return Err(Violation::new("no avoidable loss", what));
            }
        }
        Ok(())
    }
}

impl History {
    /// Drops the committed records that the new leader lacks. Describes the loss if it was avoidable.
    fn elect(&mut self, partition: &Partition, could_lead: impl Fn(NodeId) -> bool) -> Option<String> {
        let leader = partition.leader;
        let elected = &self.replicas.get(&leader).filter(|replica| replica.is_running)?.log;
        let committed = self.committed.clone();
        let kept = elected.common_end(&committed);
        self.committed.end = kept;
        let mut candidates = self.replicas.iter().filter(|(id, _)| **id == leader || could_lead(**id));
        candidates.find_map(|(id, replica)| {
            let is_better = |log: &Log| log.has_more_of(&committed, elected) && log.rank() > elected.rank();
            let (log, verb) = match &replica.discarded {
                _ if is_better(&replica.log) => (&replica.log, "holds"),
                Some(discarded) if is_better(discarded) => (discarded, "has discarded"),
                _ => return None,
            };
            let held = log.common_end(&committed);
            Some(format!("n{leader} is elected with the committed records below {kept}, and n{id} {verb} those below {held}"))
        })
    }
}
