//! Once the clusters have settled, a `read_committed` consumer gets exactly the committed records of its cluster. In a
//! compacted topic it gets a subset that has the same final value for each key. There is one exception: a record may be
//! missing if the source compacted it away before it was copied, and a failover then lost the key's newer record.

use chronik_sim_operator::Found;
use chronik_types::{Offset, PartitionIndex, SortedMap};

use super::{History, Side};
use crate::invariants::Violation;

impl History {
    /// Checks what was `read` from a partition's `start` to its end.
    ///
    /// # Errors
    /// A record is missing, or should not be there.
    pub fn check_read(
        &self,
        side: Side,
        index: PartitionIndex,
        start: Offset,
        read: &[Found],
    ) -> Result<(), Violation> {
        let start = start.max(self.first(side, index));
        let mut outcomes = SortedMap::new();
        let mut expected = Vec::new();
        for (_, batch) in self.lineages.back_from(self.tip(side, index).batch) {
            outcomes.extend(batch.commits.map(|commits| (batch.producer, commits)));
            if !batch.is_transactional || outcomes.get(&batch.producer) == Some(&true) {
                expected.extend(batch.records.iter().rev().filter(|record| record.offset >= start.0));
            }
        }
        expected.reverse();
        let wrong = |what: &str, record: &Found| {
            let key = String::from_utf8_lossy(&record.key);
            let what = format!(
                "cluster {side}, partition {index}: offset {} with the key {key} {what}",
                record.offset
            );
            Err(Violation::new("reads are exact", what))
        };
        if let Some(record) = read.iter().find(|record| !expected.contains(record)) {
            return wrong("is read, and was not committed", record);
        }
        // Each replica compacts independently. So a replica may have removed a record whose replacement was later lost.
        if self.was_compacted && self.may_lose != [false; 2] {
            return Ok(());
        }
        let was_never_here = |record: &Found| {
            let held = self.topic(side).zip(record.serial());
            held.is_some_and(|(topic, serial)| !self.held.contains(&((side, topic.id, index), serial)))
        };
        let is_needed = |at: usize, record: &Found| {
            let is_last = expected[at + 1..].iter().all(|later| later.key != record.key);
            let hides = || read.iter().any(|earlier| earlier.key == record.key && earlier.value.is_some());
            let is_left_behind =
                || self.has_forked && was_never_here(record) && self.lineages.replaces(record);
            !self.was_compacted || is_last && (record.value.is_some() || hides()) && !is_left_behind()
        };
        match expected
            .iter()
            .enumerate()
            .find(|(at, record)| !read.contains(record) && is_needed(*at, record))
        {
            Some((_, record)) => wrong("is missing", record),
            None => Ok(()),
        }
    }
}
