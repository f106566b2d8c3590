//! Recovery from damaged metadata. A voter that has lost acknowledged records must not vote.
//!
//! At startup the metadata log is verified from the latest snapshot on, even after a clean shutdown. If anything is
//! wrong, all of it is verified, and a single flipped bit is repaired. If the log still ends below its recorded end
//! offset, it is truncated, and the node stays out of elections until it has fetched all committed records from the
//! other voters (`has_lost_log` in raft). A marker file next to the log keeps that state across restarts. A damaged
//! snapshot is set aside and the previous one is used.
//!
//! The damage may hide records that changed the voters, so a controller stays out of elections whichever voters it can
//! still read. If it finds no other voter, its log may be the only copy, and it refuses to start: only an operator may
//! decide to lose cluster metadata.

use std::path::PathBuf;

use chronik_log::disk::{Mode, read_file};
use chronik_log::{Bounds, Context, Log, LogError, OnDamage, Open, Recovery};
use chronik_raft::{ControlRecord, LogState, SnapshotId, VoterSet};
use chronik_records::batch::BatchIter;
use chronik_types::permit::Permit;
use chronik_types::{LeaderEpoch, Offset, PartitionIndex, TopicId};

use super::batches::control_records;
use super::inputs::Boot;
use super::recovery;
use super::snapshot_reader::Content;
use super::store::Store;

/// Marker file next to the metadata log: this voter lost acknowledged records and has not caught up yet.
pub(super) const CATCHING_UP_MARKER: &str = "catching-up";

/// Returns the latest intact snapshot. Before a damaged one is set aside, the log's recorded end is raised to its
/// offset, so that this start and every later one notices if the log lacks what the snapshot covered.
pub(super) fn latest_snapshot(
    boot: &Boot,
    store: &mut Store,
) -> Result<Option<(SnapshotId, Content)>, LogError> {
    while let Some((id, reader)) = store.load_latest()? {
        match reader.finish() {
            Ok(content) => return Ok(Some((id, content))),
            Err(damage) => {
                tracing::error!(%damage, "a snapshot of the metadata is damaged: it is renamed to \
                    *.checkpoint.damaged and not used");
                let known = known_bounds(boot);
                let bounds = Bounds { end: known.end.max(id.offset), ..known };
                boot.bounds.keep(TopicId::METADATA, PartitionIndex(0), bounds)?;
                store.set_aside(id)?;
            }
        }
    }
    Ok(None)
}

/// Returns the offsets that the log is known to have had durably.
fn known_bounds(boot: &Boot) -> Bounds {
    let recorded = boot.bounds.get(TopicId::METADATA, PartitionIndex(0));
    recorded.unwrap_or(Bounds { start: Offset::ZERO, end: boot.recovery_point })
}

/// Opens and verifies the metadata log. Also returns whether this node must catch up before it votes.
pub(super) fn open_log(boot: &Boot, store: &Store, found: &LogState) -> Result<(Log, bool), LogError> {
    let known_durable = known_bounds(boot).end;
    let covered = found.snapshot.map_or(Offset::ZERO, |id| id.offset);
    // A quorum recovery replaces the log with a snapshot far beyond its end, which makes the recorded end obsolete.
    let known_durable = if known_durable < covered { Offset::ZERO } else { known_durable };
    let is_catching_up = store.exists(CATCHING_UP_MARKER)?;
    let mut open = open(boot, known_durable);
    if chronik_types::planted!(TrustDamagedLog) {
        open.on_damage = OnDamage::Truncate;
        return Ok((Log::open(&boot.files, open)?.0, false));
    }
    let opened = match open_from_snapshot(boot, &open, found.snapshot.unwrap_or_default())? {
        Some(log) => Ok((log, Recovery::default())),
        None => Log::open(&boot.files, open.clone()),
    };
    let damage = match opened {
        Ok((log, recovery)) if log.start_offset() <= covered => {
            log_recovery(&recovery);
            return Ok((log, is_catching_up));
        }
        Ok((log, _)) => LogError::Corrupt {
            path: log.dir().to_path_buf(),
            reason: format!("nothing is left of the metadata before offset {}", log.start_offset()),
        },
        Err(damage @ LogError::Damaged { .. }) => damage,
        Err(error) => return Err(error),
    };
    tracing::error!(%damage, "the metadata log is damaged");
    if boot.raft.can_vote {
        if voters(boot, found)?.iter().all(|voter| voter.key.id == boot.raft.node_id) {
            return Err(advise(damage, store));
        }
        prepare_truncation(boot, store)?;
    }
    open.on_damage = OnDamage::Truncate;
    let (mut log, recovery) = Log::open(&boot.files, open)?;
    log_recovery(&recovery);
    if log.start_offset() > covered {
        log.truncate_fully_and_start_at(covered, boot.now, &Permit::for_own_log())?;
    }
    Ok((log, boot.raft.can_vote))
}

