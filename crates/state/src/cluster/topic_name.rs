//! The list of internal topics (`org.apache.kafka.common.internals.Topic`).

/// The change feed of the cluster's metadata.
pub const META_TOPIC: &str = "__meta";

/// The topics that the cluster keeps for itself; clients see them marked as internal.
const INTERNAL: &[&str] = &["__consumer_offsets", "__transaction_state", "__share_group_state", META_TOPIC];

/// Whether `name` is an internal topic.
pub fn is_internal_topic(name: &str) -> bool {
    INTERNAL.contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clusters_own_topics_are_known() {
        assert!(is_internal_topic("__consumer_offsets") && is_internal_topic("__meta"));
        assert!(!is_internal_topic("orders") && !is_internal_topic("__mine"));
    }
}
