//! Evens out the numbers of replicas and of leaderships, per topic and in total.
//!
//! Counts are a substitute for load where there is none, or none is known. Evening them out never undoes load
//! balancing: a partition that carries load is not moved for the sake of counts.

use std::cmp::Reverse;

use chronik_types::SortedMap;

use crate::model::{Cause, Model, Role, Step};
use crate::shift::{ANY_LEVEL, Shift, average, gains, may_gain};
use crate::{Goal, Measure};

/// The least gain for which [`Goal::Maintain`] moves anything, in percent and as a count.
const MAINTAIN_PERCENT: u64 = 12;
const MAINTAIN_COUNT: u64 = 2;
/// A partition up to this size counts as empty: its size is no sign of past load.
const EMPTY_BYTES: u64 = 1 << 20;

pub(crate) fn balance(model: &mut Model<'_>, goal: Goal) {
    let nodes = model.open.clone();
    let steps = model.steps.len();
    for role in [Role::Replica, Role::Leader] {
        let measure = role.count();
        let before = model.levels(measure, &nodes);
        let is_cautious = goal != Goal::Balance;
        // Require a minimum gain, unless replicas were just moved. Those moves take leaderships along, which are then
        // evened out however small the gain.
        let needs_gain = is_cautious && model.steps.len() == steps;
        if needs_gain && !may_gain(&before, MAINTAIN_PERCENT, MAINTAIN_COUNT) {
            continue;
        }
        let share = average(&before);
        let accepts = |model: &Model<'_>, step| {
            respects_load(model, step, share) && (!is_cautious || respects_sizes(model, step))
        };
        let is_all_measured = nodes.iter().all(|node| model.nodes[*node].broker.is_measured);
        let releases =
            |model: &Model<'_>, item, from| !is_all_measured || !carries_load(model, item, role, from);
        let shift = Shift {
            measure,
            role,
            nodes: &nodes,
            topic: None,
            cause: Cause::Uneven(measure),
            releases: &releases,
            accepts: &accepts,
        };
        model.attempt(|model| {
            let uneven = unevenness(model, role);
            even(model, shift, is_cautious);
            unevenness(model, role) < uneven
                && (!needs_gain
                    || gains(&before, &model.levels(measure, &nodes), MAINTAIN_PERCENT, MAINTAIN_COUNT))
        });
    }
}

/// Whether `node`'s replica or leadership of a partition carries a load that is being balanced.
fn carries_load(model: &Model<'_>, item: usize, role: Role, node: usize) -> bool {
    let weights = model.items[item].weight(role, node);
    let carries = |measure| model.matters(measure) && weights.of(measure) > model.idle.of(measure);
    carries(Measure::Written) || carries(Measure::Sent)
}

/// Whether a step keeps the load balanced. For a broker that does not report its load, its count is used instead: a
/// step is accepted if it moves that count towards the average, `share`, and refused if it moves it away.
fn respects_load(model: &Model<'_>, Step { role, item, from, to }: Step, share: u64) -> bool {
    let weights = model.items[item].weight(role, from);
    let respects = |measure: Measure| {
        let weight = weights.of(measure);
        weight <= model.idle.of(measure)
            || !model.is_respected(model.peak.of(measure))
            || !model.matters(measure) && model.level(measure, to) + weight <= model.level(measure, from)
    };
    let has_load = model.is_respected(model.peak.written.max(model.peak.sent));
    let count = |node: usize| {
        (has_load && !model.nodes[node].broker.is_measured).then(|| model.level(role.count(), node))
    };
    let leaves_share =
        count(from).is_some_and(|count| count <= share) || count(to).is_some_and(|count| count > share);
    let nears_share =
        count(from).is_some_and(|count| count > share + 1) || count(to).is_some_and(|count| count < share);
    !leaves_share && (nears_share || respects(Measure::Written) && respects(Measure::Sent))
}

/// Whether a step makes the stored bytes no less even. Sizes reflect past load, so this keeps the counts from undoing,
/// during a quiet night, the load balancing of the day.
fn respects_sizes(model: &Model<'_>, Step { role, item, from, to }: Step) -> bool {
    let held = |node: usize| match role {
        Role::Replica => model.nodes[node].sums.bytes,
        Role::Leader => model.nodes[node].sums.led_bytes,
    };
    model.items[item].bytes <= EMPTY_BYTES || held(to) + model.items[item].bytes <= held(from)
}

/// Returns the sums of the squares of the brokers' counts, first for the total counts and then for those per topic.
fn unevenness(model: &Model<'_>, role: Role) -> (u64, u64) {
    let mut counts = vec![0_u64; model.nodes.len()];
    let mut of_topics = 0;
    for topic in &model.topics {
        let holders = || model.items[topic.items.clone()].iter().flat_map(|item| item.holders(role));
        holders().for_each(|node| counts[*node] += 1);
        of_topics += holders().map(|node| std::mem::take(&mut counts[*node]).pow(2)).sum::<u64>();
    }
    (model.nodes.iter().map(|node| node.sums.of(role.count()).pow(2)).sum(), of_topics)
}

