//! Tiered storage as a client sees it: which topics are tiered, and what the brokers report.

use chronik_calls::{DescribeTiering, Refusal};
use chronik_config::Writer;
use chronik_config::stored::Stored;
use chronik_types::{NodeId, SortedMap};

pub use chronik_calls::storage::{TierState, TieredPartition, TieredReplica};

use crate::mirror::MirroredTopic;
use crate::{Client, Error, Owner, Setting, Topic, Wanted, in_requests, led_partitions};

pub const ENABLE_KEY: &str = "remote.storage.enable";
/// A tiered topic is read-only while this setting is 0.
pub const READ_ONLY_KEY: &str = "max.message.bytes";
const POLICY_KEY: &str = "cleanup.policy";

/// A topic with `remote.storage.enable=true`.
#[derive(Clone, Debug)]
pub struct TieredTopic {
    pub topic: Topic,
    /// Whether the topic is read-only because it follows a bucket or is being restored.
    pub is_read_only: bool,
    pub is_compacted: bool,
}

/// Whether a topic with these settings follows a bucket, or is being restored. A mirrored topic has the same read-only
/// settings, so `mirrored` is needed to tell them apart.
pub fn is_restored(settings: &[Setting], mirrored: Option<&MirroredTopic>) -> bool {
    let value = |key: &str| settings.iter().find(|one| one.name == key).and_then(|one| one.value.as_deref());
    let limit = value(READ_ONLY_KEY).and_then(|limit| limit.parse().ok());
    Writer::of(value(ENABLE_KEY) == Some("true"), limit) == Writer::Restore
        && mirrored.is_none_or(|of| !of.state.is_read_only())
}

/// Returns the tiered ones among `topics`.
///
/// # Errors
/// The configs of the topics cannot be described.
pub fn tiered(client: &mut Client, topics: &[Topic]) -> Result<Vec<TieredTopic>, Error> {
    let topics: Vec<&Topic> =
        topics.iter().filter(|topic| !topic.is_internal && topic.error.is_none()).collect();
    let owners: Vec<Owner> = topics.iter().map(|topic| Owner::Topic(topic.name.clone())).collect();
    let keys = [ENABLE_KEY, READ_ONLY_KEY, POLICY_KEY];
    // Read the mirror state before the settings. In the other order, a topic whose mirror stops in between would look
    // like a restore.
    let states = client.topic_states(&topics.iter().map(|topic| &*topic.name).collect::<Vec<_>>())?;
    let settings = client.settings_of(&owners, Some(&keys))?;
    let found = topics.into_iter().zip(settings).zip(states).filter_map(|((topic, settings), state)| {
        let mirrored = MirroredTopic::of(&state.unwrap_or_default());
        let value =
            |key: &str| settings.iter().find(|one| one.name == key).and_then(|one| one.value.as_deref());
        (value(ENABLE_KEY) == Some("true")).then(|| TieredTopic {
            topic: topic.clone(),
            is_read_only: is_restored(&settings, mirrored.as_ref()),
            is_compacted: value(POLICY_KEY).is_some_and(|policy| policy.contains("compact")),
        })
    });
    Ok(found.collect())
}

/// Asks a broker about its store, and its replicas of `partitions`. Returns `None` for a Kafka broker, and for a user
/// who may not describe the cluster.
///
/// # Errors
/// The broker does not answer.
pub fn describe(client: &mut Client, broker: NodeId, partitions: Wanted) -> Result<Option<TierState>, Error> {
    match client.ask(Some(broker), "tiered storage", &DescribeTiering { partitions }) {
        Err(Error::Refused { code: Refusal::NO_SERVICE, .. }) => Ok(Some(TierState::default())),
        Err(error) if error.is_denied() || matches!(error, Error::Kafka { .. }) => Ok(None),
        state => state.map(Some),
    }
}

/// What the brokers report about tiered storage.
#[derive(Default)]
pub struct Status {
    /// Each live broker's tiering state. It is `None` for a Kafka broker, and for a user who may not describe the
    /// cluster.
    pub brokers: SortedMap<NodeId, Result<Option<TierState>, Error>>,
    /// What the leaders report, by topic and partition.
    pub partitions: SortedMap<String, SortedMap<i32, TieredPartition>>,
    /// The replicas whose tiering keeps failing.
    pub failures: Vec<TieredReplica>,
}

impl Status {
    /// Asks each broker about itself, and about the partitions of `topics` that it leads.
    ///
    /// # Errors
    /// The brokers cannot be listed. The failure of a single broker is noted in the result.
    pub fn ask(client: &mut Client, topics: &[Topic]) -> Result<Status, Error> {
        let led = led_partitions(topics);
        let mut status = Status::default();
        for broker in client.brokers()? {
            let mut parts: Vec<Wanted> = led.get(&broker).into_iter().flat_map(in_requests).collect();
            if parts.is_empty() {
                parts.push(Wanted::new());
            }
            let answer = parts.iter().try_fold(None, |_, part| {
                let mut state = describe(client, broker, part.clone())?;
                for one in state.iter_mut().flat_map(|state| std::mem::take(&mut state.partitions)) {
                    status
                        .partitions
                        .entry(one.topic.to_string())
                        .or_default()
                        .insert(one.partition_index.0, one);
                }
                let replicas = state.iter_mut().flat_map(|state| std::mem::take(&mut state.replicas));
                status.failures.extend(replicas.filter(|one| !one.failure.is_empty()));
                Ok(state)
            });
            status.brokers.insert(broker, answer);
        }
        Ok(status)
    }

    pub fn partition(&self, topic: &str, index: i32) -> Option<&TieredPartition> {
        self.partitions.get(topic)?.get(&index)
    }
}
