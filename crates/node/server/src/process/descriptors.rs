//! Divides the process's file descriptors into budgets, so that connections and log files cannot starve each other.
//!
//! The soft limit is usually 1,024, for the sake of programs that use `select`, and the hard limit much higher. The
//! soft limit is raised at startup, as the JVM does.

use rustix::process::{Resource, Rlimit, getrlimit};

/// Descriptors reserved for the node itself: listeners, connections to other nodes, the metrics page, and directories
/// being synced.
const OWN: u64 = 128;
/// Log files get the limit divided by this.
const FILES_SHARE: u64 = 4;
/// Controller listeners get the connection budget divided by this.
const QUORUM_SHARE: usize = 8;
/// The size to which the kernel's descriptor table is grown at startup.
const TABLE_AT_START: u64 = 1 << 14;
/// The cap on the descriptor limit, which may be unlimited.
const LIMIT_MAX: u64 = 1 << 24;

/// A node's file descriptor budgets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Descriptors {
    /// The budget for open files of idle logs. The same number again may be waiting to be synced.
    pub idle_files: usize,
    /// Connections to the broker's listeners.
    pub clients: usize,
    /// Connections to the controller's listeners.
    pub quorum: usize,
}

/// Raises the soft limit to the hard limit, and makes the kernel grow the descriptor table. Call this while the process
/// has only one thread: later, each growth stalls every thread that opens a file for milliseconds.
pub fn prepare_descriptors() {
    // A failure is reported by `claim`, once logging is set up.
    let _ = rlimit::increase_nofile_limit(u64::MAX);
    let table = getrlimit(Resource::Nofile).current.unwrap_or(LIMIT_MAX).min(TABLE_AT_START);
    drop(rustix::io::fcntl_dupfd_cloexec(std::io::stderr(), table as i32 - 1));
}

impl Descriptors {
    /// Divides the process's limit among `nodes` nodes, and returns the budgets of one.
    pub(crate) fn claim(nodes: usize) -> Descriptors {
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        // A system without a hard limit, such as macOS, still caps the soft one.
        if maximum.is_some() && current != maximum {
            tracing::warn!(current, maximum, "the limit of open files cannot be raised");
        }
        Descriptors::share(current.unwrap_or(LIMIT_MAX).min(LIMIT_MAX) / nodes.max(1) as u64)
    }

    fn share(limit: u64) -> Descriptors {
        let files = limit / FILES_SHARE;
        let connections = limit.saturating_sub(files + OWN.min(limit / FILES_SHARE)) as usize;
        let quorum = connections / QUORUM_SHARE;
        Descriptors { idle_files: files as usize / 2, clients: connections - quorum, quorum }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_part_gets_all_descriptors() {
        for limit in [64, 256, 1024, 20_000, LIMIT_MAX] {
            let shares = Descriptors::share(limit);
            let all = 2 * shares.idle_files + shares.clients + shares.quorum;
            assert!(all as u64 + OWN.min(limit / 4) <= limit, "{limit}: {shares:?}");
            assert!(shares.clients as u64 >= limit / 4, "{limit}: {shares:?}");
        }
    }
}
