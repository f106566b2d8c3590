//! Puts a share group's dead letters back: appends their records again to the partitions that they came from.
//!
//! A record is read from its source offset, or else taken from the letter's copy. Each round
//! writes its records and then stores the progress, so a crash can repeat one round but never skips a letter.
//!
//! Anybody who may write to the dead-letter topic can forge a letter's headers. A redrive therefore handles only the
//! letters of one [`Author`], and writes only to topics that the group reads.

use anyhow::{Context, Result};
use chronik_records::batch::{Codec, Compression, NewRecord, Record, fingerprint};
use chronik_types::share::{FINGERPRINT_HEADER, GENERATED_KEY_HEADER, LETTER_HEADER_PREFIX};
use chronik_types::{ErrorCode, Millis, SortedMap, SortedSet};

use super::letters::{Author, Letters, Origin};
use super::source::{Owned, Source, look_up};
use crate::group::share::{self, Starts};
use crate::records::{Position, Sender, SenderOptions};
use crate::{Client, Error, Topic, platform};

/// The most letters in one round. The records of a round are all held in memory.
const ROUND_LETTERS: usize = 200;
const BATCH_BYTES: usize = 512 << 10;
/// How far a record's timestamp can be ahead of the broker's clock (the default `message.timestamp.after.max.ms`).
const AHEAD_MS: i64 = 3_600_000;
const UNVERIFIED: &str =
    "a client or a Kafka broker wrote the letter; see `chronik group redrive --unverified`";

/// What a redrive does with a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The record is put back with its key, value and headers.
    FromSource,
    /// The record is put back from the copy in the letter. A letter written by Kafka or by an older Chronik broker
    /// lacks the record's headers.
    FromCopy,
    /// The record cannot be put back, for this reason.
    Skipped(&'static str),
}

/// A dead letter that a redrive has handled.
#[derive(Clone, Debug)]
pub struct Redriven {
    /// The letter itself, in the dead-letter topic.
    pub letter: Origin,
    pub origin: Origin,
    pub outcome: Outcome,
}

/// A redrive of the letters that exist when it begins.
pub struct Redrive {
    client: Client,
    author: Author,
    is_dry_run: bool,
    letters: Letters,
    /// The partitions that the group reads.
    partitions: Starts,
    /// The origin and fingerprint of each letter handled so far, to skip the duplicates that a change of leader can
    /// cause. The fingerprint tells apart different records that have had the same offset.
    seen: SortedSet<(Origin, String)>,
    /// The metadata of the source topics; `None` for a topic that no longer exists.
    topics: SortedMap<String, Option<Topic>>,
    writers: SortedMap<String, Sender>,
}

impl Redrive {
    /// Begins a redrive from the dead-letter topic `topic`. A dry run writes neither records nor its progress.
    ///
    /// # Errors
    /// The topic does not exist, or its offsets or those of the group cannot be fetched.
    pub fn begin(
        mut client: Client,
        group: &str,
        topic: &str,
        author: Author,
        is_dry_run: bool,
    ) -> Result<Redrive> {
        let topic = client.topic(topic, false)?;
        let letters = Letters::open(&mut client, group, topic, author)?;
        let partitions = share::starts(&mut client, group, None)?;
        let (seen, topics, writers) = Default::default();
        Ok(Redrive { client, author, is_dry_run, letters, partitions, seen, topics, writers })
    }

