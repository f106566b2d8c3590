//! The pending records of one partition of a schedule, as a log-structured merge tree. Its only storage is that
//! partition's log, so replication, tiering, mirrors and restores include it.
//!
//! Committed records are [ingested](ingest) into a buffer (the memtable), sorted by *position*: due time, then offset.
//! A full buffer is flushed as a [table] (an SSTable). Due records are [merged](merge) from both into the [outbox]. A
//! record that the target rejects is kept with the due time [`NEVER`]. Compaction *carries* the
//! oldest table's remaining records back into the buffer. All I/O goes through [`Log`], and the time is an argument.
//!
//! - A record is in one place: the buffer, a table or the outbox. A tombstone is newer than its record's table.
//! - Of the records with one id, at most one is pending, and it has the highest offset. At most one is rejected.
//! - The store can be rebuilt from the last checkpoint, its manifest, and the log since that manifest's flush.

mod entry;
mod ingest;
mod log;
mod merge;
mod outbox;
mod persist;
mod table;
#[cfg(test)]
mod tests;
mod unstable;

use chronik_calls::headers::Position;
use chronik_calls::schedule::{NEVER, Pending, SHOWN_BYTES_MAX, Select};
use chronik_types::{Millis, Offset, SortedMap};

use self::entry::{Entry, NameHash};
pub(crate) use self::log::{Fault, Log};
use self::merge::{Buffer, Merge};
pub(crate) use self::outbox::{Outbox, Outcome, Round};
use self::table::{Named, Table};
use self::unstable::{Unstable, Verdict};

/// The memory that an entry, or a name, takes in its map.
const OVERHEAD_BYTES: usize = 64;
/// Up to this many bytes of records can be handled without claiming working memory.
pub(crate) const UNCLAIMED_BYTES_MAX: usize = 8 << 10;
/// The most entries that one merge visits, and that one call of [`Store::carry`] moves.
const MERGE_ENTRIES_MAX: usize = 20_000;
const CARRY_ENTRIES_MAX: usize = 2000;
/// The maximum number of [`Step`]s before a flush. `SMALL_TABLES_MAX` is how many tables may exist, beyond the number
/// that their total size justifies, before they are compacted.
const STEPS_MAX: usize = 64;
const SMALL_TABLES_MAX: u64 = 32;
const DAY_MS: u64 = 86_400_000;
const FIRST: Position = Position { due_ms: i64::MIN, offset: i64::MIN };

/// The memory of one store, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    buffer: usize,
    /// The size of a table's blocks.
    block: usize,
    /// The caches of each table's current block, and of the tables' Bloom filters.
    heads: usize,
    filters: usize,
}

impl Limits {
    pub(crate) fn of(bytes: usize) -> Limits {
        // Deliveries pause while the buffer is flushed, so cap its size.
        let buffer = (bytes / 3).clamp(512, 8 << 20);
        Limits { buffer, block: (buffer / 128).clamp(128, 16 << 10), heads: bytes / 6, filters: bytes / 2 }
    }
}

/// `retention.ms` and `retention.bytes`; `None` is no limit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Retention {
    pub(crate) ms: Option<u64>,
    pub(crate) bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    /// The records in the buffer and the tables that have a due time, and those that are rejected.
    pub(crate) pending: u64,
    pub(crate) rejected: u64,
    /// The total bytes produced or delivered. It excludes the store's own writes, so an idle schedule writes nothing.
    traffic: u64,
}

impl Counts {
    fn of(&mut self, position: Position) -> &mut u64 {
        if position.due_ms == NEVER { &mut self.rejected } else { &mut self.pending }
    }
}

/// A delivery watermark: a record is delivered or cancelled if its offset is below `ingested` and its position is at
/// most `last`. Several are needed, because a later record may be due earlier, and the clock may go back.
#[derive(Clone, Copy, Debug)]
struct Step {
    ingested: Offset,
    last: Position,
}

/// The last flush.
#[derive(Clone, Copy, Debug)]
struct Flushed {
    manifest: Offset,
    /// All pending records below this offset are in tables.
    until: Offset,
    at: Millis,
    traffic: u64,
    /// The first offset that a new leader needs.
    needed_from: Offset,
}

