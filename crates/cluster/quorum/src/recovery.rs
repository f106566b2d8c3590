//! Quorum recovery: reads a stopped node's copy of the metadata, and turns it into the snapshot that starts a new
//! history (docs/design/quorum-recovery.md).
//!
//! Reading changes nothing, and stops at the first damage. Writing first copies the node's own files to a backup
//! folder, and takes effect atomically when the new snapshot is renamed into place.

use std::io::IoSlice;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use chronik_config::stored::QuorumRecovery;
use chronik_log::disk::{Disk, Mode, read_file, replace_file, replace_file_in_pieces};
use chronik_log::{Bounds, Context, LogBounds, LogError};
use chronik_metadata::cluster::{ClusterState, Margins};
use chronik_raft::{
    ControlRecord, RECOVERY_EPOCHS, SnapshotContext, SnapshotId, VoterSet, is_recovered_since,
};
use chronik_records::batch::{Batch, BatchError, BatchIter};
use chronik_types::{LeaderEpoch, Millis, NodeId, Offset, PartitionIndex, SortedSet, TopicId};

use super::batches::{READ_BYTES, control_records, corrupt, for_each_run};
use super::damage::CATCHING_UP_MARKER;
use super::history::{self, History};
use super::snapshot_reader::SnapshotReader;
use super::store::{snapshot_id, snapshot_name};
use super::{features, snapshots, vote};

/// The first word of an exported copy.
const EXPORT_MAGIC: &str = "chronik-metadata-1";

/// One node's copy of the cluster's metadata, which may be incomplete.
#[derive(Clone, Debug, Default)]
pub struct MetadataCopy {
    /// The cluster state, including the log's last records, whether or not they were committed.
    pub state: ClusterState,
    /// The offset after the last record that was read, and that record's epoch.
    pub end: SnapshotId,
    /// When the last record that was read was written.
    pub written: Millis,
    /// Why the records from `end` on cannot be used, if there are any.
    pub damage: Option<String>,
    /// Whether the voters are kept in the log (KIP-853).
    pub is_dynamic: bool,
    history: History,
}

impl MetadataCopy {
    /// Reads the snapshots and segments in `dir`. Stops before the batch that holds offset `until`.
    ///
    /// # Errors
    /// The folder cannot be listed.
    pub fn read(disk: &dyn Disk, dir: &Path, until: Option<Offset>) -> Result<MetadataCopy, LogError> {
        let until = until.unwrap_or(Offset(i64::MAX));
        let names = file_names(disk, dir)?;
        let snapshots = names.iter().rev().filter_map(|name| snapshot_id(name));
        let snapshots: Vec<_> = snapshots.filter(|id| id.offset <= until).collect();
        let intact = snapshots.iter().find_map(|&id| {
            let path = dir.join(snapshot_name(id));
            MetadataCopy::of_snapshot(id, &path, &read_file(disk, &path).ok()?).ok()
        });
        let mut copy = intact.unwrap_or_default();
        let base = |name: &String| Some((Offset(name.strip_suffix(".log")?.parse().ok()?), dir.join(name)));
        let segments: Vec<_> = names.iter().filter_map(base).collect();
        let first = segments.partition_point(|(base, _)| *base <= copy.end.offset).saturating_sub(1);
        let mut needed = segments[first..].iter().take_while(|(base, _)| *base < until);
        let read = needed.try_for_each(|(_, path)| copy.read_segment(disk, path, until));
        copy.damage = read.err().map(|error| error.to_string()).or_else(|| {
            let newer = snapshots.first().filter(|id| id.offset > copy.end.offset)?;
            Some(format!("the snapshot {} cannot be read", snapshot_name(*newer)))
        });
        copy.state = copy.state.visible().clone();
        Ok(copy)
    }

