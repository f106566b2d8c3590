//! The requests to a source's coordinators, in every version since Kafka 1.1.
//!
//! The requests go to the brokers of the last Metadata response. The caller must have sent that request, which also
//! checks the source's cluster id.

use std::sync::Arc;
use std::time::Duration;

use chronik_calls::DescribeUserGroups;
use chronik_client::Error;
use chronik_client::offsets::{LATEST, Lookup};
use chronik_client::peers::{Channel, Purpose};
use chronik_client::topic_client::Retry;
use chronik_coordinator::Producer;
use chronik_coordinator::group::CopiedOffset;
use chronik_coordinator::transaction::{Import, Status};
use chronik_metadata::acl::Acl;
use chronik_metadata::cluster::{ClusterState, ResourceKind};
use chronik_metadata::mirror::{SourceAcl, parse_acl};
use chronik_types::{
    ErrorCode, LeaderEpoch, Millis, Name, Offset, PartitionIndex, SortedMap, SortedSet, TopicPartition,
};
use chronik_wire::api::ApiKey;
use chronik_wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use chronik_wire::messages::list_groups_response::ListedGroup;
use chronik_wire::messages::offset_fetch_request::OffsetFetchRequestGroup;
use chronik_wire::messages::{
    DescribeAclsRequest, DescribeGroupsRequest, DescribeShareGroupOffsetsRequest,
    DescribeTransactionsRequest, EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest,
    ListConfigResourcesRequest, ListGroupsRequest, ListTransactionsRequest, OffsetFetchRequest,
};
use futures_util::future::{join_all, try_join_all};

use crate::source::{Source, by_name};

const TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of groups in one request, and of single-key requests in flight at a time.
const KEYS_MAX: usize = 100;
/// The first version of OffsetFetch with several groups, and the last version that identifies topics by name.
const BATCHED: (i16, i16) = (8, 9);
/// The version of EndTxn that raises the producer's epoch (KIP-890).
const RAISES_EPOCH: i16 = 5;
/// The code that matches everything in a filter of ACLs.
const ANY: i8 = 1;

/// The kinds of keys in FindCoordinator.
#[derive(Clone, Copy)]
pub(crate) enum KeyType {
    Group = 0,
    Transaction = 1,
}

/// A group's committed offsets at the source.
#[derive(Clone, Debug, Default)]
pub(crate) struct Position {
    pub(crate) offsets: SortedMap<TopicPartition, CopiedOffset>,
    /// The partitions for which there was no answer, such as those with an offset in an open transaction.
    pub(crate) unknown: SortedSet<TopicPartition>,
    /// A share group's lag in each partition for which the source reports it.
    pub(crate) lags: SortedMap<TopicPartition, i64>,
}

impl Position {
    /// Returns the partitions in which a share group has finished every record.
    fn drained(&self) -> Vec<TopicPartition> {
        self.lags.iter().filter(|(_, lag)| **lag == 0).map(|(at, _)| at.clone()).collect()
    }

    fn add(&mut self, topic: &Name, partition: PartitionIndex, code: ErrorCode, offset: CopiedOffset) {
        let at = TopicPartition { topic: topic.clone(), partition };
        if !code.is_none() {
            self.unknown.insert(at);
        } else if offset.offset >= Offset::ZERO {
            self.offsets.insert(at, offset);
        }
    }
}

/// Converts the topics of an OffsetFetch response, whose two forms have the same fields but no type in common.
macro_rules! position {
    ($code:expr, $topics:expr) => {{
        let mut position = Position::default();
        for topic in $topics {
            for one in topic.partitions {
                let offset = CopiedOffset {
                    offset: one.committed_offset,
                    leader_epoch: one.committed_leader_epoch,
                    metadata: storable(one.metadata),
                };
                position.add(&topic.name, one.partition_index, one.error_code, offset);
            }
        }
        check_group($code).map(|()| position)
    }};
}

