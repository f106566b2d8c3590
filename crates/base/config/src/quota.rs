//! The pair of keys that every kind of quota has.

use std::time::Duration;

/// The sampling windows over which a quota's rate is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaWindows {
    /// The number of windows retained.
    pub count: u32,
    /// The length of each window.
    pub length: Duration,
}

/// Reads the [`QuotaWindows`] of the keys with this prefix.
macro_rules! quota_windows {
    ($read:ident, $prefix:literal) => {
        QuotaWindows {
            count: $read.get(key!(concat!($prefix, "quota.window.num"))),
            length: std::time::Duration::from_secs(
                $read.get(key!(concat!($prefix, "quota.window.size.seconds"))),
            ),
        }
    };
}
pub(crate) use quota_windows;
