//! Handles a partition log that has lost durable records. The replica must not carry on as normal: if it became leader,
//! the intact replicas would be truncated to its length.
//!
//! The log is first left closed and unchanged, and the broker reports the replica as lost ([`LOST_DIRECTORY`]). That
//! removes it from the ISR and the eligible leader replicas before this broker may lead anything. Once the image shows
//! that, the log is opened, truncated at the damage, and refetched from the leader. If no other replica is known to be
//! complete, this one keeps all of its intact batches instead.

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
            "records are lost: the log was damaged there, and no other replica has them. What was found in their place is kept \
             next to the log (.damaged)"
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

/// Starts tasks that close logs found to be damaged or obstructed at runtime.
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
    /// Whether the replica's log is closed for the reason `why`.
    pub(super) fn is_unopened(&self, key: (TopicId, PartitionIndex), why: OpenFailure) -> bool {
        self.unopened.get(&key).is_some_and(|unopened| unopened.why == why)
    }

    /// Closes a log that was found damaged at offset `at` and reports it as lost, unless it is the only replica.
    pub(crate) fn close_damaged(&mut self, id: TopicId, index: PartitionIndex, at: Offset) {
        let Some(image) = self.image.clone() else { return };
        let Some(topic) = image.state.topic(id) else { return };
        let has_others = topic.partition(index).is_some_and(|partition| partition.replicas.len() > 1);
        let Some(partition) = self.partitions.get(id, index) else { return };
        let Some(checkpoint) = partition.checkpoint() else { return };
        if !has_others {
            return self.unserved.insert(topic, index, Unserved::Unreadable(at.max(checkpoint.log_start)));
        }
        tracing::error!(
            partition = %partition.name, dir = %partition.dir().path.display(), offset = %at,
            "the log is damaged here: leadership moves away, and the log is copied again from the other replicas"
        );
        let checkpoint = LogCheckpoint { recovery_point: checkpoint.recovery_point.min(at), ..checkpoint };
        self.keep_closed(&partition, &checkpoint, OpenFailure::Damaged);
    }

    /// Closes the log of a partition whose folder cannot be used. Another replica takes over, if there is one.
    pub(crate) fn close_obstructed(&mut self, name: &TopicPartition) {
        let id = self.image.as_ref().and_then(|image| image.state.topic_id(&name.topic));
        let Some(partition) = id.and_then(|id| self.partitions.get(id, name.partition)) else { return };
        let Some(checkpoint) = partition.checkpoint() else { return };
        self.dirs[partition.dir_index(&self.dirs)].needs_recovery();
        self.keep_closed(&partition, &checkpoint, OpenFailure::Obstructed);
    }

    /// Closes a partition without syncing its log, and reports that.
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

    /// Reopens a damaged log once the image shows it as lost, and either another broker leads or no other replica
    /// is known to be complete.
    pub(crate) fn reopen_damaged(&mut self, image: &MetadataImage, topic: &Topic, index: PartitionIndex) {
        let key = (topic.id, index);
        let Some(registered) = topic.partition(index).filter(|_| self.is_unopened(key, OpenFailure::Damaged))
        else {
            return;
        };
        let has_directories = image.state.metadata_version().has_directories();
        let Some(on_damage) =
            next_step(registered, self.node, has_directories, |id| image.state.broker(id).is_some())
        else {
            return;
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

/// Decides how to open this node's damaged replica; `None` means wait.
fn next_step(
    registered: &Registered,
    node: NodeId,
    has_directories: bool,
    is_registered: impl Fn(NodeId) -> bool,
) -> Option<OnDamage> {
    let counts = |id: &NodeId| registered.isr.contains(id) || registered.rare.elr.contains(id);
    // The last member of the ISR is Kafka's choice, and waits only for those that Kafka would elect too.
    let is_better = |id| counts(&id) || (registered.is_complete(id) && !registered.isr.contains(&node));
    let is_intact = |id: NodeId| is_better(id) && registered.directory(id) != Some(LOST_DIRECTORY);
    let others = registered.replicas.iter().any(|id| *id != node && is_intact(*id) && is_registered(*id));
    let is_reported = match registered.directory(node) {
        Some(directory) if has_directories => directory == LOST_DIRECTORY,
        _ => !counts(&node) || !others,
    };
    if !is_reported {
        return None;
    }
    if registered.leader != NodeId::NONE && registered.leader != node {
        return Some(OnDamage::Truncate);
    }
    (!others).then_some(OnDamage::Bridge)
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
    fn a_damaged_replica_waits_until_it_is_not_needed() {
        let now = |registered: &Registered| next_step(registered, NodeId(1), true, |id| id != NodeId(3));
        assert_eq!(now(&registered(2, &[1, 2, 3], &[], HERE)), None, "it may be elected");
        assert_eq!(now(&registered(2, &[2, 3], &[], LOST_DIRECTORY)), Some(OnDamage::Truncate));
        assert_eq!(now(&registered(-1, &[], &[2], LOST_DIRECTORY)), None, "2 has all, and will be back");
        assert_eq!(now(&registered(-1, &[], &[], LOST_DIRECTORY)), Some(OnDamage::Bridge), "nobody has more");
        assert_eq!(
            now(&registered(-1, &[], &[3], LOST_DIRECTORY)),
            Some(OnDamage::Bridge),
            "3 was unregistered"
        );
        assert_eq!(now(&registered(-1, &[1], &[], LOST_DIRECTORY)), Some(OnDamage::Bridge));

        let beside = |isr: &[i32], unverified: &[i32]| {
            let ids = |ids: &[i32]| ids.iter().map(|id| NodeId(*id)).collect();
            let rare =
                RareLists { last_in_sync: ids(&[1, 2]), unverified: ids(unverified), ..RareLists::default() };
            now(&Registered { rare: rare.into(), ..registered(-1, isr, &[], LOST_DIRECTORY) })
        };
        assert_eq!(beside(&[], &[1]), None, "2 was killed, and has all");
        assert_eq!(beside(&[], &[1, 2]), Some(OnDamage::Bridge), "2 may be empty");
        assert_eq!(beside(&[1], &[1]), Some(OnDamage::Bridge), "without ELR, 2 may never return");
    }
}
