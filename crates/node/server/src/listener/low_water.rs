//! Sets how many bytes must arrive before a socket's reader is woken (`SO_RCVLOWAT`).
//!
//! A TLS client sends a large request as many TLS records of 16 KiB. Waking up for each TLS record would cost the
//! broker more than processing it.

use std::ffi::c_int;
use std::os::fd::AsFd;

/// The lower and upper bound of a raised low-water mark, in bytes. The kernel caps it at half the socket's buffer.
const PORTION_MIN: usize = 32 << 10;
const PORTION_MAX: usize = 512 << 10;

/// The largest TLS record. Up to this much may already have been read from the socket but not yet decrypted.
const RECORD_BYTES_MAX: usize = 17 << 10;

/// A socket's current low-water mark.
#[derive(Debug, Default)]
pub(crate) struct LowWater {
    /// The mark in bytes, or 0 if it is not raised.
    bytes: usize,
}

impl LowWater {
    /// Sets the mark for a request of which `missing` bytes have yet to arrive. The socket must have been read until it
    /// would block.
    pub(crate) fn wait_for(&mut self, missing: usize, socket: &impl AsFd) {
        let certain = missing.saturating_sub(RECORD_BYTES_MAX).min(PORTION_MAX);
        let bytes = if certain < PORTION_MIN { 0 } else { certain };
        // If this fails, the socket keeps its previous mark.
        if bytes != self.bytes && chronik_os::set_receive_low_water(socket.as_fd(), bytes.max(1) as c_int) {
            self.bytes = bytes;
        }
    }
}
