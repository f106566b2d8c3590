//! Compares what a reader of committed records gets from a partition here and at the source, one fetch at a time.
//!
//! Batches that are not equal byte for byte are compared by their records: each cluster compacts independently, and a
//! mirror upgrades old formats. A record that is missing on one side is harmless if its key appears again later in the
//! log, so such keys are returned for the caller to track.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use bytes::Bytes;
use chronik_calls::CompareMirrorRecords;
use chronik_calls::mirror::{ComparedRecords, KeyedRecord, Side};
use chronik_client::fetch::{DECOMPRESSED_BYTES_MAX, Fetched};
use chronik_client::offsets::EARLIEST;
use chronik_records::batch::{BatchError, Entry, Records, decompress};
use chronik_runtime::blocking;
use chronik_types::{ErrorCode, Offset, SortedMap, SortedSet, TopicPartition};
use futures_util::future::join;

use super::logs::{fetch, look_up};
use crate::error::Error;
use crate::mirror::Mirror;

const FETCH_BYTES: i32 = 1 << 20;
/// The most keys in one answer.
const KEYS_MAX: usize = 50_000;

/// The parts of a record that are compared.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Digest {
    content: u64,
    key: Option<u64>,
    is_tombstone: bool,
    /// False for a marker, and in an aborted transaction.
    is_visible: bool,
}

#[derive(Clone, Copy)]
struct Options {
    /// Whether this cluster may lack records.
    is_compacted: bool,
    wants_keys: bool,
}

/// Compares one fetch of batches from both clusters, from the start of the call's range.
pub(crate) async fn compare(mirror: &Mirror, call: CompareMirrorRecords) -> Result<ComparedRecords, Error> {
    let CompareMirrorRecords { topic, partition, from, to, side, wants_keys, .. } = call;
    let at = &TopicPartition::new(topic, partition);
    let source = &mirror.source.client;
    let own = &mirror.cluster().topic_client("mirror-verify");
    let read = |client, is_read: bool| async move {
        if is_read {
            fetch(client, at, from, FETCH_BYTES, true).await
        } else {
            Ok(Fetched::new(at.partition, from, Bytes::new()))
        }
    };
    let (there, here) = join(read(source, side != Side::Here), read(own, side != Side::Source)).await;
    for (client, fetched) in [(source, &there), (own, &here)] {
        // Retention may have deleted these offsets since the comparison began.
        if fetched.as_ref().is_err_and(|error| error.code() == ErrorCode::OffsetOutOfRange)
            && let Ok(next) = look_up(client, std::slice::from_ref(at), EARLIEST).await.remove(0)
            && next > from
        {
            return Ok(ComparedRecords { next, has_expired: true, ..ComparedRecords::default() });
        }
    }
    let there = there?;
    let here = here.map_err(Error::UnreadableCopy)?;
    let config = mirror.cluster().topic_config(&mirror.view().image, &at.topic);
    let writable = config.mirrored.as_ref().filter(|of| !of.state.is_read_only());
    let may_have_deleted = here.high_watermark > to
        && writable.is_some_and(|of| mirror.env().now().0.abs_diff(of.since.0) >= config.delete_retention_ms);
    let options = Options { is_compacted: config.cleanup_compact || side != Side::Both, wants_keys };
    let compared =
        blocking::run(mirror.env(), move || compare_fetched(&there, &here, from..to, options)).await?;
    Ok(ComparedRecords { may_have_deleted, ..compared })
}

/// Returns the end of what a reader of committed records gets. An old source has no last stable offset.
fn stable_end(fetched: &Fetched) -> Offset {
    if fetched.last_stable < Offset::ZERO { fetched.high_watermark } else { fetched.last_stable }
}

fn compare_fetched(
    there: &Fetched,
    here: &Fetched,
    range: Range<Offset>,
    options: Options,
) -> Result<ComparedRecords, BatchError> {
    // A log that returns nothing has a gap up to its end, or up to an open transaction.
    let reach = |fetched: &Fetched| match stable_end(fetched) {
        _ if fetched.next > range.start => fetched.next,
        stable if stable < fetched.high_watermark => stable.max(range.start),
        _ => range.end,
    };
    let range = range.start..range.end.min(reach(there)).min(reach(here));
    let mut compared = ComparedRecords {
        next: range.end,
        bytes: there.records.len() as u64,
        source_end: stable_end(there),
        own_end: stable_end(here),
        ..ComparedRecords::default()
    };
    let theirs = entries(there, range.end);
    let own = entries(here, range.end);
    let is_same = |(one, other): (&(Entry<'_>, bool), &(Entry<'_>, bool))| {
        one.0.as_bytes() == other.0.as_bytes() && one.1 == other.1
    };
    if !options.wants_keys && theirs.len() == own.len() && theirs.iter().zip(&own).all(is_same) {
        return Ok(compared);
    }
    let theirs = digests(&theirs, &range)?;
    let own = digests(&own, &range)?;
    for &offset in theirs.keys().chain(own.keys()).collect::<SortedSet<_>>() {
        if compared.keys.len() == KEYS_MAX {
            compared.next = offset;
            break;
        }
        let (side, record) = match (theirs.get(&offset), own.get(&offset)) {
            (Some(there), Some(here)) if there == here => (Side::Both, there),
            (Some(there), None) if options.is_compacted && (there.key.is_some() || !there.is_visible) => {
                (Side::Source, there)
            }
            // A record that only this cluster has is attributed to compaction at the source, whatever the policy here:
            // the source's may be unreadable or different.
            (None, Some(here)) => (Side::Here, here),
            (there, here) => {
                let same = there.zip(here).filter(|(there, here)| there.content == here.content);
                let why = same.map_or("", |(there, _)| {
                    if there.is_visible {
                        ": its transaction is committed at the source, and aborted here"
                    } else {
                        ": its transaction is aborted at the source, and committed here"
                    }
                });
                compared.difference = Some(format!("first at offset {offset}{why}"));
                break;
            }
        };
        let Digest { key, is_tombstone, is_visible: true, .. } = *record else { continue };
        compared.compacted += usize::from(side == Side::Source);
        if side != Side::Both || options.wants_keys || !compared.keys.is_empty() {
            compared.keys.extend(key.map(|key| KeyedRecord { key, offset, side, is_tombstone }));
        }
    }
    Ok(compared)
}