pub(crate) struct Store {
    pub(crate) limits: Limits,
    buffer: Buffer,
    /// For each name, the position of the latest entry that was buffered since the last flush.
    names: SortedMap<NameHash, Position>,
    buffer_bytes: usize,
    /// The tables, oldest first. Each has entries left.
    tables: Vec<Table>,
    /// The progress since the last flush. Offsets ascend, and positions descend.
    steps: Vec<Step>,
    flushed: Flushed,
    /// How much of the log a new leader would have to ingest again.
    unflushed_bytes: u64,
    has_carried: bool,
    /// The value of `ingested` when `take_due` last stopped at a pending record. While `ingested` is unchanged, that
    /// record is still first, so there are no cancelled entries to skip.
    first_checked: Option<Offset>,
    pub(crate) ingested: Offset,
    unstable: Unstable,
    /// Whether the first record is due, and waits for the outcome of a transaction.
    pub(crate) is_held: bool,
    /// The offsets of the ingested cancellations whose id matched no pending record. The caller drains this list.
    pub(crate) unmatched: Vec<Offset>,
    pub(crate) counts: Counts,
    pub(crate) outbox: Outbox,
    /// The offset of the last checkpoint.
    pub(crate) checkpoint: Offset,
}

impl Store {
    fn new(flushed: Flushed, limits: Limits) -> Store {
        Store {
            limits,
            buffer: Buffer::new(),
            names: SortedMap::new(),
            buffer_bytes: 0,
            tables: Vec::new(),
            steps: Vec::new(),
            flushed,
            unflushed_bytes: 0,
            has_carried: false,
            first_checked: None,
            ingested: flushed.until,
            unstable: Unstable::default(),
            is_held: false,
            unmatched: Vec::new(),
            counts: Counts::default(),
            outbox: Outbox::default(),
            checkpoint: Offset::NONE,
        }
    }

    fn insert(&mut self, entry: Entry<'_>) {
        let position = entry.position();
        if let Some(name) = entry.indexed_name()
            && self.names.insert(name, position).is_none()
        {
            self.buffer_bytes += OVERHEAD_BYTES;
        }
        self.remove(position);
        self.buffer_bytes += entry.as_bytes().len() + OVERHEAD_BYTES;
        self.buffer.insert(position, entry.as_bytes().into());
    }

    /// Returns whether the buffer had an entry at `position`.
    fn remove(&mut self, position: Position) -> bool {
        let removed = self.buffer.remove(&position);
        removed.inspect(|bytes| self.buffer_bytes -= bytes.len() + OVERHEAD_BYTES).is_some()
    }

    /// Returns a lower bound of the next due time, or `None` if no record has one.
    pub(crate) fn next_due(&self) -> Option<Millis> {
        let firsts = self.tables.iter().map(|table| &table.next).chain(self.buffer.keys().next());
        firsts.map(|position| position.due_ms).min().filter(|due_ms| *due_ms != NEVER).map(Millis)
    }

    /// Returns the offsets of the blocks to prefetch, for the tables that have a record due before `until`.
    pub(crate) fn blocks_ahead(&mut self, until: Millis) -> Vec<Offset> {
        let near = self.tables.iter_mut().filter(|table| table.next.due_ms < until.0);
        near.flat_map(Table::blocks_ahead).collect()
    }

    /// Returns the first offset that the last checkpoint needs.
    pub(crate) fn needed_from(&self) -> Offset {
        self.flushed.needed_from
    }

