//! Some topic and group settings make the brokers copy records (schedules, tables and dead letters). The client that
//! last set such a setting is its *owner*, and the copying is authorized with the owner's ACLs. A *grant* is the hidden
//! setting that stores the owner.

use chronik_config::stored::Stored;
use chronik_config::{Grant, GrantKind};
use chronik_metadata::cluster::{CommandError, ConfigResource, ResourceKind};
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, Name};
use chronik_wire::ApiKey;

use super::configs::COPIES;
use crate::context::RequestContext;

/// Returns the grants to store with an authorized change of a resource's settings. In `changes` and in the result, a
/// key without a value is removed.
///
/// Errors: `INVALID_CONFIG` if the client tries to set or delete a grant directly.
pub(super) fn of_change<'a>(
    context: &RequestContext,
    kind: i8,
    name: &str,
    changes: impl Iterator<Item = (&'a str, Option<&'a str>)> + Clone,
) -> Result<Vec<(Name, Option<Name>)>, CommandError> {
    if let Some((key, _)) = changes.clone().find(|(key, _)| Grant::is_key(key)) {
        return Err(CommandError::new(
            ErrorCode::InvalidConfig,
            format!("Only the controller changes {key}."),
        ));
    }
    let image = context.image();
    let kind = ResourceKind::from_code(kind);
    let stored = |key: &str| image.state.config(&ConfigResource::new(kind, name))?.get(key);
    let new_value = |key: &str| {
        let named = changes.clone().filter(|(named, _)| *named == key);
        named.last().map(|(_, value)| value.unwrap_or_default().trim())
    };
    let of_client = || {
        let is_recorded = context.cluster().options.authorizer.is_some();
        let needs_read = context.header.api != ApiKey::CreateTopics
            || context.may(Operation::Read, ResourceType::Topic, name);
        let grant = Grant { principal: context.principal.to_string(), address: context.address, needs_read };
        is_recorded.then(|| Name::from(grant.encode()))
    };
    let mut grants = Vec::new();
    if kind == ResourceKind::Topic {
        for (grant, off) in [(GrantKind::Schedule, ""), (GrantKind::Table, "off")] {
            if let Some(value) = new_value(grant.setting()) {
                let owner = if value.is_empty() || value == off { None } else { of_client() };
                grants.push((grant.key().into(), owner));
            }
        }
    } else if kind == ResourceKind::Group {
        let grant = GrantKind::DeadLetters;
        let copies = new_value(COPIES).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let current = if copies { stored(grant.setting()).map(|topic| topic.trim()) } else { None };
        let owner = match new_value(grant.setting()).or(current) {
            None => return Ok(grants),
            Some("") => None,
            Some(topic) if context.may(Operation::Write, ResourceType::Topic, topic) => of_client(),
            // A client without Write can only have repeated the current topic name, so the owner stays the same.
            Some(_) => stored(grant.key()).cloned(),
        };
        grants.push((grant.key().into(), owner));
    }
    Ok(grants)
}
