//! A second copy of this node's epoch and vote. `quorum-state` has Kafka's format, without a checksum, and a node that
//! trusted a damaged file could vote twice in one epoch.
//!
//! The copy is stored in the log bounds file after `quorum-state` is written. A power failure in between leaves the
//! copy stale, so at startup the more advanced of the two wins.

use chronik_log::{Bounds, LogBounds};
use chronik_raft::{QuorumState, ReplicaKey};
use chronik_types::{LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId};

/// The key of the copy in the log bounds file.
const SLOT: (TopicId, PartitionIndex) = (TopicId::METADATA, PartitionIndex(-2));

pub(super) fn note(bounds: &LogBounds, state: &QuorumState) {
    let id = |id: Option<NodeId>| i64::from(id.unwrap_or(NodeId::NONE).0);
    let start = Offset(i64::from(state.epoch.0) << 32 | (id(state.leader) & 0xffff_ffff));
    let end = Offset(id(state.voted.map(|voted| voted.id)));
    if let Err(error) = bounds.keep(SLOT.0, SLOT.1, Bounds { start, end }) {
        tracing::warn!(%error, "the second copy of this node's vote was not written to log-bounds; only quorum-state \
            has it");
    }
}

pub(super) fn forget(bounds: &LogBounds) {
    bounds.forget(SLOT.0, SLOT.1);
}

pub(super) fn noted(bounds: &LogBounds) -> Option<QuorumState> {
    let Bounds { start, end } = bounds.get(SLOT.0, SLOT.1)?;
    let id = |id: i64| Some(NodeId(id as i32)).filter(|id| *id != NodeId::NONE);
    Some(QuorumState {
        epoch: LeaderEpoch((start.0 >> 32) as i32),
        leader: id(start.0),
        voted: id(end.0).map(ReplicaKey::without_directory),
    })
}

/// Merges `quorum-state` with the second copy, so that no epoch or vote in either is forgotten.
pub(super) fn merge(file: Option<QuorumState>, noted: Option<QuorumState>) -> Option<QuorumState> {
    let (Some(file), Some(noted)) = (file, noted) else { return file.or(noted) };
    if file.epoch != noted.epoch {
        return Some(if file.epoch > noted.epoch { file } else { noted });
    }
    let is_same = file.voted.map(|voted| voted.id) == noted.voted.map(|voted| voted.id);
    let voted = if is_same { file.voted } else { noted.voted.or(file.voted) };
    Some(QuorumState { epoch: file.epoch, leader: noted.leader.or(file.leader), voted })
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use chronik_fakes::disk::MemoryDisk;
    use chronik_log::disk::Disk;

    use super::*;

    fn state(epoch: i32, leader: Option<i32>, voted: Option<i32>) -> QuorumState {
        let voted = voted.map(|id| ReplicaKey::without_directory(NodeId(id)));
        QuorumState { epoch: LeaderEpoch(epoch), leader: leader.map(NodeId), voted }
    }

    #[test]
    fn what_is_noted_is_read_again() {
        let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(1));
        for one in [state(7, None, Some(3)), state(7, Some(2), None), state(0, None, None)] {
            let bounds = LogBounds::open(&disk, Path::new("/"));
            note(&bounds, &one);
            assert_eq!(noted(&LogBounds::open(&disk, Path::new("/"))), Some(one));
        }
    }

    #[test]
    fn nothing_is_forgotten() {
        let merged = |file, noted| merge(Some(file), Some(noted)).unwrap();
        let voted = state(7, None, Some(3));
        let other = state(7, None, Some(1));
        assert_eq!(merged(other, voted), voted, "a flipped bit names another node");
        assert_eq!(merged(state(3, None, None), voted), voted, "or a former epoch");
        assert_eq!(merged(voted, state(7, None, None)), voted, "the power failed before it was noted");
        assert_eq!(merged(voted, state(6, Some(2), None)), voted);
        assert_eq!(merge(None, Some(voted)), Some(voted), "the file is gone");
    }
}
