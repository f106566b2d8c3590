//! Writes the store into the schedule's log, and loads it from there.
//!
//! ```text
//! checkpoint: version u8 | manifest's offset | ingested | pending | rejected | traffic | steps | outbox
//! manifest:   flushed | time | traffic | tables
//! ```
//!
//! Loading starts from the last checkpoint in the log, and ignores state batches that it does not refer to, such as the
//! pages of an unfinished flush.

use bytes::{Buf, BufMut, Bytes, TryGetError};
use chronik_calls::headers::Position;
use chronik_records::batch::Compression;
use chronik_types::{Millis, Offset};

use super::log::{Fault, Kind, Log};
use super::outbox::Outbox;
use super::table::{FlushState, Table};
use super::{Counts, Flushed, Limits, Step, Store, entry};

const VERSION: u8 = 0;
/// A table is compressed if it would be this many times larger than the traffic since the last flush.
const INFLATION_MAX: u64 = 8;
const SEARCH_BYTES: usize = 1 << 20;

struct Checkpoint {
    manifest: Offset,
    ingested: Offset,
    counts: Counts,
    steps: Vec<Step>,
    outbox: Outbox,
}

impl Checkpoint {
    fn read(mut bytes: &[u8]) -> Result<Checkpoint, TryGetError> {
        let manifest = Offset(bytes.try_get_i64()?);
        let ingested = Offset(bytes.try_get_i64()?);
        let counts = Counts {
            pending: bytes.try_get_u64()?,
            rejected: bytes.try_get_u64()?,
            traffic: bytes.try_get_u64()?,
        };
        let steps = (0..bytes.try_get_u32()?).map(|_| {
            let ingested = Offset(bytes.try_get_i64()?).min(ingested);
            Ok(Step {
                ingested,
                last: Position { due_ms: bytes.try_get_i64()?, offset: bytes.try_get_i64()? },
            })
        });
        let steps = steps.collect::<Result<_, TryGetError>>()?;
        Ok(Checkpoint { manifest, ingested, counts, steps, outbox: Outbox::read(bytes)? })
    }
}

fn read_manifest(offset: Offset, mut bytes: &[u8]) -> Result<(Flushed, Vec<Table>), TryGetError> {
    let flushed = Flushed {
        manifest: offset,
        until: Offset(bytes.try_get_i64()?).min(offset),
        at: Millis(bytes.try_get_i64()?),
        traffic: bytes.try_get_u64()?,
        needed_from: Offset::ZERO,
    };
    let mut tables = Vec::new();
    while !bytes.is_empty() {
        tables.push(Table::read(&mut bytes)?);
    }
    Ok((flushed, tables))
}

/// Returns the last checkpoint in a range of offsets. Reads backwards, in windows that grow.
async fn last_checkpoint(
    log: &impl Log,
    start: Offset,
    mut end: Offset,
) -> Result<Option<(Offset, Bytes)>, Fault> {
    let mut window: i64 = 8;
    let mut found = None;
    while found.is_none() && end > start {
        let first = end.plus(-window.min(end.0 - start.0));
        let mut from = first;
        while from < end {
            let fetched = log.read(from, SEARCH_BYTES, false).await?;
            for entry in fetched.entries() {
                let value = Kind::Checkpoint.values(entry).next();
                found =
                    value.map(|value| (entry.stored_offset(), fetched.records.slice_ref(value))).or(found);
            }
            from = if fetched.next > from { fetched.next } else { return Err(Fault::Format(from)) };
        }
        end = first;
        window = window.saturating_mul(4);
    }
    Ok(found)
}

