//! The quorum's files next to the metadata log: `quorum-state` and the snapshots.

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use chronik_config::MetadataLogConfig;
use chronik_log::disk::{self, Disk, Mode};
use chronik_log::{Bounds, Context, Files, Log, LogBounds, LogError};
use chronik_metadata::records::Change;
use chronik_raft::{ControlRecord, QuorumState, SnapshotId};
use chronik_records::batch::BatchIter;
use chronik_types::{LeaderEpoch, Millis, NodeId, Offset, PartitionIndex, TopicId};

use super::batches::{control_records, corrupt};
use super::snapshot_reader::SnapshotReader;
use super::vote;
use crate::reserve::Reserve;

/// The file name suffix of a partially fetched snapshot.
const FETCHED: &str = ".checkpoint.part";

/// How much of a snapshot is read at a time. The first piece holds its header and the voters.
const PIECE_BYTES: usize = 256 << 10;

/// Reads and writes the quorum's files.
#[derive(Clone)]
pub(super) struct Store {
    dir: PathBuf,
    node_id: NodeId,
    files: Arc<Files>,
    bounds: Arc<LogBounds>,
    /// Reserved disk space, released when a write finds the disk full.
    pub(super) reserve: Arc<Reserve>,
    latest: Option<SnapshotId>,
    bootstrap: Vec<Change>,
}

/// The result of reading a snapshot chunk.
pub(super) enum SnapshotChunk {
    /// The chunk was read.
    Found {
        /// The size of the whole snapshot, in bytes.
        size: u64,
        /// The chunk's bytes.
        bytes: Bytes,
    },
    /// There is no such snapshot.
    NotFound,
    /// The position is at or past the end of the snapshot.
    OutOfRange,
}

impl Store {
    pub(super) fn new(
        files: Arc<Files>,
        dir: PathBuf,
        node_id: NodeId,
        bounds: Arc<LogBounds>,
        reserve: Arc<Reserve>,
    ) -> Store {
        Store { dir, node_id, files, bounds, reserve, latest: None, bootstrap: Vec::new() }
    }

    /// Sets the bootstrap records for the first leader of a new cluster.
    pub(super) fn with_bootstrap(self, bootstrap: Vec<Change>) -> Store {
        Store { bootstrap, ..self }
    }

    /// Returns the bootstrap records for the first leader of a new cluster.
    pub(super) fn bootstrap(&self) -> &[Change] {
        &self.bootstrap
    }

    pub(super) fn node_id(&self) -> NodeId {
        self.node_id
    }

    /// Returns the path of a file in the metadata log's directory.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// The directory of the metadata log.
    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(super) fn bounds(&self) -> &LogBounds {
        &self.bounds
    }

    pub(super) fn disk(&self) -> &dyn Disk {
        &**self.files.disk()
    }

    /// Reads the previous run's `quorum-state`, if any. The file has no checksum, so it is checked against a second
    /// copy ([`vote`]) and repaired from that.
    pub(super) fn read_quorum_state(&self) -> Result<Option<QuorumState>, LogError> {
        let noted = vote::noted(&self.bounds);
        let found = match (self.read_quorum_state_file(), noted) {
            (Err(damage @ LogError::Corrupt { .. }), Some(noted)) => {
                tracing::error!(%damage, "quorum-state is damaged: using the copy of this node's vote in log-bounds");
                Some(noted)
            }
            (found, _) => found?,
        };
        let merged = vote::merge(found, noted);
        if found.is_some() && merged != found {
            let path = self.dir.join("quorum-state");
            tracing::error!(path = %path.display(), ?found, known = ?merged, "quorum-state is damaged and is repaired");
        }
        if let Some(merged) = &merged {
            // Rewrite the second copy too, since it may be the damaged one.
            vote::note(&self.bounds, merged);
        }
        Ok(merged)
    }

    fn read_quorum_state_file(&self) -> Result<Option<QuorumState>, LogError> {
        let path = self.dir.join("quorum-state");
        if !self.disk().exists(&path).context("look for", &path)? {
            return Ok(None);
        }
        let bytes = self.read(&path)?;
        let damaged = |error: &dyn std::fmt::Display| {
            let advice = "this file records whom this node voted for: restore it. A quorum's only voter may start \
                without the file. If there are other voters, start this node with an empty metadata directory \
                instead";
            corrupt(&path, &format_args!("{error}; {advice}"))
        };
        let text = std::str::from_utf8(&bytes).map_err(|error| damaged(&error))?;
        QuorumState::from_json(text).map(Some).map_err(|error| damaged(&error))
    }

    /// Replaces `quorum-state`; durable on return.
    pub(super) fn write_quorum_state(&self, state: &QuorumState, content: &str) -> Result<(), LogError> {
        let path = self.dir.join("quorum-state");
        disk::replace_file(self.disk(), &path, content.as_bytes()).context("write", &path)?;
        vote::note(&self.bounds, state);
        Ok(())
    }

