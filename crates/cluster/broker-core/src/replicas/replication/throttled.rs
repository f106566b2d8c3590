//! Matches replicas against the lists that the replication quotas apply to (KIP-73).

use chronik_types::{NodeId, PartitionIndex};

/// Whether a topic's list of throttled replicas (`*`, or comma-separated `partition:broker` pairs) includes this
/// replica.
pub(crate) fn is_listed(list: &str, partition: PartitionIndex, broker: NodeId) -> bool {
    let is_it = |entry: &str| {
        entry.split_once(':').is_some_and(|(index, id)| {
            index.trim().parse() == Ok(partition.0) && id.trim().parse() == Ok(broker.0)
        })
    };
    list.trim() == "*" || list.split(',').any(is_it)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_names_replicas_or_all() {
        let listed = |list, partition, broker| is_listed(list, PartitionIndex(partition), NodeId(broker));
        assert!(listed("*", 7, 3) && listed("0:1,7:3", 7, 3));
        assert!(!listed("0:1,7:3", 0, 3) && !listed("", 0, 0) && !listed("x", 0, 0));
    }
}
