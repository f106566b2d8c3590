//! The sizes of partitions and topics, from the log directories of their leaders.

use std::collections::BTreeMap;

use crate::{Client, Topic, in_requests, led_partitions};

/// Sizes in bytes, by topic and partition.
pub type Sizes = BTreeMap<String, BTreeMap<i32, u64>>;

/// Returns the size of each partition's leader replica. Partitions that their leader does not report are omitted.
pub fn of_partitions(client: &mut Client, topics: &[Topic]) -> Sizes {
    let mut sizes = Sizes::new();
    for (leader, wanted) in led_partitions(topics) {
        // Ignore errors, so that a list is still shown if the user is not authorized or the broker is unreachable.
        let answers = in_requests(&wanted).map_while(|part| client.log_dirs_with(leader, &part).ok());
        for replica in answers.flatten().flat_map(|dir| dir.replicas) {
            sizes.entry(replica.topic).or_default().insert(replica.partition, replica.bytes);
        }
    }
    sizes
}

/// Returns each topic's size in bytes, counting leader replicas only. Topics of unknown size are omitted.
pub fn sizes(client: &mut Client, topics: &[Topic]) -> BTreeMap<String, u64> {
    let known = of_partitions(client, topics);
    let size = |topic: &Topic| {
        let sizes = known.get(&topic.name).filter(|sizes| sizes.len() == topic.partitions.len())?;
        Some((topic.name.clone(), sizes.values().sum()))
    };
    topics.iter().filter_map(size).collect()
}
