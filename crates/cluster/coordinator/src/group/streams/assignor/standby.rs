//! Places standby tasks on processes.
//!
//! Each replica starts in a process that has the task's state, or else in the process with the best [`Rank`]. It is
//! then moved while a move spreads the task over more rack tag values, or keeps the spread and evens out the load. A
//! placement that cannot be improved therefore stays as it is.

use std::cmp::Reverse;

use chronik_types::{Name, SortedMap, SortedSet};

use super::active::Bin;
use super::{ClaimKind, Task};

/// The maximum number of passes in which every replica is considered for a move.
const PASSES_MAX: usize = 8;
/// The maximum number of zone comparisons in one pass. If a full pass would need more, each replica is compared only
/// with a rotating window of the zones.
const COMPARISONS_MAX: usize = 1 << 20;

/// The processes that have the same value for every rack tag.
struct Zone {
    /// The values, each as a number; `None` if the tag is missing.
    tags: Vec<Option<usize>>,
    /// The processes, by the cost of one more task.
    by_cost: SortedSet<(u64, usize)>,
}

struct Processes {
    bins: Vec<Bin>,
    zone_of: Vec<usize>,
    zones: Vec<Zone>,
    /// The number of zones that are compared for one replica. `cursor` is the first zone of the next window.
    window: usize,
    cursor: usize,
}

/// Ranks a process for one more replica of a task: first by rack tag spread, then by load. Lower is better.
type Rank = (Reverse<u64>, u64);

/// Returns, for each task, the processes that get a standby replica. `owners` has the process of each active task. The
/// loads in `bins` already include the active tasks.
pub(super) fn place(
    tasks: &[Task],
    owners: &[usize],
    bins: Vec<Bin>,
    tags: &[&[Option<Name>]],
    standbys: usize,
) -> Vec<Vec<usize>> {
    let standbys = standbys.min(bins.len() - 1);
    let wanted = |task: &Task| if task.is_stateful { standbys } else { 0 };
    let mut processes = Processes::new(bins, tags, tasks.iter().map(wanted).sum());
    // For each task, the process of the active task and then those of its standby tasks.
    let mut holders: Vec<Vec<usize>> = owners.iter().map(|owner| vec![*owner]).collect();
    for (task, holders) in tasks.iter().zip(&mut holders) {
        let of_kind = |kind| task.claims.iter().filter(move |claim| claim.kind == kind);
        for claim in [ClaimKind::Standby, ClaimKind::Active, ClaimKind::State].into_iter().flat_map(of_kind) {
            if holders.len() <= wanted(task) && !holders.contains(&claim.by) {
                holders.push(claim.by);
                processes.count(claim.by, 1);
            }
        }
    }
    for (task, holders) in tasks.iter().zip(&mut holders) {
        while holders.len() <= wanted(task) {
            let (_, process) = processes.best(holders);
            holders.push(process);
            processes.count(process, 1);
        }
    }
    // The first pass moves replicas only off processes that have more than their share of tasks. Otherwise a replica
    // might leave a process only for another one to take its place.
    let weight: usize = processes.bins.iter().map(|bin| bin.weight).sum();
    let total: usize = processes.bins.iter().map(|bin| bin.load).sum();
    processes.improve(&mut holders, |bin| bin.load > (total * bin.weight).div_ceil(weight));
    for _ in 1..PASSES_MAX {
        if !processes.improve(&mut holders, |_| true) {
            break;
        }
    }
    holders.into_iter().map(|mut holders| holders.split_off(1)).collect()
}

impl Processes {
    fn new(bins: Vec<Bin>, tags: &[&[Option<Name>]], replicas: usize) -> Processes {
        let mut numbers: SortedMap<&Name, usize> = SortedMap::new();
        let mut known = SortedMap::new();
        let mut zones = Vec::new();
        let mut zone_of = Vec::new();
        for (process, values) in tags.iter().enumerate() {
            let zone = *known.entry(*values).or_insert_with(|| {
                let tags = values.iter().take(u64::BITS as usize).map(|value| {
                    let next = numbers.len();
                    value.as_ref().map(|value| *numbers.entry(value).or_insert(next))
                });
                zones.push(Zone { tags: tags.collect(), by_cost: SortedSet::new() });
                zones.len() - 1
            });
            zones[zone].by_cost.insert((bins[process].cost(), process));
            zone_of.push(zone);
        }
        let window = (COMPARISONS_MAX / replicas.max(1)).max(1);
        Processes { bins, zone_of, zones, window, cursor: 0 }
    }

    /// Changes the number of tasks of a process.
    fn count(&mut self, process: usize, change: isize) {
        let bin = &mut self.bins[process];
        let zone = &mut self.zones[self.zone_of[process]];
        zone.by_cost.remove(&(bin.cost(), process));
        bin.load = bin.load.checked_add_signed(change).expect("only a counted task is taken away");
        zone.by_cost.insert((bin.cost(), process));
    }

    /// Scores how much a replica in `zone` would spread the task. The score has one bit for each rack tag, with the
    /// first tag as the highest bit. A bit is set if the zone's value for that tag differs from that of all `holders`.
    fn spread(&self, zone: &Zone, holders: &[usize]) -> Reverse<u64> {
        let bits = zone.tags.iter().enumerate().fold(0, |bits, (tag, value)| {
            let differs = |holder: &usize| self.zones[self.zone_of[*holder]].tags[tag] != *value;
            bits << 1 | u64::from(value.is_some() && holders.iter().all(differs))
        });
        Reverse(bits)
    }

    /// Returns the best process that is not among `holders`. At least one such process must exist.
    fn best(&mut self, holders: &[usize]) -> (Rank, usize) {
        let first = self.cursor;
        self.cursor = (first + self.window) % self.zones.len();
        let candidates = self.zones[first..].iter().chain(&self.zones[..first]).filter_map(|zone| {
            let (cost, process) = zone.by_cost.iter().find(|(_, process)| !holders.contains(process))?;
            Some(((self.spread(zone, holders), *cost), *process))
        });
        candidates.take(self.window).min().expect("there are more processes than replicas of a task")
    }

    /// Moves each standby task to a better process, if there is one and `may_give` accepts the task's current process.
    /// Returns whether any task has moved.
    fn improve(&mut self, all: &mut [Vec<usize>], may_give: impl Fn(Bin) -> bool) -> bool {
        let mut has_moved = false;
        for holders in all {
            for position in 1..holders.len() {
                if !may_give(self.bins[holders[position]]) {
                    continue;
                }
                let from = holders.remove(position);
                self.count(from, -1);
                let rank = (self.spread(&self.zones[self.zone_of[from]], holders), self.bins[from].cost());
                let (best_rank, best) = self.best(holders);
                let to = if best_rank < rank { best } else { from };
                has_moved |= to != from;
                holders.insert(position, to);
                self.count(to, 1);
            }
        }
        has_moved
    }
}
