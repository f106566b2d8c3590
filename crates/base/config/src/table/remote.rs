//! Keys of tiered storage.

use super::rows::*;

const INDEXES: &str = "remote indexes are cached in memory, within chronik.tier.read.memory.bytes";
const PER_SECOND: &str = "downloads keep to their quota in every second";
const BUILT_IN: &str = "tiered storage is built in";
pub(super) const OWN_CONNECTIONS: &str =
    "__remote_log_metadata is read and written over the inter-broker listener";

keys! { REMOTE, Broker;
    "follower.fetch.last.tiered.offset.enable", Boolean = "true", Any, Medium, ClusterWide, public, Acts,
        "Whether a new replica of a tiered partition copies only what is not uploaded.";
    "remote.fetch.max.wait.ms", Int = "500", Min(1), Medium, ClusterWide, public, Acts,
        "How long a fetch waits for remote storage.";
    "remote.list.offsets.request.timeout.ms", Long = "30000", Min(1), Medium, ClusterWide, public, Acts,
        "How long a lookup of offsets waits for remote storage.";
    "remote.log.index.file.cache.total.size.bytes", Long = "1073741824", Min(1), Low, ClusterWide, public,
        NoMeaning(INDEXES),
        "Disk for the cache of remote indexes.";
    "remote.log.index.file.cache.ttl.ms", Long = "900000", Min(-1), Low, ReadOnly, internal, NoMeaning(INDEXES),
        "How long an unused remote index stays in the cache.";
    "remote.log.manager.copier.thread.pool.size", Int = "10", Min(1), Medium, ClusterWide, public, Acts,
        "How many segments are uploaded at a time.";
    "remote.log.manager.copy.max.bytes.per.second", Long = "9223372036854775807", Min(1), Medium,
        ClusterWide, public, Acts,
        "Most bytes per second copied to remote storage.";
    "remote.log.manager.copy.quota.window.num", Int = "11", Min(1), Medium, ReadOnly, public, Acts,
        "Number of sample windows retained for this remote storage quota.";
    "remote.log.manager.copy.quota.window.size.seconds", Int = "1", Min(1), Medium, ReadOnly, public, Acts,
        "Length of each quota sample window, in seconds.";
    "remote.log.manager.expiration.thread.pool.size", Int = "10", Min(1), Medium, ClusterWide, public, Acts,
        "How many remote segments are deleted at a time.";
    "remote.log.manager.fetch.max.bytes.per.second", Long = "9223372036854775807", Min(1), Medium,
        ClusterWide, public, Acts,
        "Most bytes per second read from remote storage.";
    "remote.log.manager.fetch.quota.window.num", Int = "11", Min(1), Medium, ReadOnly, public, NoMeaning(PER_SECOND),
        "Number of sample windows retained for this remote storage quota.";
    "remote.log.manager.fetch.quota.window.size.seconds", Int = "1", Min(1), Medium, ReadOnly, public,
        NoMeaning(PER_SECOND),
        "Length of each quota sample window, in seconds.";
    "remote.log.manager.follower.thread.pool.size", Int = "2", Min(1), Medium, ClusterWide, public,
        NoMeaning(THREADS),
        "How many threads follow the remote state of replicas.";
    "remote.log.manager.task.interval.ms", Long = "30000", Min(1), Low, ReadOnly, public, Acts,
        "How often partitions are checked for remote work.";
    "remote.log.manager.task.retry.backoff.max.ms", Long = "30000", Min(1), Low, ReadOnly, internal, Acts,
        "Longest pause before remote work is tried again.";
    "remote.log.manager.task.retry.backoff.ms", Long = "500", Min(1), Low, ReadOnly, internal, Acts,
        "First pause before remote work is tried again.";
    "remote.log.manager.task.retry.jitter", Double = "0.2", RangeF(0.0, 0.5), Low, ReadOnly, internal,
        NoMeaning("the backoff has no jitter to tune"),
        "Random jitter of the backoff before remote work is retried.";
    "remote.log.manager.thread.pool.size", Int = "2", Min(1), Medium, ReadOnly, public, NoMeaning(THREADS),
        "How many threads schedule remote work.";
    "remote.log.metadata.custom.metadata.max.bytes", Int = "128", Min(0), Low, ReadOnly, public, Acts,
        "Maximum size of the custom metadata that a storage plugin may attach to a segment.";
    "remote.log.metadata.manager.class.name",
        String = "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager",
        NonEmpty, Medium, ReadOnly, public, Acts,
        "Java class that keeps the remote metadata; only the default is supported.";
    "remote.log.metadata.manager.class.path", String = null, Any, Medium, ReadOnly, public, NoMeaning(BUILT_IN),
        "Class path of the tiered storage plugin.";
    "remote.log.metadata.manager.impl.prefix", String = "rlmm.config.", NonEmpty, Medium, ReadOnly, public, Acts,
        "Prefix of the keys that are passed to the tiered storage plugin.";
    "remote.log.metadata.manager.listener.name", String = null, NonEmpty, Medium, ReadOnly, public,
        NoMeaning(OWN_CONNECTIONS),
        "Listener that the remote log metadata manager connects to.";
    "remote.log.reader.max.pending.tasks", Int = "100", Min(1), Medium, ReadOnly, public,
        NoMeaning("chronik.tier.read.memory.bytes bounds remote reads"),
        "Maximum number of queued reads of remote storage.";
    "remote.log.reader.threads", Int = "10", Min(1), Medium, ClusterWide, public, NoMeaning(THREADS),
        "How many threads read remote storage.";
    "remote.log.storage.manager.class.name", String = null, NonEmpty, Medium, ReadOnly, public, Acts,
        "The class of Aiven's plugin or of LocalTieredStorage, which chooses the layout of the objects.";
    "remote.log.storage.manager.class.path", String = null, Any, Medium, ReadOnly, public, NoMeaning(BUILT_IN),
        "Class path of the tiered storage plugin.";
    "remote.log.storage.manager.impl.prefix", String = "rsm.config.", NonEmpty, Medium, ReadOnly, public, Acts,
        "Prefix of the keys that are passed to the tiered storage plugin.";
    "remote.log.storage.system.enable", Boolean = "false", Any, Medium, ReadOnly, public, Acts,
        "Whether tiered storage is on; chronik.tier.url implies it.";
}
