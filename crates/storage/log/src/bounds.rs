//! The last known start offset and durable end offset of each log in a log directory.
//!
//! Recovery uses them to tell a log that lost data from one with a torn tail after a power failure. Kafka's checkpoints
//! hold the same offsets, but are written only periodically and have no checksum. The file `log-bounds` is updated in
//! place after each sync, without being synced itself. So it is exact after a process kill. After a power failure it
//! may understate a log but never overstate it, because a bound is lowered durably before the log is truncated. Each
//! log has a 64-byte slot within one sector. Kafka ignores the file; [`LogBounds::close`] makes it possible to detect
//! that Kafka has used the directory in the meantime.
//!
//! A slot also records the last leader epoch in which its log [caught up](CaughtUp) with the leader.
//!
//! The file also records whether a crash can have lost acknowledged records ([`LogBounds::lossless_epoch`]), and which
//! journal files must exist.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::lock::Mutex;
use chronik_types::{BrokerEpoch, LeaderEpoch, Offset, PartitionIndex, PartitionMap, SortedSet, TopicId};
use uuid::Uuid;

use crate::disk::{Disk, File, Mode, read_file, remove_if_there};
use crate::error::{Context, LogError};

const NAME: &str = "log-bounds";
const SLOT: usize = 64;
/// The version of a slot's format, which is its last byte.
const VERSION: u8 = 0;
/// Changed slots that are at most this many apart share a write, up to [`SLOTS_PER_WRITE`].
const SLOTS_APART_MAX: usize = 64;
const SLOTS_PER_WRITE: usize = 1024;
/// The slot that holds the [`DirState`].
const DIR_SLOT: Key = (TopicId::ZERO, PartitionIndex(-1));
/// The slots of the journal's two files. Their `end` is 1 while the file must exist, and otherwise 0.
const JOURNAL_SLOTS: [Key; 2] = [(TopicId::ZERO, PartitionIndex(-2)), (TopicId::ZERO, PartitionIndex(-3))];

type Key = (TopicId, PartitionIndex);

/// The start offset and durable end offset of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bounds {
    /// The log start offset.
    pub start: Offset,
    /// All records below this offset are on disk.
    pub end: Offset,
}

/// The fact that a log has held all records of the leader of `epoch` up to `epoch_start`, where that epoch begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CaughtUp {
    pub epoch: LeaderEpoch,
    pub epoch_start: Offset,
}

impl CaughtUp {
    /// The value for a log that is not recorded to have caught up in any epoch.
    pub const NEVER: CaughtUp = CaughtUp { epoch: LeaderEpoch::NONE, epoch_start: Offset::ZERO };
}

/// The state of the log directory itself, which is stored in [`DIR_SLOT`].
#[derive(Clone, Copy)]
struct DirState {
    phase: Phase,
    broker_epoch: BrokerEpoch,
}

/// Whether the directory is in use, and how safe its acknowledged records are. The file stores these numbers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// In use, and acknowledged records may be in the page cache only.
    Open = 0,
    /// Shut down cleanly.
    Closed = 1,
    /// In use, and every acknowledged record is on disk.
    OpenAndDurable = 2,
}

impl DirState {
    fn from_slot(slot: Bounds) -> DirState {
        let known =
            [Phase::Closed, Phase::OpenAndDurable].into_iter().find(|phase| *phase as i64 == slot.start.0);
        DirState { phase: known.unwrap_or(Phase::Open), broker_epoch: BrokerEpoch(slot.end.0) }
    }

    fn to_slot(self) -> Bounds {
        Bounds { start: Offset(self.phase as i64), end: Offset(self.broker_epoch.0) }
    }
}

/// The bounds of a directory's logs.
#[derive(Debug)]
pub struct LogBounds {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    slots: Mutex<Slots>,
    /// Whether every record acknowledged in this run is known to be durable. The lock is held while the directory's
    /// slot is written.
    is_lossless: Mutex<bool>,
    /// The highest version of the slots that were loaded.
    version: u8,
}

#[derive(Debug, Default)]
struct Slots {
    file: Option<Arc<dyn File>>,
    /// Whether the file's name is known to be durable.
    exists: bool,
    /// All slots, in the file's order. A free one has no key.
    all: Vec<(Option<Key>, Bounds, CaughtUp)>,
    by_key: PartitionMap<Key, u32>,
    free: Vec<usize>,
    /// The slots that have changed in memory only.
    unwritten: SortedSet<usize>,
    /// The number of writes so far, and how many of them are durable.
    writes: u64,
    synced: u64,
}

