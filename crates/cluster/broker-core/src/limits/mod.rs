//! The limits that requests and background work share: rates, and the memory of records that were read.

pub mod rate;
pub mod unsent;

/// The most bytes read on the connection's thread (a few milliseconds of work). Larger reads go to a blocking thread.
pub const INLINE_READ_BYTES_MAX: usize = 4 << 20;
