//! Checks made before a node joins: the configured controllers must belong to its cluster, and a node with an empty
//! directory must not already be a known voter.
//!
//! A voter that lost its disk has lost its votes and the records it acknowledged. If it came back empty and voted, a
//! majority could elect a leader that misses committed records. So a node that would format its directory automatically
//! first asks the other voters, and in a static quorum refuses to start if they know it.
//!
//! With `controller.quorum.auto.join.enable`, an empty controller needs no `chronik format`. The first node in
//! `controller.quorum.bootstrap.servers` creates the cluster, but only once all the others have answered that they were
//! never in a cluster. In all other cases the node starts as an observer, and asks to become a voter.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use chronik_client::peers::{Peers, Purpose};
use chronik_config::NodeConfig;
use chronik_log::disk::Disk;
use chronik_runtime::env::Env;
use chronik_runtime::tasks::Tasks;
use chronik_types::{ErrorCode, SortedSet};
use chronik_wire::messages::vote_request::{PartitionData, TopicData};
use chronik_wire::messages::{DescribeClusterRequest, DescribeClusterResponse, VoteRequest};

use crate::cluster::Cluster;
use crate::start_error::StartError;
use crate::storage::{self, InitialVoters};

/// The timeout of a request to another controller. Only the node that may create the cluster asks an unreachable
/// controller again.
const TIMEOUT: Duration = Duration::from_millis(500);
const CONTROLLERS: i8 = 2;
/// How long the first controller waits before it asks the others again, and before it logs that it is waiting.
const ASK_INTERVAL: Duration = Duration::from_millis(200);
const WARN_INTERVAL: Duration = Duration::from_secs(10);

/// Checks with the controllers that a node without data may format its directory. Returns the initial voters with which
/// to format it, or `None` if they follow from the configuration. May wait until the other controllers are running.
///
/// # Errors
/// The controllers belong to another cluster, or already know this node as a voter.
pub async fn check_may_format(
    env: &Arc<dyn Env>,
    disk: &dyn Disk,
    config: &NodeConfig,
) -> Result<Option<InitialVoters>, StartError> {
    let is_formatted = |dir: &PathBuf| disk.exists(&dir.join("meta.properties")).unwrap_or(true);
    if is_formatted(&config.metadata_log_dir) {
        return Ok(None);
    }
    let tasks = Tasks::new(Arc::clone(env));
    let name = format!("chronik-{}", config.node_id);
    let peers = Peers::new(Arc::clone(env), Arc::clone(&tasks), name, Arc::default());
    let joins_by_itself = config.is_controller
        && config.quorum.auto_join
        && config.quorum.voters.is_empty()
        && config.cluster_id.is_some()
        && !storage::directories(config).iter().any(is_formatted);
    let verdict = match ask_controllers(&peers, config).await {
        Ok(()) if joins_by_itself => Ok(initial_voters(&**env, &peers, config).await),
        verdict => verdict.map(|()| None),
    };
    tasks.end().await;
    verdict
}

async fn ask_controllers(peers: &Peers, config: &NodeConfig) -> Result<(), StartError> {
    for (host, port) in other_controllers(config) {
        let Some(answer) = describe(peers, &host, port).await else { continue };
        let at = format!("{host}:{port}");
        if let Some(configured) = config.cluster_id.as_deref().filter(|id| **id != *answer.cluster_id) {
            return Err(StartError::Admission(format!(
                "the controller at {at} belongs to cluster {}, but cluster.id is {configured}: correct cluster.id, or \
                 controller.quorum.voters or controller.quorum.bootstrap.servers",
                &*answer.cluster_id
            )));
        }
        // In a dynamic quorum (KIP-853), a node that comes back empty does not vote until it is added again.
        let is_voter = config.is_controller && !config.quorum.voters.is_empty();
        if is_voter && answer.brokers.iter().any(|known| known.broker_id.0 == config.node_id.0) {
            return Err(StartError::Admission(format!(
                "{} is empty, but the controller at {at} knows node {} as a member of cluster {}: a voter that lost its \
                 disk must not vote, since it may have been one of those who held the latest committed metadata. If \
                 the directory is the wrong one, correct log.dirs or metadata.log.dir. If the disk is lost and the \
                 other voters are all intact, run `chronik format --cluster-id {}` on this node to let it start with an empty directory",
                config.metadata_log_dir.display(),
                config.node_id,
                &*answer.cluster_id,
                &*answer.cluster_id
            )));
        }
    }
    Ok(())
}

