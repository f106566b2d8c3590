//! Metadata snapshots (KIP-630): taken from the image in the background, served in chunks, and installed in place of
//! the log on a follower that is behind the leader's log start.
//!
//! A snapshot is a file of batches: header, `kraft.version` and voters as control records, the state's records, and a
//! footer. It is written under a temporary name, synced and renamed. Older snapshots and the log prefix they cover are
//! deleted according to `metadata.max.retention.bytes` and `.ms`. Every record deleted from the log is covered by a
//! snapshot. A snapshot is written and read in pieces, so its bytes are never all in memory.

use std::sync::Arc;
use std::time::Duration;

use chronik_config::MetadataLogConfig;
use chronik_log::LogError;
use chronik_metadata::cluster::ClusterState;
use chronik_metadata::image::ImageBuilder;
use chronik_raft::{
    ControlRecord, Event, SnapshotContext, SnapshotFooter, SnapshotHeader, SnapshotId, is_recovered_since,
};
use chronik_runtime::env::Urgency;
use chronik_types::permit::Permit;
use chronik_types::{Millis, Name, Offset};

use super::snapshot_reader::{Content, SnapshotReader};
use super::store::SnapshotChunk;
use super::{MemberState, Quorum, features, recovery};
use crate::snapshot_file::{BATCH_RECORDS, SnapshotFile};

/// Tracks when the next snapshot is due.
pub(super) struct Snapshots {
    pub(super) config: MetadataLogConfig,
    /// Bytes of records applied since the last snapshot.
    pub(super) bytes_since: u64,
    /// The append time of the last record that was applied.
    pub(super) last_timestamp: Millis,
    last_at: Duration,
    is_busy: bool,
    /// The last snapshot that [`Quorum::take_checkpoint_request`] has seen.
    checkpointed: Option<SnapshotId>,
    /// The snapshot that is being fetched, as far as it has arrived.
    pub(super) fetched: Option<SnapshotReader>,
}

impl Snapshots {
    pub(super) fn new(config: MetadataLogConfig) -> Snapshots {
        Snapshots {
            config,
            bytes_since: 0,
            last_timestamp: Millis(0),
            last_at: Duration::ZERO,
            is_busy: false,
            checkpointed: None,
            fetched: None,
        }
    }

    fn is_due(&self, now: Duration) -> bool {
        let interval = Duration::from_millis(self.config.snapshot_interval_ms);
        let too_old = !interval.is_zero() && now.saturating_sub(self.last_at) >= interval;
        !self.is_busy && (self.bytes_since >= self.config.snapshot_bytes || (too_old && self.bytes_since > 0))
    }
}

/// Encodes a snapshot of `state`, a batch of records at a time.
pub(super) fn encode<'a>(
    state: &'a ClusterState,
    context: &SnapshotContext,
    history: Name,
    last_timestamp: Millis,
    now: Millis,
) -> impl Iterator<Item = Vec<u8>> + use<'a> {
    let header = SnapshotHeader { last_contained_log_timestamp: last_timestamp.0, history: Some(history) };
    let mut begin = vec![ControlRecord::SnapshotHeader(header)];
    if context.kraft_version > 0 {
        begin.push(ControlRecord::KRaftVersion(context.kraft_version));
    }
    begin.extend(context.voters.clone().map(ControlRecord::Voters));
    let mut file = SnapshotFile::new(context.id.epoch, now);
    file.control(&begin);
    let mut records = Some(state.snapshot());
    std::iter::from_fn(move || {
        let batch: Vec<_> = records.as_mut()?.take(BATCH_RECORDS).collect();
        file.changes(&batch);
        if batch.len() < BATCH_RECORDS {
            records = None;
            file.control(&[ControlRecord::SnapshotFooter(SnapshotFooter)]);
        }
        Some(std::mem::take(&mut file.bytes))
    })
}

