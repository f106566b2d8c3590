//! Injects random faults into a cluster, and repairs them.

use std::io::ErrorKind;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Result;
use chronik_fakes::disk::{Failure, Fault, Operation};
use chronik_log::disk::policy::Policy;
use chronik_raft::Role;
use chronik_types::{NodeId, SortedSet};

use crate::cluster::{Cluster, Repair};
use crate::env::GOOD_DISK_US;
use crate::journal;
use crate::network::{Host, NetworkConditions};
use crate::node::{Death, SimNode};

const MS: Duration = Duration::from_millis(1);

impl Cluster {
    /// Injects a random fault on a random node.
    pub fn inject_random_fault(&mut self) -> Result<()> {
        let alive = self.alive();
        let Some(mut victim) = self.world.pick(&alive) else { return Ok(()) };
        if self.world.chance(40) {
            // Prefer the quorum leader, where faults matter most.
            victim = alive.iter().copied().find(|id| self.leads(*id)).unwrap_or(victim);
        }
        self.inject(victim, &alive, None);
        Ok(())
    }

    /// Injects a random fault with this node as the victim. Faults of the whole network or cluster may affect other
    /// nodes too.
    pub fn inject_fault_on(&mut self, victim: NodeId) {
        let alive = self.alive();
        self.inject(victim, &alive, Some(victim));
    }

    fn inject(&mut self, victim: NodeId, alive: &[NodeId], alone: Option<NodeId>) {
        match self.world.below(100) {
            0..=14 => self.crash_for_a_while(victim, Death::Killed),
            15..=26 => self.crash_for_a_while(victim, Death::PowerLoss),
            27..=34 => self.many_lose_power(alive),
            35..=42 => self.stop(victim),
            43..=50 => {
                self.set_paused(victim, true);
                self.later(20 * MS, 6000 * MS, Repair::Resume(victim));
            }
            51..=63 => self.partition(alone),
            64..=66 => {
                self.firewall(victim);
                self.later(100 * MS, 8000 * MS, Repair::Network);
            }
            67..=72 => self.change_conditions(),
            73..=76 => {
                let count = self.network.reset_some(30);
                journal::note(&format!("{count} connections are reset"));
            }
            77..=78 => self.slow_a_link(),
            79..=80 => self.stall_sync(victim, self.world.duration(200 * MS, 5000 * MS)),
            81..=88 => self.inject_disk_fault(victim),
            89..=90 => self.hang_disk(victim, self.world.duration(1000 * MS, 8000 * MS)),
            91..=93 => self.fill_disk(victim),
            94..=95 => self.slow_disk(victim),
            96 => alive.iter().for_each(|id| self.slow_disk(*id)),
            _ => self.move_clock(victim),
        }
    }

    pub(crate) fn leads(&self, id: NodeId) -> bool {
        let node = self.nodes.get(&id).and_then(SimNode::node);
        node.is_some_and(|node| node.inspect().quorum.role == Role::Leader)
    }

    /// Cuts the power to some or all nodes at once, losing their unsynced writes.
    pub(crate) fn many_lose_power(&mut self, alive: &[NodeId]) {
        let share = [50, 80, 100][self.world.below(3) as usize];
        for id in alive {
            if self.world.chance(share) {
                self.crash_for_a_while(*id, Death::PowerLoss);
            }
        }
    }

    fn start_soon(&mut self, id: NodeId) {
        let most = [100 * MS, 4000 * MS][self.world.below(2) as usize];
        self.later(5 * MS, most, Repair::Start(id));
    }

    /// Crashes a node and schedules its restart.
    pub fn crash_for_a_while(&mut self, id: NodeId, death: Death) {
        self.crash(id, death);
        self.start_soon(id);
    }

    pub(crate) fn later(&mut self, least: Duration, most: Duration, repair: Repair) {
        let after = self.world.duration(least, most);
        self.repair_in(after, repair);
    }