impl LogBounds {
    /// Loads the bounds that the previous run left in `dir`. Unreadable slots count as unknown.
    pub fn open(disk: &Arc<dyn Disk>, dir: &Path) -> Arc<LogBounds> {
        let path = dir.join(NAME);
        let bytes = read_file(&**disk, &path).unwrap_or_default();
        let all = Vec::with_capacity(bytes.len() / SLOT);
        let mut slots = Slots { exists: !bytes.is_empty(), all, ..Slots::default() };
        let mut version = VERSION;
        for (at, slot) in bytes.as_chunks::<SLOT>().0.iter().enumerate() {
            let Some((key, bounds, caught_up)) = decode(slot) else {
                slots.all.push((None, Bounds::default(), CaughtUp::NEVER));
                slots.free.push(at);
                continue;
            };
            version = version.max(slot[SLOT - 1]);
            let earlier = slots.release(key);
            slots.unwritten.extend(earlier);
            slots.all.push((Some(key), bounds, caught_up));
            slots.by_key.insert(&key, at as u32);
        }
        let slots = Mutex::new(slots);
        Arc::new(LogBounds { disk: Arc::clone(disk), path, slots, is_lossless: Mutex::new(true), version })
    }

    /// Fails with `Unsupported` if a newer release has written the file.
    pub(crate) fn check_version(&self) -> Result<(), LogError> {
        if self.version == VERSION {
            return Ok(());
        }
        let reason = format!("it has format version {}; run the newer Chronik that wrote it", self.version);
        Err(LogError::Unsupported { path: self.path.clone(), reason })
    }

    /// Returns the recorded bounds of a log, if any.
    pub fn get(&self, topic: TopicId, partition: PartitionIndex) -> Option<Bounds> {
        self.slots.lock().find((topic, partition)).map(|(_, bounds)| bounds)
    }

    /// Returns the last leader epoch in which a log is recorded to have caught up.
    pub fn caught_up(&self, topic: TopicId, partition: PartitionIndex) -> CaughtUp {
        let slots = self.slots.lock();
        slots.find((topic, partition)).map_or(CaughtUp::NEVER, |(at, _)| slots.all[at].2)
    }

    /// Records in memory that a log has caught up. Does nothing if the log has no recorded bounds.
    /// [`LogBounds::keep_noted`] makes this durable.
    pub fn note_caught_up(&self, topic: TopicId, partition: PartitionIndex, caught_up: CaughtUp) {
        let mut slots = self.slots.lock();
        let Some((at, _)) = slots.find((topic, partition)) else { return };
        slots.all[at].2 = slots.all[at].2.max(caught_up);
        slots.unwritten.insert(at);
    }

    /// Records that a log has grown. The update is not synced, and errors such as a full disk are ignored: the bounds
    /// then understate the log.
    pub fn note(&self, topic: TopicId, partition: PartitionIndex, bounds: Bounds) {
        let _ = self.slots.lock().write(self, (topic, partition), bounds);
    }

    /// Like [`LogBounds::note`] without I/O: [`LogBounds::write_noted`] or [`LogBounds::sync`] writes the bounds later.
    /// If the journal holds them too, that must happen before the journal drops them.
    pub fn note_in_memory(&self, topic: TopicId, partition: PartitionIndex, bounds: Bounds) {
        let mut slots = self.slots.lock();
        let at = slots.set((topic, partition), bounds);
        slots.unwritten.insert(at);
    }

    /// Writes the bounds that have changed in memory only, with one write for slots that are close together. Neither
    /// syncs nor reports errors, like [`LogBounds::note`].
    pub fn write_noted(&self) {
        let _ = self.slots.lock().write_noted(self);
    }

    /// Like [`LogBounds::sync`], but fails if something that was noted in memory cannot be written.
    ///
    /// # Errors
    /// `Io`, `DiskFull`.
    pub fn keep_noted(&self) -> Result<(), LogError> {
        self.slots.lock().write_noted(self).context("write", &self.path)?;
        self.sync()
    }

