//! Handles the future logs that are found at startup, whether Chronik or Kafka created them.
//!
//! A move continues when its partition has been opened in another directory. Any other future log is deleted, unless it
//! is an *orphan*: its original is gone, and it may be the only copy of its records. Kafka leaves this state, because it
//! reports the new directory shortly before it switches (`LogManager.recoverAbandonedFutureLogs`), and so does a Chronik
//! follower that replaces its log with a second copy. The future log of an unfinished move by Chronik is never an orphan.
//!
//! An orphan becomes the replica if the metadata assigns the replica to its directory. Otherwise it is deleted only with
//! the permit that any unclaimed log needs, and is set aside without one.

use std::path::PathBuf;
use std::sync::Arc;

use chronik_log::FutureLog;
use chronik_metadata::image::MetadataImage;
use chronik_replica::moves::Move;
use chronik_replica::partition::Partition;
use chronik_types::{SortedMap, TopicId, TopicPartition};
use uuid::Uuid;

use crate::replicas::found::FoundLog;
use crate::replicas::reconcile::Reconcile;
use crate::replicas::replication::Key;
use crate::replicas::verdict::{LogFacts, Verdict};

/// A future log that no partition has claimed yet.
pub(crate) struct FoundFuture {
    pub(crate) name: TopicPartition,
    pub(crate) path: PathBuf,
    pub(crate) log: FoundLog,
    /// Set by [`Reconcile::sort_out_futures`].
    pub(crate) is_orphan: bool,
}

/// Future logs by partition. Those without a topic id are under [`TopicId::ZERO`].
#[derive(Default)]
pub(crate) struct FoundFutures(SortedMap<Key, Vec<FoundFuture>>);

impl FoundFutures {
    pub(crate) fn push(&mut self, found: FoundFuture) {
        let key = (found.log.topic_id.unwrap_or(TopicId::ZERO), found.name.partition);
        self.0.entry(key).or_default().push(found);
    }
}

impl Reconcile {
    /// Deletes or sets aside the future logs of replicas that this broker does not have, and promotes those that have
    /// replaced their original. Called before the partitions are opened.
    pub(crate) fn sort_out_futures(&mut self, image: &MetadataImage) {
        for ((id, index), futures) in std::mem::take(&mut self.futures.0) {
            let topic = image.state.topic(id);
            let registered = topic.and_then(|topic| topic.partition(index));
            let registered = registered.filter(|registered| registered.replicas.contains(&self.node));
            for mut found in futures {
                // The folder's name has only the beginning of a long topic name.
                let named = topic.filter(|topic| topic.name.starts_with(&*found.name.topic));
                if let Some(topic) = named {
                    found.name.topic = topic.name.clone();
                }
                let original = self
                    .unclaimed
                    .get(&found.name)
                    .filter(|log| log.topic_id.zip(found.log.topic_id).is_none_or(|(own, id)| own == id));
                let future = FutureLog::found(
                    &self.dirs[found.log.dir].log_dir,
                    found.name.clone(),
                    found.path.clone(),
                );
                // A folder that cannot be read may hold records.
                found.is_orphan = original.is_none() && future.may_be_whole().unwrap_or(true);
                let Some(registered) = named.and(registered) else {
                    self.dismiss_future(found);
                    continue;
                };
                let is_assigned = if image.state.metadata_version().has_directories() {
                    registered.directory(self.node) == Some(self.dirs[found.log.dir].data.id)
                } else {
                    self.load.len() == 1
                };
                if !(is_assigned && !self.unclaimed.contains_key(&found.name) && self.promote(&found)) {
                    self.futures.push(found);
                }
            }
        }
    }

    /// Deletes a future log that no partition claims, or sets it aside if it is an orphan that may still be needed.
    fn dismiss_future(&self, found: FoundFuture) {
        let is_needed = |id| {
            self.verdict(id, LogFacts::Found) == Verdict::Keep
                || self.permit_for_unclaimed(&found.name, id, found.log.dir).is_none()
        };
        // Without a topic id there is no permit.
        let id = found.log.topic_id;
        if found.is_orphan && id.is_none_or(is_needed) {
            self.set_future_aside(found, id.unwrap_or(TopicId::ZERO));
        } else {
            self.discard_future(found);
        }
    }

    fn set_future_aside(&self, FoundFuture { name, path, log, .. }: FoundFuture, id: TopicId) {
        let dir = &self.dirs[log.dir];
        dir.recovered();
        let future = FutureLog::found(&dir.log_dir, name.clone(), path);
        let renamed = future.set_stray(&dir.log_dir, Uuid::from_u128(self.env.random()));
        self.report_stray(&name, id, log.dir, renamed.map(Some));
    }

    /// Makes a future log the current one, unless it belongs to an unfinished move by Chronik. Returns whether it did.
    fn promote(&mut self, found: &FoundFuture) -> bool {
        let dir = &self.dirs[found.log.dir];
        let mut future = FutureLog::found(&dir.log_dir, found.name.clone(), found.path.clone());
        let promoted = match future.is_kafkas() {
            Ok(false) => return false,
            Ok(true) => future.promote(),
            Err(error) => Err(error),
        };
        if let Err(error) = promoted {
            // Take the directory offline even if it is only full. Otherwise an empty log would take the future log's
            // place.
            tracing::error!(partition = %found.name, %error, "the future log cannot replace the original");
            dir.data.failed(&chronik_log::LogError::Poisoned { path: found.path.clone() });
            return false;
        }
        tracing::info!(
            partition = %found.name, dir = %dir.data.path.display(),
            "the future log becomes the replica: the original is gone, and the metadata names this directory"
        );
        self.unclaimed.insert(&found.name, Box::new(found.log.clone()));
        true
    }

    /// Continues the move of a partition that has just been opened, if it had one.
    pub(crate) fn resume_move(&mut self, partition: &Arc<Partition>) {
        let key = (partition.topic_id, partition.name.partition);
        for found in self.futures.0.remove(&key).unwrap_or_default() {
            if found.is_orphan {
                // The partition has begun with an empty log, and a move would overwrite the orphan with that.
                self.set_future_aside(found, partition.topic_id);
                continue;
            }
            let to = found.log.dir;
            let dirs = Arc::clone(&self.dirs);
            if to >= self.load.len() || partition.is_in(&dirs[to].data) || self.moves.get(key).is_some() {
                self.discard_future(found);
                continue;
            }
            dirs[to].recovered();
            let future = FutureLog::found(&dirs[to].log_dir, found.name, found.path);
            self.add_move(Move::new(Arc::clone(partition), &dirs, to, future));
        }
    }

    /// Dismisses the future logs of a replica that has left this broker before it could be opened.
    pub(crate) fn discard_futures(&mut self, key: Key) {
        self.futures.0.remove(&key).into_iter().flatten().for_each(|found| self.dismiss_future(found));
    }

    fn discard_future(&self, FoundFuture { name, path, log, .. }: FoundFuture) {
        tracing::info!(path = %path.display(), "removing a future log that no replica needs");
        let dir = &self.dirs[log.dir];
        dir.recovered();
        match FutureLog::found(&dir.log_dir, name, path).discard(Uuid::from_u128(self.env.random())) {
            Ok(folder) => self.remove_later(0, log.dir, vec![folder]),
            Err(error) => dir.data.failed(&error),
        }
    }
}
