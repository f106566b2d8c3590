//! FindCoordinator (10), versions 0-6.
//!
//! v1 adds the key type, v3 is flexible, v4 batches several keys (KIP-699), v5 adds `TRANSACTION_ABORTABLE`, v6 share
//! partitions, whose key is `group:topic id:partition`. A key's coordinator is the leader of its partition of
//! `__consumer_offsets`, `__transaction_state` or `__share_group_state`. The first authorized request creates the topic
//! and waits for that. Without a live leader, or without enough brokers to create the topic, the error is
//! `COORDINATOR_NOT_AVAILABLE`. An unknown key type or a malformed key gets `INVALID_REQUEST`.

use chronik_broker_core::cluster::Cluster;
use chronik_broker_core::coordinators::topics::CoordinatorTopic;
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::share::SharePartitionKey;
use chronik_types::{ErrorCode, Name, NodeId};
use chronik_wire::messages::find_coordinator_response::Coordinator;

use crate::client::Client;
use crate::context::RequestContext;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

/// The error for a key that has no coordinator.
#[derive(Clone, Copy)]
struct Missing {
    code: ErrorCode,
    why: &'static str,
}

super::serve!(FindCoordinatorRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let cluster = context.cluster();
    let version = context.header.version;
    let keys = if version >= 4 { request.coordinator_keys } else { vec![request.key] };
    let permitted: Vec<_> = keys.iter().map(|key| authorize(&context, request.key_type, key)).collect();
    let created = match permitted.iter().find_map(|permitted| permitted.ok()) {
        Some(topic) => context.coordinators().topics.ensure(topic).await,
        None => Ok(()),
    };
    let created = created.map_err(|code| Missing { code, why: UNAVAILABLE });
    let mut coordinators = keys.into_iter().zip(permitted).map(|(key, permitted)| {
        let found =
            permitted.and_then(|topic| created.and_then(|()| find(cluster, &context.client, topic, &key)));
        coordinator(key, found, if version >= 4 { "" } else { "NONE" })
    });
    if version >= 4 {
        return Response { coordinators: coordinators.collect(), ..Default::default() };
    }
    let one = coordinators.next().expect("older versions have one key");
    let Coordinator { node_id, host, port, error_code, error_message, .. } = one;
    Response { error_code, error_message, node_id, host, port, ..Default::default() }
}

/// Authorizes the lookup and returns the internal topic for the key's type.
fn authorize(context: &RequestContext, kind: i8, key: &str) -> Result<CoordinatorTopic, Missing> {
    let refused = |code| Missing { code, why: "The client may not ask for this coordinator." };
    let (topic, resource) = match kind {
        GROUP => (CoordinatorTopic::GROUPS, ResourceType::Group),
        TRANSACTION => (CoordinatorTopic::TRANSACTIONS, ResourceType::TransactionalId),
        SHARE if context.header.version >= 6 => {
            context.authorize_cluster(Operation::ClusterAction).map_err(refused)?;
            let why = "The key of a share partition is groupId:topicId:partition.";
            let malformed = Missing { code: ErrorCode::InvalidRequest, why };
            return SharePartitionKey::parse(key).map(|_| CoordinatorTopic::SHARE_STATE).ok_or(malformed);
        }
        _ => {
            let why = "Coordinators of this kind are not served.";
            return Err(Missing { code: ErrorCode::InvalidRequest, why });
        }
    };
    context.authorize(Operation::Describe, resource, key).map_err(refused)?;
    Ok(topic)
}

const UNAVAILABLE: &str = "No broker serves as this coordinator yet. Try again.";

fn find(
    cluster: &Cluster,
    client: &Client,
    topic: CoordinatorTopic,
    key: &str,
) -> Result<Coordinator, Missing> {
    let image = cluster.image();
    let unavailable = || Missing { code: ErrorCode::CoordinatorNotAvailable, why: UNAVAILABLE };
    let leader = topic.leader(&image.state, key).ok_or_else(unavailable)?;
    let broker = image.state.broker(leader).filter(|broker| !broker.fenced).ok_or_else(unavailable)?;
    let (host, port) = client.address_of(cluster, &image.state, broker).ok_or_else(unavailable)?;
    Ok(Coordinator { node_id: leader, host, port: port.into(), ..Default::default() })
}

/// Builds one key's result. `no_error` is the message on success, which in Kafka differs between batched and single-key
/// versions.
fn coordinator(key: Name, found: Result<Coordinator, Missing>, no_error: &str) -> Coordinator {
    match found {
        Ok(found) => Coordinator { key, error_message: Some(no_error.into()), ..found },
        Err(missing) => Coordinator {
            key,
            node_id: NodeId::NONE,
            host: Name::default(),
            port: -1,
            error_code: missing.code,
            error_message: Some(missing.why.into()),
        },
    }
}
