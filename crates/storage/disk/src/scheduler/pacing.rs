//! Pauses between the reads of a backlog, for a [quick](super::Device::is_quick) device.
//!
//! On such a device the window cannot become small enough. Even a single read in flight can use up a rate limit or a
//! CPU quota, and syncs then stall until the quota's next period. For a while after such a stall, each read is followed
//! by a pause as long as the read took, up to `PAUSE_MAX`.

use std::ops::Range;
use std::time::Duration;

/// After a stall, reads are paced for this many times its length, so that stalls take well under one percent of the
/// time.
const PACED_PER_STALL: u32 = 200;
const PACED_MAX: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
pub(super) struct Pacing {
    paced_until: Duration,
    paused_until: Duration,
}

impl Pacing {
    /// Notes a small sync that has missed its target latency.
    pub(super) fn note_stall(&mut self, during: Range<Duration>) {
        let added = during.end.saturating_sub(during.start) * PACED_PER_STALL;
        self.paced_until = (self.paced_until.max(during.end) + added).min(during.end + PACED_MAX);
    }

    pub(super) fn note_read(&mut self, during: Range<Duration>) {
        if during.end < self.paced_until {
            self.paused_until = during.end + PAUSE_MAX.min(during.end.saturating_sub(during.start));
        }
    }

    /// Returns how long the next read must wait.
    pub(super) fn pause(&self, now: Duration) -> Duration {
        self.paused_until.saturating_sub(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_pause_only_for_a_while_after_a_stall() {
        let ms = Duration::from_millis;
        let mut pacing = Pacing::default();
        pacing.note_stall(ms(0)..ms(5));
        for (began, ended, pause) in [(10, 14, 4), (100, 900, 20), (1010, 1014, 0)] {
            pacing.note_read(ms(began)..ms(ended));
            assert_eq!(pacing.pause(ms(ended)), ms(pause));
        }
    }
}
