//! The tools' position in a topic that changes while it is read: partitions are added, retention overtakes the reader,
//! or the topic is deleted and created again.

use std::time::Duration;

use chronik_types::ErrorCode;

use super::search::{Encoder, KeySearch};
use super::{Fetched, Position, Span, fetch, positions};
use crate::{At, Client, Error, Isolation, Topic, note};

pub struct Reader {
    pub topic: Topic,
    /// Sorted by partition.
    pub positions: Vec<Position>,
    isolation: Isolation,
}

impl Reader {
    /// Creates a reader without partitions.
    pub fn new(topic: Topic, isolation: Isolation) -> Reader {
        Reader { topic, positions: Vec::new(), isolation }
    }

    /// Returns whether the reader has a position in this partition of `topic`.
    pub fn reads(&self, topic: &Topic, partition: i32) -> bool {
        topic.id == self.topic.id && self.index_of(partition).is_some()
    }

    /// Returns the index of a partition in `positions`.
    pub fn index_of(&self, partition: i32) -> Option<usize> {
        self.positions.binary_search_by_key(&partition, |position| position.partition).ok()
    }

    /// Takes newer metadata, and reads `partitions` from now on. Those that are new start at `span`, and their
    /// positions are returned.
    ///
    /// # Errors
    /// The start of a new partition cannot be looked up. The reader is then unchanged.
    pub fn assign(
        &mut self,
        client: &mut Client,
        topic: Topic,
        partitions: &[i32],
        span: &Span<'_>,
    ) -> Result<Vec<Position>, Error> {
        let (mut kept, added): (Vec<i32>, Vec<i32>) =
            partitions.iter().partition(|index| self.reads(&topic, **index));
        let new = if added.is_empty() {
            Vec::new()
        } else {
            positions(client, &topic, &added, span, self.isolation)?
        };
        kept.sort_unstable();
        self.positions.retain(|position| kept.binary_search(&position.partition).is_ok());
        self.positions.extend_from_slice(&new);
        self.positions.sort_by_key(|position| position.partition);
        self.topic = topic;
        Ok(new)
    }

    /// Fetches once from `wanted`. If records were deleted before they could be read, it tells the user, moves the
    /// reader's positions past them, and returns nothing.
    ///
    /// # Errors
    /// As [`fetch`].
    pub fn fetch(
        &mut self,
        client: &mut Client,
        wanted: &[Position],
        wait: Duration,
    ) -> Result<Vec<Fetched>, Error> {
        fetch(client, &self.topic, wanted, self.isolation, wait).or_else(|error| self.recover(client, error))
    }

    /// Like [`Reader::fetch`], but first advances `wanted` past the records that `search` rules out.
    ///
    /// # Errors
    /// As [`fetch`].
    pub fn search(
        &mut self,
        client: &mut Client,
        search: &mut KeySearch,
        wanted: &mut Vec<Position>,
        wait: Duration,
        encoder: Encoder<'_>,
    ) -> Result<Vec<Fetched>, Error> {
        search.fetch(client, &self.topic, wanted, (self.isolation, wait), encoder).or_else(|error| {
            wanted.clear();
            self.recover(client, error)
        })
    }

    /// Moves the positions that are before the start of their log. Returns `error` if it has another cause.
    fn recover(&mut self, client: &mut Client, error: Error) -> Result<Vec<Fetched>, Error> {
        if !matches!(error, Error::Refused { code: ErrorCode::OffsetOutOfRange, .. }) {
            return Err(error);
        }
        let topic = client.retry(|client| client.topic_now(&self.topic.name, false))?;
        if topic.id != self.topic.id {
            note!("warning: topic {} was deleted and created again", topic.name);
            self.positions.retain(|position| topic.partition(position.partition).is_some());
            for position in &mut self.positions {
                (position.next, position.end) = (0, 0);
            }
            self.topic = topic;
            return Ok(Vec::new());
        }
        let partitions: Vec<i32> = self.positions.iter().map(|position| position.partition).collect();
        let starts = client.offsets(&topic, &partitions, At::Beginning, self.isolation)?;
        let mut outcome = Err(error);
        for (position, start) in self.positions.iter_mut().zip(starts) {
            let Some(start) = start.offset.filter(|start| *start > position.next) else { continue };
            note!(
                "warning: offsets {} to {} of {}-{} were deleted before they were read; going on at {start}",
                position.next,
                start - 1,
                topic.name,
                position.partition
            );
            position.next = start;
            outcome = Ok(Vec::new());
        }
        outcome
    }
}
