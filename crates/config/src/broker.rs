//! The typed broker configuration: limits and intervals.
//!
//! IncrementalAlterConfigs can change some of these keys at runtime, so the struct is resolved again whenever the
//! broker's configuration changes. Resolving cannot fail, because values were validated when they were set. The node's
//! identity and the settings that need a restart are in [`super::NodeConfig`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::security::of_listener;
use super::synonyms::effective;
use super::{
    CoordinatorConfig, Layers, NoOverrides, Scope, SecurityConfig, ShareConfig, TopicConfig,
    TransactionConfig, Value,
};

/// The broker settings that are not in [`super::NodeConfig`], including the dynamic ones.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerConfig {
    /// Connection and socket limits.
    pub network: NetworkConfig,
    /// Request limits.
    pub requests: RequestLimits,
    /// Topic creation and deletion.
    pub topics: TopicCreation,
    /// Intervals of background log maintenance.
    pub maintenance: MaintenanceConfig,
    /// Log compaction.
    pub cleaner: CleanerConfig,
    /// Replica fetching and ISR membership.
    pub replication: ReplicationConfig,
    /// Cordoned log directories, and moves between them.
    pub log_dirs: crate::LogDirsConfig,
    /// `quota.window.num` and `.size.seconds`: the sampling windows of client quotas.
    pub client_quota: QuotaWindows,
    /// `controller.quota.window.num` and `.size.seconds`.
    pub mutation_quota: QuotaWindows,
    /// The group coordinator's settings.
    pub groups: CoordinatorConfig,
    /// The transaction coordinator's settings.
    pub transactions: TransactionConfig,
    /// The settings of share groups, the share coordinator and dead-letter queues.
    pub shares: ShareConfig,
    /// Intervals, quotas and limits of tiered storage.
    pub tier: crate::TieringConfig,
    /// The configuration of a topic that has no overrides.
    pub defaults: TopicConfig,
    /// TLS and SASL of each listener.
    pub security: SecurityConfig,
}

/// Limits of one listener (KIP-402, KIP-612).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListenerLimits {
    /// `listener.name.NAME.max.connections`.
    pub connections_max: Option<u32>,
    /// `listener.name.NAME.max.connection.creation.rate`, per second.
    pub connection_rate_max: Option<u32>,
}

/// Limits of connections and sockets.
#[derive(Clone, Debug, PartialEq)]
pub struct NetworkConfig {
    /// `max.connections`.
    pub connections_max: u32,
    /// `max.connections.per.ip`.
    pub connections_per_ip_max: u32,
    /// `max.connections.per.ip.overrides`: host or address and its limit.
    pub connections_per_ip_overrides: Vec<(Arc<str>, u32)>,
    /// `max.connection.creation.rate`, per second.
    pub connection_rate_max: u32,
    /// Per-listener limits by listener name. They apply in addition to the broker-wide limits.
    pub listeners: BTreeMap<Arc<str>, ListenerLimits>,
    /// `connections.max.idle.ms`; with `None`, idle connections are never closed.
    pub idle_ms_max: Option<u64>,
    /// `socket.receive.buffer.bytes`; `None` uses the OS default.
    pub receive_buffer_bytes: Option<u32>,
    /// `socket.send.buffer.bytes`; `None` uses the OS default.
    pub send_buffer_bytes: Option<u32>,
    /// `socket.listen.backlog.size`.
    pub listen_backlog: u32,
    /// `socket.request.max.bytes`: the largest request.
    pub request_bytes_max: u32,
    /// `queued.max.request.bytes`: the broker stops reading from sockets once in-flight requests on all connections
    /// total this size. With `None` the node picks a limit.
    pub queued_request_bytes_max: Option<u64>,
}

