//! Conversions that all handlers of group requests share.

use bytes::Bytes;
use chronik_coordinator::group::{Client as GroupClient, GroupError, GroupReply, GroupRequest};
use chronik_state::records::Name;
use chronik_types::ErrorCode;
use chronik_types::acl::{Operation, ResourceType};
use chronik_wire::messages::GroupId;
use chronik_wire::{RequestHeader, StrBytes};

use super::topics::text;
use crate::client::Client;
use crate::context::RequestContext;

/// The client's rights for a group, if it asked for them.
pub(super) fn operations(context: &RequestContext, group: &str, is_asked: bool) -> i32 {
    if is_asked { context.permitted(ResourceType::Group, group) } else { i32::MIN }
}

/// Asks the coordinator of a group, if the client may do this to the group. It is decided at once; the answer comes when it is
/// committed.
///
/// Errors: `GROUP_AUTHORIZATION_FAILED`, and those of `Coordinators::ask_group`.
pub(super) fn ask(
    context: &RequestContext,
    request: GroupRequest,
) -> impl Future<Output = Result<GroupReply, ErrorCode>> + Send + use<> {
    let group = request.group_id().expect("a request of one group");
    let permitted = context.authorize(right(&request), ResourceType::Group, group);
    let asked = permitted.map(|()| context.coordinators().ask_group(&context.client, request));
    async move { asked?.await }
}

fn right(request: &GroupRequest) -> Operation {
    match request {
        GroupRequest::DeleteGroup(_) | GroupRequest::OffsetDelete(_) => Operation::Delete,
        GroupRequest::OffsetFetch(_)
        | GroupRequest::DescribeGroup(_)
        | GroupRequest::DescribeConsumerGroup(_) => Operation::Describe,
        _ => Operation::Read,
    }
}

/// The client, as groups show it.
pub(super) fn requester(client: &Client, header: &RequestHeader) -> GroupClient {
    GroupClient { id: name(&header.client_id), host: format!("/{}", client.peer.address).into() }
}

/// A text of the wire.
pub(super) fn name(text: &str) -> Name {
    text.into()
}

/// Bytes of a request that stay when it is over, on their own: a part of it would keep all of it.
pub(super) fn kept(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

/// A text of the wire that may be null.
pub(super) fn nullable(text: Option<&StrBytes>) -> Option<Name> {
    text.map(|text| (**text).into())
}

/// For the wire, where it may be null.
pub(super) fn nullable_text(name: Option<&Name>) -> Option<StrBytes> {
    name.map(|name| text(name))
}

/// A group's id for the wire.
pub(super) fn group_id(name: &str) -> GroupId {
    GroupId(text(name))
}

/// Code and words of a refusal, for the wire.
pub(super) fn refusal(refused: &GroupError) -> (i16, Option<StrBytes>) {
    (refused.code.code(), nullable_text(refused.message.as_ref()))
}
