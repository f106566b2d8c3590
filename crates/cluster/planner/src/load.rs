//! Evens out what the brokers write and what they send.
//!
//! Every replica writes all of its partition, so only a copy shifts writes. What is sent follows the leaderships, and
//! a replica moves for it only if they cannot do it. A stage is searched to its end, and kept only if it gains enough:
//! the distance between the two is what lets a noisy load come to rest.

use std::cmp::Reverse;

use crate::model::{Cause, Model, Role, Step};
use crate::shift::{ANY_LEVEL, Shift, average, gains, may_gain};
use crate::{Goal, Measure};

/// The gains for which [`Goal::Maintain`] and [`Goal::Balance`] move anything.
const MAINTAIN_PERCENT: u64 = 10;
const BALANCE_PERCENT: u64 = 4;
/// The distances from the average within which the first passes stay.
const BAND_PERCENTS: [u64; 2] = [1, 10];
const PASSES_MAX: usize = 12;
/// How many of a broker's heaviest partitions are tried in exchanges, and how many pairs in one stage.
const EXCHANGE_OFFERS_MAX: usize = 32;
const EXCHANGE_PAIRS_MAX: usize = 200_000;
/// A device that is this busy sheds writes, to those that are at most half as busy.
const SATURATED_PERCENT: u8 = 80;

pub(crate) fn balance(model: &mut Model<'_>, goal: Goal) {
    let nodes: Vec<usize> =
        model.open.iter().copied().filter(|node| model.nodes[*node].broker.is_measured).collect();
    let percent = if goal == Goal::Balance { BALANCE_PERCENT } else { MAINTAIN_PERCENT };
    let shift = |measure, role| Shift {
        measure,
        role,
        nodes: &nodes,
        topic: None,
        cause: Cause::Uneven(measure),
        accepts: &|_, _| true,
    };
    let writes = shift(Measure::Written, Role::Replica);
    let steps = model.steps.len();
    model.attempt(|model| even(model, writes, percent));
    relieve_devices(model, writes);
    // Copies take leaderships along. What they leave must not be just short of a gain, or noise would add the rest.
    let leaders_percent = if model.steps.len() > steps { BALANCE_PERCENT } else { percent };
    let mut is_gain = false;
    model.attempt(|model| {
        is_gain = even(model, shift(Measure::Sent, Role::Leader), leaders_percent);
        model.attempt(|model| {
            let has_copied = copy_senders(model, shift(Measure::Sent, Role::Replica), writes, percent);
            is_gain |= has_copied;
            has_copied
        });
        is_gain
    });
}

/// Moves replicas that send much, and others back to keep the writes even. Returns whether both have worked.
fn copy_senders(model: &mut Model<'_>, sends: Shift<'_>, writes: Shift<'_>, percent: u64) -> bool {
    let sent = model.levels(Measure::Sent, sends.nodes);
    let written = model.levels(Measure::Written, sends.nodes);
    if !even(model, sends, percent) {
        return false;
    }
    let reached = sends.levels(model);
    let slack = average(&sent) * MAINTAIN_PERCENT / 100;
    let accepts = |model: &Model<'_>, step: Step| {
        model.level(Measure::Sent, step.to) + sends.weight(model, step.item, step.from)
            <= reached[step.to] + slack
    };
    even(model, Shift { accepts: &accepts, ..writes }, 0);
    even(model, Shift { role: Role::Leader, ..sends }, 0);
    let sent_now = model.levels(Measure::Sent, sends.nodes);
    let written_now = model.levels(Measure::Written, sends.nodes);
    let upsets_writes = model.matters(Measure::Written) && gains(&written_now, &written, BALANCE_PERCENT, 1);
    sent_now.iter().rev().lt(sent.iter().rev()) && gains(&sent, &sent_now, percent, 1) && !upsets_writes
}

