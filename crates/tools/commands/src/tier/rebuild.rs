//! `chronik tier rebuild`: adds segments to the cluster's catalog that are in the bucket but missing from the catalog.
//!
//! This is needed if the catalog was lost, or after a restore if the original cluster has since merged the restored
//! segments into new ones. The bucket is only read, and the order of the reads makes it safe for the cluster to keep
//! uploading and deleting. The catalog is read after the listing, so it includes every upload that is still running.
//! The manifests are read last, so a segment that was deleted in the meantime has no manifest and is not added.

use anyhow::{Context, Result, ensure};
use chronik_admin::records::{CatalogReader, write_catalog};
use chronik_admin::text::{counted, named};
use chronik_admin::tier::{TieredTopic, tiered};
use chronik_admin::{At, Client, Topic, by_topic, note, platform};
use chronik_tier::bucket::Bucket;
use chronik_tier::restore::{self, InBucket, Rebuild, Saved, Survey};
use chronik_tier::{PartitionId, SegmentId, SegmentState};
use chronik_types::{Offset, PartitionIndex, SortedSet};
use serde_json::json;

use super::catalog::{check_store, holes};
use super::source::Source;
use crate::Printer;
use crate::options::candidates::topics;
use crate::options::connect::Connect;
use crate::output::print::printable;

#[derive(clap::Args)]
pub struct Arguments {
    /// Only this topic [default: all tiered topics]
    #[arg(add = topics())]
    topic: Option<String>,
    #[command(flatten)]
    source: Source,
    /// Only show what would be entered
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: Connect,
}

/// What is to be done for one partition.
pub struct Plan {
    pub partition: PartitionId,
    pub changes: Rebuild,
    /// The offset ranges that remain unreadable after the changes.
    holes: Vec<String>,
    is_compacted: bool,
}

/// Runs `chronik tier rebuild`.
///
/// # Errors
/// The bucket or the cluster fails, or some records are neither in the bucket nor on the leader's disk.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let bucket = arguments.source.bucket()?;
    let plans = plan(&bucket, &mut arguments.connect.client(), arguments.topic.as_deref())?;
    if !arguments.dry_run {
        let now = platform::now();
        write_catalog(
            &arguments.connect.client(),
            plans.iter().flat_map(|plan| plan.changes.records(now)).collect(),
        )?;
    }
    let changed: Vec<&Plan> = plans.iter().filter(|plan| plan.changes != Rebuild::default()).collect();
    let holes: Vec<&String> = plans.iter().flat_map(|plan| &plan.holes).collect();
    let partitions = changed.iter().map(|plan| {
        json!({
            "topic": &*plan.partition.topic,
            "partition": plan.partition.index.0,
            "entered": plan.changes.additions.len(),
            "replaced": plan.changes.removals.len(),
        })
    });
    printer.document(&json!({ "partitions": partitions.collect::<Vec<_>>(), "holes": holes }))?;
    holes.iter().try_for_each(|hole| printer.line(format!("hole: {}", printable(hole))))?;
    let segments = counted(changed.iter().map(|plan| plan.changes.additions.len()).sum(), "segment");
    let verb = if arguments.dry_run { "would enter" } else { "entered" };
    printer.line(format!("{verb} {segments} of {} into the catalog", counted(changed.len(), "partition")))?;
    printer.flush()?;
    let replaced = || changed.iter().filter(|plan| !plan.changes.removals.is_empty());
    if replaced().next().is_some() {
        note!(
            "warning: the cluster that these topics were restored from still replaces its objects. `chronik tier \
             recall` ends the dependence on them"
        );
    }
    let compacted: Vec<_> =
        replaced().filter(|plan| plan.is_compacted).map(|plan| plan.partition.to_string()).collect();
    if !compacted.is_empty() {
        note!(
            "warning: keys that the original cluster has written again since the restore may be missing in {}",
            named(&compacted)
        );
    }
    ensure!(
        holes.is_empty(),
        "the bucket lacks some records. Put their objects back from a backup or an earlier version and run the command \
         again, or delete the records up to their end with kafka-delete-records.sh"
    );
    Ok(())
}

/// Compares the catalog of all tiered topics, or of one, with the bucket.
///
/// # Errors
/// The bucket or the cluster fails, or the bucket is not the cluster's.
pub fn plan(bucket: &Bucket, client: &mut Client, topic: Option<&str>) -> Result<Vec<Plan>> {
    let topics = match topic {
        Some(name) => client.existing_topics(&[name])?,
        None => client.retry(Client::all_topics)?,
    };
    let topics = tiered(client, &topics)?;
    let plain: Vec<Topic> = topics.iter().map(|one| one.topic.clone()).collect();
    let partitions =
        by_topic(plain.iter().flat_map(|topic| topic.partitions.iter().map(|one| (&*topic.name, one.index))));
    let local_starts = client.every_offset(&partitions, At::LocalBeginning)?;
    let mut catalog = CatalogReader::default();
    catalog.catch_up(client)?;
    let settled: SortedSet<SegmentId> =
        catalog.all().filter(|one| one.state == SegmentState::CopyFinished).map(|one| one.id).collect();
    let listing = client.block_on(bucket.list(topic)).context("list the bucket")?;
    client.block_on(check_store(bucket, &listing, &catalog, &plain))?;
    catalog.catch_up(client)?;
    let starts = client.every_offset(&partitions, At::Beginning)?;
    let mut saved = Saved::default();
    // Merge the saved state of all clusters. A cluster whose catalog was recreated saves its state under a new name,
    // but keeps its topic ids.
    let clusters = client.block_on(restore::load(bucket)).context("read the saved state")?;
    for cluster in clusters.into_values() {
        saved.merge(cluster);
    }
    let mut survey = Survey::new(bucket, topic.is_some(), saved).with_listing(topic, listing);
    let mut plans = Vec::new();
    for TieredTopic { topic, is_compacted, .. } in &topics {
        for index in topic.partitions.iter().map(|one| one.index) {
            let key = (topic.name.clone(), index);
            let partition = PartitionId {
                topic: topic.name.as_str().into(),
                topic_id: topic.id,
                index: PartitionIndex(index),
            };
            let offsets = starts.get(&key).copied().flatten().zip(local_starts.get(&key).copied().flatten());
            let (start, local_start) =
                offsets.with_context(|| format!("{partition} has no leader; try again"))?;
            let known = catalog.segments(topic.id, partition.index);
            let InBucket { unknown, mut gone } =
                client.block_on(survey.compare(&partition, &known, Offset(start)))?;
            gone.retain(|id| settled.contains(id));
            let changes = Rebuild::plan(Offset(start), &known, &gone, unknown);
            let readable = known.iter().filter(|one| !gone.contains(&one.id)).chain(&changes.additions);
            let holes = holes(&partition, readable, Offset(start)..Offset(local_start));
            plans.push(Plan { partition, changes, holes, is_compacted: *is_compacted });
        }
    }
    for error in &survey.damaged {
        note!("warning: a segment is left out: {}", printable(&error.to_string()));
    }
    Ok(plans)
}
