//! Metadata (3), versions 0-13.
//!
//! v1 adds racks and the controller, v2 the cluster id, v4 lets the client forbid automatic creation, v5 adds offline
//! replicas, v7 leader epochs, v8 authorized operations, v9 is flexible, v10 adds topic ids, v11 drops the cluster's
//! operations (DescribeCluster has them), v12 looks topics up by id, v13 adds a top-level error.
//!
//! Leaders are probed for liveness before they are returned (`liveness_probe`). Brokers stay listed for a moment after
//! they are fenced (`recently_fenced`).
//!
//! A null topic list (or an empty one at v0) means all topics but the change feed (`__meta`), which Kafka does not
//! have. A missing topic is created if both client and broker allow that, and the response waits for the controller's
//! commit. A topic that the controller's policy forbids gets `POLICY_VIOLATION`. The response has no field for the
//! reason, so the broker logs it.
//!
//! Topics that the client may not describe are not listed. If named, they get `TOPIC_AUTHORIZATION_FAILED` whether or
//! not they exist.
//!
//! The topics are encoded straight from the image, and on another thread if they have many partitions.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::cluster::Cluster;
use chronik_broker_core::controller::create_topics::with_defaults;
use chronik_broker_core::coordinators::topics::CoordinatorTopic;
use chronik_broker_core::replicas::recently_fenced::serves_at;
use chronik_client::suspects::Address;
use chronik_metadata::acl::CLUSTER_NAME;
use chronik_metadata::cluster::{
    Broker, ClusterState, Partition, Topic, check_topic_name, is_internal_topic,
};
use chronik_metadata::image::MetadataImage;
use chronik_runtime::wait::WaitOrDeadline;
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, Name, NodeId, PartitionIndex, SortedSet, TopicId};
use chronik_wire::messages::CreateTopicsRequest;
use chronik_wire::messages::create_topics_request::CreatableTopic;
use chronik_wire::messages::metadata_request::MetadataRequestTopic;
use chronik_wire::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use chronik_wire::metadata::EncodedTopics;
use futures_util::future::select;

use super::topics::listed;
use crate::context::RequestContext;
use crate::forward;
use crate::reply::Reply;

/// How long a Metadata request waits for automatic topic creation.
const CREATION_TIMEOUT: Duration = Duration::from_secs(5);
/// A response with more partitions than this is encoded on another thread instead of the connection's.
const INLINE_PARTITIONS_MAX: usize = 2048;

