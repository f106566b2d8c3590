//! Decides how to write back the records that were saved when a schedule's log was truncated.
//!
//! The leader's state records are skipped, and so are records that were replaced or cancelled. A relative delay is
//! converted to its absolute due time. A record that was due when the leader last stored its progress counts as
//! delivered, and is rewritten only as a cancellation of its id.

use chronik_calls::headers::{self, Request};
use chronik_records::batch::Record;
use chronik_types::{Millis, Offset, SortedMap};

/// The state that results from the saved records of one partition. Pass all of them to [`Saved::note`] before rewriting
/// any.
#[derive(Default)]
pub struct Saved {
    first: Option<Offset>,
    /// When each record is due, unless it was replaced or cancelled.
    due: SortedMap<Offset, Millis>,
    ids: SortedMap<Vec<u8>, Offset>,
    /// The offset and timestamp of the last record in which the leader stored its progress.
    progress: Option<(Offset, Millis)>,
}

/// How a saved record is written again.
#[derive(Debug, PartialEq, Eq)]
pub enum Rewrite<'a> {
    Skip,
    Unchanged,
    /// The record is written with this text as its [`headers::AT`], and without [`headers::AFTER`].
    DueAt(String),
    /// The record is written as a cancellation of this id.
    Cancel(&'a [u8]),
}

fn request<'a>(record: &Record<'a>) -> Option<Request<'a>> {
    headers::read(record.headers.iter().map(|header| (header.key, header.value)), record.timestamp).ok()
}

impl Saved {
    /// Applies the next committed record to the state.
    pub fn note(&mut self, record: &Record<'_>) {
        self.first.get_or_insert(record.offset);
        match request(record) {
            Some(Request::Deliver { due, id }) => {
                self.due.insert(record.offset, due);
                if let Some(former) = id.and_then(|id| self.ids.insert(id.to_vec(), record.offset)) {
                    self.due.remove(&former);
                }
            }
            Some(Request::CancelId(id)) => {
                if let Some(former) = self.ids.remove(id) {
                    self.due.remove(&former);
                }
            }
            Some(Request::Cancel(position)) => {
                self.due.remove(&Offset(position.offset));
            }
            Some(Request::DeliverNow(position)) => {
                if let Some(due) = self.due.get_mut(&Offset(position.offset)) {
                    *due = record.timestamp.min(*due);
                }
            }
            None if record.headers.iter().any(|header| header.key == headers::STATE.as_bytes()) => {
                self.progress = Some((record.offset, record.timestamp));
            }
            None => {}
        }
    }

    fn is_delivered(&self, offset: Offset, due: Millis) -> bool {
        self.progress.is_some_and(|(stored, at)| offset < stored && due <= at)
    }

    /// Returns how many records count as delivered.
    pub fn delivered_count(&self) -> usize {
        self.due.iter().filter(|(offset, due)| self.is_delivered(**offset, **due)).count()
    }

    /// Returns how to rewrite a record that was passed to [`Saved::note`].
    pub fn rewrite<'a>(&self, record: &Record<'a>) -> Rewrite<'a> {
        match request(record) {
            Some(Request::Deliver { id, .. }) => match self.due.get(&record.offset) {
                Some(&due) if !self.is_delivered(record.offset, due) => Rewrite::DueAt(due.0.to_string()),
                // The record is not written again. Cancel its id all the same, because it may have replaced a record
                // from before the truncation.
                _ => id.map_or(Rewrite::Skip, Rewrite::Cancel),
            },
            Some(Request::CancelId(_)) => Rewrite::Unchanged,
            // These requests refer to a record by offset, which stays valid only if that record was not truncated.
            Some(Request::Cancel(position) | Request::DeliverNow(position))
                if Some(Offset(position.offset)) < self.first =>
            {
                Rewrite::Unchanged
            }
            _ => Rewrite::Skip,
        }
    }
}

impl Rewrite<'_> {
    /// Returns the headers to write, in place of those of `record`.
    pub fn headers<'a>(&'a self, record: &Record<'a>) -> Vec<(&'a [u8], Option<&'a [u8]>)> {
        let all = record.headers.iter().map(|header| (header.key, header.value));
        match self {
            Rewrite::Skip | Rewrite::Unchanged => all.collect(),
            Rewrite::DueAt(due) => {
                let is_time = |name| [headers::AT, headers::AFTER].map(str::as_bytes).contains(&name);
                let others = all.filter(|(name, _)| !is_time(*name));
                others.chain([(headers::AT.as_bytes(), Some(due.as_bytes()))]).collect()
            }
            Rewrite::Cancel(id) => vec![(headers::ID.as_bytes(), Some(*id))],
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_records::batch::{Batch, BatchBuilder, Compression, NewRecord, Records};

    use super::*;

    #[test]
    fn only_what_was_pending_returns_and_keeps_its_time() {
        let now = Millis(1_000_000_000_000);
        let due = |ms: i64| Rewrite::DueAt((now.0 + ms).to_string());
        let cases = [
            ("deliver-after=0s deliver-id=sent", Rewrite::Cancel(b"sent")),
            ("deliver-after=0s", Rewrite::Skip),
            ("deliver-after=1s", due(1000)),
            ("chronik-schedule=checkpoint", Rewrite::Skip),
            ("deliver-after=0s", due(0)),
            ("deliver-after=1s deliver-id=a", Rewrite::Cancel(b"a")),
            ("deliver-after=2s deliver-id=a", due(2000)),
            ("deliver-after=3s", Rewrite::Skip),
            ("deliver-cancel=7@1000000003000", Rewrite::Skip),
            ("deliver-id=earlier", Rewrite::Unchanged),
        ];
        let mut batch = BatchBuilder::new(Compression::None);
        for (text, _) in &cases {
            let pairs = text.split(' ').filter_map(|header| header.split_once('='));
            let headers: Vec<_> =
                pairs.map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))).collect();
            batch.push(NewRecord { timestamp: now, key: None, value: None, headers: &headers });
        }
        let bytes = batch.build();
        let batch = Batch::parse(&bytes).unwrap();
        let records = || Records::new(batch.header(), batch.body()).map(Result::unwrap);
        let mut saved = Saved::default();
        records().for_each(|record| saved.note(&record));
        for (record, (text, expected)) in records().zip(cases) {
            assert_eq!(saved.rewrite(&record), expected, "{text}");
        }
        assert_eq!(saved.delivered_count(), 2);
    }
}
