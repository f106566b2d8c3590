//! The file `log-summaries`, which lets the broker open [bare logs](crate::Log::is_bare) (small logs without index
//! files) at startup without reading them.
//!
//! A summary holds what a scan of the log's segment would find, and the [`Stamp`]s that the segment and its folder had.
//! It is used only while both stamps are unchanged, so no change of a log has to invalidate one. The file is a cache:
//! it is not synced, failed writes are ignored, and it may be deleted at any time. Kafka ignores it.
//!
//! The file is a sequence of records. For each log, only its last record counts:
//!
//! ```text
//! 0 CRC-32C of what follows, u32 | 4 length of what follows, u32 | 8 version u8 (1) | 9 topic id, 16 bytes
//! 25 folder version u64 | 33 segment version u64 | 41 segment size u32 | 45 log end offset i64
//! 53 length of the name u8 | 54 name of the folder | the rest of the log's state
//! ```

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::lock::Mutex;
use bytes::{Buf, BufMut, Bytes};
use chronik_types::{Offset, TopicId};
use foldhash::fast::FixedState;
use indexmap::IndexMap;
use uuid::Uuid;

use crate::bounds::LogBounds;
use crate::checkpoint::COPY_MARKER;
use crate::dir_name::DirName;
use crate::disk::{Disk, Mode, Stamp, read_file, replace_file};
use crate::error::{Context, LogError};
use crate::segment::Kind;

const NAME: &str = "log-summaries";
const VERSION: u8 = 1;
const HEADER_LEN: usize = 8;
const NAME_AT: usize = 54;
/// The file is not compacted below this size in bytes.
const COMPACTED_BYTES_MIN: u64 = 1 << 20;

pub(crate) type ByName = IndexMap<Bytes, Summary, FixedState>;

/// The stamps of a bare log's folder and segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamps {
    folder: u64,
    pub(crate) segment: Stamp,
}

impl Stamps {
    /// Takes the stamps for a summary of the log in `folder`. Returns `None` if the log has no segment with base offset
    /// 0, if a move between log directories has left its marker file in the folder, or on any error. Blocks.
    pub fn take(disk: &dyn Disk, folder: &Path) -> Option<Stamps> {
        let is_copy = disk.exists(&folder.join(COPY_MARKER)).ok()?;
        let stamps = Stamps::of(disk, folder);
        if is_copy { None } else { stamps }
    }

    /// Whether `self` and `other` have the same folder stamp, meaning that the folder's entries have not changed.
    pub(crate) fn has_folder_of(self, other: Stamps) -> bool {
        self.folder == other.folder
    }

    pub(crate) fn of(disk: &dyn Disk, folder: &Path) -> Option<Stamps> {
        let segment = disk.stamp(&Kind::Log.path(folder, Offset::ZERO)).ok()?;
        Some(Stamps { folder: disk.stamp(folder).ok()?.version, segment })
    }
}

/// The summary of one log, as a record of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary(Bytes);

impl Summary {
    /// Builds a record. `state` appends the rest of the log's state.
    pub(crate) fn new(
        name: &str,
        topic_id: TopicId,
        stamps: Stamps,
        end: Offset,
        state: impl FnOnce(&mut Vec<u8>),
    ) -> Option<Summary> {
        let mut record = Vec::with_capacity(128 + name.len());
        record.put_bytes(0, HEADER_LEN);
        record.put_u8(VERSION);
        record.put_slice(topic_id.0.as_bytes());
        record.put_u64(stamps.folder);
        record.put_u64(stamps.segment.version);
        record.put_u32(stamps.segment.len.try_into().ok()?);
        record.put_i64(end.0);
        record.put_u8(name.len().try_into().ok()?);
        record.put_slice(name.as_bytes());
        state(&mut record);
        let len = (record.len() - HEADER_LEN) as u32;
        record[4..HEADER_LEN].copy_from_slice(&len.to_be_bytes());
        let crc = crc_fast::crc32_iscsi(&record[4..]);
        record[..4].copy_from_slice(&crc.to_be_bytes());
        Some(Summary(record.into()))
    }

