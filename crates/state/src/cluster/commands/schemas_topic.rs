//! Keeps clients from destroying the schema registry's topic by accident. Records that name its schemas
//! would be unreadable without it.
//!
//! The rules apply while the controller's own configuration switches the registry on.

use chronik_config::RegistryConfig;
use chronik_types::{ErrorCode, Name};

use super::Context;
use crate::cluster::CommandError;

/// Refuses an operation on the registry's topic. `what` continues "it cannot": `be deleted`, ...
pub(super) fn guard(context: &Context<'_>, topic: &str, what: &str) -> Result<(), CommandError> {
    if RegistryConfig::topic_in(&context.options.file) != Some(topic) {
        return Ok(());
    }
    let message = format!(
        "Topic {topic} holds the schemas of the registry, so it cannot {what} while the controllers have \
         chronik.registry.listener."
    );
    Err(CommandError::new(ErrorCode::PolicyViolation, message))
}

/// Refuses a change of configuration after which schemas could expire.
pub(super) fn guard_config(
    context: &Context<'_>,
    topic: &str,
    altered: &[(Name, Option<Name>)],
) -> Result<(), CommandError> {
    match altered.iter().find(|(key, _)| &**key == "cleanup.policy") {
        Some((_, policy)) if policy.as_deref().map(str::trim) != Some("compact") => {
            guard(context, topic, "have another cleanup.policy than compact")
        }
        _ => Ok(()),
    }
}
