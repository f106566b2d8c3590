//! The records that a topic client has fetched from one partition.

use std::collections::BTreeSet;

use bytes::Bytes;
use chronik_records::batch::{BatchError, Entry, Record, Records, Verified, decompress, verify};
use chronik_types::{ErrorCode, Offset, ProducerId};
use chronik_wire::messages::fetch_response::PartitionData;

const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// The records of a partition from `from` up to, and excluding, `next`.
#[derive(Debug)]
pub struct Fetched {
    pub from: Offset,
    pub next: Offset,
    /// The leader's high watermark. A new leader's can briefly be lower than its predecessor's.
    pub high_watermark: Offset,
    /// The size of the batches as they were sent.
    pub bytes: usize,
    batches: Option<Verified>,
    /// The first offset and the producer of each aborted transaction, in ascending order.
    aborted: Vec<(Offset, ProducerId)>,
}

/// A batch of a client's records.
pub struct FetchedBatch<'a> {
    entry: Entry<'a>,
    from: Offset,
}

impl Fetched {
    pub(crate) fn new(from: Offset, data: &PartitionData) -> Result<Fetched, ErrorCode> {
        if data.error_code != ErrorCode::None {
            return Err(data.error_code);
        }
        let records = data.records.clone().unwrap_or_default();
        let bytes = records.len();
        let batches = verify(records).map_err(|_| ErrorCode::CorruptMessage)?;
        let next = batches.as_ref().map_or(from, |batches| batches.last_offset().next().max(from));
        let aborted = data.aborted_transactions.iter().flatten();
        let mut aborted: Vec<_> =
            aborted.map(|aborted| (aborted.first_offset, aborted.producer_id)).collect();
        aborted.sort_unstable();
        Ok(Fetched { from, next, high_watermark: data.high_watermark, bytes, batches, aborted })
    }

    /// Returns the batches in offset order, without transaction markers. Aborted batches are left out only if
    /// the fetch was for committed records.
    pub fn batches(&self) -> impl Iterator<Item = FetchedBatch<'_>> {
        let (mut ahead, mut aborting) = (self.aborted.iter().peekable(), BTreeSet::new());
        let entries = self.batches.iter().flat_map(Verified::entries).map(|(_, entry)| entry);
        let is_visible = move |entry: &Entry<'_>| {
            // Messages of the old formats have neither markers nor transactions.
            let Entry::Batch(batch) = entry else { return true };
            let header = batch.header();
            while let Some((_, producer)) = ahead.next_if(|(first, _)| *first <= header.last_offset()) {
                aborting.insert(*producer);
            }
            if header.is_control() {
                aborting.remove(&header.producer_id());
                return false;
            }
            !(header.is_transactional() && aborting.contains(&header.producer_id()))
        };
        entries.filter(is_visible).map(|entry| FetchedBatch { entry, from: self.from })
    }

    /// Calls `each` with the records of [`Fetched::batches`].
    ///
    /// # Errors
    /// A batch cannot be decompressed or parsed.
    pub fn for_each_record(&self, mut each: impl FnMut(Record<'_>)) -> Result<(), BatchError> {
        self.batches().try_for_each(|batch| batch.for_each_record(&mut each))
    }
}

impl FetchedBatch<'_> {
    /// Calls `each` with the records in offset order.
    ///
    /// # Errors
    /// The batch cannot be decompressed or parsed.
    pub fn for_each_record(self, mut each: impl FnMut(Record<'_>)) -> Result<(), BatchError> {
        let mut upgraded = Bytes::new();
        let batch = self.entry.to_batch(&mut upgraded, DECOMPRESSED_BYTES_MAX)?;
        let body = decompress(batch, DECOMPRESSED_BYTES_MAX)?;
        for record in Records::new(batch.header(), &body) {
            let record = record?;
            // The first batch may begin before the position.
            if record.offset >= self.from {
                each(record);
            }
        }
        Ok(())
    }
}
