//! Connects a broker to a mirror's source cluster, using the mirror's client settings.
//!
//! Whoever may create a mirror writes those settings, and chooses the server that gets the credentials. The settings
//! may therefore use only the node's secrets folder and, for MSK, the node's AWS credentials. The settings are read
//! again for every connection, on a thread that may block. Tokens and tickets are kept for as long as the resolved
//! settings stay the same.

mod folder;
mod msk;
mod settings;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use chronik_client::login;
use chronik_config::hide_url_passwords;
use chronik_runtime::env::{ConnectionError, Dial, Link, Stage};
use chronik_runtime::network::Role;
use tokio::sync::Mutex;

use crate::identity::{Identity, Peer, Renewal};
use crate::sigv4::AwsKeys;
use crate::tcp::Network;
use folder::Folder;
use settings::Settings;

/// A connection that was idle for this long is replaced before its next request. Load balancers forget idle connections
/// without telling either side, Azure's after four minutes.
const IDLE_MAX: Duration = Duration::from_mins(3);

/// What a node's static configuration lets its mirrors use.
pub struct Allowed {
    /// `chronik.mirrors.secrets.dir`.
    pub secrets_dir: Option<PathBuf>,
    /// `chronik.mirrors.aws.hosts`.
    pub aws_hosts: Vec<Arc<str>>,
    /// Fetches the node's AWS credentials for a region. It may block.
    pub aws_keys: fn(&str) -> Result<AwsKeys>,
    /// Measures the mirrors' connections.
    pub network: Arc<Network>,
}

/// The client settings of one mirror, and the identity that was last built from them.
struct Source {
    allowed: Arc<Allowed>,
    client: String,
    identity: Option<Arc<Identity>>,
    node_keys: msk::NodeKeys,
}

/// Returns a function that connects with the settings in `client`, the text of a properties file. Reads nothing until
/// that function is called.
pub fn dial(allowed: Arc<Allowed>, client: &str) -> Dial {
    let source =
        Source { allowed, client: client.to_owned(), identity: None, node_keys: msk::NodeKeys::default() };
    let source = Arc::new(Mutex::new(source));
    Arc::new(move |host, port, timeout| {
        Box::pin(connect(Arc::clone(&source), host.to_owned(), port, timeout))
    })
}

async fn connect(
    source: Arc<Mutex<Source>>,
    host: String,
    port: u16,
    timeout: Duration,
) -> Result<Box<dyn Link>, ConnectionError> {
    let failed = |reason: &str| ConnectionError::new(Stage::Login, hide_url_passwords(reason));
    // With this lock, a secrets folder that hangs blocks only one thread, however many connections wait.
    let mut source = source.lock_owned().await;
    let meter = source.allowed.network.meter(Role::Source, &host, port);
    let target = host.clone();
    let prepared =
        tokio::task::spawn_blocking(move || chronik_runtime::panics::catch(|| source.prepare(&target))?)
            .await;
    let prepared = prepared.unwrap_or_else(|error| Err(error.into()));
    let (identity, signed) =
        prepared.map_err(|error| failed(&format!("the mirror's client settings: {error:#}")))?;
    let link = identity.open(&host, port, timeout, Some(meter)).await?;
    let link = match signed {
        Some(signed) => login::log_in(link, Box::new(signed)),
        None => identity.log_in(link, host, Renewal::Background).await,
    };
    let link = link.map_err(|error| failed(&error.reason))?;
    Ok(Box::new(SourceLink { link, used_at: Instant::now(), is_logged_in: false }))
}

impl Source {
    /// Reads the settings. Returns the identity for connecting to `host`, and a signed login if IAM is used. Blocks.
    fn prepare(&mut self, host: &str) -> Result<(Arc<Identity>, Option<msk::Login>)> {
        let Settings { security, iam } =
            Settings::read(&self.client, Folder(self.allowed.secrets_dir.as_deref()))?;
        let signed = iam.map(|iam| iam.login(host, &self.allowed, &mut self.node_keys)).transpose()?;
        let is_current = |known: &&Arc<Identity>| (known.settings)().is_some_and(|known| *known == security);
        let identity = match self.identity.as_ref().filter(is_current) {
            // Reload changed key and trust stores here, so that the handshake does not do it on a network thread.
            Some(known) => known.check_stores().map(|()| Arc::clone(known))?,
            None => Identity::of_client(Peer::Source, Arc::new(security))?,
        };
        self.identity = Some(Arc::clone(&identity));
        Ok((identity, signed))
    }
}

struct SourceLink {
    link: Box<dyn Link>,
    used_at: Instant,
    /// Whether the first response after the SASL exchange has arrived.
    is_logged_in: bool,
}

impl Link for SourceLink {
    fn send(&mut self, frame: Bytes) {
        self.used_at = Instant::now();
        self.link.send(frame);
    }

    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, ConnectionError>> {
        if self.is_logged_in {
            return self.link.poll_receive(cx);
        }
        // The login may still be running. The source chooses SCRAM's iteration count, so hashing the password can take
        // long, and must not delay this thread's other tasks.
        let received = crate::scheduler::block_in_place(|| self.link.poll_receive(cx));
        self.is_logged_in = received.is_ready();
        received
    }

    fn is_retired(&self) -> bool {
        self.link.is_retired() || self.used_at.elapsed() >= IDLE_MAX
    }
}
