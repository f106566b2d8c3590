//! Follows all partitions of `__remote_log_metadata`, and writes to them (`TopicBasedRemoteLogMetadataManager`).
//!
//! Each partition is replayed into a *catalog*, the in-memory list of the remote segments that it describes.
//! The topic is created with the cluster's first tiered topic. A write is done when it has been read back, so a writer
//! always sees its own records, in the order in which every other broker sees them. A partition with many records has a
//! snapshot in the first log directory, so that a start replays only what follows it.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_broker_core::supervisor::{Context, Problem};
use chronik_client::fetch::{Fetched, Read};
use chronik_client::follow::Event;
use chronik_client::offsets::LATEST;
use chronik_client::route::TopicRef;
use chronik_client::topic_client::Retry;
use chronik_log::disk::{Disk, read_file, replace_file};
use chronik_records::batch::{BatchBuilder, Compression, NewRecord};
use chronik_runtime::blocking;
use chronik_runtime::env::Urgency;
use chronik_runtime::wait::{run_until, until};
use chronik_tier::{
    Catalog, Followed, METADATA_TOPIC, PartitionId, Position, Record, SegmentState, Snapshot, Update,
};
use chronik_types::{ErrorCode, Offset, PartitionIndex, SortedMap, SortedSet, TopicId};
use futures_util::future::{join, join_all};

use super::{Failure, Tiering};

/// The most records of one write.
pub(super) const RECORDS_MAX: usize = 256;
/// How long a write may take until it is committed, and again until it is read back.
const TIMEOUT: Duration = Duration::from_secs(15);
const READ: Read = Read { bytes_max: 1 << 20, wait: Duration::from_millis(500), is_committed: false };
/// A snapshot is written when this many records follow the last one.
const SNAPSHOT_RECORDS: usize = if cfg!(debug_assertions) { 50 } else { 1000 };
/// A partition that has not been read to its end for this long counts as behind.
const BEHIND_AFTER: Duration = Duration::from_secs(30);

/// The state that the reader of the metadata topic shares with the writers and with the cleanup.
#[derive(Default)]
pub(super) struct Shared {
    /// The metadata topic that is followed.
    topic: Option<TopicId>,
    /// By partition of that topic.
    progress: Vec<Progress>,
    /// Whether a catalog's position was reset, so that the reader has to restart from there.
    must_restart: bool,
    /// The partitions whose segments have changed since the cleanup last looked.
    pub(super) changed: SortedSet<(TopicId, PartitionIndex)>,
}

#[derive(Default)]
struct Progress {
    /// The offset and the value of the last record that the catalog includes.
    last: Option<(Offset, Bytes)>,
    /// Whether `last` is from a snapshot, and has yet to be found in the partition.
    is_unconfirmed: bool,
    /// Whether the catalog began as a snapshot.
    is_resumed: bool,
    records_since_snapshot: usize,
    /// The high watermark when loading began, once it is known. The catalog counts as loaded when it reaches this
    /// offset.
    goal: Option<Offset>,
    /// The catalog has everything that was committed at this elapsed time.
    caught_up_at: Option<Duration>,
}

/// Empties the catalogs when they are no longer followed.
struct Following<'a>(&'a Tiering);

impl Drop for Following<'_> {
    fn drop(&mut self) {
        *self.0.catalogs.lock() = Shared::default();
        self.0.remote.reset(Vec::new());
    }
}

/// Follows the metadata topic, which has `count` partitions.
pub(super) async fn follow(
    tiering: Arc<Tiering>,
    topic: TopicId,
    count: usize,
    context: Context,
) -> Result<Infallible, Problem> {
    let _following = Following(&tiering);
    let here = Arc::clone(&tiering);
    let load = move || (0..count).map(|at| here.load_snapshot(topic, PartitionIndex(at as i32))).unzip();
    let (followed, progress) = blocking::run_as(tiering.env(), Urgency::Maintenance, load).await;
    *tiering.catalogs.lock() = Shared { topic: Some(topic), progress, ..Shared::default() };
    tiering.remote.reset(followed);
    let began = tiering.env().elapsed();
    loop {
        run_until(tiering.read(topic, &context), watch(&tiering, topic, count, began)).await;
    }
}

