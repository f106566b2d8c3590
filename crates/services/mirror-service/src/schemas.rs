//! Finds the schema ids that mean one schema at the source and another here.
//!
//! A record refers to its schema only by id, so a record with a clashing id would be decoded wrongly, possibly without
//! an error. A topic whose subjects have a clash is not mirrored, and a clash that appears later is reported. The local
//! registry creates no new clashes: it takes ids from [a range of its own](chronik_registry::model::IdRange).

use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::cluster::Cluster;
use chronik_client::Error as ClientError;
use chronik_client::fetch::Read;
use chronik_client::offsets::{EARLIEST, LATEST, Lookup};
use chronik_client::route::{PartitionRef, TopicRef};
use chronik_client::topic_client::{Retry, TopicClient};
use chronik_config::MirrorState;
use chronik_metadata::mirror::Survey;
use chronik_registry::model::{SchemaId, name};
use chronik_registry::{Decoded, RegistryState, Version};
use chronik_runtime::owner::Owner;
use chronik_types::{ErrorCode, Offset, PartitionIndex, SortedMap, TopicId};

use crate::error::Error;
use crate::mirror::{Mirror, View};

const INTERVAL: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(5);
const READ: Read = Read { bytes_max: 1 << 20, wait: Duration::ZERO, is_committed: false };
/// The limit on the bytes of records that are replayed from a registry's topic, since the source controls its size.
const BYTES_MAX: usize = 256 << 20;

/// The outcome of comparing two registries.
#[derive(Default)]
pub(crate) struct Comparison {
    /// The topic id and end offset of both registries' topics. The comparison stays valid until they change.
    basis: Option<[(TopicId, Offset); 2]>,
    /// The source's subjects that have a clashing schema id, each with its first clashing id.
    clashes: SortedMap<String, SchemaId>,
}

/// Reports clashes while topics are copied. It runs on the mirror coordinator.
pub(crate) async fn run(mirror: &Mirror) {
    let has_work = |view: &View| {
        mirror.cluster().options.registry.is_some() && !view.topics_in(MirrorState::is_read_only).is_empty()
    };
    loop {
        if !has_work(&mirror.view()) {
            mirror.report("schemas", None);
        }
        let view = mirror.until(|view| has_work(view).then(|| view.clone())).await;
        match compare(mirror).await {
            Ok(comparison) => {
                // A subject that is named after a record type, and not after a topic, may be used in any topic.
                let clash = comparison.clashes.iter().find(|(subject, _)| {
                    let topic = name::topic_of(subject);
                    subject.ends_with(topic) || view.topics.contains_key(topic)
                });
                let clash =
                    clash.map(|(subject, id)| Error::SchemaClash { id: id.0, subject: subject.clone() });
                mirror.report("schemas", clash.map(|clash| clash.to_string()));
            }
            Err(error) if crate::error::is_retriable(&error) => {}
            Err(error) => mirror.report("schemas", Some(Error::SchemasUnreadable(error).to_string())),
        }
        mirror.env().sleep(INTERVAL).await;
    }
}

/// Marks the topics that must not begin to be mirrored.
pub(crate) async fn note_clashes(mirror: &Mirror, survey: &mut Survey) -> Result<(), Error> {
    let view = mirror.view();
    let is_copied = |topic: &str| view.topics.get(topic).is_some_and(|of| of.state.is_read_only());
    let new: Vec<_> = survey.topics.iter_mut().filter(|topic| !is_copied(&topic.name)).collect();
    if new.is_empty() {
        return Ok(());
    }
    let comparison = compare(mirror).await.map_err(Error::SchemasUnreadable)?;
    let by_topic: SortedMap<_, _> =
        comparison.clashes.iter().map(|(subject, id)| (name::topic_of(subject), id.0)).collect();
    for topic in new {
        topic.clashing_schema = by_topic.get(&*topic.name).copied();
    }
    Ok(())
}

