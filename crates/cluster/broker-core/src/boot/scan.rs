//! Scans a node's log directories at startup and builds the inputs for its quorum.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use chronik_config::{BrokerConfig, Layers, NoOverrides, NodeConfig};
use chronik_log::disk::read_file;
use chronik_log::{DirKind, Files, LogOptions, Replayed};
use chronik_metadata::cluster::{ClusterOptions, STEP_PARTITIONS};
use chronik_quorum::reserve::Reserve;
use chronik_quorum::{Boot, ControllerOptions};
use chronik_raft::RaftOptions;
use chronik_replica::data_dir::DataDir;
use chronik_replica::dirs::Dir;
use chronik_replica::entries::Entries;
use chronik_runtime::env::Env;
use chronik_tier::Remote;
use chronik_tier::bucket::{self, Bucket, Workers};
use chronik_types::{BrokerEpoch, Offset};
use uuid::Uuid;

use super::options::NodeOptions;
use crate::replicas::found::{FoundLog, Unclaimed};
use crate::replicas::moves::found::{FoundFuture, FoundFutures};
use crate::replicas::moves::markers::Markers;
use crate::replicas::unexpected::FoundStray;
use crate::start_error::StartError;
use crate::storage::{self, Storage};

/// With less free space than this, startup first removes the logs that are marked as deleted.
const ROOM_BYTES_MIN: u64 = 1 << 30;
/// If there are at most this many deleted logs, startup removes them regardless of the free space.
const REMOVED_AT_START_MAX: usize = 32;

/// The result of scanning the directories.
pub(super) struct Scanned {
    pub(super) dirs: Vec<Dir>,
    pub(super) unclaimed: Unclaimed,
    pub(super) futures: FoundFutures,
    pub(super) strays: Vec<FoundStray>,
    pub(super) markers: Markers,
    pub(super) metadata: FoundMetadata,
}

/// The state in which the previous run left the metadata log, and how that run ended.
pub(super) struct FoundMetadata {
    clean: bool,
    recovery_point: Offset,
    /// The previous run's broker epoch if it stopped cleanly, or else -1.
    pub(super) clean_epoch: BrokerEpoch,
    /// Like `clean_epoch`, but also set if the previous run was killed and its disks show no data loss.
    pub(super) lossless_epoch: BrokerEpoch,
}

/// Scans the directories for existing logs. The first `broker_dirs` directories are the
/// broker's log directories.
///
/// Errors: a directory cannot be read.
pub(super) fn scan(storage: Storage, broker_dirs: usize, reserve_bytes: u64) -> Result<Scanned, StartError> {
    let mut dirs = Vec::new();
    let mut unclaimed = Unclaimed::default();
    let mut futures = FoundFutures::default();
    let mut metadata = FoundMetadata {
        clean: false,
        recovery_point: Offset::ZERO,
        clean_epoch: BrokerEpoch(-1),
        lossless_epoch: BrokerEpoch(-1),
    };
    let mut strays = Vec::new();
    let mut clean_epochs = Vec::new();
    let mut epochs = Vec::new();
    let mut markers = Markers::default();
    for (at, opened) in storage.dirs.into_iter().enumerate() {
        let found = opened.log_dir.scan()?;
        if let Some(replayed) = &found.replayed {
            log_replay(opened.log_dir.path(), replayed);
        }
        found.files.iter().for_each(|name| markers.add_file(at, name));
        let mut unrecovered = 0;
        let mut entries = Vec::new();
        // After a kill, the directory's stored state gives the broker epoch only if every acknowledged record was on
        // disk. Trust that state: if a log did lose records, opening the log detects the damage.
        let killed_in = if found.clean { None } else { opened.log_dir.bounds().lossless_epoch() };
        clean_epochs.push(found.broker_epoch);
        epochs.push(found.broker_epoch.or(killed_in));
        for log in found.logs {
            if &*log.topic_partition.topic == "__cluster_metadata" {
                metadata.clean = found.clean;
                metadata.recovery_point = log.recovery_point;
            } else if let (DirKind::Stray, Some(topic_id)) = (log.kind, log.topic_id) {
                strays.push(FoundStray { name: log.topic_partition, topic_id, dir: at, path: log.path });
            } else if matches!(log.kind, DirKind::Current | DirKind::Future) {
                let found = FoundLog {
                    dir: at,
                    topic_id: log.topic_id,
                    folder: log.folder,
                    start_offset: log.start_offset,
                    recovery_point: log.recovery_point,
                    high_watermark: log.high_watermark,
                    cleaned_to: log.cleaned_to,
                };
                unrecovered += 1;
                if log.kind == DirKind::Current {
                    entries.push((log.topic_partition.clone(), found.checkpoint()));
                    unclaimed.insert(&log.topic_partition, Box::new(found));
                } else {
                    futures.push(FoundFuture {
                        name: log.topic_partition,
                        path: log.path,
                        log: found,
                        is_orphan: false,
                    });
                }
            }
        }
        // Removing thousands of logs can take minutes, so the start waits for that only if it needs the space.
        let (mut kept, mut deleted): (Vec<_>, Vec<_>) =
            found.deleted.into_iter().partition(|path| chronik_log::KeptFolder::parse(path).is_some());
        let are_few = deleted.len() <= REMOVED_AT_START_MAX;
        let has_room = || opened.log_dir.space().is_ok_and(|space| space.available_bytes > ROOM_BYTES_MIN);
        while let Some(path) = deleted.pop_if(|_| are_few || !has_room()) {
            opened.log_dir.remove(&path)?;
        }
        crate::replicas::kept::make_room_to_start(&opened.log_dir, &mut kept)?;
        deleted.append(&mut kept);
        let data = DataDir::new(&opened.log_dir, opened.directory_id, reserve_bytes);
        dirs.push(Dir {
            log_dir: opened.log_dir,
            data,
            clean: found.clean,
            was_empty: unrecovered == 0 && at < broker_dirs,
            unrecovered: AtomicUsize::new(if found.clean { 0 } else { unrecovered }),
            awaits_room: AtomicBool::new(false),
            has_unknown_folders: AtomicBool::new(false),
            removed_bytes: 0.into(),
            deleted: chronik_types::lock::Mutex::new(deleted),
            entries: chronik_types::lock::Mutex::new(Entries::new(entries, found.listed)),
            checkpointing: chronik_types::lock::Mutex::default(),
        });
    }
    clean_epochs.truncate(broker_dirs);
    epochs.truncate(broker_dirs);
    metadata.clean_epoch = last_epoch(&clean_epochs);
    metadata.lossless_epoch = last_epoch(&epochs);
    Ok(Scanned { dirs, unclaimed, futures, strays, markers, metadata })
}

