//! The `uniform` assignor (`UniformAssignor`): balances as evenly as the subscriptions allow, and moves few partitions.
//!
//! Members keep their partitions; if all have the same subscription, only up to an even share. Each free partition goes
//! to the least loaded member. If subscriptions differ, partitions then move from more loaded to less loaded members
//! until no move helps.
//!
//! Members and topics are numbered in the order of their ids, so that a set of topics can be a bit set.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use chronik_types::{Name, SortedMap, SortedSet};
use chronik_types::{PartitionIndex, TopicId};

use super::{Assignment, Spec};

/// The maximum number of 64-bit words of topic sets that balancing may compare. When it is reached, balancing stops:
/// the assignment is valid, but less even than it could be.
const COMPARISONS_MAX: usize = 1 << 30;

/// A partition, by the number of its topic.
type Partition = (usize, PartitionIndex);

/// A set of topics.
#[derive(Clone)]
struct Topics(Vec<u64>);

struct Member {
    subscribed: Topics,
    owned: SortedSet<Partition>,
}

impl Topics {
    fn new(count: usize, topics: impl Iterator<Item = usize>) -> Topics {
        let mut set = Topics(vec![0; count.div_ceil(64)]);
        topics.for_each(|topic| set.set(topic, true));
        set
    }

    fn set(&mut self, topic: usize, is_in: bool) {
        let word = &mut self.0[topic / 64];
        let bit = 1_u64 << (topic % 64);
        if is_in {
            *word |= bit;
        } else {
            *word &= !bit;
        }
    }

    fn contains(&self, topic: usize) -> bool {
        self.0[topic / 64] >> (topic % 64) & 1 == 1
    }

    fn first_common(&self, other: &Topics) -> Option<usize> {
        let at = self.0.iter().zip(&other.0).position(|(own, other)| own & other != 0)?;
        Some(at * 64 + (self.0[at] & other.0[at]).trailing_zeros() as usize)
    }
}

/// Assigns partitions evenly, keeping as much of the previous target as possible.
pub(in crate::group) fn uniform(spec: &Spec) -> SortedMap<Name, Assignment> {
    let ids: Vec<TopicId> = spec.partitions.keys().copied().collect();
    let number = |topic: &TopicId| ids.binary_search(topic).ok();
    let mut is_taken: Vec<Vec<bool>> = spec.partitions.values().map(|count| vec![false; *count]).collect();
    let mut subscribers = vec![Vec::new(); ids.len()];
    let mut members = Vec::new();
    for (index, member) in spec.members.values().enumerate() {
        let topics = member.topics.iter().filter_map(number).inspect(|topic| subscribers[*topic].push(index));
        let subscribed = Topics::new(ids.len(), topics);
        // If two members claim a partition, the first keeps it.
        let mut owned = SortedSet::new();
        for (topic, partitions) in &member.target {
            let Some(topic) = number(topic).filter(|topic| subscribed.contains(*topic)) else { continue };
            let mut take = |at: &&PartitionIndex| {
                is_taken[topic]
                    .get_mut(at.0 as usize)
                    .is_some_and(|is_taken| !std::mem::replace(is_taken, true))
            };
            owned.extend(partitions.iter().filter(&mut take).map(|at| (topic, *at)));
        }
        members.push(Member { subscribed, owned });
    }
    let free_of = |topic: usize| {
        let free = (0..).zip(&is_taken[topic]).filter(|(_, is_taken)| !**is_taken);
        free.map(move |(index, _)| (topic, PartitionIndex(index)))
    };
    let subscribed = (0..ids.len()).filter(|topic| !subscribers[*topic].is_empty());
    if subscribed.clone().all(|topic| subscribers[topic].len() == members.len()) {
        let mut free = subscribed.flat_map(free_of).collect();
        give_up_surplus(&mut members, &mut free);
        let all: Vec<usize> = (0..members.len()).collect();
        assign_free(&mut members, &all, free.into_iter());
    } else {
        for topic in subscribed.filter(|topic| free_of(*topic).next().is_some()) {
            assign_free(&mut members, &subscribers[topic], free_of(topic));
        }
        balance(&mut members, ids.len());
    }
    let named = |member: Member| by_topic(member.owned.into_iter().map(|(topic, index)| (ids[topic], index)));
    spec.members.keys().cloned().zip(members.into_iter().map(named)).collect()
}