    /// Records a log's bounds and syncs them, so that a truncation is not mistaken for data loss and deleted records do
    /// not reappear.
    ///
    /// # Errors
    /// `Io`, `DiskFull`.
    pub fn keep(&self, topic: TopicId, partition: PartitionIndex, bounds: Bounds) -> Result<(), LogError> {
        self.slots.lock().write(self, (topic, partition), bounds).context("write", &self.path)?;
        self.sync()
    }

    /// Like [`LogBounds::keep`], for a log that is about to be truncated and cannot wait for disk space. Does nothing
    /// if the log has no recorded bounds. On a full disk all bounds are discarded: a loss may then go undetected, but
    /// there are no false alarms.
    ///
    /// # Errors
    /// The file of bounds cannot be written or synced. A full disk is not an error.
    pub fn lower(&self, topic: TopicId, partition: PartitionIndex, bounds: Bounds) -> Result<(), LogError> {
        if self.get(topic, partition).is_none() {
            return Ok(());
        }
        let written = self.slots.lock().write(self, (topic, partition), bounds);
        self.sync_or_forget(written)
    }

    /// Makes the bounds that were last noted for `logs` durable, with one sync. On a full disk it discards all bounds,
    /// like [`LogBounds::lower`].
    ///
    /// # Errors
    /// The file of bounds cannot be written or synced. A full disk is not an error.
    pub fn keep_noted_of(
        &self,
        logs: impl IntoIterator<Item = (TopicId, PartitionIndex)>,
    ) -> Result<(), LogError> {
        let write = |key| {
            let mut slots = self.slots.lock();
            slots.find(key).map_or(Ok(()), |(_, bounds)| slots.write(self, key, bounds))
        };
        self.sync_or_forget(logs.into_iter().try_for_each(write))
    }

    /// Syncs the slots that have been `written`. Discards all bounds if the disk was too full for the write or the sync.
    fn sync_or_forget(&self, written: io::Result<()>) -> Result<(), LogError> {
        match written.context("write", &self.path).and_then(|()| self.sync()) {
            Err(error) if error.is_disk_full() => {
                let mut is_lossless = self.is_lossless.lock();
                *is_lossless = false;
                self.forget_all()
            }
            other => other,
        }
    }

    /// Discards all bounds and deletes the file, for when another program may change the logs undetected.
    ///
    /// # Errors
    /// The file cannot be removed, or its directory cannot be synced.
    pub fn forget_all(&self) -> Result<(), LogError> {
        {
            let mut slots = self.slots.lock();
            // Keep the counters: a sync of the old file may still finish, and must not count for writes to the new
            // file.
            *slots = Slots { writes: slots.writes, synced: slots.writes, ..Slots::default() };
        }
        remove_if_there(&*self.disk, &self.path).context("remove", &self.path)?;
        let dir = self.path.parent().unwrap_or(&self.path);
        self.disk.sync_dir(dir).context("sync", dir)
    }

    /// Makes all recorded bounds durable. Does no I/O if they are already durable.
    ///
    /// # Errors
    /// The file cannot be synced.
    pub fn sync(&self) -> Result<(), LogError> {
        let (file, writes) = {
            let mut slots = self.slots.lock();
            let _ = slots.write_noted(self);
            let file = if slots.synced < slots.writes { slots.file.clone() } else { None };
            (file, slots.writes)
        };
        let Some(file) = file else { return Ok(()) };
        file.sync_data().context("sync", &self.path)?;
        let mut slots = self.slots.lock();
        slots.synced = slots.synced.max(writes);
        Ok(())
    }

    /// Frees the slot of a deleted log.
    pub fn forget(&self, topic: TopicId, partition: PartitionIndex) {
        let mut slots = self.slots.lock();
        if let Some(at) = slots.release((topic, partition))
            && slots.put(self, at, &[0; SLOT]).is_err()
        {
            slots.unwritten.insert(at);
        }
    }

    /// Records that the broker serves in this epoch from now on.
    ///
    /// # Errors
    /// `Io`, `DiskFull`.
    pub fn begin(&self, epoch: BrokerEpoch) -> Result<(), LogError> {
        let is_lossless = self.is_lossless.lock();
        let phase = if *is_lossless { Phase::OpenAndDurable } else { Phase::Open };
        self.keep_dir_state(DirState { phase, broker_epoch: epoch })
    }

