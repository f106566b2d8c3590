//! The Raft state machine of one voter or observer.
//!
//! Each event updates the state at once and pushes actions to `out`. Then `settle` runs all work that has become due
//! (timeouts, requests to send), and the single timer is set to the next deadline.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use chronik_types::{ErrorCode, LeaderEpoch, NodeId, Offset};
use thiserror::Error;

use crate::{
    Ack, Action, Address, Boot, Endpoints, EpochResponse, Event, LeaderHint, QuorumState, RaftOptions,
    RaftRequest, RaftResponse, ReplicaKey, ResignReason, SnapshotId, Token, VoterSet,
    log_view::Log,
    peers::{Peers, RequestKind},
    rng::Rng,
    roles::{Leading, Role, RoleState},
};

/// A batch that the leader's client wants in the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Proposal {
    /// How many records (offsets) it has; at least one.
    pub record_count: u32,
    /// The batch in Kafka's format. Base offset and epoch are put in when it is appended.
    pub batch: Bytes,
}

/// The result of an accepted proposal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Proposed {
    /// The offset of the first record. It is committed when the high watermark is past the last.
    pub base_offset: Offset,
    /// The resulting actions, to be carried out like those of an event.
    pub actions: Vec<Action>,
}

/// The node does not lead in the epoch of the proposal.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("not the leader in that epoch (epoch is {epoch}, leader {leader:?})")]
pub struct NotLeader {
    /// The epoch the node is in.
    pub epoch: LeaderEpoch,
    /// The leader it knows.
    pub leader: Option<NodeId>,
}

/// What a snapshot must contain about the quorum, besides the state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotContext {
    /// The name of the snapshot.
    pub id: SnapshotId,
    /// The `kraft.version` record to write after the header; none while it is 0.
    pub kraft_version: i16,
    /// The voters record to write after the `kraft.version` record.
    pub voters: Option<VoterSet>,
}

/// The state machine.
#[derive(Clone, Debug)]
pub struct Raft {
    pub(crate) options: RaftOptions,
    pub(crate) state: QuorumState,
    pub(crate) role: RoleState,
    pub(crate) log: Log,
    pub(crate) high_watermark: Option<Offset>,
    /// The offset up to which the log was known to be committed before the restart. The log is never truncated below
    /// it, but the records are applied only when a leader confirms them with its high watermark.
    pub(crate) committed_before: Offset,
    pub(crate) leader_endpoints: Endpoints,
    pub(crate) peers: Peers,
    pub(crate) rng: Rng,
    /// The snapshot that the I/O layer is installing. The log must not change meanwhile.
    pub(crate) installing: Option<SnapshotId>,
    pub(crate) stopping: bool,
    /// Whether the log was damaged and may lack records that this node acknowledged.
    pub(crate) has_lost_log: bool,
    pub(crate) out: Vec<Action>,
    pub(crate) transitions: u64,
    pub(crate) refused_proposals: u64,
    timer: Option<Duration>,
}

impl Raft {
    /// Starts a node from its persisted state. All later calls must use the same clock as `now`.
    ///
    /// The only voter of a quorum becomes leader at once, in the next epoch. A node that was leader when it stopped
    /// starts as resigned: it must not append in that epoch again, since it may have lost the epoch's last records.
    pub fn start(now: Duration, options: RaftOptions, boot: Boot) -> (Raft, Vec<Action>) {
        let committed_before = boot.log.committed;
        let log = Log::new(boot.log);
        let state = boot.quorum_state.unwrap_or(QuorumState::EMPTY);
        let peers = Peers::new(options.request_timeout, options.retry_backoff);
        let rng = Rng::new(options.seed);
        let known = log.snapshot().map(|id| id.offset).filter(|offset| *offset > Offset::ZERO);
        let mut raft = Raft {
            role: RoleState::Unattached { deadline: now },
            state,
            log,
            high_watermark: known,
            committed_before,
            leader_endpoints: Endpoints::EMPTY,
            peers,
            rng,
            installing: None,
            stopping: false,
            has_lost_log: boot.has_lost_log,
            out: Vec::new(),
            transitions: 0,
            refused_proposals: 0,
            timer: None,
            options,
        };
        raft.begin(now);
        let actions = raft.finish(now);
        (raft, actions)
    }

