//! The follower role: fetch from the leader, append its batches, truncate a diverging suffix, and fetch a snapshot when
//! the leader no longer has the needed offsets (KIP-595, KIP-630).
//!
//! The next Fetch is sent only when the whole log is durable, since the leader takes the fetch offset as an
//! acknowledgement. A node that knows no leader, or cannot reach it, fetches from another voter or a bootstrap server
//! to discover the leader.

use std::time::Duration;

use chronik_types::{ErrorCode, LeaderEpoch, NodeId, Offset};

use crate::{
    Action, Address, AppendBatch, FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse,
    FetchedBatch, LeaderHint, OffsetAndEpoch, Raft, RaftRequest, Records, SnapshotId, VoterSet,
    peers::RequestKind, roles::RoleState,
};

/// The warning for a leader whose log lacks records that this node knows to be committed.
const LOST_LOG: &str =
    "its log lacks metadata that is committed here: see `chronik cluster recover-quorum --help`";

impl Raft {
    /// Whether a Fetch may be sent: the whole log is durable and no snapshot is being installed.
    fn may_fetch(&self) -> bool {
        self.installing.is_none()
            && (self.log.durable() == self.log.end().offset || chronik_types::planted!(AckBeforeDurable))
    }

    /// Sends the next Fetch, to the leader or else to a node that may know the leader.
    pub(crate) fn send_fetch(&mut self, now: Duration) {
        if !self.may_fetch() || self.peers.any_in_flight() {
            return;
        }
        let leader = match &self.role {
            RoleState::Follower(_) => self.leader_address(),
            RoleState::Unattached { .. } => None,
            _ => return,
        };
        match leader {
            Some(to) if !self.peers.is_paused(now, to.id) => self.send_fetch_to_leader(now, to),
            _ => {
                if let Some(to) = self.any_bootstrap(now) {
                    self.send_log_fetch(now, to);
                }
            }
        }
    }

    fn send_fetch_to_leader(&mut self, now: Duration, to: Address) {
        if let RoleState::Follower(following) = &self.role
            && let Some((id, position)) = following.snapshot
        {
            let request = FetchSnapshotRequest {
                replica: self.key(),
                current_epoch: self.state.epoch,
                snapshot: id,
                position,
                max_bytes: self.options.snapshot_max_bytes,
            };
            self.send(now, to, RequestKind::Snapshot { id, position }, RaftRequest::FetchSnapshot(request));
        } else {
            self.send_log_fetch(now, to);
        }
    }

    fn send_log_fetch(&mut self, now: Duration, to: Address) {
        let OffsetAndEpoch { offset, epoch } = self.log.end();
        let request = FetchRequest {
            replica: self.key(),
            current_epoch: self.state.epoch,
            fetch_offset: offset,
            last_fetched_epoch: epoch,
            high_watermark: self.high_watermark.unwrap_or(Offset::NONE),
            // Keep the wait below the fetch timeout, so that the response arrives before the leader is presumed dead.
            max_wait: self.options.fetch_max_wait.min(self.options.fetch_timeout / 2),
            max_bytes: self.options.fetch_max_bytes,
        };
        self.send(now, to, RequestKind::Fetch { offset, epoch }, RaftRequest::Fetch(request));
    }

    /// Picks a random voter or bootstrap server that is not in backoff. Both kinds are tried: the known voters may be
    /// gone for good, and the bootstrap servers may list only this node, which may have been removed.
    fn any_bootstrap(&mut self, now: Duration) -> Option<Address> {
        let own = self.options.node_id;
        let others = self.voters().iter().filter(|voter| voter.key.id != own);
        let voters = others.filter_map(|voter| self.address(voter.key.id, &voter.endpoints));
        let servers = (2..).zip(&self.options.bootstrap_servers).map(|(at, (host, port))| Address {
            id: NodeId(-at),
            host: host.clone(),
            port: *port,
        });
        let mut ready: Vec<Address> = voters.chain(servers).collect();
        ready.retain(|to| self.peers.is_ready(now, to.id));
        let choice = self.rng.below(ready.len());
        ready.into_iter().nth(choice)
    }