/// Limits on requests and on the state they create (fetch sessions, producer ids).
#[derive(Clone, Debug, PartialEq)]
pub struct RequestLimits {
    /// `fetch.max.bytes`.
    pub fetch_bytes_max: u32,
    /// `max.incremental.fetch.session.cache.slots`.
    pub fetch_sessions_max: u32,
    /// `max.request.partition.size.limit`.
    pub describe_partitions_max: u32,
    /// `producer.id.expiration.ms`.
    pub producer_id_expiration_ms: u64,
    /// `producer.id.expiration.check.interval.ms`.
    pub producer_id_check_interval_ms: u64,
}

/// Settings for topic creation and deletion.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicCreation {
    /// `num.partitions`, if it is set on this node. A broker without it leaves the choice to the controller.
    pub num_partitions: Option<u32>,
    /// `default.replication.factor`, if it is set on this node. Otherwise the controller chooses.
    pub default_replication_factor: Option<u16>,
    /// `auto.create.topics.enable`.
    pub auto_create: bool,
    /// `delete.topic.enable`.
    pub delete_enabled: bool,
}

/// Intervals of background log maintenance, in milliseconds.
#[derive(Clone, Debug, PartialEq)]
pub struct MaintenanceConfig {
    /// `log.retention.check.interval.ms`.
    pub retention_check_interval_ms: u64,
    /// `log.flush.scheduler.interval.ms`.
    pub flush_check_interval_ms: u64,
    /// `log.flush.offset.checkpoint.interval.ms`.
    pub recovery_point_checkpoint_interval_ms: u64,
}

/// How logs are compacted.
#[derive(Clone, Debug, PartialEq)]
pub struct CleanerConfig {
    /// `log.cleaner.enable`.
    pub enable: bool,
    /// `log.cleaner.threads`: logs that are compacted at the same time.
    pub threads: u32,
    /// `log.cleaner.dedupe.buffer.size`: the total over all cleaner threads.
    pub dedupe_buffer_bytes: u64,
    /// `log.cleaner.io.buffer.load.factor`: how full the key table may get.
    pub load_factor: f64,
    /// `log.cleaner.io.buffer.size`: the size of one read.
    pub io_buffer_bytes: u64,
    /// `log.cleaner.io.max.bytes.per.second`: limits reads and writes combined.
    pub io_bytes_per_second: f64,
    /// `log.cleaner.backoff.ms`.
    pub backoff_ms: u64,
}

/// The sampling windows over which a quota's rate is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaWindows {
    /// The number of windows retained.
    pub count: u32,
    /// The length of each window.
    pub length: Duration,
}

pub(super) fn quota_windows(layers: &Layers<'_>, count: &str, seconds: &str) -> QuotaWindows {
    let read = Reader(layers);
    QuotaWindows { count: read.size(count) as u32, length: Duration::from_secs(read.size(seconds)) }
}

/// How replicas follow their leaders, and when they count as in sync.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplicationConfig {
    /// `num.replica.fetchers`: connections to each leader.
    pub fetchers: u32,
    /// `replica.fetch.backoff.ms`: the longest pause after a failed fetch.
    pub backoff_ms: u64,
    /// `replica.fetch.max.bytes`: the limit per partition in a fetch response.
    pub partition_bytes_max: u32,
    /// `replica.fetch.min.bytes`: the leader holds a fetch until this much data is available.
    pub bytes_min: u32,
    /// `replica.fetch.response.max.bytes`: the limit for a whole fetch response.
    pub response_bytes_max: u32,
    /// `replica.fetch.wait.max.ms`: how long a fetch waits for data.
    pub wait_ms: u64,
    /// `replica.socket.timeout.ms`: after this long without an answer the connection is given up.
    pub timeout_ms: u64,
    /// `replica.lag.time.max.ms`: a follower that has not caught up for this long is not in sync.
    pub lag_max_ms: u64,
    /// `replica.high.watermark.checkpoint.interval.ms`.
    pub checkpoint_interval_ms: u64,
    /// `leader.replication.throttled.rate`, bytes per second; `None` is without limit.
    pub leader_rate_max: Option<u64>,
    /// `follower.replication.throttled.rate`, bytes per second; `None` is without limit.
    pub follower_rate_max: Option<u64>,
    /// `replication.quota.window.num` and `.size.seconds`.
    pub quota: QuotaWindows,
    /// Whether `replica.selector.class` is `RackAwareReplicaSelector`. If not, consumers fetch from leaders.
    pub rack_aware: bool,
}

