//! Role transitions. A node changes its role only here.
//!
//! Each transition emits `Resigned` first if this node was the leader, persists `quorum-state` before anything that
//! another node could see, and forgets all requests in flight. The epoch never decreases, and within an epoch a node
//! never switches to another candidate or leader.

use std::time::Duration;

use chronik_types::{ErrorCode, LeaderEpoch, NodeId, Offset, SortedMap};

use crate::{
    Action, ControlRecord, Endpoints, LeaderChange, QuorumState, Raft, RaftResponse, ReplicaKey,
    ResignReason,
    roles::{Ballot, Following, Leading, Progress, Resigning, RoleState},
};

/// The maximum epoch, which could have no successor. Messages with it are ignored, and no node starts an election for
/// it.
pub(crate) const LAST_EPOCH: LeaderEpoch = LeaderEpoch(i32::MAX);

impl Raft {
    /// Sets the initial role from the persisted state.
    pub(crate) fn begin(&mut self, now: Duration) {
        if self.state.epoch < self.log.end().epoch {
            self.persist(QuorumState { epoch: self.log.end().epoch, leader: None, voted: None });
        }
        // A pre-vote cannot depose a live leader, so start one soon: a quorum that starts together need not wait for a
        // timeout.
        self.role = RoleState::Unattached { deadline: now + self.election_delay() };
        let deadline = now + self.election_timeout();
        match self.state.leader {
            Some(leader) if leader == self.options.node_id && !self.is_only_voter() => {
                let unacknowledged = self.voters().ids().filter(|id| *id != leader).collect();
                let preferred = Vec::new();
                self.role = RoleState::Resigned(Resigning { deadline, preferred, unacknowledged });
            }
            Some(leader) if leader != self.options.node_id && !self.voter_endpoints(leader).is_empty() => {
                self.role = self.following(now);
                self.out.push(Action::BecameFollower { epoch: self.state.epoch, leader });
            }
            _ => {}
        }
    }

    pub(crate) fn next_epoch(&self) -> Option<LeaderEpoch> {
        let next = LeaderEpoch(self.state.epoch.0 + 1);
        (next < LAST_EPOCH).then_some(next)
    }

    /// Whether the quorum consists of this replica alone.
    pub fn is_only_voter(&self) -> bool {
        self.options.can_vote && self.voters().is_only(self.key())
    }

    pub(crate) fn election_timeout(&mut self) -> Duration {
        self.rng.spread(self.options.election_timeout)
    }

    /// Becomes unattached in `epoch`, with no leader to follow.
    pub(crate) fn become_unattached(&mut self, now: Duration, epoch: LeaderEpoch, leader: Option<NodeId>) {
        let deadline = match self.role.election_deadline() {
            Some(deadline) if epoch > self.state.epoch && deadline > now => deadline,
            _ => now + self.election_timeout(),
        };
        let voted = if epoch == self.state.epoch { self.state.voted } else { None };
        let state = QuorumState { epoch, leader, voted };
        self.change_role(state, RoleState::Unattached { deadline }, ResignReason::HigherEpoch);
        self.out.push(Action::BecameUnattached { epoch });
    }

    /// Starts a pre-vote, to see whether an election would be won; the epoch stays.
    pub(crate) fn become_prospective(&mut self, now: Duration) {
        let deadline = now + self.election_timeout();
        let ballot = Ballot::new(self.options.node_id, deadline);
        self.change_role(self.state, RoleState::Prospective(ballot), ResignReason::HigherEpoch);
        self.out.push(Action::BecameProspective { epoch: self.state.epoch });
    }

