//! A fetch returns exactly what was committed, byte for byte and without gaps, or an error that clients retry. It never
//! says that an offset within the log is out of range. With `READ_COMMITTED`, the aborted transactions in the response
//! hide exactly the aborted records.
//!
//! Compaction may remove records, but a consumer that reads the whole topic must see each key's latest value.

use chronik_records::batch::BatchIter;
use chronik_types::{ErrorCode, Offset, SortedMap, SortedSet};
use chronik_wire::messages::fetch_response::PartitionData;

use super::{Case, Cleanup, History, Known, Replica};
use crate::invariants::Violation;
use crate::invariants::share::Entry;
use crate::invariants::share::entries;

const INVARIANT: &str = "reads are exact";

/// A consumer's request.
pub struct Fetch {
    /// The replica as it was when the request was sent.
    pub replica: Replica,
    /// The fetch offset.
    pub at: Offset,
    /// Whether the isolation level is `READ_COMMITTED`.
    pub reads_committed: bool,
}

impl History {
    /// Checks the response to a fetch, and adds the offsets of the records that its consumer gets to `delivered`.
    /// Returns the offset of the next fetch, or `None` after an error.
    pub fn fetched(&self, fetch: &Fetch, answer: &PartitionData, delivered: &mut Vec<i64>) -> Option<Offset> {
        let known = &mut *self.lock();
        check(known, fetch, answer, delivered).unwrap_or_else(|what| {
            let Fetch { replica, at, reads_committed } = fetch;
            let what = format!("{replica}, fetch at {at}, committed only: {reads_committed}: {what}");
            known.violated(Violation::new(INVARIANT, what));
            None
        })
    }

    /// Checks that a full read of a compacted replica, which returned the offsets `delivered`, saw each latest value.
    pub fn read_whole(&self, replica: &Replica, delivered: &[i64]) {
        let known = &mut *self.lock();
        let log = &known.logs[&replica.key()];
        if log.cleanup != Cleanup::Compact {
            return;
        }
        let keys = |is_read: &dyn Fn(i64) -> bool| {
            let records = log.visible(log.floor).filter(|(offset, _)| is_read(*offset));
            let last: SortedMap<_, _> =
                records.map(|(at, it)| (&it.key, it.value.as_ref().map(|_| at))).collect();
            last.into_values().flatten().collect::<SortedSet<i64>>()
        };
        let found = keys(&|offset| delivered.binary_search(&offset).is_ok());
        let expected = keys(&|_| true);
        if let Some(offset) = found.difference(&expected).chain(expected.difference(&found)).min() {
            let what = format!("{replica}: the key at offset {offset} has another value");
            known.violated(Violation::new(INVARIANT, what));
        }
    }
}

fn check(
    known: &mut Known,
    Fetch { replica, at, reads_committed }: &Fetch,
    answer: &PartitionData,
    delivered: &mut Vec<i64>,
) -> Result<Option<Offset>, String> {
    let log = &known.logs[&replica.key()];
    match answer.error_code {
        ErrorCode::None => {}
        ErrorCode::OffsetOutOfRange => {
            let now = known.replicas.get(&(replica.key(), replica.node));
            let is_same =
                now.is_some_and(|now| now.since == replica.since) && !known.is_gone(replica.view.topic_id);
            let is_within = is_same && (log.floor..replica.view.high_watermark).contains(at);
            return if is_within { Err(format!("{} within the log", answer.error_code)) } else { Ok(None) };
        }
        // Consumers do not retry CORRUPT_MESSAGE, although producers do.
        code if code.is_retriable() && code != ErrorCode::CorruptMessage => return Ok(None),
        code => return Err(code.to_string()),
    }
    let bytes = answer.records.as_deref().unwrap_or_default();
    let mut next = *at;
    for batch in BatchIter::new(bytes).map_while(Result::ok) {
        let base = batch.header().base_offset();
        let is_same = log.batches.get(&base).is_some_and(|committed| **committed == *batch.as_bytes());
        next = batch.header().next_offset();
        if next > log.end || !is_same && log.cleanup != Cleanup::Compact {
            return Err(format!("the batch at {base} was not committed"));
        }
    }
    let found = entries(bytes).map_err(|error| error.to_string())?;
    let is_there = |offset: &i64| found.contains_key(offset) || log.is_removable(*offset);
    if let Some(offset) = (at.max(&log.floor).0..next.0).find(|offset| !is_there(offset)) {
        return Err(format!("offset {offset} is missing"));
    }
    let mut aborted: Vec<_> = answer.aborted_transactions.iter().flatten().collect();
    aborted.sort_by_key(|transaction| transaction.first_offset);
    let mut aborted = aborted.into_iter().peekable();
    let mut aborting = SortedSet::new();
    let mut hidden = 0;
    for (&offset, entry) in &found {
        if log.entries.get(&offset) != Some(entry) {
            return Err(format!("offset {offset} has {entry:?}"));
        }
        while let Some(transaction) = aborted.next_if(|transaction| transaction.first_offset.0 <= offset) {
            aborting.insert(transaction.producer_id.0);
        }
        match entry {
            Entry::Marker { producer, aborts: true } => drop(aborting.remove(producer)),
            Entry::Record(content) if offset >= at.max(&log.floor).0 => {
                let is_hidden =
                    *reads_committed && content.transaction.is_some_and(|id| aborting.contains(&id));
                let is_aborted = log.is_aborted(offset, content);
                if *reads_committed && is_aborted != Some(is_hidden) {
                    return Err(format!(
                        "offset {offset} is hidden: {is_hidden}, and aborted: {is_aborted:?}"
                    ));
                }
                hidden += usize::from(is_hidden);
                delivered.extend((!is_hidden).then_some(offset));
            }
            _ => {}
        }
    }
    if *at < replica.view.local_start && *at < next {
        known.cases.count(if replica.view.leads { Case::RemoteFetch } else { Case::FollowerFetch }, 1);
        known.cases.count(Case::Hidden, hidden);
    }
    Ok(Some(next))
}
