//! `chronik topic describe`: partitions with their leaders and offsets, and the topic's config overrides.

use anyhow::Result;
use chronik_admin::mirror::{self, MirroredTopic};
use chronik_admin::schedule::Schedule;
use chronik_admin::table::Table;
use chronik_admin::view;
use chronik_admin::{
    At, Client, Error, FoundOffsets, Owner, Partition, Source, Topic, Wanted, led_partitions, note,
};
use serde_json::{Value, json};

use crate::Printer;
use crate::options::candidates::topics;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    /// Names of the topics; all but Kafka's internal ones if none is named
    #[arg(add = topics())]
    names: Vec<String>,
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    let topics = if arguments.names.is_empty() {
        client.retry(Client::all_topics)?.into_iter().filter(|topic| !topic.is_internal).collect()
    } else {
        client.existing_topics(&arguments.names.iter().map(String::as_str).collect::<Vec<_>>())?
    };
    let hidden = client.topics_with_hidden_settings(&topics)?;
    let visible = topics.iter().filter(|topic| !hidden.contains(&topic.name));
    let owners: Vec<Owner> = visible.map(|topic| Owner::Topic(topic.name.clone())).collect();
    let mut settings = client.settings_of(&owners, None)?.into_iter();
    let [starts, ends] = offsets(&mut client, &topics)?;
    let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
    let schedules = Schedule::concerning(&client, &names);
    let tables = Table::concerning(&client, &names);
    let (mirrored, _) = mirror::mirrored(&mut client, &topics)?;
    let mut documents = Vec::new();
    for (at, topic) in topics.iter().enumerate() {
        let is_visible = !hidden.contains(&topic.name);
        let mut configs = if is_visible { settings.next().unwrap_or_default() } else { Vec::new() };
        configs.retain(|setting| setting.source == Source::Topic);
        let mirrored = mirrored.iter().find(|one| one.topic.id == topic.id).map(|one| &one.of);
        let mirrored = mirrored.filter(|of| of.state.is_read_only());
        let configs =
            configs.iter().map(|setting| (&setting.name, setting.value.as_deref().unwrap_or_default()));
        let start = |partition: &Partition| *starts.get(&(topic.name.clone(), partition.index))?;
        let end = |partition: &Partition| *ends.get(&(topic.name.clone(), partition.index))?;
        let partitions = view::topics::partitions(topic, &start, &end);
        if printer.is_json() {
            documents.push(json!({
                "name": topic.name,
                "id": topic.id.to_string(),
                "internal": topic.is_internal,
                "configs": is_visible.then(|| configs.collect::<Value>()),
                "partitions": partitions,
            }));
            continue;
        }
        printer.line(format!("{}topic    {}", if at > 0 { "\n" } else { "" }, topic.name))?;
        printer.line(format!("id       {}", topic.id))?;
        if let Some(MirroredTopic { mirror, state, .. }) = mirrored {
            printer.line(format!("mirror   {mirror}, {state}; see `chronik mirror describe {mirror}`"))?;
        }
        for line in schedules.iter().filter_map(|schedule| role(schedule, &topic.name)) {
            printer.line(line)?;
        }
        for table in tables.iter().filter(|table| table.status.topic == topic.name) {
            printer.line(format!(
                "table    {}; see `chronik table describe {}`",
                table.summary(),
                table.status.name
            ))?;
        }
        if !is_visible {
            printer.line("configs  unknown: they need the right DescribeConfigs on the topic")?;
        }
        for (at, (key, value)) in configs.enumerate() {
            printer.line(format!("{}  {key}={value}", if at == 0 { "configs" } else { "       " }))?;
        }
        printer.rows(&partitions)?;
    }
    printer.document(&documents)
}

/// Returns the line that describes the topic `name` as this schedule or as its target. `None` if it is neither.
fn role(schedule: &Schedule, name: &str) -> Option<String> {
    let role = if schedule.name() == name {
        format!("schedule of {}", schedule.target)
    } else {
        (schedule.target == name).then(|| format!("target   of {}", schedule.name()))?
    };
    Some(format!("{role}, {}; see `chronik schedule describe {}`", schedule.undelivered(), schedule.name()))
}

/// Returns the first and the end offsets. A partition whose leader is missing or unreachable has none.
fn offsets(client: &mut Client, topics: &[Topic]) -> Result<[FoundOffsets; 2], Error> {
    let mut wanted = Wanted::new();
    for (leader, led) in led_partitions(topics) {
        match client.reach(leader) {
            Ok(()) => {
                for (topic, indexes) in led {
                    wanted.entry(topic).or_default().extend(indexes);
                }
            }
            Err(error) => note!("no offsets of the partitions that node {leader} leads: {error}"),
        }
    }
    Ok([client.every_offset(&wanted, At::Beginning)?, client.every_offset(&wanted, At::End)?])
}
