//! The page `/v1/broker-state/`. Strimzi's operator reads it from a pod that is not ready, to avoid restarting a broker
//! that is recovering its logs.
//!
//! The port uses the TLS keys of the controller listener, or else of the inter-broker listener. It requires a client
//! certificate if that listener does.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use axum::Router;
use axum::routing::get;
use chronik_broker::Node;
use chronik_config::{BrokerConfig, Endpoint, NodeConfig};
use chronik_console::response;
use hyper::StatusCode;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use crate::listener::guard::{Admitted, Guard};
use crate::listener::registry_listener::Stream;
use crate::{http, listener};

const KEY: &str = "chronik.broker.state.listener";
const CONNECTIONS_MAX: usize = 8;
const CONNECTION_TIME_MAX: Duration = Duration::from_secs(5);

/// The bound port.
pub(crate) struct Page {
    socket: TcpListener,
    guard: Guard,
    /// The listener whose TLS keys this port uses.
    lender: Endpoint,
}

impl Page {
    /// Binds the port, if one is configured.
    pub(crate) fn bind(node: &NodeConfig, now: &BrokerConfig) -> Result<Option<Page>> {
        let Some((host, port)) = &node.broker_state_listener else { return Ok(None) };
        let between_brokers =
            node.listeners.broker.iter().find(|own| own.listener == node.listeners.inter_broker);
        let lender = node.listeners.controller.first().or(between_brokers).context(KEY)?.clone();
        ensure!(
            lender.protocol.has_tls(),
            "{KEY} takes its keys from the listener {}, which has no TLS",
            lender.listener
        );
        let socket = TcpListener::from_std(listener::open(host, *port, &now.network, KEY)?)?;
        Ok(Some(Page { socket, guard: Guard::new(&lender, &now.security)?, lender }))
    }

    pub(crate) async fn serve(self, node: Arc<Node>) {
        let page = Arc::new(self);
        let turns = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        while let Ok(turn) = Arc::clone(&turns).acquire_owned().await {
            let Ok((stream, _)) = page.socket.accept().await else {
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };
            let page = Arc::clone(&page);
            let here = Arc::clone(&node);
            node.tasks().spawn_connection(async move {
                if let Ok(Err(error)) =
                    tokio::time::timeout(CONNECTION_TIME_MAX, page.answer(stream, here)).await
                {
                    tracing::debug!(%error, "the broker's state was not delivered");
                }
                drop(turn);
            });
        }
    }

    async fn answer(&self, stream: TcpStream, node: Arc<Node>) -> Result<()> {
        let from = stream.peer_addr()?.ip();
        let config = node.config();
        let admitted = self.guard.admit(stream, config.security.listener(&self.lender.listener)).await?;
        let Admitted::Tls(tls, _) = admitted else { return Ok(()) };
        let state = get(|| async move {
            response::typed(StatusCode::OK, "application/json", document(node.broker_state()))
        });
        let routes = Router::new().route("/v1/broker-state", state.clone()).route("/v1/broker-state/", state);
        Ok(http::serve_connection(Box::new(Stream::new(*tls)), from, false, routes).await?)
    }
}

fn document(state: u8) -> String {
    let mut document = serde_json::json!({ "brokerState": state });
    // State 2 is Kafka's `RECOVERY`. Strimzi's operator logs these counts, but the node does not track them, so they
    // are -1.
    if state == 2 {
        document["recoveryState"] =
            serde_json::json!({ "remainingLogsToRecover": -1, "remainingSegmentsToRecover": -1 });
    }
    document.to_string()
}
