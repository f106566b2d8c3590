//! Divides a broker event that changes many partitions into steps, each of which is one batch of the metadata log.
//!
//! Partitions are changed in the order of [`Pass`]. No other change may be decided between the steps
//! ([`crate::leader::Leader`]), so together they do what one batch would. Each partition changes in one record, so the
//! state after any step is valid, and the next controller can continue from it.

use super::{Event, changes_of};
use crate::cluster::{Context, FIRST_KEY, Located, PartitionKey};
use crate::records::Change;

/// The default for the most partitions that one step changes (see [`crate::cluster::ClusterOptions`]).
pub const STEP_PARTITIONS: usize = 4096;

/// The part of an event that is not decided yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rest {
    event: Event,
    pass: Pass,
    next: PartitionKey,
}

/// A topic is small if a step can change this many topics of its size.
const SMALL_TOPICS_PER_STEP: usize = 256;

/// A class of partitions, in the order in which they are changed.
///
/// Every group and transaction waits for the internal topics. A producer waits for the last partition of its topic, so
/// taking small topics next gets the most producers going soonest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Pass {
    /// Whether the topic is neither internal nor small.
    is_large: bool,
    /// Whether the partition keeps its leader, and only loses a follower.
    keeps_leader: bool,
}

impl Pass {
    const ALL: [Pass; 4] = [
        Pass { is_large: false, keeps_leader: false },
        Pass { is_large: false, keeps_leader: true },
        Pass { is_large: true, keeps_leader: false },
        Pass { is_large: true, keeps_leader: true },
    ];

    fn of(context: &Context<'_>, event: &Event, (topic, _, partition): &Located<'_>) -> Pass {
        let small_max = context.options.step_partitions / SMALL_TOPICS_PER_STEP;
        Pass {
            is_large: topic.partitions.len() > small_max && !topic.is_internal(),
            keeps_leader: partition.has_leader() && !event.leaving().contains(&partition.leader),
        }
    }
}

/// The changes of one step, and what remains after them.
pub(crate) struct Step {
    pub(crate) changes: Vec<Change>,
    pub(crate) rest: Option<Rest>,
}

/// Decides the first step of an event. If it is the only one, its changes are in order of topic id and index.
pub(crate) fn first_step(context: &Context<'_>, event: Event) -> Step {
    let max = context.options.step_partitions;
    let all = changes_of(context, &event, concerned(context, &event, FIRST_KEY));
    let changes: Vec<Change> = all.map(|(_, change)| change).take(max + 1).collect();
    if changes.len() <= max {
        return Step { changes, rest: None };
    }
    drop(changes);
    next_step(context, &Rest { event, pass: Pass::ALL[0], next: FIRST_KEY })
}

/// Decides the step that follows the applied ones.
pub(crate) fn next_step(context: &Context<'_>, rest: &Rest) -> Step {
    let event = &rest.event;
    let mut changes = Vec::new();
    for pass in Pass::ALL.into_iter().filter(|pass| *pass >= rest.pass) {
        let first = if pass == rest.pass { rest.next } else { FIRST_KEY };
        let partitions = concerned(context, event, first).filter(|it| Pass::of(context, event, it) == pass);
        for (next, change) in changes_of(context, event, partitions) {
            if changes.len() == context.options.step_partitions {
                assert!(pass > rest.pass || next >= rest.next, "the steps of an event only move forward");
                return Step { changes, rest: Some(Rest { event: event.clone(), pass, next }) };
            }
            changes.push(change);
        }
    }
    Step { changes, rest: None }
}

impl Rest {
    /// Whether the record of the event itself precedes the changes of its partitions.
    pub(crate) fn is_recorded(&self) -> bool {
        matches!(self.event, Event::Back(_) | Event::ShuttingDown(_))
    }
}

/// The partitions from `first` on that the event may change, sorted by topic id and index.
fn concerned<'a>(
    context: &Context<'a>,
    event: &'a Event,
    first: PartitionKey,
) -> Box<dyn Iterator<Item = Located<'a>> + 'a> {
    if let Event::Back(_) = event {
        return Box::new(context.state.leaderless_from(first));
    }
    let partitions = context.state.partitions_of_any(event.leaving(), first);
    Box::new(partitions.filter(move |(_, _, partition)| match event {
        Event::Crashed(id) => partition.was_in_sync(*id),
        Event::Killed(id) => {
            partition.isr.contains(id) || (partition.replicas.len() > 1 && partition.rare.elr.contains(id))
        }
        Event::DirectoriesFailed(id, failed) => {
            partition.directory(*id).is_some_and(|at| failed.contains(&at))
        }
        _ => event.leaving().iter().any(|id| partition.isr.contains(id)),
    }))
}
