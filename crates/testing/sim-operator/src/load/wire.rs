//! One client's connections, and what it knows of leaders and coordinators.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_admin::Address;
use chronik_client::peers::Connector;
use chronik_runtime::env::{Env, Link};
use chronik_types::{ErrorCode, Name, NodeId, SortedMap, TopicId};
use chronik_wire::client::{decode_response, encode_request};
use chronik_wire::messages::metadata_request::MetadataRequestTopic;
use chronik_wire::messages::{FindCoordinatorRequest, MetadataRequest, RequestMessage};

use crate::ledger::Failure;
use crate::terminal::{TIMEOUT, Terminal};

/// `key_type` of FindCoordinator.
pub const GROUP: i8 = 0;
pub const TRANSACTION: i8 = 1;

/// Where the partitions of a topic are.
#[derive(Clone)]
pub struct Route {
    pub name: Name,
    pub id: TopicId,
    /// The in-sync replicas of each partition, the leader first.
    pub partitions: Vec<Vec<Address>>,
    pub brokers: SortedMap<NodeId, Address>,
}

impl Route {
    /// Returns each partition with its leader.
    pub fn leaders(&self) -> impl Iterator<Item = (i32, &Address)> {
        (0..).zip(self.partitions.iter().map(|replicas| &replicas[0]))
    }
}

/// The connections of one client to one cluster.
pub struct Wire {
    pub env: Arc<dyn Env>,
    /// How long the client waits for a response.
    pub(crate) timeout: Duration,
    connector: Arc<dyn Connector>,
    servers: Vec<Address>,
    links: SortedMap<String, Box<dyn Link>>,
    route: Option<Route>,
    coordinator: Option<Address>,
}

/// Turns an error code into a result.
///
/// # Errors
/// The code is an error.
pub fn check(what: &'static str, code: ErrorCode) -> Result<(), Failure> {
    if code.is_none() { Ok(()) } else { Err(Failure::Refused(what, code)) }
}

/// Returns the only entry of a response's list.
///
/// # Errors
/// The list is empty.
pub fn only<T>(entries: impl IntoIterator<Item = T>) -> Result<T, Failure> {
    entries.into_iter().next().ok_or_else(|| Failure::Lost("a response is empty".to_owned()))
}

impl Wire {
    pub(crate) fn new(terminal: &Terminal) -> Wire {
        Wire {
            env: terminal.platform.env(),
            timeout: TIMEOUT,
            connector: terminal.connector(),
            servers: terminal.servers.clone(),
            links: SortedMap::new(),
            route: None,
            coordinator: None,
        }
    }

    /// Forgets the leaders and the coordinator, so that they are looked up again.
    pub fn forget_routes(&mut self) {
        self.route = None;
        self.coordinator = None;
    }

    /// Forgets the routes and the connections, which a restart may have closed since their last use.
    pub fn reset(&mut self) {
        self.forget_routes();
        self.links.clear();
    }

    pub(crate) fn is_connected(&self, to: &Address) -> bool {
        self.links.contains_key(&to.to_string())
    }

    /// Sends a request, and waits for its response.
    ///
    /// # Errors
    /// The connection fails, or no response arrives in time.
    pub async fn call<R: RequestMessage>(
        &mut self,
        to: &Address,
        version: i16,
        request: R,
    ) -> Result<R::Response, Failure> {
        let frame = encode_request(version, 0, "load", &request).expect("the version has these fields");
        drop(request);
        let response = self.exchange(to, R::API, frame).await?;
        Ok(decode_response::<R>(version, response).expect("a broker's response can be read").1)
    }

    async fn exchange(&mut self, to: &Address, api: &str, frame: Bytes) -> Result<Bytes, Failure> {
        let known = self.links.remove(&to.to_string());
        let connector = Arc::clone(&self.connector);
        let exchange = async move {
            let mut link = match known {
                Some(link) => link,
                None => connector.connect(to, TIMEOUT).await?,
            };
            link.send(frame);
            let response = poll_fn(|cx| link.poll_receive(cx)).await;
            response.map(|response| (link, response))
        };
        let lost = |reason: String| Failure::Lost(format!("{api} at {to}: {reason}"));
        let exchanged = self.env.timeout(self.timeout, exchange).await;
        let exchanged = exchanged.ok_or_else(|| lost("no response".to_owned()))?;
        let (link, response) = exchanged.map_err(|error| lost(error.to_string()))?;
        self.links.insert(to.to_string(), link);
        Ok(response)
    }

    /// Sends a request to the next bootstrap server, and to others while they cannot be reached.
    ///
    /// # Errors
    /// No server answers.
    pub async fn call_any<R: RequestMessage + Clone>(
        &mut self,
        version: i16,
        request: R,
    ) -> Result<R::Response, Failure> {
        let mut tries = self.servers.len();
        loop {
            self.servers.rotate_left(1);
            tries -= 1;
            match self.call(&self.servers[0].clone(), version, request.clone()).await {
                Err(_) if tries > 0 => {}
                outcome => return outcome,
            }
        }
    }

    /// Returns the route of a topic.
    ///
    /// # Errors
    /// No broker answers, the topic does not exist, or a partition has no leader.
    pub async fn route(&mut self, topic: &str) -> Result<Route, Failure> {
        if let Some(route) = self.route.as_ref().filter(|route| &*route.name == topic) {
            return Ok(route.clone());
        }
        let topics = Some(vec![MetadataRequestTopic { name: Some(topic.into()), ..Default::default() }]);
        let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        let response = self.call_any(12, request).await?;
        let mut found = only(response.topics)?;
        check("Metadata", found.error_code)?;
        let address = |id: &NodeId| {
            let broker = response.brokers.iter().find(|broker| broker.node_id == *id)?;
            Some(Address { host: broker.host.to_string(), port: u16::try_from(broker.port).ok()? })
        };
        found.partitions.sort_by_key(|partition| partition.partition_index);
        let mut partitions = Vec::new();
        for partition in &found.partitions {
            let leader = address(&partition.leader_id);
            let leader = leader.ok_or(Failure::Refused("Metadata", ErrorCode::LeaderNotAvailable))?;
            let followers = partition.isr_nodes.iter().filter(|id| **id != partition.leader_id);
            partitions.push(std::iter::once(leader).chain(followers.filter_map(address)).collect());
        }
        let brokers =
            response.brokers.iter().filter_map(|one| Some((one.node_id, address(&one.node_id)?))).collect();
        Ok(self.route.insert(Route { name: topic.into(), id: found.topic_id, partitions, brokers }).clone())
    }

    /// Returns the coordinator of the client's group or transactional id.
    ///
    /// # Errors
    /// No broker answers, or FindCoordinator returns an error.
    pub async fn coordinator(&mut self, key_type: i8, key: Name) -> Result<Address, Failure> {
        if let Some(address) = &self.coordinator {
            return Ok(address.clone());
        }
        let request = FindCoordinatorRequest { key_type, coordinator_keys: vec![key], ..Default::default() };
        let found = only(self.call_any(4, request).await?.coordinators)?;
        check("FindCoordinator", found.error_code)?;
        let address = Address { host: found.host.to_string(), port: found.port as u16 };
        Ok(self.coordinator.insert(address).clone())
    }
}
