//! A bounded cache of open file handles over a [`Disk`], shared by all logs of a process.
//!
//! A segment asks the cache for its file on every use. On a miss the file is opened and one that was not used recently
//! is closed (second-chance eviction). Holding an `Arc<dyn File>` keeps a file open regardless. Logs hold files with
//! unsynced data until the sync, since closing them could lose the error that the sync would report.
//!
//! Connections need file descriptors too, so the number of held files is also limited. Near the limit, logs sync their
//! writes immediately. Beyond it, opening fails as if the process were out of descriptors
//! ([`crate::disk::is_exhausted`]).

mod retrying;

use std::io;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use crate::lock::Mutex;

use crate::disk::{Disk, File, Mode};
use crate::set_aside::SetAside;
use retrying::RetryingDisk;

/// The minimum limit on held files, however small the cache is.
const HELD_MIN: usize = 128;
/// The most attempts that [`Files::preferred`] makes to get a descriptor. They are bounded because the waiting thread
/// also delays other clients.
const ATTEMPTS_MAX: u32 = 50;
/// The maximum number of cache entries that one eviction scan visits.
const SCAN_MAX: usize = 256;

/// A disk and the open files on it. One for all logs of a process.
#[derive(Debug)]
pub struct Files {
    disk: Arc<dyn Disk>,
    idle_max: usize,
    held_max: usize,
    /// The number of files opened through this cache that are still open, in the cache or held elsewhere.
    held: Arc<AtomicUsize>,
    clock: Arc<Mutex<Clock>>,
    /// The folders that hold truncated records or stray logs.
    pub set_aside: Arc<SetAside>,
}

/// An open file that counts toward the limit on held files.
#[derive(Debug)]
struct Held {
    file: Arc<dyn File>,
    count: Arc<AtomicUsize>,
    /// Whether a sync has failed. The kernel reports the failure only once, but both the log and the journal must see
    /// it.
    has_failed: Mutex<bool>,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Ordering::Relaxed);
    }
}

impl File for Held {
    fn read_append(&self, into: &mut Vec<u8>, at: u64, len: usize) -> io::Result<usize> {
        self.file.read_append(into, at, len)
    }

    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.file.read_at(buf, at)
    }

    fn write_all_at(&self, parts: &mut [io::IoSlice<'_>], at: u64) -> io::Result<()> {
        self.file.write_all_at(parts, at)
    }

    fn write_back(&self) -> io::Result<()> {
        self.file.write_back()
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut has_failed = self.has_failed.lock();
        if *has_failed {
            return Err(io::Error::other("an earlier sync of the file failed"));
        }
        self.file.sync_data().inspect_err(|_| *has_failed = true)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn is_cached(&self, at: u64, len: usize) -> bool {
        self.file.is_cached(at, len)
    }

    fn advise_unneeded(&self, at: u64, len: usize) {
        self.file.advise_unneeded(at, len);
    }

    fn evict(&self, at: u64) -> bool {
        self.file.evict(at)
    }

    fn descriptor(&self, end: u64) -> Option<BorrowedFd<'_>> {
        self.file.descriptor(end)
    }
}

#[derive(Debug, Default)]
struct Clock {
    handles: Vec<Weak<Handle>>,
    hand: usize,
}

/// The cache slot of one file, which may be open or closed.
#[derive(Debug, Default)]
pub(crate) struct Handle {
    file: Mutex<Option<Arc<dyn File>>>,
    used: AtomicBool,
}

impl Files {
    /// Creates a cache that keeps at most `idle_max` (at least 1) idle files open. All open files together, including
    /// those that wait for a sync, are limited to twice that, but at least 128.
    pub fn new(disk: Arc<dyn Disk>, idle_max: usize) -> Arc<Files> {
        let held_max = (2 * idle_max).max(HELD_MIN);
        let idle_max = idle_max.max(1);
        Arc::new(Files {
            disk,
            idle_max,
            held_max,
            held: Arc::default(),
            clock: Arc::default(),
            set_aside: Arc::default(),
        })
    }

    /// Returns a view of this cache for operations that must not fail halfway. It ignores the limit on held files and
    /// waits when descriptors run out.
    pub(crate) fn retrying(&self) -> Arc<Files> {
        let disk = self.waiting(u32::MAX);
        let held = Arc::clone(&self.held);
        let clock = Arc::clone(&self.clock);
        Arc::new(Files {
            disk,
            idle_max: self.idle_max,
            held_max: usize::MAX,
            held,
            clock,
            set_aside: Arc::clone(&self.set_aside),
        })
    }

