//! The load that brokers measure, and the active controller's balancing status (docs/design/balancer.md).

use chronik_types::{NodeId, PartitionIndex, SortedMap, TopicId};

crate::field::messages! {
    /// The sustained load of a cluster.
    #[derive(Default)]
    pub struct Load {
        /// For how long all of these brokers have reported to this controller, up to `chronik.balance.window.ms`.
        pub measured_ms: u64,
        /// The disks of the brokers that report their load. The load of any other broker, and of the partitions that it
        /// leads, is unknown.
        pub brokers: SortedMap<NodeId, Disks>,
        /// The load of each partition. A missing partition is empty and idle, provided that its leader is in `brokers`.
        pub partitions: SortedMap<(TopicId, PartitionIndex), PartitionLoad>,
    }

    /// The volumes of a broker's online log directories.
    #[derive(Copy, Default)]
    pub struct Disks {
        pub total_bytes: u64,
        /// The free space, including that of removed replicas whose files are about to be deleted.
        pub free_bytes: u64,
        /// The free space of the fullest volume that takes new replicas. A larger replica may not fit.
        pub room_bytes: u64,
        /// The share of the time in which the busiest volume has slowed producers down.
        pub busy_percent: u8,
    }

    /// The log directories of a broker that has several.
    #[derive(Default)]
    pub struct Volumes {
        pub online: Vec<Volume>,
        pub has_failed_dir: bool,
    }

    /// A file system with log directories.
    #[derive(Default)]
    pub struct Volume {
        pub directory_ids: Vec<String>,
        pub total_bytes: u64,
        /// As [`Disks::free_bytes`].
        pub free_bytes: u64,
        /// Whether the volume has a log directory that is not cordoned.
        pub takes_replicas: bool,
    }

    /// What the controller knows of a running broker's storage, by disk and by replica.
    #[derive(Default)]
    pub struct DiskHealth {
        pub volumes: Volumes,
        /// The replicas that have been offline for `chronik.balance.heal.delay.ms`.
        pub lost: Vec<(TopicId, PartitionIndex)>,
        /// The replicas of each volume that is filling, by its position in [`Volumes::online`].
        pub filling: SortedMap<usize, Vec<(TopicId, PartitionIndex)>>,
    }

    /// The size of a partition, and its clients' traffic in bytes a second. Replication is not included.
    #[derive(Copy, Default)]
    pub struct PartitionLoad {
        /// The size on the leader's disk; remote segments do not count.
        pub size_bytes: u64,
        pub bytes_in: u64,
        /// The bytes a second that consumers read from the leader.
        pub bytes_out: u64,
        /// The bytes a second that consumers read from all followers together.
        pub follower_bytes_out: u64,
    }

    /// What a broker has measured since its last report.
    #[derive(Default)]
    pub struct Report {
        pub broker: NodeId,
        pub broker_epoch: i64,
        /// Counts the reports since the broker last began to list all of its replicas, from 0.
        pub sequence: u64,
        /// Whether the report is continued: the next one lists more replicas for the same period.
        pub has_more: bool,
        pub elapsed_ms: u64,
        pub disks: Disks,
        /// The replicas that have changed or were read.
        pub replicas: Vec<ReplicaReport>,
    }

    /// The size of a replica, and the bytes that clients have written and read since the last report.
    #[derive(Copy)]
    pub struct ReplicaReport {
        pub topic_id: TopicId,
        pub partition: PartitionIndex,
        pub size_bytes: u64,
        pub bytes_in: u64,
        pub bytes_out: u64,
    }

    /// The active controller's settings for balancing, and the moves that it is making.
    #[derive(Default)]
    pub struct Status {
        /// `chronik.balance`.
        pub mode: String,
        /// `chronik.balance.exclude`.
        pub excluded_topics: Vec<String>,
        /// `chronik.balance.min.bytes.per.second`.
        pub rate_min: u64,
        /// `chronik.leader.rack`, of the topics that have it.
        pub leader_racks: SortedMap<TopicId, String>,
        /// The brokers that are considered permanently lost. The automatic mode replaces their replicas, even while
        /// other moves wait.
        pub given_up: Vec<NodeId>,
        /// Why the automatic mode begins no move now, as a clause such as "broker 3 is down".
        pub waits_because: Option<String>,
        /// The automatic reassignments under way.
        pub moves: Vec<Move>,
    }

    /// A replica that the controller is moving.
    pub struct Move {
        pub topic: String,
        pub partition: PartitionIndex,
        pub from: NodeId,
        pub to: NodeId,
        pub reason: String,
    }
}
