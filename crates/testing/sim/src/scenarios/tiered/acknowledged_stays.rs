//! The producers' acknowledgements match the records that the partitions committed. Consumers get exactly the committed
//! records (`reads_are_exact`), so they get everything that was acknowledged.
//!
//! This also checks the producer state that a replica takes from a remote segment: without it, the replica would accept
//! a batch twice when it leads.

use chronik_types::SortedMap;

use crate::clients::records::{Oracle, RecordId};
use crate::clients::transactions::{Transactions, record_of};
use crate::invariants::tiered::History;

/// Checks a topic that was never deleted, once its transactions have ended. The oracles record any violation.
pub(super) fn check(history: &History, topic: &str, records: Option<&Oracle>, transactions: &Transactions) {
    let mut committed = SortedMap::<_, Vec<u64>>::new();
    for (partition, values) in history.committed_values(topic) {
        let mut plain = Vec::new();
        for (offset, value) in values {
            match record_of(&value) {
                Some((id, number)) => committed.entry(id).or_default().push(number),
                None => plain.extend(RecordId::parse(&value).map(|id| (offset, id))),
            }
        }
        records.inspect(|records| records.judge_among_others(partition.0, &plain));
    }
    transactions.judge(|ledger| ledger.judge(&committed));
}
