//! Caches TLS keys and certificates, and reloads them when the configuration names other stores or a file changes.
//! Files are checked on use, at most once a second. Open connections keep the keys they started with.
//!
//! If the new stores are unusable, the error is logged and the old ones stay in use.

use std::fs;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::stores::{self, Stores};
use anyhow::{Context, Result};
use chronik_config::{ClientAuth, TlsConfig};
use parking_lot::Mutex;
use rustls::{ClientConfig, ServerConfig};
use tokio::time::Instant;

/// The minimum time between checks for changed files.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A rustls configuration for one side of a connection: server or client.
pub trait Side: Sized {
    /// Builds the configuration from `stores`.
    ///
    /// # Errors
    /// The stores do not fit the settings.
    fn make(stores: &Stores, config: &TlsConfig) -> Result<Arc<Self>>;
}

impl Side for ServerConfig {
    fn make(stores: &Stores, config: &TlsConfig) -> Result<Arc<ServerConfig>> {
        stores.for_server(config)
    }
}

impl Side for ClientConfig {
    fn make(stores: &Stores, config: &TlsConfig) -> Result<Arc<ClientConfig>> {
        stores.for_client(config)
    }
}

/// The keys and certificates of one side of a listener.
pub struct Material<S> {
    listener: Arc<str>,
    /// Whether nodes use this listener to connect to each other.
    is_between_nodes: bool,
    in_use: Mutex<Option<InUse<S>>>,
}

struct InUse<S> {
    /// `None` if the new settings cannot be applied and keeping the old ones would admit clients that are now
    /// forbidden.
    made: Option<Arc<S>>,
    stores: Arc<Stores>,
    /// The settings from which `stores` were read.
    config: TlsConfig,
    tried: Attempt,
    checked_at: Instant,
}

/// The settings and file stamps of the last load attempt, successful or not.
struct Attempt {
    config: TlsConfig,
    stamps: Vec<Stamp>,
}

impl<S> InUse<S> {
    fn made(&self) -> Result<Arc<S>> {
        self.made.clone().context("client certificates are required, and the trust store cannot be used")
    }
}

/// A file's modification time and size, used to detect changes.
type Stamp = Option<(SystemTime, u64)>;

impl<S: Side> Material<S> {
    /// Creates an empty cache. The stores are read on first use.
    pub fn new(listener: &Arc<str>, is_between_nodes: bool) -> Material<S> {
        Material { listener: Arc::clone(listener), is_between_nodes, in_use: Mutex::new(None) }
    }

    /// Returns the stores in use, which may be older than their files.
    pub fn stores(&self) -> Option<Arc<Stores>> {
        self.in_use.lock().as_ref().map(|known| Arc::clone(&known.stores))
    }

    /// Returns the rustls configuration to use now, reloading the stores if needed.
    ///
    /// # Errors
    /// The stores cannot be loaded, and there is no fallback: no stores were loaded before, or the old stores cannot
    /// verify the client certificates that are now required.
    pub fn current(&self, config: &TlsConfig) -> Result<Arc<S>> {
        let mut in_use = self.in_use.lock();
        let Some(known) = &mut *in_use else {
            let stamps = stamps(config);
            let stores = Arc::new(Stores::read(config)?);
            let made = S::make(&stores, config)?;
            let tried = Attempt { config: config.clone(), stamps };
            let config = config.clone();
            let checked_at = Instant::now();
            *in_use = Some(InUse { made: Some(Arc::clone(&made)), stores, config, tried, checked_at });
            return Ok(made);
        };
        let now = Instant::now();
        let is_other = known.tried.config != *config;
        if !is_other && now < known.checked_at + CHECK_INTERVAL {
            return known.made();
        }
        known.checked_at = now;
        let stamps = stamps(config);
        if !is_other && known.tried.stamps == stamps {
            return known.made();
        }
        known.tried = Attempt { config: config.clone(), stamps };
        match self.successor(known, config) {
            Ok((made, stores)) => {
                known.made = Some(made);
                known.stores = Arc::new(stores);
                known.config = config.clone();
                tracing::info!(listener = %self.listener, "new keys and certificates are in use");
            }
            Err(error) => {
                tracing::error!(
                    listener = %self.listener,
                    error = format!("{error:#}"),
                    "new keys and certificates cannot be used; the old ones stay in use"
                );
                // Apply new settings such as `ssl.client.auth` to the old stores, instead of waiting for the file to be
                // fixed.
                let asks_more = config.client_auth == ClientAuth::Required
                    && known.config.client_auth != config.client_auth;
                let fallback = if asks_more { None } else { known.made.take() };
                known.made = S::make(&known.stores, config).ok().or(fallback);
            }
        }
        known.made()
    }

    fn successor(&self, known: &InUse<S>, config: &TlsConfig) -> Result<(Arc<S>, Stores)> {
        let stores = Stores::read(config)?;
        let made = S::make(&stores, config)?;
        // Only files replaced in place need this check. Stores named by a config change were checked when it was
        // requested.
        if (&known.config.keystore, &known.config.truststore) == (&config.keystore, &config.truststore) {
            stores.may_replace(&known.stores, config, self.is_between_nodes)?;
        }
        Ok((made, stores))
    }
}

fn stamps(config: &TlsConfig) -> Vec<Stamp> {
    let stamp =
        |path: Arc<str>| fs::metadata(&*path).ok().and_then(|data| Some((data.modified().ok()?, data.len())));
    stores::files(config).map(stamp).collect()
}
