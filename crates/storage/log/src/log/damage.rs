//! Handles a log that ends below its known durable offset. That is damage and not a torn tail, since a power failure
//! only loses unacknowledged data. Such a log is never truncated silently: the caller knows whether other replicas have
//! the missing records, and chooses a policy ([`OnDamage`]).
//!
//! Data without another copy is preserved as far as possible. A batch with one flipped bit is repaired. Any other
//! damaged batch is bridged: it is replaced by a filler batch of the same size and offsets that consumers skip. Later
//! batches thus stay in place, no offset is reused, and followers can replicate the log. A batch that is smaller than
//! any filler is replaced together with the next one. The replaced bytes are saved next to the log
//! (`<offset>.damaged`).

use std::io::IoSlice;

use bytes::Bytes;
use chronik_types::{LeaderEpoch, Offset};

use super::opening::{OnDamage, Open, Repairs};
use super::recover::can_follow;
use super::{Context, Log, Recovery};
use crate::disk::{File, Mode, is_full};
use crate::error::LogError;
use crate::segment::{BatchScan, Kind, ScanError};
use chronik_records::batch::{
    Batch, BatchBuilder, Compression, HEADER_LEN, Header, Message, Place, Records, decompress, repair,
};

/// The key of the control record in a filler batch: version 0 and an unknown type, which all readers skip.
const FILLER_KEY: [u8; 4] = [0, 0, 0x7f, 0xff];
/// The size of the smallest filler batch, in bytes.
const FILLER_MIN: usize = 72;
/// The largest size of a repaired batch's records.
const DECOMPRESSED_MAX: usize = 256 << 20;
/// The number of bytes read at a time when searching for the next intact batch.
const SEARCH_CHUNK: usize = 1 << 20;

/// The location of the next intact batch after damage.
struct Next {
    position: u32,
    base_offset: Offset,
    epoch: LeaderEpoch,
}

impl Log {
    /// Handles damage after the valid prefix of segment `at`, when the log ends below its known durable offset. Returns
    /// true if a valid batch was written there, and false if the log must be truncated there.
    ///
    /// Errors: `Damaged` under [`OnDamage::Refuse`], or if the policy's repair or filler is not possible; `Io`.
    pub(super) fn repair_damage(
        &mut self,
        at: usize,
        open: &Open,
        reason: &str,
        recovery: &mut Recovery,
    ) -> Result<bool, LogError> {
        let files = self.files.clone();
        let segment = &self.segments[at];
        let path = segment.files.path(Kind::Log);
        let position = segment.size;
        let behind = self.offset_behind(at, open);
        let damaged = || LogError::Damaged {
            path: path.clone(),
            position: u64::from(position),
            offset: self.end,
            known_durable: open.known_durable,
            reason: reason.to_owned(),
        };
        match open.on_damage {
            OnDamage::Truncate => return Ok(false),
            OnDamage::Refuse => return Err(damaged()),
            OnDamage::Repair | OnDamage::Bridge => {}
        }
        let log = segment.files.log(&files).context("open", &path)?;
        let len = log.len().context("get the size of", &path)?.min(i32::MAX as u64) as u32;
        let mut next = find_next_intact(&*log, position, len, self.end).context("read", &path)?;
        let mut bytes = Vec::new();
        let end = next.as_ref().map_or(len, |next| next.position);
        log.read_append(&mut bytes, u64::from(position), (end - position) as usize).context("read", &path)?;
        let latest = self.epochs.latest().unwrap_or(LeaderEpoch(0));
        let epochs = latest..=next.as_ref().map_or(LeaderEpoch(i32::MAX), |next| next.epoch.max(latest));
        let mut whole = bytes.clone();
        let until = next.as_ref().map(|next| next.base_offset);
        let place = Place { offsets: self.end..until.unwrap_or(behind), epochs };
        let what = match repair(&mut whole, &place) {
            // A repair that changes nothing would be tried again and again.
            Some(what) if whole != bytes && fits(&whole, until) => Some(what),
            _ => None,
        };
        let mut repairs = Repairs {
            path: path.clone(),
            position: u64::from(position),
            offset: self.end,
            until: self.end,
            what: what.clone().unwrap_or_default(),
            is_lost: what.is_none(),
        };
        if what.is_some() {
            repairs.until = Header::parse(&whole).map_or(self.end, Header::next_offset);
        } else if open.on_damage == OnDamage::Repair {
            return Err(damaged());
        } else {
            while let Some(near) = next.take_if(|_| bytes.len() < FILLER_MIN) {
                // The damage is smaller than any filler, so the intact batch after it is replaced too.
                next = find_next_intact(&*log, near.position, len, self.end).context("read", &path)?;
                let more = next.as_ref().map_or(len, |next| next.position) - near.position;
                log.read_append(&mut bytes, u64::from(near.position), more as usize)
                    .context("read", &path)?;
            }
            repairs.until = next.as_ref().map_or(behind, |next| next.base_offset);
            let size = next.is_some().then_some(bytes.len());
            whole = filler(self.end, repairs.until, latest, size).ok_or_else(damaged)?.to_vec();
            self.keep_damaged(&bytes)?;
            reason.clone_into(&mut repairs.what);
        }
        let written = log.write_all_at(&mut [IoSlice::new(&whole)], u64::from(position)).and_then(|()| {
            let is_last = next.is_none();
            if is_last { log.set_len(u64::from(position) + whole.len() as u64) } else { Ok(()) }
        });
        written.and_then(|()| log.sync_data()).context("write", &path)?;
        recovery.repairs.push(repairs);
        Ok(true)
    }

