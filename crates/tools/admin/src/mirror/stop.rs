//! The failover: makes mirrored topics writable at once, whether or not the source is reachable.
//!
//! The topics are paused first, so that the list of open transactions is exactly what the leaders then abort. A topic
//! that forwards goes on copying, so its list may be a moment old. Neither that list nor the lag is worth delaying the
//! failover, so each broker is asked once, with a short timeout.

use std::time::Duration;

use anyhow::Result;
use chronik_types::SortedMap;

use super::{Mirror, MirrorState, Verb, names};
use crate::{Client, PartitionProducer, Topic};

/// How long to wait for a broker's status. The client adds its usual grace period to this.
const STATUS_TIMEOUT: Duration = Duration::from_millis(100);

/// The outcome of a failover.
#[derive(Debug, Default)]
pub struct Stopped {
    pub topics: Vec<String>,
    /// The lag at the failover. Records that the source committed in the last `lag_ms` before it may be missing.
    pub lag_ms: Option<i64>,
    pub aborted: Vec<Aborted>,
    /// Why `aborted` may be incomplete.
    pub unlisted: Option<String>,
}

/// A transaction that was open in a partition when its copy ended.
#[derive(Debug, PartialEq, Eq)]
pub struct Aborted {
    pub topic: String,
    pub partition: i32,
    pub producer_id: i64,
    pub first_offset: i64,
    /// Another partition in which the producer has since ended a transaction. If set, this transaction may be torn:
    /// committed there, and aborted here.
    pub ended_in: Option<String>,
}

impl Mirror {
    /// Returns the lag, if the brokers report it within a short timeout.
    pub fn lag_ms(&self, client: &Client) -> Option<i64> {
        self.progress(&mut client.with_timeout(STATUS_TIMEOUT)).ok()?.lag_ms()
    }

    /// Stops mirroring, and makes the topics writable. With `is_whole`, new topics of the source are no longer mirrored
    /// either.
    ///
    /// # Errors
    /// The controller cannot be reached. Topics may be left paused, and the call can be repeated.
    pub fn stop(&self, client: &mut Client, is_whole: bool) -> Result<Stopped> {
        self.ensure_visible()?;
        if is_whole && (!self.config.topics.is_empty() || self.config.forwards) {
            self.forget_patterns(client)?;
            // Reload the mirror: the brokers may have started another topic before the patterns were removed.
            let mut now = Mirror::named(client, self.name(), &[])?;
            now.config.topics.clear();
            now.config.forwards = false;
            return now.stop(client, is_whole);
        }
        let mut impatient = client.with_timeout(STATUS_TIMEOUT);
        let lag_ms = self.progress(&mut impatient).ok().and_then(|progress| progress.lag_ms());
        // Ignore errors: a cut-over that has advanced too far refuses the pause, but the stop below is accepted in
        // every state. A topic that forwards is not paused, since its producers would be refused for good meanwhile.
        let _ = self.set(
            client,
            &self.topics_in(&|state| Verb::Pause.applies(state, false) && !state.forwards()),
            MirrorState::Paused,
        );
        let filled: Vec<Topic> =
            self.topics_in(&MirrorState::is_read_only).into_iter().map(|one| one.topic.clone()).collect();
        let producers = impatient.producers(&filled, |_| true);
        let topics = self.topics_in(&|state| state != MirrorState::Stopped);
        self.set(client, &topics, MirrorState::Stopped)?;
        Ok(Stopped {
            topics: names(&topics),
            lag_ms,
            aborted: producers.as_deref().map_or_default(aborted),
            unlisted: producers.err().map(|error| error.to_string()).or_else(|| leaderless(&filled)),
        })
    }
}

/// Returns a message about the first partition without a leader, whose producers could not be read.
fn leaderless(topics: &[Topic]) -> Option<String> {
    topics.iter().find_map(|topic| {
        let partition = topic.partitions.iter().find(|one| one.leader.is_none())?;
        Some(format!("{}-{} has no leader", topic.name, partition.index))
    })
}

fn aborted(producers: &[PartitionProducer]) -> Vec<Aborted> {
    let is_open = |one: &PartitionProducer| one.producer.current_txn_start_offset.0 >= 0;
    let mut by_id: SortedMap<i64, Vec<&PartitionProducer>> = SortedMap::new();
    for one in producers {
        by_id.entry(one.producer.producer_id.0).or_default().push(one);
    }
    let mut aborted = Vec::new();
    for (producer_id, all) in by_id {
        for open in all.iter().filter(|one| is_open(one)) {
            // Check whether the producer has ended this transaction in another partition. A marker updates the
            // producer's last timestamp there, and with `transaction.version` 2 also raises its epoch.
            let is_past = |other: &&&PartitionProducer| {
                other.producer.producer_epoch > open.producer.producer_epoch
                    || !is_open(other)
                        && other.producer.producer_epoch == open.producer.producer_epoch
                        && other.producer.last_timestamp >= open.producer.last_timestamp
            };
            aborted.push(Aborted {
                topic: open.topic.clone(),
                partition: open.partition,
                producer_id,
                first_offset: open.producer.current_txn_start_offset.0,
                ended_in: all
                    .iter()
                    .find(is_past)
                    .map(|other| format!("{}-{}", other.topic, other.partition)),
            });
        }
    }
    aborted
}

#[cfg(test)]
mod tests {
    use chronik_types::{NodeId, Offset, ProducerId};
    use chronik_wire::messages::describe_producers_response::ProducerState;

    use super::*;

    #[test]
    fn a_transaction_is_torn_if_its_producer_is_past_it_in_another_partition() {
        let state = |partition, producer_epoch, last_timestamp, start| PartitionProducer {
            topic: "t".to_owned(),
            partition,
            leader: NodeId(1),
            producer: ProducerState {
                producer_id: ProducerId(7),
                producer_epoch,
                last_timestamp,
                current_txn_start_offset: Offset(start),
                ..Default::default()
            },
        };
        let is_torn = |other| aborted(&[state(0, 3, 100, 40), other])[0].ended_in.is_some();
        assert!(is_torn(state(1, 3, 105, -1)), "a later marker");
        assert!(is_torn(state(1, 4, 110, 9)), "the next transaction");
        assert!(!is_torn(state(1, 3, 90, -1)), "an earlier marker");
        assert!(!is_torn(state(1, 3, 105, 9)), "the same transaction");
    }
}