/// Evens out the counts of each topic, and then the total counts. If `is_cautious`, a step for a topic must also
/// improve the totals.
fn even(model: &mut Model<'_>, shift: Shift<'_>, is_cautious: bool) {
    let helps_sums = |model: &Model<'_>, step: Step| {
        (!is_cautious || model.level(shift.measure, step.from) > model.level(shift.measure, step.to) + 1)
            && (shift.accepts)(model, step)
    };
    for topic in 0..model.topics.len() {
        // Skip a topic with busy partitions. Load decides where those go, and its idle partitions need not compensate.
        let mut items = model.topics[topic].items.clone();
        let is_released =
            |item: usize| model.items[item].leader.is_none_or(|node| (shift.releases)(model, item, node));
        if items.len() > 1 && items.all(is_released) {
            passes(
                model,
                Shift { topic: Some(topic), cause: Cause::UnevenTopic, accepts: &helps_sums, ..shift },
            );
        }
    }
    let keeps_topic_even = |model: &Model<'_>, step: Step| {
        let count = |node| model.topic_count(model.items[step.item].topic, step.role, node);
        (shift.accepts)(model, step) && count(step.from) > count(step.to)
    };
    passes(model, Shift { accepts: &keeps_topic_even, ..shift });
    match shift.role {
        Role::Replica => passes(model, shift),
        Role::Leader => {
            pass_on(model, Shift { accepts: &keeps_topic_even, ..shift });
            pass_on(model, shift);
        }
    }
}

/// Runs the passes of a search. The first passes only move counts towards the average without overshooting it. The
/// later passes take any step that improves the balance.
fn passes(model: &mut Model<'_>, shift: Shift<'_>) {
    const PASSES_MAX: usize = 4;
    let levels = shift.levels(model);
    let levels = || shift.nodes.iter().map(|node| levels[*node]);
    if levels().max() <= levels().min().map(|lowest| lowest + 1) {
        return;
    }
    let low = levels().sum::<u64>() / shift.nodes.len() as u64;
    let high = levels().sum::<u64>().div_ceil(shift.nodes.len() as u64);
    for band in [high..=low, high..=high, low..=low] {
        shift.pass(model, band);
    }
    for _ in 0..PASSES_MAX {
        if !shift.pass(model, ANY_LEVEL) {
            break;
        }
    }
}

/// For each leader and each of its followers, the partitions that the follower may be able to take over.
type Handovers = Vec<SortedMap<usize, Vec<usize>>>;

/// Passes leaderships along chains of brokers. This helps where the brokers with the most leaderships share no
/// partition with those that have the fewest.
fn pass_on(model: &mut Model<'_>, shift: Shift<'_>) {
    let levels = model.levels(Measure::Leaders, shift.nodes);
    if levels.iter().all(|level| *level <= levels[0] + 1) {
        return;
    }
    let mut handovers: Handovers = vec![SortedMap::new(); model.nodes.len()];
    let list = |handovers: &mut Handovers, model: &Model<'_>, item: usize| {
        let Some(leader) = model.items[item].leader.filter(|node| (shift.releases)(model, item, *node))
        else {
            return;
        };
        for follower in model.items[item].nodes.iter().filter(|node| **node != leader) {
            handovers[leader].entry(*follower).or_default().push(item);
        }
    };
    (0..model.items.len()).for_each(|item| list(&mut handovers, model, item));
    let mut givers = shift.nodes.to_vec();
    while let Some(&from) = givers.iter().min_by_key(|node| Reverse(model.level(Measure::Leaders, **node))) {
        let chain = chain(model, shift, &mut handovers, from);
        if chain.is_empty() {
            givers.retain(|node| *node != from);
        }
        for step in chain {
            model.take(step, shift.cause);
            list(&mut handovers, model, step.item);
        }
    }
}

/// Returns a shortest chain of steps from `start` to a broker with at least two leaderships fewer.
fn chain(model: &Model<'_>, shift: Shift<'_>, handovers: &mut Handovers, start: usize) -> Vec<Step> {
    let level = |node: usize| model.level(Measure::Leaders, node);
    let mut came: Vec<Option<Step>> = vec![None; model.nodes.len()];
    let mut reached = vec![start];
    while let Some(&emptiest) = reached.iter().min_by_key(|node| level(**node)) {
        if level(emptiest) + 2 <= level(start) {
            return std::iter::successors(came[emptiest], |step| came[step.from]).collect();
        }
        for from in std::mem::take(&mut reached) {
            for (&to, items) in handovers[from].iter_mut().filter(|(to, _)| **to != start) {
                while came[to].is_none()
                    && let Some(&item) = items.last()
                {
                    came[to] = shift.first_step(model, item, from, &[to]);
                    match came[to] {
                        Some(_) => reached.push(to),
                        None => items.truncate(items.len() - 1),
                    }
                }
            }
        }
    }
    Vec::new()
}
