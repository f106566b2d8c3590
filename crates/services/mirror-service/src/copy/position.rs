//! A copy's position in the source's log, and how a fetch response advances it. No I/O.
//!
//! Epochs do not reveal every divergence: a lone ZooKeeper-mode broker keeps its epoch across a crash, and an old
//! source does not report that a topic was recreated. So a copy begins by refetching its own last batch, the *anchor*,
//! and continues only if the source still has that batch.

use bytes::Bytes;
use chronik_metadata::mirror::{EPOCH_GAP, Failure, Remedy};
use chronik_records::batch::{
    BatchBuilder, BatchError, Compression, Entry, Header, HeaderMut, OwnedHeader, Verified, verify,
};
use chronik_types::{LeaderEpoch, Offset};

/// The most offsets that one batch, or one append, can span.
const SPAN_MAX: i64 = i32::MAX as i64;
/// The most offsets that one response may add. Every [`SPAN_MAX`] offsets of a gap need a segment, which stays until
/// the log start offset has passed it.
const GAP_MAX: i64 = 1 << 40;
/// The limit on the decompressed size of a response's legacy messages (formats 0 and 1), which are converted to
/// batches.
const UPGRADED_BYTES_MAX: usize = 64 << 20;

/// A disagreement with the source, which must be checked before copying continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mismatch {
    /// The source's log may start after the copy's end, or end before it.
    Range,
    /// The source says that the copy's last epoch ends earlier.
    Epoch,
}

/// Why a response was not appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CopyError {
    /// Another attempt may succeed.
    Retriable(String),
    Mismatch(Mismatch),
    Failure(Failure),
}

impl CopyError {
    pub(super) fn failure(remedy: Remedy, reason: String) -> CopyError {
        CopyError::Failure(Failure { remedy, reason })
    }
}

/// What the topic's settings say about gaps in the source's offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Gaps {
    /// The topic is not compacted, so gaps are filled with empty batches. Log recovery would treat a gap as corruption.
    Filled,
    Kept,
    /// The copy has been behind for longer than `delete.retention.ms`, so a gap may hide a tombstone or a marker. Gaps
    /// are refused whatever the local cleanup policy is, since the source's may be unreadable or may have changed.
    Refused {
        is_compacted: bool,
    },
}

/// The offsets at the end of the source's log, if it has no batch for them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gap {
    pub(super) from: Offset,
    pub(super) until: Offset,
    /// The epoch in which the gap's last offset was written.
    pub(super) epoch: LeaderEpoch,
    /// The epoch of the source's leader whose log has the gap. Another replica may still have the records.
    pub(super) source_epoch: LeaderEpoch,
}

#[derive(Clone, Debug)]
pub(super) struct Position {
    /// The end of the log here.
    pub(super) end: Offset,
    /// The next offset to copy. It is above `end` if copying starts beyond the local log end.
    pub(super) next: Offset,
    /// The epoch of the log's last batch, or 0.
    pub(super) epoch: LeaderEpoch,
    /// Whether fetches send `epoch` as `last_fetched_epoch`. They do not if it was assigned here rather than by the
    /// source, or if the source's epochs have proved wrong.
    pub(super) sends_epoch: bool,
    /// The log's last batch, until the source has returned it for comparison.
    pub(super) anchor: Option<OwnedHeader>,
    pub(super) mismatch: Option<Mismatch>,
    /// A gap that was found at the end of the source's log. It is filled if the next response has no new batch either.
    pub(super) gap: Option<Gap>,
    /// Whether the last response has shown that the source continues the log.
    pub(super) is_confirmed: bool,
}

/// Whether a batch only fills a gap.
pub(super) fn is_filler(batch: Header<'_>) -> bool {
    batch.record_count() == 0 && !batch.has_producer()
}

fn differs(offset: Offset) -> CopyError {
    CopyError::failure(
        Remedy::Truncate,
        format!("the source no longer has the records that were copied up to offset {offset}"),
    )
}

fn may_miss_tombstones(from: Offset) -> CopyError {
    let reason = format!(
        "the copy was behind for longer than delete.retention.ms, and the source has compacted the records from \
         offset {from} on, so tombstones or transaction markers may be missing"
    );
    CopyError::failure(Remedy::AcceptGaps, reason)
}

fn damaged(error: BatchError) -> CopyError {
    CopyError::failure(Remedy::Other, format!("the source sends a damaged batch: {error}"))
}

impl Position {
    pub(super) fn fetch_offset(&self) -> Offset {
        if self.anchor.is_some() { self.end.plus(-1) } else { self.next }
    }

