//! `chronik cluster can-stop`: whether the quorum and every partition can do without a node.
//!
//! It uses only Kafka's own requests.

use std::time::Duration;

use anyhow::{Result, bail};
use chronik_admin::facts::{Facts, QuorumStatus};
use chronik_admin::quorum::Member;
use chronik_admin::text::time;
use chronik_admin::{Owner, Topic, note, platform};
use chronik_metadata::stop::{Obstacles, Voter};
use chronik_types::NodeId;
use serde_json::json;

use crate::options::connect::Connect;
use crate::output::print::{Printer, printable};

const PAUSE: Duration = Duration::from_millis(500);

#[derive(clap::Args)]
pub struct Arguments {
    /// Id of the node
    #[arg(env = "CHRONIK_NODE")]
    node: i32,
    /// Ask again for up to this long, such as 5m, as long as waiting can help
    #[arg(long, value_name = "DURATION", value_parser = time::duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    connect: Connect,
}

/// Runs `chronik cluster can-stop`.
///
/// # Errors
/// The node must not be stopped, or the cluster's state cannot be read.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let node = NodeId(arguments.node);
    let deadline = platform::elapsed() + arguments.wait.unwrap_or_default();
    let mut said = Vec::new();
    let obstacles = loop {
        let obstacles = find(&arguments.connect, node)?;
        if !obstacles.is_worth_waiting() || platform::elapsed() >= deadline {
            break obstacles;
        }
        let sentences = obstacles.sentences(true);
        if sentences != said {
            note!("{}", printable(&sentences.join("; ")));
            said = sentences;
        }
        platform::sleep(PAUSE);
    };
    let sentences = obstacles.sentences(true);
    printer.document(&json!({ "node": node.0, "canStop": obstacles.is_empty(), "obstacles": sentences }))?;
    if obstacles.is_empty() {
        printer.line(format!("node {node} can be stopped"))?;
    }
    printer.flush()?;
    if !obstacles.is_empty() {
        bail!("do not stop node {node} now\n{}", sentences.join("\n"));
    }
    Ok(())
}

fn find(connect: &Connect, node: NodeId) -> Result<Obstacles> {
    let facts = connect.facts_without_disks()?;
    if matches!(facts.quorum, QuorumStatus::Hidden) {
        bail!("this needs the right to describe the cluster, and every topic with its configs");
    }
    if !facts.is_all_allowed {
        note!("note: topics that you may not describe are not checked");
    }
    let voters = voters(&facts);
    let observes =
        facts.quorum().is_none_or(|quorum| quorum.observers.iter().any(|member| member.id == node));
    if !facts.brokers.contains_key(&node) && !voters.iter().any(|voter| voter.id == node) && !observes {
        bail!("there is no node {node}; see `chronik cluster status`");
    }
    let mut obstacles = Obstacles::new(node);
    obstacles.check_quorum(&voters);
    let holds =
        |topic: &&Topic| topic.partitions.iter().any(|partition| partition.replicas.contains(&node.0));
    let topics: Vec<&Topic> = facts.topics.iter().filter(holds).collect();
    let owners: Vec<Owner> = topics.iter().map(|topic| Owner::Topic(topic.name.clone())).collect();
    let settings = connect.client().settings_of(&owners, Some(&["min.insync.replicas"]))?;
    for (topic, settings) in topics.into_iter().zip(settings) {
        let min_isr = settings.first().and_then(|setting| setting.value.as_ref()?.parse().ok()).unwrap_or(1);
        for partition in &topic.partitions {
            let name = || format!("{}-{}", topic.name, partition.index);
            obstacles.check_partition(&partition.replicas, &partition.isr, min_isr, name);
        }
    }
    Ok(obstacles)
}

fn voters(facts: &Facts) -> Vec<Voter> {
    let voter = |member: &Member| Voter {
        id: member.id,
        last_caught_up: member.last_caught_up,
        is_fenced: facts.brokers.get(&member.id).is_some_and(|broker| broker.fenced),
    };
    facts.quorum().into_iter().flat_map(|quorum| &quorum.voters).map(voter).collect()
}