impl Store {
    /// Loads the state of a log whose offsets from `start` to `end` are committed, and which has no later checkpoint.
    pub(crate) async fn load(
        log: &impl Log,
        start: Offset,
        end: Offset,
        limits: Limits,
        now: Millis,
    ) -> Result<Store, Fault> {
        let flushed =
            Flushed { manifest: Offset::NONE, until: start, at: now, traffic: 0, needed_from: start };
        let mut store = Store::new(flushed, limits);
        let Some((offset, bytes)) = last_checkpoint(log, start, end).await? else { return Ok(store) };
        let checkpoint = bytes.strip_prefix(&[VERSION]).and_then(|bytes| Checkpoint::read(bytes).ok());
        let checkpoint = checkpoint.filter(|read| read.ingested <= offset).ok_or(Fault::Format(offset))?;
        let manifest = checkpoint.manifest;
        if let Some(bytes) = if manifest < start { None } else { Kind::Manifest.read(log, manifest).await? } {
            (store.flushed, store.tables) =
                read_manifest(manifest, &bytes).map_err(|_| Fault::Format(manifest))?;
            store.update_needed_from();
        } else if manifest != Offset::NONE {
            tracing::warn!(%manifest, "a schedule may have lost pending records: the start of its log was deleted \
                while chronik.schedule.target was unset");
        }
        store.ingested = store.flushed.until;
        store.steps = checkpoint.steps;
        if let Some(last) = store.steps.iter().map(|step| step.last).max() {
            store.tables.iter_mut().for_each(|table| table.skip_to(entry::after(last)));
        }
        while store.ingested < checkpoint.ingested {
            store.ingest(log, checkpoint.ingested, usize::MAX).await?;
        }
        store.counts = checkpoint.counts;
        store.outbox = checkpoint.outbox;
        store.checkpoint = offset;
        Ok(store)
    }

    /// Writes a checkpoint, and waits until it is committed.
    pub(crate) async fn save(&mut self, log: &impl Log, now: Millis) -> Result<(), Fault> {
        let mut value = Vec::with_capacity(self.outbox.entries.len() + 256);
        value.put_u8(VERSION);
        value.put_i64(self.flushed.manifest.0);
        value.put_i64(self.ingested.0);
        for count in [self.counts.pending, self.counts.rejected, self.counts.traffic] {
            value.put_u64(count);
        }
        value.put_u32(self.steps.len() as u32);
        for Step { ingested, last } in &self.steps {
            for number in [ingested.0, last.due_ms, last.offset] {
                value.put_i64(number);
            }
        }
        self.outbox.write(&mut value);
        let rejected = std::mem::take(&mut self.outbox.rejected);
        let values = [&value[..], &rejected];
        let count = if rejected.is_empty() { 1 } else { 2 };
        self.checkpoint = log.append(vec![Kind::Checkpoint.batch(&values[..count], now)]).await?[0];
        log.commit(self.checkpoint.plus(count as i64)).await
    }

    /// Writes the buffer as a table, then the manifest and a checkpoint.
    pub(crate) async fn flush(&mut self, log: &impl Log, now: Millis) -> Result<(), Fault> {
        let buffer = std::mem::take(&mut self.buffer);
        let weight = std::mem::take(&mut self.buffer_bytes) as u64;
        self.names.clear();
        if !buffer.is_empty() {
            let traffic = self.counts.traffic;
            let is_inflated = weight / INFLATION_MAX > traffic.saturating_sub(self.flushed.traffic);
            let compression = if is_inflated { Compression::Zstd(1) } else { Compression::None };
            let state = FlushState { until: self.ingested, weight, traffic, now, compression };
            let block_bytes = self.limits.block;
            let (mut table, pages) =
                log.compute(move || Table::build(buffer.into_values(), block_bytes, state)).await;
            table.place(&log.append(pages).await?);
            self.tables.push(table);
        }
        let mut manifest = Vec::new();
        manifest.put_i64(self.ingested.0);
        manifest.put_i64(now.0);
        manifest.put_u64(self.counts.traffic);
        self.tables.iter().for_each(|table| table.write(&mut manifest));
        let manifest = log.append(vec![Kind::Manifest.batch(&[&manifest], now)]).await?[0];
        self.flushed =
            Flushed { manifest, until: self.ingested, at: now, traffic: self.counts.traffic, ..self.flushed };
        self.unflushed_bytes = 0;
        self.has_carried = false;
        // The manifest has each table's read position, which makes the steps redundant.
        self.steps.clear();
        self.save(log, now).await?;
        self.update_needed_from();
        Ok(())
    }

    fn update_needed_from(&mut self) {
        let tables = self.tables.iter().map(Table::needed_from);
        self.flushed.needed_from = tables.fold(self.flushed.until, Offset::min);
    }
}
