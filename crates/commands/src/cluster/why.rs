//! `chronik cluster why`: a partition's history, from the metadata log.

use anyhow::{Context, Result};
use chronik_admin::history::Entry;
use chronik_admin::text::time;
use chronik_state::cluster::Partition;
use chronik_state::why::{History, Step, Why};
use chronik_types::{NodeId, PartitionIndex};
use serde_json::{Value, json};

use crate::Printer;
use crate::metadata_source::{self, Source};
use crate::options::partition_name::PartitionName;

#[derive(clap::Args)]
pub struct Arguments {
    /// The partition, such as orders-0
    #[arg(value_name = "TOPIC-PARTITION")]
    partition: PartitionName,
    #[command(flatten)]
    source: Source,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let PartitionName { topic, index } = &arguments.partition;
    let mut why = Why::of(topic.as_str(), PartitionIndex(*index));
    metadata_source::read(&arguments.source, &mut |entry| {
        match entry {
            Entry::InSnapshot(place, change) => why.read_snapshot(place, &change),
            Entry::InLog(place, change) => why.read(place, &change),
            Entry::Control(..) => {}
        }
        Ok(())
    })?;
    let history = why.finish().with_context(|| {
        format!("the metadata log has no records for {topic}-{index}; see `chronik topic list --internal`")
    })?;
    if printer.is_json() { printer.document(&json(&history)) } else { print(&history, printer) }
}

fn print(history: &History, printer: &mut Printer) -> Result<()> {
    let since = history.leading_since();
    let place = since.place;
    let leads = match history.now() {
        None => "it is gone".to_owned(),
        Some(now) if now.leader == NodeId::NONE => "it has no leader".to_owned(),
        Some(now) => format!("node {} leads it in epoch {}", now.leader, now.leader_epoch),
    };
    printer.line(format!("{}-{}, topic id {}", history.topic, history.index, history.id))?;
    printer.line(format!(
        "{leads} since offset {} of the metadata log, {}, written by the controller of epoch {}",
        place.offset,
        time::format(place.timestamp),
        place.epoch
    ))?;
    printer.line(format!("because: {}", since.cause))?;
    printer.line("")?;
    let headings = ["OFFSET", "TIME", "LEADER", "EPOCH", "REPLICAS", "ISR", "WHY"];
    printer.table(&headings, history.steps.iter().map(row).collect())
}

fn row(step: &Step) -> Vec<String> {
    let after = step.after.as_ref();
    let ids = |ids: &[NodeId]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let cell = |text: fn(&Partition) -> String| after.map_or("-".to_owned(), text);
    vec![
        step.place.offset.to_string(),
        time::format(step.place.timestamp),
        cell(|now| if now.leader == NodeId::NONE { "none".into() } else { now.leader.to_string() }),
        cell(|now| now.leader_epoch.to_string()),
        after.map_or("-".to_owned(), |now| ids(&now.replicas)),
        after.map_or("-".to_owned(), |now| ids(&now.isr)),
        step.cause.to_string(),
    ]
}

fn json(history: &History) -> Value {
    let steps = history.steps.iter().map(|step| {
        json!({
            "offset": step.place.offset.0,
            "batch": step.place.batch.0,
            "controllerEpoch": step.place.epoch.0,
            "timestamp": step.place.timestamp.0,
            "cause": step.cause.to_string(),
            "changesLeader": step.changes_leader(),
            "after": step.after.as_ref().map(partition),
        })
    });
    json!({
        "topic": &*history.topic,
        "topicId": history.id.to_string(),
        "partition": history.index.0,
        "now": history.now().map(partition),
        "leadingSince": history.leading_since().place.offset.0,
        "because": history.leading_since().cause.to_string(),
        "steps": steps.collect::<Vec<_>>(),
    })
}

fn partition(partition: &Partition) -> Value {
    let ids = |ids: &[NodeId]| ids.iter().map(|node| node.0).collect::<Vec<_>>();
    json!({
        "leader": (partition.leader != NodeId::NONE).then_some(partition.leader.0),
        "leaderEpoch": partition.leader_epoch.0,
        "partitionEpoch": partition.partition_epoch.0,
        "replicas": ids(&partition.replicas),
        "isr": ids(&partition.isr),
        "addingReplicas": ids(&partition.rare.adding_replicas),
        "removingReplicas": ids(&partition.rare.removing_replicas),
        "eligibleLeaderReplicas": ids(&partition.rare.elr),
    })
}