super::serve!(MetadataRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Reply {
    let cluster = context.cluster();
    let version = context.header.version;
    // Versions 10 and 11 have a topic id field, but their responses require topic names.
    let has_name_only =
        |topic: &MetadataRequestTopic| topic.name.is_some() && topic.topic_id == TopicId::ZERO;
    if version < 12 && !request.topics.iter().flatten().all(has_name_only) {
        return invalid(request.topics.unwrap_or_default()).into();
    }
    let all =
        request.topics.is_none() || (version == 0 && request.topics.as_ref().is_some_and(Vec::is_empty));
    let mut wanted = by_id_or_name(request.topics.unwrap_or_default());
    let mut refused = Vec::new();
    refuse(&mut wanted, &mut refused, |wanted| may_describe(&context, wanted));
    let may_create = request.allow_auto_topic_creation || version < 4;
    if may_create && cluster.config.load().topics.auto_create {
        refuse(&mut wanted, &mut refused, |wanted| may_create_missing(&context, wanted));
        let forbidden = create_missing(&context, &wanted).await;
        refuse(&mut wanted, &mut refused, |wanted| match &wanted.name {
            Some(name) if forbidden.contains(name) => Err(ErrorCode::PolicyViolation),
            _ => Ok(()),
        });
    }
    let is_large = {
        let state = &context.image().state;
        let named =
            wanted.iter().filter_map(|wanted| found(state, wanted)).map(|topic| topic.partitions.len());
        (if all { state.partition_count() } else { named.sum() }) > INLINE_PARTITIONS_MAX
    };
    // For a large response, all brokers are probed. Nearly every broker leads one of its partitions, so collecting the
    // leaders would save nothing.
    let few = (!all && !is_large).then_some(&wanted[..]);
    context.shared.liveness_probes.confirm(leaders(&context.image().state, few)).await;
    let image = confirmed_image(cluster, few).await;
    let with_operations = request.include_topic_authorized_operations && version >= 8;
    let wanted = (!all).then_some(wanted);
    let encode = move |context: &RequestContext, state: &ClusterState| {
        View::new(state, context, with_operations).topics(wanted.as_deref(), &refused)
    };
    let topics = if is_large {
        let asking = context.clone();
        let image = Arc::clone(&image);
        context.compute(move |_| encode(&asking, &image.state)).await
    } else {
        encode(&context, &image.state)
    };
    let brokers = |is_listed: &dyn Fn(&Broker) -> bool| brokers(&context, &image.state, is_listed);
    let now = cluster.env.elapsed();
    let active = brokers(&Broker::is_active);
    let live = brokers(&|broker| context.replicas().recently_fenced.is_listed(broker, now));
    // Clients replace the addresses that they know with this list. If no broker is live, as when the whole cluster
    // stops, list this one, so that clients keep an address to retry.
    let brokers = if live.is_empty() { brokers(&|broker| broker.id == cluster.node_id()) } else { live };
    let controller_id = active.first().map_or(NodeId::NONE, |broker| broker.node_id);
    let cluster_id = Some(cluster.cluster_id.clone());
    let mut response = Response { brokers, cluster_id, controller_id, ..Default::default() };
    if (8..=10).contains(&version) && request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = context.permitted(ResourceType::Cluster, CLUSTER_NAME);
    }
    Reply::Metadata(Box::new((response, topics)))
}

/// Moves the topics that fail `check` from `wanted` to `refused`, with their error.
fn refuse(
    wanted: &mut Vec<MetadataRequestTopic>,
    refused: &mut Vec<MetadataResponseTopic>,
    check: impl Fn(&MetadataRequestTopic) -> Result<(), ErrorCode>,
) {
    wanted.retain(|topic| {
        let Err(code) = check(topic) else { return true };
        let answer = MetadataResponseTopic { error_code: code, ..Default::default() };
        refused.push(MetadataResponseTopic { name: topic.name.clone(), topic_id: topic.topic_id, ..answer });
        false
    });
}

fn may_describe(context: &RequestContext, wanted: &MetadataRequestTopic) -> Result<(), ErrorCode> {
    match &wanted.name {
        Some(name) => context.authorize_topic(Operation::Describe, name),
        None => match context.image().state.topic(wanted.topic_id) {
            Some(topic) => context.authorize_topic(Operation::Describe, &topic.name),
            None => Ok(()),
        },
    }
}

/// Checks that the topic exists or that the client may create it.
fn may_create_missing(context: &RequestContext, wanted: &MetadataRequestTopic) -> Result<(), ErrorCode> {
    let Some(name) = &wanted.name else { return Ok(()) };
    let is_there = context.image().state.topic_named(name).is_some();
    if is_there { Ok(()) } else { context.authorize_creation(name) }
}

/// Builds a response with `INVALID_REQUEST` for every topic and no brokers (`MetadataRequest.getErrorResponse`).
fn invalid(topics: Vec<MetadataRequestTopic>) -> Response {
    let topic = |topic: MetadataRequestTopic| MetadataResponseTopic {
        error_code: ErrorCode::InvalidRequest,
        name: Some(topic.name.unwrap_or_default()),
        topic_id: topic.topic_id,
        ..Default::default()
    };
    Response { topics: topics.into_iter().map(topic).collect(), ..Default::default() }
}

