//! The keys of quotas, and how their entities are shown.

use crate::Entity;

/// Kafka's quota keys, each with its unit.
pub const KEYS: &[(&str, &str)] = &[
    ("producer_byte_rate", "bytes written per second"),
    ("consumer_byte_rate", "bytes read per second"),
    ("request_percentage", "percent of a thread"),
    ("controller_mutation_rate", "topics and partitions created or deleted per second"),
    ("connection_creation_rate", "connections per second"),
];

/// Formats an entity, such as `user alice, client-id app`.
pub fn whom(entity: &Entity) -> String {
    let part = |(kind, name): &(String, Option<String>)| {
        name.as_ref().map_or_else(|| format!("every other {kind}"), |name| format!("{kind} {name}"))
    };
    entity.iter().map(part).collect::<Vec<_>>().join(", ")
}
