//! Chooses the deleted topics to give up when too many are kept.
//!
//! Rights on topics are given by prefix, and programs that make many topics name them alike. So the choice follows the
//! names, letter by letter, into the branch with the most topics. Whoever deletes topics in bulk thus displaces only
//! those, whether other topics were deleted before or after.

use chronik_types::{Millis, TopicId};

/// A kept topic's name, the time of its deletion, and its id.
type Candidate<'a> = (&'a str, Millis, TopicId);

/// Returns `count` of the candidates, which must be at least that many. Of equal names, the oldest goes first.
pub(super) fn take(mut candidates: Vec<Candidate<'_>>, count: usize) -> Vec<TopicId> {
    candidates.sort_unstable();
    (0..count).map(|_| candidates.remove(most_crowded(&candidates)).2).collect()
}

fn most_crowded(sorted: &[Candidate<'_>]) -> usize {
    let mut branch = 0..sorted.len();
    let mut depth = 0;
    while sorted[branch.start].0 != sorted[branch.end - 1].0 {
        let letter = |candidate: &Candidate<'_>| candidate.0.as_bytes().get(depth).copied();
        let mut largest = 0..0;
        let mut start = branch.start;
        while start < branch.end {
            let first = letter(&sorted[start]);
            let count = sorted[start..branch.end].partition_point(|other| letter(other) == first);
            if count >= largest.len() {
                largest = start..start + count;
            }
            start += count;
        }
        branch = largest;
        depth += 1;
    }
    branch.start
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn topics_that_were_deleted_in_bulk_go_first() {
        let bulk: Vec<_> = (0..50).map(|number| format!("shop.test-{number}")).collect();
        let names = ["payments", "shop.orders", "shop.t"].into_iter().chain(bulk.iter().map(String::as_str));
        let all = names.zip(0..).map(|(name, at)| (name, Millis(at), TopicId(Uuid::from_u128(at as u128))));
        let taken = take(all.collect(), 45);
        assert_eq!(taken.iter().filter(|id| id.0.as_u128() >= 3).count(), 45);
        let id = |number| TopicId(Uuid::from_u128(number));
        let again = vec![("a", Millis(3), id(1)), ("a", Millis(2), id(2)), ("ab", Millis(1), id(3))];
        assert_eq!(take(again, 1), [id(2)]);
    }
}
