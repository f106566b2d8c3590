//! `chronik tier restore`: gives a running cluster the topics of another from their bucket, or lets it follow them.
//!
//! No records are copied, and the bucket is only read. Topics are read-only until everything else is done, so an
//! interrupted restore is continued by running it again, and following is a restore that repeats its first part
//! (docs/design/tier-restore.md).

mod contents;
mod fill;
mod ids;
mod missing;
mod promote;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use chronik_admin::Error;
use chronik_admin::text::{counted, format_error, size, time};
use chronik_net::clock;
use chronik_tier::METADATA_TOPIC;
use chronik_tier::bucket::Bucket;
use chronik_tier::restore::Restorable;
use chronik_types::{Millis, Offset};
use serde_json::json;
use tokio::runtime::Runtime;

use super::source::{Source, runtime};
use crate::Printer;
use crate::options::connect::Connect;
use crate::output::print::printable;
pub(super) use contents::choose;
use contents::{Contents, Reader, SourceTopic};
use fill::Target;
use promote::Groups;

#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    selection: Selection,
    /// Replicas of each partition [default: as before, but at most the number of brokers]
    #[arg(long, value_name = "N")]
    replication_factor: Option<i16>,
    /// Only show what the bucket has; needs no cluster
    #[arg(long, conflicts_with = "follow")]
    dry_run: bool,
    /// Keep the topics read-only and follow the bucket until stopped; a run without this makes them writable
    #[arg(long)]
    follow: bool,
    /// With --follow: the pause between two looks at the bucket
    #[arg(long, value_name = "DURATION", default_value = "60s", requires = "follow", value_parser = time::duration)]
    interval: Duration,
    #[command(flatten)]
    connect: Connect,
}

/// Which part of the bucket is restored.
#[derive(clap::Args)]
struct Selection {
    /// Only this topic; may be repeated
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,
    /// The id of the cluster to restore, if several have saved their state under this prefix
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    cluster: Option<String>,
    /// Use only the segments, as for a bucket that Kafka wrote; deleted topics and records may return
    #[arg(long, conflicts_with = "cluster")]
    ignore_saved: bool,
    /// Leave out damaged segments, and begin each partition after its last hole [default: restore no such topic]
    #[arg(long)]
    accept_holes: bool,
    /// Leave the schema registry as it is; restored records that name a schema may then be decoded with another
    #[arg(long)]
    skip_schemas: bool,
}

impl Selection {
    fn includes(&self, topic: &str) -> bool {
        self.topic.is_empty() || self.topic.iter().any(|name| name == topic)
    }
}

/// What became of a topic.
#[derive(Clone, PartialEq, Eq)]
enum Outcome {
    Planned,
    Restored,
    /// It was not tiered, so it is created without records.
    Empty,
    Exists,
    /// A read-only topic got segments or a start.
    Advanced,
    Deleted,
    Failed(String),
}

impl Outcome {
    fn text(&self) -> &str {
        match self {
            Outcome::Planned => "can be restored",
            Outcome::Restored => "restored",
            Outcome::Empty => "empty: it was not tiered",
            Outcome::Exists => "left alone: it exists",
            Outcome::Advanced => "follows",
            Outcome::Deleted => "deleted, like the original",
            Outcome::Failed(_) => "failed",
        }
    }
}

/// Prints each warning once, and again only after a pass without it.
#[derive(Default)]
struct Warnings {
    earlier: BTreeSet<String>,
    current: BTreeSet<String>,
}

impl Warnings {
    fn add(&mut self, text: impl Into<String>) {
        let text = text.into();
        if !self.earlier.contains(&text) && !self.current.contains(&text) {
            eprintln!("warning: {}", printable(&text));
        }
        self.current.insert(text);
    }

    fn missing(&mut self, partition: &str, Range { start, end }: &Range<Offset>) {
        self.add(format!(
            "{partition} begins at offset {end}: of those from {start} on, the bucket lacks some. `chronik tier cat` \
             reads the rest"
        ));
    }
}

struct Restore<'a> {
    arguments: &'a Arguments,
    runtime: Runtime,
    bucket: Bucket,
    reader: Reader,
    warnings: Warnings,
}

