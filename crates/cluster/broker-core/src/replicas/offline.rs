//! Replicas that are kept offline on purpose, because serving them would lose records.
//!
//! - The topic uses tiered storage, and this broker has no object store. As a leader it could serve no remote record,
//!   and as a follower it could not start its log after the remote records. The log is left as it is.
//! - The replica's log directory is missing, as when a disk is not mounted. An empty log in its place is safe only
//!   while another replica leads. Otherwise it would hand out used offsets again, or become the leader and truncate the
//!   others.

use chronik_metadata::cluster::{
    LOST_DIRECTORY, Partition as Registered, RESERVED_DIRECTORIES, Topic, UNAVAILABLE_DIRECTORY,
};
use chronik_metadata::image::MetadataImage;
use chronik_replica::partition::Partition;
use chronik_replica::settings::Settings;
use chronik_types::{PartitionIndex, TopicPartition, uuid_to_text};
use uuid::Uuid;

use super::found::{FoundLog, OpenFailure, Unopened};
use super::reconcile::Reconcile;
use super::replication::Key;

impl Reconcile {
    /// Whether the topic is tiered, and this broker has no object store.
    pub(super) fn lacks_store(&mut self, image: &MetadataImage, topic: &Topic) -> bool {
        self.remote.is_none() && self.settings_of(image, topic).topic.remote_storage
    }

    /// Takes a tiered replica offline if this broker has no object store. Lets it reopen once tiering is switched off.
    pub(super) fn check_tiered(&mut self, image: &MetadataImage, topic: &Topic, index: PartitionIndex) {
        let key = (topic.id, index);
        let is_tiered = self.lacks_store(image, topic);
        if is_tiered == self.unopened.get(&key).is_some_and(|it| it.why == OpenFailure::Tiered) {
            return;
        }
        let unopened = self.unopened.swap_remove(&key);
        if !is_tiered {
            if let Some(Unopened { name, found, .. }) = unopened {
                self.unclaimed.insert(&name, Box::new(found));
            }
            self.reported.remove(&topic.id.0);
            return;
        }
        if self.reported.insert(topic.id.0) {
            tracing::error!(
                topic = %topic.name,
                "the topic uses tiered storage (remote.storage.enable), and this broker has no object store: its replicas \
                 here stay offline and unchanged. Give it the other brokers' chronik.tier.url or rsm.config.* lines"
            );
        }
        self.opened.remove(&key);
        let name = TopicPartition { topic: topic.name.clone(), partition: index };
        let found = unopened.map(|unopened| unopened.found).or_else(|| self.sync_and_close(topic, index));
        let found = found.or_else(|| self.claim(&name, topic.id)).unwrap_or(FoundLog::nothing(0));
        self.unopened.insert(key, Unopened { name, found, why: OpenFailure::Tiered });
    }

    /// Syncs and closes the partition, if it is open.
    pub(super) fn sync_and_close(&mut self, topic: &Topic, index: PartitionIndex) -> Option<FoundLog> {
        let partition = self.partitions.get(topic.id, index)?;
        if let Err(error) = partition.close_cleanly() {
            partition.dir().failed(&error);
        }
        let checkpoint = partition.checkpoint()?;
        let at = self.close_partition(topic.id, index)?;
        self.dirs[at].entries.lock().set(&partition.name, &checkpoint);
        Some(FoundLog::closed(at, topic.id, &checkpoint))
    }

    /// Returns the id of a missing log directory that should hold this replica, whose log was not found. Both the
    /// directory in the metadata and any directory that the log has moved to since are checked. A replica that was
    /// reported as unavailable may have been in any directory, so its directory always counts as missing.
    pub(super) fn missing_directory(&self, key: Key, registered: &Registered) -> Option<Uuid> {
        let assigned = registered.directory(self.node);
        let assigned = assigned.filter(|id| *id >= RESERVED_DIRECTORIES || *id == UNAVAILABLE_DIRECTORY);
        let moved_to = self.markers.of(key).iter().map(|marker| marker.to);
        assigned.into_iter().chain(moved_to).find(|id| !self.has_directory(*id))
    }

    pub(super) fn has_directory(&self, id: Uuid) -> bool {
        self.dirs[..self.load.len()].iter().any(|dir| dir.data.id == id)
    }

    /// Removes the markers of a log's moves once the controller knows its directory, or knows that its directory is
    /// missing.
    pub(super) fn remove_markers_if_known(
        &mut self,
        key: Key,
        registered: &Registered,
        here: Option<&Partition>,
    ) {
        if self.markers.of(key).is_empty() || self.moves.get(key).is_some() {
            return;
        }
        let is_known = registered.directory(self.node).is_some_and(|known| match here {
            Some(partition) => known == partition.dir().id,
            None => known == LOST_DIRECTORY || known >= RESERVED_DIRECTORIES && !self.has_directory(known),
        });
        if is_known {
            self.markers.remove(&self.dirs, key);
        }
    }

    /// Whether an empty log may be created for a replica whose log was not found.
    pub(super) fn may_create(&mut self, topic: &Topic, index: PartitionIndex, settings: &Settings) -> bool {
        let Some(registered) = topic.partition(index) else { return false };
        let Some(missing) = self.missing_directory((topic.id, index), registered) else { return true };
        if chronik_types::planted!(RecreateMissingLogs) {
            return true;
        }
        if self.lost_dirs.contains(&missing) || settings.topic.unclean_leader_election {
            return true;
        }
        if self.is_led_elsewhere(registered) {
            // If the controller counts this replica as having all records although the replica is outside the ISR,
            // report it as lost first. Otherwise it could be elected while its log is empty.
            return registered.isr.contains(&self.node) || !registered.is_complete(self.node);
        }
        let has_disk = |id| {
            let broker = self.image.as_ref().and_then(|image| image.state.broker(id));
            broker.zip(registered.directory(id)).is_some_and(|(broker, at)| broker.has_online_directory(at))
        };
        let members = || registered.replicas.iter().filter(|id| registered.was_in_sync(**id));
        let needed = settings.min_in_sync(members().count()).max(1);
        let others = members().filter(|id| **id != self.node && has_disk(**id)).count();
        if others < needed && self.reported.insert(missing) {
            let directory_id = uuid_to_text(missing);
            tracing::error!(
                partition = %format_args!("{}-{index}", topic.name), directory_id,
                "a log directory is missing, and too few other brokers have all records of some partitions in it: they may stay offline. \
                 Mount its disk, or correct log.dirs, and restart the node. If the disk is lost for good, restart with \
                 chronik.log.dirs.lost={directory_id}: those partitions then go on with the most complete of their other \
                 replicas, or empty"
            );
        }
        false
    }

    pub(super) fn is_led_elsewhere(&self, registered: &Registered) -> bool {
        registered.has_leader() && registered.leader != self.node
    }
}
