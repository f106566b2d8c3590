//! Slows down consumers that read a backlog from a log directory while that delays its producers.
//!
//! A reader at full speed can use up a disk's rate limit or a CPU quota, and then the syncs that producers wait for
//! stall too. [`SyncStalls`] detects that for a directory. For a while afterwards, each consumer's read-ahead pauses for
//! as long as it reads ([`ReadPauses`]). A reader never waits for another's pauses, so it keeps half of its speed.
//!
//! Times are those of `Env::elapsed`.

use std::time::Duration;

/// A sync has stalled if it took this many times as long as usual, and at least [`STALL_MIN`].
const STALL_FACTOR: u32 = 4;
const STALL_MIN: Duration = Duration::from_millis(1);
/// Each sync moves the usual duration towards its own by this fraction (1/n), which converges on the median.
const STEP_DIVISOR: u32 = 32;
/// A stall limits reads for this many times its length. Stalls that only occur at full speed then take half a percent
/// of the time, which leaves the 99th percentile of produce latency alone.
const LIMITED_PER_STALL: u32 = 200;
const LIMITED_MAX: Duration = Duration::from_secs(10);
/// A shorter pause is below the resolution of timers, and is added to the next one.
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// The longest pause, however slow the last read was.
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// The most oversleep that is deducted from later pauses.
const CREDIT_MAX: Duration = Duration::from_millis(2);

/// Detects stalls among the syncs of a directory's journal.
#[derive(Debug, Default)]
pub struct SyncStalls {
    /// An estimate of the median duration of a sync.
    usual: Option<Duration>,
    limited_until: Duration,
}

impl SyncStalls {
    pub(crate) fn note_sync(&mut self, began: Duration, ended: Duration) {
        let took = ended.saturating_sub(began);
        let usual = self.usual.unwrap_or(took);
        if took >= STALL_MIN.max(usual * STALL_FACTOR) {
            let until = self.limited_until.max(ended) + took * LIMITED_PER_STALL;
            self.limited_until = until.min(ended + LIMITED_MAX);
        }
        let step = (usual / STEP_DIVISOR).max(Duration::from_micros(1));
        self.usual = Some(took.clamp(usual.saturating_sub(step), usual + step));
    }

    /// Whether a sync has stalled so recently that backlog reads must pause.
    pub fn limits_reads(&self, now: Duration) -> bool {
        now < self.limited_until
    }
}

/// The pause that one consumer owes for its reads.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadPauses {
    until: Duration,
}

impl ReadPauses {
    /// Adds a pause as long as this read.
    pub fn note_read(&mut self, began: Duration, ended: Duration) {
        let from = self.until.max(began.saturating_sub(CREDIT_MAX));
        self.until = (from + 2 * ended.saturating_sub(began)).min(ended + PAUSE_MAX);
    }

    /// Returns how long the next read must wait, if at all.
    pub fn due(self, now: Duration) -> Option<Duration> {
        self.until.checked_sub(now).filter(|pause| *pause >= PAUSE_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns for how many ms reads are limited after syncs that took so many microseconds each.
    fn limited_ms(syncs: &[u64]) -> u64 {
        let mut stalls = SyncStalls::default();
        let mut now = Duration::ZERO;
        for took in syncs.iter().copied().map(Duration::from_micros) {
            stalls.note_sync(now, now + took);
            now += took;
        }
        (0..60_000).find(|ms| !stalls.limits_reads(now + Duration::from_millis(*ms))).unwrap()
    }

    #[test]
    fn only_syncs_that_are_slow_for_their_disk_limit_reads() {
        assert_eq!(limited_ms(&[]), 0);
        assert_eq!(limited_ms(&[20, 900]), 0, "too short to matter");
        assert_eq!(limited_ms(&[8_000, 25_000]), 0, "a hard disk");
        assert_eq!(limited_ms(&[300, 10_000]), 2_000);
        assert_eq!(limited_ms(&[300, 10_000, 10_000]), 3_990, "limits add up");
        assert_eq!(limited_ms(&[300, 60_000_000]), 10_000);
        assert_eq!(limited_ms(&[&[300][..], &[8_000; 2_000]].concat()), 0, "the disk has become slower");
    }

    #[test]
    fn a_reader_reads_for_half_of_the_time_although_timers_are_late() {
        for read in [100, 2_500, 40_000].map(Duration::from_micros) {
            let mut pauses = ReadPauses::default();
            let mut now = Duration::ZERO;
            let mut reading = Duration::ZERO;
            while now < Duration::from_secs(10) {
                pauses.note_read(now, now + read);
                (now, reading) = (now + read, reading + read);
                now += pauses.due(now).map_or(Duration::ZERO, |pause| pause + Duration::from_millis(1));
            }
            assert!(
                (0.49..0.51).contains(&reading.div_duration_f64(now)),
                "{read:?}: {reading:?} of {now:?}"
            );
        }
    }

    #[test]
    fn a_read_that_hung_does_not_stop_the_next_for_as_long() {
        let mut pauses = ReadPauses::default();
        let ended = Duration::from_mins(1);
        pauses.note_read(Duration::ZERO, ended);
        assert_eq!(pauses.due(ended), Some(PAUSE_MAX));
    }
}
