//! Runs the product's own client, and the blocking tools on top of it, in the simulation.
//!
//! The simulated clients in `clients/` do not use the product's client, because a checker must not share the code that
//! it checks.

use std::panic::resume_unwind;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use chronik_admin::{Client, Executor};
use chronik_client::Address;
use chronik_runtime::env::Env;
use chronik_types::NodeId;

use crate::cluster::Cluster;
use crate::env::{Machine, SimEnv};
use crate::outside::Outside;
use crate::plan::{self, BROKER_PORT};
use crate::world::{CLIENTS, Life};

/// How long a tool keeps trying.
const TIMEOUT: Duration = Duration::from_secs(30);

impl Outside {
    /// Creates a connector without a login, whose connections and timers belong to `life`.
    pub fn of(cluster: &Cluster, life: Life) -> Outside {
        let machine = Machine::new("c9".into(), 0);
        Outside {
            env: SimEnv::new(cluster.network.clone(), cluster.world.clone(), life, machine),
            jaas: None,
        }
    }
}

/// Returns the addresses of a cluster's brokers on one port.
pub fn servers(cluster: &Cluster, port: u16) -> Vec<Address> {
    cluster
        .plan
        .broker_ids()
        .into_iter()
        .map(|id| Address { host: plan::host(id).to_string(), port })
        .collect()
}

/// Advances a simulated cluster whenever a tool blocks on it. If an invariant is violated, the tool panics with the
/// violation as its message.
pub struct Tools {
    cluster: Arc<Mutex<Cluster>>,
    /// All clusters in the same simulated world, including this one.
    all: Arc<Mutex<Vec<Arc<Mutex<Cluster>>>>>,
    outside: Outside,
}

impl Tools {
    /// Takes ownership of `cluster`, to step it while a tool waits.
    pub fn new(cluster: Cluster) -> Arc<Tools> {
        Tools::among(Arc::default(), cluster)
    }

    /// Adds a cluster in the same world. All clusters run while a tool waits for any of them.
    pub fn beside(&self, cluster: Cluster) -> Arc<Tools> {
        Tools::among(Arc::clone(&self.all), cluster)
    }

    fn among(all: Arc<Mutex<Vec<Arc<Mutex<Cluster>>>>>, cluster: Cluster) -> Arc<Tools> {
        let outside = Outside::of(&cluster, CLIENTS);
        let cluster = Arc::new(Mutex::new(cluster));
        lock(&all).push(Arc::clone(&cluster));
        Arc::new(Tools { cluster, all, outside })
    }

    /// Returns the nodes of the other clusters.
    pub(crate) fn neighbours(&self) -> Vec<NodeId> {
        let all = lock(&self.all);
        let others = all.iter().filter(|other| !Arc::ptr_eq(other, &self.cluster));
        others.flat_map(|other| lock(other).nodes.keys().copied().collect::<Vec<_>>()).collect()
    }

    /// Runs the next step of the simulation, and checks the invariants of the node that took the step.
    pub(crate) fn step(&self) -> anyhow::Result<()> {
        let all = lock(&self.all);
        all.iter().try_for_each(|cluster| lock(cluster).repair_due())?;
        let Some(step) = self.cluster().world.step() else {
            anyhow::bail!("the simulation has no further events")
        };
        all.iter().try_for_each(|cluster| lock(cluster).check_step(step).map(drop))
    }

    /// Locks the cluster. No tool may run while the guard is held.
    pub fn cluster(&self) -> MutexGuard<'_, Cluster> {
        lock(&self.cluster)
    }

    /// Returns the client that a command would use.
    pub fn client(self: &Arc<Self>) -> Client {
        let servers = servers(&self.cluster(), BROKER_PORT);
        Client::on(self.clone(), Arc::new(self.outside.clone()), servers, None, TIMEOUT)
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Executor for Tools {
    fn env(&self) -> Arc<dyn Env> {
        Arc::clone(&self.outside.env)
    }

    fn run(&self, future: Pin<&mut dyn Future<Output = ()>>) {
        drive(future, || self.step());
    }
}

/// Runs `step` until `future` is complete. If a step fails, panics with the violation as the message.
pub(crate) fn drive(mut future: Pin<&mut dyn Future<Output = ()>>, step: impl Fn() -> anyhow::Result<()>) {
    let woken = Arc::new(Woken::default());
    let waker = Waker::from(Arc::clone(&woken));
    while future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
        while !woken.0.swap(false, Ordering::Relaxed) {
            if let Err(violation) = step() {
                resume_unwind(Box::new(format!("{violation:#}")));
            }
        }
    }
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}
