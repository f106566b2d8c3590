//! ListOffsets: a partition's start and end offsets, and the offset for a timestamp.

use chronik_types::{ErrorCode, NodeId, PartitionIndex};
use chronik_wire::messages::ListOffsetsRequest;
use chronik_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

use super::{Client, Error, Topic, Wanted, in_requests};

/// The client does not use the special timestamps for tiered storage, such as earliest local.
const VERSION_MAX: i16 = 9;

/// A position in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum At {
    /// The log start offset.
    Beginning,
    /// The first offset on the leader's disk. Earlier ones are in tiered storage.
    LocalBeginning,
    /// The end offset (for `read_committed`, the last stable offset).
    End,
    /// The first record whose timestamp is this or later, in milliseconds since the epoch.
    Timestamp(i64),
}

/// The consumer's isolation level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    ReadUncommitted,
    ReadCommitted,
}

/// The ListOffsets result for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundOffset {
    pub partition: i32,
    /// `None` if no record has a timestamp at or after the requested one.
    pub offset: Option<i64>,
}

/// What a leader has answered about one partition.
pub(super) struct Answer {
    pub name: (String, i32),
    pub error: ErrorCode,
    pub offset: Option<i64>,
}

impl Answer {
    pub(super) fn check(&self) -> Result<(), Error> {
        if self.error.is_none() {
            return Ok(());
        }
        Error::check(format!("{}-{}", self.name.0, self.name.1), self.error, None)
    }
}

impl At {
    fn timestamp(self) -> i64 {
        match self {
            At::Beginning => -2,
            At::LocalBeginning => -4,
            At::End => -1,
            At::Timestamp(millis) => millis,
        }
    }
}

impl Isolation {
    /// Returns the isolation level's wire value.
    pub fn level(self) -> i8 {
        match self {
            Isolation::ReadUncommitted => 0,
            Isolation::ReadCommitted => 1,
        }
    }
}

impl Client {
    /// Looks up the offset of `at` in each of a topic's `partitions`. The result is sorted by partition.
    pub fn offsets(
        &mut self,
        topic: &Topic,
        partitions: &[i32],
        at: At,
        isolation: Isolation,
    ) -> Result<Vec<FoundOffset>, Error> {
        self.retry_at_leaders(topic, partitions, |client, leaders| {
            let mut found = Vec::new();
            for (leader, partitions) in leaders {
                let wanted = Wanted::from([(topic.name.clone(), partitions.clone())]);
                for answer in client.list_offsets(*leader, &wanted, at, isolation)? {
                    answer.check()?;
                    found.push(FoundOffset { partition: answer.name.1, offset: answer.offset });
                }
            }
            found.sort_by_key(|offset| offset.partition);
            Ok(found)
        })
    }

    /// Asks one broker about any number of partitions.
    pub(super) fn list_offsets(
        &mut self,
        leader: NodeId,
        wanted: &Wanted,
        at: At,
        isolation: Isolation,
    ) -> Result<Vec<Answer>, Error> {
        let mut answers = Vec::new();
        for part in in_requests(wanted) {
            for topic in self.call_node(leader, VERSION_MAX, |_| request(&part, at, isolation))?.topics {
                answers.extend(topic.partitions.iter().map(|partition| Answer {
                    name: (topic.name.to_string(), partition.partition_index.0),
                    error: partition.error_code,
                    offset: Some(partition.offset.0).filter(|offset| *offset >= 0),
                }));
            }
        }
        if answers.len() < wanted.values().map(Vec::len).sum() {
            let subject = format!("ListOffsets at node {leader}");
            return Err(Error::Refused { subject, code: ErrorCode::UnknownServerError, message: None });
        }
        Ok(answers)
    }
}

fn request(wanted: &Wanted, at: At, isolation: Isolation) -> ListOffsetsRequest {
    let partition = |index: &i32| ListOffsetsPartition {
        partition_index: PartitionIndex(*index),
        timestamp: at.timestamp(),
        ..Default::default()
    };
    let topics = wanted.iter().map(|(name, partitions)| ListOffsetsTopic {
        name: name.as_str().into(),
        partitions: partitions.iter().map(partition).collect(),
    });
    ListOffsetsRequest {
        replica_id: NodeId(-1),
        isolation_level: isolation.level(),
        topics: topics.collect(),
        ..Default::default()
    }
}

impl Topic {
    /// Groups the `wanted` partitions by leader.
    pub fn by_leader(&self, wanted: &[i32]) -> Result<Vec<(NodeId, Vec<i32>)>, Error> {
        let mut groups: Vec<(NodeId, Vec<i32>)> = Vec::new();
        for &index in wanted {
            let subject = || format!("{}-{index}", self.name);
            let partition = self.partition(index).ok_or_else(|| Error::MissingPartition {
                topic: self.name.clone(),
                partition: index,
                count: self.partitions.len(),
            })?;
            let leader = partition.leader.ok_or_else(|| Error::NoLeader { subject: subject() })?;
            match groups.iter_mut().find(|(node, _)| *node == leader) {
                Some((_, partitions)) => partitions.push(index),
                None => groups.push((leader, vec![index])),
            }
        }
        Ok(groups)
    }
}
