//! The Kerberos tickets with which this node logs in to others, without blocking a network thread.
//!
//! Only the first connection to a node waits for the KDC. From then on a thread replaces that node's ticket in time.

use std::sync::Arc;

use anyhow::Result;
use chronik_config::ListenerSecurity;
use chronik_net::kerberos::{OwnTickets, Settings};
use tokio::sync::Mutex;

/// This node's tickets for one of its peers' listeners.
pub(crate) struct Tickets {
    pub(crate) own: Arc<OwnTickets>,
    settings: Settings,
    /// Held while a ticket is fetched, so that a silent KDC occupies one thread, however many connections wait.
    fetching: Arc<Mutex<()>>,
}

impl Tickets {
    pub(crate) fn new(settings: Settings) -> Tickets {
        Tickets { own: Arc::default(), settings, fetching: Arc::default() }
    }

    /// Waits until a ticket for `host` is held. If the future is dropped, a fetch that has begun goes on.
    pub(crate) async fn obtain(&self, listener: &Arc<ListenerSecurity>, host: &str) -> Result<()> {
        self.own.keep_fresh(Arc::clone(&self.settings))?;
        if self.own.held(host).is_some() {
            return Ok(());
        }
        let turn = Arc::clone(&self.fetching).lock_owned().await;
        let (own, listener, host) = (Arc::clone(&self.own), Arc::clone(listener), host.to_owned());
        let fetch = move || {
            let _turn = turn;
            own.get(&listener.sasl, &host).map(drop)
        };
        tokio::task::spawn_blocking(fetch).await?
    }
}
