//! Finds out whether this voter is a copy of one that runs.
//!
//! A copy has the voter's node id and directory id, so the other voters would count its fetches and votes as the
//! original's, and two majorities could form. They call a voter at its address in the voter set. So a starting voter
//! asks at that address, before it listens itself, and before it sends anything else. The original may be starting
//! too, so the voter goes on asking until such a question reaches the voter itself.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_client::peers::{Peers, Purpose};
use chronik_metadata::cluster::ResourceKind;
use chronik_raft::Address;
use chronik_runtime::backoff::Backoff;
use chronik_runtime::env::Dial;
use chronik_runtime::wait::run_until;
use chronik_types::ErrorCode;
use chronik_wire::messages::describe_configs_request::DescribeConfigsResource;
use chronik_wire::messages::{DescribeClusterRequest, DescribeConfigsRequest};

use super::Quorum;

/// The longest that the question delays a start, as when the address still leads to a container that is gone.
const TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE: Backoff = Backoff::from_millis(200, 2000);
const CLIENT_ID: &str = "find-original";
/// DescribeCluster's endpoint type for controllers.
const CONTROLLERS: i8 = 2;

impl Quorum {
    /// Notes who has sent DescribeCluster to a controller listener.
    pub fn note_asker(&self, client_id: &str) {
        self.holds_address.fetch_or(client_id == CLIENT_ID, Ordering::AcqRel);
    }

    /// Repeats [`Quorum::find_original`] until it is known who has this voter's address.
    pub async fn await_original(&self, dial: Dial) -> Option<Address> {
        let mut pause = PAUSE;
        while !self.holds_address.load(Ordering::Acquire) && self.lock().raft.shared_address().is_some() {
            pause.sleep(&*self.env).await;
            if let Some(address) = self.find_original(Arc::clone(&dial)).await {
                return Some(address);
            }
        }
        None
    }

    /// Returns this voter's address if another process with this node's ids answers there. `dial` connects to controllers.
    pub async fn find_original(&self, dial: Dial) -> Option<Address> {
        let (address, cluster_id) = {
            let state = self.lock();
            (state.raft.shared_address()?, state.controller_options.cluster.cluster_id.clone())
        };
        let tasks = self.tasks.child();
        let peers = Peers::foreign(Arc::clone(&self.env), Arc::clone(&tasks), CLIENT_ID, Arc::new(dial));
        let channel = peers.channel(&address.host, address.port, Purpose::Quorum);
        let of_cluster = DescribeClusterRequest { endpoint_type: CONTROLLERS, ..Default::default() };
        // A node describes no other node's settings, so an answer confirms the node id.
        let resource = DescribeConfigsResource {
            resource_type: ResourceKind::Broker.code(),
            resource_name: address.id.to_string().into(),
            configuration_keys: Some(vec!["node.id".into()]),
        };
        let of_node = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let is_same = async {
            let cluster = channel.request(i16::MAX, TIMEOUT, of_cluster).await.ok()?;
            let node = channel.request(i16::MAX, TIMEOUT, of_node).await.ok()?;
            Some(*cluster.cluster_id == *cluster_id && node.results.first()?.error_code == ErrorCode::None)
        };
        let is_same = run_until(is_same, self.env.sleep(TIMEOUT)).await.flatten();
        tasks.cancel();
        (is_same == Some(true) && !self.holds_address.load(Ordering::Acquire)).then_some(address)
    }
}