    /// The fetch's `last_fetched_epoch`.
    pub(super) fn last_epoch(&self) -> LeaderEpoch {
        let is_sent = self.sends_epoch && self.anchor.is_none() && self.next == self.end;
        if is_sent { self.epoch } else { LeaderEpoch::NONE }
    }

    /// Fits the position to the source's log `start` and high watermark, for a new copy or after [`Mismatch::Range`].
    /// Offsets may be skipped only if `is_empty`: the local log has neither records nor open transactions.
    pub(super) fn locate(
        &mut self,
        start: Offset,
        high_watermark: Offset,
        is_empty: bool,
    ) -> Result<(), CopyError> {
        let end = self.end;
        if high_watermark < end {
            let reason = format!("the source's log ends at offset {high_watermark}, and the copy at {end}");
            return Err(CopyError::failure(Remedy::Truncate, reason));
        }
        if start > end && !is_empty {
            let reason = format!(
                "the source has deleted the records from offset {end} to {start} before they were copied"
            );
            return Err(CopyError::failure(Remedy::CopyAnew, reason));
        }
        // Stop sending `last_fetched_epoch`: a source that does not know that epoch answers as if the offset were out
        // of range.
        self.sends_epoch = false;
        self.next = self.next.max(start);
        self.anchor.take_if(|_| start >= end);
        Ok(())
    }

    /// Checks the `records` of a response, and returns what is to be appended. The position advances past those
    /// batches.
    pub(super) fn accept(
        &mut self,
        records: Bytes,
        high_watermark: Offset,
        gaps: Gaps,
    ) -> Result<Vec<Verified>, CopyError> {
        let gap = self
            .gap
            .take()
            .filter(|gap| gap.until == high_watermark && (gap.from..gap.until).contains(&self.next));
        let appended = self.accept_batches(records, high_watermark, gaps)?;
        let Some(gap) = gap else { return Ok(appended) };
        if !appended.is_empty() || !self.is_confirmed {
            return Ok(appended);
        }
        if matches!(gaps, Gaps::Refused { .. }) {
            return Err(may_miss_tombstones(self.end));
        }
        let mut runs = Runs::default();
        self.epoch = self.epoch.max(gap.epoch);
        self.fill(gap.until, &mut runs)?;
        self.next = self.end;
        runs.finish().map_err(damaged)
    }

    fn accept_batches(
        &mut self,
        records: Bytes,
        high_watermark: Offset,
        gaps: Gaps,
    ) -> Result<Vec<Verified>, CopyError> {
        let mut runs = Runs::default();
        self.is_confirmed = self.anchor.is_none();
        let Some(fetched) = verify(records).map_err(damaged)? else {
            if self.anchor.is_some() && high_watermark < self.end {
                return Err(CopyError::Mismatch(Mismatch::Range));
            }
            if self.next == high_watermark {
                self.fill(self.next, &mut runs)?;
            }
            return runs.finish().map_err(damaged);
        };
        assert!(self.end <= self.next, "a copy wants no offset that its log has");
        let before = self.end;
        let mut unchanged = Some(0..0);
        let mut upgraded_bytes = 0;
        for (stored, entry) in fetched.entries() {
            let from = self.anchor.as_ref().map_or(self.end, |anchor| anchor.view().base_offset());
            let upgraded = match entry {
                Entry::Batch(_) => None,
                Entry::Message(_) if upgraded_bytes > UPGRADED_BYTES_MAX => break,
                Entry::Message(message) => Some(message.upgrade(from, UPGRADED_BYTES_MAX).map_err(damaged)?),
            };
            upgraded_bytes += upgraded.as_ref().map_or(0, Bytes::len);
            let bytes = upgraded.as_deref().unwrap_or(entry.as_bytes());
            let batch = Header::parse(bytes).map_err(damaged)?;
            if self.anchor.is_some() {
                self.is_confirmed = self.confirm(batch, gaps)?;
                if !self.is_confirmed {
                    break;
                }
                unchanged = Some(stored.size()..stored.size());
                continue;
            }
            if self.end > before && batch.next_offset().0 - before.0 > GAP_MAX {
                break;
            }
            self.check_continues(batch, gaps)?;
            let needs_filler =
                batch.base_offset() > self.end && (gaps == Gaps::Filled || self.next > self.end);
            let is_plain = upgraded.is_none() && batch.leader_epoch() >= self.epoch && !needs_filler;
            match &mut unchanged {
                Some(range) if is_plain && batch.next_offset().0 - before.0 <= SPAN_MAX => {
                    range.end += bytes.len();
                }
                // Return the unchanged batches now. The next response starts with this batch, and it is rewritten then.
                Some(range) if range.start < range.end => break,
                _ => {
                    unchanged = None;
                    if needs_filler {
                        self.fill(batch.base_offset(), &mut runs)?;
                    }
                    runs.push(bytes, self.epoch.max(batch.leader_epoch()));
                }
            }
            self.sends_epoch |= before == Offset::ZERO && batch.leader_epoch() >= self.epoch;
            self.epoch = self.epoch.max(batch.leader_epoch());
            self.end = batch.next_offset();
            self.next = self.end;
        }
        match unchanged {
            Some(range) if range.len() == fetched.bytes().len() => Ok(vec![fetched]),
            Some(range) => Ok(verify(fetched.bytes().slice(range)).map_err(damaged)?.into_iter().collect()),
            None => runs.finish().map_err(damaged),
        }
    }

