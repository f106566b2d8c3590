//! The [`Route`] trait, which says which broker leads a partition and where that broker is.

use std::sync::Arc;

use chronik_runtime::wait::Wait;
use chronik_types::{LeaderEpoch, Name, NodeId, PartitionIndex, TopicId};
use futures_util::future::BoxFuture;

use crate::Error;

/// A reference to a topic. With an id, a topic that is deleted and created again is not mistaken for the old one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicRef {
    Id(TopicId),
    Name(Name),
}

/// A reference to a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionRef {
    pub topic: TopicRef,
    pub index: PartitionIndex,
}

/// A partition, with everything that a request of any version needs to identify it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Routed {
    pub topic: Name,
    /// Zero if the cluster is older than topic ids (KIP-516).
    pub topic_id: TopicId,
    pub index: PartitionIndex,
    pub leader_epoch: LeaderEpoch,
}

/// A broker, and its address on the listener that the client uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    pub id: NodeId,
    pub host: Arc<str>,
    pub port: u16,
}

/// The leader of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    pub broker: Broker,
    pub partition: Routed,
}

/// A client's knowledge of a cluster.
pub trait Route: Send + Sync + 'static {
    /// Returns a partition's leader, as far as it is known now.
    ///
    /// # Errors
    /// `Missing` for an unknown partition, `NoLeader`, or the reason why the route cannot be used.
    fn leader(&self, partition: &PartitionRef) -> Result<Leader, Error>;

    /// Returns a broker's address, if it is known.
    fn broker(&self, id: NodeId) -> Option<Broker>;

    /// Completes with the next change. Call it before [`Route::leader`], or a change may be missed.
    fn changed(&self) -> Arc<Wait>;

    /// Looks up topics again after a request about them has failed. A route that is told of every change does nothing.
    ///
    /// # Errors
    /// The metadata cannot be fetched.
    fn refresh(&self, _topics: Vec<TopicRef>) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

impl TopicRef {
    /// Returns a reference to one of the topic's partitions.
    pub fn partition(&self, index: PartitionIndex) -> PartitionRef {
        PartitionRef { topic: self.clone(), index }
    }
}

impl Routed {
    /// Returns the highest request version that can be used for this topic. `by_id` is the first version that needs a
    /// topic id.
    pub(crate) fn version_max(&self, by_id: i16) -> i16 {
        if self.topic_id == TopicId::default() { by_id - 1 } else { i16::MAX }
    }
}
