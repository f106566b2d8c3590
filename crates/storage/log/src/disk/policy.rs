//! How the records of a log directory become durable, given the load of its device.
//!
//! [`Policy::decide`] makes all of these choices from what the [scheduler](super::scheduler) has measured. Those who sync
//! ask a [`PolicySource`] for the decision, and never for the measurements. A policy affects only speed: every value of
//! every field is safe, and may change at any moment. The simulator checks that.

use std::fmt::Debug;
use std::time::Duration;

use super::SHORT_STEP_LOGS;

/// A sync of more bytes is left to another thread, so that the connection can go on reading.
const INLINE_BYTES_MAX: u64 = 64 << 10;
/// Fewer bytes use the journal even if the device is short of bytes: a log's own sync writes about as many again.
const WRITE_ONCE_BYTES_MIN: u64 = 8 << 10;
/// Smaller appends cost less if they share a write.
const WRITE_EARLY_BYTES_MIN: u64 = 8 << 10;
/// The bounds of the time for which a round waits for more appends. A shorter wait is left out.
const GATHER_MIN: Duration = Duration::from_millis(8);
const GATHER_MAX: Duration = Duration::from_millis(24);
/// A round that would take longer is written in slices first, so that small syncs can pass it.
const LONG_SYNC: Duration = Duration::from_millis(150);
/// The synced bytes that trigger an early checkpoint, which bounds the work of recovery after a crash.
const RECOVERED_BYTES_MAX: u64 = 128 << 20;
/// A device that has not shown more is assumed to take this many bytes a second.
pub(super) const RATE_MIN: f64 = 20e6;

/// What the scheduler has measured on a device. The default is an idle local SSD.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Load {
    /// A request takes much longer than waking a thread, as on a network volume.
    pub(super) has_latency: bool,
    /// The syncs that producers wait for queue up.
    pub(super) is_saturated: bool,
    /// Producers keep the device busy with large writes.
    pub(super) is_streaming: bool,
    /// The device has too few bytes a second to write each twice.
    pub(super) lacks_bytes: bool,
    /// Producers have synced the whole file system a moment ago.
    pub(super) has_synced_whole: bool,
    /// The best rate that the device has shown, in bytes a second.
    pub(super) best_rate: f64,
}

/// The choices of how records become durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// A sync that a client waits for runs on the thread that read the request if it has fewer bytes than this.
    pub inline_below_bytes: u64,
    /// A log with at least this many bytes to sync bypasses the journal. `None`: the journal takes all that it can.
    pub bypass_journal_from_bytes: Option<u64>,
    /// An append of at least this many bytes that the journal will not take is written at once, and not by its round.
    pub write_early_from_bytes: Option<u64>,
    /// The longest time that a round of file syncs waits for more appends ([`Policy::gather_time`]).
    pub gather_max: Duration,
    /// A round of file syncs with more bytes than this is written in slices first.
    pub slice_above_bytes: u64,
    /// The recovery points advance early once this many bytes have been synced.
    pub checkpoint_after_bytes: u64,
    /// Background work on at most this many logs writes each back by itself, before their shared sync.
    pub write_back_logs_max: usize,
    /// Whether a replica that catches up writes each response back as background work, before its sync.
    pub writes_back_catch_up: bool,
    /// Whether the journal syncs its logs in the longest steps, and not in pace with its filling.
    pub takes_long_steps: bool,
    /// Whether background work leaves its bytes to a sync of the whole file system.
    pub joins_whole_syncs: bool,
}

/// Gives the current policy of a log directory.
pub trait PolicySource: Send + Sync + Debug {
    /// Returns the policy for the present load. Does no I/O.
    fn policy(&self) -> Policy;
}

/// A policy that never changes.
impl PolicySource for Policy {
    fn policy(&self) -> Policy {
        *self
    }
}

impl Default for Policy {
    fn default() -> Policy {
        Policy::decide(&Load::default(), None)
    }
}

