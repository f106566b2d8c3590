//! Finds the *unmoved* producers: those that still write directly to the source of a forwarding topic. No I/O.
//!
//! Producer ids alone cannot show which producers have moved: non-idempotent producers all use -1, and a producer may
//! move back. So records are counted: copied records in excess of the forwarded ones were written directly.

use chronik_broker_core::produce::RESERVED_EPOCHS;
use chronik_broker_core::replicas::replication::Key;
use chronik_metadata::mirror::UnmovedProducer;
use chronik_records::batch::Header;
use chronik_types::{Millis, Name, ProducerId, SortedMap};

/// How long a producer is remembered.
const MEMORY_MS: i64 = 60_000;
/// The maximum number of tracked producers. At this limit, the older half is evicted.
const PRODUCERS_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct Producers {
    /// The number of forwarded records that have not come back yet.
    expected: SortedMap<(Key, ProducerId), i64>,
    /// The last write at the source, by producer and topic.
    unmoved: SortedMap<ProducerId, SortedMap<Name, Write>>,
}

struct Write {
    copied: Millis,
    is_transactional: bool,
}

impl Producers {
    pub(crate) fn note_forwarded(&mut self, partition: Key, batch: Header<'_>) {
        *self.expected.entry((partition, batch.producer_id())).or_default() +=
            i64::from(batch.record_count());
        if batch.has_producer() {
            self.unmoved.remove(&batch.producer_id());
        }
    }

    /// Stops expecting a batch whose forwarding failed. If it is copied back anyway, its producer counts as unmoved.
    pub(crate) fn note_failed(&mut self, partition: Key, batch: Header<'_>) {
        self.take_expected(partition, batch);
    }

    /// Notes that a partition has no batch in flight.
    pub(crate) fn note_drained(&mut self, partition: Key) {
        let all = (partition, ProducerId(i64::MIN))..=(partition, ProducerId(i64::MAX));
        self.expected.extract_if(all, |_, _| true).for_each(drop);
    }

    pub(crate) fn note_copied(&mut self, topic: &Name, partition: Key, batch: Header<'_>, now: Millis) {
        if self.take_expected(partition, batch) || is_from_broker(batch) {
            return;
        }
        if self.unmoved.len() >= PRODUCERS_MAX {
            let mut all = Vec::from_iter(std::mem::take(&mut self.unmoved));
            all.sort_by_cached_key(|(_, writes)| writes.values().map(|write| write.copied).max());
            self.unmoved.extend(all.drain(PRODUCERS_MAX / 2..));
        }
        let write = Write { copied: now, is_transactional: batch.is_transactional() };
        self.unmoved.entry(batch.producer_id()).or_default().insert(topic.clone(), write);
    }

    pub(crate) fn unmoved(&self, now: Millis) -> impl Iterator<Item = UnmovedProducer> {
        let all = self.unmoved.iter().flat_map(move |(id, writes)| {
            writes.iter().map(move |(topic, write)| UnmovedProducer {
                producer_id: id.0,
                topic: topic.to_string(),
                is_transactional: write.is_transactional,
                idle_ms: now.0 - write.copied.0,
            })
        });
        all.filter(|one| one.idle_ms < MEMORY_MS)
    }

    /// Subtracts a batch's records from the expected ones. Returns whether there were that many.
    fn take_expected(&mut self, partition: Key, batch: Header<'_>) -> bool {
        let key = (partition, batch.producer_id());
        let left = self.expected.remove(&key).unwrap_or(0) - i64::from(batch.record_count());
        if left > 0 {
            self.expected.insert(key, left);
        }
        left >= 0
    }
}

/// Whether the source has written a batch itself: a marker, a schedule's delivery or state, or dead letters. An
/// operator cannot move those writers, and this cluster's brokers take over their work at the cut-over.
fn is_from_broker(batch: Header<'_>) -> bool {
    batch.is_control()
        || batch.is_dead_letters()
        || batch.producer_id().is_reserved()
        || !batch.has_producer() && RESERVED_EPOCHS.contains(&batch.producer_epoch().0)
}

#[cfg(test)]
mod tests {
    use chronik_records::batch::{BatchBuilder, Compression, NewRecord};
    use chronik_types::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn a_moved_producer_without_idempotence_hides_no_other() {
        let mut batch = BatchBuilder::new(Compression::None);
        batch.push(NewRecord { timestamp: Millis(1), key: None, value: None, headers: &[] });
        let batch = batch.build();
        let batch = Header::parse(&batch).unwrap();
        for (script, unmoved) in [
            ("forward a, forward a, copy a, copy a", ""),
            ("forward a, copy b, copy a", "b"),
            ("forward a, copy a, copy a, forward a", "a"),
            ("copy a, copy b", "ab"),
            ("forward a, fail a, copy a", "a"),
            ("forward a, forward b, drain a, copy a, copy b", "a"),
        ] {
            let mut producers = Producers::default();
            for (step, topic) in script.split(", ").map(|step| step.split_once(' ').unwrap()) {
                let partition = (TopicId::ZERO, PartitionIndex((topic == "b").into()));
                match step {
                    "forward" => producers.note_forwarded(partition, batch),
                    "fail" => producers.note_failed(partition, batch),
                    "drain" => producers.note_drained(partition),
                    _ => producers.note_copied(&topic.into(), partition, batch, Millis(0)),
                }
            }
            assert_eq!(
                producers.unmoved(Millis(1)).map(|one| one.topic).collect::<String>(),
                unmoved,
                "{script}"
            );
            assert_eq!(producers.unmoved(Millis(MEMORY_MS)).count(), 0);
        }
    }
}
