//! Sends files without copying them, and sets the socket options that other systems lack or interpret differently.

use std::ffi::c_int;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::Duration;

use rustix::io::Errno;

use crate::{TcpInfo, portable};

/// Since Linux 5.14: the socket option that tells which buffers have a fixed size, and its flag for the send buffer.
const SO_BUF_LOCK: c_int = 72;
const SOCK_SNDBUF_LOCK: u32 = 1;
/// The socket options for the minimum retransmission timeout and the maximum acknowledgement delay. They exist since
/// Linux 6.15.
const TCP_RTO_MIN_US: c_int = 45;
const TCP_DELACK_MAX_US: c_int = 46;

/// Sends up to `len` bytes of `file` from the position `at`. Returns their number, which is 0 at the end of the file.
///
/// # Errors
/// `WouldBlock` if the socket is full. Any other error means that the socket or the disk has failed.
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
/// `socket` is not a TCP socket.
pub fn set_unacknowledged_timeout(socket: BorrowedFd<'_>, timeout: Duration) -> io::Result<()> {
    set_option(
        socket,
        libc::IPPROTO_TCP,
        libc::TCP_USER_TIMEOUT,
        timeout.as_millis().try_into().unwrap_or(c_int::MAX),
    )
}

/// Wakes the socket's reader only when `bytes` have arrived (`SO_RCVLOWAT`). Returns whether the option was set.
pub fn set_receive_low_water(socket: BorrowedFd<'_>, bytes: c_int) -> bool {
    set_option(socket, libc::SOL_SOCKET, libc::SO_RCVLOWAT, bytes).is_ok()
}

/// Reads `TCP_INFO`. Returns `None` if this is not a TCP socket, or no round trip has been measured.
pub fn tcp_info(socket: BorrowedFd<'_>) -> Option<TcpInfo> {
    // The C libraries declare different parts of `struct tcp_info`, so its fields are found by their positions.
    const SND_MSS: usize = 4;
    const UNACKED: usize = 6;
    const RTT: usize = 17;
    const RCV_RTT: usize = 23;
    const TOTAL_RETRANS: usize = 25;
    const MIN_RTT: usize = 37;
    const DATA_SEGS_IN: usize = 38;
    const DSACK_DUPS: usize = 54;
    const RCV_OOOPACK: usize = 56;
    let words: [u32; RCV_OOOPACK + 1] = get_option(socket, libc::IPPROTO_TCP, libc::TCP_INFO)?;
    let time = |at: usize| Duration::from_micros(words[at].into());
    (1..u32::MAX).contains(&words[MIN_RTT]).then(|| TcpInfo {
        round_trip: time(RTT),
        round_trip_min: time(MIN_RTT),
        receive_round_trip: time(RCV_RTT),
        bytes_in_flight: u64::from(words[UNACKED]) * u64::from(words[SND_MSS]),
        segments_lost: words[TOTAL_RETRANS].saturating_sub(words[DSACK_DUPS]),
        segments_received: words[DATA_SEGS_IN],
        segments_out_of_order: words[RCV_OOOPACK],
    })
}

/// Limits the unsent bytes in the socket's send buffer (`TCP_NOTSENT_LOWAT`). `None` restores the system's limit.
pub fn limit_unsent(socket: BorrowedFd<'_>, bytes: Option<u32>) {
    let _ = set_option(socket, libc::IPPROTO_TCP, libc::TCP_NOTSENT_LOWAT, bytes.unwrap_or(0).cast_signed());
}

/// Turns the kernel's automatic sizing of the send buffer back on after `SO_SNDBUF` has fixed it, if the kernel
/// supports that.
pub fn let_send_buffer_grow(socket: BorrowedFd<'_>) {
    if let Some([locks]) = get_option(socket, libc::SOL_SOCKET, SO_BUF_LOCK) {
        let _ = set_option(socket, libc::SOL_SOCKET, SO_BUF_LOCK, (locks & !SOCK_SNDBUF_LOCK).cast_signed());
    }
}

/// Sets `SO_RCVBUF` of a connected socket. Also sets `TCP_WINDOW_CLAMP`, or the window would keep the limit that it got
/// in the handshake.
pub fn fix_receive_buffer(socket: BorrowedFd<'_>, bytes: u32) {
    let bytes = bytes.cast_signed();
    let _ = set_option(socket, libc::IPPROTO_TCP, libc::TCP_WINDOW_CLAMP, bytes.saturating_mul(2))
        .and_then(|()| set_option(socket, libc::SOL_SOCKET, libc::SO_RCVBUF, bytes));
}

/// Delays acknowledgements by about `delay` at most, if the kernel can.
pub fn limit_acknowledgement_delay(socket: BorrowedFd<'_>, delay: Duration) {
    set_timer(socket, TCP_DELACK_MAX_US, delay);
}

/// Lowers the minimum retransmission timeout to about `timeout`, if the kernel supports that. Also disables exponential
/// backoff for the first retransmissions while few packets are in flight.
pub fn retransmit_sooner(socket: BorrowedFd<'_>, timeout: Duration) {
    set_timer(socket, TCP_RTO_MIN_US, timeout);
    let _ = set_option(socket, libc::IPPROTO_TCP, libc::TCP_THIN_LINEAR_TIMEOUTS, 1);
}

/// Sets a TCP timer option to `time`, or to 20 ms if the kernel refuses that. The kernel refuses values above its
/// default, and below two ticks, which last up to 10 ms each.
fn set_timer(socket: BorrowedFd<'_>, name: c_int, time: Duration) {
    let micros = time.as_micros().try_into().unwrap_or(c_int::MAX);
    let set = |micros| set_option(socket, libc::IPPROTO_TCP, name, micros);
    let _ = set(micros).or_else(|_| set(micros.max(20_000)));
}

/// Reads a socket option as `N` 32-bit words. Words that the kernel does not write are 0.
#[expect(unsafe_code, reason = "no crate wraps `TCP_INFO`")]
fn get_option<const N: usize>(socket: BorrowedFd<'_>, level: c_int, name: c_int) -> Option<[u32; N]> {
    let mut words = [0_u32; N];
    let mut len = size_of_val(&words) as libc::socklen_t;
    // SAFETY: the kernel writes at most `len` bytes to `words`, for which any bytes are valid.
    let done =
        unsafe { libc::getsockopt(socket.as_raw_fd(), level, name, words.as_mut_ptr().cast(), &raw mut len) };
    (done == 0).then_some(words)
}

#[expect(unsafe_code, reason = "no crate wraps `SO_RCVLOWAT`")]
fn set_option(socket: BorrowedFd<'_>, level: c_int, name: c_int, value: c_int) -> io::Result<()> {
    let len = size_of::<c_int>() as libc::socklen_t;
    // SAFETY: the kernel reads `len` bytes of `value`, which lives until the call returns.
    let done = unsafe { libc::setsockopt(socket.as_raw_fd(), level, name, (&raw const value).cast(), len) };
    if done == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