    /// Partitions the network, in one direction or both: either splits the hosts in two, or isolates `alone` (a random
    /// host if `None`).
    pub(crate) fn partition(&mut self, alone: Option<NodeId>) {
        let mut hosts: Vec<Host> = self.nodes.values().map(|node| node.machine.host.clone()).collect();
        let alone = match alone {
            Some(id) => Some(self.nodes[&id].machine.host.clone()),
            None => self.world.pick(&hosts),
        };
        let one_way = self.world.chance(35);
        let isolates = self.world.chance(50);
        hosts.push("c1".into());
        let mut cut = Vec::new();
        let left: SortedSet<Host> = if isolates {
            alone.into_iter().collect()
        } else {
            hosts.iter().filter(|_| self.world.chance(50)).cloned().collect()
        };
        for from in hosts.iter().filter(|host| left.contains(*host)) {
            for to in hosts.iter().filter(|host| !left.contains(*host)) {
                cut.push((from.clone(), to.clone()));
                if !one_way {
                    cut.push((to.clone(), from.clone()));
                }
            }
        }
        if one_way && self.world.chance(50) {
            cut = cut.into_iter().map(|(from, to)| (to, from)).collect();
        }
        journal::note(&format!("the network is cut: {left:?} and the others, one way: {one_way}"));
        for (from, to) in cut {
            self.network.cut(&from, &to);
        }
        self.tally.cuts += 1;
        self.later(100 * MS, 8000 * MS, Repair::Network);
    }

    pub(crate) fn change_conditions(&mut self) {
        let conditions = NetworkConditions {
            delay_max: [1, 2, 10, 60][self.world.below(4) as usize] * MS,
            loss: [0, 5, 30, 100][self.world.below(4) as usize],
            resets: [0, 0, 20, 100][self.world.below(4) as usize],
        };
        journal::note(&format!("the network changes: {conditions:?}"));
        self.network.set_conditions(conditions);
    }

    fn slow_a_link(&mut self) {
        let hosts: Vec<Host> = self.nodes.values().map(|node| node.machine.host.clone()).collect();
        if let (Some(from), Some(to)) = (self.world.pick(&hosts), self.world.pick(&hosts)) {
            let by = self.world.duration(5 * MS, 1500 * MS);
            journal::note(&format!("{from} to {to} takes {by:?} longer"));
            self.network.slow_down(&from, &to, by);
            self.later(100 * MS, 5000 * MS, Repair::Network);
        }
    }

    pub(crate) fn inject_disk_fault(&mut self, id: NodeId) {
        let world = &self.world;
        let operation = [Operation::Write, Operation::Sync, Operation::Create, Operation::Rename]
            [world.below(4) as usize];
        let kind = if world.chance(50) { ErrorKind::Other } else { ErrorKind::StorageFull };
        let fault = Fault {
            operation: Some(operation),
            path: String::new(),
            after: world.below(20),
            times: 1 + world.below(3),
            failure: Failure::Error(kind),
        };
        journal::note(&format!("n{id} is to have a disk fault: {operation:?} {kind:?}"));
        self.nodes[&id].disk.inject(fault);
        self.tally.disk_faults += 1;
    }

    /// Gives a node's disk another policy now and then, except in a quarter of the seeds. The limits are scaled to the
    /// small batches of the simulation, and are drawn independently, since every combination must be safe.
    pub(crate) fn change_policy(&self, id: NodeId) {
        let world = &self.world;
        if world.seed().is_multiple_of(4) || !world.chance(20) {
            return;
        }
        let bytes = || [0, 300, u64::MAX][world.below(3) as usize];
        self.nodes[&id].disk.set_policy(Policy {
            inline_below_bytes: bytes(),
            bypass_journal_from_bytes: world.chance(40).then(|| 1 + world.below(300)),
            write_early_from_bytes: world.chance(50).then(|| world.below(200)),
            // No gathering delay is needed, because the simulation already waits a random time before each sync round.
            gather_max: Duration::ZERO,
            slice_above_bytes: bytes(),
            checkpoint_after_bytes: bytes(),
            write_back_logs_max: bytes() as usize,
            writes_back_catch_up: world.chance(50),
            takes_long_steps: world.chance(50),
            joins_whole_syncs: world.chance(20),
        });
    }

