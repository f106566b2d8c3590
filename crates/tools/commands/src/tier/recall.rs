//! `chronik tier recall`: copies a topic's remote records back to the disks of all its replicas.
//!
//! The brokers do the copying, as long as the topic's uploads are off and it is marked for recall. The command only
//! makes these two changes and polls until every replica has the whole log, so it can be interrupted and run again.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use chronik_admin::text::{counted, size};
use chronik_admin::tier::{self, ENABLE_KEY, TierState, TieredTopic, tiered};
use chronik_admin::{Client, Owner, Topic, note, platform};
use chronik_log::staging_room;
use chronik_types::{NodeId, PartitionIndex, SortedMap, SortedSet};
use chronik_wire::messages::describe_log_dirs_request::DescribableLogDirTopic;
use chronik_wire::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use serde_json::json;

use crate::Printer;
use crate::options::candidates::topics;
use crate::options::connect::Connect;
use crate::terminal::progress::Progress;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const DESCRIBE_VERSION_MAX: i16 = 5;
const COPY_DISABLE: &str = "remote.log.copy.disable";
/// The Kafka settings that stop a topic's uploads, and keep local retention from deleting the recalled segments.
const KEEP_LOCAL: [(&str, Option<&str>); 3] =
    [(COPY_DISABLE, Some("true")), ("local.retention.ms", Some("-2")), ("local.retention.bytes", Some("-2"))];
const DISABLE: [(&str, Option<&str>); 3] =
    [(ENABLE_KEY, Some("false")), ("remote.log.delete.on.disable", Some("true")), (COPY_DISABLE, None)];

#[derive(clap::Args)]
pub struct Arguments {
    /// Name of the topic
    #[arg(add = topics())]
    topic: String,
    /// When every replica has all records, switch tiering off for the topic and delete its objects
    #[arg(long)]
    disable: bool,
    /// End a recall and resume uploads; set the local retention again afterwards
    #[arg(long, conflicts_with = "disable")]
    cancel: bool,
    #[command(flatten)]
    connect: Connect,
}

/// What the replicas of a topic report.
#[derive(Debug, Default, PartialEq, Eq)]
struct Survey {
    replicas: usize,
    recalled: usize,
    missing_bytes: u64,
    /// What keeps the recall from finishing.
    obstacles: SortedSet<String>,
}

/// Runs `chronik tier recall`.
///
/// # Errors
/// There is no such topic, a replica cannot take its records, or the cluster refuses a change.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let name = &arguments.topic;
    let mut client = arguments.connect.client();
    let topic = client.topic(name, false)?;
    let Some(TieredTopic { is_read_only, .. }) = tiered(&mut client, std::slice::from_ref(&topic))?.pop()
    else {
        client.set_recall(topic.id, false)?;
        return report(printer, name, "not tiered", "tiering is off, so there is nothing to recall");
    };
    ensure!(!is_read_only, "topic {name} follows a bucket: finish `chronik tier restore` first");
    if arguments.cancel {
        client.set_recall(topic.id, false)?;
        alter(&mut client, name, &[(COPY_DISABLE, None)]).with_context(|| {
            format!(
                "the recall has ended, but uploads are still off. Resume them with `chronik topic alter {name} --set \
                 {COPY_DISABLE}=false --set local.retention.ms=MS`"
            )
        })?;
        return report(printer, name, "cancelled", "uploads resume; set its local retention again");
    }
    let first = survey(&mut client, &topic)?;
    if !first.obstacles.is_empty() && !client.is_recalled(topic.id)? {
        let obstacles = Vec::from_iter(first.obstacles).join("\n  ");
        bail!("topic {name} cannot be recalled now, and nothing was changed:\n  {obstacles}");
    }
    alter(&mut client, name, &KEEP_LOCAL)?;
    let bytes = size(first.missing_bytes);
    let replicas = counted(first.replicas, "replica");
    printer.line(format!("topic {name}: uploads are off; copying {bytes} to {replicas}"))?;
    printer.flush()?;
    wait(&mut client, &topic, first.missing_bytes)?;
    if !arguments.disable {
        let text =
            "every replica has all records. Add --disable to switch tiering off and delete the objects";
        return report(printer, name, "recalled", text);
    }
    alter(&mut client, name, &DISABLE)?;
    client.set_recall(topic.id, false)?;
    report(
        printer,
        name,
        "disabled",
        "every replica has all records; tiering is off, and the objects will be deleted",
    )
}

