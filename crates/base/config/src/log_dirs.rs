//! The settings of cordoned log directories (KIP-1066), and of moves between log directories (KIP-113).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::quota::{QuotaWindows, quota_windows};
use crate::setting::{Reader, key, settings};
use crate::{ConfigError, Layers};

/// The wildcard in `cordoned.log.dirs` that matches all directories.
const ALL: &str = "*";

settings! { Reader, Broker;
    /// Which log directories take new replicas, and how replicas move between them.
    #[derive(Clone, Debug, PartialEq)]
    pub struct LogDirsConfig(read) {
        cordoned: Vec<Arc<str>> = "cordoned.log.dirs",
        /// The maximum number of concurrent moves; `None` allows one per log directory.
        pub moves_max: Option<u64> = "num.replica.alter.log.dirs.threads",
        /// The throttle for moves in bytes per second; `None` is unlimited.
        pub move_rate_max: Option<u64> = "replica.alter.log.dirs.io.max.bytes.per.second",
        pub move_quota: QuotaWindows = quota_windows!(read, "alter.log.dirs.replication."),
    }
}

/// Resolves a relative path against the working directory, because clients identify log directories by absolute path.
pub(crate) fn absolute(path: &str) -> PathBuf {
    let path = Path::new(path);
    if path.is_absolute() {
        path.to_owned()
    } else {
        std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
    }
}

impl LogDirsConfig {
    /// Resolves the effective settings from `layers`.
    pub fn resolve(layers: &Layers<'_>) -> LogDirsConfig {
        LogDirsConfig::read(&Reader::of_broker(layers))
    }

    /// Whether a log directory takes no new replicas.
    pub fn is_cordoned(&self, dir: &Path) -> bool {
        self.cordoned.iter().any(|entry| &**entry == ALL || absolute(entry) == dir)
    }

    /// Checks that only the node's own `log_dirs` are cordoned.
    ///
    /// # Errors
    /// An entry is not a log directory, or `*` is not the only entry.
    pub fn check(&self, log_dirs: &[PathBuf]) -> Result<(), ConfigError> {
        let is_known = |entry: &str| log_dirs.iter().any(|dir| *dir == absolute(entry));
        let message = match self.cordoned.iter().find(|entry| !is_known(entry)).map(|entry| &**entry) {
            None => return Ok(()),
            Some(ALL) if self.cordoned.len() == 1 => return Ok(()),
            Some(ALL) => {
                "cordoned.log.dirs has other entries beside *, which stands for all directories".to_owned()
            }
            Some(entry) => format!("cordoned.log.dirs names {entry}, which is not in log.dirs"),
        };
        Err(ConfigError::Conflict(message))
    }
}

#[cfg(test)]
mod tests {

    use chronik_types::SortedMap;

    use super::*;

    #[test]
    fn only_log_directories_can_be_cordoned() {
        let dirs = [PathBuf::from("/a"), PathBuf::from("/b/")];
        let cordoned = |value| {
            let file: SortedMap<&str, &str> = [("cordoned.log.dirs", value)].into();
            let config = LogDirsConfig::resolve(&Layers { file: &file, ..Layers::none() });
            config.check(&dirs).ok().map(|()| dirs.each_ref().map(|dir| config.is_cordoned(dir)))
        };
        assert_eq!(cordoned(""), Some([false, false]));
        assert_eq!(cordoned("/b"), Some([false, true]));
        assert_eq!(cordoned("*"), Some([true, true]));
        assert_eq!(absolute("logs"), std::env::current_dir().unwrap().join("logs"));
        assert_eq!([cordoned("/c"), cordoned("*,/a"), cordoned("/a,*")], [None; 3]);
    }
}
