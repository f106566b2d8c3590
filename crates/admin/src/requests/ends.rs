//! Fetches offsets of the partitions of many topics, with few requests to each leader.

use std::collections::BTreeMap;

use chronik_types::{ErrorCode, NodeId};

use super::wanted::{in_requests, led_partitions};
use super::{At, Client, Error, Isolation, Topic, Wanted};

/// End offsets by topic and partition.
pub(crate) type Ends = BTreeMap<(String, i32), i64>;

/// Offsets by topic and partition. `None` if no record has a timestamp at or after the requested one.
pub type FoundOffsets = BTreeMap<(String, i32), Option<i64>>;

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
            let answers = self.list_offsets(leader, &wanted, at, Isolation::ReadUncommitted);
            let known = answers.unwrap_or_default().into_iter().filter(|answer| answer.error.is_none());
            ends.extend(known.filter_map(|answer| Some((answer.name, answer.offset?))));
        }
        Ok(ends)
    }

    /// Looks up `at` in every partition, and waits for those that lack a leader. Only partitions that do not exist are
    /// omitted.
    ///
    /// # Errors
    /// A leader does not answer in time, or refuses.
    pub fn every_offset(&mut self, wanted: &Wanted, at: At) -> Result<FoundOffsets, Error> {
        let mut all = FoundOffsets::new();
        for part in in_requests(wanted) {
            all.extend(self.retry(|client| {
                let topics = client.narrowed(&part)?;
                topics.iter().try_for_each(check_led)?;
                let mut found = Vec::new();
                for (leader, wanted) in led_partitions(&topics) {
                    for answer in client.list_offsets(leader, &wanted, at, Isolation::ReadUncommitted)? {
                        answer.check()?;
                        found.push((answer.name, answer.offset));
                    }
                }
                Ok(found)
            })?);
        }
        Ok(all)
    }

    /// Groups partitions by leader, omitting those that have none or do not exist.
    pub(crate) fn leaders_of(&mut self, wanted: &Wanted) -> Result<BTreeMap<NodeId, Wanted>, Error> {
        Ok(led_partitions(&self.retry(|client| client.narrowed(wanted))?))
    }

    /// Returns the metadata of the wanted topics, with only the wanted partitions.
    fn narrowed(&mut self, wanted: &Wanted) -> Result<Vec<Topic>, Error> {
        let names: Vec<&str> = wanted.keys().map(String::as_str).collect();
        let mut topics = self.topics_named(&names)?;
        for topic in &mut topics {
            let mut indexes = wanted.get(&topic.name).cloned().unwrap_or_default();
            indexes.sort_unstable();
            topic.partitions.retain(|partition| indexes.binary_search(&partition.index).is_ok());
        }
        Ok(topics)
    }
}

/// Fails if a topic exists and has an error, or a partition without a leader.
fn check_led(topic: &Topic) -> Result<(), Error> {
    if topic.error != ErrorCode::UnknownTopicOrPartition {
        Error::check(format!("topic {}", topic.name), topic.error, None)?;
    }
    match topic.partitions.iter().find(|partition| partition.leader.is_none()) {
        Some(partition) => Err(Error::NoLeader { subject: format!("{}-{}", topic.name, partition.index) }),
        None => Ok(()),
    }
}
