//! Searches a topic for a key. The leaders find the offset ranges that may contain it, and only those are fetched
//! (docs/design/search.md).
//!
//! The records come from ordinary fetches, and the caller still filters them. A search therefore differs from a full
//! read only in the records that it skips. Whatever a leader cannot search, such as a partition on a Kafka broker, is
//! fetched in full.

use std::time::Duration;

use bytes::Bytes;
use chronik_calls::SearchRecords;
use chronik_calls::search::{Budget, Covered, RANGES_MAX, Range, SCHEMAS_MAX, Stop, Wanted};
use chronik_client::fetch::Read;
use chronik_client::peers::Purpose;
use chronik_client::topic_client::{Attempt, Led, Retry};
use chronik_registry::framing::Identifier;
use chronik_schema::{Json, Payloads};
use chronik_types::{Offset, PartitionIndex, SortedMap};

use super::fetch::{Fetched, PARTITION_BYTES_MAX, fetch, fetch_as};
use super::position::Position;
use crate::{Client, Error, Isolation, Topic};

/// A callback that returns the payloads that decode to the given JSON under the schema with the given identifier.
pub(super) type Encoder<'a> = &'a mut dyn FnMut(Identifier, &Json) -> Payloads;

/// The search for one key in one topic.
pub struct KeySearch {
    /// The keys that the leaders look for; `None` once the key turns out to have too many encodings to list.
    wanted: Option<Wanted>,
    /// The key as JSON, if it may be the decoded form of a payload with a schema.
    decoded: Option<Json>,
    /// For each partition, the offset at which the last search began, and the leader's answer.
    answers: SortedMap<i32, (i64, Covered)>,
}

impl KeySearch {
    /// Searches for the records whose key is one of `keys`, or has a schema and is shown as the JSON `decoded`.
    pub fn new(keys: Vec<Vec<u8>>, decoded: Option<&str>) -> KeySearch {
        // The replacement character can stand for any bytes that are not UTF-8, so the encodings of such a key cannot
        // be listed.
        let is_ambiguous = decoded.is_some_and(|text| text.contains(char::REPLACEMENT_CHARACTER));
        let decoded = decoded.and_then(|text| Json::parse(text).ok());
        let wanted = Wanted {
            keys: keys.into_iter().map(Bytes::from).collect(),
            schemas: decoded.is_some().then(Vec::new),
        };
        KeySearch { wanted: (!is_ambiguous).then_some(wanted), decoded, answers: SortedMap::new() }
    }

    /// Like [`fetch`], but first advances `positions` past the records that do not have the key. `wait` also limits the
    /// time that leaders spend searching. Once every position has reached its end, this is an ordinary fetch.
    ///
    /// # Errors
    /// As [`fetch`].
    pub fn fetch(
        &mut self,
        client: &mut Client,
        topic: &Topic,
        positions: &mut [Position],
        (isolation, wait): (Isolation, Duration),
        encoder: Encoder<'_>,
    ) -> Result<Vec<Fetched>, Error> {
        loop {
            if self.wanted.is_none() || positions.iter().all(|position| position.next >= position.end) {
                return fetch(client, topic, positions, isolation, wait);
            }
            let mut ready = self.skip(positions);
            let mut has_new_schema = false;
            if ready.is_empty() {
                has_new_schema = self.ask(client, topic, positions, wait, encoder)?;
                ready = self.skip(positions);
            }
            if let Some(bytes_max) = ready.iter().map(|(_, bytes)| *bytes).max() {
                let ready: Vec<_> = ready.into_iter().map(|(position, _)| position).collect();
                let is_committed = isolation == Isolation::ReadCommitted;
                let fetched = fetch_as(client, topic, &ready, Read { bytes_max, wait, is_committed })?;
                // Beyond the last stable offset, the outcome of a transaction is known only from its marker, so fetch
                // the following batches too.
                let is_stable = fetched.iter().all(|one| one.next <= one.last_stable);
                return if is_stable { Ok(fetched) } else { fetch(client, topic, &ready, isolation, wait) };
            }
            if !has_new_schema {
                return Ok(Vec::new());
            }
        }
    }

