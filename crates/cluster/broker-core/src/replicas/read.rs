//! How a service reads a partition that this broker leads: from the disk or the object store, fenced by the leader
//! epoch, and with the aborted transactions among the batches.
//!
//! A partition that another broker may lead is read through [`Cluster::topic_client`](crate::cluster::Cluster). Both
//! ways end in a [`Fetched`].

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_client::fetch::Fetched;
use chronik_log::disk::scheduler::Work;
use chronik_log::{AbortedTxn, Log, ReadSlice};
use chronik_records::batch::{Entries, Entry};
use chronik_replica::partition::{Consumer, Offsets, Partition, Reader, ReaderKind};
use chronik_replica::watch::PartitionFetch;
use chronik_runtime::blocking;
use chronik_runtime::env::Urgency;
use chronik_tier::reader::{Client, Request, Taken, Waiter};
use chronik_types::{ErrorCode, LeaderEpoch, Offset};

use super::Replicas;

/// How long a read waits for the object store. After that the download continues, and a later read uses its result.
const REMOTE_WAIT: Duration = Duration::from_secs(2);

/// A request to read from a partition.
#[derive(Clone, Copy)]
pub struct Read<'a> {
    pub partition: &'a Arc<Partition>,
    pub epoch: LeaderEpoch,
    /// The client whose share of the remote reads is charged.
    pub client: &'a Client,
    pub from: Offset,
    /// The size limit. A first batch that is larger is still read whole.
    pub bytes_max: usize,
    /// Whether the read ends at the last stable offset instead of the high watermark, and lists aborted transactions.
    pub read_committed: bool,
    /// Whether the read goes up to the log's end, for records that are known to have been committed under a former
    /// leader.
    pub reaches_log_end: bool,
    /// A read of up to this many bytes runs on the calling thread, if they are in the page cache.
    pub inline_bytes_max: usize,
}

/// The log's batches from the requested offset up to `until`. An offset in that range without a record was removed.
#[derive(Default)]
pub struct Batches {
    /// Whole batches. They may share the buffer of a larger download.
    pub bytes: Bytes,
    pub until: Offset,
    pub aborted: Vec<AbortedTxn>,
    pub is_remote: bool,
}

/// Why a read has no result.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum ReadError {
    #[error("the log starts at offset {0}")]
    BeforeStart(Offset),
    /// The offsets below `local_start` are still being downloaded, or that has failed.
    #[error("{}", failure.map_or_else(|| "the object store is slow".to_owned(), |code| code.to_string()))]
    Remote { failure: Option<ErrorCode>, local_start: Offset },
    /// The partition is not led in this epoch, ends before the offset, or is damaged.
    #[error("{0}")]
    Local(ErrorCode),
}

impl ReadError {
    pub fn code(self) -> ErrorCode {
        match self {
            ReadError::BeforeStart(_) => ErrorCode::OffsetOutOfRange,
            ReadError::Remote { failure, .. } => failure.unwrap_or(ErrorCode::RequestTimedOut),
            ReadError::Local(code) => code,
        }
    }
}

impl Read<'_> {
    /// Plans the read of the local log. Returns `None` if the first offset is only in the object store.
    ///
    /// # Errors
    /// As [`ReadError::Local`].
    pub fn plan(&self) -> Result<Option<ReadSlice>, ErrorCode> {
        let &Read { partition, from, bytes_max, read_committed, .. } = self;
        if self.reaches_log_end {
            let plan = |log: &mut Log, _| log.read(from, bytes_max, log.end_offset(), true);
            let slice = partition.with_log(plan).ok_or(ErrorCode::NotLeaderOrFollower)?;
            return slice.map(Some).map_err(|error| error.code());
        }
        let wanted = PartitionFetch {
            fetch_offset: from,
            high_watermark: chronik_replica::watch::NO_HIGH_WATERMARK,
            awaits_epoch_start: false,
            cursor: chronik_replica::watch::Cursor::RESTART,
            max_bytes: i32::MAX,
            current_leader_epoch: self.epoch,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start_offset: Offset::NONE,
        };
        let who = &ReaderKind::Consumer(Consumer { read_committed, leader_only: true });
        let reader = Reader { who, max_bytes: bytes_max, at_least_one: true, held_back: false };
        Ok(partition.read(&wanted, reader)?.slice)
    }

    fn upper(&self, offsets: &Offsets) -> Offset {
        match (self.reaches_log_end, self.read_committed) {
            (true, _) => offsets.log_end,
            (false, true) => offsets.last_stable,
            (false, false) => offsets.high_watermark,
        }
    }
}

