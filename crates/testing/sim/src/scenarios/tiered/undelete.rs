//! Runs the code of `chronik topic undelete`: a topic is deleted and brought back, twice.
//!
//! The topic is tiered in every other run. One broker misses the last records and the deletion, all nodes may lose
//! power before the undelete, and one restarts during it. Every record must be readable at its old offset, even after
//! another power loss, and no record that DeleteRecords removed may return.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chronik_admin::undelete::{self, Undelete};
use chronik_admin::{Client, NewTopic};
use chronik_types::{Offset, SortedMap};

use super::restore::{PARTITIONS, read, start, write};
use super::setup;
use crate::clients::produce::TOPIC;
use crate::cluster::{Repair, Tally};
use crate::journal;
use crate::node::Death;
use crate::scenarios::cluster::{SETTLE_MAX, is_fully_replicated};
use crate::store::SimStore;
use crate::tools::Tools;
use crate::world::World;

const ATTEMPTS_MAX: usize = 5;
/// Long enough for uploads and local retention, and for every broker to learn of a change.
const PAUSE: Duration = Duration::from_secs(3);

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, the undelete keeps failing, or its result is wrong.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let mut plan = setup::plan(world);
    plan.common.insert("chronik.topic.undelete.ms".to_owned(), "3600000".to_owned());
    let tools = start(world, plan, &SimStore::new(world))?;
    let mut settings = vec![("internal.segment.bytes", "1024")];
    if world.seed().is_multiple_of(2) {
        settings.extend([("remote.storage.enable", "true"), ("local.retention.ms", "1")]);
    }
    let topic = NewTopic {
        name: TOPIC.to_owned(),
        partitions: Some(PARTITIONS),
        replication_factor: Some(3),
        settings: settings.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
    };
    tools.client().create_topic(&topic, false)?;
    for trimmed in [3, 7] {
        tally.records = round(world, &tools, Offset(trimmed))?;
    }
    tally.crashes = tools.cluster().tally.crashes;
    Ok(Vec::new())
}

/// Deletes and undeletes the topic once. Returns how many records have come back.
fn round(world: &World, tools: &Arc<Tools>, trimmed: Offset) -> Result<u64> {
    let mut client = tools.client();
    write(&client, 150)?;
    let absent = world.pick(&tools.cluster().plan.broker_ids()).context("there is no broker")?;
    tools.cluster().crash(absent, Death::PowerLoss);
    client.sleep(PAUSE * 2);
    write(&client, 20)?;
    let topic = client.topic(TOPIC, false)?;
    client.delete_records(&topic, &SortedMap::from([(0, trimmed)]))?;
    let written = read(&mut client)?;
    client.delete_topic(TOPIC)?;
    client.sleep(Duration::from_millis(world.below(20)));
    match world.below(3) {
        0 => cut_power(tools)?,
        1 => tools.cluster().start(absent)?,
        _ => {}
    }
    let victim = world.pick(&tools.cluster().alive()).context("no node runs")?;
    tools.cluster().repair_in(Duration::from_millis(world.below(300)), Repair::Restart(victim));
    for attempt in 1.. {
        let Err(error) = bring_back(&mut client) else { break };
        ensure!(attempt < ATTEMPTS_MAX, "the undelete keeps failing: {error:#}");
        journal::note(&format!("the undelete is run again after: {error:#}"));
        client.sleep(PAUSE);
    }
    client.sleep(Duration::from_millis(300 + world.below(2000)));
    cut_power(tools)?;
    client.sleep(PAUSE);
    ensure!(client.topic(TOPIC, false)?.id != topic.id, "the topic has its old id");
    let returned = read(&mut client)?;
    ensure!(
        returned == written,
        "{} records were deleted, and {} others returned",
        written.len(),
        returned.len()
    );
    Ok(returned.len() as u64)
}

fn bring_back(client: &mut Client) -> Result<()> {
    for deleted in undelete::list(client)? {
        Undelete::begin(client, &deleted, TOPIC, false, false)?.finish(client)?;
    }
    Ok(())
}

fn cut_power(tools: &Tools) -> Result<()> {
    let mut cluster = tools.cluster();
    for id in cluster.alive() {
        cluster.crash(id, Death::PowerLoss);
    }
    cluster.start_all()?;
    cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)
}
