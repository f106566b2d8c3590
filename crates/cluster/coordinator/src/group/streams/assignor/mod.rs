//! The sticky task assignor.
//!
//! State lives in a process, which has one member for each of its stream threads. So tasks are first given to
//! processes, in proportion to their threads, and then to the threads of each process. In order of priority:
//!
//! 1. No process has two replicas of a task.
//! 2. The members' active task counts differ by at most one, and so do their counts of stateful active tasks.
//! 3. Where possible, the replicas of a task are in processes with different rack tag values.
//! 4. Standby tasks even out the load.
//! 5. A task stays where it is, or else goes where most of its state is.

mod active;
mod standby;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;

use chronik_types::{Name, SortedMap};

use self::active::{Bin, distribute};

/// How a member is connected to a task. An earlier variant is a stronger claim to run the task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ClaimKind {
    /// The task is active in the member's target assignment.
    Active,
    /// The task is a standby in the member's target assignment.
    Standby,
    /// The member has reported state of the task on its disk.
    State,
}

/// A member's claim to a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Claim {
    pub(super) kind: ClaimKind,
    /// The reported offset sum of the member's copy of the state. Between claims of the same kind, the higher sum wins.
    pub(super) offset: Reverse<i64>,
    /// The index of the member, or of its process once the claims are merged by process.
    pub(super) by: usize,
}

/// A task to assign.
#[derive(Clone, Debug, Default)]
pub(super) struct Task {
    pub(super) partition: usize,
    pub(super) is_stateful: bool,
    pub(super) claims: Vec<Claim>,
}

/// A member that takes tasks.
#[derive(Clone, Debug)]
pub(super) struct Thread {
    pub(super) process: Name,
    /// The member's value for each of the group's rack tags.
    pub(super) tags: Vec<Option<Name>>,
}

/// A member's tasks, as indexes into the list of tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Assigned {
    pub(super) active: Vec<usize>,
    pub(super) standby: Vec<usize>,
}

/// Returns the tasks of each member. `tasks` are ordered by subtopology, and a stateful one gets up to `standbys`
/// standby tasks.
pub(super) fn assign(tasks: &[Task], members: &[Thread], standbys: usize) -> Vec<Assigned> {
    let mut by_name: SortedMap<&Name, Vec<usize>> = SortedMap::new();
    for (index, member) in members.iter().enumerate() {
        by_name.entry(&member.process).or_default().push(index);
    }
    let processes: Vec<Vec<usize>> = by_name.into_values().collect();
    if processes.is_empty() {
        return Vec::new();
    }
    // For each member, its process and its position among that process's threads.
    let mut place = vec![(0, 0); members.len()];
    for (process, threads) in processes.iter().enumerate() {
        for (position, member) in threads.iter().enumerate() {
            place[*member] = (process, position);
        }
    }
    let by_process: Vec<Task> =
        tasks.iter().map(|task| task.claimed(|member| Some(place[member].0))).collect();
    let mut bins: Vec<Bin> = processes.iter().map(|threads| Bin::new(threads.len())).collect();
    let owners = distribute_active(&by_process, &mut bins);
    let tags: Vec<&[Option<Name>]> = processes.iter().map(|threads| &*members[threads[0]].tags).collect();
    let replicas = standby::place(&by_process, &owners, bins, &tags, standbys);

    let mut of_process = vec![Assigned::default(); processes.len()];
    for (task, (owner, replicas)) in owners.into_iter().zip(replicas).enumerate() {
        debug_assert!(!replicas.contains(&owner), "no process has two replicas of a task");
        of_process[owner].active.push(task);
        for process in replicas {
            of_process[process].standby.push(task);
        }
    }
    let mut assigned = vec![Assigned::default(); members.len()];
    for (process, (threads, own)) in processes.iter().zip(of_process).enumerate() {
        let thread = |member: usize| (place[member].0 == process).then_some(place[member].1);
        let by_thread =
            |own: &[usize]| own.iter().map(|task| tasks[*task].claimed(thread)).collect::<Vec<_>>();
        let mut bins = vec![Bin::new(1); threads.len()];
        for (task, thread) in own.active.iter().zip(distribute_active(&by_thread(&own.active), &mut bins)) {
            assigned[threads[thread]].active.push(*task);
        }
        let standby = by_thread(&own.standby);
        for (task, thread) in own.standby.iter().zip(distribute(&Vec::from_iter(&standby), &mut bins)) {
            assigned[threads[thread]].standby.push(*task);
        }
    }
    assigned
}

/// Distributes the stateful tasks, and then the others. Returns the bin of each task.
fn distribute_active(tasks: &[Task], bins: &mut [Bin]) -> Vec<usize> {
    let mut owners = vec![0; tasks.len()];
    for is_stateful in [true, false] {
        let (indexes, round): (Vec<usize>, Vec<&Task>) =
            tasks.iter().enumerate().filter(|(_, task)| task.is_stateful == is_stateful).unzip();
        for (index, bin) in indexes.into_iter().zip(distribute(&round, bins)) {
            owners[index] = bin;
        }
    }
    owners
}

impl Task {
    /// Returns a copy of the task whose claims refer to bins instead of members, with the strongest claim first.
    fn claimed(&self, bin: impl Fn(usize) -> Option<usize>) -> Task {
        let claims = self.claims.iter().filter_map(|claim| Some(Claim { by: bin(claim.by)?, ..*claim }));
        let mut claims: Vec<Claim> = claims.collect();
        claims.sort_unstable();
        Task { partition: self.partition, is_stateful: self.is_stateful, claims }
    }
}
