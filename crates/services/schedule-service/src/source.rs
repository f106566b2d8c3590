//! The schedule's partition as the store's [`Log`]: local and remote reads, and appends that are fenced by the epoch.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chronik_broker_core::replicas::Replicas;
use chronik_client::fetch::Fetched;
use chronik_records::batch::{Origin, Validated};
use chronik_replica::partition::{AppendOptions, Consumer, Fence, Offsets, Partition, Reader, ReaderKind};
use chronik_replica::watch::PartitionFetch;
use chronik_runtime::blocking;
use chronik_runtime::env::{Env, Urgency};
use chronik_runtime::wait::unless;
use chronik_tier::reader::{Client, Request, Taken};
use chronik_types::{ErrorCode, LeaderEpoch, Millis, Offset};

use crate::store::{Fault, Log};

/// How long a read waits for the object store. The download goes on, and a later read finds its result.
const REMOTE_WAIT: Duration = Duration::from_secs(2);
/// So much is read on the calling thread if it is cached.
const INLINE_BYTES_MAX: usize = 64 << 10;
/// One read in so many goes to another thread even so, which lets other tasks run during a long series of them.
const INLINE_READS_MAX: u32 = 64;

pub(crate) struct Source {
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) partition: Arc<Partition>,
    epoch: LeaderEpoch,
    reads: AtomicU32,
}

impl Source {
    pub(crate) fn new(replicas: &Arc<Replicas>, partition: Arc<Partition>, epoch: LeaderEpoch) -> Source {
        Source { replicas: Arc::clone(replicas), partition, epoch, reads: AtomicU32::new(1) }
    }

    fn env(&self) -> &dyn Env {
        &*self.replicas.cluster.env
    }

    pub(crate) fn offsets(&self) -> Result<Offsets, Fault> {
        self.partition.offsets_in(self.epoch).map_err(Fault::Write)
    }

    async fn fetch(
        &self,
        mut from: Offset,
        max_bytes: usize,
        read_committed: bool,
    ) -> Result<Fetched, ErrorCode> {
        let index = self.partition.name.partition;
        let empty = |from, next| Fetched { next, ..Fetched::new(index, from, Bytes::new()) };
        let offsets = self.partition.offsets_in(self.epoch)?;
        if from < offsets.log_start {
            return Ok(empty(from, offsets.log_start));
        }
        if from < offsets.local_start {
            let (readers, remote) = self.replicas.remote_log(&self.partition)?;
            let request = Request {
                client: &Client::Schedule(self.partition.topic_id, index),
                offset: from,
                upper: if read_committed { offsets.last_stable } else { offsets.high_watermark },
                min_bytes: 0,
                max_bytes,
                at_least_one: true,
                read_committed,
            };
            match unless(readers.read(&remote, request), self.env().sleep(REMOTE_WAIT)).await {
                Some(Taken::Batches(mut batches)) => {
                    // A copy, because a table's first block would keep a whole download in memory.
                    let fetched = Fetched::new(index, from, Bytes::copy_from_slice(&batches.send()));
                    return checked(
                        fetched,
                        batches.aborted.iter().map(|one| (one.first_offset, one.producer_id)),
                    );
                }
                Some(Taken::Local(offset)) => from = offset,
                Some(Taken::Failed(code)) => return Err(code),
                Some(_) => return Ok(empty(from, from)),
                None => return Err(ErrorCode::RequestTimedOut),
            }
        }
        let wanted = PartitionFetch {
            fetch_offset: from,
            max_bytes: i32::MAX,
            current_leader_epoch: self.epoch,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start_offset: Offset::NONE,
        };
        let who = &ReaderKind::Consumer(Consumer { read_committed, leader_only: true });
        let readable =
            self.partition.read(&wanted, Reader { who, max_bytes, at_least_one: true, held_back: false })?;
        let Some(slice) = readable.slice else {
            return if readable.is_remote {
                Err(ErrorCode::OffsetNotAvailable)
            } else {
                Ok(empty(from, from))
            };
        };
        let is_quick = slice.size_hint() <= INLINE_BYTES_MAX
            && !self.reads.fetch_add(1, Ordering::Relaxed).is_multiple_of(INLINE_READS_MAX)
            && slice.is_cached()
            && !(read_committed && self.partition.has_aborted_in_files(&slice));
        let partition = Arc::clone(&self.partition);
        let epoch = self.epoch;
        let load = move || {
            let fetched = Fetched::new(index, from, partition.load(epoch, &slice)?.into());
            let aborted =
                if read_committed { partition.aborted_in(epoch, &slice, fetched.next)? } else { Vec::new() };
            checked(fetched, aborted.iter().map(|one| (one.first_offset, one.producer_id)))
        };
        if is_quick { load() } else { blocking::run(self.env(), load).await }
    }
}

fn checked(
    mut fetched: Fetched,
    aborted: impl Iterator<Item = (Offset, chronik_types::ProducerId)>,
) -> Result<Fetched, ErrorCode> {
    fetched.aborted.extend(aborted);
    fetched.aborted.sort_unstable();
    fetched.unless_stuck().map_err(|error| error.code())
}

impl Log for Source {
    async fn read(&self, from: Offset, bytes_max: usize, is_committed: bool) -> Result<Fetched, Fault> {
        let fetched = Box::pin(self.fetch(from, bytes_max, is_committed)).await;
        fetched.map_err(|code| Fault::Read { offset: from, code })
    }

    async fn append(&self, batches: Vec<Validated>) -> Result<Vec<Offset>, Fault> {
        let is_quick = batches.iter().map(Validated::size).sum::<usize>() <= 1 << 20;
        let partition = Arc::clone(&self.partition);
        let fence = Some(Fence { epoch: self.epoch, end: None });
        // With too few replicas, the append is not refused: its commit waits for them.
        let options = AppendOptions { origin: Origin::Coordinator, fence, ..AppendOptions::of_client(false) };
        let append = move |mut batch: Validated| {
            let now: Millis = batch.header().max_timestamp();
            let placed = partition.append(&mut batch, options, now);
            placed.map(|placed| placed.appended.first_offset).map_err(|refusal| Fault::Write(refusal.code()))
        };
        let all = move || batches.into_iter().map(append).collect();
        if is_quick { all() } else { blocking::run(self.env(), all).await }
    }

    async fn commit(&self, until: Offset) -> Result<(), Fault> {
        let durable = self.partition.make_durable(&self.replicas.cluster.env, false);
        let committed = self.partition.when_committed(self.epoch, until).map_err(Fault::Write)?;
        for wait in [durable, committed].into_iter().flatten() {
            match wait.over().await {
                ErrorCode::None => {}
                code => return Err(Fault::Write(code)),
            }
        }
        Ok(())
    }

    fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send {
        blocking::run_as(self.env(), Urgency::Background, work)
    }
}
