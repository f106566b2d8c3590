//! Evens out the bytes that the brokers write and send.
//!
//! Every replica writes all records of its partition, so only moving a replica shifts writes. Sending follows the
//! leaderships, and a replica is moved to shift it only if moving leaderships is not enough. Each stage searches for
//! the best balance that it can find, but its steps are kept only if they gain a minimum. This hysteresis keeps a noisy
//! load from causing moves for ever.

use std::cmp::Reverse;

use crate::model::{Cause, Model, Role, Step};
use crate::shift::{ANY_LEVEL, Offer, Shift, average, gains, may_gain};
use crate::{Goal, Measure};

/// The least gains, in percent, for which [`Goal::Maintain`] and [`Goal::Balance`] move anything.
const MAINTAIN_PERCENT: u64 = 10;
const BALANCE_PERCENT: u64 = 4;
/// The bands around the average load, in percent, within which the first passes of a search stay.
const BAND_PERCENTS: [u64; 2] = [1, 10];
/// The work limit of a stage, counted in partitions visited and pairs tried. At the limit the stage ends with the steps
/// that it has.
const WORK_MAX: usize = 400_000;
/// Exchanges try the partitions that have at least this fraction (1/n) of their broker's load.
const HEAVY_DIVISOR: u64 = 64;
/// The most detours that a stage tries. A [`detour`] begins with a step that makes the balance worse.
const DETOURS_MAX: usize = 16;
/// Writes are moved off a device that is at least this busy, to devices that are at most half as busy.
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
        releases: &|_, _, _| true,
        accepts: &|_, _| true,
    };
    if goal == Goal::MaintainCheaply {
        model.attempt(|model| even(model, shift(Measure::Sent, Role::Leader), percent));
        return;
    }
    let writes = shift(Measure::Written, Role::Replica);
    let steps = model.steps.len();
    model.attempt(|model| even(model, writes, percent));
    relieve_devices(model, writes);
    // Moving replicas also moves leaderships, so use the lower threshold if any replica has moved. Otherwise the moves
    // could leave an imbalance just below the normal threshold, which noise would soon turn into a second plan.
    let leaders_percent = if model.steps.len() > steps { BALANCE_PERCENT } else { percent };
    model.attempt(|model| {
        let is_gain = even(model, shift(Measure::Sent, Role::Leader), leaders_percent);
        model.attempt(|model| copy_senders(model, shift(Measure::Sent, Role::Replica), writes, percent))
            || is_gain
    });
}