    /// Records that a log is about to acknowledge records before they are on disk (`flush.messages` above 1). For the
    /// rest of this run, a crash counts as a possible loss. The first call blocks on a sync.
    ///
    /// # Errors
    /// `Io`; the log must then not acknowledge unsynced records.
    pub fn allow_unsynced_acks(&self) -> Result<(), LogError> {
        let mut is_lossless = self.is_lossless.lock();
        if *is_lossless {
            self.mark_lossy()?;
            *is_lossless = false;
        }
        Ok(())
    }

    /// Durably records that acknowledged records of the recorded epoch may be lost, so that `lossless_epoch` is `None`.
    pub(crate) fn mark_lossy(&self) -> Result<(), LogError> {
        let Some(state) = self.dir_state() else { return Ok(()) };
        match self.keep_dir_state(DirState { phase: Phase::Open, ..state }) {
            Err(error) if error.is_disk_full() => self.forget_all(),
            other => other,
        }
    }

    /// The broker's last epoch, if every record that it acknowledged in that epoch is known to be on disk.
    pub fn lossless_epoch(&self) -> Option<BrokerEpoch> {
        self.dir_state().filter(|state| state.phase == Phase::OpenAndDurable).map(|state| state.broker_epoch)
    }

    /// The broker's last epoch.
    pub fn epoch(&self) -> Option<BrokerEpoch> {
        self.dir_state().map(|state| state.broker_epoch)
    }

    fn dir_state(&self) -> Option<DirState> {
        self.slots.lock().find(DIR_SLOT).map(|(_, slot)| DirState::from_slot(slot))
    }

    fn keep_dir_state(&self, state: DirState) -> Result<(), LogError> {
        let (topic, partition) = DIR_SLOT;
        self.keep(topic, partition, state.to_slot())
    }

    /// Whether the journal's file with this index (0 or 1) may hold the only copy of acknowledged records.
    pub(crate) fn expects_journal_file(&self, index: usize) -> bool {
        let (topic, partition) = JOURNAL_SLOTS[index];
        self.get(topic, partition).is_some_and(|slot| slot.end > Offset::ZERO)
    }

    /// Durably records whether a journal file must exist: `true` before it takes entries, `false` before it is removed.
    pub(crate) fn expect_journal_file(&self, index: usize, is_expected: bool) -> Result<(), LogError> {
        let (topic, partition) = JOURNAL_SLOTS[index];
        let slot = Bounds { start: Offset::ZERO, end: Offset(is_expected.into()) };
        if is_expected { self.keep(topic, partition, slot) } else { self.lower(topic, partition, slot) }
    }

    /// Records a clean shutdown in `epoch`. Called after all logs are closed and before the clean shutdown marker is
    /// written.
    ///
    /// # Errors
    /// The file cannot be written or synced.
    pub fn close(&self, epoch: BrokerEpoch) -> Result<(), LogError> {
        self.keep_dir_state(DirState { phase: Phase::Closed, broker_epoch: epoch })
    }

    /// Compares the clean shutdown marker found at startup (`is_clean`, `epoch`) with the state recorded here. A
    /// mismatch means that another process has used the directory, so all bounds are discarded.
    pub(crate) fn check(&self, is_clean: bool, epoch: Option<BrokerEpoch>) {
        let closed = self.dir_state().filter(|state| state.phase == Phase::Closed);
        let is_ours =
            if is_clean { epoch.is_none_or(|epoch| Some(epoch) == self.epoch()) } else { closed.is_none() };
        if !is_ours {
            let _ = self.forget_all();
        } else if let Some(state) = closed {
            // The caller has removed the clean shutdown marker. That shutdown synced every record of its epoch, so the
            // epoch still counts as lossless.
            let reopened = DirState { phase: Phase::OpenAndDurable, ..state };
            let _ = self.slots.lock().write(self, DIR_SLOT, reopened.to_slot());
        }
    }
}

impl Slots {
    fn file(&mut self, of: &LogBounds) -> io::Result<Arc<dyn File>> {
        if let Some(file) = &self.file {
            return Ok(Arc::clone(file));
        }
        let file = of.disk.open(&of.path, Mode::Create)?;
        if !self.exists {
            of.path.parent().map_or(Ok(()), |dir| of.disk.sync_dir(dir))?;
        }
        (self.file, self.exists) = (Some(Arc::clone(&file)), true);
        Ok(file)
    }