    pub(crate) fn on_fetch_response(
        &mut self,
        now: Duration,
        peer: NodeId,
        asked: OffsetAndEpoch,
        response: FetchResponse,
    ) {
        let Some((leader, hint_epoch)) = self.accept(now, peer, response.error, response.hint) else {
            return;
        };
        let is_current = self.state.leader == Some(leader) && hint_epoch == self.state.epoch;
        if !is_current || self.installing.is_some() || asked != self.log.end() {
            return;
        }
        // The leader's high watermark applies to this log only once the two logs are known to agree up to its end.
        let agrees = response.diverging.is_none() && response.snapshot.is_none();
        let sound = match (response.diverging, response.snapshot) {
            (Some(end), _) => self.truncate_diverged(end),
            (None, Some(id)) => self.begin_snapshot(id),
            (None, None) => match response.records {
                Records::Batches(batches) => self.store(batches),
                Records::Empty | Records::Read { .. } => true,
            },
        };
        let RoleState::Follower(following) = &mut self.role else { return };
        if sound {
            following.fetch_deadline = now + self.options.fetch_timeout;
            following.has_fetched = true;
            if agrees {
                following.leader_high_watermark =
                    following.leader_high_watermark.max(response.high_watermark);
                self.follow_high_watermark();
                self.check_log_restored(asked.offset, response.high_watermark);
            }
        } else {
            let what = if response.diverging.is_some() {
                LOST_LOG
            } else {
                "a Fetch response that does not fit the log"
            };
            self.suspect(Some(leader), what);
            self.peers.failed(now, peer);
        }
    }

    /// Re-enables voting after data loss, once this log reaches a high watermark in the leader's own epoch. That leader
    /// was elected by other voters, which had all earlier committed records. This fetch has also told the leader where
    /// this log now ends, so the leader does not count on this node for any later record.
    fn check_log_restored(&mut self, held: Offset, mark: Offset) {
        let is_established = mark <= held && self.log.epoch_before(mark) == Some(self.state.epoch);
        if self.has_lost_log && mark > Offset::ZERO && is_established {
            self.has_lost_log = false;
            self.out.push(Action::LogRestored);
        }
    }

    /// On a follower, returns the leader's high watermark, once this log is durable up to it and it lies in the
    /// leader's own epoch. A high watermark in an earlier epoch may be behind what the previous leader had committed.
    pub fn leader_high_watermark(&self) -> Option<Offset> {
        let RoleState::Follower(following) = &self.role else { return None };
        let mark = following.leader_high_watermark;
        let is_held = mark > Offset::ZERO && mark <= self.log.durable();
        (is_held && self.log.epoch_before(mark) == Some(self.state.epoch)).then_some(mark)
    }

    /// Handles a leader whose process is gone or that has resigned: brings the election forward and stops rejecting
    /// other voters' pre-votes.
    pub(crate) fn on_leader_gone(&mut self, now: Duration) {
        let election_delay = now + self.election_delay();
        let RoleState::Follower(following) = &mut self.role else { return };
        following.fetch_deadline = following.fetch_deadline.min(election_delay);
        following.has_fetched = false;
    }

    /// Returns the delay before starting an election once the leader is gone, staggered across the voters.
    pub(crate) fn election_delay(&mut self) -> Duration {
        let step = self.options.leader_gone_timeout;
        step * self.election_rank() + self.rng.spread(step / 2)
    }

    /// Returns how many voters start an election before this one when the leader is gone. All of them notice at once,
    /// and simultaneous candidates may split the vote. The order rotates with the epoch, so that a voter that cannot
    /// win does not always go first.
    fn election_rank(&self) -> u32 {
        let leader = self.state.leader;
        let others: Vec<NodeId> =
            self.voters().iter().map(|voter| voter.key.id).filter(|id| Some(*id) != leader).collect();
        let count = others.len().max(1);
        let place = others.iter().position(|id| *id == self.options.node_id).unwrap_or(count - 1);
        let first = self.state.epoch.0.unsigned_abs() as usize % count;
        ((place + count - first) % count) as u32
    }

