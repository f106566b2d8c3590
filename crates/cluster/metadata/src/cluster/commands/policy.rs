//! Refuses what `chronik.topic.rules` forbids. Every command that creates or alters a topic for a client asks here.
//!
//! Internal topics are exempt, since no rule may keep the cluster from working.

use chronik_config::{RegistryConfig, TopicChange, TopicPolicy};
use chronik_types::{ErrorCode, Name};

use super::{CommandError, Context};
use crate::cluster::{InternalTopic, configuration};

/// The rules, for the changes of one command.
pub(super) struct Policy<'a> {
    context: &'a Context<'a>,
    rules: TopicPolicy,
    principal: Option<Name>,
}

impl<'a> Policy<'a> {
    pub(super) fn new(context: &'a Context<'a>, principal: Option<Name>) -> Self {
        Policy { context, rules: TopicPolicy::resolve(&configuration::layers(context)), principal }
    }

    pub(super) fn check(&self, topic: &str, change: TopicChange<'_>) -> Result<(), CommandError> {
        // The registry may be on only at the brokers, or be another one.
        let schemas =
            RegistryConfig::topic_in(&self.context.options.file).unwrap_or(RegistryConfig::DEFAULT_TOPIC);
        if InternalTopic::find(topic, Some(schemas)).is_some() {
            return Ok(());
        }
        let checked =
            self.rules.check(topic, self.principal.as_deref(), change, &configuration::layers(self.context));
        checked.map_err(|message| CommandError::new(ErrorCode::PolicyViolation, message))
    }
}
