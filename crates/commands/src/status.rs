//! What the facts about a cluster mean: its problems, and its state as JSON.

use std::collections::BTreeSet;

use chronik_admin::admin::facts::{Facts, QuorumStatus};
use chronik_admin::admin::quorum::Member;
use chronik_admin::text::{counted, named};
use chronik_admin::{Partition, Topic};
use chronik_types::{NodeId, uuid_to_text};
use serde_json::{Value, json};

pub const LEADERLESS: &str = "without a leader";
pub const UNDER_REPLICATED: &str = "under-replicated";
pub const UNSERVED: &str = "not served";

/// Returns every partition with its problem: `None` if its leader serves it and all replicas are in sync.
pub fn judged(facts: &Facts) -> impl Iterator<Item = (&Topic, &Partition, Option<&'static str>)> {
    let unserved =
        facts.unserved().flat_map(|(id, _, names)| names.iter().map(move |name| (id, name.as_str())));
    let unserved: BTreeSet<(NodeId, &str)> = unserved.collect();
    partitions(facts).map(move |(topic, partition)| {
        let is_named = |id: NodeId| unserved.contains(&(id, &format!("{}-{}", topic.name, partition.index)));
        let is_unserved =
            |id: NodeId| partition.offline.contains(&id.0) || (!unserved.is_empty() && is_named(id));
        let trouble = match partition.leader {
            None => Some(LEADERLESS),
            Some(leader) if is_unserved(leader) => Some(UNSERVED),
            Some(_) if partition.isr.len() < partition.replicas.len() => Some(UNDER_REPLICATED),
            Some(_) => None,
        };
        (topic, partition, trouble)
    })
}

/// Returns the problems that need attention, one line each.
pub fn problems(facts: &Facts) -> Vec<String> {
    let mut problems = Vec::new();
    if matches!(facts.quorum, QuorumStatus::Unavailable) {
        problems.push("no controller answers: is a majority of the controllers running?".to_owned());
    }
    let fenced = facts.brokers.iter().filter(|(_, broker)| broker.fenced);
    problems.extend(fenced.map(|(id, broker)| format!("broker {id} ({}) is down", broker.address)));
    for what in [LEADERLESS, UNSERVED, UNDER_REPLICATED] {
        let count = count(facts, what);
        if count > 0 {
            problems.push(format!("{} {what}", counted(count, "partition")));
        }
    }
    for (id, reason, names) in facts.unserved() {
        problems.push(format!("broker {id} cannot serve {}: {reason}", named(names)));
    }
    for (id, dirs) in &facts.dirs {
        if let Err(error) = dirs {
            problems.push(format!("broker {id} does not say whether it serves its partitions: {error}"));
        }
    }
    let dirs = facts.known_dirs();
    problems
        .extend(dirs.filter_map(|(id, dir)| Some(format!("broker {id}: {} {}", dir.path, dir.trouble()?))));
    problems
}

fn partitions(facts: &Facts) -> impl Iterator<Item = (&Topic, &Partition)> {
    facts.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
}

pub fn count(facts: &Facts, what: &str) -> usize {
    judged(facts).filter(|(_, _, trouble)| *trouble == Some(what)).count()
}

pub fn members(facts: &Facts) -> impl Iterator<Item = (&'static str, &Member)> {
    facts.quorum().into_iter().flat_map(|quorum| {
        let role = |voter: &Member| if voter.id == quorum.leader { "leader" } else { "follower" };
        let voters = quorum.voters.iter().map(move |voter| (role(voter), voter));
        voters.chain(quorum.observers.iter().map(|member| ("observer", member)))
    })
}

pub fn lag(facts: &Facts, member: &Member) -> Option<i64> {
    facts.quorum()?.lag(member)
}

/// Returns the whole state as a document.
pub fn json(facts: &Facts) -> Value {
    let brokers = facts.brokers.iter().map(|(id, broker)| {
        json!({
            "id": id.0,
            "address": broker.address.to_string(),
            "rack": broker.rack,
            "fenced": broker.fenced,
        })
    });
    // Kafka reports unknown values as -1 or a zero id; they become null.
    let known = |number: i64| (number >= 0).then_some(number);
    let members = members(facts).map(|(role, member)| {
        let listeners = member.listeners.iter().map(|(name, at)| format!("{name}://{at}"));
        json!({
            "id": member.id.0,
            "directoryId": (!member.directory.is_nil()).then(|| uuid_to_text(member.directory)),
            "role": role,
            "logEndOffset": known(member.log_end),
            "lag": lag(facts, member),
            "lastFetchTimestamp": known(member.last_fetch),
            "lastCaughtUpTimestamp": known(member.last_caught_up),
            "listeners": listeners.collect::<Vec<_>>(),
        })
    });
    let under_replicated = partitions(facts).filter(|(_, p)| p.isr.len() < p.replicas.len()).count();
    let partitions = judged(facts).map(|(topic, partition, trouble)| {
        json!({
            "topic": topic.name,
            "partition": partition.index,
            "leader": partition.leader.map(|leader| leader.0),
            "leaderEpoch": partition.leader_epoch,
            "replicas": partition.replicas,
            "isr": partition.isr,
            "offline": partition.offline,
            "served": !matches!(trouble, Some(LEADERLESS | UNSERVED)),
            "underReplicated": partition.isr.len() < partition.replicas.len(),
        })
    });
    json!({
        "clusterId": facts.cluster,
        "brokers": brokers.collect::<Vec<_>>(),
        "quorum": facts.quorum().map(|quorum| json!({
            "leader": quorum.leader.0,
            "epoch": quorum.epoch,
            "highWatermark": quorum.high_watermark,
            "members": members.collect::<Vec<_>>(),
        })),
        "partitions": partitions.collect::<Vec<_>>(),
        "withoutLeader": count(facts, LEADERLESS),
        "notServed": count(facts, UNSERVED),
        "problems": problems(facts),
        "hidden": facts.hidden(),
        "underReplicated": under_replicated,
    })
}
