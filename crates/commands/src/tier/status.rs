//! `chronik tier status`: how much of each tiered topic is local, remote and waiting, and each broker's requests.

use anyhow::{Result, ensure};
use chronik_admin::text::{size, time};
use chronik_admin::tier::{Status, TieredPartition, TieredTopic, tiered};
use chronik_admin::{Client, Topic};
use chronik_types::Millis;
use serde_json::{Value, json};

use crate::Printer;
use crate::options::candidates::topics;
use crate::options::connect::Connect;
use crate::output::print::printable;

const AMOUNTS: [&str; 5] = ["LOCAL", "REMOTE", "SEGMENTS", "LAG", "LAG TIME"];

#[derive(clap::Args)]
pub struct Arguments {
    /// Topics to show with their partitions; if none is named, one line for each tiered topic
    #[arg(add = topics())]
    names: Vec<String>,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let mut client = arguments.connect.client();
    let names: Vec<&str> = arguments.names.iter().map(String::as_str).collect();
    let topics =
        if names.is_empty() { client.retry(Client::all_topics)? } else { client.existing_topics(&names)? };
    let topics = tiered(&mut client, &topics)?;
    for name in &names {
        let is_tiered = topics.iter().any(|one| one.topic.name == *name);
        ensure!(
            is_tiered,
            "{name} is not tiered: `chronik topic alter {name} --set remote.storage.enable=true`"
        );
    }
    let status = Status::ask(&mut client, &topics.iter().map(|one| one.topic.clone()).collect::<Vec<_>>())?;
    if printer.is_json() {
        return printer.document(&document(&topics, &status));
    }
    if topics.is_empty() {
        printer.line("no topic has remote.storage.enable=true")?;
    } else if names.is_empty() {
        let headings = [&["TOPIC", "PARTITIONS"][..], &AMOUNTS, &["NOTE"]].concat();
        printer.table(&headings, topics.iter().map(|topic| topic_row(topic, &status)).collect())?;
    } else {
        let headings = [&["PARTITION", "START", "LOCAL START", "UPLOADED TO", "END"][..], &AMOUNTS].concat();
        let rows = topics.iter().flat_map(|TieredTopic { topic, .. }| {
            topic.partitions.iter().map(|partition| {
                let found = status.partition(&topic.name, partition.index);
                let offsets = found.map(|one| [one.start, one.local_start, one.uploaded_end, one.end]);
                let offsets =
                    offsets.map_or_else(|| ["-"; 4].map(String::from), |all| all.map(|at| at.to_string()));
                let name = format!("{}-{}", topic.name, partition.index);
                [name].into_iter().chain(offsets).chain(amounts(found.as_slice())).collect()
            })
        });
        printer.table(&headings, rows.collect())?;
        for tiered in &topics {
            let note = note(tiered, &status);
            if !note.is_empty() {
                printer.line(format!("{}: {}", tiered.topic.name, printable(&note)))?;
            }
        }
    }
    printer.line("")?;
    let rows = status.brokers.iter().map(|(id, answer)| {
        let (counts, note) = match answer {
            Ok(Some(state)) if state.has_store => (
                Some([state.gets, state.puts, state.deletes, state.lists, state.failures]),
                state.failure.to_string(),
            ),
            Ok(Some(_)) => (None, "has no object store".to_owned()),
            Ok(None) => (
                None,
                "reports nothing: it is Kafka or has no store, or you may not describe the cluster".into(),
            ),
            Err(error) => (None, error.to_string()),
        };
        let counts =
            counts.map_or_else(|| ["-"; 5].map(String::from), |all| all.map(|count| count.to_string()));
        [id.to_string()].into_iter().chain(counts).chain([note]).collect()
    });
    printer.table(&["BROKER", "GET", "PUT", "DELETE", "LIST", "FAILED", "NOTE"], rows.collect())
}

fn reported<'a>(topic: &Topic, status: &'a Status) -> Vec<&'a TieredPartition> {
    topic.partitions.iter().filter_map(|one| status.partition(&topic.name, one.index)).collect()
}