/// Drops an offset's metadata if it is too long for Kafka's records, and for the older versions of OffsetFetch.
fn storable(metadata: Option<Name>) -> Name {
    metadata.filter(|text| i16::try_from(text.len()).is_ok()).unwrap_or_default()
}

/// Checks a group's error code. A missing group is not an error: it is treated as having no offsets.
fn check_group(code: ErrorCode) -> Result<(), Error> {
    if code == ErrorCode::GroupIdNotFound { Ok(()) } else { Error::check(code, None) }
}

fn channel(source: &Source, host: &Arc<str>, port: u16) -> Arc<Channel> {
    source.client.peers.channel(host, port, Purpose::TopicRequests("mirror-coordinators"))
}

/// Returns a channel to each of the source's brokers.
pub(crate) fn brokers(source: &Source) -> Vec<Arc<Channel>> {
    source.brokers().brokers().iter().map(|broker| channel(source, &broker.host, broker.port)).collect()
}

/// Whether a broker that is connected serves an API in one of these versions.
pub(crate) fn serves(broker: &Channel, api: ApiKey, versions: (i16, i16)) -> bool {
    broker.versions().is_some_and(|known| known.shared(api.key(), versions).is_some())
}

pub(super) async fn coordinator(source: &Source, kind: KeyType, key: &Name) -> Result<Arc<Channel>, Error> {
    let request = FindCoordinatorRequest { key: key.clone(), key_type: kind as i8, ..Default::default() };
    let response = source.brokers().any().await?.request(3, TIMEOUT, request).await?;
    Error::check(response.error_code, None)?;
    let port = u16::try_from(response.port).map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
    Ok(channel(source, &response.host, port))
}

/// Whether a request went to a broker that is not the coordinator. Some servers list every key on every broker.
pub(super) fn is_misdirected<T>(answer: &Result<T, Error>) -> bool {
    answer.as_ref().is_err_and(|error| error.code() == ErrorCode::NotCoordinator)
}

/// Reads a group's [`offsets`] or [`share_offsets`] from its coordinator.
pub(super) async fn position(
    source: &Source,
    group: &Name,
    is_share: bool,
    stable: bool,
) -> Result<Position, Error> {
    let broker = coordinator(source, KeyType::Group, group).await?;
    let groups = std::slice::from_ref(group);
    let mut found = if is_share {
        share_offsets(source, &broker, groups).await
    } else {
        offsets(&broker, groups, stable).await
    };
    found.pop().expect("each group has an answer")
}

/// Lists the groups that a broker coordinates. Before Kafka 2.6 their states are empty.
pub(crate) async fn list_groups(broker: &Arc<Channel>) -> Result<Vec<ListedGroup>, Error> {
    let response = broker.request(i16::MAX, TIMEOUT, ListGroupsRequest::default()).await?;
    Error::check(response.error_code, None).map(|()| response.groups)
}

/// Refreshes the source's broker list, and lists the groups of every broker.
pub(super) async fn all_groups(source: &Source) -> Result<Vec<ListedGroup>, Error> {
    source.metadata(Some(&[])).await?;
    Ok(try_join_all(brokers(source).iter().map(list_groups)).await?.concat())
}

/// Lists the source's config resources of one kind (KIP-1142). A group is listed only if it has settings.
pub(crate) async fn configured(source: &Source, kind: ResourceKind) -> Result<SortedSet<Name>, Error> {
    let broker = source.brokers().any().await?;
    let resource_types = match kind {
        _ if serves(&broker, ApiKey::ListConfigResources, (1, i16::MAX)) => vec![kind.code()],
        // Version 0 has no filter by type, and lists only client metrics subscriptions.
        ResourceKind::ClientMetrics => Vec::new(),
        _ => return Err(ErrorCode::UnsupportedVersion.into()),
    };
    let response = broker.request(i16::MAX, TIMEOUT, ListConfigResourcesRequest { resource_types }).await?;
    Error::check(response.error_code, None)?;
    Ok(response.config_resources.into_iter().map(|one| one.resource_name).collect())
}

