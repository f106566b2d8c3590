//! SearchRecords: finds the records of a key in the logs that this broker leads (docs/design/search.md).
//!
//! A search reads a log in blocks, and stores a Bloom filter of each block's keys, with which later searches can skip
//! the block. A filter only ever saves a read: every match is a record whose key was compared. A file of filters is
//! used only if all of its blocks are still in the log, and is discarded otherwise.

mod cache;
mod filter;
mod scan;

use std::any::Any;
use std::ops;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_broker_core::calls::Handlers;
use chronik_broker_core::replicas::Replicas;
use chronik_broker_core::replicas::read::{Batches, Read, ReadError};
use chronik_calls::search::{Covered, Found, KEYS_MAX, RANGES_MAX, Range, SCHEMAS_MAX, Wanted};
use chronik_calls::{Refusal, SearchRecords};
use chronik_client::fetch::{DECOMPRESSED_BYTES_MAX, Fetched};
use chronik_records::batch::Entries;
use chronik_replica::partition::Partition;
use chronik_runtime::blocking;
use chronik_runtime::budget::Kept;
use chronik_runtime::env::Urgency;
use chronik_tier::Lineage;
use chronik_tier::reader::Client;
use chronik_types::{ErrorCode, Offset};
use chronik_wire::ApiKey;
use futures_util::future::join;

use crate::context::RequestContext;
use cache::{Cache, Filters, LogVersion, PIECE_BYTES};
use filter::{Block, Hashes, Header};
use scan::{Scanned, scan};

/// The size of a block, unless the topic's segments are small.
const BLOCK_BYTES: usize = 1 << 20;
/// A block whose bounds the client can choose gets a filter only if the records that have no filter yet make up at
/// least 1/16 of a full block, or the scan has reached its limits. Otherwise a client could fill a file with tiny
/// blocks.
const SHARE_DIVISOR: usize = 16;
/// A search holds two blocks, and a piece of a file of filters.
const BUFFER_BYTES: usize = 2 * BLOCK_BYTES + PIECE_BYTES;
/// A call starts no further read after `TIME_MAX` or after `MATCHES_MAX` matches, even if its budget is larger.
const TIME_MAX: Duration = Duration::from_secs(1);
const MATCHES_MAX: usize = 10_000;

/// The state of one SearchRecords call.
struct Search {
    /// The caller's context, with the quotas that apply to a fetch.
    context: RequestContext,
    cache: Arc<Cache>,
    wanted: Arc<Wanted>,
    client: Client,
    /// The elapsed time at which the budget is spent.
    deadline: Duration,
    bytes_max: usize,
    matches_max: usize,
    read_bytes: usize,
    matches: usize,
    /// The block that was read while the one before it was scanned, with its first offset.
    ahead: Option<(Offset, Batches)>,
    /// The memory of the buffers for records and filters.
    kept: Kept,
}

/// A log that is being searched.
struct Searched {
    partition: Arc<Partition>,
    version: LogVersion,
    lineage: Lineage,
    high_watermark: Offset,
    is_tiered: bool,
    block_bytes: usize,
}

pub(crate) fn add_handler(replicas: &Arc<Replicas>, handlers: &mut Handlers) {
    handlers.add(&Cache::start(replicas), |cache, caller, call: SearchRecords| async move {
        let caller: Arc<dyn Any + Send + Sync> = caller;
        let context: &RequestContext = caller.downcast_ref().expect("the dispatcher passes its context");
        Box::pin(handle(context.with_api(ApiKey::Fetch), cache, call)).await
    });
}

