//! Reads records for a page, with limits on their number, the time taken and the memory used.
//!
//! Fetches use `read_uncommitted`, so records of aborted and open transactions are found too, and are marked as such.

use std::time::{Duration, Instant};

use anyhow::Result;
use chronik_admin::records::{Outcome, Outcomes, Position, fetch};
use chronik_admin::schedule::StateRecords;
use chronik_admin::{Client, Isolation, Topic};
use chronik_records::batch::{Header, Record, TimestampType};
use chronik_types::Millis;

use super::columns::{Column, cells};
use super::decode::{Decoded, Decoder};
use super::filter::Filter;
use super::format::Format;

/// The time limit of one [`Reading::run`].
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);

/// How many headers of a record are kept, or one for each KiB of the size limit if that is more.
const HEADERS_MAX: usize = 100;

/// A record, decoded and truncated to the size that is shown.
#[derive(Debug, Clone)]
pub(crate) struct Found {
    pub partition: i32,
    pub offset: i64,
    pub timestamp: Millis,
    pub timestamp_type: TimestampType,
    /// The outcome of the record's transaction; `None` if it was written without one.
    pub outcome: Option<Outcome>,
    pub key: Decoded,
    pub value: Decoded,
    pub headers: Vec<(String, Decoded)>,
    pub lacks_headers: bool,
    /// The record's value in each of the chosen columns.
    pub cells: Vec<Option<String>>,
}

impl Found {
    fn size_bytes(&self) -> usize {
        let headers = self.headers.iter().map(|(name, value)| name.len() + value.size_bytes());
        let cells = self.cells.iter().flatten().map(String::len);
        headers.chain(cells).sum::<usize>() + self.key.size_bytes() + self.value.size_bytes()
    }
}

/// The parameters for reading one page of records.
pub(crate) struct Reading<'a> {
    pub topic: &'a Topic,
    pub filter: &'a Filter,
    /// How many records to keep per partition.
    pub each: usize,
    /// Whether to keep the last `each` matching records instead of the first.
    pub keeps_last: bool,
    pub decoder: Decoder<'a>,
    pub columns: &'a [Column],
}

impl Reading<'_> {
    /// Reads from `positions` and advances them to where the next page starts. Returns the matching records and the
    /// number of records scanned.
    ///
    /// # Errors
    /// A leader does not respond, or the visitor is not authorized to read.
    pub(crate) fn run(&self, client: &mut Client, positions: &mut [Position]) -> Result<(Vec<Found>, u64)> {
        let until = Instant::now() + SEARCH_TIMEOUT;
        let mut all = Vec::new();
        let mut seen = 0;
        for position in positions {
            let mut found: Vec<Found> = Vec::new();
            while position.next < position.end && !self.is_enough(&found) && Instant::now() < until {
                let before = position.next;
                self.step(client, position, &mut found, &mut seen, until)?;
                if position.next == before {
                    break;
                }
            }
            self.decoder.visit.visitor.keep(found.iter().map(Found::size_bytes).sum())?;
            all.extend(found);
        }
        Ok((all, seen))
    }

    fn is_enough(&self, found: &[Found]) -> bool {
        !self.keeps_last && found.len() >= self.each
    }

    fn step(
        &self,
        client: &mut Client,
        at: &mut Position,
        found: &mut Vec<Found>,
        seen: &mut u64,
        until: Instant,
    ) -> Result<()> {
        let topic = self.topic;
        let partition = at.partition;
        // The long wait is harmless. The records exist, so the leader waits only while it fetches them from its object
        // store.
        let wait = until.saturating_duration_since(Instant::now());
        let all = if let Some(search) = &self.filter.key_search {
            let before = at.next;
            let how = (Isolation::ReadUncommitted, wait);
            let encoder = &mut |identifier, key: &_| self.decoder.key_payloads(identifier, key);
            let all = search.borrow_mut().fetch(client, topic, std::slice::from_mut(at), how, encoder)?;
            *seen += at.next.abs_diff(before);
            all
        } else {
            fetch(client, topic, &[*at], Isolation::ReadUncommitted, wait)?
        };
        for mut data in all {
            data.is_parsed = self.filter.has_expression() || !self.columns.is_empty();
            let end = at.end;
            let mut stopped = None;
            let outcomes = Outcomes::find(client, topic, *at, &data)?;
            let mut hidden = StateRecords::default();
            data.read_with_headers(at, &mut |batch, record| {
                if record.offset.0 >= end || self.is_enough(found) || Instant::now() >= until {
                    stopped = Some(record.offset.0);
                    return Ok(false);
                }
                *seen += 1;
                if !hidden.contains(client, topic, record)
                    && self.filter.takes(&self.decoder, partition, record)?
                {
                    found.push(self.keep(partition, batch, record, &outcomes));
                    if self.keeps_last && found.len() >= 2 * self.each {
                        found.drain(..self.each);
                    }
                }
                Ok(true)
            })?;
            // The next page starts at the first record that was not consumed.
            at.next = stopped.unwrap_or(at.next);
        }
        if self.keeps_last && found.len() > self.each {
            found.drain(..found.len() - self.each);
        }
        Ok(())
    }

    fn keep(&self, partition: i32, batch: Header<'_>, record: &Record<'_>, outcomes: &Outcomes) -> Found {
        // All headers together share the same size limit as the value.
        let limit = self.decoder.limit;
        let mut room = limit;
        let headers = record.headers.iter().take(HEADERS_MAX.max(limit >> 10)).take_while(|header| {
            let has_room = room > 0;
            room = room.saturating_sub(header.key.len() + header.value.map_or(0, <[u8]>::len));
            has_room
        });
        let headers = headers.map(|header| {
            let name = String::from_utf8_lossy(&header.key[..header.key.len().min(limit)]);
            (name.into_owned(), Decoded::plain(header.value, Format::Auto, limit))
        });
        let headers: Vec<_> = headers.collect();
        let [key, value] = self.decoder.decode(record);
        Found {
            partition,
            offset: record.offset.0,
            timestamp: record.timestamp,
            timestamp_type: batch.timestamp_type(),
            outcome: outcomes.of(batch),
            key,
            value,
            lacks_headers: headers.len() < record.headers.len(),
            headers,
            cells: cells(self.columns, &self.decoder, record),
        }
    }
}
