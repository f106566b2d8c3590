//! The work that reads remote segments back: merging, compaction and recall (docs/design/tier-rewrites.md).
//!
//! Any job may find that such work is due, but the scheduler allows only a few jobs at a time to do it.

mod compact;
mod recall;
mod stream;

use std::sync::Arc;

use chronik_log::{LogError, Staging};
use chronik_tier::bucket::{Content, Error, OpenSegment};
use chronik_tier::rewrite::{self, Merge, MergeLimits};
use chronik_tier::{RemoteSegment, SegmentId, Segments, Span};
use chronik_types::Millis;
use chronik_types::permit::Reason;

use self::stream::Blocking;
use super::job::Job;
use super::{Failure, are_all_chronik};

impl Job {
    /// Deletes the segments that were replaced long enough ago, and then merges or compacts.
    pub(super) async fn rewrite(&mut self) -> Result<(), Failure> {
        let settings = self.partition.settings();
        let (lineage, _) = self.lineage().await?;
        let (delay_ms, merge_bytes) = self.tiering.setting(|tier| (tier.replace_delay_ms, tier.merge_bytes));
        if merge_bytes == 0
            && !settings.topic.cleanup_compact
            && self.segments(|all| all.shadowed().next().is_none())?
        {
            return Ok(());
        }
        let remote = Arc::clone(&self.tiering.remote);
        let id = self.id.clone();
        let of = lineage.clone();
        let list = move || {
            remote.with(id.topic_id, id.index, |segments| {
                let spans = rewrite::spans(segments, &of);
                let replaced = rewrite::replaced(segments, &of, &spans);
                (spans, replaced)
            })
        };
        let (spans, replaced) = self.tiering.cluster.run_maintenance(list).await.ok_or(Failure::Stale)?;
        let now = self.tiering.env().now();
        let mut due = Vec::new();
        for (segment, since) in &replaced {
            match Millis(since.0.saturating_add_unsigned(delay_ms)) {
                deadline if deadline > now => self.wake_at(Some(deadline)),
                _ => due.push(Arc::clone(segment)),
            }
        }
        self.tiering.delete(Reason::Obsolete, &due).await?;
        let topic = &settings.topic;
        if topic.remote_copy_disabled || !self.may_upload() {
            return Ok(());
        }
        let is_settled = || replaced.is_empty() && are_all_chronik(&self.tiering.cluster.image().state);
        if topic.cleanup_compact {
            return if is_settled() { self.compact(&lineage, &spans).await } else { Ok(()) };
        }
        // With `retention.bytes`, merge only if no replaced segment is left and all brokers are Chronik. A Kafka leader
        // would count replaced segments against that limit.
        if merge_bytes == 0 || (topic.retention_bytes.is_some() && !is_settled()) {
            return Ok(());
        }
        let spans = &spans[spans.partition_point(|span| span.end <= self.memory.merged_from)..];
        match MergeLimits::new(merge_bytes, topic.retention_bytes, topic.retention_ms).plan(spans, now) {
            Merge::Now(run) if self.may_rewrite => self.merge(&spans[run]).await?,
            Merge::Now(_) => self.wish.has_long_work = true,
            Merge::Later(deadline) => self.wake_at(deadline),
        }
        Ok(())
    }

    async fn merge(&mut self, spans: &[Span]) -> Result<(), Failure> {
        let merged = match self.stage_copy(spans).await {
            Ok((staging, last)) => self.replace(spans, staging, &last, |_, _| true).await.map(drop),
            Err(failure) => Err(failure),
        };
        // Skip this run from now on if an object is unreadable. Retrying would block later merges and repeat downloads.
        if let Err(
            Failure::Store(Error::Missing(_) | Error::Damaged { .. })
            | Failure::Log(LogError::Corrupt { .. }),
        ) = merged
        {
            self.memory.merged_from = spans[spans.len() - 1].end;
        }
        merged
    }

    /// Uploads the staged segment as the replacement of `spans`, and returns its id. Returns `None` if it would replace
    /// a single segment without a change. `last` is the last span's segment. `is_wanted` is called with the new id once
    /// the upload is in the catalog, and can cancel it.
    async fn replace(
        &mut self,
        spans: &[Span],
        staging: Blocking<Staging>,
        last: &OpenSegment,
        is_wanted: impl FnOnce(&Segments, SegmentId) -> bool,
    ) -> Result<Option<SegmentId>, Failure> {
        assert!(self.may_rewrite, "a rewrite never takes the place of an upload");
        let mut indexes = last.indexes().await?;
        let finish = move |staging: Staging| staging.finish(&mut indexes).map(|staged| (staged, indexes));
        let (staged, indexes) = staging.finish(finish).await?;
        let size_bytes = staged.size_bytes;
        let max_timestamp = staged.max_timestamp;
        let has_changed = staged.has_changed;
        let staged = Blocking::new(&self.tiering.cluster.env, staged);
        if spans.len() == 1 && !has_changed {
            return Ok(None);
        }
        let newest = || spans.iter().map(|span| span.segment.max_timestamp).max().unwrap_or(Millis::NONE);
        let offsets = spans[0].start..spans[spans.len() - 1].end;
        let segment = RemoteSegment {
            has_no_aborted: indexes.transaction.is_none(),
            ..self.new_segment(
                offsets,
                rewrite::epochs(spans),
                size_bytes,
                max_timestamp.unwrap_or_else(newest),
            )
        };
        let id = segment.id;
        let content = Content { extra: last.extra().cloned(), ..Content::new(staged, indexes) };
        self.upload(segment, content, |segments| is_wanted(segments, id)).await?;
        Ok(Some(id))
    }
}