    pub(crate) fn fill_disk(&mut self, id: NodeId) {
        let disk = &self.nodes[&id].disk;
        let left = [0, self.world.below(4000)][self.world.below(2) as usize];
        disk.set_capacity(disk.used_bytes() + left);
        journal::note(&format!("the disk of n{id} has {left} bytes left"));
        self.tally.disk_faults += 1;
        self.later(100 * MS, 4000 * MS, Repair::Disk(id));
    }

    pub(crate) fn slow_disk(&mut self, id: NodeId) {
        let most_us = self.world.duration(50 * MS, 3000 * MS).as_micros() as u64;
        journal::note(&format!("the disk of n{id} takes up to {most_us} us"));
        self.nodes[&id].machine.disk_us.store(most_us, Ordering::Relaxed);
        self.later(100 * MS, 5000 * MS, Repair::Disk(id));
    }

    /// Hangs the node's disk for `duration`.
    pub(crate) fn hang_disk(&mut self, id: NodeId, duration: Duration) {
        journal::note(&format!("the disk of n{id} hangs for {duration:?}"));
        let until_us = (self.world.now() + duration).as_micros() as u64;
        self.nodes[&id].machine.disk_hangs_until_us.store(until_us, Ordering::Relaxed);
        self.tally.disk_faults += 1;
    }

    /// Makes one round of the node's syncs take `duration` longer. Its other disk work is not affected.
    pub(crate) fn stall_sync(&mut self, id: NodeId, duration: Duration) {
        journal::note(&format!("a sync of n{id} is to take {duration:?}"));
        self.nodes[&id].machine.sync_stall_us.store(duration.as_micros() as u64, Ordering::Relaxed);
        self.tally.disk_faults += 1;
    }

    /// Adds `delay` to all of the node's disk work, until [`Repair::Disk`].
    pub(crate) fn delay_disk(&mut self, id: NodeId, delay: Duration) {
        journal::note(&format!("the disk of n{id} takes {delay:?} longer"));
        self.nodes[&id].machine.disk_delay_us.store(delay.as_micros() as u64, Ordering::Relaxed);
        self.tally.disk_faults += 1;
    }

    /// Blocks other nodes from connecting to this one, until [`Repair::Network`].
    pub(crate) fn firewall(&mut self, id: NodeId) {
        journal::note(&format!("no node can connect to n{id}"));
        self.network.firewall(&self.nodes[&id].machine.host);
        self.tally.cuts += 1;
    }

    pub(crate) fn move_clock(&mut self, id: NodeId) {
        let by_ms = self.world.below(20_000) as i64 - 10_000;
        journal::note(&format!("the clock of n{id} is moved by {by_ms} ms"));
        self.nodes[&id].machine.skew_ms.fetch_add(by_ms, Ordering::Relaxed);
    }

    /// Carries out a repair.
    ///
    /// # Errors
    /// A node's configuration is wrong.
    pub(crate) fn repair(&mut self, repair: Repair) -> Result<()> {
        match repair {
            Repair::Start(id) => return self.start(id),
            Repair::Restart(id) => self.crash_for_a_while(id, Death::Killed),
            Repair::Resume(id) => self.set_paused(id, false),
            Repair::Network => {
                journal::note("the network is whole");
                self.network.heal();
            }
            Repair::Disk(id) => {
                let node = &self.nodes[&id];
                node.disk.set_capacity(u64::MAX);
                node.machine.disk_us.store(GOOD_DISK_US, Ordering::Relaxed);
                node.machine.disk_delay_us.store(0, Ordering::Relaxed);
                node.machine.sync_stall_us.store(0, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    /// Repairs the network and the disks, resumes frozen nodes and starts those that are down. A disk hang runs its
    /// course, and moved clocks stay moved.
    ///
    /// # Errors
    /// A node's configuration is wrong.
    pub fn heal(&mut self) -> Result<()> {
        journal::note("no more faults");
        self.network.set_conditions(NetworkConditions::FINE);
        self.repair(Repair::Network)?;
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        for id in ids {
            self.nodes[&id].disk.clear_faults();
            self.repair(Repair::Disk(id))?;
            self.repair(Repair::Resume(id))?;
            self.repair(Repair::Start(id))?;
        }
        Ok(())
    }
}
