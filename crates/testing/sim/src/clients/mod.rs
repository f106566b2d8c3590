//! The simulated clients, and the oracles that record their responses.
//!
//! [`produce`] and [`consume`] write and read records, checked by [`records`]. [`admin`] creates and deletes topics,
//! checked by [`topics`]. [`voters`] changes the quorum, and [`moves`] reassigns partitions. A timeout means an unknown
//! outcome, not a failure: the request may still take effect later.

pub mod acks_one;
pub mod admin;
pub mod consume;
pub mod groups;
pub mod keyed;
pub mod mirror;
pub mod moves;
pub mod produce;
pub mod records;
pub mod share;
mod tiered;
pub mod topics;
pub mod transactions;
pub mod voters;

use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use chronik_types::{Name, SortedMap};

use self::produce::Style;
use crate::client::{Address, Lost, Session};
use crate::invariants::tiered::History;
use crate::network::{Host, Network};
use crate::world::{CLIENTS, World};

/// The context shared by all clients of a run.
#[derive(Clone)]
pub struct Clients {
    /// The simulation.
    pub world: World,
    /// The simulated network.
    pub network: Network,
    /// The brokers' addresses.
    pub brokers: Arc<Vec<Address>>,
    /// The controllers' addresses.
    pub controllers: Arc<Vec<Address>>,
    /// The host of this client.
    pub host: Host,
    /// The maximum extra think time between a client's requests.
    pub think_time: Duration,
    /// Whether transactional records have keys, which a compacted topic requires.
    pub has_keys: bool,
    /// Whether idempotent producers pipeline and reorder their batches as real clients do; see [`produce`].
    pub is_rude: bool,
    /// The history of the run's tiered topics, if it has any.
    pub tiered: Option<History>,
    /// The topic that producers write to.
    pub topic: Name,
    /// How the records of idempotent producers vary. With `None`, records have no key and share the same timestamp.
    pub style: Option<Style>,
    stop: Arc<AtomicBool>,
    busy: Arc<Mutex<SortedMap<usize, &'static str>>>,
    number: usize,
}

impl Clients {
    /// Creates the context, with no client running yet.
    pub fn new(
        world: &World,
        network: &Network,
        brokers: Vec<Address>,
        controllers: Vec<Address>,
    ) -> Clients {
        Clients {
            world: world.clone(),
            network: network.clone(),
            brokers: Arc::new(brokers),
            controllers: Arc::new(controllers),
            host: "c".into(),
            think_time: Duration::ZERO,
            has_keys: false,
            is_rude: false,
            tiered: None,
            topic: produce::topic(),
            style: None,
            stop: Arc::default(),
            busy: Arc::default(),
            number: 0,
        }
    }

    /// Adds up to `think_time` of think time.
    pub fn with_pauses(self, think_time: Duration) -> Clients {
        Clients { think_time, ..self }
    }

    /// Makes idempotent producers pipeline and reorder their batches as real clients do; see [`produce`].
    pub fn rude(self) -> Clients {
        Clients { is_rude: true, ..self }
    }

    /// Gives transactional records keys.
    pub fn with_keys(self) -> Clients {
        Clients { has_keys: true, ..self }
    }

    /// Makes producers write to another topic, with the keys and timestamps that `style` describes.
    pub fn with_topic(self, topic: &str, style: Style) -> Clients {
        Clients { topic: topic.into(), style: Some(style), ..self }
    }

    /// Tells all clients to finish their outstanding work and stop.
    pub fn stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    /// Whether the clients were told to stop.
    pub fn is_stopping(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Whether any client is still running.
    pub fn are_busy(&self) -> bool {
        !self.lock().is_empty()
    }

    /// Describes what each running client is doing, for failure messages.
    pub fn describe(&self) -> String {
        format!("{:?}", self.lock())
    }

    /// Records this client's current activity, for failure messages.
    pub fn does(&self, what: &'static str) {
        if let Some(does) = self.lock().get_mut(&self.number) {
            *does = what;
        }
    }

    fn lock(&self) -> MutexGuard<'_, SortedMap<usize, &'static str>> {
        self.busy.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Spawns a client on its own host. [`Clients::are_busy`] is true until it has finished.
    pub fn run<F>(&mut self, host: &str, client: impl FnOnce(Clients) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.number += 1;
        let number = self.number;
        self.lock().insert(number, "begins");
        let busy = Arc::clone(&self.busy);
        let task = client(Clients { host: host.into(), ..self.clone() });
        self.world.spawn(
            CLIENTS,
            Box::pin(async move {
                task.await;
                busy.lock().unwrap_or_else(PoisonError::into_inner).remove(&number);
            }),
        );
    }

    /// Sleeps for a random backoff of up to 50 ms.
    pub async fn pause(&self) {
        let pause = self.world.duration(Duration::from_millis(1), Duration::from_millis(50));
        self.world.sleep(CLIENTS, pause).await;
    }

    /// Sleeps for a short random think time.
    pub async fn pause_briefly(&self) {
        let moment =
            self.world.duration(Duration::from_micros(20), Duration::from_millis(2) + self.think_time);
        self.world.sleep(CLIENTS, moment).await;
    }

    /// Connects to an address.
    ///
    /// # Errors
    /// Nothing listens there, or there is no answer.
    pub async fn open(&self, to: &Address) -> Result<Session, Lost> {
        Session::open(&self.world, &self.network, &self.host, to).await
    }

    /// Connects to a random broker, retrying until one accepts.
    pub async fn open_any(&self) -> Session {
        loop {
            if let Some(to) = self.world.pick(&self.brokers)
                && let Ok(session) = self.open(&to).await
            {
                return session;
            }
            self.pause().await;
        }
    }
}
