//! Tells apart two producers that have the same id. Every cluster counts its producer ids from 0, so a log that was
//! copied from another cluster can know the id of a producer that has never written to it.
//!
//! For such an id, equal sequence numbers do not prove a retry, and the stored batch is read and compared. A producer's
//! first batch takes the id over from the copied batches. No batch is acknowledged unless the log has its records.

use bytes::Bytes;
use chronik_records::batch::{Batch, Origin, TimestampType, Validated, has_records_of, is_created_apart};
use chronik_types::{ErrorCode, Offset};

use super::Log;
use crate::SequenceContext;
use crate::error::AppendError;
use crate::producers::{Duplicate, ProducerError};

type Checked = Result<Option<Duplicate>, AppendError>;

impl Log {
    /// Revises the result of the producer check for a batch whose id may be shared. The batches below `copied_end` are
    /// from another cluster.
    pub(super) fn check_shared_id(
        &self,
        batch: &Validated,
        checked: Checked,
        copied_end: Offset,
        predecessor_error: Option<ErrorCode>,
    ) -> Checked {
        let producer_id = batch.header().producer_id();
        let given = batch.header().base_sequence();
        let is_only_copied =
            copied_end > Offset::ZERO && self.producers.is_idle_since(producer_id, copied_end);
        // The batch may continue the copied sequence by chance, and must not overtake its own predecessor.
        if let Some(code) = predecessor_error
            && is_only_copied
            && given != 0
        {
            return Err(ProducerError::PredecessorMissing { producer_id, given, code }.into());
        }
        let refusal = match checked {
            Ok(Some(original)) if !self.is_retry(batch, original, original.first_offset < copied_end) => {
                ProducerError::SharedId { producer_id, offset: original.first_offset }
            }
            Err(AppendError::Producer(refusal)) => refusal,
            other => return other,
        };
        if given == 0 && is_only_copied { Ok(None) } else { Err(refusal.into()) }
    }

    /// Returns whether `batch` begins a sequence although this log, which is a copy, has the sequence of another
    /// producer with that id.
    pub fn has_namesake_of(&mut self, batch: &Validated) -> bool {
        batch.header().base_sequence() == 0
            && match self.check_producer(batch.header(), None, Origin::Client, SequenceContext::default()) {
                Ok(original) => original.is_some_and(|original| !self.is_retry(batch, original, true)),
                Err(error) => matches!(error, AppendError::Producer(_)),
            }
    }

