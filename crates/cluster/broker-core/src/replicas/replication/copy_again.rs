//! A follower that may have missed tombstones copies its leader's log again, into a *second copy* next to its own log
//! ([`Partition::begin_second_copy`]).
//!
//! Whether it may have missed any depends on when it was last in sync, so the replicas of compacted partitions record
//! that time periodically. If there is no room for both logs, a follower discards its own only while enough other
//! replicas are in sync.

use std::sync::Arc;
use std::time::Duration;

use chronik_log::LogError;
use chronik_replica::partition::{CopyError, CopyFolder, Fetched, Partition, persist_starts};
use chronik_replica::schedule::{Next, Work};
use chronik_runtime::blocking;
use chronik_runtime::env::Urgency;
use chronik_runtime::wait::run_until;
use chronik_types::{ErrorCode, Millis};
use uuid::Uuid;

use super::Key;
use super::fetcher::{Fetcher, Followed};
use crate::replicas::Replicas;

/// The interval between the rounds in which replicas note that they are in sync.
const NOTE_INTERVAL: Duration = Duration::from_secs(1);
/// How many times per `delete.retention.ms` a replica records that it is in sync. The time for which it was out of sync
/// may therefore be overestimated by that fraction of the retention.
const NOTES_PER_RETENTION: i64 = 16;

impl Fetcher {
    /// Begins the second copy, and spawns a task that removes the leftover folder once the copy is finished or
    /// abandoned.
    pub(super) fn begin_second_copy(&self, one: &Followed, fetched: &Fetched) -> Result<(), CopyError> {
        let partition = Arc::clone(&one.partition);
        let replicas = Arc::clone(&self.replicas);
        let at = partition.dir_index(&replicas.dirs);
        let unique = Uuid::from_u128(replicas.cluster.env.random());
        let CopyFolder { path, ended } = partition.begin_second_copy(one.epoch, fetched, unique)?;
        tracing::info!(
            partition = %partition.name, leader = %self.leader(),
            "the leader has compacted records that this replica missed, perhaps tombstones: the log is copied again \
             from the leader, and the old log is kept until the copy is complete"
        );
        self.replicas.cluster.tasks.spawn(async move {
            let filled = replicas.dirs[at].data.filled.next();
            let is_disk_full = run_until(ended.over(), filled.over()).await.is_none();
            if is_disk_full {
                // Abandon the copy. The other logs need the space, and a full directory fetches nothing anyway.
                let env = &replicas.cluster.env;
                blocking::run(&**env, move || partition.abandon_second_copy()).await;
                ended.over().await;
            }
            let here = Arc::clone(&replicas);
            let remove = move || {
                let dir = &here.dirs[at];
                if !dir.data.is_offline()
                    && let Err(error) = dir.log_dir.remove(&path)
                {
                    dir.data.failed(&error);
                }
            };
            replicas.cluster.env.block(Urgency::Maintenance, Box::new(remove));
        });
        Ok(())
    }

    /// Whether `min.insync.replicas` other replicas are in sync, so that this one may discard its log. False while this
    /// broker may be fenced.
    pub(super) fn is_dispensable(&self, key: Key, partition: &Partition) -> bool {
        let cluster = &self.replicas.cluster;
        let image = cluster.image();
        let Some((.., registered)) = image.state.find(key) else { return false };
        let others = registered.isr.iter().filter(|id| **id != cluster.node_id()).count();
        others >= partition.settings().topic.min_insync_replicas as usize && !cluster.may_be_fenced()
    }

    /// Replaces the partition's log with its completed second copy.
    pub(super) async fn replace_log(&mut self, key: Key) {
        let Some(one) = self.followed.get(&key) else { return };
        let replicas = Arc::clone(&self.replicas);
        let partition = Arc::clone(&one.partition);
        let epoch = one.epoch;
        let replace = move || {
            let is_replaced =
                partition.replace_log(epoch).inspect_err(|error| partition.dir().failed(error))?;
            if is_replaced {
                tracing::info!(partition = %partition.name, "the new copy from the leader is complete, and has \
                    replaced the old log");
                persist_starts(std::slice::from_ref(&partition));
                replicas.checkpoints.write();
            }
            Ok::<_, LogError>(is_replaced)
        };
        if !matches!(blocking::run(&*self.replicas.cluster.env, replace).await, Ok(true)) {
            self.back_off(key, ErrorCode::KafkaStorageError);
        }
    }
}

/// Periodically records which replicas of compacted partitions are in sync, for as long as the node runs.
pub(super) async fn note_in_sync(replicas: Arc<Replicas>) {
    let env = &*replicas.cluster.env;
    loop {
        env.sleep(NOTE_INTERVAL).await;
        let here = Arc::clone(&replicas);
        let round = move || here.partitions.visit(Work::InSync, here.cluster.env.now(), |it| note(&here, it));
        blocking::run_as(env, Urgency::Maintenance, round).await;
    }
}

fn note(replicas: &Replicas, partition: &Partition) -> Next {
    let cluster = &replicas.cluster;
    let now = cluster.env.now();
    if partition.dir().is_offline() {
        return Next::Idle;
    }
    if partition.dir().is_unusable() || partition.dir().is_full() || cluster.may_be_fenced() {
        return Next::Again;
    }
    let image = cluster.image();
    let registered = image.state.find((partition.topic_id, partition.name.partition));
    let is_in_isr = registered.is_some_and(|(.., registered)| registered.isr.contains(&cluster.node_id()));
    // A broker whose heartbeats are accepted learns within one session that it has left the ISR. If the image has it in
    // the ISR, it was therefore in sync a session ago.
    let in_isr_at =
        is_in_isr.then(|| Millis(now.0.saturating_sub_unsigned(cluster.options.session_timeout_ms)));
    match partition.note_in_sync(in_isr_at, now, cluster.env.elapsed()) {
        Ok(true) => {
            let interval_ms = partition.settings().log.delete_retention_ms / NOTES_PER_RETENTION;
            Next::At(Millis(now.0.saturating_add(interval_ms)))
        }
        Ok(false) if partition.with_log(|log, _| log.lacks_folder()) == Some(true) => Next::Again,
        Ok(false) => Next::Idle,
        Err(error) => {
            partition.dir().failed(&error);
            Next::Again
        }
    }
}
