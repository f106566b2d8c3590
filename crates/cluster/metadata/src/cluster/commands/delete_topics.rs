//! DeleteTopics (20), by name or by id.
//!
//! A topic that the request names twice, by name or by id, gets INVALID_REQUEST and is not deleted. Some internal
//! topics cannot be deleted.

use chronik_types::{ErrorCode, SortedMap, TopicId};

use super::named_twice;
use super::{Change, CommandError, Context, Decision, guard_internal_topics, kept_topics};
use crate::records::{Name, RemoveTopicRecord};

/// Remove topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteTopics {
    pub topics: Vec<TopicRef>,
}

/// How a request identifies a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicRef {
    /// By name.
    Name(Name),
    /// By topic id.
    Id(TopicId),
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopic {
    /// The topic name, or `None` if the request gave an unknown topic id.
    pub name: Option<Name>,
    /// The topic id, or [`TopicId::ZERO`] if it is unknown.
    pub id: TopicId,
    /// `Ok` if the topic was deleted.
    pub result: Result<(), CommandError>,
}

pub(super) fn decide(context: &Context<'_>, command: DeleteTopics) -> Decision<Change, Vec<DeletedTopic>> {
    let mut results: Vec<DeletedTopic> = Vec::new();
    // The position in `results` of each topic to be deleted, to detect duplicates.
    let mut found: SortedMap<TopicId, usize> = SortedMap::new();
    for reference in command.topics {
        let unknown = |name, id, code| DeletedTopic { name, id, result: Err(CommandError::code(code)) };
        let topic = match &reference {
            TopicRef::Name(name) => context.state.topic_named(name),
            TopicRef::Id(id) => context.state.topic(*id),
        };
        let Some(topic) = topic else {
            results.push(match reference {
                TopicRef::Name(name) => {
                    unknown(Some(name), TopicId::ZERO, ErrorCode::UnknownTopicOrPartition)
                }
                TopicRef::Id(id) => unknown(None, id, ErrorCode::UnknownTopicId),
            });
            continue;
        };
        if let Some(&at) = found.get(&topic.id) {
            results[at].result = Err(named_twice());
        } else {
            found.insert(topic.id, results.len());
            let result = guard_internal_topics::check_deletion(context, &topic.name)
                .and_then(|()| kept_topics::check_deletion(context, topic));
            results.push(DeletedTopic { name: Some(topic.name.clone()), id: topic.id, result });
        }
    }
    let deleted =
        results.iter().filter(|one| one.result.is_ok()).filter_map(|one| context.state.topic(one.id));
    Decision { changes: records(context, &deleted.map(|topic| &**topic).collect::<Vec<_>>()), reply: results }
}

/// Returns the records that delete topics.
pub(super) fn records(context: &Context<'_>, topics: &[&crate::cluster::Topic]) -> Vec<Change> {
    let removals = topics.iter().map(|topic| RemoveTopicRecord { topic_id: topic.id, ..Default::default() });
    let mut changes: Vec<Change> = removals.map(Change::new).collect();
    let names = topics.iter().map(|topic| &topic.name);
    changes.extend(names.clone().filter_map(|name| super::past_compaction::note_deletion(context, name)));
    changes.extend(kept_topics::keep(context, names.clone()));
    changes.extend(super::guard_mirrors::note_deletions(context, names));
    changes
}