    /// Handles the part common to Fetch and FetchSnapshot responses: applies the leader hint and backs off after an
    /// error. Returns the responding leader and its epoch if the response should be used.
    fn accept(
        &mut self,
        now: Duration,
        peer: NodeId,
        error: ErrorCode,
        hint: LeaderHint,
    ) -> Option<(NodeId, LeaderEpoch)> {
        let transitions = self.transitions;
        let epoch = hint.epoch;
        let from_leader = hint.leader == Some(peer);
        let current = self.learn(now, epoch, hint.leader, hint.endpoints, from_leader);
        if transitions != self.transitions && error != ErrorCode::None {
            return None;
        }
        if !current || error != ErrorCode::None {
            self.peers.failed(now, peer);
            let resigned = matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::BrokerNotAvailable);
            if resigned && epoch == self.state.epoch && self.state.leader == Some(peer) {
                self.on_leader_gone(now);
            }
            return None;
        }
        match (&self.role, hint.leader) {
            (RoleState::Follower(_), Some(leader)) => Some((leader, epoch)),
            _ => None,
        }
    }

    /// Truncates the log to the leader's diverging epoch `end`. Returns false if that would remove committed records.
    fn truncate_diverged(&mut self, end: OffsetAndEpoch) -> bool {
        let cut = self.log.cut(end);
        if cut < self.high_watermark.unwrap_or(Offset::ZERO).max(self.committed_before)
            || cut < self.log.start()
            || end.offset < Offset::ZERO
        {
            return false;
        }
        if cut < self.log.end().offset {
            self.log.truncate(cut);
            self.out.push(Action::Truncate { end: cut });
        }
        true
    }

    /// Appends the prefix of `batches` that continues the log. Returns false if the first batch does not.
    fn store(&mut self, batches: Vec<FetchedBatch>) -> bool {
        if batches.is_empty() {
            return true;
        }
        let mut kept = Vec::with_capacity(batches.len());
        for batch in batches {
            let end = self.log.end();
            let fits = batch.base_offset == end.offset
                && (batch.base_offset..Offset(i64::MAX)).contains(&batch.last_offset)
                && batch.epoch >= end.epoch
                && batch.epoch <= self.state.epoch
                && batch
                    .control
                    .iter()
                    .all(|(offset, _)| (batch.base_offset..=batch.last_offset).contains(offset));
            if !fits {
                break;
            }
            self.log.append(batch.epoch, batch.last_offset, &batch.control);
            kept.push(batch);
        }
        if kept.is_empty() {
            return false;
        }
        self.out.push(Action::Append(AppendBatch::Fetched(kept)));
        true
    }

    /// Advances the high watermark to the leader's, capped at the local durable offset.
    pub(crate) fn follow_high_watermark(&mut self) {
        let RoleState::Follower(following) = &self.role else { return };
        let mark = following.leader_high_watermark.min(self.log.durable());
        self.commit(mark);
    }

    fn begin_snapshot(&mut self, id: SnapshotId) -> bool {
        let behind = self.high_watermark.unwrap_or(Offset::ZERO) >= id.offset
            || self.committed_before > id.offset
            || id.epoch > self.state.epoch;
        let RoleState::Follower(following) = &mut self.role else { return false };
        if behind {
            return false;
        }
        following.snapshot = Some((id, 0));
        true
    }

    pub(crate) fn on_snapshot_response(
        &mut self,
        now: Duration,
        peer: NodeId,
        asked: (SnapshotId, u64),
        response: FetchSnapshotResponse,
    ) {
        // Kafka 4.3 fails to encode a partition-level error in this response and sends UNKNOWN_SERVER_ERROR instead.
        let gone = matches!(
            response.error.known(),
            ErrorCode::SnapshotNotFound | ErrorCode::PositionOutOfRange | ErrorCode::UnknownServerError
        );
        let (id, position) = asked;
        let fits = response.snapshot == id && response.position == position;
        let accepted = self.accept(now, peer, response.error, response.hint);
        let RoleState::Follower(following) = &mut self.role else { return };
        if following.snapshot != Some(asked) || self.installing.is_some() {
            return;
        }
        if gone {
            following.snapshot = None;
            return;
        }
        if accepted.is_none() {
            return;
        }
        let end = position + response.bytes.len() as u64;
        if !fits || end > response.size || (response.bytes.is_empty() && end < response.size) {
            following.snapshot = None;
            self.suspect(Some(peer), "a FetchSnapshot response that does not fit the request");
            self.peers.failed(now, peer);
            return;
        }
        following.fetch_deadline = now + self.options.fetch_timeout;
        following.has_fetched = true;
        following.snapshot = Some((id, end));

        self.out.push(Action::WriteSnapshot { id, position, bytes: response.bytes });
        if end == response.size {
            self.installing = Some(id);
            self.out.push(Action::InstallSnapshot { id });
        }
    }

    pub(crate) fn on_snapshot_installed(
        &mut self,
        now: Duration,
        id: SnapshotId,
        kraft_version: Option<i16>,
        voters: Option<VoterSet>,
    ) {
        assert_eq!(self.installing.take(), Some(id), "a snapshot that was not to be installed");
        self.log.reset(id, kraft_version, voters);
        self.end_snapshot(now);
        self.commit(id.offset);
    }

    pub(crate) fn on_snapshot_rejected(&mut self, now: Duration, id: SnapshotId) {
        if self.installing == Some(id) {
            self.installing = None;
            self.end_snapshot(now);
            self.suspect(self.state.leader, "a snapshot that could not be used");
            if let Some(leader) = self.state.leader {
                self.peers.failed(now, leader);
            }
        }
    }

    fn end_snapshot(&mut self, now: Duration) {
        if let RoleState::Follower(following) = &mut self.role {
            following.snapshot = None;
            following.fetch_deadline = following.fetch_deadline.max(now + self.options.fetch_timeout);
        }
    }
}
