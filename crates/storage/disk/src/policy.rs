//! How the records of a log directory become durable, given the load of its device.
//!
//! [`Policy::decide`] makes all of these choices from what the [scheduler](super::scheduler) has measured. The code
//! that syncs asks a [`PolicySource`] for the decision, and never for the measurements. A policy affects only speed:
//! every value of every field is safe, and may change at any moment. The simulator checks that.

use std::fmt::Debug;
use std::time::Duration;

use super::SHORT_STEP_LOGS;

/// A sync of more bytes than this runs on another thread, so that the connection can keep reading requests.
const INLINE_BYTES_MAX: u64 = 64 << 10;
/// A sync of fewer bytes than this uses the journal even if the device is short of bandwidth, because syncing the log's
/// own file would write about as many extra bytes.
const WRITE_ONCE_BYTES_MIN: u64 = 8 << 10;
/// Appends smaller than this are not written early, because they cost less if they share a write.
const WRITE_EARLY_BYTES_MIN: u64 = 8 << 10;
/// The bounds of the time for which a sync round waits for more appends. If the wait would be shorter than the minimum,
/// the round does not wait.
const GATHER_MIN: Duration = Duration::from_millis(8);
const GATHER_MAX: Duration = Duration::from_millis(24);
/// A sync round that would take longer than this is first written back in slices, so that small syncs can overtake it.
/// The limit is four times as long unless the device is short of bandwidth.
const LONG_SYNC: Duration = Duration::from_millis(150);
/// The synced bytes that trigger an early checkpoint, which bounds the work of recovery after a crash.
const RECOVERED_BYTES_MAX: u64 = 128 << 20;
/// The lowest bandwidth that is assumed of a device, in bytes a second.
pub(super) const RATE_MIN: f64 = 20e6;

/// The scheduler's measurements of a device. The default describes an idle local SSD.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Load {
    /// A request takes much longer than waking a thread, as on a network volume.
    pub(super) has_latency: bool,
    /// The syncs that producers wait for queue up.
    pub(super) is_saturated: bool,
    /// Producers keep the device busy with large writes.
    pub(super) is_streaming: bool,
    /// The device lacks the bandwidth to write each byte twice, to the journal and to its segment.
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
    /// An append of at least this many bytes that the journal will not take is written to its file at once, instead of
    /// being buffered until its sync round.
    pub write_early_from_bytes: Option<u64>,
    /// The longest time that a round of file syncs waits for more appends ([`Policy::gather_time`]).
    pub gather_max: Duration,
    /// A round of file syncs with more bytes than this is written in slices first.
    pub slice_above_bytes: u64,
    /// The recovery points advance early once this many bytes have been synced.
    pub checkpoint_after_bytes: u64,
    /// Background work on at most this many logs writes back each log's files separately, before their shared sync.
    pub write_back_logs_max: usize,
    /// Whether a replica that catches up writes each response back as background work, before its sync.
    pub writes_back_catch_up: bool,
    /// Whether the journal syncs its logs in steps of the largest size, instead of pacing them by how fast it fills.
    pub takes_long_steps: bool,
    /// Whether background work skips its own write-back, and relies on a sync of the whole file system.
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
        // Slices cost more operations. Only a device that is limited by bandwidth is known to have operations to spare.
        let long_sync = if load.lacks_bytes { LONG_SYNC } else { LONG_SYNC * 4 };
        Policy {
            inline_below_bytes: if journal.unwrap_or(load).has_latency { 0 } else { INLINE_BYTES_MAX + 1 },
            bypass_journal_from_bytes: (load.lacks_bytes && journal.is_none())
                .then_some(WRITE_ONCE_BYTES_MIN),
            // Do not write early on a network volume: a running sync could flush those bytes separately from the rest
            // of their round, which costs extra operations.
            write_early_from_bytes: (!load.has_latency).then_some(WRITE_EARLY_BYTES_MIN),
            gather_max: if load.is_saturated { GATHER_MAX } else { Duration::ZERO },
            slice_above_bytes: (load.best_rate.max(RATE_MIN) * long_sync.as_secs_f64()) as u64,
            // A checkpoint takes several operations for each log, which a saturated device would take from producers.
            checkpoint_after_bytes: if load.is_saturated {
                4 * RECOVERED_BYTES_MAX
            } else {
                RECOVERED_BYTES_MAX
            },
            // On a quick device, thousands of write-backs cost more processor time than they save in the shared sync.
            write_back_logs_max: if load.has_latency { usize::MAX } else { SHORT_STEP_LOGS },
            // On a quick device, waiting for each partition only slows the copy down.
            writes_back_catch_up: load.has_latency,
            // On a quick device that producers nearly fill, the syncs of many short steps would lower their throughput.
            takes_long_steps: !load.has_latency && load.is_streaming,
            // A sync of the file system for producers also writes the background's bytes, with the fewest operations.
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
