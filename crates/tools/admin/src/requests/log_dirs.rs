//! DescribeLogDirs (35): a broker's log directories, their free space, and the size of each replica in them.
//! AlterReplicaLogDirs (34): moves replicas between them.

use chronik_calls::DescribeStorage;
pub use chronik_calls::storage::BrokerProblem;
use chronik_metadata::cluster::META_TOPIC;
use chronik_types::SortedMap;
use chronik_types::{ErrorCode, NodeId, PartitionIndex};
use chronik_wire::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use chronik_wire::messages::describe_log_dirs_request::DescribableLogDirTopic;
use chronik_wire::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest, DescribeLogDirsResponse};

use super::{Client, Error, Wanted};

/// From version 4 on, the disk's free space is included (KIP-827), and from 5 on the cordon (KIP-1066).
const VERSION_MAX: i16 = 5;
const ALTER_VERSION_MAX: i16 = 2;
/// A directory with less free space than this is full. The broker uses the same threshold.
const FREE_BYTES_MIN: u64 = 1 << 20;

/// The names of the partitions whose replicas a broker cannot serve, keyed by the broker's text with the reason and
/// remedy.
pub type Unserved = SortedMap<String, Vec<String>>;

/// A broker's log directories, without their replicas, and what only a Chronik broker reports with them.
#[derive(Debug, Clone, Default)]
pub struct Storage {
    pub dirs: Vec<LogDir>,
    pub unserved: Unserved,
    /// The other problems that the broker reports about itself.
    pub problems: Vec<BrokerProblem>,
    /// The volumes that are so busy that they slow producers down.
    pub saturated: Vec<BrokerProblem>,
    /// The partitions led by this broker whose last stable offset has not advanced for some seconds.
    pub unstable: Vec<(String, i32)>,
}

#[derive(Debug, Clone, Default)]
pub struct LogDir {
    pub path: String,
    pub is_offline: bool,
    pub is_cordoned: bool,
    /// `None` if the broker does not report it.
    pub space: Option<Space>,
    pub replicas: Vec<Replica>,
    /// The unfinished copies of replicas that are moving here from another of the broker's directories.
    pub arriving: Vec<Replica>,
}

/// The size of a disk and what is free of it, in bytes.
#[derive(Debug, Clone, Copy)]
pub struct Space {
    pub total: u64,
    pub free: u64,
}

impl Space {
    pub fn is_full(self) -> bool {
        self.free < FREE_BYTES_MIN
    }
}

/// A replica in a log directory.
#[derive(Debug, Clone)]
pub struct Replica {
    pub topic: String,
    pub partition: i32,
    pub bytes: u64,
}

impl LogDir {
    /// Returns why the broker cannot write to this directory, or `None` if it can.
    pub fn trouble(&self) -> Option<&'static str> {
        if self.is_offline {
            Some("is offline: its disk failed, see the broker's log")
        } else if self.space.is_some_and(Space::is_full) {
            Some("is full: writes are rejected, reads still work. Free disk space or reduce retention")
        } else {
            None
        }
    }
}

impl Client {
    /// Returns a broker's log directories. The list is empty if the user is not authorized to describe the cluster.
    ///
    /// # Errors
    /// The broker cannot be reached, or fails the request.
    pub fn log_dirs(&mut self, node: NodeId) -> Result<Vec<LogDir>, Error> {
        let answer = self.call_node(node, VERSION_MAX, |_| DescribeLogDirsRequest { topics: None })?;
        let mut dirs = log_dirs(answer)?;
        // The broker lists the change feed (`META_TOPIC`) only if asked for it by name. Add it, so that draining a disk
        // moves it too.
        for named in self.log_dirs_with(node, &Wanted::from([(META_TOPIC.to_owned(), vec![0])]))? {
            let Some(dir) = dirs.iter_mut().find(|dir| dir.path == named.path) else { continue };
            // Kafka and older Chronik brokers include it in the first answer, so do not add it twice.
            if dir.replicas.iter().chain(&dir.arriving).all(|replica| replica.topic != META_TOPIC) {
                dir.replicas.extend(named.replicas);
                dir.arriving.extend(named.arriving);
            }
        }
        Ok(dirs)
    }

