//! Collects records into one batch per partition and sends the batches to their leaders.
//!
//! With acks=all the producer is idempotent, so a batch that is sent again is stored once and in order.

use chronik_client::produce::{Acks, Producer};
use chronik_client::route::TopicRef;
use chronik_client::topic_client::Retry;
use chronik_records::batch::{BatchBuilder, Compression, NewRecord};
use chronik_types::{Name, PartitionIndex, SortedMap};

use crate::{Client, Error, Topic, note};

/// How batches are made and sent.
#[derive(Debug, Clone, Copy)]
pub struct SenderOptions {
    /// -1 for all in-sync replicas, 1 for the leader, 0 for no response.
    pub acks: i16,
    pub compression: Compression,
    /// The uncompressed size at which [`Sender::push`] reports a batch as full.
    pub batch_bytes_max: usize,
    /// How long the broker may wait for its replicas.
    pub timeout_ms: i32,
}

/// The records written to one partition so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Written {
    pub records: u64,
    /// The offsets of the first and last record written; `None` with acks=0.
    pub offsets: Option<(i64, i64)>,
}

pub struct Sender {
    client: Client,
    topic: Topic,
    options: SenderOptions,
    retry: Retry,
    /// The idempotent producer; `None` unless `acks` is -1.
    producer: Option<Producer>,
    open: SortedMap<PartitionIndex, BatchBuilder>,
    pub written: SortedMap<i32, Written>,
}

impl Sender {
    /// Creates a producer for a topic. A missing topic is created if the broker allows auto-creation.
    ///
    /// # Errors
    /// The topic is missing and cannot be created, a partition has no leader, or no producer id is granted.
    pub fn open(mut client: Client, topic: &str, options: SenderOptions) -> Result<Self, Error> {
        let topic = match client.topic(topic, false) {
            Err(Error::MissingTopic { .. }) => {
                client.topic(topic, true).inspect(|_| note!("created topic {topic}"))
            }
            found => found,
        }?;
        // Also retry if the topic is missing: the broker that is asked for the leaders may not know a new topic yet.
        let when = |error: &_| matches!(error, chronik_client::Error::Missing) || Client::is_transient(error);
        let retry = Retry { when, ..client.at_leaders() };
        let contact = TopicRef::Name(topic.name.as_str().into()).partition(PartitionIndex(0));
        let open = || client.block_on(Producer::open(client.topics.clone(), contact, None, retry));
        let producer = (options.acks == -1).then(open).transpose();
        let producer = producer.map_err(|error| client.explain("get a producer id", error).advertised())?;
        Ok(Self {
            client,
            topic,
            options,
            retry,
            producer,
            open: SortedMap::new(),
            written: SortedMap::new(),
        })
    }

    pub fn topic(&self) -> &Topic {
        &self.topic
    }

    /// Adds a record; returns whether its batch is full.
    pub fn push(&mut self, partition: i32, record: NewRecord<'_>) -> bool {
        let new = || BatchBuilder::new(self.options.compression);
        let batch = self.open.entry(PartitionIndex(partition)).or_insert_with(new);
        batch.push(record);
        batch.size_uncompressed() >= self.options.batch_bytes_max
    }

    /// Sends all pending batches and waits for the responses.
    ///
    /// # Errors
    /// The error of the last partition that failed. The batches of other partitions may have been written.
    pub fn flush(&mut self) -> Result<(), Error> {
        let batches = std::mem::take(&mut self.open);
        let name: Name = self.topic.name.as_str().into();
        let partitions = self.topic.refs(batches.keys().map(|index| index.0))?;
        let counts: Vec<_> = batches.values().map(BatchBuilder::len).collect();
        let acks = Acks { replicas: self.options.acks, timeout_ms: self.options.timeout_ms };
        let results = match &mut self.producer {
            Some(producer) => self.client.block_on(producer.send(&name, batches, acks)),
            None => {
                let batches: Vec<_> = batches.into_values().map(BatchBuilder::build).collect();
                self.client.block_on(self.client.topics.produce(
                    &partitions,
                    &batches,
                    acks,
                    None,
                    self.retry,
                ))
            }
        };
        let mut outcome = Ok(());
        for ((partition, records), result) in partitions.iter().zip(counts).zip(results) {
            match result {
                Ok(base) => self.written.entry(partition.index.0).or_default().add(records, base.0),
                Err(error) => outcome = Err(self.client.at_leader("write to", partition, error)),
            }
        }
        outcome
    }
}

impl Written {
    /// Adds a batch. Its `base` offset is negative if the leader did not report one.
    fn add(&mut self, records: usize, base: i64) {
        self.records += records as u64;
        if base >= 0 {
            self.offsets = Some((self.offsets.map_or(base, |(first, _)| first), base + records as i64 - 1));
        }
    }
}
