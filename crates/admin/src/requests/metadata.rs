//! The cluster's metadata: its brokers, topics, and the leader of each partition.

use std::collections::{BTreeMap, BTreeSet};

use chronik_state::cluster::META_TOPIC;
use chronik_types::{ErrorCode, NodeId, TopicId};
use chronik_wire::messages::MetadataRequest;
use chronik_wire::messages::metadata_request::MetadataRequestTopic;
use chronik_wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

use super::wanted::NAMED_MAX;
use super::{Address, Client, Error};

/// Metadata has topic ids from version 10 on. Nothing added after version 13 is used.
const VERSION_MAX: i16 = 13;

/// The topics in one broker's Metadata response.
#[derive(Debug, Clone)]
pub struct Metadata {
    pub topics: Vec<Topic>,
}

/// A topic's metadata, or the error returned for it.
#[derive(Debug, Clone)]
pub struct Topic {
    pub name: String,
    pub id: TopicId,
    pub is_internal: bool,
    pub error: ErrorCode,
    /// Sorted by index.
    pub partitions: Vec<Partition>,
}

/// A partition and its replicas.
#[derive(Debug, Clone)]
pub struct Partition {
    pub index: i32,
    pub error: ErrorCode,
    /// `None` while there is no leader.
    pub leader: Option<NodeId>,
    pub leader_epoch: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    pub offline: Vec<i32>,
}

impl Topic {
    /// Returns the partition with this index.
    pub fn partition(&self, index: i32) -> Option<&Partition> {
        let at = self.partitions.binary_search_by_key(&index, |partition| partition.index).ok()?;
        Some(&self.partitions[at])
    }
}

impl Client {
    /// Returns the host of a broker, as of the last Metadata response.
    pub(crate) fn host_of(&self, broker: NodeId) -> Option<&str> {
        self.nodes.get(&broker).map(|address| &*address.host)
    }

    /// Fetches metadata for the named topics, or for all topics, and updates the cached broker addresses.
    pub fn metadata(&mut self, topics: Option<&[&str]>, create_missing: bool) -> Result<Metadata, Error> {
        let response = self.call_any(VERSION_MAX, |_| {
            let wanted = topics.map(|names| names.iter().map(|name| wanted(name)).collect());
            MetadataRequest {
                topics: wanted,
                allow_auto_topic_creation: create_missing,
                ..Default::default()
            }
        })?;
        Error::check("Metadata", response.error_code, None)?;
        let nodes = response.brokers.iter().filter_map(|broker| {
            let port = u16::try_from(broker.port).ok()?;
            Some((broker.node_id, Address { host: broker.host.to_string(), port }))
        });
        self.nodes = nodes.collect::<BTreeMap<_, _>>();
        let nodes = &self.nodes;
        self.to_nodes.retain(|node, _| nodes.contains_key(node));
        let mut topics: Vec<Topic> = response.topics.iter().map(topic).collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Metadata { topics })
    }

    /// Returns all topics, including the change feed, which the broker lists only when it is requested by name.
    pub fn all_topics(&mut self) -> Result<Vec<Topic>, Error> {
        let mut topics = self.metadata(None, false)?.topics;
        if topics.iter().all(|topic| topic.name != META_TOPIC) {
            let feed = self.metadata(Some(&[META_TOPIC]), false)?.topics;
            let is_seen = |topic: &Topic| {
                let hidden = [ErrorCode::UnknownTopicOrPartition, ErrorCode::TopicAuthorizationFailed];
                !hidden.contains(&topic.error)
            };
            topics.extend(feed.into_iter().filter(is_seen));
            topics.sort_by(|a, b| a.name.cmp(&b.name));
        }
        Ok(topics)
    }

    /// Returns the metadata of any number of topics, each with its error.
    pub(super) fn topics_named(&mut self, names: &[&str]) -> Result<Vec<Topic>, Error> {
        let mut topics = Vec::new();
        for part in names.chunks(NAMED_MAX) {
            topics.extend(self.metadata(Some(part), false)?.topics);
        }
        Ok(topics)
    }

    /// Returns the named topics, in the order of `names`. Their partitions may lack leaders.
    ///
    /// # Errors
    /// A topic does not exist, or the client may not describe it.
    pub fn existing_topics(&mut self, names: &[&str]) -> Result<Vec<Topic>, Error> {
        let distinct: Vec<&str> = names.iter().copied().collect::<BTreeSet<_>>().into_iter().collect();
        self.retry(|client| {
            let topics = client.topics_named(&distinct)?;
            let topics: BTreeMap<&str, &Topic> = topics.iter().map(|topic| (&*topic.name, topic)).collect();
            let find = |name: &&str| match topics.get(name) {
                Some(topic) if topic.error != ErrorCode::UnknownTopicOrPartition => {
                    Error::check(format!("topic {name}"), topic.error, None).map(|()| (*topic).clone())
                }
                _ => Err(Error::MissingTopic { name: (*name).to_owned() }),
            };
            names.iter().map(find).collect()
        })
    }

    /// Returns the ids of the cluster's live brokers.
    pub fn brokers(&mut self) -> Result<Vec<NodeId>, Error> {
        self.metadata(Some(&[]), false)?;
        Ok(self.nodes.keys().copied().collect())
    }

    /// Returns a topic's metadata once all its partitions have leaders, retrying until the client's timeout.
    pub fn topic(&mut self, name: &str, create_missing: bool) -> Result<Topic, Error> {
        self.retry(|client| {
            let topic = client.topic_now(name, create_missing)?;
            match topic.partitions.iter().find(|partition| partition.leader.is_none()) {
                Some(partition) => Err(Error::NoLeader { subject: format!("{name}-{}", partition.index) }),
                None => Ok(topic),
            }
        })
    }

    /// Returns a topic's metadata as one broker has it now. Its partitions may lack leaders.
    pub(crate) fn topic_now(&mut self, name: &str, create_missing: bool) -> Result<Topic, Error> {
        let metadata = self.metadata(Some(&[name]), create_missing)?;
        let subject = format!("topic {name}");
        let topic = metadata.topics.into_iter().find(|topic| topic.name == name);
        let topic = topic.ok_or_else(|| Error::NoLeader { subject: subject.clone() })?;
        // Nothing will create the topic, so fail now instead of retrying.
        if topic.error == ErrorCode::UnknownTopicOrPartition && !create_missing {
            return Err(Error::MissingTopic { name: name.to_owned() });
        }
        Error::check(subject, topic.error, None)?;
        Ok(topic)
    }
}

fn wanted(name: &str) -> MetadataRequestTopic {
    MetadataRequestTopic { name: Some(name.into()), ..Default::default() }
}

fn topic(topic: &MetadataResponseTopic) -> Topic {
    let mut partitions: Vec<Partition> = topic.partitions.iter().map(partition).collect();
    partitions.sort_by_key(|partition| partition.index);
    Topic {
        name: topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default(),
        id: topic.topic_id,
        is_internal: topic.is_internal,
        error: topic.error_code,
        partitions,
    }
}

fn partition(partition: &MetadataResponsePartition) -> Partition {
    let ids = |brokers: &[NodeId]| brokers.iter().map(|broker| broker.0).collect();
    Partition {
        index: partition.partition_index.0,
        error: partition.error_code,
        leader: (partition.leader_id.0 >= 0).then_some(partition.leader_id),
        leader_epoch: partition.leader_epoch.0,
        replicas: ids(&partition.replica_nodes),
        isr: ids(&partition.isr_nodes),
        offline: ids(&partition.offline_replicas),
    }
}
