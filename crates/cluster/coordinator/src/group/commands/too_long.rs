//! Rejects strings that are too long to store: record keys and older value versions have a signed 16-bit length.

use chronik_types::Name;

use crate::group::api::GroupRequest;

/// The maximum string length, leaving room for the suffix of generated member ids.
pub(super) const TEXT_BYTES_MAX: usize = i16::MAX as usize - 64;

/// Returns whether the request has a string too long for a record. As in Kafka, it then gets `UNKNOWN_SERVER_ERROR`.
pub(in crate::group) fn too_long(request: &GroupRequest) -> bool {
    let is_long = |text: &Name| text.len() > TEXT_BYTES_MAX;
    let any = |texts: &[Option<&Name>]| texts.iter().flatten().any(|text| is_long(text));
    request.group_id().is_some_and(is_long)
        || match request {
            GroupRequest::JoinGroup(request) => {
                any(&[
                    Some(&request.member_id),
                    request.group_instance_id.as_ref(),
                    Some(&request.protocol_type),
                ]) || is_long(&request.client_id)
                    || request.protocols.iter().any(|protocol| is_long(&protocol.name))
            }
            GroupRequest::OffsetCommit(request) => request.topics.iter().any(|topic| is_long(&topic.name)),
            GroupRequest::ConsumerHeartbeat(request) => {
                any(&[Some(&request.member_id), request.subscribed_topic_regex.as_ref()])
                    || any(&[request.instance_id.as_ref(), Some(&request.client_id)])
            }
            GroupRequest::ShareHeartbeat(request) => {
                any(&[Some(&request.member_id), Some(&request.client_id)])
            }
            GroupRequest::StreamsHeartbeat(request) => is_long(&request.member_id),
            _ => false,
        }
}
