//! Keeps the Kerberos acceptor of each listener up to date with its keytab and with `krb5.conf`. The files are read
//! periodically, and early when a ticket has an unknown key. If they become unusable, the old keys stay in use.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use chronik_broker_core::cluster::Cluster;
use chronik_config::SaslConfig;
use chronik_runtime::env::Env;
use chronik_runtime::wait::{Changes, WaitOrDeadline};
use chronik_security::sasl::kerberos::{Acceptor, Keytab, Krb5Conf, Krb5Entry};
use chronik_types::SortedMap;
use chronik_types::lock::Mutex;

/// The minimum time between two reads, so that clients cannot force frequent ones.
const READ_PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest wait for the next read of the files, once [`READ_PAUSE_MIN`] has passed. This bounds how long a removed
/// key is accepted.
const REFRESH_AFTER: Duration = Duration::from_secs(9);
/// How long a login waits for the files.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The acceptors, by listener.
#[derive(Default)]
pub(crate) struct Keytabs(Mutex<SortedMap<Arc<str>, Arc<Source>>>);

struct Source {
    sasl: SaslConfig,
    acceptor: ArcSwapOption<Acceptor>,
    /// Notified when a login's ticket needs a key that the acceptor lacks.
    missed: Changes,
    /// Notified after each attempt to read the files.
    read: Changes,
}

impl Keytabs {
    /// Returns a listener's acceptor. If the acceptor lacks the key for the ticket in `token`, first waits for the next
    /// read of the files.
    pub(crate) async fn acceptor(
        &self,
        cluster: &Cluster,
        listener: &str,
        sasl: &SaslConfig,
        token: &[u8],
    ) -> Option<Arc<Acceptor>> {
        let source = self.source(cluster, listener, sasl);
        let read = source.read.next();
        if source.acceptor.load().as_ref().is_none_or(|known| known.lacks_key_for(token)) {
            source.missed.notify();
            cluster.wait_for(&read, WAIT_MAX).await;
        }
        source.acceptor.load_full()
    }

    fn source(&self, cluster: &Cluster, listener: &str, sasl: &SaslConfig) -> Arc<Source> {
        let mut sources = self.0.lock();
        if let Some(known) = sources.get(listener).filter(|known| known.sasl == *sasl) {
            return Arc::clone(known);
        }
        let (acceptor, missed, read) = Default::default();
        let source = Arc::new(Source { sasl: sasl.clone(), acceptor, missed, read });
        sources.insert(listener.into(), Arc::clone(&source));
        cluster.tasks.spawn(follow(Arc::clone(&cluster.env), listener.to_owned(), Arc::clone(&source)));
        source
    }
}

/// Keeps reading the keytab and `krb5.conf` for `source`. Ends when a change of settings has replaced `source`.
async fn follow(env: Arc<dyn Env>, listener: String, source: Arc<Source>) {
    let mut in_use = None;
    let mut failure = None;
    while Arc::strong_count(&source) > 1 {
        // Subscribe first, so that a miss during the read or the pause causes another read.
        let missed = source.missed.next();
        let outcome = load(&*env, &source.sasl, &mut in_use).await;
        let before = std::mem::replace(&mut failure, outcome.as_ref().err().cloned());
        match outcome {
            Ok(None) => {}
            Ok(Some(acceptor)) => {
                tracing::info!(listener, principal = %acceptor.service(), "the keytab was read");
                source.acceptor.store(Some(Arc::new(acceptor)));
            }
            Err(_) if failure == before => {}
            Err(reason) => {
                tracing::warn!(listener, reason, "the keytab cannot be used; any old keys stay in use");
            }
        }
        source.read.notify();
        env.sleep(READ_PAUSE_MIN).await;
        WaitOrDeadline { wait: &missed, deadline: &mut env.sleep(REFRESH_AFTER) }.await;
    }
}

/// Returns a new acceptor, or `None` if `krb5.conf` and the keytab still have the contents recorded in `in_use`.
async fn load(
    env: &dyn Env,
    sasl: &SaslConfig,
    in_use: &mut Option<[Bytes; 2]>,
) -> Result<Option<Acceptor>, String> {
    let text = env.read_krb5_conf().await?;
    let krb5 = Krb5Conf::parse(&String::from_utf8_lossy(&text));
    let entry = Krb5Entry::of(sasl, &krb5)?;
    let (principal, path) = entry.of_service()?;
    let files = [text, env.read_url(&format!("file://{path}"), None).await?];
    if in_use.as_ref() == Some(&files) {
        return Ok(None);
    }
    let keytab = Keytab::parse(&files[1]).map_err(|error| format!("{path}: {error}"))?;
    let acceptor = Acceptor::new(principal, &keytab, &krb5, &sasl.kerberos.rules)?;
    *in_use = Some(files);
    Ok(Some(acceptor))
}
