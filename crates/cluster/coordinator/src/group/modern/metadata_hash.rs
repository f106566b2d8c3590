//! A hash of the cluster metadata that a group's assignment depends on (KIP-1101): when it changes, partitions are
//! reassigned. The hash equals Kafka's (`Utils.computeGroupHash`: XXH3 of each topic's id, name, partitions and racks,
//! with topics sorted by name), so that a group that moves between Kafka and Chronik needs no rebalance.

use chronik_types::PartitionIndex;
use chronik_types::{Name, SortedSet};
use xxhash_rust::xxh3::Xxh3;

use crate::view::View;

/// The hash of a group's topics.
pub(in crate::group) fn metadata_hash(names: &SortedSet<Name>, view: &dyn View) -> i64 {
    let hashes: Vec<i64> = names.iter().filter_map(|name| topic_hash(name, view)).collect();
    if hashes.is_empty() {
        return 0;
    }
    let mut hasher = Xxh3::new();
    for hash in hashes {
        hasher.update(&hash.to_le_bytes());
    }
    hasher.digest().cast_signed()
}

fn topic_hash(name: &Name, view: &dyn View) -> Option<i64> {
    let topic = view.topic(name)?;
    let mut hasher = Xxh3::new();
    let (most, least) = topic.id.0.as_u64_pair();
    // The version of the hash input format.
    hasher.update(&[0]);
    hasher.update(&most.to_le_bytes());
    hasher.update(&least.to_le_bytes());
    text(&mut hasher, name);
    hasher.update(&(topic.partitions as i32).to_le_bytes());
    for index in 0..topic.partitions as i32 {
        hasher.update(&index.to_le_bytes());
        for rack in view.racks(topic.id, PartitionIndex(index)) {
            hasher.update(&(rack.encode_utf16().count() as i32).to_le_bytes());
            text(&mut hasher, &rack);
        }
    }
    Some(hasher.digest().cast_signed())
}

/// Hashes a string as `hash4j` does: its UTF-16 code units, then their count.
fn text(hasher: &mut Xxh3, text: &str) {
    let mut units = 0i32;
    for unit in text.encode_utf16() {
        hasher.update(&unit.to_le_bytes());
        units += 1;
    }
    hasher.update(&units.to_le_bytes());
}

#[cfg(test)]
mod tests {
    use chronik_metadata::cluster::ClusterState;
    use chronik_metadata::image::ImageBuilder;
    use chronik_metadata::records::{Change, PartitionRecord, RegisterBrokerRecord, TopicRecord};
    use chronik_types::{LeaderEpoch, NodeId, Offset, TopicId};
    use uuid::Uuid;

    use super::*;
    use crate::group::tests::Cluster;

    /// What `clients/codec/GroupRecords.java hash` prints.
    #[test]
    fn the_hash_matches_kafkas() {
        let mut cluster = Cluster::default();
        let mut names = SortedSet::new();
        let kafkas = [
            -2_256_653_703_013_522_753,
            7_478_358_342_140_718_339,
            -7_217_958_863_065_628_049,
            5_936_674_876_132_169_052,
        ];
        for (topic, expected) in kafkas.into_iter().enumerate() {
            let name = Name::from(format!("topic-{}", "\u{e9}".repeat(topic * 60)));
            let id = TopicId(Uuid::from_u64_pair(7, 1000 + topic as u64));
            let racks = vec![vec![Name::from("r1"), Name::from("rack2")]; topic];
            cluster.topics.insert(name.clone(), (id, racks));
            assert_eq!(topic_hash(&name, &cluster), Some(expected));
            names.insert(name);
        }
        assert_eq!(metadata_hash(&names, &cluster), 6_404_239_110_720_918_660);
        assert_eq!(metadata_hash(&SortedSet::new(), &cluster), 0);
    }

    /// The value is that of Kafka 4.4's `Utils.computeTopicHash`.
    #[test]
    fn a_rack_counts_once_for_each_replica() {
        let topic_id = TopicId(Uuid::from_u64_pair(7, 1000));
        let mut state = ClusterState::default();
        let replicas = [1, 2, 3].map(NodeId);
        for (broker_id, rack) in replicas.into_iter().zip(["b", "a", "a"]) {
            let rack = Some(rack.into());
            state.apply(&Change::new(RegisterBrokerRecord { broker_id, rack, ..Default::default() }));
        }
        state.apply(&Change::new(TopicRecord { name: "t".into(), topic_id, ..Default::default() }));
        let partition = PartitionRecord {
            topic_id,
            partition_id: PartitionIndex(0),
            replicas: replicas.into(),
            ..Default::default()
        };
        state.apply(&Change::new(partition));
        let builder = ImageBuilder::new(state, Offset::ZERO, LeaderEpoch(0));
        assert_eq!(topic_hash(&"t".into(), &**builder.image()), Some(-4_560_275_950_867_309_799));
    }
}
