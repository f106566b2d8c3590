//! A mirror's progress: its topics, combined with the status that each broker reports.

use chronik_calls::DescribeMirrors;
use chronik_metadata::mirror::Status;
use chronik_types::{NodeId, SortedMap};

use super::{GroupStatus, Mirror, MirrorState, Mirrored, PartitionStatus, UnmovedProducer};
use crate::{Client, Error};

/// What the brokers report about a mirror.
#[derive(Default)]
pub struct Progress {
    /// One entry for each topic, in the order of [`Mirror::topics`].
    pub topics: Vec<TopicProgress>,
    /// The problems by area and text, each with the brokers that report it.
    pub problems: SortedMap<(String, String), Vec<NodeId>>,
    /// The brokers that have not answered, and why.
    pub silent: Vec<(NodeId, String)>,
    /// The producers that still write to the source, sorted by topic and id.
    pub unmoved: Vec<UnmovedProducer>,
    /// The mirrored groups, sorted by name.
    pub groups: Vec<GroupStatus>,
}

/// The progress of one mirrored topic.
pub struct TopicProgress {
    pub name: String,
    pub state: MirrorState,
    /// The status of each partition, by index; `None` if no leader reports it. Leaders report only read-only topics.
    pub partitions: Vec<Option<PartitionStatus>>,
}

impl TopicProgress {
    /// Returns the highest lag of the partitions, which bounds what a failover would lose. `None` if any lag is
    /// unknown.
    pub fn lag_ms(&self) -> Option<i64> {
        self.partitions.iter().try_fold(0, |lag, one| Some(one.as_ref()?.lag_ms?.max(lag)))
    }

    /// Returns the total number of offsets by which the partitions trail the source. Returns `None` if the source's end
    /// offset is unknown for any partition.
    pub fn lag_offsets(&self) -> Option<i64> {
        let behind = |one: &PartitionStatus| Some((one.source_end? - one.end).max(0));
        self.partitions.iter().map(|one| behind(one.as_ref()?)).sum()
    }

    /// Returns the partitions that are no longer copied.
    pub fn failed(&self) -> impl Iterator<Item = &PartitionStatus> {
        self.partitions.iter().flatten().filter(|one| one.failure.is_some())
    }
}

impl Progress {
    /// Returns the highest lag of the read-only topics. Returns `None` if there are none, or if any lag is unknown.
    pub fn lag_ms(&self) -> Option<i64> {
        let mut filled = self.topics.iter().filter(|topic| topic.state.is_read_only()).peekable();
        filled.peek()?;
        filled.try_fold(0, |lag, topic| Some(topic.lag_ms()?.max(lag)))
    }

    /// Returns the text of a problem in this area.
    pub fn problem(&self, area: &str) -> Option<&str> {
        self.problems.keys().find(|(its, _)| its == area).map(|(_, text)| &**text)
    }

    fn add(&mut self, broker: NodeId, status: Status) {
        for problem in status.problems {
            self.problems.entry(problem).or_default().push(broker);
        }
        for one in status.partitions {
            let topic = self.position(&one.topic).map(|at| &mut self.topics[at]);
            if let Some(place) = topic.and_then(|topic| topic.partitions.get_mut(one.partition as usize)) {
                *place = Some(one);
            }
        }
        for one in status.unmoved {
            if self.position(&one.topic).is_some() {
                self.unmoved.push(one);
            }
        }
        self.groups.extend(status.groups);
    }

    fn position(&self, topic: &str) -> Option<usize> {
        self.topics.binary_search_by(|one| (*one.name).cmp(topic)).ok()
    }
}

impl Mirror {
    /// Returns all mirrors, each with its progress.
    ///
    /// # Errors
    /// The cluster's settings cannot be read.
    pub fn all_with_progress(client: &mut Client) -> Result<Vec<(Mirror, Progress)>, Error> {
        let all = Mirror::all(client)?.into_iter();
        all.map(|mirror| mirror.progress(client).map(|progress| (mirror, progress))).collect()
    }

    /// Fetches the mirror's progress, asking each live broker once.
    ///
    /// # Errors
    /// The brokers cannot be listed.
    pub fn progress(&self, client: &mut Client) -> Result<Progress, Error> {
        let unknown = |Mirrored { topic, of }: &Mirrored| TopicProgress {
            name: topic.name.clone(),
            state: of.state,
            partitions: vec![None; topic.partitions.len()],
        };
        let mut progress =
            Progress { topics: self.topics.iter().map(unknown).collect(), ..Progress::default() };
        let query = DescribeMirrors { mirror: Some(self.name().to_owned()), topics: None };
        for broker in client.retry(Client::brokers)? {
            match client.ask_mirror(Some(broker), &query) {
                Ok(all) => all.into_iter().for_each(|status| progress.add(broker, status)),
                Err(error) => progress.silent.push((broker, error.to_string())),
            }
        }
        if self.topics.iter().all(|one| one.of.state == MirrorState::Stopped) {
            progress.groups.clear();
        }
        progress.groups.sort_by(|a, b| a.group.cmp(&b.group));
        // Several leaders may report the same producer. Keep the report with its most recent write.
        let key = |one: &UnmovedProducer| (one.topic.clone(), one.producer_id, one.idle_ms);
        progress.unmoved.sort_by_key(key);
        progress.unmoved.dedup_by(|a, b| a.topic == b.topic && a.producer_id == b.producer_id);
        Ok(progress)
    }
}
