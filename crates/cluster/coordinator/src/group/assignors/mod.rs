//! The server-side assignors of consumer and share groups. Each is a pure function in its own file.

mod range;
mod simple;
mod uniform;

use chronik_types::{Name, SortedMap};
use chronik_types::{PartitionIndex, TopicId};

pub(in crate::group) use range::range;
pub(in crate::group) use simple::simple;
pub(in crate::group) use uniform::uniform;

/// Partitions by topic, sorted.
pub(in crate::group) type Assignment = SortedMap<TopicId, Vec<PartitionIndex>>;

/// A member, as an assignor sees it.
#[derive(Clone, Debug, Default)]
pub(in crate::group) struct Subscriber {
    /// The instance id of a static member. `range` orders members by it, so a member that rejoins under a new member id
    /// keeps its position.
    pub(in crate::group) instance_id: Option<Name>,
    /// The existing topics that the member subscribes to, sorted.
    pub(in crate::group) topics: Vec<TopicId>,
    /// The member's previous target assignment.
    pub(in crate::group) target: Assignment,
}

/// The input of an assignor.
#[derive(Clone, Debug, Default)]
pub(in crate::group) struct Spec {
    /// The members of the group.
    pub(in crate::group) members: SortedMap<Name, Subscriber>,
    /// How many partitions each subscribed topic has.
    pub(in crate::group) partitions: SortedMap<TopicId, usize>,
}

/// An assignor.
pub(in crate::group) type Assignor = fn(&Spec) -> SortedMap<Name, Assignment>;

/// The assignor of this name.
pub(in crate::group) fn named(name: &str) -> Option<Assignor> {
    match name {
        "uniform" => Some(uniform),
        "range" => Some(range),
        _ => None,
    }
}

#[cfg(test)]
pub(in crate::group) mod tests {

    use chronik_types::SortedSet;
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    pub(in crate::group) fn topic(id: u128) -> TopicId {
        TopicId(Uuid::from_u128(id))
    }

    /// A group whose members subscribe to some of four topics.
    fn spec() -> impl Strategy<Value = Spec> {
        let members = proptest::collection::vec((any::<bool>(), 0u8..16), 1..9);
        (members, proptest::collection::vec(0usize..9, 4)).prop_map(|(members, counts)| {
            let partitions: SortedMap<TopicId, usize> =
                counts.iter().enumerate().map(|(at, count)| (topic(at as u128), *count)).collect();
            let member = |(at, (is_static, topics)): (usize, &(bool, u8))| {
                let subscribed = (0..4u128).filter(|bit| (topics >> bit) & 1 == 1).map(topic).collect();
                let subscriber = Subscriber {
                    instance_id: is_static.then(|| format!("i{at}").into()),
                    topics: subscribed,
                    target: SortedMap::new(),
                };
                (Name::from(format!("m{at}")), subscriber)
            };
            Spec { members: members.iter().enumerate().map(member).collect(), partitions }
        })
    }

    fn check(spec: &Spec, assigned: &SortedMap<Name, Assignment>) {
        let mut seen = SortedMap::new();
        for (member, assignment) in assigned {
            for (topic, partitions) in assignment {
                assert!(spec.members[member].topics.contains(topic), "{member} did not subscribe to {topic}");
                assert!(!partitions.is_empty() && partitions.is_sorted());
                for partition in partitions {
                    assert_eq!(seen.insert((*topic, *partition), member), None, "two owners");
                }
            }
        }
        for (topic, count) in &spec.partitions {
            if spec.members.values().any(|member| member.topics.contains(topic)) {
                let assigned = seen.keys().filter(|(of, _)| of == topic).count();
                assert_eq!(assigned, *count, "every partition of a subscribed topic has an owner");
            }
        }
    }

    fn loads(assigned: &SortedMap<Name, Assignment>) -> SortedMap<Name, usize> {
        let load = |assignment: &Assignment| assignment.values().map(Vec::len).sum();
        assigned.iter().map(|(member, assignment)| (member.clone(), load(assignment))).collect()
    }

