//! A leader's uploads (`RemoteLogManager.RLMCopyTask`): announce the segment, write its objects, declare it finished.
//!
//! What is uploaded next follows from the catalog each time: the first local offset that no finished, valid segment
//! covers. So nothing is skipped after remote segments were deleted, as when tiering is switched off and on.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::limits::rate::Limit;
use chronik_log::{LocalSegment, SegmentExport};
use chronik_metadata::cluster::ClusterState;
use chronik_runtime::env::Task;
use chronik_tier::bucket::{Content, Error, Throttle};
use chronik_tier::planner::{Limits, upload_time};
use chronik_tier::restore::describe_aborted;
use chronik_tier::{Record, RemoteSegment, SegmentId, SegmentState, Segments};
use chronik_types::permit::Reason;
use chronik_types::{LeaderEpoch, Millis, Offset};
use futures_util::future::{Either, select};
use uuid::Builder;

use super::catalogs::RECORDS_MAX;
use super::job::Job;
use super::{Failure, Tiering, are_all_chronik, is_chronik};

/// A running Kafka broker's upload is left alone for this long. Kafka would not notice that its upload was abandoned.
const KAFKA_UPLOAD_MAX_MS: i64 = 86_400_000;
/// The minimum time for which an upload continues while the metadata topic cannot be read.
const SILENCE_MIN: Duration = Duration::from_secs(1);

impl Job {
    /// Uploads the first segment that is due, if there is one.
    pub(super) async fn upload_next(&mut self) -> Result<(), Failure> {
        let settings = self.partition.settings();
        // The cluster's default `cleanup.policy` can make a tiered topic compacted. Kafka brokers treat such a topic as
        // not tiered, so upload only if all brokers are Chronik.
        let is_barred =
            settings.topic.cleanup_compact && !are_all_chronik(&self.tiering.cluster.image().state);
        if settings.topic.remote_copy_disabled || is_barred {
            return Ok(());
        }
        let (lineage, local_start) = self.lineage().await?;
        let from = self.segments(|segments| segments.covered(&lineage, local_start))?;
        let from = if chronik_types::planted!(TrustUploadedOffset) {
            from.max(self.segments(Segments::removed_end)?)
        } else {
            from
        };
        match self.close_old_segment(from).await {
            // Upload even if the disk is too full to roll the segment, since uploads let local retention free space.
            Err(Failure::Log(error)) if error.is_disk_full() => self.wake_after(self.tiering.backoff(1)),
            closed => closed?,
        }
        let plan = move |log: &mut chronik_log::Log, high_watermark| {
            let export = log.export(from, high_watermark)?;
            Ok(export.map(|export| (log.size_from(export.segment.end), export)))
        };
        let Some((bytes_after, export)) = self.with_log(plan).await? else { return Ok(()) };
        let now = self.tiering.env().now();
        match upload_time(
            Limits::of_copy_lag(&settings.topic),
            export.segment.max_timestamp,
            bytes_after,
            now,
        ) {
            Some(due) if due <= now && self.may_upload() => self.upload_local(export, from).await?,
            Some(due) if due <= now => {}
            due => self.wake_at(due),
        }
        Ok(())
    }

    /// Rolls the active segment once it has had records for `chronik.tier.upload.interval.ms`. A new leader does not
    /// know how old those records are, and rolls at once.
    async fn close_old_segment(&mut self, uploaded_end: Offset) -> Result<(), Failure> {
        let Some(interval_ms) = self.tiering.setting(|tier| tier.upload_interval_ms) else { return Ok(()) };
        let known = self.memory.active;
        let now = self.tiering.env().now();
        let roll = move |log: &mut chronik_log::Log, _| {
            let active = if log.end_offset() > uploaded_end { log.active_start() } else { None };
            let since = known.map_or(
                Millis(i64::MIN),
                |(start, since)| if start == active { since.min(now) } else { now },
            );
            if active.is_some() && since.0.saturating_add_unsigned(interval_ms) <= now.0 {
                return log.roll(now).map(|()| (None, now));
            }
            Ok((active, since))
        };
        let (active, since) = self.with_log(roll).await?;
        self.memory.active = Some((active, since));
        self.wake_at(active.map(|_| Millis(since.0.saturating_add_unsigned(interval_ms))));
        Ok(())
    }

    async fn upload_local(&mut self, export: SegmentExport, from: Offset) -> Result<(), Failure> {
        let partition = Arc::clone(&self.partition);
        let prepare = move || {
            let unreadable = |reason: String| Failure::Other(format!("the segment cannot be read: {reason}"));
            let indexes = partition.export_indexes(&export).map_err(|code| unreadable(code.to_string()))?;
            let aborted = export.aborted_later().map_err(|error| unreadable(error.to_string()))?;
            let content =
                Content { extra: Some(describe_aborted(&aborted)), ..Content::new(export.reader(), indexes) };
            Ok::<_, Failure>((export, content))
        };
        let (export, content) = self.tiering.cluster.run_maintenance(prepare).await?;
        let LocalSegment { start, end, size_bytes, max_timestamp, .. } = export.segment;
        let segment = RemoteSegment {
            has_no_aborted: export.has_no_aborted(),
            ..self.new_segment(start..end, export.epochs, size_bytes, max_timestamp)
        };
        let (lineage, _) = self.lineage().await?;
        if !lineage.is_valid(&segment) {
            return Err(Failure::Stale);
        }
        // Another leader may have uploaded, and even compacted, these offsets meanwhile.
        self.upload(segment, content, |segments| segments.covered(&lineage, from) < end).await?;
        self.memory.metrics.copy_bytes.inc_by(size_bytes.into());
        self.wish.goes_on = true;
        Ok(())
    }

