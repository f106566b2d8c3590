//! Compares the batches of a partition with the source's, one fetch at a time.
//!
//! Batches that are not equal byte for byte are compared by their records: each cluster compacts by itself, and a
//! mirror upgrades old formats.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use bytes::Bytes;
use chronik_calls::mirror::ComparedBatches;
use chronik_client::fetch::{DECOMPRESSED_BYTES_MAX, Fetched};
use chronik_client::offsets::EARLIEST;
use chronik_records::batch::{BatchError, Entry, Records, decompress};
use chronik_runtime::blocking;
use chronik_types::{ErrorCode, Offset, TopicPartition};
use futures_util::future::join;

use super::logs::{fetch, look_up};
use crate::error::Error;
use crate::mirror::Mirror;

const FETCH_BYTES: i32 = 1 << 20;

/// Compares the first batches in `range`.
pub(crate) async fn compare(
    mirror: &Mirror,
    at: TopicPartition,
    range: Range<Offset>,
) -> Result<ComparedBatches, Error> {
    let source = &mirror.source.client;
    let own = mirror.cluster().topic_client("mirror-verify");
    let (there, here) =
        join(fetch(source, &at, range.start, FETCH_BYTES), fetch(&own, &at, range.start, FETCH_BYTES)).await;
    for (client, fetched) in [(source, &there), (&own, &here)] {
        // Retention goes on meanwhile.
        if fetched.as_ref().is_err_and(|error| error.code() == ErrorCode::OffsetOutOfRange)
            && let Ok(next) = look_up(client, std::slice::from_ref(&at), EARLIEST).await.remove(0)
            && next > range.start
        {
            return Ok(ComparedBatches { next, bytes: 0, compacted: 0, difference: None });
        }
    }
    let there = there?;
    let here = here.map_err(Error::UnreadableCopy)?;
    let is_compacted = mirror.cluster().topic_config(&mirror.view().image, &at.topic).cleanup_compact;
    Ok(blocking::run(mirror.env(), move || compare_fetched(&there, &here, range, is_compacted)).await?)
}

fn compare_fetched(
    there: &Fetched,
    here: &Fetched,
    range: Range<Offset>,
    is_compacted: bool,
) -> Result<ComparedBatches, BatchError> {
    // A log that returns nothing ends in a gap.
    let ends = [there.next, here.next].into_iter().filter(|next| *next > range.start);
    let range = range.start..ends.fold(range.end, Offset::min);
    let theirs = unmatched_records(there, here, &range)?;
    let own = unmatched_records(here, there, &range)?;
    let differs = |offset: &&Offset| match (theirs.get(offset), own.get(offset)) {
        (Some(there), Some(here)) => there != here,
        (Some(_), None) => !is_compacted,
        // Only compaction leaves a gap at the source, whose policy may be hidden, or another than the copy's.
        (None, _) => false,
    };
    Ok(ComparedBatches {
        next: range.end,
        bytes: there.records.len() as u64,
        compacted: theirs.keys().filter(|offset| is_compacted && !own.contains_key(offset)).count(),
        difference: theirs.keys().chain(own.keys()).filter(differs).min().copied(),
    })
}

/// Returns a hash of each record in `range` whose batch `other` does not have.
fn unmatched_records(
    fetched: &Fetched,
    other: &Fetched,
    range: &Range<Offset>,
) -> Result<BTreeMap<Offset, u64>, BatchError> {
    let matched: BTreeSet<&[u8]> = other.entries().map(Entry::as_bytes).collect();
    let mut hashes = BTreeMap::new();
    for entry in fetched.entries().filter(|entry| !matched.contains(entry.as_bytes())) {
        let mut upgraded = Bytes::new();
        let batch = entry.to_batch(&mut upgraded, DECOMPRESSED_BYTES_MAX)?;
        let header = batch.header();
        for record in Records::new(header, &decompress(batch, DECOMPRESSED_BYTES_MAX)?) {
            let record = record?;
            if record.offset >= range.end {
                return Ok(hashes);
            }
            let mut hasher = DefaultHasher::new();
            (header.producer_id().0, header.is_transactional(), header.is_control()).hash(&mut hasher);
            (record.timestamp.0, record.key, record.value).hash(&mut hasher);
            record.headers.iter().for_each(|one| (one.key, one.value).hash(&mut hasher));
            hashes.extend((record.offset >= range.start).then(|| (record.offset, hasher.finish())));
        }
    }
    Ok(hashes)
}

#[cfg(test)]
mod tests {
    use chronik_records::batch::{BatchBuilder, Compression, NewRecord};
    use chronik_types::{Millis, PartitionIndex};

    use super::*;

    /// Returns a batch for each letter, at the letter's position.
    fn log(letters: &str) -> Fetched {
        let batches =
            (0..).zip(letters.bytes()).filter(|(_, letter)| *letter != b' ').flat_map(|(offset, letter)| {
                let mut batch = BatchBuilder::new(Compression::None).base_offset(Offset(offset));
                batch.push(NewRecord {
                    timestamp: Millis(1),
                    key: None,
                    value: Some(&[letter]),
                    headers: &[],
                });
                batch.build()
            });
        Fetched::new(PartitionIndex(0), Offset::ZERO, batches.collect())
    }

    #[test]
    fn only_compaction_explains_a_missing_record_and_nothing_a_changed_one() {
        for (there, here, is_compacted, expected) in [
            ("abc", "abcx", false, (3, 0, None)),
            ("abc", "ab", false, (2, 0, None)),
            ("abc", "axc", true, (3, 0, Some(1))),
            ("abc", "a c", false, (3, 0, Some(1))),
            ("a c", "abc", false, (3, 0, None)),
            ("abc", "", false, (3, 0, Some(0))),
            (" bc", "a c", true, (3, 1, None)),
        ] {
            let found =
                compare_fetched(&log(there), &log(here), Offset::ZERO..Offset(3), is_compacted).unwrap();
            assert_eq!(
                (found.next.0, found.compacted, found.difference.map(|at| at.0)),
                expected,
                "{there}, {here}"
            );
        }
    }
}
