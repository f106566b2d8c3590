//! The load that brokers have reported during the last window.
//!
//! Time is divided into slots of one report interval. A partition's bytes are added up by slot, whichever broker
//! reports them, so a change of leader loses nothing. Its rate is that of the median slot, which a burst does not
//! raise.

use std::ops::Range;
use std::time::Duration;

use chronik_calls::balance::{Disks, Load, PartitionLoad, Report};
use chronik_config::BalanceConfig;
use chronik_metadata::cluster::{ClusterState, PartitionKey};
use chronik_types::{NodeId, SortedMap};

/// The number of slots that are kept. The last two are incomplete, because their reports have not all arrived.
const SLOTS: u64 = BalanceConfig::REPORTS_PER_WINDOW as u64 + 1;
/// After this many slots without a report, a broker's load is unknown.
const SILENCE_MAX: f64 = 3.0;

/// A time series with one amount for each of the last [`SLOTS`] slots.
#[derive(Default)]
struct Series {
    /// The slot after the last one with an amount.
    end: u64,
    amounts: [f32; SLOTS as usize],
}

impl Series {
    /// Spreads `amount` evenly over the period `during`, which is measured in slots.
    fn add(&mut self, amount: f64, during: &Range<f64>) {
        let end = self.end.max(during.end as u64 + 1);
        for slot in end.saturating_sub(SLOTS)..end {
            let overlap = during.end.min(slot as f64 + 1.0) - during.start.max(slot as f64);
            let share = overlap.max(0.0) / (during.end - during.start);
            self.amounts[(slot % SLOTS) as usize] = self.amount(slot) + (amount * share) as f32;
        }
        self.end = end;
    }

    fn amount(&self, slot: u64) -> f32 {
        if slot < self.end { self.amounts[(slot % SLOTS) as usize] } else { 0.0 }
    }

    fn median(&self, slots: &Range<u64>) -> f64 {
        let mut amounts: Vec<f32> = slots.clone().map(|slot| self.amount(slot)).collect();
        amounts.sort_unstable_by(f32::total_cmp);
        amounts.get(amounts.len().saturating_sub(1) / 2).map_or(0.0, |amount| f64::from(*amount))
    }
}

#[derive(Default)]
struct Traffic {
    bytes_in: Series,
    bytes_out: Series,
    follower_bytes_out: Series,
}

#[derive(Default)]
struct Reporter {
    /// The broker epoch and sequence number that the next report must have. `None` after a missed report.
    expected: Option<(i64, u64)>,
    /// The period, in slots, that the broker's reports cover without a long gap.
    covered: Option<Range<f64>>,
    disks: Disks,
    busy_percent: Series,
}

/// The load reports that this node has received since it became the active controller.
pub(super) struct History {
    began: Duration,
    interval: Duration,
    brokers: SortedMap<NodeId, Reporter>,
    sizes: SortedMap<PartitionKey, u64>,
    /// The traffic of the partitions that clients have used during the window. Idle partitions have no entry.
    traffic: SortedMap<PartitionKey, Traffic>,
    /// The last slot for which [`History::traffic_if_due`] has returned a load.
    published: Option<u64>,
}

impl History {
    pub(super) fn new(now: Duration, interval: Duration) -> History {
        History {
            began: now,
            interval,
            brokers: SortedMap::new(),
            sizes: SortedMap::new(),
            traffic: SortedMap::new(),
            published: None,
        }
    }

    fn in_slots(&self, now: Duration) -> f64 {
        now.saturating_sub(self.began).div_duration_f64(self.interval)
    }

    /// Adds a report. Returns `false` if an earlier report of that broker was missed. The broker must then list all of
    /// its replicas again.
    pub(super) fn add(&mut self, state: &ClusterState, report: &Report, now: Duration) -> bool {
        let end = self.in_slots(now);
        let length = Duration::from_millis(report.elapsed_ms.max(1)).div_duration_f64(self.interval);
        let during = end - length..end;
        for replica in &report.replicas {
            let key = (replica.topic_id, replica.partition);
            let Some((_, _, partition)) = state.find(key) else { continue };
            let leads = partition.leader == report.broker;
            if leads {
                self.sizes.insert(key, replica.size_bytes);
            }
            if replica.bytes_in > 0 || replica.bytes_out > 0 {
                let traffic = self.traffic.entry(key).or_default();
                traffic.bytes_in.add(replica.bytes_in as f64, &during);
                let out = if leads { &mut traffic.bytes_out } else { &mut traffic.follower_bytes_out };
                out.add(replica.bytes_out as f64, &during);
            }
        }
        if self.sizes.len() > 2 * state.partition_count() {
            self.sizes.retain(|(topic, _), _| state.topic(*topic).is_some());
        }

        let broker = self.brokers.entry(report.broker).or_default();
        let has_all = report.sequence == 0 || broker.expected == Some((report.broker_epoch, report.sequence));
        broker.expected = has_all.then(|| (report.broker_epoch, report.sequence.wrapping_add(1)));
        if has_all && !report.has_more {
            let before = broker.covered.take().filter(|covered| end - covered.end < SILENCE_MAX);
            if before.is_none() {
                self.published = None;
            }
            broker.covered = Some(before.map_or(during.start.max(0.0), |covered| covered.start)..end);
            broker.disks = report.disks;
            broker.busy_percent.add(f64::from(report.disks.busy_percent.min(100)) * length, &during);
        }
        has_all
    }

