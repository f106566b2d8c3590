//! What a broker reports of its replicas and of tiered storage, beyond Kafka's DescribeLogDirs.

use chronik_types::{Name, Offset, PartitionIndex};

crate::field::messages! {
    /// The problems that a broker knows it has.
    #[derive(Default)]
    pub struct Problems {
        pub unserved: Vec<UnservedReplica>,
        /// The partitions that the broker leads and whose last stable offset is stuck, by topic and index.
        pub unstable: Vec<(String, i32)>,
        pub others: Vec<BrokerProblem>,
        /// The volumes that slow producers down. They do not make the broker unhealthy.
        pub saturated: Vec<BrokerProblem>,
    }

    /// A replica that the broker should serve and cannot.
    #[derive(Default)]
    pub struct UnservedReplica {
        pub topic: Name,
        pub partition_index: PartitionIndex,
        pub reason: Name,
    }

    /// A problem that an operator has to fix.
    #[derive(Default)]
    pub struct BrokerProblem {
        pub text: Name,
        pub remedy: Name,
    }

    /// A broker's use of its object store.
    #[derive(Default)]
    pub struct TierState {
        pub has_store: bool,
        /// The number of GET requests to the store since the broker started. The next four fields count from then too.
        pub gets: i64,
        pub puts: i64,
        pub deletes: i64,
        pub lists: i64,
        pub failures: i64,
        /// Why the store cannot be used, or why the latest request failed. Empty if there is no failure.
        pub failure: Name,
        /// The requested partitions that the broker leads and whose catalog (list of remote segments) it has loaded.
        pub partitions: Vec<TieredPartition>,
        /// The broker's replicas of the requested partitions, if their topics are tiered.
        pub replicas: Vec<TieredReplica>,
    }

    /// A tiered partition, as its leader sees it.
    #[derive(Default)]
    pub struct TieredPartition {
        pub topic: Name,
        pub partition_index: PartitionIndex,
        pub start: Offset,
        pub local_start: Offset,
        pub uploaded_end: Offset,
        pub end: Offset,
        pub local_bytes: i64,
        pub remote_bytes: i64,
        pub segments: i32,
        pub restored_segments: i32,
        /// The size of the closed segments that are not uploaded yet.
        pub lag_bytes: i64,
        /// The age of the oldest closed segment that is not uploaded yet.
        pub lag_ms: i64,
        /// The number of offsets below the local log start that no segment in the catalog covers.
        pub unlisted_offsets: i64,
        /// For how much longer local retention is held back, because tiering was switched on recently.
        pub settles_in_ms: i64,
    }

    /// One replica of a tiered partition.
    #[derive(Default)]
    pub struct TieredReplica {
        pub topic: Name,
        pub partition_index: PartitionIndex,
        /// The size of the remote segments that are not on this disk; -1 while the catalog is loading.
        pub missing_bytes: i64,
        /// Whether the whole log is on this disk, and the topic's settings keep it there.
        pub is_recalled: bool,
        /// Why copying remote segments back to disk (a recall) fails, or why other work keeps failing. Otherwise empty.
        pub failure: Name,
    }
}
