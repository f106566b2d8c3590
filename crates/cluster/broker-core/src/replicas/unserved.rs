//! The replicas that this broker should serve and cannot, each with the reason. The controller may still count such a
//! replica as the leader, so only the broker knows of the problem. `/healthz`, the metrics and DescribeStorage report
//! this one list.
//!
//! Reconciliation notes every replica for which it ends up without an open log, whatever the cause. The list has its
//! own lock, so that a hanging disk does not keep it from being read.

use chronik_metadata::cluster::Topic;
use chronik_types::lock::Mutex;
use chronik_types::{Offset, PartitionIndex, SortedMap, TopicId, TopicPartition};

use super::Replicas;
use super::found::OpenFailure;
use super::reconcile::Reconcile;

type Key = (TopicId, PartitionIndex);

/// Why a replica is not served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unserved {
    /// Its log directory has failed.
    DirectoryFailed,
    /// Its log directory is not among those of the broker.
    DirectoryMissing,
    /// The disk is too full to recover the log.
    DiskFull,
    /// The log's folder cannot be created or used.
    Obstructed,
    /// The log has lost records, and waits to be copied again. If there is an offset, the replica stands for election,
    /// but loses to any replica whose log reaches that offset.
    Damaged(Option<Offset>),
    /// A replica that no other can replace has a batch that cannot be read, at or after this offset.
    Unreadable(Offset),
    /// The topic uses tiered storage, and the broker has no object store.
    Tiered,
    /// The log cannot be opened for another reason.
    Unopened,
    /// The partition belongs to a coordinator, which cannot load it.
    Unloaded,
}

impl Unserved {
    /// A short name, for the label of a metric.
    pub fn label(self) -> &'static str {
        match self {
            Unserved::DirectoryFailed => "directory_failed",
            Unserved::DirectoryMissing => "directory_missing",
            Unserved::DiskFull => "disk_full",
            Unserved::Obstructed => "obstructed",
            Unserved::Damaged(_) => "damaged",
            Unserved::Unreadable(_) => "unreadable",
            Unserved::Tiered => "tiered",
            Unserved::Unopened => "unopened",
            Unserved::Unloaded => "unloaded",
        }
    }

    /// Returns a description of the problem, followed by a semicolon and its remedy.
    pub fn explanation(self) -> &'static str {
        match self {
            Unserved::DirectoryFailed => {
                "the log directory has failed; check the disk, then restart the node"
            }
            Unserved::DirectoryMissing => {
                "the log directory is missing; mount its disk or correct log.dirs, then restart the node"
            }
            Unserved::DiskFull => "the disk is too full to open the log; free disk space",
            Unserved::Obstructed => {
                "the log's folder cannot be used; remove what has its name or correct its permissions, then restart the node"
            }
            Unserved::Damaged(_) => {
                "the log is damaged and must be copied from another replica; start the brokers that are down"
            }
            Unserved::Unreadable(_) => {
                "a batch is damaged and has no other replica; restore the segment, or delete the records up to its end"
            }
            Unserved::Tiered => {
                "the topic is tiered and the broker has no object store; set chronik.tier.url"
            }
            Unserved::Unopened => "the log cannot be opened; see the broker's log",
            Unserved::Unloaded => "the coordinator cannot load the partition; see the broker's log",
        }
    }
}

/// The unserved replicas that reconciliation knows of.
#[derive(Debug, Default)]
pub(crate) struct UnservedReplicas(Mutex<SortedMap<Key, (TopicPartition, Unserved)>>);

impl UnservedReplicas {
    pub(super) fn insert(&self, topic: &Topic, index: PartitionIndex, why: Unserved) {
        let name = TopicPartition { topic: topic.name.clone(), partition: index };
        self.0.lock().insert((topic.id, index), (name, why));
    }

    /// Whether the replica is unserved, but its directory works, so that its log may still be opened. After a quorum
    /// recovery, the election waits for such a log. False for a damaged log that already stands for election.
    pub(crate) fn has_closed_log(&self, key: Key) -> bool {
        self.0.lock().get(&key).is_some_and(|(_, why)| {
            !matches!(
                why,
                Unserved::DirectoryFailed | Unserved::DirectoryMissing | Unserved::Damaged(Some(_))
            )
        })
    }

    /// Returns the offset of [`Unserved::Damaged`].
    pub(crate) fn damaged_end(&self, key: Key) -> Option<Offset> {
        match self.0.lock().get(&key) {
            Some((_, Unserved::Damaged(end))) => *end,
            _ => None,
        }
    }

    pub(super) fn remove(&self, key: Key) {
        self.0.lock().remove(&key);
    }
}

impl Reconcile {
    /// Notes that a replica of this broker has no open log.
    pub(super) fn note_closed(&self, topic: &Topic, index: PartitionIndex) {
        let why = match self.unopened.get(&(topic.id, index)) {
            Some(unopened) => match unopened.why {
                OpenFailure::Tiered => Unserved::Tiered,
                _ if self.dirs[unopened.found.dir].data.is_offline() => Unserved::DirectoryFailed,
                OpenFailure::NoRoom => Unserved::DiskFull,
                OpenFailure::Obstructed => Unserved::Obstructed,
                OpenFailure::Damaged(_) => Unserved::Damaged(None),
                OpenFailure::DamagedCandidate(end) => Unserved::Damaged(Some(end)),
                OpenFailure::Offline => Unserved::Unopened,
            },
            None if topic
                .partition(index)
                .and_then(|one| self.missing_directory((topic.id, index), one))
                .is_some() =>
            {
                Unserved::DirectoryMissing
            }
            None if self.dirs.iter().any(|dir| dir.data.is_offline()) => Unserved::DirectoryFailed,
            None => Unserved::Unopened,
        };
        self.unserved.insert(topic, index, why);
    }
}

impl Replicas {
    /// Whether [`Replicas::unserved`] may be a long list, as after the failure of a directory.
    pub fn may_have_many_unserved(&self) -> bool {
        !self.unserved.0.lock().is_empty() || self.dirs.iter().any(|dir| dir.data.is_offline())
    }

    /// Returns the replicas that this broker cannot serve, sorted by name. Cheap while there are none.
    pub fn unserved(&self) -> Vec<(TopicPartition, Unserved)> {
        let noted = self.unserved.0.lock().clone();
        let mut all = SortedMap::new();
        for ((id, index), (name, why)) in noted {
            let start = || self.partitions.get(id, index)?.with_log(|log, _| log.start_offset());
            if !matches!(why, Unserved::Unreadable(at) if start().is_some_and(|start| start > at)) {
                all.insert(name, why);
            }
        }
        all.extend(self.coordinators.unloadable().into_iter().map(|name| (name, Unserved::Unloaded)));
        if self.dirs.iter().any(|dir| dir.data.is_offline()) {
            let failed = self.partitions.all().into_iter().filter(|partition| partition.dir().is_offline());
            all.extend(failed.map(|partition| (partition.name.clone(), Unserved::DirectoryFailed)));
        }
        all.into_iter().collect()
    }
}
