//! Tells this broker's replicas how far their tables are, so that retention and compaction go no further.
//!
//! A log of a topic with a table keeps everything until it is told. A full disk lifts that, and the table then records
//! what it has missed; but not for a compacted topic, where it could not tell. Nor does a table hold records
//! beyond what a rule of `chronik.topic.rules` allows their topic to keep.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::supervisor::Problem;
use chronik_config::{RetentionBounds, TopicPolicy, Writer};
use chronik_replica::partition::Partition;
use chronik_runtime::wait::unless;
use chronik_tier::Lineage;
use chronik_tier::planner::{self, Limits, Local};
use chronik_types::{Offset, PartitionIndex, TopicId};

use crate::{Tables, config_of};

/// The least time between two passes.
const PACE: Duration = Duration::from_millis(500);
/// The most, for disks that fill up and for logs that are opened again.
const PAUSE_MAX: Duration = Duration::from_secs(10);

pub(crate) async fn run(tables: Arc<Tables>) -> Result<Infallible, Problem> {
    let mut before = BTreeSet::new();
    loop {
        let changed = tables.topics_changed.next();
        let advanced = tables.catalog.advanced.next();
        let topics: BTreeSet<_> = tables.topics.lock().values().copied().collect();
        if topics.is_empty() && before.is_empty() {
            changed.over().await;
            continue;
        }
        let all: Vec<_> = topics.union(&before).copied().collect();
        let here = Arc::clone(&tables);
        let hold_all = move || {
            let policy = here.cluster.with_layers(&here.cluster.image(), TopicPolicy::resolve);
            for topic in all {
                hold_topic(&here, &policy, topic);
            }
        };
        tables.cluster.run_maintenance(hold_all).await;
        before = topics;
        tables.env().sleep(PACE).await;
        unless(unless(changed.over(), advanced.over()), tables.env().sleep(PAUSE_MAX)).await;
    }
}

/// Blocks.
fn hold_topic(tables: &Tables, policy: &TopicPolicy, topic_id: TopicId) {
    let image = tables.cluster.image();
    let count = image.state.topic(topic_id).map_or(0, |topic| topic.partitions.len());
    let mut bounds = None;
    let entry = tables.catalog.entry(topic_id).filter(|entry| !entry.is_dropping);
    for at in 0..count {
        let partition = tables.coordinators.replicas.partitions.get(topic_id, PartitionIndex(at as i32));
        let Some(partition) = partition.filter(|partition| !partition.dir().is_hanging()) else { continue };
        let topic = &partition.settings().topic;
        let is_lifted = (partition.dir().is_full() && !topic.cleanup_compact)
            || topic.writer == Writer::Restore
            || chronik_types::planted!(ExpireAheadOfTable);
        let needed_from = match &entry {
            _ if !topic.has_table => None,
            _ if is_lifted => Some(Offset(i64::MAX)),
            Some(entry) if entry.is_rebuilding => Some(Offset::ZERO),
            entry => entry.as_ref().and_then(|entry| entry.next_offsets.get(at)).copied().map(Offset),
        };
        let bounds = *bounds.get_or_insert_with(|| {
            policy.retention_bounds(&partition.name.topic, topic, &config_of(&image.state, topic_id))
        });
        let is_bounded = topic.has_table && !topic.cleanup_compact && bounds != RetentionBounds::default();
        let overdue = is_bounded.then(|| overdue_end(tables, &partition, (topic_id, at), bounds)).flatten();
        partition.hold_retention(needed_from.max(overdue));
    }
}

/// Returns the offset below which a partition's records are beyond what the rules allow. Blocks.
fn overdue_end(
    tables: &Tables,
    partition: &Partition,
    (topic_id, at): (TopicId, usize),
    RetentionBounds { ms, bytes }: RetentionBounds,
) -> Option<Offset> {
    let now = tables.cluster.clocks.now(tables.env());
    partition.with_log(|log, high_watermark| {
        let start = log.local_start_offset();
        if log.start_offset() >= start {
            return log.expired_end(now, ms, bytes).ok();
        }
        // The records that are only remote expire first.
        let lineage = Lineage::of(log);
        tables.coordinators.replicas.remote.as_ref()?.with(topic_id, PartitionIndex(at as i32), |segments| {
            let bytes_not_uploaded = log.size_from(segments.uploaded_end(&lineage).unwrap_or(lineage.start));
            let local = Local { start, high_watermark, bytes_not_uploaded };
            planner::expire(segments, &lineage, local, Limits { ms, bytes }, now).start
        })
    })?
}
