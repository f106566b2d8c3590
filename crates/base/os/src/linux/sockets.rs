//! Sends files without copying them, and sets the socket options that other systems lack or interpret differently.

use std::ffi::c_int;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::Duration;

use rustix::io::Errno;

use crate::portable;

/// Sends up to `len` bytes of `file` from the position `at`. Returns their number, which is 0 at the end of the file.
///
/// # Errors
/// `WouldBlock` if the socket takes nothing; the socket or the disk has failed.
pub fn send_file(socket: BorrowedFd<'_>, file: BorrowedFd<'_>, at: u64, len: usize) -> io::Result<usize> {
    match rustix::fs::sendfile(socket, file, Some(&mut { at }), len) {
        Err(Errno::INVAL | Errno::NOSYS) => portable::send_file(socket, file, at, len),
        other => Ok(other?),
    }
}

/// Returns the flags for `send(2)`. With `more_follows`, the bytes may wait to share a packet with the next ones.
pub fn send_flags(more_follows: bool) -> c_int {
    libc::MSG_NOSIGNAL | if more_follows { libc::MSG_MORE } else { 0 }
}

/// Breaks a TCP connection whose sent bytes stay unacknowledged for `timeout` (`TCP_USER_TIMEOUT`).
///
/// # Errors
/// `socket` is no TCP socket.
pub fn set_unacknowledged_timeout(socket: BorrowedFd<'_>, timeout: Duration) -> io::Result<()> {
    set_option(
        socket,
        libc::IPPROTO_TCP,
        libc::TCP_USER_TIMEOUT,
        timeout.as_millis().try_into().unwrap_or(c_int::MAX),
    )
}

/// Wakes the socket's reader only when `bytes` have arrived (`SO_RCVLOWAT`). Returns false if nothing has changed.
pub fn set_receive_low_water(socket: BorrowedFd<'_>, bytes: c_int) -> bool {
    set_option(socket, libc::SOL_SOCKET, libc::SO_RCVLOWAT, bytes).is_ok()
}

#[expect(unsafe_code, reason = "no crate wraps `SO_RCVLOWAT`")]
fn set_option(socket: BorrowedFd<'_>, level: c_int, name: c_int, value: c_int) -> io::Result<()> {
    let len = size_of::<c_int>() as libc::socklen_t;
    // SAFETY: the kernel reads `len` bytes of `value`, which lives until the call returns.
    let done = unsafe { libc::setsockopt(socket.as_raw_fd(), level, name, (&raw const value).cast(), len) };
    if done == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
