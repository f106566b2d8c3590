//! Keys of schedules: topics that hold each record until it is due, and then append it to a target topic.

use super::rows::*;

keys! { SCHEDULE, Topic;
    "chronik.schedule.target", String = null, Any, Medium, ClusterWide, internal, Acts,
        "Makes the topic a schedule: each of its records is appended to this topic when it is due.";
    "chronik.schedule.max.delay.ms", Long = "34560000000", Min(0), Low, ClusterWide, internal, Acts,
        "How far ahead a record may be scheduled. The default is 400 days.";
    "chronik.schedule.partitioner", String = "auto", OneOf(&["auto", "murmur2", "crc32", "fnv1a"]), Low, ClusterWide,
        internal, Acts,
        "How producers hash keys. auto keeps a record's partition if the partition counts match, or else uses murmur2.";
    "chronik.schedule.delete.on.disable", Boolean = "false", Any, Low, ClusterWide, internal, Acts,
        "Set it together with removing chronik.schedule.target, to confirm that pending records are given up.";
}

keys! { SCHEDULES, Broker;
    "chronik.schedule.buffer.bytes", Long = "50331648", Min(0), Low, ClusterWide, public, Acts,
        "Memory for the pending records of all schedules that a broker leads. The rest is read from their logs.";
}