/// Keeps a copy of a controller's damaged log, and marks the node as catching up. The log may be the only copy,
/// since the damage may hide that the other voters were removed.
fn prepare_truncation(boot: &Boot, store: &Store) -> Result<(), LogError> {
    match recovery::keep_files(store.disk(), store.dir(), boot.now) {
        Ok(Some(kept)) => tracing::info!(path = %kept.display(), "kept a copy of the damaged metadata log"),
        Ok(None) => {}
        Err(error) if error.is_disk_full() => {
            let reason = "the disk has no room to keep a copy before the log is truncated. Free some space, and \
                start the node again";
            return Err(LogError::Corrupt { path: store.dir().to_path_buf(), reason: reason.to_owned() });
        }
        Err(error) => return Err(error),
    }
    store.make(CATCHING_UP_MARKER)?;
    tracing::error!(
        "this node does not vote until it has fetched what is committed from the other controllers"
    );
    Ok(())
}

/// Opens the log without verifying what `snapshot` covers. Returns `None` if the whole log has to be verified.
fn open_from_snapshot(boot: &Boot, whole: &Open, snapshot: SnapshotId) -> Result<Option<Log>, LogError> {
    // The indexes and epochs on disk are complete only up to the checkpointed recovery point.
    let recovery_point = snapshot.offset.min(boot.recovery_point).min(whole.known_durable);
    if recovery_point <= Offset::ZERO {
        return Ok(None);
    }
    let open = Open { recovery_point, on_damage: OnDamage::Refuse, ..whole.clone() };
    let (log, recovery) = match Log::open(&boot.files, open) {
        Err(LogError::Damaged { .. } | LogError::Corrupt { .. }) => return Ok(None),
        opened => opened?,
    };
    log_recovery(&recovery);
    // Check the leader epochs against the snapshot. If they had to be rebuilt, they come from batches that were not
    // verified.
    let has_epochs = recovery.repairs.is_empty()
        && (log.start_offset() >= snapshot.offset
            || log.epoch_at(snapshot.offset.plus(-1)) == Some(snapshot.epoch));
    Ok(has_epochs.then_some(log))
}

/// Truncates the log's last epoch if it is above the epoch in `quorum-state`, unless there is only one voter. A higher
/// epoch means corruption, which verification misses because the checksum does not cover a batch's epoch. Returns
/// whether this node must catch up before it votes.
pub(super) fn truncate_unknown_epoch(
    boot: &Boot,
    store: &Store,
    log: &mut Log,
    found: &mut LogState,
    known: LeaderEpoch,
) -> Result<bool, LogError> {
    let Some(last) = found.epochs.last().copied().filter(|last| last.epoch > known) else { return Ok(false) };
    if voters(boot, found)?.len() <= 1 {
        return Ok(false);
    }
    tracing::error!(
        path = %log.file_of(last.start_offset).display(), offset = %last.start_offset, epoch = %last.epoch, %known,
        "the metadata log is damaged: it has a record with an epoch above the latest one that this node knows"
    );
    if boot.raft.can_vote {
        prepare_truncation(boot, store)?;
    }
    log.truncate_to(last.start_offset, boot.now, &Permit::for_own_log())?;
    found.epochs.pop();
    found.end = log.end_offset();
    found.kraft_versions.retain(|(offset, _)| *offset < found.end);
    found.voter_sets.retain(|(offset, _)| *offset < found.end);
    Ok(boot.raft.can_vote)
}

