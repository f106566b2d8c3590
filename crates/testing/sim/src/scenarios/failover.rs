//! The active controller's node is killed. The next controller sees its connections refused, and fences the node's
//! broker at once, without waiting for the session to expire. In the last round a firewall refuses connections
//! to the running brokers too, and none of those may be fenced.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use chronik_raft::Role;

use super::cluster::{SETTLE_MAX, is_settled};
use crate::cluster::{Cluster, Tally};
use crate::node::{Death, SimNode};
use crate::plan::{BROKER_PORT, Plan};
use crate::world::World;

const ROUNDS: u32 = 4;
/// How long a new controller may treat a dead process as alive.
const FENCING_MAX: Duration = Duration::from_millis(400);

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, a dead broker counts as alive for too long, or the cluster does not settle.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let mut cluster = Cluster::new(world, Plan::draw_redundant(world))?;
    let ids: Vec<_> = cluster.nodes.keys().copied().collect();
    ids.into_iter().try_for_each(|id| cluster.start(id))?;
    let found = (0..ROUNDS)
        .try_for_each(|_| kill_controller(&mut cluster))
        .and_then(|()| refuse_the_living(&mut cluster));
    *tally = cluster.tally.clone();
    tally.elections = cluster.invariants.elections;
    found.map(|()| Vec::new())
}

fn controls(node: &&SimNode) -> bool {
    node.node().is_some_and(|node| node.inspect().quorum.role == Role::Leader)
}

fn kill_controller(cluster: &mut Cluster) -> Result<()> {
    cluster.expect_within(SETTLE_MAX, "settled", is_settled)?;
    let dead = cluster.nodes.values().find(controls).context("a settled cluster has a controller")?.id;
    cluster.crash(dead, Death::Killed);
    cluster.expect_within(SETTLE_MAX, "another controller", |now| {
        now.nodes.values().any(|node| controls(&node))
    })?;
    let is_given_up = |now: &Cluster| {
        let mut nodes = now.nodes.values().filter_map(SimNode::node);
        nodes.any(|node| node.inspect().image.state.broker(dead).is_none_or(|broker| !broker.is_active()))
    };
    cluster.run_until(cluster.world.now() + FENCING_MAX, is_given_up)?;
    if !is_given_up(cluster) {
        bail!(
            "the new controller still treats n{dead} as alive after {FENCING_MAX:?}, and its process is gone"
        );
    }
    cluster.start(dead)
}

/// Kills the controller's node some time after a firewall has begun to refuse connections to all brokers.
fn refuse_the_living(cluster: &mut Cluster) -> Result<()> {
    cluster.expect_within(SETTLE_MAX, "settled", is_settled)?;
    let dead = cluster.nodes.values().find(controls).context("a settled cluster has a controller")?.id;
    cluster.network.reject(BROKER_PORT);
    let wait = cluster.world.duration(Duration::ZERO, Duration::from_secs(7));
    cluster.run_until(cluster.world.now() + wait, |_| false)?;
    cluster.crash(dead, Death::Killed);
    let fences_the_living = |now: &Cluster| {
        let mut nodes = now.nodes.values().filter_map(SimNode::node);
        nodes
            .any(|node| node.inspect().image.state.brokers().any(|broker| broker.id != dead && broker.fenced))
    };
    cluster.run_until(cluster.world.now() + Duration::from_secs(2), fences_the_living)?;
    if fences_the_living(cluster) {
        bail!(
            "a broker is fenced that lives and sends heartbeats, because a firewall refuses connections to it"
        );
    }
    Ok(())
}
