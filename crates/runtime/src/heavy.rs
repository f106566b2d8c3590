//! CPU-bound work that is done for somebody.
//!
//! The threads for such work are few, and any client can ask for it. So each job has an [`Owner`], and the environment
//! lets owners take turns. A job lives only as long as the future that waits for it: one that has not started is
//! dropped with its input, and one that runs is told through its [`Meter`].

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use chronik_types::Name;
use parking_lot::Mutex;

use crate::blocking;
use crate::env::Env;

/// Who has a share of his own in what clients compete for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Party {
    /// The node itself.
    Node,
    /// All clients whose credentials are still to be checked.
    Strangers,
    /// The clients at one address of a listener without authentication.
    Anonymous(IpAddr),
    User(Name),
}

/// For whom a job is done. Parties take turns, within a party its addresses, and within an address its clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    pub party: Party,
    pub address: Option<IpAddr>,
    /// A name that the client has chosen, such as its client id.
    pub client: Name,
}

impl Owner {
    /// Returns the owner of the work that one part of the node does on its own behalf.
    pub fn node(part: &str) -> Owner {
        Owner { party: Party::Node, address: None, client: part.into() }
    }
}

/// Tells a running job when to stop. A job whose cost a client decides asks between its items.
pub struct Meter<'a> {
    env: &'a dyn Env,
    began: Duration,
    time_max: Duration,
    is_wanted: &'a dyn Fn() -> bool,
}

impl Meter<'_> {
    /// Returns for how long the job has run.
    pub fn spent(&self) -> Duration {
        self.env.elapsed().saturating_sub(self.began)
    }

    /// Returns whether the job has used up its time, or nobody waits for it any more.
    pub fn is_over(&self) -> bool {
        !(self.is_wanted)() || self.spent() >= self.time_max
    }
}

/// Runs `work` on a thread for heavy work when it is `owner`'s turn. Its meter is over after `time_max`.
pub async fn run<T: Send + 'static>(
    env: &Arc<dyn Env>,
    owner: &Owner,
    time_max: Duration,
    work: impl FnOnce(&Meter<'_>) -> T + Send + 'static,
) -> T {
    let work = Arc::new(Mutex::new(Some(work)));
    let wanted = Arc::downgrade(&work);
    let clock = Arc::clone(env);
    let job = move || {
        let work = wanted.upgrade()?.lock().take()?;
        let is_wanted = || wanted.strong_count() > 0;
        Some(work(&Meter { env: &*clock, began: clock.elapsed(), time_max, is_wanted: &is_wanted }))
    };
    let result = blocking::submit(|job| env.block_for(owner, job), job).await;
    result.expect("the work is kept as long as this future")
}
