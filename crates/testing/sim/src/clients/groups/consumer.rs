//! Members of the consumer protocol (KIP-848): a heartbeat reports the owned partitions, and its response carries the
//! assignment.
//!
//! A member confirms a revocation only after a delay, and commits in the meantime. After a lost response, it sends a
//! full heartbeat.

use chronik_types::{ErrorCode, PartitionIndex, TopicId};
use chronik_wire::messages::ConsumerGroupHeartbeatRequest;
use chronik_wire::messages::consumer_group_heartbeat_request::TopicPartitions;
use uuid::Uuid;

use super::{Interruption, Member, MemberAction, Protocol, REBALANCE_TIMEOUT_MS};
use crate::client::Session;
use crate::clients::Clients;
use crate::clients::produce::topic;
use crate::invariants::one_owner::Assignment;

const HEARTBEAT: i16 = 1;
pub(super) const JOINS: i32 = 0;
const LEAVES: i32 = -1;
const LEAVES_FOR_A_WHILE: i32 = -2;

/// The response to a heartbeat.
pub(super) struct Answer {
    pub(super) code: ErrorCode,
    pub(super) epoch: i32,
    /// The partitions or active tasks, unless they are unchanged.
    pub(super) assignment: Option<Vec<i32>>,
}

impl Member {
    /// Joins or continues, gets and revokes partitions, and commits until it is interrupted.
    pub(super) async fn run_consumer(
        &mut self,
        clients: &Clients,
        session: &mut Session,
        by: &str,
    ) -> Interruption {
        if self.id.is_empty() {
            let id =
                Uuid::from_u128(u128::from(clients.world.bits()) << 64 | u128::from(clients.world.bits()));
            self.id = id.simple().to_string().into();
            self.generation = JOINS;
        }
        let turn = match self.stay(clients, session, by).await {
            Ok(()) => Interruption::Rejoin,
            Err(turn) => turn,
        };
        if matches!(turn, Interruption::StartOver) {
            self.lose();
        }
        turn
    }

    async fn stay(&mut self, clients: &Clients, session: &mut Session, by: &str) -> Result<(), Interruption> {
        self.beat(clients, session, by, true).await?;
        while !clients.is_stopping() {
            match clients.next_action(&self.group).await {
                MemberAction::Crash => {
                    clients.spawn_zombie(self.clone());
                    return Err(Interruption::StartOver);
                }
                MemberAction::Freeze => {
                    clients.freeze().await;
                    self.commit_owned(session).await?;
                }
                MemberAction::Leave => return self.leave_consumers(clients, session).await,
                MemberAction::FetchOffsets => {
                    let owned: Vec<i32> = self.owned.keys().copied().collect();
                    drop(self.fetch(session, &owned).await?);
                }
                MemberAction::Commit => self.commit_owned(session).await?,
                MemberAction::Heartbeat => {
                    let is_full = clients.world.chance(20);
                    self.beat(clients, session, by, is_full).await?;
                }
            }
        }
        Ok(())
    }

    async fn commit_owned(&mut self, session: &mut Session) -> Result<(), Interruption> {
        if self.owned.is_empty() { Ok(()) } else { self.commit(session).await }
    }

    /// Sends one heartbeat and applies the assignment in the response.
    async fn beat(
        &mut self,
        clients: &Clients,
        session: &mut Session,
        by: &str,
        is_full: bool,
    ) -> Result<(), Interruption> {
        let asked = clients.world.now();
        let response = self.ask(session, self.generation, is_full).await?;
        if response.code == ErrorCode::UnreleasedInstanceId {
            // The previous incarnation of this static member still has a session.
            clients.pause().await;
            return Err(Interruption::Lost);
        }
        if let Err(turn) = self.check("a heartbeat", response.code) {
            if matches!(turn, Interruption::StartOver) {
                let owner = self.owner();
                self.group.lock().owners.gives_up(&owner, &[]);
            }
            return Err(turn);
        }
        let joins = self.generation == JOINS;
        self.generation = response.epoch;
        let target = response.assignment.clone().unwrap_or_else(|| self.owned.keys().copied().collect());
        let owner = self.owner();
        let received = Assignment {
            generation: self.generation,
            owner: &owner,
            partitions: &target,
            revokes: self.owned.keys().any(|partition| !target.contains(partition)),
            by,
            asked,
            now: clients.world.now(),
        };
        self.group.judge(|known| {
            if joins {
                // Any previous incarnation has lost its partitions.
                known.owners.gives_up(&owner, &target);
            }
            known.owners.check_held(&received, super::TIMEOUTS)
        });
        if response.assignment.is_some() {
            self.take(clients, session, &target).await?;
        }
        self.record_assignment();
        Ok(())
    }

    /// Revokes the partitions that are not in `target` (the next heartbeat reports that), and takes the new ones.
    async fn take(
        &mut self,
        clients: &Clients,
        session: &mut Session,
        target: &[i32],
    ) -> Result<(), Interruption> {
        let more: Vec<i32> = target.iter().copied().filter(|of| !self.owned.contains_key(of)).collect();
        let is_less = self.owned.keys().any(|of| !target.contains(of));
        if is_less {
            clients.pause_briefly().await;
            self.commit_owned(session).await?;
            self.owned.retain(|partition, _| target.contains(partition));
            self.acked_here.retain(|partition, _| target.contains(partition));
            self.record_assignment();
        }
        if !more.is_empty() {
            let fetched = self.fetch(session, &more).await?;
            self.owned.extend(fetched);
        }
        Ok(())
    }

    async fn ask(
        &mut self,
        session: &mut Session,
        epoch: i32,
        is_full: bool,
    ) -> Result<Answer, Interruption> {
        // Partitions that the heartbeat omits may be assigned to other members from now on.
        let keeps: Vec<i32> = if epoch > JOINS { self.owned.keys().copied().collect() } else { Vec::new() };
        if epoch != JOINS {
            self.group.lock().owners.gives_up(&self.owner(), &keeps);
        }
        if self.group.protocol == Protocol::Streams {
            return Ok(self.ask_streams(session, epoch, &keeps).await?);
        }
        let owned = TopicPartitions {
            topic_id: TopicId(self.topic_id),
            partitions: keeps.iter().copied().map(PartitionIndex).collect(),
        };
        let owned = if keeps.is_empty() { Vec::new() } else { vec![owned] };
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: self.group.id(),
            member_id: self.id.clone(),
            member_epoch: epoch,
            instance_id: self.instance.clone(),
            rebalance_timeout_ms: -1,
            topic_partitions: Some(owned),
            ..Default::default()
        };
        if is_full || epoch == JOINS {
            request = ConsumerGroupHeartbeatRequest {
                rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
                subscribed_topic_names: Some(vec![topic()]),
                ..request
            };
        }
        let response = session.call(HEARTBEAT, &request).await?;
        let assignment = response.assignment.map(|assignment| {
            let mut target = Vec::new();
            for topic in &assignment.topic_partitions {
                self.topic_id = topic.topic_id.0;
                target.extend(topic.partitions.iter().map(|index| index.0));
            }
            target
        });
        Ok(Answer { code: response.error_code, epoch: response.member_epoch, assignment })
    }

    /// Leaves the group. A static member sometimes leaves only temporarily.
    async fn leave_consumers(
        &mut self,
        clients: &Clients,
        session: &mut Session,
    ) -> Result<(), Interruption> {
        let is_for_a_while = self.instance.is_some() && clients.world.chance(50);
        let epoch = if is_for_a_while { LEAVES_FOR_A_WHILE } else { LEAVES };
        self.ask(session, epoch, false).await?;
        Err(Interruption::StartOver)
    }
}
