//! Shared by ShareFetch and ShareAcknowledge: checks the sender, and applies acknowledgements.

use chronik_broker_core::coordinators::groups::check_share_groups_enabled;
use chronik_replica::share::{Acknowledgements, Refusal, Rules};
use chronik_share_service::session::Session;
use chronik_share_service::write::Pending;
use chronik_share_service::{PartitionId, refusal};
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, LeaderEpoch, Name, NodeId, Offset, SortedMap};
use chronik_wire::TopicKey;

use crate::context::RequestContext;

/// The maximum length of a member id in characters, which is the length of a UUID with hyphens.
const MEMBER_ID_CHARS_MAX: usize = 36;

/// An acknowledgement batch of a request: its partition, its first and last offset, and its types.
pub(super) type Batch<'a> = (PartitionId, Offset, Offset, &'a [i8]);

/// The acknowledgements of a request, applied but perhaps not durable yet.
pub(super) struct Acknowledged(Vec<(PartitionId, Result<Option<Pending>, Refusal>)>);

pub(super) fn invalid(message: &'static str) -> Refusal {
    Refusal { code: ErrorCode::InvalidRequest, message }
}

/// Returns the error code and message of a response.
pub(super) fn outcome(result: Result<(), Refusal>) -> (ErrorCode, Option<Name>) {
    match result {
        Ok(()) => (ErrorCode::None, None),
        Err(Refusal { code, message }) => (code, (!message.is_empty()).then(|| message.into())),
    }
}

pub(super) fn lock_timeout_ms(rules: &Rules) -> i32 {
    i32::try_from(rules.lock_duration.as_millis()).unwrap_or(i32::MAX)
}

/// Checks the sender of a request, and returns its group and member id.
///
/// Errors: `UNSUPPORTED_VERSION` below `share.version` 1, `INVALID_REQUEST`, `GROUP_AUTHORIZATION_FAILED`.
pub(super) fn admit(
    context: &RequestContext,
    group: Option<&Name>,
    member: Option<&Name>,
) -> Result<(Name, Name), Refusal> {
    let message = "Share groups are switched off. Raise the feature share.version to 1 or more.";
    check_share_groups_enabled(context.cluster()).map_err(|code| Refusal { code, message })?;
    let group = group.ok_or(invalid("The group id is null."))?;
    context.authorize_group(Operation::Read, group).map_err(refusal)?;
    let member = member.filter(|member| (1..=MEMBER_ID_CHARS_MAX).contains(&member.chars().count()));
    Ok((group.clone(), member.ok_or(invalid("A member id has 1 to 36 characters."))?.clone()))
}

/// Checks that the partition exists and that the client may read it.
pub(super) fn authorize(context: &RequestContext, (topic, index): PartitionId) -> Result<(), ErrorCode> {
    let image = context.image();
    let topic = context.topic(&image.state, &TopicKey::Id(topic), Operation::Read)?;
    topic.partition(index).map(drop).ok_or(ErrorCode::UnknownTopicOrPartition)
}

/// Returns the leader and leader epoch to report with the error `code` (KIP-951). Both are -1 unless the error is about
/// leadership and another broker leads the partition.
pub(super) fn leader(context: &RequestContext, id: PartitionId, code: ErrorCode) -> (NodeId, LeaderEpoch) {
    let image = context.image();
    let partition = image.state.topic(id.0).and_then(|topic| topic.partition(id.1)).filter(|partition| {
        matches!(code, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch)
            && partition.has_leader()
            && partition.leader != context.cluster().node_id()
    });
    partition
        .map_or((NodeId::NONE, LeaderEpoch::NONE), |partition| (partition.leader, partition.leader_epoch))
}

/// Applies the acknowledgements of a request that is being started.
pub(super) fn acknowledge<'a>(
    context: &RequestContext,
    session: &Session,
    batches: impl Iterator<Item = Batch<'a>>,
    may_renew: bool,
    rules: Rules,
) -> Acknowledged {
    let mut by_partition: SortedMap<PartitionId, Result<Acknowledgements, Refusal>> = SortedMap::new();
    for (id, first, last, types) in batches {
        let parsed = by_partition.entry(id).or_insert_with(|| Ok(Acknowledgements::default()));
        if let Ok(Err(refusal)) = parsed.as_mut().map(|parsed| parsed.push(first, last, types, may_renew)) {
            *parsed = Err(refusal);
        }
    }
    let apply = |id: PartitionId, parsed: Result<Acknowledgements, Refusal>| {
        authorize(context, id).map_err(refusal)?;
        let parsed = parsed?;
        if let Some(queue) = context.shared.shares.queue(&session.key(id)) {
            return queue.acknowledge(&context.client.writes, session, &parsed, rules);
        }
        let partition = context.replicas().partitions.get(id.0, id.1);
        let leads = partition.is_some_and(|partition| partition.check_leads(LeaderEpoch::NONE).is_ok());
        // A Kafka broker that has lost the leadership answers UNKNOWN_TOPIC_OR_PARTITION here, not
        // NOT_LEADER_OR_FOLLOWER.
        Err(if leads { Refusal::NOT_HELD } else { refusal(ErrorCode::UnknownTopicOrPartition) })
    };
    Acknowledged(by_partition.into_iter().map(|(id, parsed)| (id, apply(id, parsed))).collect())
}

impl Acknowledged {
    /// Waits for the writes, and passes each partition's result to `answer`, in the order of the partitions.
    pub(super) async fn finish(self, mut answer: impl FnMut(PartitionId, Result<(), Refusal>)) {
        for (id, applied) in self.0 {
            let result = match applied {
                Ok(Some(pending)) => pending.durable().await.map_err(refusal),
                applied => applied.map(drop),
            };
            answer(id, result);
        }
    }
}
