//! The table of internal topics: the settings that each must have, and what clients may do to it.
//!
//! Brokers depend on these topics, so no cluster default and no ordinary request may make them lose records. The
//! controller stores their pinned settings as overrides, which Kafka's brokers respect too. The authorizer decides who
//! may alter the topics at all.

use chronik_config::{Lookup, RegistryConfig};

/// The change feed of the cluster's metadata.
pub const META_TOPIC: &str = "__meta";

/// The catalog of tiered storage.
pub const REMOTE_LOG_METADATA_TOPIC: &str = "__remote_log_metadata";

/// The catalog of the topics' Iceberg tables.
pub const TABLES_TOPIC: &str = "__tables";

/// The definition of a topic that holds the cluster's own state.
#[derive(Debug, PartialEq, Eq)]
pub struct InternalTopic {
    /// The topic's name. For the registry's topic, this is only the default.
    pub name: &'static str,
    /// What the topic holds, for error messages.
    pub content: &'static str,
    /// Whether the Metadata response marks the topic as internal, which also rejects producers. Two topics are not
    /// marked: Kafka's brokers write `__remote_log_metadata` with an ordinary producer, and other schema registries
    /// write `_schemas` with one.
    pub is_marked: bool,
    /// The settings that no request may change. If a topic already overrides one with another value, it keeps that
    /// value.
    pub pinned: &'static [(&'static str, &'static str)],
    /// The settings that the topic gets if it has no value of its own, so that the cluster's default does not apply. An
    /// operator may change them.
    pub initial: &'static [(&'static str, &'static str)],
    /// If set, only these keys may be changed.
    pub open: Option<&'static [&'static str]>,
    pub deletion: Deletion,
    /// The broker setting that configures the topic's replication factor. If it is not set, the topic gets more
    /// replicas as the cluster grows.
    pub replication_factor_key: Option<&'static str>,
}

/// When a client may delete an internal topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    /// Always, as the last resort of an operator.
    Allowed,
    /// Only while no topic uses tiered storage.
    UnlessTiered,
    /// Only once the controllers have no registry.
    UnlessRegistry,
    /// Never. The controller creates the topic, and no client may.
    Never,
}

const COMPACTED: &[(&str, &str)] = &[("cleanup.policy", "compact")];
const UNLIMITED: &[(&str, &str)] =
    &[("cleanup.policy", "delete"), ("retention.bytes", "-1"), ("retention.ms", "-1")];
const CLEAN_ELECTIONS: &[(&str, &str)] = &[("unclean.leader.election.enable", "false")];

/// The topics with fixed names.
static NAMED: [InternalTopic; 6] = [
    InternalTopic {
        name: "__consumer_offsets",
        content: "the groups and their offsets",
        is_marked: true,
        pinned: COMPACTED,
        initial: &[],
        open: None,
        deletion: Deletion::Allowed,
        replication_factor_key: Some("offsets.topic.replication.factor"),
    },
    InternalTopic {
        name: "__transaction_state",
        content: "the state of transactions",
        is_marked: true,
        pinned: COMPACTED,
        initial: &[],
        open: None,
        deletion: Deletion::Allowed,
        replication_factor_key: Some("transaction.state.log.replication.factor"),
    },
    InternalTopic {
        name: "__share_group_state",
        content: "the progress of share groups",
        is_marked: true,
        pinned: UNLIMITED,
        initial: &[],
        open: None,
        deletion: Deletion::Allowed,
        replication_factor_key: Some("share.coordinator.state.topic.replication.factor"),
    },
    InternalTopic {
        name: REMOTE_LOG_METADATA_TOPIC,
        content: "the catalog of all remote segments",
        is_marked: false,
        pinned: UNLIMITED,
        initial: CLEAN_ELECTIONS,
        open: None,
        deletion: Deletion::UnlessTiered,
        replication_factor_key: Some("rlmm.config.remote.log.metadata.topic.replication.factor"),
    },
    InternalTopic {
        name: TABLES_TOPIC,
        content: "the catalog of the Iceberg tables",
        is_marked: true,
        pinned: COMPACTED,
        initial: CLEAN_ELECTIONS,
        open: None,
        deletion: Deletion::Allowed,
        replication_factor_key: Some("offsets.topic.replication.factor"),
    },
    InternalTopic {
        name: META_TOPIC,
        content: "the change feed of the cluster's metadata",
        is_marked: true,
        // Retention is by size only, because the last record tells the feed's writer where to resume.
        pinned: &[("retention.ms", "-1")],
        initial: &[("retention.bytes", "268435456"), ("segment.bytes", "67108864")],
        open: Some(&[
            "compression.type",
            "follower.replication.throttled.replicas",
            "leader.replication.throttled.replicas",
            "retention.bytes",
            "segment.bytes",
            "unclean.leader.election.enable",
        ]),
        deletion: Deletion::Never,
        replication_factor_key: None,
    },
];

static SCHEMAS: InternalTopic = InternalTopic {
    name: "_schemas",
    content: "the schemas of the registry",
    is_marked: false,
    pinned: COMPACTED,
    initial: CLEAN_ELECTIONS,
    open: None,
    deletion: Deletion::UnlessRegistry,
    replication_factor_key: Some("offsets.topic.replication.factor"),
};

impl InternalTopic {
    /// Looks up an internal topic. `schemas` is the name of the schema registry's topic, if this node has a registry.
    pub fn find(name: &str, schemas: Option<&str>) -> Option<&'static InternalTopic> {
        NAMED.iter().find(|topic| topic.name == name).or((schemas == Some(name)).then_some(&SCHEMAS))
    }

    /// Returns the name and definition of each internal topic, given the node's configuration file.
    pub fn all(file: &dyn Lookup) -> impl Iterator<Item = (&str, &'static InternalTopic)> {
        let schemas = RegistryConfig::topic_in(file).map(|name| (name, &SCHEMAS));
        NAMED.iter().map(|topic| (topic.name, topic)).chain(schemas)
    }

    /// Returns the pinned and initial settings that `overrides` has no value for.
    pub fn missing_settings(&self, overrides: &dyn Lookup) -> Vec<(&'static str, &'static str)> {
        let all = self.pinned.iter().chain(self.initial).copied();
        let mut missing: Vec<_> = all.filter(|(key, _)| overrides.get(key).is_none()).collect();
        missing.sort_unstable();
        missing
    }
}

/// Whether clients see the topic marked as internal (`org.apache.kafka.common.internals.Topic`).
pub fn is_internal_topic(name: &str) -> bool {
    InternalTopic::find(name, None).is_some_and(|topic| topic.is_marked)
}

/// Whether a topic can use tiered storage. The internal topics that brokers load at startup cannot, whatever their
/// settings say.
pub fn can_be_tiered(name: &str) -> bool {
    InternalTopic::find(name, None).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clusters_own_topics_are_known() {
        assert!(is_internal_topic("__consumer_offsets") && is_internal_topic("__meta"));
        assert!(!is_internal_topic("orders") && !is_internal_topic("__mine"));
        assert!(!is_internal_topic(REMOTE_LOG_METADATA_TOPIC) && !can_be_tiered(REMOTE_LOG_METADATA_TOPIC));
        assert_eq!(InternalTopic::find("_schemas", None), None);
        assert_eq!(InternalTopic::find("ours", Some("ours")), Some(&SCHEMAS));
    }
}
