//! What the handlers of group requests share.

use std::collections::BTreeSet;

use chronik_coordinator::group::{FromMember, GroupCall, GroupError};
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, Name};
use uuid::Uuid;

use crate::context::RequestContext;

/// Returns the client's permitted operations on a group as a bit field, or `i32::MIN` if it did not ask for them.
pub(super) fn operations(context: &RequestContext, group: &str, is_asked: bool) -> i32 {
    if is_asked { context.permitted(ResourceType::Group, group) } else { i32::MIN }
}

/// A group is only shown to users who may describe all of its topics.
pub(super) fn authorize_described<'a>(
    context: &RequestContext,
    topics: impl Iterator<Item = &'a Name>,
) -> Result<(), GroupError> {
    let topics: BTreeSet<_> = topics.collect();
    if topics.iter().all(|topic| context.may(Operation::Describe, ResourceType::Topic, topic)) {
        return Ok(());
    }
    let message = "The group has described topic(s) that the client is not authorized to describe.";
    Err(GroupError::with_message(ErrorCode::TopicAuthorizationFailed, message))
}

/// Sends a request to the group's shard if the client is authorized for `operation` on the group. The request is
/// processed at once; the future waits for its commit.
///
/// Errors: `GROUP_AUTHORIZATION_FAILED`, and those of `Coordinators::ask_group`.
pub(super) fn ask<R: GroupCall>(
    context: &RequestContext,
    operation: Operation,
    request: R,
) -> impl Future<Output = Result<R::Reply, ErrorCode>> + Send + use<R> {
    let request = request.into();
    let group = request.group_id().expect("a request of one group");
    let permitted = context.authorize(operation, ResourceType::Group, group);
    let asked = permitted.map(|()| context.coordinators().ask_group(&context.client.writes, request));
    async move { R::reply(asked?.await?) }
}

/// Adds what the coordinator needs to know about the sender of a request.
pub(super) fn from_member<R>(context: &RequestContext, body: R) -> FromMember<R> {
    FromMember {
        body,
        version: context.header.version,
        client_id: context.header.client_id.clone(),
        client_host: format!("/{}", context.client.peer.address).into(),
        fresh: Uuid::from_u128(context.cluster().env.random()),
        visible: None,
    }
}