/// Deduplicates the requested topics, so that a small request cannot produce a huge response.
///
/// If any topic has an id, only ids are used and names are ignored (Kafka's consumer sends empty ones).
fn by_id_or_name(mut wanted: Vec<MetadataRequestTopic>) -> Vec<MetadataRequestTopic> {
    if wanted.iter().any(|topic| topic.topic_id != TopicId::ZERO) {
        wanted.retain(|topic| topic.topic_id != TopicId::ZERO);
        for topic in &mut wanted {
            topic.name = None;
        }
    }
    let mut seen = SortedSet::new();
    wanted.retain(|topic| seen.insert((topic.topic_id, topic.name.clone())));
    wanted
}

/// Returns the settings for an auto-created topic. Coordinator topics have their own
/// (`DefaultAutoTopicCreationManager.creatableTopic`). The other internal topics are created only by the part of the
/// broker that uses them.
fn to_create(context: &RequestContext, name: &str) -> Option<CreatableTopic> {
    if let Some(topic) = CoordinatorTopic::named(name) {
        return Some(context.coordinators().topics.wanted(topic));
    }
    let cluster = context.cluster();
    cluster.internal_topic(name).is_none().then(|| with_defaults(name, &cluster.config().topics))
}

/// Asks the controller to create the missing topics, and returns those that its policy forbids. The caller reads the
/// others from the image.
async fn create_missing(context: &RequestContext, wanted: &[MetadataRequestTopic]) -> SortedSet<Name> {
    let cluster = context.cluster();
    let image = cluster.image();
    let names = wanted.iter().filter_map(|wanted| wanted.name.as_deref());
    let missing =
        names.filter(|name| check_topic_name(name).is_ok() && image.state.topic_named(name).is_none());
    let topics: Vec<CreatableTopic> = missing.filter_map(|name| to_create(context, name)).collect();
    let mut forbidden = SortedSet::new();
    if topics.is_empty() {
        return forbidden;
    }
    let timeout_ms = CREATION_TIMEOUT.as_millis() as i32;
    let request = CreateTopicsRequest { topics, timeout_ms, ..Default::default() };
    let answer = match forward::create_topics(context, request).await {
        Ok(answer) => answer,
        Err(code) => {
            tracing::debug!(%code, "topics were not created automatically");
            return forbidden;
        }
    };
    let mut created = Vec::new();
    for topic in answer.topics {
        match topic.error_code {
            ErrorCode::None => {
                tracing::info!(topic = %*topic.name, "topic was created automatically");
                created.push(topic.name);
            }
            ErrorCode::PolicyViolation => {
                if let Some(left_out) = context.shared.refusals.take(cluster.env.elapsed()) {
                    let reason = topic.error_message.as_deref().unwrap_or_default();
                    tracing::info!(principal = %context.principal, reason, left_out, "topic was not created automatically");
                }
                forbidden.insert(topic.name);
            }
            code => tracing::debug!(topic = %*topic.name, %code, "topic was not created automatically"),
        }
    }
    // The response is built from this broker's image, so wait until the image has the new topics.
    cluster.await_topics(&created, CREATION_TIMEOUT).await;
    forbidden
}

/// Returns the leaders of the requested topics' partitions, or every broker if `wanted` is `None`.
fn leaders(state: &ClusterState, wanted: Option<&[MetadataRequestTopic]>) -> SortedSet<NodeId> {
    match wanted {
        None => state.brokers().map(|broker| broker.id).collect(),
        Some(wanted) => {
            let topics = wanted.iter().filter_map(|wanted| found(state, wanted));
            topics.flat_map(|topic| topic.partitions.values().map(|partition| partition.leader)).collect()
        }
    }
}

