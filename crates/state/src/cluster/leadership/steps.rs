//! Divides a broker event that changes many partitions into steps, each of which is one batch of the metadata log.
//!
//! The partitions that need a leader come first. No other change may be decided between the steps
//! ([`crate::leader::Leader`]), so together they do what one batch would. Each partition changes in one record, so the
//! state after any step is valid, and the next controller can continue from it.

use super::{Event, changes_of};
use crate::cluster::{Context, FIRST_KEY, Located, PartitionKey};
use crate::records::Change;

/// The most partitions that one step changes, unless [`crate::cluster::ClusterOptions`] has another number.
pub const STEP_PARTITIONS: usize = 4096;

/// The part of an event that is not decided yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rest {
    event: Event,
    /// Whether the partitions that need a leader are done, and those that only lose a follower remain.
    has_elected: bool,
    next: PartitionKey,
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
    next_step(context, &Rest { event, has_elected: false, next: FIRST_KEY })
}

/// Decides the step that follows the applied ones.
pub(crate) fn next_step(context: &Context<'_>, rest: &Rest) -> Step {
    let Rest { event, has_elected, next } = rest;
    let needs_leader = |(_, _, partition): &Located<'_>| {
        !partition.has_leader() || event.leaving().contains(&partition.leader)
    };
    let mut changes = Vec::new();
    let passes = [(false, *next), (true, if *has_elected { *next } else { FIRST_KEY })];
    for (has_elected, first) in passes.into_iter().skip(usize::from(*has_elected)) {
        let partitions = concerned(context, event, first).filter(|it| needs_leader(it) != has_elected);
        for (next, change) in changes_of(context, event, partitions) {
            if changes.len() == context.options.step_partitions {
                return Step { changes, rest: Some(Rest { event: event.clone(), has_elected, next }) };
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
        Event::Crashed(id) | Event::Unregistered(id) => {
            partition.isr.contains(id) || partition.elr.contains(id)
        }
        Event::DirectoriesFailed(id, failed) => {
            partition.directory(*id).is_some_and(|at| failed.contains(&at))
        }
        _ => event.leaving().iter().any(|id| partition.isr.contains(id)),
    }))
}
