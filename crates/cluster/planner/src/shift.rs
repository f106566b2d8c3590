//! The search that evens out load and counts: the fullest broker gives to the emptiest that may take, again and again.
//!
//! A step leaves the taker below where the giver was, so the search ends. A pass looks at each replica once.

use std::ops::{Range, RangeInclusive};

use crate::Measure;
use crate::model::{Cause, Model, Nodes, Role, Step};

/// A step must leave the taker's load this far below what the giver had.
const MARGIN_PERCENT: u64 = 3;

/// The levels of a pass that may leave any broker anywhere.
pub(crate) const ANY_LEVEL: RangeInclusive<u64> = 0..=u64::MAX;

/// What is evened out, by which steps, and among whom.
#[derive(Clone, Copy)]
pub(crate) struct Shift<'a> {
    pub(crate) measure: Measure,
    pub(crate) role: Role,
    pub(crate) nodes: &'a [usize],
    /// Set if only the partitions of one topic count.
    pub(crate) topic: Option<usize>,
    pub(crate) cause: Cause,
    /// A condition for steps, besides the limits.
    pub(crate) accepts: &'a dyn Fn(&Model<'_>, Step) -> bool,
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

    /// Returns what a step costs: the bytes that it adds to those that the plan copies, and a little for itself.
    pub(crate) fn cost(&self, model: &Model<'_>, item: usize, from: usize) -> f64 {
        const STEP_BYTES: u64 = 1 << 20;
        let copies = self.role == Role::Replica && model.had(item, from);
        (STEP_BYTES + if copies { STEP_BYTES + model.items[item].bytes } else { 0 }) as f64
    }

    fn items(&self, model: &Model<'_>) -> Range<usize> {
        self.topic.map_or(0..model.items.len(), |topic| model.topics[topic].items.clone())
    }

    /// Returns for each node that `gives` the partitions that it could give. Load that is unknown or idle is not offered.
    pub(crate) fn offers(&self, model: &Model<'_>, gives: impl Fn(usize) -> bool) -> Vec<Vec<usize>> {
        let mut offers = vec![Vec::new(); model.nodes.len()];
        for item in self.items(model).filter(|item| model.may_move(*item, self.role)) {
            for &node in model.items[item].holders(self.role).iter().filter(|node| gives(**node)) {
                if self.is_count()
                    || self.weight(model, item, node) > model.idle.of(self.measure)
                        && model.items[item].source.traffic.is_some()
                {
                    offers[node].push(item);
                }
            }
        }
        offers
    }

    /// Sorts a node's offers, so that the last shifts the most for each byte that is copied.
    pub(crate) fn sort(&self, model: &Model<'_>, node: usize, offers: &mut [usize]) {
        let merit = |item: usize| self.weight(model, item, node) as f64 / self.cost(model, item, node);
        // Positive floats are ordered like their bits.
        offers.sort_by_cached_key(|item| (merit(*item) as f32).to_bits());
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

    /// Returns the step to the first of `takers` that may take.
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
        // Most takers fail one of these two tests, which cost less than all the limits.
        if self.role == Role::Leader {
            return takers.iter().filter(|to| nodes.contains(to)).map(step).find(is_allowed);
        }
        let mates = model.rack_mates(item, from, from);
        let barred = nodes.iter().filter(|node| model.rack_mates(item, **node, from) > mates);
        let barred: Nodes = barred.map(|node| model.nodes[*node].rack).collect();
        let barred = &barred[..];
        takers.iter().filter(|to| !barred.contains(&model.nodes[**to].rack)).map(step).find(is_allowed)
    }

    /// Takes the steps that leave no giver below `band` and no taker above it. A narrow band around the average keeps
    /// a broker from giving what it would have to get back. Returns whether there was a step.
    pub(crate) fn pass(&self, model: &mut Model<'_>, band: RangeInclusive<u64>) -> bool {
        let mut levels = self.levels(model);
        let lowest = self.nodes.iter().map(|node| levels[*node]).min().unwrap_or(0);
        let ceiling =
            |level: u64| if level > *band.start() { self.ceiling(level).min(*band.end()) } else { 0 };
        if self.nodes.iter().all(|node| ceiling(levels[*node]) <= lowest) {
            return false;
        }
        let mut offers = self.offers(model, |node| ceiling(levels[node]) > lowest);
        for &node in self.nodes {
            self.sort(model, node, &mut offers[node]);
        }
        let rank = |model: &Model<'_>, levels: &[u64], node: usize| {
            (levels[node], model.level(self.measure, node), node)
        };
        let mut order = self.nodes.to_vec();
        order.sort_unstable_by_key(|node| rank(model, &levels, *node));
        let steps = model.steps.len();
        while let Some(&from) = order.iter().rev().find(|node| !offers[**node].is_empty()) {
            let ceiling = ceiling(levels[from]);
            if ceiling <= levels[order[0]] {
                break;
            }
            while let Some(item) = offers[from].pop() {
                let weight = self.weight(model, item, from);
                let takers = &order[..order.partition_point(|to| levels[*to] + weight <= ceiling)];
                if !takers.is_empty()
                    && levels[from] >= band.start() + weight
                    && let Some(step) = self.first_step(model, item, from, takers)
                {
                    model.take(step, self.cause);
                    levels[from] -= weight;
                    levels[step.to] += weight;
                    order.retain(|node| *node != from && *node != step.to);
                    for node in [from, step.to] {
                        let own = rank(model, &levels, node);
                        order.insert(order.partition_point(|other| rank(model, &levels, *other) < own), node);
                    }
                    break;
                }
            }
        }
        model.steps.len() > steps
    }
}

pub(crate) fn average(levels: &[u64]) -> u64 {
    levels.iter().sum::<u64>() / levels.len().max(1) as u64
}

/// Whether it is a gain to go from some sorted levels to others: one falls by `percent`, or rises by twice as much, as
/// that of a new broker does. A change counts from `least` on, and is measured against the average at least.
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