    /// Compares the anchor with the first batch that the source returns for it. Returns false if compaction has removed
    /// the anchor at the source. The next fetch then relies on `last_fetched_epoch` to detect a divergence.
    fn confirm(&mut self, theirs: Header<'_>, gaps: Gaps) -> Result<bool, CopyError> {
        let Some(anchor) = self.anchor.take() else { return Ok(true) };
        let is_compacted = matches!(gaps, Gaps::Kept | Gaps::Refused { is_compacted: true });
        let mismatch = self.mismatch.take();
        if is_same(anchor.view(), theirs, is_compacted) {
            self.sends_epoch &= mismatch.is_none();
            return Ok(true);
        }
        let is_gone =
            is_compacted && theirs.base_offset() >= self.end && !is_written_elsewhere(anchor.view(), theirs);
        if is_gone && mismatch != Some(Mismatch::Epoch) { Ok(false) } else { Err(differs(self.end)) }
    }

    fn check_continues(&self, batch: Header<'_>, gaps: Gaps) -> Result<(), CopyError> {
        let end = self.end;
        if batch.base_offset() < end {
            return Err(differs(end));
        }
        let has_gap = batch.base_offset() > self.next || batch.record_count() <= batch.last_offset_delta();
        if has_gap && matches!(gaps, Gaps::Refused { .. }) {
            return Err(may_miss_tombstones(end));
        }
        if batch.next_offset().0.saturating_sub(end.0) > GAP_MAX {
            let reason = format!("the source's offsets jump from {end} to {}", batch.base_offset());
            return Err(CopyError::failure(Remedy::Other, reason));
        }
        Ok(())
    }

    /// Adds empty batches up to `until`.
    fn fill(&mut self, until: Offset, runs: &mut Runs) -> Result<(), CopyError> {
        if until.0.saturating_sub(self.end.0) > GAP_MAX {
            return Err(CopyError::failure(
                Remedy::Other,
                format!("the source's log starts at offset {until}"),
            ));
        }
        while self.end < until {
            let next = until.min(self.end.plus(SPAN_MAX));
            let filler =
                BatchBuilder::new(Compression::None).base_offset(self.end).last_offset(next.plus(-1));
            runs.push(&filler.build(), self.epoch);
            self.end = next;
        }
        Ok(())
    }
}

/// Whether the local batch `own` was written to another log than the source's, judging by its leader epoch. `theirs` is
/// the source's batch at or after the same offset.
///
/// A local epoch above the source's is not enough, since epochs must not fall within a log: a copied batch with a lower
/// epoch than the batch before it, or with none, is stored with that earlier batch's epoch. But an epoch of at least
/// `EPOCH_GAP` was raised by a mirror, so this cluster or another copy wrote the batch.
fn is_written_elsewhere(own: Header<'_>, theirs: Header<'_>) -> bool {
    let own = own.leader_epoch().0;
    own >= EPOCH_GAP && (0..own).contains(&theirs.leader_epoch().0)
}

/// Whether two batches are the same, allowing for records that compaction has removed on either side.
fn is_same(own: Header<'_>, theirs: Header<'_>, is_compacted: bool) -> bool {
    if own.base_offset() != theirs.base_offset() || own.last_offset() != theirs.last_offset() {
        return false;
    }
    let is_rewritten = own.record_count() != theirs.record_count()
        || own.record_count() <= own.last_offset_delta()
        || own.delete_horizon().or(theirs.delete_horizon()).is_some();
    let has_same_producer = own.producer_id() == theirs.producer_id() || is_filler(theirs);
    // Compare the epochs too: a producer may have sent the same batch to both clusters, after their logs diverged.
    let has_same_epoch = theirs.leader_epoch() <= own.leader_epoch() && !is_written_elsewhere(own, theirs);
    has_same_epoch && (own.crc() == theirs.crc() || is_compacted && is_rewritten && has_same_producer)
}

