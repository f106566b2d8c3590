//! Answers the admin calls about records that are *paused* before a retry, or *blocked* behind another record with the
//! same key. The calls are already authorized.

use std::sync::Arc;
use std::time::Duration;

use chronik_calls::Refusal;
use chronik_calls::share::{Action, LISTED_MAX, Status, Waiting};
use chronik_runtime::wait::Wait;
use chronik_types::share::SharePartitionKey;
use chronik_types::{ErrorCode, Offset, PartitionIndex};

use super::queue::Queue;
use super::{Shares, rules};

/// How long a cancellation waits for the share coordinator.
const WRITE_WAIT: Duration = Duration::from_secs(10);

impl Shares {
    /// Returns the counts of the share partitions that pause or block records, if `is_wanted` accepts their group and
    /// topic.
    pub fn statuses(&self, is_wanted: impl Fn(&str, &str) -> bool) -> Vec<Status> {
        let queues: Vec<Arc<Queue>> = self.queues.lock().values().cloned().collect();
        let wanted = queues.iter().filter(|queue| is_wanted(&queue.key.group, &queue.source.name.topic));
        wanted.filter_map(|queue| queue.status()).collect()
    }

    /// Returns a share partition that is in memory, after checking that its stored state has not been replaced.
    ///
    /// # Errors
    /// The partition is unknown or led by another broker, or no member has fetched from this leader.
    pub async fn loaded(&self, group: &str, topic: &str, partition: i32) -> Result<Arc<Queue>, Refusal> {
        let image = self.cluster().image();
        let topic = image.state.topic_named(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?.id;
        let partition = PartitionIndex(partition);
        let source = self.coordinators.replicas.led_partition_by_id(&image, topic, partition)?;
        source.check_leads(source.leader_epoch())?;
        let key = SharePartitionKey { group: group.into(), topic, partition };
        self.counts(&key).await.and_then(|_| self.queue(&key)).ok_or_else(not_loaded)
    }
}

fn not_loaded() -> Refusal {
    let message = "no member of the group has fetched from the partition's present leader; start a worker";
    Refusal::new(ErrorCode::GroupIdNotFound, message)
}

impl Queue {
    pub(super) fn status(&self) -> Option<Status> {
        let status = self.with_state(|state| state.machine.as_ref()?.status(self.clocks()))?;
        let group = self.key.group.to_string();
        Some(Status {
            group,
            topic: self.source.name.topic.to_string(),
            partition: self.key.partition.0,
            ..status
        })
    }

    /// Lists the paused records and the blocked keys, up to `limit`.
    pub fn waiting(&self, limit: usize) -> Waiting {
        let limit = limit.min(LISTED_MAX);
        let waiting = self.with_state(|state| Some(state.machine.as_ref()?.waiting(limit, self.clocks())));
        waiting.unwrap_or_default()
    }

    /// Delivers or cancels these records, or all that are paused before a retry. One call cancels a limited number of
    /// records. Returns how many it has changed.
    ///
    /// # Errors
    /// The share partition has closed, or a cancellation is not durable and may or may not take effect.
    pub async fn act(&self, action: Action, offsets: Option<Vec<i64>>) -> Result<u64, Refusal> {
        let offsets: Option<Vec<Offset>> = offsets.map(|offsets| offsets.into_iter().map(Offset).collect());
        let cluster = &self.coordinators.cluster;
        let rules = rules(cluster, &self.key.group);
        let written = Wait::new();
        let changed = self.change(|state, _| {
            let machine = state.machine.as_mut()?;
            machine.set_rules(rules);
            if action == Action::DeliverNow {
                return Some(machine.deliver_now(offsets.as_deref()));
            }
            let cancelled = machine.cancel(offsets.as_deref());
            if cancelled > 0 {
                state.in_next_write.push(Arc::clone(&written));
            }
            Some(cancelled)
        });
        let changed = changed.ok_or_else(not_loaded)?;
        if action == Action::Cancel && changed > 0 {
            tracing::info!(group = &*self.key.group, partition = %self.source.name, records = changed,
                "cancelling records that wait");
            let code = cluster.wait_for(&written, WRITE_WAIT).await;
            if code != ErrorCode::None {
                return Err(code.into());
            }
        }
        Ok(changed)
    }
}
