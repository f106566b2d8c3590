//! Topic lookups and wire conversions that several handlers share.

use std::sync::Arc;

use chronik_metadata::cluster::{ClusterState, META_TOPIC, Topic};
use chronik_types::{ErrorCode, Name, NodeId, SortedSet, TopicId};
use chronik_wire::TopicKey;

use crate::context::RequestContext;

/// Looks up a topic by the name or id given in a request.
///
/// Errors: `UNKNOWN_TOPIC_OR_PARTITION` for a name, `UNKNOWN_TOPIC_ID` for an id.
pub(super) fn find<'a>(state: &'a ClusterState, key: &TopicKey) -> Result<&'a Arc<Topic>, ErrorCode> {
    match key {
        TopicKey::Name(name) => state.topic_named(name).ok_or(ErrorCode::UnknownTopicOrPartition),
        TopicKey::Id(id) => state.topic(*id).ok_or(ErrorCode::UnknownTopicId),
    }
}

/// Returns a topic's name and id fields for a response. Only the one that the request used is set.
pub(super) fn name_and_id(key: &TopicKey) -> (Name, TopicId) {
    match key {
        TopicKey::Name(name) => (name.clone(), TopicId::ZERO),
        TopicKey::Id(id) => (Name::default(), *id),
    }
}

/// Returns the topics to list when a client asks for all topics. Omits `__meta`, Chronik's metadata change feed.
pub(super) fn listed(state: &ClusterState) -> impl Iterator<Item = &Arc<Topic>> {
    state.topics().filter(|topic| *topic.name != *META_TOPIC)
}

/// Returns the addresses of the leaders named in error responses (KIP-951). Without an address, clients may ignore the
/// leader and refresh their metadata instead. Each API has its own endpoint type, which `endpoint` constructs.
pub(super) fn endpoints<E>(
    context: &RequestContext,
    leaders: SortedSet<NodeId>,
    endpoint: fn(NodeId, Name, i32, Option<Name>) -> E,
) -> Vec<E> {
    let found = leaders.into_iter().filter_map(|node_id| {
        let image = context.image();
        let broker = image.state.broker(node_id)?;
        let (host, port) = context.client.address_of(context.cluster(), &image.state, broker)?;
        Some(endpoint(node_id, host, port.into(), broker.rack.clone()))
    });
    found.collect()
}