    /// Like `log_dirs`, but lists only the replicas of the `wanted` partitions.
    ///
    /// # Errors
    /// The broker cannot be reached, or fails the request.
    pub fn log_dirs_with(&mut self, node: NodeId, wanted: &Wanted) -> Result<Vec<LogDir>, Error> {
        let topics = wanted.iter().map(|(name, partitions)| DescribableLogDirTopic {
            topic: name.as_str().into(),
            partitions: partitions.iter().copied().map(PartitionIndex).collect(),
        });
        let request = DescribeLogDirsRequest { topics: Some(topics.collect()) };
        log_dirs(self.call_node(node, VERSION_MAX, |_| request)?)
    }

    /// Starts moving a broker's replicas to its log directory `path`. Skips partitions that no longer exist.
    ///
    /// # Errors
    /// The broker cannot be reached, or refuses a move. Other moves may have started.
    pub fn move_replicas(&mut self, node: NodeId, path: &str, wanted: &Wanted) -> Result<(), Error> {
        let topics = wanted.iter().map(|(name, partitions)| AlterReplicaLogDirTopic {
            name: name.as_str().into(),
            partitions: partitions.iter().copied().map(PartitionIndex).collect(),
        });
        let dirs = vec![AlterReplicaLogDir { path: path.into(), topics: topics.collect() }];
        for topic in self.call_node(node, ALTER_VERSION_MAX, |_| AlterReplicaLogDirsRequest { dirs })?.results
        {
            for one in
                topic.partitions.iter().filter(|one| one.error_code != ErrorCode::UnknownTopicOrPartition)
            {
                let subject = format!("the move of {}-{} to {path}", &*topic.topic_name, one.partition_index);
                Error::check(subject, one.error_code, None)?;
            }
        }
        Ok(())
    }

    /// Returns the state of a broker's storage; with `None`, that of the bootstrap broker. It is empty if the user is not
    /// authorized to describe the cluster.
    ///
    /// # Errors
    /// The broker cannot be reached, or fails the request.
    pub fn storage(&mut self, node: Option<NodeId>) -> Result<Storage, Error> {
        // An empty topic list returns the directories without their replicas.
        let request = |_| DescribeLogDirsRequest { topics: Some(Vec::new()) };
        let answer = match node {
            Some(node) => self.call_node(node, VERSION_MAX, request)?,
            None => self.call_any(VERSION_MAX, request)?,
        };
        let found = self.ask_if_served(node, "the storage", &DescribeStorage {})?.unwrap_or_default();
        let mut unserved = Unserved::new();
        for replica in found.unserved {
            let name = format!("{}-{}", replica.topic, replica.partition_index);
            unserved.entry(replica.reason.to_string()).or_default().push(name);
        }
        Ok(Storage {
            dirs: log_dirs(answer)?,
            unserved,
            problems: found.others,
            saturated: found.saturated,
            unstable: found.unstable,
        })
    }
}

fn log_dirs(answer: DescribeLogDirsResponse) -> Result<Vec<LogDir>, Error> {
    if answer.error_code == ErrorCode::ClusterAuthorizationFailed {
        return Ok(Vec::new());
    }
    Error::check("log directories", answer.error_code, None)?;
    let dirs = answer.results.into_iter().map(|dir| {
        let bytes = u64::try_from(dir.total_bytes).ok().zip(u64::try_from(dir.usable_bytes).ok());
        let mut found = LogDir {
            path: dir.log_dir.to_string(),
            is_offline: dir.error_code != ErrorCode::None,
            is_cordoned: dir.is_cordoned,
            space: bytes.map(|(total, free)| Space { total, free }),
            ..LogDir::default()
        };
        for (topic, one) in
            dir.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one)))
        {
            let list = if one.is_future_key { &mut found.arriving } else { &mut found.replicas };
            let bytes = u64::try_from(one.partition_size).unwrap_or(0);
            list.push(Replica { topic: topic.name.to_string(), partition: one.partition_index.0, bytes });
        }
        found
    });
    Ok(dirs.collect())
}

#[cfg(test)]
mod tests {
    use super::{LogDir, Space};

    #[test]
    fn a_directory_is_in_trouble_without_room_or_without_its_disk() {
        let dir =
            |is_offline, space| LogDir { path: "/data".to_owned(), is_offline, space, ..LogDir::default() };
        assert_eq!(dir(false, Some(Space { total: 1 << 40, free: 1 << 30 })).trouble(), None);
        assert_eq!(dir(false, None).trouble(), None);
        assert!(
            dir(false, Some(Space { total: 1 << 40, free: 4096 })).trouble().unwrap().contains("is full")
        );
        assert!(dir(true, None).trouble().unwrap().contains("is offline"));
    }
}