    /// Describes a segment that is about to be uploaded. The caller sets `has_no_aborted`, which is false here.
    pub(super) fn new_segment(
        &self,
        offsets: std::ops::Range<Offset>,
        epochs: Vec<(LeaderEpoch, Offset)>,
        size_bytes: u32,
        max_timestamp: Millis,
    ) -> RemoteSegment {
        // Clear the top bit so that, as in Kafka, the id never begins with a hyphen, which looks like a command option.
        let random = self.tiering.env().random() & (u128::MAX >> 1);
        RemoteSegment {
            partition: self.id.clone(),
            id: SegmentId(Builder::from_random_bytes(random.to_be_bytes()).into_uuid()),
            start: offsets.start,
            end: offsets.end,
            broker: self.tiering.cluster.node_id(),
            max_timestamp,
            event_time: self.tiering.env().now(),
            epochs,
            size_bytes,
            custom: None,
            has_no_aborted: false,
            state: SegmentState::CopyStarted,
            origin: None,
        }
    }

    /// Announces a segment in the catalog, and then uploads it if `is_wanted` holds. On success the catalog lists the
    /// segment as finished.
    pub(super) async fn upload(
        &self,
        mut segment: RemoteSegment,
        content: Content,
        is_wanted: impl FnOnce(&Segments) -> bool,
    ) -> Result<(), Failure> {
        assert!(self.leads.is_some(), "only a leader uploads");
        assert_eq!(
            segment.state,
            SegmentState::CopyStarted,
            "a segment is announced before its objects are written"
        );
        let tiering = Arc::clone(&self.tiering);
        tiering.confirm_store().await?;
        tiering.write(&[Record::Segment(segment.clone())]).await?;
        let mut attempt = Attempt { tiering: &tiering, segment: Some(segment.clone()), may_finish: false };
        if !self.segments(is_wanted)? {
            return Err(Failure::Stale);
        }
        self.memory.metrics.copy_requests.inc();
        let content = Content { throttle: Some(tiering.throttle()), ..content };
        let uploaded = match select(
            pin!(tiering.remote.bucket.upload(&segment, content)),
            pin!(tiering.given_up(&segment)),
        )
        .await
        {
            Either::Left((uploaded, _)) => uploaded.map_err(Failure::from),
            Either::Right((failure, _)) => Err(failure),
        };
        if let Err(Failure::Store(Error::Refused(_) | Error::Unavailable(_))) = uploaded {
            tiering.suspect_store();
        }
        segment.custom = uploaded.inspect_err(|_| _ = self.memory.metrics.copy_errors.inc())?.custom;
        // A file system may have been unmounted during the upload.
        tiering.confirm_store().await?;
        let custom_bytes_max = tiering.remote.bucket.options().layout.custom_bytes_max;
        if segment.custom.as_ref().is_some_and(|custom| custom.len() > custom_bytes_max) {
            self.memory.metrics.copy_errors.inc();
            let reason = "its custom metadata exceeds remote.log.metadata.custom.metadata.max.bytes";
            return Err(Failure::Other(reason.to_owned()));
        }
        attempt.may_finish = true;
        tiering.write(&[tiering.update(&segment, SegmentState::CopyFinished)]).await?;
        if self.segments(|segments| segments.finish(segment.id))?.is_none() {
            return Err(Failure::Stale);
        }
        attempt.segment = None;
        tracing::debug!(partition = %self.id, start = %segment.start, end = %segment.end, id = %segment.id, "uploaded");
        Ok(())
    }

    /// Gives up the uploads that former leaders, or earlier jobs, have left unfinished. It first waits for
    /// `chronik.tier.settle.ms`, since Kafka brokers would not see that an upload was abandoned before it finished.
    pub(super) async fn abandon_unfinished(&mut self) -> Result<(), Failure> {
        let image = self.tiering.cluster.image();
        let env = &self.tiering.cluster.env;
        let is_left = |segment: &&Arc<RemoteSegment>| may_abandon(&image.state, segment, env.now());
        let left: Vec<_> =
            self.segments(|segments| segments.unfinished().filter(is_left).cloned().collect())?;
        let now = env.elapsed();
        let settle = self.tiering.settle();
        let mut records = Vec::new();
        let known = std::mem::take(&mut self.memory.unfinished);
        for segment in left {
            let noticed = known.get(&segment.id).copied().unwrap_or(now);
            self.memory.unfinished.insert(segment.id, noticed);
            match (noticed + settle).checked_sub(now).filter(|pause| !pause.is_zero()) {
                Some(pause) => self.wake_after(pause),
                None if self.tiering.permit(Reason::Obsolete, &segment).is_some() => {
                    records.push(Record::Abandon(RemoteSegment::clone(&segment)));
                }
                None => {}
            }
        }
        records.truncate(RECORDS_MAX);
        self.tiering.write(&records).await
    }
}

