//! The object stores of tiered storage: S3, Google Cloud Storage and Azure through `object_store`, and a folder.
//!
//! Each store has its own tokio runtime, so TLS, signatures and copying never run on the threads that serve requests,
//! and its futures can be awaited on any executor. Every request has a time limit.

mod aws;
mod clients;
mod cloud;
mod failure;
mod folder;
mod multipart;
mod transport;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use chronik_config::{LayoutKind, StoreConfig, TierConfig};
use chronik_net::jvm;
use chronik_runtime::store::{Pending, Store, StoreError};
use chronik_tier::bucket;
use tokio::runtime::{Handle, Runtime};
use tokio::task::{JoinError, JoinSet};

pub use aws::region as aws_region;
pub use clients::Variables;

/// The target of log lines, by which operators filter them.
const LOG_TARGET: &str = "chronik_server::store";
/// The time that any request gets.
const REQUEST_TIME: Duration = Duration::from_secs(30);
/// A request gets one more second for this many bytes of its body.
const BYTES_PER_SECOND_MIN: u64 = 128 << 10;

/// Opens the store, with the credentials of this process's environment. Reads local files, but sends no request.
///
/// # Errors
/// Credentials, certificates or the folder are missing or unusable.
pub fn open(config: &TierConfig) -> Result<Arc<dyn Store>> {
    open_with(config, Variables(jvm::environment()), || {})
}

/// Opens the store of a node. Like Kafka's `LocalTieredStorage`, it creates that plugin's folder. Each of the store's
/// threads calls `on_idle` before it sleeps.
///
/// # Errors
/// As [`open`].
pub fn open_for_node(config: &TierConfig, on_idle: fn()) -> Result<Arc<dyn Store>> {
    if let (StoreConfig::Folder(root), LayoutKind::LocalTieredStorage) = (&config.store, config.layout.kind) {
        std::fs::create_dir_all(root)
            .with_context(|| format!("create {} (rsm.config.dir)", root.display()))?;
    }
    open_with(config, Variables(jvm::environment()), on_idle)
}

/// Checks that a node could open the store, and changes nothing.
///
/// # Errors
/// As [`open`]. What is missing only on this machine has [`std::io::ErrorKind::NotFound`] among its causes.
pub fn check(config: &TierConfig) -> Result<()> {
    bucket_options(config)?;
    match (&config.store, config.layout.kind) {
        (_, LayoutKind::LocalTieredStorage) => Ok(()),
        (StoreConfig::Folder(root), _) => folder::check(root),
        _ => clients::build(config, &Variables(jvm::environment())).map(drop),
    }
    .with_context(|| format!("open the store {}", config.store))
}

/// Returns how segments are written, with the encryption keys from their files.
///
/// # Errors
/// A file cannot be read, or holds no usable key.
pub fn bucket_options(config: &TierConfig) -> Result<bucket::Options> {
    let mut unread = None;
    let options = bucket::Options::load(&config.layout, |path| {
        std::fs::read(path)
            .map_err(|error| unread.insert(anyhow!(error).context(format!("read {path}"))).to_string())
    });
    options.map_err(|reason| unread.unwrap_or_else(|| anyhow!(reason)))
}

fn open_with(config: &TierConfig, variables: Variables, on_idle: fn()) -> Result<Arc<dyn Store>> {
    let opened: Result<Arc<dyn Store>> = match &config.store {
        StoreConfig::Folder(root) => folder::Folder::open(root, on_idle).map(|store| Arc::new(store) as _),
        _ => cloud::Cloud::open(config, variables, on_idle).map(|store| Arc::new(store) as _),
    };
    opened.with_context(|| format!("open the store {}", config.store))
}

/// The threads of a store. They end when the store and all of its requests are dropped.
struct Threads(Option<Runtime>);

impl Threads {
    fn start(workers: usize, on_idle: fn()) -> Result<Arc<Threads>> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder.worker_threads(workers).thread_name("chronik-store").enable_all();
        let runtime = builder.on_thread_park(on_idle).build();
        Ok(Arc::new(Threads(Some(runtime.context("start the threads of the store")?))))
    }

    fn handle(&self) -> &Handle {
        self.0.as_ref().expect("only `drop` takes the runtime").handle()
    }

    /// Runs `work` on these threads once the result is polled, and cancels it when the result is dropped.
    fn run<T: Send + 'static>(self: &Arc<Self>, work: Pending<'static, T>) -> Pending<'static, T> {
        let threads = Arc::clone(self);
        Box::pin(async move {
            let mut owner = JoinSet::new();
            owner.spawn_on(work, threads.handle());
            joined(owner.join_next().await.expect("a task was spawned"))
        })
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        // Waiting is not allowed within a task, and a hung folder would never let it end.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

fn joined<T>(outcome: Result<Result<T, StoreError>, JoinError>) -> Result<T, StoreError> {
    // The text of a panic might hold a header's value.
    outcome
        .unwrap_or_else(|_| Err(StoreError::Unavailable("the client of the object store failed".to_owned())))
}

/// Returns the time limit of a request whose body has `bytes`.
fn time_for(bytes: u64) -> Duration {
    REQUEST_TIME + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN)
}

/// Refuses a key that a URL or a file system would take for another one.
fn check_key(key: &str) -> Result<(), StoreError> {
    if key.split('/').any(|part| matches!(part, "" | "." | "..")) || key.contains(char::is_control) {
        return Err(StoreError::Refused(format!("{key:?} is not a valid key of an object")));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
