//! Holds the rule that work follows what has changed (docs/design/scale.md). Two brokers hold many written partitions
//! and go through what an operator does to them. Each step's partition locks and disk operations must stay within a
//! bound: a constant if the step concerns few partitions, otherwise a small multiple of their number.
//!
//! The other invariants are not checked here, since they visit every partition after each step.

mod requests;
mod rig;

use std::time::Duration;

use anyhow::Result;
use chronik_types::NodeId;

use crate::node::Death;
use crate::world::World;
use rig::{Cost, Rig};

/// The controller, which is also a broker; the broker that is stopped and killed; and the one that joins later.
const FIRST: NodeId = NodeId(1);
const SECOND: NodeId = NodeId(2);
const LATE: NodeId = NodeId(3);

/// Long enough for several rounds of all periodic work.
const ROUNDS: Duration = Duration::from_mins(1);

/// What a step may cost.
struct Bound {
    step: &'static str,
    most: Cost,
    remedy: &'static str,
}

const VISIT_CHANGED: &str = "take partitions from `Partitions::visit` or `Partitions::take`, not from \
                             `Partitions::all`, and leave those with nothing to do unmarked";
const SHARE_SYNCS: &str = "let many logs share one sync (the journal, or `FileSystem::sync`), write the checkpoint \
                           files once for all of them, and create files in a background job";

/// Runs the scenario with `count` partitions, a multiple of 100. Returns a report of what each step cost, and the
/// bounds that were exceeded.
///
/// # Errors
/// A step does not finish.
pub fn run(world: &World, count: u64) -> Result<(String, Vec<String>)> {
    let mut rig = Rig::new(world, count)?;
    let (mut report, mut violations) = (Vec::new(), Vec::new());
    let mut check = |cost: Cost, Bound { step, most, remedy }: Bound| {
        report.push(format!("{step}: {cost:?}"));
        violations.extend(cost.above(&most).map(|excess| {
            format!("{step}, with {count} partitions: {excess}. To mend it, {remedy} (docs/design/scale.md)")
        }));
    };
    let few = Cost { locks: 200, syncs: 200, opens: 200, creates: 200, on_network_thread: 10 };
    // Each broker has a replica of every partition.
    let each = |times: u64| 2 * count * times;
    let shared = Cost { syncs: 200 + count / 20, ..few };

    rig.start(FIRST)?;
    rig.start(SECOND)?;
    let cost = rig.measure(Rig::create_topics)?;
    let most = Cost { locks: each(40), ..shared };
    check(cost, Bound { step: "creating them", most, remedy: SHARE_SYNCS });

    let cost = rig.measure(|rig| rig.write_all().and_then(|()| rig.pass(ROUNDS)))?;
    let most = Cost { locks: each(80), opens: each(4), creates: each(4), ..shared };
    check(cost, Bound { step: "a first record in each", most, remedy: SHARE_SYNCS });

    let cost = rig.measure(|rig| rig.pass(2 * ROUNDS))?;
    check(cost, Bound { step: "two idle minutes", most: few, remedy: VISIT_CHANGED });

    rig.scrape();
    let cost = rig.measure(|rig| rig.write_one_for(ROUNDS))?;
    let most = Cost { locks: 10_000, syncs: 1_000, opens: 1_000, creates: 500, ..few };
    check(cost, Bound { step: "a minute of one busy partition", most, remedy: VISIT_CHANGED });

    let cost = rig.measure(|rig| {
        rig.scrape();
        Ok(())
    })?;
    check(cost, Bound { step: "a scrape of the metrics", most: few, remedy: VISIT_CHANGED });

    let cost = rig.measure(|rig| rig.start(LATE).and_then(|()| rig.pass(ROUNDS)))?;
    let remedy = "visit only the partitions that the changed broker has a replica of";
    check(cost, Bound { step: "a broker joining", most: few, remedy });
    rig.stop(LATE)?;

    rig.diverge()?;
    let cost = rig.measure(Rig::bring_back)?;
    let most = Cost { locks: each(80), opens: each(8), creates: each(2), ..shared };
    check(cost, Bound { step: "truncating half of a broker's logs", most, remedy: SHARE_SYNCS });

    rig.crash(Death::Killed)?;
    let cost = rig.measure(Rig::bring_back)?;
    let most = Cost { locks: each(60), opens: each(4), creates: each(1), ..shared };
    check(cost, Bound { step: "a start after a crash", most, remedy: SHARE_SYNCS });

    let cost = rig.measure(|rig| rig.stop(SECOND))?;
    let most = Cost { locks: each(30), opens: each(4), creates: each(2), ..shared };
    check(cost, Bound { step: "a clean stop", most, remedy: SHARE_SYNCS });
    Ok((report.join("\n"), violations))
}
