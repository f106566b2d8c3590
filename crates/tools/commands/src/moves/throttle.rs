//! The replication throttle for a plan's reassignments (KIP-73), set the way `kafka-reassign-partitions --throttle`
//! does.
//!
//! The rate is set on every broker. Each topic lists the throttled replicas: the existing ones that are read from, and
//! the new ones. Both are removed when the plan is done. An interrupted run leaves them in place for its reassignments
//! in progress; the next run sets its own throttle or removes the old one.

use std::collections::BTreeMap;

use chronik_admin::{Changes, Client, Error, Owner, Setting, Source};
use chronik_metadata::planner::Cluster;
use chronik_types::codec::STRING_BYTES_MAX;

use super::Move;

const RATES: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const REPLICAS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// Throttles `moves` and the reassignments in progress to `rate` bytes per second per broker.
pub fn limit(client: &mut Client, cluster: &Cluster, moves: &[Move], rate: u64) -> Result<(), Error> {
    let mut topics: BTreeMap<&str, [Vec<String>; 2]> = BTreeMap::new();
    for one in moves {
        let [from, to] = topics.entry(&one.name.topic).or_default();
        from.extend(one.from.iter().map(|id| format!("{}:{id}", one.name.index)));
        to.extend(one.added().map(|id| format!("{}:{id}", one.name.index)));
    }
    for topic in &cluster.topics {
        for partition in topic.partitions.iter().filter(|partition| partition.is_moving) {
            let [_, to] = topics.entry(&topic.name).or_default();
            to.extend(partition.replicas.iter().map(|id| format!("{}:{id}", partition.index)));
        }
    }
    if topics.is_empty() {
        return Ok(());
    }
    let rates = changes(RATES, || Some(rate.to_string()));
    let at_brokers = cluster.brokers.iter().map(|broker| (Owner::Broker(broker.id), rates.clone()));
    let at_topics = topics.iter().map(|(name, lists)| {
        let mut lists = values(lists).into_iter();
        (Owner::Topic((*name).to_owned()), changes(REPLICAS, || lists.next()))
    });
    client.alter_settings(&at_brokers.chain(at_topics).collect::<Vec<_>>())
}

/// Returns the values of a topic's two settings. A value holds about 4,000 replicas. Beyond that, the leaders throttle
/// the whole topic. The followers' list is only cut, because [`lift`] must still find a list.
fn values([from, to]: &[Vec<String>; 2]) -> [String; 2] {
    let from = from.join(",");
    let mut to = to.join(",");
    if from.len().max(to.len()) <= STRING_BYTES_MAX {
        return [from, to];
    }
    let cut =
        |list: &str| list.get(..=STRING_BYTES_MAX).and_then(|fits| fits.rfind(',')).unwrap_or(list.len());
    if to.is_empty() {
        // Nothing is copied.
        return [from[..cut(&from)].to_owned(), to];
    }
    to.truncate(cut(&to));
    ["*".to_owned(), to]
}

/// Removes reassignment throttles, including those set by other tools. A topic whose throttled replicas are only given
/// as `*` keeps that setting, since it is meant to be permanent. The brokers' rates are removed only if some topic
/// lists throttled replicas.
pub fn lift(client: &mut Client, cluster: &Cluster) -> Result<(), Error> {
    let topics: Vec<Owner> =
        cluster.topics.iter().map(|topic| Owner::Topic(topic.name.to_string())).collect();
    let found = client.settings_of(&topics, Some(&REPLICAS))?;
    let is_listed = |setting: &Setting| {
        setting.source == Source::Topic && !matches!(setting.value.as_deref(), None | Some("" | "*"))
    };
    let limited = topics.into_iter().zip(found).filter(|(_, settings)| settings.iter().any(is_listed));
    let mut changed: Vec<_> = limited.map(|(topic, _)| (topic, changes(REPLICAS, || None))).collect();
    if changed.is_empty() {
        return Ok(());
    }
    let at_brokers = cluster.brokers.iter().map(|broker| (Owner::Broker(broker.id), changes(RATES, || None)));
    changed.extend(at_brokers);
    client.alter_settings(&changed)
}

fn changes(keys: [&str; 2], mut value: impl FnMut() -> Option<String>) -> Changes {
    keys.iter().map(|key| ((*key).to_owned(), value())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lists_of_a_large_topic_fit_into_a_request() {
        let list = |count: usize| (0..count).map(|index| format!("{index}:1")).collect::<Vec<_>>();
        assert_eq!(values(&[list(2), list(1)]), ["0:1,1:1", "0:1"]);
        assert_eq!(values(&[list(9000), list(1)]), ["*", "0:1"]);
        let [from, to] = values(&[list(9000), list(9000)]);
        assert!(from == "*" && to.len() <= STRING_BYTES_MAX && to.ends_with(",4838:1"));
        assert_eq!(values(&[list(9000), list(0)]), [to, String::new()]);
    }
}
