//! Lists deleted topics, purges them, and brings them back (docs/design/undelete.md).
//!
//! Every step of an undelete can be repeated, so a second run continues the first.

use anyhow::{Context, Result, bail};
pub use chronik_calls::undelete::Deleted;
use chronik_calls::undelete::{Led, Plan, Request};
use chronik_calls::{
    AbortKeptTransactions, BeginUndelete, CheckUndeleteName, FinishUndelete, ListDeletedTopics, ListKeptLogs,
    MoveKeptSegments, PurgeDeletedTopic, RecoverKeptLogs,
};
use chronik_types::SortedMap;
use chronik_types::{NodeId, Offset, PartitionIndex, TopicId};

use crate::group::GroupOffsets;
use crate::records::POLL;
use crate::retention::Loss;
use crate::schedule::TARGET_KEY;
use crate::{Client, Error, Owner};

const SUBJECT: &str = "the deleted topics";

/// Returns the deleted topics that are kept, the oldest first. Kafka keeps none.
///
/// # Errors
/// The controller does not answer.
pub fn list(client: &mut Client) -> Result<Vec<Deleted>, Error> {
    let call = ListDeletedTopics { topic: None };
    let mut all = client.retry(|client| client.ask_if_served(None, SUBJECT, &call))?.unwrap_or_default();
    all.sort_by_key(|one| one.deleted_at);
    Ok(all)
}

/// The size of each remaining partition log of a deleted topic, summed over its replicas.
pub type Logs = SortedMap<PartitionIndex, u64>;

/// Returns the logs of deleted topics on the running brokers. Returns `None` if a broker does not answer.
pub fn logs(client: &mut Client) -> Option<SortedMap<TopicId, Logs>> {
    let mut all = SortedMap::<TopicId, Logs>::new();
    for broker in client.brokers().ok()? {
        for (id, logs) in client.ask(Some(broker), SUBJECT, &ListKeptLogs {}).ok()? {
            for (partition, bytes) in logs {
                *all.entry(id).or_default().entry(partition).or_default() += bytes;
            }
        }
    }
    Some(all)
}

/// Asks the cluster to remove the data that it has kept of a deleted topic.
///
/// # Errors
/// The controller does not answer, or the user may not delete a topic of that name.
pub fn purge(client: &mut Client, deleted: &Deleted) -> Result<(), Error> {
    let call = PurgeDeletedTopic { topic: deleted.name.clone(), topic_id: deleted.topic_id };
    client.ask_any(&format!("purge topic {}", deleted.name), &call)
}

/// An undelete that has begun, or the plan of a dry run.
pub struct Undelete {
    deleted: Deleted,
    name: String,
    pub plan: Plan,
    /// Each partition as its leader has last described it, with all transactions that this run has aborted.
    pub partitions: SortedMap<PartitionIndex, (NodeId, Led)>,
    /// The groups whose offsets [`Undelete::finish`] restores. If that fails for a group, it stores the error in the
    /// group's `obstacle`.
    pub groups: Vec<GroupOffsets>,
}

impl Undelete {
    /// Asks the brokers to recover the kept logs, and then the controller to create the read-only topic `name` on them.
    ///
    /// # Errors
    /// A running broker does not answer, or the controller refuses. A broker also refuses a new `name` under which the
    /// records would be less protected.
    pub fn begin(
        client: &mut Client,
        deleted: &Deleted,
        name: &str,
        accepts_loss: bool,
        is_dry_run: bool,
    ) -> Result<Undelete, Error> {
        let subject = format!("undelete topic {}", deleted.name);
        let topic_id = deleted.topic_id;
        let replicas = client.retry(|client| {
            let mut replicas = Vec::new();
            for broker in client.brokers()? {
                if name != deleted.name && deleted.returning_as.is_none() {
                    client.ask(
                        Some(broker),
                        &subject,
                        &CheckUndeleteName { topic_id, name: name.to_owned() },
                    )?;
                }
                replicas.extend(client.ask(Some(broker), &subject, &RecoverKeptLogs { topic_id })?);
            }
            Ok(replicas)
        })?;
        let request = Request { topic_id, name: name.to_owned(), replicas, accepts_loss, is_dry_run };
        let plan = client.ask_any(&subject, &BeginUndelete { request })?;
        Ok(Undelete {
            deleted: deleted.clone(),
            name: name.to_owned(),
            plan,
            partitions: SortedMap::new(),
            groups: Vec::new(),
        })
    }