impl Policy {
    /// Returns the policy for logs on a device with this `load`. `journal` is the load of the journal's device, if that
    /// is another.
    pub(super) fn decide(load: &Load, journal: Option<&Load>) -> Policy {
        // Slices take more operations, which only a device that is short of bytes is known to have.
        let long_sync = if load.lacks_bytes { LONG_SYNC } else { LONG_SYNC * 4 };
        Policy {
            inline_below_bytes: if journal.unwrap_or(load).has_latency { 0 } else { INLINE_BYTES_MAX + 1 },
            bypass_journal_from_bytes: (load.lacks_bytes && journal.is_none())
                .then_some(WRITE_ONCE_BYTES_MIN),
            // A running sync may write such bytes before the rest of their round, which costs a volume operations.
            write_early_from_bytes: (!load.has_latency).then_some(WRITE_EARLY_BYTES_MIN),
            gather_max: if load.is_saturated { GATHER_MAX } else { Duration::ZERO },
            slice_above_bytes: (load.best_rate.max(RATE_MIN) * long_sync.as_secs_f64()) as u64,
            // A checkpoint takes several operations for each log, which a saturated device would take from producers.
            checkpoint_after_bytes: if load.is_saturated {
                4 * RECOVERED_BYTES_MAX
            } else {
                RECOVERED_BYTES_MAX
            },
            // On a quick device, thousands of write-backs take more processor time than their shared sync takes of it.
            write_back_logs_max: if load.has_latency { usize::MAX } else { SHORT_STEP_LOGS },
            // On a quick device, waiting for each partition only slows the copy down.
            writes_back_catch_up: load.has_latency,
            // The syncs of many short steps would lower the rate of producers who use most of a quick device.
            takes_long_steps: !load.has_latency && load.is_streaming,
            // The producers' sync writes everybody's bytes with the fewest operations.
            joins_whole_syncs: load.is_saturated && load.has_synced_whole,
        }
    }

    /// Returns how long a round of file syncs may wait for more appends, if the last one took `last_round`.
    pub fn gather_time(&self, last_round: Duration) -> Option<Duration> {
        Some(self.gather_max.min(last_round / 3)).filter(|time| *time >= GATHER_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_policy_for_each_load() {
        let ssd = Load::default();
        let volume = Load { has_latency: true, ..ssd };
        let full = Load { is_saturated: true, lacks_bytes: true, best_rate: 100e6, ..volume };
        let on_ssd = Policy {
            inline_below_bytes: 65_537,
            bypass_journal_from_bytes: None,
            write_early_from_bytes: Some(8192),
            gather_max: Duration::ZERO,
            slice_above_bytes: 12_000_000,
            checkpoint_after_bytes: 128 << 20,
            write_back_logs_max: 32,
            writes_back_catch_up: false,
            takes_long_steps: false,
            joins_whole_syncs: false,
        };
        let on_volume = Policy {
            inline_below_bytes: 0,
            write_early_from_bytes: None,
            write_back_logs_max: usize::MAX,
            writes_back_catch_up: true,
            ..on_ssd
        };
        let on_full = Policy {
            bypass_journal_from_bytes: Some(8192),
            gather_max: Duration::from_millis(24),
            slice_above_bytes: 15_000_000,
            checkpoint_after_bytes: 512 << 20,
            ..on_volume
        };
        let table = [
            (ssd, None, on_ssd),
            (Load { is_streaming: true, ..ssd }, None, Policy { takes_long_steps: true, ..on_ssd }),
            (ssd, Some(volume), Policy { inline_below_bytes: 0, ..on_ssd }),
            (Load { is_streaming: true, has_synced_whole: true, ..volume }, None, on_volume),
            (full, None, on_full),
            (Load { has_synced_whole: true, ..full }, None, Policy { joins_whole_syncs: true, ..on_full }),
            (
                full,
                Some(ssd),
                Policy { inline_below_bytes: 65_537, bypass_journal_from_bytes: None, ..on_full },
            ),
        ];
        for (load, journal, policy) in table {
            assert_eq!(Policy::decide(&load, journal.as_ref()), policy, "{load:?}, {journal:?}");
        }
        let waits =
            [20, 30, 300].map(|ms| on_full.gather_time(Duration::from_millis(ms)).map(|it| it.as_millis()));
        assert_eq!(waits, [None, Some(10), Some(24)]);
    }
}