/// Writes snapshots and counts the catalogs that are behind, until the reader has to be restarted.
async fn watch(tiering: &Arc<Tiering>, topic: TopicId, count: usize, began: Duration) {
    loop {
        tiering.env().sleep(tiering.tick()).await;
        if tiering.catalogs.lock().must_restart {
            return;
        }
        let mut behind = 0;
        for at in (0..count).map(|at| PartitionIndex(at as i32)) {
            let current_at = tiering.remote.followed(at, |followed| followed.current_at).flatten();
            behind += i64::from(tiering.env().elapsed() > current_at.unwrap_or(began) + BEHIND_AFTER);
            if tiering.catalogs.lock().progress[at.0 as usize].records_since_snapshot >= SNAPSHOT_RECORDS {
                let here = Arc::clone(tiering);
                blocking::run_as(tiering.env(), Urgency::Maintenance, move || here.write_snapshot(topic, at))
                    .await;
            }
        }
        tiering.remote.metrics.catalogs_behind.set(behind);
    }
}

impl Tiering {
    /// Appends records of one partition in one batch, and waits until the catalog has them.
    ///
    /// Fails with `Failure::Catalog`. The records may still take effect after a failure.
    pub(super) async fn write(&self, records: &[Record]) -> Result<(), Failure> {
        let Some(first) = records.first() else { return Ok(()) };
        assert!(records.len() <= RECORDS_MAX, "callers divide their records");
        let key = |record: &Record| (record.partition().topic_id, record.partition().index);
        assert!(
            records.iter().all(|record| key(record) == key(first)),
            "a batch has the records of one partition"
        );
        let (topic, at) = self.place(first.partition())?;
        let mut batch = BatchBuilder::new(Compression::None);
        let timestamp = self.env().now();
        for record in records {
            batch.push(NewRecord { timestamp, value: Some(&record.encode()), ..NewRecord::default() });
        }
        let base = self.client.append(topic, at, batch.build(), TIMEOUT).await;
        let base = base.map_err(|error| Failure::Catalog(error.code()))?;
        self.read_to(at, base.plus(records.len() as i64)).await
    }

    /// Waits until a partition's catalog has all that was committed at the elapsed time `since`.
    pub(super) async fn catch_up(&self, partition: &PartitionId, since: Duration) -> Result<(), Failure> {
        let (topic, at) = self.place(partition)?;
        let caught_up_at = self.catalogs.lock().progress.get(at.0 as usize).and_then(|one| one.caught_up_at);
        if caught_up_at >= Some(since) {
            return Ok(());
        }
        let began = self.env().elapsed();
        let end = self.client.offset(topic, at, LATEST, TIMEOUT).await.map_err(Failure::Catalog)?;
        self.read_to(at, end).await?;
        if let Some(progress) = self.catalogs.lock().progress.get_mut(at.0 as usize) {
            progress.caught_up_at = progress.caught_up_at.max(Some(began));
        }
        Ok(())
    }

    /// Returns the metadata topic, and the partition of it that holds the records of `partition`.
    fn place(&self, partition: &PartitionId) -> Result<(TopicId, PartitionIndex), Failure> {
        let topic = self.metadata_topic().ok_or(Failure::Catalog(ErrorCode::UnknownTopicOrPartition))?;
        Ok((topic, self.remote.place(partition.topic_id, partition.index)))
    }

    /// The id of the metadata topic, once it is followed.
    pub(super) fn metadata_topic(&self) -> Option<TopicId> {
        self.catalogs.lock().topic
    }

    /// Waits until a catalog is loaded, and has the records below `end`.
    async fn read_to(&self, at: PartitionIndex, end: Offset) -> Result<(), Failure> {
        let is_read =
            || self.remote.followed(at, |one| one.next >= end && one.current_at.is_some())?.then_some(());
        let read = self.env().timeout(TIMEOUT, until(|| self.remote.changed(), is_read)).await;
        read.ok_or(Failure::Catalog(ErrorCode::RequestTimedOut))
    }