impl BrokerConfig {
    /// Resolves the effective broker configuration from `layers`.
    pub fn resolve(layers: &Layers<'_>) -> BrokerConfig {
        let security = SecurityConfig::resolve(layers);
        BrokerConfig {
            network: network(layers, &security),
            client_quota: quota_windows(layers, "quota.window.num", "quota.window.size.seconds"),
            mutation_quota: quota_windows(
                layers,
                "controller.quota.window.num",
                "controller.quota.window.size.seconds",
            ),
            requests: requests(layers),
            topics: topics(layers),
            maintenance: maintenance(layers),
            cleaner: cleaner(layers),
            replication: replication(layers),
            log_dirs: crate::LogDirsConfig::resolve(layers),
            groups: CoordinatorConfig::resolve(layers),
            transactions: TransactionConfig::resolve(layers),
            shares: ShareConfig::resolve(layers),
            tier: crate::TieringConfig::resolve(layers),
            defaults: TopicConfig::resolve(&NoOverrides, layers),
            security,
        }
    }
}

fn network(layers: &Layers<'_>, security: &SecurityConfig) -> NetworkConfig {
    let read = Reader(layers);
    // A limit of 0 is rejected when it is set. If one is already stored, ignore it: it would lock out the admin who
    // could fix it.
    let at_least_one = |limit: u64| match limit as u32 {
        0 => u32::MAX,
        limit => limit,
    };
    let listeners = security.listeners().map(|(name, _)| {
        let own = |key| Some(at_least_one(layers.set(&of_listener(name, key))?.to_string().parse().ok()?));
        let limits = ListenerLimits {
            connections_max: own("max.connections"),
            connection_rate_max: own("max.connection.creation.rate"),
        };
        (Arc::clone(name), limits)
    });
    NetworkConfig {
        listeners: listeners.collect(),
        connections_max: at_least_one(read.size("max.connections")),
        connections_per_ip_max: read.size("max.connections.per.ip") as u32,
        connections_per_ip_overrides: read
            .text("max.connections.per.ip.overrides")
            .split(',')
            .filter_map(|entry| entry.trim().rsplit_once(':'))
            .filter_map(|(host, limit)| Some((host.trim().into(), limit.trim().parse().ok()?)))
            .collect(),
        connection_rate_max: at_least_one(read.size("max.connection.creation.rate")),
        idle_ms_max: read.limit("connections.max.idle.ms"),
        receive_buffer_bytes: read.limit("socket.receive.buffer.bytes").map(|bytes| bytes as u32),
        send_buffer_bytes: read.limit("socket.send.buffer.bytes").map(|bytes| bytes as u32),
        listen_backlog: read.size("socket.listen.backlog.size") as u32,
        request_bytes_max: read.size("socket.request.max.bytes") as u32,
        queued_request_bytes_max: read.limit("queued.max.request.bytes").filter(|bytes| *bytes > 0),
    }
}

fn requests(layers: &Layers<'_>) -> RequestLimits {
    let read = Reader(layers);
    RequestLimits {
        fetch_bytes_max: read.size("fetch.max.bytes") as u32,
        fetch_sessions_max: read.size("max.incremental.fetch.session.cache.slots") as u32,
        describe_partitions_max: read.size("max.request.partition.size.limit") as u32,
        producer_id_expiration_ms: read.size("producer.id.expiration.ms"),
        producer_id_check_interval_ms: read.size("producer.id.expiration.check.interval.ms"),
    }
}

fn topics(layers: &Layers<'_>) -> TopicCreation {
    let read = Reader(layers);
    let if_set = |name| layers.set(name).map(|_| read.size(name));
    TopicCreation {
        num_partitions: if_set("num.partitions").map(|count| count as u32),
        default_replication_factor: if_set("default.replication.factor").map(|count| count as u16),
        auto_create: read.flag("auto.create.topics.enable"),
        delete_enabled: read.flag("delete.topic.enable"),
    }
}