/// Rewritten batches, in runs that each fit into one append.
#[derive(Default)]
struct Runs {
    runs: Vec<Vec<u8>>,
    /// The first offset of the last run.
    base: Offset,
}

impl Runs {
    /// Adds a valid batch, and writes `epoch` into its header. The CRC stays valid, since it does not cover the epoch.
    fn push(&mut self, batch: &[u8], epoch: LeaderEpoch) {
        let header = Header::parse(batch).expect("the batch has been parsed or built");
        if self.runs.is_empty() || header.next_offset().0 - self.base.0 > SPAN_MAX {
            self.runs.push(Vec::new());
            self.base = header.base_offset();
        }
        let run = self.runs.last_mut().expect("there is a run");
        let at = run.len();
        run.extend_from_slice(batch);
        HeaderMut::parse(&mut run[at..]).expect("the batch has been parsed or built").set_leader_epoch(epoch);
    }

    fn finish(self) -> Result<Vec<Verified>, BatchError> {
        self.runs.into_iter().filter_map(|run| verify(run.into()).transpose()).collect()
    }
}

#[cfg(test)]
mod tests {
    use chronik_records::batch::NewRecord;
    use chronik_types::Millis;

    use super::*;

    fn batch(offset: i64, epoch: i32, value: &str) -> Bytes {
        let mut batch =
            BatchBuilder::new(Compression::None).base_offset(Offset(offset)).leader_epoch(LeaderEpoch(epoch));
        batch.push(NewRecord {
            timestamp: Millis(1),
            key: None,
            value: Some(value.as_bytes()),
            headers: &[],
        });
        batch.build()
    }

    /// A copy whose last batch is `batch(4, 2, "a")`.
    fn anchored() -> Position {
        let anchor = Some(Header::parse(&batch(4, 2, "a")).unwrap().into());
        Position {
            end: Offset(5),
            next: Offset(5),
            epoch: LeaderEpoch(2),
            sends_epoch: true,
            anchor,
            mismatch: None,
            gap: None,
            is_confirmed: false,
        }
    }

    /// Returns the first offset, the last offset and the epoch of each batch that is appended.
    fn accept(
        position: &mut Position,
        batches: &[Bytes],
        gaps: Gaps,
    ) -> Result<Vec<(i64, i64, i32)>, Remedy> {
        let runs =
            position.accept(batches.concat().into(), Offset(9), gaps).map_err(|error| match error {
                CopyError::Failure(failure) => failure.remedy,
                other => panic!("{other:?}"),
            })?;
        let headers = runs.iter().flat_map(Verified::entries).map(|(header, _)| header);
        Ok(headers.map(|one| (one.base_offset().0, one.last_offset().0, one.leader_epoch().0)).collect())
    }

    #[test]
    fn a_copy_goes_on_only_behind_its_own_last_batch() {
        let mut position = anchored();
        assert_eq!((position.fetch_offset(), position.last_epoch()), (Offset(4), LeaderEpoch::NONE));
        assert_eq!(
            accept(&mut position, &[batch(4, 2, "a"), batch(5, 3, "b")], Gaps::Filled),
            Ok(vec![(5, 5, 3)])
        );
        assert_eq!((position.fetch_offset(), position.last_epoch()), (Offset(6), LeaderEpoch(3)));
        let written_here = Some(Header::parse(&batch(4, 2 + EPOCH_GAP, "a")).unwrap().into());
        let mut returning = Position { anchor: written_here, ..anchored() };
        assert_eq!(accept(&mut returning, &[batch(4, 2, "a")], Gaps::Filled), Err(Remedy::Truncate));
        for other in [batch(4, 2, "x"), batch(4, 3, "a"), batch(6, 2, "a")] {
            assert_eq!(accept(&mut anchored(), &[other], Gaps::Filled), Err(Remedy::Truncate));
        }
    }

