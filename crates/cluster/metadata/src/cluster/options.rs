//! The controller's own settings that its decisions depend on. Only the resulting records are logged, so nodes with
//! different settings still reach the same state.

use chronik_types::SortedMap;

/// The configuration of the cluster machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterOptions {
    /// The cluster id. A broker can register only with this id.
    pub cluster_id: String,
    /// `num.partitions`: the default for new topics.
    pub num_partitions: i32,
    /// `default.replication.factor`: the default for new topics.
    pub default_replication_factor: i16,
    /// Everything the node was started with (file, environment, command line), as text by key: the layer below the
    /// dynamic configuration when a change is validated.
    pub file: SortedMap<String, String>,
    /// `broker.session.timeout.ms`.
    pub session_timeout_ms: i64,
    /// The most partitions that one step of a broker event changes; at least 1.
    pub step_partitions: usize,
    /// Whether this node's file system ignores case in file names.
    pub ignores_case: bool,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        ClusterOptions {
            cluster_id: String::new(),
            num_partitions: 1,
            default_replication_factor: 1,
            file: SortedMap::new(),
            session_timeout_ms: 9000,
            step_partitions: super::STEP_PARTITIONS,
            ignores_case: false,
        }
    }
}
