//! The cluster under test, with the operations on its machines that do not go through the Kafka protocol.

use std::path::Path;
use std::sync::Arc;

use chronik_admin::platform::Platform;
use chronik_client::Address;
use chronik_runtime::store::Store;
use chronik_types::{Millis, NodeId, SortedMap, SortedSet};

/// The number of log directories of a broker. The first also holds the metadata log.
pub const LOG_DIRS: usize = 2;
/// The password of each [`User`] that logs in.
pub const PASSWORD: &str = "secret";

/// Who sends a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum User {
    /// A super user, who needs no login.
    Admin,
    /// An application, whose ACLs and quotas the operator changes.
    App,
    /// A user with all rights on `topic:*`, `group:*` and `transactional-id:*`, except on one topic.
    Alice,
}

impl User {
    /// The name with which the user logs in with PLAIN.
    pub fn name(self) -> &'static str {
        match self {
            User::Admin => "admin",
            User::App => "app",
            User::Alice => "alice",
        }
    }
}

/// A cluster with the nodes and the settings of a [`crate::Layout`], an object store and a schema registry. Its brokers
/// have one unauthenticated listener and one that requires a login. All nodes are initially stopped.
pub trait Site {
    /// Returns what a user's tools and clients run on. Its connections are logged in, whatever a command asks for.
    fn platform(&self, user: User) -> Arc<dyn Platform>;

    /// Returns the addresses of the brokers' listeners for a user.
    fn servers(&self, user: User) -> Vec<Address>;

    /// Returns the values of the variables in a script: `$STORE` (a URL), `$LISTENER` (the one with a login, in lower
    /// case), `$PROTOCOLS` (`listener.security.protocol.map`), and for each node, here 3, `$DIR1_3`, `$DIR2_3`,
    /// `$ENDPOINTS_3` (its `listeners`) and `$CONTROLLER_3` (an address).
    fn variables(&self) -> SortedMap<String, String>;

    /// Starts a stopped node, with `extra` lines in its file. Does not wait for it to join.
    ///
    /// # Errors
    /// The file is refused, with this reason. The node stays stopped.
    fn start(&mut self, node: NodeId, extra: &SortedMap<String, String>) -> Result<(), String>;

    /// Stops or kills a node, and waits until it has ended. It stays stopped until it is started.
    fn stop(&mut self, node: NodeId, is_clean: bool);

    /// Empties the log directories of a stopped node from the one with the index `first` on. Returns their former ids.
    fn wipe(&mut self, node: NodeId, first: usize) -> Vec<String>;

    /// Destroys all nodes and their disks. The store stays, and the nodes belong to a new cluster once they start.
    fn lose_cluster(&mut self);

    /// Copies the log directories of all nodes, at one instant.
    ///
    /// # Errors
    /// The site cannot do that.
    fn back_up(&mut self) -> anyhow::Result<()> {
        anyhow::bail!("only the simulation takes backups")
    }

    /// Replaces the log directories of all nodes, which are stopped, with those of the backup.
    ///
    /// # Errors
    /// There is no backup.
    fn restore(&mut self) -> anyhow::Result<()> {
        anyhow::bail!("only the simulation takes backups")
    }

    /// Recovers the quorum from the newest metadata in the backup, while all nodes are stopped.
    ///
    /// # Errors
    /// There is no backup, or the recovery fails.
    fn recover_quorum(&mut self, _now: Millis) -> anyhow::Result<()> {
        anyhow::bail!("only the simulation takes backups")
    }

    /// Returns the names of the faults that can be injected. A fault that may make a node exit has the prefix `disk-`.
    fn faults(&self) -> &'static [&'static str];

    /// Injects a fault at a node, or at the store.
    fn inject(&mut self, fault: &str, node: NodeId);

    /// Returns by how many milliseconds two clocks, of nodes or clients, may have differed so far, jumps included.
    fn clock_error_ms(&self) -> i64 {
        0
    }

    /// Moves a node's clock, by an amount that [`Site::clock_error_ms`] does not count.
    ///
    /// # Errors
    /// The site cannot do that.
    fn move_clock(&mut self, _node: NodeId, _by_ms: i64) -> anyhow::Result<()> {
        anyhow::bail!("only the simulation has clocks of its own")
    }

    /// Ends all faults. Nodes that the operator has stopped stay stopped.
    fn heal(&mut self);

    /// Returns the nodes that have ended by themselves since the last call, each with its reason. They are started
    /// again, as a supervisor would.
    fn take_ends(&mut self) -> Vec<(NodeId, String)>;

    /// Returns the metrics pages of the nodes that run.
    fn metrics(&self) -> Vec<String>;

    /// Returns the names of the files and folders in the log directories and in the store.
    fn file_names(&self) -> SortedSet<String>;

    /// Returns direct access to the object store, without latency or faults. If `None`, table files are not checked.
    fn objects(&self) -> Option<Arc<dyn Store>> {
        None
    }

    /// Returns the counts of the automatic balancer's moves that the site has checked.
    fn balanced(&self) -> crate::Balanced {
        crate::Balanced::default()
    }

    /// Whether further clusters can be built beside this one.
    fn has_room(&self) -> bool {
        false
    }

    /// Builds a cluster that can reach this one, and has a store of its own. Every such cluster supports the fault
    /// `cut-off`, which disconnects it from the others, and has the user `mirror`.
    ///
    /// # Errors
    /// The site does not support several clusters.
    fn neighbour(&self, _layout: &crate::Layout) -> anyhow::Result<Box<dyn Site>> {
        anyhow::bail!("only the simulation has several clusters")
    }

    /// Renames a file of a node.
    ///
    /// # Errors
    /// The file system's rename fails.
    fn rename(&mut self, _node: NodeId, from: &Path, to: &Path) -> std::io::Result<()> {
        std::fs::rename(from, to)
    }

    /// Returns the contents of the files in which brokers have saved truncated records.
    fn set_aside(&self) -> Vec<Vec<u8>> {
        Vec::new()
    }

    /// Adds a line to the history of the run.
    fn note(&self, line: &str);

    /// Returns the names of the real client libraries for which the site has programs.
    fn libraries(&self) -> Vec<String> {
        Vec::new()
    }

    /// Starts a library's program, which connects as `user` and ends with the site. `None` if there is no such library.
    ///
    /// # Errors
    /// The program cannot be started.
    fn start_program(&mut self, _library: &str, _user: User) -> anyhow::Result<Option<Arc<dyn Program>>> {
        Ok(None)
    }
}

/// A process that runs a real client library, driven by the line-based protocol that `load/library.rs` describes.
pub trait Program: Send + Sync {
    /// Sends a request, and blocks until its answer has come.
    ///
    /// # Errors
    /// The process has ended.
    fn ask(&self, request: &str) -> std::io::Result<String>;
}
