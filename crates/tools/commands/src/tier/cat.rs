//! `chronik tier cat`: prints records from a bucket, without any cluster. If segments diverge, it chooses the same ones
//! as a restore would. Unlike a restore, it also reads the segments before a gap in the offsets.

use anyhow::{Context, Result, bail, ensure};
use chronik_admin::records::{Fetched, Position};
use chronik_admin::{note, platform};
use chronik_log::{aborted_in_index, open_transactions, position_before};
use chronik_records::batch::Entry;
use chronik_recovery::restore::READS_MAX;
use chronik_tier::RemoteSegment;
use chronik_tier::bucket::{Bucket, Error, IndexKind, Listed};
use chronik_tier::restore::choose_in;
use chronik_tier::restore::{self, Saved, aborted_later};
use chronik_types::{Offset, ProducerId, SortedMap, TopicId};
use futures_util::{StreamExt, stream};

use super::source::Source;
use crate::Printer;
use crate::output::record::{self, Layout, Place};

#[derive(clap::Args)]
pub struct Arguments {
    /// Name of the topic
    topic: String,
    #[command(flatten)]
    source: Source,
    /// The topic's id, if the bucket has several topics of this name
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    topic_id: Option<String>,
    /// Partitions to read, separated by commas [default: all]
    #[arg(long, short, value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    partition: Vec<i32>,
    /// The first offset, which may be that of a deleted record [default: the log start that the cluster has saved]
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    from: Option<i64>,
    /// Stop after this many records
    #[arg(long, short = 'n', value_name = "N")]
    max_messages: Option<u64>,
    /// Skip records of aborted transactions, and of those whose outcome is not in the bucket
    #[arg(long)]
    read_committed: bool,
    #[command(flatten)]
    layout: Layout,
}

/// The transactions to skip: the first offset of each, keyed by its producer and its last offset.
type Aborted = SortedMap<(ProducerId, Offset), Offset>;

struct Cat<'a> {
    arguments: &'a Arguments,
    bucket: Bucket,
    printer: &'a mut Printer,
    /// How many records may still be printed.
    left: u64,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let bucket = arguments.source.bucket()?;
    let left = arguments.max_messages.unwrap_or(u64::MAX);
    platform::block_on(Cat { arguments, bucket, printer, left }.topic())
}

