//! `simple`, the assignor of share groups (`SimpleAssignor`): balanced and sticky, and with several members for each
//! partition if there are more members than partitions.
//!
//! If all members subscribe to the same topics, their partitions form one pool; otherwise each topic is a pool of its
//! subscribers. Within a pool, every partition has the same number of members, every member has a partition, and the
//! members' loads differ by at most one.

use chronik_types::{Name, PartitionIndex, SortedMap, SortedSet, TopicId};

use super::uniform::by_topic;
use super::{Assignment, Subscriber};

type Partition = (TopicId, PartitionIndex);

/// Assigns `partitions` to `members`, keeping as much of the previous target as the balance allows.
pub(in crate::group) fn simple(
    members: &SortedMap<Name, Subscriber>,
    partitions: &Assignment,
) -> SortedMap<Name, Assignment> {
    let subscribers: Vec<&Subscriber> = members.values().collect();
    let mut owned = vec![SortedSet::new(); members.len()];
    let topics: Vec<TopicId> = subscribers
        .iter()
        .flat_map(|one| &one.topics)
        .copied()
        .collect::<SortedSet<_>>()
        .into_iter()
        .collect();
    let is_homogeneous = subscribers.iter().all(|one| one.topics == topics);
    for pool in topics.chunks(if is_homogeneous { topics.len().max(1) } else { 1 }) {
        let of_topic = |topic: &TopicId| {
            let topic = *topic;
            partitions.get(&topic).into_iter().flatten().map(move |index| (topic, *index))
        };
        assign_pool(&subscribers, pool, &pool.iter().flat_map(of_topic).collect::<Vec<_>>(), &mut owned);
    }

    members.keys().cloned().zip(owned.into_iter().map(by_topic)).collect()
}

/// Adds the partitions of `topics` to `owned`, which is indexed like `all`.
fn assign_pool(
    all: &[&Subscriber],
    topics: &[TopicId],
    partitions: &[Partition],
    owned: &mut [SortedSet<Partition>],
) {
    let members: Vec<usize> =
        (0..all.len()).filter(|at| all[*at].topics.binary_search(&topics[0]).is_ok()).collect();
    if partitions.is_empty() {
        return;
    }
    let sharing = members.len().div_ceil(partitions.len());
    let slots = sharing * partitions.len();
    let share = slots / members.len();
    let mut extras = slots % members.len();
    let mut free: SortedMap<Partition, usize> = partitions.iter().map(|one| (*one, sharing)).collect();
    // Order members by their load in this pool, then by their total load, so that leftover partitions spread evenly.
    let mut order = SortedSet::new();
    for at in members {
        let of_topic = |topic: &TopicId| {
            let topic = *topic;
            all[at].target.get(&topic).into_iter().flatten().map(move |index| (topic, *index))
        };
        let load_max = if extras > 0 { share + 1 } else { share };
        let mut load = 0;
        for partition in topics.iter().flat_map(of_topic) {
            if load == load_max {
                break;
            }
            if let Some(free) = free.get_mut(&partition).filter(|free| **free > 0)
                && owned[at].insert(partition)
            {
                *free -= 1;
                load += 1;
            }
        }
        if load > share {
            extras -= 1;
        }
        order.insert((load, owned[at].len(), at));
    }
    for (partition, count) in free {
        let others = order.iter().filter(|(_, _, at)| !owned[*at].contains(&partition));
        for (load, total, at) in others.take(count).copied().collect::<Vec<_>>() {
            order.remove(&(load, total, at));
            order.insert((load + 1, total + 1, at));
            owned[at].insert(partition);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::group::assignors::tests::topic;

    fn partitions(counts: &[i32]) -> Assignment {
        (0..).zip(counts).map(|(id, count)| (topic(id), (0..*count).map(PartitionIndex).collect())).collect()
    }

    /// A member that subscribes to the topics whose bits are set.
    fn subscriber(bits: u8) -> Subscriber {
        Subscriber {
            topics: (0..3u128).filter(|bit| (bits >> bit) & 1 == 1).map(topic).collect(),
            ..Subscriber::default()
        }
    }

    fn flat(assignment: &Assignment) -> SortedSet<Partition> {
        assignment.iter().flat_map(|(topic, of)| of.iter().map(|index| (*topic, *index))).collect()
    }

    /// Assigns, and makes the result the members' previous target.
    fn rebalance(members: &mut SortedMap<Name, Subscriber>, partitions: &Assignment) {
        for (id, target) in simple(members, partitions) {
            members.get_mut(&id).expect("a member").target = target;
        }
    }

    proptest! {
        #[test]
        fn equal_subscriptions_stay_balanced_while_members_come_and_go(
            counts in [1..6i32, 0..6, 0..6],
            changes in proptest::collection::vec(0..24u8, 1..40),
        ) {
            let partitions = partitions(&counts);
            let mut members = SortedMap::from([(Name::from("first"), subscriber(7))]);
            for id in changes.iter().map(|id| Name::from(format!("m{id}"))) {
                if members.remove(&id).is_none() {
                    members.insert(id, subscriber(7));
                }
                rebalance(&mut members, &partitions);
                let owned: Vec<_> = members.values().map(|member| flat(&member.target)).collect();
                let loads: SortedSet<usize> = owned.iter().map(SortedSet::len).collect();
                prop_assert!(!loads.contains(&0) && loads.last() <= loads.first().map(|least| least + 1).as_ref());
                let all = flat(&partitions);
                for partition in &all {
                    let sharing = owned.iter().filter(|of| of.contains(partition)).count();
                    prop_assert_eq!(sharing, members.len().div_ceil(all.len()));
                }
                let again = simple(&members, &partitions);
                prop_assert!(members.iter().all(|(id, member)| again[id] == member.target));
            }
        }

        #[test]
        fn members_get_only_their_topics_and_every_partition_has_one(
            counts in [1..6i32, 1..6, 1..6],
            subscriptions in proptest::collection::vec(1..8u8, 1..12),
        ) {
            let partitions = partitions(&counts);
            let mut members = SortedMap::new();
            for (id, bits) in subscriptions.into_iter().enumerate() {
                members.insert(Name::from(format!("m{id}")), subscriber(bits));
                rebalance(&mut members, &partitions);
                for member in members.values() {
                    prop_assert!(!member.target.is_empty() && member.target.keys().all(|of| member.topics.contains(of)));
                }
                for partition in flat(&partitions) {
                    let is_wanted = members.values().any(|member| member.topics.contains(&partition.0));
                    prop_assert_eq!(is_wanted, members.values().any(|member| flat(&member.target).contains(&partition)));
                }
            }
        }
    }

    #[test]
    fn a_new_member_moves_only_its_own_share() {
        let partitions = partitions(&[12]);
        let mut members: SortedMap<Name, _> = ["b", "c", "d"].map(|id| (id.into(), subscriber(1))).into();
        rebalance(&mut members, &partitions);
        members.insert("a".into(), subscriber(1));
        let assigned = simple(&members, &partitions);
        for id in ["b", "c", "d"] {
            assert_eq!(flat(&assigned[id]).intersection(&flat(&members[id].target)).count(), 3);
        }
    }
}
