//! Order by key: of the unfinished records of a key, all but the first are blocked.
//!
//! Fetches read the keys a little ahead of what they acquire, each record once. A key passes to its next record when
//! the one before is durably finished. No key is stored: a new leader reads those of the unfinished records again.
//!
//! A record is stored as available before its first delivery, so the stored state includes every record that a member
//! may hold. A new leader pauses the keys of the stored unfinished records until the former leader's locks have ended.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;
use std::time::Duration;

use chronik_types::{Millis, Offset, SortedMap};

use super::acquire::READ_BYTES_MIN;
use super::batches::Slot;
use super::runs::{RecordState, Run, Storage};
use super::{Demand, Need, SharePartition};

/// A fetch wants this many records ready for delivery, or as many as it asks for if that is more. If fewer are ready,
/// it reads keys until twice as many are ready.
const READY_MIN: u64 = 32;
/// The most bytes of batches that are read at a time to get their keys.
const READ_BYTES_MAX: usize = 1 << 20;
/// How many bytes of a key are kept, for showing it to an administrator.
const NAME_BYTES_MAX: usize = 128;
/// The memory of a key in bytes, without its name.
const KEY_BYTES: usize = 160;

/// The keys that have unfinished records.
#[derive(Default)]
pub(super) struct Order {
    /// The keys of the unfinished records before this offset are known.
    pub(super) read_end: Offset,
    /// The keys, by their hash. Keys that collide are ordered as one.
    pub(super) keys: SortedMap<u64, Key>,
    /// An estimate of the memory of `keys`, in bytes.
    pub(super) key_bytes: usize,
    /// The first record of each key.
    heads: SortedMap<Offset, u64>,
    /// Whether the records in `keys` are from batches that cannot be unpacked. They may have any key, so `keys` never
    /// has both such records and others.
    is_opaque: bool,
    /// Whether the next record cannot join those in `keys` (see `is_opaque`). No key is read until `keys` is empty.
    is_stalled: bool,
    /// Whether a member may hold a record that the log no longer has. That record may have any key, so no key is read
    /// until the former leader's locks have ended.
    pub(super) has_unknown_key: bool,
}

pub(super) struct Key {
    pub(super) name: Box<[u8]>,
    /// The offsets of the key's records, from the first that is not durably finished.
    pub(super) offsets: VecDeque<Offset>,
}

impl Order {
    /// Adds a record to the queue of its key. Returns whether it is the first in that queue.
    fn push(&mut self, key: &[u8], offset: Offset) -> bool {
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        let hash = hasher.finish();
        let name = &key[..key.len().min(NAME_BYTES_MAX)];
        let key =
            self.keys.entry(hash).or_insert_with(|| Key { name: name.into(), offsets: VecDeque::new() });
        assert!(key.offsets.back().is_none_or(|last| *last < offset), "keys are read once, in order");
        key.offsets.push_back(offset);
        if key.offsets.len() == 1 {
            self.heads.insert(offset, hash);
            self.key_bytes += KEY_BYTES + key.name.len();
        }
        key.offsets.len() == 1
    }
}

impl SharePartition {
    /// Switches order by key on or off. Switching it on blocks every unfinished record until its key has been read.
    pub(super) fn switch_order(&mut self) {
        let is_ordered = self.rules.is_ordered_by_key;
        self.order = is_ordered.then(Order::default);
        self.runs.update_all(|_, run| run.is_blocked = is_ordered && !run.is_finished());
    }

    /// Returns the offset up to which keys have been read, if the group is ordered by key.
    pub fn keys_read_end(&self) -> Option<Offset> {
        self.order.as_ref().map(|order| order.read_end)
    }

    /// Returns the next offset whose key has to be read, unless enough records are ready.
    pub(super) fn next_key_offset(&self) -> Option<Offset> {
        if self.ready() >= READY_MIN {
            return None;
        }
        self.next_unread_keys().map(|offsets| offsets.start)
    }