    /// Saves the damaged bytes in `<offset>.damaged`, unless the disk is full.
    fn keep_damaged(&self, bytes: &[u8]) -> Result<(), LogError> {
        if bytes.is_empty() {
            return Ok(());
        }
        let path = self.dir.join(format!("{:020}.damaged", self.end.0));
        let disk = self.files.disk();
        let kept = disk.open(&path, Mode::Truncate).and_then(|file| {
            file.write_all_at(&mut [IoSlice::new(bytes)], 0)?;
            file.sync_data()
        });
        match kept {
            Err(error) if is_full(&error) => {
                let _ = disk.remove_file(&path);
                Ok(())
            }
            other => other.context("write", &path),
        }
    }
}

/// Whether the repaired batch is plausible: its records parse and it ends at or before `until`.
fn fits(bytes: &[u8], until: Option<Offset>) -> bool {
    let Ok(batch) = Batch::parse(bytes) else { return false };
    let header = batch.header();
    // With several flipped bits the checksum may match by chance, so also check that the records parse.
    let are_whole = decompress(batch, DECOMPRESSED_MAX).is_ok_and(|body| {
        let records = Records::new(header, &body);
        records.take_while(Result::is_ok).count() == usize::try_from(header.record_count()).unwrap_or(0)
    });
    are_whole && header.last_offset_delta() >= 0 && until.is_none_or(|until| header.next_offset() <= until)
}

/// Finds the first intact batch or old message after `position` whose base offset can follow `end`.
fn find_next_intact(log: &dyn File, position: u32, len: u32, end: Offset) -> std::io::Result<Option<Next>> {
    let can_follow = |offset| can_follow(end, offset);
    let old_from = old_messages_from(log, position, len)?;
    let mut at = position as usize + 1;
    let mut chunk = Vec::new();
    while at < len as usize {
        chunk.clear();
        let wanted = (SEARCH_CHUNK + HEADER_LEN).min(len as usize - at);
        log.read_append(&mut chunk, at as u64, wanted)?;
        for skipped in 0..chunk.len().min(SEARCH_CHUNK) {
            let bytes = &chunk[skipped..];
            let found = at + skipped;
            let is_likely = match Header::parse(bytes) {
                Ok(header) => can_follow(header.base_offset()) && header.last_offset_delta() >= 0,
                Err(_) => found >= old_from && Message::offset_at(bytes).is_some_and(can_follow),
            };
            if !is_likely {
                continue;
            }
            match BatchScan::new(log, found as u32, len).next() {
                Ok(Some((position, entry))) if entry.verify_crc().is_ok() => {
                    let header = entry.describe();
                    let base_offset = header.view().base_offset();
                    return Ok(Some(Next { position, base_offset, epoch: header.view().leader_epoch() }));
                }
                Err(ScanError::Io(error)) => return Err(error),
                _ => {}
            }
        }
        at += SEARCH_CHUNK;
    }
    Ok(None)
}

