//! The search that evens out load and counts. It repeatedly moves a replica or leadership from the broker with the
//! highest *level* (load or count) to the broker with the lowest that may take it.
//!
//! Each step leaves the taker below the giver's former level, so the search terminates. A pass looks at each replica
//! once.

use std::collections::BinaryHeap;
use std::ops::{Range, RangeInclusive};

use crate::Measure;
use crate::model::{Cause, Model, Nodes, Role, Step};

/// A step must leave the taker's load this far below what the giver had.
const MARGIN_PERCENT: u64 = 3;

/// The band of a pass that does not restrict the resulting levels.
pub(crate) const ANY_LEVEL: RangeInclusive<u64> = 0..=u64::MAX;

/// The parameters of a search: the measure to even out, the role that its steps move, and the nodes that take part.
#[derive(Clone, Copy)]
pub(crate) struct Shift<'a> {
    pub(crate) measure: Measure,
    pub(crate) role: Role,
    pub(crate) nodes: &'a [usize],
    /// Set if only the partitions of one topic count.
    pub(crate) topic: Option<usize>,
    pub(crate) cause: Cause,
    /// Whether a partition may leave a node, whichever node takes it. The arguments are the model, the partition and
    /// the node.
    pub(crate) releases: &'a dyn Fn(&Model<'_>, usize, usize) -> bool,
    /// A further condition that a step must meet, besides the planner's limits.
    pub(crate) accepts: &'a dyn Fn(&Model<'_>, Step) -> bool,
}

/// A replica or a leadership that a node could give away. Offers are ordered by the load that they shift per byte
/// copied.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Offer {
    rank: u64,
    pub(crate) item: usize,
    pub(crate) weight: u64,
}

