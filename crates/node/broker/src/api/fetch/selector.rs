//! Chooses the replica that a consumer reads from (KIP-392): a leader refers it to a follower in its rack, and that
//! follower refers it back as soon as the leader would no longer choose it.
//!
//! A client stays with a replica for minutes, or for as long as that replica reports no error. The choice is therefore
//! checked whenever a fetch examines a partition. Any event that may keep a follower from serving new records wakes the
//! fetches that are parked on it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_broker_core::replicas::replication::stalls;
use chronik_metadata::cluster::{Broker, Partition as Registered};
use chronik_metadata::image::MetadataImage;
use chronik_replica::partition::{FollowerState, Partition, Readable};
use chronik_types::{ErrorCode, Name, NodeId, Offset};
use chronik_wire::client::SOFTWARE_NAME;

use crate::context::RequestContext;

/// The first Fetch version whose clients follow a referral (a preferred read replica) even if they sent no rack.
const SINCE_UNASKED_REFERRALS: i16 = 12;
/// The longest that Chronik's own clients try a follower before they return to the leader. A client that returns later
/// with the same offset is just rereading that offset, and was not delayed by the referral.
const OWN_READER_DELAY_MAX: Duration = Duration::from_secs(3);

/// Decides which replica serves a consumer, during one pass of its fetch.
pub(super) struct Selector {
    /// The consumer's rack, if rack-aware selection is enabled and this broker is in a different rack.
    other_rack: Option<Name>,
    /// Whether the consumer was once assigned to this broker's rack, and a change of settings has since moved it
    /// elsewhere.
    is_displaced: bool,
    names_rack: bool,
}

/// A follower's referral of a consumer back to the leader.
pub(super) struct ToLeader {
    pub(super) state: FollowerState,
    /// Whether to answer at once. Otherwise the answer waits like one without records, because a Kafka leader may refer
    /// the consumer straight back, and the two brokers would bounce it in a tight loop.
    pub(super) is_urgent: bool,
}

impl Selector {
    /// Creates the selector from the current settings. `named` is the rack in the consumer's request, and may be empty.
    pub(super) fn new(context: &RequestContext, named: &Name) -> Selector {
        let client = &context.client;
        let config = context.cluster().config.load();
        let names_rack = !named.is_empty();
        let rack = match (config.replication.rack_aware, names_rack) {
            (false, _) => None,
            (true, true) => Some(named),
            (true, false) => match config.client_racks.of(client.peer.address) {
                Some(rack) if follows_unasked(context) => Some(rack),
                _ => None,
            },
        };
        let is_near = rack.is_some() && rack == context.cluster().options.rack.as_ref();
        if is_near {
            client.was_near.store(true, Ordering::Relaxed);
        }
        Selector {
            other_rack: if is_near { None } else { rack.cloned() },
            is_displaced: !is_near && client.was_near.load(Ordering::Relaxed),
            names_rack,
        }
    }

    /// On a leader, returns the follower that the consumer should read from at `offset`.
    pub(super) fn follower(
        &self,
        context: &RequestContext,
        partition: &Partition,
        offset: Offset,
        readable: &Readable,
    ) -> Option<NodeId> {
        let rack = self.other_rack.as_ref()?;
        let image = context.image();
        let leaving = &registered(&image, partition)?.rare.removing_replicas;
        let is_near = |broker: &Arc<Broker>| {
            broker.rack.as_ref() == Some(rack)
                && broker.is_active()
                && !leaving.contains(&broker.id)
                && broker.endpoint(&context.client.peer.listener_name).is_some()
        };
        let nearest = partition.nearest(offset, |id| image.state.broker(id).is_some_and(is_near))?;
        let key = (partition.topic_id, partition.name.partition);
        let now = context.cluster().env.elapsed();
        let delay_max = match (readable.read_again, is_own_reader(context)) {
            (false, _) => Duration::ZERO,
            (true, true) => OWN_READER_DELAY_MAX,
            (true, false) => Duration::MAX,
        };
        context.client.referrals.lock().refer(key, offset, delay_max, now).then_some(nearest)
    }

    /// On a follower, decides whether the consumer must go to the leader instead of getting what was `read`.
    ///
    /// Errors: `NOT_LEADER_OR_FOLLOWER` if the consumer must go to the leader, but cannot be sent a referral.
    pub(super) fn leader(
        &self,
        context: &RequestContext,
        partition: &Partition,
        read: Result<&Readable, &ErrorCode>,
    ) -> Result<Option<ToLeader>, ErrorCode> {
        // A follower never reports that a fetch offset is out of range or diverging, because the consumer would then
        // skip or repeat records. Only the leader knows that for certain.
        let (lacks_position, has_records) = match read {
            Ok(readable) if readable.is_follower => (readable.diverging.is_some(), readable.read_again),
            Err(ErrorCode::OffsetOutOfRange | ErrorCode::OffsetNotAvailable) => (true, false),
            _ => return Ok(None),
        };
        let Some(state) = partition.note_consumer() else { return Ok(None) };
        let key = (partition.topic_id, partition.name.partition);
        if state.is_first_consumer {
            context.replicas().replication.note_consumer(key);
        }
        // Load the image again: the pass's image may be older than the change that woke this fetch.
        let image = context.image();
        let own = context.cluster().node_id();
        let registered = registered(&image, partition).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let is_in_sync = !state.is_behind
            && registered.isr.contains(&own)
            && image.state.broker(own).is_some_and(|own| own.is_active());
        let leader = image.state.broker(state.leader);
        // Send the consumer back for these reasons only if the leader runs Chronik. A Kafka leader chooses by other
        // rules, and would refer the consumer here again instead of serving it.
        let is_chronik = leader.is_some_and(|leader| leader.is_chronik());
        let is_unwanted =
            is_chronik && (self.is_displaced || registered.rare.removing_replicas.contains(&own));
        let is_stalled = !has_records && stalls::is_stalled(context.replicas(), key);
        if is_in_sync && !(lacks_position || is_unwanted || is_stalled) {
            return Ok(None);
        }
        if leader.is_none() || !(self.names_rack || follows_unasked(context)) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(Some(ToLeader { state, is_urgent: is_chronik || !is_in_sync }))
    }
}

/// Whether a consumer follows a referral even if it sent no rack. Chronik's own clients do not: they leave the
/// rack out when they need the leader, as a mirror does.
fn follows_unasked(context: &RequestContext) -> bool {
    context.header.version >= SINCE_UNASKED_REFERRALS && !is_own_reader(context)
}

fn is_own_reader(context: &RequestContext) -> bool {
    context.client.software.lock().as_ref().is_some_and(|(name, _)| &**name == SOFTWARE_NAME)
}

fn registered<'a>(image: &'a MetadataImage, partition: &Partition) -> Option<&'a Registered> {
    image.state.topic(partition.topic_id)?.partition(partition.name.partition)
}
