//! Looks beyond the last stable offset for records that cancel or replace a pending one.
//!
//! Those records are acknowledged, but cannot be ingested before the open transactions have ended. This module's state
//! is not persisted: a new leader reads the records again.

use chronik_calls::headers::Position;
use chronik_types::{Millis, Offset, SortedMap};

use super::Store;
use super::entry::{Entry, NameHash};
use super::ingest::{Appended, Change, READ_BYTES};
use super::log::{Fault, Log};

/// The memory that a reference takes in its map.
const REFERENCE_BYTES: usize = 128;
/// The minimum limit on the number of references, however small the buffer is.
const REFERENCES_MIN: usize = 32;

/// How a record identifies the pending record that it cancels or replaces.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reference {
    Id(NameHash),
    At(Position),
}

/// What to do with a record that is due.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Deliver,
    /// The record is cancelled or replaced, however the transactions end.
    Drop,
    /// The record's fate depends on an open transaction.
    Wait,
}

/// What is known of the records that are not ingested yet.
#[derive(Default)]
pub(super) struct Unstable {
    /// The last offset at which each reference occurs, separately for transactional records (`true`) and others.
    references: SortedMap<(Reference, bool), Offset>,
    next: Offset,
    /// If reading stopped at `next` for lack of memory: when that record was appended. The unread records may cancel
    /// anything that is due from then on.
    unread_since: Option<Millis>,
    /// The earliest due time among the non-transactional records not yet ingested, and that record's offset.
    first_due: Option<(Millis, Offset)>,
}

impl Unstable {
    pub(super) fn verdict(&self, entry: Entry<'_>) -> Verdict {
        if self.references.is_empty() {
            return Verdict::Deliver;
        }
        let position = entry.position();
        let own = [Some(Reference::At(position)), entry.indexed_name().map(Reference::Id)];
        let is_named = |is_transactional| {
            own.iter()
                .flatten()
                .any(|reference| self.references.contains_key(&(*reference, is_transactional)))
        };
        if is_named(false) {
            Verdict::Drop
        } else if is_named(true) || self.unread_since.is_some_and(|since| since.0 <= position.due_ms) {
            Verdict::Wait
        } else {
            Verdict::Deliver
        }
    }

    /// Whether a record that is not yet ingested may have this id.
    pub(super) fn may_have(&self, name: NameHash) -> bool {
        let all = (Reference::Id(name), false)..=(Reference::Id(name), true);
        self.unread_since.is_some() || self.references.range(all).next().is_some()
    }

    pub(super) fn bytes(&self) -> usize {
        self.references.len() * REFERENCE_BYTES
    }

    fn note(&mut self, Appended { offset, at, is_transactional }: Appended, change: Change, entries: &[u8]) {
        let reference = match change {
            Change::Add(range) => {
                let entry = Entry::first(&entries[range]).expect("it has just been encoded");
                let due = (!is_transactional).then_some((at.max(Millis(entry.position().due_ms)), offset));
                self.first_due = self.first_due.into_iter().chain(due).min();
                entry.indexed_name().map(Reference::Id)
            }
            Change::CancelId(name) => Some(Reference::Id(name)),
            Change::Cancel(position) => Some(Reference::At(position)),
            Change::Rejected(_) | Change::DeliverNow(..) => None,
        };
        self.references.extend(reference.map(|reference| ((reference, is_transactional), offset)));
    }
}

impl Store {
    /// Scans the log from the ingested offset to `until`, which is at most the high watermark. Call this after the last
    /// [`Store::ingest`], and before taking due records.
    pub(crate) async fn read_unstable(&mut self, log: &impl Log, until: Offset) -> Result<(), Fault> {
        let count_max = (self.limits.buffer / 4 / REFERENCE_BYTES).max(REFERENCES_MIN);
        let unstable = &mut self.unstable;
        unstable.references.retain(|_, offset| *offset >= self.ingested);
        unstable.first_due.take_if(|(_, offset)| *offset < self.ingested);
        unstable.next = unstable.next.max(self.ingested);
        unstable.unread_since.take_if(|_| unstable.references.len() < count_max);
        while self.unstable.next < until && self.unstable.unread_since.is_none() {
            let fetched = log.read(self.unstable.next, READ_BYTES, false).await?;
            let decoded = self.decode(log, fetched, until, usize::MAX).await?.expect("no batch is too large");
            self.unstable.next = decoded.next;
            for (appended, change) in decoded.changes {
                if self.unstable.references.len() >= count_max {
                    self.unstable.next = appended.offset;
                    self.unstable.unread_since = Some(appended.at);
                    break;
                }
                self.unstable.note(appended, change, &decoded.entries);
            }
        }
        Ok(())
    }

    /// Returns the first due time of a record that an open transaction holds up.
    pub(crate) fn first_held(&self) -> Option<Millis> {
        let behind = self.unstable.first_due.map(|(due, _)| due);
        let held = if self.is_held { self.next_due() } else { None };
        held.into_iter().chain(behind).min()
    }
}
