//! Checks the sequence number of a producer's batch. [`decide`] is the only place that does so.
//!
//! The rules are Kafka's (`ProducerAppendInfo.checkSequence`), except for a batch whose predecessor is missing and may
//! yet arrive. Kafka returns `OUT_OF_ORDER_SEQUENCE_NUMBER`, which makes librdkafka renumber its retries and write some
//! batches twice. Chronik returns a retriable error instead, so the producer resends the batches in order.
//!
//! The exception applies only to gaps: a batch with the expected or an earlier sequence number gets Kafka's answer.
//! This matters for KafkaJS, which reuses the sequence numbers of *all* partitions in a failed request, so an extra
//! error would make it lose records. KafkaJS has only one request in flight, so it never causes a gap. But any client's
//! producer may have been forgotten, so the missing start of an unknown one is a gap only in requests too new for KafkaJS.

use std::time::Duration;

use chronik_types::{ErrorCode, Offset, ProducerEpoch};

/// For how long after a refusal, or a change of leader, a missing batch may yet arrive.
pub const REORDERING_MAX: Duration = Duration::from_secs(5);

/// The leader's knowledge that affects the check of a sequence number, beyond the producer state in the log.
#[derive(Clone, Copy, Debug, Default)]
pub struct SequenceContext {
    /// The retriable error that the producer's previous batch on this connection just failed with. `None` if that batch
    /// did not fail, or has been resent since.
    pub predecessor_error: Option<ErrorCode>,
    /// Whether this broker has just taken the partition over from another.
    pub is_new_leader: bool,
    /// Whether the batch may have overtaken its producer's very first one, on the way to this new leader. librdkafka
    /// would take the success of the later batch for that of both.
    pub may_overtake_first: bool,
    /// Whether another broker may lead the partition by now.
    pub may_be_replaced: bool,
    /// For a batch that begins a transaction: the sequence number of the batch that was verified first (KAFKA-18202).
    pub first_verified: Option<i32>,
    /// Set if another producer may have the batch's producer id, as after mirroring. The value is the offset below
    /// which the log was copied from another cluster, or 0.
    pub shared_id: Option<Offset>,
}

/// A position in a producer's sequence.
#[derive(Clone, Copy)]
pub(super) struct SequencePosition {
    pub(super) epoch: ProducerEpoch,
    /// From 0 to `i32::MAX`, and then from 0 again. -1 is the position before an epoch's first record.
    pub(super) sequence: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Append,
    OutOfOrder,
    /// The producer is to send its batches again, beginning with the missing one.
    Retry(ErrorCode),
}

/// Decides on a batch that begins at `first`, and is neither a duplicate nor from a fenced epoch. `last` is the
/// position of its producer's last record, or `None` if the log does not know the producer.
pub(super) fn decide(
    last: Option<SequencePosition>,
    first: SequencePosition,
    circumstances: SequenceContext,
) -> Verdict {
    let SequenceContext { predecessor_error, is_new_leader, may_be_replaced, first_verified, .. } =
        circumstances;
    let predecessor_error =
        if chronik_types::planted!(JudgeBatchAfterRefusal) { None } else { predecessor_error };
    let expected = match last.filter(|last| last.epoch != ProducerEpoch::NONE) {
        Some(last) if last.epoch == first.epoch => last.sequence.wrapping_add(1) & i32::MAX,
        Some(_) => 0,
        None => match first_verified.filter(|verified| *verified < first.sequence) {
            Some(verified) => verified,
            None => {
                let awaits_first = circumstances.may_overtake_first && first.sequence > 0;
                let error = predecessor_error.or(awaits_first.then_some(ErrorCode::NotLeaderOrFollower));
                return error.map_or(Verdict::Append, Verdict::Retry);
            }
        },
    };
    if first.sequence == expected {
        return Verdict::Append;
    }
    let is_behind = first.sequence < 0 || first.sequence.wrapping_sub(expected) & i32::MAX >= 1 << 30;
    let is_leader_changing = (is_new_leader && !chronik_types::planted!(JudgeGapAtNewLeader))
        || (may_be_replaced && !chronik_types::planted!(JudgeGapAtReplacedLeader));
    chronik_types::mark!(GapAtReplacedLeader, may_be_replaced && !is_behind);
    match predecessor_error {
        _ if is_behind => Verdict::OutOfOrder,
        Some(code) => Verdict::Retry(code),
        None if is_leader_changing => Verdict::Retry(ErrorCode::NotLeaderOrFollower),
        None => Verdict::OutOfOrder,
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Append, OutOfOrder};
    use super::*;

    const FULL: Verdict = Verdict::Retry(ErrorCode::KafkaStorageError);
    const MOVED: Verdict = Verdict::Retry(ErrorCode::NotLeaderOrFollower);

    #[test]
    fn only_a_batch_behind_a_gap_is_judged_otherwise_than_by_kafka() {
        let at_rest = SequenceContext::default();
        let columns = [
            at_rest,
            SequenceContext { predecessor_error: Some(ErrorCode::KafkaStorageError), ..at_rest },
            SequenceContext { is_new_leader: true, ..at_rest },
            SequenceContext { may_be_replaced: true, ..at_rest },
        ];
        let gap = [OutOfOrder, FULL, MOVED, MOVED];
        let table = [
            ("the next one", Some((0, 4)), (0, 5), None, [Append; 4]),
            ("the next one, from 0 again", Some((0, i32::MAX)), (0, 0), None, [Append; 4]),
            ("the first of an epoch", Some((0, 4)), (1, 0), None, [Append; 4]),
            ("the first after a marker", Some((1, -1)), (1, 0), Some(0), [Append; 4]),
            ("an earlier one", Some((0, 4)), (0, 4), None, [OutOfOrder; 4]),
            ("an earlier one, before 0", Some((0, 1)), (0, i32::MAX), None, [OutOfOrder; 4]),
            ("a negative one", Some((0, i32::MAX - 9)), (0, -1), None, [OutOfOrder; 4]),
            ("a gap", Some((0, 4)), (0, 6), None, gap),
            ("a gap across 0", Some((0, i32::MAX - 1)), (0, 0), None, gap),
            ("a gap in a new epoch", Some((0, 4)), (1, 5), None, gap),
            ("an unknown producer", None, (0, 7), None, [Append, FULL, Append, Append]),
            ("an unknown producer's verified batch", None, (0, 7), Some(7), [Append, FULL, Append, Append]),
            ("one that overtakes it", None, (0, 8), Some(7), gap),
        ];
        let place = |(epoch, sequence)| SequencePosition { epoch: ProducerEpoch(epoch), sequence };
        for (what, last, first, first_verified, expected) in table {
            let verdict =
                |column| decide(last.map(place), place(first), SequenceContext { first_verified, ..column });
            assert_eq!(columns.map(verdict), expected, "{what}");
        }
    }
}
