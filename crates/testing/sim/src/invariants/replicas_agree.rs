//! Replication preserves committed records: below their high watermarks, a partition's replicas are identical, forever,
//! byte for byte. The leader of the newest epoch and every in-sync replica have all committed records, on disk if the
//! topic requires syncs.
//!
//! Compaction may have removed different records from each replica, so only batch boundaries are compared there.
//!
//! The first node to see a batch committed provides the reference copy. Each replica is compared from its local start
//! to its own high watermark, in full after every restart and then incrementally.

use std::hash::{DefaultHasher, Hasher};

use chronik_broker::Node;
use chronik_metadata::image::MetadataImage;
use chronik_records::batch::BatchIter;
use chronik_replica::view::ReplicaView;
use chronik_types::{LeaderEpoch, NodeId, Offset, PartitionIndex, SortedMap, TopicId};

use super::Violation;

const INVARIANT: &str = "replicas_agree";
/// How many bytes are read at a time for the comparison.
const BYTES: usize = 1 << 20;

type Key = (TopicId, PartitionIndex);

/// The committed batches of all partitions.
#[derive(Default)]
pub(super) struct Replicas {
    partitions: SortedMap<Key, Committed>,
    /// For each replica, the offset up to which it has been compared, and its high watermark at the last check.
    compared: SortedMap<(NodeId, Key), (Offset, Offset)>,
}

#[derive(Default)]
struct Committed {
    /// Maps a batch's base offset to its end offset and a hash of its bytes.
    batches: SortedMap<Offset, (Offset, u64)>,
    end: Offset,
    /// The newest leader epoch seen on any replica.
    newest_epoch: LeaderEpoch,
    /// The newest epoch whose leader has been checked.
    led_epoch: LeaderEpoch,
    /// Whether a replica has been seen with settings that commit records before they are synced.
    was_relaxed: bool,
    /// Whether a replica has been seen with compaction on. The others may learn of that setting later.
    was_compacted: bool,
}

impl Replicas {
    /// Forgets a stopped node's progress, so that its replicas are compared in full again.
    pub(super) fn life_ends(&mut self, node: NodeId) {
        self.compared.retain(|(other, _), _| *other != node);
    }

    /// Checks all replicas of a node.
    pub(super) fn check(
        &mut self,
        id: NodeId,
        node: &Node,
        newest: Option<&MetadataImage>,
    ) -> Result<(), Violation> {
        for replica in node.replicas() {
            self.check_one(id, node, &replica)?;
            let topic = newest.and_then(|image| image.state.topic(replica.topic_id));
            let partition = topic.and_then(|topic| topic.partition(replica.name.partition));
            if partition.is_some_and(|partition| partition.isr.contains(&id)) {
                self.check_in_sync(id, &replica)?;
            }
        }
        Ok(())
    }

    /// Checks that an in-sync replica has all committed records, since it may become leader at any time.
    fn check_in_sync(&self, id: NodeId, replica: &ReplicaView) -> Result<(), Violation> {
        let key = (replica.topic_id, replica.name.partition);
        match self.partitions.get(&key).filter(|committed| committed.held(replica) < committed.end) {
            None => Ok(()),
            Some(committed @ Committed { end, .. }) => Err(Violation::new(
                INVARIANT,
                format!(
                    "n{id}, {}: is in sync with {} on its disk, and {end} was committed",
                    replica.name,
                    committed.held(replica)
                ),
            )),
        }
    }

    fn check_one(&mut self, id: NodeId, node: &Node, replica: &ReplicaView) -> Result<(), Violation> {
        let wrong = |what: String| Err(Violation::new(INVARIANT, format!("n{id}, {}: {what}", replica.name)));
        let key = (replica.topic_id, replica.name.partition);
        let committed = self.partitions.entry(key).or_default();
        committed.was_relaxed |= !replica.is_durable_first;
        committed.was_compacted |= replica.is_compacted;
        if replica.high_watermark > committed.held(replica) {
            return wrong(format!(
                "committed up to {}, on disk up to {}",
                replica.high_watermark, replica.durable
            ));
        }
        committed.newest_epoch = committed.newest_epoch.max(replica.leader_epoch);
        // Check only the newest epoch's leader. A stale leader may be missing records that a later one has committed.
        if replica.leads
            && replica.leader_epoch == committed.newest_epoch
            && replica.leader_epoch > committed.led_epoch
        {
            committed.led_epoch = replica.leader_epoch;
            if replica.log_end < committed.end {
                return wrong(format!(
                    "leads in epoch {} with a log to {}, and {} was committed",
                    replica.leader_epoch, replica.log_end, committed.end
                ));
            }
        }
        let before = self.compared.get(&(id, key)).copied();
        let (mut at, mark) = before.unwrap_or_default();
        if replica.leads && replica.high_watermark < mark && replica.log_end < mark {
            return wrong(format!("{mark} was committed, and now {}", replica.high_watermark));
        }
        at = at.max(replica.local_start);
        while at < replica.high_watermark {
            // Skip a log that cannot be read right now; it is checked once the disk works again.
            let Ok(bytes) = node.replica_batches(replica.topic_id, replica.name.partition, at, BYTES) else {
                break;
            };
            let from = at;
            // Stop at a damaged batch, which is never served.
            let sound = BatchIter::new(&bytes).map_while(Result::ok);
            for batch in sound.take_while(|batch| batch.verify_crc().is_ok()) {
                let header = batch.header();
                if header.next_offset() > replica.high_watermark {
                    break;
                }
                at = header.next_offset();
                let base = header.base_offset();
                let what = if committed.was_compacted {
                    committed.compare_compacted(base, at)
                } else {
                    committed.compare(base, at, batch.as_bytes())
                };
                if let Some(what) = what {
                    return wrong(what);
                }
            }
            if at == from {
                break;
            }
        }
        self.compared.insert((id, key), (at, replica.high_watermark));
        Ok(())
    }
}

impl Committed {
    /// Returns the replica's durable offset, or its log end if the topic has not always required syncs.
    fn held(&self, replica: &ReplicaView) -> Offset {
        if replica.is_durable_first && !self.was_relaxed { replica.durable } else { replica.log_end }
    }

    fn compare_compacted(&mut self, base: Offset, end: Offset) -> Option<String> {
        let before = self.batches.range(..base).next_back().filter(|(_, (end, _))| *end > base);
        let known = self.batches.get(&base).filter(|(known, _)| *known != end);
        if let Some((base, (end, _))) = before.or(known.map(|known| (&base, known))) {
            return Some(format!("a batch [{base}, {end}) where others were committed"));
        }
        self.batches.insert(base, (end, 0));
        self.end = self.end.max(end);
        None
    }

    fn compare(&mut self, base: Offset, end: Offset, bytes: &[u8]) -> Option<String> {
        let mut hasher = DefaultHasher::new();
        hasher.write(bytes);
        let found = (end, hasher.finish());
        if base >= self.end {
            self.batches.insert(base, found);
            self.end = end;
            return None;
        }
        match self.batches.get(&base) {
            Some(known) if *known == found => None,
            Some((known, _)) => {
                Some(format!("other bytes in [{base}, {end}) than were committed to {known}"))
            }
            // The batch is older than any that was recorded, so there is nothing to compare it with.
            None if self.batches.first_key_value().is_none_or(|(first, _)| base < *first) => None,
            None => Some(format!("a batch [{base}, {end}) where others were committed")),
        }
    }
}
