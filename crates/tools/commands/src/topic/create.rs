//! `chronik topic create`: CreateTopics (19) for one or more names.

use anyhow::Result;
use chronik_admin::text::{counted, setting};
use chronik_admin::{Client, Created, Error, NewTopic};
use chronik_types::{ErrorCode, TopicId};
use serde_json::json;

use crate::Printer;
use crate::options::connect::Connect;
use crate::output::each::{Done, each};

#[derive(clap::Args)]
pub struct Arguments {
    /// Names of the topics
    #[arg(required = true)]
    names: Vec<String>,
    /// Partitions of each topic [default: the broker's num.partitions]
    #[arg(long, short, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Replicas of each partition [default: the broker's default.replication.factor]
    #[arg(long, short, value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A setting of the topic, such as retention.ms=86400000 (may be repeated)
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = setting)]
    config: Vec<(String, String)>,
    /// Succeed if a topic already exists
    #[arg(long)]
    if_not_exists: bool,
    /// Only validate the request; create nothing
    #[arg(long)]
    dry_run: bool,
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    each(&arguments.names, printer, |name| {
        let created = create(&mut client, arguments, name)?;
        let text = text(name, created.as_ref(), arguments.dry_run);
        let existed = created.is_none();
        let known = created.or_else(|| existing(&mut client, name));
        // A broker answers a dry run with an id that no topic will ever have.
        let known = known.map(|topic| {
            if arguments.dry_run && !existed { Created { id: TopicId::ZERO, ..topic } } else { topic }
        });
        Ok(Done { document: json(name, existed, known.as_ref()), text })
    })
}

/// Creates one topic. Returns `None` if it already exists and `--if-not-exists` was given.
fn create(client: &mut Client, arguments: &Arguments, name: &str) -> Result<Option<Created>, Error> {
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: arguments.partitions,
        replication_factor: arguments.replication_factor,
        settings: arguments.config.clone(),
    };
    match client.create_topic(&topic, arguments.dry_run) {
        Err(Error::Refused { code: ErrorCode::TopicAlreadyExists, .. }) if arguments.if_not_exists => {
            Ok(None)
        }
        created => created.map(Some),
    }
}

/// Looks up a topic that already exists. Returns `None` if the user may create it but not describe it.
fn existing(client: &mut Client, name: &str) -> Option<Created> {
    let topic = client.existing_topics(&[name]).ok()?.pop()?;
    Some(Created {
        id: topic.id,
        partitions: i32::try_from(topic.partitions.len()).ok()?,
        replication_factor: i16::try_from(topic.replication_factor()).ok()?,
    })
}

/// What the broker has not reported, such as the id in a dry run, is null.
fn json(name: &str, existed: bool, known: Option<&Created>) -> serde_json::Value {
    json!({
        "name": name,
        "id": known.filter(|topic| topic.id != TopicId::ZERO).map(|topic| topic.id.to_string()),
        "existed": existed,
        "partitions": known.map(|topic| topic.partitions).filter(|count| *count > 0),
        "replicationFactor": known.map(|topic| topic.replication_factor).filter(|factor| *factor > 0),
    })
}

fn text(name: &str, created: Option<&Created>, dry_run: bool) -> String {
    match created {
        None => format!("topic {name} already exists"),
        Some(_) if dry_run => format!("topic {name} could be created"),
        Some(Created { partitions, .. }) if *partitions < 0 => format!("created topic {name}"),
        Some(Created { partitions, replication_factor, .. }) => {
            format!(
                "created topic {name}: {}, replication factor {replication_factor}",
                counted(usize::try_from(*partitions).unwrap_or(0), "partition")
            )
        }
    }
}
