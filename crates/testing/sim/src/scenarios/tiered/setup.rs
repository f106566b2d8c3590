//! The brokers' settings and the topics of a run.

use std::time::Duration;

use crate::clients::produce::{Style, TOPIC};
use crate::invariants::tiered::Cleanup;
use crate::plan::Plan;
use crate::scenarios::workload::Configs;
use crate::store::LANDS_MAX;
use crate::world::World;

/// The prefix of all keys, except in the layout of LocalTieredStorage.
pub(super) const PREFIX: &str = "sim/";
/// `local.retention.bytes`: about three segments.
pub(super) const LOCAL_BYTES: &str = "3000";
pub(super) const SWITCHED: &str = "switched";
pub(super) const DOOMED: &str = "doomed";

/// A tiered topic.
#[derive(Clone, Copy)]
pub(super) struct Topic {
    pub(super) name: &'static str,
    pub(super) partitions: i32,
    pub(super) replication_factor: i16,
    pub(super) cleanup: Cleanup,
    pub(super) style: Style,
    /// The number of transactional producers.
    pub(super) slots: u64,
    configs: Configs,
}

const PLAIN: Topic = Topic {
    name: "",
    partitions: 1,
    replication_factor: 3,
    cleanup: Cleanup::Never,
    style: Style { time_spread_ms: 60_000, has_tombstones: false },
    slots: 0,
    configs: &[],
};

/// The topic that every run has. The operator deletes its records and moves its replicas.
const ORDERS: Topic = Topic { name: TOPIC, partitions: 2, slots: 2, ..PLAIN };

const OTHERS: [Topic; 5] = [
    Topic { name: SWITCHED, ..PLAIN },
    Topic { name: "sized", cleanup: Cleanup::Bytes(7000), configs: &[("retention.bytes", "7000")], ..PLAIN },
    Topic { name: DOOMED, replication_factor: 1, configs: &[("min.insync.replicas", "1")], ..PLAIN },
    Topic {
        name: "aged",
        cleanup: Cleanup::Millis(7000),
        style: Style { time_spread_ms: 1000, has_tombstones: false },
        configs: &[("retention.ms", "7000"), ("local.retention.ms", "2000")],
        ..PLAIN
    },
    Topic {
        name: "compacted",
        cleanup: Cleanup::Compact,
        style: Style { time_spread_ms: 1000, has_tombstones: true },
        slots: 1,
        configs: &[
            ("cleanup.policy", "compact"),
            ("delete.retention.ms", "1500"),
            ("min.cleanable.dirty.ratio", "0.1"),
        ],
        ..PLAIN
    },
];

impl Topic {
    pub(super) fn configs(&self) -> Vec<(&'static str, &'static str)> {
        let common = [
            ("remote.storage.enable", "true"),
            ("internal.segment.bytes", "1024"),
            ("local.retention.bytes", LOCAL_BYTES),
        ];
        [&common, self.configs].concat()
    }
}

/// Returns the topics of a run: `orders` and, to keep the run short, only two others. They are derived from the seed
/// and not drawn at random, so that a search for a planted fault can begin at a seed that has the right topics.
pub(super) fn topics(seed: u64) -> [Topic; 3] {
    let count = OTHERS.len() as u64;
    let first = seed % count;
    let distance = 1 + seed / count % 2;
    [ORDERS, OTHERS[first as usize], OTHERS[((first + distance) % count) as usize]]
}

pub(super) fn plan(world: &World) -> Plan {
    let mut plan = Plan::separate_controller();
    let one_of = |values: &[&'static str]| world.pick(values).unwrap_or_default();
    let settle_ms = (LANDS_MAX + Duration::from_secs(1)).as_millis().to_string();
    let layout: &[(&str, &str)] = match world.below(4) {
        0 | 1 => &[("chronik.tier.url", "s3://bucket/sim")],
        2 => &[
            ("remote.log.storage.system.enable", "true"),
            ("remote.log.storage.manager.class.name", "io.aiven.kafka.tieredstorage.RemoteStorageManager"),
            (
                "rsm.config.storage.backend.class",
                "io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage",
            ),
            ("rsm.config.storage.root", "/bucket"),
            ("rsm.config.key.prefix", PREFIX),
            ("rsm.config.chunk.size", "300"),
            ("rsm.config.compression.enabled", "true"),
            ("rsm.config.custom.metadata.fields.include", "REMOTE_SIZE"),
        ],
        _ => &[
            ("remote.log.storage.system.enable", "true"),
            (
                "remote.log.storage.manager.class.name",
                "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
            ),
            ("rsm.config.dir", "/bucket"),
        ],
    };
    let settings = [
        ("rlmm.config.remote.log.metadata.topic.num.partitions", one_of(&["1", "2"])),
        ("remote.log.manager.task.interval.ms", "500"),
        ("remote.log.manager.task.retry.backoff.ms", "100"),
        ("remote.log.manager.task.retry.backoff.max.ms", "1000"),
        ("remote.log.manager.copier.thread.pool.size", one_of(&["1", "10"])),
        ("chronik.tier.settle.ms", &settle_ms),
        ("chronik.tier.upload.interval.ms", one_of(&["0", "0", "1000"])),
        ("chronik.tier.save.interval.ms", "3000"),
        ("chronik.tier.merge.bytes", one_of(&["0", "4096"])),
        ("chronik.tier.replace.delay.ms", &settle_ms),
        // The default is longer than a run, which must check that a deleted topic's objects are removed.
        ("chronik.topic.undelete.ms", if world.seed().is_multiple_of(3) { "1000" } else { "0" }),
        ("min.insync.replicas", "2"),
        ("replica.lag.time.max.ms", one_of(&["600", "2000"])),
        ("transaction.state.log.num.partitions", "1"),
        ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "500"),
        ("log.cleaner.backoff.ms", "1000"),
    ];
    plan.common
        .extend(layout.iter().chain(&settings).map(|&(key, value)| (key.to_owned(), value.to_owned())));
    plan
}