/// Returns the first position after the damage at `position` at which an intact old message may be searched for. A
/// damaged wrapper message is skipped whole, so that the messages inside it are not mistaken for the log's own.
fn old_messages_from(log: &dyn File, position: u32, len: u32) -> std::io::Result<usize> {
    let damaged = match BatchScan::new(log, position, len).next() {
        Ok(Some((_, entry))) => entry.as_bytes().len(),
        Err(ScanError::Io(error)) => return Err(error),
        _ => 0,
    };
    Ok(position as usize + damaged)
}

/// Builds a filler batch, invisible to consumers, that covers the offsets from `from` to `until`. It has exactly `size`
/// bytes, or the minimum size if `size` is `None`. Returns `None` if no such batch is possible.
fn filler(from: Offset, until: Offset, epoch: LeaderEpoch, size: Option<usize>) -> Option<Bytes> {
    if until <= from || until.0 - from.0 > i64::from(i32::MAX) {
        return None;
    }
    let build = |others: usize, padding: usize| {
        let batch = BatchBuilder::new(Compression::None).control().base_offset(from).leader_epoch(epoch);
        let mut batch = batch.last_offset(until.plus(-1));
        (0..others).for_each(|_| batch.push_unread(&FILLER_KEY, &[]));
        batch.push_unread(&FILLER_KEY, &vec![0; padding]);
        batch
    };
    let Some(size) = size else { return Some(build(0, 0).build()) };
    // Length fields are varints, so padding a single record cannot reach every size. If it misses this size, try again
    // with more records.
    for others in 0..3 {
        let mut padding = size.checked_sub(build(others, 0).size_uncompressed())?;
        loop {
            let batch = build(others, padding);
            match batch.size_uncompressed().checked_sub(size) {
                Some(0) => return Some(batch.build()),
                Some(excess) if excess <= padding => padding -= excess,
                _ => break,
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use chronik_types::{Millis, TopicId};
    use uuid::Uuid;

    use super::*;
    use crate::disk::Disk;
    use crate::disk::memory::MemoryDisk;
    use crate::{Files, LogOptions};
    use chronik_records::batch::{BatchIter, NewRecord};

    const DIR: &str = "/d/t-0";

    fn options() -> LogOptions {
        LogOptions { segment_bytes: 1000, ..LogOptions::default() }
    }

    fn open(disk: &MemoryDisk, known_durable: i64, on_damage: OnDamage) -> Result<(Log, Recovery), LogError> {
        open_with(disk, options(), known_durable, on_damage)
    }

    fn open_with(
        disk: &MemoryDisk,
        options: LogOptions,
        known_durable: i64,
        on_damage: OnDamage,
    ) -> Result<(Log, Recovery), LogError> {
        let open = Open {
            dir: DIR.into(),
            topic_id: TopicId(Uuid::from_u128(3)),
            options: Arc::new(options),
            start_offset: Offset::ZERO,
            recovery_point: Offset::ZERO,
            cleaned_to: None,
            known_durable: Offset(known_durable),
            on_damage,
            clean: false,
            rewrite: true,
            journal: None,
            now: Millis(0),
        };
        Log::open(&Files::new(Arc::new(disk.clone()), 8), open)
    }

    /// Twenty batches of two records, four of them in each segment.
    fn written() -> MemoryDisk {
        let disk = MemoryDisk::new(1);
        let (mut log, _) = open(&disk, 0, OnDamage::Refuse).unwrap();
        for _ in 0..20 {
            let mut batch = BatchBuilder::new(Compression::None);
            (0..2).for_each(|_| batch.push(NewRecord { value: Some(&[7; 70]), ..NewRecord::default() }));
            log.append(
                &mut batch.build_validated(),
                LeaderEpoch(1),
                chronik_records::batch::Origin::Client,
                Millis(0),
            )
            .unwrap();
        }
        log.sync().unwrap();
        disk
    }

    fn path(base: i64) -> std::path::PathBuf {
        Path::new(DIR).join(Kind::Log.name(Offset(base)))
    }

    fn all(log: &Log) -> Vec<(i64, i64, bool)> {
        let mut found = Vec::new();
        let mut at = log.start_offset();
        while at < log.end_offset() {
            let bytes = log.read(at, 1 << 20, log.end_offset(), true).unwrap().load().unwrap();
            for batch in BatchIter::new(&bytes) {
                let batch = batch.unwrap();
                batch.verify_crc().unwrap();
                at = batch.header().next_offset();
                found.push((batch.header().base_offset().0, at.0, batch.header().is_control()));
            }
        }
        found
    }

    #[test]
    fn a_damaged_log_is_left_as_it_is_and_named() {
        let disk = written();
        let before = disk.content(&path(8)).unwrap();
        disk.flip(&path(8), 300, 2);
        disk.crash();
        let Err(LogError::Damaged { path: named, offset, known_durable, .. }) =
            open(&disk, 40, OnDamage::Refuse)
        else {
            panic!("it is opened");
        };
        assert_eq!((named, offset, known_durable), (path(8), Offset(10), Offset(40)));
        assert_eq!(disk.content(&path(8)).unwrap().len(), before.len());
        let (log, recovery) = open(&disk, 40, OnDamage::Truncate).unwrap();
        assert_eq!((log.end_offset(), recovery.cuts.is_empty()), (Offset(10), false), "others have the rest");
    }

    #[test]
    fn a_torn_tail_is_no_damage() {
        let disk = written();
        disk.flip(&path(32), 700, 2);
        let (log, recovery) = open(&disk, 38, OnDamage::Refuse).unwrap();
        assert_eq!((log.end_offset(), recovery.cuts.len()), (Offset(38), 1));
    }

    #[test]
    fn one_flipped_bit_is_put_right_wherever_it_is() {
        let batch = batch_len();
        for byte in (0..batch).chain([batch * 4 - 1]) {
            let disk = written();
            let before = disk.content(&path(32)).unwrap();
            disk.flip(&path(32), byte, (byte % 8) as u8);
            let (log, recovery) =
                open(&disk, 40, OnDamage::Repair).unwrap_or_else(|error| panic!("{byte}: {error}"));
            assert_eq!(disk.content(&path(32)).unwrap(), before, "byte {byte}");
            assert_eq!((log.end_offset(), recovery.repairs.len(), recovery.cuts.len()), (Offset(40), 1, 0));
        }
    }

    /// Returns the disk of a follower that has copied one record at each of `offsets`, with three in each segment. Any
    /// log may have gaps: its topic may have been compacted before this replica existed.
    fn with_gaps(offsets: &[i64]) -> MemoryDisk {
        let disk = MemoryDisk::new(1);
        let (mut log, _) = open(&disk, 0, OnDamage::Refuse).unwrap();
        for &offset in offsets {
            let mut batch = BatchBuilder::new(Compression::None).base_offset(Offset(offset));
            batch.push(NewRecord { value: Some(&[7; 200]), ..NewRecord::default() });
            let fetched = chronik_records::batch::verify(batch.leader_epoch(LeaderEpoch(1)).build());
            log.append_as_follower(&fetched.unwrap().unwrap(), Millis(0)).unwrap();
        }
        log.sync().unwrap();
        disk
    }

    /// The offsets of all logs of five records in which each record follows a gap of none or two offsets.
    fn all_gaps() -> impl Iterator<Item = Vec<i64>> {
        (0..32_i64).map(|gaps| (0..5).map(|at| at + 2 * i64::from((gaps % (2 << at)).count_ones())).collect())
    }

    fn record_offsets(log: &Log) -> Vec<i64> {
        all(log).into_iter().filter(|(_, _, is_filler)| !is_filler).map(|(offset, ..)| offset).collect()
    }

    #[test]
    fn a_gap_is_no_damage_whatever_is_known_to_be_durable() {
        for offsets in all_gaps() {
            for known_durable in offsets.iter().map(|offset| offset + 1).chain([0]) {
                let (log, _) = open(&with_gaps(&offsets), known_durable, OnDamage::Refuse).unwrap();
                assert_eq!(record_offsets(&log), offsets, "{known_durable}");
            }
        }
    }

    #[test]
    fn a_flipped_bit_loses_no_record_of_a_log_with_gaps() {
        // Bits of the offset, the sign of the epoch, and a bit of the record.
        let bits = [(0, 7), (3, 0), (6, 0), (7, 0), (7, 1), (7, 2), (7, 3), (12, 7), (100, 0)];
        for (offsets, compact) in all_gaps().flat_map(|offsets| [(offsets.clone(), false), (offsets, true)]) {
            for (batch, (byte, bit)) in (0..5).flat_map(|batch| bits.map(|bit| (batch, bit))) {
                let disk = with_gaps(&offsets);
                let segment = path(if batch < 3 { 0 } else { offsets[2] + 1 });
                let size = disk.content(&path(0)).unwrap().len() / 3;
                let intact = disk.content(&segment).unwrap();
                disk.flip(&segment, batch % 3 * size + byte, bit);
                let options = LogOptions { compact, ..options() };
                let (log, _) = open_with(&disk, options, offsets[4] + 1, OnDamage::Bridge).unwrap();
                let found = record_offsets(&log);
                let case = format!("{offsets:?} {batch} {byte}.{bit} {compact}");
                assert_eq!((found.len(), log.end_offset()), (5, Offset(offsets[4] + 1)), "{case}");
                // Nothing tells where a batch was within its gap.
                let may_move = byte == 7 && offsets[4] > 4;
                assert!(
                    found == offsets || may_move && found.is_sorted_by(|a, b| a < b),
                    "{case}: {found:?}"
                );
                assert_eq!(log.epochs.latest(), Some(LeaderEpoch(1)), "{case}");
                // A damaged epoch becomes that of the batch before.
                assert!(byte != 12 || batch == 0 || disk.content(&segment).unwrap() == intact, "{case}");
            }
        }
    }

    /// A compacted log may have a gap between two segments.
    #[test]
    fn damage_at_the_start_of_a_segment_is_bridged_from_there() {
        let disk = with_gaps(&[0, 1, 2, 5, 6]);
        disk.rename(&path(3), &path(5)).unwrap();
        disk.open(&path(5), Mode::Write).unwrap().write_all_at(&mut [IoSlice::new(&[0; 100])], 0).unwrap();
        let (log, _) =
            open_with(&disk, LogOptions { compact: true, ..options() }, 7, OnDamage::Bridge).unwrap();
        assert_eq!(record_offsets(&log), [0, 1, 2, 6]);
    }

    #[test]
    fn a_log_ends_no_lower_than_its_last_segment_begins() {
        for known_durable in [0, 2, 5] {
            let disk = with_gaps(&[0, 1]);
            disk.open(&path(5), Mode::Create).unwrap();
            let options = LogOptions { compact: true, ..options() };
            let (log, _) = open_with(&disk, options, known_durable, OnDamage::Refuse).unwrap();
            assert_eq!(log.end_offset(), Offset(5), "{known_durable}");
        }
    }

    #[test]
    fn a_gap_that_no_segment_can_have_is_a_torn_tail() {
        let disk = with_gaps(&[0, 1, 2, 3, 4]);
        disk.flip(&path(3), disk.content(&path(3)).unwrap().len() / 2 + 2, 0);
        assert_eq!(open(&disk, 4, OnDamage::Refuse).unwrap().0.end_offset(), Offset(4));
    }

    fn batch_len() -> usize {
        let content = written().content(&path(32)).unwrap();
        Batch::parse(&content).unwrap().as_bytes().len()
    }

    #[test]
    fn what_cannot_be_repaired_is_bridged() {
        let disk = written();
        let len = batch_len();
        let file = disk.open(&path(8), Mode::Write).unwrap();
        file.write_all_at(&mut [IoSlice::new(&vec![0; len])], len as u64).unwrap();
        assert!(matches!(
            open(&disk, 40, OnDamage::Repair),
            Err(LogError::Damaged { offset: Offset(10), .. })
        ));
        let (log, recovery) = open(&disk, 40, OnDamage::Bridge).unwrap();
        let [Repairs { offset: Offset(10), until: Offset(12), is_lost: true, .. }] = recovery.repairs[..]
        else {
            panic!("{recovery:?}");
        };
        let found = all(&log);
        assert_eq!((found.len(), found[5]), (20, (10, 12, true)));
        assert_eq!(disk.content(&Path::new(DIR).join("00000000000000000010.damaged")).unwrap(), vec![0; len]);
        drop(log);
        assert_eq!(open(&disk, 40, OnDamage::Refuse).unwrap().1.repairs, [], "it is sound now");
    }

    #[test]
    fn a_batch_smaller_than_any_filler_does_not_cost_the_rest_of_the_log() {
        let disk = MemoryDisk::new(1);
        let (mut log, _) = open(&disk, 0, OnDamage::Refuse).unwrap();
        for _ in 0..40 {
            let mut batch = BatchBuilder::new(Compression::None);
            batch.push(NewRecord { value: Some(b"x"), ..NewRecord::default() });
            log.append(
                &mut batch.build_validated(),
                LeaderEpoch(1),
                chronik_records::batch::Origin::Client,
                Millis(0),
            )
            .unwrap();
        }
        log.sync().unwrap();
        drop(log);
        let file = disk.open(&path(0), Mode::Write).unwrap();
        file.write_all_at(&mut [IoSlice::new(&[0; 69])], 69).unwrap();
        let (log, recovery) = open(&disk, 40, OnDamage::Bridge).unwrap();
        let found = all(&log);
        assert_eq!((found.len(), found[1], recovery.cuts.len()), (39, (1, 3, true), 0));
        assert_eq!(disk.content(&Path::new(DIR).join("00000000000000000001.damaged")).unwrap().len(), 2 * 69);
    }

    #[test]
    fn empty_or_missing_segments_are_detected() {
        for (base, is_there, until) in [(32, true, 40), (32, false, 40), (16, true, 24), (16, false, 24)] {
            let disk = written();
            if is_there {
                disk.open(&path(base), Mode::Truncate).unwrap();
            } else {
                disk.remove_file(&path(base)).unwrap();
            }
            let refused = open(&disk, 40, OnDamage::Refuse);
            assert!(
                matches!(refused, Err(LogError::Damaged { offset, .. }) if offset == Offset(base)),
                "{base}"
            );
            let (log, _) = open(&disk, 40, OnDamage::Bridge).unwrap();
            let found = all(&log);
            assert_eq!(
                (log.end_offset(), found[base as usize / 2]),
                (Offset(40), (base, until, true)),
                "{base}"
            );
            assert_eq!(found.len(), 17);
        }
    }

    #[test]
    fn a_missing_log_continues_after_its_lost_offsets() {
        let disk = MemoryDisk::new(1);
        disk.create_dir_all(Path::new("/d")).unwrap();
        assert!(matches!(
            open(&disk, 40, OnDamage::Refuse),
            Err(LogError::Damaged { offset: Offset(0), .. })
        ));
        let (log, _) = open(&disk, 40, OnDamage::Bridge).unwrap();
        assert_eq!((log.start_offset(), log.end_offset()), (Offset(40), Offset(40)));
        assert_eq!(open(&disk, 40, OnDamage::Truncate).unwrap().0.end_offset(), Offset(40));
    }

    #[test]
    fn an_old_message_larger_than_a_chunk_is_found_behind_damage() {
        let mut checked = vec![0, 0, 0xff, 0xff, 0xff, 0xff];
        checked.extend((SEARCH_CHUNK as i32).to_be_bytes());
        checked.resize(checked.len() + SEARCH_CHUNK, 7);
        let length = checked.len() as i32 + 4;
        let crc = crc_fast::crc32_iso_hdlc(&checked);
        let bytes =
            [&[0xff; 100][..], &5_i64.to_be_bytes(), &length.to_be_bytes(), &crc.to_be_bytes(), &checked]
                .concat();
        let file = written().open(&path(0), Mode::Truncate).unwrap();
        file.write_all_at(&mut [IoSlice::new(&bytes)], 0).unwrap();
        let next = find_next_intact(&*file, 0, bytes.len() as u32, Offset(4)).unwrap().unwrap();
        assert_eq!((next.position, next.base_offset), (100, Offset(5)));
    }

    #[test]
    fn a_filler_has_any_size() {
        let least = filler(Offset(5), Offset(9), LeaderEpoch(2), None).unwrap();
        assert_eq!(least.len(), FILLER_MIN);
        for size in (least.len()..400).chain(8_250..8_260).chain([1 << 20]) {
            let bytes = filler(Offset(5), Offset(9), LeaderEpoch(2), Some(size));
            let bytes = bytes.unwrap_or_else(|| panic!("{size}"));
            let batch = Batch::parse(&bytes).unwrap();
            batch.verify_crc().unwrap();
            assert_eq!((bytes.len(), batch.as_bytes().len()), (size, size));
            let header = batch.header();
            assert_eq!((header.base_offset(), header.next_offset()), (Offset(5), Offset(9)));
            assert!(header.is_control() && !header.has_producer());
        }
        assert!(filler(Offset(5), Offset(5), LeaderEpoch(2), None).is_none());
    }
}
