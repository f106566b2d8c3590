//! Handles the future logs that are found at startup, whether Chronik or Kafka created them.
//!
//! A move continues when its partition has been opened in another directory. Any other future log is deleted, unless its
//! original is gone. Kafka leaves this state, because it reports the new directory shortly before it switches
//! (`LogManager.recoverAbandonedFutureLogs`), and so does a Chronik follower that replaces its log with a second copy.
//! Such a future log becomes the replica if the metadata assigns the replica to its directory. If the metadata has no
//! replica on this broker, the future log gets the verdict of any unclaimed log. The future log of an unfinished move by
//! Chronik is always a spare copy.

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

/// A future log that no partition has claimed yet.
pub(crate) struct FoundFuture {
    pub(crate) name: TopicPartition,
    pub(crate) path: PathBuf,
    pub(crate) log: FoundLog,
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
                let Some(registered) = named.and(registered) else {
                    self.dismiss_unclaimed_future(found);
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

    /// Deletes a future log that no partition claims. One that may be the only copy of its records needs a permit, and is
    /// otherwise set aside.
    fn dismiss_unclaimed_future(&self, found: FoundFuture) {
        let at = found.log.dir;
        let dir = &self.dirs[at];
        let future = FutureLog::found(&dir.log_dir, found.name.clone(), found.path.clone());
        let is_spare = self.unclaimed.contains_key(&found.name) || future.is_kafkas().is_ok_and(|is| !is);
        match found.log.topic_id {
            Some(id) if !is_spare && self.permit_for_unclaimed(&found.name, id, at).is_none() => {
                dir.recovered();
                let renamed = future.set_stray(&dir.log_dir, Uuid::from_u128(self.env.random()));
                self.report_stray(&found.name, id, at, renamed.map(Some));
            }
            _ => self.discard_future(found),
        }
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

    /// Deletes the future logs of a replica that has left this broker before it could be opened.
    pub(crate) fn discard_futures(&mut self, key: Key) {
        self.futures.0.remove(&key).into_iter().flatten().for_each(|found| self.discard_future(found));
    }

    fn discard_future(&self, FoundFuture { name, path, log }: FoundFuture) {
        tracing::info!(path = %path.display(), "removing a future log that no replica needs");
        let dir = &self.dirs[log.dir];
        dir.recovered();
        match FutureLog::found(&dir.log_dir, name, path).discard(Uuid::from_u128(self.env.random())) {
            Ok(folder) => self.remove_later(0, log.dir, vec![folder]),
            Err(error) => dir.data.failed(&error),
        }
    }
}