/// Decides whether this controller creates the cluster or joins it. Returns `None` if no other controller is
/// configured.
async fn initial_voters(env: &dyn Env, peers: &Peers, config: &NodeConfig) -> Option<InitialVoters> {
    let others = other_controllers(config);
    if others.is_empty() {
        return None;
    }
    let first = config.quorum.bootstrap_servers.first()?;
    if others.contains(first) {
        return Some(InitialVoters::Elsewhere);
    }
    let mut warned_at = env.elapsed();
    loop {
        let mut silent = Vec::new();
        for (host, port) in &others {
            match was_in_a_cluster(peers, config, host, *port).await {
                Some(true) => return Some(InitialVoters::Elsewhere),
                Some(false) => {}
                None => silent.push(format!("{host}:{port}")),
            }
        }
        if silent.is_empty() {
            tracing::info!("no other controller was ever in a cluster, so this one forms a new cluster");
            return Some(InitialVoters::Standalone);
        }
        if env.elapsed() >= warned_at + WARN_INTERVAL {
            warned_at = env.elapsed();
            let silent = silent.join(", ");
            tracing::warn!(
                silent,
                "the data directories are empty: waiting to hear whether the cluster exists"
            );
        }
        env.sleep(ASK_INTERVAL).await;
    }
}

/// Whether a controller has ever been in a cluster; `None` if it gives no usable answer. This sends a pre-vote for
/// epoch 0, which changes nothing. The response has the controller's own durable epoch, which is above 0 once it has
/// heard of a leader.
async fn was_in_a_cluster(peers: &Peers, config: &NodeConfig, host: &Arc<str>, port: u16) -> Option<bool> {
    let partition = PartitionData { replica_id: config.node_id, pre_vote: true, ..Default::default() };
    let topics = vec![TopicData { topic_name: "__cluster_metadata".into(), partitions: vec![partition] }];
    let cluster_id = config.cluster_id.as_deref().map(Into::into);
    let request = VoteRequest { cluster_id, topics, ..Default::default() };
    let answer = peers.channel(host, port, Purpose::Lifecycle).ask(TIMEOUT, move |_| request).await.ok()?;
    let partition = answer.topics.first()?.partitions.first()?;
    let is_from_raft = matches!(partition.error_code, ErrorCode::None | ErrorCode::FencedLeaderEpoch);
    is_from_raft.then_some(partition.leader_epoch.0 > 0)
}

/// Fails if all configured controllers have rejected this node's cluster id.
///
/// # Errors
/// They all belong to another cluster, so retrying cannot help.
pub(crate) async fn check_cluster_id(cluster: &Cluster) -> Result<(), StartError> {
    let asked = other_controllers(&cluster.options);
    let Some((host, port)) = cluster.quorum.contacts().of_another_cluster(&asked) else { return Ok(()) };
    let answer = describe(&cluster.peers, &host, port).await;
    let theirs =
        answer.map_or("another cluster".to_owned(), |answer| format!("cluster {}", &*answer.cluster_id));
    Err(StartError::Admission(format!(
        "the controller at {host}:{port} belongs to {theirs}, but the data in {} to cluster {}: correct \
         controller.quorum.voters or controller.quorum.bootstrap.servers if they name the wrong cluster, or else \
         log.dirs; if the directories were formatted with a wrong cluster id and hold nothing, remove them and correct \
         cluster.id",
        cluster.options.metadata_log_dir.display(),
        cluster.cluster_id
    )))
}

/// Returns the configured controllers other than this node.
pub fn other_controllers(config: &NodeConfig) -> Vec<(Arc<str>, u16)> {
    let voters = config.quorum.voters.iter().filter(|voter| voter.id != config.node_id);
    let voters = voters.map(|voter| (Arc::clone(&voter.host), voter.port));
    let own = |host: &str, port: u16| {
        let mut advertised = config.listeners.advertised_controller.iter();
        advertised.any(|own| *own.host == *host && own.port == port)
    };
    let servers = config.quorum.bootstrap_servers.iter().filter(|(host, port)| !own(host, *port));
    voters.chain(servers.cloned()).collect::<SortedSet<_>>().into_iter().collect()
}

/// Sends DescribeCluster to a controller; `None` if that fails.
async fn describe(peers: &Peers, host: &Arc<str>, port: u16) -> Option<DescribeClusterResponse> {
    let channel = peers.channel(host, port, Purpose::Lifecycle);
    let request = DescribeClusterRequest { endpoint_type: CONTROLLERS, ..Default::default() };
    let answer = channel.ask(TIMEOUT, move |_| request).await.ok()?;
    (answer.error_code == ErrorCode::None).then_some(answer)
}
