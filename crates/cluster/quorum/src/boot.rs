//! Loads the latest snapshot and the metadata log before the raft machine starts.
//!
//! The snapshot provides the initial image, and raft's log begins at it: older records are neither verified nor
//! replicated, and a follower that lacks them gets the snapshot. The rest is scanned for the epochs and control records
//! that raft keeps in memory. No log record is applied here, because only raft knows which are committed.

use std::path::Path;
use std::sync::Arc;

use chronik_log::{Context, Files, Log, LogError};
use chronik_metadata::cluster::ClusterState;
use chronik_metadata::image::ImageBuilder;
use chronik_metadata::records::Change;
use chronik_raft::{ControlRecord, EpochStart, LogState, RaftOptions, SnapshotId};
use chronik_records::batch::BatchIter;
use chronik_types::permit::Permit;
use chronik_types::{LeaderEpoch, Offset};

use super::batches::{Fault, READ_BYTES, control_records, corrupt, for_each_record, read_batches};
use super::history::{self, History};
use super::inputs::Boot;
use super::snapshot_reader::Content;
use super::snapshots::{self, Snapshots};
use super::store::Store;
use super::{damage, features};

pub(super) struct Booted {
    pub(super) log: Log,
    pub(super) history: History,
    pub(super) store: Store,
    pub(super) options: RaftOptions,
    pub(super) raft: chronik_raft::Boot,
    pub(super) builder: ImageBuilder,
    pub(super) snapshots: Snapshots,
}

pub(super) fn load(boot: Boot) -> Result<Booted, LogError> {
    let mut store = Store::new(
        Arc::clone(&boot.files),
        boot.dir.clone(),
        boot.raft.node_id,
        Arc::clone(&boot.bounds),
        Arc::clone(&boot.reserve),
    );
    let mut found = Found::default();
    let mut builder = ImageBuilder::new(ClusterState::default(), Offset::ZERO, LeaderEpoch(0));
    let latest = damage::latest_snapshot(&boot, &mut store)?;
    let mut bootstrap = Vec::new();
    if let Some((id, mut content)) = latest {
        builder = snapshots::image_of(&content, id);
        bootstrap = std::mem::take(&mut content.bootstrap);
        found.note_snapshot(id, content);
    }
    let (mut log, mut has_lost_log) = damage::open_log(&boot, &store, &found.state)?;
    if let Some(snapshot) = found.state.snapshot {
        // A snapshot fetched from the leader may have superseded a log that holds uncommitted records.
        let is_older = log.latest_epoch().is_some_and(|latest| latest < snapshot.epoch);
        if log.end_offset() < snapshot.offset || is_older {
            log.truncate_fully_and_start_at(snapshot.offset, boot.now, &Permit::for_own_log())?;
        } else if log.start_offset() > Offset::ZERO {
            // A prefix of the log was deleted. The exact start offset is not stored, but the snapshot covers everything
            // before its own offset.
            log.delete_records(snapshot.offset, &Permit::for_own_log());
        }
    }
    found.walk(&log)?;
    if bootstrap.is_empty() {
        bootstrap = match bootstrap_records(&boot.files, &boot.dir) {
            // Only the first leader of a new cluster needs the bootstrap records.
            Err(error @ LogError::Corrupt { .. }) if found.state.end > Offset::ZERO => {
                tracing::warn!(%error, "the bootstrap metadata file is damaged, and is ignored: only a new cluster \
                    needs it");
                Vec::new()
            }
            other => other?,
        };
    }
    // Check the feature levels. Records after the snapshot may lower an unsupported level again, so if there are any,
    // the full check waits until they are committed. A level that introduced records which this node cannot read can
    // never be lowered, and is refused at once.
    let refusal = match found.state.snapshot.map_or(Offset::ZERO, |snapshot| snapshot.offset) {
        covered if found.state.end > covered => features::lasting_refusal(builder.state()),
        Offset::ZERO => features::refusal_of_bootstrap(&bootstrap),
        _ => features::refusal(builder.state()),
    };
    if let Some(reason) = refusal {
        return Err(LogError::Unsupported { path: boot.dir, reason });
    }
    let store = store.with_bootstrap(bootstrap);
    let quorum_state = store.read_quorum_state()?;
    if let Some(state) = quorum_state {
        has_lost_log |=
            damage::truncate_unknown_epoch(&boot, &store, &mut log, &mut found.state, state.epoch)?;
    }
    store.record_log_bounds(&log);
    let committed = history::read_committed(&boot.bounds, found.state.end)?;
    let mut history = found.history;
    history.truncate(found.state.end);
    history.committed = history.committed.max(committed);
    if !chronik_types::planted!(MixHistories) {
        found.state.committed = committed;
    }
    let raft = chronik_raft::Boot { quorum_state, log: found.state, has_lost_log };
    let snapshots = Snapshots::new(boot.snapshots);
    Ok(Booted { log, history, store, options: boot.raft, raft, builder, snapshots })
}

