//! `chronik tier rebuild`: enters the segments of the bucket that the cluster's catalog lacks.
//!
//! That is all of them after the catalog was lost. In a restored cluster it is those into which the original has merged
//! the restored ones. The bucket is only read, and the cluster may go on uploading and deleting meanwhile: the catalog
//! is read after the listing, so it has every upload that is still running, and manifests are read after that, so those
//! of deleted segments are gone.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use chronik_admin::records::{CatalogReader, write_catalog};
use chronik_admin::restore::{READS_MAX, choose};
use chronik_admin::text::{counted, named};
use chronik_admin::tier::{TieredTopic, tiered};
use chronik_admin::{At, Client, Topic, by_topic, note, platform};
use chronik_tier::bucket::{Bucket, Error, Listed, Listing};
use chronik_tier::restore::{self, Rebuild, Saved, SavedPartition};
use chronik_tier::{PartitionId, RemoteSegment, SegmentId, SegmentState};
use chronik_types::sorted::Entry;
use chronik_types::{Offset, PartitionIndex, SortedMap, SortedSet, TopicId};
use futures_util::{StreamExt, stream};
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
    /// The offsets that cannot be read even then.
    holes: Vec<String>,
    is_compacted: bool,
}

/// Runs `chronik tier rebuild`.
///
/// # Errors
/// The bucket or the cluster fails, or some records are in neither.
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
            "warning: keys that it has written again since the restore may be missing in {}",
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
    let settled =
        catalog.all().filter(|one| one.state == SegmentState::CopyFinished).map(|one| one.id).collect();
    let listing = client.block_on(bucket.list(topic)).context("list the bucket")?;
    client.block_on(check_store(bucket, &listing, &catalog, &plain))?;
    catalog.catch_up(client)?;
    let starts = client.every_offset(&partitions, At::Beginning)?;
    let mut saved = Saved::default();
    // A catalog that is created anew gives its cluster another name, but topic ids stay.
    let clusters = client.block_on(restore::load(bucket)).context("read the saved state")?;
    for cluster in clusters.into_values() {
        saved.merge(cluster);
    }
    let listings =
        SortedMap::from([((Arc::clone(bucket.prefix()), topic.map(str::to_owned)), by_partition(listing))]);
    let mut survey = Survey { bucket, topic, listings, settled, saved };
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
            let planned = survey.plan(partition, &known, Offset(start)..Offset(local_start), *is_compacted);
            plans.push(client.block_on(planned)?);
        }
    }
    Ok(plans)
}

/// The complete segments under one prefix.
type ByPartition = SortedMap<(TopicId, PartitionIndex), Vec<Listed>>;

fn by_partition(listing: Listing) -> ByPartition {
    let mut all = ByPartition::new();
    for listed in listing.segments.into_iter().filter(|listed| listed.is_complete) {
        all.entry((listed.partition.topic_id, listed.partition.index)).or_default().push(listed);
    }
    all
}

struct Survey<'a> {
    bucket: &'a Bucket,
    topic: Option<&'a str>,
    /// By prefix, and by name if only one topic is wanted: an undeleted topic has objects under its former name.
    listings: SortedMap<(Arc<str>, Option<String>), ByPartition>,
    /// The segments that were finished before the bucket was listed.
    settled: SortedSet<SegmentId>,
    saved: Saved,
}

impl Survey<'_> {
    /// `remote` are the offsets of the partition that are not on its leader's disk.
    async fn plan(
        &mut self,
        partition: PartitionId,
        known: &[RemoteSegment],
        remote: std::ops::Range<Offset>,
        is_compacted: bool,
    ) -> Result<Plan> {
        let finished = || known.iter().filter(|one| one.state == SegmentState::CopyFinished);
        let ids: SortedSet<SegmentId> = known.iter().map(|segment| segment.id).collect();
        let mut own =
            self.listed(self.bucket.prefix(), &partition.topic, partition.topic_id, partition.index).await?;
        let mut present: SortedSet<SegmentId> = own.iter().map(|listed| listed.id).collect();
        own.retain(|listed| !ids.contains(&listed.id));
        let mut found = describe(self.bucket, &own).await?;
        self.saved.merge_partition(
            partition.topic_id,
            partition.index,
            SavedPartition::new(remote.start, finished()),
        );
        let history = self.saved.partition(partition.topic_id, partition.index).cloned().unwrap_or_default();
        for ancestor in &history.ancestors {
            let bucket = self.bucket.with_prefix(&ancestor.prefix);
            let listed =
                self.listed(bucket.prefix(), &ancestor.topic, ancestor.topic_id.0, partition.index).await?;
            present.extend(listed.iter().map(|listed| listed.id));
            let lineage = choose(&bucket, &describe(&bucket, &listed).await?).await?;
            found.extend(
                lineage.iter().filter_map(|segment| ancestor.inherit(segment, &partition, remote.start)),
            );
        }
        let gone = ids.difference(&present).filter(|id| self.settled.contains(id)).copied().collect();
        let changes = Rebuild::plan(remote.start, known, &gone, found);
        let readable = finished().filter(|one| !gone.contains(&one.id)).chain(&changes.additions);
        Ok(Plan { holes: holes(&partition, readable, remote), partition, changes, is_compacted })
    }

    async fn listed(
        &mut self,
        prefix: &Arc<str>,
        name: &str,
        topic_id: TopicId,
        index: PartitionIndex,
    ) -> Result<Vec<Listed>> {
        let name = self.topic.and(Some(name));
        let listing = match self.listings.entry((Arc::clone(prefix), name.map(str::to_owned))) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let listing = self.bucket.with_prefix(prefix).list(name).await;
                entry.insert(by_partition(listing.with_context(|| format!("list the prefix `{prefix}`"))?))
            }
        };
        Ok(listing.get(&(topic_id, index)).cloned().unwrap_or_default())
    }
}

/// Reads the manifests. One that is damaged is left out with a warning, and shows as a hole if it is needed.
async fn describe(bucket: &Bucket, listed: &[Listed]) -> Result<Vec<RemoteSegment>> {
    let mut reads = stream::iter(listed).map(|one| bucket.describe(one)).buffer_unordered(READS_MAX);
    let mut segments = Vec::new();
    while let Some(read) = reads.next().await {
        match read {
            Ok(described) => segments.push(described.segment),
            // It has been deleted since the listing.
            Err(Error::Missing(_)) => {}
            Err(error @ Error::Damaged { .. }) => {
                note!("warning: a segment is left out: {}", printable(&error.to_string()));
            }
            Err(error) => return Err(error).context("read a manifest"),
        }
    }
    Ok(segments)
}