    /// Returns the record at `at`, if it is intact and of this version.
    fn at(file: &Bytes, at: usize) -> Option<Summary> {
        let mut header = file.get(at..)?;
        let crc = header.try_get_u32().ok()?;
        let len = header.try_get_u32().ok()? as usize;
        let record = file.get(at..at + HEADER_LEN + len)?;
        let is_intact = crc == crc_fast::crc32_iscsi(&record[4..])
            && record.len() >= NAME_AT + usize::from(*record.get(NAME_AT - 1)?)
            && record[HEADER_LEN] == VERSION;
        is_intact.then(|| Summary(file.slice_ref(record)))
    }

    pub(crate) fn topic_id(&self) -> TopicId {
        TopicId(Uuid::from_u128((&self.0[9..]).get_u128()))
    }

    pub(crate) fn stamps(&self) -> Stamps {
        let mut fields = &self.0[25..];
        let folder = fields.get_u64();
        let version = fields.get_u64();
        let len = fields.get_u32();
        Stamps { folder, segment: Stamp { len: len.into(), version } }
    }

    pub(crate) fn end(&self) -> Offset {
        Offset((&self.0[45..]).get_i64())
    }

    fn name(&self) -> Bytes {
        self.0.slice(NAME_AT..self.state_at())
    }

    pub(crate) fn state(&self) -> &[u8] {
        &self.0[self.state_at()..]
    }

    fn state_at(&self) -> usize {
        NAME_AT + usize::from(self.0[NAME_AT - 1])
    }
}

/// The summaries of a log directory.
#[derive(Debug)]
pub struct Summaries {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    bounds: Arc<LogBounds>,
    /// Held while the file is read or written.
    state: Mutex<FileState>,
}

#[derive(Debug, Default)]
struct FileState {
    /// The position at which the next record is written.
    end: u64,
    /// The bytes of the records that were current when the file was last read.
    current: u64,
    is_disabled: bool,
}

impl Summaries {
    pub(crate) fn new(disk: &Arc<dyn Disk>, dir: &Path, bounds: &Arc<LogBounds>) -> Summaries {
        let disk = Arc::clone(disk);
        let bounds = Arc::clone(bounds);
        Summaries { disk, path: dir.join(NAME), bounds, state: Mutex::default() }
    }

    /// Returns each log's last summary, by the name of its folder. The caller compares the stamps.
    pub(crate) fn load(&self) -> ByName {
        self.read(&mut self.state.lock())
    }

    /// Appends summaries to the file, and compacts it if it has doubled. Blocks.
    pub fn add(&self, summaries: &[Summary]) {
        self.add_within(summaries, 2);
    }

    /// Like [`Summaries::add`], for a shutdown. Compacts the file only if it has quadrupled, so that the shutdown
    /// rarely waits for a compaction.
    pub fn add_last(&self, summaries: &[Summary]) {
        self.add_within(summaries, 4);
    }

    fn add_within(&self, summaries: &[Summary], growth_max: u64) {
        // Return before taking the lock, which another thread may hold for as long as the disk hangs.
        if summaries.is_empty() {
            return;
        }
        let state = &mut *self.state.lock();
        if state.is_disabled {
            return;
        }
        let added = self.append(state, summaries).and_then(|()| {
            let is_due = state.end > COMPACTED_BYTES_MIN.max(growth_max * state.current);
            if is_due { self.compact(state) } else { Ok(()) }
        });
        if let Err(error) = added {
            tracing::debug!(path = %self.path.display(), %error, "log summaries could not be written");
        }
    }

