//! Runs scripted steps instead of random ones, under the same invariants. No application runs in the background.
//!
//! Each line is a step of [`super::actions`], which may fail only if prefixed with `try`, or one of these steps:
//!
//! | step | what it does |
//! | --- | --- |
//! | `CLUSTER write PARTITION` | writes one record, without a producer id |
//! | `CLUSTER begin NUMBER`, `CLUSTER commit NUMBER` | that producer writes one record to partition 0, and commits it |
//! | `CLUSTER commit-offset PARTITION OFFSET` | commits an offset for the group whose offsets are mirrored |
//! | `CLUSTER hold NODES` | kills these nodes, and starts all others |
//! | `CLUSTER delay FROM TO MS` | delays traffic from one node to another by MS, for a period of 3 * MS |
//! | `offsets-follow` | waits until the copy has that group's offsets |

use std::time::Duration;

use anyhow::{Context, Result};
use chronik_types::{NodeId, Offset, PartitionIndex, SortedMap};

use super::Operator;
use super::settle::failed;
use super::sites::Sites;
use crate::clients::mirror::{Kind, Producer, commit, watch};
use crate::cluster::{Repair, Tally};
use crate::plan::host;
use crate::world::World;

/// Runs `script` on two clusters whose nodes have the roles of `layouts`, and then lets them settle. The topic has one
/// partition at first. The nodes of the first cluster are numbered from 1, and those of the second from 11.
///
/// # Errors
/// A step fails, an invariant is violated, or the clusters do not settle.
pub fn replay(world: &World, tally: &mut Tally, layouts: [&str; 2], script: &str) -> Result<Vec<String>> {
    let sites = Sites::new(world, layouts.map(Some))?;
    super::operate(&sites, tally, "-p 1".to_owned(), |operator| {
        let mut producers = SortedMap::new();
        for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
            operator.follow(line, &mut producers).with_context(|| line.to_owned())?;
            operator.state();
        }
        operator.settle()
    })
}

impl Operator {
    fn follow(&mut self, line: &str, producers: &mut SortedMap<usize, Producer>) -> Result<()> {
        let words: Vec<_> = line.split(' ').collect();
        let side = if words[0] == "copy" { self.copy } else { 1 - self.copy };
        let sites = self.sites.clone();
        let apps = self.apps.clone();
        let mut wire = self.shells[side].wire();
        // Retry each request, because a coordinator's topic is created only at its first use.
        let mut insist = |attempt: &mut dyn FnMut(&mut _) -> Result<(), _>| {
            self.within("it is refused", |_| attempt(&mut wire).inspect_err(|_| wire.reset()).map_err(failed))
        };
        match words[..] {
            [_, "write", partition] => {
                let partition = partition.parse()?;
                let mut producer = Producer::new(Kind::Plain, 0);
                insist(&mut |wire| sites.block_on(producer.write_one(&apps, wire, side, partition)))
            }
            [_, "begin", number] => {
                let number = number.parse()?;
                let producer = producers.entry(number).or_insert(Producer::new(Kind::Transactional, number));
                insist(&mut |wire| sites.block_on(producer.write_one(&apps, wire, side, 0)))
            }
            [_, "commit", number] => {
                let producer = producers.get_mut(&number.parse()?).context("it has not begun")?;
                insist(&mut |wire| sites.block_on(producer.commit(&apps, wire)))
            }
            [_, "commit-offset", partition, offset] => {
                let partition = PartitionIndex(partition.parse()?);
                let offset = Offset(offset.parse()?);
                insist(&mut |wire| sites.block_on(commit(wire, side, watch::FOLLOWED, partition, offset)))
            }
            [_, "hold", ref nodes @ ..] => {
                let nodes = nodes.iter().map(|id| id.parse().map(NodeId));
                self.hold(side, &nodes.collect::<Result<Vec<_>, _>>()?)
            }
            [_, "delay", from, to, millis] => {
                let delay = Duration::from_millis(millis.parse()?);
                let cluster = &mut sites.clusters()[side];
                cluster.network.slow_down(&host(NodeId(from.parse()?)), &host(NodeId(to.parse()?)), delay);
                cluster.repair_in(3 * delay, Repair::Network);
                Ok(())
            }
            ["offsets-follow"] => self.await_offsets(),
            ["try", ref step @ ..] => self.step(&step.join(" ")).map(drop),
            _ => self.step(line)?,
        }
    }
}
