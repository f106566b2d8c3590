//! Write buffers: appends that would have to create or open a file stay in memory until a background thread writes
//! them. The journal makes them durable meanwhile.
//!
//! A [`BufferedFile`] stands for a segment's `.log` file while the last bytes of it are in memory, or the log has no
//! folder yet. Reads see all bytes. Every other operation flushes the buffer first, and so does [`crate::Journal`]
//! before it drops the entries that cover them.
//!
//! - A log has at most one buffer, for its active segment. [`WriteBuffers`] holds it until it is flushed.
//! - A flush that finds the disk full loses nothing, and can be repeated.
//! - Appends and reads never wait for a flush.
//! - A buffer whose folder cannot be created, or whose log is deleted on a full disk, is *abandoned*: its log fails,
//!   and the journal goes on without it.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use chronik_types::{Offset, TopicId};
use foldhash::fast::FixedState;
use indexmap::IndexMap;
use parking_lot::Mutex;

use super::{Kind, SegmentFiles};
use crate::checkpoint::partition_metadata;
use crate::disk::{File, Mode, Space, is_full, is_obstruction, map_parallel};
use crate::error::LogError;
use crate::files::Files;

/// The most bytes that are buffered for a log whose file exists. Beyond that, opening the file costs little by
/// comparison.
pub(crate) const BUFFER_BYTES_MAX: usize = 64 << 10;
/// Nothing is buffered unless this much disk space and this many inodes remain after all buffers are flushed, so that
/// a disk that fills up refuses the append and not the flush.
const MARGIN: Space = Space { available_bytes: 1 << 30, total_bytes: 0, available_inodes: 1 << 14 };
/// The disk space and inodes that a new log takes beside its batches: a folder and two files.
const NEW_LOG: (u64, u64) = (3 * 4096, 3);
/// The memory that a buffer takes beside its batches, in bytes.
const OVERHEAD: usize = 256;
/// The registry keeps room for this many buffers however few there are.
const KEPT_CAPACITY: usize = 1024;
/// The most files whose last pages one thread reads at a time.
const PREFETCHED_MAX: usize = 32;

/// The write buffers of a log directory.
#[derive(Debug)]
pub(crate) struct WriteBuffers {
    files: Arc<Files>,
    /// Whether the file system can be synced as a whole, which also reports failed writes to closed files.
    can_sync_whole: bool,
    bytes_max: usize,
    /// The memory of all buffers, in bytes.
    bytes: AtomicUsize,
    /// How many buffers the free disk space allows.
    count_max: AtomicUsize,
    /// How many files flushes have closed without a sync.
    closed_unsynced: AtomicUsize,
    registry: Mutex<Registry>,
}

#[derive(Debug, Default)]
struct Registry {
    by_log: IndexMap<Arc<str>, Arc<BufferedFile>, FixedState>,
    /// The logs that had no folder when their buffer was made, oldest first.
    new: VecDeque<Weak<BufferedFile>>,
    /// Held so that their logs keep failing, and do not take the missing bytes for written.
    abandoned: Vec<Arc<BufferedFile>>,
    /// Why folders could not be created, until [`WriteBuffers::take_obstructions`].
    obstructions: Vec<LogError>,
}

impl Registry {
    fn remove(&mut self, log: &str) {
        self.by_log.swap_remove(log);
        if self.by_log.len() < self.by_log.capacity() / 4 && self.by_log.capacity() > KEPT_CAPACITY {
            self.by_log.shrink_to_fit();
        }
    }
}

/// A segment's `.log` file whose last bytes are in memory.
#[derive(Debug)]
pub(crate) struct BufferedFile {
    owner: Weak<WriteBuffers>,
    files: Arc<Files>,
    log: Arc<str>,
    segment: Arc<SegmentFiles>,
    /// Never held during disk I/O.
    buffer: Mutex<Buffer>,
    /// Held during a flush or a sync.
    flushed: Mutex<Flushed>,
}

#[derive(Debug)]
struct Buffer {
    /// The position of `bytes`. The file has everything before it, and after a crash perhaps some of them.
    position: u32,
    bytes: Vec<u8>,
    /// The topic id for `partition.metadata`, until the log's folder and files exist.
    missing: Option<TopicId>,
    /// Everything is in the file, and no more is accepted.
    is_closed: bool,
    abandoned: Option<Box<Abandoned>>,
}

/// Why the bytes of a buffer have been dropped without reaching its file.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{reason}")]
struct Abandoned {
    kind: io::ErrorKind,
    reason: String,
}

impl Abandoned {
    fn error(&self) -> io::Error {
        io::Error::new(self.kind, self.clone())
    }
}

