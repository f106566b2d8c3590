//! Upgrades old messages (formats 0 and 1) during compaction. As in Kafka 4, the records that are kept of such a
//! message are written as a batch of format 2 with the same codec. An uncompressed message stays as it is if its
//! upgrade could bring the output too near the 2 GiB segment limit.
//!
//! Kafka gives an upgraded batch the leader epoch -1, which its own followers refuse. Here the batch gets the epoch of
//! the batches before it or the log's epoch at its last offset, whichever is higher, or else epoch 0. The same is done
//! for a batch that Kafka has left with -1. Epoch 0 makes no follower or consumer truncate. That is because a leader
//! that is asked for the end of an epoch older than any it knows answers with the start of its first epoch.

use bytes::Bytes;
use chronik_types::{LeaderEpoch, Offset};

use super::OffsetMap;
use super::filter::{DECOMPRESSED_MAX, Kept, Rules};
use super::output::Output;
use super::transactions::Transactions;
use crate::epochs::Epochs;
use chronik_records::batch::{Batch, BatchError, Codec, Entry, HeaderMut};

/// Copies entries to the output of a compaction job, in log order.
#[derive(Debug)]
pub(crate) struct Upgrade {
    /// The log's epochs when the job was created.
    epochs: Epochs,
    /// The largest epoch of the entries so far.
    epoch: LeaderEpoch,
    /// The number of bytes that upgrades may still add to the current output. The limit is needed because a batch is
    /// larger than an uncompressed message, and a segment cannot exceed 2 GiB.
    pub(super) room: usize,
}

impl Upgrade {
    pub(crate) fn new(epochs: Epochs) -> Upgrade {
        Upgrade { epochs, epoch: LeaderEpoch(0), room: 0 }
    }

    /// Begins an output whose originals have `size` bytes. Upgrades may use half of the space up to 2 GiB, since
    /// batches also grow for other reasons.
    pub(super) fn begin(&mut self, size: u64) {
        self.room = ((i32::MAX as u64).saturating_sub(size) / 2) as usize;
    }

    /// Writes what the rules keep of `entry`, which lies in the segment with the base offset `base`.
    ///
    /// Errors: the entry's content is malformed.
    pub(super) fn copy(
        &mut self,
        entry: Entry<'_>,
        base: Offset,
        rules: &Rules,
        map: &OffsetMap,
        transactions: &mut Transactions,
        out: &mut Output,
    ) -> Result<(), BatchError> {
        let upgraded: Bytes;
        let (batch, codec) = match entry {
            Entry::Batch(batch) => (batch, None),
            Entry::Message(message) => {
                upgraded = message.upgrade(base, DECOMPRESSED_MAX)?;
                (Batch::parse(&upgraded)?, Some(message.codec()?))
            }
        };
        let header = batch.header();
        self.epoch = self.epoch.max(header.leader_epoch());
        let kept = rules.filter_batch(batch, codec, map, transactions)?;
        let bytes = match &kept {
            Kept::Nothing => {
                out.has_changed = true;
                return Ok(());
            }
            Kept::Unchanged => batch.as_bytes(),
            Kept::Rewritten(bytes) => bytes,
        };
        if header.leader_epoch().0 >= 0 {
            out.has_changed |= kept != Kept::Unchanged;
            out.push(Entry::parse(bytes)?);
            return Ok(());
        }
        if codec == Some(Codec::None) && Batch::parse(bytes)?.header().record_count() > 0 {
            let Some(room) = self.room.checked_sub(bytes.len().saturating_sub(entry.as_bytes().len())) else {
                out.push(entry);
                return Ok(());
            };
            self.room = room;
        }
        self.epoch = self.epoch.max(self.epochs.epoch_at(header.last_offset()).unwrap_or(self.epoch));
        let mut bytes = bytes.to_vec();
        HeaderMut::parse(&mut bytes)?.set_leader_epoch(self.epoch);
        out.has_changed = true;
        out.first_given_epoch.get_or_insert((self.epoch, header.base_offset()));
        out.push(Entry::parse(&bytes)?);
        Ok(())
    }
}