impl Cat<'_> {
    async fn topic(&mut self) -> Result<()> {
        let (id, mut listed) = self.list().await?;
        let saved: Vec<Saved> = match self.arguments.from {
            Some(_) => Vec::new(),
            None => restore::load(&self.bucket)
                .await
                .context("read the log start offsets (not needed with --from)")?
                .into_values()
                .collect(),
        };
        let wanted = &self.arguments.partition;
        listed.retain(|one| wanted.is_empty() || wanted.contains(&one.partition.index.0));
        for listed in listed.chunk_by(|a, b| a.partition.index == b.partition.index) {
            if self.left > 0 {
                self.partition(id, listed, &saved).await?;
            }
        }
        Ok(())
    }

    /// Returns the topic's id and its complete segments.
    async fn list(&self) -> Result<(TopicId, Vec<Listed>)> {
        let Arguments { topic, topic_id, .. } = self.arguments;
        let mut by_id: SortedMap<TopicId, Vec<Listed>> = SortedMap::new();
        for one in self.bucket.list(Some(topic)).await.context("list the bucket")?.segments {
            if one.is_complete && topic_id.as_ref().is_none_or(|id| *id == one.partition.topic_id.to_string())
            {
                by_id.entry(one.partition.topic_id).or_default().push(one);
            }
        }
        let ids: Vec<String> = by_id.keys().map(ToString::to_string).collect();
        ensure!(
            ids.len() < 2,
            "several topics are named {topic}; choose one with --topic-id: {}",
            ids.join(", ")
        );
        let Some(found) = by_id.pop_first() else {
            bail!("the bucket has no segment of this topic under the prefix `{}`", self.bucket.prefix());
        };
        Ok(found)
    }

    async fn partition(&mut self, id: TopicId, listed: &[Listed], saved: &[Saved]) -> Result<()> {
        let index = listed[0].partition.index;
        let described = stream::iter(listed).map(|one| self.bucket.describe(one)).buffered(READS_MAX);
        let mut segments = Vec::new();
        for described in described.collect::<Vec<_>>().await {
            match described {
                Ok(described) => segments.push(described.segment),
                // The cluster has deleted the segment since the listing.
                Err(Error::Missing(_)) => {}
                Err(error @ Error::Damaged { .. }) => note!("warning: a segment is left out: {error}"),
                Err(error) => return Err(error).context("read a manifest"),
            }
        }
        let mut segments = choose_in(&self.bucket, &segments).await?;
        let start =
            saved.iter().filter_map(|saved| saved.start(id, index, &segments)).max().unwrap_or_default();
        let from = self.arguments.from.map_or(start, Offset);
        segments.retain(|segment| segment.end > from);
        let aborted =
            if self.arguments.read_committed { self.aborted(&segments).await? } else { Aborted::new() };
        let mut position = Position { partition: index.0, next: from.0, end: i64::MAX };
        for (at, segment) in segments.iter().enumerate() {
            if at > 0 && position.next < segment.start.0 {
                note!(
                    "warning: {} lacks the offsets from {} to {}",
                    segment.partition,
                    position.next,
                    segment.start.0 - 1
                );
            }
            self.segment(segment, &aborted, &mut position).await?;
            if self.left == 0 {
                break;
            }
            position.next = segment.end.0;
        }
        Ok(())
    }

    async fn aborted(&self, segments: &[RemoteSegment]) -> Result<Aborted> {
        let mut all = Aborted::new();
        for (at, segment) in segments.iter().enumerate() {
            let is_last = segments.get(at + 1).is_none_or(|next| next.start > segment.end);
            if segment.has_no_aborted && !is_last {
                continue;
            }
            let open = self.bucket.open(segment).await?;
            let damaged = || format!("the indexes of {} are damaged", open.key());
            let indexes = open.indexes().await?;
            let listed = aborted_in_index(&indexes.transaction.unwrap_or_default(), segment.start)
                .with_context(damaged)?;
            let listed = listed.iter().filter(|txn| txn.last_offset < segment.end);
            all.extend(listed.map(|txn| ((txn.producer_id, txn.last_offset), txn.first_offset)));
            if is_last {
                let mut undecided = open_transactions(&indexes.producer_snapshot).with_context(damaged)?;
                let later = aborted_later(open.extra());
                undecided.retain(|(producer, _)| later.as_ref().is_none_or(|later| later.contains(producer)));
                all.extend(undecided.into_iter().map(|(producer, first)| ((producer, segment.end), first)));
            }
        }
        Ok(all)
    }

    async fn segment(
        &mut self,
        segment: &RemoteSegment,
        aborted: &Aborted,
        position: &mut Position,
    ) -> Result<()> {
        let open = self.bucket.open(segment).await?;
        let from = Offset(position.next);
        let index =
            if from > segment.start { open.index(IndexKind::Offset).await? } else { bytes::Bytes::new() };
        let mut batches = open.batches(position_before(&index, segment.start, from).into());
        while self.left > 0
            && let Some(bytes) = batches.next().await?
            && batches.next_offset() <= segment.end
        {
            let header = Entry::parse(&bytes)?.describe();
            let header = header.view();
            let partition = position.partition;
            let mut later = aborted.range(
                (header.producer_id(), header.last_offset())..=(header.producer_id(), Offset(i64::MAX)),
            );
            if header.is_transactional()
                && later.next().is_some_and(|(_, first)| *first <= header.last_offset())
            {
                continue;
            }
            Fetched::new(partition, bytes.clone()).read(position, |timestamp_type, record| {
                let Some(left) = self.left.checked_sub(1) else { return Ok(false) };
                self.left = left;
                let place =
                    Place { topic: &self.arguments.topic, partition, timestamp_type, delivery_count: None };
                record::print(self.printer, &self.arguments.layout, place, record).map(|()| true)
            })?;
        }
        Ok(())
    }
}
