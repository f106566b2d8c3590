//! Reads a share group's dead letters (KIP-1191), from where the last redrive has stopped.
//!
//! A redrive puts the records of dead letters back into their queue. Several groups may use one dead-letter topic; a
//! header identifies the group. Redrive progress is stored as the start offsets of a second share group, because start
//! offsets never expire, unlike committed offsets.

use std::fmt;

use anyhow::Result;
use chronik_records::batch::Record;
use chronik_types::SortedMap;

use crate::group::{Offsets, share};
use crate::records::{From, Position, Span, fetch_one, positions};
use crate::{Client, Error, Isolation, Owner, Topic, Wanted};

/// The group setting that names the dead-letter topic.
pub const TOPIC_KEY: &str = "errors.deadletterqueue.topic.name";
/// The group setting that adds key, value and headers to dead letters.
pub const COPY_KEY: &str = "errors.deadletterqueue.copy.record.enable";
const FETCH_BYTES: i32 = 256 << 10;

/// The position of the original record that a dead letter refers to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

/// Who has written a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Author {
    /// A Chronik broker. The batch header has a mark that proves this.
    Broker,
    /// A Kafka broker, or any client that may write to the topic.
    Unverified,
}

/// A dead-letter topic, with the letters that are still to be read.
pub(super) struct Letters {
    group: String,
    pub progress_group: String,
    pub topic: Topic,
    positions: Vec<Position>,
}

/// Returns the name of a group's dead-letter topic, if it has one.
///
/// # Errors
/// The group's configs cannot be described.
pub fn dead_letter_topic(client: &mut Client, group: &str) -> Result<Option<String>, Error> {
    client.setting(Owner::Group(group.to_owned()), TOPIC_KEY)
}

/// Returns the share group whose start offsets say which dead letters of `group` were put back.
pub fn progress_group(group: &str, author: Author) -> String {
    match author {
        Author::Broker => format!("{group}.redrive"),
        Author::Unverified => format!("{group}.redrive-unverified"),
    }
}

impl Origin {
    /// Reads the origin from a dead letter's headers. Returns `None` if the record is not a dead letter of `group`.
    fn of(record: &Record<'_>, group: &str) -> Option<Origin> {
        let header = |name: &str| {
            let mut headers = record.headers.iter();
            let found =
                headers.find(|header| header.key.strip_prefix(b"__dlq.errors.") == Some(name.as_bytes()));
            std::str::from_utf8(found?.value?).ok()
        };
        header("group").filter(|name| *name == group)?;
        Some(Origin {
            topic: header("topic")?.to_owned(),
            partition: header("partition")?.parse().ok()?,
            offset: header("offset")?.parse().ok()?,
        })
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{} offset {}", self.topic, self.partition, self.offset)
    }
}

impl Letters {
    /// Opens the dead-letter topic at the position where the last redrive of `author`'s letters stopped. Letters that
    /// are written after this call are not read.
    pub(super) fn open(
        client: &mut Client,
        group: &str,
        topic: Topic,
        author: Author,
    ) -> Result<Letters, Error> {
        let all: Vec<i32> = topic.partitions.iter().map(|partition| partition.index).collect();
        let span = Span { from: From::Beginning, until: None, committed: &Offsets::new() };
        let mut positions = positions(client, &topic, &all, &span, Isolation::ReadUncommitted)?;
        let wanted = Wanted::from([(topic.name.clone(), all)]);
        let progress_group = progress_group(group, author);
        let progress = share::starts(client, &progress_group, Some(&wanted))?;
        for position in &mut positions {
            let stored =
                progress.get(&(topic.name.clone(), position.partition)).and_then(|start| start.offset);
            position.next = position.next.max(stored.unwrap_or(0));
        }
        Ok(Letters { group: group.to_owned(), progress_group, topic, positions })
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.positions.iter().all(|position| position.next >= position.end)
    }

    /// Fetches once, and calls `each` for the group's letters until it returns false, which leaves that letter unread.
    /// Returns the new position in the partition that was read; `None` if all letters have been read.
    pub(super) fn read(
        &mut self,
        client: &mut Client,
        mut each: impl FnMut(Origin, Author, &Record<'_>) -> bool,
    ) -> Result<Option<Position>> {
        let Some(position) = self.positions.iter_mut().find(|position| position.next < position.end) else {
            return Ok(None);
        };
        let fetched = fetch_one(client, &self.topic, *position, Isolation::ReadUncommitted, FETCH_BYTES)?;
        if fetched.records.is_empty() {
            let topic = &self.topic.name;
            let Position { partition, next, end } = *position;
            anyhow::bail!("{topic}-{partition} ended at {end}, but has nothing at offset {next}; try again");
        }
        let end = position.end;
        fetched.read_with_headers(position, &mut |header, record| {
            let author = if header.is_dead_letters() { Author::Broker } else { Author::Unverified };
            Ok(record.offset.0 < end
                && Origin::of(record, &self.group).is_none_or(|origin| each(origin, author, record)))
        })?;
        Ok(Some(*position))
    }

    /// Stores the redrive's progress: the letters before `position` have been handled.
    pub(super) fn store(&self, client: &mut Client, position: Position) -> Result<(), Error> {
        let offsets = SortedMap::from([((self.topic.name.clone(), position.partition), position.next)]);
        share::alter(client, &self.progress_group, &offsets)
    }
}
