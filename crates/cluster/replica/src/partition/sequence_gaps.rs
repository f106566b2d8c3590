//! How a leader that has taken over from another broker answers a batch whose predecessor it lacks.
//!
//! librdkafka has a thread for each broker. After a change of leader, one may send newer batches before the other has
//! put a refused batch back into the queue. Kafka's rules then do harm:
//!
//! - If the log knows the producer, the answer is `OUT_OF_ORDER_SEQUENCE_NUMBER`. librdkafka renumbers its retries in
//!   all partitions, and writes those twice that were already appended.
//! - Otherwise any sequence number is accepted. librdkafka reports the refused batch as delivered, and it is lost.
//!
//! So such a batch gets a retriable error, and after the client's back-off the batches come in order. It gets only one,
//! since some clients have few retries. Kafka's rules apply to a gap that stays, as after an unclean election, or when
//! the log has forgotten an idle producer.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use chronik_types::{ErrorCode, NodeId, ProducerId};

use super::{Refusal, Role, State};

/// The most producers that a partition remembers. Those that never retry are not removed singly.
const PRODUCERS_MAX: usize = 16_384;

/// The first sequence numbers of the batches that were refused since each producer's last append.
type Refused = BTreeMap<ProducerId, RangeInclusive<i32>>;

/// `None` if no other broker can have been the leader just before.
pub(super) struct SequenceGaps(Option<Refused>);

impl SequenceGaps {
    /// Returns the state for a leader that had the role `former`.
    pub(super) fn after(former: &mut Role, has_followers: bool) -> SequenceGaps {
        SequenceGaps(match former {
            Role::Follower(following) => {
                (has_followers || following.leader != NodeId::NONE).then(Refused::new)
            }
            Role::Leader(leading) => leading.sequence_gaps.0.take(),
            Role::None => None,
        })
    }
}

impl State {
    fn refused_sequences(&mut self) -> Option<&mut Refused> {
        let Role::Leader(leading) = &mut self.role else { return None };
        leading.sequence_gaps.0.as_mut()
    }

    /// Refuses a batch with a gap before it, unless it has been refused already.
    pub(super) fn check_gap(&mut self, producer: ProducerId, sequence: i32) -> Result<(), Refusal> {
        let Some(refused) = self.refused_sequences() else { return Ok(()) };
        let range = match refused.get(&producer) {
            Some(range) if range.contains(&sequence) => return Ok(()),
            Some(range) => sequence.min(*range.start())..=sequence.max(*range.end()),
            None => sequence..=sequence,
        };
        if refused.len() == PRODUCERS_MAX {
            refused.clear();
        }
        refused.insert(producer, range);
        Err(Refusal::Code(ErrorCode::NotLeaderOrFollower))
    }

    /// Forgets the gap of a producer that has appended a batch.
    pub(super) fn close_gap(&mut self, producer: ProducerId) {
        if let Some(refused) = self.refused_sequences() {
            refused.remove(&producer);
        }
    }
}