    /// Records the metadata log's start offset and durable offset in the log bounds.
    pub(super) fn record_log_bounds(&self, log: &Log) {
        let bounds = Bounds { start: log.start_offset(), end: log.durable_offset() };
        self.bounds.note(TopicId::METADATA, PartitionIndex(0), bounds);
    }

    /// Lowers the recorded bounds before a truncation to `end`, so that recovery does not take the truncation for data
    /// loss.
    pub(super) fn lower_log_bounds(&self, log: &Log, end: Offset) -> Result<(), LogError> {
        let bounds = Bounds { start: log.start_offset().min(end), end: log.durable_offset().min(end) };
        self.bounds.lower(TopicId::METADATA, PartitionIndex(0), bounds)
    }

    /// Returns the id of the latest snapshot.
    pub(super) fn latest_id(&self) -> Option<SnapshotId> {
        self.latest
    }

    /// Records a newly written snapshot as the latest.
    pub(super) fn note_snapshot(&mut self, id: SnapshotId) {
        self.latest = Some(id);
    }

    /// Renames a damaged snapshot, so that the previous one is loaded instead.
    pub(super) fn set_aside(&mut self, id: SnapshotId) -> Result<(), LogError> {
        let path = self.path_of(id);
        let aside = path.with_extension("checkpoint.damaged");
        let renamed = self.disk().rename(&path, &aside).and_then(|()| self.disk().sync_dir(&self.dir));
        self.latest = None;
        renamed.context("rename", &path)
    }

    /// Reads the latest snapshot, if there is one, and deletes partial snapshot files.
    pub(super) fn load_latest(&mut self) -> Result<Option<(SnapshotId, SnapshotReader)>, LogError> {
        let mut latest = None;
        self.disk().create_dir_all(&self.dir).context("create", &self.dir)?;
        // Sync the directories too: a vote is only durable if the directories that contain it are.
        let parent = self.dir.parent().unwrap_or(&self.dir);
        for dir in [&self.dir, parent] {
            self.disk().sync_dir(dir).context("sync", dir)?;
        }
        for entry in self.disk().list(&self.dir).context("list", &self.dir)? {
            let path = self.dir.join(&entry.name);
            if entry.name.ends_with(FETCHED) || entry.name.ends_with(".checkpoint.tmp") {
                self.disk().remove_file(&path).context("remove", &path)?;
            }
            let id = snapshot_id(&entry.name);
            latest = latest.max(id.map(|id| ((id.offset, id.epoch), path)));
        }
        let Some(((offset, epoch), path)) = latest else { return Ok(None) };
        let id = SnapshotId { offset, epoch };
        self.latest = Some(id);
        let file = self.disk().open(&path, Mode::Read).context("read", &path)?;
        let mut reader = SnapshotReader::new(id, path.clone());
        let mut piece = Vec::new();
        let mut at = 0;
        let size = file.len().context("read", &path)?;
        loop {
            piece.clear();
            let wanted = size.saturating_sub(at).min(PIECE_BYTES as u64) as usize;
            let count = file.read_append(&mut piece, at, wanted).context("read", &path)?;
            reader.push(&piece);
            at += count as u64;
            if count < PIECE_BYTES {
                return Ok(Some((id, reader)));
            }
        }
    }

    fn path_of(&self, id: SnapshotId) -> PathBuf {
        self.dir.join(snapshot_name(id))
    }

    pub(super) fn fetched_path_of(&self, id: SnapshotId) -> PathBuf {
        self.dir.join(format!("{:020}-{:010}{FETCHED}", id.offset.0, id.epoch.0))
    }

    /// Writes a snapshot; durable on return.
    pub(super) fn write_snapshot(
        &self,
        id: SnapshotId,
        pieces: impl Iterator<Item = Vec<u8>>,
    ) -> Result<(), LogError> {
        let path = self.path_of(id);
        disk::replace_file_in_pieces(self.disk(), &path, pieces).context("write", &path)
    }

    /// Writes a chunk of a snapshot that is being fetched. Position 0 restarts the file.
    pub(super) fn write_chunk(&self, id: SnapshotId, position: u64, bytes: &[u8]) -> Result<(), LogError> {
        let path = self.fetched_path_of(id);
        let write = || {
            let file = self.disk().open(&path, Mode::Create)?;
            if position == 0 {
                file.set_len(0)?;
            }
            file.write_all_at(&mut [IoSlice::new(bytes)], position)
        };
        write().context("write", &path)
    }

