//! Opens segments and loads their indexes, a bounded number at a time, and keeps the latest indexes in memory.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_runtime::env::Urgency;
use chronik_types::{SortedMap, SortedSet};
use futures_util::lock::Mutex;

use super::memory::IDLE;
use super::{Failure, Readers};
use crate::bucket::{IndexKind, OpenSegment};
use crate::{RemoteSegment, SegmentId};

/// The approximate memory overhead of one cache entry.
const ENTRY_BYTES: u64 = 128;

type Key = (SegmentId, u8);

/// Limits the number of concurrent requests with a fixed set of locks. A segment always maps to the same lock, so a
/// second request for it waits for the first, and then hits the cache.
pub(super) struct Lanes(Vec<Mutex<()>>);

impl Lanes {
    pub(super) fn new(count: usize) -> Lanes {
        Lanes((0..count).map(|_| Mutex::new(())).collect())
    }

    fn of(&self, segment: SegmentId) -> &Mutex<()> {
        &self.0[(segment.0.as_u128() % self.0.len() as u128) as usize]
    }
}

#[derive(Default)]
pub(super) struct IndexCache {
    /// Each index, with the time of its last use.
    entries: SortedMap<Key, (Duration, Bytes)>,
    by_use: SortedSet<(Duration, Key)>,
    pub(super) bytes: u64,
}

impl IndexCache {
    fn remove(&mut self, key: Key) -> Option<Bytes> {
        let (used, bytes) = self.entries.remove(&key)?;
        self.by_use.remove(&(used, key));
        self.bytes -= bytes.len() as u64 + ENTRY_BYTES;
        Some(bytes)
    }

    /// Adds an index, even if it alone is larger than `bytes_max`.
    fn insert(&mut self, key: Key, bytes: Bytes, now: Duration, bytes_max: u64) {
        self.remove(key);
        self.bytes += bytes.len() as u64 + ENTRY_BYTES;
        self.drop_while(|cache, _| cache.bytes > bytes_max);
        self.entries.insert(key, (now, bytes));
        self.by_use.insert((now, key));
    }

    pub(super) fn drop_idle(&mut self, now: Duration) {
        self.drop_while(|_, used| now >= used + IDLE);
    }

    fn drop_while(&mut self, condition: impl Fn(&IndexCache, Duration) -> bool) {
        while let Some(&(used, key)) = self.by_use.first()
            && condition(self, used)
        {
            self.remove(key);
        }
    }
}

impl Readers {
    pub(super) async fn open(&self, segment: &RemoteSegment) -> Result<OpenSegment, Failure> {
        let _lane = self.manifest_lanes.of(segment.id).lock().await;
        self.bucket.open(segment).await.map_err(|error| self.failure(segment.id, &error))
    }

    /// Passes an index of the segment to `search`, on a worker. A missing transaction index is passed as empty.
    pub(super) async fn search_index<T: Send + 'static>(
        self: &Arc<Self>,
        segment: &RemoteSegment,
        kind: IndexKind,
        search: impl FnOnce(&[u8]) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let key = (segment.id, kind as u8);
        let _lane = self.index_lanes.of(segment.id).lock().await;
        let bytes = match self.with(|memory| memory.indexes.remove(key)) {
            Some(bytes) => bytes,
            None => self
                .open(segment)
                .await?
                .index(kind)
                .await
                .map_err(|error| self.failure(segment.id, &error))?,
        };
        self.with(|memory| {
            memory.indexes.insert(key, bytes.clone(), memory.now, memory.limits.index_bytes());
        });
        Ok(self.bucket.workers().run(Urgency::ReadAhead, move || search(&bytes)).await)
    }

    /// Forgets an index that cannot be decoded, so that it is loaded again.
    pub(super) fn damaged_index(self: &Arc<Self>, segment: &RemoteSegment, kind: IndexKind) -> Failure {
        self.with(|memory| memory.indexes.remove((segment.id, kind as u8)));
        self.avoid(segment.id);
        let start = segment.start.0;
        let id = segment.id;
        Failure::of_store(&format!("an index ({kind:?}) of the segment {start:020}-{id} is damaged"))
    }
}
