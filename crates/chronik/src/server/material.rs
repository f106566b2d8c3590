//! Keys and certificates in use, and their successors: they are read again when the configuration names others, or when a file
//! has changed, which is checked at most once a second, when they are used. Connections that are open go on with what they
//! have.
//!
//! A successor that cannot be used is no reason to stop serving: it is logged, and the old ones stay.

use std::fs;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Result, bail};
use chronik_config::TlsConfig;
use chronik_security::tls::{self, Store};
use parking_lot::Mutex;
use rustls::{ClientConfig, ServerConfig};
use tokio::time::Instant;

use crate::stores;

/// Files are not looked at more often.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// What is made of keys and certificates for one side of a connection.
pub trait Side: Sized {
    /// Makes it.
    ///
    /// # Errors
    /// The stores cannot be read, or do not fit the settings.
    fn make(config: &TlsConfig) -> Result<(Arc<Self>, Option<Store>)>;
}

impl Side for ServerConfig {
    fn make(config: &TlsConfig) -> Result<(Arc<ServerConfig>, Option<Store>)> {
        let own = stores::own(config)?;
        let made = tls::for_server(config, own.as_ref(), stores::trust(config)?.as_ref())?;
        Ok((made, own))
    }
}

impl Side for ClientConfig {
    fn make(config: &TlsConfig) -> Result<(Arc<ClientConfig>, Option<Store>)> {
        Ok((stores::tls_of_client(config)?, None))
    }
}

/// See the module.
pub struct Material<S> {
    listener: Arc<str>,
    in_use: Mutex<Option<InUse<S>>>,
}

struct InUse<S> {
    made: Arc<S>,
    own: Option<Store>,
    /// What was tried last, successful or not.
    tried: (TlsConfig, Vec<Stamp>),
    looked: Instant,
}

/// When a file was changed, and its size: to detect a new one.
type Stamp = Option<(SystemTime, u64)>;

impl<S: Side> Material<S> {
    /// Nothing is read yet.
    pub fn new(listener: &Arc<str>) -> Material<S> {
        Material { listener: Arc::clone(listener), in_use: Mutex::new(None) }
    }

    /// What is to be used now.
    ///
    /// # Errors
    /// There was nothing yet, and it cannot be had.
    pub fn current(&self, config: &TlsConfig) -> Result<Arc<S>> {
        let mut in_use = self.in_use.lock();
        let Some(known) = &mut *in_use else {
            let stamps = stamps(config);
            let (made, own) = S::make(config)?;
            let tried = (config.clone(), stamps);
            *in_use = Some(InUse { made: Arc::clone(&made), own, tried, looked: Instant::now() });
            return Ok(made);
        };
        let now = Instant::now();
        let is_other = known.tried.0 != *config;
        if !is_other && now < known.looked + LOOK_INTERVAL {
            return Ok(Arc::clone(&known.made));
        }
        known.looked = now;
        let stamps = stamps(config);
        if !is_other && known.tried.1 == stamps {
            return Ok(Arc::clone(&known.made));
        }
        known.tried = (config.clone(), stamps);
        match S::make(config).and_then(|(made, own)| check_successor(known.own.as_ref(), own, config, made)) {
            Ok((made, own)) => {
                (known.made, known.own) = (made, own);
                tracing::info!(listener = %self.listener, "new keys and certificates are in use");
            }
            Err(error) => tracing::error!(
                listener = %self.listener,
                error = format!("{error:#}"),
                "new keys and certificates cannot be used; the old ones stay in use"
            ),
        }
        Ok(Arc::clone(&known.made))
    }
}

/// A new certificate must be the same node's, unless the configuration allows another (`ssl.allow.dn.changes`,
/// `ssl.allow.san.changes`).
fn check_successor<S>(
    before: Option<&Store>,
    own: Option<Store>,
    config: &TlsConfig,
    made: Arc<S>,
) -> Result<(Arc<S>, Option<Store>)> {
    if let (Some(before), Some(after)) =
        (before.and_then(Store::certificate), own.as_ref().and_then(Store::certificate))
    {
        if !config.may_change_name && before.subject != after.subject {
            bail!(
                "the certificate is for {}, the old one was for {}; ssl.allow.dn.changes=true allows that",
                after.name(),
                before.name()
            );
        }
        if !config.may_change_alternative_names && !after.has_names_of(&before) {
            bail!(
                "the certificate lacks alternative names that the old one had; ssl.allow.san.changes=true allows that"
            );
        }
    }
    Ok((made, own))
}

fn stamps(config: &TlsConfig) -> Vec<Stamp> {
    let stamp = |path| fs::metadata(path).ok().and_then(|data| Some((data.modified().ok()?, data.len())));
    stores::files(config).map(stamp).collect()
}
