//! The per-role state, which is dropped when the node leaves the role.

use std::time::Duration;

use chronik_types::{NodeId, Offset, SortedMap, SortedSet};

use crate::{Endpoints, FetchRequest, KRaftVersionRange, ReplicaKey, SnapshotId, Token, VoterSet};

/// A node's current role in the quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// Knows an epoch, but no leader in it that it could reach.
    Unattached,
    /// Checks with a pre-vote whether it would be elected.
    Prospective,
    /// Asks for votes.
    Candidate,
    /// Leads the current epoch and appends to the log.
    Leader,
    /// Fetches from the leader; an observer if it is not in the voter set.
    Follower,
    /// Led this epoch and gave it up.
    Resigned,
}

#[derive(Clone, Debug)]
pub(crate) enum RoleState {
    Unattached { deadline: Duration },
    Prospective(Ballot),
    Candidate(Ballot),
    Leader(Box<Leading>),
    Follower(Following),
    Resigned(Resigning),
}

impl RoleState {
    pub(crate) fn name(&self) -> Role {
        match self {
            RoleState::Unattached { .. } => Role::Unattached,
            RoleState::Prospective(_) => Role::Prospective,
            RoleState::Candidate(_) => Role::Candidate,
            RoleState::Leader(_) => Role::Leader,
            RoleState::Follower(_) => Role::Follower,
            RoleState::Resigned(_) => Role::Resigned,
        }
    }

    /// Returns when an unattached node starts its pre-vote, or when the current election or pre-vote times out. Returns
    /// `None` in the other roles, even for a follower.
    pub(crate) fn election_deadline(&self) -> Option<Duration> {
        match self {
            RoleState::Unattached { deadline } => Some(*deadline),
            RoleState::Prospective(ballot) | RoleState::Candidate(ballot) => Some(ballot.deadline),
            _ => None,
        }
    }
}

/// The votes received so far in an election or pre-vote.
#[derive(Clone, Debug)]
pub(crate) struct Ballot {
    pub(crate) granted: SortedSet<NodeId>,
    pub(crate) rejected: SortedSet<NodeId>,
    pub(crate) deadline: Duration,
    /// Before this time, winning the pre-vote does not start an election, so that a rival with a lower id can go first.
    pub(crate) yields_until: Option<Duration>,
}

impl Ballot {
    pub(crate) fn new(own: NodeId, deadline: Duration) -> Ballot {
        Ballot { granted: SortedSet::from([own]), rejected: SortedSet::new(), deadline, yields_until: None }
    }

    pub(crate) fn is_won(&self, voters: &VoterSet) -> bool {
        voters.ids().filter(|id| self.granted.contains(id)).count() >= voters.majority()
    }

    pub(crate) fn is_lost(&self, voters: &VoterSet) -> bool {
        voters.ids().filter(|id| !self.rejected.contains(id)).count() < voters.majority()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Following {
    /// A voter starts an election if it has not heard from the leader by this time.
    pub(crate) fetch_deadline: Duration,
    /// Whether a fetch has succeeded since this node became a follower, which shows that the leader is alive. Cleared
    /// when the leader is gone or resigns.
    pub(crate) has_fetched: bool,
    /// The highest high watermark that the leader has reported.
    pub(crate) leader_high_watermark: Offset,
    /// The snapshot that is being fetched, and the byte position of its next chunk.
    pub(crate) snapshot: Option<(SnapshotId, u64)>,
    /// When this node next checks whether it must send the leader a changed address, or ask to become a voter.
    pub(crate) membership_deadline: Duration,
    /// Whether this node has sent the leader its address and versions. Used only with `kraft.version` 0, where the log
    /// does not hold them.
    pub(crate) has_updated_leader: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Resigning {
    pub(crate) deadline: Duration,
    pub(crate) preferred: Vec<ReplicaKey>,
    pub(crate) unacknowledged: SortedSet<NodeId>,
}

/// The leader's view of one replica's progress.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    /// The offset up to which the replica's log is known to match ours and to be durable.
    pub(crate) end: Option<Offset>,
    pub(crate) last_fetch: Option<Duration>,
    pub(crate) last_caught_up: Option<Duration>,
    /// The leader's log end offset at the time of the replica's last fetch.
    pub(crate) end_at_last_fetch: Offset,
    /// The high watermark that the replica knew as of its last fetch.
    pub(crate) known: Offset,
}

/// A Fetch request that is waiting for new data.
#[derive(Clone, Debug)]
pub(crate) struct Parked {
    pub(crate) request: FetchRequest,
    pub(crate) deadline: Duration,
}

/// A voter set change in progress.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    /// The request that waits for the change; `None` once it has been answered.
    pub(crate) token: Option<Token>,
    pub(crate) deadline: Duration,
    pub(crate) stage: Stage,
}

#[derive(Clone, Debug)]
pub(crate) enum Stage {
    /// Waiting for the new voter's ApiVersions response.
    AskingVersions { voter: ReplicaKey, endpoints: Endpoints, ack_when_committed: bool },
    /// Waiting for the voters record at `offset` to commit.
    Committing { offset: Offset },
}

#[derive(Clone, Debug)]
pub(crate) struct Leading {
    pub(crate) epoch_start: Offset,
    pub(crate) replicas: SortedMap<ReplicaKey, Progress>,
    /// The voters that have fetched since the check-quorum deadline was set.
    pub(crate) fetched: SortedSet<NodeId>,
    pub(crate) check_quorum_deadline: Duration,
    /// For each other voter, when to send it BeginQuorumEpoch next, unless it has fetched recently.
    pub(crate) begin_due: SortedMap<NodeId, Duration>,
    pub(crate) parked: SortedMap<Token, Parked>,
    pub(crate) change: Option<Change>,
    /// The identity, endpoints and versions that each voter sent with UpdateRaftVoter while `kraft.version` is 0.
    pub(crate) voter_infos: SortedMap<NodeId, (ReplicaKey, Endpoints, KRaftVersionRange)>,
}

/// How long an observer that no longer fetches is listed (Kafka: five minutes).
const OBSERVER_SESSION: Duration = Duration::from_mins(5);
/// How many replicas a leader keeps track of.
const REPLICAS_MAX: usize = 10_000;

impl Progress {
    /// Whether the replica has fetched recently.
    pub(crate) fn is_live(&self, now: Duration) -> bool {
        self.last_fetch.is_some_and(|at| now < at + OBSERVER_SESSION)
    }
}

impl Leading {
    /// Drops expired observers and returns whether another replica can be tracked. Voters are kept: they are in
    /// `begin_due`, or are this node, which never fetches.
    pub(crate) fn make_room(&mut self, now: Duration) -> bool {
        let voters = &self.begin_due;
        self.replicas.retain(|key, progress| {
            voters.contains_key(&key.id) || progress.last_fetch.is_none() || progress.is_live(now)
        });
        self.replicas.len() < REPLICAS_MAX
    }
}
