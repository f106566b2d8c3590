//! Handles a partition log that has lost durable records. The replica must not carry on as normal: if it became leader,
//! the intact replicas would be truncated to its length.
//!
//! The log is first left closed and unchanged, and the broker reports the replica as lost ([`LOST_DIRECTORY`]). That
//! removes it from the ISR and the eligible leader replicas before this broker may lead anything. The log is opened
//! once the partition has a leader. If another replica leads, the log is truncated at the damage and fetched again.
//! While there is no leader, the damaged replica is a candidate in the election, and if it wins it keeps all of its
//! intact batches. Only a log whose replica has led can therefore have a gap.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_log::{Folder, OnDamage, Open, Repairs};
use chronik_metadata::cluster::{LOST_DIRECTORY, Partition as Registered, Topic};
use chronik_metadata::image::MetadataImage;
use chronik_replica::entries::LogCheckpoint;
use chronik_replica::partition::Partition;
use chronik_types::{NodeId, Offset, PartitionIndex, TopicId, TopicPartition};

use super::Replicas;
use super::found::{FoundLog, OpenFailure, Unopened, open_log};
use super::reconcile::Reconcile;
use super::unserved::Unserved;

/// Returns how to treat damage when a log is first opened: a sole replica keeps what it can, any other refuses to open.
pub(crate) fn on_damage(topic: &Topic, index: PartitionIndex) -> OnDamage {
    let is_alone = topic.partition(index).is_some_and(|partition| partition.replicas.len() == 1);
    if is_alone { OnDamage::Bridge } else { OnDamage::Refuse }
}

/// Logs a repair or a loss of records found during recovery.
pub(crate) fn log_repair(partition: &TopicPartition, repairs: &Repairs) {
    let Repairs { path, position, offset, until, what, is_lost } = repairs;
    if *is_lost {
        tracing::error!(
            %partition, path = %path.display(), position, from = %offset, %until, reason = what,
            "records are lost: the log is damaged at these offsets, and no in-sync replica has supplied them. The \
             damaged bytes are kept next to the log (.damaged)"
        );
    } else {
        tracing::error!(
            %partition, path = %path.display(), position, %offset, what,
            "the log was damaged and has been repaired: check the disk"
        );
    }
}

/// The minimum interval between rounds of closing damaged logs. A log without another copy stays open, so its damage
/// may be found again.
const PAUSE: Duration = Duration::from_secs(1);

/// Starts tasks that close a log when it turns out to be damaged, or its folder unusable, while the node runs.
pub(crate) fn watch(replicas: &Arc<Replicas>) {
    for at in 0..replicas.broker_dirs().count() {
        let here = Arc::clone(replicas);
        replicas.cluster.tasks.spawn(async move {
            loop {
                let found = here.dirs[at].data.found_damage.next();
                here.close_damaged();
                found.over().await;
                here.close_damaged();
                here.cluster.env.sleep(PAUSE).await;
            }
        });
    }
}

impl Reconcile {
    /// Closes a log that was found damaged at offset `at` and reports it as lost, unless it is the partition's only
    /// replica or the loss cannot be reported.
    pub(crate) fn close_damaged(&mut self, id: TopicId, index: PartitionIndex, at: Offset) {
        let Some(image) = self.image.clone() else { return };
        let Some(topic) = image.state.topic(id) else { return };
        // If `metadata.version` has no directory assignments, the replica cannot be reported as lost, so it serves what
        // it can.
        let can_be_replaced = image.state.metadata_version().has_directories()
            && topic.partition(index).is_some_and(|partition| partition.replicas.len() > 1);
        let Some(partition) = self.partitions.get(id, index) else { return };
        let Some(checkpoint) = partition.checkpoint() else { return };
        if !can_be_replaced {
            return self.unserved.insert(topic, index, Unserved::Unreadable(at.max(checkpoint.log_start)));
        }
        tracing::error!(
            partition = %partition.name, dir = %partition.dir().path.display(), offset = %at,
            "the log is damaged here: leadership moves away, and the log is copied again from the other replicas"
        );
        let checkpoint = LogCheckpoint { recovery_point: checkpoint.recovery_point.min(at), ..checkpoint };
        self.keep_closed(&partition, &checkpoint, OpenFailure::Damaged(checkpoint.log_start.next()));
    }

    /// Closes the log of a partition whose folder cannot be used. Another replica takes over, if there is one.
    pub(crate) fn close_obstructed(&mut self, name: &TopicPartition) {
        let id = self.image.as_ref().and_then(|image| image.state.topic_id(&name.topic));
        let Some(partition) = id.and_then(|id| self.partitions.get(id, name.partition)) else { return };
        let Some(checkpoint) = partition.checkpoint() else { return };
        self.dirs[partition.dir_index(&self.dirs)].needs_recovery();
        self.keep_closed(&partition, &checkpoint, OpenFailure::Obstructed);
    }

    /// Closes a partition without syncing its log, and reports the replica's new state to the controller.
    fn keep_closed(&mut self, partition: &Partition, checkpoint: &LogCheckpoint, why: OpenFailure) {
        let id = partition.topic_id;
        let index = partition.name.partition;
        let Some(image) = self.image.clone() else { return };
        let Some(topic) = image.state.topic(id) else { return };
        let Some(dir) = self.close_partition(id, index) else { return };
        let found = FoundLog::closed(dir, id, checkpoint);
        self.dirs[dir].entries.lock().set(&partition.name, &found.checkpoint());
        self.unopened.insert((id, index), Unopened { name: partition.name.clone(), found, why });
        self.note_closed(topic, index);
        self.report_assignment(&image, topic, index, None);
    }

