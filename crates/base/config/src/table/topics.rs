//! Keys of topics, replication, requests, quotas and metrics.

use super::rows::*;

keys! { TOPICS, Broker;
    "alter.config.policy.class.name", Class = null, Any, Low, ReadOnly, public, Refused(PLUGIN),
        "Java class that validates changes of configuration.";
    "alter.log.dirs.replication.quota.window.num", Int = "11", Min(1), Low, ReadOnly, public, Acts,
        "How many samples the quota on moves between directories remembers.";
    "alter.log.dirs.replication.quota.window.size.seconds", Int = "1", Min(1), Low, ReadOnly, public, Acts,
        "Length of each quota sample window, in seconds.";
    "auto.create.topics.enable", Boolean = "true", Any, High, ReadOnly, public, Acts,
        "Whether a topic that a client asks for and that does not exist is created.";
    "auto.leader.rebalance.enable", Boolean = "true", Any, High, ReadOnly, public, Acts,
        "Whether the controller moves leadership back to preferred replicas by itself.";
    "client.quota.callback.class", Class = null, Any, Low, ReadOnly, public, Refused(PLUGIN),
        "Java class that computes client quotas.";
    "create.topic.policy.class.name", Class = null, Any, Low, ReadOnly, public, Refused(PLUGIN),
        "Java class that validates new topics.";
    "default.replication.factor", Int = "1", Any, Medium, ReadOnly, public, Acts,
        "Default number of replicas of a partition.";
    "delete.records.purgatory.purge.interval.requests", Int = "1", Any, Medium, ReadOnly, public,
        NoMeaning("completed delayed requests are removed at once, so there is nothing to purge"),
        "Number of completed DeleteRecords requests between two purges of the delayed requests.";
    "delete.topic.enable", Boolean = "true", Any, High, ReadOnly, public, Acts,
        "Whether topics can be deleted.";
    "fetch.max.bytes", Int = "57671680", Min(1024), Medium, ReadOnly, public, Acts,
        "Most bytes in the answer to a fetch.";
    "fetch.purgatory.purge.interval.requests", Int = "1000", Any, Medium, ReadOnly, public,
        NoMeaning("completed delayed requests are removed at once, so there is nothing to purge"),
        "Number of completed fetches between two purges of the delayed requests.";
    "follower.replication.throttled.rate", Long = null, Min(0), Medium, ClusterWide, public, Acts,
        "Bytes per second that this broker fetches for throttled replicas.";
    "kafka.metrics.polling.interval.secs", Int = "10", Min(1), Low, ReadOnly, public, NoMeaning(JMX),
        "How often Java metrics reporters are polled.";
    "kafka.metrics.reporters", List = "", Texts, Low, ReadOnly, public, NoMeaning(JMX),
        "Java classes that report metrics.";
    "leader.imbalance.check.interval.seconds", Long = "300", Min(1), High, ReadOnly, public,
        Acts,
        "How often leadership is checked for rebalancing.";
    "leader.replication.throttled.rate", Long = null, Min(0), Medium, ClusterWide, public, Acts,
        "Bytes per second that this broker serves to throttled replicas.";
    "max.incremental.fetch.session.cache.slots", Int = "1000", Min(0), Medium, ReadOnly, public, Acts,
        "Maximum number of incremental fetch sessions.";
    "max.request.partition.size.limit", Int = "2000", Min(1), Medium, ReadOnly, public, Acts,
        "Most partitions in the answer to DescribeTopicPartitions.";
    "metric.reporters", List = "org.apache.kafka.common.metrics.JmxReporter", Texts, Low, ClusterWide,
        public, NoMeaning(JMX),
        "Java classes that report metrics.";
    "metrics.num.samples", Int = "2", Min(1), Low, ReadOnly, public, NoMeaning(JMX),
        "Samples of each Java metric.";
    "metrics.recording.level", String = "INFO", Any, Low, ReadOnly, public, NoMeaning(JMX),
        "Which Java metrics are recorded.";
    "metrics.sample.window.ms", Long = "30000", Min(1), Low, ReadOnly, public, NoMeaning(JMX),
        "Length of each sample.";
    "min.insync.replicas", Int = "1", Min(1), High, ClusterWide, public, Acts,
        "Minimum number of in-sync replicas for a write with acks=all.";
    "num.partitions", Int = "1", Min(1), Medium, ReadOnly, public, Acts,
        "Default number of partitions of a topic.";
    "num.replica.alter.log.dirs.threads", Int = null, Any, High, ReadOnly, public, Acts,
        "How many replicas move between log directories at a time; by default as many as there are directories.";
    "num.replica.fetchers", Int = "1", Min(1), High, ClusterWide, public, Acts,
        "Connections to each broker that replicas are fetched on.";
    "producer.purgatory.purge.interval.requests", Int = "1000", Any, Medium, ReadOnly, public,
        NoMeaning("completed delayed requests are removed at once, so there is nothing to purge"),
        "Number of completed produce requests between two purges of the delayed requests.";
    "quota.window.num", Int = "11", Min(1), Low, ReadOnly, public, Acts,
        "How many samples client quotas remember.";
    "quota.window.size.seconds", Int = "1", Min(1), Low, ReadOnly, public, Acts,
        "Length of each quota sample window, in seconds.";
    "replica.alter.log.dirs.io.max.bytes.per.second", Long = null, Min(0), Medium, ClusterWide, public, Acts,
        "Bytes per second that all of a broker's moves between log directories may copy.";
    "replica.fetch.backoff.ms", Int = "1000", Min(0), Medium, ReadOnly, public, Acts,
        "Pause of a follower after a failed fetch.";
    "replica.fetch.max.bytes", Int = "1048576", Min(0), Medium, ReadOnly, public, Acts,
        "Bytes of a partition that a follower asks for.";
    "replica.fetch.min.bytes", Int = "1", Any, High, ReadOnly, public, Acts,
        "Bytes that a follower's fetch waits for.";
    "replica.fetch.response.max.bytes", Int = "10485760", Min(0), Medium, ReadOnly, public,
        Acts,
        "Most bytes in the answer to a follower's fetch.";
    "replica.fetch.wait.max.ms", Int = "500", Any, High, ReadOnly, public, Acts,
        "How long a follower's fetch waits for data.";
    "replica.high.watermark.checkpoint.interval.ms", Long = "5000", Any, High, ReadOnly, public,
        Acts,
        "How often the high watermarks are written.";
    "replica.lag.time.max.ms", Long = "30000", Any, High, ReadOnly, public, Acts,
        "A follower that has not caught up for this long leaves the in-sync replicas.";
    "replica.selector.class", String = null, OneOf(&["org.apache.kafka.common.replica.LeaderSelector",
        "org.apache.kafka.common.replica.RackAwareReplicaSelector"]), Medium, ClusterWide, public, Acts,
        "Whether consumers read from leaders, or from an in-sync replica in their own rack.";
    "replica.socket.receive.buffer.bytes", Int = "-1", Any, High, ReadOnly, public, Acts,
        "SO_RCVBUF of connections to other brokers; -1 is the system's choice.";
    "replica.socket.timeout.ms", Int = "30000", Any, High, ReadOnly, public, Acts,
        "How long a follower's request may take.";
    "replication.quota.window.num", Int = "11", Min(1), Low, ReadOnly, public, Acts,
        "How many samples replication quotas remember.";
    "replication.quota.window.size.seconds", Int = "1", Min(1), Low, ReadOnly, public, Acts,
        "Length of each quota sample window, in seconds.";
    "telemetry.max.bytes", Int = "1048576", Min(1), Low, ReadOnly, public, Acts,
        "Most bytes of metrics that a client may push at a time.";
    "unclean.leader.election.enable", Boolean = "false", Any, High, ClusterWide, public, Acts,
        "Whether a replica that is not in sync may lead when no other is left, which may lose records.";
}