    /// Handles one event and returns the actions to carry out.
    pub fn step(&mut self, now: Duration, event: Event) -> Vec<Action> {
        match event {
            // The timer has fired, so the next deadline must be set again even if it is unchanged.
            Event::Tick => self.timer = None,
            Event::Request { token, cluster_id, request } => self.on_request(now, token, cluster_id, request),
            Event::RollCall => {
                self.leading()
                    .into_iter()
                    .flat_map(|it| it.parked.values_mut())
                    .for_each(|it| it.deadline = now);
                self.complete_parked(now);
            }
            Event::RequestGone { token } => {
                if let RoleState::Leader(leading) = &mut self.role {
                    leading.parked.remove(&token);
                }
            }
            Event::Response { id, response } => self.on_response(now, id, response),
            Event::SendFailed { id, gone } => {
                if let Some((peer, asked)) = self.peers.unanswered(now, id) {
                    self.on_no_answer(now, peer, asked);
                    if gone && self.state.leader == Some(peer) {
                        self.on_leader_gone(now);
                    }
                }
            }
            Event::LeaderSilent => {
                if matches!(self.role, RoleState::Follower(_)) {
                    self.peers.abandon(now);
                    // Delay a little, so that a voter that noticed the silence earlier can retry its pre-vote first.
                    self.on_leader_gone(now + self.options.leader_gone_timeout / 2);
                }
            }
            Event::Recovered { epoch } => {
                self.learn(now, epoch, None, Endpoints::EMPTY, false);
            }
            Event::Durable { end } => self.on_durable(now, end),
            Event::SnapshotTaken { id } => {
                assert!(
                    self.high_watermark.is_some_and(|mark| id.offset <= mark),
                    "snapshot of uncommitted state"
                );
                self.log.set_snapshot(id);
            }
            Event::LogStartMoved { start } => self.log.move_start(start),
            Event::SnapshotInstalled { id, kraft_version, voters } => {
                self.on_snapshot_installed(now, id, kraft_version, voters);
            }
            Event::SnapshotRejected { id } => self.on_snapshot_rejected(now, id),
            Event::Resign { epoch } => {
                if self.is_leader() && self.state.epoch == epoch {
                    self.become_resigned(now, ResignReason::Requested);
                }
            }
            Event::Shutdown => {
                self.stopping = true;
                if self.is_leader() {
                    self.become_resigned(now, ResignReason::Shutdown);
                }
            }
            Event::UpgradeKRaftVersion { token, version } => self.on_upgrade(now, token, version),
        }
        self.finish(now)
    }

    /// Puts a batch into the log, if this node leads in `epoch`.
    ///
    /// # Errors
    /// `NotLeader` if this node does not lead in `epoch`. The active controller that proposed the batch is then out of
    /// date and about to be dropped.
    pub fn propose(
        &mut self,
        now: Duration,
        epoch: LeaderEpoch,
        proposal: Proposal,
    ) -> Result<Proposed, NotLeader> {
        assert!(proposal.record_count > 0, "a batch without records");
        if !self.is_leader() || self.state.epoch != epoch {
            self.refused_proposals += 1;
            return Err(NotLeader { epoch: self.state.epoch, leader: self.state.leader });
        }
        let base_offset = self.append_proposed(proposal);
        self.complete_parked(now);
        Ok(Proposed { base_offset, actions: self.finish(now) })
    }

    /// Returns the node's current role.
    pub fn role(&self) -> Role {
        self.role.name()
    }

    /// The highest epoch it has seen.
    pub fn epoch(&self) -> LeaderEpoch {
        self.state.epoch
    }

    /// The leader of that epoch, if known.
    pub fn leader(&self) -> Option<NodeId> {
        self.state.leader
    }

    /// Returns the current leader's address on the quorum's listener.
    pub fn leader_address(&self) -> Option<Address> {
        let leader = self.state.leader?;
        self.address(leader, &self.hint().endpoints)
    }

    /// Returns the current leader, epoch and endpoints, for a response to a peer or client.
    pub fn hint(&self) -> LeaderHint {
        let endpoints = match self.state.leader {
            None => Endpoints::EMPTY,
            Some(leader) if leader == self.options.node_id => self.options.endpoints.clone(),
            Some(_) if !self.leader_endpoints.is_empty() => self.leader_endpoints.clone(),
            Some(leader) => self.voter_endpoints(leader),
        };
        LeaderHint { epoch: self.state.epoch, leader: self.state.leader, endpoints }
    }

    /// Returns the offset after the last committed record, or `None` until that is known. Right after startup it is the
    /// end offset of the latest snapshot.
    pub fn high_watermark(&self) -> Option<Offset> {
        self.high_watermark
    }

    /// The offset of the next record.
    pub fn log_end(&self) -> Offset {
        self.log.end().offset
    }

    /// Returns the current voter set: the latest one in the log, committed or not, or else the configured static
    /// voters.
    pub fn voters(&self) -> &VoterSet {
        self.log.voters().map_or(&self.options.static_voters, |(_, voters)| voters)
    }

