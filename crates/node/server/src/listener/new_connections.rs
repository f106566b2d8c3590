//! Tracks *silent* connections: those that have not sent a request yet, or are still logging in. When file descriptors
//! run out, the oldest is closed to admit the next client, so idle sockets cannot lock out working clients.

use std::sync::Arc;
use std::time::Duration;

use chronik_types::SortedMap;
use futures_util::FutureExt;
use futures_util::future::{AbortHandle, Abortable};
use parking_lot::Mutex;
use tokio::time::Instant;

/// A connection is not evicted until it has had this long to send its first request.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// The silent connections of a group of listeners that share connection limits.
#[derive(Default)]
pub(crate) struct NewConnections(Mutex<Silent>);

#[derive(Default)]
struct Silent {
    next: u64,
    /// Each connection's accept time and abort handle, oldest first.
    by_age: SortedMap<u64, (Instant, AbortHandle)>,
}

/// A connection's entry in [`NewConnections`]. Dropping it exempts the connection from eviction.
pub(crate) struct NewConnection {
    id: u64,
    all: Arc<NewConnections>,
}

impl NewConnections {
    /// Registers a connection and returns its task, for the caller to spawn. The connection drops its [`NewConnection`]
    /// at its first request once the client is authenticated.
    pub(crate) fn start<S, F>(self: &Arc<Self>, serve: S) -> impl Future<Output = ()> + use<S, F>
    where
        S: FnOnce(NewConnection) -> F,
        F: Future<Output = ()>,
    {
        let (handle, registration) = AbortHandle::new_pair();
        let id = {
            let mut silent = self.0.lock();
            let id = silent.next;
            silent.next += 1;
            silent.by_age.insert(id, (Instant::now(), handle));
            id
        };
        Abortable::new(serve(NewConnection { id, all: Arc::clone(self) }), registration).map(drop)
    }

    /// Closes the oldest silent connection, if its grace period is over. Returns whether one was closed.
    pub(crate) fn close_oldest(&self, now: Instant) -> bool {
        let mut silent = self.0.lock();
        let oldest = silent.by_age.first_entry().filter(|oldest| oldest.get().0 + GRACE_PERIOD <= now);
        let task = oldest.map(|oldest| oldest.remove().1);
        drop(silent);
        task.inspect(AbortHandle::abort).is_some()
    }
}

impl Drop for NewConnection {
    fn drop(&mut self) {
        self.all.0.lock().by_age.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_oldest_silent_connection_makes_way() {
        let all = Arc::new(NewConnections::default());
        let mut tasks = tokio::task::JoinSet::new();
        let mut connect = |asks: bool| {
            let (open, ended) = tokio::sync::oneshot::channel::<()>();
            tasks.spawn(all.start(move |eviction_entry| {
                let eviction_entry = (!asks).then_some(eviction_entry);
                async move {
                    std::future::pending::<()>().await;
                    drop((eviction_entry, open));
                }
            }));
            ended
        };
        let _asks = connect(true);
        let silent = connect(false);
        assert!(!all.close_oldest(Instant::now()), "it has just come");
        let later = Instant::now() + GRACE_PERIOD;
        assert!(all.close_oldest(later));
        silent.await.expect_err("it was ended");
        assert!(!all.close_oldest(later), "the other one has asked for something");
    }
}