/// Runs `chronik tier restore`.
///
/// # Errors
/// The bucket or the cluster fails, or some topic was not restored. With `--follow`, only in the first pass.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let runtime = runtime()?;
    let bucket = arguments.source.bucket()?;
    let reader = Reader::new(bucket.clone());
    let mut restore = Restore { arguments, runtime, bucket, reader, warnings: Warnings::default() };
    if arguments.dry_run {
        return restore.show(printer);
    }
    let mut target = Target::new(arguments)?;
    if !arguments.follow {
        return restore.finish(&mut target, printer);
    }
    restore.follow(&mut target, true, printer)?;
    loop {
        thread::sleep(arguments.interval);
        restore.warnings.earlier = std::mem::take(&mut restore.warnings.current);
        match restore.follow(&mut target, false, printer) {
            Err(error) if crate::output::print::is_broken_pipe(&error) => return Err(error),
            Err(error) => restore.warnings.add(format!("{}; trying again", format_error(&error))),
            Ok(()) => {}
        }
    }
}

impl Restore<'_> {
    /// Reads the bucket. With `is_first`, fails unless it has what was asked for.
    fn read(&mut self, target: Option<&mut Target<'_>>, is_first: bool) -> Result<Contents> {
        let own = match target.map(|target| target.client.existing_topics(&[METADATA_TOPIC])) {
            None | Some(Err(Error::MissingTopic { .. })) => None,
            Some(topics) => Some(topics?[0].id),
        };
        let selection = &self.arguments.selection;
        let contents = self.runtime.block_on(self.reader.read(selection, own, &mut self.warnings))?;
        for name in selection.topic.iter().filter(|_| is_first) {
            ensure!(
                contents.topics.contains_key(name),
                "the bucket has no topic {name}; --dry-run alone lists all"
            );
        }
        let is_known = contents.saved.is_some() || !contents.topics.is_empty();
        ensure!(is_known || !is_first, "the bucket has nothing under the prefix `{}`", contents.prefix);
        if let Some(saved) = &contents.saved {
            missing::warn(&saved.topics.unsaved, &mut self.warnings);
        }
        Ok(contents)
    }

    /// Reads the bucket, and keeps the cluster from giving out the ids that its records carry.
    fn begin(&mut self, target: &mut Target<'_>, is_first: bool) -> Result<Contents> {
        let contents = self.read(Some(target), is_first)?;
        ids::skip_producer_ids(&mut target.client, &contents)?;
        if let Some(registry) = &contents.registry {
            ids::restore_schemas(target, registry, &mut self.warnings)?;
        }
        Ok(contents)
    }

    fn show(&mut self, printer: &mut Printer) -> Result<()> {
        let contents = self.read(None, true)?;
        let mut outcomes = BTreeMap::new();
        for (name, topic) in &contents.topics {
            for (index, missing) in
                topic.partitions.iter().filter_map(|(at, one)| Some((at, one.missing.as_ref()?)))
            {
                self.warnings.missing(&format!("{name}-{index}"), missing);
            }
            outcomes
                .insert(name.clone(), if topic.saved.is_tiered { Outcome::Planned } else { Outcome::Empty });
        }
        report(&contents, &outcomes, &Groups::of(&contents, |_| true), printer)
    }

    fn finish(&mut self, target: &mut Target<'_>, printer: &mut Printer) -> Result<()> {
        let (contents, mut outcomes) = (self.begin(target, true)?, BTreeMap::new());
        let mut topics = target.prepare(&contents, &mut outcomes)?;
        target.fill(&contents, &topics, &mut outcomes, &mut self.warnings)?;
        topics.retain(|topic| !matches!(outcomes.get(&topic.name), Some(Outcome::Failed(_))));
        outcomes.extend(topics.iter().map(|topic| (topic.name.clone(), Outcome::Restored)));
        promote::end_transactions(target, (&self.bucket, &self.runtime), &topics, &mut self.warnings)?;
        let is_kept = |(name, outcome): (&String, &Outcome)| {
            *outcome == Outcome::Exists && contents.topics[name].saved.is_tiered
        };
        if outcomes.iter().any(is_kept) {
            self.warnings
                .add("if remote records of a topic that exists cannot be read, run `chronik tier rebuild`");
        }
        let groups = Groups::of(&contents, |topic| outcomes.get(topic) == Some(&Outcome::Restored));
        // A run that restores no topic must not bring back settings that were removed since.
        let takes_all = self.arguments.selection.topic.is_empty() && !topics.is_empty();
        for (group, settings) in contents.saved.iter().flat_map(|saved| &saved.topics.group_settings) {
            if takes_all || groups.contains(group) {
                promote::configure(&mut target.client, group, settings, &mut self.warnings);
            }
        }
        groups.restore(&mut target.client, &mut self.warnings)?;
        promote::make_writable(target, &contents, &topics)?;
        report(&contents, &outcomes, &groups, printer)?;
        printer.flush()?;
        let failures = outcomes.values().filter_map(|outcome| match outcome {
            Outcome::Failed(why) => Some(format!("\n  {why}")),
            _ => None,
        });
        let failures: Vec<String> = failures.collect();
        ensure!(
            failures.is_empty(),
            "{} not restored:{}",
            counted(failures.len(), "topic"),
            failures.concat()
        );
        Ok(())
    }

    /// Makes one pass, and prints a line for each topic that changed; in the first pass, for each.
    fn follow(&mut self, target: &mut Target<'_>, is_first: bool, printer: &mut Printer) -> Result<()> {
        let (contents, mut outcomes) = (self.begin(target, is_first)?, BTreeMap::new());
        let topics = target.prepare(&contents, &mut outcomes)?;
        outcomes
            .extend(topics.iter().filter(|_| is_first).map(|topic| (topic.name.clone(), Outcome::Advanced)));
        target.fill(&contents, &topics, &mut outcomes, &mut self.warnings)?;
        for (name, outcome) in &outcomes {
            let topic = contents.topics.get(name);
            match outcome {
                Outcome::Failed(why) => self.warnings.add(why),
                Outcome::Exists => {
                    self.warnings.add(format!("{name} is not followed: another topic has this name"));
                }
                _ if printer.is_json() => printer.item(&document(name, topic, outcome))?,
                _ => {
                    let offsets =
                        topic.map(|topic| format!(", {} offsets", totals(topic).2)).unwrap_or_default();
                    let now = time::format(clock::now());
                    printer.line(format!("{now}  {}  {}{offsets}", printable(name), outcome.text()))?;
                }
            }
        }
        printer.flush()
    }
}

