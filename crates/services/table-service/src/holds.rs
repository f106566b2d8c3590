//! Passes each table's next offsets to this broker's replicas, so that retention and compaction stop at those offsets.
//!
//! The log of a topic with a table keeps all records until this task tells it the table's next offset. A stopped table
//! holds the log only until its `held_until_ms`, and a topic that `chronik tier restore` fills is not held at all.
//! There are two more exceptions:
//!
//! - On a full disk retention goes ahead, and the table records the offsets that it has missed. Compacted topics are
//!   still held, because there the table could not tell what it has missed.
//!
//! - A table cannot delay retention beyond the limits that `chronik.topic.rules` sets for the topic. For this purpose a
//!   record's age counts from its arrival at this broker. Otherwise backfilled records, whose timestamps are old, would
//!   expire before the table could read them.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::supervisor::Problem;
use chronik_config::{RetentionBounds, TopicPolicy, Writer};
use chronik_replica::partition::Partition;
use chronik_runtime::wait::run_until;
use chronik_tier::Lineage;
use chronik_tier::planner::{self, Limits, Local};
use chronik_types::lock::Mutex;
use chronik_types::{Millis, Offset, PartitionIndex, SortedMap, SortedSet, TopicId};

use crate::{Entry, Tables, config_of};

/// The least time between two passes.
const PACE: Duration = Duration::from_millis(500);
/// The longest time between two passes. No event reports a disk that fills up, or a log that is opened again.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Timestamped samples of a partition's high watermark, oldest first.
#[derive(Default)]
struct Ends(VecDeque<(Duration, Offset)>);

/// The samples of each partition that a rule limits: one series for the time limit and one for the size limit.
type Arrivals = SortedMap<(TopicId, usize), [Ends; 2]>;

impl Ends {
    /// Samples `end`. Returns an offset below which all records have been on this broker for at least `age`.
    fn older_than(&mut self, age: Duration, now: Duration, end: Offset) -> Option<Offset> {
        const MARKS: u32 = 8;
        // The log may have been truncated.
        self.0.iter_mut().for_each(|(_, former)| *former = end.min(*former));
        if self.0.back().is_none_or(|(at, _)| now.saturating_sub(*at) >= age / MARKS) {
            self.0.push_back((now, end));
        }
        let is_old = |(at, _): &&(Duration, Offset)| now.saturating_sub(*at) >= age;
        while self.0.get(1).as_ref().is_some_and(is_old) {
            self.0.pop_front();
        }
        self.0.front().filter(is_old).map(|(_, end)| *end)
    }
}

pub(crate) async fn run(tables: Arc<Tables>) -> Result<Infallible, Problem> {
    let arrivals = Arc::new(Mutex::new(Arrivals::new()));
    let mut before = SortedSet::new();
    loop {
        let changed = tables.topics_changed.next();
        let advanced = tables.catalog.advanced.next();
        let topics: SortedSet<_> = tables.topics.lock().values().copied().collect();
        if topics.is_empty() && before.is_empty() {
            changed.over().await;
            continue;
        }
        let all: Vec<_> = topics.union(&before).copied().collect();
        let here = Arc::clone(&tables);
        let arrivals = Arc::clone(&arrivals);
        let hold_all = move || {
            let mut arrivals = arrivals.lock();
            let mut former = std::mem::take(&mut *arrivals);
            let policy = here.cluster.with_layers(&here.cluster.image(), TopicPolicy::resolve);
            for topic in all {
                hold_topic(&here, &policy, topic, [&mut former, &mut arrivals]);
            }
        };
        tables.cluster.run_maintenance(hold_all).await;
        before = topics;
        tables.env().sleep(PACE).await;
        tables.env().timeout(PAUSE_MAX, run_until(changed.over(), advanced.over())).await;
    }
}

/// Returns the offset from which a table still needs the partition `at`. `None` means that it needs all records.
fn needed_by(entry: &Entry, at: usize, now: Millis) -> Option<Offset> {
    match &entry.stop {
        Some(stop) if stop.held_until_ms <= now.0 => Some(Offset(i64::MAX)),
        _ => entry.next_offsets.get(at).copied().map(Offset),
    }
}

/// Sets the retention hold of each local replica of a topic, and moves the arrivals that are still needed from `former`
/// to `kept`. Blocks.
fn hold_topic(tables: &Tables, policy: &TopicPolicy, topic_id: TopicId, [former, kept]: [&mut Arrivals; 2]) {
    let image = tables.cluster.image();
    let count = image.state.topic(topic_id).map_or(0, |topic| topic.partitions.len());
    let mut bounds = None;
    let now = tables.cluster.clocks.expiry_time(tables.env());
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
            entry => entry.as_ref().and_then(|entry| needed_by(entry, at, now)),
        };
        let bounds = *bounds.get_or_insert_with(|| {
            policy.retention_bounds(&partition.name.topic, topic, &config_of(&image.state, topic_id))
        });
        let is_bounded = topic.has_table && !topic.cleanup_compact && bounds.ms.or(bounds.bytes).is_some();
        let overdue = is_bounded.then(|| {
            let key = (topic_id, at);
            let ends = kept.entry(key).or_insert_with(|| former.remove(&key).unwrap_or_default());
            overdue_end(tables, &partition, key, bounds, ends)
        });
        let overdue = overdue.flatten();
        partition.hold_retention(needed_from.max(overdue));
    }
}

/// Returns the offset below which a partition's records are beyond what the rules allow. Blocks.
fn overdue_end(
    tables: &Tables,
    partition: &Partition,
    key: (TopicId, usize),
    RetentionBounds { ms, bytes, grace_ms }: RetentionBounds,
    [for_time, for_size]: &mut [Ends; 2],
) -> Option<Offset> {
    let end = partition.with_log(|_, high_watermark| high_watermark)?;
    let now = tables.env().elapsed();
    let overdue = |ends: &mut Ends, age_ms, limits| {
        let arrived = ends.older_than(Duration::from_millis(age_ms), now, end)?;
        Some(expired_end(tables, partition, key, limits)?.min(arrived))
    };
    let by_time = ms.and_then(|age_ms| overdue(for_time, age_ms, Limits { ms, bytes: None }));
    by_time.max(bytes.and_then(|_| overdue(for_size, grace_ms, Limits { ms: None, bytes })))
}

/// Returns the offset below which retention with these limits would delete a partition's records. Blocks.
fn expired_end(
    tables: &Tables,
    partition: &Partition,
    (topic_id, at): (TopicId, usize),
    Limits { ms, bytes }: Limits,
) -> Option<Offset> {
    let now = tables.cluster.clocks.expiry_time(tables.env());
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stopped_table_holds_its_topic_only_for_a_time() {
        let entry: Entry =
            serde_json::from_str(r#"{"next_offsets":[5],"stop":{"held-until-ms":9}}"#).unwrap();
        let needed = [(0, 8), (1, 8), (0, 9)].map(|(at, now)| needed_by(&entry, at, Millis(now)));
        assert_eq!(needed, [Some(Offset(5)), None, Some(Offset(i64::MAX))]);
    }

    #[test]
    fn records_count_from_their_arrival() {
        let mut ends = Ends::default();
        let mut at =
            |now| ends.older_than(Duration::from_secs(80), Duration::from_secs(now), Offset(now as i64));
        let seen: Vec<_> = (0..200).map(&mut at).collect();
        assert_eq!([seen[79], seen[80], seen[199]], [None, Some(Offset(0)), Some(Offset(110))]);
        assert!(ends.0.len() <= 10);
    }
}