/// For homogeneous subscriptions: trims each member to an even share. Only `total % members` of them may keep one extra
/// partition.
fn give_up_surplus(members: &mut [Member], free: &mut SortedSet<Partition>) {
    let total = free.len() + members.iter().map(|member| member.owned.len()).sum::<usize>();
    let share = total / members.len().max(1);
    let mut rest = total % members.len().max(1);
    for Member { owned, .. } in members {
        let quota = if owned.len() > share && rest > 0 {
            rest -= 1;
            share + 1
        } else {
            share
        };
        while owned.len() > quota {
            free.extend(owned.pop_last());
        }
    }
}

/// Assigns each free partition to the least loaded of the `subscribers`.
fn assign_free(members: &mut [Member], subscribers: &[usize], free: impl Iterator<Item = Partition>) {
    let mut emptiest: BinaryHeap<_> =
        subscribers.iter().map(|at| Reverse((members[*at].owned.len(), *at))).collect();
    for partition in free {
        let Some(mut top) = emptiest.peek_mut() else { return };
        let Reverse((load, at)) = &mut *top;
        members[*at].owned.insert(partition);
        *load += 1;
    }
}

/// Moves partitions to members that have at least two fewer, from the most loaded member that can give one to the least
/// loaded that can take it. Each move makes the loads more even, so the loop terminates.
fn balance(members: &mut [Member], topics: usize) {
    let held = |member: &Member| Topics::new(topics, member.owned.iter().map(|(topic, _)| *topic));
    let mut held: Vec<Topics> = members.iter().map(held).collect();
    let subscribes = |at: &usize| members[*at].subscribed.0.iter().any(|word| *word != 0);
    // The sets hold (load, member). A member is `stuck` if none of the members with at least two partitions fewer
    // subscribes to a topic that it holds. It becomes a giver again once a subscriber of such a topic has given a
    // partition away.
    let mut takers: SortedSet<(usize, usize)> =
        (0..members.len()).filter(subscribes).map(|at| (members[at].owned.len(), at)).collect();
    let mut givers = takers.clone();
    let mut stuck = SortedSet::new();
    let mut comparisons = 0;
    while comparisons < COMPARISONS_MAX
        && let Some((most, from)) = givers.pop_last()
    {
        let mut common = |giver: usize, taker: &Member, held: &[Topics]| {
            comparisons += held[giver].0.len();
            held[giver].first_common(&taker.subscribed)
        };
        let mut lighter = takers.iter().take_while(|(least, _)| least + 1 < most);
        let found = lighter.find_map(|&(least, to)| Some((least, to, common(from, &members[to], &held)?)));
        let Some((least, to, topic)) = found else {
            stuck.insert((most, from));
            continue;
        };
        let mut of_topic = members[from].owned.range((topic, PartitionIndex(0))..).copied();
        let partition = of_topic.next().expect("it holds a partition of the topic");
        held[from].set(topic, of_topic.next().is_some_and(|(next, _)| next == topic));
        held[to].set(topic, true);
        members[from].owned.remove(&partition);
        members[to].owned.insert(partition);
        for (before, after) in [((most, from), (most - 1, from)), ((least, to), (least + 1, to))] {
            for set in [&mut takers, &mut givers, &mut stuck] {
                set.remove(&before);
            }
            takers.insert(after);
            givers.insert(after);
        }
        givers.extend(
            stuck.extract_if((most + 1, 0).., |(_, giver)| common(*giver, &members[from], &held).is_some()),
        );
    }
}

pub(super) fn by_topic(owned: impl IntoIterator<Item = (TopicId, PartitionIndex)>) -> Assignment {
    let mut assignment = Assignment::new();
    for (topic, partition) in owned {
        assignment.entry(topic).or_default().push(partition);
    }
    assignment
}