    /// Carries out the [`next_step`] for a damaged log that is kept closed.
    pub(crate) fn reopen_damaged(&mut self, image: &MetadataImage, topic: &Topic, index: PartitionIndex) {
        let key = (topic.id, index);
        let (Some(registered), Some(unopened)) = (topic.partition(index), self.unopened.get_mut(&key)) else {
            return;
        };
        let (end, is_candidate) = match unopened.why {
            OpenFailure::Damaged(end) => (end.max(unopened.found.high_watermark), false),
            OpenFailure::DamagedCandidate(end) => (end, true),
            _ => return,
        };
        let has_directories = image.state.metadata_version().has_directories();
        let is_registered = |id| image.state.broker(id).is_some();
        let on_damage = match next_step(registered, self.node, is_candidate, has_directories, is_registered) {
            Step::Wait => return,
            Step::StandForElection => {
                unopened.why = OpenFailure::DamagedCandidate(end);
                return;
            }
            Step::Open(on_damage) => on_damage,
        };
        let Some(Unopened { name, found, .. }) = self.unopened.swap_remove(&key) else { return };
        let settings = self.settings_of(image, topic);
        let open = self.open_options(&name, topic.id, found.dir, Some(&found), &settings, on_damage);
        let open = Open { clean: false, ..open };
        let opened = open_log(&name, &self.dirs[found.dir], open, &Folder::Unknown);
        self.dirs[found.dir]
            .awaits_room
            .fetch_or(opened.as_ref().err() == Some(&OpenFailure::NoRoom), Ordering::AcqRel);
        self.opened.insert(&key, opened.map(Box::new));
        self.unclaimed.insert(&name, Box::new(found));
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Wait,
    StandForElection,
    Open(OnDamage),
}

/// Decides what to do with this node's damaged replica. `is_candidate` says whether it already stands for election.
fn next_step(
    registered: &Registered,
    node: NodeId,
    is_candidate: bool,
    has_directories: bool,
    is_registered: impl Fn(NodeId) -> bool,
) -> Step {
    let is_eligible = |id: &NodeId| registered.isr.contains(id) || registered.rare.elr.contains(id);
    let is_lost = |id: NodeId| registered.directory(id) == Some(LOST_DIRECTORY);
    let is_intact = |id: &NodeId| *id != node && is_eligible(id) && !is_lost(*id) && is_registered(*id);
    // Kafka's controller keeps a lost replica eligible, and would elect it without comparing its log with the others.
    let could_displace_intact = is_eligible(&node) && registered.replicas.iter().any(is_intact);
    let is_reported = is_candidate || if has_directories { is_lost(node) } else { !could_displace_intact };
    match registered.leader {
        _ if !is_reported => Step::Wait,
        NodeId::NONE if could_displace_intact => Step::Wait,
        NodeId::NONE => Step::StandForElection,
        leader if leader == node => Step::Open(OnDamage::Bridge),
        _ => Step::Open(OnDamage::Truncate),
    }
}

#[cfg(test)]
mod tests {
    use chronik_metadata::cluster::{Nodes, RareLists};
    use uuid::Uuid;

    use super::*;

    const HERE: Uuid = Uuid::from_u128(777);

    fn registered(leader: i32, isr: &[i32], elr: &[i32], directory: Uuid) -> Registered {
        let nodes = |ids: &[i32]| ids.iter().map(|id| NodeId(*id)).collect::<Nodes>();
        Registered {
            replicas: nodes(&[1, 2, 3]),
            directories: vec![directory, HERE, HERE].into_iter().collect(),
            isr: nodes(isr),
            rare: RareLists { elr: elr.iter().map(|id| NodeId(*id)).collect(), ..RareLists::default() }
                .into(),
            leader: NodeId(leader),
            recovering: false,
            leader_epoch: chronik_types::LeaderEpoch(3),
            partition_epoch: chronik_types::PartitionEpoch(4),
        }
    }

    #[test]
    fn a_damaged_log_is_opened_once_it_is_known_who_leads() {
        let cases: [(_, &[_], &[_], _, _, _); 8] = [
            // The loss is not reported yet, so the replica could still be elected as an intact one.
            (2, &[1, 2, 3], &[], HERE, false, Step::Wait),
            (2, &[2, 3], &[], LOST_DIRECTORY, false, Step::Open(OnDamage::Truncate)),
            (-1, &[], &[2], LOST_DIRECTORY, false, Step::StandForElection),
            (-1, &[1], &[], LOST_DIRECTORY, false, Step::StandForElection),
            // Kafka's controller has kept the lost replica eligible. Broker 2 is intact, and broker 3 is unregistered.
            (-1, &[], &[1, 2], LOST_DIRECTORY, false, Step::Wait),
            (-1, &[], &[1, 3], LOST_DIRECTORY, false, Step::StandForElection),
            (1, &[1], &[], HERE, true, Step::Open(OnDamage::Bridge)),
            (2, &[2], &[], HERE, true, Step::Open(OnDamage::Truncate)),
        ];
        for (leader, isr, elr, directory, is_candidate, step) in cases {
            let registered = registered(leader, isr, elr, directory);
            let next = next_step(&registered, NodeId(1), is_candidate, true, |id| id != NodeId(3));
            assert_eq!(next, step, "{registered:?}");
        }
    }
}
