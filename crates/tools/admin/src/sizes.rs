//! The sizes of partitions and topics, in bytes and in records, as their leaders report them.

use chronik_types::SortedMap;

use crate::{At, Client, Topic, by_topic, in_requests, led_partitions};

/// Sizes in bytes, by topic and partition.
pub type Sizes = SortedMap<String, SortedMap<i32, u64>>;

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
pub fn sizes(client: &mut Client, topics: &[Topic]) -> SortedMap<String, u64> {
    let known = of_partitions(client, topics);
    let size = |topic: &Topic| {
        let sizes = known.get(&topic.name).filter(|sizes| sizes.len() == topic.partitions.len())?;
        Some((topic.name.clone(), sizes.values().sum()))
    };
    topics.iter().filter_map(size).collect()
}

/// Returns the start and end offset of each partition whose leader responds, by topic and partition.
pub fn offsets(client: &mut Client, topics: &[Topic]) -> SortedMap<String, SortedMap<i32, (i64, i64)>> {
    let all = topics.iter().flat_map(|topic| topic.partitions.iter().map(|one| (&*topic.name, one.index)));
    let starts = client.offsets_at(&by_topic(all), At::Beginning).unwrap_or_default();
    // Ask only for the partitions that have answered, so that a hung leader does not cost a second timeout.
    let answered = by_topic(starts.keys().map(|(name, index)| (name.as_str(), *index)));
    let mut found = SortedMap::<_, SortedMap<_, _>>::new();
    for (key, end) in client.offsets_at(&answered, At::End).unwrap_or_default() {
        let start = starts[&key];
        found.entry(key.0).or_default().insert(key.1, (start, end));
    }
    found
}

/// Returns each topic's record count, computed from offsets, so it includes transaction markers and records that
/// compaction has removed. A topic is omitted if the offsets of any partition are unavailable.
pub fn records(client: &mut Client, topics: &[Topic]) -> SortedMap<String, i64> {
    let known = offsets(client, topics);
    let count = |topic: &Topic| {
        let ranges = known.get(&topic.name).filter(|ranges| ranges.len() == topic.partitions.len())?;
        Some((topic.name.clone(), ranges.values().map(|(start, end)| (end - start).max(0)).sum()))
    };
    topics.iter().filter_map(count).collect()
}