/// Returns those of a broker's classic groups that have members.
pub(crate) async fn with_members(broker: &Arc<Channel>, groups: &[Name]) -> Result<Vec<Name>, Error> {
    let mut found = Vec::new();
    for part in groups.chunks(KEYS_MAX) {
        let request = DescribeGroupsRequest { groups: part.to_vec(), ..Default::default() };
        let described = broker.request(i16::MAX, TIMEOUT, request).await?.groups;
        found.extend(described.into_iter().filter(|one| !one.members.is_empty()).map(|one| one.group_id));
    }
    Ok(found)
}

/// Reads the offsets of each of a broker's groups. With `stable`, offsets that an open transaction may replace are
/// reported as unknown.
pub(crate) async fn offsets(
    broker: &Arc<Channel>,
    groups: &[Name],
    stable: bool,
) -> Vec<Result<Position, Error>> {
    if let Err(error) = broker.connect(TIMEOUT).await {
        return vec![Err(error); groups.len()];
    }
    let require_stable = stable && serves(broker, ApiKey::OffsetFetch, (7, BATCHED.1));
    let mut all = Vec::new();
    for part in groups.chunks(KEYS_MAX) {
        if !serves(broker, ApiKey::OffsetFetch, BATCHED) {
            let one = |group: &Name| {
                let request = OffsetFetchRequest {
                    group_id: group.clone(),
                    topics: None,
                    require_stable,
                    ..Default::default()
                };
                let response = broker.request(BATCHED.0 - 1, TIMEOUT, request);
                async { response.await.and_then(|response| position!(response.error_code, response.topics)) }
            };
            all.extend(join_all(part.iter().map(one).collect::<Vec<_>>()).await);
            continue;
        }
        let group =
            |id: &Name| OffsetFetchRequestGroup { group_id: id.clone(), topics: None, ..Default::default() };
        let request = OffsetFetchRequest {
            groups: part.iter().map(group).collect(),
            require_stable,
            ..Default::default()
        };
        let response = broker.request(BATCHED.1, TIMEOUT, request).await;
        all.extend(in_order(
            part,
            response.map(|response| {
                response
                    .groups
                    .into_iter()
                    .map(|one| (one.group_id, position!(one.error_code, one.topics)))
                    .collect()
            }),
        ));
    }
    all
}

/// Reads the start offsets of each of a broker's share groups.
///
/// The start offset that Kafka reports can trail the last acknowledgements. So if a partition's lag is 0, its end
/// offset is used instead. The lag is read again after the end offset, so that no new record is skipped.
pub(crate) async fn share_offsets(
    source: &Source,
    broker: &Arc<Channel>,
    groups: &[Name],
) -> Vec<Result<Position, Error>> {
    let first = stored_share_offsets(broker, groups).await;
    let drained: SortedSet<TopicPartition> = first.iter().flatten().flat_map(Position::drained).collect();
    if drained.is_empty() {
        return first;
    }
    let partitions: Vec<_> = drained.iter().map(by_name).collect();
    let lookup = Lookup { is_committed: true, ..Lookup::at(LATEST) };
    let ends = source.client.offsets(&partitions, lookup, Retry::within(TIMEOUT / 10)).await;
    let ends: SortedMap<_, _> = drained.into_iter().zip(ends).collect();
    let mut all = stored_share_offsets(broker, groups).await;
    for position in all.iter_mut().flatten() {
        for at in position.drained() {
            if let (Some(start), Some(Ok(end))) = (position.offsets.get_mut(&at), ends.get(&at)) {
                start.offset = start.offset.max(*end);
            }
        }
    }
    all
}

