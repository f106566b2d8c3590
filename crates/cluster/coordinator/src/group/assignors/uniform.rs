//! `uniform`: as even as subscriptions allow, and moving as little as that needs (`UniformAssignor`).
//!
//! Members keep their partitions, down to an even share; free partitions go to the member with the fewest;
//! where subscriptions differ, partitions then move from members with more to members with fewer until no
//! move helps.

use std::collections::{BTreeMap, BTreeSet};

use chronik_types::Name;
use chronik_types::{PartitionIndex, TopicId};

use super::{Assignment, Spec};

type Owned = BTreeSet<(TopicId, PartitionIndex)>;

/// Assigns partitions evenly, keeping as much of the previous target as possible.
pub(in crate::group) fn uniform(spec: &Spec) -> BTreeMap<Name, Assignment> {
    let mut owned = kept(spec);
    let first = spec.members.values().next();
    let is_homogeneous =
        first.is_none_or(|first| spec.members.values().all(|one| one.topics == first.topics));
    let mut free = free(spec, &owned);
    if is_homogeneous {
        give_up_surplus(spec, &mut owned, &mut free);
    }
    assign_free(spec, &mut owned, free, is_homogeneous);
    if !is_homogeneous {
        balance(spec, &mut owned);
    }
    owned.into_iter().map(|(id, owned)| (id, by_topic(owned))).collect()
}

/// The partitions that each member had and may keep; if two claim a partition, the first gets it.
fn kept(spec: &Spec) -> BTreeMap<Name, Owned> {
    let mut taken = Owned::new();
    let mut owned = BTreeMap::new();
    for (id, member) in &spec.members {
        let mut mine = Owned::new();
        for (topic, partitions) in &member.target {
            let count = spec.partitions.get(topic).copied().unwrap_or(0);
            if member.topics.binary_search(topic).is_err() {
                continue;
            }
            for partition in partitions.iter().filter(|partition| (partition.0 as usize) < count) {
                if taken.insert((*topic, *partition)) {
                    mine.insert((*topic, *partition));
                }
            }
        }
        owned.insert(id.clone(), mine);
    }
    owned
}

/// The partitions of subscribed topics without an owner.
fn free(spec: &Spec, owned: &BTreeMap<Name, Owned>) -> Owned {
    let subscribed: BTreeSet<TopicId> =
        spec.members.values().flat_map(|member| member.topics.iter().copied()).collect();
    let taken: Owned = owned.values().flatten().copied().collect();
    let all = spec.partitions.iter().filter(|(topic, _)| subscribed.contains(topic));
    let all = all.flat_map(|(topic, count)| (0..*count).map(|index| (*topic, PartitionIndex(index as i32))));
    all.filter(|one| !taken.contains(one)).collect()
}

/// For homogeneous subscriptions: trims each member to an even share. Only `total % members` of them may keep one extra
/// partition.
fn give_up_surplus(spec: &Spec, owned: &mut BTreeMap<Name, Owned>, free: &mut Owned) {
    let members = spec.members.len().max(1);
    let total = free.len() + owned.values().map(Owned::len).sum::<usize>();
    let share = total / members;
    let mut rest = total % members;
    for mine in owned.values_mut() {
        let quota = if mine.len() > share && rest > 0 {
            rest -= 1;
            share + 1
        } else {
            share
        };
        while mine.len() > quota {
            free.extend(mine.pop_last());
        }
    }
}

/// Assigns each free partition to the least loaded subscriber of its topic.
fn assign_free(spec: &Spec, owned: &mut BTreeMap<Name, Owned>, free: Owned, is_homogeneous: bool) {
    let mut topic = None;
    let mut order: BTreeSet<(usize, Name)> = BTreeSet::new();
    for one in free {
        if topic.is_none_or(|topic| topic != one.0 && !is_homogeneous) {
            topic = Some(one.0);
            let is_subscriber = |id: &Name| spec.members[id].topics.binary_search(&one.0).is_ok();
            let subscribers = owned.iter().filter(|(id, _)| is_subscriber(id));
            order = subscribers.map(|(id, mine)| (mine.len(), id.clone())).collect();
        }
        let Some((load, id)) = order.pop_first() else { continue };
        owned.entry(id.clone()).or_default().insert(one);
        order.insert((load + 1, id));
    }
}

/// Moves partitions to members that have at least two fewer. Each move makes the loads more even, so it ends.
fn balance(spec: &Spec, owned: &mut BTreeMap<Name, Owned>) {
    loop {
        let mut order: Vec<(usize, Name)> = owned.iter().map(|(id, mine)| (mine.len(), id.clone())).collect();
        order.sort_unstable();
        let Some((one, from, to)) = best_move(spec, owned, &order) else { return };
        owned.entry(from).or_default().remove(&one);
        owned.entry(to).or_default().insert(one);
    }
}

/// Finds a move that improves the balance, preferring the most loaded source and the least loaded destination.
fn best_move(
    spec: &Spec,
    owned: &BTreeMap<Name, Owned>,
    order: &[(usize, Name)],
) -> Option<((TopicId, PartitionIndex), Name, Name)> {
    for (most, from) in order.iter().rev() {
        for (least, to) in order {
            if least + 1 >= *most {
                break;
            }
            let topics = &spec.members[to].topics;
            let found = owned[from].iter().find(|(topic, _)| topics.binary_search(topic).is_ok());
            if let Some(one) = found {
                return Some((*one, from.clone(), to.clone()));
            }
        }
    }
    None
}

pub(super) fn by_topic(owned: Owned) -> Assignment {
    let mut assignment = Assignment::new();
    for (topic, partition) in owned {
        assignment.entry(topic).or_default().push(partition);
    }
    assignment
}