    fn of_snapshot(id: SnapshotId, path: &Path, bytes: &[u8]) -> Result<MetadataCopy, LogError> {
        let mut reader = SnapshotReader::new(id, path.to_owned());
        let pushed = catch_unwind(AssertUnwindSafe(|| reader.push(bytes)));
        pushed.map_err(|_| corrupt(path, &"its records contradict each other"))?;
        let content = reader.finish()?;
        Ok(MetadataCopy {
            history: content.history(id),
            written: content.written,
            is_dynamic: content.voters.is_some(),
            state: content.state,
            end: id,
            damage: None,
        })
    }

    fn read_segment(&mut self, disk: &dyn Disk, path: &Path, until: Offset) -> Result<(), LogError> {
        let bytes = read_file(disk, path).context("read", path)?;
        let mut rest = &bytes[..];
        while self.end.offset < until && rest.iter().any(|byte| *byte != 0) {
            let batch = BatchIter::new(rest).next().unwrap_or(Err(BatchError::Header("it is incomplete")));
            let batch = batch.map_err(|error| corrupt(path, &error))?;
            rest = &rest[batch.as_bytes().len()..];
            let header = batch.header();
            // A fetched snapshot may have superseded uncommitted records of an earlier epoch.
            if header.base_offset() < self.end.offset || header.leader_epoch() < self.end.epoch {
                continue;
            }
            batch.verify_crc().map_err(|error| corrupt(path, &error))?;
            if header.base_offset() > self.end.offset {
                return Err(corrupt(
                    path,
                    &format!("records before offset {} are missing", header.base_offset()),
                ));
            }
            if header.next_offset() > until {
                break;
            }
            self.apply(batch, path)?;
        }
        Ok(())
    }

    /// Applies all of a batch, or nothing.
    fn apply(&mut self, batch: Batch<'_>, path: &Path) -> Result<(), LogError> {
        let header = batch.header();
        let mut state = self.state.clone();
        let apply = || for_each_run(batch, Offset::ZERO, path, |run| state.apply_all(&run.changes));
        catch_unwind(AssertUnwindSafe(apply))
            .map_err(|_| corrupt(path, &"a record contradicts those before it"))??;
        if let Some(reason) = features::lasting_refusal(&state) {
            return Err(LogError::Unsupported { path: path.to_owned(), reason });
        }
        if header.is_control() {
            let read = control_records(batch, |_, key, value| {
                self.is_dynamic |=
                    matches!(ControlRecord::decode(key, value), Ok(Some(ControlRecord::Voters(_))));
            });
            read.map_err(|error| corrupt(path, &error))?;
        }
        self.history.append(batch.as_bytes());
        self.state = state;
        self.end = SnapshotId { offset: header.next_offset(), epoch: header.leader_epoch() };
        self.written = header.max_timestamp();
        Ok(())
    }

    /// Returns when this history began: at the cluster's creation or at its last recovery. `None` if it is unknown, as
    /// after a snapshot written by Kafka.
    pub fn began(&self) -> Option<Millis> {
        self.history.began
    }

    /// Encodes the copy as one file, for transfer to another machine: a header line followed by a snapshot.
    pub fn export(&self, cluster_id: &str) -> Vec<u8> {
        let SnapshotId { offset, epoch } = self.end;
        let line = format!("{EXPORT_MAGIC} {cluster_id} {offset} {epoch} {}\n", self.is_dynamic);
        let context = SnapshotContext { id: self.end, kraft_version: 0, voters: None };
        let history = self.history.for_snapshot(offset);
        let pieces = snapshots::encode(&self.state, &context, history, self.written, self.written);
        line.into_bytes().into_iter().chain(pieces.flatten()).collect()
    }

