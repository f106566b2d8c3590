//! Per-group keys, and the keys of a client metrics subscription.

use super::rows::*;

keys! { GROUP, Group;
    "chronik.share.order", String = "none", OneOf(&["none", "key"]), Medium, ClusterWide, public, Acts,
        "With key, a share group gets a record only when the one before it with the same key is finished.";
    "chronik.share.partition.max.lookahead.records", Int = "10000", Range(100, 50_000), Low, ClusterWide, public,
        Acts,
        "How many paused and blocked records of a partition the broker looks past, to deliver later ones.";
    "chronik.share.retry.backoff.jitter", Double = "0.2", RangeF(0.0, 1.0), Low, ClusterWide, public, Acts,
        "Each pause is lengthened at random by up to this fraction.";
    "chronik.share.retry.backoff.max.ms", Int = "3600000", Range(1, 604_800_000), Medium, ClusterWide, public,
        Acts,
        "The length at which pauses stop growing, before jitter.";
    "chronik.share.retry.backoff.ms", Int = "0", Range(0, 604_800_000), Medium, ClusterWide, public, Acts,
        "Pause before a record that was released or timed out is delivered for the second time; 0 for no pauses.";
    "chronik.share.retry.backoff.multiplier", Double = "2.0", RangeF(1.0, 100.0), Medium, ClusterWide, public,
        Acts,
        "The factor by which each pause of a record is longer than the one before.";
    "consumer.assignment.interval.ms", Int = "1000", Min(0), Medium, ClusterWide, public,
        Acts,
        "Minimum time between two assignments of this group.";
    "consumer.assignor.offload.enable", Boolean = "true", Any, Medium, ClusterWide, internal,
        NoMeaning(THREADS),
        "Whether the assignments of a consumer group are computed on a background thread.";
    "consumer.heartbeat.interval.ms", Int = "5000", Min(1), Medium, ClusterWide, public,
        Acts,
        "Heartbeat interval of the members.";
    "consumer.session.timeout.ms", Int = "45000", Min(1), Medium, ClusterWide, public,
        Acts,
        "A member without a heartbeat for this long is removed.";
    "errors.deadletterqueue.copy.record.enable", Boolean = "false", Any, Medium, ClusterWide, public,
        Acts,
        "Whether a dead letter carries the key and value of the record that was not delivered.";
    "errors.deadletterqueue.topic.name", String = "", Any, Medium, ClusterWide, public, Acts,
        "Dead-letter topic of this share group; empty for none.";
    "share.assignment.interval.ms", Int = "1000", Min(0), Medium, ClusterWide, public, Acts,
        "Minimum time between two assignments of this share group.";
    "share.assignor.offload.enable", Boolean = "true", Any, Medium, ClusterWide, internal, NoMeaning(THREADS),
        "Whether the assignments of a share group are computed on a background thread.";
    "share.auto.offset.reset", String = "latest", ShareOffsetReset, Medium, ClusterWide, public,
        Acts,
        "Where a share group starts: latest, earliest or by_duration and an ISO 8601 duration.";
    "share.delivery.count.limit", Int = "5", Min(2), Medium, ClusterWide, public, Acts,
        "How many times a record is delivered before it is given up.";
    "share.heartbeat.interval.ms", Int = "5000", Min(1), Medium, ClusterWide, public, Acts,
        "Heartbeat interval of the share group's members.";
    "share.isolation.level", String = "read_uncommitted", OneOf(&["read_committed", "read_uncommitted"]),
        Medium, ClusterWide, public, Acts,
        "Whether records of open or aborted transactions are delivered.";
    "share.partition.max.record.locks", Int = "2000", Min(100), Medium, ClusterWide, public, Acts,
        "Records of a partition that may be locked at a time.";
    "share.record.lock.duration.ms", Int = "30000", Min(1000), Medium, ClusterWide, public, Acts,
        "How long a delivered record stays locked.";
    "share.renew.acknowledge.enable", Boolean = "true", Any, Medium, ClusterWide, public, Acts,
        "Whether a member may prolong its lock.";
    "share.session.timeout.ms", Int = "45000", Min(1), Medium, ClusterWide, public, Acts,
        "A member of the share group without a heartbeat for this long is removed.";
    "streams.acceptable.recovery.lag", Long = "10000", Min(0), Medium, ClusterWide, internal, Acts,
        "Lag in records up to which members count the state of a task as caught up.";
    "streams.assignment.interval.ms", Int = "1000", Min(0), Medium, ClusterWide, public, Acts,
        "Minimum time between two assignments of this streams group.";
    "streams.assignor.name", String = null, Any, Medium, ClusterWide, public, Acts,
        "Assignor of this streams group, out of group.streams.assignors.";
    "streams.assignor.offload.enable", Boolean = "true", Any, Medium, ClusterWide, internal, NoMeaning(THREADS),
        "Whether the assignments of a streams group are computed on a background thread.";
    "streams.heartbeat.interval.ms", Int = "5000", Min(1), Medium, ClusterWide, public, Acts,
        "Heartbeat interval of the streams group's members.";
    "streams.initial.rebalance.delay.ms", Int = "3000", Min(0), Medium, ClusterWide, public, Acts,
        "How long the group waits for more members before its first assignment.";
    "streams.num.standby.replicas", Int = "0", Min(0), Medium, ClusterWide, public, Acts,
        "Standby replicas of each task.";
    "streams.num.warmup.replicas", Int = "2", Min(0), Medium, ClusterWide, internal, NoMeaning(NO_WARMUP),
        "Extra replicas of tasks that may restore their state before a task is moved.";
    "streams.rack.aware.assignment.tags", List = "", Texts, Low, ClusterWide, public, Acts,
        "Client tags over whose values the replicas of a task are spread.";
    "streams.session.timeout.ms", Int = "45000", Min(1), Medium, ClusterWide, public, Acts,
        "A member of the streams group without a heartbeat for this long is removed.";
    "streams.task.offset.interval.ms", Int = "60000", Min(1), Medium, ClusterWide, internal, Acts,
        "How often members report the offsets of their tasks.";
}

keys! { CLIENT_METRICS, ClientMetrics;
    "interval.ms", Int = "300000", Range(100, 3_600_000), Medium, ClusterWide, public, Acts,
        "How often matching clients push their metrics.";
    "match", List = "", Texts, Medium, ClusterWide, public, Acts,
        "The clients that the subscription matches, as a list of selector=pattern.";
    "metrics", List = "", Texts, Medium, ClusterWide, public, Acts,
        "Prefixes of the metrics that matching clients push; * is all.";
}
