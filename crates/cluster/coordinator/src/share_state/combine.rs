//! Combines state batches. Where two overlap, the higher delivery count wins, and then the higher state, regardless of
//! the order of writes. Kafka replays the same records, so this rule is part of the topic's format. If count and state
//! are equal, the later retry time wins.

use chronik_types::share::{DeliveryState, StateBatch};
use chronik_types::{Millis, Offset};

/// Returns the combination of `stored` and `added` from `start` on: ascending, disjoint, and with equal neighbours
/// joined. `stored` must already be in that form; `added` may be in any order and overlap.
pub(super) fn combine(stored: &[StateBatch], added: &[StateBatch], start: Offset) -> Vec<StateBatch> {
    let is_disjoint = added.is_sorted_by(|one, next| one.last < next.first);
    if is_disjoint && added.iter().all(|batch| batch.first <= batch.last) {
        return merge([stored, added], start);
    }
    if added.len() == 1 {
        // The only added batch has its last offset below its first, so it covers nothing.
        return merge([stored, &[]], start);
    }
    let (left, right) = added.split_at(added.len() / 2);
    merge([&combine(stored, left, start), &combine(&[], right, start)], start)
}

/// Like [`combine`], but in place. That is cheaper for a group with many deferred records, whose list is long, while a
/// write changes only a few batches.
pub(super) fn combine_into(stored: &mut Vec<StateBatch>, added: &[StateBatch], start: Offset) {
    /// For more batches, one merge is cheaper than moving the rest of the list for each.
    const SPLICES_MAX: usize = 100;
    if added.len() > SPLICES_MAX {
        *stored = combine(stored, added, start);
        return;
    }
    stored.drain(..stored.partition_point(|batch| batch.last < start));
    if let Some(batch) = stored.first_mut() {
        batch.first = batch.first.max(start);
    }
    for batch in added.iter().filter(|batch| batch.first <= batch.last) {
        // Find the stored batches that overlap the new one or are adjacent to it.
        let from = stored.partition_point(|other| other.last.0.saturating_add(1) < batch.first.0);
        let to = stored.partition_point(|other| other.first.0 <= batch.last.0.saturating_add(1));
        let merged = merge([&stored[from..to], &[*batch]], start);
        stored.splice(from..to, merged);
    }
}

fn rank(batch: &StateBatch) -> (i16, DeliveryState, Millis) {
    (batch.delivery_count, batch.state, batch.retry_at)
}

/// Merges two lists that are each ascending and disjoint.
fn merge(mut lists: [&[StateBatch]; 2], start: Offset) -> Vec<StateBatch> {
    let mut merged: Vec<StateBatch> = Vec::with_capacity(lists[0].len() + lists[1].len());
    let mut next = start;
    loop {
        for list in &mut lists {
            while list.first().is_some_and(|batch| batch.last < next) {
                *list = &list[1..];
            }
        }
        let heads = || lists.iter().filter_map(|list| list.first());
        let Some(first) = heads().map(|head| head.first.max(next)).min() else { return merged };
        let covering = heads().filter(|head| head.first <= first);
        let winner = covering.max_by_key(|head| rank(head)).expect("one begins there");
        // The winner applies up to the next offset at which either head begins or ends.
        let before_other = heads().filter(|head| head.first > first).map(|head| head.first.plus(-1));
        let other_ends = heads().map(|head| head.last);
        let last = before_other.chain(other_ends).fold(winner.last, Offset::min);
        debug_assert!(
            first <= last && merged.last().is_none_or(|previous| previous.last < first),
            "combined batches ascend and do not overlap"
        );
        match merged.last_mut() {
            Some(previous) if previous.last.next() == first && rank(previous) == rank(winner) => {
                previous.last = last;
            }
            _ => merged.push(StateBatch { first, last, ..*winner }),
        }
        let Some(after) = last.0.checked_add(1) else { return merged };
        next = Offset(after);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn batches() -> impl Strategy<Value = Vec<StateBatch>> {
        let batch = (0..30i64, -2..10i64, 0..5i8, 1..3i16, -1..1i64).prop_map(
            |(first, more, state, delivery_count, at)| {
                let state = DeliveryState::from_code(state).unwrap();
                StateBatch {
                    first: Offset(first),
                    last: Offset(first + more),
                    state,
                    delivery_count,
                    retry_at: Millis(at),
                }
            },
        );
        prop::collection::vec(batch, 0..8)
    }

    fn best(batches: &[StateBatch], offset: i64) -> Option<(i16, DeliveryState, Millis)> {
        let covering = batches.iter().filter(|batch| (batch.first.0..=batch.last.0).contains(&offset));
        covering.map(|batch| (batch.delivery_count, batch.state, batch.retry_at)).max()
    }

    proptest! {
        #[test]
        fn each_offset_gets_its_highest_count_and_state(old in batches(), new in batches(), start in -1..20i64) {
            let combined = combine(&combine(&[], &old, Offset::NONE), &new, Offset(start));
            let mut in_place = combine(&[], &old, Offset::NONE);
            combine_into(&mut in_place, &new, Offset(start));
            prop_assert_eq!(&in_place, &combined);
            let all = [old, new].concat();
            for offset in 0..40 {
                let expected = if offset >= start { best(&all, offset) } else { None };
                prop_assert_eq!(best(&combined, offset), expected);
            }
            for pair in combined.windows(2) {
                let differ = rank(&pair[0]) != rank(&pair[1]);
                prop_assert!(pair[0].last.next() < pair[1].first || pair[0].last < pair[1].first && differ);
            }
        }
    }

    #[test]
    fn the_highest_offset_ends_the_list() {
        let state = DeliveryState::Archived;
        let all = StateBatch {
            first: Offset(0),
            last: Offset(i64::MAX),
            state,
            delivery_count: 1,
            retry_at: Millis::NONE,
        };
        assert_eq!(combine(&[all], &[all, all], Offset(0)), [all]);
    }
}