    fn is_retry(&self, batch: &Validated, original: Duplicate, is_copied: bool) -> bool {
        let header = batch.header();
        let has_own_time =
            header.timestamp_type() == TimestampType::CreateTime && header.max_timestamp().0 >= 0;
        // No transaction spans two clusters. Timestamps count only against a copied batch, because some clients stamp
        // their records again for each attempt.
        if is_copied
            && (header.is_transactional() || has_own_time && header.max_timestamp() != original.timestamp)
        {
            return false;
        }
        let bytes = match self.read(original.first_offset, 0, original.last_offset.next(), true) {
            // A damaged batch counts as missing here. The next fetch of it reports the damage.
            Ok(slice) => slice.load().unwrap_or_default(),
            Err(_) => Bytes::new(),
        };
        let stored =
            Batch::parse(&bytes).ok().filter(|one| one.header().base_offset() == original.first_offset);
        if is_copied && stored.is_some_and(|stored| is_created_apart(stored.header(), header)) {
            return false;
        }
        // Without any evidence for a copied batch, risk a duplicate rather than a loss.
        stored.and_then(|stored| has_records_of(stored, batch)).unwrap_or(!is_copied || has_own_time)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chronik_records::batch::{BatchBuilder, Codec, Compression, NewRecord};
    use chronik_types::{LeaderEpoch, Millis, ProducerEpoch, ProducerId};

    use super::*;
    use crate::LogOptions;
    use crate::disk::memory::MemoryDisk;
    use crate::files::Files;
    use crate::log::tests::opening;

    const REFUSED: Result<i64, ErrorCode> = Err(ErrorCode::OutOfOrderSequenceNumber);

    /// Returns a batch of producer 0. All batches have the same timestamp.
    fn batch(epoch: i16, sequence: i32, value: &str, codec: Codec) -> Validated {
        let builder = BatchBuilder::new(Compression::of(codec));
        let mut builder = builder.producer(ProducerId(0), ProducerEpoch(epoch), sequence);
        builder.push(NewRecord {
            timestamp: Millis(5),
            key: None,
            value: Some(value.as_bytes()),
            headers: &[],
        });
        builder.build_validated()
    }

    fn copy(files: &Arc<Files>, epoch: i16, count: i32) -> Log {
        let mut log = Log::open(files, opening(LogOptions::default(), 0, 0, false)).unwrap().0;
        for sequence in 0..count {
            let mut batch = batch(epoch, sequence, "old", Codec::Gzip);
            log.append(&mut batch, LeaderEpoch(0), Origin::Client, Millis(5)).unwrap();
        }
        log
    }

    fn send(log: &mut Log, copied: i32, sequence: i32, value: &str) -> Result<i64, ErrorCode> {
        let context =
            SequenceContext { shared_id: Some(Offset(copied.into())), ..SequenceContext::default() };
        let mut batch = batch(0, sequence, value, Codec::None);
        let appended = log.append_under(context, &mut batch, LeaderEpoch(1), Origin::Client, Millis(5));
        appended.map(|appended| appended.first_offset.0).map_err(|error| error.code())
    }

    #[test]
    fn a_producer_takes_its_id_over_from_copied_batches() {
        for (epoch, copied) in [(0, 1), (0, 3), (0, 50), (7, 3)] {
            let files = Files::new(Arc::new(MemoryDisk::new(1)), 8);
            let mut log = copy(&files, epoch, copied);
            for sequence in [0, 0, 1, 2, 1, 3] {
                assert_eq!(send(&mut log, copied, sequence, "new"), Ok((copied + sequence).into()));
            }
            log.close().unwrap();
            let end = i64::from(copied) + 4;
            let mut log = Log::open(&files, opening(LogOptions::default(), 0, end, true)).unwrap().0;
            assert_eq!(
                [0, 4].map(|sequence| send(&mut log, copied, sequence, "new")),
                [Ok(end - 4), Ok(end)]
            );
        }
    }

    #[test]
    fn a_batch_does_not_overtake_its_predecessor_by_continuing_the_copy() {
        let files = Files::new(Arc::new(MemoryDisk::new(1)), 8);
        let mut log = copy(&files, 0, 1);
        let predecessor_error = Some(ErrorCode::NotEnoughReplicas);
        let context = SequenceContext { shared_id: Some(Offset(1)), predecessor_error, ..Default::default() };
        let mut second = batch(0, 1, "new", Codec::None);
        let refused = log.append_under(context, &mut second, LeaderEpoch(1), Origin::Client, Millis(5));
        assert_eq!(refused.err().map(|error| error.code()), predecessor_error);
        assert_eq!([0, 1].map(|sequence| send(&mut log, 1, sequence, "new")), [Ok(1), Ok(2)]);
    }

    #[test]
    fn a_first_batch_shows_that_two_producers_have_one_id() {
        for (epoch, copied, value, is_shared) in [
            (0, 0, "new", false),
            (0, 1, "old", false),
            (0, 1, "new", true),
            (0, 50, "new", true),
            (7, 1, "new", true),
        ] {
            let files = Files::new(Arc::new(MemoryDisk::new(1)), 8);
            let mut log = copy(&files, epoch, copied);
            assert_eq!(
                log.has_namesake_of(&batch(0, 0, value, Codec::None)),
                is_shared,
                "{epoch} {copied} {value}"
            );
            assert!(!log.has_namesake_of(&batch(0, 1, value, Codec::None)));
        }
    }

    #[test]
    fn only_the_same_records_are_a_retry() {
        let files = Files::new(Arc::new(MemoryDisk::new(1)), 8);
        let mut log = copy(&files, 0, 3);
        assert_eq!([0, 1, 3].map(|sequence| send(&mut log, 3, sequence, "old")), [Ok(0), Ok(1), Ok(3)]);
        // The source's producer has moved here, and keeps its id.
        assert_eq!([0, 1, 3].map(|sequence| send(&mut log, 3, sequence, "new")), [REFUSED; 3]);
        assert_eq!(send(&mut log, 3, 4, "old"), Ok(4));
    }
}