async fn stored_share_offsets(broker: &Arc<Channel>, groups: &[Name]) -> Vec<Result<Position, Error>> {
    let mut all = Vec::new();
    for part in groups.chunks(KEYS_MAX) {
        let group = |id: &Name| DescribeShareGroupOffsetsRequestGroup { group_id: id.clone(), topics: None };
        let request = DescribeShareGroupOffsetsRequest { groups: part.iter().map(group).collect() };
        let response = broker.request(i16::MAX, TIMEOUT, request).await.map(|response| {
            let answers = response.groups.into_iter().map(|group| {
                let mut position = Position::default();
                for topic in &group.topics {
                    for one in &topic.partitions {
                        let start = CopiedOffset {
                            offset: one.start_offset,
                            leader_epoch: LeaderEpoch::NONE,
                            metadata: Name::default(),
                        };
                        position.add(&topic.topic_name, one.partition_index, one.error_code, start);
                        let at = TopicPartition::new(topic.topic_name.clone(), one.partition_index.0);
                        position.lags.extend((one.lag >= 0).then_some((at, one.lag)));
                    }
                }
                (group.group_id, check_group(group.error_code).map(|()| position))
            });
            answers.collect()
        });
        all.extend(in_order(part, response));
    }
    all
}

/// Returns the answer for each group. A group that the source has left out gets an error, so that it does not look like
/// a group without offsets.
fn in_order(
    groups: &[Name],
    mut answers: Result<SortedMap<Name, Result<Position, Error>>, Error>,
) -> Vec<Result<Position, Error>> {
    let answer = |group: &Name| match &mut answers {
        Ok(answers) => answers.remove(group).unwrap_or(Err(ErrorCode::UnknownServerError.into())),
        Err(error) => Err(error.clone()),
    };
    groups.iter().map(answer).collect()
}

/// Lists the transactional ids that a broker coordinates.
pub(crate) async fn list_transactions(broker: &Arc<Channel>) -> Result<Vec<Name>, Error> {
    let response = broker.request(i16::MAX, TIMEOUT, ListTransactionsRequest::default()).await?;
    Error::check(response.error_code, None)?;
    Ok(response.transaction_states.into_iter().map(|one| one.transactional_id).collect())
}

/// Describes those of a broker's transactional ids that exist.
pub(super) async fn transactions(
    broker: &Arc<Channel>,
    ids: &[Name],
    unused_since: Millis,
) -> Result<Vec<Import>, Error> {
    let mut all = Vec::new();
    for part in ids.chunks(10 * KEYS_MAX) {
        let request = DescribeTransactionsRequest { transactional_ids: part.to_vec() };
        for one in broker.request(i16::MAX, TIMEOUT, request).await?.transaction_states {
            if one.error_code == ErrorCode::TransactionalIdNotFound || &*one.transaction_state == "Dead" {
                continue;
            }
            Error::check(one.error_code, None)?;
            let status = Status::ALL.into_iter().find(|status| status.name() == &*one.transaction_state);
            all.push(Import {
                id: one.transactional_id,
                producer: Producer { id: one.producer_id, epoch: one.producer_epoch },
                status: status.unwrap_or(Status::Ongoing),
                timeout_ms: one.transaction_timeout_ms,
                started: Millis(one.transaction_start_time_ms),
                unused_since,
            });
        }
    }
    Ok(all)
}

/// Like [`transactions`], but asks the coordinator of each id.
pub(super) async fn find_transactions(
    source: &Source,
    ids: &[Name],
    unused_since: Millis,
) -> Result<Vec<Import>, Error> {
    let mut all = Vec::new();
    for part in ids.chunks(KEYS_MAX) {
        let lookups = part.iter().map(|id| async move {
            let broker = coordinator(source, KeyType::Transaction, id).await?;
            transactions(&broker, std::slice::from_ref(id), unused_since).await
        });
        for found in join_all(lookups).await {
            all.extend(found?);
        }
    }
    Ok(all)
}

/// How a transaction is ended.
#[derive(Clone, Copy)]
pub(super) struct Ending {
    pub(super) commit: bool,
    pub(super) raises_epoch: bool,
}