impl Buffer {
    fn refuse_if_abandoned(&self) -> io::Result<()> {
        self.abandoned.as_ref().map_or(Ok(()), |abandoned| Err(abandoned.error()))
    }
}

/// Ignores the error of an abandoned buffer's flush, which concerns only the log of that buffer.
pub(crate) fn unless_abandoned(flushed: io::Result<()>) -> io::Result<()> {
    match flushed {
        Err(error) if error.get_ref().is_some_and(|source| source.is::<Abandoned>()) => Ok(()),
        other => other,
    }
}

/// The files that flushes have written and that are not synced.
#[derive(Debug, Default)]
struct Flushed {
    metadata: Unsynced,
    log: Unsynced,
    has_failed: bool,
}

#[derive(Debug, Default)]
enum Unsynced {
    #[default]
    No,
    /// Held open, so that its sync reports a failed write.
    Open(Arc<dyn File>),
    /// Closed for lack of file descriptors; see [`WriteBuffers::take_closed_unsynced`].
    Closed,
}

impl WriteBuffers {
    /// Creates buffers of at most `bytes_max` together. None is made before [`WriteBuffers::set_space`].
    pub(crate) fn new(files: &Arc<Files>, can_sync_whole: bool, bytes_max: usize) -> Arc<WriteBuffers> {
        Arc::new(WriteBuffers {
            files: Arc::clone(files),
            can_sync_whole,
            bytes_max,
            bytes: AtomicUsize::new(0),
            count_max: AtomicUsize::new(0),
            closed_unsynced: AtomicUsize::new(0),
            registry: Mutex::default(),
        })
    }

    /// Limits the buffers to what the disk has room for. `None` forbids new ones.
    pub(crate) fn set_space(&self, space: Option<Space>) {
        let count = space.map_or(0, |space| {
            let bytes = space.available_bytes.saturating_sub(MARGIN.available_bytes + self.bytes_max as u64);
            let inodes = space.available_inodes.saturating_sub(MARGIN.available_inodes);
            (bytes / NEW_LOG.0).min(inodes / NEW_LOG.1)
        });
        self.count_max.store(usize::try_from(count).unwrap_or(usize::MAX), Ordering::Relaxed);
    }

    /// Whether `len` more bytes may be buffered.
    pub(crate) fn has_room(&self, len: usize) -> bool {
        self.has_room_for(1, len)
    }

    /// Whether `count` more buffers with `len` bytes together may be made.
    pub(crate) fn has_room_for(&self, count: usize, len: usize) -> bool {
        self.bytes.load(Ordering::Relaxed) + count * OVERHEAD + len <= self.bytes_max
            && self.count() + count <= self.count_max.load(Ordering::Relaxed)
    }

    /// The number of logs with a buffer.
    pub(crate) fn count(&self) -> usize {
        self.registry.lock().by_log.len()
    }