    /// Starts an election in the next epoch, with its own vote on disk first.
    pub(crate) fn become_candidate(&mut self, now: Duration) {
        debug_assert!(!self.is_leader(), "a leader resigns before it becomes a candidate");
        let deadline = now + self.election_timeout();
        let epoch =
            self.next_epoch().expect("a node becomes a candidate only if its epoch can still be raised");
        let state = QuorumState { epoch, leader: None, voted: Some(self.key()) };
        let ballot = Ballot::new(self.options.node_id, deadline);
        self.change_role(state, RoleState::Candidate(ballot), ResignReason::HigherEpoch);
        self.out.push(Action::BecameCandidate { epoch });
    }

    /// Becomes the leader of the epoch whose election this node won, and appends the epoch's leader-change record.
    pub(crate) fn become_leader(&mut self, now: Duration) {
        let RoleState::Candidate(ballot) = &self.role else { return };
        let granting: Vec<NodeId> = ballot.granted.iter().copied().collect();
        let epoch = self.state.epoch;
        let start_offset = self.log.end().offset;
        let own = self.options.node_id;
        let leading = Leading {
            epoch_start: start_offset,
            replicas: self.voters().iter().map(|voter| (voter.key, Progress::default())).collect(),
            fetched: Default::default(),
            check_quorum_deadline: now + self.check_quorum_timeout(),
            begin_due: self.voters().ids().filter(|id| *id != own).map(|id| (id, now)).collect(),
            parked: SortedMap::new(),
            change: None,
            voter_infos: SortedMap::new(),
        };
        let state = QuorumState { epoch, leader: Some(own), voted: None };
        self.change_role(state, RoleState::Leader(Box::new(leading)), ResignReason::HigherEpoch);
        self.out.push(Action::BecameLeader { epoch, start_offset });
        let mut records = vec![ControlRecord::LeaderChange(LeaderChange {
            leader: own,
            voters: self.voters().iter().map(|voter| voter.key).collect(),
            granting: granting
                .into_iter()
                .map(|id| self.voters().get(id).map_or(ReplicaKey::without_directory(id), |voter| voter.key))
                .collect(),
        })];
        if let Some((Offset(-1), voters)) = self.log.voters() {
            // The bootstrap snapshot is not replicated, so copy its records into the log.
            records.push(ControlRecord::KRaftVersion(self.kraft_version()));
            records.push(ControlRecord::Voters(voters.clone()));
        }
        self.append_control(now, records);
    }

    /// Follows a leader.
    pub(crate) fn become_follower(
        &mut self,
        now: Duration,
        epoch: LeaderEpoch,
        leader: NodeId,
        endpoints: Endpoints,
    ) {
        let voted = if epoch == self.state.epoch { self.state.voted } else { None };
        debug_assert!(leader != self.options.node_id, "a node never follows itself");
        let role = self.following(now);
        self.leader_endpoints = endpoints;
        let state = QuorumState { epoch, leader: Some(leader), voted };
        self.change_role(state, role, ResignReason::HigherEpoch);
        self.out.push(Action::BecameFollower { epoch, leader });
    }

    /// Resigns, and notifies the others so that they need not wait for a timeout.
    pub(crate) fn become_resigned(&mut self, now: Duration, reason: ResignReason) {
        let deadline = now + self.election_timeout();
        let own = self.options.node_id;
        let preferred = self.successors();
        let unacknowledged = self.voters().ids().filter(|id| *id != own).collect();
        let role = RoleState::Resigned(Resigning { deadline, preferred, unacknowledged });
        self.change_role(self.state, role, reason);
    }

