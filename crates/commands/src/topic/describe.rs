//! `chronik topic describe`: partitions with their leaders and offsets, and the topic's config overrides.

use anyhow::Result;
use chronik_admin::{
    At, Client, Error, FoundOffsets, Owner, Partition, Source, Topic, Wanted, led_partitions,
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
    #[command(flatten)]
    connect: Connect,
}

/// All that is shown about a topic.
struct Description<'a> {
    topic: &'a Topic,
    /// The topic's config overrides, as names and values.
    configs: Vec<(String, String)>,
    /// The first and the end offsets of all topics.
    offsets: &'a [FoundOffsets; 2],
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let mut client = arguments.connect.client();
    let topics = if arguments.names.is_empty() {
        client.retry(Client::all_topics)?.into_iter().filter(|topic| !topic.is_internal).collect()
    } else {
        client.existing_topics(&arguments.names.iter().map(String::as_str).collect::<Vec<_>>())?
    };
    let owners: Vec<Owner> = topics.iter().map(|topic| Owner::Topic(topic.name.clone())).collect();
    let settings = client.settings_of(&owners, None)?;
    let offsets = &offsets(&mut client, &topics)?;
    let descriptions = topics.iter().zip(settings).map(|(topic, settings)| {
        let own = settings.into_iter().filter(|setting| setting.source == Source::Topic);
        let configs = own.map(|setting| (setting.name, setting.value.unwrap_or_default())).collect();
        Description { topic, configs, offsets }
    });
    let descriptions: Vec<Description<'_>> = descriptions.collect();
    if printer.is_json() {
        return printer.document(&descriptions.iter().map(Description::json).collect::<Vec<_>>());
    }
    for (index, description) in descriptions.iter().enumerate() {
        if index > 0 {
            printer.line("")?;
        }
        description.print(printer)?;
    }
    Ok(())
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
            Err(error) => eprintln!("no offsets of the partitions that node {leader} leads: {error}"),
        }
    }
    Ok([client.every_offset(&wanted, At::Beginning)?, client.every_offset(&wanted, At::End)?])
}

impl Description<'_> {
    fn offsets_of(&self, partition: &Partition) -> [Option<i64>; 2] {
        let key = (self.topic.name.clone(), partition.index);
        self.offsets.each_ref().map(|offsets| offsets.get(&key).copied().flatten())
    }

    fn print(&self, printer: &mut Printer) -> Result<()> {
        printer.line(format!("topic    {}", self.topic.name))?;
        printer.line(format!("id       {}", self.topic.id))?;
        for (index, (key, value)) in self.configs.iter().enumerate() {
            printer.line(format!("{}  {key}={value}", if index == 0 { "configs" } else { "       " }))?;
        }
        let headings = ["PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "FIRST OFFSET", "END OFFSET"];
        printer.table(&headings, self.topic.partitions.iter().map(|partition| self.row(partition)).collect())
    }

    fn row(&self, partition: &Partition) -> Vec<String> {
        let ids = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let [first, end] =
            self.offsets_of(partition).map(|offset| offset.map_or("-".into(), |offset| offset.to_string()));
        vec![
            partition.index.to_string(),
            partition.leader.map_or("none".into(), |leader| leader.to_string()),
            partition.leader_epoch.to_string(),
            ids(&partition.replicas),
            ids(&partition.isr),
            first,
            end,
        ]
    }

    fn json(&self) -> Value {
        let partitions = self.topic.partitions.iter().map(|partition| {
            let [first, end] = self.offsets_of(partition);
            json!({
                "partition": partition.index,
                "leader": partition.leader.map(|leader| leader.0),
                "leaderEpoch": partition.leader_epoch,
                "replicas": partition.replicas,
                "isr": partition.isr,
                "offline": partition.offline,
                "error": (!partition.error.is_none()).then(|| partition.error.name()),
                "firstOffset": first,
                "endOffset": end,
            })
        });
        let configs = self.configs.iter().map(|(key, value)| (key.clone(), Value::from(value.as_str())));
        json!({
            "name": self.topic.name,
            "id": self.topic.id.to_string(),
            "internal": self.topic.is_internal,
            "configs": configs.collect::<serde_json::Map<_, _>>(),
            "partitions": partitions.collect::<Vec<_>>(),
        })
    }
}