    /// Reads what [`MetadataCopy::export`] has written to `path`, and returns its cluster id too.
    ///
    /// # Errors
    /// `Corrupt` if the bytes are not an export, or are incomplete.
    pub fn import(path: &Path, bytes: &[u8]) -> Result<(MetadataCopy, String), LogError> {
        let parse = || {
            let at = bytes.iter().position(|byte| *byte == b'\n')?;
            let words: Vec<&str> = str::from_utf8(&bytes[..at]).ok()?.split(' ').collect();
            let [EXPORT_MAGIC, cluster_id, offset, epoch, is_dynamic] = words[..] else { return None };
            let id =
                SnapshotId { offset: Offset(offset.parse().ok()?), epoch: LeaderEpoch(epoch.parse().ok()?) };
            Some((cluster_id.to_owned(), id, is_dynamic.parse().ok()?, &bytes[at + 1..]))
        };
        let (cluster_id, id, is_dynamic, snapshot) =
            parse().ok_or_else(|| corrupt(path, &"it was not written by `recover-quorum --export`"))?;
        Ok((MetadataCopy { is_dynamic, ..MetadataCopy::of_snapshot(id, path, snapshot)? }, cluster_id))
    }

    /// Returns the id of the snapshot with which this copy would be recovered in the metadata folder `dir`, and the
    /// margins by which the recovery skips ahead. The id is also ahead of the folder's own snapshots and of the
    /// log's recorded end, which may come from an earlier recovery.
    ///
    /// # Errors
    /// The folder cannot be listed; `Unsupported` if no epochs are left, or no node could start with this metadata.
    pub fn plan(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        bounds: &LogBounds,
    ) -> Result<(SnapshotId, Margins), LogError> {
        let unsupported = |reason: String| LogError::Unsupported { path: dir.to_owned(), reason };
        features::refusal(&self.state).map_or(Ok(()), |reason| Err(unsupported(reason)))?;
        let own: Vec<_> = file_names(disk, dir)?.iter().filter_map(|name| snapshot_id(name)).collect();
        let epochs = own.iter().map(|id| id.epoch).chain(vote::noted(bounds).map(|state| state.epoch));
        let latest = epochs.fold(self.end.epoch, LeaderEpoch::max);
        let mut epochs = (1..i32::MAX / RECOVERY_EPOCHS).map(|step| LeaderEpoch(step * RECOVERY_EPOCHS));
        let epoch = epochs.find(|epoch| is_recovered_since(latest, *epoch));
        let epoch =
            epoch.ok_or_else(|| unsupported(format!("epoch {latest} is too high for another recovery")))?;
        let margins = Margins::times(epoch.0 / RECOVERY_EPOCHS - self.end.epoch.0 / RECOVERY_EPOCHS);
        let recorded = bounds.get(TopicId::METADATA, PartitionIndex(0)).map(|bounds| bounds.end);
        let end = own.iter().map(|id| id.offset).chain(recorded).fold(self.end.offset, Offset::max);
        Ok((SnapshotId { offset: end.plus(margins.offsets), epoch }, margins))
    }

    /// Replaces the log in `dir` with the snapshot that [`MetadataCopy::plan`] describes. The snapshot lists `voters`,
    /// which is `None` for a static quorum. Partition leader elections after the recovery also wait for the brokers in
    /// `awaited`. Returns the backup folder with the former files, if there were any.
    ///
    /// # Errors
    /// As [`MetadataCopy::plan`], or a file cannot be written. The call is safe to retry.
    pub fn recover(
        &self,
        (disk, dir, bounds): (&dyn Disk, &Path, &LogBounds),
        voters: Option<VoterSet>,
        awaited: SortedSet<NodeId>,
        now: Millis,
    ) -> Result<Option<PathBuf>, LogError> {
        let (id, margins) = self.plan(disk, dir, bounds)?;
        // An undelete compares a topic's deletion time with `copy_written`, to tell whether the deletion preceded the
        // recovery. A deletion may be dated later than the log's last record, so take the maximum.
        let deletions = self.state.kept_ids().filter_map(|id| Some(self.state.kept_topic(id)?.deleted_at));
        let copy_written = deletions.fold(self.written, Millis::max);
        let recovery = QuorumRecovery { copy_written, awaited, ..QuorumRecovery::default() };
        let state = self.state.recovered(margins, &recovery);
        let context = SnapshotContext { id, kraft_version: i16::from(voters.is_some()), voters };
        let history = History::recovered(id.offset, id.epoch, now).for_snapshot(id.offset);
        disk.create_dir_all(dir).context("create", dir)?;
        disk.sync_dir(dir.parent().unwrap_or(dir)).context("sync", dir)?;
        let former = file_names(disk, dir)?;
        let kept = keep_files(disk, dir, now)?;
        let path = dir.join(snapshot_name(id));
        let pieces = snapshots::encode(&state, &context, history, self.written, now);
        replace_file_in_pieces(disk, &path, pieces).context("write", &path)?;
        remove_files(disk, dir, &former)?;
        Ok(kept)
    }
}

