//! Members of the classic protocol: they join, the leader assigns, everyone syncs.

use bytes::Bytes;
use chronik_types::ErrorCode;
use chronik_wire::messages::join_group_request::JoinGroupRequestProtocol;
use chronik_wire::messages::join_group_response::JoinGroupResponseMember;
use chronik_wire::messages::leave_group_request::MemberIdentity;
use chronik_wire::messages::sync_group_request::SyncGroupRequestAssignment;
use chronik_wire::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};

use super::{Interruption, Member, MemberAction, REBALANCE_TIMEOUT_MS, SESSION_TIMEOUT_MS};
use crate::client::Session;
use crate::clients::Clients;

const ASSIGNOR: &str = "range";
const CONSUMER: &str = "consumer";
/// A version 0 subscription with no topics.
const SUBSCRIPTION: Bytes = Bytes::from_static(&[0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff]);

impl Member {
    /// Joins, gets an assignment, and commits until the membership is interrupted.
    pub(super) async fn run_classic(&mut self, clients: &Clients, session: &mut Session) -> Interruption {
        loop {
            self.lose();
            match self.run_session(clients, session).await {
                Ok(()) => return Interruption::Rejoin,
                Err(Interruption::Rejoin) if !clients.is_stopping() => {}
                Err(turn) => return turn,
            }
        }
    }

    async fn run_session(&mut self, clients: &Clients, session: &mut Session) -> Result<(), Interruption> {
        let owned = self.join(session).await?;
        let generation = self.generation;
        let owner = self.owner();
        self.group.judge(|known| known.owners.owns(generation, &owner, &owned));
        self.owned = owned.iter().map(|partition| (*partition, 0)).collect();
        self.record_assignment();
        self.owned = self.fetch(session, &owned).await?;
        while !clients.is_stopping() {
            match clients.next_action(&self.group).await {
                MemberAction::Crash => {
                    clients.spawn_zombie(self.clone());
                    return Err(Interruption::StartOver);
                }
                MemberAction::Freeze => {
                    clients.freeze().await;
                    self.commit(session).await?;
                }
                MemberAction::Leave => return self.leave(session).await,
                MemberAction::Heartbeat => self.heartbeat(session).await?,
                MemberAction::FetchOffsets => drop(self.fetch(session, &owned).await?),
                MemberAction::Commit => self.commit(session).await?,
            }
        }
        Ok(())
    }

    /// Runs JoinGroup and SyncGroup, and returns the assigned partitions.
    async fn join(&mut self, session: &mut Session) -> Result<Vec<i32>, Interruption> {
        let protocol = JoinGroupRequestProtocol { name: ASSIGNOR.into(), metadata: SUBSCRIPTION };
        let request = JoinGroupRequest {
            group_id: self.group.id(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            protocol_type: CONSUMER.into(),
            protocols: vec![protocol],
            ..Default::default()
        };
        let joined = session.call(9, &request).await?;
        if joined.error_code == ErrorCode::MemberIdRequired {
            self.id = joined.member_id;
            return Err(Interruption::Rejoin);
        }
        self.check("JoinGroup", joined.error_code)?;
        (self.id, self.generation) = (joined.member_id.clone(), joined.generation_id);
        let request = SyncGroupRequest {
            group_id: self.group.id(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            protocol_type: Some(CONSUMER.into()),
            protocol_name: Some(ASSIGNOR.into()),
            assignments: self.assign(&joined),
        };
        let synced = session.call(5, &request).await?;
        self.check("SyncGroup", synced.error_code)?;
        let number = |bytes: &[u8]| bytes.first_chunk().map(|bytes| i32::from_be_bytes(*bytes));
        Ok(synced.assignment.chunks(4).filter_map(number).collect())
    }

    /// Computes a round-robin assignment if this member is the leader.
    fn assign(&self, joined: &JoinGroupResponse) -> Vec<SyncGroupRequestAssignment> {
        if joined.leader != self.id || joined.skip_assignment {
            return Vec::new();
        }
        let count = joined.members.len().max(1) as i32;
        let to = |(at, member): (i32, &JoinGroupResponseMember)| {
            let own = (0..self.group.partitions).filter(|partition| partition % count == at);
            SyncGroupRequestAssignment {
                member_id: member.member_id.clone(),
                assignment: own.flat_map(i32::to_be_bytes).collect(),
            }
        };
        (0..).zip(&joined.members).map(to).collect()
    }

    async fn heartbeat(&self, session: &mut Session) -> Result<(), Interruption> {
        let request = HeartbeatRequest {
            group_id: self.group.id(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
        };
        let response = session.call(4, &request).await?;
        self.check("Heartbeat", response.error_code)
    }

    async fn leave(&self, session: &mut Session) -> Result<(), Interruption> {
        let own = MemberIdentity {
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            ..Default::default()
        };
        let request =
            LeaveGroupRequest { group_id: self.group.id(), members: vec![own], ..Default::default() };
        session.call(4, &request).await?;
        Err(Interruption::StartOver)
    }
}
