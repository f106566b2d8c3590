//! StreamsGroupHeartbeat (88), versions 0-1 (KIP-1071).
//!
//! v1 adds the acceptable recovery lag, the status for missing client tags, and the request for a topology description.
//! Without `streams.version` 1, or with `streams` missing from `group.coordinator.rebalance.protocols`, the response is
//! `UNSUPPORTED_VERSION`.
//!
//! The broker creates the topology's missing internal topics if the client may create them. If that fails, the
//! heartbeat still succeeds. The reason is added to the status `MISSING_INTERNAL_TOPICS`, and the next heartbeat
//! retries the creation.

use std::time::Duration;

use chronik_broker_core::coordinators::groups;
use chronik_coordinator::group::{GroupError, StreamsHeartbeatReply, StreamsStatus, summarize};
use chronik_metadata::cluster::{META_TOPIC, PARTITIONS_MAX, check_topic_name, is_internal_topic};
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, Name, SortedSet};
use chronik_wire::messages::CreateTopicsRequest;
use chronik_wire::messages::create_topics_request::CreatableTopic;
use chronik_wire::messages::streams_group_heartbeat_request::Topology;

use super::groups::{ask_after_mirrors, from_member};
use crate::context::RequestContext;
use crate::forward;

/// How long a heartbeat waits for the controller. It is well below any session timeout.
const CREATION_TIMEOUT: Duration = Duration::from_secs(2);

super::serve!(StreamsGroupHeartbeatRequest => async handle, else error_code, error_message);

async fn handle(context: &RequestContext, request: Request) -> Result<Response, GroupError> {
    groups::check_streams_groups_enabled(context.cluster())?;
    context.authorize_group(Operation::Read, &request.group_id)?;
    if let Some(topology) = &request.topology {
        check_topics(context, topology)?;
    }
    let asked = ask_after_mirrors(context, Operation::Read, from_member(context, request));
    let StreamsHeartbeatReply { mut response, missing_topics } = asked.await??;
    if let Err(why) = create(context, missing_topics).await {
        let mut statuses = response.status.iter_mut().flatten();
        if let Some(status) = statuses.find(|it| it.status_code == StreamsStatus::MissingInternalTopics as i8)
        {
            *status = StreamsStatus::MissingInternalTopics.with(format!("{}; {why}.", status.status_detail));
        }
    }
    Ok(response)
}

/// Checks that the topology's topics have legal names, are not broker-internal, and may be described by the client.
fn check_topics(context: &RequestContext, topology: &Topology) -> Result<(), GroupError> {
    let topics = topology.subtopologies.iter().flat_map(|of| {
        let internal = of.repartition_source_topics.iter().chain(&of.state_changelog_topics);
        of.source_topics.iter().chain(&of.repartition_sink_topics).chain(internal.map(|topic| &topic.name))
    });
    let topics: SortedSet<&Name> = topics.collect();
    let invalid = |message: String| Err(GroupError::with_message(ErrorCode::StreamsInvalidTopology, message));
    // `__meta`, Chronik's metadata change feed, is internal too, but an application may read it.
    if let Some(name) = topics.iter().find(|name| is_internal_topic(name) && ****name != *META_TOPIC) {
        return invalid(format!("The topology names {name}, which is an internal topic."));
    }
    if let Some(name) = topics.iter().find(|name| check_topic_name(name).is_err()) {
        return invalid(format!("The topology names {name}, which is no legal topic name."));
    }
    Ok(topics.iter().try_for_each(|topic| context.authorize_topic(Operation::Describe, topic))?)
}

/// Asks the controller to create as many of the topics as fit within the partition limit of one request.
///
/// Errors: the text to append to the detail of the `MISSING_INTERNAL_TOPICS` status.
async fn create(context: &RequestContext, mut topics: Vec<CreatableTopic>) -> Result<(), String> {
    let mut partitions = 0;
    let fitting = topics.iter().take_while(|topic| {
        partitions += i64::from(topic.num_partitions);
        partitions <= PARTITIONS_MAX
    });
    let fitting = fitting.count().max(1);
    topics.truncate(fitting);
    if topics.is_empty() {
        return Ok(());
    }
    let forbidden =
        topics.iter().map(|topic| &topic.name).filter(|name| context.authorize_creation(name).is_err());
    let forbidden = summarize(forbidden);
    if !forbidden.is_empty() {
        return Err(format!("The client lacks Create on the topics {forbidden}"));
    }
    let timeout_ms = CREATION_TIMEOUT.as_millis() as i32;
    let request = CreateTopicsRequest { topics, timeout_ms, ..Default::default() };
    let answer = forward::create_topics(context, request).await;
    if answer.as_ref().is_err_and(|code| *code == ErrorCode::RequestTimedOut) {
        return Ok(());
    }
    let mut failed = Vec::new();
    for topic in
        answer.map_err(|code| format!("Creation failed: no answer from the controller ({code})"))?.topics
    {
        match topic.error_code {
            ErrorCode::None => {
                tracing::info!(topic = %*topic.name, "internal topic of a streams group was created");
            }
            ErrorCode::TopicAlreadyExists => {}
            code => {
                let why = topic.error_message.map_or_else(|| code.to_string(), |message| message.to_string());
                failed.push(format!("{} ({why})", topic.name));
            }
        }
    }
    if failed.is_empty() { Ok(()) } else { Err(format!("Creation failed: {}", summarize(failed))) }
}