    /// Moves due records into the outbox, up to `bytes_max`; the first record may exceed that. With 0 it only skips
    /// cancelled records, which makes [`Store::next_due`] exact if a record is due.
    pub(crate) async fn take_due(
        &mut self,
        log: &impl Log,
        now: Millis,
        bytes_max: usize,
    ) -> Result<(), Fault> {
        if bytes_max == 0 && self.first_checked == Some(self.ingested) {
            return Ok(());
        }
        let mut claimed = Ok(());
        let mut has_taken_all = true;
        let Store { tables, buffer, outbox, counts, limits, unstable, is_held, .. } = self;
        *is_held = false;
        let mut merge = Merge {
            tables,
            buffer,
            from: FIRST,
            due_ms_max: now.0.min(NEVER - 1),
            count_max: MERGE_ENTRIES_MAX,
            heads_bytes_max: limits.heads,
            last: None,
        };
        let take = |entry: Entry<'_>| {
            match unstable.verdict(entry) {
                Verdict::Deliver => {}
                Verdict::Drop => {
                    counts.pending = counts.pending.saturating_sub(1);
                    return true;
                }
                Verdict::Wait => {
                    *is_held = true;
                    return false;
                }
            }
            let bytes = entry.as_bytes();
            let fits = outbox.entries.len() + bytes.len() <= bytes_max || outbox.is_empty() && bytes_max > 0;
            if fits {
                claimed = log.claim(outbox.entries.len() + bytes.len());
            }
            has_taken_all = fits && claimed.is_ok();
            if has_taken_all {
                outbox.entries.extend_from_slice(bytes);
                counts.pending = counts.pending.saturating_sub(1);
                counts.traffic += bytes.len() as u64;
            }
            has_taken_all
        };
        let merged = merge.run(log, take).await.and(claimed);
        self.first_checked = (!has_taken_all).then_some(self.ingested);
        if let Some(last) = merge.last {
            while let Some(first) = self.buffer.first_entry().filter(|first| *first.key() <= last) {
                self.buffer_bytes -= first.remove().len() + OVERHEAD_BYTES;
            }
            self.steps.retain(|step| step.last > last);
            self.steps.push(Step { ingested: self.ingested, last });
        }
        self.tables.retain(|table| !table.is_exhausted());
        if self.tables.is_empty() && self.buffer.is_empty() {
            // Reset the counts, which are too high if the log has lost pages.
            self.counts = Counts { pending: 0, rejected: 0, ..self.counts };
        }
        merged
    }

    /// Unloads the blocks and filters that exceed the limits. Returns the memory that the store then takes, or `None`
    /// if its buffer or its outbox needs working memory.
    pub(crate) fn trim(&mut self) -> Option<usize> {
        let mut heads = 0;
        let mut filters = 0;
        for table in &mut self.tables {
            if heads + table.head_bytes > self.limits.heads {
                table.unload();
            }
            if filters + table.cached_filter_bytes() > self.limits.filters {
                table.unload_filter();
            }
            heads += table.head_bytes;
            filters += table.cached_filter_bytes();
        }
        let outgoing = self.outbox.entries.len() + self.outbox.rejected.len();
        let fits = self.buffer_bytes <= self.limits.buffer + UNCLAIMED_BYTES_MAX
            && outgoing <= UNCLAIMED_BYTES_MAX.max(self.limits.heads / 4);
        fits.then_some(self.buffer_bytes + outgoing + heads + filters + self.unstable.bytes())
    }

    /// Returns how many more bytes fit into the buffer without claiming working memory.
    pub(crate) fn room(&self) -> usize {
        (self.limits.buffer + UNCLAIMED_BYTES_MAX).saturating_sub(self.buffer_bytes)
    }

    /// Whether to flush: the buffer is full, or a new leader would have too much of the log to replay.
    pub(crate) fn is_full(&self) -> bool {
        let is_long = self.unflushed_bytes >= 4 * self.limits.buffer as u64 || self.steps.len() >= STEPS_MAX;
        self.buffer_bytes >= self.limits.buffer || is_long && self.counts.traffic != self.flushed.traffic
    }

    /// Returns when to flush, so that retention can delete the part of the log that the buffer came from.
    pub(crate) fn flush_time(&self, retention: Retention) -> Option<Millis> {
        let traffic = self.counts.traffic.saturating_sub(self.flushed.traffic);
        if self.has_carried || retention.bytes.is_some_and(|bytes| traffic > bytes) {
            return Some(Millis(0));
        }
        let age_ms = retention.ms?.clamp(1000, DAY_MS);
        (traffic > 0).then(|| Millis(self.flushed.at.0.saturating_add_unsigned(age_ms)))
    }

    /// Returns when to compact the oldest table: when it blocks retention, or when there are many small tables. To
    /// bound write amplification, retention waits until the traffic since that table exceeds the size of all tables, or
    /// the table is at least a day old.
    pub(crate) fn carry_time(&self, retention: Retention) -> Option<Millis> {
        let oldest = self.tables.first()?;
        let traffic =
            Some(self.counts.traffic.saturating_sub(oldest.traffic)).filter(|traffic| *traffic > 0)?;
        let live = self.tables.iter().map(Table::weight_left).fold(0, u64::saturating_add);
        let is_amortized = traffic >= live;
        let has_many_small =
            self.tables.len() as u64 > SMALL_TABLES_MAX + 4 * (live / self.limits.buffer as u64);
        if has_many_small || is_amortized && retention.bytes.is_some_and(|bytes| traffic > bytes / 2) {
            return Some(Millis(0));
        }
        let age_ms = retention.ms?.max(if is_amortized { 0 } else { DAY_MS });
        Some(Millis(oldest.written.0.saturating_add_unsigned(age_ms)))
    }

    /// Moves some records of the oldest table back into the buffer, and drops what is cancelled.
    pub(crate) async fn carry(&mut self, log: &impl Log) -> Result<(), Fault> {
        for _ in 0..CARRY_ENTRIES_MAX {
            let Some(oldest) = self.tables.first_mut() else { break };
            oldest.load(log).await?;
            let Some(bytes) = oldest.first().map(|entry| entry.as_bytes().to_vec()) else {
                self.tables.remove(0);
                self.has_carried = true;
                break;
            };
            let entry = Entry::first(&bytes).expect("it is a copy of an entry");
            let own = Named { position: entry.position(), is_tombstone: false };
            // Drop a tombstone: its record was in an older table, and has already been dropped.
            if !entry.is_tombstone() {
                if self.latest(log, entry.name()).await?.is_none_or(|latest| latest == own) {
                    self.insert(entry);
                } else {
                    self.remove(own.position);
                }
            }
            self.tables[0].advance();
            if self.tables[0].is_exhausted() {
                self.tables.remove(0);
                self.has_carried = true;
            }
            if self.has_carried || self.is_full() {
                break;
            }
        }
        Ok(())
    }

    /// Calls `take` for the pending records from `from` on, until it returns false. Consumes nothing.
    async fn scan(
        &self,
        log: &impl Log,
        mut tables: Vec<Table>,
        from: Position,
        count_max: usize,
        take: impl FnMut(Entry<'_>) -> bool + Send,
    ) -> Result<(), Fault> {
        for table in &mut tables {
            table.seek(log, from).await?;
        }
        let Store { buffer, limits, .. } = self;
        let heads_bytes_max = limits.heads;
        let mut merge = Merge {
            tables: &mut tables,
            buffer,
            from,
            due_ms_max: NEVER,
            count_max,
            heads_bytes_max,
            last: None,
        };
        merge.run(log, take).await
    }

    /// Returns the record at `position`, if it is pending.
    async fn get(&self, log: &impl Log, position: Position) -> Result<Option<Vec<u8>>, Fault> {
        let may_have = |table: &&Table| (table.offset_min..table.until.0).contains(&position.offset);
        let tables = self.tables.iter().filter(may_have).cloned().collect();
        let mut found = None;
        let take = |entry: Entry<'_>| {
            found = (entry.position() == position).then(|| entry.as_bytes().to_vec());
            false
        };
        // Visit two positions, since the lower bound of a table that is not loaded yet may use up one.
        self.scan(log, tables, position, 2, take).await?;
        Ok(found)
    }

    /// Describes at most `limit` pending records. Only `Select::From` includes the records in the outbox, and lists
    /// them first.
    pub(crate) async fn list(
        &mut self,
        log: &impl Log,
        select: &Select,
        limit: usize,
    ) -> Result<Vec<Pending>, Fault> {
        let mut listed = Vec::new();
        match select {
            Select::From(due_ms) => {
                let outgoing = self.outbox.entries().filter(|entry| entry.position().due_ms >= *due_ms);
                listed.extend(outgoing.take(limit).map(describe));
                let take = |entry: Entry<'_>| {
                    listed.extend((listed.len() < limit).then(|| describe(entry)));
                    listed.len() < limit
                };
                let from = Position { due_ms: *due_ms, ..FIRST };
                self.scan(log, self.tables.clone(), from, 50 * MERGE_ENTRIES_MAX, take).await?;
            }
            &Select::At { due_ms, offset } => {
                let found = self.get(log, Position { due_ms, offset }).await?;
                listed.extend(found.as_deref().and_then(Entry::first).map(describe));
            }
            Select::Id(id) => {
                let name = entry::hash_id(id.as_bytes());
                // An open transaction may replace this id. Fail, or a command would cancel the known record and miss
                // its replacement.
                if self.unstable.may_have(name) {
                    return Err(Fault::OpenTransaction(self.ingested));
                }
                for name in [name, entry::rejected_name(name)] {
                    let Some(named) = self.latest(log, name).await? else { continue };
                    if !listed.is_empty() {
                        continue;
                    }
                    let found = self.get(log, named.position).await?;
                    listed.extend(found.as_deref().and_then(Entry::first).map(describe));
                }
            }
        }
        Ok(listed)
    }
}

fn describe(entry: Entry<'_>) -> Pending {
    let Position { due_ms, offset } = entry.position();
    let (content, _) = entry.content();
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    let shown = |bytes: &[u8]| bytes[..bytes.len().min(SHOWN_BYTES_MAX)].to_vec();
    Pending {
        offset,
        due_ms,
        id: content.id.map(text),
        key: content.key.map(shown),
        value: content.value.map(shown),
        value_bytes: content.value.map_or(0, <[u8]>::len),
        refusal: content.refusal.map(text),
    }
}