    /// Applies the epoch and leader that a message reports. `from_leader` is true if the leader itself sent it.
    ///
    /// Returns false if the message must be ignored: its epoch is stale or the maximum, or it names a second leader for
    /// the current epoch.
    pub(crate) fn learn(
        &mut self,
        now: Duration,
        epoch: LeaderEpoch,
        leader: Option<NodeId>,
        endpoints: Endpoints,
        from_leader: bool,
    ) -> bool {
        if epoch < self.state.epoch || epoch == LAST_EPOCH {
            return false;
        }
        let leader = leader.filter(|id| id.0 >= 0);
        let endpoints = match leader {
            Some(leader) if endpoints.is_empty() => self.voter_endpoints(leader),
            _ => endpoints,
        };
        let own = leader == Some(self.options.node_id);
        if epoch > self.state.epoch {
            match leader {
                Some(leader) if !own && !endpoints.is_empty() => {
                    self.become_follower(now, epoch, leader, endpoints);
                }
                // There is no reachable leader. If the reported leader is this node, it has led an epoch that it has no
                // record of. Keep the leader's id, so that this node does not vote in that epoch.
                _ => self.become_unattached(now, epoch, leader),
            }
            return true;
        }
        let Some(leader) = leader else { return true };
        if own || endpoints.is_empty() {
            return true;
        }
        if self.state.leader.is_some_and(|known| known != leader) {
            self.suspect(Some(leader), "two leaders in one epoch");
            return false;
        }
        let follows = match &self.role {
            RoleState::Follower(_) => {
                // Some messages carry only the listener that they arrived on, so keep the longer list.
                if endpoints.0.len() > self.leader_endpoints.0.len() {
                    self.leader_endpoints = endpoints.clone();
                }
                false
            }
            RoleState::Leader(_) | RoleState::Resigned(_) => false,
            _ => {
                from_leader
                    || self.state.leader.is_none()
                    || matches!(self.role, RoleState::Unattached { .. })
            }
        };
        if follows {
            self.become_follower(now, epoch, leader, endpoints);
        }
        true
    }

    pub(crate) fn suspect(&mut self, peer: Option<NodeId>, what: &'static str) {
        self.out.push(Action::Suspect { peer, what });
    }

    fn following(&mut self, now: Duration) -> RoleState {
        RoleState::Follower(Following {
            fetch_deadline: now + self.options.fetch_timeout,
            has_fetched: false,
            leader_high_watermark: Offset::ZERO,
            snapshot: None,
            membership_deadline: now + self.options.fetch_timeout,
            has_updated_leader: false,
        })
    }

    fn change_role(&mut self, state: QuorumState, role: RoleState, reason: ResignReason) {
        let led = self.state.epoch;
        let old = std::mem::replace(&mut self.role, role);
        self.peers.reset();
        self.transitions += 1;
        if matches!(old, RoleState::Leader(_)) {
            self.out.push(Action::Resigned { epoch: led, reason });
        }
        self.persist(state);
        let RoleState::Leader(old) = old else { return };
        for token in old.parked.into_keys() {
            let response = self.fetch_refusal(ErrorCode::NotLeaderOrFollower);
            self.respond(token, RaftResponse::Fetch(response));
        }
        if let Some(token) = old.change.and_then(|change| change.token) {
            let message = "the leader resigned before the change was committed".to_owned();
            self.acknowledge(token, ErrorCode::NotLeaderOrFollower, Some(message));
        }
    }

    /// Emits `Persist` if the state has changed. A pending `Persist` with no externally visible action after it is
    /// replaced, which saves a sync.
    pub(crate) fn persist(&mut self, state: QuorumState) {
        if state == self.state {
            return;
        }
        assert!(state.epoch >= self.state.epoch, "the epoch went back");
        if state.leader.is_none_or(|leader| leader == self.options.node_id) {
            self.leader_endpoints = Endpoints::EMPTY;
        }
        self.state = state;
        let content = state.to_json(self.kraft_version(), self.voters());
        let action = Action::Persist { state, content };
        let silent = self
            .out
            .iter()
            .rev()
            .take_while(|action| {
                matches!(
                    action,
                    Action::BecameUnattached { .. }
                        | Action::BecameProspective { .. }
                        | Action::BecameCandidate { .. }
                )
            })
            .count();
        let before = self.out.len() - silent;
        match before.checked_sub(1).map(|at| &mut self.out[at]) {
            Some(earlier @ Action::Persist { .. }) => *earlier = action,
            _ => self.out.push(action),
        }
    }
}
