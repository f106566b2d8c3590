//! Who fetches, what it may read, and how much it waits for.

use std::sync::Arc;
use std::time::Duration;

use chronik_metadata::image::MetadataImage;
use chronik_replica::fetch_sessions::{PartitionKey, SessionTopic};
use chronik_replica::partition::ReaderKind;
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, Name, NodeId};
use chronik_wire::TopicKey;

use crate::context::RequestContext;

/// A consumer's rack, and the listener that it connected to.
pub(super) struct ConsumerRack {
    pub(super) rack: Name,
    pub(super) listener: Arc<str>,
}

impl ConsumerRack {
    pub(super) fn has(&self, image: &MetadataImage, id: NodeId) -> bool {
        image.state.broker(id).is_some_and(|broker| {
            broker.rack.as_deref() == Some(&*self.rack)
                && broker.is_active()
                && broker.endpoint(&self.listener).is_some()
        })
    }
}

pub(super) struct Limits {
    pub(super) who: ReaderKind,
    pub(super) requester: RequestContext,
    pub(super) consumer_rack: Option<ConsumerRack>,
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    pub(super) max_wait: Duration,
    /// Whether to sync records that were acknowledged before this request arrived, so that it can see them.
    pub(super) syncs_acknowledged: bool,
}

impl Limits {
    pub(super) fn is_follower(&self) -> bool {
        matches!(self.who, ReaderKind::Follower(_))
    }

    pub(super) fn reads_committed(&self) -> bool {
        matches!(&self.who, ReaderKind::Consumer(consumer) if consumer.read_committed)
    }

    /// Checks that a consumer may read the partition. A follower was authorized for its whole request.
    pub(super) fn authorize(&self, image: &MetadataImage, key: &PartitionKey) -> Result<(), ErrorCode> {
        let context = &self.requester;
        if context.cluster().options.authorizer.is_none() || self.is_follower() {
            return Ok(());
        }
        context.topic(&image.state, &topic_key(key), Operation::Read).map(|_| ())
    }
}

pub(super) fn topic_key(key: &PartitionKey) -> TopicKey {
    match &key.topic {
        SessionTopic::Name(name) => TopicKey::Name(name.clone()),
        SessionTopic::Id(id) => TopicKey::Id(*id),
    }
}