    /// Makes a buffer for what follows `position` in the active segment of `log`. With `missing`, the log has no folder
    /// yet and belongs to that topic.
    pub(crate) fn begin(
        self: &Arc<Self>,
        log: &str,
        segment: &Arc<SegmentFiles>,
        position: u32,
        missing: Option<TopicId>,
        parts: &[IoSlice<'_>],
    ) -> Arc<BufferedFile> {
        let file = Arc::new(BufferedFile {
            owner: Arc::downgrade(self),
            files: Arc::clone(&self.files),
            log: log.into(),
            segment: Arc::clone(segment),
            buffer: Mutex::new(Buffer {
                position,
                bytes: Vec::new(),
                missing,
                is_closed: false,
                abandoned: None,
            }),
            flushed: Mutex::default(),
        });
        self.bytes.fetch_add(OVERHEAD, Ordering::Relaxed);
        self.extend(&mut file.buffer.lock(), parts);
        *segment.buffered.lock() = Arc::downgrade(&file);
        let mut registry = self.registry.lock();
        registry.new.extend(missing.map(|_| Arc::downgrade(&file)));
        let former = registry.by_log.insert(Arc::clone(&file.log), Arc::clone(&file));
        assert!(former.is_none(), "a log has at most one write buffer");
        file
    }

    /// Appends to `file` at `position`. Returns false if it takes no more, in which case the caller flushes it.
    pub(crate) fn append(&self, file: &BufferedFile, position: u32, parts: &[IoSlice<'_>]) -> bool {
        let len: usize = parts.iter().map(|part| part.len()).sum();
        let has_room = self.has_room(len);
        let mut buffer = file.buffer.lock();
        let fits = buffer.missing.is_some() || buffer.bytes.len() + len <= BUFFER_BYTES_MAX;
        if buffer.is_closed || buffer.abandoned.is_some() || !has_room || !fits {
            return false;
        }
        assert_eq!(buffer.position as usize + buffer.bytes.len(), position as usize, "appends leave no gap");
        self.extend(&mut buffer, parts);
        true
    }

    fn extend(&self, buffer: &mut Buffer, parts: &[IoSlice<'_>]) {
        let len = parts.iter().map(|part| part.len()).sum();
        buffer.bytes.reserve(len);
        for part in parts {
            buffer.bytes.extend_from_slice(part);
        }
        self.bytes.fetch_add(len, Ordering::Relaxed);
    }

    /// Returns the buffer of one log, if it has one for a segment that starts below `below`.
    pub(crate) fn of(&self, log: &str, below: Offset) -> Option<Arc<BufferedFile>> {
        self.registry.lock().by_log.get(log).filter(|file| file.segment.base() < below).cloned()
    }

    /// Returns all buffers.
    pub(crate) fn all(&self) -> Vec<Arc<BufferedFile>> {
        self.registry.lock().by_log.values().cloned().collect()
    }

    /// An upper bound on the number of logs that have no folder yet.
    pub(crate) fn new_count(&self) -> usize {
        self.registry.lock().new.len()
    }

    /// Creates the files of the `count` oldest logs that have none. Blocks.
    pub(crate) fn flush_new(&self, count: usize) -> io::Result<()> {
        let next = || {
            let mut registry = self.registry.lock();
            let next = registry.new.pop_front();
            if registry.new.is_empty() {
                registry.new = VecDeque::new();
            }
            next
        };
        let files = std::iter::from_fn(next).take(count).filter_map(|file| file.upgrade());
        files.filter(|file| file.is_missing()).try_for_each(|file| unless_abandoned(file.flush()))
    }

    /// Flushes `buffers` on several threads. An append to a page that is not cached waits for the disk to read it, so
    /// each thread requests the pages of several files before it writes the first. Blocks.
    pub(crate) fn flush_parallel(&self, buffers: &[Arc<BufferedFile>]) -> io::Result<()> {
        let flush = |group: &[Arc<BufferedFile>]| {
            let opened: Vec<_> = group.iter().map(|buffer| buffer.prefetch_end()).collect();
            group
                .iter()
                .zip(opened)
                .try_for_each(|(buffer, opened)| unless_abandoned(buffer.flush_to(opened)))
        };
        let groups = buffers.chunks(self.files.uncounted_max().min(PREFETCHED_MAX)).collect();
        map_parallel(&**self.files.disk(), groups, flush).into_iter().collect()
    }

    /// Drops the buffer of a deleted log, if it has one. Waits for a flush of it that is running.
    pub(crate) fn abandon(&self, log: &str) {
        if let Some(file) = self.of(log, Offset(i64::MAX)) {
            let _flushed = file.flushed.lock();
            file.abandon(
                self,
                Abandoned { kind: io::ErrorKind::NotFound, reason: "the log is deleted".to_owned() },
            );
        }
    }

    /// Returns an error for each log whose folder could not be created since the last call.
    pub(crate) fn take_obstructions(&self) -> Vec<LogError> {
        std::mem::take(&mut self.registry.lock().obstructions)
    }

    /// Whether a flush has closed a file without syncing it since the last call. The kernel may forget a failed write
    /// to such a file, so the caller must sync the whole file system, which does report it.
    pub(crate) fn take_closed_unsynced(&self) -> bool {
        self.closed_unsynced.swap(0, Ordering::AcqRel) > 0
    }

    /// How many files have been closed without a sync since [`WriteBuffers::take_closed_unsynced`].
    pub(crate) fn closed_unsynced(&self) -> usize {
        self.closed_unsynced.load(Ordering::Acquire)
    }
}

impl BufferedFile {
    /// The name of the log's folder.
    pub(crate) fn log(&self) -> &Arc<str> {
        &self.log
    }

    /// The segment that the buffer belongs to.
    pub(crate) fn segment(&self) -> &Arc<SegmentFiles> {
        &self.segment
    }

    /// Whether the log's folder and files do not exist yet.
    pub(crate) fn is_missing(&self) -> bool {
        self.buffer.lock().missing.is_some()
    }

    /// Writes one file, and holds on to it if there are enough descriptors.
    fn write(
        owner: &WriteBuffers,
        file: Arc<dyn File>,
        is_held: bool,
        bytes: &[u8],
        at: u32,
    ) -> io::Result<Unsynced> {
        file.write_all_at(&mut [IoSlice::new(bytes)], u64::from(at))?;
        if is_held {
            return Ok(Unsynced::Open(file));
        }
        if owner.can_sync_whole {
            owner.closed_unsynced.fetch_add(1, Ordering::AcqRel);
        } else {
            // A sync is never repeated, even if it failed for lack of space.
            file.sync_data().map_err(io::Error::other)?;
        }
        Ok(Unsynced::Closed)
    }

    /// Begins to read the page that a flush will append to. Returns the file if it was opened outside the cache. An
    /// error is left for the flush to find.
    fn prefetch_end(&self) -> Option<Arc<dyn File>> {
        // A file is only renamed or replaced after a flush has closed its buffer.
        let _flushed = self.flushed.lock();
        let position = {
            let buffer = self.buffer.lock();
            (!buffer.is_closed && buffer.missing.is_none() && buffer.abandoned.is_none())
                .then_some(u64::from(buffer.position))?
        };
        if !self.files.is_crowded() {
            self.on_disk().ok()?.prefetch(position);
            return None;
        }
        let file = self.files.disk().open(&self.segment.path(Kind::Log), Mode::Write).ok()?;
        file.prefetch(position);
        Some(file)
    }

    /// Like [`File::flush`]. `opened` is the result of [`BufferedFile::prefetch_end`].
    fn flush_to(&self, opened: Option<Arc<dyn File>>) -> io::Result<()> {
        let Some(owner) = self.owner.upgrade() else { return Err(io::Error::other("the log is closed")) };
        let flushed = &mut *self.flushed.lock();
        self.buffer.lock().refuse_if_abandoned()?;
        let Err(error) = self.flush_locked(&owner, flushed, opened) else { return Ok(()) };
        // Only a follower acknowledges batches before their folder exists, and the log's bounds will show their loss.
        // Batches for a folder that does exist may have no other copy, so the journal must keep them.
        if is_obstruction(&error) && self.is_missing() {
            // An error without a kind of its own counts as a name that is taken.
            let is_known = is_obstruction(&error.kind().into());
            let kind = if is_known { error.kind() } else { io::ErrorKind::AlreadyExists };
            let abandoned = Abandoned { kind, reason: error.to_string() };
            self.abandon(&owner, abandoned.clone());
            let obstruction = LogError::io("create", &self.segment.path(Kind::Log), error);
            owner.registry.lock().obstructions.push(obstruction);
            return Err(abandoned.error());
        }
        flushed.has_failed |= !is_full(&error);
        owner.set_space(None);
        Err(error)
    }

    /// Drops the bytes, and makes every later flush and read fail. The caller holds the lock of flushes.
    fn abandon(&self, owner: &WriteBuffers, why: Abandoned) {
        let mut buffer = self.buffer.lock();
        if buffer.is_closed || buffer.abandoned.is_some() {
            return;
        }
        owner.bytes.fetch_sub(std::mem::take(&mut buffer.bytes).len() + OVERHEAD, Ordering::Relaxed);
        buffer.abandoned = Some(Box::new(why));
        let registry = &mut *owner.registry.lock();
        // A segment that only its buffer refers to has no log any more.
        if registry.abandoned.len() == registry.abandoned.capacity() {
            registry.abandoned.retain(|file| Arc::strong_count(&file.segment) > 1);
        }
        registry.abandoned.extend(registry.by_log.swap_remove(&self.log));
    }

    fn flush_locked(
        &self,
        owner: &WriteBuffers,
        flushed: &mut Flushed,
        opened: Option<Arc<dyn File>>,
    ) -> io::Result<()> {
        refuse_if(flushed.has_failed)?;
        let (position, bytes, missing) = {
            let buffer = self.buffer.lock();
            if buffer.is_closed {
                return Ok(());
            }
            (buffer.position, buffer.bytes.clone(), buffer.missing)
        };
        let files = &*self.files;
        let is_held = !self.files.is_crowded();
        let path = self.segment.path(Kind::Log);
        if let Some((topic_id, dir)) = missing.zip(path.parent()) {
            files.disk().create_dir_all(dir)?;
            let path = dir.join(partition_metadata::NAME);
            let text = partition_metadata::format(topic_id);
            let file = if is_held {
                files.open(&path, Mode::Truncate)
            } else {
                files.disk().open(&path, Mode::Truncate)
            }?;
            flushed.metadata = Self::write(owner, file, is_held, text.as_bytes(), 0)?;
        }
        let (log, is_held) = match (&flushed.log, missing) {
            (Unsynced::Open(file), _) => (Arc::clone(file), true),
            (_, Some(_)) if is_held => (self.segment.create_log(files)?, true),
            (_, None) if is_held => (self.segment.log_on_disk(files)?, true),
            (_, Some(_)) => (files.disk().open(&path, Mode::Truncate)?, false),
            (_, None) => (opened.map_or_else(|| files.disk().open(&path, Mode::Write), Ok)?, false),
        };
        flushed.log = Self::write(owner, log, is_held, &bytes, position)?;
        let mut buffer = self.buffer.lock();
        buffer.bytes = buffer.bytes.split_off(bytes.len());
        (buffer.position, buffer.missing) = (position + bytes.len() as u32, None);
        buffer.is_closed = buffer.bytes.is_empty();
        owner.bytes.fetch_sub(bytes.len() + usize::from(buffer.is_closed) * OVERHEAD, Ordering::Relaxed);
        if buffer.is_closed {
            // In this order, because the log makes a new buffer as soon as its segment has none.
            owner.registry.lock().remove(&self.log);
            *self.segment.buffered.lock() = Weak::new();
        }
        Ok(())
    }

    fn sync_file(&self, unsynced: &Unsynced, path: &Path) -> io::Result<()> {
        match unsynced {
            Unsynced::No => Ok(()),
            Unsynced::Open(file) => file.sync_data(),
            Unsynced::Closed => match self.files.patient().disk().open(path, Mode::Write) {
                // The segment or the log has been deleted.
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                file => file?.sync_data(),
            },
        }
    }

    /// Copies the buffered bytes of a range. Returns them, and how many bytes of the range come before them.
    fn buffered(&self, at: u64, len: usize) -> io::Result<(usize, Vec<u8>)> {
        let buffer = self.buffer.lock();
        buffer.refuse_if_abandoned()?;
        let position = u64::from(buffer.position);
        if buffer.is_closed || at + len as u64 <= position {
            return Ok((len, Vec::new()));
        }
        let before = position.saturating_sub(at) as usize;
        let from = at.saturating_sub(position) as usize;
        let bytes = buffer.bytes.get(from..).unwrap_or_default();
        Ok((before, bytes[..bytes.len().min(len - before)].to_vec()))
    }

    fn on_disk(&self) -> io::Result<Arc<dyn File>> {
        self.segment.log_on_disk(&self.files)
    }
}

impl File for BufferedFile {
    fn read_append(&self, into: &mut Vec<u8>, at: u64, len: usize) -> io::Result<usize> {
        let (before, bytes) = self.buffered(at, len)?;
        let read = if before > 0 { self.on_disk()?.read_append(into, at, before)? } else { 0 };
        if read < before {
            return Ok(read);
        }
        into.extend_from_slice(&bytes);
        Ok(read + bytes.len())
    }

    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        let (before, bytes) = self.buffered(at, buf.len())?;
        let read = if before > 0 { self.on_disk()?.read_at(&mut buf[..before], at)? } else { 0 };
        if read < before {
            return Ok(read);
        }
        buf[read..read + bytes.len()].copy_from_slice(&bytes);
        Ok(read + bytes.len())
    }

    fn write_all_at(&self, parts: &mut [IoSlice<'_>], at: u64) -> io::Result<()> {
        self.flush()?;
        self.on_disk()?.write_all_at(parts, at)
    }

    fn flush(&self) -> io::Result<()> {
        self.flush_to(None)
    }

    /// Syncs what has been flushed.
    fn sync_data(&self) -> io::Result<()> {
        let flushed = &mut *self.flushed.lock();
        refuse_if(flushed.has_failed)?;
        let path = self.segment.path(Kind::Log);
        let synced = self
            .sync_file(&flushed.metadata, &path.with_file_name(partition_metadata::NAME))
            .and_then(|()| self.sync_file(&flushed.log, &path));
        *flushed = Flushed { has_failed: synced.is_err(), ..Flushed::default() };
        synced
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.flush()?;
        self.on_disk()?.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        let buffer = self.buffer.lock();
        let len = (!buffer.is_closed).then(|| u64::from(buffer.position) + buffer.bytes.len() as u64);
        drop(buffer);
        len.map_or_else(|| self.on_disk()?.len(), Ok)
    }

    fn is_cached(&self, at: u64, len: usize) -> bool {
        let buffer = self.buffer.lock();
        let before = if buffer.is_closed {
            len
        } else {
            len.min(u64::from(buffer.position).saturating_sub(at) as usize)
        };
        drop(buffer);
        before == 0
            || self.segment.is_log_open() && self.on_disk().is_ok_and(|file| file.is_cached(at, before))
    }
}

fn refuse_if(has_failed: bool) -> io::Result<()> {
    if has_failed { Err(io::Error::other("an earlier write or sync of the file failed")) } else { Ok(()) }
}
