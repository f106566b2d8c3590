//! Compacts the remote part of a log, below the local start of every replica, oldest segments first.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use chronik_client::offsets::{DEBUGGING_REPLICA, EARLIEST_LOCAL, Lookup};
use chronik_client::peers::Purpose;
use chronik_client::route::Routed;
use chronik_config::TopicConfig;
use chronik_log::{OffsetMap, RemoteCleaning, Staging};
use chronik_tier::{Lineage, PartitionId, SegmentId, SegmentState, Segments, Span, rewrite};
use chronik_types::permit::Reason;
use chronik_types::{LeaderEpoch, Millis, Offset, SortedSet};

use super::stream::Blocking;
use crate::job::Job;
use crate::{Failure, Tiering};

const ASK_TIMEOUT: Duration = Duration::from_secs(5);

/// The permit of a running compaction pass. Each pass has an offset map in memory, so at most `log.cleaner.threads` run
/// at a time.
struct CompactionPermit<'a>(&'a AtomicU32);

impl Drop for CompactionPermit<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Tiering {
    fn begin_compaction(&self, most: u32) -> Option<CompactionPermit<'_>> {
        let before = self.compactions.fetch_add(1, Ordering::AcqRel);
        let permit = CompactionPermit(&self.compactions);
        (before < most).then_some(permit)
    }
}

impl Job {
    /// Runs a compaction pass if enough of the log is dirty. `spans` are the whole remote part. No replaced segment may
    /// still await its deletion.
    pub(super) async fn compact(&mut self, lineage: &Lineage, spans: &[Span]) -> Result<(), Failure> {
        let settings = self.partition.settings();
        let cleaner = self.tiering.cluster.config.load().cleaner.clone();
        let own = self
            .with_log(|log, high_watermark| {
                Ok(log
                    .local_start_offset()
                    .min(log.last_stable_offset(high_watermark))
                    .min(log.needed_from()))
            })
            .await?;
        let is_uploading =
            self.segments(|all| all.unfinished().any(|one| one.state == SegmentState::CopyStarted))?;
        if !cleaner.enable || is_uploading || self.cleanable(&settings.topic, lineage, spans, own).is_none() {
            return Ok(());
        }
        if !self.may_rewrite {
            self.wish.has_long_work = true;
            return Ok(());
        }
        let tiering = Arc::clone(&self.tiering);
        let lowest = self.lowest_local_start().await.map(|lowest| lowest.min(own));
        let found = lowest.and_then(|limit| self.cleanable(&settings.topic, lineage, spans, limit));
        let Some(((first_dirty, cleanable), _permit)) =
            found.and_then(|found| Some((found, tiering.begin_compaction(cleaner.threads)?)))
        else {
            self.wake_after(Duration::from_millis(cleaner.backoff_ms));
            return Ok(());
        };
        let bytes = cleaner.dedupe_buffer_bytes / u64::from(cleaner.threads.max(1));
        let map = OffsetMap::new(
            usize::try_from(bytes).unwrap_or(usize::MAX),
            cleaner.load_factor,
            tiering.env().random(),
        );
        let now = tiering.cluster.clocks.expiry_time(tiering.env());
        let dirty = first_dirty..cleanable[cleanable.len() - 1].end;
        let Some(permit) = self.partition.permit(Reason::Compaction, lineage.start..dirty.end) else {
            return Ok(());
        };
        let delay_ms = i64::try_from(tiering.setting(|tier| tier.replace_delay_ms)).unwrap_or(i64::MAX);
        let (mut cleaning, local_start) = self
            .with_log(move |log, _| {
                Ok((log.begin_remote_cleaning(dirty, map, now, delay_ms, &permit), log.local_start_offset()))
            })
            .await?;
        cleaning.date_horizons(tiering.cluster.clocks.date(tiering.env()));
        // Give up if the remote part has a hole below the local start, since the aborted transactions in that hole
        // would be missed.
        if spans.windows(2).any(|pair| pair[0].end != pair[1].start && pair[0].end < local_start)
            || spans.last().is_none_or(|last| last.end < local_start)
        {
            return Err(Failure::Stale);
        }
        let mut cleaning = Blocking::new(&tiering.cluster.env, cleaning);
        self.map(&mut cleaning, spans, cleanable, first_dirty).await?;
        self.copy(cleaning, lineage, cleanable).await
    }