impl Batches {
    /// Verifies the checksums, and converts the result of `read` to a [`Fetched`], which gives access to the records.
    ///
    /// # Errors
    /// `CORRUPT_MESSAGE` if the first batch is damaged.
    pub fn verify(&self, read: &Read<'_>) -> Result<Fetched, ErrorCode> {
        // Copy remote batches, so that a reader that keeps a few records does not keep the whole download in memory.
        let bytes = if self.is_remote { Bytes::copy_from_slice(&self.bytes) } else { self.bytes.clone() };
        let mut fetched = Fetched::new(read.partition.name.partition, read.from, bytes);
        if self.bytes.is_empty() {
            fetched.next = self.until;
        }
        fetched.aborted.extend(self.aborted.iter().map(|one| (one.first_offset, one.producer_id)));
        fetched.aborted.sort_unstable();
        fetched.unless_stuck().map_err(|error| error.code())
    }
}

impl Replicas {
    /// Reads batches from the disk or the object store. A read for a client's request passes a `waiter`. It then does
    /// not wait for the object store, and the waiter is woken when the read is worth repeating.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn read(
        &self,
        mut read: Read<'_>,
        waiter: Option<&(dyn Fn() -> Waiter + Sync)>,
    ) -> Result<Batches, ReadError> {
        let env = &*self.cluster.env;
        let Read { epoch, read_committed, .. } = read;
        let offsets = read.partition.offsets_in(epoch).map_err(ReadError::Local)?;
        if read.from < offsets.log_start {
            return Err(ReadError::BeforeStart(offsets.log_start));
        }
        let remote_error = |failure| ReadError::Remote { failure, local_start: offsets.local_start };
        if read.from < offsets.local_start {
            let (readers, source) = self.remote_log(read.partition).map_err(ReadError::Local)?;
            let request = Request {
                client: read.client,
                offset: read.from,
                upper: if read_committed { offsets.last_stable } else { read.upper(&offsets) },
                min_bytes: 0,
                max_bytes: read.bytes_max,
                at_least_one: true,
                read_committed,
            };
            let taken = match waiter {
                Some(waiter) => Some(readers.take(&source, request, waiter)),
                None => env.timeout(REMOTE_WAIT, readers.read(&source, request)).await,
            };
            match taken {
                Some(Taken::Batches(mut taken)) => {
                    let bytes = taken.send();
                    return Ok(Batches { bytes, until: taken.end, aborted: taken.aborted, is_remote: true });
                }
                Some(Taken::Local(offset)) => read.from = offset,
                Some(Taken::Nothing) => return Ok(Batches { until: read.from, ..Batches::default() }),
                Some(Taken::Failed(code)) => return Err(remote_error(Some(code))),
                Some(Taken::Pending | Taken::TooLarge) | None => return Err(remote_error(None)),
            }
        }
        // Local retention may have passed the offset meanwhile.
        let slice = read.plan().map_err(ReadError::Local)?.ok_or(remote_error(None))?;
        let is_quick = slice.size_hint() <= read.inline_bytes_max
            && slice.is_cached()
            && !(read_committed && read.partition.has_aborted_in_files(&slice));
        // If there is no batch up to the log's end, compaction has removed them all.
        let empty_until =
            if read.reaches_log_end && !slice.is_partial() { offsets.log_end } else { read.from };
        let partition = Arc::clone(read.partition);
        let load = move || {
            let bytes = Bytes::from(partition.load(epoch, &slice)?);
            let Some(until) = Entries::new(&bytes).map_while(Result::ok).last().map(Entry::next_offset)
            else {
                return Ok(Batches { bytes, until: empty_until, ..Batches::default() });
            };
            let aborted =
                if read_committed { partition.aborted_in(epoch, &slice, until)? } else { Vec::new() };
            Ok(Batches { bytes, until, aborted, is_remote: false })
        };
        let urgency = if waiter.is_some() { Urgency::Inline } else { Urgency::ReadAhead };
        if is_quick { load() } else { blocking::run_as(env, urgency, || Work::Read.run(load)).await }
            .map_err(ReadError::Local)
    }
}
