//! Reads the partitions of a topic continuously, for callers that build a state from its records.
//!
//! Each record below the high watermark is delivered once and in offset order, across leader changes. After an
//! [`Event::Reset`], records may be skipped or repeated. Partitions with the same leader share one fetch, and the next
//! fetch runs while the caller handles the last. To change the set of partitions, drop the [`Follower`] and start
//! another.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronik_runtime::tasks::Tasks;
use chronik_runtime::wait::{Changes, run_until, until};
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, Offset, PartitionIndex, SortedMap};
use futures_util::future::{join, join_all};

use crate::Error;
use crate::fetch::{Fetched, Read};
use crate::offsets::{EARLIEST, Lookup};
use crate::peers::Purpose;
use crate::route::{PartitionRef, Routed, TopicRef};
use crate::topic_client::{BACKOFF, Led, Results, Retry, TopicClient};

/// An event in one of the followed partitions.
#[derive(Debug)]
pub enum Event {
    /// A fetch succeeded. Also reported without records, so that the reader learns that it has caught up.
    Fetched(Fetched),
    /// The position is outside of the log (retention, or an unclean election). Reading continues at its `start`.
    Reset { index: PartitionIndex, start: Offset },
}

/// The reader of a topic. Dropping it ends its fetches.
pub struct Follower {
    shared: Arc<Shared>,
    tasks: Arc<Tasks>,
}

struct Shared {
    client: TopicClient,
    topic: TopicRef,
    partitions: Vec<PartitionRef>,
    read: Read,
    state: Mutex<FollowerState>,
    arrived: Changes,
    drained: Changes,
}

struct FollowerState {
    /// The offset after the last event of each of `partitions`.
    positions: Vec<Offset>,
    events: VecDeque<Result<Event, Error>>,
}

impl TopicClient {
    /// Starts following partitions from the given offsets, in a task of `owner`. The first fetch from a leader does not
    /// wait for records, so the caller learns at once where the partitions end.
    pub fn follow(
        &self,
        owner: &Arc<Tasks>,
        topic: TopicRef,
        from: &SortedMap<PartitionIndex, Offset>,
        read: Read,
    ) -> Follower {
        let shared = Arc::new(Shared {
            client: self.clone(),
            partitions: from.keys().map(|index| topic.partition(*index)).collect(),
            topic,
            read,
            state: Mutex::new(FollowerState {
                positions: from.values().copied().collect(),
                events: VecDeque::new(),
            }),
            arrived: Changes::default(),
            drained: Changes::default(),
        });
        let tasks = owner.child();
        tasks.spawn(Arc::clone(&shared).run());
        Follower { shared, tasks }
    }
}

impl Follower {
    /// Waits for the next event.
    ///
    /// # Errors
    /// An error that `retry` does not retry, or the last error once the timeout of `retry` has passed. The follower
    /// keeps trying in either case.
    pub async fn next(&mut self, retry: Retry) -> Result<Event, Error> {
        let shared = &self.shared;
        let mut last = Error::NoLeader;
        let take = || loop {
            match shared.take()? {
                Err(error) if (retry.when)(&error) => last = error,
                event => return Some(event),
            }
        };
        let event =
            run_until(until(|| shared.arrived.next(), take), retry.expired(shared.client.env())).await;
        event.unwrap_or(Err(last))
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.tasks.cancel();
    }
}

impl Shared {
    fn take(&self) -> Option<Result<Event, Error>> {
        let mut state = self.state.lock();
        let event = state.events.pop_front()?;
        if state.events.is_empty() {
            self.drained.notify();
        }
        Some(event)
    }

    /// Runs a fetcher for each leader, and starts them anew when the leaders change.
    async fn run(self: Arc<Self>) {
        let client = &self.client;
        let all: Vec<usize> = (0..self.partitions.len()).collect();
        loop {
            let known = client.leaders(&self.partitions, &all);
            let groups = client.group(&known, Purpose::TopicFetches(client.user));
            let fetchers = join_all(groups.into_iter().map(|led| self.fetch_forever(led)));
            let fetching = join(fetchers, self.await_leaders(known.values().any(Result::is_err)));
            run_until(fetching, client.until(|| client.has_moved(&self.partitions, &all, &known))).await;
        }
    }

    /// Keeps refreshing the route if `is_missing` says that some partition has no known leader. Never completes.
    async fn await_leaders(&self, is_missing: bool) {
        let mut backoff = BACKOFF;
        if !is_missing {
            std::future::pending::<()>().await;
        }
        loop {
            self.refresh().await;
            backoff.sleep(self.client.env()).await;
        }
    }

    async fn refresh(&self) {
        if let Err(error) = self.client.route.refresh(vec![self.topic.clone()]).await {
            self.deliver(&[0], vec![Err(error)]).await;
        }
    }

    /// Fetches the partitions that one broker leads.
    async fn fetch_forever(&self, mut led: Led) {
        let mut backoff = BACKOFF;
        let mut wait = Duration::ZERO;
        loop {
            let from = led.positions.iter().map(|&at| self.state.lock().positions[at]).collect();
            let read = Read { wait, ..self.read };
            let results = read.ask(&self.client, &led, from, read.bytes_max).await;
            let results = results.unwrap_or_else(|error| vec![Err(error); led.partitions.len()]);
            let mut events = Vec::new();
            for (partition, result) in led.partitions.iter().zip(results) {
                events.push(self.event(&led, partition, result.and_then(Fetched::unless_stuck)).await);
            }
            let has_failed = events.iter().any(|event| !matches!(event, Ok(Event::Fetched(_))));
            let has_records = self.deliver(&led.positions, events).await;
            // A leader fills its response in request order, so rotate the partitions to keep the last one from
            // starving.
            led.partitions.rotate_left(1);
            led.positions.rotate_left(1);
            wait = if has_failed { Duration::ZERO } else { self.read.wait };
            if has_failed {
                self.refresh().await;
            }
            // A leader answers at once if any partition fails, so back off to avoid a busy loop. Do not back off while
            // other partitions have records, since that would slow them down.
            if has_failed && !has_records {
                backoff.sleep(self.client.env()).await;
            } else {
                backoff.reset();
            }
        }
    }

    async fn event(
        &self,
        led: &Led,
        partition: &Routed,
        result: Result<Fetched, Error>,
    ) -> Result<Event, Error> {
        if !result.as_ref().is_err_and(|error| error.code() == ErrorCode::OffsetOutOfRange) {
            return result.map(Event::Fetched);
        }
        let start =
            Lookup::at(EARLIEST).ask_one(&led.channel, self.client.request_timeout, partition.clone());
        Ok(Event::Reset { index: partition.index, start: start.await? })
    }

    /// Waits until the caller has taken all earlier events, and queues these. Returns whether a position has advanced.
    async fn deliver(&self, positions: &[usize], events: Results<Event>) -> bool {
        until(|| self.drained.next(), || self.state.lock().events.is_empty().then_some(())).await;
        // Nothing is awaited from here on. A fetcher that is cancelled therefore never advances a position without
        // queueing its event.
        let mut state = self.state.lock();
        let mut has_advanced = false;
        for (&at, event) in positions.iter().zip(events) {
            if let Ok(Event::Fetched(Fetched { next, .. }) | Event::Reset { start: next, .. }) = &event {
                has_advanced |= *next > std::mem::replace(&mut state.positions[at], *next);
            }
            state.events.push_back(event);
        }
        drop(state);
        self.arrived.notify();
        has_advanced
    }
}