    /// Handles the next letters, at most `letters_max` of them. Returns `None` when there are no more.
    ///
    /// # Errors
    /// Records cannot be read or written, or the progress cannot be stored. The error says if the next run may repeat
    /// records.
    pub fn round(&mut self, letters_max: usize) -> Result<Option<Vec<Redriven>>> {
        let mut letters: Vec<(i64, Origin, Option<Owned>)> = Vec::new();
        let visitor = self.client.visitor.clone();
        if let Some(visitor) = &visitor {
            visitor.release();
        }
        let mut kept = Ok(());
        let position = self.letters.read(&mut self.client, |origin, author, record| {
            let has_room = letters.len() < letters_max.min(ROUND_LETTERS);
            if author != self.author {
                // Report an unverified letter as skipped, because the user would otherwise never learn of it.
                if has_room && author == Author::Unverified {
                    letters.push((record.offset.0, origin, None));
                }
            } else if has_room && self.seen.insert((origin.clone(), content(record))) {
                let letter = Owned::kept_for(visitor.as_deref(), record);
                kept = letter.map(|letter| letters.push((record.offset.0, origin, Some(letter))));
            }
            has_room && kept.is_ok()
        })?;
        kept?;
        let Some(position) = position else { return Ok(None) };
        let taken = letters.iter().filter(|(.., letter)| letter.is_some());
        let sources = self.look_up(taken.map(|(_, origin, _)| origin))?;
        let mut handled = Vec::new();
        let mut records = Vec::new();
        for (offset, origin, letter) in letters {
            let (outcome, record) = match (letter, sources.get(&(origin.topic.clone(), origin.partition))) {
                (None, _) => (Outcome::Skipped(UNVERIFIED), None),
                (Some(letter), Some(found)) => {
                    choose(letter, self.author, found.get(&origin.offset).cloned())
                }
                (_, None) => {
                    (Outcome::Skipped("the group does not read that partition, or it was deleted"), None)
                }
            };
            records.extend(record.map(|record| (origin.clone(), record)));
            let letter =
                Origin { topic: self.letters.topic.name.clone(), partition: position.partition, offset };
            handled.push(Redriven { letter, origin, outcome });
        }
        if !self.is_dry_run {
            let progress = format!("store the progress in share group {}", self.letters.progress_group);
            if self.writers.is_empty()
                && let Some(first) = handled.first()
            {
                // Find out before the first record is written whether the progress can be stored.
                let before = Position { next: first.letter.offset, ..position };
                self.letters.store(&mut self.client, before).context(progress.clone())?;
            }
            let again = format!("the next run may put back up to {} records a second time", records.len());
            self.write(&records).context(again.clone())?;
            self.letters.store(&mut self.client, position).context(progress).context(again)?;
        }
        Ok(Some(handled))
    }

    /// Reads the original records, by topic and partition. Omits the partitions that were deleted or that the group
    /// does not read.
    fn look_up<'a>(
        &mut self,
        origins: impl Iterator<Item = &'a Origin>,
    ) -> Result<SortedMap<(String, i32), SortedMap<i64, Source>>> {
        let mut wanted: SortedMap<(String, i32), SortedSet<i64>> = SortedMap::new();
        for origin in origins {
            wanted.entry((origin.topic.clone(), origin.partition)).or_default().insert(origin.offset);
        }
        let mut found = SortedMap::new();
        for ((name, partition), offsets) in wanted {
            // Look the topic up first, so that an authorization failure is reported. `self.partitions` omits topics
            // that the client may not describe, so checking only that would skip their letters permanently.
            if !self.topics.contains_key(&name) {
                let topic = match self.client.topic(&name, false) {
                    Err(
                        Error::MissingTopic { .. }
                        | Error::Refused { code: ErrorCode::InvalidTopicException, .. },
                    ) => None,
                    topic => Some(topic?),
                };
                self.topics.insert(name.clone(), topic);
            }
            if let Some(topic) = &self.topics[&name]
                && self.partitions.contains_key(&(name.clone(), partition))
            {
                found.insert((name, partition), look_up(&mut self.client, topic, partition, &offsets)?);
            }
        }
        Ok(found)
    }

    fn write(&mut self, records: &[(Origin, Owned)]) -> Result<(), Error> {
        for (origin, record) in records {
            if !self.writers.contains_key(&origin.topic) {
                self.writers.insert(origin.topic.clone(), open_writer(&self.client, &origin.topic)?);
            }
            if let Some(writer) = self.writers.get_mut(&origin.topic) {
                push(writer, origin.partition, record)?;
            }
        }
        self.writers.values_mut().try_for_each(Sender::flush)
    }
}

/// Hashes a letter's key together with its fingerprint header, or with its value if it has no such header.
fn content(letter: &Record<'_>) -> String {
    let print = letter.headers.iter().find(|header| header.key == FINGERPRINT_HEADER.as_bytes());
    fingerprint(Millis(0), letter.key, print.map_or(letter.value, |header| header.value))
}

fn open_writer(client: &Client, topic: &str) -> Result<Sender, Error> {
    // Compress, because the original may have fitted the topic's limit only in compressed form. Every client can
    // read gzip.
    let compression = Compression::of(Codec::Gzip);
    let options = SenderOptions { acks: -1, compression, batch_bytes_max: BATCH_BYTES, timeout_ms: 30_000 };
    Sender::open(client.another(), topic, options)
}