    /// Returns the load, without partition sizes, if it is due to be published. It is due once in each slot, and
    /// whenever a broker starts to report.
    pub(super) fn traffic_if_due(&mut self, now: Duration) -> Option<Load> {
        let slot = self.in_slots(now) as u64;
        (self.published.replace(slot) != Some(slot)).then(|| self.traffic(now))
    }

    /// Returns the load including partition sizes. Unlike `traffic`, this visits every partition that has records.
    pub(super) fn load(&mut self, state: &ClusterState, now: Duration) -> Load {
        let mut load = self.traffic(now);
        for (key, size_bytes) in &self.sizes {
            load.partitions.entry(*key).or_default().size_bytes = *size_bytes;
        }
        load.partitions.retain(|(topic, _), _| state.topic(*topic).is_some());
        load.brokers.retain(|id, _| state.broker(*id).is_some_and(|it| !it.fenced && it.is_chronik()));
        load
    }

    fn traffic(&mut self, now: Duration) -> Load {
        let now = self.in_slots(now);
        let slots = (now as u64 + 1).saturating_sub(SLOTS)..(now as u64).saturating_sub(1);
        self.traffic.retain(|_, traffic| traffic.bytes_in.end > slots.start);
        let rate = |series: &Series| (series.median(&slots) / self.interval.as_secs_f64()).round() as u64;
        let partitions = self.traffic.iter().map(|(key, traffic)| {
            let load = PartitionLoad {
                size_bytes: 0,
                bytes_in: rate(&traffic.bytes_in),
                bytes_out: rate(&traffic.bytes_out),
                follower_bytes_out: rate(&traffic.follower_bytes_out),
            };
            (*key, load)
        });
        let mut load = Load { partitions: partitions.collect(), ..Load::default() };
        let mut measured: Option<f64> = None;
        for (id, broker) in &self.brokers {
            let Some(covered) = broker.covered.as_ref().filter(|it| now - it.end < SILENCE_MAX) else {
                continue;
            };
            let busy_percent = broker.busy_percent.median(&slots).round().min(100.0) as u8;
            load.brokers.insert(*id, Disks { busy_percent, ..broker.disks });
            measured = Some(measured.unwrap_or(SLOTS as f64 - 1.0).min(now - covered.start));
        }
        // Until a slot is complete there are no rates.
        let measured = if slots.is_empty() { None } else { measured };
        load.measured_ms = (measured.unwrap_or(0.0) * self.interval.as_secs_f64() * 1e3).round() as u64;
        load
    }
}

#[cfg(test)]
mod tests {
    use chronik_calls::balance::ReplicaReport;
    use chronik_metadata::records::{Change, PartitionRecord, TopicRecord};
    use chronik_types::{PartitionIndex, TopicId};
    use uuid::Uuid;

    use super::*;

    const KEY: PartitionKey = (TopicId(Uuid::from_u128(1000)), PartitionIndex(0));
    const SECOND: Duration = Duration::from_secs(1);

    /// Adds a broker's report for one second. The brokers report at different times.
    fn report(history: &mut History, broker: u8, sequence: u32, bytes_in: u64) -> bool {
        let (topic_id, partition) = KEY;
        let mut state = ClusterState::default();
        state.apply(&Change::new(TopicRecord { name: "t".into(), topic_id, ..Default::default() }));
        state.apply(&Change::new(PartitionRecord {
            topic_id,
            partition_id: partition,
            ..Default::default()
        }));
        let report = Report {
            broker: NodeId(broker.into()),
            sequence: sequence.into(),
            elapsed_ms: 1000,
            replicas: vec![ReplicaReport { topic_id, partition, size_bytes: 0, bytes_in, bytes_out: 0 }],
            ..Report::default()
        };
        history.add(&state, &report, SECOND * (sequence + 1) + SECOND * broker.into() / 3)
    }

    #[test]
    fn a_rate_survives_a_change_of_leader_and_ignores_a_burst() {
        let mut history = History::new(Duration::ZERO, SECOND);
        for second in 0..50 {
            let bytes = if (35..38).contains(&second) { 1_000_000 } else { 600 };
            for broker in [1, 2] {
                let leads = (second < 20) == (broker == 1);
                report(&mut history, broker, second, if leads { bytes } else { 0 });
            }
            let load = history.traffic(SECOND * (second + 2));
            assert!(
                second < 10 || (load.partitions[&KEY].bytes_in, load.measured_ms) == (600, 10_000),
                "{load:?}"
            );
        }
    }

    #[test]
    fn a_silent_broker_is_unknown_and_an_idle_partition_is_forgotten() {
        let mut history = History::new(Duration::ZERO, SECOND);
        report(&mut history, 1, 0, 600);
        assert_eq!(history.traffic(SECOND * 2).brokers.len(), 1);
        assert_eq!(history.traffic(SECOND * 13), Load::default());
    }

    #[test]
    fn after_a_missed_report_a_broker_must_list_everything() {
        let mut history = History::new(Duration::ZERO, SECOND);
        let answers = [7, 0, 1, 3, 4, 0].map(|sequence| report(&mut history, 1, sequence, 0));
        assert_eq!(answers, [false, true, true, false, false, true]);
    }
}