/// Returns the image to answer from. If a leader of the wanted topics (`None`: all) is suspected dead, first waits a
/// limited time for the controller to decide.
async fn confirmed_image(
    cluster: &Arc<Cluster>,
    wanted: Option<&[MetadataRequestTopic]>,
) -> Arc<MetadataImage> {
    let leads = |at: &Address| {
        let image = cluster.image();
        let is_there = |id| image.state.broker(id).is_some_and(|broker| serves_at(broker, at));
        let leads_in =
            |topic: &Arc<Topic>| topic.partitions.values().any(|partition| is_there(partition.leader));
        match wanted {
            None => image.state.brokers().any(|broker| serves_at(broker, at) && image.state.leads(broker.id)),
            Some(wanted) => wanted.iter().any(|wanted| found(&image.state, wanted).is_some_and(leads_in)),
        }
    };
    while let Some(suspicion) = cluster.suspects.suspicion(cluster.env.elapsed(), leads) {
        // Also check again after each new image: a broker with many partitions loses its leaderships in several steps,
        // so the wanted partitions may have new leaders before that broker is fenced.
        let loaded = cluster.images.next();
        let mut deadline = cluster.env.sleep(suspicion.at_most);
        let over = WaitOrDeadline { wait: &suspicion.over, deadline: &mut deadline };
        select(over, poll_fn(|cx| loaded.poll(cx))).await;
    }
    cluster.image()
}

fn found<'a>(state: &'a ClusterState, wanted: &MetadataRequestTopic) -> Option<&'a Arc<Topic>> {
    match &wanted.name {
        Some(name) => state.topic_named(name),
        None => state.topic(wanted.topic_id),
    }
}

fn brokers(
    context: &RequestContext,
    state: &ClusterState,
    is_listed: &dyn Fn(&Broker) -> bool,
) -> Vec<MetadataResponseBroker> {
    let listed = state.brokers().filter(|broker| is_listed(broker));
    let reachable = listed.filter_map(|broker| {
        let (host, port) = context.client.address_of(context.cluster(), state, broker)?;
        Some(MetadataResponseBroker {
            node_id: broker.id,
            host,
            port: i32::from(port),
            rack: broker.rack.clone(),
        })
    });
    reachable.collect()
}

/// The cluster as a client sees it.
pub(super) struct View<'a> {
    state: &'a ClusterState,
    context: &'a RequestContext,
    with_operations: bool,
    /// The unfenced brokers, sorted by id, each with whether it has the client's listener.
    unfenced: Vec<(NodeId, &'a Broker, bool)>,
}