/// Removes the marker file, once the log holds all committed records again.
pub(super) fn caught_up(store: &Store) -> Result<(), LogError> {
    store.remove(CATCHING_UP_MARKER)
}

/// Returns the parameters that verify the whole log.
fn open(boot: &Boot, known_durable: Offset) -> Open {
    Open {
        dir: boot.dir.clone(),
        topic_id: TopicId::METADATA,
        options: boot.log.clone(),
        start_offset: Offset::ZERO,
        recovery_point: Offset::ZERO,
        clean: false,
        cleaned_to: None,
        known_durable,
        on_damage: OnDamage::Repair,
        rewrite: !boot.clean,
        journal: None,
        now: boot.now,
    }
}

fn log_recovery(recovery: &Recovery) {
    for cut in &recovery.cuts {
        tracing::warn!(path = %cut.path.display(), offset = %cut.offset, bytes = cut.bytes, reason = %cut.reason,
            "recovery truncated the metadata log");
    }
    for repairs in &recovery.repairs {
        tracing::error!(path = %repairs.path.display(), position = repairs.position, offset = %repairs.offset,
            what = repairs.what, "the metadata log was damaged and has been repaired: check the disk");
    }
}

/// Returns the latest voter set in the readable parts of the log or the snapshot, or else the statically configured
/// one.
fn voters(boot: &Boot, found: &LogState) -> Result<VoterSet, LogError> {
    let disk = boot.files.disk();
    let mut latest = found.voter_sets.last().map(|(_, voters)| voters.clone());
    let covered = found.snapshot.map_or(Offset::ZERO, |id| id.offset);
    let entries = disk.list(&boot.dir).context("list", &boot.dir)?;
    let mut segments: Vec<PathBuf> = entries.iter().map(|entry| boot.dir.join(&entry.name)).collect();
    segments.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    segments.sort_unstable();
    for path in segments {
        let bytes = read_file(&**disk, &path).context("read", &path)?;
        let sound = BatchIter::new(&bytes).map_while(Result::ok);
        for batch in sound.filter(|batch| batch.header().is_control() && batch.verify_crc().is_ok()) {
            let _ = control_records(batch, |offset, key, value| {
                if offset >= covered
                    && let Ok(Some(ControlRecord::Voters(voters))) = ControlRecord::decode(key, value)
                {
                    latest = Some(voters);
                }
            });
        }
    }
    Ok(latest.unwrap_or_else(|| boot.raft.static_voters.clone()))
}

/// Adds recovery instructions to the error, for a controller that knows no other voter.
fn advise(damage: LogError, store: &Store) -> LogError {
    let path = match &damage {
        LogError::Damaged { path, .. } => path.clone(),
        _ => store.dir().to_path_buf(),
    };
    let reason = format!(
        "{damage}. The log was not truncated, because it names no other controller that could have a copy. If the \
         other controllers are running, use `chronik cluster recover-quorum --rejoin`. If there are none, \
         `chronik cluster recover-quorum` continues with a broker's copy, a backup, or the part before the damage"
    );
    LogError::Corrupt { path, reason }
}

impl Store {
    fn exists(&self, name: &str) -> Result<bool, LogError> {
        let path = self.path(name);
        self.disk().exists(&path).context("look for", &path)
    }

    /// Creates an empty file and syncs the directory.
    fn make(&self, name: &str) -> Result<(), LogError> {
        let path = self.path(name);
        let made = self.disk().open(&path, Mode::Create).and_then(|_| self.disk().sync_dir(self.dir()));
        made.context("make", &path)
    }

    fn remove(&self, name: &str) -> Result<(), LogError> {
        if !self.exists(name)? {
            return Ok(());
        }
        let path = self.path(name);
        let removed = self.disk().remove_file(&path).and_then(|()| self.disk().sync_dir(self.dir()));
        removed.context("remove", &path)
    }
}