    /// Returns the index of a log's slot, and its bounds.
    fn find(&self, key: Key) -> Option<(usize, Bounds)> {
        let at = *self.by_key.get(&key)? as usize;
        Some((at, self.all[at].1))
    }

    /// Writes a log's slot. On error the bounds in memory stay as they were.
    fn write(&mut self, of: &LogBounds, key: Key, bounds: Bounds) -> io::Result<()> {
        let known = self.find(key);
        if known.is_some_and(|(at, known)| known == bounds && !self.unwritten.contains(&at)) {
            return Ok(());
        }
        let at = known.map(|(at, _)| at).or_else(|| self.free.last().copied()).unwrap_or(self.all.len());
        let caught_up = known.map_or(CaughtUp::NEVER, |(at, _)| self.all[at].2);
        self.put(of, at, &encode(key, bounds, caught_up))?;
        assert_eq!(self.set(key, bounds), at, "a log's bounds are in one slot");
        Ok(())
    }

    /// Changes a log's bounds in memory, and returns the index of its slot.
    fn set(&mut self, key: Key, bounds: Bounds) -> usize {
        if let Some((at, _)) = self.find(key) {
            self.all[at].1 = bounds;
            return at;
        }
        let at = self.free.pop().unwrap_or(self.all.len());
        match self.all.get_mut(at) {
            Some(free) => *free = (Some(key), bounds, CaughtUp::NEVER),
            None => self.all.push((Some(key), bounds, CaughtUp::NEVER)),
        }
        self.by_key.insert(&key, at as u32);
        at
    }

    /// Frees a log's slot in memory, and returns its index.
    fn release(&mut self, key: Key) -> Option<usize> {
        let at = self.by_key.remove(&key)? as usize;
        self.all[at].0 = None;
        self.free.push(at);
        Some(at)
    }

    fn write_noted(&mut self, of: &LogBounds) -> io::Result<()> {
        while let Some(&first) = self.unwritten.first() {
            let mut last = first;
            for &next in self.unwritten.iter().take_while(|at| **at < first + SLOTS_PER_WRITE) {
                if next - last > SLOTS_APART_MAX {
                    break;
                }
                last = next;
            }
            let mut bytes = Vec::with_capacity((last + 1 - first) * SLOT);
            for (key, bounds, caught_up) in &self.all[first..=last] {
                bytes.extend(key.map_or([0; SLOT], |key| encode(key, *bounds, *caught_up)));
            }
            self.put(of, first, &bytes)?;
            self.unwritten = self.unwritten.split_off(&(last + 1));
        }
        Ok(())
    }

    /// Writes encoded `slots` to the file, starting at slot number `at`.
    fn put(&mut self, of: &LogBounds, at: usize, slots: &[u8]) -> io::Result<()> {
        self.writes += 1;
        self.file(of)?.write_all_at(&mut [IoSlice::new(slots)], (at * SLOT) as u64)
    }
}

/// Encodes a slot: the CRC-32C of the rest, partition, topic id, start, end, the caught-up epoch plus one, the start of
/// that epoch, zero padding, and the version.
fn encode((topic, partition): Key, bounds: Bounds, caught_up: CaughtUp) -> [u8; SLOT] {
    let mut slot = [0; SLOT];
    slot[4..8].copy_from_slice(&partition.0.to_be_bytes());
    slot[8..24].copy_from_slice(topic.0.as_bytes());
    slot[24..32].copy_from_slice(&bounds.start.0.to_be_bytes());
    slot[32..40].copy_from_slice(&bounds.end.0.to_be_bytes());
    slot[40..44].copy_from_slice(&caught_up.epoch.0.wrapping_add(1).to_be_bytes());
    slot[44..52].copy_from_slice(&caught_up.epoch_start.0.to_be_bytes());
    slot[SLOT - 1] = VERSION;
    let crc = crc_fast::crc32_iscsi(&slot[4..]);
    slot[..4].copy_from_slice(&crc.to_be_bytes());
    slot
}

