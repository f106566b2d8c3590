//! The client of a mirror's source. It needs only a client's rights there.
//!
//! Every Metadata response is checked for the source's cluster id. While the id is wrong, no request is routed to a
//! partition's leader.

use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::cluster::Cluster;
use chronik_client::Error;
use chronik_client::metadata::{Bootstrap, MetadataRoute};
use chronik_client::peers::{Connector, Peers};
use chronik_client::route::{Broker, Leader, PartitionRef, Route, TopicRef};
use chronik_client::topic_client::{NAMED_MAX, TopicClient};
use chronik_config::MirrorConfig;
use chronik_runtime::tasks::Tasks;
use chronik_runtime::wait::Wait;
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, Name, NodeId, TopicPartition};
use chronik_wire::messages::MetadataResponse;
use futures_util::future::BoxFuture;

/// The request timeout. It is long because the source may have to read from tiered storage.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout of a Metadata request, after which another broker of the source is asked.
const METADATA_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Source {
    /// Reaches the leaders of the source's partitions.
    pub(crate) client: TopicClient,
    route: Arc<CheckedRoute>,
    connector: Arc<dyn Connector>,
    client_id: String,
}

struct CheckedRoute {
    route: Arc<MetadataRoute>,
    own_id: Name,
    ids: Mutex<Ids>,
}

#[derive(Default)]
struct Ids {
    expected: Option<Name>,
    /// The cluster id in the last Metadata response.
    found: Option<Name>,
}

impl Source {
    /// Connects on first use. Its connections run in `tasks`.
    pub(crate) fn new(cluster: &Cluster, tasks: &Arc<Tasks>, config: &MirrorConfig) -> Source {
        let connector = Arc::new(cluster.env.dial(&config.client));
        let client_id = format!("chronik-mirror-{}", config.name);
        let peers =
            Peers::foreign(Arc::clone(&cluster.env), Arc::clone(tasks), &client_id, connector.clone());
        let bootstrap = Bootstrap {
            servers: config.servers.iter().filter_map(|server| server.parse().ok()).collect(),
            local: None,
            uses_known_brokers: true,
            timeout: METADATA_TIMEOUT,
            user: "mirror-metadata",
        };
        let route = Arc::new(CheckedRoute {
            route: MetadataRoute::new(Arc::clone(&peers), bootstrap),
            own_id: Arc::clone(&cluster.cluster_id),
            ids: Mutex::new(Ids { expected: config.cluster_id.clone(), found: None }),
        });
        let client =
            TopicClient { peers, route: route.clone(), user: "mirror", request_timeout: TIMEOUT, rack: None };
        Source { client, route, connector, client_id }
    }

    /// Returns further channels with the same login, whose connections end with `tasks`.
    pub(crate) fn peers_in(&self, cluster: &Cluster, tasks: &Arc<Tasks>) -> Arc<Peers> {
        Peers::foreign(
            Arc::clone(&cluster.env),
            Arc::clone(tasks),
            &self.client_id,
            Arc::clone(&self.connector),
        )
    }

    /// The id of this cluster.
    pub(crate) fn own_id(&self) -> &str {
        &self.route.own_id
    }

    pub(crate) fn expect_id(&self, id: Option<Name>) {
        self.route.ids.lock().expected = id;
    }

    /// The source's brokers. Call [`Source::metadata`] or [`Source::refresh`] first, which check the cluster id.
    pub(crate) fn brokers(&self) -> &MetadataRoute {
        &self.route.route
    }

    /// Describes the given topics, or all. The result is cached for routing only if topics are given.
    pub(crate) async fn metadata(&self, topics: Option<&[Name]>) -> Result<MetadataResponse, Error> {
        let topics: Option<Vec<_>> =
            topics.map(|topics| topics.iter().cloned().map(TopicRef::Name).collect());
        self.route.fetch(topics.as_deref()).await
    }

    /// Looks up the leaders of these topics.
    pub(crate) async fn refresh(&self, topics: impl IntoIterator<Item = Name>) -> Result<(), Error> {
        self.route.refresh(topics.into_iter().map(TopicRef::Name).collect()).await
    }

    /// Returns a partition's leader from the cached metadata.
    pub(crate) fn leader(&self, partition: &PartitionRef) -> Result<Leader, Error> {
        self.route.leader(partition)
    }
}

impl CheckedRoute {
    async fn fetch(&self, topics: Option<&[TopicRef]>) -> Result<MetadataResponse, Error> {
        let response = self.route.fetch_keeping(topics).await?;
        self.ids.lock().found.clone_from(&response.cluster_id);
        self.check().map(|()| response)
    }

    fn check(&self) -> Result<(), Error> {
        let message = match &*self.ids.lock() {
            Ids { found: Some(found), .. } if *found == self.own_id => {
                "the source's address leads to a cluster with this cluster's id".to_owned()
            }
            Ids { found: Some(found), expected: Some(expected) } if found != expected => {
                format!("the source's address leads to the cluster {found}, and no longer to {expected}")
            }
            _ => return Ok(()),
        };
        Err(Error::Refused { code: ErrorCode::InconsistentClusterId, message: Some(message.into()) })
    }
}

impl Route for CheckedRoute {
    fn leader(&self, partition: &PartitionRef) -> Result<Leader, Error> {
        self.check().and_then(|()| self.route.leader(partition))
    }

    fn broker(&self, id: NodeId) -> Option<Broker> {
        self.check().ok().and_then(|()| self.route.broker(id))
    }

    fn changed(&self) -> Arc<Wait> {
        self.route.changed()
    }

    fn refresh(&self, topics: Vec<TopicRef>) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            for part in topics.chunks(NAMED_MAX) {
                self.fetch(Some(part)).await?;
            }
            Ok(())
        })
    }
}

/// Refers to a partition by topic name, since the topic may have a different id at the source.
pub(crate) fn by_name(at: &TopicPartition) -> PartitionRef {
    TopicRef::Name(at.topic.clone()).partition(at.partition)
}

/// Describes a failed request to the source for an operator.
pub(crate) fn explain(error: &Error) -> String {
    match error {
        Error::Refused { code: ErrorCode::InconsistentClusterId, message: Some(message) } => {
            message.to_string()
        }
        Error::Refused { code, message: Some(message) } => format!("the source answers {code}: {message}"),
        Error::Refused { code, message: None } => format!("the source answers {code}"),
        Error::Call { .. } | Error::InvalidRecords { .. } => error.to_string(),
        Error::NoLeader => "the partition has no leader at the source".to_owned(),
        Error::Missing => "the source has no such partition".to_owned(),
    }
}
