//! The parameters of a fetch: who sent it, what it may read, and how many bytes it waits for and for how long.

use std::time::Duration;

use chronik_calls::zone::Zone;
use chronik_metadata::image::MetadataImage;
use chronik_replica::fetch_sessions::{PartitionKey, SessionTopic};
use chronik_replica::partition::ReaderKind;
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, Name};
use chronik_wire::TopicKey;

use crate::context::RequestContext;

pub(super) struct Limits {
    pub(super) who: ReaderKind,
    pub(super) requester: RequestContext,
    /// The request's rack id, which may be empty. `None` if the requester must not get a preferred read replica.
    pub(super) rack: Option<Name>,
    /// The requester's zone relative to this broker's rack; `None` if this broker has no rack.
    pub(super) zone: Option<Zone>,
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    pub(super) max_wait: Duration,
    /// Whether to sync records that were acknowledged before this request arrived, so that it can see them.
    pub(super) syncs_acknowledged: bool,
    /// The request's session epoch, if the sender is a follower that asks for a [stream](super::stream).
    pub(super) stream_epoch: Option<i32>,
}

impl Limits {
    pub(super) fn is_follower(&self) -> bool {
        matches!(self.who, ReaderKind::Follower(_))
    }

    /// Whether the request belongs to a stream. The full fetch that negotiates a stream (session epoch 0) does not.
    pub(super) fn is_streamed(&self) -> bool {
        self.stream_epoch.is_some_and(|epoch| epoch > 0)
    }

    /// Whether a stream must send no records for now, not even the one batch that may exceed `max_bytes`.
    pub(super) fn is_window_full(&self) -> bool {
        self.is_streamed() && self.max_bytes == 0
    }

    pub(super) fn reads_committed(&self) -> bool {
        matches!(&self.who, ReaderKind::Consumer(consumer) if consumer.read_committed)
    }

    /// Checks that a consumer may read the partition. A follower was authorized for its whole request.
    pub(super) fn authorize(&self, image: &MetadataImage, key: &PartitionKey) -> Result<(), ErrorCode> {
        let context = &self.requester;
        let options = &context.cluster().options;
        if options.authorizer.is_none() && options.audited_reads.is_empty() || self.is_follower() {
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
