//! A fetch's visit to one share partition: gets the batches that the machine needs, and acquires records.
//!
//! The log is read outside of the share partition's lock, by one fetch at a time. What that fetch does not acquire is
//! kept for the next, as long as the node has memory for it. A visit does not wait for the object store: it leaves with
//! what there is, and the records are offered again when they have been downloaded.

use std::sync::Arc;

use bytes::Bytes;
use chronik_broker_core::limits::INLINE_READ_BYTES_MAX;
use chronik_log::AbortedTxn;
use chronik_records::batch::{Entries, Entry};
use chronik_replica::partition::{Consumer, Readable, Reader, ReaderKind};
use chronik_replica::share::{Delivery, Demand, LogBatch, Need, Refusal, Rules, SharePartition, Unpacked};
use chronik_replica::watch::PartitionFetch;
use chronik_runtime::blocking;
use chronik_runtime::env::Urgency;
use chronik_tier::reader::{Client, Request, Taken, Waiter};
use chronik_types::{ErrorCode, LeaderEpoch, Offset};

use super::queue::Queue;
use super::session::Session;
use super::{Shares, refusal};

/// The most reads of one visit. Scattered records, or a long aborted transaction, would otherwise keep it from ending.
const ROUNDS_MAX: usize = 32;
/// The reads of a visit while memory is short: enough to read a batch and to unpack it.
const ROUNDS_MIN: usize = 3;
/// While the buffers of all share partitions are larger than this, batches are not kept for later fetches.
const BUFFERED_BYTES_MAX: usize = 64 << 20;

/// What was got for a [`Need`].
enum Supply {
    Batches(Vec<LogBatch>),
    Index(Unpacked),
    Later(Later),
}

/// The batches are being downloaded, or that has failed.
#[derive(Clone, Copy)]
struct Later {
    failure: Option<ErrorCode>,
    /// The first offset that can be read without the object store.
    local_start: Offset,
}

/// Lets other fetches in again, also if this one fails or is dropped while it reads.
struct Reading<'a> {
    queue: &'a Queue,
    is_active: bool,
}

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        if self.is_active {
            self.queue.change(|state, _| state.is_reading = false);
        }
    }
}

impl Queue {
    /// Acquires records for a session. If there is nothing more for it, the session is put in line.
    ///
    /// Errors: this broker does not lead the partition, or cannot read it.
    pub async fn fetch(
        self: &Arc<Self>,
        shares: &Shares,
        session: &Session,
        demand: &Demand,
        rules: Rules,
    ) -> Result<Delivery, Refusal> {
        let mut reading = Reading { queue: self, is_active: false };
        let mut supply = None;
        let mut later = None;
        let mut rounds = 0;
        let mut keys_read_before = None;
        loop {
            let log = self.log_offsets()?;
            rounds += 1;
            let has_memory = shares.buffers.held() <= BUFFERED_BYTES_MAX;
            if let Some(Supply::Later(download)) = supply {
                later = Some(download);
            }
            let readable_from = later.map_or(Offset::ZERO, |later| later.local_start);
            let may_need = rounds <= if has_memory { ROUNDS_MAX } else { ROUNDS_MIN };
            let outcome = self.change(|state, now| {
                state.is_reading &= !std::mem::take(&mut reading.is_active);
                state.last_fetch = now;
                state.waiters.resume();
                let may_acquire = state.is_open() && state.waiters.has(session.number);
                let Some(machine) = state.observe(log, self.env()).filter(|_| may_acquire) else {
                    state.waiters.wait(session.number);
                    return Ok(Delivery::default());
                };
                machine.set_rules(rules);
                keys_read_before = keys_read_before.or(machine.keys_read_end());
                match supply.take() {
                    Some(Supply::Batches(batches)) => machine.supply(batches),
                    Some(Supply::Index(index)) => machine.supply_index(index),
                    Some(Supply::Later(_)) | None => {}
                }
                let delivery = match machine.acquire(demand, now, may_need, readable_from) {
                    Ok(delivery) => delivery,
                    Err(need) => {
                        assert!(!state.is_reading, "one fetch reads at a time");
                        (state.is_reading, reading.is_active) = (true, true);
                        return Err(Some(need));
                    }
                };
                let has_more = machine.first_acquirable().is_some();
                let is_stuck = has_more && delivery.records == 0 && demand.at_least_one;
                if is_stuck && may_need && later.is_none() {
                    // Offsets without records were finished, which has moved the window.
                    return Err(None);
                }
                if shares.buffers.held() > BUFFERED_BYTES_MAX {
                    machine.drop_batches();
                }
                if is_stuck && machine.keys_read_end() > keys_read_before {
                    state.waiters.pause_briefly(now);
                } else if is_stuck {
                    state.waiters.pause(now);
                }
                if is_stuck || !has_more {
                    state.waiters.wait(session.number);
                }
                Ok(delivery)
            });
            supply = match outcome {
                Ok(delivery) => {
                    let failure = later.and_then(|later| later.failure).filter(|_| delivery.records == 0);
                    return failure.map_or(Ok(delivery), |code| Err(refusal(code)));
                }
                Err(None) => None,
                Err(Some(need)) => self.get(shares, need, rules).await?,
            };
        }
    }

    /// Estimates how many bytes a fetch could get, without reading. `None` if waiting would add nothing.
    pub fn available_bytes(&self, bytes_max: usize, rules: Rules) -> Option<usize> {
        let log = self.log_offsets().ok()?;
        let first = self
            .change(|state, _| state.observe(log, self.env()).and_then(|machine| machine.first_acquirable()));
        let Some(first) = first else { return Some(0) };
        let slice = self.plan_read(self.epoch(), first, bytes_max, rules).ok()?.slice?;
        (!slice.is_partial()).then(|| slice.size_hint())
    }