/// Ends a transaction as its producer would. Returns the producer's next id and epoch.
pub(super) async fn end_transaction(
    broker: &Arc<Channel>,
    id: &Name,
    producer: Producer,
    Ending { commit, raises_epoch }: Ending,
) -> Result<Producer, Error> {
    broker.connect(TIMEOUT).await?;
    if raises_epoch && !serves(broker, ApiKey::EndTxn, (RAISES_EPOCH, RAISES_EPOCH)) {
        return Err(ErrorCode::UnsupportedVersion.into());
    }
    let request = EndTxnRequest {
        transactional_id: id.clone(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        committed: commit,
    };
    let version = if raises_epoch { RAISES_EPOCH } else { RAISES_EPOCH - 1 };
    let response = broker.request(version, TIMEOUT, request).await?;
    Error::check(response.error_code, None)?;
    Ok(if raises_epoch {
        Producer { id: response.producer_id, epoch: response.producer_epoch }
    } else {
        producer
    })
}

/// Aborts an open transaction, and raises its producer's epoch by one.
pub(super) async fn abort_transaction(
    broker: &Arc<Channel>,
    id: &Name,
    producer: Producer,
    timeout_ms: i32,
) -> Result<(), Error> {
    match end_transaction(broker, id, producer, Ending { commit: false, raises_epoch: true }).await {
        Err(error) if error.code() == ErrorCode::UnsupportedVersion => {}
        ended => return ended.map(drop),
    }
    // Before Kafka 4.0, only InitProducerId aborts and raises the epoch. It begins the abort and answers
    // `CONCURRENT_TRANSACTIONS`. Do not retry, since that would raise the epoch again.
    let request = InitProducerIdRequest {
        transactional_id: Some(id.clone()),
        transaction_timeout_ms: timeout_ms,
        producer_id: producer.id,
        producer_epoch: producer.epoch,
    };
    match broker.request(i16::MAX, TIMEOUT, request).await?.error_code {
        ErrorCode::ConcurrentTransactions => Ok(()),
        code => Error::check(code, None),
    }
}

/// Reads all ACLs of kinds that this release knows.
pub(crate) async fn acls(source: &Source) -> Result<Vec<Acl>, Error> {
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let response = source.brokers().any().await?.request(i16::MAX, TIMEOUT, request).await?;
    Error::check(response.error_code, None)?;
    let all = response.resources.iter().flat_map(|of| {
        of.acls.iter().map(|one| SourceAcl {
            resource: of.resource_type,
            pattern: of.pattern_type,
            name: of.resource_name.to_string(),
            principal: one.principal.to_string(),
            host: one.host.to_string(),
            operation: one.operation,
            permission: one.permission_type,
        })
    });
    Ok(all.filter_map(|acl| parse_acl(&acl)).collect())
}

/// Returns the (group, user) pairs of these groups of users that are declared at the source, but not `here`.
pub(crate) async fn missing_members(
    source: &Source,
    here: &ClusterState,
    groups: SortedSet<&str>,
) -> Result<Vec<(String, String)>, Error> {
    if groups.is_empty() {
        return Ok(Vec::new());
    }
    let users = match source.brokers().any().await?.request(i16::MAX, TIMEOUT, DescribeUserGroups {}).await {
        // Only Chronik has declared members.
        Err(error) if error.code() == ErrorCode::UnsupportedVersion => return Ok(Vec::new()),
        reply => reply?.result.map_err(|refusal| refusal.code)?,
    };
    let all = users
        .into_iter()
        .flat_map(|(user, of)| of.declared.into_iter().map(move |group| (group, user.clone())));
    let is_missing = |(group, user): &(String, String)| {
        groups.contains(group.as_str())
            && here.groups_of(user).is_none_or(|own| !own.declared.contains(group))
    };
    Ok(all.filter(is_missing).collect())
}