impl Shift<'_> {
    fn is_count(&self) -> bool {
        self.measure == self.role.count()
    }

    /// Returns the highest level at which a step from a giver at `level` may leave a broker.
    pub(crate) fn ceiling(&self, level: u64) -> u64 {
        level.saturating_sub(1 + if self.is_count() { 0 } else { level * MARGIN_PERCENT / 100 })
    }

    pub(crate) fn weight(&self, model: &Model<'_>, item: usize, node: usize) -> u64 {
        model.items[item].weight(self.role, node).of(self.measure)
    }

    /// Returns the cost of a step: the bytes that it adds to the plan's copies, plus a fixed part that favours few
    /// steps over many.
    pub(crate) fn cost(&self, model: &Model<'_>, item: usize, from: usize) -> f32 {
        let fixed = 1 + model.average_bytes / 8;
        let copies = self.role == Role::Replica && !model.items[item].is_new_on(from);
        (fixed + if copies { fixed + model.items[item].bytes } else { 0 }) as f32
    }

    fn items(&self, model: &Model<'_>) -> Range<usize> {
        self.topic.map_or(0..model.items.len(), |topic| model.topics[topic].items.clone())
    }

    /// Returns each node's offers for which `is_wanted(node, partition, weight)` holds. Partitions whose load is
    /// unknown or idle are not offered.
    pub(crate) fn offers(
        &self,
        model: &Model<'_>,
        is_wanted: impl Fn(usize, usize, u64) -> bool,
    ) -> Vec<Vec<Offer>> {
        let mut offers = vec![Vec::new(); model.nodes.len()];
        let idle = model.idle.of(self.measure);
        let is_known = |item: usize| self.is_count() || model.items[item].is_measured;
        for item in self.items(model).filter(|item| model.may_move(*item, self.role) && is_known(*item)) {
            for &node in model.items[item].holders(self.role) {
                let weight = self.weight(model, item, node);
                if weight > idle && is_wanted(node, item, weight) {
                    // Positive floats are ordered like their bits. Each node breaks ties in its own pseudo-random
                    // order. Otherwise all replicas of the same partitions would move, and new brokers would share no
                    // partition with the old ones.
                    let merit = (weight as f32 / self.cost(model, item, node)).to_bits();
                    let lot = (item as u32).wrapping_mul(2 * node as u32 + 1).wrapping_mul(0x9e37_79b9);
                    offers[node].push(Offer { rank: u64::from(merit) << 32 | u64::from(lot), item, weight });
                }
            }
        }
        offers
    }

    /// Returns the level of each node.
    pub(crate) fn levels(&self, model: &Model<'_>) -> Vec<u64> {
        if self.topic.is_none() {
            return model.nodes.iter().map(|node| node.sums.of(self.measure)).collect();
        }
        let mut levels = vec![0; model.nodes.len()];
        for node in model.items[self.items(model)].iter().flat_map(|item| item.holders(self.role)) {
            levels[*node] += 1;
        }
        levels
    }

    /// Returns the step to the first of `takers` that is allowed to receive the replica or leadership.
    pub(crate) fn first_step(
        &self,
        model: &Model<'_>,
        item: usize,
        from: usize,
        takers: &[usize],
    ) -> Option<Step> {
        let nodes = &model.items[item].nodes[..];
        let step = |to: &usize| Step { role: self.role, item, from, to: *to };
        let is_allowed = |step: &Step| model.allows(*step) && (self.accepts)(model, *step);
        // First apply a cheap test that most takers fail: a new leader must be a replica, and a new replica must be in
        // an allowed rack.
        if self.role == Role::Leader {
            return takers.iter().filter(|to| nodes.contains(to)).map(step).find(is_allowed);
        }
        let mates = model.rack_mates(item, from, from);
        let barred = nodes.iter().filter(|node| model.rack_mates(item, **node, from) > mates);
        let barred: Nodes = barred.map(|node| model.nodes[*node].rack).collect();
        let barred = &barred[..];
        takers.iter().filter(|to| !barred.contains(&model.nodes[**to].rack)).map(step).find(is_allowed)
    }

    /// Runs one pass, taking only steps that leave no giver below `band` and no taker above it. A narrow band around
    /// the average keeps a broker from giving away what it would later have to get back. Returns whether any step was
    /// taken.
    pub(crate) fn pass(&self, model: &mut Model<'_>, band: RangeInclusive<u64>) -> bool {
        let mut levels = self.levels(model);
        let ceiling =
            |level: u64| if level > *band.start() { self.ceiling(level).min(*band.end()) } else { 0 };
        let mut offers: Vec<BinaryHeap<Offer>> =
            self.promising_offers(model, &levels, ceiling).into_iter().map(BinaryHeap::from).collect();
        if offers.iter().all(BinaryHeap::is_empty) {
            return false;
        }
        let rank = |model: &Model<'_>, levels: &[u64], node: usize| {
            (levels[node], model.level(self.measure, node), node)
        };
        let mut order = self.nodes.to_vec();
        order.sort_by_cached_key(|node| rank(model, &levels, *node));
        let steps = model.steps.len();
        while let Some(&from) = order.iter().rev().find(|node| !offers[**node].is_empty()) {
            let ceiling = ceiling(levels[from]);
            let most =
                ceiling.saturating_sub(levels[order[0]]).min(levels[from].saturating_sub(*band.start()));
            let step_of = |offer: Offer| {
                let able = order.partition_point(|to| levels[*to] + offer.weight <= ceiling);
                self.first_step(model, offer.item, from, &order[..able]).map(|step| (step, offer.weight))
            };
            let found = std::iter::from_fn(|| offers[from].pop())
                .take_while(|_| most > 0)
                .filter(|offer| offer.weight <= most)
                .find_map(step_of);
            let Some((step, weight)) = found else {
                offers[from].clear();
                continue;
            };
            model.take(step, self.cause);
            levels[from] -= weight;
            levels[step.to] += weight;
            order.retain(|node| *node != from && *node != step.to);
            for node in [from, step.to] {
                let own = rank(model, &levels, node);
                order.insert(order.partition_point(|other| rank(model, &levels, *other) < own), node);
            }
        }
        model.steps.len() > steps
    }

    /// Returns the offers that some taker could accept without exceeding the giver's `ceiling`. The taker of a
    /// leadership must be a follower, and the taker of a replica must be in an allowed rack.
    fn promising_offers(
        &self,
        model: &Model<'_>,
        levels: &[u64],
        ceiling: impl Fn(u64) -> u64,
    ) -> Vec<Vec<Offer>> {
        let lowest = self.nodes.iter().map(|node| levels[*node]).min().unwrap_or(0);
        if self.nodes.iter().all(|node| ceiling(levels[*node]) <= lowest) {
            return Vec::new();
        }
        let mut ceilings = vec![0; levels.len()];
        let mut emptiest_of_racks = Nodes::new();
        for &node in self.nodes {
            ceilings[node] = ceiling(levels[node]);
            match emptiest_of_racks
                .iter_mut()
                .find(|other| model.nodes[**other].rack == model.nodes[node].rack)
            {
                Some(other) if levels[node] < levels[*other] => *other = node,
                Some(_) => {}
                None => emptiest_of_racks.push(node),
            }
        }
        self.offers(model, |from, item, weight| {
            let fits = |to: &usize| levels[*to] + weight <= ceilings[from];
            let may_take = |to: &usize| fits(to) && model.keeps_spread(item, from, *to);
            lowest + weight <= ceilings[from]
                && (self.releases)(model, item, from)
                && match self.role {
                    Role::Leader => model.items[item].nodes.iter().any(fits),
                    Role::Replica => emptiest_of_racks.iter().any(may_take),
                }
        })
    }
}

pub(crate) fn average(levels: &[u64]) -> u64 {
    levels.iter().sum::<u64>() / levels.len().max(1) as u64
}

/// Whether going from the sorted levels `before` to `after` is worth the moves: some level falls by `percent`, or rises
/// by twice that (for example on a new broker). The percentage refers to the level or the average, whichever is higher.
/// The absolute change must be at least `least`, unless the level was 0.
pub(crate) fn gains(before: &[u64], after: &[u64], percent: u64, least: u64) -> bool {
    let average = average(before);
    before.iter().zip(after).any(|(&before, &after)| {
        let percent = if after < before { percent } else { 2 * percent };
        let change = before.abs_diff(after);
        change >= if before == 0 { 1 } else { least } && change * 100 >= before.max(average) * percent
    })
}

/// Whether perfectly even levels would be a gain. If not, no search is needed.
pub(crate) fn may_gain(levels: &[u64], percent: u64, least: u64) -> bool {
    gains(levels, &vec![average(levels); levels.len()], percent, least)
}