    /// Reads the metadata topic from each catalog's position, and looks up the high watermarks that the loading
    /// catalogs have to reach.
    async fn read(&self, topic: TopicId, context: &Context) {
        self.catalogs.lock().must_restart = false;
        let indexes = (0..self.catalogs.lock().progress.len()).map(|at| PartitionIndex(at as i32));
        let next = |at| Some((at, self.remote.followed(at, |followed| followed.next)?));
        let from: SortedMap<_, _> = indexes.filter_map(next).collect();
        // Make every partition check its remote segments again. A catalog that is reloaded may have lost segments
        // without any deletion record.
        for partition in self.replicas.partitions.all() {
            self.remote.touch(partition.topic_id, partition.name.partition);
        }
        let mut follower = self.client.follow(&context.tasks, TopicRef::Id(topic), &from, READ);
        let apply = async {
            loop {
                match follower.next(Retry::NEVER).await.map_err(|error| error.code()) {
                    Ok(Event::Fetched(fetched)) => {
                        crate::report(&context.monitor, "reading", None);
                        self.apply(fetched.index, &fetched);
                    }
                    Ok(Event::Reset { index, start }) => self.reset(index, start),
                    Err(code @ ErrorCode::TopicAuthorizationFailed) => {
                        crate::report(&context.monitor, "reading", Some(&Failure::Catalog(code)));
                    }
                    Err(_) => {}
                }
            }
        };
        let (_, ()) = join(join_all(from.keys().map(|at| self.find_goal(topic, *at))), apply).await;
    }

    /// Looks up the high watermark that a catalog must reach to count as loaded. It uses ListOffsets, since the high
    /// watermark in a new leader's fetch response may be too low.
    async fn find_goal(&self, topic: TopicId, at: PartitionIndex) {
        while self.catalogs.lock().progress[at.0 as usize].goal.is_none() {
            let began = self.env().elapsed();
            let Ok(goal) = self.client.offset(topic, at, LATEST, TIMEOUT).await else {
                self.env().sleep(self.tick()).await;
                continue;
            };
            let mut shared = self.catalogs.lock();
            let progress = &mut shared.progress[at.0 as usize];
            progress.goal = Some(goal);
            let is_confirmed = !progress.is_unconfirmed;
            self.remote.update(at, |followed| {
                followed.current_at = (is_confirmed && followed.next >= goal).then_some(began);
            });
        }
    }

    fn apply(&self, at: PartitionIndex, fetched: &Fetched) {
        let mut values = Vec::new();
        let read = fetched
            .for_each_record(|record| values.push((record.offset, record.value.map(Bytes::copy_from_slice))));
        let mut shared = self.catalogs.lock();
        let Shared { progress, must_restart, changed, .. } = &mut *shared;
        let progress = &mut progress[at.0 as usize];
        // Drop a response for an old position. The reader is about to be restarted.
        if self.remote.followed(at, |followed| followed.next) != Some(fetched.from) {
            return;
        }
        // Compaction may have removed the deletion record of a segment that this catalog has. A gap is safe only while
        // loading from the start of the partition, since an upload's records are removed well before its deletion's.
        let has_gap = read.is_ok() && fetched.from.plus(values.len() as i64) < fetched.next;
        if has_gap
            && (progress.is_resumed || self.remote.followed(at, |it| it.current_at.is_some()) == Some(true))
        {
            tracing::info!(partition = %at, "{METADATA_TOPIC} has been compacted, and is read again");
            (*progress, *must_restart) = (Progress::default(), true);
            self.remote.update(at, std::mem::take);
            return;
        }
        let mut values = values.into_iter().filter_map(|(offset, value)| Some((offset, value?)));
        if progress.is_unconfirmed {
            let first = values.next();
            if first.is_none() && progress.goal.is_none_or(|goal| goal > fetched.next) {
                self.remote.update(at, |followed| followed.next = fetched.next);
                return;
            }
            if first != progress.last {
                tracing::warn!(partition = %at, "the snapshot does not match {METADATA_TOPIC}, which is read again");
                (*progress, *must_restart) = (Progress::default(), true);
                self.remote.update(at, std::mem::take);
                return;
            }
            progress.is_unconfirmed = false;
        }
        let mut skipped = u64::from(read.is_err());
        let decode = |(offset, value): (Offset, Bytes)| {
            let decoded = Record::decode(&value).inspect_err(|_| skipped += 1);
            (progress.last, progress.records_since_snapshot) =
                (Some((offset, value)), progress.records_since_snapshot + 1);
            decoded.ok().flatten()
        };
        let records: Vec<Record> = values.filter_map(decode).collect();
        let keys: SortedSet<_> =
            records.iter().map(|one| (one.partition().topic_id, one.partition().index)).collect();
        let is_current = progress.goal.is_some_and(|goal| fetched.next >= goal);
        self.remote.update(at, |followed| {
            for record in records {
                if let Record::Update(Update { partition, id, state: SegmentState::DeleteFinished, .. }) =
                    &record
                    && let Some(segment) =
                        followed.catalog.partition(partition.topic_id, partition.index).get(*id)
                {
                    self.remote.bucket.evict(segment);
                }
                followed.catalog.apply(record);
            }
            followed.next = fetched.next;
            if is_current && (followed.current_at.is_none() || fetched.next >= fetched.high_watermark) {
                followed.current_at = Some(self.env().elapsed());
            }
        });
        for &(topic_id, index) in &keys {
            self.remote.touch(topic_id, index);
        }
        changed.extend(keys);
        if skipped > 0 {
            self.remote.metrics.records_skipped.inc_by(skipped);
            tracing::warn!(partition = %at, offset = %fetched.from, skipped, "{METADATA_TOPIC} has unreadable records");
        }
    }

