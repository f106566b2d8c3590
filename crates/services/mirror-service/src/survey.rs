//! Finds topics at a source, with their ids, partitions and effective settings.

use std::time::Duration;

use chronik_broker_core::cluster::Cluster;
use chronik_calls::DescribeTopicState;
use chronik_client::Error;
use chronik_client::offsets::{LATEST, Lookup};
use chronik_client::route::TopicRef;
use chronik_client::topic_client::Retry;
use chronik_config::stored::Stored;
use chronik_config::{
    MirrorConfig, MirroredTopic, NoOverrides, Schedule, Scope, describe_topic, find, matches_pattern,
};
use chronik_metadata::cluster::ResourceKind;
use chronik_metadata::mirror::{MARKER_BYTES, SourceTopic, Survey, can_be_mirrored};
use chronik_types::{ErrorCode, Name, Offset, SortedMap};
use chronik_wire::messages::describe_configs_request::DescribeConfigsResource;
use chronik_wire::messages::describe_configs_response::DescribeConfigsResourceResult;
use chronik_wire::messages::{DescribeConfigsRequest, RequestMessage};
use futures_util::future::{join, join_all};

use crate::source::{Source, TIMEOUT};

pub(crate) const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
pub(crate) const COMPRESSION_TYPE: &str = "compression.type";
/// The most topics in one DescribeConfigs request.
const DESCRIBED_MAX: usize = 200;
/// How many such requests are pipelined. The number is small because other requests queue behind their responses.
const PIPELINED_MAX: usize = 5;

/// The settings of each topic, or why they cannot be read.
pub(crate) type Described = SortedMap<Name, Result<Vec<DescribeConfigsResourceResult>, ErrorCode>>;

/// Whether one of the names or patterns matches.
pub(crate) fn is_named(patterns: &[String], topic: &str) -> bool {
    patterns.iter().any(|pattern| matches_pattern(pattern, topic))
}

/// Describes the source's non-internal topics that pass the filter `wanted`. With `named`, only those are considered.
pub(crate) async fn survey(
    source: &Source,
    named: Option<&[Name]>,
    wanted: impl Fn(&str) -> bool,
) -> Result<Survey, Error> {
    let metadata = source.metadata(named).await?;
    let usable = metadata.topics.iter().filter(|topic| topic.error_code.is_none() && !topic.is_internal);
    let found: SortedMap<_, _> = usable
        .filter_map(|topic| Some((topic.name.clone()?, topic)))
        .filter(|(name, _)| can_be_mirrored(name) && wanted(name))
        .collect();
    let keys = MirrorConfig::FOLLOWED.into_iter().map(Name::from).collect();
    let names: Vec<_> = found.keys().cloned().collect();
    let (described, mirrored) = join(describe(source, &names, Some(keys)), mirrored_at(source, &names)).await;
    let described = match described {
        Err(error) if error.code() == ErrorCode::UnsupportedVersion => Described::new(),
        described => described?,
    };
    let mirrored = mirrored?;
    let topics = found.into_iter().map(|(name, topic)| {
        let mirrored = mirrored.get(&*name);
        let entries = described.get(&name).and_then(|entries| entries.as_ref().ok()).into_iter().flatten();
        let mut settings: SortedMap<_, _> = entries
            .filter_map(|entry| Some((entry.name.to_string(), entry.value.as_deref()?.to_owned())))
            .collect();
        // Drop the settings that are not valid here: some servers ignore the list of keys, and old ones allow values
        // that we do not.
        settings.retain(|key, value| find(Scope::Topic, key).is_some_and(|key| key.parse(value).is_ok()));
        let limit: Option<u32> = settings.get(MAX_MESSAGE_BYTES).and_then(|limit| limit.trim().parse().ok());
        if limit == Some(MARKER_BYTES) {
            // This compression type was set by a cut-over's fence, and is not the topic's own.
            settings.remove(COMPRESSION_TYPE);
        }
        let is_read_only = limit.is_some_and(|limit| limit <= MARKER_BYTES);
        if is_read_only {
            settings.remove(MAX_MESSAGE_BYTES);
            let real = mirrored.and_then(|mirrored| mirrored.max_message_bytes);
            settings.extend(real.map(|real| (MAX_MESSAGE_BYTES.to_owned(), real.to_string())));
        }
        let has_id_from_here =
            mirrored.and_then(|mirrored| mirrored.id_from_cluster.as_deref()) == Some(source.own_id());
        let is_schedule = Schedule::target_in(&settings).is_some();
        settings.retain(|key, _| {
            MirrorConfig::FOLLOWED.contains(&&**key) && (is_schedule || !key.starts_with("chronik.schedule."))
        });
        SourceTopic {
            name: name.to_string(),
            id: topic.topic_id,
            partitions: topic.partitions.len() as i32,
            replicas: topic
                .partitions
                .iter()
                .map(|one| one.replica_nodes.len())
                .min()
                .and_then(|count| count.try_into().ok())
                .unwrap_or(1),
            leader_epoch: topic.partitions.iter().map(|one| one.leader_epoch.0).max().unwrap_or(-1),
            settings,
            defaults_here: SortedMap::new(),
            is_read_only,
            is_empty_here: false,
            has_begun_here: false,
            has_id_from_here,
            clashing_schema: None,
        }
    });
    Ok(Survey { cluster_id: metadata.cluster_id.as_deref().map(str::to_owned), topics: topics.collect() })
}

