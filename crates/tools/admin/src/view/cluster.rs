//! The views of a cluster: its nodes, the state of its partitions, and its transactions.

use chronik_types::uuid_to_text;
use serde_json::{Value, json};

use super::{Cell, View};
use crate::facts::{Facts, Node};
use crate::health::{self, Finding, Judged, Trouble};
use crate::transactions::Listed;

pub fn nodes<'a>(nodes: &'a [Node<'a>]) -> View<'a, Node<'a>> {
    View::of(nodes)
        .column("Node", Cell::Id, |node| node.id.0)
        .column("Broker", Cell::Text, |node| Some(if node.broker?.fenced { "fenced" } else { "active" }))
        .column("Address", Cell::Code, |node| Some(node.broker?.address.to_string()))
        .column("Rack", Cell::Text, |node| node.broker?.rack.as_ref())
        .column("Quorum", Cell::Text, |node| node.role)
}

pub fn partitions<'a>(judged: &'a [Judged<'a>]) -> View<'a, Judged<'a>> {
    View::of(judged)
        .json("topic", |one| &one.topic.name)
        .json("partition", |one| one.partition.index)
        .column("Partition", Cell::Text, Judged::name)
        .field("leader", "Leader", Cell::Broker, |one| one.partition.leader.map(|leader| leader.0))
        .json("leaderEpoch", |one| one.partition.leader_epoch)
        .field("replicas", "Replicas", Cell::Nodes, |one| &one.partition.replicas)
        .field("isr", "ISR", Cell::Nodes, |one| &one.partition.isr)
        .field("offline", "Offline", Cell::Nodes, |one| &one.partition.offline)
        .column("State", Cell::Text, |one| one.trouble.map_or("ok", Trouble::words))
        .json("served", |one| !one.trouble.is_some_and(Trouble::is_offline))
        .json("underReplicated", |one| one.partition.is_under_replicated())
}

/// Returns the whole state as a document, with what [`health::problems`] has found.
pub fn document(facts: &Facts, problems: &[Finding]) -> Value {
    let brokers = facts.brokers.iter().map(|(id, broker)| {
        json!({ "id": id.0, "address": broker.address.to_string(), "rack": broker.rack, "fenced": broker.fenced })
    });
    // Kafka reports unknown values as -1 or a zero id; they become null.
    let known = |number: i64| (number >= 0).then_some(number);
    let quorum = facts.quorum().map(|quorum| {
        let members = quorum.members().map(|(role, member)| {
            json!({
                "id": member.id.0,
                "directoryId": (!member.directory.is_nil()).then(|| uuid_to_text(member.directory)),
                "role": role,
                "logEndOffset": known(member.log_end),
                "lag": quorum.lag(member),
                "lastFetchTimestamp": known(member.last_fetch),
                "lastCaughtUpTimestamp": known(member.last_caught_up),
                "listeners": member.listeners.iter().map(|(name, at)| format!("{name}://{at}")).collect::<Value>(),
            })
        });
        json!({
            "leader": quorum.leader.0,
            "epoch": quorum.epoch,
            "highWatermark": quorum.high_watermark,
            "members": members.collect::<Value>(),
        })
    });
    let judged = health::partitions(facts);
    json!({
        "clusterId": facts.cluster,
        "brokers": brokers.collect::<Value>(),
        "quorum": quorum,
        "partitions": partitions(&judged),
        "withoutLeader": Trouble::Leaderless.count(&judged),
        "notServed": Trouble::Unserved.count(&judged),
        "problems": problems.iter().map(Finding::with_remedy).collect::<Value>(),
        "hidden": facts.hidden(),
        "underReplicated": judged.iter().filter(|one| one.partition.is_under_replicated()).count(),
    })
}

pub fn transactions(all: &[Listed]) -> View<'_, Listed> {
    View::of(all)
        .field("transactionalId", "Transactional id", Cell::Text, |listed| &listed.id)
        .field("state", "State", Cell::Text, |listed| &listed.state)
        .field("producerId", "Producer id", Cell::Id, |listed| listed.producer)
        .field("coordinator", "Coordinator", Cell::Broker, |listed| listed.coordinator.0)
}