    /// Makes a fetched snapshot the latest; durable on return.
    pub(super) fn accept_fetched(&mut self, id: SnapshotId) -> Result<(), LogError> {
        let from = self.fetched_path_of(id);
        let to = self.path_of(id);
        let accept = || {
            self.disk().open(&from, Mode::Write)?.sync_data()?;
            self.disk().rename(&from, &to)?;
            self.disk().sync_dir(&self.dir)
        };
        accept().context("rename", &from)?;
        self.latest = Some(id);
        Ok(())
    }

    /// Reads up to `max` bytes of a snapshot at `position`.
    pub(super) fn read_chunk(
        &self,
        id: SnapshotId,
        position: u64,
        max: usize,
    ) -> Result<SnapshotChunk, LogError> {
        let path = self.path_of(id);
        let read = || {
            if !self.disk().exists(&path)? {
                return Ok(SnapshotChunk::NotFound);
            }
            let file = self.disk().open(&path, Mode::Read)?;
            let size = file.len()?;
            if position >= size {
                return Ok(SnapshotChunk::OutOfRange);
            }
            let mut bytes = vec![0; usize::try_from(size - position).unwrap_or(max).min(max)];
            let count = file.read_at(&mut bytes, position)?;
            bytes.truncate(count);
            Ok(SnapshotChunk::Found { size, bytes: bytes.into() })
        };
        read().context("read", &path)
    }

    /// Deletes the snapshots that exceed the retention size or age, but never the latest. If any was deleted, returns
    /// the oldest remaining one.
    pub(super) fn remove_old_snapshots(
        &self,
        config: &MetadataLogConfig,
        log_bytes: u64,
        now: Millis,
    ) -> Result<Option<SnapshotId>, LogError> {
        let entries = self.disk().list(&self.dir).context("list", &self.dir)?;
        let mut all: Vec<SnapshotId> = entries.iter().filter_map(|entry| snapshot_id(&entry.name)).collect();
        all.sort_unstable_by_key(|id| (id.offset, id.epoch));
        let mut bytes = log_bytes;
        let mut sizes = Vec::new();
        for id in &all {
            let path = self.path_of(*id);
            let size = self.disk().open(&path, Mode::Read).and_then(|file| file.len());
            sizes.push(size.context("look at", &path)?);
        }
        bytes += sizes.iter().sum::<u64>();
        let mut removed = 0;
        while all.len() - removed > 1 {
            let path = self.path_of(all[removed]);
            let too_much = config.retention_bytes >= 0 && bytes > config.retention_bytes as u64;
            let is_too_old = config.retention_ms >= 0 && self.is_older(&path, now.0 - config.retention_ms)?;
            if !(too_much || is_too_old) {
                break;
            }
            self.disk().remove_file(&path).context("remove", &path)?;
            bytes -= sizes[removed];
            removed += 1;
        }
        Ok((removed > 0).then(|| all[removed]))
    }

    /// Whether the last record in a snapshot was written before `then`, in ms since the Unix epoch.
    fn is_older(&self, path: &Path, then: i64) -> Result<bool, LogError> {
        let mut bytes = Vec::new();
        let read =
            self.disk().open(path, Mode::Read).and_then(|file| file.read_append(&mut bytes, 0, PIECE_BYTES));
        read.context("read", path)?;
        let mut at = None;
        if let Some(Ok(first)) = BatchIter::new(&bytes).next() {
            let found = control_records(first, |_, key, value| {
                if let Ok(Some(ControlRecord::SnapshotHeader(header))) = ControlRecord::decode(key, value) {
                    at = Some(header.last_contained_log_timestamp);
                }
            });
            found.map_err(|error| corrupt(path, &error))?;
        }
        Ok(at.is_some_and(|at| at < then))
    }

    fn read(&self, path: &Path) -> Result<Bytes, LogError> {
        disk::read_file(self.disk(), path).map(Bytes::from).context("read", path)
    }
}

pub(super) fn snapshot_name(id: SnapshotId) -> String {
    format!("{:020}-{:010}.checkpoint", id.offset.0, id.epoch.0)
}

/// Parses the end offset and epoch from a name like `00000000000000000042-0000000003.checkpoint` (KIP-630).
pub(super) fn snapshot_id(name: &str) -> Option<SnapshotId> {
    let (offset, epoch) = name.strip_suffix(".checkpoint")?.split_once('-')?;
    let is_padded = offset.len() == 20 && epoch.len() == 10;
    let id =
        || Some(SnapshotId { offset: Offset(offset.parse().ok()?), epoch: LeaderEpoch(epoch.parse().ok()?) });
    is_padded.then(id).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_padded_names_are_snapshots() {
        let id = snapshot_id("00000000000000000042-0000000003.checkpoint").unwrap();
        assert_eq!((id.offset, id.epoch), (Offset(42), LeaderEpoch(3)));
        for name in
            ["bootstrap.checkpoint", "42-3.checkpoint", "00000000000000000042-0000000003.checkpoint.part"]
        {
            assert_eq!(snapshot_id(name), None);
        }
    }
}
