//! The open files of all logs of a process: a bounded cache of handles over a [`Disk`].
//!
//! A segment asks for its file each time and gets the open one, or it is opened and another one, not used lately, is
//! closed (second chance). An `Arc<dyn File>` keeps it open anyway: files with data that is not
//! synced are held by their log until the sync, since closing them could lose the error that the sync would report.
//!
//! Descriptors are the process's, and its connections need them too. So there is a bound for what is held as well: near it
//! logs sync what they write at once, and beyond it opening fails as the system would have it fail ([`crate::disk::is_exhausted`]).

mod patient;

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::disk::{Disk, File, Mode};
use patient::RetryingDisk;

/// However few may be idle, so many may be held.
const HELD_MIN: usize = 128;
/// How often a preferred log tries to get a descriptor: it delays more than its own clients.
const ATTEMPTS_MAX: u32 = 50;
/// How many files are looked at for one that is opened.
const LOOKS_MAX: usize = 256;

/// A disk and the open files on it. One for all logs of a process.
#[derive(Debug)]
pub struct Files {
    disk: Arc<dyn Disk>,
    idle_max: usize,
    held_max: usize,
    /// Files that were opened here and are still in use: by this cache, or by others.
    held: Arc<AtomicUsize>,
    clock: Arc<Mutex<Clock>>,
}

/// An open file that counts.
#[derive(Debug)]
struct Held {
    file: Arc<dyn File>,
    count: Arc<AtomicUsize>,
    /// A sync has failed. The kernel says so once, and both the log and the journal must learn it.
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

    fn is_cached(&self, at: u64) -> bool {
        self.file.is_cached(at)
    }
}

#[derive(Debug, Default)]
struct Clock {
    handles: Vec<Weak<Handle>>,
    hand: usize,
}

/// The place of one file in the cache: open or not.
#[derive(Debug, Default)]
pub(crate) struct Handle {
    file: Mutex<Option<Arc<dyn File>>>,
    used: AtomicBool,
}

impl Files {
    /// At most `idle_max` (at least 1) idle files stay open, and about twice as many with those that wait for a sync.
    pub fn new(disk: Arc<dyn Disk>, idle_max: usize) -> Arc<Files> {
        let (idle_max, held_max) = (idle_max.max(1), (2 * idle_max).max(HELD_MIN));
        Arc::new(Files { disk, idle_max, held_max, held: Arc::default(), clock: Arc::default() })
    }

    /// The same files, for what must not be left half done: where file descriptors are wanting, it waits for them, and no bound holds it up.
    pub(crate) fn patient(&self) -> Arc<Files> {
        let disk = self.waiting(u32::MAX);
        let (held, clock) = (Arc::clone(&self.held), Arc::clone(&self.clock));
        Arc::new(Files { disk, idle_max: self.idle_max, held_max: usize::MAX, held, clock })
    }

    /// Files of a log that must go on where descriptors are wanting: they stay open, and these here are closed for them.
    pub fn preferred(&self) -> Arc<Files> {
        let (held, clock) = (Arc::default(), Arc::default());
        Arc::new(Files {
            disk: self.waiting(ATTEMPTS_MAX),
            idle_max: HELD_MIN,
            held_max: usize::MAX,
            held,
            clock,
        })
    }

    fn waiting(&self, attempts_max: u32) -> Arc<RetryingDisk> {
        Arc::new(RetryingDisk { disk: Arc::clone(&self.disk), clock: Arc::clone(&self.clock), attempts_max })
    }

    /// The disk itself.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// How many files the cache holds open.
    pub fn open_count(&self) -> usize {
        let clock = self.clock.lock();
        clock.handles.iter().filter_map(Weak::upgrade).filter(|handle| handle.file.lock().is_some()).count()
    }

    /// Whether so many files wait for a sync that there may soon be no room for others: it is better not to wait longer.
    pub fn is_crowded(&self) -> bool {
        self.held.load(Ordering::Relaxed) >= self.held_max / 2
    }

    /// Whether one more file may be held for seconds, as the journal does.
    pub(crate) fn may_hold_more(&self) -> bool {
        self.held.load(Ordering::Relaxed) < self.held_max / 4 * 3
    }

    /// Tries to stay clear of the bound by closing idle files. Returns whether a log may keep its files open until its next sync.
    pub(crate) fn keep_room(&self) -> bool {
        let has_room = || self.held.load(Ordering::Relaxed) < self.held_max - self.held_max / 8;
        has_room() || {
            self.clock.lock().close(self.idle_max, LOOKS_MAX);
            has_room()
        }
    }

    /// Closes the files that have not been used since the last call.
    pub fn close_idle(&self) {
        let mut clock = self.clock.lock();
        let most = clock.handles.len();
        clock.close(0, most);
    }

    /// Opens a file that is to be held for a while: it counts. What is closed again at once is opened on the disk itself.
    ///
    /// Errors: the disk's; too many are held.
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

    /// The file behind a handle, opened at `path` (which must exist) if it is not open.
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

    /// Makes a file and remembers it as open.
    pub(crate) fn create(&self, handle: &Arc<Handle>, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = self.open(path, Mode::Truncate)?;
        *handle.file.lock() = Some(file.clone());
        handle.used.store(true, Ordering::Relaxed);
        self.admit(handle);
        Ok(file)
    }

    /// Notes an opened file, and closes others if there are too many.
    fn admit(&self, handle: &Arc<Handle>) {
        let mut clock = self.clock.lock();
        clock.handles.push(Arc::downgrade(handle));
        // Two rounds suffice: the first takes every second chance away. Where many are held it is not worth looking at all.
        let most = (2 * clock.handles.len()).min(LOOKS_MAX);
        clock.close(self.idle_max, most);
    }
}

impl Clock {
    /// Closes every idle file.
    fn close_all(&mut self) {
        // Two rounds: the first takes every second chance away.
        self.close(0, 2 * self.handles.len());
    }

    /// Closes files until no more than `idle_max` are noted, looking at `most` at most.
    fn close(&mut self, idle_max: usize, most: usize) {
        for _ in 0..most {
            if self.handles.len() <= idle_max {
                return;
            }
            let at = self.hand % self.handles.len();
            let is_closed = self.handles[at].upgrade().is_none_or(|handle| handle.close_if_idle());
            if is_closed {
                self.handles.swap_remove(at);
            }
            self.hand = at + usize::from(!is_closed);
        }
    }
}

impl Handle {
    /// Closes the file, unless it is in use elsewhere.
    pub(crate) fn close(&self) {
        *self.file.lock() = None;
    }

    /// Closes it if it was not used since this was last asked, and if that frees a descriptor. A handle that
    /// is in use is skipped, never waited for. Returns whether it is closed.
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
        let (idle, kept) = (Arc::default(), Arc::default());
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