fn decode(slot: &[u8; SLOT]) -> Option<(Key, Bounds, CaughtUp)> {
    let (crc, rest) = slot.split_first_chunk::<4>()?;
    if u32::from_be_bytes(*crc) != crc_fast::crc32_iscsi(rest) {
        return None;
    }
    let (partition, rest) = rest.split_first_chunk::<4>()?;
    let (topic, rest) = rest.split_first_chunk::<16>()?;
    let (start, rest) = rest.split_first_chunk::<8>()?;
    let (end, rest) = rest.split_first_chunk::<8>()?;
    let (epoch, rest) = rest.split_first_chunk::<4>()?;
    let epoch = LeaderEpoch(i32::from_be_bytes(*epoch).wrapping_sub(1));
    let key = (TopicId(Uuid::from_bytes(*topic)), PartitionIndex(i32::from_be_bytes(*partition)));
    let offset = |bytes: &[u8; 8]| Offset(i64::from_be_bytes(*bytes));
    let caught_up = CaughtUp { epoch, epoch_start: offset(rest.first_chunk::<8>()?) };
    Some((key, Bounds { start: offset(start), end: offset(end) }, caught_up))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::memory::{Failure, Fault, MemoryDisk, Operation};

    const ONE: Key = (TopicId(Uuid::from_u128(7)), PartitionIndex(0));
    const OTHER: Key = (TopicId(Uuid::from_u128(7)), PartitionIndex(1));

    fn open(disk: &MemoryDisk) -> Arc<LogBounds> {
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        disk.create_dir_all(Path::new("/d")).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        LogBounds::open(&disk, Path::new("/d"))
    }

    fn bounds(start: i64, end: i64) -> Bounds {
        Bounds { start: Offset(start), end: Offset(end) }
    }

    #[test]
    fn a_newer_version_is_refused_but_not_a_damaged_slot() {
        let disk = MemoryDisk::new(5);
        open(&disk);
        let check = |slot: &[u8]| {
            crate::disk::replace_file(&disk, Path::new("/d/log-bounds"), slot).unwrap();
            open(&disk).check_version()
        };
        let mut slot = encode(ONE, bounds(0, 1), CaughtUp::NEVER);
        slot[SLOT - 1] = VERSION + 1;
        check(&slot).unwrap();
        let crc = crc_fast::crc32_iscsi(&slot[4..]);
        slot[..4].copy_from_slice(&crc.to_be_bytes());
        assert!(matches!(check(&slot), Err(LogError::Unsupported { .. })));
    }

    #[test]
    fn noted_bounds_survive_a_kill_and_kept_ones_a_power_failure() {
        let disk = MemoryDisk::new(5);
        let known = open(&disk);
        known.keep(ONE.0, ONE.1, bounds(0, 10)).unwrap();
        known.note(OTHER.0, OTHER.1, bounds(3, 9));
        disk.kill();
        let known = open(&disk);
        assert_eq!(
            (known.get(ONE.0, ONE.1), known.get(OTHER.0, OTHER.1)),
            (Some(bounds(0, 10)), Some(bounds(3, 9)))
        );
        known.forget(OTHER.0, OTHER.1);
        known.keep(ONE.0, ONE.1, bounds(0, 4)).unwrap();
        disk.crash();
        let known = open(&disk);
        assert_eq!((known.get(ONE.0, ONE.1), known.get(OTHER.0, OTHER.1)), (Some(bounds(0, 4)), None));
    }

    #[test]
    fn the_epoch_of_a_log_outlasts_changes_of_its_bounds() {
        let disk = MemoryDisk::new(5);
        let known = open(&disk);
        let caught_up = CaughtUp { epoch: LeaderEpoch(3), epoch_start: Offset(7) };
        known.note(OTHER.0, OTHER.1, bounds(0, 5));
        known.note(ONE.0, ONE.1, bounds(0, 7));
        known.note_caught_up(ONE.0, ONE.1, caught_up);
        known.keep(ONE.0, ONE.1, bounds(0, 10)).unwrap();
        disk.crash();
        let known = open(&disk);
        assert_eq!([ONE, OTHER].map(|key| known.caught_up(key.0, key.1)), [caught_up, CaughtUp::NEVER]);
        known.forget(ONE.0, ONE.1);
        known.note(ONE.0, ONE.1, bounds(0, 10));
        assert_eq!(known.caught_up(ONE.0, ONE.1), CaughtUp::NEVER, "it is another log");
    }

    #[test]
    fn bounds_noted_in_memory_share_their_writes() {
        let disk = MemoryDisk::new(5);
        let known = open(&disk);
        known.keep(ONE.0, ONE.1, bounds(0, 1)).unwrap();
        let before = disk.operations();
        (0..1000).for_each(|n| known.note_in_memory(ONE.0, PartitionIndex(n), bounds(0, n.into())));
        known.write_noted();
        assert_eq!(disk.operations() - before, 1);
        known.sync().unwrap();
        known.sync().unwrap();
        assert_eq!(disk.operations() - before, 2, "nothing was left to sync");
        known.forget(OTHER.0, OTHER.1);
        known.note_in_memory(ONE.0, PartitionIndex(5000), bounds(1, 2));
        known.keep(ONE.0, PartitionIndex(5000), bounds(1, 2)).unwrap();
        disk.crash();
        let known = open(&disk);
        let found = [1, 999, 5000].map(|n| known.get(ONE.0, PartitionIndex(n)));
        assert_eq!(found, [None, Some(bounds(0, 999)), Some(bounds(1, 2))]);
        assert_eq!(disk.content(Path::new("/d/log-bounds")).unwrap().len(), 1000 * SLOT);
    }

    #[test]
    fn one_relaxed_log_ends_the_claim_that_nothing_is_lost() {
        let disk = MemoryDisk::new(5);
        open(&disk).begin(BrokerEpoch(5)).unwrap();
        disk.crash();
        let known = open(&disk);
        assert_eq!(known.lossless_epoch(), Some(BrokerEpoch(5)));
        known.begin(BrokerEpoch(6)).unwrap();
        known.allow_unsynced_acks().unwrap();
        assert_eq!(open(&disk).lossless_epoch(), None);
        known.begin(BrokerEpoch(7)).unwrap();
        disk.crash();
        assert_eq!(open(&disk).lossless_epoch(), None, "a new registration in the same run syncs nothing");
    }

    #[test]
    fn lowering_bounds_works_on_a_full_disk() {
        let disk = MemoryDisk::new(5);
        let known = open(&disk);
        known.lower(ONE.0, ONE.1, bounds(0, 4)).unwrap();
        assert_eq!(known.get(ONE.0, ONE.1), None, "there was nothing to lower");
        known.keep(ONE.0, ONE.1, bounds(0, 10)).unwrap();
        known.keep(OTHER.0, OTHER.1, bounds(0, 20)).unwrap();
        disk.inject(Fault {
            operation: Some(Operation::Write),
            path: NAME.to_owned(),
            after: 0,
            times: 1,
            failure: Failure::Error(io::ErrorKind::StorageFull),
        });
        known.lower(ONE.0, ONE.1, bounds(0, 4)).unwrap();
        disk.crash();
        let known = open(&disk);
        assert_eq!((known.get(ONE.0, ONE.1), known.get(OTHER.0, OTHER.1)), (None, None));
    }

    #[test]
    fn a_damaged_slot_says_nothing_and_is_used_again() {
        let disk = MemoryDisk::new(5);
        let known = open(&disk);
        known.note(ONE.0, ONE.1, bounds(0, 10));
        known.note(OTHER.0, OTHER.1, bounds(0, 20));
        disk.flip(Path::new("/d/log-bounds"), 35, 0);
        let known = open(&disk);
        assert_eq!((known.get(ONE.0, ONE.1), known.get(OTHER.0, OTHER.1)), (None, Some(bounds(0, 20))));
        known.note(ONE.0, ONE.1, bounds(0, 11));
        assert_eq!(disk.content(Path::new("/d/log-bounds")).unwrap().len(), 2 * SLOT);
    }

    #[test]
    fn bounds_are_unknown_after_another_process_used_the_directory() {
        let disk = MemoryDisk::new(5);
        let known = open(&disk);
        known.note(ONE.0, ONE.1, bounds(0, 10));
        known.begin(BrokerEpoch(5)).unwrap();
        known.check(false, None);
        assert!(known.get(ONE.0, ONE.1).is_some(), "it was killed");
        known.close(BrokerEpoch(5)).unwrap();
        known.check(true, Some(BrokerEpoch(5)));
        assert!(known.get(ONE.0, ONE.1).is_some(), "it was closed");
        known.check(false, None);
        assert!(known.get(ONE.0, ONE.1).is_some(), "and opened, and killed: a controller begins no epoch");
        known.check(true, Some(BrokerEpoch(9)));
        assert!(known.get(ONE.0, ONE.1).is_none(), "Kafka was here");
        assert!(open(&disk).get(ONE.0, ONE.1).is_none());
    }
}