fn note(TieredTopic { topic, is_read_only, .. }: &TieredTopic, status: &Status) -> String {
    let found = reported(topic, status);
    let unknown = topic.partitions.len() - found.len();
    let settles_in_ms = found.iter().map(|one| one.settles_in_ms).max().unwrap_or(0);
    let notes = [
        found
            .iter()
            .any(|one| one.unlisted_offsets > 0)
            .then(|| "the catalog lacks segments: see `chronik tier verify`".to_owned()),
        status
            .failures
            .iter()
            .find(|one| *one.topic == *topic.name)
            .map(|one| format!("fails: {}", &*one.failure)),
        (settles_in_ms > 0).then(|| {
            format!(
                "local retention begins in {} s (chronik.tier.settle.ms)",
                settles_in_ms.unsigned_abs().div_ceil(1000)
            )
        }),
        is_read_only.then(|| "read-only".to_owned()),
        found
            .iter()
            .any(|one| one.restored_segments > 0)
            .then(|| "reads another cluster's objects".to_owned()),
        (unknown > 0).then(|| format!("{unknown} of its partitions not reported")),
    ];
    notes.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

fn topic_row(tiered: &TieredTopic, status: &Status) -> Vec<String> {
    let topic = &tiered.topic;
    [topic.name.clone(), topic.partitions.len().to_string()]
        .into_iter()
        .chain(amounts(&reported(topic, status)))
        .chain([note(tiered, status)])
        .collect()
}

/// Returns the cells under [`AMOUNTS`].
fn amounts(partitions: &[&TieredPartition]) -> [String; 5] {
    let Some(lag_ms) = partitions.iter().map(|one| one.lag_ms).max() else {
        return ["-"; 5].map(String::from);
    };
    let sum =
        |of: fn(&TieredPartition) -> i64| partitions.iter().map(|one| of(one).unsigned_abs()).sum::<u64>();
    [
        size(sum(|one| one.local_bytes)),
        size(sum(|one| one.remote_bytes)),
        sum(|one| one.segments.into()).to_string(),
        size(sum(|one| one.lag_bytes)),
        time::age(Millis(0), Millis(lag_ms)),
    ]
}

fn document(topics: &[TieredTopic], status: &Status) -> Value {
    let topics = topics.iter().map(|TieredTopic { topic, is_read_only, .. }| {
        let partitions =
            topic.partitions.iter().map(|partition| match status.partition(&topic.name, partition.index) {
                None => json!({ "partition": partition.index }),
                Some(one) => json!({
                    "partition": partition.index,
                    "start": one.start.0,
                    "localStart": one.local_start.0,
                    "uploadedEnd": one.uploaded_end.0,
                    "end": one.end.0,
                    "localBytes": one.local_bytes,
                    "remoteBytes": one.remote_bytes,
                    "segments": one.segments,
                    "restoredSegments": one.restored_segments,
                    "lagBytes": one.lag_bytes,
                    "lagMs": one.lag_ms,
                    "unlistedOffsets": one.unlisted_offsets,
                    "settlesInMs": one.settles_in_ms,
                }),
            });
        json!({ "name": topic.name, "readOnly": is_read_only, "partitions": partitions.collect::<Vec<_>>() })
    });
    let brokers = status.brokers.iter().map(|(id, answer)| match answer {
        Ok(Some(state)) if state.has_store => json!({
            "id": id.0,
            "gets": state.gets,
            "puts": state.puts,
            "deletes": state.deletes,
            "lists": state.lists,
            "failures": state.failures,
            "error": Some(&*state.failure).filter(|failure| !failure.is_empty()),
        }),
        _ => json!({ "id": id.0, "error": answer.as_ref().err().map(ToString::to_string) }),
    });
    json!({ "topics": topics.collect::<Vec<_>>(), "brokers": brokers.collect::<Vec<_>>() })
}
