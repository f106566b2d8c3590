//! CreateTopics (19), DeleteTopics (20) and CreatePartitions (37).

use chronik_types::{ErrorCode, SortedMap, SortedSet, TopicId};
use chronik_wire::messages::create_partitions_request::CreatePartitionsTopic;
use chronik_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use chronik_wire::messages::delete_topics_request::DeleteTopicState;
use chronik_wire::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, DeleteTopicsResponse,
};

use super::{Client, Error};

const CREATE_VERSION_MAX: i16 = 7;
/// From version 6 on, topics are listed in `topics` instead of `topic_names` (KIP-516).
const TOPICS_FIELD_VERSION: i16 = 6;
const PARTITIONS_VERSION_MAX: i16 = 3;

/// A topic to create.
#[derive(Debug, Clone, Default)]
pub struct NewTopic {
    pub name: String,
    /// `None`: the broker's `num.partitions`.
    pub partitions: Option<i32>,
    /// `None`: the broker's `default.replication.factor`.
    pub replication_factor: Option<i16>,
    /// Topic configs, as keys and values.
    pub settings: Vec<(String, String)>,
}

/// The result of creating or validating a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Created {
    pub id: TopicId,
    /// -1 if the broker does not report it.
    pub partitions: i32,
    pub replication_factor: i16,
}

impl Client {
    /// Creates a topic. With `only_check`, the broker only validates the request.
    ///
    /// # Errors
    /// No broker answers, or the topic is refused: it exists, is invalid, or is not allowed.
    pub fn create_topic(&mut self, topic: &NewTopic, only_check: bool) -> Result<Created, Error> {
        let timeout_ms = self.timeout_ms();
        self.retry(|client| {
            let response = client.call_any(CREATE_VERSION_MAX, |_| {
                let settings = topic.settings.iter().map(|(key, value)| CreatableTopicConfig {
                    name: key.as_str().into(),
                    value: Some(value.as_str().into()),
                });
                // -1 leaves the choice to the broker (KIP-464).
                let topic = CreatableTopic {
                    name: topic.name.as_str().into(),
                    num_partitions: topic.partitions.unwrap_or(-1),
                    replication_factor: topic.replication_factor.unwrap_or(-1),
                    configs: settings.collect(),
                    ..Default::default()
                };
                CreateTopicsRequest { topics: vec![topic], timeout_ms, validate_only: only_check }
            })?;
            let created = response.topics.into_iter().next().unwrap_or_default();
            let subject = format!("create topic {}", topic.name);
            Error::check(subject, created.error_code, created.error_message.as_deref())?;
            Ok(Created {
                id: created.topic_id,
                partitions: created.num_partitions,
                replication_factor: created.replication_factor,
            })
        })
    }

    /// Returns the settings that a new topic with this name would get, without creating it. The result is empty if the
    /// cluster's policy forbids such a topic.
    ///
    /// # Errors
    /// No broker answers, or the cluster refuses the request.
    pub fn topic_defaults(&mut self, name: &str) -> Result<SortedMap<String, String>, Error> {
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let request =
            CreateTopicsRequest { topics: vec![topic], timeout_ms: self.timeout_ms(), validate_only: true };
        self.retry(|client| {
            let answer =
                client.call_any(CREATE_VERSION_MAX, |_| request.clone())?.topics.pop().unwrap_or_default();
            if answer.error_code == ErrorCode::PolicyViolation {
                return Ok(SortedMap::new());
            }
            Error::check("the defaults of topics", answer.error_code, answer.error_message.as_deref())?;
            let configs = answer.configs.into_iter().flatten();
            Ok(configs
                .filter_map(|config| Some((config.name.to_string(), config.value?.to_string())))
                .collect())
        })
    }

    /// Deletes a topic and all its records.
    ///
    /// # Errors
    /// `NothingToDelete` if there is no such topic. Otherwise no broker answers, or the deletion is refused.
    pub fn delete_topic(&mut self, name: &str) -> Result<(), Error> {
        self.retry(|client| {
            let response = client.send_deletion(&[name])?;
            let result = response.responses.into_iter().next().unwrap_or_default();
            // This code is normally retried, because a broker's metadata may lag. For a deletion it is final.
            if result.error_code == ErrorCode::UnknownTopicOrPartition {
                return Err(Error::NothingToDelete { name: name.to_owned() });
            }
            Error::check(format!("delete topic {name}"), result.error_code, result.error_message.as_deref())
        })
    }

    /// Tries once to delete several topics, and returns those that were deleted. To learn why a topic was not, call
    /// [`Client::delete_topic`] for it.
    ///
    /// # Errors
    /// No broker answers.
    pub fn delete_topics(&mut self, names: &[&str]) -> Result<SortedSet<String>, Error> {
        let results = self.send_deletion(names)?.responses.into_iter();
        let deleted = results.filter(|result| result.error_code.is_none());
        Ok(deleted.filter_map(|result| Some(result.name?.to_string())).collect())
    }

    fn send_deletion(&mut self, names: &[&str]) -> Result<DeleteTopicsResponse, Error> {
        let request = DeleteTopicsRequest { timeout_ms: self.timeout_ms(), ..Default::default() };
        self.call_any(TOPICS_FIELD_VERSION, |version| {
            if version < TOPICS_FIELD_VERSION {
                return DeleteTopicsRequest {
                    topic_names: names.iter().map(|name| (*name).into()).collect(),
                    ..request
                };
            }
            let topic = |name: &&str| DeleteTopicState { name: Some((*name).into()), ..Default::default() };
            DeleteTopicsRequest { topics: names.iter().map(topic).collect(), ..request }
        })
    }

    /// Increases a topic's partition count to `count`.
    ///
    /// # Errors
    /// No broker answers, or the controller refuses the change.
    pub fn add_partitions(&mut self, name: &str, count: i32) -> Result<(), Error> {
        self.create_partitions(name, count, false)
    }

    /// Asks whether the cluster would accept [`Client::add_partitions`].
    ///
    /// # Errors
    /// The cluster would refuse the change, or no broker answers.
    pub fn check_partitions(&mut self, name: &str, count: i32) -> Result<(), Error> {
        self.create_partitions(name, count, true)
    }

    fn create_partitions(&mut self, name: &str, count: i32, validate_only: bool) -> Result<(), Error> {
        let timeout_ms = self.timeout_ms();
        self.retry(|client| {
            let response = client.call_any(PARTITIONS_VERSION_MAX, |_| {
                let topic = CreatePartitionsTopic { name: name.into(), count, assignments: None };
                CreatePartitionsRequest { topics: vec![topic], timeout_ms, validate_only }
            })?;
            let result = response.results.into_iter().next().unwrap_or_default();
            if result.error_code == ErrorCode::UnknownTopicOrPartition {
                return Err(Error::MissingTopic { name: name.to_owned() });
            }
            let subject = format!("partitions of {name}");
            Error::check(subject, result.error_code, result.error_message.as_deref())
        })
    }

    pub(super) fn timeout_ms(&self) -> i32 {
        i32::try_from(self.timeout().as_millis()).unwrap_or(i32::MAX)
    }
}
