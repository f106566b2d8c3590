//! Decides when a follower may append records from a part of the log that its leader has already compacted.
//!
//! Compaction removes a tombstone or a transaction marker `delete.retention.ms` after the records that it applies to.
//! A follower that missed a tombstone would keep a deleted key. One that missed an abort marker would commit aborted
//! records with the producer's next marker. The only sign of a miss is a gap in the fetched offsets, so a follower that
//! finds a gap copies the log again ([`super::second_copy`]), unless one of these shows that it missed nothing:
//!
//! - It was in sync, or its log was empty, less than `delete.retention.ms` ago. The file `in-sync-checkpoint` records
//!   that time.
//! - It began with an empty log and has kept fetching from one leader, whose cleaner keeps what such a follower has yet
//!   to fetch.

use std::time::Duration;

use chronik_config::Writer;
use chronik_log::LogError;
use chronik_types::{LeaderEpoch, Millis, Offset};

use super::{Partition, PartitionState, Role};

/// A follower's copy of a partition, from its empty log until it has reached the high watermark.
#[derive(Clone, Copy, Debug)]
pub(super) struct InitialCopy {
    began: Duration,
    last_fetch: Duration,
    /// The epoch of the leader that has served the whole copy so far without a long pause, if there is such a leader.
    served_in: Option<LeaderEpoch>,
}

impl InitialCopy {
    pub(super) fn begin(epoch: LeaderEpoch, now: Duration) -> InitialCopy {
        InitialCopy { began: now, last_fetch: now, served_in: Some(epoch) }
    }

    /// Returns the state after another fetch response from the leader of `epoch`.
    pub(super) fn after(self, epoch: LeaderEpoch, now: Duration, lag_max: Duration) -> InitialCopy {
        let has_paused = now.saturating_sub(self.last_fetch) > lag_max;
        let served_in = self.served_in.filter(|known| *known == epoch && !has_paused);
        InitialCopy { last_fetch: now, served_in, ..self }
    }

    /// Whether no tombstone or marker can have been removed for a record that the copy already has.
    pub(super) fn is_consistent(self, delete_retention: Duration) -> bool {
        self.served_in.is_some() || self.last_fetch.saturating_sub(self.began) < delete_retention
    }
}

impl Partition {
    /// Writes a compacted log's `in-sync-checkpoint` with the time `in_isr_at`, or else with the time at which its
    /// initial copy began. Returns whether there was anything to record. Blocks.
    ///
    /// # Errors
    /// As [`chronik_log::Log::write_in_sync`].
    pub fn note_in_sync(
        &self,
        in_isr_at: Option<Millis>,
        now: Millis,
        elapsed: Duration,
    ) -> Result<bool, LogError> {
        let state = self.state.lock();
        let Some(log) = &state.log else { return Ok(false) };
        if !state.keeps_in_sync_time() {
            return Ok(false);
        }
        match (in_isr_at, &state.rare.initial_copy) {
            (Some(at), _) => log.write_in_sync(state.high_watermark, at),
            (None, Some(copy)) => {
                let age_ms = elapsed.saturating_sub(copy.began).as_millis() as i64;
                log.write_in_sync(Offset::ZERO, Millis(now.0 - age_ms))
            }
            (None, None) => Ok(false),
        }
    }

    /// Returns the lowest fetch offset among the followers that have fetched within `lag_max`. `None` unless leading.
    pub fn lowest_fetch_offset(&self, now: Duration, lag_max: Duration) -> Option<Offset> {
        let state = self.state.lock();
        let Role::Leader(leading) = &state.role else { return None };
        let fetching =
            leading.others.iter().filter(|replica| now.saturating_sub(replica.last_fetch) <= lag_max);
        fetching.map(|replica| replica.end).filter(|end| *end >= Offset::ZERO).min()
    }
}

impl PartitionState {
    /// Whether the replica records when it was last in sync, as evidence that it has missed no tombstone. In a mirror
    /// that time proves nothing, because a tombstone may arrive with a delete horizon that is about to pass.
    pub(super) fn keeps_in_sync_time(&self) -> bool {
        self.settings.topic.cleanup_compact && self.settings.topic.writer != Writer::Mirror
    }
}
