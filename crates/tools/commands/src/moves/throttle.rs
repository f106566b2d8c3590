//! The replication throttle for a plan's reassignments (KIP-73), set the way `kafka-reassign-partitions --throttle`
//! does.
//!
//! The rate is set on every running broker. Each topic lists the throttled replicas: those that are read from, and
//! the new ones. Both are removed when the plan is done. An interrupted run leaves them in place for its reassignments
//! in progress; the next run sets its own throttle or removes the old one.
//!
//! A throttle that somebody else has set is never changed or removed, because an interrupted run could not put it back.
//! A command that would have to overwrite one is refused. The commands recognize their own replica lists by [`MARK`].

use anyhow::{Result, bail};
use chronik_admin::balance::live_brokers;
use chronik_admin::{Changes, Client, Error, Owner, Setting, Source};
use chronik_metadata::planner::Cluster;
use chronik_types::codec::STRING_BYTES_MAX;
use chronik_types::{NodeId, SortedMap};

use super::Move;

const RATES: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const REPLICAS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
/// A sentinel that marks a list of throttled followers as ours. It comes first, and uses an impossible partition index.
const MARK: &str = "2147483647:0";

/// Throttles `moves` and the reassignments in progress to `rate` bytes per second per broker. Returns whether there is
/// anything to throttle.
///
/// # Errors
/// A broker or one of the topics has a throttle already, or the settings cannot be changed.
pub fn limit(client: &mut Client, cluster: &Cluster, moves: &[Move], rate: u64) -> Result<bool> {
    let mut topics: SortedMap<&str, [Vec<String>; 2]> = SortedMap::new();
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
        return Ok(false);
    }
    let marked = marked_topics(client, cluster)?;
    let concerned = topics.keys().map(|name| Owner::Topic((*name).to_owned()));
    refuse_existing_throttle(
        client,
        &concerned.filter(|it| !marked.contains(it)).collect::<Vec<_>>(),
        &REPLICAS,
    )?;
    let brokers = running_brokers(client)?;
    if marked.is_empty() {
        for broker in brokers.chunks(1) {
            refuse_existing_throttle(client, broker, &RATES)?;
        }
    }
    for [_, to] in topics.values_mut() {
        to.insert(0, MARK.to_owned());
    }
    let rates = changes(RATES, || Some(rate.to_string()));
    let at_brokers = brokers.into_iter().map(|broker| (broker, rates.clone()));
    let at_topics = topics.iter().map(|(name, lists)| {
        let mut lists = values(lists).into_iter();
        (Owner::Topic((*name).to_owned()), changes(REPLICAS, || lists.next()))
    });
    // Set the topics' marked lists before the brokers' rates. After an interruption, a rate without a mark would look
    // like somebody else's.
    client.alter_settings(&at_topics.chain(at_brokers).collect::<Vec<_>>())?;
    Ok(true)
}

/// Returns the live brokers. A broker that is down is not throttled, because it cannot be asked whether it already has
/// a rate.
fn running_brokers(client: &mut Client) -> Result<Vec<Owner>, Error> {
    Ok(client.retry(live_brokers)?.into_iter().map(|id| Owner::Broker(NodeId(id))).collect())
}

/// Fails if one of `owners` has a value of its own for one of `keys`.
fn refuse_existing_throttle(client: &mut Client, owners: &[Owner], keys: &[&'static str]) -> Result<()> {
    for (owner, settings) in owners.iter().zip(client.settings_of(owners, Some(keys))?) {
        for Setting { name, value, source, .. } in settings {
            if matches!(source, Source::Topic | Source::Broker) && value.is_none_or(|it| !it.is_empty()) {
                let owner = owner.shown();
                bail!(
                    "--throttle would overwrite {name} of {owner}, so nothing was moved: leave --throttle out to keep \
                     that throttle, or remove the setting first"
                );
            }
        }
    }
    Ok(())
}

/// Returns the topics that one of these commands has throttled.
fn marked_topics(client: &mut Client, cluster: &Cluster) -> Result<Vec<Owner>, Error> {
    let topics: Vec<Owner> =
        cluster.topics.iter().map(|topic| Owner::Topic(topic.name.to_string())).collect();
    let found = client.settings_of(&topics, Some(&REPLICAS))?;
    let is_marked = |setting: &Setting| setting.value.as_deref().is_some_and(|list| list.starts_with(MARK));
    let marked = topics.into_iter().zip(found).filter(|(_, settings)| settings.iter().any(is_marked));
    Ok(marked.map(|(topic, _)| topic).collect())
}

/// Returns the values of a topic's two throttled-replicas settings. A value holds about 4,000 replicas. If a list is
/// longer, the leaders' list becomes `*`, which throttles the whole topic. The followers' list is truncated instead,
/// because [`lift`] must still find the mark.
fn values([from, to]: &[Vec<String>; 2]) -> [String; 2] {
    let from = from.join(",");
    let mut to = to.join(",");
    if from.len().max(to.len()) <= STRING_BYTES_MAX {
        return [from, to];
    }
    let cut =
        |list: &str| list.get(..=STRING_BYTES_MAX).and_then(|fits| fits.rfind(',')).unwrap_or(list.len());
    if to == MARK {
        // No replica is added, so there is no reason to throttle the whole topic.
        return [from[..cut(&from)].to_owned(), to];
    }
    to.truncate(cut(&to));
    ["*".to_owned(), to]
}

/// Removes the throttle that this run or an interrupted one has set. With `has_limited`, this run has set one, so the
/// brokers' rates are removed even if the marked topics have been deleted since.
pub fn lift(client: &mut Client, cluster: &Cluster, has_limited: bool) -> Result<(), Error> {
    let marked = marked_topics(client, cluster)?;
    if marked.is_empty() && !has_limited {
        return Ok(());
    }
    let at_brokers = running_brokers(client)?.into_iter().map(|broker| (broker, changes(RATES, || None)));
    let at_topics = marked.into_iter().map(|topic| (topic, changes(REPLICAS, || None)));
    client.alter_settings(&at_brokers.chain(at_topics).collect::<Vec<_>>())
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
        assert_eq!(values(&[list(9000), vec![MARK.to_owned()]]), [to, MARK.to_owned()]);
    }
}
