//! What a broker reports of its replicas and of tiered storage, beyond Kafka's DescribeLogDirs.

use chronik_types::{Name, Offset, PartitionIndex};

crate::field::messages! {
    /// What a broker knows to be wrong with it.
    #[derive(Default)]
    pub struct Problems {
        pub unserved: Vec<UnservedReplica>,
        /// The partitions that it leads whose last stable offset stands still, by topic and index.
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

    /// Something that an operator has to mend.
    #[derive(Default)]
    pub struct BrokerProblem {
        pub text: Name,
        pub remedy: Name,
    }

    /// A broker's use of its object store.
    #[derive(Default)]
    pub struct TierState {
        pub has_store: bool,
        /// This and the following count the requests to the store since the broker started.
        pub gets: i64,
        pub puts: i64,
        pub deletes: i64,
        pub lists: i64,
        pub failures: i64,
        /// Why the store cannot be used, or the latest request failed; else empty.
        pub failure: Name,
        /// Of the partitions asked for, those that the broker leads and whose catalog it has.
        pub partitions: Vec<TieredPartition>,
        /// Of the partitions asked for, the broker's replicas whose topics are tiered.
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
        /// Of the closed segments that are not uploaded.
        pub lag_bytes: i64,
        /// The age of the oldest of them.
        pub lag_ms: i64,
        /// Of those below the local start, how many no segment of the catalog has.
        pub unlisted_offsets: i64,
        /// How long local retention still waits, because tiering was switched on.
        pub settles_in_ms: i64,
    }

    /// One replica of a tiered partition.
    #[derive(Default)]
    pub struct TieredReplica {
        pub topic: Name,
        pub partition_index: PartitionIndex,
        /// Of the remote segments that are not on this disk; -1 while the catalog is loading.
        pub missing_bytes: i64,
        /// The whole log is on this disk, and the topic's settings keep it there.
        pub is_recalled: bool,
        /// Why a recall fails, or other work fails again and again; else empty.
        pub failure: Name,
    }
}