fn report(printer: &mut Printer, name: &str, state: &str, text: &str) -> Result<()> {
    printer.document(&json!({ "topic": name, "state": state }))?;
    printer.line(format!("topic {name}: {text}"))
}

/// Waits until all replicas are in sync and have the whole log. Each new obstacle is printed to stderr.
fn wait(client: &mut Client, topic: &Topic, bytes: u64) -> Result<()> {
    let mut progress = Progress::new(Some(bytes));
    let mut told = SortedSet::new();
    loop {
        // Mark the topic again in each round, in case a concurrent command has overwritten the list of recalled topics.
        client.set_recall(topic.id, true)?;
        let now = survey(client, topic)?;
        if now.recalled == now.replicas && now.obstacles.is_empty() {
            progress.finish();
            return Ok(());
        }
        if now.obstacles.is_empty() {
            progress.add(0, bytes.saturating_sub(now.missing_bytes).saturating_sub(progress.bytes()));
        }
        now.obstacles.difference(&told).for_each(|obstacle| note!("waiting: {obstacle}"));
        told = now.obstacles;
        platform::sleep(POLL_INTERVAL);
    }
}

fn survey(client: &mut Client, known: &Topic) -> Result<Survey> {
    let topic = client.topic(&known.name, false)?;
    ensure!(topic.id == known.id, "topic {} was deleted and created again", topic.name);
    let mut survey = Survey::default();
    let mut brokers = SortedMap::<i32, Vec<PartitionIndex>>::new();
    for partition in &topic.partitions {
        for &broker in &partition.replicas {
            survey.replicas += 1;
            brokers.entry(broker).or_default().push(PartitionIndex(partition.index));
            if !partition.isr.contains(&broker) {
                survey.obstacles.insert(format!("broker {broker} has a replica that is not in sync"));
            }
        }
    }
    for (broker, partitions) in brokers {
        let wanted = [(topic.name.clone(), partitions.iter().map(|index| index.0).collect())];
        let asked = DescribableLogDirTopic { topic: topic.name.as_str().into(), partitions };
        let request = DescribeLogDirsRequest { topics: Some(vec![asked]) };
        let dirs = client.call_node(NodeId(broker), DESCRIBE_VERSION_MAX, |_| request);
        match dirs.and_then(|dirs| Ok((dirs, tier::describe(client, NodeId(broker), wanted.into())?))) {
            Ok((dirs, tier)) => survey.add(broker, &dirs, tier),
            Err(error) => drop(survey.obstacles.insert(format!("broker {broker} does not answer: {error}"))),
        }
    }
    Ok(survey)
}

impl Survey {
    fn add(&mut self, broker: i32, response: &DescribeLogDirsResponse, tier: Option<TierState>) {
        let mut obstacle = |text: String| self.obstacles.insert(format!("broker {broker} {text}"));
        if !response.error_code.is_none() {
            obstacle(format!("does not describe its disks: {}", response.error_code));
            return;
        }
        let Some(tier) = tier.filter(|tier| tier.has_store) else {
            obstacle("does not run Chronik with tiered storage".to_owned());
            return;
        };
        let mut missing = SortedMap::new();
        for replica in &tier.replicas {
            self.recalled += usize::from(replica.is_recalled);
            let bytes = u64::try_from(replica.missing_bytes).ok();
            if bytes.is_none() {
                obstacle("is still loading the list of remote segments".to_owned());
            }
            if !replica.failure.is_empty() {
                obstacle(format!("cannot copy partition {}: {}", replica.partition_index, replica.failure));
            }
            missing.insert(replica.partition_index, bytes.unwrap_or(0));
        }
        for dir in &response.results {
            let here = dir.topics.iter().flat_map(|topic| &topic.partitions).filter(|one| !one.is_future_key);
            let needed: u64 = here.filter_map(|one| missing.get(&one.partition_index)).sum();
            self.missing_bytes += needed;
            let [free, total] = [dir.usable_bytes, dir.total_bytes].map(|bytes| bytes.max(0).cast_unsigned());
            let room = staging_room(free, total);
            if needed > room {
                obstacle(format!("needs {} in {}, and can spare {}", size(needed), dir.log_dir, size(room)));
            }
        }
    }
}

fn alter(client: &mut Client, topic: &str, changes: &[(&str, Option<&str>)]) -> Result<()> {
    let changes = changes.iter().map(|(key, value)| ((*key).to_owned(), value.map(str::to_owned)));
    Ok(client.alter_settings(&[(Owner::Topic(topic.to_owned()), changes.collect())])?)
}
