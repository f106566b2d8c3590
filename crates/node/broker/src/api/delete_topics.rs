//! DeleteTopics (20), versions 1-6.
//!
//! v3 adds `TOPIC_DELETION_DISABLED` (`INVALID_REQUEST` before), v4 is flexible, v5 adds error messages, v6 topic ids
//! (KIP-516). The response is sent once the active controller's node has applied the deletion; other brokers may
//! lag. Each broker renames the topic's files, and deletes them in the background.

use chronik_broker_core::controller::outcome;
use chronik_metadata::cluster::{CommandError, DeleteTopics, DeletedTopic, TopicRef};
use chronik_metadata::records::Name;
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, TopicId};
use chronik_wire::messages::delete_topics_request::DeleteTopicState;
use chronik_wire::messages::delete_topics_response::DeletableTopicResult;

use crate::context::RequestContext;

super::serve!(DeleteTopicsRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let cluster = context.cluster();
    let version = context.header.version;
    let mut topics: Vec<TopicRef> =
        request.topic_names.iter().map(|name| TopicRef::Name(name.clone())).collect();
    let mut refused = Vec::new();
    for topic in &request.topics {
        match to_topic_ref(topic) {
            Ok(topic) => topics.push(topic),
            Err(unclear) => refused.push(unclear),
        }
    }
    topics.retain(|topic| refusal(&context, topic).map(|forbidden| refused.push(forbidden)).is_none());
    let results = if cluster.config.load().topics.delete_enabled {
        let results = cluster.ask_and_load(DeleteTopics { topics: topics.clone() }).await;
        results.unwrap_or_else(|code| refuse_all(&topics, code))
    } else {
        let code = if version >= 3 { ErrorCode::TopicDeletionDisabled } else { ErrorCode::InvalidRequest };
        refuse_all(&topics, code)
    };
    let responses = results.iter().chain(&refused).map(answer).collect();
    Response { responses, ..Default::default() }
}

/// Returns an error result if the deletion is unauthorized or exceeds the mutation quota. The topic's name is not
/// revealed to a user who may not describe it.
fn refusal(context: &RequestContext, topic: &TopicRef) -> Option<DeletedTopic> {
    let image = context.image();
    let may_see = |name: &str| context.may_describe(name);
    let (name, id) = match topic {
        // The topic does not exist and the user may know that: let the controller report it.
        TopicRef::Name(name) if image.state.topic_named(name).is_none() && may_see(name) => return None,
        TopicRef::Name(name) => (name.clone(), TopicId::ZERO),
        TopicRef::Id(id) => (image.state.topic(*id)?.name.clone(), *id),
    };
    if let Err(code) = context.authorize_topic(Operation::Delete, &name) {
        let is_told = id == TopicId::ZERO || may_see(&name);
        return Some(DeletedTopic {
            name: is_told.then_some(name),
            id,
            result: Err(CommandError::code(code)),
        });
    }
    let partitions = image.state.topic_named(&name).map_or(0, |topic| topic.partitions.len());
    let why = context.charge_mutations(partitions).err()?;
    Some(DeletedTopic { name: Some(name), id, result: Err(why) })
}

/// Requires exactly one of name and id, since the two could refer to different topics.
fn to_topic_ref(topic: &DeleteTopicState) -> Result<TopicRef, DeletedTopic> {
    let id = topic.topic_id;
    let name: Option<Name> = topic.name.as_ref().map(|name| name.clone());
    let message = match (&name, id) {
        (Some(name), TopicId::ZERO) => return Ok(TopicRef::Name(name.clone())),
        (None, TopicId::ZERO) => "The topic needs a name or an id.",
        (None, id) => return Ok(TopicRef::Id(id)),
        (Some(_), _) => "Give the name of the topic or its id, but only one.",
    };
    Err(DeletedTopic { name, id, result: Err(CommandError::new(ErrorCode::InvalidRequest, message)) })
}

fn refuse_all(topics: &[TopicRef], code: ErrorCode) -> Vec<DeletedTopic> {
    let refused = |topic: &TopicRef| {
        let (name, id) = match topic {
            TopicRef::Name(name) => (Some(name.clone()), TopicId::ZERO),
            TopicRef::Id(id) => (None, *id),
        };
        DeletedTopic { name, id, result: Err(CommandError::code(code)) }
    };
    topics.iter().map(refused).collect()
}

fn answer(deleted: &DeletedTopic) -> DeletableTopicResult {
    let (error_code, error_message) = outcome(&deleted.result);
    DeletableTopicResult { name: deleted.name.clone(), topic_id: deleted.id, error_code, error_message }
}