impl Quorum {
    /// Whether the caller should checkpoint the log. Returns true once for each new snapshot beyond the log's recovery
    /// point, because without a checkpoint a restart after a crash would read records that the snapshot covers.
    pub fn take_checkpoint_request(&self) -> bool {
        let mut state = self.lock();
        let Some(latest) = state.store.latest_id() else { return false };
        state.snapshots.checkpointed.replace(latest) != Some(latest)
            && latest.offset > state.log.recovery_point()
    }

    /// Takes a snapshot in the background if one is due, by the bytes applied or the time passed since the last one.
    pub(super) fn maybe_snapshot(&self, state: &mut MemberState) {
        let now = self.env.elapsed();
        if !state.snapshots.is_due(now) {
            return;
        }
        let image = Arc::clone(state.builder.image());
        let latest = state.store.latest_id();
        let Some(context) = state.raft.snapshot_context(image.end) else { return };
        if latest.is_some_and(|latest| context.id.offset <= latest.offset) {
            return;
        }
        assert_eq!(context.id.offset, image.end, "a snapshot is named after the end of its image");
        state.snapshots.is_busy = true;
        state.snapshots.bytes_since = 0;
        state.snapshots.last_at = now;
        let last_timestamp = state.snapshots.last_timestamp;
        let store = state.store.clone();
        let this = self.this.clone();
        let history = state.history.for_snapshot(image.end);
        let wall = self.env.now();
        let work = move || {
            let pieces = encode(&image.state, &context, history, last_timestamp, wall);
            let written = store.write_snapshot(context.id, pieces);
            let Some(this) = this.upgrade() else { return };
            this.snapshot_taken(context.id, written);
        };
        self.env.block(Urgency::Maintenance, Box::new(work));
    }

    fn snapshot_taken(&self, id: SnapshotId, written: Result<(), LogError>) {
        let mut state = self.lock();
        assert!(state.snapshots.is_busy, "one snapshot is taken at a time");
        state.snapshots.is_busy = false;
        let is_superseded = state.store.latest_id().is_some_and(|latest| latest.offset >= id.offset);
        match written {
            // A newer snapshot was fetched meanwhile, and the log now starts at that one.
            Ok(()) if is_superseded => {
                self.apply_snapshot_retention(&mut state);
                self.settle(state);
            }
            Ok(()) => {
                tracing::debug!(end = %id.offset, epoch = %id.epoch, "took a snapshot of the metadata");
                state.store.note_snapshot(id);
                self.step(&mut state, Event::SnapshotTaken { id });
                self.apply_snapshot_retention(&mut state);
                self.settle(state);
            }
            // Nothing depends on this snapshot, and another will be taken later.
            Err(error) => tracing::warn!(%error, "a snapshot of the metadata was not written"),
        }
    }

    /// Deletes the snapshots that exceed retention and, if there were any, the log prefix that the oldest remaining one
    /// covers.
    fn apply_snapshot_retention(&self, state: &mut MemberState) {
        let config = state.snapshots.config.clone();
        let done = state.store.remove_old_snapshots(&config, state.log.size_bytes(), self.env.now());
        let oldest = match done {
            Ok(Some(oldest)) => oldest,
            Ok(None) => return,
            Err(error) => return tracing::warn!(%error, "old snapshots of the metadata were not removed"),
        };
        if !state.log.delete_records(oldest.offset, &Permit::for_own_log()) {
            return;
        }
        self.step(state, Event::LogStartMoved { start: oldest.offset });
        let removal = state.log.remove_below(state.log.start_offset());
        // Removing segments may roll the log, and the rolled segment stays open until the next sync. Request one.
        state.dirty |= state.log.needs_sync();
        match removal {
            Ok(None) => {}
            Ok(Some(job)) => self.env.block(
                Urgency::Maintenance,
                Box::new(move || {
                    if let Err(error) = job.run() {
                        tracing::warn!(%error, "old segments of the metadata log were not removed");
                    }
                }),
            ),
            Err(error) if error.is_disk_full() => {
                tracing::info!(%error, "old segments of the metadata log stay until the disk has room");
            }
            Err(error) => self.env.halt(&format!("old metadata log segments cannot be removed: {error}")),
        }
    }