#[derive(Default)]
struct Found {
    state: LogState,
    history: History,
}

impl Found {
    fn note_snapshot(&mut self, id: SnapshotId, content: Content) {
        self.history = content.history(id);
        let last = Offset(id.offset.0 - 1);
        self.state.kraft_versions.extend(content.kraft_version.map(|version| (last, version)));
        self.state.voter_sets.extend(content.voters.map(|voters| (last, voters)));
        self.state.snapshot = Some(id);
        self.state.start_epoch = id.epoch;
    }

    fn walk(&mut self, log: &Log) -> Result<(), LogError> {
        self.state.start = log.start_offset().max(self.state.snapshot.unwrap_or_default().offset);
        self.state.end = log.end_offset();
        let mut at = self.state.start;
        while at < log.end_offset() {
            let bytes = read_batches(log, at, log.end_offset(), READ_BYTES)?;
            self.history.append(&bytes);
            for batch in BatchIter::new(&bytes) {
                let batch = batch.map_err(|error| corrupt(log.dir(), &error))?;
                let header = batch.header();
                if self.state.epochs.last().is_none_or(|last| last.epoch < header.leader_epoch()) {
                    let start_offset = header.base_offset();
                    self.state.epochs.push(EpochStart { epoch: header.leader_epoch(), start_offset });
                }
                if header.is_control() {
                    control_records(batch, |offset, key, value| self.note_control(offset, key, value))
                        .map_err(|error| corrupt(log.dir(), &error))?;
                }
                at = header.next_offset();
            }
        }
        Ok(())
    }

    fn note_control(&mut self, offset: Offset, key: &[u8], value: &[u8]) {
        match ControlRecord::decode(key, value) {
            Ok(Some(ControlRecord::KRaftVersion(version))) => {
                self.state.kraft_versions.push((offset, version));
            }
            Ok(Some(ControlRecord::Voters(voters))) => self.state.voter_sets.push((offset, voters)),
            _ => {}
        }
    }
}

/// Reads the feature levels and users for the first leader from `bootstrap.checkpoint`, where `chronik format` and
/// Kafka before 4.4 write them.
fn bootstrap_records(files: &Files, dir: &Path) -> Result<Vec<Change>, LogError> {
    let path = dir.with_file_name("bootstrap.checkpoint");
    let disk = files.disk();
    if !disk.exists(&path).context("look for", &path)? {
        return Ok(Vec::new());
    }
    let bytes = chronik_log::disk::read_file(&**disk, &path);
    let bytes = bytes.context("read", &path)?;
    let mut records = Vec::new();
    for batch in BatchIter::new(&bytes) {
        let batch = batch.and_then(|batch| batch.verify_crc().map(|()| batch));
        let batch = batch.map_err(|error| corrupt(&path, &error))?;
        for_each_record(batch, |_, value| {
            records.push(Change::decode(&value).map_err(|error| corrupt(&path, &error))?);
            Ok(())
        })
        .map_err(|fault: Fault| fault.at(&path))?;
    }
    Ok(records)
}

#[cfg(test)]
mod tests;
