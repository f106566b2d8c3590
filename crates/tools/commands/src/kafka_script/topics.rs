//! The stand-in for `kafka-topics`: it lists, describes, creates and deletes topics, and adds partitions.

use anyhow::{Context, Result, ensure};
use chronik_admin::text::setting;
use chronik_admin::{Client, Error, NewTopic, Owner, Source, Topic};
use chronik_types::ErrorCode;
use clap::{ArgGroup, Parser};
use regex::Regex;

use super::{Server, print_fields};
use crate::Printer;

#[derive(Parser)]
#[command(group(ArgGroup::new("action").required(true)))]
pub struct Arguments {
    #[arg(long, group = "action")]
    list: bool,
    #[arg(long, group = "action")]
    describe: bool,
    #[arg(long, group = "action", requires = "topic")]
    create: bool,
    #[arg(long, group = "action", requires = "topic")]
    delete: bool,
    #[arg(long, group = "action", requires = "topic", requires = "partitions")]
    alter: bool,
    /// A name for --create, and otherwise a regular expression
    #[arg(long)]
    topic: Option<String>,
    #[arg(long, conflicts_with_all = ["list", "describe", "delete"])]
    partitions: Option<i32>,
    #[arg(long, conflicts_with_all = ["list", "describe", "delete", "alter"])]
    replication_factor: Option<i16>,
    #[arg(long, conflicts_with_all = ["list", "describe", "delete", "alter"], value_parser = setting)]
    config: Vec<(String, String)>,
    #[arg(long)]
    if_not_exists: bool,
    #[arg(long)]
    if_exists: bool,
    #[arg(long)]
    exclude_internal: bool,
    #[command(flatten)]
    server: Server,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let mut client = arguments.server.connect()?;
    let given = arguments.topic.as_deref().unwrap_or(".*");
    if arguments.create {
        return create(arguments, given, &mut client, printer);
    }
    let pattern = Regex::new(&format!("^(?:{})$", given.replace(',', "|"))).context("--topic")?;
    let mut topics = client.retry(Client::all_topics)?;
    topics
        .retain(|topic| pattern.is_match(&topic.name) && !(arguments.exclude_internal && topic.is_internal));
    // Kafka has no such topic, and a script may wait until the list is not empty.
    topics.retain(|topic| topic.name != chronik_metadata::cluster::META_TOPIC);
    topics.sort_by(|one, other| one.name.cmp(&other.name));
    let may_be_none = arguments.list || arguments.if_exists || arguments.topic.is_none();
    ensure!(may_be_none || !topics.is_empty(), "the topic {given} does not exist");
    for topic in &topics {
        if arguments.describe {
            describe(topic, &mut client, printer)?;
        } else if arguments.delete {
            client.delete_topic(&topic.name)?;
        } else if let Some(count) = arguments.partitions.filter(|_| arguments.alter) {
            client.add_partitions(&topic.name, count)?;
        } else {
            printer.line(&topic.name)?;
        }
    }
    Ok(())
}

fn create(arguments: &Arguments, name: &str, client: &mut Client, printer: &mut Printer) -> Result<()> {
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: arguments.partitions,
        replication_factor: arguments.replication_factor,
        settings: arguments.config.clone(),
    };
    match client.create_topic(&topic, false) {
        Ok(_) => printer.line(format!("Created topic {name}.")),
        Err(Error::Refused { code: ErrorCode::TopicAlreadyExists, .. }) if arguments.if_not_exists => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn describe(topic: &Topic, client: &mut Client, printer: &mut Printer) -> Result<()> {
    let Topic { name, id, partitions, .. } = topic;
    let settings = client.settings_of(&[Owner::Topic(name.clone())], None)?.into_iter().flatten();
    let own = settings.filter(|setting| setting.source == Source::Topic);
    let own: Vec<_> =
        own.map(|setting| format!("{}={}", setting.name, setting.value.unwrap_or_default())).collect();
    let summary = format!(
        "Topic: {name}\tTopicId: {id}\tPartitionCount: {}\tReplicationFactor: {}\tConfigs: {}",
        partitions.len(),
        partitions.first().map_or(0, |first| first.replicas.len()),
        own.join(",")
    );
    print_fields(printer, &summary)?;
    let ids = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    for partition in partitions {
        let line = format!(
            "\tTopic: {name}\tPartition: {}\tLeader: {}\tReplicas: {}\tIsr: {}",
            partition.index,
            partition.leader.map_or("none".to_owned(), |leader| leader.to_string()),
            ids(&partition.replicas),
            ids(&partition.isr)
        );
        print_fields(printer, &line)?;
    }
    Ok(())
}