    /// Leaves the records to others, because they are fewer than the session's fetch waits for.
    pub fn decline(&self, session: &Session) {
        self.change(|state, _| {
            state.waiters.resume();
            if state.machine.as_ref().and_then(SharePartition::first_acquirable).is_some() {
                state.waiters.decline(session.number);
            } else {
                state.waiters.wait(session.number);
            }
        });
    }

    /// Returns `None` if the log or the leader epoch has changed meanwhile, which the next round takes note of.
    async fn get(
        self: &Arc<Self>,
        shares: &Shares,
        need: Need,
        rules: Rules,
    ) -> Result<Option<Supply>, Refusal> {
        use ErrorCode::{FencedLeaderEpoch, NotLeaderOrFollower, OffsetOutOfRange};
        match need {
            Need::Read { from, bytes } => match self.read(shares, from, bytes, rules).await {
                Ok(supply) => Ok(Some(supply)),
                Err(FencedLeaderEpoch | NotLeaderOrFollower | OffsetOutOfRange) => Ok(None),
                Err(code) => Err(refusal(code)),
            },
            Need::Unpack(packed) => {
                let is_quick = packed.is_quick();
                let buffers = shares.buffers.clone();
                let index = self.run(is_quick, move || packed.unpack(|bytes| buffers.hold(bytes))).await;
                Ok(Some(Supply::Index(index)))
            }
        }
    }

    async fn read(
        self: &Arc<Self>,
        shares: &Shares,
        from: Offset,
        bytes_max: usize,
        rules: Rules,
    ) -> Result<Supply, ErrorCode> {
        let epoch = self.epoch();
        let mut readable = self.plan_read(epoch, from, bytes_max, rules)?;
        if readable.is_remote {
            let offsets = readable.offsets;
            let read_committed = rules.read_committed;
            let request = Request {
                client: &Client::ShareGroup(self.key.group.clone()),
                offset: from,
                upper: if read_committed { offsets.last_stable } else { offsets.high_watermark },
                min_bytes: 0,
                max_bytes: bytes_max,
                at_least_one: true,
                read_committed,
            };
            let (readers, source) = self.coordinators.replicas.remote_log(&self.source)?;
            let wake = || Waiter::new(self, |queue| queue.change(|state, _| state.waiters.resume()));
            let later = |failure| Supply::Later(Later { failure, local_start: offsets.local_start });
            match readers.take(&source, request, wake) {
                Taken::Batches(mut batches) => {
                    let read = shares.buffers.hold(batches.send());
                    return Ok(self.split(shares, read, from, batches.aborted, rules).await);
                }
                Taken::Local(offset) => readable = self.plan_read(epoch, offset, bytes_max, rules)?,
                Taken::Failed(code) => return Ok(later(Some(code))),
                Taken::Pending | Taken::Nothing | Taken::TooLarge => return Ok(later(None)),
            }
        }
        let Some(slice) = readable.slice else { return Ok(Supply::Batches(Vec::new())) };
        let is_quick = slice.size_hint() <= INLINE_READ_BYTES_MAX && slice.is_cached();
        let source = self.source.clone();
        let planned = slice.clone();
        let read: Bytes =
            shares.buffers.hold(self.run(is_quick, move || source.load(epoch, &planned)).await?);
        let last = || Entries::new(&read).map_while(Result::ok).last().map(Entry::next_offset);
        let aborted = match rules.read_committed.then(last).flatten() {
            Some(end) => {
                let source = self.source.clone();
                let is_quick = !self.source.has_aborted_in_files(&slice);
                self.run(is_quick, move || source.aborted_in(epoch, &slice, end)).await?
            }
            None => Vec::new(),
        };
        Ok(self.split(shares, read, from, aborted, rules).await)
    }

    async fn split(
        &self,
        shares: &Shares,
        read: Bytes,
        from: Offset,
        aborted: Vec<AbortedTxn>,
        rules: Rules,
    ) -> Supply {
        // Old messages have to be converted, and precede all batches in a log.
        let is_quick = !matches!(Entry::parse(&read), Ok(Entry::Message(_)));
        let buffers = shares.buffers.clone();
        let split = move || LogBatch::split(&read, from, &aborted, |bytes| buffers.hold(bytes));
        let mut batches = self.run(is_quick, split).await;
        if !rules.is_ordered_by_key {
            return Supply::Batches(batches);
        }
        let is_quick = LogBatch::are_quick(&batches);
        let buffers = shares.buffers.clone();
        let unpack = move || {
            LogBatch::unpack_all(&mut batches, |bytes| buffers.hold(bytes));
            batches
        };
        Supply::Batches(self.run(is_quick, unpack).await)
    }

    fn plan_read(
        &self,
        epoch: LeaderEpoch,
        from: Offset,
        max_bytes: usize,
        rules: Rules,
    ) -> Result<Readable, ErrorCode> {
        let wanted = PartitionFetch {
            fetch_offset: from,
            max_bytes: i32::MAX,
            current_leader_epoch: epoch,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start_offset: Offset::NONE,
        };
        let who = &ReaderKind::Consumer(Consumer { read_committed: rules.read_committed, leader_only: true });
        let reader = Reader { who, max_bytes, at_least_one: true, held_back: false };
        self.source.read(&wanted, reader)
    }

    /// Runs `work` here if it is quick, and otherwise as blocking work.
    async fn run<T: Send + 'static>(&self, is_quick: bool, work: impl FnOnce() -> T + Send + 'static) -> T {
        if is_quick { work() } else { blocking::run_as(self.env(), Urgency::Inline, work).await }
    }
}
