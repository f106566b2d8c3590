//! Keeps a node's responses below the rate of its link (`chronik.network.link.bytes.per.second`), so that no queue
//! forms there.
//!
//! Large responses to clients are sent in *turns*: portions that are scheduled at the link's rate. Small responses, and
//! those to other nodes, are sent at once; the link time that they use is a *debt*, which delays later turns. A client
//! that does not read takes no further turn, so the others get its share.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Context;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::time::Sleep;

use super::SMALL_BYTES;
use crate::outbox::Outbox;
use crate::transport::Transport;

/// The share of the link that responses may use. The rest is for packet headers and the node's own requests.
const USED_PERCENT: u64 = 90;
/// The number of full-size turns per second, which determines the size of a turn.
const TURNS_PER_SECOND: u64 = 500;
/// Unused time is saved up to this much, because timers fire late.
const BURST: Duration = Duration::from_millis(4);
/// Debt delays a turn by at most this multiple of the turn's duration, so that followers cannot starve consumers.
const DEBT_FACTOR: u32 = 3;
/// More debt than this is forgiven.
const DEBT_MAX: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Egress {
    /// The usable bytes per second, or 0 without a limit.
    rate: AtomicU64,
    /// The bytes that were sent outside of turns since the last turn was reserved.
    charged: AtomicU64,
    schedule: Mutex<Schedule>,
}

#[derive(Default)]
struct Schedule {
    next: Option<Instant>,
    /// The link time that was used outside of turns, and has not delayed a turn yet.
    debt: Duration,
}

impl Egress {
    pub(super) fn set_link_rate(&self, bytes_per_second: u64) {
        let rate = bytes_per_second.div_ceil(100) * USED_PERCENT;
        if self.rate.load(Ordering::Relaxed) != rate {
            self.rate.store(rate, Ordering::Relaxed);
            *self.schedule.lock() = Schedule::default();
        }
    }

    pub(super) fn is_limited(&self) -> bool {
        self.rate.load(Ordering::Relaxed) > 0
    }

    /// Counts bytes that were sent outside of a turn.
    pub(super) fn charge(&self, bytes: usize) {
        if bytes > 0 && self.is_limited() {
            self.charged.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }

    /// Returns how many of the `wanted` bytes may be sent, and when.
    fn reserve(&self, wanted: usize, now: Instant) -> (usize, Instant) {
        let rate = self.rate.load(Ordering::Relaxed);
        if rate == 0 {
            return (wanted, now);
        }
        let time_of = |bytes: u64| Duration::from_secs_f64(bytes as f64 / rate as f64);
        let bytes = wanted.min(SMALL_BYTES.max((rate / TURNS_PER_SECOND) as usize));
        let own = time_of(bytes as u64);
        let mut schedule = self.schedule.lock();
        let next = schedule.next.unwrap_or(now);
        let unused = now.saturating_duration_since(next + BURST);
        let debt = schedule.debt + time_of(self.charged.swap(0, Ordering::Relaxed));
        let debt = debt.saturating_sub(unused).min(DEBT_MAX);
        let paid = debt.min(own * DEBT_FACTOR);
        let start = next + unused + paid;
        *schedule = Schedule { next: Some(start + own), debt: debt.saturating_sub(paid) };
        (bytes, start)
    }
}

/// The bytes that one connection may send, once the timer has fired.
#[derive(Default)]
pub(super) struct Turn {
    bytes: usize,
    timer: Option<Pin<Box<Sleep>>>,
}

impl Turn {
    /// Like [`Transport::write`], but the task may also be left waiting for its turn.
    pub(super) fn write(
        &mut self,
        egress: &Egress,
        transport: &mut impl Transport,
        outgoing: &mut Outbox,
        cx: &mut Context<'_>,
    ) -> io::Result<usize> {
        let mut written = 0;
        while !outgoing.is_empty() {
            if self.bytes == 0 {
                let now = Instant::now();
                let (bytes, start) = egress.reserve(outgoing.bytes(), now);
                let timer = (start > now).then(|| Box::pin(tokio::time::sleep_until(start.into())));
                *self = Turn { bytes, timer };
            }
            if self.timer.as_mut().is_some_and(|timer| timer.as_mut().poll(cx).is_pending()) {
                break;
            }
            self.timer = None;
            let before = outgoing.bytes();
            written += outgoing.with_first(self.bytes, |first| transport.write(first, cx))?;
            self.bytes -= before - outgoing.bytes();
            if self.bytes > 0 {
                break;
            }
        }
        Ok(written)
    }

    /// Whether bytes are reserved that have not been sent.
    pub(super) fn is_pending(&self) -> bool {
        self.bytes > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the MB that a consumer gets in one second on a link of 100 MB/s, while followers use `followers` MB/s.
    fn consumed(followers: usize) -> usize {
        let egress = Egress::default();
        egress.set_link_rate(100_000_000);
        let start = Instant::now();
        let mut now = start;
        let mut sum = 0;
        while now < start + Duration::from_secs(1) {
            let (bytes, at) = egress.reserve(1 << 20, now);
            egress.charge((at - now).as_micros() as usize * followers);
            now = at;
            sum += bytes;
        }
        sum / 1_000_000
    }

    #[test]
    fn consumers_get_what_followers_leave_and_at_least_a_quarter() {
        assert_eq!([0, 40].map(consumed), [90, 50]);
        assert!((22..=24).contains(&consumed(100)));
    }
}