fn log_replay(dir: &Path, replayed: &Replayed) {
    tracing::info!(
        dir = %dir.display(), logs = replayed.logs, resumed = replayed.resumed, bytes = replayed.bytes,
        "replayed the journal"
    );
    for reason in &replayed.damage {
        tracing::error!(
            reason,
            "the journal is damaged: check the disk. After a power failure, the last records of some logs may be missing here; \
             other replicas lead until this broker has caught up"
        );
    }
    for reason in &replayed.repairs {
        tracing::error!(reason, "the journal was damaged and has been repaired: check the disk");
    }
    for reason in &replayed.torn_writes {
        tracing::warn!(
            reason,
            "the journal's last write is incomplete. It was probably never acknowledged; since that cannot be proved, other \
             replicas lead until this broker has caught up"
        );
    }
}

/// Returns the previous run's broker epoch if all directories agree on it, and otherwise -1
/// (`LogManager.readBrokerEpochFromCleanShutdownFiles`). The controller uses it to detect unclean shutdowns.
fn last_epoch(of_dirs: &[Option<BrokerEpoch>]) -> BrokerEpoch {
    let first = of_dirs.first().copied().flatten();
    match first {
        Some(epoch) if of_dirs.iter().all(|other| *other == first) => epoch,
        _ => BrokerEpoch(-1),
    }
}

/// Returns the broker's view of its object store, if it has one.
///
/// Errors: the keys that encrypt segments cannot be read.
pub(super) fn remote(env: &Arc<dyn Env>, options: &NodeOptions) -> Result<Option<Arc<Remote>>, StartError> {
    let Some((config, store)) = options.config.tier.as_ref().zip(env.store()) else { return Ok(None) };
    let read = |path: &str| {
        read_file(&*options.disk, Path::new(path)).map_err(|error| format!("read {path}: {error}"))
    };
    let layout = bucket::Options::load(&config.layout, read).map_err(StartError::Tiering)?;
    Ok(Some(Arc::new(Remote::new(Bucket::new(store, layout, Workers::Env(Arc::clone(env)))))))
}