    /// Returns the first dirty offset and the spans that a pass below `limit` would take, if one is due.
    fn cleanable<'a>(
        &mut self,
        topic: &TopicConfig,
        lineage: &Lineage,
        spans: &'a [Span],
        limit: Offset,
    ) -> Option<(Offset, &'a [Span])> {
        let now = self.tiering.cluster.clocks.expiry_time(self.tiering.env());
        let after =
            |span: &Span, lag_ms: u64| Millis(span.segment.max_timestamp.0.saturating_add_unsigned(lag_ms));
        let mut next = lineage.start;
        let follows =
            |span: &&Span| span.start <= std::mem::replace(&mut next, span.end) && span.end <= limit;
        let spans = &spans[..spans.iter().take_while(follows).count()];
        let is_young =
            |span: &Span| topic.min_compaction_lag_ms > 0 && after(span, topic.min_compaction_lag_ms) > now;
        let young = spans.iter().position(is_young);
        self.wake_at(young.map(|at| after(&spans[at], topic.min_compaction_lag_ms)));
        let spans = &spans[..young.unwrap_or(spans.len())];
        let spans = &spans[..rewrite::groups(spans, group_bytes(topic)).last()?.end];
        let (clean_end, clean_ids) = &self.memory.clean;
        let clean = spans
            .iter()
            .take_while(|span| span.end <= *clean_end && clean_ids.binary_search(&span.segment.id).is_ok());
        let dirty = &spans[clean.count()..];
        let first = dirty.first()?;
        let ratio = rewrite::size_bytes(dirty) as f64 / rewrite::size_bytes(spans).max(1) as f64;
        let overdue = after(first, topic.max_compaction_lag_ms);
        if ratio <= topic.min_cleanable_dirty_ratio && overdue > now {
            self.wake_at(Some(overdue));
            return None;
        }
        // If the last pass filled its offset map within this segment, continue from there.
        let is_begun = first.start < *clean_end && clean_ids.binary_search(&first.segment.id).is_ok();
        Some((if is_begun { *clean_end } else { first.start }, spans))
    }

    /// Asks the other replicas for their local starts. Returns `None` if one does not answer.
    async fn lowest_local_start(&self) -> Option<Offset> {
        let cluster = &self.tiering.cluster;
        let mut lowest = Offset(i64::MAX);
        let replicas =
            cluster.image().state.topic(self.id.topic_id)?.partition(self.id.index)?.replicas.clone();
        let lookup = Lookup { replica: DEBUGGING_REPLICA, ..Lookup::at(EARLIEST_LOCAL) };
        let PartitionId { topic, topic_id, index } = self.id.clone();
        let wanted = Routed { topic, topic_id, index, leader_epoch: self.leads.unwrap_or(LeaderEpoch::NONE) };
        for &replica in replicas.iter().filter(|replica| **replica != cluster.node_id()) {
            let channel = cluster.channel_to(replica, Purpose::TopicRequests("compaction"))?;
            lowest = lowest.min(lookup.ask_one(&channel, ASK_TIMEOUT, wanted.clone()).await.ok()?);
        }
        Some(lowest)
    }

    /// Collects the aborted transactions from `spans`, and maps the keys of `cleanable` from `first_dirty` on.
    async fn map(
        &self,
        cleaning: &mut Blocking<RemoteCleaning>,
        spans: &[Span],
        cleanable: &[Span],
        first_dirty: Offset,
    ) -> Result<(), Failure> {
        for span in spans.iter().filter(|span| !span.segment.has_no_aborted) {
            let source = self.open(span).await?;
            let index = source.aborted().await?;
            let input = source.input;
            if !cleaning.with(move |cleaning| cleaning.add_aborted(&input, &index)).await? {
                break;
            }
        }
        for span in cleanable.iter().filter(|span| span.end > first_dirty) {
            let source = self.open(span).await?;
            source
                .stream(cleaning, |cleaning, feed, bytes| {
                    cleaning.map(feed, bytes).map(|()| !cleaning.is_full())
                })
                .await?;
            if cleaning.with(|cleaning| cleaning.is_full()).await {
                break;
            }
        }
        Ok(())
    }

    /// Replaces each group of `spans` below the end of the offset map with one compacted segment, unless the group is a
    /// single unchanged segment. After each group it uploads a local segment, if one is due.
    async fn copy(
        &mut self,
        mut cleaning: Blocking<RemoteCleaning>,
        lineage: &Lineage,
        spans: &[Span],
    ) -> Result<(), Failure> {
        let clean_end = cleaning.with(RemoteCleaning::begin_copying).await;
        let mut clean = SortedSet::new();
        for group in rewrite::groups(spans, group_bytes(&self.partition.settings().topic)) {
            let group = &spans[group];
            if group[0].start >= clean_end {
                break;
            }
            let staging = self.begin_staging(group).await?;
            let size_bytes = rewrite::size_bytes(group);
            let mut both = Blocking::join(cleaning, staging);
            let mut last = None;
            both.with(move |(cleaning, _)| cleaning.begin_group(size_bytes)).await;
            for span in group {
                let source = self.open(span).await?;
                let copy =
                    |(cleaning, staging): &mut (RemoteCleaning, Staging), feed: &mut _, bytes: &[u8]| {
                        cleaning.copy(feed, bytes, staging).map(|()| true)
                    };
                source.stream(&mut both, copy).await?;
                last = Some(source.open);
            }
            let staging;
            (cleaning, staging) = both.split();
            let inputs: SortedSet<SegmentId> = group.iter().map(|span| span.segment.id).collect();
            let partition = Arc::clone(&self.partition);
            let end = group[group.len() - 1].end;
            let is_alone = |segments: &Segments, own: SegmentId| {
                let mut earlier = segments.spans(lineage, lineage.start).take_while(|span| span.start < end);
                let mut begun =
                    segments.unfinished().filter(|other| other.state == SegmentState::CopyStarted);
                earlier.all(|span| clean.contains(&span.segment.id) || inputs.contains(&span.segment.id))
                    && begun.all(|other| other.id == own || other.start >= end)
            };
            let topic = &partition.settings().topic;
            if !topic.cleanup_compact || topic.remote_copy_disabled {
                return Err(Failure::Stale);
            }
            match self.replace(group, staging, &last.expect("a group has spans"), is_alone).await? {
                Some(id) => clean.extend([id]),
                None => clean.extend(inputs),
            }
            self.upload_next().await?;
        }
        self.memory.clean = (clean_end, clean.into_iter().collect());
        self.tiering.replicas.metrics.cleanings.inc();
        self.wish.goes_on = true;
        Ok(())
    }
}

/// The most bytes of input for one compacted segment.
fn group_bytes(topic: &TopicConfig) -> u64 {
    topic.segment_bytes.into()
}