    #[test]
    fn an_anchor_that_compaction_has_removed_leaves_the_verdict_to_the_epochs() {
        let mut position = anchored();
        assert_eq!(accept(&mut position, &[batch(7, 3, "b")], Gaps::Kept), Ok(vec![]));
        assert_eq!((position.fetch_offset(), position.last_epoch()), (Offset(5), LeaderEpoch(2)));
        let mut mismatched = Position { mismatch: Some(Mismatch::Epoch), ..anchored() };
        assert_eq!(accept(&mut mismatched, &[batch(7, 3, "b")], Gaps::Kept), Err(Remedy::Truncate));
    }

    #[test]
    fn the_records_of_another_copy_differ_even_if_its_epoch_is_lower() {
        for offset in [4, 7] {
            let anchor = Some(Header::parse(&batch(4, EPOCH_GAP + 9, "a")).unwrap().into());
            let theirs = [batch(offset, EPOCH_GAP + 8, "a")];
            assert_eq!(
                accept(&mut Position { anchor, ..anchored() }, &theirs, Gaps::Kept),
                Err(Remedy::Truncate)
            );
        }
    }

    #[test]
    fn epochs_that_contradict_the_batches_are_not_sent_again() {
        let mut position = Position { mismatch: Some(Mismatch::Epoch), ..anchored() };
        assert_eq!(accept(&mut position, &[batch(4, 2, "a")], Gaps::Filled), Ok(vec![]));
        assert_eq!(position.last_epoch(), LeaderEpoch::NONE);
    }

    #[test]
    fn gaps_are_filled_kept_or_refused() {
        let confirmed = || Position { anchor: None, ..anchored() };
        let batches = [batch(7, -1, "b"), batch(8, 3, "c")];
        assert_eq!(
            accept(&mut confirmed(), &batches, Gaps::Filled),
            Ok(vec![(5, 6, 2), (7, 7, 2), (8, 8, 3)])
        );
        assert_eq!(accept(&mut confirmed(), &batches, Gaps::Kept), Ok(vec![(7, 7, 2), (8, 8, 3)]));
        for is_compacted in [false, true] {
            assert_eq!(
                accept(&mut confirmed(), &batches, Gaps::Refused { is_compacted }),
                Err(Remedy::AcceptGaps)
            );
        }
    }

    #[test]
    fn a_gap_at_the_end_is_filled_only_if_it_is_proven_and_still_there() {
        let found = |until| {
            let gap = Gap {
                from: Offset(5),
                until: Offset(until),
                epoch: LeaderEpoch(3),
                source_epoch: LeaderEpoch(4),
            };
            Position { gap: Some(gap), ..anchored() }
        };
        let batches = [batch(4, 2, "a"), batch(6, 2, "b")];
        for (mut position, count, gaps, appended) in [
            (found(9), 1, Gaps::Kept, Ok(vec![(5, 8, 3)])),
            (found(9), 1, Gaps::Refused { is_compacted: true }, Err(Remedy::AcceptGaps)),
            (found(9), 2, Gaps::Kept, Ok(vec![(6, 6, 2)])),
            (found(9), 0, Gaps::Kept, Ok(vec![])),
            (found(8), 1, Gaps::Kept, Ok(vec![])),
            (anchored(), 1, Gaps::Kept, Ok(vec![])),
        ] {
            assert_eq!(accept(&mut position, &batches[..count], gaps), appended);
        }
    }

    #[test]
    fn a_late_start_is_reached_by_empty_batches() {
        let far = SPAN_MAX + 5;
        let new = |next| Position {
            end: Offset::ZERO,
            next: Offset(next),
            epoch: LeaderEpoch(0),
            anchor: None,
            ..anchored()
        };
        let filled = vec![(0, SPAN_MAX - 1, 0), (SPAN_MAX, far - 1, 0), (far, far, 4)];
        assert_eq!(accept(&mut new(far), &[batch(far, 4, "a")], Gaps::Kept), Ok(filled));
        assert_eq!(accept(&mut new(9), &[], Gaps::Filled), Ok(vec![(0, 8, 0)]));
        assert_eq!(accept(&mut new(8), &[], Gaps::Filled), Ok(vec![]));
    }

    #[test]
    fn a_source_that_has_lost_records_fails_the_copy() {
        let remedy = |start, end, is_empty| match anchored().locate(Offset(start), Offset(end), is_empty) {
            Err(CopyError::Failure(failure)) => Some(failure.remedy),
            _ => None,
        };
        assert_eq!(remedy(0, 4, false), Some(Remedy::Truncate));
        assert_eq!(remedy(6, 9, false), Some(Remedy::CopyAnew));
        assert_eq!((remedy(6, 9, true), remedy(5, 9, false)), (None, None));
    }
}
