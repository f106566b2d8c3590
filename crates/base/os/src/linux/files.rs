//! Opens, lists, allocates and exchanges files with fewer system calls and disk writes than POSIX needs.

use std::ffi::CStr;
use std::fs::File;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::BorrowedFd;
use std::path::Path;

use rustix::fs::{CWD, FallocateFlags, FileType, OFlags, RawDir, RenameFlags};
use rustix::io::Errno;

use crate::portable;

/// The size of the buffer for reading a directory.
const LISTING_BYTES: usize = 16 << 10;

/// Calls `open` with `O_NOATIME`, and again without it if that is not permitted. `open` must add the given flags to its
/// own. Access time updates would dirty three inodes for each log that is read at startup.
///
/// # Errors
/// `open` fails.
pub fn without_atime<T>(open: impl Fn(OFlags) -> io::Result<T>) -> io::Result<T> {
    match open(OFlags::NOATIME) {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::PERM) => open(OFlags::empty()),
        other => other,
    }
}

/// Calls `visit` for each entry of a newly opened directory, including `.` and `..`. The type may be `Unknown`.
///
/// # Errors
/// The directory cannot be read, or `visit` has failed.
pub fn for_each_entry(
    dir: BorrowedFd<'_>,
    mut visit: impl FnMut(&CStr, FileType) -> io::Result<()>,
) -> io::Result<()> {
    let mut buffer = [MaybeUninit::uninit(); LISTING_BYTES];
    let mut listing = RawDir::new(dir, &mut buffer);
    while let Some(entry) = listing.next().transpose()? {
        visit(entry.file_name(), entry.file_type())?;
    }
    Ok(())
}

/// Allocates disk space for the first `len` bytes and extends the file to that length. May overwrite them with zeros.
///
/// # Errors
/// The disk is full or has failed.
pub fn allocate(file: &File, len: u64) -> io::Result<()> {
    match rustix::fs::fallocate(file, FallocateFlags::empty(), 0, len) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => portable::allocate(file, len),
        other => Ok(other?),
    }
}

/// Renames `from` to `to` atomically. The replaced file takes the name `from` if possible, and is deleted otherwise.
///
/// # Errors
/// The same as [`std::fs::rename`].
pub fn exchange(from: &Path, to: &Path) -> io::Result<()> {
    match rustix::fs::renameat_with(CWD, from, CWD, to, RenameFlags::EXCHANGE) {
        // There is nothing to replace, or the file system cannot exchange.
        Err(Errno::NOENT | Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => portable::exchange(from, to),
        other => Ok(other?),
    }
}
