//! Connects a node to the others, with the settings that are in force for their listeners.

use std::sync::Arc;

use anyhow::{Context, Result};
use arc_swap::ArcSwap;
use chronik_config::{BrokerConfig, ListenerSecurity, NodeConfig, SecurityConfig};
use chronik_net::identity::{Identity, Renewal};
use chronik_net::kerberos::OwnTickets;
use chronik_net::link;
use chronik_net::own_token::OwnToken;
use chronik_net::tcp::{self, Network};
use chronik_runtime::env::{ConnectionError, Destination, Link, Stage};
use chronik_runtime::network::Role;

/// This node's identities at its peers' listeners.
pub(crate) struct Connector {
    to_brokers: Arc<Identity>,
    to_controllers: Arc<Identity>,
    /// `replica.socket.receive.buffer.bytes`.
    replica_receive_bytes: Option<u32>,
    network: Arc<Network>,
}

type ListenerOf = fn(&SecurityConfig) -> Option<&Arc<ListenerSecurity>>;

impl Connector {
    /// Creates the connector. Blocks while tokens or a ticket are fetched, if any are needed.
    ///
    /// # Errors
    /// The token or Kerberos login that the controllers require cannot be obtained. This is fatal: otherwise a voter
    /// with an empty disk would consider all controllers unreachable, and skip asking whether they already know it
    /// ([`chronik_broker::check_may_format`]). A cluster's only controller needs no Kerberos login to start.
    pub(crate) fn new(
        node: &NodeConfig,
        in_force: &Arc<ArcSwap<BrokerConfig>>,
        network: Arc<Network>,
    ) -> Result<Connector> {
        let to_controllers = identity(in_force, SecurityConfig::of_controllers, "the controllers'");
        to_controllers.token().map(OwnToken::current).transpose().context("log in to the controllers")?;
        // Do not fail here on unusable Kerberos settings: GSSAPI is the default mechanism, so the operator may not have
        // chosen it. The validation of the configuration reports them.
        if let Some(listener) = (to_controllers.settings)()
            && !node.is_only_controller()
            && OwnTickets::is_needed(&listener)
            && OwnTickets::check(&listener.sasl).is_ok()
        {
            to_controllers.tickets.log_in(&listener.sasl).context("log in to the controllers")?;
        }
        Ok(Connector {
            to_brokers: identity(in_force, SecurityConfig::of_brokers, "the brokers'"),
            to_controllers,
            replica_receive_bytes: in_force.load().network.replica_receive_buffer.fixed(),
            network,
        })
    }

    /// Connects to a node, with TLS and SASL if its listener requires them.
    ///
    /// # Errors
    /// The host cannot be resolved, rejects the connection, fails certificate verification, or refuses the SASL login.
    pub(crate) async fn connect(
        &self,
        host: &str,
        port: u16,
        to: Destination,
    ) -> Result<Box<dyn Link>, ConnectionError> {
        let connect = async {
            let receive_bytes = if to == Destination::Broker { self.replica_receive_bytes } else { None };
            let stream = link::open(host, port, receive_bytes).await?;
            tcp::detect_silence(&stream).map_err(|error| link::broken(Stage::Connect, &error))?;
            let (identity, role) = match to {
                Destination::Port => return Ok(link::over(stream)),
                Destination::Broker => (Arc::clone(&self.to_brokers), Role::Broker),
                Destination::Controller => (Arc::clone(&self.to_controllers), Role::Controller),
            };
            let link = identity.encrypt(stream, host, Some(self.network.meter(role, host, port))).await?;
            identity.log_in(link, host.to_owned(), Renewal::Background).await
        };
        connect
            .await
            .map_err(|error| ConnectionError { reason: format!("{host}:{port}: {}", error.reason), ..error })
    }
}

fn identity(in_force: &Arc<ArcSwap<BrokerConfig>>, listener: ListenerOf, whose: &str) -> Arc<Identity> {
    let in_force = Arc::clone(in_force);
    let identity = Identity::new(whose, Arc::new(move || listener(&in_force.load().security).cloned()));
    if let Some(Err(error)) = identity.token().map(OwnToken::current) {
        tracing::warn!(error = format!("{error:#}"), "this node cannot log in at {whose} listener");
    }
    identity
}
