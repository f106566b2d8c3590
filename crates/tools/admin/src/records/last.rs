//! Finds where the last N records of a partition begin.
//!
//! Transaction markers and compaction leave offsets without a record, so the records must be read. A log can only be
//! read forwards, so the search reads windows of growing size, each of which ends where the one before began.

use std::time::Duration;

use chronik_client::fetch::Read;
use chronik_types::ErrorCode;

use super::Position;
use super::fetch::fetch_as;
use crate::text::format_error;
use crate::{Client, Error, Isolation, Topic};

/// The most offsets in a window, which bounds the memory.
const WIDTH_MAX: i64 = 1 << 16;
const FETCH_BYTES: i32 = 1 << 20;
const WAIT: Duration = Duration::from_millis(500);

/// The search in one partition.
struct Scan {
    log_start: i64,
    window_start: i64,
    /// The part of the window that is still to be read.
    unread: Position,
    /// The offsets of the window's records so far.
    found: Vec<i64>,
    /// How many records are wanted from this window and those before it.
    missing: i64,
    answer: Option<i64>,
}

impl Scan {
    fn new(log: Position, count: i64) -> Scan {
        let unread = Position { next: log.end, ..log };
        let mut scan = Scan {
            log_start: log.next,
            window_start: log.end,
            unread,
            found: Vec::new(),
            missing: count,
            answer: None,
        };
        scan.settle();
        scan
    }

    /// Once the window has been read, finds the answer or opens the window before it.
    fn settle(&mut self) {
        if self.unread.next < self.unread.end {
            return;
        }
        self.missing -= self.found.len() as i64;
        if self.missing <= 0 {
            let surplus = self.missing.unsigned_abs() as usize;
            self.answer = Some(self.found.get(surplus).copied().unwrap_or(self.window_start));
        } else if self.window_start - self.log_start <= self.missing {
            self.answer = Some(self.log_start);
        } else {
            let width = (2 * (self.unread.end - self.window_start)).max(self.missing).min(WIDTH_MAX);
            self.unread.end = self.window_start;
            self.window_start = (self.window_start - width).max(self.log_start);
            self.unread.next = self.window_start;
        }
        self.found.clear();
    }
}

/// Returns, for each of `logs`, the offset from which it has `count` records, or its start if it has fewer. `logs` are
/// sorted by partition.
pub(super) fn starts_of_last(
    client: &Client,
    topic: &Topic,
    logs: &[Position],
    count: i64,
    isolation: Isolation,
) -> Result<Vec<i64>, Error> {
    let failed = |code: ErrorCode, message: String| Error::Refused {
        subject: format!("count the last {count} records of {}", topic.name),
        code,
        message: Some(message),
    };
    let read =
        Read { bytes_max: FETCH_BYTES, wait: WAIT, is_committed: isolation == Isolation::ReadCommitted };
    let mut scans: Vec<Scan> = logs.iter().map(|log| Scan::new(*log, count)).collect();
    let mut deadline = client.env().elapsed() + client.timeout();
    loop {
        let open: Vec<Position> =
            scans.iter().filter(|scan| scan.answer.is_none()).map(|scan| scan.unread).collect();
        if open.is_empty() {
            return Ok(scans.iter().filter_map(|scan| scan.answer).collect());
        }
        let all = fetch_as(client, topic, &open, read).map_err(|error| match error {
            Error::Refused { code: code @ ErrorCode::TopicAuthorizationFailed, .. } => {
                failed(code, "-N needs Read on the topic; an offset or a time does not".to_owned())
            }
            other => other,
        })?;
        // An empty response means that a quota holds the client back, which may outlast any timeout.
        if all.is_empty() || all.iter().any(|fetched| !fetched.records.is_empty()) {
            deadline = client.env().elapsed() + client.timeout();
        } else if client.env().elapsed() >= deadline {
            return Err(failed(ErrorCode::RequestTimedOut, "the leaders return no records".to_owned()));
        }
        for fetched in all {
            let Ok(at) = logs.binary_search_by_key(&fetched.partition, |log| log.partition) else { continue };
            let Scan { unread, found, .. } = &mut scans[at];
            let end = unread.end;
            let visited = fetched.read(unread, |_, record| {
                found.extend((record.offset.0 < end).then_some(record.offset.0));
                Ok(record.offset.0 < end)
            });
            visited.map_err(|error| failed(ErrorCode::CorruptMessage, format_error(&error)))?;
            scans[at].settle();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Position, Scan};

    #[test]
    fn offsets_without_a_record_do_not_count() {
        let records = [3, 4, 10, 11, 12, 500, 502];
        for count in 0..10 {
            let mut scan = Scan::new(Position { partition: 0, next: 2, end: 504 }, count);
            while scan.answer.is_none() {
                let window = scan.unread.next..scan.unread.end;
                scan.found.extend(records.into_iter().filter(|offset| window.contains(offset)));
                scan.unread.next = window.end;
                scan.settle();
            }
            let kept = records.into_iter().filter(|offset| Some(*offset) >= scan.answer).count();
            assert_eq!(kept as i64, count.min(7), "the last {count}");
        }
    }
}