async fn handle(context: RequestContext, cache: Arc<Cache>, call: SearchRecords) -> Result<Found, Refusal> {
    let SearchRecords { topic, topic_id, ranges, wanted, budget } = call;
    let schemas = wanted.schemas.as_ref().map_or(0, Vec::len);
    if ranges.len() > RANGES_MAX || wanted.keys.len() > KEYS_MAX || schemas > SCHEMAS_MAX {
        let message = format!("give at most {RANGES_MAX} ranges, {KEYS_MAX} keys and {SCHEMAS_MAX} schemas");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    // The client was authorized for the topic's name, so the id must belong to that name.
    if context.image().state.topic_id(&topic) != Some(topic_id) {
        return Err(ErrorCode::UnknownTopicId.into());
    }
    let cluster = Arc::clone(&cache.replicas.cluster);
    let time = Duration::from_millis(budget.time_ms.into()).min(TIME_MAX);
    let mut kept = cluster.budget.keep(context.party(), 0);
    let debt = context.byte_debt();
    if debt.is_some() || !kept.try_resize(BUFFER_BYTES) {
        // The client is over its quota, or memory is short. Report that nothing was searched, so that it retries.
        cluster.env.sleep(debt.unwrap_or(time / 10).min(time)).await;
        let partitions = ranges.iter().map(|range| Covered { until: range.from, ..Covered::default() });
        return Ok(Found { partitions: partitions.collect(), read_bytes: 0 });
    }
    let mut search = Search {
        client: Client::Connection(context.client.number()),
        deadline: cluster.env.elapsed() + time,
        bytes_max: context.bytes_left().min(budget.read_bytes),
        matches_max: MATCHES_MAX.min(budget.matches),
        context,
        cache,
        wanted: Arc::new(wanted),
        read_bytes: 0,
        matches: 0,
        ahead: None,
        kept,
    };
    let mut partitions = Vec::new();
    let mut has_advanced = false;
    for range in &ranges {
        let mut covered = Covered { until: range.from, ..Covered::default() };
        if range.from < range.until && !(has_advanced && search.is_spent()) {
            let partition =
                search.cache.replicas.led_partition_by_id(&cluster.image(), topic_id, range.partition);
            let searched = async { search.cover(partition?, range).await }.await;
            covered = searched.unwrap_or_else(|_| Covered::unreadable(range.from));
            has_advanced = true;
        }
        partitions.push(covered);
    }
    Ok(Found { partitions, read_bytes: search.read_bytes })
}

impl Searched {
    fn of(partition: Arc<Partition>) -> Result<Arc<Searched>, ErrorCode> {
        let epoch = partition.leader_epoch();
        partition.check_leads(epoch)?;
        let searched = partition.with_log(|log, high_watermark| Searched {
            partition: Arc::clone(&partition),
            version: (epoch, log.generation()),
            lineage: Lineage::of(log),
            high_watermark,
            is_tiered: log.is_tiered(),
            block_bytes: BLOCK_BYTES.min(log.options().segment_bytes as usize / 4),
        });
        searched.map(Arc::new).ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// Returns the block for the records that a scan has read, or `None` if no filter should be stored for them.
    /// `unfiltered` is the range without a filter in which the scan began; `asked_from` starts the client's range.
    fn block(
        &self,
        unfiltered: ops::Range<Offset>,
        asked_from: Offset,
        scanned: &Scanned,
        is_remote: bool,
    ) -> Option<Block> {
        let from = unfiltered.start;
        let new_end = unfiltered.end.min(scanned.end);
        let new_offsets = (new_end.0 - from.0) as usize;
        let new_bytes = scanned.size_bytes.saturating_mul(new_offsets) / scanned.span.max(1);
        // A small segment, or a gap between two filters, will never grow, and the client has not chosen its bounds.
        let is_bounded = (from > asked_from || from == self.lineage.start) && new_end < self.high_watermark;
        let is_worth = scanned.stop.is_none()
            && (new_bytes >= self.block_bytes / SHARE_DIVISOR
                || (is_bounded || scanned.is_full) && new_offsets > 0);
        // Store no filter for local records with holes in a tiered log. The remote segment may have records that the
        // local log lacks, and reads switch to it without a change of the leader epoch.
        let may_be_filled = scanned.has_holes && self.is_tiered && !is_remote;
        if !is_worth || may_be_filled {
            return None;
        }
        Some(Block {
            offsets: from..scanned.end,
            epoch: self.lineage.epoch_at(scanned.end.plus(-1)),
            holes_in: scanned.has_holes.then_some(self.version.0),
            last_batch: scanned.last_batch?,
        })
    }

    /// Fails if the leader epoch or the log's generation has changed, since records that were read may then have been
    /// replaced.
    fn check_version(&self) -> Result<(), ErrorCode> {
        self.partition.check_leads(self.version.0)?;
        let is_same = self.partition.with_log(|log, _| log.generation()) == Some(self.version.1);
        if is_same { Ok(()) } else { Err(ErrorCode::NotLeaderOrFollower) }
    }

    /// Whether the log's epochs agree with a block.
    ///
    /// A block with holes is valid only in the epoch in which it was read. Replicas compact at different times, so a
    /// copy from another replica can fill a hole again, once this replica has stopped leading.
    fn may_have(&self, block: &Block) -> bool {
        block.offsets.end <= self.lineage.end
            && block.epoch == self.lineage.epoch_at(block.offsets.end.plus(-1))
            && block.holes_in.is_none_or(|epoch| epoch == self.version.0)
    }
}

impl Search {
    fn is_spent(&self) -> bool {
        self.context.cluster().env.elapsed() >= self.deadline
            || self.read_bytes >= self.bytes_max
            || self.matches >= self.matches_max
    }

    fn charge(&mut self, bytes: usize) {
        self.read_bytes += bytes;
        self.context.charge_bytes(bytes);
    }

    /// Runs `work`, which accesses the filter files, on a thread that may block.
    async fn on_disk<T: Send + 'static>(&self, work: impl FnOnce(&Cache) -> T + Send + 'static) -> T {
        let cache = Arc::clone(&self.cache);
        blocking::run_as(&*self.context.cluster().env, Urgency::ReadAhead, move || work(&cache)).await
    }

    /// Searches a range as far as the budget goes, and at least one block of it.
    async fn cover(&mut self, partition: Arc<Partition>, range: &Range) -> Result<Covered, ErrorCode> {
        self.ahead = None;
        let log = Searched::of(partition)?;
        if !(log.lineage.start..log.high_watermark).contains(&range.from) {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let until = range.until.min(log.high_watermark);
        let mut filters = self.load_filters(&log).await?;
        let mut blocks = std::mem::take(&mut filters.blocks).into_iter().peekable();
        let mut covered = Covered { until: range.from, ..Covered::default() };
        while covered.until < until && covered.stop.is_none() {
            let from = covered.until;
            while blocks.next_if(|(block, _)| block.offsets.end <= from).is_some() {}
            let unfiltered = match blocks.peek() {
                Some((block, false)) if block.offsets.start <= from => {
                    covered.until = block.offsets.end;
                    continue;
                }
                Some((block, _)) => from..block.offsets.start.max(from),
                None => from..log.high_watermark,
            };
            if from > range.from && self.is_spent() {
                break;
            }
            let (mut scanned, block) = match self.scan(&log, unfiltered, range, filters.header).await {
                Ok(scanned) => scanned,
                // The download is still running. It continues in the background, and the next call uses its result.
                Err(ReadError::Remote { failure: None, .. }) => break,
                Err(_) => {
                    covered.stop = Covered::unreadable(from).stop;
                    break;
                }
            };
            self.matches += scanned.matches.len();
            covered.matches.append(&mut scanned.matches);
            (covered.until, covered.stop) = (scanned.end, scanned.stop.take());
            if let Some(block) = block {
                log.check_version()?;
                let version = log.version;
                let append = move |cache: &Cache| {
                    cache.append(&mut filters, &block, version);
                    filters
                };
                filters = self.on_disk(append).await;
            }
        }
        log.check_version()?;
        if covered.until >= until {
            (covered.until, covered.stop) = (until, None);
            covered.matches.retain(|found| found.from < until);
        }
        Ok(covered)
    }

    /// Returns the filters that describe a log as it is now, sorted by their offsets.
    async fn load_filters(&mut self, log: &Searched) -> Result<Filters, ErrorCode> {
        let partition = Arc::clone(&log.partition);
        let wanted = Arc::clone(&self.wanted);
        let query = move |header: &Header| {
            let hashes = |all: &Vec<Bytes>| all.iter().map(|bytes| header.hasher().hash(bytes)).collect();
            Hashes { keys: hashes(&wanted.keys), schemas: wanted.schemas.as_ref().map(hashes) }
        };
        let filters = self.on_disk(move |cache| cache.load(&partition, query)).await;
        let mut filters = filters.ok_or(ErrorCode::ReplicaNotAvailable)?;
        self.kept.resize(BUFFER_BYTES + size_of_val(&filters.blocks[..]));
        filters.blocks.retain(|(block, _)| block.offsets.end > log.lineage.start);
        filters.blocks.sort_by_key(|(block, _)| block.offsets.start);
        if filters.size_bytes == 0 || filters.checked == Some(log.version) {
            return Ok(filters);
        }
        let is_current = chronik_types::planted!(TrustKeyFilters) || self.is_current(log, &filters).await?;
        let version = log.version;
        let settle = move |cache: &Cache| {
            if is_current {
                cache.confirm(&mut filters, version);
            } else {
                cache.discard(&mut filters);
            }
            filters
        };
        Ok(self.on_disk(settle).await)
    }

    /// Whether all blocks are in the log.
    ///
    /// Matching epochs are not enough, because epochs are reused after a recovery of the quorum, and by the two
    /// clusters of a mirror. So the last batch is compared too: two logs that have it in common are equal up to it.
    async fn is_current(&mut self, log: &Searched, filters: &Filters) -> Result<bool, ErrorCode> {
        let blocks = || filters.blocks.iter().map(|(block, _)| block);
        let last_batch = blocks().max_by_key(|block| block.offsets.end).map(|block| block.last_batch);
        let Some((offset, checksum)) = last_batch else { return Ok(false) };
        if !blocks().all(|block| log.may_have(block)) {
            return Ok(false);
        }
        let read = Read { reaches_log_end: true, ..self.plan(log, offset.max(log.lineage.start), 1) };
        let batches = self.cache.replicas.read(read, None).await.map_err(ReadError::code)?;
        self.charge(batches.bytes.len());
        Ok(Entries::new(&batches.bytes).next().and_then(Result::ok).map(scan::checksum) == Some(checksum))
    }

    fn plan<'a>(&'a self, log: &'a Searched, from: Offset, bytes_max: usize) -> Read<'a> {
        Read {
            partition: &log.partition,
            epoch: log.version.0,
            client: &self.client,
            from,
            bytes_max,
            read_committed: false,
            reaches_log_end: false,
            inline_bytes_max: 0,
        }
    }

    /// Reads and searches one block from the start of `unfiltered` on, even if it extends into offsets that have a
    /// filter. The result covers at least one offset, or has a reason to stop. It comes with the block's encoded
    /// filter, if that is to be stored.
    async fn scan(
        &mut self,
        log: &Arc<Searched>,
        unfiltered: ops::Range<Offset>,
        range: &Range,
        header: Header,
    ) -> Result<(Scanned, Option<Vec<u8>>), ReadError> {
        let from = unfiltered.start;
        let batches = match self.ahead.take() {
            Some((first, batches)) if first == from => batches,
            _ => self.cache.replicas.read(self.plan(log, from, log.block_bytes), None).await?,
        };
        self.charge(batches.bytes.len());
        let next = batches.until;
        // The object store has its own read-ahead.
        let reads_ahead = !batches.is_remote && next < unfiltered.end.min(range.until) && !self.is_spent();
        let next_read = self.plan(log, next, log.block_bytes);
        let entries = Entries::new(&batches.bytes).map_while(Result::ok);
        let plain_bytes =
            entries.map(|entry| entry.decompressed_bound(DECOMPRESSED_BYTES_MAX)).max().unwrap_or(0);
        // The hashes of a batch's keys can take as much memory as its records.
        let working_bytes = 2 * plain_bytes + scan::KEYS_MAX * size_of::<u64>();
        let memory = self.context.cluster().budget.reserve(&self.context.owner(), working_bytes).await;
        let log = Arc::clone(log);
        let wanted = Arc::clone(&self.wanted);
        let asked_from = range.from;
        let search = move || {
            let _memory = memory;
            let is_gap = batches.bytes.is_empty();
            let mut fetched = Fetched::new(log.partition.name.partition, from, batches.bytes);
            if is_gap {
                fetched.next = batches.until;
            }
            let (scanned, hashes) = scan(&fetched, from..log.high_watermark, &wanted, header.hasher());
            let block = log.block(unfiltered, asked_from, &scanned, batches.is_remote);
            (scanned, block.and_then(|block| header.encode_block(&block, hashes)))
        };
        let read_ahead =
            async { if reads_ahead { self.cache.replicas.read(next_read, None).await.ok() } else { None } };
        let ((scanned, block), ahead) = join(self.context.compute(move |_| search()), read_ahead).await;
        self.ahead = ahead.map(|batches| (next, batches));
        if scanned.end <= from && scanned.stop.is_none() {
            return Err(ReadError::Local(ErrorCode::CorruptMessage));
        }
        Ok((scanned, block))
    }
}
