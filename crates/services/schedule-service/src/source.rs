//! The schedule's partition as the store's [`Log`]: local and remote reads, and appends that are fenced by the epoch.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use chronik_broker_core::replicas::Replicas;
use chronik_broker_core::replicas::read::{Batches, Read, ReadError};
use chronik_client::fetch::Fetched;
use chronik_records::batch::{Origin, Validated};
use chronik_replica::partition::{AppendOptions, Fence, Offsets, Partition};
use chronik_runtime::env::Env;
use chronik_runtime::{blocking, heavy};
use chronik_tier::reader::Client;
use chronik_types::{ErrorCode, LeaderEpoch, Millis, Offset};

use crate::memory::WorkingMemory;
use crate::store::{Fault, Log};

/// How often a task that waits for a commit checks whether other tasks need its memory.
const TURN_CHECK: Duration = Duration::from_secs(1);
/// The largest read that is done on the calling thread, if its data is in the page cache.
const INLINE_BYTES_MAX: usize = 64 << 10;
/// Every nth read goes to another thread anyway, so that a long series of reads lets other tasks run.
const INLINE_READS_MAX: u32 = 64;

pub(crate) struct Source {
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) partition: Arc<Partition>,
    pub(crate) memory: WorkingMemory,
    epoch: LeaderEpoch,
    reads: AtomicU32,
}

impl Source {
    pub(crate) fn new(replicas: &Arc<Replicas>, partition: Arc<Partition>, epoch: LeaderEpoch) -> Source {
        let memory = WorkingMemory::new(&replicas.cluster, &partition.name.topic);
        Source { replicas: Arc::clone(replicas), partition, memory, epoch, reads: AtomicU32::new(1) }
    }

    fn env(&self) -> &dyn Env {
        &*self.replicas.cluster.env
    }

    pub(crate) fn offsets(&self) -> Result<Offsets, Fault> {
        self.partition.offsets_in(self.epoch).map_err(Fault::Write)
    }

    /// Like [`Log::read`], without a claim of memory.
    pub(crate) async fn fetch(
        &self,
        from: Offset,
        bytes_max: usize,
        read_committed: bool,
    ) -> Result<Fetched, ErrorCode> {
        let may_be_inline = !self.reads.fetch_add(1, Ordering::Relaxed).is_multiple_of(INLINE_READS_MAX);
        let read = Read {
            partition: &self.partition,
            epoch: self.epoch,
            client: &Client::Schedule(self.partition.topic_id, self.partition.name.partition),
            from,
            bytes_max,
            read_committed,
            reaches_log_end: false,
            inline_bytes_max: if may_be_inline { INLINE_BYTES_MAX } else { 0 },
        };
        let mut batches = self.replicas.read(read, None).await;
        // Retry once: this error also occurs if local retention has removed the segment during the read.
        if matches!(batches, Err(ReadError::Local(ErrorCode::NotLeaderOrFollower))) {
            batches = self.replicas.read(read, None).await;
        }
        let batches = match batches {
            Err(ReadError::BeforeStart(until)) => Batches { until, ..Batches::default() },
            batches => batches.map_err(ReadError::code)?,
        };
        batches.verify(&read)
    }
}

impl Log for Source {
    async fn read(&self, from: Offset, bytes_max: usize, is_committed: bool) -> Result<Fetched, Fault> {
        let fetched = Box::pin(self.fetch(from, bytes_max, is_committed)).await;
        let fetched = fetched.map_err(|code| Fault::Read { offset: from, code })?;
        self.claim(fetched.records.len()).map(|()| fetched)
    }

    fn claim(&self, bytes: usize) -> Result<(), Fault> {
        self.memory.claim(bytes)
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
            while self.memory.bytes() > 0 && self.env().timeout(TURN_CHECK, wait.over()).await.is_none() {
                self.memory.check_turn()?;
            }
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
        heavy::run(&self.replicas.cluster.env, &self.memory.owner, Duration::MAX, |_| work())
    }
}
