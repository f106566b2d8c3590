//! Quorums that an operator has recovered from one copy of the log.
//!
//! The recovered snapshot ends in a multiple of [`RECOVERY_EPOCHS`], far above the epochs of the lost quorum. A voter that
//! learns of such an epoch may vote in it, but starts no election until its log continues that snapshot. So former
//! voters cannot take the quorum back, even as a majority.

use chronik_types::LeaderEpoch;

/// The step by which a recovery raises the epoch. Elections do not get half as far without a leader.
pub const RECOVERY_EPOCHS: i32 = 10_000_000;

/// Whether a recovery lies between two epochs.
pub fn is_recovered_since(earlier: LeaderEpoch, later: LeaderEpoch) -> bool {
    later.0.saturating_sub(earlier.0) >= RECOVERY_EPOCHS / 2
}

/// Whether a log that ends in `epoch` is a recovered snapshot to which no leader has appended.
pub(crate) fn is_just_recovered(epoch: LeaderEpoch) -> bool {
    epoch.0 > 0 && epoch.0 % RECOVERY_EPOCHS == 0
}
