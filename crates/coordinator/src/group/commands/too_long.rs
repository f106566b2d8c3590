//! Texts that no record can hold: keys and older values count a text's bytes in 15 bits.

use chronik_types::ErrorCode;
use chronik_types::Name;

use crate::group::replies::{GroupError, GroupReply, JoinedGroup, LeftGroup, SyncedGroup};
use crate::group::requests::GroupRequest;

/// The longest text, with room for what ids of members are made of.
pub(super) const TEXT_BYTES_MAX: usize = i16::MAX as usize - 64;

/// The refusal of a request whose texts are too long, which Kafka answers with the same code.
pub(in crate::group) fn too_long(request: &GroupRequest) -> Option<GroupReply> {
    let is_long = |text: &Name| text.len() > TEXT_BYTES_MAX;
    let any = |texts: &[Option<&Name>]| texts.iter().flatten().any(|text| is_long(text));
    let error = ErrorCode::UnknownServerError;
    let is_refused = request.group_id().is_some_and(is_long)
        || match request {
            GroupRequest::JoinGroup(request) => {
                let client = &request.client;
                let texts =
                    [Some(&request.member_id), request.instance_id.as_ref(), Some(&request.protocol_type)];
                any(&texts)
                    || any(&[Some(&client.id), Some(&client.host)])
                    || request.protocols.iter().any(|(name, _)| is_long(name))
            }
            GroupRequest::OffsetCommit(request) => {
                request.partitions.iter().any(|partition| is_long(&partition.topic))
            }
            GroupRequest::ConsumerHeartbeat(request) => {
                any(&[Some(&request.member_id), request.subscribed_topic_regex.as_ref()])
                    || any(&[request.instance_id.as_ref(), Some(&request.client.id)])
            }
            _ => false,
        };
    is_refused.then(|| match request {
        GroupRequest::JoinGroup(_) => GroupReply::JoinGroup(JoinedGroup::refused(error, "".into())),
        GroupRequest::SyncGroup(_) => GroupReply::SyncGroup(SyncedGroup::refused(error)),
        GroupRequest::Heartbeat(_) => GroupReply::Heartbeat(error),
        GroupRequest::LeaveGroup(_) => GroupReply::LeaveGroup(LeftGroup { error, members: Vec::new() }),
        GroupRequest::OffsetCommit(request) => {
            GroupReply::OffsetCommit(vec![error; request.partitions.len()])
        }
        GroupRequest::OffsetFetch(_) => GroupReply::OffsetFetch(Err(error)),
        GroupRequest::OffsetDelete(_) => GroupReply::OffsetDelete(Err(error)),
        GroupRequest::DeleteGroup(_) => GroupReply::DeleteGroup(error),
        GroupRequest::DescribeGroup(_) => GroupReply::DescribeGroup(Err(GroupError::from(error))),
        GroupRequest::DescribeConsumerGroup(_) => {
            GroupReply::DescribeConsumerGroup(Err(GroupError::from(error)))
        }
        GroupRequest::ListGroups(_) => GroupReply::ListGroups(Vec::new()),
        GroupRequest::ConsumerHeartbeat(_) => GroupReply::ConsumerHeartbeat(Err(GroupError::from(error))),
        GroupRequest::EndTransaction(_) => unreachable!("it holds no text"),
    })
}