/// Returns the batches that have offsets below `end`, each with whether a reader of committed records gets it.
fn entries(fetched: &Fetched, end: Offset) -> Vec<(Entry<'_>, bool)> {
    let visible: SortedSet<Offset> = fetched.batches().map(|batch| batch.entry().next_offset()).collect();
    let mut next = fetched.from;
    let below = fetched.entries().take_while(|entry| std::mem::replace(&mut next, entry.next_offset()) < end);
    below.map(|entry| (entry, visible.contains(&entry.next_offset()))).collect()
}

fn digests(
    entries: &[(Entry<'_>, bool)],
    range: &Range<Offset>,
) -> Result<SortedMap<Offset, Digest>, BatchError> {
    let mut digests = SortedMap::new();
    for &(entry, is_visible) in entries {
        let mut upgraded = Bytes::new();
        let batch = entry.to_batch(&mut upgraded, DECOMPRESSED_BYTES_MAX)?;
        let header = batch.header();
        for record in Records::new(header, &decompress(batch, DECOMPRESSED_BYTES_MAX)?) {
            let record = record?;
            if !range.contains(&record.offset) {
                continue;
            }
            let mut hasher = DefaultHasher::new();
            record.key.hash(&mut hasher);
            let key = record.key.map(|_| hasher.finish());
            (header.producer_id().0, header.is_transactional(), header.is_control()).hash(&mut hasher);
            (record.timestamp.0, record.value).hash(&mut hasher);
            record.headers.iter().for_each(|one| (one.key, one.value).hash(&mut hasher));
            let is_tombstone = record.value.is_none();
            digests.insert(record.offset, Digest { content: hasher.finish(), key, is_tombstone, is_visible });
        }
    }
    Ok(digests)
}

#[cfg(test)]
mod tests {
    use chronik_records::batch::{BatchBuilder, Compression, NewRecord};
    use chronik_types::{Millis, PartitionIndex, ProducerEpoch, ProducerId};

    use super::*;

    /// Returns a batch for each letter, at the letter's position.
    fn log(letters: &str) -> Fetched {
        let batches =
            (0..).zip(letters.bytes()).filter(|(_, letter)| *letter != b' ').flat_map(|(offset, letter)| {
                let batch = BatchBuilder::new(Compression::None).base_offset(Offset(offset));
                let mut batch = batch.producer(ProducerId(1), ProducerEpoch(0), 0).transactional();
                let text = [letter];
                batch.push(NewRecord {
                    timestamp: Millis(1),
                    key: Some(&text),
                    value: Some(&text),
                    headers: &[],
                });
                batch.build()
            });
        Fetched::new(PartitionIndex(0), Offset::ZERO, batches.collect())
    }

    fn compared(there: &Fetched, here: &Fetched, is_compacted: bool) -> ComparedRecords {
        compare_fetched(there, here, Offset::ZERO..Offset(3), Options { is_compacted, wants_keys: false })
            .unwrap()
    }

    #[test]
    fn only_compaction_explains_a_missing_record_and_nothing_a_changed_one() {
        use Side::{Both, Here, Source};
        for (there, here, is_compacted, next, sides, difference) in [
            ("abc", "abcx", false, 3, &[][..], None),
            ("abc", "ab", false, 2, &[], None),
            ("abc", "axc", true, 3, &[], Some(1)),
            ("abc", "a c", false, 3, &[], Some(1)),
            ("a c", "abc", false, 3, &[Here, Both], None),
            ("abc", "", false, 3, &[], Some(0)),
            (" bc", "a c", true, 3, &[Here, Source, Both], None),
        ] {
            let found = compared(&log(there), &log(here), is_compacted);
            assert_eq!(found.next.0, next, "{there}, {here}");
            assert_eq!(found.keys.iter().map(|one| one.side).collect::<Vec<_>>(), sides, "{there}, {here}");
            assert_eq!(
                found.difference,
                difference.map(|at| format!("first at offset {at}")),
                "{there}, {here}"
            );
        }
    }

    #[test]
    fn equal_bytes_differ_if_one_side_has_aborted_them() {
        let aborted = Fetched { aborted: vec![(Offset(1), ProducerId(1))], ..log("abc") };
        assert!(compared(&log("abc"), &aborted, true).difference.unwrap().ends_with("aborted here"));
        assert!(compared(&aborted, &log("abc"), true).difference.unwrap().ends_with("committed here"));
        assert_eq!(compared(&aborted, &aborted, false).difference, None);
    }

    #[test]
    fn an_open_transaction_is_no_gap() {
        let open = Fetched { high_watermark: Offset(3), ..log("") };
        assert_eq!(compared(&open, &log("abc"), true).next, Offset::ZERO);
    }
}