/// Whether a segment is an unfinished upload on which no running Kafka broker may still be working.
fn may_abandon(state: &ClusterState, segment: &RemoteSegment, now: Millis) -> bool {
    let is_kafkas = !is_chronik(state, segment.broker)
        && state.broker(segment.broker).is_some_and(|broker| !broker.fenced);
    segment.state == SegmentState::CopyStarted
        && (!is_kafkas || now.0.saturating_sub(segment.event_time.0) > KAFKA_UPLOAD_MAX_MS)
}

/// An announced upload. If it is dropped before it has finished, it is cleaned up.
struct Attempt<'a> {
    tiering: &'a Arc<Tiering>,
    segment: Option<RemoteSegment>,
    /// Whether the record that finishes it may have been sent.
    may_finish: bool,
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        let Some(segment) = self.segment.take() else { return };
        let tiering = Arc::clone(self.tiering);
        let may_finish = self.may_finish;
        self.tiering.cluster.tasks.spawn(async move {
            let is_deleted = || {
                let at = tiering.remote.place(segment.partition.topic_id, segment.partition.index);
                tiering.remote.followed(at, |followed| followed.catalog.is_deleted(segment.id)) == Some(true)
            };
            // If this fails, the partition's leader abandons the upload later.
            if !may_finish {
                let _ = tiering.delete(Reason::Obsolete, &[Arc::new(segment.clone())]).await;
            }
            // If this broker was frozen, it may have written objects after other brokers had deleted the segment.
            tiering.env().sleep(tiering.settle()).await;
            if is_deleted()
                && !tiering.remote.may_list(&segment)
                && let Some(permit) = tiering.permit(Reason::Obsolete, &segment)
            {
                let _ = tiering.remote.bucket.delete(&segment, &permit).await;
            }
        });
    }
}

impl Tiering {
    /// Completes when an upload must stop writing: it has been abandoned, or the catalog is too stale to rule that out.
    /// Otherwise the upload could write objects after the cleanup has deleted the segment, and they would leak.
    async fn given_up(&self, segment: &RemoteSegment) -> Failure {
        let topic_id = segment.partition.topic_id;
        let index = segment.partition.index;
        let began = self.env().elapsed();
        loop {
            self.env().sleep(self.tick()).await;
            let state =
                self.remote.with(topic_id, index, |segments| segments.get(segment.id).map(|it| it.state));
            if state.flatten() != Some(SegmentState::CopyStarted) {
                return Failure::Stale;
            }
            let current_at =
                self.remote.followed(self.remote.place(topic_id, index), |one| one.current_at).flatten();
            if self.env().elapsed()
                > began.max(current_at.unwrap_or(began)) + SILENCE_MIN.max(self.settle() / 2)
            {
                return Failure::Catalog(chronik_types::ErrorCode::RequestTimedOut);
            }
        }
    }

    /// Applies `remote.log.manager.copy.max.bytes.per.second` to all uploads together.
    fn throttle(self: &Arc<Self>) -> Throttle {
        let tiering = Arc::clone(self);
        Arc::new(move |bytes| -> Task {
            let (rate, windows) = tiering.setting(|tier| (tier.copy_rate_max, tier.copy_quota));
            let tiering = Arc::clone(&tiering);
            Box::pin(async move {
                let Some(limit) = rate.map(|rate| Limit::of_bytes(rate, windows)) else { return };
                while let Some(pause) = tiering.copied.exceeded_for(limit, tiering.env().elapsed()) {
                    tiering.env().sleep(pause.min(windows.length)).await;
                }
                tiering.copied.record(windows, tiering.env().elapsed(), bytes as f64);
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use chronik_types::NodeId;

    use super::*;
    use crate::tests::{cluster, segment};

    #[test]
    fn an_unfinished_upload_is_abandoned_unless_a_running_kafka_broker_began_it_within_a_day() {
        use SegmentState::{CopyStarted, DeleteStarted};
        let brokers = cluster(&[1], &[2, 3], &[3]);
        let [chronik, kafka, fenced_kafka, unregistered] = [1, 2, 3, 4].map(NodeId);
        for case @ (broker, state, age_ms, expected) in [
            (chronik, CopyStarted, 0, true),
            (chronik, DeleteStarted, 0, false),
            (kafka, CopyStarted, 86_400_000, false),
            (kafka, CopyStarted, 86_400_001, true),
            (fenced_kafka, CopyStarted, 0, true),
            (unregistered, CopyStarted, 0, true),
        ] {
            let upload = RemoteSegment { broker, state, event_time: Millis(500), ..segment(0..10, &[0]) };
            assert_eq!(may_abandon(&brokers, &upload, Millis(500 + age_ms)), expected, "{case:?}");
        }
    }
}
