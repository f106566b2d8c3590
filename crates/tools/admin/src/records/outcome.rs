//! Determines whether each record's transaction was committed or aborted, for a `read_uncommitted` reader.
//!
//! A transaction ends with its producer's next marker, which is usually in the same fetch. If it is not, and the record
//! is below the last stable offset, a second fetch with `read_committed` lists the aborted transactions.

use anyhow::Result;
use chronik_records::batch::{Batch, EndTxnMarker, Entry, Header, Records};
use chronik_types::SortedMap;

use super::{Fetched, Position, fetch_one};
use crate::{Client, Isolation, Topic};

/// The state of the transaction that wrote a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Committed,
    Aborted,
    Open,
    /// The record is at or above the last stable offset, and its marker, if any, is beyond what was fetched.
    Unstable,
}

/// The outcomes of the transactions in one fetch.
#[derive(Default)]
pub struct Outcomes {
    /// Whether each marker aborts, by producer id and offset.
    markers: SortedMap<(i64, i64), bool>,
    /// The (producer id, first offset) of aborted transactions.
    aborted: Vec<(i64, i64)>,
    last_stable: i64,
    reaches_end: bool,
}

impl Outcomes {
    /// Finds the outcomes for `fetched`, which was fetched from `position` with `read_uncommitted`.
    ///
    /// # Errors
    /// The second fetch fails, or a marker is damaged.
    pub fn find(
        client: &mut Client,
        topic: &Topic,
        position: Position,
        fetched: &Fetched,
    ) -> Result<Outcomes> {
        let (mut outcomes, needs_aborted) = Outcomes::from_markers(fetched)?;
        if needs_aborted {
            let bytes = i32::try_from(fetched.records.len()).unwrap_or(i32::MAX);
            let committed = fetch_one(client, topic, position, Isolation::ReadCommitted, bytes)?;
            // The second fetch may have been answered by a follower with a lower last stable offset. Its list of
            // aborted transactions covers only what it returned.
            outcomes.last_stable = outcomes.last_stable.min(committed.next.0);
            outcomes.aborted =
                committed.aborted.iter().map(|(first, producer)| (producer.0, first.0)).collect();
        }
        Ok(outcomes)
    }

    /// Collects the outcomes that the markers in `fetched` show. Also returns whether the marker of a transaction below
    /// the last stable offset is missing, in which case a second fetch is needed.
    fn from_markers(fetched: &Fetched) -> Result<(Outcomes, bool)> {
        let reaches_end = fetched.next >= fetched.high_watermark;
        let mut outcomes =
            Outcomes { last_stable: fetched.last_stable.0, reaches_end, ..Outcomes::default() };
        // The first offset of each producer's transaction, until its marker is seen.
        let mut unfinished = SortedMap::new();
        for entry in fetched.entries() {
            let Entry::Batch(batch) = entry else { continue };
            let header = batch.header();
            let producer = header.producer_id().0;
            let offset = header.base_offset().0;
            if header.is_control() {
                outcomes.markers.insert((producer, offset), is_abort(batch)?);
                unfinished.remove(&producer);
            } else if header.is_transactional() {
                unfinished.entry(producer).or_insert(offset);
            }
        }
        Ok((outcomes, unfinished.values().any(|first| *first < fetched.last_stable.0)))
    }

    /// Returns the outcome for the records of a batch; `None` if they were written without a transaction.
    pub fn of(&self, batch: Header<'_>) -> Option<Outcome> {
        batch.is_transactional().then(|| self.at(batch.producer_id().0, batch.base_offset().0))
    }

    fn at(&self, producer: i64, offset: i64) -> Outcome {
        let is_aborted = match self.markers.range((producer, offset)..=(producer, i64::MAX)).next() {
            Some((_, aborts)) => *aborts,
            None if offset < self.last_stable => {
                let previous = self.markers.range((producer, 0)..(producer, offset)).next_back();
                let begun = previous.map_or(0, |((_, marker), _)| *marker)..=offset;
                self.aborted.iter().any(|(id, first)| *id == producer && begun.contains(first))
            }
            None if self.reaches_end => return Outcome::Open,
            None => return Outcome::Unstable,
        };
        if is_aborted { Outcome::Aborted } else { Outcome::Committed }
    }
}

fn is_abort(batch: Batch<'_>) -> Result<bool> {
    for record in Records::new(batch.header(), batch.body()) {
        if let Some(marker) = EndTxnMarker::of(&record?)? {
            return Ok(!marker.commit);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use chronik_records::batch::Compression;
    use chronik_types::Offset;

    use super::super::fetch::tests::{batch, marker};
    use super::Outcome::{Aborted, Committed, Open, Unstable};
    use super::*;

    /// Producer 7 aborts offset 0 and has no marker for 3. Producer 8 commits 1.
    fn outcomes(last_stable: i64, high_watermark: i64) -> (Outcomes, bool) {
        let data = |offset, producer| batch(offset, Some(producer), &["x"], Compression::None);
        let batches = [data(0, 7), data(1, 8), marker(2, 7, false), data(3, 7), marker(4, 8, true)];
        let mut fetched = Fetched::new(0, batches.concat().into());
        fetched.data.last_stable = Offset(last_stable);
        fetched.data.high_watermark = Offset(high_watermark);
        Outcomes::from_markers(&fetched).unwrap()
    }

    #[test]
    fn the_next_marker_of_a_producer_decides() {
        let (found, needs_aborted) = outcomes(3, 5);
        assert_eq!([found.at(7, 0), found.at(8, 1), found.at(7, 3)], [Aborted, Committed, Open]);
        assert!(!needs_aborted);
        assert_eq!(outcomes(3, 900).0.at(7, 3), Unstable);
    }

    #[test]
    fn without_a_marker_the_list_of_aborted_transactions_decides() {
        let (mut found, needs_aborted) = outcomes(900, 900);
        assert!(needs_aborted);
        found.aborted = vec![(7, 0)];
        assert_eq!(found.at(7, 3), Committed, "the listed transaction ended at offset 2");
        found.aborted.push((7, 3));
        assert_eq!(found.at(7, 3), Aborted);
    }
}