impl<'a> View<'a> {
    /// Creates the view for a request's client. `with_operations` is set if it has asked for authorized operations.
    pub(super) fn new(
        state: &'a ClusterState,
        context: &'a RequestContext,
        with_operations: bool,
    ) -> View<'a> {
        let unfenced = state.brokers().filter(|broker| !broker.fenced).map(|broker| {
            (broker.id, &**broker, broker.endpoint(&context.client.peer.listener_name).is_some())
        });
        View { state, context, with_operations, unfenced: unfenced.collect() }
    }

    /// Returns an unfenced broker, and whether it has the client's listener.
    fn broker(&self, id: NodeId) -> Option<(&Broker, bool)> {
        let (_, broker, has_listener) =
            self.unfenced[self.unfenced.binary_search_by_key(&id, |it| it.0).ok()?];
        Some((broker, has_listener))
    }

    /// Encodes the wanted topics (`None`: all that the client may describe), and then the refused ones.
    fn topics(
        &self,
        wanted: Option<&[MetadataRequestTopic]>,
        refused: &[MetadataResponseTopic],
    ) -> EncodedTopics {
        let mut out = EncodedTopics::new(self.context.header.version);
        if wanted.is_none() {
            let is_seen = |topic: &&Arc<Topic>| self.context.may_describe(&topic.name);
            listed(self.state).filter(is_seen).for_each(|topic| self.topic(&mut out, topic));
        }
        for wanted in wanted.unwrap_or_default() {
            match found(self.state, wanted) {
                // Authorize again: the topic id may have been unknown when the request was first authorized.
                Some(topic) if wanted.name.is_none() && !self.context.may_describe(&topic.name) => {
                    let error_code = ErrorCode::TopicAuthorizationFailed;
                    out.push(&MetadataResponseTopic { error_code, ..self.missing(wanted) }, 0, |_| {});
                }
                Some(topic) => self.topic(&mut out, topic),
                None => out.push(&self.missing(wanted), 0, |_| {}),
            }
        }
        for topic in refused {
            out.push(topic, 0, |_| {});
        }
        out
    }

    fn missing(&self, wanted: &MetadataRequestTopic) -> MetadataResponseTopic {
        let missing = match &wanted.name {
            Some(name) if check_topic_name(name).is_err() => ErrorCode::InvalidTopicException,
            Some(_) => ErrorCode::UnknownTopicOrPartition,
            None => ErrorCode::UnknownTopicId,
        };
        MetadataResponseTopic {
            error_code: missing,
            name: wanted.name.clone(),
            topic_id: wanted.topic_id,
            is_internal: wanted.name.as_deref().is_some_and(is_internal_topic),
            topic_authorized_operations: wanted.name.as_ref().map_or(i32::MIN, |name| self.operations(name)),
            ..Default::default()
        }
    }

    /// Returns the client's authorized operations on a topic, or `i32::MIN` if it did not ask for them.
    fn operations(&self, name: &str) -> i32 {
        if self.with_operations { self.context.permitted(ResourceType::Topic, name) } else { i32::MIN }
    }

    fn topic(&self, out: &mut EncodedTopics, topic: &Topic) {
        let described = MetadataResponseTopic {
            name: Some(topic.name.clone()),
            topic_id: topic.id,
            is_internal: is_internal_topic(&topic.name),
            topic_authorized_operations: self.operations(&topic.name),
            ..Default::default()
        };
        let mut partitions = topic.partitions.iter();
        out.push(&described, topic.partitions.len(), |described| {
            let (index, partition) = partitions.next().expect("the partitions were counted");
            self.partition(*index, partition, described);
        });
    }

    fn partition(&self, index: PartitionIndex, partition: &Partition, out: &mut MetadataResponsePartition) {
        (out.error_code, out.leader_id) = self.leader(partition);
        (out.partition_index, out.leader_epoch) = (index, partition.leader_epoch);
        partition.replicas[..].clone_into(&mut out.replica_nodes);
        partition.isr[..].clone_into(&mut out.isr_nodes);
        out.offline_replicas.clear();
        out.offline_replicas.extend(self.offline(partition));
        if self.context.header.version == 0 {
            // Clients of this version expect every replica among the brokers of the response.
            let is_up = |id: &NodeId| self.broker(*id).is_some_and(|(_, has_listener)| has_listener);
            out.replica_nodes.retain(is_up);
            out.isr_nodes.retain(is_up);
            if out.error_code.is_none() && out.replica_nodes.len() < partition.replicas.len() {
                out.error_code = ErrorCode::ReplicaNotAvailable;
            }
        }
    }

    /// Returns the partition's error code and leader id. There is no leader if its broker is fenced or lacks the
    /// client's listener. A broker in controlled shutdown serves its partitions until they have moved.
    pub(super) fn leader(&self, partition: &Partition) -> (ErrorCode, NodeId) {
        match self.broker(partition.leader) {
            None => (ErrorCode::LeaderNotAvailable, NodeId::NONE),
            Some((_, false)) => (ErrorCode::ListenerNotFound, NodeId::NONE),
            Some((broker, true)) => (ErrorCode::None, broker.id),
        }
    }

    /// Returns the replicas on inactive brokers or in failed log directories (`KRaftMetadataCache.isReplicaOffline`). A
    /// leader in controlled shutdown counts as active.
    pub(super) fn offline(&self, partition: &Partition) -> impl Iterator<Item = NodeId> {
        let replicas = partition.replicas.iter().zip(partition.directories.iter());
        let offline = replicas.filter(|(node, directory)| {
            !self.broker(**node).is_some_and(|(it, _)| {
                (it.is_active() || it.id == partition.leader) && it.has_online_directory(**directory)
            })
        });
        offline.map(|(node, _)| *node)
    }
}
