//! The limits that no step may break, whatever it gains in balance: racks, cordons, disk space, busy devices, and
//! partitions that must not move.

use crate::model::{Model, Node, Role, Step};
use crate::{BrokerState, Disk, Measure};

/// No replica is copied to a disk that would then be fuller than this, not even to replace a lost replica.
pub(crate) const DISK_FULL_PERCENT: u64 = 90;
/// Replicas are moved off a disk that is fuller than this.
pub(crate) const DISK_FILLING_PERCENT: u64 = 80;
/// A filling disk is emptied down to this level, and balancing fills no disk beyond it. The gap to
/// [`DISK_FILLING_PERCENT`] keeps replicas from moving back and forth.
pub(crate) const DISK_TARGET_PERCENT: u64 = 75;
/// The limits above do not apply while a broker's replicas take less than this fraction (1/n) of the free space. Such a
/// disk is filled by other files, as on a laptop, and moves make no difference to it.
pub(crate) const LITTLE_DIVISOR: u64 = 10;
/// Writes are not moved to a device with at least this utilization from a device that is less busy.
pub(crate) const BUSY_PERCENT: u8 = 50;

impl Disk {
    /// Whether the disk is so full that replicas should be moved off it.
    pub fn is_filling(self) -> bool {
        self.excess(DISK_FILLING_PERCENT) > 0
    }

    /// Returns the bytes by which the disk is more than `percent` full.
    pub(crate) fn excess(self, percent: u64) -> u64 {
        self.used_bytes().saturating_sub(self.total_bytes / 100 * percent)
    }
}

impl Node {
    /// Whether the broker can take a replica of `bytes` and still be at most `percent` full. True if its disk is
    /// unknown.
    pub(crate) fn has_room(&self, bytes: u64, percent: u64) -> bool {
        self.broker.disk.is_none_or(|disk| {
            let used = disk.used_bytes().saturating_add(self.arriving_bytes + bytes);
            let holds_little =
                self.sums.bytes + self.leaving_bytes + bytes < disk.free_bytes / LITTLE_DIVISOR;
            bytes <= disk.room_bytes && (used <= disk.total_bytes / 100 * percent || holds_little)
        })
    }

    /// Whether the broker stays below [`DISK_TARGET_PERCENT`] with another replica of `bytes`, on whichever volume it
    /// puts that.
    pub(crate) fn has_ample_room(&self, bytes: u64) -> bool {
        let open = || self.broker.volumes.iter().filter(|volume| volume.takes_replicas);
        let added = bytes + self.arriving_bytes / open().count().max(1) as u64;
        let fits = |disk: Disk| {
            disk.used_bytes().saturating_add(added) <= disk.total_bytes / 100 * DISK_TARGET_PERCENT
                || self.sums.bytes + self.leaving_bytes + bytes < disk.free_bytes / LITTLE_DIVISOR
        };
        self.has_room(bytes, DISK_TARGET_PERCENT) && open().all(|volume| fits(volume.disk))
    }

    pub(crate) fn busy_percent(&self) -> u8 {
        self.broker.busy_percent.unwrap_or(0)
    }
}

impl Model<'_> {
    /// Returns how many replicas of a partition are in the rack of `node`, without the one on `except`.
    pub(crate) fn rack_mates(&self, item: usize, node: usize, except: usize) -> usize {
        let is_mate = |other: &&usize| **other != except && self.nodes[**other].rack == self.nodes[node].rack;
        self.items[item].nodes.iter().filter(is_mate).count()
    }

    /// Whether the rack of `to` holds at most as many of the partition's other replicas as the rack of `from`.
    pub(crate) fn keeps_spread(&self, item: usize, from: usize, to: usize) -> bool {
        self.nodes[from].rack == self.nodes[to].rack
            || self.rack_mates(item, to, from) <= self.rack_mates(item, from, from)
    }

    /// Whether a partition is in fewer named racks if its replica on `from` moves to `to`.
    pub(crate) fn loses_rack(&self, item: usize, from: usize, to: usize) -> bool {
        let adds_rack =
            |node: usize| self.nodes[node].broker.rack.is_some() && self.rack_mates(item, node, from) == 0;
        !adds_rack(to) && adds_rack(from)
    }

    /// Whether a node is in the rack that the partition's topic prefers for its leaders.
    pub(crate) fn is_preferred(&self, item: usize, node: usize) -> bool {
        self.topics[self.items[item].topic].leader_rack == Some(self.nodes[node].rack)
    }

    pub(crate) fn is_in_sync(&self, item: usize, node: usize) -> bool {
        self.items[item].source.isr.contains(&self.nodes[node].broker.id)
    }

    /// Whether a partition's replica or leadership may be moved for a reason other than an evacuation.
    pub(crate) fn may_move(&self, item: usize, role: Role) -> bool {
        self.items[item].is_free && (role == Role::Leader || self.items[item].is_whole)
    }

    /// Whether a step is allowed, other than in an evacuation.
    pub(crate) fn allows(&self, Step { role, item, from, to }: Step) -> bool {
        let partition = &self.items[item];
        let taker = &self.nodes[to];
        let fits = match role {
            Role::Leader => {
                from != to
                    && partition.nodes.contains(&to)
                    && (partition.is_whole || self.is_in_sync(item, to))
            }
            Role::Replica => {
                let is_busier = taker.busy_percent() >= BUSY_PERCENT.max(self.nodes[from].busy_percent());
                !partition.nodes.contains(&to)
                    && self.keeps_spread(item, from, to)
                    && !self.loses_rack(item, from, to)
                    && taker.has_ample_room(partition.bytes)
                    && !(is_busier && self.matters(Measure::Written) && partition.written > self.idle.written)
            }
        };
        fits && taker.broker.state == BrokerState::Open
            && self.may_move(item, role)
            && partition.holders(role).contains(&from)
            && (partition.leader != Some(from)
                || !self.is_preferred(item, from)
                || self.is_preferred(item, to))
    }
}
