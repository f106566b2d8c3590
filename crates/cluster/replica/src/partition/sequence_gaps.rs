//! How a leader that has taken over from another broker answers a batch whose predecessor it lacks.
//!
//! librdkafka has a thread for each broker. After a change of leader, one may send newer batches before the other has
//! put a refused batch back into the queue. Kafka's rules then do harm:
//!
//! - If the log knows the producer, the answer is `OUT_OF_ORDER_SEQUENCE_NUMBER`. librdkafka renumbers its retries in
//!   all partitions, and writes those twice that were already appended.
//! - Otherwise any sequence number is accepted. librdkafka reports the refused batch as delivered, and it is lost.
//!
//! So a gap first gets a retriable error, after which the batches come in order. Kafka's rules apply to a gap that
//! stays, as after an unclean election, or when the log has forgotten an idle producer.

use std::collections::BTreeMap;

use chronik_types::{ErrorCode, Millis, NodeId, ProducerId};

use super::{Refusal, Role, State};

/// How long a producer has to close its gap. Sarama's three retries, 100 ms apart, outlast it.
const GAP_MS: u64 = 200;
/// How long later batches wait for the retry of the one behind the gap, so that they do not overtake it in turn.
const LATER_BATCHES_MS: u64 = 30_000;
/// The most producers with a gap that a partition remembers.
const PRODUCERS_MAX: usize = 1024;

struct Gap {
    since: Millis,
    /// The lowest sequence number that was refused.
    sequence: i32,
}

/// The producers that were asked to retry. It is `None` if no other broker can have refused their batches.
pub(super) struct SequenceGaps(Option<BTreeMap<ProducerId, Gap>>);

impl SequenceGaps {
    /// Returns the state for a leader that had the role `former`.
    pub(super) fn after(former: &mut Role) -> SequenceGaps {
        SequenceGaps(match former {
            Role::Follower(following) if following.leader != NodeId::NONE => Some(BTreeMap::new()),
            Role::Leader(leading) => leading.sequence_gaps.0.take(),
            _ => None,
        })
    }
}

impl State {
    fn gaps(&mut self) -> Option<&mut BTreeMap<ProducerId, Gap>> {
        let Role::Leader(leading) = &mut self.role else { return None };
        leading.sequence_gaps.0.as_mut()
    }

    /// Notes a batch with a gap before it, and fails while its producer is to retry.
    pub(super) fn check_gap(
        &mut self,
        producer: ProducerId,
        sequence: i32,
        now: Millis,
    ) -> Result<(), Refusal> {
        let Some(gaps) =
            self.gaps().filter(|gaps| gaps.len() < PRODUCERS_MAX || gaps.contains_key(&producer))
        else {
            return Ok(());
        };
        let gap = gaps.entry(producer).or_insert(Gap { since: now, sequence });
        gap.sequence = gap.sequence.min(sequence);
        let limit = if sequence == gap.sequence { GAP_MS } else { LATER_BATCHES_MS };
        if gap.since.0.abs_diff(now.0) < limit {
            return Err(Refusal::Code(ErrorCode::NotLeaderOrFollower));
        }
        gaps.remove(&producer);
        Ok(())
    }

    /// Forgets the gap of a producer that has appended a batch.
    pub(super) fn close_gap(&mut self, producer: ProducerId) {
        if let Some(gaps) = self.gaps() {
            gaps.remove(&producer);
        }
    }
}