/// Builds the inputs for starting the quorum.
pub(super) fn of_quorum(
    env: &dyn Env,
    files: &Arc<Files>,
    reserve: &Arc<Reserve>,
    options: &NodeOptions,
    dir: &Dir,
    cluster_id: &str,
    metadata: &FoundMetadata,
) -> Boot {
    let layers = Layers { broker: &NoOverrides, cluster: &NoOverrides, file: &options.file };
    let creation = BrokerConfig::resolve(&layers).topics;
    let config = &options.config;
    Boot {
        files: files.preferred(),
        dir: dir.log_dir.path().join(storage::METADATA_LOG),
        clean: metadata.clean,
        recovery_point: metadata.recovery_point,
        log: Arc::new(LogOptions {
            segment_bytes: config.quorum.log.segment_bytes,
            segment_ms: config.quorum.log.segment_ms,
            retention_ms: -1,
            ..LogOptions::default()
        }),
        snapshots: config.quorum.log.clone(),
        bounds: Arc::clone(dir.log_dir.bounds()),
        reserve: Arc::clone(reserve),
        raft: raft_options(env, config, dir.data.id, cluster_id),
        controller_options: Arc::new(ControllerOptions {
            cluster: ClusterOptions {
                cluster_id: cluster_id.to_owned(),
                num_partitions: creation.num_partitions.unwrap_or(1) as i32,
                default_replication_factor: creation.default_replication_factor.unwrap_or(1) as i16,
                file: options.file.clone(),
                session_timeout_ms: i64::try_from(config.session_timeout_ms).unwrap_or(i64::MAX),
                step_partitions: env.step_partitions().unwrap_or(STEP_PARTITIONS),
                ignores_case: ignores_case(options),
            },
            is_combined: config.is_broker,
            feeds_changes: config.feeds_changes,
            inter_broker_listener: config.listeners.inter_broker.clone(),
            quorum_listener: quorum_listener(config),
            request_timeout: Duration::from_millis(config.quorum.request_timeout_ms),
            balance_interval: config.balance_interval_ms.map(Duration::from_millis),
            token_interval: Duration::from_millis(config.token_interval_ms),
        }),
        now: env.now(),
    }
}

/// Whether any of the node's directories is on a case-insensitive file system. Tested by looking for `meta.properties`
/// under an upper-case name.
fn ignores_case(options: &NodeOptions) -> bool {
    let finds = |dir: &Path| options.disk.exists(&dir.join("META.PROPERTIES")).unwrap_or(false);
    storage::directories(&options.config).iter().any(|dir| finds(dir))
}

fn raft_options(env: &dyn Env, config: &NodeConfig, directory_id: Uuid, cluster_id: &str) -> RaftOptions {
    let directory_id = chronik_raft::DirectoryId(directory_id);
    let endpoints = storage::own_endpoints(config);
    let ms = Duration::from_millis;
    let quorum = &config.quorum;
    let listener = quorum_listener(config);
    let static_voters = quorum.voters.iter().map(|voter| (voter.id, voter.host.to_string(), voter.port));
    RaftOptions {
        static_voters: chronik_raft::VoterSet::of_static(&quorum_listener(config), static_voters),
        bootstrap_servers: quorum.bootstrap_servers.clone(),
        election_timeout: ms(quorum.election_timeout_ms),
        fetch_timeout: ms(quorum.fetch_timeout_ms),
        elects_last_until: env.elapsed() + ms(config.join_delay_ms),
        election_backoff_max: ms(quorum.election_backoff_max_ms),
        request_timeout: ms(quorum.request_timeout_ms),
        retry_backoff: ms(quorum.retry_backoff_ms),
        fetch_max_bytes: quorum.fetch_bytes_max,
        snapshot_max_bytes: quorum.fetch_snapshot_bytes_max,
        auto_join: quorum.auto_join,
        can_vote: config.is_controller,
        listener,
        seed: env.random() as u64,
        ..RaftOptions::new(config.node_id, directory_id, cluster_id, endpoints)
    }
}

/// Returns the listener that the quorum uses: the first of `controller.listener.names`.
fn quorum_listener(config: &NodeConfig) -> Arc<str> {
    config.listeners.controller_names.first().cloned().unwrap_or_else(|| "CONTROLLER".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_run_ended_cleanly_if_every_directory_says_so() {
        let epoch = |of_dirs: &[Option<i64>]| {
            let of_dirs: Vec<_> = of_dirs.iter().map(|epoch| epoch.map(BrokerEpoch)).collect();
            last_epoch(&of_dirs).0
        };
        assert_eq!(epoch(&[Some(7)]), 7);
        assert_eq!(epoch(&[Some(7), Some(7)]), 7);
        assert_eq!(epoch(&[Some(7), None]), -1, "one was lost, or failed");
        assert_eq!(epoch(&[None, Some(7)]), -1);
        assert_eq!(epoch(&[Some(7), Some(9)]), -1, "one was not there in the last run");
        assert_eq!(epoch(&[]), -1);
    }
}