fn maintenance(layers: &Layers<'_>) -> MaintenanceConfig {
    let read = Reader(layers);
    MaintenanceConfig {
        retention_check_interval_ms: read.size("log.retention.check.interval.ms"),
        flush_check_interval_ms: read.size("log.flush.scheduler.interval.ms"),
        recovery_point_checkpoint_interval_ms: read.size("log.flush.offset.checkpoint.interval.ms"),
    }
}

fn cleaner(layers: &Layers<'_>) -> CleanerConfig {
    let read = Reader(layers);
    CleanerConfig {
        enable: read.flag("log.cleaner.enable"),
        threads: read.size("log.cleaner.threads") as u32,
        dedupe_buffer_bytes: read.size("log.cleaner.dedupe.buffer.size"),
        load_factor: read.ratio("log.cleaner.io.buffer.load.factor"),
        io_buffer_bytes: read.size("log.cleaner.io.buffer.size"),
        io_bytes_per_second: read.ratio("log.cleaner.io.max.bytes.per.second"),
        backoff_ms: read.size("log.cleaner.backoff.ms"),
    }
}

/// Reads broker keys that have a default and whose values were checked when they were set.
pub(super) struct Reader<'a>(pub(super) &'a Layers<'a>);

impl Reader<'_> {
    pub(super) fn value(&self, name: &str) -> Value {
        effective(Scope::Broker, name, &NoOverrides, self.0).expect("every key read here has a default")
    }

    pub(super) fn text(&self, name: &str) -> String {
        self.value(name).to_string()
    }

    pub(super) fn flag(&self, name: &str) -> bool {
        self.value(name) == Value::Boolean(true)
    }

    fn ratio(&self, name: &str) -> f64 {
        match self.value(name) {
            Value::Double(ratio) => ratio,
            other => other.as_integer().expect("the key is a number") as f64,
        }
    }

    /// Reads a non-negative number. A negative value counts as 0.
    pub(super) fn size(&self, name: &str) -> u64 {
        self.limit(name).unwrap_or(0)
    }

    /// Reads a rate limit that has no default. `None` means unlimited.
    pub(super) fn rate(&self, name: &str) -> Option<u64> {
        let value = effective(Scope::Broker, name, &NoOverrides, self.0)?;
        value.as_integer().and_then(|rate| u64::try_from(rate).ok())
    }

    /// Reads a limit. A negative value means unlimited and yields `None`.
    pub(super) fn limit(&self, name: &str) -> Option<u64> {
        u64::try_from(self.value(name).as_integer().expect("the key is a number")).ok()
    }
}

fn replication(layers: &Layers<'_>) -> ReplicationConfig {
    let read = Reader(layers);
    ReplicationConfig {
        fetchers: read.size("num.replica.fetchers") as u32,
        backoff_ms: read.size("replica.fetch.backoff.ms"),
        partition_bytes_max: read.size("replica.fetch.max.bytes") as u32,
        bytes_min: read.size("replica.fetch.min.bytes") as u32,
        response_bytes_max: read.size("replica.fetch.response.max.bytes") as u32,
        wait_ms: read.size("replica.fetch.wait.max.ms"),
        timeout_ms: read.size("replica.socket.timeout.ms"),
        lag_max_ms: read.size("replica.lag.time.max.ms"),
        checkpoint_interval_ms: read.size("replica.high.watermark.checkpoint.interval.ms"),
        leader_rate_max: read.rate("leader.replication.throttled.rate"),
        follower_rate_max: read.rate("follower.replication.throttled.rate"),
        quota: quota_windows(layers, "replication.quota.window.num", "replication.quota.window.size.seconds"),
        rack_aware: effective(Scope::Broker, "replica.selector.class", &NoOverrides, layers)
            .is_some_and(|class| class.to_string().ends_with(".RackAwareReplicaSelector")),
    }
}
