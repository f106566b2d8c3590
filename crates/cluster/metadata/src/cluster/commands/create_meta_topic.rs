//! Creates a new cluster's metadata change feed: the topic `__meta`, with one partition on up to three of the first
//! brokers to become active.
//!
//! The topic is created as soon as every voter that is also a broker is active or, with separate controllers,
//! three brokers are. If some stay down, it is created on the active brokers when the grace period ends. An existing
//! topic of this name is left alone. Clients can neither create nor delete it.

use chronik_config::NoOverrides;
use chronik_planner::{BrokerState, extend};
use chronik_types::{NodeId, PartitionIndex, TopicId};

use super::alter_configs::record;
use super::assignment::{Assigner, Replicas};
use super::{Change, Context, Decision};
use crate::cluster::{ClusterState, ConfigResource, InternalTopic, META_TOPIC, Partition, Random, Seed};
use crate::records::{Name, TopicRecord};

/// The replication factor of `__meta`, if there are enough brokers.
const META_REPLICAS: usize = 3;

/// Creates `__meta` once enough brokers are active, unless it exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateMetaTopic {
    /// The voters that are brokers too; empty if controllers and brokers are separate processes.
    pub expected: Vec<NodeId>,
    /// How long this controller has been the active one, in milliseconds.
    pub led_ms: i64,
    /// How long to wait for the `expected` brokers, in milliseconds.
    pub grace_ms: i64,
    /// Randomness for the topic id.
    pub seed: Seed,
}

/// The outcome of [`CreateMetaTopic`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CreatedMetaTopic {
    /// The topic already exists.
    Exists,
    /// Not enough brokers are active. Retry when a broker is unfenced or the grace period ends.
    TooEarly,
    /// The topic was created by this command.
    Formed {
        /// The topic.
        topic: TopicId,
        /// Its only partition, number 0.
        partition: Partition,
    },
}

impl CreateMetaTopic {
    /// Whether the command would create the topic. A caller can check this first to avoid submitting it needlessly.
    pub fn is_due(&self, state: &ClusterState) -> bool {
        if state.topic_id(META_TOPIC).is_some() {
            return false;
        }
        let is_active = |id: &NodeId| state.broker(*id).is_some_and(|broker| broker.is_active());
        let active = state.brokers().filter(|broker| broker.is_active()).count();
        let all_there = match &self.expected[..] {
            [] => active >= META_REPLICAS,
            expected => expected.iter().all(is_active),
        };
        all_there || (active > 0 && self.led_ms >= self.grace_ms)
    }
}

pub(super) fn decide(context: &Context<'_>, command: CreateMetaTopic) -> Decision<Change, CreatedMetaTopic> {
    if context.state.topic_id(META_TOPIC).is_some() {
        return Decision::reply(CreatedMetaTopic::Exists);
    }
    if !command.is_due(context.state) {
        return Decision::reply(CreatedMetaTopic::TooEarly);
    }
    let active = context.state.brokers().filter(|broker| broker.is_active());
    let brokers: Vec<_> = active.map(|broker| broker.planned(BrokerState::Open)).collect();
    let mut chosen = extend(&[], META_REPLICAS, &brokers, 0);
    chosen.sort_unstable();
    let replicas = Replicas::from_slice(&chosen);
    let partition = Assigner::new(context).partition(replicas);
    let mut random = Random::new(command.seed);
    let mut topic = TopicId(random.id());
    while context.state.topic(topic).is_some() {
        topic = TopicId(random.id());
    }
    let name = Name::from(META_TOPIC);
    let mut changes =
        vec![Change::new(TopicRecord { name: name.clone(), topic_id: topic, ..Default::default() })];
    let settings =
        InternalTopic::find(META_TOPIC, None).expect("it is internal").missing_settings(&NoOverrides);
    let resource = ConfigResource::topic(name);
    changes.extend(settings.into_iter().map(|(key, value)| record(&resource, key, Some(value.into()))));
    changes.push(partition.to_change(topic, PartitionIndex(0), context.state.metadata_version()));
    Decision { changes, reply: CreatedMetaTopic::Formed { topic, partition } }
}
