//! Why a node's directories cannot be used. Each message tells the operator what to do.

use std::path::PathBuf;

use chronik_log::LogError;
use chronik_types::NodeId;

/// The directories cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// An I/O error or a damaged file.
    #[error(transparent)]
    Log(#[from] LogError),
    /// Another process has locked the directory.
    #[error("{} is in use by another process: stop that one, or point log.dirs to another directory", path.display())]
    InUse {
        /// The log directory.
        path: PathBuf,
    },
    /// `chronik.journal.dir` cannot be written to.
    #[error(
        "cannot write to {}, the chronik.journal.dir ({source}): mount its device, create the directory for this user, \
         or remove the setting",
        path.display()
    )]
    JournalDir {
        /// The configured directory.
        path: PathBuf,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// The directory belongs to another node.
    #[error(
        "{} belongs to node {stored}, but node.id is {configured}: point log.dirs to another directory, or set node.id={stored}",
        path.display()
    )]
    OtherNode {
        /// The log directory.
        path: PathBuf,
        /// The node id in `meta.properties`.
        stored: NodeId,
        /// The configured `node.id`.
        configured: NodeId,
    },
    /// The directory belongs to another cluster.
    #[error(
        "{} belongs to cluster {stored}, but this node's cluster is {configured}: point log.dirs to another directory, \
         or correct cluster.id",
        path.display()
    )]
    OtherCluster {
        /// The log directory.
        path: PathBuf,
        /// The cluster id in `meta.properties`.
        stored: String,
        /// This node's cluster id.
        configured: String,
    },
    /// Two directories have the same id: one is a copy of the other.
    #[error("{} has the same directory.id {id} as another of log.dirs: one of them is a copy, leave it out", path.display())]
    SameId {
        /// The second of the two directories.
        path: PathBuf,
        /// The shared directory id.
        id: String,
    },
    /// A partition has a log in two directories.
    #[error(
        "duplicate log directories: {} and {} are logs of the same partition. Compare them with `chronik log dump`, and move \
         the stale one out of log.dirs",
        first.display(),
        second.display()
    )]
    Duplicate {
        /// The first log's folder.
        first: PathBuf,
        /// The second log's folder.
        second: PathBuf,
    },
    /// The metadata log is not where the configuration puts it.
    #[error(
        "{} is a metadata log, but this node's is to be in {} (metadata.log.dir, or the first of log.dirs): correct the \
         configuration, or move the folder",
        path.display(),
        expected.display()
    )]
    MisplacedMetadata {
        /// The folder that was found.
        path: PathBuf,
        /// The configured directory.
        expected: PathBuf,
    },
    /// The directory holds data but no `meta.properties`.
    #[error(
        "{} holds {found} but no meta.properties: restore that file, or point log.dirs to an empty directory",
        path.display()
    )]
    NotEmpty {
        /// The log directory.
        path: PathBuf,
        /// The name of one entry in the directory.
        found: String,
    },
    /// The metadata log's directory is empty, and the node's others are not.
    #[error(
        "{} is to hold the metadata log and is empty, but this node's other directories belong to cluster {cluster_id}: its disk is \
         not mounted, or new. Mount or restore it; if it is lost for good, `chronik format --ignore-formatted` begins an empty one",
        path.display()
    )]
    NoMetadata {
        /// The metadata log's directory.
        path: PathBuf,
        /// The cluster id of the other directories.
        cluster_id: String,
    },
    /// The directories are empty, and no `cluster.id` is set for a node that needs one.
    #[error(
        "the data directories are empty and the configuration does not say which cluster this node belongs to: set \
         cluster.id, or give --cluster-id to `chronik format`, the same value on every node. For a running cluster, \
         `chronik cluster status` shows the id; for a new one, `chronik random-uuid` generates it"
    )]
    NoClusterId,
    /// The configuration does not say whether the node starts a new cluster or joins one.
    #[error(
        "the data directories are empty, and controller.quorum.bootstrap.servers does not say whether this controller \
         begins a cluster: run `chronik format` with --standalone, --initial-controllers or --no-initial-controllers, \
         or set cluster.id and controller.quorum.auto.join.enable=true"
    )]
    Undecided,
    /// `format` found a directory that is formatted.
    #[error("{} is already formatted: use --ignore-formatted to leave it as it is and format the others", path.display())]
    Formatted {
        /// The log directory.
        path: PathBuf,
    },
    /// The initial voters are malformed or do not match this node.
    #[error("{0}")]
    Voters(String),
}
