//! The keys of quotas, and how limits and entities are written.

use super::byte_count;
use crate::Entity;

/// The name of the default entity.
const EVERYBODY: &str = "*";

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

/// Returns the entity with these parts.
pub fn entity(user: Option<&str>, client_id: Option<&str>, ip: Option<&str>) -> Entity {
    let parts = [("user", user), ("client-id", client_id), ("ip", ip)];
    let named = parts.into_iter().filter_map(|(kind, name)| Some((kind, name?)));
    named.map(|(kind, name)| (kind.to_owned(), (name != EVERYBODY).then(|| name.to_owned()))).collect()
}

/// Whether two entities have the same parts, in any order.
pub fn is_same(one: &Entity, other: &Entity) -> bool {
    one.len() == other.len() && one.iter().all(|part| other.contains(part))
}

/// Parses a quota key.
///
/// # Errors
/// There is no such key.
pub fn key(text: &str) -> Result<String, String> {
    if KEYS.iter().any(|(known, _)| *known == text) {
        return Ok(text.to_owned());
    }
    let known: Vec<&str> = KEYS.iter().map(|(key, _)| *key).collect();
    Err(format!("{text:?} is not a quota; valid are {}", known.join(", ")))
}

/// Parses `KEY=NUMBER`. A byte rate may have a unit.
///
/// # Errors
/// There is no such key, or the value is not a number.
pub fn limit(text: &str) -> Result<(String, f64), String> {
    let (name, value) = text.split_once('=').ok_or("write LIMIT=NUMBER, such as producer_byte_rate=1MB")?;
    let name = key(name)?;
    let value = match value.parse() {
        Ok(number) => number,
        Err(_) if name.ends_with("_byte_rate") => byte_count(value)? as f64,
        Err(_) => return Err(format!("{text}: {value:?} is not a number")),
    };
    Ok((name, value))
}
