//! One cluster mirrors a topic of another, while an operator acts at random on both, and faults strike both and the
//! network between them. Applications move from one to the other. After a cut-over or a failover the roles are swapped.
//!
//! [`actions`] lists what the operator does, [`settle`] ends each round, and [`crate::invariants::mirror`] has the
//! invariants.

mod actions;
mod script;
mod settle;
mod sites;

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use chronik_config::MirrorState;
use chronik_sim_operator::Shell;

pub use self::script::replay;
use self::sites::Sites;
use crate::clients::mirror::{Apps, Kind, watch};
use crate::cluster::Tally;
use crate::invariants::mirror::Side;
use crate::world::{CLIENTS, World};

const ROUNDS: usize = 2;
const ACTIONS_PER_ROUND: usize = 7;
/// The applications, each with the percentage of runs that have it.
const APPS: [(Kind, u64); 6] = [
    (Kind::Idempotent, 100),
    (Kind::Idempotent, 30),
    (Kind::Plain, 40),
    (Kind::Transactional, 70),
    (Kind::Consumer(watch::FOLLOWED), 60),
    (Kind::Consumer("moving"), 30),
];

struct Operator {
    world: World,
    sites: Arc<Sites>,
    shells: [Shell; 2],
    apps: Apps,
    /// The mirror's destination cluster. Its mirror may not have started yet, or may already have ended.
    copy: Side,
    /// Whether the cluster `copy` has begun to mirror since it got that role.
    has_begun: bool,
    /// The options with which the topic is created.
    features: String,
    /// The steps that undo this round's temporary changes, such as throttles.
    undo: Vec<&'static str>,
}

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, or the clusters do not settle.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let sites = Sites::new(world, [None; 2])?;
    operate(&sites, tally, actions::features(world), Operator::work)
}

/// Creates the topic with the options `features`, and then calls `work` with a new operator.
fn operate(
    sites: &Arc<Sites>,
    tally: &mut Tally,
    features: String,
    work: impl FnOnce(&mut Operator) -> Result<()>,
) -> Result<Vec<String>> {
    let world = &sites.world;
    let mut operator = Operator {
        world: world.clone(),
        shells: [sites.shell(0), sites.shell(1)],
        apps: Apps::new(world, &sites.history),
        sites: Arc::clone(sites),
        copy: 1,
        has_begun: false,
        features,
        undo: Vec::new(),
    };
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        operator.await_whole()?;
        operator.create_topic()?;
        work(&mut operator)
    }));
    let outcome = outcome.unwrap_or_else(|panic| match panic.downcast::<String>() {
        Ok(violation) => Err(anyhow!(violation)),
        Err(panic) => resume_unwind(panic),
    });
    sites.clusters().iter().for_each(|cluster| tally.add(&cluster.tally));
    let done = operator.apps.lock();
    tally.records = done.records;
    tally.transactions = done.transactions;
    tally.commits = done.commits;
    tally.mirroring = sites.history.lock().cases;
    drop(done);
    sites.end();
    outcome.map(|()| Vec::new())
}

impl Operator {
    fn work(&mut self) -> Result<()> {
        for (kind, _) in APPS.into_iter().filter(|(_, percent)| self.world.chance(*percent)) {
            self.apps.start(kind, [self.shells[0].wire(), self.shells[1].wire()]);
        }
        for (side, shell) in self.shells.iter().enumerate() {
            let brokers = self.sites.clusters()[side].plan.broker_ids();
            self.world.spawn(CLIENTS, Box::pin(watch::run(self.apps.clone(), shell.wire(), side, brokers)));
        }
        self.sites.sleep(self.world.duration(Duration::from_millis(500), Duration::from_secs(4)));
        let weights = actions::weigh(&self.world);
        for _ in 0..ROUNDS {
            for _ in 0..ACTIONS_PER_ROUND {
                self.act_at_random(&weights)?;
                self.sites.sleep(self.world.duration(Duration::from_millis(10), Duration::from_millis(1500)));
            }
            self.settle()?;
        }
        Ok(())
    }

    /// Returns the state of the topic in the cluster that mirrors, or `None` if its mirror is yet to be started.
    fn state(&mut self) -> Option<MirrorState> {
        let state = self.sites.history.lock().mirrored(self.copy).map(|of| of.state);
        self.has_begun = state.is_some_and(|state| self.has_begun || state.is_read_only());
        if self.has_begun { state } else { None }
    }
}