    /// Returns a separate cache for a log that must keep working when descriptors run out. It keeps up to 128 idle
    /// files open, and idle files of this cache are closed to make room for them.
    pub fn preferred(&self) -> Arc<Files> {
        let held = Arc::default();
        let clock = Arc::default();
        Arc::new(Files {
            disk: self.waiting(ATTEMPTS_MAX),
            idle_max: HELD_MIN,
            held_max: usize::MAX,
            held,
            clock,
            set_aside: Arc::clone(&self.set_aside),
        })
    }

    fn waiting(&self, attempts_max: u32) -> Arc<RetryingDisk> {
        Arc::new(RetryingDisk { disk: Arc::clone(&self.disk), clock: Arc::clone(&self.clock), attempts_max })
    }

    /// Returns the underlying disk.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// How many files the cache holds open.
    pub fn open_count(&self) -> usize {
        let clock = self.clock.lock();
        clock.handles.iter().filter_map(Weak::upgrade).filter(|handle| handle.file.lock().is_some()).count()
    }

    /// Whether the open files, cached ones included, have reached half the limit, so syncs should not be delayed any
    /// further.
    pub fn is_crowded(&self) -> bool {
        self.held.load(Ordering::Relaxed) >= self.held_max / 2
    }

    /// Whether one more file may be held for seconds, as the journal does.
    pub(crate) fn may_hold_more(&self) -> bool {
        self.held.load(Ordering::Relaxed) < self.held_max / 4 * 3
    }

    /// Closes idle files if the limit on held files is near. Returns whether a log may keep its files open until its
    /// next sync.
    pub(crate) fn keep_room(&self) -> bool {
        let has_room = || self.held.load(Ordering::Relaxed) < self.held_max - self.held_max / 8;
        has_room() || {
            self.clock.lock().close(self.idle_max, SCAN_MAX);
            has_room()
        }
    }

    /// Closes the files that have not been used since the last call and are not held elsewhere.
    pub fn close_idle(&self) {
        let mut clock = self.clock.lock();
        let most = clock.handles.len();
        clock.close(0, most);
    }

    /// Opens a file that counts toward the limit on held files. For a file that is closed again at once, use the disk
    /// directly.
    ///
    /// Errors: I/O errors, or `EMFILE` if the limit is reached.
    pub(crate) fn open(&self, path: &Path, mode: Mode) -> io::Result<Arc<dyn File>> {
        if self.held.load(Ordering::Relaxed) >= self.held_max {
            self.clock.lock().close_all();
            if self.held.load(Ordering::Relaxed) >= self.held_max {
                return Err(rustix::io::Errno::MFILE.into());
            }
        }
        let file = self.disk.open(path, mode)?;
        self.held.fetch_add(1, Ordering::Relaxed);
        Ok(Arc::new(Held { file, count: Arc::clone(&self.held), has_failed: Mutex::default() }))
    }

    /// Returns a handle's file. If the file is closed, it is opened at `path`, which must exist.
    pub(crate) fn get(
        &self,
        handle: &Arc<Handle>,
        path: impl FnOnce() -> Box<Path>,
    ) -> io::Result<Arc<dyn File>> {
        let mut slot = handle.file.lock();
        handle.used.store(true, Ordering::Relaxed);
        if let Some(file) = &*slot {
            return Ok(file.clone());
        }
        let file = self.open(&path(), Mode::Write)?;
        *slot = Some(file.clone());
        drop(slot);
        self.admit(handle);
        Ok(file)
    }

    /// Creates a file and adds it to the cache.
    pub(crate) fn create(&self, handle: &Arc<Handle>, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = self.open(path, Mode::Truncate)?;
        *handle.file.lock() = Some(file.clone());
        handle.used.store(true, Ordering::Relaxed);
        self.admit(handle);
        Ok(file)
    }

    /// Adds an open file to the cache, and evicts others if the cache is over its size.
    fn admit(&self, handle: &Arc<Handle>) {
        let mut clock = self.clock.lock();
        clock.handles.push(Arc::downgrade(handle));
        // Two passes suffice, because the first clears every used flag. The scan is capped, since most files may be
        // held elsewhere and then cannot be closed.
        let most = (2 * clock.handles.len()).min(SCAN_MAX);
        clock.close(self.idle_max, most);
    }
}

impl Clock {
    /// Closes every idle file.
    fn close_all(&mut self) {
        // Two passes, because the first only clears the used flags.
        self.close(0, 2 * self.handles.len());
    }

    /// Closes idle files until at most `idle_max` are cached, visiting at most `most` entries.
    fn close(&mut self, idle_max: usize, most: usize) {
        for _ in 0..most {
            if self.handles.len() <= idle_max {
                return;
            }
            let at = self.hand % self.handles.len();
            let is_closed = self.handles[at].upgrade().is_none_or(|handle| handle.close_if_idle());
            if is_closed {
                self.handles.swap_remove(at);
                self.hand = at;
            } else {
                self.hand = at + 1;
            }
        }
    }
}

