//! Caches the client metrics subscriptions of the metadata image, with their patterns compiled. The cache is refreshed
//! lazily, on a client's telemetry request, so metadata updates do no extra work.

use std::sync::Arc;

use chronik_broker_core::cluster::Cluster;
use chronik_config::Subscription;
use chronik_metadata::cluster::ResourceKind;
use chronik_types::lock::Mutex;
use chronik_types::{Name, Offset, SortedMap};
use imbl::OrdMap;

/// The end offset of the metadata image that was last checked for changes, and the compiled subscriptions.
#[derive(Default)]
pub(super) struct Subscriptions(Mutex<(Option<Offset>, Arc<Compiled>)>);

#[derive(Default)]
pub(super) struct Compiled {
    /// Increases whenever a subscription changes.
    pub(super) generation: u64,
    by_name: SortedMap<Name, Arc<Entry>>,
}

struct Entry {
    keys: OrdMap<Name, Name>,
    /// `None` if a Kafka controller has accepted a pattern that only Java understands.
    subscription: Option<Subscription>,
}

impl Compiled {
    pub(super) fn usable(&self) -> impl Iterator<Item = &Subscription> {
        self.by_name.values().filter_map(|entry| entry.subscription.as_ref())
    }
}

impl Subscriptions {
    pub(super) fn current(&self, cluster: &Cluster) -> Arc<Compiled> {
        let (seen, compiled) = &mut *self.0.lock();
        let image = cluster.image();
        if seen.replace(image.end) == Some(image.end) {
            return Arc::clone(compiled);
        }
        let configured = || image.state.configs_of(ResourceKind::ClientMetrics);
        if !configured().eq(compiled.by_name.iter().map(|(name, entry)| (name, &entry.keys))) {
            let entries = configured().map(|(name, keys)| {
                let unchanged = compiled.by_name.get(name).filter(|entry| entry.keys == *keys);
                (name.clone(), unchanged.cloned().unwrap_or_else(|| compile(cluster, name, keys)))
            });
            *compiled =
                Arc::new(Compiled { generation: compiled.generation + 1, by_name: entries.collect() });
        }
        Arc::clone(compiled)
    }
}

fn compile(cluster: &Cluster, name: &str, keys: &OrdMap<Name, Name>) -> Arc<Entry> {
    let subscription = Subscription::resolve(keys).inspect_err(|error| {
        tracing::warn!(name, %error, "a client metrics subscription matches no client here: change its pattern");
    });
    if cluster.options.http_listener.is_none() && cluster.options.telemetry.otlp.is_none() {
        tracing::warn!(
            name,
            "nobody can read the metrics of a client metrics subscription: set chronik.http.listener or \
             chronik.telemetry.otlp.url"
        );
    }
    Arc::new(Entry { keys: keys.clone(), subscription: subscription.ok() })
}