    /// Advances the positions as far as the answers allow. Returns those that must be fetched, with the bytes to fetch.
    fn skip(&mut self, positions: &mut [Position]) -> Vec<(Position, i32)> {
        let mut ready = Vec::new();
        for position in positions.iter_mut().filter(|position| position.next < position.end) {
            let Some((from, covered)) = self.answers.get(&position.partition) else { continue };
            let mut bytes = None;
            if (*from..=covered.until.0).contains(&position.next) {
                let passed = covered.matches.partition_point(|found| found.until.0 <= position.next);
                let next = if let Some(found) = covered.matches.get(passed) {
                    bytes = Some(i32::try_from(found.size_bytes).unwrap_or(i32::MAX));
                    found.from.0.max(position.next)
                } else {
                    bytes = (covered.stop == Some(Stop::Unreadable)).then_some(PARTITION_BYTES_MAX);
                    covered.until.0
                };
                position.next = next.min(position.end);
            }
            match bytes {
                Some(bytes) if position.next < position.end => ready.push((*position, bytes)),
                _ => drop(self.answers.remove(&position.partition)),
            }
        }
        ready
    }

    /// Sends one round of searches to the leaders. Returns whether any search stopped at a schema for which the key had
    /// not been encoded yet.
    fn ask(
        &mut self,
        client: &Client,
        topic: &Topic,
        positions: &[Position],
        budget: Duration,
        encoder: Encoder<'_>,
    ) -> Result<bool, Error> {
        let Some(wanted) = &self.wanted else { return Ok(false) };
        let open: Vec<_> = positions.iter().filter(|it| it.next < it.end).take(RANGES_MAX).collect();
        let partitions = topic.refs(open.iter().map(|position| position.partition))?;
        let call = |led: &Led| -> Attempt<Covered> {
            let range = |at: &usize| {
                let &Position { partition, next, end } = open[*at];
                Range { partition: PartitionIndex(partition), from: Offset(next), until: Offset(end) }
            };
            let call = SearchRecords {
                topic: topic.name.clone(),
                topic_id: led.partitions[0].topic_id,
                ranges: led.positions.iter().map(range).collect(),
                wanted: wanted.clone(),
                budget: Budget::of_time(u16::try_from(budget.as_millis()).unwrap_or(u16::MAX)),
            };
            let count = call.ranges.len();
            let reply = led.channel.request(i16::MAX, client.topics.request_timeout, call);
            Box::pin(async move {
                let found = reply.await?.result.map_err(|refusal| refusal.code)?;
                let mut answers = found.partitions.into_iter();
                Ok((0..count).map(|_| answers.next().ok_or(chronik_client::Error::Missing)).collect())
            })
        };
        let purpose = Purpose::TopicFetches(client.topics.user);
        let answers = client.block_on(client.topics.scatter(&partitions, purpose, Retry::NEVER, &call));
        let mut has_new_schema = false;
        for (position, answer) in open.iter().zip(answers) {
            let covered = answer.unwrap_or_else(|_| Covered::unreadable(Offset(position.next)));
            if let Some(Stop::Schema(identifier)) = &covered.stop {
                has_new_schema |= self.list(identifier, encoder);
            }
            self.answers.insert(position.partition, (position.next, covered));
        }
        Ok(has_new_schema)
    }

    /// Adds the key's encoding under a schema to `self.wanted`, or ends the search by key if there are too many
    /// encodings. Returns `false` if nothing changed.
    fn list(&mut self, identifier: &Bytes, encoder: Encoder<'_>) -> bool {
        let (Some(Wanted { keys, schemas: Some(schemas) }), Some(decoded)) =
            (&mut self.wanted, &self.decoded)
        else {
            return false;
        };
        if schemas.contains(identifier) {
            return false;
        }
        schemas.push(identifier.clone());
        let payloads =
            Identifier::read(identifier).map_or(Payloads::Many, |(parsed, _)| encoder(parsed, decoded));
        match payloads {
            _ if schemas.len() > SCHEMAS_MAX => self.wanted = None,
            Payloads::Many => self.wanted = None,
            Payloads::None => {}
            // Look for both forms: the schema's identifier is either a prefix of the payload, or in a record header.
            Payloads::One(payload) => {
                keys.extend([[&identifier[..], &payload].concat().into(), payload.into()]);
            }
        }
        true
    }
}