/// Returns the mirror state of each topic that the source has itself mirrored. Empty unless the source is Chronik.
async fn mirrored_at(source: &Source, topics: &[Name]) -> Result<SortedMap<String, MirroredTopic>, Error> {
    let call = |part: &[Name]| DescribeTopicState { topics: part.iter().map(ToString::to_string).collect() };
    let replies = match ask_in_parts(source, topics, call).await {
        Err(error) if error.code() == ErrorCode::UnsupportedVersion => Vec::new(),
        replies => replies?,
    };
    let mut mirrored = SortedMap::new();
    for reply in replies {
        let states = reply.result.map_err(|refusal| refusal.code)?;
        mirrored
            .extend(states.into_iter().filter_map(|(name, state)| Some((name, MirroredTopic::of(&state?)?))));
    }
    Ok(mirrored)
}

/// Reads the settings `keys` of these topics, or all settings with `None`.
pub(crate) async fn describe(
    source: &Source,
    topics: &[Name],
    keys: Option<Vec<Name>>,
) -> Result<Described, Error> {
    describe_resources(source, ResourceKind::Topic, topics, keys).await
}

/// Like [`describe`], for resources of any kind.
pub(crate) async fn describe_resources(
    source: &Source,
    kind: ResourceKind,
    names: &[Name],
    keys: Option<Vec<Name>>,
) -> Result<Described, Error> {
    let mut described = Described::new();
    for response in ask_in_parts(source, names, |part| describe_request(kind, part, keys.as_deref())).await? {
        described.extend(response.results.into_iter().map(|one| {
            (one.resource_name, if one.error_code.is_none() { Ok(one.configs) } else { Err(one.error_code) })
        }));
    }
    Ok(described)
}

/// Sends a request for each part of `names` to any broker, and returns the responses.
async fn ask_in_parts<R: RequestMessage + Send + 'static>(
    source: &Source,
    names: &[Name],
    request: impl Fn(&[Name]) -> R,
) -> Result<Vec<R::Response>, Error> {
    let mut responses = Vec::new();
    for some in names.chunks(DESCRIBED_MAX * PIPELINED_MAX) {
        let channel = source.brokers().any().await?;
        let sent: Vec<_> = some
            .chunks(DESCRIBED_MAX)
            .map(|part| channel.request(i16::MAX, TIMEOUT, request(part)))
            .collect();
        for response in join_all(sent).await {
            responses.push(response?);
        }
    }
    Ok(responses)
}

pub(crate) fn describe_request(
    kind: ResourceKind,
    names: &[Name],
    keys: Option<&[Name]>,
) -> DescribeConfigsRequest {
    let resource = |name: &Name| DescribeConfigsResource {
        resource_type: kind.code(),
        resource_name: name.clone(),
        configuration_keys: keys.map(<[Name]>::to_vec),
    };
    DescribeConfigsRequest { resources: names.iter().map(resource).collect(), ..Default::default() }
}

/// Returns [`SourceTopic::defaults_here`].
pub(crate) fn defaults_here(cluster: &Cluster) -> SortedMap<String, String> {
    let keys = [&MirrorConfig::LIMITS[..], &["cleanup.policy"]].concat();
    let defaults =
        cluster.with_layers(&cluster.image(), |layers| describe_topic(&NoOverrides, layers, Some(&keys)));
    defaults.into_iter().filter_map(|one| Some((one.name.into_owned(), one.value?))).collect()
}

/// Marks the topics that are writable here, and to which nothing was ever written. A consumer may have auto-created
/// such a topic. Also sets `defaults_here` for every topic that exists here.
pub(crate) async fn note_empty(cluster: &std::sync::Arc<Cluster>, survey: &mut Survey) {
    let image = cluster.image();
    let client = cluster.topic_client("mirror");
    for topic in &mut survey.topics {
        let is_writable = image.state.mirrored(&topic.name).is_none_or(|of| !of.state.is_read_only());
        let Some(own) = image.state.topic_named(&topic.name) else { continue };
        topic.defaults_here = defaults_here(cluster);
        if !is_writable {
            continue;
        }
        let partitions: Vec<_> =
            own.partitions.keys().map(|index| TopicRef::Id(own.id).partition(*index)).collect();
        let lookup = Lookup { replica: chronik_client::offsets::DEBUGGING_REPLICA, ..Lookup::at(LATEST) };
        let ends = client.offsets(&partitions, lookup, Retry::within(Duration::from_secs(5))).await;
        topic.is_empty_here = ends.iter().all(|end| matches!(end, Ok(Offset::ZERO)));
    }
}
