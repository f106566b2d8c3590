//! `chronik topic list`: all topics with their metadata and size.

use std::collections::BTreeMap;

use anyhow::Result;
use chronik_admin::admin::facts::brokers;
use chronik_admin::admin::sizes::sizes;
use chronik_admin::text::size;
use chronik_admin::{Client, Topic};
use serde_json::json;

use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    /// Show Kafka's internal topics too, such as __consumer_offsets
    #[arg(long)]
    internal: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let mut client = arguments.connect.client();
    let mut topics = client.retry(Client::all_topics)?;
    topics.retain(|topic| arguments.internal || !topic.is_internal);
    let sizes = sizes(&mut client, &topics);
    if printer.is_json() {
        return printer.document(&topics.iter().map(|topic| json(topic, &sizes)).collect::<Vec<_>>());
    }
    if topics.is_empty() {
        return printer.line(if client.retry(brokers)?.is_all_allowed {
            "no topics; create one with `chronik topic create NAME`"
        } else {
            "no topics that you may describe; there may be others"
        });
    }
    let rows = topics.iter().map(|topic| row(topic, &sizes));
    printer.table(&["TOPIC", "PARTITIONS", "REPLICAS", "SIZE", "ID"], rows.collect())
}

fn replicas(topic: &Topic) -> usize {
    topic.partitions.first().map_or(0, |partition| partition.replicas.len())
}

fn row(topic: &Topic, sizes: &BTreeMap<String, u64>) -> Vec<String> {
    vec![
        topic.name.clone(),
        topic.partitions.len().to_string(),
        replicas(topic).to_string(),
        sizes.get(&topic.name).map_or_else(|| "-".to_owned(), |bytes| size(*bytes)),
        topic.id.to_string(),
    ]
}

fn json(topic: &Topic, sizes: &BTreeMap<String, u64>) -> serde_json::Value {
    json!({
        "name": topic.name,
        "id": topic.id.to_string(),
        "partitions": topic.partitions.len(),
        "replicationFactor": replicas(topic),
        "bytes": sizes.get(&topic.name),
        "internal": topic.is_internal,
    })
}