    /// Handles a position outside of the partition, whose log starts at `start`.
    fn reset(&self, at: PartitionIndex, start: Offset) {
        let mut shared = self.catalogs.lock();
        let Some(next) = self.remote.followed(at, |followed| followed.next) else { return };
        if start > next {
            tracing::warn!(
                partition = %at, from = %next, to = %start,
                "{METADATA_TOPIC} has deleted records that this broker has not read: keep its retention unlimited"
            );
            shared.progress[at.0 as usize].is_unconfirmed = false;
            self.remote.update(at, |followed| followed.next = start);
        } else {
            tracing::warn!(
                partition = %at,
                "{METADATA_TOPIC} has lost records that this broker had read: it is read again"
            );
            (shared.progress[at.0 as usize], shared.must_restart) = (Progress::default(), true);
            self.remote.update(at, |followed| *followed = Followed { next: start, ..Followed::default() });
        }
    }

    fn snapshot_file(&self, at: PartitionIndex) -> (&dyn Disk, PathBuf) {
        let dir = &self.replicas.dirs[0].log_dir;
        (&**dir.files().disk(), dir.path().join(format!("remote-log-metadata-{at}.snapshot")))
    }

    /// Loads a catalog from its snapshot file, or returns an empty one if there is no usable snapshot. Blocks.
    fn load_snapshot(&self, topic: TopicId, at: PartitionIndex) -> (Followed, Progress) {
        let (disk, path) = self.snapshot_file(at);
        let found = read_file(disk, &path).ok().and_then(|bytes| Snapshot::decode(&bytes));
        let found: Option<(Catalog, Position)> =
            found.filter(|(_, of)| (of.topic_id, of.index) == (topic, at));
        found.map_or_else(Default::default, |(catalog, Position { offset, value, .. })| {
            let progress = Progress {
                last: Some((offset, value)),
                is_unconfirmed: true,
                is_resumed: true,
                ..Progress::default()
            };
            (Followed { catalog, next: offset, current_at: None }, progress)
        })
    }

    /// Writes a catalog's snapshot file. Errors are only logged, since they merely slow down the next start. Blocks.
    fn write_snapshot(&self, topic_id: TopicId, index: PartitionIndex) {
        let mut shared = self.catalogs.lock();
        let Some(progress) = shared.progress.get_mut(index.0 as usize) else { return };
        progress.records_since_snapshot = 0;
        let taken =
            progress.last.clone().zip(self.remote.followed(index, |followed| followed.catalog.snapshot()));
        drop(shared);
        let Some(((offset, value), snapshot)) = taken else { return };
        if self.replicas.dirs[0].data.is_unusable() {
            return;
        }
        let (disk, path) = self.snapshot_file(index);
        let position = Position { topic_id, index, offset, value };
        if let Err(error) = snapshot.encode(&position).and_then(|bytes| replace_file(disk, &path, &bytes)) {
            tracing::debug!(%error, path = %path.display(), "the snapshot of a catalog was not written");
        }
    }
}