    /// The `kraft.version` in force.
    pub fn kraft_version(&self) -> i16 {
        self.log.kraft_version()
    }

    /// Whether this node is a voter now.
    pub fn is_voter(&self) -> bool {
        self.options.can_vote && self.voters().contains(self.key())
    }

    /// Returns the address at which the other voters call this node; `None` unless it is one of several voters.
    pub fn shared_address(&self) -> Option<Address> {
        let id = self.key().id;
        if self.is_voter() && !self.is_only_voter() {
            self.address(id, &self.voter_endpoints(id))
        } else {
            None
        }
    }

    /// Returns the id and control records for a snapshot of the state applied up to `end`. Returns `None` if `end` is
    /// not committed or not in the log.
    pub fn snapshot_context(&self, end: Offset) -> Option<SnapshotContext> {
        if self.high_watermark.is_none_or(|mark| end > mark) {
            return None;
        }
        let id = SnapshotId { offset: end, epoch: self.log.epoch_before(end)? };
        let kraft_version = self.log.kraft_version_before(end);
        Some(SnapshotContext { id, kraft_version, voters: self.log.voters_before(end).cloned() })
    }

    /// Returns this node's replica key.
    pub fn key(&self) -> ReplicaKey {
        self.options.key()
    }

    pub fn is_leader(&self) -> bool {
        matches!(self.role, RoleState::Leader(_))
    }

    pub(crate) fn leading(&mut self) -> Option<&mut Leading> {
        match &mut self.role {
            RoleState::Leader(leading) => Some(leading),
            _ => None,
        }
    }

    pub(crate) fn voter_endpoints(&self, id: NodeId) -> Endpoints {
        self.voters().get(id).map_or(Endpoints::EMPTY, |voter| voter.endpoints.clone())
    }

    /// Returns a node's address on the quorum's listener, or on its first listener if it has none of that name. With
    /// static voters the configured address takes precedence over the advertised one, which this node may not be able
    /// to reach.
    pub(crate) fn address(&self, id: NodeId, endpoints: &Endpoints) -> Option<Address> {
        let configured = if self.log.voters().is_none() { self.options.static_voters.get(id) } else { None };
        let endpoints = configured.map_or(endpoints, |voter| &voter.endpoints);
        let endpoint = endpoints.on(&self.options.listener).or(endpoints.0.first())?;
        Some(Address { id, host: endpoint.host.clone(), port: endpoint.port })
    }

    pub(crate) fn send(&mut self, now: Duration, to: Address, asked: RequestKind, request: RaftRequest) {
        let id = self.peers.sent(now, to.id, asked);
        self.out.push(Action::Send { id, to, request });
    }

    pub(crate) fn respond(&mut self, token: Token, response: RaftResponse) {
        self.out.push(Action::Respond { token, response });
    }

    pub(crate) fn epoch_response(&self, error: ErrorCode) -> EpochResponse {
        EpochResponse { error, hint: self.hint() }
    }

    pub(crate) fn acknowledge(&mut self, token: Token, error: ErrorCode, message: Option<String>) {
        self.respond(token, RaftResponse::Ack(Ack { error, message }));
    }

    fn finish(&mut self, now: Duration) -> Vec<Action> {
        let next = self.settle(now);
        if next != self.timer {
            self.timer = next;
            self.out.push(next.map_or(Action::ClearTimer, |at| Action::SetTimer { at }));
        }
        std::mem::take(&mut self.out)
    }

    fn on_request(
        &mut self,
        now: Duration,
        token: Token,
        cluster_id: Option<Arc<str>>,
        request: RaftRequest,
    ) {
        if cluster_id.is_some_and(|id| id != self.options.cluster_id) {
            let response = self.refusal(&request, ErrorCode::InconsistentClusterId);
            return self.respond(token, response);
        }
        match request {
            RaftRequest::Vote(request) => self.on_vote_request(now, token, &request),
            RaftRequest::BeginQuorumEpoch(request) => self.on_begin_epoch(now, token, request),
            RaftRequest::EndQuorumEpoch(request) => self.on_end_epoch(now, token, request),
            RaftRequest::Fetch(request) => self.on_fetch_request(now, token, request),
            RaftRequest::FetchSnapshot(request) => self.on_snapshot_request(now, token, &request),
            RaftRequest::AddVoter(request) => self.on_add_voter(now, token, request),
            RaftRequest::RemoveVoter(request) => self.on_remove_voter(now, token, &request),
            RaftRequest::UpdateVoter(request) => self.on_update_voter(now, token, request),
            RaftRequest::ApiVersions => {
                let response = self.refusal(&RaftRequest::ApiVersions, ErrorCode::InvalidRequest);
                self.respond(token, response);
            }
        }
    }
}