    /// Gives the topic its remote segments, aborts its open transactions, sets its groups' offsets, and makes it
    /// writable. Returns whether the topic's former retention was restored, which happens only if it would delete
    /// nothing at once.
    ///
    /// # Errors
    /// A partition has no leader, lacks records or is not replicated in time. The topic then stays read-only.
    pub fn finish(&mut self, client: &mut Client) -> Result<bool> {
        let topic_id = self.deleted.topic_id;
        let subject = format!("topic {}", self.name);
        let mut ends: SortedMap<_, _> =
            self.plan.leaders.iter().map(|log| (log.partition, log.end)).collect();
        if self.plan.is_tiered {
            self.await_leaders(client, |_| None)?;
            for (&partition, (leader, led)) in &self.partitions {
                let call = MoveKeptSegments { topic_id, partition };
                let end = client.retry(|client| client.ask(Some(*leader), &subject, &call));
                let end = end.context("enter the remote segments")?;
                if led.end == Offset::ZERO {
                    ends.entry(partition).and_modify(|own| *own = end.max(*own)).or_insert(end);
                }
            }
        }
        self.await_leaders(client, |led| match ends.get(&led.partition) {
            Some(end) if led.end < *end => Some(format!("ends at offset {}, and not at {end}", led.end)),
            _ => (led.high_watermark < led.end).then(|| "has too few replicas in sync".to_owned()),
        })?;
        for group in &mut self.groups {
            let set = group.set(client, &self.name, |index| Some(self.partitions.get(&index)?.1.end));
            group.obstacle = match set {
                // Fail the run. The deleted topic's offsets are kept until the last step, so the next run can set them.
                Err(error) if error.is_retriable() => return Err(error.into()),
                set => set.err().map(|error| error.to_string()),
            };
        }
        // Never restore the retention of a schedule, because it could expire records that are still pending.
        let restores_retention = self.plan.switched_off.iter().all(|(key, _)| key != TARGET_KEY)
            && Loss::estimate(client, &Owner::Topic(self.name.clone()), &self.plan.retention)
                .is_ok_and(|loss| !loss.is_immediate());
        client.ask_any(&subject, &FinishUndelete { topic_id, restores_retention })?;
        Ok(restores_retention)
    }

    /// Asks the leaders to abort open transactions, and waits until every partition has a leader for which `obstacle`
    /// returns `None`.
    fn await_leaders(
        &mut self,
        client: &mut Client,
        obstacle: impl Fn(&Led) -> Option<String>,
    ) -> Result<()> {
        let call = AbortKeptTransactions { topic_id: self.deleted.topic_id };
        let deadline = client.env().elapsed() + client.timeout();
        loop {
            for broker in client.retry(Client::brokers)? {
                // Ignore a broker that does not answer. If it leads a partition, that partition is waited for below.
                for mut led in client.ask(Some(broker), SUBJECT, &call).unwrap_or_default() {
                    led.aborted.extend(
                        self.partitions.remove(&led.partition).into_iter().flat_map(|(_, old)| old.aborted),
                    );
                    self.partitions.insert(led.partition, (broker, led));
                }
            }
            let waiting = (0..self.deleted.partitions).find_map(|index| {
                match self.partitions.get(&PartitionIndex(index)) {
                    Some((_, led)) => Some((index, obstacle(led)?)),
                    None => Some((index, "has no leader that can write".to_owned())),
                }
            });
            let Some((index, why)) = waiting else { return Ok(()) };
            if client.env().elapsed() >= deadline {
                bail!("{}-{index} {why}; see `chronik doctor`", self.name);
            }
            client.sleep(POLL);
        }
    }
}
