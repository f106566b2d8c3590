//! Heartbeat of a classic member (`GroupMetadataManager.classicGroupHeartbeat`): it prolongs the session, and
//! tells the member about a rebalance.

use chronik_types::ErrorCode;
use chronik_wire::messages::HeartbeatRequest;

use crate::group::GroupShard;
use crate::group::shard::ClassicState;
use crate::view::EventContext;

impl<T> GroupShard<T> {
    pub(in crate::group) fn heartbeat(
        &mut self,
        at: &EventContext<'_>,
        request: &HeartbeatRequest,
    ) -> ErrorCode {
        let outcome = if request.group_id.is_empty() {
            Err(ErrorCode::InvalidGroupId)
        } else if self.state().consumer(&request.group_id).is_some() {
            self.heartbeat_consumer_group(at, request)
        } else {
            self.beat(at, request)
        };
        outcome.err().unwrap_or(ErrorCode::None)
    }

    fn beat(&mut self, at: &EventContext<'_>, request: &HeartbeatRequest) -> Result<(), ErrorCode> {
        let group = self.classic.get(&request.group_id).ok_or(ErrorCode::UnknownMemberId)?;
        group.check_member(&request.member_id, request.group_instance_id.as_ref())?;
        if request.generation_id != group.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        let state = group.state;
        if state == ClassicState::Empty {
            return Err(ErrorCode::UnknownMemberId);
        }
        self.renew_session(at, &request.group_id, &request.member_id);
        if state == ClassicState::PreparingRebalance { Err(ErrorCode::RebalanceInProgress) } else { Ok(()) }
    }
}
