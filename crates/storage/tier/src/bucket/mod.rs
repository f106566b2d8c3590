//! Segments as objects in a store, in the layouts of Aiven's plugin and of Kafka's `LocalTieredStorage`.
//!
//! A [`Bucket`] needs no running node, so CLI commands use it too. It validates the manifests that it reads, but the
//! caller of [`OpenSegment::read`] must verify the batches. Timeouts and retries are left to the store.
//! `docs/design/object-stores.md` gives the reasons.

mod batches;
mod cache;
mod chunks;
mod custom;
mod encryption;
mod error;
mod identity;
mod list;
mod manifest;
mod names;
mod oaep;
mod open;
mod requests;
#[cfg(test)]
mod tests;
mod upload;

use std::sync::Arc;

use bytes::Bytes;
use chronik_config::LayoutConfig;
use chronik_runtime::blocking;
use chronik_runtime::env::{Env, Urgency};
use chronik_runtime::store::{Object, Store};
use chronik_types::lock::Mutex;
use chronik_types::permit::Permit;

pub use self::batches::Batches;
use self::cache::Cache;
pub use self::encryption::Keys;
pub use self::error::Error;
pub use self::identity::identity_object;
pub use self::list::{Described, Listed, Listing};
pub use self::names::IndexKind;
pub use self::open::OpenSegment;
pub use self::requests::Counters;
use self::requests::Requests;
pub use self::upload::{Content, Throttle, Uploaded};
use crate::RemoteSegment;
pub use crate::records::StoreId;

/// The folder, after the prefix, of the objects that only Chronik knows.
pub const OWN_FOLDER: &str = ".chronik/";

/// Where files are read and where compression and encryption run.
#[derive(Clone)]
pub enum Workers {
    /// On a node's threads for blocking work.
    Env(Arc<dyn Env>),
    /// On the caller's thread, for commands and tests.
    Inline,
}

impl Workers {
    /// Runs `work` and yields what it returns.
    pub async fn run<T: Send + 'static>(
        &self,
        urgency: Urgency,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        match self {
            Workers::Env(env) => blocking::run_as(&**env, urgency, work).await,
            Workers::Inline => work(),
        }
    }
}

/// How segments are written. A segment's manifest says how it is read.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub layout: LayoutConfig,
    /// The keys loaded from the files in `layout.encryption`. New segments are encrypted if this is set.
    pub keys: Option<Arc<Keys>>,
}

impl Options {
    /// Completes `layout` with its encryption keys. `read_file` returns a file's content, or an error that names it.
    ///
    /// # Errors
    /// A key file cannot be read, or holds no valid key.
    pub fn load(
        layout: &LayoutConfig,
        read_file: impl FnMut(&str) -> Result<Vec<u8>, String>,
    ) -> Result<Options, String> {
        let keys = layout.encryption.as_ref().map(|config| Keys::load(config, read_file)).transpose()?;
        Ok(Options { layout: layout.clone(), keys: keys.map(Arc::new) })
    }
}

/// A cluster's objects in a store. Clones share the counters and the cache of manifests.
#[derive(Clone)]
pub struct Bucket {
    requests: Arc<Requests>,
    options: Arc<Options>,
    workers: Workers,
    manifests: Arc<Mutex<Cache>>,
}

impl Bucket {
    pub fn new(store: Arc<dyn Store>, options: Options, workers: Workers) -> Bucket {
        assert!(options.layout.chunk_bytes > 0, "the configuration refuses empty chunks");
        assert!(options.layout.encryption.is_none() || options.keys.is_some(), "the keys are loaded");
        let requests = Arc::new(Requests { store, counters: Counters::default() });
        Bucket { requests, options: Arc::new(options), workers, manifests: Arc::default() }
    }

    pub fn options(&self) -> &Options {
        &self.options
    }

    /// The prefix of every key.
    pub fn prefix(&self) -> &Arc<str> {
        &self.options.layout.prefix
    }

    pub fn workers(&self) -> &Workers {
        &self.workers
    }

    pub fn counters(&self) -> &Counters {
        &self.requests.counters
    }

    /// Returns a bucket for the same store with another key prefix, to reach another cluster's objects.
    pub fn with_prefix(&self, prefix: &str) -> Bucket {
        let mut options = Options::clone(&self.options);
        options.layout.prefix = prefix.into();
        Bucket { options: Arc::new(options), ..self.clone() }
    }

    /// Returns the keys of all objects that a segment may have, in the order in which they are written.
    pub fn keys(&self, segment: &RemoteSegment) -> Vec<String> {
        let stem = self.stem(segment);
        names::suffixes(self.options.layout.kind).iter().map(|suffix| format!("{stem}{suffix}")).collect()
    }

    /// Drops a segment's manifest from the cache. Call it when another broker has deleted the segment.
    pub fn evict(&self, segment: &RemoteSegment) {
        self.manifests.lock().remove(&self.stem(segment));
    }

    /// Deletes a segment's objects, unless they belong to another cluster. Missing objects are ignored. The manifest is
    /// deleted first, so that it never refers to deleted objects.
    ///
    /// # Errors
    /// The store is unavailable, or refuses a request. Some objects may be gone; the call can be repeated.
    pub async fn delete(&self, segment: &RemoteSegment, _: &Permit) -> Result<(), Error> {
        if segment.is_foreign() {
            return Ok(());
        }
        self.evict(segment);
        let mut keys = self.keys(segment);
        while let Some(key) = keys.pop() {
            self.requests.delete(&key).await?;
        }
        Ok(())
    }

    /// Reads an object that is not part of a segment. In all `*_object` methods, a name is a key without the prefix.
    ///
    /// # Errors
    /// The object is `Missing`, or the store is unavailable or refuses the request.
    pub async fn get_object(&self, name: &str) -> Result<Bytes, Error> {
        self.requests.get(&format!("{}{name}", self.prefix()), None).await
    }

    /// Writes an object as it is, without compression or encryption.
    ///
    /// # Errors
    /// The store is unavailable, or refuses the request.
    pub async fn put_object(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        self.requests.put(&format!("{}{name}", self.prefix()), bytes).await
    }

    /// Deletes an object, if it exists.
    ///
    /// # Errors
    /// The store is unavailable, or refuses the request.
    pub async fn delete_object(&self, name: &str) -> Result<(), Error> {
        self.requests.delete(&format!("{}{name}", self.prefix())).await
    }

    /// Lists the objects whose names begin with `name_prefix`, in order. The results hold names in place of keys.
    ///
    /// # Errors
    /// The store is unavailable, or refuses the request.
    pub async fn list_objects(&self, name_prefix: &str) -> Result<Vec<Object>, Error> {
        let objects = self.requests.list(&format!("{}{name_prefix}", self.prefix())).await?;
        let named = |object: Object| {
            Some(Object { key: object.key.strip_prefix(&**self.prefix())?.to_owned(), ..object })
        };
        Ok(objects.into_iter().filter_map(named).collect())
    }

    /// Returns the key of a segment's objects without their suffixes.
    fn stem(&self, segment: &RemoteSegment) -> String {
        let (prefix, name) = names::of_segment(&self.options.layout, segment);
        format!("{prefix}{name}")
    }
}