/// Compares the source's registry with the one here. Finds no clash if either side has no visible registry, or if the
/// one here is a copy of the source's.
async fn compare(mirror: &Mirror) -> Result<Arc<Comparison>, ClientError> {
    let cluster = mirror.cluster();
    let view = mirror.view();
    let own =
        cluster.options.registry.as_ref().and_then(|registry| view.image.state.topic_named(&registry.topic));
    let own = own.filter(|own| view.topics.get(&own.name).is_none_or(|of| !of.state.is_read_only()));
    let Some(own) = own else { return Ok(Arc::default()) };
    let found = mirror.source.metadata(Some(std::slice::from_ref(&own.name))).await?.topics.pop();
    let is_hidden =
        |code| matches!(code, ErrorCode::UnknownTopicOrPartition | ErrorCode::TopicAuthorizationFailed);
    let Some(theirs) = found.filter(|topic| !is_hidden(topic.error_code)) else { return Ok(Arc::default()) };
    let partition = [TopicRef::Name(own.name.clone()).partition(PartitionIndex(0))];
    let here = cluster.topic_client("mirror");
    let own_end = offset(&here, &partition, LATEST).await?;
    if own_end == Offset::ZERO {
        return Ok(Arc::default());
    }
    let their_end = offset(&mirror.source.client, &partition, LATEST).await?;
    let basis = Some([(own.id, own_end), (theirs.topic_id, their_end)]);
    let last = Arc::clone(&mirror.schemas.lock());
    if last.basis == basis {
        return Ok(last);
    }
    let theirs = read(cluster, &mirror.source.client, &partition, their_end).await?;
    let own = read(cluster, &here, &partition, own_end).await?;
    let clashes = cluster.compute(&Owner::node("mirror"), 0, move || clashes(&own, &theirs)).await;
    let comparison = Arc::new(Comparison { basis, clashes });
    *mirror.schemas.lock() = Arc::clone(&comparison);
    Ok(comparison)
}

fn clashes(own: &RegistryState, theirs: &RegistryState) -> SortedMap<String, SchemaId> {
    let differs = |version: &&Arc<Version>| {
        own.with_id(version.context(), version.id).first().is_some_and(|other| {
            let [a, b] = [&version.content, &other.content];
            (a.format, &a.text, &a.references) != (b.format, &b.text, &b.references)
        })
    };
    let subjects = theirs.subjects(":*:");
    subjects
        .filter_map(|(subject, versions)| Some((subject.to_owned(), versions.iter().find(differs)?.id)))
        .collect()
}

async fn offset(
    client: &TopicClient,
    partition: &[PartitionRef; 1],
    timestamp: i64,
) -> Result<Offset, ClientError> {
    client.offsets(partition, Lookup::at(timestamp), Retry::within(TIMEOUT)).await.remove(0)
}

/// Replays a registry's topic up to `end`, without the records that a registry ignores.
async fn read(
    cluster: &Cluster,
    client: &TopicClient,
    partition: &[PartitionRef; 1],
    end: Offset,
) -> Result<RegistryState, ClientError> {
    let mut state = RegistryState::default();
    let mut bytes = 0;
    let mut next = offset(client, partition, EARLIEST).await?;
    while next < end {
        let fetched = client.fetch(partition, &[next], READ, Retry::within(TIMEOUT)).await.remove(0)?;
        if fetched.next == next {
            // A compacted log can end in a gap.
            let is_whole = fetched.unless_stuck()?.high_watermark >= end;
            return if is_whole { Ok(state) } else { Err(ErrorCode::OffsetNotAvailable.into()) };
        }
        next = fetched.next;
        let memory = fetched.decompressed_bound();
        let fold = move || {
            for batch in fetched.batches() {
                let _ = batch.for_each_record(|record| {
                    let key = record.key.unwrap_or_default();
                    bytes += key.len() + record.value.map_or(0, <[u8]>::len);
                    if bytes <= BYTES_MAX {
                        let decoded = Decoded::new(record.offset.0, record.timestamp.0, key, record.value);
                        let _ = decoded.and_then(|decoded| state.apply(decoded));
                    }
                });
            }
            (state, bytes)
        };
        (state, bytes) = cluster.compute(&Owner::node("mirror"), memory, fold).await;
        if bytes > BYTES_MAX {
            let message = Some(format!("they take more than {} MiB", BYTES_MAX >> 20).into());
            return Err(ClientError::Refused { code: ErrorCode::PolicyViolation, message });
        }
    }
    Ok(state)
}