/// Moves replicas with high outbound traffic, and moves others back to keep the writes even. Returns whether the sent
/// bytes have become more even without unbalancing the written bytes.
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
    // Check the writes again. Even if they were too low to be balanced, the moves may have gathered them on one broker.
    let minds_writes =
        writes.nodes.iter().any(|node| model.is_respected(model.level(Measure::Written, *node)));
    if minds_writes {
        search(model, Shift { accepts: &accepts, ..writes });
    }
    search(model, Shift { role: Role::Leader, ..sends });
    let sent_now = model.levels(Measure::Sent, sends.nodes);
    let written_now = model.levels(Measure::Written, sends.nodes);
    let upsets_writes = minds_writes && gains(&written_now, &written, BALANCE_PERCENT, 1);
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
    let mut offers = writes.offers(model, |node, _, _| is_saturated(model, node));
    for &from in writes.nodes {
        offers[from].sort_unstable();
        model.attempt(|model| {
            let before = model.level(Measure::Written, from);
            for &Offer { item, weight, .. } in offers[from].iter().rev() {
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

/// Evens out one measure as far as the search can. Returns whether the balance improved by at least `percent`.
fn even(model: &mut Model<'_>, shift: Shift<'_>, percent: u64) -> bool {
    let before = model.levels(shift.measure, shift.nodes);
    if !model.matters(shift.measure) || !may_gain(&before, percent, 1) {
        return false;
    }
    search(model, shift);
    gains(&before, &model.levels(shift.measure, shift.nodes), percent, 1)
}

fn search(model: &mut Model<'_>, shift: Shift<'_>) {
    let average = average(&model.levels(shift.measure, shift.nodes));
    for width in BAND_PERCENTS.map(|percent| average * percent / 100) {
        shift.pass(model, average - width..=average + width);
    }
    let mut work = WORK_MAX.max(2 * model.items.len());
    descend(model, shift, &mut work);
    let mut detours = DETOURS_MAX;
    while detour(model, shift, &mut detours, &mut work) {}
}

/// Takes single steps, or exchanges if no single step helps, until neither improves the balance.
fn descend(model: &mut Model<'_>, shift: Shift<'_>, work: &mut usize) {
    while *work > 0 {
        *work = work.saturating_sub(model.items.len());
        if !shift.pass(model, ANY_LEVEL) && !exchange(model, shift, work) {
            break;
        }
    }
}

/// Tries to escape a local optimum: the busiest broker gives a partition away although that overloads the receiver, and
/// the search then relieves the receiver. Returns whether one of `tries` has led to a better balance.
fn detour(model: &mut Model<'_>, shift: Shift<'_>, tries: &mut usize, work: &mut usize) -> bool {
    let before = model.levels(shift.measure, shift.nodes);
    let mut order = shift.nodes.to_vec();
    order.sort_by_key(|node| model.level(shift.measure, *node));
    let (Some(&from), Some(&peak)) = (order.last(), before.last()) else { return false };
    let ceiling = shift.ceiling(peak);
    if shift.ceiling(ceiling) < average(&before) || *work == 0 {
        return false;
    }
    let mut offers =
        shift.offers(model, |node, _, weight| node == from && (peak - ceiling..=ceiling).contains(&weight));
    offers[from].sort_unstable();
    let steps_to = |to: &usize| {
        let steps =
            offers[from].iter().rev().filter_map(|offer| shift.first_step(model, offer.item, from, &[*to]));
        steps.collect::<Vec<_>>()
    };
    let steps: Vec<Step> = order.iter().flat_map(steps_to).take(*tries).collect();
    steps.into_iter().any(|step| {
        *tries -= 1;
        model.attempt(|model| {
            model.take(step, shift.cause);
            let accepts =
                |model: &Model<'_>, other: Step| other.item != step.item && (shift.accepts)(model, other);
            descend(model, Shift { accepts: &accepts, ..shift }, work);
            let after = model.levels(shift.measure, shift.nodes);
            let above = |levels: &[u64]| levels.iter().filter(|level| **level > ceiling).count();
            after.last() <= before.last() && above(&after) < above(&before)
        })
    })
}

/// Relieves brokers whose partitions are too heavy for any other broker to take, with pairs of steps: the receiver
/// passes a lighter partition on to a third broker, or back to the giver. Returns whether any step was taken.
fn exchange(model: &mut Model<'_>, shift: Shift<'_>, work: &mut usize) -> bool {
    let mut offers =
        shift.offers(model, |node, _, weight| weight * HEAVY_DIVISOR >= model.level(shift.measure, node));
    for offers in &mut offers {
        offers.sort_by_key(|offer| Reverse(offer.weight));
    }
    let mut order = shift.nodes.to_vec();
    order.sort_by_key(|node| model.level(shift.measure, *node));
    let steps = model.steps.len();
    for from in order.clone().into_iter().rev() {
        for step in best_exchange(model, shift, from, &order, &offers, work).into_iter().flatten() {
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
    offers: &[Vec<Offer>],
    work: &mut usize,
) -> Option<[Step; 2]> {
    let level = |node: usize| model.level(shift.measure, node);
    let ceiling = shift.ceiling(level(from));
    if ceiling <= level(order[0]) {
        return None;
    }
    let mut best = None;
    let mut best_merit = 0.0;
    for &Offer { item, weight, .. } in &offers[from] {
        let left = level(from).saturating_sub(weight);
        if left > ceiling || *work == 0 {
            break;
        }
        for first in order.iter().filter_map(|to| shift.first_step(model, item, from, &[*to])) {
            for &Offer { item: other, weight: passed, .. } in
                offers[first.to].iter().filter(|other| other.item != item)
            {
                *work = work.saturating_sub(1);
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
                    let merit = level(from).saturating_sub(highest) as f32 / cost;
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
