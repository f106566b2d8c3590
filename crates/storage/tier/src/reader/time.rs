//! Searches by time in remote segments (ListOffsets).
//!
//! The catalog selects the segment, and the segment's time index gives a start offset. An ordinary reader downloads the
//! batches from there. So a search is charged for memory like a consumer, and the next fetch finds the batches cached.

use std::cmp::Reverse;
use std::sync::Arc;

use bytes::Bytes;
use chronik_log::Located;
use chronik_records::batch::{BatchError, Entries, Entry, first_at_or_after, max_timestamp_from};
use chronik_runtime::env::Urgency;
use chronik_types::{ErrorCode, Millis, Offset};

use super::{Client, Failure, Readers, Request, Source, Taken};
use crate::Span;
use crate::bucket::IndexKind;

/// Cap for the decompression of one batch, in bytes.
const DECOMPRESSED_MAX: usize = 256 << 20;

/// A search in one partition. Its errors are those that clients retry.
pub struct Search<'a> {
    pub readers: &'a Arc<Readers>,
    pub source: &'a Arc<dyn Source>,
    pub client: &'a Client,
}

impl Search<'_> {
    /// Returns the first record in `spans`, which ascend, whose timestamp is at least `timestamp`.
    ///
    /// # Errors
    /// The code for the client if a remote segment or its index cannot be read.
    pub async fn at_or_after(&self, spans: &[Span], timestamp: Millis) -> Result<Option<Located>, ErrorCode> {
        for span in spans.iter().filter(|span| span.segment.max_timestamp >= timestamp) {
            let readers = self.readers;
            let segment = &span.segment;
            let base = span.segment.start;
            if segment.size_bytes == 0 {
                continue;
            }
            let floor = move |index: &[u8]| chronik_log::offset_before(index, base, timestamp);
            let floor = readers.search_index(segment, IndexKind::Timestamp, floor).await;
            let from = match floor {
                Ok(floor) => floor.max(span.start),
                // Another segment has these offsets, so do without the index.
                Err(_) if !readers.is_current(&**self.source, segment.id, span.start) => span.start,
                Err(failure) => return Err(readers.report(&**self.source, &failure)),
            };
            if let Some(found) = self.scan(from, span.end, Some(timestamp)).await? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Returns the first record with the largest timestamp, among the records in `spans` and the later record `later`.
    ///
    /// # Errors
    /// The code for the client if a remote segment or its index cannot be read.
    pub async fn max_timestamp(
        &self,
        mut spans: Vec<Span>,
        later: Option<Located>,
    ) -> Result<Option<Located>, ErrorCode> {
        let rank = |found: &Located| (found.timestamp, Reverse(found.offset));
        let mut best = later;
        spans.sort_by_key(|span| Reverse(span.segment.max_timestamp));
        for span in &spans {
            let max = span.segment.max_timestamp;
            if max.0 < 0 || best.is_some_and(|best| rank(&best) > (max, Reverse(span.start))) {
                break;
            }
            let found = match self.at_or_after(std::slice::from_ref(span), max).await? {
                // The record with the segment's largest timestamp is outside the span. The index does not give the
                // span's own maximum, so scan the span.
                None => self.scan(span.start, span.end, None).await?,
                found => found,
            };
            best = best.into_iter().chain(found).max_by_key(rank);
        }
        Ok(best)
    }

    /// Returns the first record in `[from, to)` at or after `timestamp`. If `timestamp` is `None`, returns the first
    /// record with the largest timestamp.
    async fn scan(
        &self,
        mut from: Offset,
        to: Offset,
        timestamp: Option<Millis>,
    ) -> Result<Option<Located>, ErrorCode> {
        let readers = self.readers;
        let mut best = None;
        while best.is_none() || timestamp.is_none() {
            let request = Request {
                client: self.client,
                offset: from,
                upper: to,
                min_bytes: 0,
                max_bytes: 1 << 20,
                at_least_one: true,
                read_committed: false,
            };
            let mut batches = match readers.read(self.source, request).await {
                Taken::Batches(batches) => batches,
                Taken::Failed(code) => return Err(code),
                // The segments have been recalled to the local disk meanwhile.
                Taken::Local(_) => return Err(ErrorCode::ReplicaNotAvailable),
                _ => break,
            };
            let bytes = batches.send();
            let search = move || search(&bytes, from, timestamp, best);
            best = readers.bucket.workers().run(Urgency::Heavy, search).await.map_err(|error| {
                let reason = format!("a batch at or after offset {from} cannot be decoded: {error}");
                readers.report(&**self.source, &Failure::of_store(&reason))
            })?;
            from = batches.end;
            if best.is_some() && timestamp.is_some() {
                batches.stop();
            }
        }
        Ok(best)
    }
}

fn search(
    bytes: &[u8],
    from: Offset,
    timestamp: Option<Millis>,
    mut best: Option<Located>,
) -> Result<Option<Located>, BatchError> {
    for entry in Entries::new(bytes) {
        let entry = entry?;
        let mut buffer = Bytes::new();
        let least = timestamp.unwrap_or(Millis(best.map_or(0, |best| best.timestamp.0.saturating_add(1))));
        if matches!(entry, Entry::Batch(batch) if batch.header().max_timestamp() < least) {
            continue;
        }
        let batch = entry.to_batch(&mut buffer, DECOMPRESSED_MAX)?;
        let wanted = match timestamp {
            Some(timestamp) => timestamp,
            None => max_timestamp_from(batch, from, DECOMPRESSED_MAX)?.max(least),
        };
        if let Some(found) = first_at_or_after(batch, wanted, from, DECOMPRESSED_MAX)? {
            let leader_epoch = Some(batch.header().leader_epoch()).filter(|epoch| epoch.0 >= 0);
            best = Some(Located { timestamp: found.timestamp, offset: found.offset, leader_epoch });
            if timestamp.is_some() {
                break;
            }
        }
    }
    Ok(best)
}
