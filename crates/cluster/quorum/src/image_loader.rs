//! Applies committed metadata images to this node, merging images that queue up.
//!
//! The quorum pushes each image and continues at once. The loader's callback opens partitions, changes their roles and
//! removes them on a separate thread, so a change to many partitions never blocks the quorum.

use std::sync::Arc;

use chronik_metadata::image::{MetadataImage, Published};
use chronik_runtime::env::{Env, Urgency};
use chronik_runtime::wait::{Changes, Wait};
use chronik_types::lock::Mutex;
use chronik_types::{Name, Offset, SortedSet};

/// The callback that applies the difference between an image and the previous one. Called in order, one call at a time.
pub(crate) type Follow = Box<dyn Fn(&Published) + Send + Sync>;

/// A queue of committed images, applied on a background thread.
pub struct ImageLoader {
    env: Arc<dyn Env>,
    follow: Follow,
    state: Mutex<LoaderState>,
    loads: Changes,
    /// Notified after each load that may have changed a SCRAM credential.
    pub scram_changes: Changes,
}

struct LoaderState {
    /// The committed images not yet loaded, merged into one.
    waiting: Option<Published>,
    is_running: bool,
    /// The end offset of the last loaded image.
    end: Offset,
    loaded: Option<Arc<MetadataImage>>,
    /// The topics that changed since the last [`ImageLoader::take_changes`]. `None` until its first call, which a node
    /// without the broker role never makes.
    changed_topics: Option<SortedSet<Name>>,
}

impl ImageLoader {
    pub fn new(env: Arc<dyn Env>, follow: Follow) -> Arc<ImageLoader> {
        let state = LoaderState {
            waiting: None,
            is_running: false,
            end: Offset::ZERO,
            loaded: None,
            changed_topics: None,
        };
        Arc::new(ImageLoader {
            env,
            follow,
            state: Mutex::new(state),
            loads: Changes::default(),
            scram_changes: Changes::default(),
        })
    }

    /// Queues a committed image and starts the background job if it is not running.
    pub fn push(self: &Arc<Self>, published: Published) {
        let mut state = self.state.lock();
        match &mut state.waiting {
            Some(waiting) => waiting.extend(published),
            none => *none = Some(published),
        }
        if !std::mem::replace(&mut state.is_running, true) {
            drop(state);
            let this = Arc::clone(self);
            self.env.block(Urgency::Background, Box::new(move || this.run()));
        }
    }

    fn run(&self) {
        loop {
            let next = {
                let mut state = self.state.lock();
                assert!(state.is_running, "one job at a time loads images");
                let next = state.waiting.take();
                state.is_running = next.is_some();
                next
            };
            let Some(published) = next else { return };
            (self.follow)(&published);
            let topics = published.changed_topics();
            let mut state = self.state.lock();
            state.end = published.image.end;
            let is_scram_same = state
                .loaded
                .as_ref()
                .is_some_and(|before| published.image.state.has_scram_credentials_of(&before.state));
            state.loaded = Some(published.image);
            if let Some(changed) = &mut state.changed_topics {
                changed.extend(topics);
            }
            drop(state);
            self.loads.notify();
            if !is_scram_same {
                self.scram_changes.notify();
            }
        }
    }

    /// Returns the image that was loaded last, and the topics that have changed since the previous call. The first call
    /// returns all topics.
    pub fn take_changes(&self) -> Option<(Arc<MetadataImage>, SortedSet<Name>)> {
        let mut state = self.state.lock();
        let image = state.loaded.clone()?;
        let changed = state.changed_topics.replace(SortedSet::new());
        drop(state);
        let topics =
            changed.unwrap_or_else(|| image.state.topics().map(|topic| topic.name.clone()).collect());
        Some((image, topics))
    }

    /// Returns the first metadata offset that has not been loaded yet.
    pub fn end(&self) -> Offset {
        self.state.lock().end
    }

    /// Completes when the next image is loaded. Call this before reading [`ImageLoader::end`], so that no update is
    /// missed.
    pub fn next(&self) -> Arc<Wait> {
        self.loads.next()
    }

    /// Waits until everything below `end` is loaded.
    pub async fn reached(&self, end: Offset) {
        loop {
            let next = self.loads.next();
            if self.end() >= end {
                return;
            }
            std::future::poll_fn(|cx| next.poll(cx)).await;
        }
    }
}
