//! Distributes tasks over bins in proportion to their weights, and moves as few tasks as possible. A bin is a process,
//! or one thread of a process.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{ClaimKind, Task};

/// A process or a thread, and how many tasks it has.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bin {
    /// The number of threads.
    pub(super) weight: usize,
    pub(super) load: usize,
}

impl Bin {
    pub(super) fn new(weight: usize) -> Bin {
        Bin { weight, load: 0 }
    }

    /// How much one more task adds to the sum of `load² / weight` over all bins, which is least when the load is even.
    pub(super) fn cost(self) -> u64 {
        ((2 * self.load as u64 + 1) << 32) / self.weight as u64
    }
}

/// The number of tasks that each bin ends with: its proportional share, rounded down or up.
struct Quotas {
    least: Vec<usize>,
    most: Vec<usize>,
    /// How many tasks are left over once every bin has its minimum, `least`.
    spare: usize,
}

impl Quotas {
    fn new(bins: &[Bin], tasks: usize) -> Quotas {
        let weight: usize = bins.iter().map(|bin| bin.weight).sum();
        let total = tasks + bins.iter().map(|bin| bin.load).sum::<usize>();
        let needed = |least: &[usize]| -> usize {
            bins.iter().zip(least).map(|(bin, least)| least.saturating_sub(bin.load)).sum()
        };
        let mut least: Vec<usize> = bins.iter().map(|bin| total * bin.weight / weight).collect();
        if needed(&least) > tasks {
            // Rounding in an earlier call gave some bins extra tasks, so too few are left for every bin to reach its
            // share. Require only the same whole number of tasks for each thread.
            least = bins.iter().map(|bin| total / weight * bin.weight).collect();
        }
        let most = bins.iter().map(|bin| (total * bin.weight).div_ceil(weight)).collect();
        Quotas { spare: tasks.saturating_sub(needed(&least)), least, most }
    }

    /// Adds a task to a bin, if it has room.
    fn take(&mut self, bins: &mut [Bin], bin: usize) -> bool {
        if bins[bin].load >= self.least[bin] {
            if bins[bin].load >= self.most[bin] || self.spare == 0 {
                return false;
            }
            self.spare -= 1;
        }
        bins[bin].load += 1;
        true
    }
}

/// Returns the bin of each task, and adds the tasks to the bins' loads.
pub(super) fn distribute(tasks: &[&Task], bins: &mut [Bin]) -> Vec<usize> {
    let mut quotas = Quotas::new(bins, tasks.len());
    let mut owners: Vec<Option<usize>> = vec![None; tasks.len()];
    let order = keeping_order(tasks, bins, &quotas);
    for kind in [ClaimKind::Active, ClaimKind::Standby, ClaimKind::State] {
        for &task in &order {
            if owners[task].is_none() {
                let mut claims = tasks[task].claims.iter().filter(|claim| claim.kind == kind);
                owners[task] = claims.find(|claim| quotas.take(bins, claim.by)).map(|claim| claim.by);
            }
        }
    }
    // Give each remaining task to the emptiest bin, which spreads each subtopology over the bins.
    let rank = |bins: &[Bin], quotas: &Quotas, bin: usize| {
        Reverse((bins[bin].load >= quotas.least[bin], bins[bin].cost(), bin))
    };
    let mut emptiest: BinaryHeap<_> = (0..bins.len()).map(|bin| rank(bins, &quotas, bin)).collect();
    let mut next = || loop {
        let Reverse((_, _, bin)) = emptiest.pop().expect("the quotas have room for all tasks");
        if quotas.take(bins, bin) {
            emptiest.push(rank(bins, &quotas, bin));
            return bin;
        }
    };
    owners.into_iter().map(|owner| owner.unwrap_or_else(&mut next)).collect()
}

/// Returns the order in which tasks may claim their previous bins. An overloaded bin loses the tasks that come last.
/// Tasks whose state is also in an underloaded bin are sorted last. Otherwise tasks are sorted by partition, so that a
/// bin keeps some tasks of every subtopology.
fn keeping_order(tasks: &[&Task], bins: &[Bin], quotas: &Quotas) -> Vec<usize> {
    let mut loads: Vec<usize> = bins.iter().map(|bin| bin.load).collect();
    for claim in
        tasks.iter().filter_map(|task| task.claims.first()).filter(|claim| claim.kind == ClaimKind::Active)
    {
        loads[claim.by] += 1;
    }
    let has_refuge = |task: &Task| {
        task.claims
            .iter()
            .any(|claim| claim.kind != ClaimKind::Active && loads[claim.by] < quotas.least[claim.by])
    };
    let mut order: Vec<usize> = (0..tasks.len()).collect();
    order.sort_by_cached_key(|task| (has_refuge(tasks[*task]), tasks[*task].partition));
    order
}
