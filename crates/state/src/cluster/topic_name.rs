//! The list of internal topics (`org.apache.kafka.common.internals.Topic`).

/// The change feed of the cluster's metadata.
pub const META_TOPIC: &str = "__meta";

/// The catalog of tiered storage. As in Kafka, it is not marked as internal.
pub const REMOTE_LOG_METADATA_TOPIC: &str = "__remote_log_metadata";

/// The topics that the cluster keeps for itself; clients see them marked as internal.
const INTERNAL: &[&str] = &["__consumer_offsets", "__transaction_state", "__share_group_state", META_TOPIC];

/// Whether `name` is an internal topic.
pub fn is_internal_topic(name: &str) -> bool {
    INTERNAL.contains(&name)
}

/// Whether a topic can use tiered storage. Those that brokers load cannot, whatever their settings say.
pub fn can_be_tiered(name: &str) -> bool {
    !is_internal_topic(name) && name != REMOTE_LOG_METADATA_TOPIC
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
