//! The planner's input: the brokers, the partitions, and what has been measured of them. `None` is unknown, not zero.

use std::sync::Arc;

use chronik_types::{NodeId, PartitionIndex, SortedSet, TopicId};
use smallvec::SmallVec;

/// The usual value of [`Cluster::rate_min`].
pub const RATE_MIN: u64 = 1 << 20;

/// A list of brokers. In a partition's replica list, the first is the preferred leader.
pub type Replicas = SmallVec<[NodeId; 4]>;

/// A cluster at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    /// The registered brokers. A broker that has replicas and is not listed counts as [`State::Down`].
    pub brokers: Vec<Broker>,
    pub topics: Vec<Topic>,
    /// The bytes per second that some broker must write, or send, before that load is worth balancing.
    pub rate_min: u64,
}

/// A broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    pub id: NodeId,
    pub rack: Option<Arc<str>>,
    pub state: State,
    /// Whether it reports its load. If not, it gets an even share by count, and nothing because it seems idle.
    pub is_measured: bool,
    pub disk: Option<Disk>,
    /// How busy its busiest device is, from 0 to 100.
    pub busy_percent: Option<u8>,
    /// The parts of `disk`, if it has several.
    pub volumes: Vec<Volume>,
    /// Its replicas that have been offline for so long, while it runs, that they are made again elsewhere.
    pub lost: SortedSet<(TopicId, PartitionIndex)>,
}

/// One of a broker's file systems.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Volume {
    pub disk: Disk,
    /// Whether the broker may put a new replica there.
    pub takes_replicas: bool,
    /// Its replicas. They are needed only if it [is filling](Disk::is_filling).
    pub replicas: SortedSet<(TopicId, PartitionIndex)>,
}

/// What a broker may give and take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// It gives and takes replicas and leaderships.
    Open,
    /// It runs, and takes nothing. It gives nothing for the sake of balance.
    Cordoned,
    /// It is expected back, and keeps its replicas.
    Down,
    /// An operator empties it, of excluded topics too. It may be running or not.
    Draining,
    /// It has been down for so long that its replicas are made again elsewhere.
    GivenUp,
}

/// The space of a broker's log directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disk {
    pub total_bytes: u64,
    pub free_bytes: u64,
    /// The largest replica that is sure to fit, since a replica cannot span volumes.
    pub room_bytes: u64,
}

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub id: TopicId,
    pub name: Arc<str>,
    /// Whether balancing and healing leave it alone. Its load counts all the same.
    pub is_excluded: bool,
    /// The rack that it prefers for its leaders.
    pub leader_rack: Option<Arc<str>>,
    pub partitions: Vec<Partition>,
}

/// A partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    pub index: PartitionIndex,
    /// Its replicas or, while it is being reassigned, those that it will have.
    pub replicas: Replicas,
    pub isr: Replicas,
    pub leader: Option<NodeId>,
    /// Whether it is being reassigned.
    pub is_moving: bool,
    pub traffic: Option<Traffic>,
    /// The bytes that a new replica would copy: of a tiered partition, only the local ones.
    pub bytes: Option<u64>,
}

/// What clients ask of a partition, in bytes per second. The planner adds the replication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    pub bytes_in: u64,
    /// What consumers read from the leader, and from all followers together.
    pub bytes_out: u64,
    pub follower_bytes_out: u64,
}

impl Broker {
    /// Returns a broker of which nothing has been measured.
    pub fn new(id: NodeId, rack: Option<Arc<str>>, state: State) -> Broker {
        Broker {
            id,
            rack,
            state,
            is_measured: false,
            disk: None,
            busy_percent: None,
            volumes: Vec::new(),
            lost: SortedSet::new(),
        }
    }
}

impl Disk {
    /// Returns the space of a single volume.
    pub fn new(total_bytes: u64, free_bytes: u64) -> Disk {
        Disk { total_bytes, free_bytes, room_bytes: free_bytes }
    }

    /// Returns the bytes in use, by replicas and by other files.
    pub fn used_bytes(self) -> u64 {
        self.total_bytes.saturating_sub(self.free_bytes)
    }

    /// Returns how full the disk is, from 0 to 100.
    pub fn used_percent(self) -> u8 {
        (u128::from(self.used_bytes()) * 100 / u128::from(self.total_bytes.max(1))) as u8
    }
}