/// Moves a stopped node's metadata log to a backup folder and forgets its vote, so that the node fetches the metadata
/// of whichever quorum it finds. A controller does not vote until it has caught up. Returns the backup folder, if there
/// were any files.
///
/// # Errors
/// A file cannot be written or removed. The call is safe to retry.
pub fn set_aside(
    disk: &dyn Disk,
    dir: &Path,
    bounds: &LogBounds,
    now: Millis,
) -> Result<Option<PathBuf>, LogError> {
    let mut former = file_names(disk, dir)?;
    former.retain(|name| name != CATCHING_UP_MARKER);
    let kept = keep_files(disk, dir, now)?;
    disk.create_dir_all(dir).context("create", dir)?;
    replace_file(disk, &dir.join(CATCHING_UP_MARKER), &[]).context("write", dir)?;
    vote::forget(bounds);
    history::note_committed(bounds, Offset::ZERO);
    bounds.keep(TopicId::METADATA, PartitionIndex(0), Bounds::default())?;
    remove_files(disk, dir, &former)?;
    Ok(kept)
}

/// Copies the snapshots and segments of `dir` to a new subfolder, and returns its path, or `None` if there is nothing
/// to copy. The copies are durable on return.
pub(super) fn keep_files(disk: &dyn Disk, dir: &Path, now: Millis) -> Result<Option<PathBuf>, LogError> {
    let mut names = file_names(disk, dir)?;
    names.retain(|name| name.contains(".log") || (name.contains(".checkpoint") && !name.contains(".part")));
    if names.is_empty() {
        return Ok(None);
    }
    let kept = dir.join(format!("before-recovery-{}", now.0));
    let copy_all = || {
        disk.create_dir_all(&kept)?;
        names.iter().try_for_each(|name| copy_file(disk, &dir.join(name), &kept.join(name)))?;
        disk.sync_dir(&kept).and_then(|()| disk.sync_dir(dir))
    };
    copy_all()
        .inspect_err(|_| drop(disk.remove_dir_all(&kept)))
        .context("copy the metadata log to", &kept)?;
    Ok(Some(kept))
}

fn copy_file(disk: &dyn Disk, from: &Path, to: &Path) -> std::io::Result<()> {
    let source = disk.open(from, Mode::Read)?;
    let target = disk.open(to, Mode::Create)?;
    let size = source.len()?;
    for at in (0..size).step_by(READ_BYTES) {
        let mut piece = Vec::new();
        source.read_append(&mut piece, at, (size - at).min(READ_BYTES as u64) as usize)?;
        target.write_all_at(&mut [IoSlice::new(&piece)], at)?;
    }
    target.sync_data()
}

fn remove_files(disk: &dyn Disk, dir: &Path, names: &[String]) -> Result<(), LogError> {
    for path in names.iter().map(|name| dir.join(name)) {
        chronik_log::disk::remove_if_there(disk, &path).context("remove", &path)?;
    }
    disk.sync_dir(dir).context("sync", dir)
}

/// Returns the sorted names of the files in a folder that may not exist.
fn file_names(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, LogError> {
    if !disk.exists(dir).context("look for", dir)? {
        return Ok(Vec::new());
    }
    let files = disk.list(dir).context("list", dir)?.into_iter().filter(|entry| !entry.is_dir);
    let mut names: Vec<_> = files.map(|entry| entry.name).collect();
    names.sort_unstable();
    Ok(names)
}