    /// Durably deletes the file and takes no more summaries, so that the next start verifies every bare log. Blocks.
    ///
    /// # Errors
    /// The file cannot be removed, or its directory cannot be synced.
    pub fn disable(&self) -> Result<(), LogError> {
        let state = &mut *self.state.lock();
        state.is_disabled = true;
        if std::mem::take(&mut state.end) == 0 {
            return Ok(());
        }
        match self.disk.remove_file(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => {
                removed.and_then(|()| self.path.parent().map_or(Ok(()), |dir| self.disk.sync_dir(dir)))
            }
        }
        .context("remove", &self.path)
    }

    fn read(&self, state: &mut FileState) -> ByName {
        let file = Bytes::from(read_file(&*self.disk, &self.path).unwrap_or_default());
        let mut last = ByName::default();
        let mut at = 0;
        while let Some(summary) = Summary::at(&file, at) {
            at += summary.0.len();
            last.insert(summary.name(), summary);
        }
        (state.end, state.current) = (at as u64, last.values().map(|one| one.0.len() as u64).sum());
        last
    }

    fn append(&self, state: &mut FileState, summaries: &[Summary]) -> io::Result<()> {
        let mut parts: Vec<_> = summaries.iter().map(|summary| IoSlice::new(&summary.0)).collect();
        self.disk.open(&self.path, Mode::Create)?.write_all_at(&mut parts, state.end)?;
        state.end += summaries.iter().map(|summary| summary.0.len() as u64).sum::<u64>();
        Ok(())
    }

    /// Rewrites the file without the summaries that are superseded, or whose log has grown or was deleted.
    fn compact(&self, state: &mut FileState) -> io::Result<()> {
        let mut summaries = self.read(state);
        summaries.retain(|name, summary| {
            let name = str::from_utf8(name).ok().and_then(DirName::parse);
            let bounds =
                name.and_then(|name| self.bounds.get(summary.topic_id(), name.topic_partition.partition));
            bounds.is_some_and(|bounds| bounds.end == summary.end())
        });
        let kept = summaries.values().map(|summary| &summary.0[..]).collect::<Vec<_>>().concat();
        if (kept.len() as u64) < state.end {
            replace_file(&*self.disk, &self.path, &kept)?;
            (state.end, state.current) = (kept.len() as u64, kept.len() as u64);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use chronik_types::PartitionIndex;

    use super::*;
    use crate::bounds::Bounds;
    use crate::disk::memory::MemoryDisk;

    #[test]
    fn the_file_keeps_only_what_is_current() {
        let disk = MemoryDisk::shared(1);
        let dir = Path::new("/");
        let topic = TopicId(Uuid::from_u128(7));
        let bounds = LogBounds::open(&disk, dir);
        let summaries = Summaries::new(&disk, dir, &bounds);
        let stamps = Stamps { folder: 1, segment: Stamp { len: 2, version: 3 } };
        let summary = |name, end| {
            Summary::new(name, topic, stamps, Offset(end), |out| out.put_bytes(9, 100_000)).unwrap()
        };
        summaries.add(&[summary("deleted-1", 1)]);
        for end in 1..50 {
            bounds.note(topic, PartitionIndex(0), Bounds { start: Offset::ZERO, end: Offset(end) });
            summaries.add(&[summary("t-0", end)]);
            assert!(disk.stamp(&dir.join(NAME)).unwrap().len <= COMPACTED_BYTES_MIN);
        }
        assert_eq!(summaries.load().into_values().collect::<Vec<_>>(), [summary("t-0", 49)]);

        let many = ["a-0", "b-0", "c-0", "d-0", "e-0", "t-0"].map(|name| summary(name, 49));
        summaries.add(&[many.clone(), many.clone()].concat());
        let len = || disk.stamp(&dir.join(NAME)).unwrap().len;
        let compacted = len();
        for copies in [2, 3, 4, 1] {
            summaries.add_last(&many);
            assert_eq!(len(), copies * compacted, "a stop compacts later");
        }
    }
}
