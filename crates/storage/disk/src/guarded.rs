//! Passes each operation of a real disk through [`waiting`], so that a disk that hangs cannot take the last thread that
//! serves connections.
//!
//! The lint below fails for a method of the traits that is missing here, even if the method has a default.

#![deny(clippy::missing_trait_methods)]

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;

use chronik_types::Millis;
use chronik_types::waiting::{self, Cause};

use super::policy::PolicySource;
use super::real::RealDisk;
use super::real_file::RealFile;
use super::scheduler::Device;
use super::{Disk, Entry, File, FileSystem, Lock, Mode, Space, Stamp};

/// Implements each method by calling the same one of `inner()`, as work that may wait for the disk.
macro_rules! guarded {
    ($(fn $name:ident(&self $(, $argument:ident: $kind:ty)*) $(-> $result:ty)?;)*) => {$(
        fn $name(&self $(, $argument: $kind)*) $(-> $result)? {
            waiting::run(Cause::File, || self.inner().$name($($argument),*))
        }
    )*};
}

#[derive(Debug)]
pub(super) struct GuardedDisk;

/// Holds `None` only while it is dropped.
#[derive(Debug)]
struct GuardedFile(Option<RealFile>);

#[derive(Debug)]
struct GuardedFileSystem(Arc<dyn FileSystem>);

impl GuardedDisk {
    #[expect(clippy::unused_self, reason = "the macro calls it")]
    fn inner(&self) -> RealDisk {
        RealDisk
    }
}

impl Disk for GuardedDisk {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Arc<dyn File>> {
        let file = waiting::run(Cause::File, || RealDisk::open_file(path, mode))?;
        Ok(Arc::new(GuardedFile(Some(file))))
    }

    fn whole(&self, path: &Path) -> Option<Arc<dyn FileSystem>> {
        Some(Arc::new(GuardedFileSystem(waiting::run(Cause::File, || RealDisk.whole(path))?)))
    }

    guarded! {
        fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
        fn exchange(&self, from: &Path, to: &Path) -> io::Result<()>;
        fn remove_file(&self, path: &Path) -> io::Result<()>;
        fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
        fn create_dir_all(&self, path: &Path) -> io::Result<()>;
        fn list(&self, dir: &Path) -> io::Result<Vec<Entry>>;
        fn names(&self, dir: &Path) -> io::Result<Vec<Entry>>;
        fn in_parallel(&self, count: usize, work: &(dyn Fn(usize) + Sync));
        fn modified(&self, path: &Path) -> io::Result<Option<Millis>>;
        fn set_modified(&self, path: &Path, time: Millis) -> io::Result<()>;
        fn stamp(&self, path: &Path) -> io::Result<Stamp>;
        fn is_linked(&self, path: &Path) -> io::Result<bool>;
        fn exists(&self, path: &Path) -> io::Result<bool>;
        fn sync_dir(&self, dir: &Path) -> io::Result<()>;
        fn device(&self, path: &Path) -> Option<Arc<Device>>;
        fn policy_source(&self, dir: &Path, journal_dir: Option<&Path>) -> Arc<dyn PolicySource>;
        fn space(&self, path: &Path) -> io::Result<Space>;
        fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>>;
    }
}

impl GuardedFile {
    fn inner(&self) -> &RealFile {
        self.0.as_ref().expect("the file is open until it is dropped")
    }
}

impl Drop for GuardedFile {
    fn drop(&mut self) {
        // Closing a file that was deleted frees its blocks, which writes to the disk.
        waiting::run(Cause::File, || self.0 = None);
    }
}

impl File for GuardedFile {
    guarded! {
        fn read_append(&self, into: &mut Vec<u8>, at: u64, len: usize) -> io::Result<usize>;
        fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize>;
        fn write_all_at(&self, parts: &mut [IoSlice<'_>], at: u64) -> io::Result<()>;
        fn write_back(&self) -> io::Result<()>;
        fn sync_data(&self) -> io::Result<()>;
        fn set_len(&self, len: u64) -> io::Result<()>;
        fn allocate(&self, len: u64) -> io::Result<()>;
        fn len(&self) -> io::Result<u64>;
        fn is_empty(&self) -> io::Result<bool>;
        fn evict(&self, at: u64) -> bool;
        fn advise_unneeded(&self, at: u64, len: usize);
    }

    // These three never wait for the disk.

    fn flush(&self) -> io::Result<()> {
        self.inner().flush()
    }

    fn is_cached(&self, at: u64, len: usize) -> bool {
        self.inner().is_cached(at, len)
    }

    fn descriptor(&self, end: u64) -> Option<BorrowedFd<'_>> {
        self.inner().descriptor(end)
    }
}

impl GuardedFileSystem {
    fn inner(&self) -> &dyn FileSystem {
        &*self.0
    }
}

impl FileSystem for GuardedFileSystem {
    guarded! {
        fn sync(&self, count: usize, each: &mut dyn FnMut()) -> io::Result<()>;
    }
}
