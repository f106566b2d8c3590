//! Writes [`chronik_config::stored`] state, which the controller keeps in configuration records, and keeps AlterConfigs
//! requests from changing it.
//!
//! [`super::AlterMirror`] decides the state of mirrors, and [`AlterStoredState`] the rest.

use chronik_config::stored::{self, ProducerIdMin, RecalledTopics, Stored, TableOrigin};
use chronik_types::{ErrorCode, ProducerId, TopicId};

use super::alter_configs::{VALUE_MAX, check_resource, record};
use super::create_topics::{self, CreateTopics, NewTopic};
use super::guard_tables::REMOVED_KEYS;
use super::user_groups::{self, GroupsChange};
use super::{Change, CommandError, Context, Decision};
use crate::cluster::{ConfigResource, Seed};
use crate::records::Name;

/// The highest value that [`ProducerIdMin`] may be given. A higher one could exhaust the producer ids.
const PRODUCER_ID_MIN_MAX: i64 = 1 << 62;

/// Changes the stored state of tiered storage, of a restore, or of a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlterStoredState {
    RaiseProducerIdMin(ProducerId),
    UserGroups {
        user: Name,
        change: GroupsChange,
    },
    SetRecall {
        topic_id: TopicId,
        is_recalled: bool,
    },
    SetTableOrigin {
        topic: Name,
        origin: Option<TableOrigin>,
    },
    /// Creates a topic and stores its table's origin in the same batch, so that no broker starts an empty table for it.
    CreateRestoredTopic {
        principal: Name,
        topic: NewTopic,
        origin: TableOrigin,
        seed: Seed,
    },
}

pub(super) fn decide(
    context: &Context<'_>,
    command: AlterStoredState,
) -> Decision<Change, Result<(), CommandError>> {
    let mut decision = Decision::reply(Ok(()));
    match changes(context, command) {
        Ok(changes) => decision.changes.extend(changes),
        Err(error) => decision.reply = Err(error),
    }
    decision
}

fn changes(context: &Context<'_>, command: AlterStoredState) -> Result<Vec<Change>, CommandError> {
    let state = context.state;
    let cluster = ConfigResource::all_brokers();
    match command {
        AlterStoredState::RaiseProducerIdMin(id) => {
            if !(0..=PRODUCER_ID_MIN_MAX).contains(&id.0) {
                let message = format!("The lowest producer id must be between 0 and {PRODUCER_ID_MIN_MAX}.");
                return Err(CommandError::new(ErrorCode::InvalidRequest, message));
            }
            let id = state.stored(&cluster).map_or(id, |ProducerIdMin(before)| before.max(id));
            replace(context, &cluster, Some(&ProducerIdMin(id)))
        }
        AlterStoredState::UserGroups { user, change } => user_groups::alter(context, &user, change),
        AlterStoredState::SetRecall { topic_id, is_recalled } => {
            let mut recalled: RecalledTopics = state.stored(&cluster).unwrap_or_default();
            recalled.0.insert(topic_id);
            recalled.0.retain(|id| state.topic(*id).is_some() && (is_recalled || *id != topic_id));
            replace(context, &cluster, (!recalled.0.is_empty()).then_some(&recalled))
        }
        AlterStoredState::SetTableOrigin { topic, origin } => {
            let topic = ConfigResource::topic(topic);
            check_resource(context, &topic)?;
            replace(context, &topic, origin.as_ref())
        }
        AlterStoredState::CreateRestoredTopic { principal, mut topic, origin, seed } => {
            let resource = ConfigResource::topic(topic.name.clone());
            let mut origin = replace(context, &resource, Some(&origin))?;
            // CreateTopics refuses the keys in `REMOVED_KEYS`, so write them as separate records. The restored
            // topic must keep them, because a table is stopped while its topic has one.
            let gone = topic
                .configs
                .extract_if(.., |(key, _)| REMOVED_KEYS.iter().any(|(gone, ..)| **gone == **key));
            origin.extend(gone.map(|(key, value)| record(&resource, &key, value)));
            let command =
                CreateTopics { principal: Some(principal), topics: vec![topic], validate_only: false, seed };
            let created = create_topics::decide(context, command);
            created.reply.into_iter().try_for_each(|(_, result)| result.map(drop))?;
            Ok(created.changes.into_iter().chain(origin).collect())
        }
    }
}

/// Like [`store`], for a client's value: one that is too long is refused, and an unchanged one writes no record.
fn replace<T: Stored + PartialEq>(
    context: &Context<'_>,
    resource: &ConfigResource,
    value: Option<&T>,
) -> Result<Vec<Change>, CommandError> {
    if value.is_some_and(|value| value.encode().len() > VALUE_MAX) {
        let message = format!("{} would have more than {VALUE_MAX} bytes.", T::KEY);
        return Err(CommandError::new(ErrorCode::InvalidRequest, message));
    }
    let is_changed = context.state.stored::<T>(resource).as_ref() != value;
    Ok(Vec::from_iter(is_changed.then(|| store(resource, value))))
}

/// Returns the record that stores `value`, or with `None` removes the state.
pub(super) fn store<T: Stored>(resource: &ConfigResource, value: Option<&T>) -> Change {
    record(resource, T::KEY, value.map(|value| value.encode().into()))
}

/// Refuses a configuration change that sets or removes a key of stored state.
pub(super) fn check_untouched(altered: &[(Name, Option<Name>)]) -> Result<(), CommandError> {
    let Some((key, _)) = altered.iter().find(|(key, _)| stored::is_key(key)) else { return Ok(()) };
    Err(CommandError::new(
        ErrorCode::InvalidConfig,
        format!("{key} is no setting: only the controller writes it."),
    ))
}
