//! A cache of recently read manifests. Objects never change, so an entry cannot become stale.

use std::collections::VecDeque;
use std::sync::Arc;

use chronik_types::SortedMap;

use super::manifest::Manifest;

/// The size limit of the cache, enough for about a thousand typical manifests.
const BYTES_MAX: usize = 8 << 20;

/// Manifests by the stem of their key. The oldest entry is evicted first.
#[derive(Default)]
pub(super) struct Cache {
    entries: SortedMap<Arc<str>, Arc<Manifest>>,
    order: VecDeque<Arc<str>>,
    bytes: usize,
}

impl Cache {
    pub(super) fn get(&self, stem: &str) -> Option<Arc<Manifest>> {
        self.entries.get(stem).cloned()
    }

    pub(super) fn insert(&mut self, stem: &str, manifest: Arc<Manifest>) {
        self.remove(stem);
        let stem = Arc::<str>::from(stem);
        self.bytes += manifest.memory_bytes;
        self.order.push_back(stem.clone());
        self.entries.insert(stem, manifest);
        while self.bytes > BYTES_MAX {
            let oldest = self.order.front().expect("a cache above its size limit is not empty").clone();
            self.remove(&oldest);
        }
    }

    pub(super) fn remove(&mut self, stem: &str) {
        if let Some(manifest) = self.entries.remove(stem) {
            self.bytes -= manifest.memory_bytes;
            let at = self
                .order
                .iter()
                .position(|other| **other == *stem)
                .expect("every entry is in the eviction order");
            self.order.remove(at);
        }
    }
}
