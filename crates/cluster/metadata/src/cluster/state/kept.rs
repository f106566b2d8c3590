//! Kept topics: deleted topics whose data is retained so that they can be undeleted (docs/design/undelete.md).

use std::sync::Arc;

use chronik_config::KeptTopic;
use chronik_config::stored::Stored;
use chronik_types::TopicId;

use super::{ClusterState, ConfigResource, Topic};
use crate::records::Name;

impl ClusterState {
    /// Whether the deleted topic with this id is kept, so that its logs and remote objects must not be deleted.
    pub fn is_kept(&self, id: TopicId) -> bool {
        self.kept_value(id).is_some()
    }

    /// Returns the stored description of the deleted topic with this id, if it is kept.
    pub fn kept_topic(&self, id: TopicId) -> Option<KeptTopic> {
        KeptTopic::decode(self.kept_value(id)?)
    }

    /// Returns the ids of all kept topics.
    pub fn kept_ids(&self) -> impl Iterator<Item = TopicId> {
        let all = self.config(&ConfigResource::all_brokers()).into_iter();
        let keys = all.flat_map(|all| all.range(Name::from(KeptTopic::KEY)..));
        keys.map_while(|(key, _)| key.strip_prefix(KeptTopic::KEY)).filter_map(|id| id.parse().ok())
    }

    /// Returns the new topic that takes over a deleted topic's logs, while its undelete is unfinished.
    pub fn successor(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topic(self.kept_topic(id)?.next_id)
    }

    fn kept_value(&self, id: TopicId) -> Option<&Name> {
        self.config(&ConfigResource::all_brokers())?.get(KeptTopic::key(id).as_str())
    }
}
