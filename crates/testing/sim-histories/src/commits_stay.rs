//! Offset commits are durable: an acknowledged offset is never lost and never goes back. A member of
//! an older generation, or an earlier incarnation of a static member, cannot commit once its successor is known.
//!
//! The workload's members only commit offsets above the last known commit, and leave the group when a commit's
//! outcome is unknown. So the committed offset only increases, for every reader.
//!
//! A member's offset fetch must reflect all commits of earlier generations and of its own earlier incarnations. As in
//! Kafka, a deposed coordinator may omit later commits, but then the member can no longer commit through it.

use chronik_types::SortedMap;

use crate::Violation;

/// A generation and a static member's incarnation number (0 for dynamic members).
pub type Term = (i32, u64);

/// The requested and acknowledged commits, by partition.
#[derive(Debug, Default)]
pub struct Commits {
    acked: SortedMap<i32, SortedMap<Term, i64>>,
    asked: SortedMap<i32, i64>,
    count: u64,
}

impl Commits {
    /// Records that a commit is about to be sent.
    pub fn asks(&mut self, partition: i32, offset: i64) {
        let asked = self.asked.entry(partition).or_insert(-1);
        *asked = offset.max(*asked);
    }

    /// Records an acknowledged commit. `newest` is the newest term that was known when the commit was sent.
    ///
    /// # Errors
    /// The commit came from an older term, and should have been rejected.
    pub fn acked(&mut self, partition: i32, term: Term, offset: i64, newest: Term) -> Result<(), Violation> {
        self.count += 1;
        let acked = self.acked.entry(partition).or_default().entry(term).or_insert(-1);
        *acked = offset.max(*acked);
        if term.0 < newest.0 || term.1 < newest.1 {
            let what = format!(
                "partition {partition}: a commit of generation {} was taken in generation {}, life {} of {}",
                term.0, newest.0, term.1, newest.1
            );
            return Err(Violation::new("commits stay", what));
        }
        Ok(())
    }

    /// Returns the highest offset acknowledged in terms before `before`, or -1 if there is none.
    pub fn least(&self, partition: i32, before: Term) -> i64 {
        let acked = self.acked.get(&partition).into_iter().flat_map(|acked| acked.range(..before));
        acked.map(|(_, offset)| *offset).max().unwrap_or(-1)
    }

    /// Checks a fetched offset. `least` is the highest acknowledged offset that the fetch must reflect.
    ///
    /// # Errors
    /// The offset is below `least`, or above any that a member tried to commit.
    pub fn fetched(&self, partition: i32, least: i64, offset: i64) -> Result<(), Violation> {
        let most = self.asked.get(&partition).copied().unwrap_or(-1);
        if (least..=most).contains(&offset) {
            return Ok(());
        }
        let what = format!(
            "partition {partition}: {offset} is committed; {least} was acknowledged, {most} was asked for"
        );
        Err(Violation::new("commits stay", what))
    }

    /// How many commits were acknowledged.
    pub fn count(&self) -> u64 {
        self.count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A term after all others.
    const LAST: Term = (i32::MAX, 0);

    #[test]
    fn losses_and_late_commits_are_found() {
        let mut commits = Commits::default();
        assert!(commits.fetched(0, commits.least(0, LAST), -1).is_ok());
        commits.asks(0, 5);
        assert!(commits.fetched(0, commits.least(0, LAST), 5).is_ok(), "it may have been taken");
        assert!(commits.acked(0, (3, 0), 5, (3, 0)).is_ok());
        assert!(commits.fetched(0, commits.least(0, LAST), -1).is_err(), "it is lost");
        assert!(commits.fetched(0, commits.least(0, LAST), 4).is_err(), "it goes back");
        assert!(commits.fetched(0, commits.least(0, LAST), 6).is_err(), "nobody asked for it");
        assert_eq!(
            [commits.least(0, (3, 0)), commits.least(0, (3, 1)), commits.least(0, (4, 0))],
            [-1, 5, 5]
        );
        commits.asks(0, 6);
        assert!(commits.acked(0, (3, 0), 6, (4, 0)).is_err(), "the generation is over");
        assert!(commits.acked(0, (3, 0), 6, (3, 1)).is_err(), "it has come back as another");
    }
}
