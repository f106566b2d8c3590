//! Tells this broker's replicas how far their tables are, so that retention and compaction go no further.
//!
//! A log of a topic with a table keeps everything until it is told. A full disk lifts that, and the table then records
//! what it has missed; but not for a compacted topic, where it could not tell.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::supervisor::Problem;
use chronik_config::Writer;
use chronik_runtime::wait::unless;
use chronik_types::{Offset, PartitionIndex, TopicId};

use crate::Tables;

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
        tables
            .cluster
            .run_maintenance(move || all.into_iter().for_each(|topic| hold_topic(&here, topic)))
            .await;
        before = topics;
        tables.env().sleep(PACE).await;
        unless(unless(changed.over(), advanced.over()), tables.env().sleep(PAUSE_MAX)).await;
    }
}

/// Blocks.
fn hold_topic(tables: &Tables, topic_id: TopicId) {
    let count = tables.cluster.image().state.topic(topic_id).map_or(0, |topic| topic.partitions.len());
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
        partition.hold_retention(needed_from);
    }
}
