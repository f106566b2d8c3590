//! A disk wrapper for operations that must not fail halfway. When file descriptors or memory run out, it closes idle
//! files, waits and retries.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use crate::lock::Mutex;
use chronik_types::Millis;

use super::Clock;
use crate::disk::{Disk, Entry, File, FileSystem, Lock, Mode, Space, Stamp, is_exhausted};

/// The delay between two attempts.
const RETRY: Duration = Duration::from_millis(10);

/// A disk that retries operations that fail for lack of file descriptors or memory.
#[derive(Debug)]
pub(super) struct RetryingDisk {
    pub(super) disk: Arc<dyn Disk>,
    /// The cache whose idle files are closed to free descriptors.
    pub(super) clock: Arc<Mutex<Clock>>,
    /// The maximum number of attempts per operation.
    pub(super) attempts_max: u32,
}

impl RetryingDisk {
    fn wait_for<T>(&self, attempt: impl Fn() -> io::Result<T>) -> io::Result<T> {
        for _ in 1..self.attempts_max {
            match attempt() {
                Err(error) if is_exhausted(&error) => {
                    self.clock.lock().close_all();
                    thread::sleep(RETRY);
                }
                other => return other,
            }
        }
        attempt()
    }
}

impl Disk for RetryingDisk {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Arc<dyn File>> {
        self.wait_for(|| self.disk.open(path, mode))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.wait_for(|| self.disk.rename(from, to))
    }

    fn exchange(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.wait_for(|| self.disk.exchange(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.wait_for(|| self.disk.remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.wait_for(|| self.disk.remove_dir_all(path))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.wait_for(|| self.disk.create_dir_all(path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        self.wait_for(|| self.disk.list(dir))
    }

    fn in_parallel(&self, count: usize, work: &(dyn Fn(usize) + Sync)) {
        self.disk.in_parallel(count, work);
    }

    fn modified(&self, path: &Path) -> io::Result<Option<Millis>> {
        self.wait_for(|| self.disk.modified(path))
    }

    fn set_modified(&self, path: &Path, time: Millis) -> io::Result<()> {
        self.wait_for(|| self.disk.set_modified(path, time))
    }

    fn stamp(&self, path: &Path) -> io::Result<Stamp> {
        self.wait_for(|| self.disk.stamp(path))
    }

    fn is_linked(&self, path: &Path) -> io::Result<bool> {
        self.wait_for(|| self.disk.is_linked(path))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.wait_for(|| self.disk.exists(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        // `sync_dir` already waits for a descriptor, and a failed sync must not be retried.
        self.disk.sync_dir(dir)
    }

    fn whole(&self, path: &Path) -> Option<Arc<dyn FileSystem>> {
        self.disk.whole(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.wait_for(|| self.disk.space(path))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.wait_for(|| self.disk.lock(path))
    }
}