/// Returns a topic's segments, bytes and offsets.
fn totals(topic: &SourceTopic) -> (usize, u64, i64) {
    let all = || topic.partitions.values().filter(|one| one.start < one.end);
    let offsets = all().fold(0, |sum: i64, one| sum.saturating_add(one.end.0 - one.start.0));
    (all().map(|one| one.segments.len()).sum(), all().map(Restorable::size_bytes).sum(), offsets)
}

fn document(name: &str, topic: Option<&SourceTopic>, outcome: &Outcome) -> serde_json::Value {
    let ranges = topic.into_iter().flat_map(|topic| &topic.partitions);
    let ranges =
        ranges.map(|(index, one)| json!({ "partition": index, "start": one.start.0, "end": one.end.0 }));
    let (segments, bytes, _) = topic.map(totals).unwrap_or_default();
    json!({
        "name": name,
        "result": outcome.text(),
        "partitions": topic.map(|topic| topic.saved.partitions),
        "segments": segments,
        "bytes": bytes,
        "offsets": ranges.collect::<Vec<_>>(),
    })
}

fn report(
    contents: &Contents,
    outcomes: &BTreeMap<String, Outcome>,
    groups: &Groups<'_>,
    printer: &mut Printer,
) -> Result<()> {
    let saved_at = contents.saved.as_ref().map(|saved| saved.time);
    let schemas = contents.registry.as_ref().map(|registry| ids::history(registry.schemas.as_ref()).counts());
    if printer.is_json() {
        let topics =
            outcomes.iter().map(|(name, outcome)| document(name, contents.topics.get(name), outcome));
        return printer.document(&json!({
            "savedAt": saved_at,
            "groups": groups.consumers.len(),
            "shareGroups": groups.shares.len(),
            "schemaVersions": schemas.map(|(_, versions)| versions),
            "topics": topics.collect::<Vec<_>>(),
        }));
    }
    let rows = outcomes.iter().map(|(name, outcome)| {
        let topic = contents.topics.get(name);
        let (segments, bytes, offsets) = topic.map(totals).unwrap_or_default();
        let partitions = topic.map_or(0, |topic| topic.saved.partitions).to_string();
        vec![
            name.clone(),
            partitions,
            segments.to_string(),
            size(bytes),
            offsets.to_string(),
            outcome.text().into(),
        ]
    });
    printer.table(&["TOPIC", "PARTITIONS", "SEGMENTS", "SIZE", "OFFSETS", "RESULT"], rows.collect())?;
    if let Some((subjects, versions)) = schemas {
        printer.line(format!(
            "schemas: {} of {}",
            counted(versions, "version"),
            counted(subjects, "subject")
        ))?;
    }
    let Some(at) = saved_at else { return Ok(()) };
    let shares = match groups.shares.len() {
        0 => String::new(),
        count => format!(" and {}", counted(count, "share group")),
    };
    let consumers = counted(groups.consumers.len(), "group");
    printer.line(format!("offsets of {consumers}{shares}, as saved at {}", time::format(Millis(at))))
}