    /// Decodes a chunk of a fetched snapshot, once it is written. Position 0 begins a snapshot.
    pub(super) fn decode_chunk(state: &mut MemberState, id: SnapshotId, position: u64, bytes: &[u8]) {
        if position == 0 {
            state.snapshots.fetched = Some(SnapshotReader::new(id, state.store.fetched_path_of(id)));
        }
        state.snapshots.fetched.take_if(|reader| !reader.continues_at(id, position));
        if let Some(reader) = &mut state.snapshots.fetched {
            reader.push(bytes);
        }
    }

    /// Replaces the log and the image with a fetched snapshot.
    pub(super) fn install(&self, state: &mut MemberState, id: SnapshotId) {
        let reader = state.snapshots.fetched.take();
        let content =
            reader.unwrap_or_else(|| SnapshotReader::new(id, state.store.fetched_path_of(id))).finish();
        let content = match content {
            Ok(content) => content,
            Err(error) => {
                tracing::warn!(%error, "a fetched snapshot is unusable: it is fetched again");
                return self.step(state, Event::SnapshotRejected { id });
            }
        };
        if let Some(reason) = features::refusal(&content.state) {
            return self.env.halt(&reason);
        }
        if let Err(error) = self.keep_superseded_log(state, id).and_then(|()| state.store.accept_fetched(id))
        {
            if error.is_disk_full() {
                // After a failed sync the file's contents are unknown, so fetch it again.
                tracing::warn!(%error, "there is no room for a fetched snapshot: it is fetched again");
                return self.step(state, Event::SnapshotRejected { id });
            }
            return self.env.halt(&format!("a fetched snapshot cannot be made durable: {error}"));
        }
        state.unappended.clear();
        let emptied = state.store.lower_log_bounds(&state.log, id.offset).and_then(|()| {
            state.log.truncate_fully_and_start_at(id.offset, self.env.now(), &Permit::for_own_log())
        });
        if let Err(error) = emptied {
            return self.env.halt(&format!("metadata log cannot be emptied for a snapshot: {error}"));
        }
        tracing::info!(end = %id.offset, epoch = %id.epoch, "installed the leader's metadata snapshot");
        state.history = content.history(id);
        let published = state.builder.replace(content.state, id.offset, id.epoch);
        state.snapshots.bytes_since = 0;
        self.publish(state, published);
        let kraft_version = content.kraft_version;
        self.step(state, Event::SnapshotInstalled { id, kraft_version, voters: content.voters });
    }

    /// Keeps a backup of this node's log, if the snapshot that is about to replace it comes from a recovered quorum.
    fn keep_superseded_log(&self, state: &MemberState, id: SnapshotId) -> Result<(), LogError> {
        let end = state.log.end_offset();
        if end > Offset::ZERO
            && is_recovered_since(state.history.epoch(), id.epoch)
            && let Some(kept) = recovery::keep_files(state.store.disk(), state.store.dir(), self.env.now())?
        {
            tracing::warn!(%end, kept = %kept.display(), "the quorum was recovered: its metadata replaces this node's copy");
        }
        Ok(())
    }

    /// Reads a chunk of a snapshot for a follower.
    pub(super) fn read_chunk(
        state: &MemberState,
        id: SnapshotId,
        position: u64,
        max: usize,
    ) -> SnapshotChunk {
        match state.store.read_chunk(id, position, max) {
            Ok(piece) => piece,
            Err(error) => {
                tracing::error!(%error, "a snapshot cannot be read for a follower");
                SnapshotChunk::NotFound
            }
        }
    }
}

/// Creates an image builder that starts from a snapshot.
pub(super) fn image_of(content: &Content, id: SnapshotId) -> ImageBuilder {
    ImageBuilder::new(content.state.clone(), id.offset, id.epoch)
}