/// Takes writes off saturated devices. It stops short of an imbalance that the next plan would undo.
fn relieve_devices(model: &mut Model<'_>, writes: Shift<'_>) {
    let is_saturated = |model: &Model<'_>, node: usize| model.nodes[node].busy_percent() >= SATURATED_PERCENT;
    if !model.matters(Measure::Written) || !writes.nodes.iter().any(|node| is_saturated(model, *node)) {
        return;
    }
    let average = average(&model.levels(Measure::Written, writes.nodes));
    let slack = average * MAINTAIN_PERCENT / 200;
    let mut takers = writes.nodes.to_vec();
    takers.retain(|node| model.nodes[*node].busy_percent() <= SATURATED_PERCENT / 2);
    let mut offers = writes.offers(model, |node| is_saturated(model, node));
    for &from in writes.nodes {
        writes.sort(model, from, &mut offers[from]);
        model.attempt(|model| {
            let before = model.level(Measure::Written, from);
            for &item in offers[from].iter().rev() {
                let weight = model.items[item].written;
                if model.level(Measure::Written, from) + 3 * slack < average + weight {
                    continue;
                }
                takers.sort_by_key(|node| model.level(Measure::Written, *node));
                let able = takers
                    .partition_point(|to| model.level(Measure::Written, *to) + weight <= average + slack);
                if let Some(step) = writes.first_step(model, item, from, &takers[..able]) {
                    model.take(step, Cause::Device);
                }
            }
            before - model.level(Measure::Written, from) >= slack
        });
    }
}

/// Evens out one load as far as the search can. Returns whether that has gained `percent`.
fn even(model: &mut Model<'_>, shift: Shift<'_>, percent: u64) -> bool {
    let before = model.levels(shift.measure, shift.nodes);
    if !model.matters(shift.measure) || !may_gain(&before, percent, 1) {
        return false;
    }
    let average = average(&before);
    for width in BAND_PERCENTS.map(|percent| average * percent / 100) {
        shift.pass(model, average - width..=average + width);
    }
    let mut pairs = EXCHANGE_PAIRS_MAX;
    for _ in 0..PASSES_MAX {
        if !shift.pass(model, ANY_LEVEL) && !exchange(model, shift, &mut pairs) {
            break;
        }
    }
    gains(&before, &model.levels(shift.measure, shift.nodes), percent, 1)
}

/// Relieves brokers whose partitions are too heavy for any taker: the taker passes another one on, or gives it back.
/// Tries about `pairs` pairs of partitions, and returns whether there was a step.
fn exchange(model: &mut Model<'_>, shift: Shift<'_>, pairs: &mut usize) -> bool {
    let mut offers = shift.offers(model, |_| true);
    for &node in shift.nodes {
        offers[node].sort_by_cached_key(|item| Reverse(shift.weight(model, *item, node)));
        offers[node].truncate(EXCHANGE_OFFERS_MAX);
    }
    let mut order = shift.nodes.to_vec();
    order.sort_by_key(|node| model.level(shift.measure, *node));
    let steps = model.steps.len();
    for from in order.clone().into_iter().rev() {
        for step in best_exchange(model, shift, from, &order, &offers, pairs).into_iter().flatten() {
            model.take(step, shift.cause);
        }
        order.sort_by_key(|node| model.level(shift.measure, *node));
    }
    model.steps.len() > steps
}

/// Returns the two steps that relieve `from` most for each byte that they copy. `order` has the emptiest node first.
fn best_exchange(
    model: &Model<'_>,
    shift: Shift<'_>,
    from: usize,
    order: &[usize],
    offers: &[Vec<usize>],
    pairs: &mut usize,
) -> Option<[Step; 2]> {
    let level = |node: usize| model.level(shift.measure, node);
    let ceiling = shift.ceiling(level(from));
    let mut best = None;
    let mut best_merit = 0.0;
    for &item in &offers[from] {
        let weight = shift.weight(model, item, from);
        let left = level(from).saturating_sub(weight);
        if left > ceiling || *pairs == 0 {
            break;
        }
        for first in order.iter().filter_map(|to| shift.first_step(model, item, from, &[*to])) {
            for &other in offers[first.to].iter().filter(|other| **other != item) {
                *pairs = pairs.saturating_sub(1);
                let passed = shift.weight(model, other, first.to);
                let middle = if passed >= weight { 0 } else { level(first.to) + weight - passed };
                if middle > ceiling {
                    break;
                }
                let takers = &order[..order.partition_point(|to| level(*to) + passed <= ceiling)];
                let seconds =
                    [takers, &[from]].map(|takers| shift.first_step(model, other, first.to, takers));
                for second in seconds.into_iter().flatten() {
                    let last = passed + if second.to == from { left } else { level(second.to) };
                    let highest = left.max(middle).max(last);
                    let cost = shift.cost(model, item, from) + shift.cost(model, other, first.to);
                    let merit = level(from).saturating_sub(highest) as f64 / cost;
                    if highest <= ceiling && merit > best_merit {
                        best = Some([first, second]);
                        best_merit = merit;
                    }
                }
            }
        }
    }
    best
}