    /// Balances by the plain rule, which `uniform` must follow move for move: the most loaded member that can give a
    /// partition gives its first to the least loaded member that can take it.
    fn balanced_plainly(spec: &Spec) -> SortedMap<Name, Assignment> {
        let flat = |member: &Subscriber| -> SortedSet<_> {
            member.target.iter().flat_map(|(topic, of)| of.iter().map(|index| (*topic, *index))).collect()
        };
        let mut owned: Vec<_> = spec.members.values().map(flat).collect();
        let members: Vec<&Subscriber> = spec.members.values().collect();
        loop {
            let mut order: Vec<usize> = (0..owned.len()).collect();
            order.sort_by_key(|at| owned[*at].len());
            let pairs = order.iter().rev().flat_map(|from| order.iter().map(move |to| (*from, *to)));
            let found = pairs.filter(|(from, to)| owned[*to].len() + 1 < owned[*from].len()).find_map(
                |(from, to)| {
                    Some((
                        from,
                        to,
                        *owned[from].iter().find(|(topic, _)| members[to].topics.contains(topic))?,
                    ))
                },
            );
            let Some((from, to, partition)) = found else { break };
            owned[from].remove(&partition);
            owned[to].insert(partition);
        }
        spec.members.keys().cloned().zip(owned.into_iter().map(uniform::by_topic)).collect()
    }

    proptest! {
        #[test]
        fn uniform_balances_as_the_plain_rule_does(mut spec in spec(), owners in any::<[[u8; 9]; 4]>()) {
            spec.members.insert("idle".into(), Subscriber::default());
            for ((topic, count), owners) in spec.partitions.iter().zip(owners) {
                let mut subscribers: Vec<_> = spec.members.values_mut().filter(|it| it.topics.contains(topic)).collect();
                for (index, owner) in (0..).zip(owners).take(if subscribers.is_empty() { 0 } else { *count }) {
                    // Most partitions go to the first subscriber, so that there is much to move.
                    let at = usize::from(owner.saturating_sub(200)) % subscribers.len();
                    subscribers[at].target.entry(*topic).or_default().push(PartitionIndex(index));
                }
            }
            prop_assert_eq!(uniform(&spec), balanced_plainly(&spec));
        }

        #[test]
        fn each_partition_of_a_subscribed_topic_has_one_owner(spec in spec()) {
            check(&spec, &range(&spec));
            check(&spec, &uniform(&spec));
        }

        #[test]
        fn uniform_is_even_and_moves_nothing_without_need(mut spec in spec(), gone in 0usize..8) {
            let all: Vec<TopicId> = spec.partitions.keys().copied().collect();
            for member in spec.members.values_mut() {
                member.topics.clone_from(&all);
            }
            let first = uniform(&spec);
            let even = |assigned: &SortedMap<Name, Assignment>| {
                let loads = loads(assigned);
                loads.values().max().unwrap() - loads.values().min().unwrap() <= 1
            };
            prop_assert!(even(&first));
            for (member, assignment) in &first {
                spec.members.get_mut(member).unwrap().target.clone_from(assignment);
            }
            prop_assert_eq!(&uniform(&spec), &first);
            if spec.members.len() > 1 {
                let name = spec.members.keys().nth(gone % spec.members.len()).unwrap().clone();
                spec.members.remove(&name);
                let second = uniform(&spec);
                prop_assert!(even(&second));
                check(&spec, &second);
                for (member, assignment) in &second {
                    for (topic, partitions) in &first[member] {
                        let kept = assignment.get(topic);
                        prop_assert!(partitions.iter().all(|one| kept.is_some_and(|kept| kept.contains(one))));
                    }
                }
            }
        }

        #[test]
        fn uniform_leaves_no_gap_that_one_move_would_close(spec in spec()) {
            let assigned = uniform(&spec);
            let loads = loads(&assigned);
            for (from, assignment) in &assigned {
                for (to, member) in &spec.members {
                    let can_move = assignment.keys().any(|topic| member.topics.contains(topic));
                    prop_assert!(!can_move || loads[from] <= loads[to] + 1, "{from} has more than {to}");
                }
            }
        }
    }
}
