//! Sets of partitions, grouped by topic, and how to split them into requests.

use chronik_client::topic_client::NAMED_MAX;
use chronik_types::{NodeId, SortedMap};

use super::Topic;

/// The requested partitions, by topic.
pub type Wanted = SortedMap<String, Vec<i32>>;

/// Groups partitions by topic, each in the given order.
pub fn by_topic<'a>(partitions: impl IntoIterator<Item = (&'a str, i32)>) -> Wanted {
    let mut topics: SortedMap<&str, Vec<i32>> = SortedMap::new();
    for (topic, index) in partitions {
        topics.entry(topic).or_default().push(index);
    }
    topics.into_iter().map(|(topic, indexes)| (topic.to_owned(), indexes)).collect()
}

/// Splits `wanted` into chunks that each fit into one request.
pub fn in_requests(wanted: &Wanted) -> impl Iterator<Item = Wanted> {
    let mut all =
        wanted.iter().flat_map(|(topic, indexes)| indexes.iter().map(|index| (topic.as_str(), *index)));
    std::iter::from_fn(move || Some(by_topic(all.by_ref().take(NAMED_MAX))).filter(|part| !part.is_empty()))
}

/// Returns the partitions of `topics` that each broker leads.
pub fn led_partitions(topics: &[Topic]) -> SortedMap<NodeId, Wanted> {
    let mut led: SortedMap<NodeId, Vec<(&str, i32)>> = SortedMap::new();
    for topic in topics {
        for partition in &topic.partitions {
            if let Some(leader) = partition.leader {
                led.entry(leader).or_default().push((&topic.name, partition.index));
            }
        }
    }
    led.into_iter().map(|(leader, partitions)| (leader, by_topic(partitions))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_full_and_name_each_partition_once() {
        let topic = |name: &str, count: usize| (name.to_owned(), (0..count as i32).collect::<Vec<_>>());
        let wanted = Wanted::from([topic("a", 3), topic("b", 0), topic("c", 2 * NAMED_MAX), topic("d", 1)]);
        let parts: Vec<Wanted> = in_requests(&wanted).collect();
        let sizes: Vec<usize> = parts.iter().map(|part| part.values().map(Vec::len).sum()).collect();
        assert_eq!(sizes, [NAMED_MAX, NAMED_MAX, 4]);
        let of_c: Vec<i32> = parts.iter().flat_map(|part| part["c"].clone()).collect();
        assert_eq!(of_c, wanted["c"]);
        assert_eq!(in_requests(&Wanted::new()).count(), 0);
    }
}
