//! Deletes or sets aside a log that the metadata does not assign to this broker.
//!
//! Each directory records the position in the metadata log that its logs reflect, so that [`super::verdict`] can tell
//! whether the metadata is out of date. After a quorum recovery, stray logs take part in their partitions' elections.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_log::{KeptFolder, LogError};
use chronik_metadata::cluster::PartitionKey;
use chronik_quorum::history::Position;
use chronik_types::permit::Permit;
use chronik_types::{TopicId, TopicPartition};
use uuid::Uuid;

use super::Replicas;
use super::found::FoundLog;
use super::reconcile::Reconcile;
use super::verdict::LogFacts;

/// A log that an earlier run has set aside.
pub(crate) struct FoundStray {
    pub(crate) name: TopicPartition,
    pub(crate) topic_id: TopicId,
    pub(crate) dir: usize,
    pub(crate) path: PathBuf,
}

/// Starts tasks that record, in each directory, the position in the metadata log that its logs reflect.
pub(crate) fn record_followed_metadata(replicas: &Arc<Replicas>) {
    for at in 0..replicas.broker_dirs().count() {
        let here = Arc::clone(replicas);
        replicas.cluster.tasks.spawn(async move {
            let dir = &here.dirs[at];
            while !dir.data.is_offline() {
                let loaded = here.cluster.images.next();
                let end = here.cluster.images.end();
                // If a log could not be set aside, record a position that no metadata reaches, so that the next start
                // does not delete that log.
                let is_tidy = !dir.has_unknown_folders.load(Ordering::Relaxed);
                let position = if is_tidy {
                    here.cluster.quorum.history().position(end)
                } else {
                    Some(Position::UNREACHED)
                };
                let bounds = Arc::clone(&dir.data.bounds);
                here.cluster.run_maintenance(move || Position::note_in_directory(position, &bounds)).await;
                loaded.over().await;
            }
        });
    }
}

impl Reconcile {
    /// Deletes or sets aside a log that was found at startup in the directory with index `at`.
    pub(super) fn discard_log(&mut self, name: &TopicPartition, id: TopicId, at: usize) {
        self.dirs[at].recovered();
        self.dirs[at].data.bounds.forget(id, name.partition);
        let permit = self.permit_for_unclaimed(name, id, at);
        if permit.is_some() {
            tracing::info!(partition = %name, topic_id = %id, "removing the log of a partition that is no longer on this broker");
        }
        self.delete_or_set_aside(name, id, at, permit.as_ref());
    }

    /// Asks for the permit to delete a log that no partition claims in the directory with index `at`.
    pub(super) fn permit_for_unclaimed(
        &self,
        name: &TopicPartition,
        id: TopicId,
        at: usize,
    ) -> Option<Permit> {
        let position = Position::of_directory(&self.dirs[at].data.bounds).zip(self.image.as_ref());
        let has_passed = position.map(|(position, image)| self.history.has_passed(position, image.end));
        let reason = self.verdict(id, LogFacts::Unclaimed { has_passed }).reason()?;
        self.permit(reason, &name.topic, id)
    }

    /// Deletes a closed log. Without a permit it is renamed, and stays until an operator deletes it.
    pub(super) fn delete_or_set_aside(
        &mut self,
        name: &TopicPartition,
        id: TopicId,
        at: usize,
        permit: Option<&Permit>,
    ) {
        if let Some(permit) = permit {
            return self.delete_files(at, name, permit);
        }
        let dir = &self.dirs[at];
        dir.entries.lock().remove(name);
        self.report_stray(name, id, at, dir.log_dir.set_stray(name, Uuid::from_u128(self.env.random())));
    }

    /// Reports the outcome of renaming a log to a stray log. `Ok(None)` means that the log had no folder.
    pub(super) fn report_stray(
        &self,
        name: &TopicPartition,
        id: TopicId,
        at: usize,
        renamed: Result<Option<PathBuf>, LogError>,
    ) {
        let dir = &self.dirs[at];
        match renamed {
            Ok(None) => {}
            Ok(Some(path)) => tracing::warn!(
                partition = %name, topic_id = %id, path = %path.display(),
                "the metadata does not assign this log to this broker, and may be out of date: it is kept as a stray log. \
                 `chronik salvage` shows and deletes its records"
            ),
            Err(error) => {
                dir.has_unknown_folders.store(true, Ordering::Relaxed);
                dir.data.failed(&error);
            }
        }
    }

    /// Returns the partitions that await an election after a quorum recovery, and have a log here although this broker
    /// is not among their replicas. First renames the stray logs of such partitions back. Called before the logs are
    /// opened. Blocks.
    pub(crate) fn unlisted_logs(&mut self) -> Vec<PartitionKey> {
        let Some(image) = self.image.clone() else { return Vec::new() };
        let awaiting =
            |id, index| image.state.topic(id)?.partition(index).filter(|it| it.rare.awaits_recovery);
        for stray in std::mem::take(&mut self.strays) {
            if awaiting(stray.topic_id, stray.name.partition).is_some() {
                self.take_back(&stray);
            }
        }
        let keys = self.unclaimed.iter().filter_map(|(name, found)| Some((found.topic_id?, name.partition)));
        // Include the kept logs of deleted topics. The topic may have been deleted after the recovered copy of the
        // metadata was made.
        let deleted = self.dirs.iter().flat_map(|dir| dir.deleted.lock().clone());
        let kept =
            deleted.filter_map(|path| KeptFolder::parse(&path)).map(|kept| (kept.topic_id, kept.partition));
        keys.chain(kept)
            .filter(|&(id, index)| awaiting(id, index).is_some_and(|it| !it.replicas.contains(&self.node)))
            .collect()
    }

    /// Makes a stray log the partition's log, unless this broker already has a log for that partition.
    fn take_back(&mut self, stray: &FoundStray) {
        let Some(topic) = self.image.as_ref().and_then(|image| image.state.topic(stray.topic_id)) else {
            return;
        };
        // The name of a stray folder may be shortened.
        let name = TopicPartition { topic: topic.name.clone(), partition: stray.name.partition };
        if let Some(current) = self.claim(&name, stray.topic_id) {
            self.unclaimed.insert(&name, Box::new(current));
            return;
        }
        let dir = &self.dirs[stray.dir];
        if let Err(error) = dir.log_dir.take_back_stray(&stray.path, &name) {
            return dir.data.failed(&error);
        }
        tracing::info!(partition = %name, "the recovered metadata has the partition of a stray log: the log is used \
            again");
        dir.needs_recovery();
        let found = FoundLog { topic_id: Some(stray.topic_id), ..FoundLog::nothing(stray.dir) };
        self.unclaimed.insert(&name, Box::new(found));
    }
}