impl Handle {
    /// Whether the file is open. Does not wait for a thread that is opening it.
    pub(crate) fn is_open(&self) -> bool {
        self.file.try_lock().is_some_and(|file| file.is_some())
    }

    /// Drops the cache's reference to the file, which closes once nobody else holds it.
    pub(crate) fn close(&self) {
        *self.file.lock() = None;
    }

    /// Closes the file if it was not used since the last call and is not held elsewhere. Never waits for a handle that
    /// is in use. Returns whether the file is closed.
    fn close_if_idle(&self) -> bool {
        if self.used.swap(false, Ordering::Relaxed) {
            return false;
        }
        let Some(mut file) = self.file.try_lock() else { return false };
        let is_held_elsewhere = file.as_ref().is_some_and(|file| Arc::strong_count(file) > 1);
        if !is_held_elsewhere {
            *file = None;
        }
        !is_held_elsewhere
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::memory::{Failure, Fault, MemoryDisk, Operation};

    #[test]
    fn no_more_than_the_bound_stay_open() {
        let disk = MemoryDisk::shared(1);
        let files = Files::new(disk.clone(), 3);
        let handles: Vec<Arc<Handle>> = (0..10).map(|_| Arc::new(Handle::default())).collect();
        for (n, handle) in handles.iter().enumerate() {
            files.create(handle, Path::new(&format!("/f{n}"))).unwrap();
            assert!(files.open_count() <= 3);
        }
        for round in 0..3 {
            for (n, handle) in handles.iter().enumerate() {
                let file = files.get(handle, || Path::new(&format!("/f{n}")).into()).unwrap();
                file.set_len(round).unwrap();
                assert!(files.open_count() <= 3);
            }
        }
        drop(handles);
        assert_eq!(files.open_count(), 0);
    }

    #[test]
    fn what_others_hold_is_bounded_too_and_idle_files_make_way() {
        let files = Files::new(MemoryDisk::shared(1), 1);
        let idle: Vec<Arc<Handle>> = (0..3).map(|_| Arc::default()).collect();
        for (n, handle) in idle.iter().enumerate() {
            files.create(handle, Path::new(&format!("/idle{n}"))).unwrap();
        }
        let open = |n: usize| files.open(Path::new(&format!("/held{n}")), Mode::Truncate);
        let mut held: Vec<_> = (0..HELD_MIN).map(|n| open(n).unwrap()).collect();
        assert!(files.is_crowded());
        assert!(crate::disk::is_exhausted(&open(HELD_MIN).unwrap_err()));
        held.pop();
        open(HELD_MIN).unwrap();
        drop(held);
        assert!(!files.is_crowded());
    }

    #[test]
    fn files_are_closed_for_preferred_ones() {
        let disk = MemoryDisk::new(1);
        let files = Files::new(Arc::new(disk.clone()), 10);
        let preferred = files.preferred();
        let idle = Arc::default();
        let kept = Arc::default();
        files.create(&idle, Path::new("/idle")).unwrap();
        preferred.create(&kept, Path::new("/kept")).unwrap();
        let failure = Failure::Error(io::ErrorKind::OutOfMemory);
        disk.inject(Fault {
            operation: Some(Operation::Create),
            path: "new".into(),
            after: 0,
            times: 1,
            failure,
        });
        preferred.disk().open(Path::new("/new"), Mode::Create).unwrap();
        assert_eq!((files.open_count(), preferred.open_count()), (0, 1));
    }

    #[test]
    fn what_is_not_used_is_closed_the_second_time() {
        let files = Files::new(MemoryDisk::shared(1), 10);
        let handles: Vec<Arc<Handle>> = (0..4).map(|_| Arc::default()).collect();
        for (n, handle) in handles.iter().enumerate() {
            files.create(handle, Path::new(&format!("/f{n}"))).unwrap();
        }
        let busy = files.get(&handles[0], || panic!("it is open")).unwrap();
        files.close_idle();
        assert_eq!(files.open_count(), 4);
        files.get(&handles[1], || panic!("it is open")).unwrap();
        files.close_idle();
        assert_eq!(files.open_count(), 2, "one is held, one was used");
        drop(busy);
        files.close_idle();
        assert_eq!(files.open_count(), 0);
    }

    #[test]
    fn an_open_file_is_not_opened_again() {
        let disk = MemoryDisk::shared(1);
        let files = Files::new(disk.clone(), 2);
        let handle = Arc::new(Handle::default());
        files.create(&handle, Path::new("/f")).unwrap();
        files.get(&handle, || panic!("it is open")).unwrap();
        handle.close();
        assert!(files.get(&handle, || Path::new("/g").into()).is_err());
    }
}
