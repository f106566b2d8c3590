//! Requests to the store, and their counters.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use chronik_runtime::metrics::Counter;
use chronik_runtime::store::{Object, Store, StoreError, Upload};
use chronik_types::lock::Mutex;

use super::error::Error;

chronik_runtime::metrics! {
    /// What a bucket has asked of its store. The store's own retries, parts of uploads and pages of listings are not
    /// seen.
    #[derive(Clone, Debug, Default)]
    pub struct Counters {
        pub gets: Counter = "chronik_tier_store_gets_total", "Requests that read from the object store";
        pub puts: Counter = "chronik_tier_store_puts_total", "Objects sent to the object store";
        pub deletes: Counter = "chronik_tier_store_deletes_total", "Requests that delete from the object store";
        pub lists: Counter = "chronik_tier_store_lists_total", "Listings of the object store";
        pub failures: Counter = "chronik_tier_store_failures_total", "Requests to the object store that failed";
        pub bytes_read: Counter = "chronik_tier_store_read_bytes_total", "Bytes read from the object store";
        pub bytes_written: Counter = "chronik_tier_store_written_bytes_total", "Bytes sent to the object store";
        /// Why the latest request failed; `None` if it did not.
        pub failure: Arc<Mutex<Option<String>>>;
    }
}

pub(super) struct Requests {
    pub(super) store: Arc<dyn Store>,
    pub(super) counters: Counters,
}

impl Requests {
    pub(super) async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, Error> {
        self.counters.gets.inc();
        let bytes = self.count(self.store.get(key, range).await)?;
        self.counters.bytes_read.inc_by(bytes.len() as u64);
        Ok(bytes)
    }

    /// Reads a range that the object must have. An empty range takes no request.
    pub(super) async fn get_exactly(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let start = range.start;
        let expected = range.end - range.start;
        let bytes = self.get(key, Some(range)).await?;
        if bytes.len() as u64 != expected {
            let reason = format!("it has {} bytes from position {start}, not {expected}", bytes.len());
            return Err(Error::damaged(key, reason));
        }
        Ok(bytes)
    }

    pub(super) async fn put(&self, key: &str, bytes: Bytes) -> Result<(), Error> {
        let mut upload = self.begin(key, bytes.len() as u64);
        self.write(&mut *upload, bytes).await?;
        self.finish(upload).await
    }

    pub(super) fn begin(&self, key: &str, size_hint: u64) -> Box<dyn Upload> {
        self.counters.puts.inc();
        self.store.put(key, size_hint)
    }

    pub(super) async fn write(&self, upload: &mut dyn Upload, bytes: Bytes) -> Result<(), Error> {
        self.counters.bytes_written.inc_by(bytes.len() as u64);
        // Count only a failure. A successful write may merely have been buffered, and must not clear the last failure.
        upload.write(bytes).await.or_else(|error| self.count(Err(error)))
    }

    pub(super) async fn finish(&self, upload: Box<dyn Upload>) -> Result<(), Error> {
        self.count(upload.finish().await)
    }

    pub(super) async fn delete(&self, key: &str) -> Result<(), Error> {
        self.counters.deletes.inc();
        self.count(self.store.delete(key).await)
    }

    /// Lists objects in the order of their keys.
    pub(super) async fn list(&self, prefix: &str) -> Result<Vec<Object>, Error> {
        self.counters.lists.inc();
        let mut objects = self.count(self.store.list(prefix).await)?;
        objects.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        Ok(objects)
    }

    fn count<T>(&self, result: Result<T, StoreError>) -> Result<T, Error> {
        *self.counters.failure.lock() = match &result {
            Err(StoreError::Refused(reason) | StoreError::Unavailable(reason)) => {
                self.counters.failures.inc();
                Some(reason.clone())
            }
            Ok(_) | Err(StoreError::NotFound(_)) => None,
        };
        Ok(result?)
    }
}