fn push(sender: &mut Sender, partition: i32, record: &Owned) -> Result<(), Error> {
    let headers: Vec<_> = record.headers.iter().map(|(key, value)| (&key[..], value.as_deref())).collect();
    let key = record.key.as_deref();
    let value = record.value.as_deref();
    // Use the current time. With its old timestamp, retention could delete the record before it is delivered.
    sender.push(partition, NewRecord { timestamp: platform::now(), key, value, headers: &headers })
}

/// Decides what to put back for a letter, given what its source offset holds.
fn choose(mut letter: Owned, author: Author, source: Option<Source>) -> (Outcome, Option<Owned>) {
    if letter.headers.iter().any(|(name, _)| name == GENERATED_KEY_HEADER.as_bytes()) {
        letter.key = None;
        letter.value.take_if(|value| value.is_empty());
    }
    let has_copy = letter.key.is_some() || letter.value.is_some();
    // Check that the offset still holds the same record. It may not after an unclean election, or if the topic was
    // recreated. Comparing topic ids would miss the former, and would wrongly reject an undeleted topic, which has a
    // new id but the same records.
    let print = letter.headers.iter().find(|(name, _)| name == FINGERPRINT_HEADER.as_bytes());
    let is_same = |record: &Owned| {
        if has_copy {
            (&record.key, &record.value) == (&letter.key, &letter.value)
        } else if let Some((_, print)) = print {
            let own = fingerprint(record.timestamp, record.key.as_deref(), record.value.as_deref());
            print.as_deref() == Some(own.as_bytes())
        } else {
            // Letters from Kafka and from older Chronik brokers have no fingerprint. Only check that the record is not
            // newer than its letter.
            record.timestamp.0 <= letter.timestamp.0.saturating_add(AHEAD_MS)
        }
    };
    match source {
        Some(Source::Record(record)) if is_same(&record) => (Outcome::FromSource, Some(record)),
        Some(Source::Record(_)) if author == Author::Unverified || !has_copy => {
            (Outcome::Skipped("the topic has another record at that offset"), None)
        }
        Some(Source::Aborted) => (Outcome::Skipped("its transaction was aborted"), None),
        Some(Source::Marker) => (Outcome::Skipped("it is a transaction marker"), None),
        _ if has_copy => {
            letter.headers.retain(|(name, _)| !name.starts_with(LETTER_HEADER_PREFIX.as_bytes()));
            (Outcome::FromCopy, Some(letter))
        }
        _ => (Outcome::Skipped("the topic no longer has the record, and the letter has no copy"), None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(value: Option<&str>, timestamp: i64, header: &str) -> Owned {
        let headers = vec![(header.into(), None)];
        Owned { timestamp: Millis(timestamp), key: None, value: value.map(Vec::from), headers }
    }

    #[test]
    fn the_source_is_preferred_unless_it_is_another_record() {
        let mut copy = record(Some("a"), 10, "__dlq.errors.topic");
        copy.headers.push(("trace".into(), None));
        let bare = record(None, 10, "__dlq.errors.topic");
        let own = record(Some("a"), 5, "trace");
        let later = record(Some("b"), 2 * AHEAD_MS, "trace");
        for letter in [&copy, &bare] {
            let chosen = choose(letter.clone(), Author::Broker, Some(Source::Record(own.clone())));
            assert_eq!(chosen, (Outcome::FromSource, Some(own.clone())));
        }
        for source in [None, Some(later)] {
            let chosen = choose(copy.clone(), Author::Broker, source.clone().map(Source::Record));
            assert_eq!(chosen, (Outcome::FromCopy, Some(record(Some("a"), 10, "trace"))));
            assert!(matches!(
                choose(bare.clone(), Author::Broker, source.map(Source::Record)),
                (Outcome::Skipped(_), None)
            ));
        }
    }

    #[test]
    fn a_fingerprint_tells_records_of_the_same_time_apart() {
        let mut letter = record(None, 10, FINGERPRINT_HEADER);
        letter.headers[0].1 = Some(fingerprint(Millis(5), None, Some(b"a")).into());
        for (value, is_put_back) in [("a", true), ("b", false)] {
            let source = Source::Record(record(Some(value), 5, "trace"));
            assert_eq!(choose(letter.clone(), Author::Broker, Some(source)).1.is_some(), is_put_back);
        }
    }

    #[test]
    fn copies_of_markers_and_aborted_records_are_not_put_back() {
        for source in [Source::Marker, Source::Aborted] {
            assert!(matches!(
                choose(record(Some("a"), 0, ""), Author::Broker, Some(source)),
                (Outcome::Skipped(_), None)
            ));
        }
    }
}