    /// Reads keys until enough records are ready.
    ///
    /// Errors: the batch that must be read or unpacked before more keys can be read.
    pub(super) fn read_keys(&mut self, demand: &Demand, now: Duration) -> Result<(), Need> {
        let ready_min = demand.records_max.max(READY_MIN);
        if self.ready() >= ready_min {
            return Ok(());
        }
        while self.ready() < 2 * ready_min
            && let Some(offsets) = self.next_unread_keys()
            && let Some(order) = &mut self.order
        {
            let offset = offsets.start;
            let Some(batch) = self.batches.covering(offset) else {
                let records = if offset < self.runs.end() { 1 } else { 2 * ready_min };
                let bytes =
                    self.batches.bytes_for(records).unwrap_or(0).clamp(READ_BYTES_MIN, READ_BYTES_MAX);
                return Err(Need::Read { from: offset, bytes });
            };
            let batch_end = batch.offsets.end;
            let timestamp = batch.timestamp;
            let (key, is_opaque) = match batch.slot(offset) {
                Slot::Packed => return Err(Need::Unpack(batch.packed())),
                Slot::Gap { end } => {
                    self.pass_gap(offset..end.min(offsets.end));
                    self.drop_if_spent(batch_end);
                    continue;
                }
                Slot::Record { key } => (key, false),
                Slot::Opaque => (Some(&[][..]), true),
            };
            order.is_stalled = key.is_some() && is_opaque != order.is_opaque && !order.keys.is_empty();
            if order.is_stalled {
                break;
            }
            order.read_end = offset.plus(1);
            let is_first = key.map(|key| {
                order.is_opaque = is_opaque;
                order.push(key, offset)
            });
            self.block_or_pause(offset, is_first, timestamp, now);
            if offset < self.runs.end().plus(-1) {
                self.drop_if_spent(batch_end);
            }
        }
        Ok(())
    }

    /// Unblocks the next record of each key whose first record is in `offsets`. Those offsets must be durably finished.
    pub(super) fn free_keys(&mut self, offsets: Range<Offset>) {
        let Some(order) = &mut self.order else { return };
        while let Some((&head, &hash)) = order.heads.range(offsets.clone()).next() {
            order.heads.remove(&head);
            let line = &mut order
                .keys
                .get_mut(&hash)
                .expect("a key's first unfinished record has an entry in `keys`")
                .offsets;
            assert_eq!(line.pop_front(), Some(head), "a record in `heads` is first in its key's queue");
            // Blocked records may have been cancelled, or removed from the log.
            while line.front().is_some_and(|next| self.runs.at(*next).is_none_or(Run::is_durably_finished)) {
                line.pop_front();
            }
            if let Some(&next) = line.front() {
                order.heads.insert(next, hash);
                self.runs.update(next..next.plus(1), |_, run| run.is_blocked = false);
            } else if let Some(key) = order.keys.remove(&hash) {
                order.key_bytes -= KEY_BYTES + key.name.len();
            }
        }
        order.is_stalled &= !order.keys.is_empty();
    }

    fn ready(&self) -> u64 {
        self.runs.totals().eligible.unsigned_abs()
    }

    /// Returns the next offsets whose keys are not known and may be read.
    fn next_unread_keys(&self) -> Option<Range<Offset>> {
        let has_room = |order: &Order| self.cap.is_none_or(|cap| order.keys.len() < cap.keys);
        let order = self
            .order
            .as_ref()
            .filter(|order| !order.is_stalled && !order.has_unknown_key && has_room(order))?;
        let from = order.read_end.max(self.log.start);
        let known = self.runs.within(from..self.readable_end()).find(|(_, run)| !run.is_durably_finished());
        let unread = self.runs.end()..self.readable_end();
        let is_open = !unread.is_empty() && unread.start < self.window_end();
        known.map(|(offsets, _)| offsets).or(is_open.then_some(unread))
    }

    fn pass_gap(&mut self, gap: Range<Offset>) {
        self.pause_unreadable(gap.clone());
        if let Some(order) = &mut self.order {
            order.read_end = gap.end;
        }
        self.runs.update(gap, |_, run| {
            run.is_blocked = false;
            if run.state == RecordState::Available && !run.may_be_held {
                run.decide(RecordState::Archived);
            }
        });
    }

    /// Blocks a record that is not the first of its key, and pauses a first one that a member may still hold from the
    /// former leader. `is_first` is `None` for a record without a key.
    fn block_or_pause(&mut self, offset: Offset, is_first: Option<bool>, timestamp: Millis, now: Duration) {
        let is_new = offset >= self.runs.end();
        let may_be_held = is_first == Some(true)
            && offset < self.former_locks.end
            && now < self.former_locks.until
            && !chronik_types::planted!(ForgetHeldKeys);
        self.runs.update(offset..offset.plus(1), |_, run| {
            if is_new {
                run.storage = Storage::Unwritten;
            }
            run.timestamp = timestamp;
            run.is_blocked = is_first == Some(false) && !run.is_finished();
            if may_be_held && run.state == RecordState::Available {
                run.paused_until = run.paused_until.max(Some(self.former_locks.until));
                run.may_be_held = true;
            }
        });
    }
}
