//! The age of the last stable offset: how long one open transaction has blocked `read_committed` consumers.
//!
//! It is sampled periodically with this broker's own clock, since record timestamps come from clients and may be years
//! old. Followers track it too, so that a leader change does not reset the age.

use std::time::Duration;

use chronik_types::{Offset, ProducerId};

use super::{Partition, Role};

/// The last stable offset, while it is below the high watermark.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unstable {
    at: Offset,
    /// When the last stable offset was first seen at `at`.
    since: Duration,
    is_logged: bool,
}

impl Partition {
    /// Returns how long an open transaction has held the last stable offset in place, or `None` if none does. A
    /// follower reports zero. `now` is monotonic time. A transaction that stays open for longer than `late` is logged
    /// once.
    pub fn unstable_for(&self, now: Duration, late: Duration) -> Option<Duration> {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        let high_watermark = state.high_watermark;
        let at = state.log.as_mut().map(|log| log.last_stable_offset(high_watermark));
        let Some(at) = at.filter(|at| *at < high_watermark) else {
            if let Some(rare) = state.rare.get_mut() {
                rare.unstable = None;
            }
            return None;
        };
        let unstable = state
            .rare
            .unstable
            .get_or_insert_with(|| Box::new(Unstable { at, since: now, is_logged: false }));
        if unstable.at != at {
            **unstable = Unstable { at, since: now, is_logged: false };
        }
        if !matches!(state.role, Role::Leader(_)) {
            return Some(Duration::ZERO);
        }
        let age = now.saturating_sub(unstable.since);
        if age > late && !std::mem::replace(&mut unstable.is_logged, true) {
            let mut producers = state.log.iter().flat_map(|log| log.producers());
            let producer = producers.find(|producer| producer.current_txn_start_offset == Some(at));
            let id = producer.map_or(ProducerId::NONE, |producer| producer.producer_id);
            tracing::warn!(partition = %self.name, offset = at.0, producer_id = id.0, minutes = age.as_secs() / 60,
                "a transaction stays open, and readers of committed records wait for it");
        }
        Some(age)
    }
}
