//! Fetches the start or end offsets of many partitions, with one request per leader.

use std::collections::BTreeMap;

use chronik_types::{ErrorCode, NodeId, Offset};

use super::offsets::{self, VERSION_MAX};
use super::{At, Client, Error, Isolation, Wanted};

/// End offsets by topic and partition.
pub(crate) type Ends = BTreeMap<(String, i32), i64>;

impl Client {
    /// Returns the end offset of each partition. Partitions whose topic is deleted or whose leader is unavailable are
    /// omitted.
    ///
    /// # Errors
    /// The cluster does not respond.
    pub fn end_offsets(&mut self, wanted: &Wanted) -> Result<Ends, Error> {
        self.offsets_at(wanted, At::End)
    }

    /// Like [`Client::end_offsets`], for any position.
    pub(crate) fn offsets_at(&mut self, wanted: &Wanted, at: At) -> Result<Ends, Error> {
        let mut ends = Ends::new();
        for (leader, wanted) in self.leaders_of(wanted)? {
            let topics = wanted.iter().map(|(name, partitions)| offsets::wanted(name, partitions, at));
            let request = offsets::request(topics.collect(), Isolation::ReadUncommitted);
            let Ok(answer) = self.call_node(leader, VERSION_MAX, |_| request) else { continue };
            for topic in answer.topics {
                let known = topic
                    .partitions
                    .iter()
                    .filter(|found| found.error_code == ErrorCode::None && found.offset >= Offset(0));
                ends.extend(
                    known.map(|found| ((topic.name.to_string(), found.partition_index.0), found.offset.0)),
                );
            }
        }
        Ok(ends)
    }

    /// Groups partitions by leader, omitting those that have none or do not exist.
    pub(crate) fn leaders_of(&mut self, wanted: &Wanted) -> Result<BTreeMap<NodeId, Wanted>, Error> {
        if wanted.is_empty() {
            return Ok(BTreeMap::new());
        }
        let names: Vec<&str> = wanted.keys().map(String::as_str).collect();
        let topics = self.retry(|client| client.metadata(Some(&names), false))?.topics;
        let mut by_leader: BTreeMap<NodeId, Wanted> = BTreeMap::new();
        for topic in topics {
            let Some(wanted) = wanted.get(&topic.name) else { continue };
            for partition in topic.partitions.iter().filter(|partition| wanted.contains(&partition.index)) {
                if let Some(leader) = partition.leader {
                    let of_leader = by_leader.entry(leader).or_default();
                    of_leader.entry(topic.name.clone()).or_default().push(partition.index);
                }
            }
        }
        Ok(by_leader)
    }
}
