//! Refuses changes to an internal topic that its [`InternalTopic`] definition forbids.
//!
//! The schema registry's topic counts as internal if the controller's own configuration enables the registry.

use chronik_config::RegistryConfig;
use chronik_types::{ErrorCode, Name};

use super::{CommandError, Context, METADATA_TOPIC};
use crate::cluster::{Deletion, InternalTopic, REMOTE_LOG_METADATA_TOPIC, ResourceKind};

pub(super) fn find(context: &Context<'_>, name: &str) -> Option<&'static InternalTopic> {
    if chronik_types::planted!(ExposeCatalog) && name == REMOTE_LOG_METADATA_TOPIC {
        return None;
    }
    InternalTopic::find(name, RegistryConfig::topic_in(&context.options.file))
}

/// Returns the error "Topic `name` holds ..., so it cannot `what`."
fn refusal(code: ErrorCode, name: &str, topic: &InternalTopic, what: &str) -> Result<(), CommandError> {
    Err(CommandError::new(code, format!("Topic {name} holds {}, so it cannot {what}.", topic.content)))
}

pub(super) fn check_creation(context: &Context<'_>, name: &str) -> Result<(), CommandError> {
    if name == METADATA_TOPIC {
        let message = format!("{name} is the name of the metadata log. Choose another name for the topic.");
        return Err(CommandError::new(ErrorCode::InvalidRequest, message));
    }
    match find(context, name) {
        Some(topic) if topic.deletion == Deletion::Never => {
            refusal(ErrorCode::InvalidRequest, name, topic, "be created by a client")
        }
        _ => Ok(()),
    }
}

pub(super) fn check_deletion(context: &Context<'_>, name: &str) -> Result<(), CommandError> {
    let Some(topic) = find(context, name) else { return Ok(()) };
    match topic.deletion {
        Deletion::Allowed => Ok(()),
        Deletion::Never => refusal(ErrorCode::InvalidRequest, name, topic, "be deleted"),
        Deletion::UnlessRegistry => {
            let what = "be deleted while the controllers have chronik.registry.listener";
            refusal(ErrorCode::PolicyViolation, name, topic, what)
        }
        Deletion::UnlessTiered => {
            let tiered = context.state.configs_of(ResourceKind::Topic).find(|(_, overrides)| {
                overrides
                    .get("remote.storage.enable")
                    .is_some_and(|on| on.trim().eq_ignore_ascii_case("true"))
            });
            let Some((tiered, _)) = tiered else { return Ok(()) };
            let what = format!("be deleted while a topic such as {tiered} has remote.storage.enable=true");
            refusal(ErrorCode::PolicyViolation, name, topic, &what)
        }
    }
}

/// Refuses more partitions for an internal topic. Brokers derive a key's partition from the number of partitions, so
/// they would no longer find the stored records.
pub(super) fn check_extension(context: &Context<'_>, name: &str) -> Result<(), CommandError> {
    let Some(topic) = find(context, name) else { return Ok(()) };
    let code = match topic.deletion {
        Deletion::Never => ErrorCode::InvalidRequest,
        Deletion::UnlessRegistry => ErrorCode::PolicyViolation,
        Deletion::Allowed | Deletion::UnlessTiered => ErrorCode::InvalidPartitions,
    };
    refusal(code, name, topic, "get more partitions: brokers would no longer find its records")
}

/// Checks the keys that a request sets or removes. An initial setting that is removed gets its initial value again.
pub(super) fn check_settings(
    context: &Context<'_>,
    name: &str,
    altered: &mut [(Name, Option<Name>)],
) -> Result<(), CommandError> {
    let Some(topic) = find(context, name) else { return Ok(()) };
    for (key, value) in altered {
        check_setting(name, topic, key, value.as_deref())?;
        if let Some((_, initial)) = topic.initial.iter().find(|(initial, _)| **initial == **key) {
            value.get_or_insert_with(|| Name::from(*initial));
        }
    }
    Ok(())
}

/// Checks the settings that a topic is created with.
pub(super) fn check_new_settings(
    name: &str,
    topic: &InternalTopic,
    settings: &[(Name, Option<Name>)],
) -> Result<(), CommandError> {
    // The catalog of remote segments may be created with any `retention.ms`, because brokers create it with the value
    // of `rlmm.config.remote.log.metadata.topic.retention.ms`.
    let is_chosen = |key: &str| name == REMOTE_LOG_METADATA_TOPIC && key == "retention.ms";
    let mut checked = settings.iter().filter(|(key, _)| !is_chosen(key));
    checked.try_for_each(|(key, value)| check_setting(name, topic, key, value.as_deref()))
}

fn check_setting(
    name: &str,
    topic: &InternalTopic,
    key: &str,
    value: Option<&str>,
) -> Result<(), CommandError> {
    if let Some(open) = topic.open.filter(|open| !open.contains(&key)) {
        let what = format!("have its {key} changed. Only these can be: {}", open.join(", "));
        return refusal(ErrorCode::InvalidConfig, name, topic, &what);
    }
    if let Some((_, pinned)) = topic.pinned.iter().find(|(pinned, _)| *pinned == key)
        && value.map(str::trim) != Some(pinned)
    {
        return refusal(
            ErrorCode::PolicyViolation,
            name,
            topic,
            &format!("have another {key} than {pinned}"),
        );
    }
    // Confluent's and Redpanda's keys for schema validation also end in `.validation`, so this test covers them too.
    if key.ends_with(".validation") && value.is_some_and(|value| !matches!(value.trim(), "false" | "off")) {
        return refusal(
            ErrorCode::PolicyViolation,
            name,
            topic,
            &format!("have {key}: its records have no schema"),
        );
    }
    Ok(())
}
